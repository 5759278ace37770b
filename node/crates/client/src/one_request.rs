//! Deduplicates the retransmissions of a message, even if they arrive at different edges.
//!
//! The request ids and generated names of the writes that such a message causes are derived from a number that the
//! protocol handler computes for the message, so that every edge derives the same ones.

use banyan_model::{RequestId, RequestPrimitive};
use std::hash::{DefaultHasher, Hash, Hasher};

tokio::task_local! {
    static NUMBER: Option<u64>;
}

/// Runs `work` on behalf of a message. All retransmissions of the message have the same `number`; `None` means that the
/// message is never retransmitted.
pub fn as_one_request<F: Future>(number: Option<u64>, work: F) -> impl Future<Output = F::Output> {
    NUMBER.scope(number, work)
}

/// Returns the number for a new resource's name: the current message's number, or else a random one.
pub fn number_for_name() -> u64 {
    number().unwrap_or_else(rand::random)
}

/// Returns the id of a write that the current message causes.
pub(crate) fn id_of(request: &RequestPrimitive) -> Option<RequestId> {
    let mut hasher = DefaultHasher::new();
    (number()?, &request.target, request.method as u8).hash(&mut hasher);
    Some(RequestId { session: hasher.finish().max(1), sequence: 1, acked_below: 0 })
}

fn number() -> Option<u64> {
    NUMBER.try_with(|number| *number).ok().flatten()
}
