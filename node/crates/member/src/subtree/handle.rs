//! The interface of a shard's replica on this node.

use super::{
    Answer, Config, Rights, ShardError, Write,
    limit_usage::LimitUsage,
    metrics::Metrics,
    queues::signals::Signals,
    remote_rights::RemoteRights,
    requests::{
        audit::Actors,
        registry::SubtreeRegistry,
        write::{Work, WriteJob},
    },
    state::{
        read_cache::ReadCache,
        split_state::ELSEWHERE,
        territory::OwnedSlots,
        view::{View, ViewError},
    },
};
use crate::write_gate::{WriteGate, WriteKind};
use banyan_model::{
    Command, Entity, Operation, Path, RequestId, ResponsePrimitive, Scl, SubtreeRoot,
    path::Slot,
    placement::{Shard, ShardId},
};
use banyan_net::FairPool;
use banyan_proto::{convert, release::Feature, v1};
use banyan_raft::{Group, Groups, ProposeError};
use banyan_storage::{GroupId, GroupState};
use bytes::Bytes;
use std::{
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};
use tokio::sync::{oneshot, watch};

/// A handle on one shard's replica; cheap to clone.
#[derive(Clone)]
pub struct ShardHandle {
    pub(super) inner: Arc<Inner>,
    /// True for the handles of [`Shards::confirmed`](super::Shards::confirmed).
    pub(super) is_confirmed: bool,
}

pub(super) struct Inner {
    pub(super) shard: Shard,
    pub(super) owned_slots: Arc<OwnedSlots>,
    pub(super) scl: Arc<Scl>,
    pub(super) config: Arc<Config>,
    pub(super) group: Group,
    pub(super) groups: Arc<Groups>,
    pub(super) state: GroupState,
    pub(super) read_cache: Arc<ReadCache>,
    pub(super) signals: Arc<Signals>,
    pub(super) rights: Arc<dyn Rights>,
    pub(super) remote_rights: RemoteRights,
    pub(super) subtrees: SubtreeRegistry,
    /// `actors`, `gate`, `listings` and `metrics` are shared by all shards of the node.
    pub(super) actors: Arc<Actors>,
    pub(super) gate: Arc<WriteGate>,
    pub(super) listings: FairPool,
    pub(super) metrics: Arc<Metrics>,
    pub(super) limit_usage: Arc<LimitUsage>,
    pub(super) expiry_turns: Arc<super::queues::expiry::Turns>,
    pub(super) watch_budget: banyan_net::Budget,
    pub(super) watch_pacer: Arc<crate::pacer::Pacer<banyan_net::TenantId>>,
    pub(super) limits: Arc<super::storage::StorageLimits>,
    pub(super) imports: Arc<super::requests::import::Imports>,
    /// The resources that queries have examined on this node.
    pub(super) examined_resources: Arc<banyan_metrics::Counter>,
    pub(super) quotas: super::storage::QuotaLedger,
    /// Set when this replica cannot read its own state.
    pub(super) failed: OnceLock<()>,
    /// True once this node has released the replica.
    pub(super) released: watch::Sender<bool>,
}

impl ShardHandle {
    /// Returns the ID of the shard.
    pub fn id(&self) -> ShardId {
        self.inner.shard.id
    }

    /// Returns the Raft group of the shard.
    pub fn group(&self) -> &Group {
        &self.inner.group
    }

    /// Resolves when this node has released the replica. The node may get another replica of the same shard later.
    pub fn released(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut released = self.inner.released.subscribe();
        async move {
            // An error means that the replica was dropped, which counts as released.
            let _ = released.wait_for(|released| *released).await;
        }
    }

    /// Returns the metrics of this node's shards.
    pub fn metrics(&self) -> &Metrics {
        &self.inner.metrics
    }

    /// Returns the names of the SCL.
    pub fn scl(&self) -> &Arc<Scl> {
        &self.inner.scl
    }

