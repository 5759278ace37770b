//! Changes to management objects that a managed device must apply first (docs/device-management.md).
//!
//! The request waits in the leader's memory until the device has changed its parameters in a session; only then is the
//! tree changed. If the leader changes, the client retries at the new leader, and the device may receive the same
//! values twice, which is harmless.
//!
//! Invariants: the issuer's permissions are checked before a change is sent to the device; every waiting update counts
//! as a pending request of this node, so their number is limited.

use super::{
    OpenRequest, RequestRouter,
    pending::{self, Kind},
    response_of,
    waiting_changes::DeviceOutcome,
};
use crate::subtree::ShardHandle;
use banyan_model::{
    Body, Method, Path, Refusal, RequestId, RequestPrimitive, ResponsePrimitive, StatusCode,
    placement::ShardId,
    query::{ParameterChange, mgmt_objs_of},
};
use banyan_proto::v1;
use std::time::{Duration, Instant};

/// Time reserved for writing to the tree after the device responds.
const MARGIN: Duration = Duration::from_millis(300);

/// Returns true for requests that may have to wait for a device.
pub(super) fn may_change_device(request: &RequestPrimitive) -> bool {
    let is_of_scl = request.target.segments().first().is_some_and(|first| first == "scls");
    let depth = mgmt_objs_of(&request.target)
        .filter(|_| is_of_scl)
        .map_or(0, |mgmt_objs| request.target.segments().len() - mgmt_objs.segments().len());
    match request.method {
        Method::Update => matches!(depth, 1 | 2),
        Method::Delete => depth == 2,
        _ => false,
    }
}

impl RequestRouter {
    /// Sends the request's parameter changes, if any, to the device, and then writes to the tree.
    pub(super) fn write_after_device(&self, open: OpenRequest) {
        let router = self.clone();
        crate::task::spawn(async move {
            match open.shard.knows(open.id) {
                Ok(true) => return open.write(None),
                Ok(false) => {}
                Err(error) => return open.ticket.answer(open.responsible.encode(Err(error))),
            }
            let (admission, stored) = match open.shard.admit(&open.request, open.deadline).await {
                Ok(Ok((admission, Some(stored)))) => (admission, stored),
                Ok(Ok(_)) => return open.write(None),
                Ok(Err(refusal)) => return open.ticket.answer(response_of(&refusal.into())),
                Err(error) => return open.ticket.answer(open.responsible.encode(Err(error))),
            };
            // A request with a tolerated delay is retried until the delay expires.
            let stored_id = open.request.trpdt.map(|_| open.id).filter(|id| id.session != 0);
            let changed = match open.shard.parameter_changes(&open.request, &admission, &stored) {
                Ok(Ok(None)) => Ok(()),
                Ok(Ok(Some(change))) => {
                    let changed = router
                        .changed_by_device(&open.shard, &stored.path, change, stored_id, open.deadline)
                        .await;
                    changed.map(drop)
                }
                Ok(Err(refusal)) => Err(refusal),
                Err(error) => return open.ticket.answer(open.responsible.encode(Err(error))),
            };
            match changed {
                Ok(()) => open.write(None),
                Err(refusal) => open.ticket.answer(response_of(&refusal.into())),
            }
        });
    }

    /// Requests a session from a device, and responds once the device has opened it.
    pub(super) fn open_session(
        &self,
        question: v1::OpenSession,
        claimed: ShardId,
        deadline: Instant,
        answer: pending::Answer,
    ) {
        let mgmt_objs: Path = question.device.map(Path::from).unwrap_or_default();
        let (responsible, shard) = match self.replica_of(&mgmt_objs.subtree(), claimed) {
            Ok(replica) => replica,
            Err(elsewhere) => return answer(elsewhere),
        };
        if let Err(error) = shard.device(&mgmt_objs) {
            return answer(responsible.encode(Err(error)));
        }
        let Some(ticket) = self.register(mgmt_objs.slot(), deadline, Kind::Read, answer) else { return };
        let router = self.clone();
        let change = ParameterChange { is_traced: question.is_traced, ..ParameterChange::default() };
        crate::task::spawn(async move {
            let opened = router.changed_by_device(&shard, &mgmt_objs, change, None, deadline).await;
            ticket.answer(response_of(&match opened {
                Ok(messages) => {
                    let content_type = "text/plain; charset=utf-8".to_owned();
                    let bytes = messages.into();
                    let body = Body::Raw { content_type, bytes };
                    ResponsePrimitive { body, ..ResponsePrimitive::status(StatusCode::Ok) }
                }
                Err(refusal) => refusal.into(),
            }));
        });
    }

    /// Queues a change for the device's next session and waits for the outcome. `stored_id` identifies the request if
    /// the change stays queued between retries. Returns the session's messages if tracing was requested.
    pub(super) async fn changed_by_device(
        &self,
        shard: &ShardHandle,
        object: &Path,
        change: ParameterChange,
        stored_id: Option<RequestId>,
        deadline: Instant,
    ) -> Result<String, Refusal> {
        let mgmt_objs = mgmt_objs_of(object).unwrap_or_default();
        let (number, answered) = self.inner.parameter_changes.add(&mgmt_objs, change, stored_id);
        shard.wake_device(object);
        let until = deadline.checked_sub(MARGIN).unwrap_or(deadline);
        let answered = tokio::time::timeout_at(until.into(), answered).await;
        match answered {
            Ok(Ok(DeviceOutcome { fault: None, messages })) => Ok(messages),
            Ok(Ok(DeviceOutcome { fault: Some(fault), .. })) => {
                Err(Refusal::new(StatusCode::BadRequest, fault))
            }
            Ok(Err(_)) | Err(_) => {
                Err(match self.inner.parameter_changes.abandon_attempt(&mgmt_objs, number) {
                    None => {
                        let info = "the change is queued until the device opens a session";
                        Refusal::new(StatusCode::RequestTimeout, info)
                    }
                    Some(true) => {
                        let info = "the device received the new values but has not responded; they may still take effect";
                        Refusal::new(StatusCode::RequestTimeout, info)
                    }
                    Some(false) => {
                        let info = "the device did not open a session in time; nothing was changed";
                        Refusal::new(StatusCode::GatewayTimeout, info)
                    }
                })
            }
        }
    }

    /// Records the outcome of a change, as reported by an edge.
    pub(super) fn parameters_changed(
        &self,
        mgmt_objs: &Path,
        number: u64,
        fault: Option<String>,
        messages: String,
    ) -> ResponsePrimitive {
        let outcome = DeviceOutcome { fault, messages };
        let is_wanted = self.inner.parameter_changes.set_outcome(mgmt_objs, number, outcome);
        ResponsePrimitive::status(if is_wanted { StatusCode::Ok } else { StatusCode::NotFound })
    }

    /// Returns true if changes are queued for the device with this collection of management objects.
    pub fn has_parameter_changes(&self, mgmt_objs: &Path) -> bool {
        self.inner.parameter_changes.has(mgmt_objs)
    }
}
