//! One attempt to deliver the head of a queue.

use super::{
    announcement, blocked,
    counters::CountedOutcome,
    deferred, dependent,
    dispatcher::DispatcherContext,
    ending, events,
    failures::Subscriber,
    local_contact, members, outage, roots,
    source::{Source, SourceError},
    tries::FailedAttempts,
};
use crate::request::SlotClaim;
use banyan_model::{
    Body, Operation, Path, StatusCode,
    internal::{is_container_contact, payload_size},
    onem2m::event,
    outbox::{self, Message, Notification, OutboxEntry, next_notify},
};
use banyan_proto::{
    convert,
    v1::{DeliveryJob, DeliveryOutcome, DeliveryResult, Field, delivery_job},
};
use banyan_trace::{Kind, Step};
use std::time::Duration;

/// Maximum number of entries per read. Compatible entries are combined into one notification.
const ENTRIES_MAX: usize = outbox::HELD_MAX;
/// Extra time for the edge, on top of the contact's timeout.
const EDGE_SLACK: Duration = Duration::from_secs(5);
/// Polling interval for an aggregation that is still collecting.
const AGGREGATION_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Minimum number of attempts by the current leader before an entry is abandoned.
pub(super) const ATTEMPTS_MIN: u32 = 3;

/// Next action for a queue.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum QueueAction {
    /// The queue is empty.
    Rest,
    /// The head was removed; check the queue again after this delay.
    Again(Duration),
    /// The queue's entries may be delayed; check the queue again after this long.
    Held(Duration),
    /// The head was not delivered; retry after this delay instead of the dispatcher's own backoff.
    Tried(Duration),
    /// The head was not delivered; retry with backoff, but not before `retry_after`.
    Failed { retry_after: Option<Duration> },
    /// Like `Failed`, but the response was a rejection, which may be temporary.
    Refused { retry_after: Option<Duration> },
    /// The entries need a slot for large deliveries.
    Large,
    /// This node may not serve the shard now.
    Lost,
}

