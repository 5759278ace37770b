//! Changes of management objects that a managed device has to make first (docs/device-management.md).
//!
//! The request waits in the leader's memory until the device has changed its parameters in a session; only then is the tree
//! changed. If the leadership ends, the client repeats the request at the next leader, and the device may get the same values
//! twice, which does no harm.
//!
//! Invariants: the issuer's rights are checked before the device hears of a change; every waiting update has a place among the
//! requests of this node, so their number is limited.

use super::{
    Desk, OpenRequest,
    pending::{self, Kind},
    response_of,
    waiting_changes::DeviceAnswer,
};
use crate::subtree::ShardHandle;
use banyan_model::{
    Body, Method, Path, Refusal, RequestId, RequestPrimitive, ResponsePrimitive, StatusCode,
    placement::ShardId,
    query::{ParameterChange, mgmt_objs_of},
};
use banyan_proto::v1;
use std::time::{Duration, Instant};

/// Time reserved for writing into the tree after the device's answer.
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

impl Desk {
    /// Has a device change its parameters, if the request changes any, and then writes into the tree.
    pub(super) fn write_after_device(&self, open: OpenRequest) {
        let desk = self.clone();
        crate::task::spawn(async move {
            if open.shard.knows(open.id).unwrap_or_default() {
                return open.write(None);
            }
            let (admission, stored) = match open.shard.admit(&open.request, open.deadline).await {
                Ok(Ok((admission, Some(stored)))) => (admission, stored),
                Ok(Ok(_)) => return open.write(None),
                Ok(Err(refusal)) => return open.ticket.answer(response_of(&refusal.into())),
                Err(error) => return open.ticket.answer(open.responsible.encode(Err(error))),
            };
            // A request that tolerates a delay is tried until it is over.
            let stored_id = open.request.trpdt.map(|_| open.id).filter(|id| id.session != 0);
            let changed = match open.shard.parameter_changes(&open.request, &admission, &stored) {
                Ok(Ok(None)) => Ok(()),
                Ok(Ok(Some(change))) => {
                    let changed = desk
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

    /// Asks a device to open a session, and answers when it has.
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
        let desk = self.clone();
        let change = ParameterChange { is_traced: question.is_traced, ..ParameterChange::default() };
        crate::task::spawn(async move {
            let opened = desk.changed_by_device(&shard, &mgmt_objs, change, None, deadline).await;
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

    /// Has a device make a change in its next session. `kept`: the request, if the change waits between its tries. Returns the messages of the session, if they were wanted.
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
            Ok(Ok(DeviceAnswer { fault: None, messages })) => Ok(messages),
            Ok(Ok(DeviceAnswer { fault: Some(fault), .. })) => {
                Err(Refusal::new(StatusCode::BadRequest, fault))
            }
            Ok(Err(_)) | Err(_) => Err(match self.inner.parameter_changes.gave_up(&mgmt_objs, number) {
                None => {
                    let info = "the device gets the new values when it opens a session";
                    Refusal::new(StatusCode::RequestTimeout, info)
                }
                Some(true) => {
                    let info = "the device got the new values and has not answered: they may take effect";
                    Refusal::new(StatusCode::RequestTimeout, info)
                }
                Some(false) => {
                    let info = "the device did not open a session in time: nothing was changed";
                    Refusal::new(StatusCode::GatewayTimeout, info)
                }
            }),
        }
    }

    /// Takes the outcome of a change from an edge.
    pub(super) fn parameters_changed(
        &self,
        mgmt_objs: &Path,
        number: u64,
        fault: Option<String>,
        messages: String,
    ) -> ResponsePrimitive {
        let outcome = DeviceAnswer { fault, messages };
        let is_wanted = self.inner.parameter_changes.set_outcome(mgmt_objs, number, outcome);
        ResponsePrimitive::status(if is_wanted { StatusCode::Ok } else { StatusCode::NotFound })
    }

    /// Returns true if changes wait for the device with this collection of management objects.
    pub fn has_parameter_changes(&self, mgmt_objs: &Path) -> bool {
        self.inner.parameter_changes.has(mgmt_objs)
    }
}
