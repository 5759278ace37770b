//! The data shared by the parts of one group's replica, readable without a call to openraft's core.

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use banyan_model::placement::NodeId;
use banyan_proto::{release::Release, v1};
use banyan_storage::{DiskReserve, GroupId};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;

use crate::Config;
use crate::proposal::InFlight;
use crate::reclaim::{CopyTransfers, LogParts};
use crate::shipping::AppliedLog;
use crate::snapshot::Outbound;
use crate::spare::Followers;
use crate::types::LogId;

/// Held by every task that has a store handle. openraft's tasks exit shortly after its core, and the data directory can
/// be reopened only when all of them have released the store.
pub(crate) type StoreGuard = mpsc::Sender<Infallible>;

pub(crate) struct ReplicaContext {
    pub(crate) node: NodeId,
    pub(crate) group: GroupId,
    pub(crate) snapshot_dir: PathBuf,
    /// The disk space that snapshots must leave free.
    pub(crate) room: DiskReserve,
    /// Node-wide limit on concurrent snapshot creation and transfer.
    pub(crate) snapshot_permits: Arc<Semaphore>,
    pub(crate) in_flight: Arc<InFlight>,
    pub(crate) followers: Arc<Followers>,
    /// The snapshot being sent to followers, kept while an interrupted transfer may resume.
    pub(crate) outbound: Outbound,
    /// Maximum number of entries that a cached snapshot may lag behind: half of the entries that the log retains, so
    /// that replication can continue from the snapshot.
    pub(crate) copy_age_max: u64,
    /// True if this replica is a voter.
    pub(crate) voter: AtomicBool,
    /// True if this replica is the only voter. It is then its own quorum, and there are no heartbeat responses to
    /// confirm that.
    pub(crate) alone: AtomicBool,
    /// Time until which this replica neither votes nor campaigns. Before it stopped, it may have granted a lease that
    /// is still valid, and openraft forgets the lease when the process exits.
    pub(crate) silent_until: Instant,
    /// Like `silent_until`, but after a sleep, while its leader has time to show that it is alive.
    woken_until: Mutex<Instant>,
    /// Time of the last leader contact: an append, or a wake, because sleeping replicas exchange no appends.
    leader_seen: Mutex<Option<Instant>>,
    /// True if the group may sleep.
    pub(crate) may_sleep: bool,
    /// True if this replica was given a command since it started.
    pub(crate) has_commands: AtomicBool,
    /// The log index before which this replica does not vote. The replica was re-created after the group had removed an
    /// older replica on this node, and a candidate that is unaware of the removal may still request its vote.
    pub(crate) votes_from: u64,
    /// True while leadership is being transferred; proposals and reads are rejected.
    pub(crate) leaving: AtomicBool,
    /// The release of this node.
    pub(crate) release: Release,
    /// The features that entries and records of this group may use.
    pub(crate) features: Mutex<Vec<v1::Feature>>,
    applied_term: AtomicU64,
    pub(crate) applied_log: Mutex<AppliedLog>,
    /// The index after the last applied step of long background work, such as a deletion.
    pub(crate) background_end: Arc<AtomicU64>,
    pub(crate) log_bytes_max: usize,
    /// The points at which the log can be purged if it becomes too long.
    pub(crate) log_parts: Mutex<LogParts>,
    /// The index up to which the log is to be purged even if a member lacks those entries.
    pub(crate) surplus: AtomicU64,
    pub(crate) sent: CopyTransfers,
    /// Snapshots installed since the replica started.
    pub(crate) snapshots_installed: AtomicU64,
    /// See [`crate::rejection`].
    pub(crate) rejected: Vec<v1::LoggedCommand>,
    pub(crate) failed: OnceLock<v1::LoggedCommand>,
    stopped: OnceLock<String>,
}

