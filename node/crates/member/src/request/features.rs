//! Requests that depend on a feature that their shard's log does not use yet (docs/decisions/0038).
//!
//! A shard records the cluster's features shortly after its first election, or after the cluster enables them. Until
//! then such a request waits, as it does during an election. If the cluster itself lacks the feature, the request is
//! rejected.

use super::{RequestRouter, RoutedRequest, response_of};
use crate::directory::View;
use banyan_model::{
    Body, Method, RequestPrimitive, ResponsePrimitive, StatusCode,
    onem2m::generic,
    readings::{READINGS, ReadingsRequest},
};
use banyan_proto::{
    release::{Feature, LaterFeature},
    v1::answer::What,
};

/// Retry-After for a request that must wait for an upgrade to finish.
const RETRY_AFTER_MS: u32 = 5_000;

impl RequestRouter {
    /// Returns the response to a request that its shard cannot execute yet; `None` if it can.
    pub(super) fn check_features(&self, routed: &RoutedRequest) -> Option<What> {
        let RoutedRequest { request, shard, .. } = routed;
        let group = shard.group();
        if needs_onem2m_types(request) && !group.uses_later(LaterFeature::OneM2mTypes) {
            let feature = LaterFeature::OneM2mTypes;
            let is_enabled = |view: &View| feature.is_in(&view.state.features);
            return Some(
                self.await_feature(routed, is_enabled).unwrap_or_else(|| upgrade_pending(feature.name())),
            );
        }
        let required = required(request);
        // A log without `Placement`, the oldest feature, is new and is about to record all features. Some of them
        // affect every write, so writes wait for that.
        let awaited = required.or((request.method != Method::Retrieve).then_some(Feature::Placement))?;
        if group.uses(awaited) {
            return None;
        }
        let waiting = self.await_feature(routed, |view| view.knows(awaited));
        waiting.or_else(|| required.map(|feature| upgrade_pending(feature.name())))
    }

    /// Returns the response that makes the client wait for the shard's leader; `None` if the cluster lacks the feature.
    fn await_feature(&self, routed: &RoutedRequest, is_enabled: impl Fn(&View) -> bool) -> Option<What> {
        let group = routed.shard.group();
        if let Err(not_leader) = group.serves_reads() {
            return Some(routed.responsible.encode(Err(not_leader.into())));
        }
        // If this node is the leader, the redirect names this node. The client takes that as "elected but not ready"
        // and waits.
        let is_enabled = self.inner.views.borrow().as_ref().is_some_and(|view| is_enabled(view));
        is_enabled.then(|| routed.responsible.not_leader(group.leadership().borrow().leader))
    }
}

fn needs_onem2m_types(request: &RequestPrimitive) -> bool {
    request.onem2m.is_some()
        && matches!(&request.body, Body::Representation(resource) if generic::needs_feature(resource))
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

fn upgrade_pending(name: &str) -> What {
    response_of(&ResponsePrimitive {
        info: format!(
            "the request needs the feature {name}, which is not active until the upgrade of the cluster is finished: \
             upgrade all nodes, then wait or run `banyan ctl feature enable {name}`"
        ),
        retry_after_ms: Some(RETRY_AFTER_MS),
        ..ResponsePrimitive::status(StatusCode::ServiceUnavailable)
    })
}
