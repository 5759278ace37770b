//! One attempt to create, update or delete the copy of an announced oneM2M resource (docs/decisions/0105).

use super::{
    attempt::{ATTEMPTS_MIN, Failure, QueueAction, Verdict},
    counters::CountedOutcome,
    dispatcher::DispatcherContext,
    source::{Source, SourceError},
    tries::FailedAttempts,
};
use banyan_model::{
    Operation, Path, Representation, Value,
    onem2m::{
        copies,
        event::{Event, EventKind, EventResource},
        extra,
    },
    outbox::OutboxEntry,
};
use std::time::Duration;

/// Records the result of an attempt. A change that cannot be delivered is skipped, because the queue also has the changes of
/// other resources. Its original then no longer lists the copy.
pub(super) async fn settle<S: Source>(
    source: &S,
    context: &DispatcherContext,
    (head, event): (&OutboxEntry, &Event),
    tries: FailedAttempts,
    verdict: Verdict,
) -> Result<QueueAction, SourceError> {
    let attempts = tries.failed.saturating_add(1);
    let is_overdue = source.since(head.at) >= context.config.give_up_after && attempts >= ATTEMPTS_MIN;
    let abandoned = match verdict {
        Verdict::Taken => None,
        Verdict::Gone(why) => Some(why),
        Verdict::Hopeless(why) => Some(why.to_owned()),
        Verdict::Failed(Failure { why, is_refusal, .. })
            if is_overdue || is_refusal && tries.are_refused_for(context.config.refused_give_up_after) =>
        {
            Some(why)
        }
        Verdict::Failed(failure) => {
            context.failures.record(&head.queue, None, attempts, &failure.why);
            context.counters.count(CountedOutcome::Failed);
            return Ok(failure.next());
        }
    };
    context.counters.count(if abandoned.is_some() {
        CountedOutcome::GivenUp
    } else {
        CountedOutcome::Confirmed
    });
    if let Some(why) = abandoned {
        let copy = copies::changed_by(event).unwrap_or_default();
        tracing::warn!(shard = source.shard().0, copy, why, "announcement abandoned");
        if let Some((path, mut changes)) = original(source, event) {
            changes.set(copies::REJECTED, Value::Text(copy.to_owned()));
            source.operate(Operation::Patch { path, changes }).await?;
        }
    }
    source.operate(Operation::Acknowledge { queue: head.queue.clone(), up_to: head.sequence }).await?;
    Ok(QueueAction::Again(Duration::ZERO))
}

/// Returns the path of the original that lists an event's copy, and an empty change to it.
fn original<S: Source>(source: &S, event: &Event) -> Option<(Path, Representation)> {
    let EventResource::View(view) = &event.resource else { return None };
    let path = source.scl().local_path(view.text(extra::ADDRESS)?)?;
    (event.kind != EventKind::Deleted).then(|| (path, Representation::new(view.resource_type)))
}
