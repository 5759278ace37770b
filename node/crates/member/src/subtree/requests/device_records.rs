//! Reads and writes of the device registry. A batch may span the subtrees of a shard, so it passes no subtree's actor.

use crate::{
    subtree::{
        ShardError, ShardHandle,
        state::view::{View, ViewError},
    },
    write_gate::{WriteKind, WritePermit},
};
use banyan_model::{RequestId, apply::recorded, path::Slot, query, value::NamedReference};
use banyan_proto::{
    convert,
    release::LaterFeature,
    v1::{self, registry_operation::Kind},
};
use banyan_registry::apply::{self, Place};
use bytes::Bytes;

impl ShardHandle {
    /// Reads the records of a slot as the shard's leader.
    pub(crate) fn read_records<T>(
        &self,
        slot: Slot,
        work: impl FnOnce(&View<'_>) -> Result<T, ViewError>,
    ) -> Result<T, ShardError> {
        if self.inner.owned_slots.is_closed(slot) {
            return Err(ShardError::NotLeader { leader: None });
        }
        let read = self.read(|view| if view.answers_for(slot) { work(view).map(Some) } else { Ok(None) });
        read?.ok_or(ShardError::NotLeader { leader: None })
    }

    /// Reads the records for background work, which needs no proof of the leadership and must not wake the shard.
    pub(crate) fn peek_records<T>(
        &self,
        work: impl FnOnce(&View<'_>) -> Result<T, ViewError>,
    ) -> Result<T, ShardError> {
        self.inner.report(work)
    }

    /// Like [`ShardHandle::peek_records`], for the next scls of the shard.
    pub(crate) fn peek_scls(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<NamedReference>, ShardError> {
        let members =
            self.inner.report(|view| query::list_members(view, &self.inner.scl, "scls", after, limit))?;
        Ok(members.into_iter().map(|(_, member)| member).collect())
    }

    /// Returns the response to a batch that was already applied.
    pub(crate) fn recorded(&self, id: RequestId) -> Result<Option<Bytes>, ShardError> {
        self.inner.read(|view| recorded(view, id))
    }

    /// Returns the results that operations would have now.
    pub(crate) fn try_operations(
        &self,
        operations: Vec<v1::RegistryOperation>,
    ) -> Result<Vec<v1::RegistryResult>, ShardError> {
        let at = self.now();
        let batch = self.with_rules(v1::RegistryBatch { operations, ..Default::default() });
        self.inner.read(|view| {
            let owns = |slot| view.answers_for(slot) && !self.inner.owned_slots.is_closed(slot);
            apply::dry_run(view, Place { scl: &self.inner.scl, at, owns: &owns }, batch)
        })
    }

    /// Selects the rules that all replicas know.
    fn with_rules(&self, batch: v1::RegistryBatch) -> v1::RegistryBatch {
        v1::RegistryBatch {
            has_fleet_operations: self.group().uses_later(LaterFeature::FleetOperations),
            ..batch
        }
    }

    /// Returns the permit for a batch, if the cluster's mode allows it.
    pub(crate) fn admit_batch(&self, batch: &v1::RegistryBatch) -> Result<WritePermit, ShardError> {
        let mut kinds = batch.operations.iter().map(|operation| &operation.kind);
        let only_blocks = kinds.all(|kind| matches!(kind, Some(Kind::Block(_) | Kind::Notified(_))));
        Ok(self.inner.gate.admit(if only_blocks { WriteKind::Correction } else { WriteKind::Ordinary })?)
    }

    /// Applies a batch, and returns its encoded response.
    pub(crate) async fn apply_batch(
        &self,
        id: RequestId,
        batch: v1::RegistryBatch,
    ) -> Result<Bytes, ShardError> {
        let _permit = self.admit_batch(&batch)?;
        let RequestId { session, sequence, acked_below } = id;
        let at_ms = self.now().0;
        let entry = v1::RegistryEntry {
            session,
            sequence,
            acked_below,
            at_ms,
            batch: Some(self.with_rules(batch)),
            command: Bytes::new(),
        };
        self.propose_in_any_mode(convert::registry_entry_to_bytes(entry)).await
    }
}
