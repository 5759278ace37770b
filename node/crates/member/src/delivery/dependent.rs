//! Tells another shard that a right of its subscriptions has changed (`dependent` in the model).

use super::{
    attempt::QueueAction,
    source::{Source, SourceError},
};
use banyan_model::{Operation, Path, dependent::Dependent, outbox::OutboxEntry};
use std::time::Duration;

/// Has the dependent check its subscriptions, and removes the entry once it has.
pub(super) async fn tell<S: Source>(
    source: &S,
    queue: &Path,
    entry: &OutboxEntry,
) -> Result<QueueAction, SourceError> {
    // Until then the dependent may have a lease of the right as it was.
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
