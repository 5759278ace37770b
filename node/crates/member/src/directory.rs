//! Cluster metadata: the members, the slots and replicas of each shard, and the SCL's names.
//!
//! The metadata group is Raft group 0. The initial members are its voters and all other nodes are learners, so every
//! node can read the metadata locally: [`Directory::views`] holds the newest state and reports every change.
//! [`Directory::run`] initializes or joins the cluster, starts group 0, keeps this node's own entry up to date, and
//! starts the replicas that the map assigns to this node.
//!
//! A cluster is initialized only once. A node that belongs to a cluster never initializes another; initial members with
//! different lists or settings reject each other; an initial member that lost its data is a new node and has to join.
//!
//! Invariants: the state changes only through entries of group 0; its epoch grows with every change; the shard map
//! covers every slot exactly once.

pub use crate::renamed::directory::*;

mod authorities;
mod change;
mod clocks;
mod features;
mod founding;
mod history;
mod leave;
mod map;
mod measured_size;
mod merge;
mod meta_group;
mod mode;
mod placer;
mod reconcile;
mod records;
mod recovery;
mod registration;
mod rejected;
mod restore;
mod shards;
mod split;
mod stops;

#[cfg(test)]
mod tests;

pub use change::ChangeRefused;
pub use clocks::{ClockOffsets, is_wrong};
pub use founding::FoundingError;
pub use leave::was_emptied;
pub use map::View;
pub use recovery::RecoveryError;
pub(crate) use rejected::Halt;
pub use restore::RestoreError;
pub(crate) use restore::RestoreOptions;

use banyan_backup::{Part, RestorePoint};
use banyan_model::placement::{MergeProgress, MergeStep, NodeId, Shard, ShardId, SplitProgress, SplitStep};
use banyan_proto::{
    release::{Feature, OutdatedRelease},
    v1,
};
use banyan_raft::{ChangeError, Group, Groups, StartError};
use banyan_storage::{Fatal, GroupId, KeyRange, Store};
use meta_group::MetaGroup;
use parking_lot::Mutex;
use restore::Restore;
use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    error::Error,
    future::Future,
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::sync::watch;

/// Formats nodes for a log line.
fn names(nodes: impl IntoIterator<Item = NodeId>) -> String {
    nodes.into_iter().map(|node| node.to_string()).collect::<Vec<_>>().join(" ")
}

/// Raft group of the cluster metadata; shard numbers start at 1.
pub const GROUP: u64 = 0;
/// Raft group that stores the keys of M2M nodes; it owns no slot.
pub const KEYS_GROUP: u64 = 1 << 32;

/// Settings for cluster membership and metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// `host:port` at which the other members and the edges reach this node's gRPC server.
    pub address: String,
    /// Failure zone of this node; free text, may be empty.
    pub zone: String,
    /// Addresses of all initial members; each of them needs the same list, in any order. Ignored once the node belongs
    /// to a cluster. Default empty.
    pub founders: Vec<String>,
    /// Addresses of members of the cluster to join, or names that resolve to several. An initial member initializes a
    /// cluster only if it finds none there. Ignored unless the node has no cluster or has left it. Default empty.
    pub join: Vec<String>,
    /// Directory, or `s3://bucket/prefix`, of a backup from which to initialize the cluster; the same backup on every
    /// initial member. Ignored by other nodes. Default none: initialize an empty cluster.
    pub restore: Option<PathBuf>,
    /// Settings for initializing a cluster; the same on every initial member.
    pub founding: FoundingSettings,
    /// Shard placement settings.
    pub placement: Placement,
}

