//! All shards of this node.

use super::{
    Config, RebuiltShard, Rights, ShardError, ShardHandle, StartError,
    handle::Inner,
    limit_usage::LimitUsage,
    metrics::Metrics,
    queues::signals::Signals,
    remote_rights::RemoteRights,
    requests::audit::Actors,
    requests::import::Imports,
    requests::registry::SubtreeRegistry,
    state::{
        cache_budget::CacheBudget,
        replica::ShardReplica,
        split_state,
        territory::{OwnedSlots, Territory},
        view::{self, ViewError},
    },
    storage::{QuotaLedger, StorageLimits},
    supervisor::{self, STOP_TIMEOUT, Supervisor},
};
use crate::write_gate::WriteGate;
use banyan_model::{
    Path, Scl,
    placement::{Shard, ShardId, SlotHistogram},
};
use banyan_net::{Budget, FairPool, fair_budget};
use banyan_raft::{Group, Groups, NotLeader, ReadProof};
use banyan_storage::{GroupId, GroupState, KeyRange, Store};
use parking_lot::RwLock;
use ractor::{Actor, ActorRef};
use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    path::PathBuf,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{OnceCell, watch},
    task::{JoinError, JoinSet},
};

/// Polling interval for newly started shards.
const NEW_SHARD_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The memory of the watches until the node sets its share of `storage.memory_bytes`.
const WATCH_BYTES_DEFAULT: usize = 64 << 20;

/// All shards of this node; cheap to clone.
#[derive(Clone)]
pub struct Shards {
    node: Arc<Node>,
}

/// A reference that does not keep the shards alive.
#[derive(Clone)]
pub struct WeakShards {
    node: Weak<Node>,
}

struct Node {
    config: Arc<Config>,
    groups: Arc<Groups>,
    store: Store,
    rights: Arc<RemoteRights>,
    actors: Arc<Actors>,
    gate: Arc<WriteGate>,
    listings: FairPool,
    metrics: Arc<Metrics>,
    limits: Arc<StorageLimits>,
    imports: Arc<Imports>,
    examined_resources: Arc<banyan_metrics::Counter>,
    limit_usage: Arc<LimitUsage>,
    expiry_turns: Arc<super::queues::expiry::Turns>,
    cache_budget: Arc<CacheBudget>,
    watch_budget: Budget,
    watch_pacer: Arc<crate::pacer::Pacer<banyan_net::TenantId>>,
    shards: RwLock<BTreeMap<ShardId, ShardHandle>>,
    /// Notified when a shard on this node has lost or gained slots.
    parted: Arc<watch::Sender<u64>>,
    supervisor: OnceCell<ActorRef<supervisor::Message>>,
    stopping: AtomicBool,
}

impl Shards {
    /// Creates an empty set.
    pub fn new(config: Config, groups: Arc<Groups>, store: Store, rights: Arc<dyn Rights>) -> Shards {
        let listings = FairPool::new(config.listings_max);
        Shards {
            node: Arc::new(Node {
                config: Arc::new(config),
                groups,
                store,
                rights: Arc::new(RemoteRights::new(rights)),
                actors: Arc::default(),
                gate: Arc::default(),
                listings,
                metrics: Arc::default(),
                limits: Arc::default(),
                imports: Arc::default(),
                examined_resources: Arc::default(),
                limit_usage: Arc::default(),
                expiry_turns: Arc::default(),
                cache_budget: Arc::default(),
                watch_budget: fair_budget(WATCH_BYTES_DEFAULT, 0),
                watch_pacer: Arc::default(),
                shards: RwLock::default(),
                parted: Arc::default(),
                supervisor: OnceCell::new(),
                stopping: AtomicBool::new(false),
            }),
        }
    }

    /// Opens this node's replica of a shard and starts its actor. The replica serves no requests until its group has a
    /// leader. For an existing replica, `shard` has the slots with which it was initialized.
    ///
    /// # Errors
    /// [`StartError`].
    pub async fn start(&self, shard: &Shard, scl: Arc<Scl>) -> Result<Group, StartError> {
        self.start_with(shard, scl.clone(), scl).await
    }

