//! All groups of this node.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use banyan_model::placement::NodeId;
use banyan_proto::release::Release;
use banyan_proto::v1::raft_message::Body;
use banyan_storage::{Fatal, GroupId, KeyRange, Store};
use futures_util::future::{BoxFuture, join_all};
use futures_util::{StreamExt, stream};
use openraft::async_runtime::WatchReceiver;
use parking_lot::{Mutex, RwLock};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, MissedTickBehavior};

use crate::group::Raft;
use crate::hibernation::{IDLE_CHECKS, WakeReason};
use crate::link::{Connection, RequestHandler};
use crate::log::Log;
use crate::machine::{StateMachine, meta_range};
use crate::network::{Batching, Network};
use crate::shared::ReplicaContext;
use crate::snapshot::Source;
use crate::start::STARTING_MAX;
use crate::{Config, Group, Links, Replica, StartError, task};

/// All groups of this node.
pub struct Groups {
    node: NodeId,
    store: Store,
    pub(crate) links: Arc<Links>,
    pub(crate) config: Arc<Config>,
    snapshot_permits: Arc<Semaphore>,
    runtime: Handle,
    groups: RwLock<BTreeMap<GroupId, ReplicaSlot>>,
    /// For re-created replicas: the log index that they must reach before they may vote.
    votes_from: Mutex<BTreeMap<GroupId, u64>>,
    /// The preferred first leader of each group.
    first_leaders: Mutex<BTreeMap<GroupId, NodeId>>,
    pub(crate) rejections: crate::rejection::Rejections,
    /// See [`Groups::hold_logs`].
    pub(crate) held_logs: Mutex<BTreeMap<GroupId, u64>>,
    /// See [`crate::disk_space::record_shipped`].
    pub(crate) shipped: Mutex<BTreeMap<GroupId, u64>>,
    /// See [`crate::log_budget`].
    pub(crate) log_entries_max: Mutex<Option<u64>>,
    /// Limits how many groups elect their first leader concurrently.
    start_permits: Arc<Semaphore>,
    closed: AtomicBool,
    /// The result of emptying the snapshot directory, which is done once, when the first group starts.
    emptied: OnceLock<io::Result<()>>,
    created: Instant,
    me: Weak<Groups>,
}

/// The state of a group's replica. The slot is reserved before the group is opened, so that a group is opened only
/// once.
enum ReplicaSlot {
    Starting,
    Running(Group),
}

/// Delay between the campaigns of two surviving voters.
const CAMPAIGN_STAGGER: Duration = Duration::from_millis(150);
/// Interval between checks of the log sizes.
const COMPACTION_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of groups that a node puts to sleep at the same time.
const SLEEP_ATTEMPTS_CONCURRENT_MAX: usize = 16;

impl Groups {
    /// Creates the node's set of groups, empty at first. `node` is this node's id: random, never reused, stored with
    /// the data.
    ///
    /// Must be called within a tokio runtime. The settings are checked by [`Config::validate`] when a group starts.
    pub fn new(node: impl Into<NodeId>, store: Store, links: Arc<Links>, config: Config) -> Arc<Groups> {
        let node = node.into();
        let groups = Arc::new_cyclic(|me: &Weak<Groups>| Groups {
            node,
            store,
            links,
            snapshot_permits: Arc::new(Semaphore::new(config.snapshots_in_transfer_max.max(1))),
            config: Arc::new(config),
            runtime: Handle::current(),
            groups: RwLock::default(),
            votes_from: Mutex::default(),
            first_leaders: Mutex::default(),
            rejections: Mutex::default(),
            held_logs: Mutex::default(),
            shipped: Mutex::default(),
            log_entries_max: Mutex::default(),
            start_permits: Arc::new(Semaphore::new(STARTING_MAX)),
            closed: AtomicBool::new(false),
            emptied: OnceLock::new(),
            created: Instant::now(),
            me: me.clone(),
        });
        groups.links.set_owner(groups.me.clone() as Weak<dyn RequestHandler>);
        let disk = groups.links.disk.get_or_init(|| banyan_storage::internal::disk_gauge(&groups.store));
        task::spawn(crate::disk_space::purge_while_tight(groups.me.clone(), disk.clone()));
        task::spawn(Groups::reclaim_logs(groups.me.clone()));
        if !groups.config.hibernate_after.is_zero() {
            task::spawn(Groups::manage_hibernation(groups.me.clone(), groups.config.clone()));
        }
        groups
    }