/// Shard placement settings; the same on every node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placement {
    /// Time that a shard's first replica must have been up before leadership returns to it. Zero disables the automatic
    /// return. Default 10 s.
    pub leader_return: Duration,
    /// Time that a member may be unreachable before its replicas are rebuilt on other nodes. Default 10 min.
    pub node_gone_after: Duration,
    /// Maximum number of replicas that a node receives concurrently, and the same for sending. Default 8.
    pub moves_per_node_max: usize,
    /// Maximum number of concurrent shard moves in the whole cluster. Default 1,000,000, so that only the per-node
    /// limit applies.
    pub moves_max: usize,
    /// Size in bytes above which a shard is split. Zero: never. Default 8 GiB.
    pub split_above_bytes: u64,
    /// Writes per second, sustained for a minute, above which a shard is split. Zero: never. Default 0.
    pub split_above_writes: u64,
    /// Time that every member must have supported a feature before the cluster enables it; after that, a release
    /// without the feature cannot rejoin. Zero: only an operator enables features. Default 10 min.
    pub features_after: Duration,
}

impl Default for Placement {
    fn default() -> Placement {
        Placement {
            leader_return: Duration::from_secs(10),
            node_gone_after: Duration::from_secs(600),
            moves_per_node_max: 8,
            moves_max: 1_000_000,
            split_above_bytes: 8 << 30,
            split_above_writes: 0,
            features_after: Duration::from_secs(600),
        }
    }
}

/// Settings with which a cluster is initialized.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundingSettings {
    /// Initial number of shards; splits add more. Default 16.
    pub shards: u64,
    /// Number of replicas per shard; limited by the number of initial members. Default 3.
    pub replication_factor: u32,
    /// SCL-ID. Default `nscl`.
    pub scl_id: String,
    /// Path of sclBase. Default `/m2m`.
    pub scl_base: String,
    /// `host[:port]` values that address this SCL; empty: every authority. Default empty.
    pub authorities: Vec<String>,
}

impl Default for FoundingSettings {
    fn default() -> FoundingSettings {
        FoundingSettings {
            shards: 16,
            replication_factor: 3,
            scl_id: "nscl".to_owned(),
            scl_base: "/m2m".to_owned(),
            authorities: Vec::new(),
        }
    }
}

/// Client for the membership RPCs of other nodes; the `rpc` module implements it.
pub trait Neighbours: Send + Sync + 'static {
    /// Sends this node's information to the node at `address`, and returns that node's information.
    fn identify(
        &self,
        address: &str,
        me: v1::NodeInfo,
    ) -> impl Future<Output = Result<v1::NodeInfo, NeighbourError>> + Send;

    /// Asks the node at `address` to admit this node, or to record its new address.
    fn join(
        &self,
        address: &str,
        me: v1::NodeInfo,
    ) -> impl Future<Output = Result<v1::JoinReply, NeighbourError>> + Send;

    /// Returns the state of the replicas on the node at `address`.
    fn replicas(
        &self,
        address: &str,
    ) -> impl Future<Output = Result<v1::ReplicasReply, NeighbourError>> + Send;

    /// Returns the log positions of the groups on the node at `address`, and the members that it has declared lost.
    fn survey(&self, address: &str) -> impl Future<Output = Result<v1::NodeSurvey, NeighbourError>> + Send;

    /// Returns the cluster metadata as known to the node at `address`.
    fn state(&self, address: &str)
    -> impl Future<Output = Result<v1::DirectoryState, NeighbourError>> + Send;

    /// Asks the node at `address` whether a node has left its cluster gracefully.
    fn emptied(
        &self,
        address: &str,
        question: v1::EmptiedQuestion,
    ) -> impl Future<Output = Result<v1::EmptiedAnswer, NeighbourError>> + Send;

    /// Asks the metadata leader at `address` whether a node may stop. The default implementation returns true.
    fn may_stop(
        &self,
        _address: &str,
        _node: NodeId,
    ) -> impl Future<Output = Result<bool, NeighbourError>> + Send {
        std::future::ready(Ok(true))
    }

    /// Resolves a `host:port` to its current addresses.
    fn resolve(&self, name: &str) -> impl Future<Output = Result<Vec<String>, NeighbourError>> + Send;
}

