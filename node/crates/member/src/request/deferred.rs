//! Admission of asynchronous requests (docs/standard/procedures.md 17), which their shard's dispatcher executes later.
//!
//! An asynchronous request belongs to the subtree of its requestingEntity (`deferred::home`), so that one leader holds
//! all of its state. A repeated request is served from that state without a log entry. A new request becomes a log
//! entry and is reported as accepted once the entry is committed. Its target is neither read nor authorized until the
//! request is executed.

use super::{
    Kind, RequestRouter, RoutedRequest, fan_out::delayed, parameter_changes::may_change_device, response_of,
};
use crate::clock;
use banyan_model::{
    Body, Method, Operation, Refusal, RequestId, RequestPrimitive, ResponsePrimitive, StatusCode, Timestamp,
    Value,
    deferred::{self, Deferral, DeferredRequest},
    onem2m::options::Schedule,
    onem2m_request::Purpose,
    primitive::{Conditions, Correlation},
    saf::{self, REMEMBERED_MS, Trpdt},
};
use banyan_proto::{convert, release::Feature, v1::answer::What};
use std::time::Instant;

impl RequestRouter {
    /// Stores a new request, or responds to a repeated one.
    pub(super) fn defer(&self, routed: RoutedRequest, correlation: Correlation) {
        let RoutedRequest { mut request, shard, responsible, deadline, answer, .. } = routed;
        request.correlation = None;
        if request.readings_query().is_some() {
            let refusal = Refusal::new(
                StatusCode::NotImplemented,
                "readings: cannot be queried in an asynchronous request",
            );
            return answer(response_of(&refusal.into()));
        }
        if !shard.group().uses(Feature::Readings) {
            request.readings = None;
        }
        let entity = request.requesting_entity.clone();
        let place = deferred::place(&entity, &correlation.id);
        if request.purpose() == Some(Purpose::Result) {
            let known = match shard.deferred(&place) {
                Ok(known) => known.filter(|known| known.entity == entity.0 && !known.note.is_empty()),
                Err(error) => return answer(responsible.encode(Err(error))),
            };
            if known.is_none() || request.method != Method::Delete {
                return answer(response_of(&known.map_or_else(|| Refusal::not_found().into(), state)));
            }
            let Some(ticket) = self.register(place.slot(), deadline, Kind::Write, answer) else { return };
            let conditions =
                Conditions { if_unmodified_since: Schedule::of(&request).start, ..Conditions::default() };
            crate::task::spawn(async move {
                let outcome = shard.operate_for(entity, Operation::Delete { path: place, conditions }).await;
                ticket.answer(responsible.encode(outcome.map(convert::response_into_bytes)));
            });
            return;
        }
        let note = request.onem2m.as_mut().map(|onem2m| std::mem::take(&mut onem2m.note)).unwrap_or_default();
        let digest = deferred::digest(&request);
        match shard.deferred(&place) {
            Ok(Some(known)) => {
                return answer(match deferred::known(&known, &entity, digest) {
                    Ok(Some(bytes)) => What::Response(bytes),
                    Ok(None) => response_of(&deferred::accepted()),
                    Err(refusal) => response_of(&refusal.into()),
                });
            }
            Ok(None) => {}
            Err(error) => return answer(responsible.encode(Err(error))),
        }
        if !matches!(request.method, Method::Retrieve | Method::Delete)
            && let Err(full) = shard.check_disk_space()
        {
            return answer(response_of(&full.into()));
        }
        let Some(ticket) = self.register(place.slot(), deadline, Kind::Write, answer) else { return };
        name_child(&mut request);
        let now = clock::now();
        let (lifetime_ms, keep_until) = self.response_retention(&request, &correlation, now);
        delayed::fix_deadline(&mut request, now);
        let mut deferral = Deferral {
            place,
            digest,
            contact: correlation.contact,
            media: request.notify_media,
            lifetime_ms,
            keep_until,
            storing: None,
            note,
            limits: self.inner.config.async_limits,
            request: convert::request_to_bytes(&request),
        };
        let router = self.clone();
        crate::task::spawn(async move {
            if let Some(uri) = saf::outward_uri(&request.target) {
                match router.storing(uri, &request, now, deadline).await {
                    Ok(storing) => deferral.storing = Some(storing),
                    Err(why) => return ticket.answer(response_of(&why)),
                }
            }
            let outcome = shard.operate_for(entity, Operation::Defer(deferral)).await;
            ticket.answer(responsible.encode(outcome.map(convert::response_into_bytes)));
        });
    }