/// Outcome of an attempt, as reported by the contact.
pub(super) enum Verdict {
    Taken,
    /// The contact is permanently gone.
    Gone(String),
    /// The contact can never be addressed.
    Hopeless(&'static str),
    /// A retry may succeed.
    Failed(Failure),
}

pub(super) struct Failure {
    pub(super) why: String,
    pub(super) retry_after: Option<Duration>,
    /// True if the request was rejected, either by the contact or by a proxy while the contact is down.
    pub(super) is_refusal: bool,
}

impl Failure {
    pub(super) fn next(&self) -> QueueAction {
        let retry_after = self.retry_after;
        if self.is_refusal {
            QueueAction::Refused { retry_after }
        } else {
            QueueAction::Failed { retry_after }
        }
    }
}

/// Delivers the head of `queue`, if there is one. `tries` describes the previous failed attempts, and `bytes_max` is the
/// size that the attempt's slot allows.
pub(super) async fn attempt<S: Source>(
    source: &S,
    context: &DispatcherContext,
    queue: &Path,
    tries: FailedAttempts,
    bytes_max: usize,
) -> QueueAction {
    match deliver(source, context, queue, tries, bytes_max).await {
        Ok(next) => next,
        Err(SourceError::NotServing) => QueueAction::Lost,
        Err(error @ SourceError::Failed(_)) => {
            let shard = source.shard().0;
            tracing::debug!(shard, %queue, error = &error as &dyn std::error::Error, "delivery attempt failed, will retry");
            QueueAction::Failed { retry_after: None }
        }
    }
}

async fn deliver<S: Source>(
    source: &S,
    context: &DispatcherContext,
    queue: &Path,
    tries: FailedAttempts,
    bytes_max: usize,
) -> Result<QueueAction, SourceError> {
    let has_events = event::is_queue(queue);
    let entries = if has_events {
        events::read(source, queue, bytes_max)?
    } else {
        source.entries_within(queue, ENTRIES_MAX, bytes_max)?
    };
    let size =
        |entries: &[OutboxEntry]| -> usize { entries.iter().map(|entry| payload_size(&entry.message)).sum() };
    let Some(entries) = entries.filter(|entries| size(entries) <= bytes_max) else {
        return Ok(QueueAction::Large);
    };
    if has_events {
        return events::deliver(source, context, queue, &entries, tries).await;
    }
    match entries.first().map(|head| &head.message) {
        None => Ok(QueueAction::Rest),
        Some(Message::CollectionChanged { .. } | Message::MemberChanged { .. }) => {
            roots::pass_on(source, context, queue, &entries).await
        }
        Some(Message::Event(_)) => {
            Err(SourceError::Failed("found a oneM2M event outside an event queue".to_owned()))
        }
        Some(Message::Announce) => match entries.first() {
            Some(entry) => announcement::announce(source, context, queue, entry, tries).await,
            None => Ok(QueueAction::Rest),
        },
        Some(Message::CarryOut { request }) => match entries.first() {
            Some(entry) => deferred::carry_out(source, context, queue, entry, request, tries.failed).await,
            None => Ok(QueueAction::Rest),
        },
        Some(Message::Answer) => match entries.first() {
            Some(entry) => deferred::send(source, context, queue, entry, tries).await,
            None => Ok(QueueAction::Rest),
        },
        Some(Message::RightChanged) => match entries.first() {
            Some(entry) => dependent::tell(source, queue, entry).await,
            None => Ok(QueueAction::Rest),
        },
        Some(Message::Notify { .. }) => notify(source, context, queue, &entries, tries).await,
    }
}

async fn notify<S: Source>(
    source: &S,
    context: &DispatcherContext,
    queue: &Path,
    entries: &[OutboxEntry],
    tries: FailedAttempts,
) -> Result<QueueAction, SourceError> {
    let Some(head) = entries.first() else { return Ok(QueueAction::Rest) };
    let notify_timing = source.notify_timing(queue)?;
    let held_until = outbox::held_until(entries, notify_timing.tolerance);
    let delay = held_until.map(|until| source.until(until)).unwrap_or_default();
    if !delay.is_zero() {
        return Ok(QueueAction::Held(delay));
    }
    if outbox::is_void(head) {
        source.operate(Operation::Acknowledge { queue: queue.clone(), up_to: head.sequence }).await?;
        return Ok(QueueAction::Again(Duration::ZERO));
    }
    let Some(notify) = next_notify(source.scl(), entries) else {
        return Err(SourceError::Failed("cannot build a notification from the outbox".to_owned()));
    };
    let is_last = matches!(&head.message, Message::Notify { notification, .. } if notification.is_last());
    let up_to = notify.up_to;
    if !is_last && !source.may_notify(queue).await? {
        context.counters.count(CountedOutcome::Refused);
        let path = queue.clone();
        let final_status = Some(StatusCode::PermissionDenied);
        source.operate(Operation::EndSubscription { path, final_status }).await?;
        return Ok(QueueAction::Again(Duration::ZERO));
    }
    if let Some(creator) = notify.creator.as_deref().filter(|_| !is_last)
        && let Some(next) = blocked::withhold(source, context, queue, creator, head, tries).await?
    {
        return Ok(next);
    }
    if let Some(pause) = still_collecting(source, context, queue, entries)? {
        return Ok(QueueAction::Again(pause));
    }
    let shard = source.shard().0;
    if !is_last && source.is_contact_replaced(queue).await? {
        tracing::info!(shard, subscription = %queue, "another entity has replaced the contact, ending the subscription");
        context.counters.count(CountedOutcome::Refused);
        ending::end(source, queue, up_to, None).await?;
        return Ok(QueueAction::Again(Duration::ZERO));
    }
    let notify = members::listed(source, context, queue, head.at, notify).await;
    let subscriber = Subscriber::of(&notify);
    let due = held_until.map_or(head.at, |until| until.max(head.at));
    let verdict = send_to_contact(source, context, queue, entries, notify, tries).await;
    let mut is_overdue =
        source.since(due) >= context.config.give_up_after && tries.failed.saturating_add(1) >= ATTEMPTS_MIN;
    let mut outlasts_rejections = false;
    if !is_last
        && let (Verdict::Failed(_), Message::Notify { contact, creator, .. }) = (&verdict, &head.message)
    {
        let creator = creator.as_deref();
        is_overdue = is_overdue && !outage::crosses_mid(source, contact, creator).await?;
        // A gateway's forwarding also outlasts rejections, which the operator can correct.
        outlasts_rejections =
            is_container_contact(contact) && outage::is_for_nscl(source, contact, creator).await?;
    }
    let (fate, why_ended) = match verdict {
        Verdict::Taken => {
            context.counters.count(CountedOutcome::Confirmed);
            if let Some(subscriber) = &subscriber {
                context.failures.contact_is_back(subscriber);
            }
            source.operate(Operation::Acknowledge { queue: queue.clone(), up_to }).await?;
            return Ok(QueueAction::Again(if is_last { Duration::ZERO } else { notify_timing.least }));
        }
        Verdict::Gone(status) => {
            tracing::info!(shard, subscription = %queue, status, "contact is gone, ending the subscription");
            (CountedOutcome::Refused, None)
        }
        Verdict::Hopeless(why) => {
            tracing::warn!(shard, subscription = %queue, why, "notification abandoned, ending the subscription");
            (CountedOutcome::GivenUp, None)
        }
        // Only the final notification reports why the subscription ended, so it gets the full retry period.
        Verdict::Failed(Failure { why, is_refusal: true, .. })
            if !is_last
                && !outlasts_rejections
                && tries.are_refused_for(context.config.refused_give_up_after) =>
        {
            tracing::warn!(shard, subscription = %queue, why, "contact keeps rejecting notifications, ending the subscription");
            (CountedOutcome::Refused, Some(StatusCode::Forbidden))
        }
        Verdict::Failed(Failure { why, .. }) if is_overdue => {
            tracing::warn!(shard, subscription = %queue, why, "notification abandoned, ending the subscription");
            (CountedOutcome::GivenUp, Some(StatusCode::GatewayTimeout))
        }
        Verdict::Failed(failure) => {
            let why = &failure.why;
            let failures = tries.failed.saturating_add(1);
            tracing::debug!(shard, subscription = %queue, why, failures, "notification not delivered, will retry");
            context.failures.record(queue, subscriber.as_ref(), failures, why);
            context.counters.count(CountedOutcome::Failed);
            return Ok(failure.next());
        }
    };
    context.counters.count(fate);
    if is_last {
        // The subscription is already gone; only its final notification remains to be removed.
        source.operate(Operation::Acknowledge { queue: queue.clone(), up_to }).await?;
    } else {
        ending::end(source, queue, up_to, why_ended).await?;
    }
    Ok(QueueAction::Again(Duration::ZERO))
}

/// Returns the delay before the next check of an aggregation's queue. Returns `None` for other queues, and once the
/// aggregation is due. Entries that fill a notifyCollection are due immediately.
fn still_collecting<S: Source>(
    source: &S,
    context: &DispatcherContext,
    queue: &Path,
    entries: &[OutboxEntry],
) -> Result<Option<Duration>, SourceError> {
    let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return Ok(None) };
    let is_member = |entry: &OutboxEntry| {
        matches!(&entry.message, Message::Notify { notification: Notification::Member { .. }, .. })
    };
    if !is_member(first) || !is_member(last) || entries.len() >= ENTRIES_MAX {
        return Ok(None);
    }
    let covered = next_notify(source.scl(), entries).map_or(0, |notify| notify.up_to);
    let time_left = source.collects(queue, first, context.config.aggregation_window)?;
    // Further member notifications may fill the notifyCollection before `time_left` has passed. They do not wake the
    // dispatcher, so the queue is polled.
    let is_full = covered < last.sequence;
    Ok((!is_full && !time_left.is_zero()).then(|| time_left.min(AGGREGATION_POLL_INTERVAL)))
}

