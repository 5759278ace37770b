//! Ends a subscription whose contact accepts no notifications.
//!
//! A final notification reports the reason to the subscription's creator. It is retried for
//! [`Config::give_up_after`](super::Config) in case the contact recovers. While it is pending, a RETRIEVE of the
//! subscription by its creator also returns the reason.

use super::source::{Source, SourceError};
use banyan_model::{Operation, Path, StatusCode};

/// Ends the subscription of a queue and removes the pending notifications, at least up to `up_to`. `why` is the status
/// of the final notification, or `None` if nobody would receive it.
pub(super) async fn end<S: Source>(
    source: &S,
    queue: &Path,
    up_to: u64,
    why: Option<StatusCode>,
) -> Result<(), SourceError> {
    source.operate(Operation::EndSubscription { path: queue.clone(), final_status: why }).await?;
    // If the subscription had already ended, for example because its resource was deleted, the operation changed
    // nothing, and its notifications are still queued ahead of the final one.
    let Some(head) = source.head(queue)? else { return Ok(()) };
    let before_last = match (source.final_notify(queue)?, why) {
        (Some(last), Some(_)) => last.saturating_sub(1),
        (Some(last), None) => last,
        (None, _) => up_to,
    };
    let up_to = up_to.max(before_last);
    if head.sequence > up_to {
        return Ok(());
    }
    source.operate(Operation::Acknowledge { queue: queue.clone(), up_to }).await
}
