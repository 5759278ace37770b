//! Informs a dependent shard that an accessRight governing its subscriptions has changed (`dependent` in the model).

use super::{
    attempt::QueueAction,
    source::{Source, SourceError},
};
use banyan_model::{Operation, Path, dependent::Dependent, outbox::OutboxEntry};
use std::time::Duration;

/// Makes the dependent shard check its subscriptions, then removes the entry.
pub(super) async fn tell<S: Source>(
    source: &S,
    queue: &Path,
    entry: &OutboxEntry,
) -> Result<QueueAction, SourceError> {
    // Until its lease expires, the dependent shard may still use the old accessRight.
    let lease_left = source.rights_lease().saturating_sub(source.since(entry.at));
    if !lease_left.is_zero() {
        return Ok(QueueAction::Held(lease_left));
    }
    if let Some(dependent) = Dependent::of_queue(queue) {
        source.tell(&dependent).await?;
    }
    source.operate(Operation::Acknowledge { queue: queue.clone(), up_to: entry.sequence }).await?;
    Ok(QueueAction::Again(Duration::ZERO))
}