async fn send_to_contact<S: Source>(
    source: &S,
    context: &DispatcherContext,
    queue: &Path,
    entries: &[OutboxEntry],
    notify: outbox::Notify,
    tries: FailedAttempts,
) -> Verdict {
    let covered = entries.iter().take_while(|entry| entry.sequence <= notify.up_to);
    let cause = covered.filter_map(|entry| entry.trace).last();
    let mut step = Step::of(cause, Kind::Client, "notify");
    let trace = step.as_ref().map(Step::trace).or(cause);
    if notify.contact.starts_with('/') || source.scl().local_path(&notify.contact).is_some() {
        return banyan_trace::within(trace, local_contact::notify(source, context, queue, entries, notify))
            .await;
    }
    let what = match (notify.body, notify.info.is_empty()) {
        _ if !notify.collection.is_empty() => {
            delivery_job::What::Collection((&outbox::notify_collection(notify.collection)).into())
        }
        (Body::Representation(representation), _) => {
            delivery_job::What::Representation((&representation).into())
        }
        (Body::Attribute { name, value }, _) => {
            delivery_job::What::Attribute(Field { name, value: Some((&value).into()) })
        }
        (_, false) => delivery_job::What::ErrorInfo(notify.info),
        (_, true) => match notify.timeout_reason {
            Some(reason) => delivery_job::What::TimeoutReason(reason),
            None => delivery_job::What::Bare(true),
        },
    };
    let job = DeliveryJob {
        contact: notify.contact,
        media: convert::media_to_wire(notify.media),
        subscription: source.scl().address(queue),
        status: convert::number(notify.status),
        what: Some(what),
        traceparent: trace.map(|trace| trace.to_string()).unwrap_or_default(),
        creator: notify.creator.unwrap_or_default(),
        ..DeliveryJob::default()
    };
    let claim = SlotClaim::new(source.scl(), &job.creator, &job.contact).after_failures(tries.failed);
    let verdict = run_on_edge(context, claim, job).await;
    if let (Some(step), Verdict::Gone(why) | Verdict::Failed(Failure { why, .. })) = (&mut step, &verdict) {
        step.fail(why.clone());
    }
    verdict
}

