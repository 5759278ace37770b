//! Executes asynchronous requests after they were accepted, then stores the response and sends it to the contact
//! (docs/standard/procedures.md 17).
//!
//! | outcome | effect |
//! | --- | --- |
//! | a response, including an error | the response replaces the request, in the log |
//! | unknown | retried with the same id and backoff, while the reply table remembers the id |
//! | still unknown after that | REQUEST_TIMEOUT replaces the request, which may or may not have been executed |
//!
//! The response is delivered to its contact like a notification; see [`super`]. If the contact is gone, rejects the
//! response for too long, or never accepts it, delivery stops. The response remains stored for clients that repeat the
//! request.

use super::{
    attempt::{ATTEMPTS_MIN, Failure, QueueAction, Verdict, run_on_edge},
    counters::CountedOutcome,
    dispatcher::DispatcherContext,
    forward::{StoredRequest, forward},
    local_contact, outage,
    source::{Source, SourceError},
    tries::FailedAttempts,
};
use crate::request::SlotClaim;
use crate::request::tolerated;
use banyan_codec::{Format, response_notify_body};
use banyan_http::response_notify;
use banyan_model::{
    Body, Entity, Method, Operation, Path, Refusal, RequestPrimitive, ResponsePrimitive, StatusCode,
    deferred::{self, DeferredRequest, WINDOW_MS},
    onem2m::options::Schedule,
    outbox::OutboxEntry,
    primitive::NotifyMedia,
};
use banyan_proto::{
    convert,
    v1::{self, DeliveryJob, EdgeAbility, delivery_job},
};
use bytes::Bytes;
use std::time::{Duration, Instant};

/// A response must fit into one message to an edge, which accepts up to 4 MiB.
const RESPONSE_BYTES_MAX: u64 = 3 << 20;

/// Executes the request stored at `place`.
pub(super) async fn carry_out<S: Source>(
    source: &S,
    context: &DispatcherContext,
    place: &Path,
    entry: &OutboxEntry,
    request: &Bytes,
    failures: u32,
) -> Result<QueueAction, SourceError> {
    let shard = source.shard();
    let sequence = entry.sequence;
    let Some((deferred, octets_left)) = source.deferred(place)? else {
        tracing::warn!(shard = shard.0, %place, "dropping an asynchronous request that has no record");
        source.operate(Operation::Acknowledge { queue: place.clone(), up_to: sequence }).await?;
        return Ok(QueueAction::Again(Duration::ZERO));
    };
    let octets_max = octets_left.saturating_add(deferred.octets);
    if let Some(forwarding) = &deferred.forwarding {
        let stored = StoredRequest { place, entry, request, deferred: &deferred, forwarding, octets_max };
        return forward(source, context, stored, failures).await;
    }
    let request = convert::request_from_bytes(request.clone());
    if let Some(start) = request.as_ref().ok().and_then(|request| Schedule::of(request).start) {
        let delay = source.until(start);
        if !delay.is_zero() {
            return Ok(QueueAction::Held(delay));
        }
        // The retry period starts with the first attempt, however long the cluster was down before it.
        if entry.at < start && source.start_request(entry, start).await? {
            return Ok(QueueAction::Again(Duration::ZERO));
        }
        // This entry changes nothing. Once it is applied, so is every recall that came in time.
        source.operate(Operation::Acknowledge { queue: place.clone(), up_to: 0 }).await?;
        if source.deferred(place)?.is_none() {
            return Ok(QueueAction::Again(Duration::ZERO));
        }
    }
    let outcome = match request {
        Ok(request) => outcome(source, context, &deferred, entry, request).await,
        // This cluster accepted the request, so it should be readable. If this release cannot read it, do not retry
        // forever.
        Err(error) => Ok(Refusal::new(StatusCode::InternalServerError, error.to_string()).into()),
    };
    let response = match outcome {
        Ok(response) => response,
        Err(why) => {
            tracing::debug!(shard = shard.0, %place, ?why, "asynchronous request has an unknown outcome, will retry");
            context.counters.count(CountedOutcome::Failed);
            return Ok(QueueAction::Failed { retry_after: None });
        }
    };
    keep(source, context, place, sequence, response, octets_max).await
}

/// Replaces the request with its response.
pub(super) async fn keep<S: Source>(
    source: &S,
    context: &DispatcherContext,
    place: &Path,
    sequence: u64,
    answer: ResponsePrimitive,
    octets_max: u64,
) -> Result<QueueAction, SourceError> {
    let answer = encode_within_limit(answer, octets_max.min(RESPONSE_BYTES_MAX));
    source.operate(Operation::Answered { place: place.clone(), sequence, answer }).await?;
    context.counters.count(CountedOutcome::CarriedOut);
    Ok(QueueAction::Again(Duration::ZERO))
}

/// Returns the response, or `Err` if the outcome is unknown and there is time to retry.
async fn outcome<S: Source>(
    source: &S,
    context: &DispatcherContext,
    deferred: &DeferredRequest,
    entry: &OutboxEntry,
    mut request: RequestPrimitive,
) -> Result<ResponsePrimitive, ResponsePrimitive> {
    let schedule = Schedule::of(&request);
    let start = schedule.start.unwrap_or(entry.at).max(entry.at);
    let until = tolerated(&request).map_or(0, |delay| delay.deadline(start).0 - start.0).max(WINDOW_MS);
    if source.since(start) >= Duration::from_millis(until.unsigned_abs())
        || schedule.expiry.is_some_and(|expiry| source.until(expiry).is_zero())
    {
        let info = "the request timed out; it may or may not have been executed";
        return Ok(Refusal::new(StatusCode::RequestTimeout, info).into());
    }
    if let Some(onem2m) = &mut request.onem2m {
        Schedule::default().write(onem2m);
    }
    let id = deferred::request_id(source.accepted_by(&entry.queue, deferred.number), deferred);
    source.carry_out(id, request, Instant::now() + context.config.timeout).await
}