impl ReplicaContext {
    pub(crate) fn new(
        (node, group): (NodeId, GroupId),
        config: &Config,
        (snapshot_dir, room): (PathBuf, DiskReserve),
        snapshot_permits: Arc<Semaphore>,
        silent_for: Duration,
        votes_from: u64,
        may_sleep: bool,
    ) -> ReplicaContext {
        let now = Instant::now();
        ReplicaContext {
            node,
            group,
            snapshot_dir,
            room,
            snapshot_permits,
            in_flight: Arc::default(),
            followers: Arc::default(),
            outbound: Outbound::default(),
            copy_age_max: config.log_keep_entries / 2,
            voter: AtomicBool::new(true),
            alone: AtomicBool::new(false),
            silent_until: now + silent_for,
            woken_until: Mutex::new(now),
            leader_seen: Mutex::default(),
            may_sleep,
            has_commands: AtomicBool::new(false),
            votes_from,
            leaving: AtomicBool::new(false),
            release: config.release.clone(),
            features: Mutex::default(),
            applied_term: AtomicU64::new(0),
            applied_log: Mutex::default(),
            background_end: Arc::default(),
            log_bytes_max: config.log_bytes_max,
            log_parts: Mutex::default(),
            surplus: AtomicU64::new(0),
            sent: CopyTransfers::default(),
            snapshots_installed: AtomicU64::new(0),
            rejected: Vec::new(),
            failed: OnceLock::new(),
            stopped: OnceLock::new(),
        }
    }

    /// Called when the state up to `last` is visible.
    pub(crate) fn set_applied(&self, last: Option<LogId>) {
        if let Some(last) = last {
            self.applied_log.lock().last = Some(last);
            self.applied_term.store(*last.leader_id, Ordering::Release);
        }
    }

    /// Returns the term of the last visible entry. A leader starts its term with an entry of its own, so when this is
    /// the leader's term, everything acknowledged earlier is visible.
    pub(crate) fn applied_term(&self) -> u64 {
        self.applied_term.load(Ordering::Acquire)
    }

    /// Returns true if a follower whose last entry is `last` cannot get the rest from the log.
    pub(crate) fn needs_snapshot(&self, last: Option<LogId>) -> bool {
        last.map_or(0, |last| last.index) < self.surplus.load(Ordering::Relaxed)
    }

    /// Returns true while a lease that this replica granted before it stopped may still be valid.
    pub(crate) fn has_just_started(&self) -> bool {
        Instant::now() < self.silent_until
    }

    pub(crate) fn is_silent(&self) -> bool {
        self.has_just_started() || Instant::now() < *self.woken_until.lock()
    }

    /// Records a leader contact that happened `ago` before now.
    pub(crate) fn record_leader_contact(&self, ago: Duration) {
        let mut leader_seen = self.leader_seen.lock();
        *leader_seen = (*leader_seen).max(Instant::now().checked_sub(ago));
    }

    pub(crate) fn leader_seen(&self) -> Option<Instant> {
        *self.leader_seen.lock()
    }

    /// Starts the grace period in which a woken replica neither votes nor campaigns.
    pub(crate) fn start_grace_period(&self, grace: Duration) {
        *self.woken_until.lock() = Instant::now() + grace;
    }

    /// Ends the grace period because the leader was lost. Returns false if the replica has not just woken.
    pub(crate) fn end_grace_period(&self) -> bool {
        let now = Instant::now();
        std::mem::replace(&mut *self.woken_until.lock(), now) > now
    }

    /// Records that this replica stops permanently; the first reason is kept.
    pub(crate) fn stop(&self, reason: String) {
        if self.stopped.set(reason).is_ok() {
            tracing::error!(group = self.group.0, reason = self.stopped(), "raft replica stopped");
        }
    }

    /// Records that the node is shutting down or has released this replica.
    pub(crate) fn shut_down(&self) {
        let _ = self.stopped.set("shut down".to_owned());
    }

    pub(crate) fn stopped(&self) -> Option<&str> {
        self.stopped.get().map(String::as_str)
    }
}