    /// Like [`Shards::start`]. Requests are handled with the names in `scl`, and the log is applied with `initial_scl`,
    /// which must be the same on all replicas.
    pub(crate) async fn start_with(
        &self,
        shard: &Shard,
        scl: Arc<Scl>,
        initial_scl: Arc<Scl>,
    ) -> Result<Group, StartError> {
        let node = &*self.node;
        if node.stopping.load(Ordering::Acquire) {
            return Err(StartError::Stopping);
        }
        let supervisor = node.supervisor.get_or_try_init(start_supervisor).await?;
        let state = node.store.state(GroupId(shard.id.0));
        let signals = Arc::new(Signals::new(node.rights.clone()));
        let read_cache = node.cache_budget.new_cache();
        let territory = stored(shard, &state).map_err(|error| StartError::Territory(error.to_string()))?;
        let owned_slots = Arc::new(OwnedSlots::new(territory, node.parted.clone()));
        let replica = ShardReplica::new(
            shard.id,
            owned_slots.clone(),
            initial_scl,
            state.clone(),
            read_cache.clone(),
            signals.clone(),
        );
        let group = node.groups.start(GroupId(shard.id.0), Arc::new(replica)).await?;
        let inner = Arc::new(Inner {
            shard: shard.clone(),
            owned_slots,
            scl,
            config: node.config.clone(),
            group: group.clone(),
            groups: node.groups.clone(),
            state,
            read_cache,
            signals,
            rights: node.rights.clone(),
            remote_rights: RemoteRights::clone(&node.rights),
            subtrees: SubtreeRegistry::new(&node.config),
            actors: node.actors.clone(),
            gate: node.gate.clone(),
            listings: node.listings.clone(),
            metrics: node.metrics.clone(),
            limit_usage: node.limit_usage.clone(),
            expiry_turns: node.expiry_turns.clone(),
            watch_budget: node.watch_budget.clone(),
            watch_pacer: node.watch_pacer.clone(),
            limits: node.limits.clone(),
            imports: node.imports.clone(),
            examined_resources: node.examined_resources.clone(),
            quotas: QuotaLedger::default(),
            failed: OnceLock::new(),
            released: watch::Sender::new(false),
        });
        ractor::call!(supervisor, |reply| supervisor::Message::Start(inner.clone(), reply))
            .map_err(|error| StartError::Actor(error.to_string()))?
            .map_err(StartError::Actor)?;
        node.shards.write().insert(shard.id, ShardHandle { inner, is_confirmed: false });
        Ok(group)
    }

    /// Stops a shard's actor if it runs, and releases the replica, so that it receives no more requests. Its Raft group
    /// keeps running; stop it next. Returns the key ranges of the shard's records.
    pub async fn end(&self, shard: &Shard) -> Vec<KeyRange> {
        let territory = stored(shard, &self.node.store.state(GroupId(shard.id.0)));
        if let Some(ended) = self.node.shards.write().remove(&shard.id) {
            ended.inner.released.send_replace(true);
        }
        if let Some(supervisor) = self.node.supervisor.get()
            && let Err(error) = ractor::call!(supervisor, |reply| supervisor::Message::Stop(shard.id, reply))
        {
            tracing::warn!(shard = shard.id.0, %error, "cannot stop a shard actor");
        }
        // If the slots are unreadable, remove those listed in the cluster metadata.
        let territory = territory.unwrap_or_else(|error| {
            tracing::warn!(
                shard = shard.id.0,
                error = &error as &dyn Error,
                "cannot read the slots of a replica"
            );
            Territory::founded(shard)
        });
        view::ranges(shard.id, &territory)
    }

    /// Returns the key ranges of a shard's own records, which belong to none of its slots.
    pub fn own_records(&self, id: ShardId) -> Vec<KeyRange> {
        vec![view::of_group(id)]
    }

    /// Returns true if a replica of another shard on this node still owns slots of `shard`, and therefore the records
    /// in those slots.
    pub fn is_awaited(&self, shard: &Shard) -> bool {
        let shards = self.node.shards.read();
        shards.values().any(|other| other.id() != shard.id && other.inner.owned_slots.now().overlaps(shard))
    }