/// Encodes the response for storage. An oversized response loses its body; an oversized RETRIEVE response becomes an
/// error.
fn encode_within_limit(mut response: ResponsePrimitive, octets_max: u64) -> Bytes {
    let whole = convert::response_to_bytes(&response);
    if whole.len() as u64 <= octets_max || response.body == Body::None {
        return whole;
    }
    response.body = Body::None;
    if response.status == StatusCode::Ok && response.resource_uri.is_none() {
        let info = format!("the response is too large to store: {} bytes, limit {octets_max}", whole.len());
        response = Refusal::new(StatusCode::ServiceUnavailable, info).into();
    }
    convert::response_to_bytes(&response)
}

/// Sends the response in `queue` to its contact.
pub(super) async fn send<S: Source>(
    source: &S,
    context: &DispatcherContext,
    queue: &Path,
    entry: &OutboxEntry,
    tries: FailedAttempts,
) -> Result<QueueAction, SourceError> {
    let place = deferred::answered(queue);
    let deferred = match &place {
        Some(place) => source.deferred(place)?.map(|(deferred, _)| deferred),
        None => None,
    };
    let mut is_overdue = source.since(entry.at) >= context.config.give_up_after
        && tries.failed.saturating_add(1) >= ATTEMPTS_MIN;
    if is_overdue && let Some(DeferredRequest { contact: Some(contact), entity, .. }) = &deferred {
        is_overdue = !outage::crosses_mid(source, contact, Some(entity)).await?;
    }
    let verdict = match (place, deferred) {
        (Some(place), Some(deferred)) => send_to_contact(source, context, &place, deferred, tries).await,
        _ => Verdict::Hopeless("no response is stored"),
    };
    let shard = source.shard().0;
    let fate = match verdict {
        Verdict::Taken => CountedOutcome::Confirmed,
        Verdict::Gone(status) => {
            tracing::info!(shard, %queue, status, "contact is gone, not resending the asynchronous response");
            CountedOutcome::Refused
        }
        Verdict::Failed(Failure { why, is_refusal: true, .. })
            if tries.are_refused_for(context.config.refused_give_up_after) =>
        {
            tracing::warn!(shard, %queue, why, "contact keeps rejecting the asynchronous response, giving up");
            CountedOutcome::Refused
        }
        Verdict::Hopeless(why) => {
            tracing::warn!(shard, %queue, why, "cannot send the asynchronous response");
            CountedOutcome::GivenUp
        }
        Verdict::Failed(Failure { why, .. }) if is_overdue => {
            tracing::warn!(shard, %queue, why, "asynchronous response abandoned after repeated failures");
            CountedOutcome::GivenUp
        }
        Verdict::Failed(failure) => {
            let why = &failure.why;
            let failures = tries.failed;
            tracing::debug!(shard, %queue, why, failures, "asynchronous response not delivered, will retry");
            context.counters.count(CountedOutcome::Failed);
            return Ok(failure.next());
        }
    };
    context.counters.count(fate);
    source.operate(Operation::Acknowledge { queue: queue.clone(), up_to: entry.sequence }).await?;
    Ok(QueueAction::Again(Duration::ZERO))
}

async fn send_to_contact<S: Source>(
    source: &S,
    context: &DispatcherContext,
    place: &Path,
    deferred: DeferredRequest,
    tries: FailedAttempts,
) -> Verdict {
    let DeferredRequest { entity, contact: Some(contact), media, answer: Some(answer), note, .. } = deferred
    else {
        return Verdict::Hopeless("no contact or no response is stored");
    };
    let claim = SlotClaim::new(source.scl(), &entity, &contact).after_failures(tries.failed);
    if !note.is_empty() {
        let what = Some(delivery_job::What::Result(v1::OneM2mResult { note, answer }));
        return run_on_edge(
            context,
            claim,
            DeliveryJob { what, contact, needs: EdgeAbility::Onem2m.into(), ..DeliveryJob::default() },
        )
        .await;
    }
    let is_local = contact.starts_with('/') || source.scl().local_path(&contact).is_some();
    if is_local {
        return send_to_local_contact(source, context, &contact, Entity(entity), media, answer).await;
    }
    let job = DeliveryJob {
        contact,
        media: convert::media_to_wire(media),
        correlation: deferred::correlation_id(place).to_owned(),
        what: Some(delivery_job::What::Answer(answer)),
        ..DeliveryJob::default()
    };
    run_on_edge(context, claim, job).await
}

/// Sends the response to a local contact as the request's requestingEntity. The SCL itself may write anywhere, so
/// sending as the SCL would lend that permission to any client.
async fn send_to_local_contact<S: Source>(
    source: &S,
    context: &DispatcherContext,
    contact: &str,
    entity: Entity,
    media: NotifyMedia,
    response: Bytes,
) -> Verdict {
    let response = match convert::response_from_bytes(response) {
        Ok(response) => response,
        Err(_) => return Verdict::Hopeless("cannot decode the stored response"),
    };
    let format = match media {
        NotifyMedia::Xml => Format::Xml,
        NotifyMedia::Json => Format::Json,
    };
    let body = Body::Message(response_notify_body(response_notify(format, "", &response)));
    let request =
        RequestPrimitive { body, ..RequestPrimitive::new(Method::Notify, Path::scl_base(), entity) };
    let response = source.call(contact, request, Instant::now() + context.config.timeout).await;
    match response.status {
        // The contact does not accept responses, and never will.
        StatusCode::BadRequest | StatusCode::MethodNotAllowed => Verdict::Gone(response.info),
        _ => local_contact::judge(response),
    }
}