/// A request to another node failed.
#[derive(Debug, thiserror::Error)]
#[error("no response from {address}: {why}")]
pub struct NeighbourError {
    /// Address of the node.
    pub address: String,
    /// Reason for the log.
    pub why: String,
}

/// Starts and stops the replicas of shards; the module that owns them implements it.
pub trait Shards: Send + Sync + 'static {
    /// Starts this node's replica of `shard` and returns its group. Not called again before [`Shards::stop`].
    fn start(
        &self,
        shard: &Shard,
        view: &View,
    ) -> impl Future<Output = Result<Group, Box<dyn Error + Send + Sync>>> + Send;

    /// Loads the initial state of this node's replica of `shard`, or of the key group, from a backup file, and makes it
    /// durable. Called before the replica starts, and again after a crash.
    fn load(
        &self,
        shard: &Shard,
        file: PathBuf,
    ) -> impl Future<Output = Result<(), Box<dyn Error + Send + Sync>>> + Send;

    /// Completes a replica after [`Shards::load`] of the snapshot `part`, and makes it durable. Called again after a crash. The
    /// default implementation supports only full backups.
    fn replay(
        &self,
        _shard: &Shard,
        _view: &View,
        point: &Arc<RestorePoint>,
        _part: &Part,
    ) -> impl Future<Output = Result<(), Box<dyn Error + Send + Sync>>> + Send {
        std::future::ready(point.until().map_or(Ok(()), |_| Err("replaying logs is not supported".into())))
    }

    /// Starts this node's replica of the key group, as `start` does for a shard.
    fn start_keys(
        &self,
        keys: &Shard,
    ) -> impl Future<Output = Result<Group, Box<dyn Error + Send + Sync>>> + Send;

    /// Returns true if another replica of this node still holds slots of `shard`; `shard` must not start before it
    /// releases them.
    fn is_awaited(&self, shard: &Shard) -> bool;

    /// Returns a channel that changes whenever a replica on this node has released slots.
    fn parted(&self) -> watch::Receiver<u64>;

    /// Executes a split step on the replica of `shard`, and returns its progress.
    fn split(
        &self,
        shard: ShardId,
        step: SplitStep,
    ) -> impl Future<Output = Result<SplitProgress, Box<dyn Error + Send + Sync>>> + Send;

    /// Executes a merge step on the replica of `shard`. The default implementation returns an error.
    fn merge(
        &self,
        _shard: ShardId,
        _step: MergeStep,
    ) -> impl Future<Output = Result<(), Box<dyn Error + Send + Sync>>> + Send {
        std::future::ready(Err("merging shards is not supported".into()))
    }

    /// Returns the merge progress of this node's replica of `shard`. The default implementation reports no merge.
    fn merge_progress(&self, _shard: ShardId) -> MergeProgress {
        MergeProgress::default()
    }

    /// Returns the key ranges of the shard's own records, which are those that belong to no slot. The default
    /// implementation returns none.
    fn own_records(&self, _shard: ShardId) -> Vec<KeyRange> {
        Vec::new()
    }

    /// Returns the size of `shard` and the slot that halves it. Reads the whole shard, at low priority.
    fn measure(
        &self,
        shard: ShardId,
    ) -> impl Future<Output = Result<v1::Halves, Box<dyn Error + Send + Sync>>> + Send;

    /// Returns the number of writes that `shard` has applied since this node started, and the slot that halves the
    /// recent ones.
    fn writes(&self, shard: ShardId) -> Option<v1::Halves>;

    /// Stops this node's replica of `shard` or of the key group if it is running, so that it receives no more requests.
    /// Its Raft group keeps running. Returns the key ranges of its records.
    fn stop(&self, shard: &Shard) -> impl Future<Output = Vec<KeyRange>> + Send;
}