    /// Returns the size of a shard in bytes, and its distribution over the slots. Blocks while it reads the whole shard
    /// in bounded chunks.
    ///
    /// # Errors
    /// [`ShardError`] if this node does not have the shard, or cannot read it.
    pub fn measure(&self, id: ShardId) -> Result<(u64, SlotHistogram), ShardError> {
        let shard = self.get(id).ok_or(ShardError::NotLeader { leader: None })?;
        split_state::measure(&shard.inner.state, &shard.inner.owned_slots.now())
            .map_err(|error| shard.inner.fail(&error))
    }

    /// Returns the number of writes that this node's replica of a shard has applied since it started, and the
    /// distribution of the recent ones.
    pub fn writes(&self, id: ShardId) -> Option<(u64, SlotHistogram)> {
        Some(self.get(id)?.inner.owned_slots.writes())
    }

    /// Returns a receiver that changes when a shard on this node has lost or gained slots.
    pub fn parted(&self) -> watch::Receiver<u64> {
        self.node.parted.subscribe()
    }

    /// Loads the initial state of this node's replica of a shard from a backup file, before it is started.
    ///
    /// # Errors
    /// [`banyan_raft::StartError`].
    pub async fn load(&self, shard: &Shard, file: PathBuf) -> Result<(), banyan_raft::StartError> {
        let voters = shard.replicas.iter().copied().collect();
        let ranges = view::ranges(shard.id, &Territory::founded(shard));
        self.node.groups.load(GroupId(shard.id.0), ranges, file, voters).await
    }

    /// Returns a shard's state in any store, to replay an archived log onto it.
    pub(crate) fn rebuild(&self, store: &Store, shard: &Shard, scl: Arc<Scl>) -> RebuiltShard {
        RebuiltShard::new(store, shard, scl, self.node.rights.clone())
    }

    /// Returns the actors of the administrative changes that are in progress.
    pub(crate) fn actors(&self) -> &Arc<Actors> {
        &self.node.actors
    }

    /// Returns the gate through which all writes of this node pass.
    pub(crate) fn gate(&self) -> &Arc<WriteGate> {
        &self.node.gate
    }

    /// Makes the leaders check all their notifications and commands.
    pub(crate) fn signal_queues(&self) {
        self.all().iter().for_each(|shard| shard.inner.signals.add_all());
    }

    /// Writes the metrics of the subtrees and containers that are closest to a limit.
    pub(crate) fn write_limit_usage(&self, page: &mut banyan_metrics::Page<'_>) -> std::fmt::Result {
        self.node.limit_usage.write(self, page)
    }

    /// Returns how often a permission could not be decided because another SCL did not respond.
    pub(crate) fn undecided_permissions(&self) -> u64 {
        self.node.rights.undecided().get()
    }

    /// Returns the setting and the counter for importing messages.
    pub(crate) fn imports(&self) -> &Imports {
        &self.node.imports
    }

    /// Returns the number of resources that queries have examined.
    pub(crate) fn examined_resources(&self) -> u64 {
        self.node.examined_resources.get()
    }

    /// Returns the storage quota and the counters of rejections.
    pub(crate) fn storage_limits(&self) -> &StorageLimits {
        &self.node.limits
    }

    /// Returns the memory of the shards' read caches.
    pub(crate) fn cache_budget(&self) -> &CacheBudget {
        &self.node.cache_budget
    }

    /// Returns the memory for the unsent messages of all watches.
    pub(crate) fn watch_budget(&self) -> &Budget {
        &self.node.watch_budget
    }

    /// Returns the estimated memory of the subtrees' actors.
    pub(crate) fn actor_bytes(&self) -> usize {
        self.all().iter().map(|shard| shard.inner.subtrees.bytes()).sum()
    }

    /// Returns the metrics of all shards together.
    pub fn metrics(&self) -> &Metrics {
        &self.node.metrics
    }

    /// Returns this node's replica of a shard.
    pub fn get(&self, id: ShardId) -> Option<ShardHandle> {
        self.node.shards.read().get(&id).cloned()
    }