    /// Returns true if the shard owns all slots up to `last`. Otherwise some of its slots have moved to another shard,
    /// and a response about the whole shard would be incomplete.
    pub fn reaches(&self, last: Slot) -> bool {
        let now = self.inner.owned_slots.now();
        last <= now.last && now.closed_since.is_none() && !self.inner.owned_slots.is_closed(last)
    }

    /// Returns the slots of the shard; `None` while another shard may serve some of them, or hands over its own.
    pub(crate) fn extent(&self) -> Option<v1::ShardExtent> {
        let now = self.inner.owned_slots.now();
        let extent =
            v1::ShardExtent { first_slot: now.first.0, last_slot: now.last.0, merged_epoch: now.taken_since };
        (self.reaches(now.last) && now.taking.is_none()).then_some(extent)
    }

    /// Returns false while a split or merge prevents snapshots.
    pub(crate) fn is_whole(&self) -> bool {
        self.inner.owned_slots.now().is_whole()
    }

    /// Returns the shard that accepted the asynchronous request with this number at `place`.
    pub fn accepted_by(&self, place: &Path, number: u64) -> ShardId {
        self.inner.owned_slots.now().acceptor(self.id(), place.slot(), number)
    }

    /// Returns the number of writes that this replica has completed since it started, and their total duration,
    /// measured from arrival.
    pub fn answered(&self) -> (u64, Duration) {
        self.inner.subtrees.writes()
    }

    /// Passes a write to its subtree without waiting. The response callback may run before this method returns.
    pub fn write(&self, write: Write) {
        self.inner.subtrees.send(&self.inner, WriteJob::new(&self.inner, write));
    }

    /// Like [`ShardHandle::write`], for a batch of the MQTT broker.
    pub(crate) fn write_batch(
        &self,
        subtree: SubtreeRoot,
        batch: v1::BrokerBatch,
        id: RequestId,
        deadline: Instant,
        answer: Answer,
    ) {
        let job = WriteJob::of_work(&self.inner, subtree, Work::Broker(batch), id, deadline, answer);
        self.inner.subtrees.send(&self.inner, job);
    }

    /// Applies a batch of the MQTT broker that belongs to no subtree and has no operations.
    pub(crate) async fn propose_empty_batch(&self) -> Result<(), ShardError> {
        let entry = v1::BrokerEntry { id: None, at_ms: self.inner.signals.stamp().0, batch: None };
        self.propose(convert::broker_entry_to_bytes(entry)).await.map(drop)
    }

    /// Applies an operation that originates from the leader itself. The operation must be idempotent, because it has no
    /// request id.
    ///
    /// # Errors
    /// [`ShardError`].
    pub async fn operate(&self, operation: Operation) -> Result<ResponsePrimitive, ShardError> {
        self.operate_as(RequestId::default(), operation).await
    }

    /// Like [`ShardHandle::operate`], but with a request id, so that a retry gets the original response.
    ///
    /// # Errors
    /// [`ShardError`].
    pub async fn operate_as(
        &self,
        id: RequestId,
        operation: Operation,
    ) -> Result<ResponsePrimitive, ShardError> {
        self.apply(id, Entity(self.inner.scl.base.clone()), operation).await
    }

    /// Applies an operation on behalf of a requestingEntity.
    ///
    /// # Errors
    /// [`ShardError`].
    pub async fn operate_for(
        &self,
        entity: Entity,
        operation: Operation,
    ) -> Result<ResponsePrimitive, ShardError> {
        self.apply(RequestId::default(), entity, operation).await
    }

    async fn apply(
        &self,
        id: RequestId,
        entity: Entity,
        operation: Operation,
    ) -> Result<ResponsePrimitive, ShardError> {
        let operation = self.inner.with_members_named(operation);
        let command = Command { id, at: self.inner.signals.stamp(), entity, operation, hops: 0, trace: None };
        let reply = self.propose(convert::command_to_bytes(&command)).await?;
        convert::response_from_bytes(reply)
            .map_err(|_| ShardError::OutcomeUnknown("cannot decode the shard's response to the write"))
    }