/// Reason why the metadata group cannot run. The node cannot serve without it.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// The settings are invalid.
    #[error("{setting}: {why}")]
    Config {
        /// The setting.
        setting: &'static str,
        /// The requirement.
        why: String,
    },
    /// The cluster could not be initialized or joined.
    #[error(transparent)]
    Founding(#[from] FoundingError),
    /// The backup could not be restored.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// Stored data could not be read.
    #[error("cannot read the stored {what}: {why}")]
    Stored {
        /// The kind of data.
        what: &'static str,
        /// The cause.
        why: String,
    },
    /// The cluster uses features that this release does not support.
    #[error(transparent)]
    Outdated(#[from] OutdatedRelease),
    /// Storage failed.
    #[error("storage failed")]
    Storage(#[from] Fatal),
    /// Group 0 could not start.
    #[error("cannot start the metadata group")]
    Start(#[from] StartError),
    /// Group 0 or a shard's group could not be initialized.
    #[error("cannot initialize group {group}")]
    Found {
        /// The group.
        group: u64,
        /// The cause.
        #[source]
        source: ChangeError,
    },
    /// The replica of a shard could not start.
    #[error("cannot start the replica of shard {shard}")]
    Shard {
        /// The shard.
        shard: u64,
        /// The cause.
        #[source]
        source: Box<dyn Error + Send + Sync>,
    },
    /// Group 0 has stopped on this node.
    #[error("the metadata group has stopped")]
    Stopped,
    /// Group 0 has stopped on this node for the given reason.
    #[error("the metadata group has stopped: {0}")]
    Ended(String),
}

/// This node's handle to the cluster metadata; cheap to clone.
#[derive(Clone)]
pub struct Directory {
    inner: Arc<Inner>,
}

struct Inner {
    config: Config,
    node: NodeId,
    store: Store,
    groups: Arc<Groups>,
    replica: Arc<MetaGroup>,
    restore: Restore,
    /// Cluster number; 0 until the cluster is initialized or joined.
    cluster: watch::Sender<u64>,
    /// Members known from initialization or joining; used until this node has the cluster metadata.
    book: watch::Sender<BTreeMap<NodeId, String>>,
    peers: watch::Sender<BTreeMap<NodeId, String>>,
    /// Members that an operator has declared permanently lost on this node.
    given_up: watch::Sender<BTreeSet<u64>>,
    /// Held during a recovery operation.
    recovering: tokio::sync::Mutex<()>,
    /// Held while the members of group 0 change; Raft allows one change at a time.
    changing_members: tokio::sync::Semaphore,
    /// True while this node should not lead because of its disk.
    unwell: AtomicBool,
    /// Statistics on the shards that this node leads, which the metadata leader needs to split them.
    splits: Mutex<split::SplitCandidates>,
    /// Shards whose local replica is durably closed for a merge, each with the epoch that planned the merge.
    closed: Mutex<BTreeMap<ShardId, u64>>,
    /// See [`Directory::clock_offsets`].
    clocks: Mutex<ClockOffsets>,
    stops: Mutex<stops::Stops>,
    /// Shards whose SCLs this node has added to the link index, the index of SCLs by their `link` attribute.
    links_entered: Mutex<BTreeSet<ShardId>>,
    group: OnceLock<Group>,
}

impl Directory {
    /// Reads the stored state. Nothing runs yet, but requests from other nodes can be served.
    ///
    /// # Errors
    /// [`DirectoryError`].
    pub async fn open(
        config: Config,
        node: NodeId,
        store: Store,
        groups: Arc<Groups>,
    ) -> Result<Directory, DirectoryError> {
        Directory::open_with(config, &RestoreOptions::default(), node, store, groups).await
    }

    /// Like [`Directory::open`], with the options for `config.restore`.
    pub(crate) async fn open_with(
        config: Config,
        options: &RestoreOptions,
        node: NodeId,
        store: Store,
        groups: Arc<Groups>,
    ) -> Result<Directory, DirectoryError> {
        config.validate()?;
        let replica = Arc::new(MetaGroup::open(
            store.state(GroupId(GROUP)),
            groups.release().clone(),
            config.founding.authorities.clone(),
        )?);
        let (cluster, book) = founding::stored(&store)?;
        let restore = Restore::plan(&config, options, &store).await?;
        let given_up = watch::Sender::new(recovery::given_up(&store)?);
        let inner = Inner {
            config,
            node,
            store,
            groups,
            replica,
            restore,
            cluster: watch::Sender::new(cluster),
            book: watch::Sender::new(book),
            peers: watch::Sender::default(),
            given_up,
            recovering: tokio::sync::Mutex::default(),
            changing_members: tokio::sync::Semaphore::new(1),
            unwell: AtomicBool::new(false),
            splits: Mutex::default(),
            closed: Mutex::default(),
            clocks: Mutex::default(),
            stops: Mutex::default(),
            links_entered: Mutex::default(),
            group: OnceLock::new(),
        };
        inner.publish_peers();
        Ok(Directory { inner: Arc::new(inner) })
    }

    /// Initializes or joins a cluster if this node has none, then runs the metadata group for as long as the future is
    /// polled.
    ///
    /// # Errors
    /// [`DirectoryError`]: the node cannot serve.
    pub async fn run<N: Neighbours, S: Shards>(
        &self,
        neighbours: N,
        shards: S,
    ) -> Result<Infallible, DirectoryError> {
        let founders = self.enter(&neighbours).await?;
        if !founders.is_empty() {
            self.load(&shards).await?;
        }
        self.check_membership_at_start(&neighbours).await?;
        let inner = &self.inner;
        let group = inner.groups.start(GroupId(GROUP), inner.replica.clone()).await?;
        if inner.group.set(group.clone()).is_err() {
            return Err(StartError::AlreadyStarted(GroupId(GROUP)).into());
        }
        if !founders.is_empty() {
            let voters = founders.keys().copied().collect();
            group.found(voters).await.map_err(|source| DirectoryError::Found { group: GROUP, source })?;
        }
        let end = tokio::select! {
            end = self.propose_founding(&group, founders) => end,
            end = self.keep_registered(&group, &neighbours) => end,
            end = self.start_shards(&shards) => end,
            end = self.found_keys(&group) => end,
            end = self.reconcile_groups() => end,
            end = self.split_shards(&shards) => end,
            end = self.measure_shards(&shards) => end,
            end = self.merge_shards(&shards) => end,
            end = self.lead_merges(&group, &neighbours) => end,
            end = self.place_shards(&group, &neighbours) => end,
            end = self.remove_given_up(&group) => end,
            end = self.follow_peers() => end,
        };
        // The task that notices first that the group has stopped does not know the reason; the group's status has it.
        match (end, group.status().stopped) {
            (Err(DirectoryError::Stopped), Some(why)) => Err(DirectoryError::Ended(why)),
            (end, _) => end,
        }
    }

    /// Returns a channel with the newest state, which is `None` until the cluster is initialized and this node has
    /// received its state.
    pub fn views(&self) -> watch::Receiver<Option<Arc<View>>> {
        self.inner.replica.views()
    }

    /// Returns the change that follows `epoch`, in wire format, or `None` if the epoch is too old or has no successor
    /// yet.
    pub(crate) fn change_after(&self, epoch: u64) -> Option<Arc<v1::DirectoryState>> {
        self.inner.replica.change_after(epoch)
    }

    /// Returns the known addresses of the other members.
    pub fn peers(&self) -> watch::Receiver<BTreeMap<NodeId, String>> {
        self.inner.peers.subscribe()
    }

    /// Returns the cluster number; 0 until the cluster is initialized or joined.
    pub fn cluster(&self) -> u64 {
        *self.inner.cluster.borrow()
    }

    /// Returns the ID of this node.
    pub fn node(&self) -> NodeId {
        self.inner.node
    }

    /// Records whether this node should not lead because of its disk. The metadata leader polls this flag.
    pub fn set_unwell(&self, unwell: bool) {
        self.inner.unwell.store(unwell, Ordering::Relaxed);
    }

    /// Returns true if the cluster uses a feature.
    pub(crate) fn uses(&self, feature: Feature) -> bool {
        self.views().borrow().as_ref().is_some_and(|view| view.knows(feature))
    }

    /// Records that all SCLs of a shard are in the link index, the index of SCLs by their `link` attribute. The
    /// metadata leader polls this state.
    pub(crate) fn links_entered(&self, shard: ShardId) {
        self.inner.links_entered.lock().insert(shard);
    }

    /// Returns true if a node was a member and may not return.
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.inner.given_up.borrow().contains(&node.0)
            || self.views().borrow().as_ref().is_some_and(|view| view.state.removed.contains(&node.0))
    }

    /// Returns the information about this node that other nodes need.
    pub fn info(&self) -> v1::NodeInfo {
        let Inner { config, node, .. } = &*self.inner;
        v1::NodeInfo {
            node: node.0,
            address: config.address.clone(),
            zone: config.zone.clone(),
            version: self.release().version.clone(),
            cluster: self.cluster(),
            founding: self.founding_digest(),
            features: self.release().features.clone(),
        }
    }

    /// Returns the metadata group once it runs on this node.
    pub fn group(&self) -> Option<&Group> {
        self.inner.group.get()
    }

    /// Keeps the peer list in sync with the cluster metadata.
    async fn follow_peers(&self) -> Result<Infallible, DirectoryError> {
        let mut views = self.views();
        loop {
            self.inner.publish_peers();
            views.changed().await.map_err(|_| DirectoryError::Stopped)?;
        }
    }
}

impl Inner {
    fn publish_peers(&self) {
        let mut peers = self.book.borrow().clone();
        if let Some(view) = &*self.replica.views().borrow() {
            peers.extend(view.map.members.iter().map(|(node, member)| (*node, member.address.clone())));
            peers.retain(|node, _| !view.state.removed.contains(&node.0));
        }
        peers.remove(&self.node);
        peers.retain(|node, _| !self.given_up.borrow().contains(&node.0));
        self.peers.send_if_modified(|last| {
            let changed = *last != peers;
            *last = peers;
            changed
        });
    }
}

impl Config {
    /// Returns true if this node is one of the initial members.
    fn founds(&self) -> bool {
        self.founders.contains(&self.address)
    }

    /// Rejects invalid settings.
    ///
    /// # Errors
    /// [`DirectoryError::Config`].
    pub fn validate(&self) -> Result<(), DirectoryError> {
        let refuse = |setting, why: &str| Err(DirectoryError::Config { setting, why: why.to_owned() });
        if self.address.is_empty() {
            return refuse("address", "must be the host:port at which other nodes reach this one");
        }
        if self.restore.is_some() && self.founders.is_empty() {
            return refuse(
                "restore",
                "only the initial members of a new cluster can restore a backup: set `initial_members` too",
            );
        }
        if self.founding.shards == 0 || self.founding.shards > 4_096 {
            return refuse("shards", &format!("must be between 1 and 4096, not {}", self.founding.shards));
        }
        if self.founding.replication_factor == 0 || self.founding.replication_factor > 9 {
            return refuse(
                "replication_factor",
                &format!("must be between 1 and 9, not {}", self.founding.replication_factor),
            );
        }
        if self.placement.moves_per_node_max == 0 {
            return refuse("moves_per_node_max", "must not be 0");
        }
        if self.placement.moves_max == 0 {
            return refuse("moves_max", "must not be 0");
        }
        if !self.founding.scl_base.starts_with('/') || self.founding.scl_base.ends_with('/') {
            return refuse(
                "scl_base",
                &format!("must start with a slash and not end with one, but is {:?}", self.founding.scl_base),
            );
        }
        if self.founding.scl_id.is_empty() {
            return refuse("scl_id", "must not be empty");
        }
        Ok(())
    }
}
