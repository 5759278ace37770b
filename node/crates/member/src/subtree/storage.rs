//! Limits on stored data: the reserve of the disks, and the quota of each subtree (decision 116).
//!
//! The leader decides before it proposes an entry, so the limits add nothing to the log or the state. The leader's own
//! entries, which deliver, expire and delete, are never limited.

mod growth;
mod quota;
mod usage;

pub(super) use quota::{QuotaLedger, sweep};

use super::{
    ShardHandle,
    handle::Inner,
    state::view::{View, ViewError},
};
use banyan_broker::{address, records};
use banyan_metrics::counters;
use banyan_model::{Command, Method, Refusal, internal::Reason, path::Slot};
use banyan_proto::{convert, v1};
use banyan_raft::internal::quorum_disk_level;
use banyan_storage::internal::DiskLevel;
use growth::Growth;
use prost::Message;
use std::sync::{Arc, OnceLock};

/// The quota and the counters, which all shards of a node share.
#[derive(Debug, Default)]
pub(crate) struct StorageLimits {
    /// Unset if there is no quota.
    pub(crate) subtree_bytes_max: OnceLock<u64>,
    pub(crate) rejections: StorageRejections,
}

counters! {
    /// Writes rejected for lack of space, by the setting that limits them.
    pub struct StorageRejections {
        /// Too few replicas have free disk space.
        disk = "storage.free_bytes_min",
        /// The subtree has reached its quota.
        quota = "policy.subtree_bytes_max",
    }
}

/// The limits that apply to the writes of one log entry.
pub(super) struct StorageCheck<'a> {
    shard: &'a Arc<Inner>,
    view: &'a View<'a>,
    level: DiskLevel,
}

impl<'a> StorageCheck<'a> {
    /// Returns `None` if nothing is limited, so that the write need not be examined.
    pub(super) fn new(shard: &'a Arc<Inner>, view: &'a View<'a>) -> Option<StorageCheck<'a>> {
        let level = quorum_disk_level(&shard.groups, &shard.group);
        let is_limited = level != DiskLevel::Available || shard.limits.subtree_bytes_max.get().is_some();
        is_limited.then_some(StorageCheck { shard, view, level })
    }

    /// Returns the rejection of a client's command, if there is no space for it.
    pub(super) fn command(&self, method: Method, command: &Command) -> Result<Option<Refusal>, ViewError> {
        let Some(slot) = command.operation.slot() else { return Ok(None) };
        let bytes = convert::command_to_bytes(command).len();
        self.check(slot, Growth::of_operation(self.view, method, &command.operation, bytes)?, bytes)
    }

    /// Returns the rejection of an MQTT message, if there is no space for it.
    pub(super) fn message(&self, publish: &v1::MqttPublish) -> Result<Option<Refusal>, ViewError> {
        let subtree = address::path(&publish.address).subtree();
        // After a rejection, the client would use the packet ID for a new message, which would count as a duplicate.
        if records::is_duplicate(self.view, &subtree.path(), publish)? {
            return Ok(None);
        }
        self.check(subtree.slot(), Growth::of_message(publish), publish.encoded_len())
    }

    fn check(&self, slot: Slot, growth: Growth, bytes: usize) -> Result<Option<Refusal>, ViewError> {
        match (growth, self.level) {
            (Growth::None, _) => Ok(None),
            (Growth::Data, DiskLevel::Reserve) | (_, DiskLevel::Exhausted) => Ok(Some(disk_full(self.shard))),
            _ => quota::charge(self.shard, self.view, slot, growth, bytes as u64),
        }
    }
}

fn disk_full(shard: &Inner) -> Refusal {
    shard.limits.rejections.disk.inc();
    Reason::DiskFull.with(
        "the server has less free disk space than storage.free_bytes_min; delete data or add disk space",
    )
}

impl ShardHandle {
    /// Returns true if too few replicas of the shard have disk space for new data.
    pub(crate) fn is_full(&self) -> bool {
        quorum_disk_level(&self.inner.groups, self.group()) != DiskLevel::Available
    }

    /// Checks the disk space for new data that passes no subtree's actor.
    pub(crate) fn check_disk_space(&self) -> Result<(), Refusal> {
        if self.is_full() { Err(disk_full(&self.inner)) } else { Ok(()) }
    }
}
