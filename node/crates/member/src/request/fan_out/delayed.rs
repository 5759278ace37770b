//! Asynchronous writes to the members of a group, with a tolerated delay.
//!
//! The first attempt is an ordinary fan-out, which authorizes the request and lists the members. Later attempts retry
//! only the members that timed out or were unavailable, until all have responded or the delay expires. Each subrequest
//! keeps its request id, so a retry is not applied twice.
//!
//! The statuses are kept in memory between attempts. A new leader starts again with the first attempt; that is safe while
//! the reply tables remember the ids, and later only for updates of a device's parameters, which are idempotent.

use super::{MemberRequest, RESPONSES, name_child};
use crate::{
    clock,
    request::{RequestRouter, parameter_changes::may_change_device},
};
use banyan_codec::status_name;
use banyan_model::{
    Body, Method, Path, RequestId, RequestPrimitive, ResponsePrimitive, StatusCode, Timestamp, Value,
    deferred::WINDOW_MS, group, primitive::Trpdt, value::Struct,
};
use futures_util::{StreamExt, future::ready, stream};
use parking_lot::Mutex;
use std::{
    collections::{HashMap, VecDeque},
    time::{Duration, Instant},
};

/// Statuses after which a retry may have a different outcome.
const TRANSIENT: [StatusCode; 3] =
    [StatusCode::RequestTimeout, StatusCode::ServiceUnavailable, StatusCode::GatewayTimeout];
/// Timeout for one member. A change for a device stays queued after the timeout, and a later attempt collects the
/// outcome.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of concurrent subrequests in one attempt. It must be high enough to reach all members of the largest
/// group before the changes queued for their devices expire.
const CONCURRENCY: usize = 500;
/// Time after the tolerated delay in which the last attempt returns the statuses.
const COLLECTION_MS: i64 = WINDOW_MS / 2;
/// Time after which the statuses of a fan-out without further attempts are dropped.
const ABANDONED_AFTER: Duration = Duration::from_secs(600);

/// Fan-outs between two attempts, by request id. The limits for stored requests bound their number.
#[derive(Default)]
pub(in crate::request) struct UnfinishedFanOuts(Mutex<HashMap<(u64, u64), Unfinished>>);

struct Unfinished {
    /// The `status` fields of the response.
    statuses: Vec<(&'static str, Value)>,
    /// Position and address of each member without a final status, least recently tried first.
    pending: VecDeque<(usize, String)>,
    attempted_at: Instant,
}

/// Returns true for a request that this module executes. Other fan-outs change the group or differ between members.
pub(in crate::request) fn is_delayed_fan_out(request: &RequestPrimitive) -> bool {
    let Some((_, suffix)) = split(&request.target) else { return false };
    let is_uniform = !suffix.iter().any(|segment| segment == "subscriptions" || segment == "membersContent");
    let is_write = match request.method {
        Method::Create | Method::Update | Method::Execute => true,
        Method::Delete => !suffix.is_empty(),
        _ => false,
    };
    request.trpdt.is_some() && request.onem2m.is_none() && is_uniform && is_write
}

/// Replaces the tolerated delay of a newly accepted request with the time of its last retry.
pub(in crate::request) fn fix_deadline(request: &mut RequestPrimitive, now: Timestamp) {
    let Some(trpdt) = request.trpdt.filter(|_| is_delayed_fan_out(request)) else { return };
    let suffix = split(&request.target).map(|(_, suffix)| suffix).unwrap_or_default();
    let at_device = suffix
        .iter()
        .fold(Path::scl_base().child("scls").child("any"), |path, segment| path.child(segment.as_str()));
    let part = RequestPrimitive::new(request.method, at_device, request.requesting_entity.clone());
    let latest = if may_change_device(&part) { i64::MAX } else { now.0 + WINDOW_MS - COLLECTION_MS };
    request.trpdt = Some(Trpdt::At(Timestamp(trpdt.deadline(now).0.min(latest))));
}

/// Returns the time until which the stored request must be attempted.
pub(in crate::request) fn last_attempt(request: &RequestPrimitive) -> Option<Trpdt> {
    let deadline = fixed_deadline(request).filter(|_| is_delayed_fan_out(request))?;
    Some(Trpdt::At(Timestamp(deadline.0.saturating_add(COLLECTION_MS))))
}

/// Returns `None` for a request that an earlier release accepted, which gets only its first attempt.
fn fixed_deadline(request: &RequestPrimitive) -> Option<Timestamp> {
    match request.trpdt {
        Some(Trpdt::At(deadline)) => Some(deadline),
        _ => None,
    }
}

/// Splits the address of a group's membersContent into the group and the path below each member.
fn split(target: &Path) -> Option<(Path, &[String])> {
    let segments = target.segments();
    let at = segments.windows(3).position(|three| three[0] == "groups" && three[2] == "membersContent")?;
    Some((Path::from_segments(segments[..at + 2].to_vec()), &segments[at + 3..]))
}

impl RequestRouter {
    /// Makes the next attempt.
    ///
    /// # Errors
    /// Members are still pending, or the outcome is unknown: retry later.
    pub(in crate::request) async fn continue_fan_out(
        &self,
        id: RequestId,
        request: RequestPrimitive,
        deadline: Instant,
    ) -> Result<ResponsePrimitive, ResponsePrimitive> {
        let is_over = || fixed_deadline(&request).is_none_or(|until| clock::now() >= until);
        let key = (id.session, id.sequence);
        let known = self.inner.fan_outs.unfinished.0.lock().remove(&key);
        let mut fan_out = match known {
            Some(mut fan_out) => {
                self.repeat_pending(&mut fan_out, id, request.clone(), deadline).await;
                fan_out
            }
            None => match self.attempt(id, request.clone(), deadline).await? {
                ResponsePrimitive { body: Body::Message(message), .. } if message.name == RESPONSES => {
                    Unfinished::new(message.fields)
                }
                other => return Ok(other),
            },
        };
        if fan_out.pending.is_empty() || is_over() {
            let body = Body::Message(Struct { name: RESPONSES, fields: fan_out.statuses });
            return Ok(ResponsePrimitive { body, ..ResponsePrimitive::status(StatusCode::Ok) });
        }
        let info = format!("{} members have not responded yet", fan_out.pending.len());
        fan_out.attempted_at = Instant::now();
        let mut unfinished = self.inner.fan_outs.unfinished.0.lock();
        unfinished.retain(|_, other| other.attempted_at.elapsed() < ABANDONED_AFTER);
        unfinished.insert(key, fan_out);
        Err(ResponsePrimitive { info, ..ResponsePrimitive::status(StatusCode::RequestTimeout) })
    }