/// Runs a job on an edge with the configured timeout.
pub(super) async fn run_on_edge(context: &DispatcherContext, claim: SlotClaim, job: DeliveryJob) -> Verdict {
    let timeout = context.config.timeout;
    let job = DeliveryJob { timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX), ..job };
    context.pacing.wait_for_bandwidth(&claim, prost::Message::encoded_len(&job)).await;
    let permit = context.edges.slots().acquire(claim).await;
    let verdict = context.edges.deliver(&job, timeout + EDGE_SLACK).await.map_or_else(unanswered, judge);
    permit.release(matches!(verdict, Verdict::Taken));
    verdict
}

/// Returns the verdict for a job that no edge responded to.
fn unanswered() -> Verdict {
    Verdict::Failed(Failure { why: "no edge responded".to_owned(), retry_after: None, is_refusal: false })
}

/// Interprets a contact's response (docs/standard/sources.md D-17).
pub(super) fn judge(result: DeliveryResult) -> Verdict {
    let outcome = convert::outcome(&result);
    let why = match result.http_status {
        0 => result.transport_error,
        status => format!("HTTP status {status}"),
    };
    match outcome {
        DeliveryOutcome::Accepted => Verdict::Taken,
        DeliveryOutcome::Gone => Verdict::Gone(why),
        _ => {
            let retry_after = result.retry_after_ms.map(|ms| Duration::from_millis(ms.into()));
            let is_refusal = outcome == DeliveryOutcome::RefusedForGood;
            Verdict::Failed(Failure { why, retry_after, is_refusal })
        }
    }
}
