//! The end of a subscription whose contact takes nothing.
//!
//! Its creator learns the reason from a final notify, which is tried for [`Config::give_up_after`](super::Config) in
//! case the contact works again. As long as it waits, a RETRIEVE of the subscription tells its creator the reason, too.

use super::source::{Source, SourceError};
use banyan_model::{Operation, Path, StatusCode};

/// Ends the subscription of a queue and removes the waiting notifies, at least up to `up_to`. `why`: status of the final
/// notify; `None` if nobody would receive it.
pub(super) async fn end<S: Source>(
    source: &S,
    queue: &Path,
    up_to: u64,
    why: Option<StatusCode>,
) -> Result<(), SourceError> {
    source.operate(Operation::EndSubscription { path: queue.clone(), final_status: why }).await?;
    // If the subscription had ended before, with its resource for example, that changed nothing, and its notifies still
    // wait in front of their final one.
    let Some(head) = source.entries(queue, 1)?.into_iter().next() else { return Ok(()) };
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