    pub(super) async fn propose(&self, command: Bytes) -> Result<Bytes, ShardError> {
        let _permit = self.inner.gate.admit(WriteKind::Ordinary)?;
        self.propose_in_any_mode(command).await
    }

    /// Proposes an entry that changes no data, or for which the caller has a permit.
    pub(super) async fn propose_in_any_mode(&self, command: Bytes) -> Result<Bytes, ShardError> {
        require_confirmed_time()?;
        let (response, answered) = oneshot::channel();
        self.inner.group.propose(command, move |outcome| {
            // The caller may have stopped waiting.
            let _ = response.send(outcome);
        });
        match answered.await {
            Ok(outcome) => outcome_of(outcome),
            Err(_) => {
                Err(ShardError::OutcomeUnknown("the replica dropped the write without reporting its result"))
            }
        }
    }
}

fn require_confirmed_time() -> Result<(), ShardError> {
    if crate::clock::is_confirmed() { Ok(()) } else { Err(ShardError::NotLeader { leader: None }) }
}

/// Converts the outcome of a proposal. A command for a slot that has moved to another shard was not applied.
pub(super) fn outcome_of(outcome: Result<Bytes, ProposeError>) -> Result<Bytes, ShardError> {
    match outcome? {
        reply if reply == ELSEWHERE => Err(ShardError::NotLeader { leader: None }),
        reply => Ok(reply),
    }
}

impl Inner {
    /// Makes the operation report the children of root collections that it creates or deletes
    /// ([`Operation::naming_members`]). Returns it unchanged until the shard uses the oneM2M feature.
    pub(crate) fn with_members_named(&self, operation: Operation) -> Operation {
        if operation.stores_instances() || !self.group.uses(Feature::OneM2m) {
            operation
        } else {
            operation.naming_members()
        }
    }

    /// Returns `Ok` if this replica is the leader and its state includes all acknowledged writes.
    pub(super) fn may_serve(&self) -> Result<(), ShardError> {
        if self.failed.get().is_some() || self.owned_slots.now().closed_since.is_some() {
            return Err(ShardError::NotLeader { leader: None });
        }
        self.group.serves_reads()?;
        require_confirmed_time()
    }

    /// Returns a view of the current state. No entry is applied while it exists; never create a second one on the same
    /// thread.
    pub(super) fn view(&self) -> View<'_> {
        View::new(&self.state, self.shard.id, &self.owned_slots, &self.read_cache)
    }

    pub(super) fn owns_slot(&self, slot: Slot) -> bool {
        self.owned_slots.now().holds(slot)
    }

    pub(super) fn owns(&self, path: &Path) -> bool {
        self.owns_slot(path.slot())
    }

    /// Records that this replica cannot read its own state, and stops it so that another replica takes over.
    pub(super) fn fail(&self, error: &ViewError) -> ShardError {
        if self.failed.set(()).is_ok() {
            let group = self.shard.id.0;
            tracing::error!(
                shard = group,
                error = error as &dyn std::error::Error,
                "cannot read the shard's state, stopping the replica"
            );
            let groups = self.groups.clone();
            crate::task::spawn(async move { groups.stop(GroupId(group)).await });
        }
        ShardError::NotLeader { leader: None }
    }
}

#[cfg(test)]
impl ShardHandle {
    /// Runs `work` in the actor of a subtree, between two messages.
    pub(crate) fn in_actor(&self, subtree: &SubtreeRoot, work: impl Future<Output = ()> + Send + 'static) {
        self.inner.subtrees.send_work(&self.inner, subtree, Box::pin(work));
    }

    /// Returns true if writes are accepted.
    pub(crate) fn is_open(&self) -> bool {
        self.inner.subtrees.is_open()
    }

    /// Returns the number of subtrees with an actor.
    pub(crate) fn subtrees(&self) -> usize {
        self.inner.subtrees.len()
    }
}
