//! The node's disk storage: one data directory with the Raft logs of all groups and the state applied from them.
//!
//! This crate follows three rules:
//!
//! 1. **Nothing is acknowledged before it is on disk.** One thread per node collects the log writes of all groups,
//!    writes them as one batch, syncs once, and then runs the callbacks in order of arrival ([`GroupLog`]).
//! 2. **State is applied in memory and written later.** A [`Batch`] is visible immediately and reaches the disk within
//!    [`Config::write_behind`]. After a crash the state is slightly stale, but it is always the state after a whole
//!    batch: store the applied log id in the batch and replay the log from there ([`GroupState`]).
//! 3. **The log may be purged only up to the durable state.** Call [`GroupState::make_durable`] before
//!    [`GroupLog::purge`], which does not check it.
//!
//! A failed write or sync is fatal: the contents of the disk are then unknown, and a retry could succeed without having
//! written the data. From then on every call fails with [`Fatal`], and the process should exit ([`Store::fatal`]).
//!
//! Only the modules below `engine/` use sled and raft-engine directly.

pub use renamed::*;

mod ballast;
mod config;
mod disk;
mod engine;
mod error;
mod failure;
mod group_id;
mod header;
mod log;
mod progress;
mod snapshot;
mod space;
mod state;
mod stats;
mod store;

pub mod planted;
#[cfg(debug_assertions)]
pub mod simulation;

pub use config::{Config, ConfigError};
pub use disk::{DiskHealth, DiskReserve};
pub use error::{Fatal, OpenError, SnapshotError};
pub use group_id::GroupId;
pub use log::{CpuContention, GroupLog, LogBounds};
pub use snapshot::{Export, ExportSize};
pub use state::{Batch, GroupState, KeyRange, ReadView};
pub use stats::{Histograms, Stats, Timing};
pub use store::Store;

mod renamed;
#[cfg(test)]
mod tests;

/// Items for the other crates of this workspace. The compatibility promise does not cover them.
#[doc(hidden)]
pub mod internal {
    pub use crate::engine::StateStatus;
    pub use crate::log::queue_meta;
    pub use crate::snapshot::snapshot_rows;
    pub use crate::space::{DiskGauge, DiskLevel};
    pub use crate::state::{committed_bytes, is_background, mark_background};
    pub use crate::store::{disk_gauge, enable_compact_records, state_status};

    /// Returns true if `BANYAN_PLANTED` asks for a panic in a shard's `apply`.
    #[inline]
    pub fn has_planted_panic() -> bool {
        crate::planted::has_panic()
    }
}