    /// Declares that the next replica of `group` to start was re-created, now or earlier. The replica does not vote
    /// until its log reaches `index`.
    pub fn votes_from(&self, group: impl Into<GroupId>, index: u64) {
        let group = group.into();
        self.votes_from.lock().insert(group, index);
    }

    /// Sets the preferred first leader of `group` for the next start of the local replica. The other voters let that
    /// node campaign first.
    pub fn leads_first(&self, group: GroupId, node: NodeId) {
        self.first_leaders.lock().insert(group, node);
    }

    /// Opens or creates the replica of `group` on this node. The replica serves nothing until it is initialized or has
    /// joined the group.
    ///
    /// # Errors
    /// [`StartError`].
    pub fn start(
        &self,
        group: impl Into<GroupId>,
        replica: Arc<dyn Replica>,
    ) -> BoxFuture<'_, Result<Group, StartError>> {
        self.start_group(group.into(), replica)
    }

    fn start_group(
        &self,
        group: GroupId,
        replica: Arc<dyn Replica>,
    ) -> BoxFuture<'_, Result<Group, StartError>> {
        Box::pin(async move {
            if self.closed.load(Ordering::Acquire) {
                return Err(StartError::ShuttingDown);
            }
            {
                let mut groups = self.groups.write();
                if groups.contains_key(&group) {
                    return Err(StartError::AlreadyStarted(group));
                }
                groups.insert(group, ReplicaSlot::Starting);
            }
            let mut opened = self.open(group, replica).await;
            if let Ok(late) = &opened
                && self.closed.load(Ordering::Acquire)
            {
                late.shut_down().await;
                opened = Err(StartError::ShuttingDown);
            }
            let mut groups = self.groups.write();
            match &opened {
                Ok(opened) => groups.insert(group, ReplicaSlot::Running(opened.clone())),
                Err(_) => groups.remove(&group),
            };
            opened
        })
    }

    async fn open(&self, group: GroupId, replica: Arc<dyn Replica>) -> Result<Group, StartError> {
        let storage = |reason: String| StartError::Storage { group, reason };
        let mut config = self.config.to_openraft(group)?;
        let dir = self.store.snapshot_dir();
        if let Err(error) = self.emptied.get_or_init(|| empty(&dir)) {
            return Err(storage(format!(
                "cannot create or empty the snapshot directory {}: {error}",
                dir.display()
            )));
        }

        let (store_guard, handles) = mpsc::channel(1);
        let log = Log::open(self.store.log(group), store_guard.clone())
            .map_err(|error| storage(error.to_string()))?;
        let silent_for = if log.has_vote() { self.config.election_timeout_max } else { Duration::ZERO };
        let votes_from = self.votes_from.lock().get(&group).copied().unwrap_or_default();
        let permits = self.snapshot_permits.clone();
        let batching = (!replica.is_read_by_followers()).then(|| Batching {
            log_end: log.end(),
            // Half of the time for which a follower waits for its last commit when it is told to sleep.
            commit_delay: self.config.heartbeat / 4,
            contention: self.store.cpu_contention(),
            epoch: self.created,
        });
        let may_sleep = replica.may_sleep() && !self.config.hibernate_after.is_zero();
        // A replica that may sleep starts ticking only when it is its turn to elect a leader.
        config.enable_tick = !may_sleep;
        let id = (self.node, group);
        let folder = (dir, self.store.room());
        let mut shared =
            ReplicaContext::new(id, &self.config, folder, permits, silent_for, votes_from, may_sleep);
        shared.rejected = self.rejections.lock().remove(&group).unwrap_or_default();
        let shared = Arc::new(shared);
        let source = Source { group, state: self.store.state(group), replica, _store_guard: store_guard };
        let machine =
            StateMachine::open(source, shared.clone()).await.map_err(|error| storage(error.to_string()))?;
        // The log is purged only up to the durable state. If the state is older than that, the entries in between are
        // missing, and continuing would lose applied changes.
        if log.purged_index() > machine.applied_index() {
            return Err(storage(
                "the state is corrupt: it is older than the last purged log entry".to_owned(),
            ));
        }
        let network = Network { links: self.links.clone(), shared: shared.clone(), batching };
        let raft = Raft::new(self.node, Arc::new(config), network, log, machine)
            .await
            .map_err(|fatal| storage(fatal.to_string()))?;
        let group = Group::new(raft, shared, self.links.clone(), self.config.clone(), handles);
        let first = self.first_leaders.lock().remove(&group.id());
        let beginning = task::spawn(group.clone().begin(first, silent_for, self.start_permits.clone()));
        // Cannot fail, because the value is set only here.
        let _ = group.inner.beginning.set(beginning.abort_handle());
        Ok(group)
    }

    /// Returns the release of this node.
    pub fn release(&self) -> &Release {
        &self.config.release
    }

    /// Returns the running replica of `group`.
    pub fn get(&self, group: impl Into<GroupId>) -> Option<Group> {
        let group = group.into();
        match self.groups.read().get(&group) {
            Some(ReplicaSlot::Running(group)) => Some(group.clone()),
            Some(ReplicaSlot::Starting) | None => None,
        }
    }

    pub(crate) fn store(&self) -> &Store {
        &self.store
    }

    pub(crate) fn running(&self) -> Vec<Group> {
        let groups = self.groups.read();
        groups
            .values()
            .filter_map(
                |slot| if let ReplicaSlot::Running(group) = slot { Some(group.clone()) } else { None },
            )
            .collect()
    }

    /// Stops the replica of `group` on this node and keeps its data. Does nothing if it is not running.
    pub fn stop(&self, group: impl Into<GroupId>) -> BoxFuture<'_, ()> {
        self.stop_group(group.into())
    }

    fn stop_group(&self, group: GroupId) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(running) = self.get(group) else { return };
            running.shut_down().await;
            self.groups.write().remove(&group);
        })
    }

    /// Transfers every leadership to a voter that is up and has the whole log, and waits for the new leaders. Returns
    /// the number of groups that this node still leads at the deadline.
    pub fn step_down_all(&self, deadline: Duration) -> BoxFuture<'_, usize> {
        Box::pin(async move {
            let deadline = tokio::time::Instant::now() + deadline;
            let groups = self.running();
            let may_lead = |voter| self.links.is_up(voter);
            let transfers = join_all(groups.iter().map(|group| group.step_down(may_lead, deadline))).await;
            transfers.into_iter().filter(|is_transferred| !is_transferred).count()
        })
    }

    /// Transfers the leaderships that another voter can take over immediately, and keeps the rest. For a node that
    /// should not lead but is re-elected because other nodes are down.
    pub fn hand_over_what_can(&self, within: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let deadline = tokio::time::Instant::now() + within;
            let may_lead = |voter| self.links.is_up(voter);
            let leads = |group: &Group| group.leadership().borrow().is_me && group.has_successor(may_lead);
            let groups: Vec<Group> = self.running().into_iter().filter(leads).collect();
            join_all(groups.iter().map(|group| group.step_down(may_lead, deadline))).await;
        })
    }

    /// Returns true if there is a link to `peer`.
    pub fn is_up(&self, peer: impl Into<NodeId>) -> bool {
        let peer = peer.into();
        self.links.is_up(peer)
    }

    /// Returns the id of the link to `peer`, which changes with every reconnection.
    pub fn link(&self, peer: NodeId) -> Option<u64> {
        self.links.get(peer).map(|connection| connection.id)
    }

    /// Transfers the leadership of `group` to `to`, and waits until this node is no longer the leader. The group
    /// accepts no proposals meanwhile, so call this only if `to` has nearly caught up. Returns false if `to` was not up
    /// or did not catch up in time; this node then remains the leader.
    pub fn hand_over(
        &self,
        group: impl Into<GroupId>,
        to: impl Into<NodeId>,
        within: Duration,
    ) -> BoxFuture<'_, bool> {
        self.transfer_leadership(group.into(), to.into(), within)
    }

    fn transfer_leadership(&self, group: GroupId, to: NodeId, within: Duration) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let Some(group) = self.get(group) else { return false };
            let may_lead = |voter| voter == to && self.links.is_up(voter);
            group.step_down(may_lead, tokio::time::Instant::now() + within).await
        })
    }

    /// Ends this node's term as the leader of `group`: another voter takes over, or this node again if it is the only one.
    pub fn begin_new_term(&self, group: GroupId, within: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(group) = self.get(group) else { return };
            if group.status().voters.len() > 1 {
                group.step_down(|voter| self.links.is_up(voter), Instant::now() + within).await;
            } else {
                // A leader ignores the trigger for an election, but campaigns when a transfer finds no successor. The
                // call fails only if the replica has stopped.
                group.wake().await;
                let _ = group.inner.raft.trigger().transfer_leader(self.node).await;
                tokio::time::sleep(CAMPAIGN_STAGGER).await;
            }
        })
    }

    /// Stops the replica of `group` and removes all its data: the state in `ranges`, then the log with its vote. Only
    /// for a node that is no longer a member of the group, because its votes are lost. Repeat the call if it was
    /// interrupted.
    ///
    /// # Errors
    /// [`Fatal`].
    pub fn forget(
        &self,
        group: impl Into<GroupId>,
        ranges: Vec<KeyRange>,
    ) -> BoxFuture<'_, Result<(), Fatal>> {
        self.forget_group(group.into(), ranges)
    }

    fn forget_group(&self, group: GroupId, mut ranges: Vec<KeyRange>) -> BoxFuture<'_, Result<(), Fatal>> {
        Box::pin(async move {
            self.stop(group).await;
            ranges.push(meta_range(group));
            let state = self.store.state(group);
            match task::blocking(move || state.clear(&ranges)).await {
                Ok(cleared) => cleared?,
                // If clearing the state did not finish, keep the log: its existence shows that there is still data to
                // remove.
                Err(ended) => match ended.try_into_panic() {
                    Ok(panic) => std::panic::resume_unwind(panic),
                    // The runtime is shutting down, and with it the node; the removal is repeated after the restart.
                    Err(_) => std::future::pending().await,
                },
            }
            self.store.log(group).clean().await
        })
    }

    /// Stops all groups. The store may be closed afterwards; its directory is unlocked once this value and the replicas
    /// are dropped too.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.closed.store(true, Ordering::Release);
            join_all(self.running().iter().map(Group::shut_down)).await;
            self.groups.write().clear();
        })
    }

    /// Periodically compacts the logs and removes old snapshot files. A sleeping group is skipped once its initial
    /// entry is purged, because it has written nothing since the last check, unless its log must make room for others.
    async fn reclaim_logs(groups: Weak<Groups>) {
        loop {
            tokio::time::sleep(COMPACTION_INTERVAL).await;
            let Some(this) = groups.upgrade() else { return };
            let running = this.running();
            let shortened = crate::log_budget::shortened_logs(&this, &running);
            for group in running {
                group.drop_copy();
                let keep_max = shortened.get(&group.id()).copied();
                if !group.is_asleep() || group.has_founding_entry() || keep_max.is_some() {
                    let held_after = this.held_logs.lock().get(&group.id()).copied();
                    group.reclaim(held_after, keep_max).await;
                }
            }
        }
    }

    /// Puts idle groups to sleep, and pings the peers on whose links sleeping groups rely.
    async fn manage_hibernation(groups: Weak<Groups>, config: Arc<Config>) {
        let look_every = config.hibernate_after / IDLE_CHECKS;
        let mut look_at = Instant::now() + look_every;
        let mut beat = tokio::time::interval(config.heartbeat.min(look_every));
        beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            // A node that was stalled itself cannot conclude that its peers were unresponsive during the stall.
            let held_up = beat.tick().await.elapsed();
            let Some(this) = groups.upgrade() else { return };
            this.check_peers(this.config.election_timeout_max + held_up);
            if Instant::now() >= look_at {
                look_at = Instant::now() + look_every;
                let idle = this.running().into_iter().filter(|group| group.inner.hibernation.is_idle());
                let idle: Vec<Group> = idle.filter(|group| group.leadership().borrow().ready).collect();
                task::spawn(stream::iter(idle).for_each_concurrent(
                    SLEEP_ATTEMPTS_CONCURRENT_MAX,
                    |group| async move {
                        group.doze().await;
                    },
                ));
            }
        }
    }

    fn check_peers(self: &Arc<Self>, silence_max: Duration) {
        let monitored_peers =
            self.running().into_iter().filter_map(|group| group.inner.hibernation.monitored_peers());
        let peers: BTreeSet<NodeId> = monitored_peers.flat_map(|peers| peers.to_vec()).collect();
        for peer in peers {
            match self.links.get(peer) {
                Some(connection) if connection.heard().elapsed() > silence_max => {
                    self.handle_lost_peer(peer, Some(connection.heard()));
                }
                Some(connection) if connection.heard().elapsed() >= self.config.heartbeat => {
                    connection.ping()
                }
                // If the link has closed, `down` reports it.
                Some(_) | None => {}
            }
        }
    }

    /// Handles the loss of a peer: either its link has closed, or the link is up but the peer is unresponsive. In the
    /// second case, `heard` is the time of the last contact.
    ///
    /// The groups that the peer led need a new leader. Their replicas reject votes until its lease expires, and would
    /// then wait for a random timeout. Instead, the replicas take turns, and the first campaigns as soon as the lease
    /// expires. Groups that are asleep or have just woken first wait only for the remainder of the lease from before
    /// the sleep, which has usually expired. Groups that have just woken campaign again after a full lease.
    fn handle_lost_peer(self: &Arc<Self>, peer: NodeId, heard: Option<Instant>) {
        let lease = self.config.election_timeout_max;
        let mut rested_groups = Vec::new();
        let mut awake_groups = Vec::new();
        let mut lease_left = Duration::ZERO;
        for group in self.running() {
            let leadership = *group.leadership().borrow();
            let hibernation = &group.inner.hibernation;
            if hibernation.is_starting() {
                continue;
            }
            let shared = &group.inner.shared;
            let rests = hibernation.monitored_peers().is_some_and(|peers| peers.contains(&peer));
            let slept = rests && hibernation.wake(WakeReason::Lost(peer));
            if leadership.leader == Some(peer) {
                if slept || shared.end_grace_period() {
                    lease_left = lease_left.max(hibernation.lease_left(lease));
                    rested_groups.push((group.clone(), leadership.term));
                }
                // A group that has just woken is in both lists, because an append since then may have renewed the lease.
                if !slept {
                    awake_groups.push((group.clone(), leadership.term));
                }
            }
        }
        // If the link is still up, groups that are awake detect the unresponsive peer through their own timeouts.
        if heard.is_some() {
            awake_groups.clear();
        }
        // The replicas of a group that slept have identical logs, so any of them can win. In a group that is awake,
        // possibly only the replica with the longest log can win, and its turn can come while a lease that a late
        // append renewed is still valid.
        let campaigns = [(rested_groups, lease_left, Duration::ZERO), (awake_groups, lease, lease)];
        for (groups, wait, repeat_for) in campaigns {
            if !groups.is_empty() {
                tracing::info!(
                    peer = peer.0,
                    groups = groups.len(),
                    "lost the leader of raft groups, scheduling elections"
                );
                let campaign = Groups::campaign(self.me.clone(), peer, heard, groups, wait, repeat_for);
                task::spawn_on(&self.runtime, campaign);
            }
        }
    }

    /// Campaigns in this node's turn after `wait`, and in its later turns within `repeat_for`.
    ///
    /// Holds only a weak reference while waiting, so that the task does not delay the shutdown of the node.
    async fn campaign(
        groups: Weak<Groups>,
        peer: NodeId,
        heard: Option<Instant>,
        orphans: Vec<(Group, u64)>,
        wait: Duration,
        repeat_for: Duration,
    ) {
        tokio::time::sleep(wait).await;
        let begun = Instant::now();
        for turn in 0.. {
            let Some(this) = groups.upgrade() else { return };
            let mut waiting = false;
            let is_back = heard.map_or_else(|| this.links.is_up(peer), |at| this.links.is_heard(peer, at));
            for (group, term) in &orphans {
                let leadership = *group.leadership().borrow();
                let orphaned = leadership.leader == Some(peer) && leadership.term == *term;
                if !orphaned || is_back || group.inner.shared.is_silent() {
                    continue;
                }
                let Some((mine, voters)) = my_turn(group, peer) else { continue };
                if turn % voters == mine {
                    // Fails only if the replica has stopped, and then no election is needed.
                    let _ = group.inner.raft.trigger().elect(true).await;
                }
                waiting |= mine > turn || begun.elapsed() < repeat_for;
            }
            drop(this);
            if !waiting {
                return;
            }
            tokio::time::sleep(CAMPAIGN_STAGGER).await;
        }
    }
}

