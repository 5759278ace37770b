//! Pauses the notifications of a blocked device, and ends the subscriptions of a deleted one.

use super::{
    attempt::QueueAction,
    counters::CountedOutcome,
    dispatcher::DispatcherContext,
    ending,
    source::{Source, SourceError},
    tries::FailedAttempts,
};
use banyan_model::{Path, outbox::OutboxEntry};
use std::time::Duration;

/// Returns the next action for the queue of `head` if the subscriber must not receive that entry now.
pub(super) async fn withhold<S: Source>(
    source: &S,
    context: &DispatcherContext,
    subscription: &Path,
    subscriber: &str,
    head: &OutboxEntry,
    tries: FailedAttempts,
) -> Result<Option<QueueAction>, SourceError> {
    let access = source.subscriber_access(subscriber).await?;
    // The entries of a subscription can outlive it.
    if let Some(deleted_at) = access.deleted_at
        && source.creation_time(subscription)?.unwrap_or(head.at) < deleted_at
    {
        tracing::info!(shard = source.shard().0, %subscription, "subscriber was deleted, ending the subscription");
        context.counters.count(CountedOutcome::Refused);
        ending::end(source, &head.queue, head.sequence, None).await?;
        return Ok(Some(QueueAction::Again(Duration::ZERO)));
    }
    if !access.is_blocked {
        return Ok(None);
    }
    context.failures.clear(&head.queue);
    context.failures.record(&head.queue, None, tries.failed.saturating_add(1), "the subscriber is blocked");
    Ok(Some(QueueAction::Failed { retry_after: None }))
}
