//! Store-and-forward requests to another SCL (docs/standard/procedures.md 16). A request is forwarded when it is the
//! first in its queue and the policies allow a network.
//!
//! | outcome | effect |
//! | --- | --- |
//! | another request is ahead in the queue | waits until that request has a response |
//! | no network may be used | checked again when one is allowed, and periodically, because policies change |
//! | a response, including an error | the response replaces the request, in the log |
//! | the SCL was not reached, or the outcome is unknown | retried with backoff until the deadline |
//! | the deadline passes | one attempt regardless of policies and order; then GATEWAY_TIMEOUT |

use super::{
    attempt::QueueAction,
    counters::CountedOutcome,
    deferred::keep,
    dispatcher::DispatcherContext,
    source::{Source, SourceError},
};
use crate::request::ForwardOutcome;
use banyan_model::{
    Path, Refusal, ResponsePrimitive, StatusCode,
    deferred::{self, DeferredRequest},
    outbox::OutboxEntry,
    saf::ForwardingTerms,
};
use banyan_proto::convert;
use bytes::Bytes;
use std::time::{Duration, Instant};

/// Maximum interval between checks while an SCL is unreachable or its networks may not be used.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// A stored request at the head of its queue, with its record.
pub(super) struct StoredRequest<'a> {
    pub(super) place: &'a Path,
    pub(super) entry: &'a OutboxEntry,
    pub(super) request: &'a Bytes,
    pub(super) deferred: &'a DeferredRequest,
    pub(super) forwarding: &'a ForwardingTerms,
    /// Maximum size of the response in bytes.
    pub(super) octets_max: u64,
}

/// Forwards the stored request, or returns when to check again.
pub(super) async fn forward<S: Source>(
    source: &S,
    context: &DispatcherContext,
    stored: StoredRequest<'_>,
    failures: u32,
) -> Result<QueueAction, SourceError> {
    let StoredRequest { place, entry, request, deferred, forwarding, octets_max } = stored;
    let time_left = source.until(forwarding.deadline);
    let forced = time_left.is_zero();
    if !forced && !source.is_first(place, &forwarding.target)? {
        return Ok(QueueAction::Held(time_left));
    }
    let forwarded = match convert::request_from_bytes(request.clone()) {
        Ok(request) => {
            let id = {
                let accepted_by = source.accepted_by(place, deferred.number);
                deferred::onward_id(&source.scl().id, accepted_by, place, deferred)
            };
            source.forward(id, request, forwarding, forced, Instant::now() + context.config.timeout).await
        }
        // This cluster accepted the request, so it should be readable. If this release cannot read it, do not retry
        // forever.
        Err(error) => {
            ForwardOutcome::Answer(Refusal::new(StatusCode::InternalServerError, error.to_string()).into())
        }
    };
    let response = match forwarded {
        ForwardOutcome::Answer(response) => response,
        ForwardOutcome::Failed(why) if forced => {
            context.counters.count(CountedOutcome::Expired);
            timed_out(&why)
        }
        ForwardOutcome::Wait(wait) => {
            return Ok(QueueAction::Held(wait.min(time_left).min(CHECK_INTERVAL_MAX)));
        }
        ForwardOutcome::Failed(why) => {
            tracing::debug!(shard = source.shard().0, %place, ?why, "stored request not forwarded, will retry");
            context.counters.count(CountedOutcome::Failed);
            let pause = context.pause(failures.saturating_add(1)).min(CHECK_INTERVAL_MAX);
            return Ok(QueueAction::Tried(pause.min(time_left)));
        }
    };
    keep(source, context, place, entry.sequence, response, octets_max).await
}

fn timed_out(why: &ResponsePrimitive) -> ResponsePrimitive {
    let info = match why.status {
        StatusCode::Accepted => {
            "the next SCL accepted the request, but its response did not arrive in time".to_owned()
        }
        status if why.info.is_empty() => {
            format!("the tolerable delay expired while forwarding the request: {status:?}")
        }
        _ => format!("the tolerable delay expired while forwarding the request: {}", why.info),
    };
    Refusal::new(StatusCode::GatewayTimeout, info).into()
}
