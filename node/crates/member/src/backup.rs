//! Continuous backup and restores (docs/decisions/0100 and 0101).
//!
//! Three loops share the node's cursors, which record what the archive has of each group: `shipping` uploads new log
//! entries, `snapshots` uploads the states that they start from, and `backlog` keeps unshipped entries in the logs. `check`
//! reads the archive back, and `upkeep` prunes it. `replay` rebuilds a group from the archive, and `resource` restores a part
//! of it into the running cluster. `failover` and `fencing` hand over from one cluster to another.
//!
//! Invariants: no request waits for the store; a cursor refers only to objects that are stored; the unshipped entries on a
//! node are bounded.

mod cursors;

mod backlog;
mod check;
mod shipping;
mod snapshots;
mod upkeep;

mod replay;
mod resource;

mod failover;
mod fencing;

mod metrics;

pub(crate) use failover::FailoverError;
pub(crate) use resource::ResourceError;

use crate::{
    directory::{Directory, Halt, KEYS_GROUP, View},
    request::RequestRouter,
    security::Keys,
    subtree::Shards,
    write_gate::{Fence, WriteGate},
};
use banyan_backup::{Archive, Place, SegmentWriter};
use banyan_client::{Client, Tls};
use banyan_model::placement::ShardId;
use banyan_proto::v1::{self, ClusterMode};
use banyan_raft::{Group, Groups};
use banyan_storage::Store;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use std::{path::PathBuf, sync::Arc, time::Duration};
use tokio::{
    runtime::Handle,
    sync::{Notify, Semaphore, oneshot, watch},
    time::Instant,
};

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// Settings of the continuous backup; see `BackupSettings`.
#[derive(Clone, Debug)]
pub struct Config {
    pub(crate) place: Place,
    pub(crate) interval: Duration,
    pub(crate) snapshot_after_ms: i64,
    pub(crate) retention_ms: i64,
    pub(crate) backlog_bytes_max: u64,
}

impl Config {
    /// Returns the interval at which the loops look for work.
    fn tick(&self) -> Duration {
        self.interval.min(Duration::from_secs(1))
    }
}

/// The parts of the node that backups use.
pub(crate) struct NodeParts {
    pub(crate) store: Store,
    pub(crate) groups: Arc<Groups>,
    pub(crate) directory: Directory,
    pub(crate) shards: Shards,
    pub(crate) keys: Keys,
    pub(crate) router: RequestRouter,
    pub(crate) client: Client,
    pub(crate) tls: Option<Tls>,
    /// Calls [`Directory::halt`] for a group.
    pub(crate) halt: Box<dyn Fn(u64) -> BoxFuture<'static, Option<Halt>> + Send + Sync>,
    /// The directory in which a shard's earlier state is rebuilt.
    pub(crate) scratch: PathBuf,
}

/// This node's part in backups and restores.
pub(crate) struct Backups {
    config: Option<Config>,
    node: NodeParts,
    state: Mutex<cursors::State>,
    counters: metrics::Counters,
    /// The newest check of the archive, and when this node has received it; `None` while the node does not ship.
    checks: watch::Sender<Option<(v1::ArchiveCheck, Instant)>>,
    check_wanted: Notify,
    /// Held while the scratch directory is in use.
    scratch_permit: Semaphore,
}

impl Backups {
    /// Call this before any group starts, so that none purges entries that were not shipped before the restart.
    pub(crate) fn new(config: Option<Config>, node: NodeParts) -> Arc<Backups> {
        let backups = Backups {
            config,
            node,
            state: Mutex::default(),
            counters: Default::default(),
            checks: watch::Sender::default(),
            check_wanted: Notify::new(),
            scratch_permit: Semaphore::new(1),
        };
        backups.remove_scratch();
        if let Some(config) = &backups.config {
            backups.load_cursors();
            backups.hold_backlog(config);
            backups.gate().set_fence(Fence::Unchecked);
        }
        Arc::new(backups)
    }

    /// Runs the continuous backup, if there is one. Ships once more when `draining` becomes true, and then returns.
    pub(crate) async fn run(self: Arc<Self>, mut draining: watch::Receiver<bool>) {
        let Some(config) = &self.config else { return };
        let mut views = self.node.directory.views();
        // A rehearsal leaves no trace in the store.
        let ships = |view: &Option<Arc<View>>| {
            view.as_ref().is_some_and(|view| view.state.mode() != ClusterMode::Restored)
        };
        let view = tokio::select! {
            Ok(view) = views.wait_for(ships) => view.clone(),
            _ = draining.wait_for(|draining| *draining) => None,
        };
        let Some(view) = view else { return };
        let archive = Archive::of_cluster(&config.place, view.state.cluster);
        tracing::info!(archive = %archive.place(), "continuous backup started");
        let settings = view.state.settings.clone().unwrap_or_default();
        let writer =
            SegmentWriter::new(archive.clone(), view.state.cluster, self.node.directory.node().0, settings);
        tokio::select! {
            () = on_own_thread(Box::pin(self.clone().ship_logs(config.clone(), writer, draining))) => {}
            () = on_own_thread(Box::pin(self.clone().ship_snapshots(config.clone(), archive.clone()))) => {}
            () = on_own_thread(Box::pin(self.clone().check_archive(config.clone(), archive.clone()))) => {}
            () = on_own_thread(Box::pin(self.clone().prune(config.clone(), archive))) => {}
            () = self.limit_backlog(config) => {}
        }
    }

    fn gate(&self) -> &WriteGate {
        self.node.shards.gate()
    }

    fn archive(&self) -> Option<Archive> {
        Some(Archive::of_cluster(&self.config.as_ref()?.place, self.node.directory.cluster()))
    }

    /// Returns this node's replicas of the shards and of the key group.
    fn replicas(&self) -> Vec<Group> {
        let shards = self.node.shards.all().into_iter().map(|shard| shard.group().clone());
        shards.chain(self.node.keys.group()).collect()
    }

    /// Returns the extent for a group's cursor; `None` while slots are moving to or from the group.
    fn extent(&self, group: u64) -> Option<Option<v1::ShardExtent>> {
        if group == KEYS_GROUP {
            Some(None)
        } else {
            self.node.shards.get(ShardId(group))?.extent().map(Some)
        }
    }
}

/// Runs work that blocks between its awaits, as it does on a directory, the log or a state. Dropping the future cancels the
/// work at its next await.
async fn on_own_thread<T: Send + 'static>(work: BoxFuture<'static, T>) -> T {
    let (_waiting, dropped) = oneshot::channel::<()>();
    let work = async {
        tokio::select! {
            biased;
            _ = dropped => None,
            output = work => Some(output),
        }
    };
    match tokio::task::spawn_blocking(|| Handle::current().block_on(work)).await {
        Ok(Some(output)) => output,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down.
        _ => std::future::pending().await,
    }
}
