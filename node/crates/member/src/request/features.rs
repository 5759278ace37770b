//! Requests that depend on a feature that their shard's log does not use yet (docs/decisions/0038).
//!
//! A shard records the cluster's features shortly after its first election, or after the cluster enables them. Until
//! then such a request waits, as it does during an election. If the cluster itself lacks the feature, the request is
//! rejected.

use super::{RequestRouter, RoutedRequest, response_of};
use banyan_model::{
    Method, RequestPrimitive, ResponsePrimitive, StatusCode,
    readings::{READINGS, ReadingsRequest},
};
use banyan_proto::{release::Feature, v1::answer::What};

/// Retry-After for a request that must wait for an upgrade to finish.
const RETRY_AFTER_MS: u32 = 5_000;

impl RequestRouter {
    /// Returns the response to a request that its shard cannot execute yet; `None` if it can.
    pub(super) fn check_features(&self, routed: &RoutedRequest) -> Option<What> {
        let RoutedRequest { request, shard, responsible, .. } = routed;
        let required = required(request);
        // A log without `Placement`, the oldest feature, is new and is about to record all features. Some of them
        // affect every write, so writes wait for that.
        let awaited = required.or((request.method != Method::Retrieve).then_some(Feature::Placement))?;
        let group = shard.group();
        if group.uses(awaited) {
            return None;
        }
        if let Err(not_leader) = group.serves_reads() {
            return Some(responsible.encode(Err(not_leader.into())));
        }
        if self.inner.views.borrow().as_ref().is_some_and(|view| view.knows(awaited)) {
            // If this node is the leader, the redirect names this node. The client takes that as "elected but not
            // ready" and waits.
            return Some(responsible.not_leader(group.leadership().borrow().leader));
        }
        required.map(|feature| response_of(&upgrade_pending(feature)))
    }
}

/// Returns the feature without which part of the request would be ignored.
fn required(request: &RequestPrimitive) -> Option<Feature> {
    if request.onem2m.is_some() {
        return Some(Feature::OneM2m);
    }
    let Some(ReadingsRequest::Store { span, once, is_retained }) = request.readings else { return None };
    // Without `once` (skip duplicates), this is an ordinary create to which the edge has added metadata about the
    // readings. Every release accepts such a create.
    let is_required = request.target.name() == Some(READINGS) || once && (span.is_some() || is_retained);
    is_required.then_some(Feature::Readings)
}

fn upgrade_pending(feature: Feature) -> ResponsePrimitive {
    let name = feature.name();
    ResponsePrimitive {
        info: format!(
            "the request needs the feature {name}, which is not active until the upgrade of the cluster is finished: \
             upgrade all nodes, then wait or run `banyan ctl feature enable {name}`"
        ),
        retry_after_ms: Some(RETRY_AFTER_MS),
        ..ResponsePrimitive::status(StatusCode::ServiceUnavailable)
    }
}