    /// Returns how long a response is retained once it no longer has to be sent, and the earliest time at which it may
    /// be deleted. An SCL that forwarded the request fetches the response itself, and stops polling after the delay
    /// that it specified.
    fn response_retention(
        &self,
        request: &RequestPrimitive,
        correlation: &Correlation,
        now: Timestamp,
    ) -> (u64, Option<Timestamp>) {
        let lifetime = self.inner.config.async_lifetime.as_millis();
        let lifetime_ms = u64::try_from(lifetime).unwrap_or(u64::MAX);
        if let Schedule { start, result_expiry: Some(wanted), .. } = Schedule::of(request)
            && wanted.0 <= start.unwrap_or(now).0.saturating_add_unsigned(lifetime_ms)
        {
            return (0, Some(wanted));
        }
        let after = |at: Timestamp| Timestamp(at.0.saturating_add(REMEMBERED_MS));
        let keep_until = request.trpdt.map(|trpdt| after(trpdt.deadline(now)));
        let passed_on = !request.via.is_empty() && correlation.contact.is_none();
        match keep_until {
            Some(_) if passed_on => (REMEMBERED_MS.unsigned_abs().min(lifetime_ms), keep_until),
            keep_until => (lifetime_ms, keep_until),
        }
    }

    /// Returns the limits for stored asynchronous requests.
    pub fn async_limits(&self) -> deferred::Limits {
        self.inner.config.async_limits
    }

    /// Executes a stored request. Within this SCL, retries with the same id are deduplicated. A request to another SCL
    /// or an application is sent again if its outcome is unknown.
    ///
    /// # Errors
    /// The outcome is unknown, so retry later. The value is the response to return if no time is left.
    pub async fn carry_out(
        &self,
        id: RequestId,
        request: RequestPrimitive,
        deadline: Instant,
    ) -> Result<ResponsePrimitive, ResponsePrimitive> {
        if delayed::is_delayed_fan_out(&request) {
            return self.continue_fan_out(id, request, deadline).await;
        }
        self.attempt(id, request, deadline).await
    }

    /// Sends a stored request once.
    pub(super) async fn attempt(
        &self,
        id: RequestId,
        request: RequestPrimitive,
        deadline: Instant,
    ) -> Result<ResponsePrimitive, ResponsePrimitive> {
        let repetition = request.clone();
        let response = match self.call_here(&request, id, deadline).await {
            Some(response) => response,
            None => {
                let result = self.inner.client.submit_as(id, request, deadline.into()).await;
                result.map_err(|error| error.response())?
            }
        };
        match &response.retarget {
            Some(uri) => Ok(self.call_outside(uri, repetition, deadline).await),
            None if response.status == StatusCode::RequestTimeout && tolerated(&repetition).is_some() => {
                Err(response)
            }
            None => Ok(response),
        }
    }
}

/// Returns the state of a oneM2M non-blocking request: the data that the edge stored with it (`note`) as `info`, its
/// time, the milliseconds of its expiration time as `etag`, and its encoded response, if any.
fn state(request: DeferredRequest) -> ResponsePrimitive {
    ResponsePrimitive {
        etag: request.expires.or(request.keep_until).map(|at| at.0.to_string()),
        info: String::from_utf8_lossy(&request.note).into_owned(),
        last_modified: Some(request.at),
        body: request.answer.map_or(Body::None, |bytes| Body::Raw {
            content_type: "application/x-protobuf".to_owned(),
            bytes,
        }),
        ..ResponsePrimitive::status(StatusCode::Ok)
    }
}

/// Returns the tolerated delay for a change that a managed device must apply first. The request is retried until the
/// delay expires.
pub(crate) fn tolerated(request: &RequestPrimitive) -> Option<Trpdt> {
    delayed::last_attempt(request).or(request.trpdt.filter(|_| may_change_device(request)))
}

/// Names a new child of a root collection before the request is logged, because the name must be the same in every
/// retry.
fn name_child(request: &mut RequestPrimitive) {
    if request.subtree().is_some() {
        return;
    }
    if let Body::Representation(child) = &mut request.body
        && let Some(id) = child.resource_type.id_attribute()
    {
        child.set(id.field.name, Value::Text(format!("{:016x}", rand::random::<u64>())));
    }
}
