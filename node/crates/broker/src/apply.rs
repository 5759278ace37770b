//! The state machine for a batch: the same changes and results on every replica.
//!
//! Each operation succeeds or fails by itself, and a failed one changes nothing. The leader has checked the permissions.
//! The only exception is [`container_removed`].

mod client;
mod group;
mod message;
mod queue;
mod remote_copies;
mod reserve;
mod subscriptions;
mod unused;

use crate::records::{self, Hints};
use banyan_model::{
    Body, Path, Refusal, RequestId, ResponsePrimitive, Scl, StatusCode, Timestamp, TreeView,
    apply::{Journal, Outcome, Transaction, repeated},
    internal::REMOVABLE,
    internal::deletion,
};
use banyan_proto::{
    convert,
    v1::{self, BrokerStatus, broker_operation::Kind},
};
use bytes::Bytes;
use prost::Message;

/// Applies a batch at the time `at`.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn apply<V: TreeView>(
    view: &V,
    scl: &Scl,
    at: Timestamp,
    (id, batch): (RequestId, v1::BrokerBatch),
    journal: &mut Journal,
    hints: &mut Hints,
) -> Result<Outcome, V::Error> {
    if let Some(outcome) = repeated(view, id)? {
        return Ok(outcome);
    }
    let subtree = batch.subtree.map(Path::from).unwrap_or_default();
    let stored_before = hints.stored.len();
    let closed_before = hints.closed.len();
    let tree = Transaction::new(view, scl, at, journal);
    let mut context = Context { tree, subtree, hints, lacks_container: false };
    for container in &batch.new_containers {
        context.mark_removable(container)?;
    }
    for update in batch.remote_copies {
        context.store_copies(update)?;
    }
    let results = batch.operations.into_iter().map(|operation| context.run(operation.kind));
    let results = results.collect::<Result<_, _>>()?;
    if context.lacks_container {
        context.hints.stored.truncate(stored_before);
        context.hints.closed.truncate(closed_before);
        let response = container_removed();
        return Ok(Outcome {
            response,
            replayed: None,
            reply: None,
            changes: Vec::new(),
            effects: Vec::new(),
        });
    }
    context.tree.finish(id, response(results), journal)
}

/// Returns the response that carries the results of a batch.
pub fn response(results: Vec<v1::BrokerResult>) -> ResponsePrimitive {
    let bytes = v1::BrokerResults { results }.encode_to_vec().into();
    let body = Body::Raw { content_type: String::new(), bytes };
    ResponsePrimitive { body, ..ResponsePrimitive::status(StatusCode::Ok) }
}

/// Returns the response to a batch that needs a container which was removed after the leader had found it. The batch changes
/// nothing and is not recorded, so the sender repeats it, and its messages keep their order.
pub fn container_removed() -> ResponsePrimitive {
    Refusal::new(StatusCode::ServiceUnavailable, "a topic's container was removed concurrently").into()
}

/// Returns a result that consists of a status.
pub fn result(status: BrokerStatus) -> v1::BrokerResult {
    v1::BrokerResult { status: status.into(), ..v1::BrokerResult::default() }
}

/// Returns the result of a rejected operation.
pub fn rejection(Refusal { status, info, .. }: Refusal) -> v1::BrokerResult {
    v1::BrokerResult { status_code: convert::number(status), reason: info, ..result(BrokerStatus::Rejected) }
}

/// The result of an operation, unless the state cannot be read.
type Applied<V> = Result<v1::BrokerResult, <V as TreeView>::Error>;

struct Context<'a, V> {
    tree: Transaction<'a, V>,
    /// The root of the only subtree that the batch may change.
    subtree: Path,
    hints: &'a mut Hints,
    /// True if the batch must be [repeated](container_removed).
    lacks_container: bool,
}