/// Returns this node's turn among the remaining voters, and their count; each group starts with a different voter.
/// Returns `None` if this node is not a voter.
fn my_turn(group: &Group, lost_peer: NodeId) -> Option<(usize, usize)> {
    let metrics = group.inner.raft.metrics();
    let voters: BTreeSet<NodeId> =
        metrics.borrow_watched().membership_config.membership().voter_ids().collect();
    let remaining_voters: Vec<NodeId> = voters.into_iter().filter(|voter| *voter != lost_peer).collect();
    let me = remaining_voters.iter().position(|voter| *voter == group.inner.shared.node)?;
    let first = usize::try_from(group.id().0 % remaining_voters.len() as u64)
        .expect("a remainder of a length fits in usize");
    Some(((me + remaining_voters.len() - first) % remaining_voters.len(), remaining_voters.len()))
}

/// Creates or empties the directory. Snapshot transfers do not survive a restart.
fn empty(dir: &Path) -> io::Result<()> {
    std::fs::create_dir_all(dir)?;
    for file in std::fs::read_dir(dir)? {
        std::fs::remove_file(file?.path())?;
    }
    Ok(())
}

impl RequestHandler for Groups {
    fn request(&self, connection: &Arc<Connection>, group: GroupId, correlation: u64, body: Body) {
        if let Body::Sleeping(question) = body {
            let response = self.sleeping_under(connection.peer, question);
            return connection.reply(group, correlation, Body::Sleeping(response));
        }
        match self.get(group) {
            Some(group) => group.inner.server.request(connection, correlation, body),
            None if matches!(body, Body::End(_)) => {}
            None => connection.reply(
                group,
                correlation,
                Body::Refused(format!("this node has no replica of group {group}")),
            ),
        }
    }

    fn up(&self, peer: NodeId) {
        let groups = self.running();
        task::spawn_on(&self.runtime, async move {
            for group in groups {
                // Fails only if the replica has stopped, and then it sends nothing.
                let _ = group.inner.raft.trigger().reset_backoff([peer]).await;
            }
        });
    }

    fn down(&self, peer: NodeId, connection: u64) {
        for group in self.running() {
            group.inner.server.link_closed(connection);
        }
        if !self.closed.load(Ordering::Acquire)
            && let Some(this) = self.me.upgrade()
        {
            this.handle_lost_peer(peer, None);
        }
    }
}
