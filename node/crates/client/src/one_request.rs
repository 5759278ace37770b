//! Makes the repetitions of a message one request, although they arrive at different edges.
//!
//! The ids and the new names of the writes that such a message causes follow from its number, not from this process.

use banyan_model::{RequestId, RequestPrimitive};
use std::hash::{DefaultHasher, Hash, Hasher};

tokio::task_local! {
    static NUMBER: Option<u64>;
}

/// Runs the work for a message. Every repetition of it has the same number; `None`: there are none.
pub fn as_one_request<F: Future>(number: Option<u64>, work: F) -> impl Future<Output = F::Output> {
    NUMBER.scope(number, work)
}

/// Returns the number for the name of a new resource: a random one, or that of the message.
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
