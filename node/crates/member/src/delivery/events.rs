//! One attempt to deliver the head of a oneM2M event queue. An edge builds the notification and resolves its target.

use super::{
    attempt::{self, ATTEMPTS_MIN, Failure, QueueAction, Verdict},
    blocked, copies,
    counters::CountedOutcome,
    dispatcher::DispatcherContext,
    failures::Subscriber,
    source::{Source, SourceError},
    tries::FailedAttempts,
};
use crate::request::SlotClaim;
use banyan_model::{
    Operation, Path, StatusCode,
    onem2m::{
        copies::changed_by,
        event::{self, Batch, Event, EventKind},
        extra, id,
    },
    outbox::{Message, OutboxEntry},
};
use banyan_proto::v1::{self, DeliveryJob, EdgeAbility, delivery_job::What};
use std::time::Duration;

/// Returns the entries for the next notification of a queue, as [`Source::entries_within`] does.
pub(super) fn read<S: Source>(
    source: &S,
    queue: &Path,
    bytes_max: usize,
) -> Result<Option<Vec<OutboxEntry>>, SourceError> {
    let head = source.entries_within(queue, 1, bytes_max)?;
    head.as_deref()
        .and_then(batch_size)
        .map_or(Ok(head), |size| source.entries_within(queue, size, bytes_max))
}

/// Sends the next notification of a queue, if it is due.
pub(super) async fn deliver<S: Source>(
    source: &S,
    context: &DispatcherContext,
    queue: &Path,
    entries: &[OutboxEntry],
    tries: FailedAttempts,
) -> Result<QueueAction, SourceError> {
    let (Some(head), Some(batch)) = (entries.first(), event::next_batch(entries)) else {
        return Ok(QueueAction::Rest);
    };
    if let Some(delay) = batch.open_until.map(|until| source.until(until)).filter(|delay| !delay.is_zero()) {
        return Ok(QueueAction::Held(delay));
    }
    let acknowledgement = Operation::Acknowledge { queue: queue.clone(), up_to: batch.up_to };
    let Some(&first) = batch.events.first() else {
        source.operate(acknowledgement).await?;
        return Ok(QueueAction::Again(Duration::ZERO));
    };
    let claim = SlotClaim::new(source.scl(), &first.subscriber, &first.target).after_failures(tries.failed);
    if changed_by(first).is_some() {
        let verdict = send(context, claim, first, &batch, head).await;
        return copies::settle(source, context, (head, first), tries, verdict).await;
    }
    let subscription =
        first.subscription.text(extra::ADDRESS).and_then(|address| source.scl().local_path(address));
    let subscription = subscription.unwrap_or_default();
    if first.kind != EventKind::End && !source.may_notify(&subscription).await? {
        context.counters.count(CountedOutcome::Refused);
        let final_status = Some(StatusCode::PermissionDenied);
        source.operate(Operation::EndSubscription { path: subscription, final_status }).await?;
        return Ok(QueueAction::Again(Duration::ZERO));
    }
    if first.kind != EventKind::End
        && let Some(next) =
            blocked::withhold(source, context, &subscription, &first.subscriber, head, tries).await?
    {
        return Ok(next);
    }
    let has_rate_limit = first.kind != EventKind::End && first.subscription.get(extra::PAUSE).is_some();
    let window_opens = if has_rate_limit { source.rate_window_opens(&subscription, queue)? } else { None };
    if let Some(delay) = window_opens.map(|at| source.until(at)).filter(|delay| !delay.is_zero()) {
        return Ok(QueueAction::Held(delay));
    }
    let subscriber = Subscriber::new(&first.subscriber, &first.target);
    let due = batch.open_until.unwrap_or(head.at);
    let is_overdue =
        source.since(due) >= context.config.give_up_after && tries.failed.saturating_add(1) >= ATTEMPTS_MIN;
    let why = match send(context, claim, first, &batch, head).await {
        Verdict::Taken => {
            context.counters.count(CountedOutcome::Confirmed);
            context.failures.contact_is_back(&subscriber);
            source.operate(acknowledgement).await?;
            // A subscription that has ended or is from release 0.3.0 has no windows, so its events are spread evenly.
            return Ok(QueueAction::Again(if window_opens.is_some() {
                Duration::ZERO
            } else {
                pause(first)
            }));
        }
        Verdict::Gone(why) => why,
        Verdict::Hopeless(why) => why.to_owned(),
        Verdict::Failed(Failure { why, is_refusal, .. })
            if is_overdue || is_refusal && tries.are_refused_for(context.config.refused_give_up_after) =>
        {
            why
        }
        Verdict::Failed(failure) => {
            context.failures.record(queue, Some(&subscriber), tries.failed.saturating_add(1), &failure.why);
            context.counters.count(CountedOutcome::Failed);
            return Ok(failure.next());
        }
    };
    let shard = source.shard().0;
    let ri = id::resource_id(&subscription);
    tracing::warn!(shard, %subscription, ri, why, "notification abandoned, ending the subscription");
    context.counters.count(CountedOutcome::GivenUp);
    source.operate(Operation::EndSubscription { path: queue.clone(), final_status: None }).await?;
    Ok(QueueAction::Again(Duration::ZERO))
}

fn batch_size(entries: &[OutboxEntry]) -> Option<usize> {
    let Message::Event(event) = &entries.first()?.message else { return None };
    usize::try_from(event.subscription.long(extra::BATCH_SIZE)?).ok()
}

/// Returns the average interval between two notifications that the subscription's rate limit allows.
fn pause(event: &Event) -> Duration {
    Duration::from_millis(
        event.subscription.long(extra::PAUSE).and_then(|ms| u64::try_from(ms).ok()).unwrap_or(0),
    )
}

async fn send(
    context: &DispatcherContext,
    claim: SlotClaim,
    first: &Event,
    batch: &Batch<'_>,
    head: &OutboxEntry,
) -> Verdict {
    let events = batch.events.iter().map(|&event| event.into()).collect();
    let job = DeliveryJob {
        what: Some(What::Events(v1::Events { events, is_batch: batch.is_aggregated })),
        traceparent: head.trace.map(|trace| trace.to_string()).unwrap_or_default(),
        needs: EdgeAbility::Onem2m.into(),
        contact: first.target.clone(),
        creator: first.subscriber.clone(),
        ..DeliveryJob::default()
    };
    attempt::run_on_edge(context, claim, job).await
}