    /// Retries the request for as many pending members as the deadline allows.
    async fn repeat_pending(
        &self,
        fan_out: &mut Unfinished,
        id: RequestId,
        mut request: RequestPrimitive,
        deadline: Instant,
    ) {
        let target = request.target.clone();
        let Some((group, suffix)) = split(&target) else { return };
        name_child(&mut request, id, &group);
        let part = &MemberRequest::new(&request, suffix);
        let group = &group;
        let responses: Vec<(usize, String, ResponsePrimitive)> = stream::iter(fan_out.pending.clone())
            .take_while(|_| ready(Instant::now() < deadline))
            .map(|(at, member)| async move {
                let part_id = group::part_id(id, group, &member);
                let timeout = Instant::now() + MEMBER_TIMEOUT;
                let response = self.call_as(&part.uri(&member), part_id, part.request.clone(), timeout).await;
                (at, member, response)
            })
            .buffer_unordered(CONCURRENCY)
            .collect()
            .await;
        fan_out.pending.drain(..responses.len());
        let mut capacity = self.inner.config.fan_out_bytes_max.saturating_sub(fan_out.body_bytes());
        for (at, member, response) in responses {
            let is_pending = TRANSIENT.contains(&response.status);
            fan_out.statuses[at].1 = Value::Struct(part.status(&member, response, &mut capacity));
            if is_pending {
                fan_out.pending.push_back((at, member));
            }
        }
    }
}

impl Unfinished {
    fn new(statuses: Vec<(&'static str, Value)>) -> Unfinished {
        let pending = statuses.iter().enumerate().filter_map(|(at, (_, status))| {
            let Value::Struct(status) = status else { return None };
            let text = |name| match status.all(name).next() {
                Some(Value::Text(text)) => Some(text.as_str()),
                _ => None,
            };
            let is_pending = TRANSIENT.iter().any(|code| text("statusCode") == Some(status_name(*code)));
            text("id").filter(|_| is_pending).map(|member| (at, member.to_owned()))
        });
        Unfinished { pending: pending.collect(), statuses, attempted_at: Instant::now() }
    }

    /// Returns the size of the response bodies that earlier attempts have collected.
    fn body_bytes(&self) -> usize {
        let size = |(_, status): &(&str, Value)| match status {
            Value::Struct(status) => match status.all("resultBody").next() {
                Some(Value::Binary { bytes, .. }) => bytes.len(),
                _ => 0,
            },
            _ => 0,
        };
        self.statuses.iter().map(size).sum()
    }
}