impl<V: TreeView> Context<'_, V> {
    fn run(&mut self, operation: Option<Kind>) -> Applied<V> {
        let Some(operation) = operation else { return Ok(malformed()) };
        let path = match &operation {
            Kind::Publish(publish) => crate::address::path(&publish.address),
            Kind::Connect(connect) => path(connect.session.as_ref()),
            Kind::Save(v1::MqttSave { session, .. })
            | Kind::Disconnect(v1::MqttDisconnect { session, .. }) => path(session.as_ref()),
            Kind::Timer(timer) => path(timer.path.as_ref()),
            Kind::GroupProgress(progress) => {
                path(progress.group.as_ref().and_then(|id| id.sessions.as_ref()))
            }
            Kind::Release(_) | Kind::Decided(_) => self.subtree.clone(),
        };
        if !self.may_change(&path) {
            return Ok(malformed());
        }
        let is_deleted = || deletion::deleted_root(self.tree.view(), &path).map(|root| root.is_some());
        match operation {
            // Only these two store a record without finding one first, which a deleted tree would hide.
            Kind::Connect(_) if is_deleted()? => Ok(result(BrokerStatus::Wait)),
            Kind::Release(_) if is_deleted()? => Ok(result(BrokerStatus::Done)),
            Kind::Publish(publish) => self.publish(&path, *publish),
            Kind::Release(release) => self.release(&release),
            Kind::Connect(connect) => self.connect(&path, *connect),
            Kind::Save(save) => self.save(&path, save),
            Kind::Disconnect(disconnect) => self.disconnect(&path, &disconnect),
            Kind::Timer(timer) => self.timer(&path, &timer),
            Kind::GroupProgress(progress) => self.advance_group(&path, &progress),
            Kind::Decided(result) => Ok(result),
        }
    }

    /// Returns true for a path in the batch's subtree. Keys of another slot may belong to another shard.
    fn may_change(&self, path: &Path) -> bool {
        path.is_below_or_at(&self.subtree) && path.slot() == self.subtree.slot() && path.is_sound()
    }

    fn now(&self) -> i64 {
        self.tree.at().0
    }

    /// Returns the time a number of seconds from now.
    fn after(&self, seconds: u64) -> i64 {
        self.now().saturating_add_unsigned(seconds.saturating_mul(1_000))
    }

    fn timer(&mut self, path: &Path, timer: &v1::MqttTimer) -> Applied<V> {
        let key = records::timer_key(timer, path);
        // A repeated operation must not schedule a second check.
        let checks_copies = timer.suffix == records::COPIES && self.tree.view().has(&key)?;
        self.tree.delete(key);
        if timer.suffix == records::CLIENT {
            self.client_timer(path, timer)?;
        } else if timer.suffix.starts_with(records::WRITER) {
            self.writer_timer(path, timer)?;
        } else if timer.suffix == records::QUEUE {
            self.queue_timer(path, timer)?;
        } else if timer.suffix == REMOVABLE {
            self.removal_timer(path, timer)?;
        } else if timer.suffix.starts_with(records::RESERVE) {
            self.reserve_timer(timer)?;
        } else if checks_copies {
            self.copies_timer(path)?;
        }
        Ok(result(BrokerStatus::Done))
    }

    /// Moves the timer of a record.
    fn reschedule(&mut self, path: &Path, suffix: &Bytes, before: Option<i64>, after: Option<i64>) {
        if before == after {
            return;
        }
        let timer = |at_ms| v1::MqttTimer {
            at_ms,
            path: Some(path.into()),
            suffix: suffix.clone(),
            published_will: 0,
        };
        if let Some(before) = before {
            self.tree.delete(records::timer_key(&timer(before), path));
        }
        if let Some(after) = after {
            let timer = timer(after);
            self.tree.put(records::timer_key(&timer, path), records::encode(&timer));
            self.hints.due = Some(self.hints.due.map_or(Timestamp(after), |due| due.min(Timestamp(after))));
        }
    }
}

fn path(path: Option<&v1::Path>) -> Path {
    path.cloned().map(Path::from).unwrap_or_default()
}

fn malformed() -> v1::BrokerResult {
    rejection(Refusal::new(
        StatusCode::BadRequest,
        "the operation is malformed or belongs to another subtree",
    ))
}