    /// Returns all replicas of this node, by shard.
    pub fn all(&self) -> Vec<ShardHandle> {
        self.node.shards.read().values().cloned().collect()
    }

    /// Confirms that this node leads these shards, without waking them. The returned handles are valid for one request,
    /// and can list, discover and find routes without a lease.
    pub(crate) async fn confirmed(
        &self,
        shards: Vec<ShardHandle>,
        proof: ReadProof,
    ) -> Vec<Result<ShardHandle, ShardError>> {
        let groups: Vec<Group> = shards.iter().map(|shard| shard.group().clone()).collect();
        let confirmations = self.node.groups.confirm_reads(&groups, proof).await;
        let confirmed = |(shard, confirmation): (ShardHandle, Result<(), NotLeader>)| {
            confirmation?;
            Ok(ShardHandle { is_confirmed: true, ..shard })
        };
        shards.into_iter().zip(confirmations).map(confirmed).collect()
    }

    /// Returns this node's replica of the shard that owns a path.
    pub fn owner(&self, path: &Path) -> Option<ShardHandle> {
        let slot = path.slot();
        self.node.shards.read().values().find(|shard| shard.inner.owns_slot(slot)).cloned()
    }

    /// Runs a task to completion for every shard that starts on this node. When `stopping` becomes true, starts no new
    /// tasks and waits for the running ones.
    pub(crate) async fn run_each<T: Future<Output = ()> + Send + 'static>(
        &self,
        mut stopping: watch::Receiver<bool>,
        serve: impl Fn(ShardHandle) -> T,
        on_panic: impl Fn(JoinError),
    ) {
        let mut tasks = JoinSet::new();
        let mut served: BTreeSet<ShardId> = BTreeSet::new();
        let mut interval = tokio::time::interval(NEW_SHARD_POLL_INTERVAL);
        loop {
            tokio::select! {
                _ = interval.tick() => {}
                _ = stopping.wait_for(|stopping| *stopping) => break,
                Some(result) = tasks.join_next(), if !tasks.is_empty() => match result {
                    Ok(shard) => {
                        served.remove(&shard);
                    }
                    // The shard stays in `served` and gets no other task here: the next leader continues its work.
                    Err(panic) => on_panic(panic),
                },
            }
            for shard in self.all() {
                let id = shard.id();
                if served.insert(id) {
                    let task = serve(shard);
                    crate::task::spawn_in(&mut tasks, async move {
                        task.await;
                        id
                    });
                }
            }
        }
        while tasks.join_next().await.is_some() {}
    }

    /// Stops all actors, fails the requests in their mailboxes, and releases the replicas. The Raft groups keep
    /// running; stop them next.
    pub async fn stop(&self) {
        self.node.stopping.store(true, Ordering::Release);
        if let Some(supervisor) = self.node.supervisor.get() {
            // First the shards, which close their subtrees, then the root.
            supervisor.get_cell().stop_children_and_wait(None, Some(STOP_TIMEOUT)).await;
            if let Err(error) = supervisor.get_cell().stop_and_wait(None, Some(STOP_TIMEOUT)).await {
                tracing::warn!(%error, "cannot stop the root actor");
            }
        }
        self.node.shards.write().clear();
    }

    /// Returns a weak reference, for objects that the shards themselves hold.
    pub fn downgrade(&self) -> WeakShards {
        WeakShards { node: Arc::downgrade(&self.node) }
    }
}

impl WeakShards {
    /// Returns the shards if they still exist.
    pub fn upgrade(&self) -> Option<Shards> {
        self.node.upgrade().map(|node| Shards { node })
    }
}

/// Returns the slots of a shard according to its stored state.
fn stored(shard: &Shard, state: &GroupState) -> Result<Territory, ViewError> {
    Ok(Territory::read(shard.id, &state.view())?.unwrap_or_else(|| Territory::founded(shard)))
}

async fn start_supervisor() -> Result<ActorRef<supervisor::Message>, StartError> {
    match Supervisor::spawn(None, Supervisor, ()).await {
        Ok((supervisor, _)) => Ok(supervisor),
        Err(error) => Err(StartError::Actor(error.to_string())),
    }
}
