//! Hibernation of idle groups: their replicas have no ticks, heartbeats or elections.
//!
//! When a group has been idle for a while, and all members have the whole log and have just responded, the leader sends
//! each member a sleep request. The leader sleeps once all members agree. From then on, the link between two nodes
//! replaces the heartbeats of all sleeping groups: the link is pinged whenever nothing else arrives over it. Any
//! request wakes the leader, which wakes the other members. A membership change, a closed link, or a peer that is
//! unresponsive for an election timeout also wakes a group.
//!
//! A sleeping leader has no lease: requests wait until a quorum has acknowledged its first heartbeat, or has confirmed
//! that it is still asleep (`reads.rs`). The lease that a follower granted expires during the sleep, so if the leader
//! fails, the follower campaigns without waiting. A leader that is merely asleep must not be deposed: a sleeping
//! replica that receives a vote request rejects it, wakes, and gives its leader one lease period to show that it is
//! alive.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use banyan_model::placement::NodeId;
use banyan_proto::v1;
use banyan_proto::v1::raft_message::Body;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::config::Config;
use crate::group::{Group, Raft};
use crate::shared::ReplicaContext;
use crate::timers::Timers;
use crate::{Links, task};

/// Number of consecutive idle checks after which a group may sleep.
pub(crate) const IDLE_CHECKS: u32 = 4;

/// The sleep state of one replica.
pub(crate) struct Hibernation {
    raft: Raft,
    shared: Arc<ReplicaContext>,
    pub(crate) links: Arc<Links>,
    pub(crate) timers: Arc<Timers>,
    /// How long a replica that has just woken waits for its leader.
    grace: Duration,
    /// Time that a follower may take to apply the last entry before it sleeps; the leader waits longer.
    apply_timeout: Duration,
    /// True in [`State::Awake`]; can be read without the lock.
    is_awake: AtomicBool,
    /// True if this replica was used since the last check.
    used: AtomicBool,
    attempts: AtomicU64,
    /// Number of wake requests for this replica.
    wakes: AtomicU64,
    /// Time at which the replica last fell asleep; any lease granted before the sleep started no later than this.
    asleep_since: Mutex<Option<Instant>>,
    state: Mutex<State>,
    /// Notified when the state leaves [`State::Starting`].
    started: Notify,
}

enum State {
    /// No ticks until the replica's turn to elect a leader, or until it hears from a leader; see `start.rs`.
    Starting,
    /// The group may sleep after `checks_left` more checks that find no use and no entry after `last`.
    Awake { checks_left: u32, last: Option<u64> },
    /// The leader has sent sleep requests to the members; any request meanwhile cancels the attempt.
    Dozing { attempt: u64 },
    /// Asleep until one of these peers sends a message or becomes unresponsive.
    Asleep { peers: Arc<[NodeId]> },
}

/// The reason why a replica wakes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WakeReason {
    /// The replica received a request.
    Used,
    /// The leader woke the replica.
    Told,
    /// This peer was lost.
    Lost(NodeId),
}

impl Hibernation {
    pub(crate) fn new(
        raft: Raft,
        shared: Arc<ReplicaContext>,
        links: Arc<Links>,
        config: &Config,
    ) -> Hibernation {
        let starts = shared.may_sleep;
        let awake = State::Awake { checks_left: IDLE_CHECKS, last: None };
        Hibernation {
            timers: Arc::new(Timers::new(raft.clone())),
            raft,
            shared,
            links,
            grace: config.election_timeout_max,
            apply_timeout: config.heartbeat / 2,
            is_awake: AtomicBool::new(!starts),
            used: AtomicBool::new(false),
            attempts: AtomicU64::new(0),
            wakes: AtomicU64::new(0),
            asleep_since: Mutex::new(None),
            state: Mutex::new(if starts { State::Starting } else { awake }),
            started: Notify::new(),
        }
    }

    pub(crate) fn is_starting(&self) -> bool {
        !self.is_awake.load(Ordering::Acquire) && matches!(*self.state.lock(), State::Starting)
    }

    /// Waits until the replica has started. Supports only one caller.
    pub(crate) async fn started(&self) {
        self.started.notified().await;
    }

    /// Enables ticks for a starting replica. Returns false if the replica has already started.
    pub(crate) fn start(&self) -> bool {
        if self.is_awake.load(Ordering::Acquire) {
            return false;
        }
        let mut state = self.state.lock();
        if !matches!(*state, State::Starting) {
            return false;
        }
        *state = State::Awake { checks_left: 1, last: None };
        self.is_awake.store(true, Ordering::Release);
        self.timers.set_running(true);
        self.started.notify_one();
        true
    }

    /// Clears the usage flag, so that the last use does not keep the group awake.
    pub(crate) fn forget_use(&self) {
        self.used.store(false, Ordering::Release);
    }

    pub(crate) fn is_asleep(&self) -> bool {
        !self.is_awake.load(Ordering::Acquire) && matches!(*self.state.lock(), State::Asleep { .. })
    }

    /// Returns the peers whose liveness this sleeping replica relies on; `None` if the replica is awake.
    pub(crate) fn monitored_peers(&self) -> Option<Arc<[NodeId]>> {
        if self.is_awake.load(Ordering::Acquire) {
            return None;
        }
        match &*self.state.lock() {
            State::Asleep { peers } => Some(peers.clone()),
            State::Starting | State::Awake { .. } | State::Dozing { .. } => None,
        }
    }

    /// Records a use of this replica, and wakes it if it sleeps. Costs almost nothing while it is awake.
    pub(crate) fn used(&self) {
        if !self.used.load(Ordering::Relaxed) {
            self.used.store(true, Ordering::Release);
        }
        if !self.is_awake.load(Ordering::Acquire) {
            self.wake(WakeReason::Used);
        }
    }

    /// Wakes the replica. Returns false if it was not asleep.
    pub(crate) fn wake(&self, why: WakeReason) -> bool {
        self.wakes.fetch_add(1, Ordering::AcqRel);
        // There is a leader, so the replica need not wait for its turn.
        if why == WakeReason::Told && self.start() {
            return false;
        }
        let before = {
            let mut state = self.state.lock();
            if matches!(*state, State::Starting | State::Awake { .. }) {
                return false;
            }
            self.is_awake.store(true, Ordering::Release);
            std::mem::replace(&mut *state, State::Awake { checks_left: 1, last: None })
        };
        let (leader, members) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let members: Vec<NodeId> = metrics.membership_config.nodes().map(|(node, ())| *node).collect();
            (metrics.current_leader, members)
        };
        let leads = leader == Some(self.shared.node);
        if leads {
            // Wake all members, because some may have agreed to sleep before others declined.
            members.iter().for_each(|member| self.tell(*member));
        }
        if matches!(before, State::Dozing { .. }) {
            return true;
        }
        tracing::debug!(group = self.shared.group.0, ?why, "replica woke up");
        self.shared.record_leader_contact(Duration::ZERO);
        let is_orphan = leader.is_some_and(|leader| why == WakeReason::Lost(leader));
        // The grace period also applies to the leader, which could otherwise grant its vote before it receives a
        // heartbeat response.
        self.shared.start_grace_period(if is_orphan { Duration::ZERO } else { self.grace });
        if !leads {
            self.hold_elections();
            if why == WakeReason::Used
                && let Some(leader) = leader
            {
                self.tell(leader);
            }
        }
        self.timers.set_running(true);
        if leads {
            let raft = self.raft.clone();
            // The result is ignored: the trigger fails only if the replica has stopped.
            task::spawn(async move { raft.trigger().heartbeat().await });
        }
        true
    }

    fn tell(&self, member: NodeId) {
        if let Some(connection) = self.links.get(member) {
            connection.tell(self.shared.group, Body::Rest(v1::Rest::Wake.into()));
        }
    }

    /// Delays elections after waking: the last heartbeat is old, but that is no reason to campaign.
    fn hold_elections(&self) {
        let timers = self.timers.clone();
        let grace = self.grace;
        timers.allow_elections(false);
        task::spawn(async move {
            tokio::time::sleep(grace).await;
            timers.allow_elections(true);
        });
    }

    /// Returns the number of wake requests for this replica.
    pub(crate) fn wakes(&self) -> u64 {
        self.wakes.load(Ordering::Acquire)
    }

    /// Waits briefly until the entry `last` is applied.
    pub(crate) async fn applied(&self, last: u64) {
        let mut metrics = self.raft.metrics();
        let is_applied = async {
            while metrics.borrow_watched().last_applied.is_none_or(|id| id.index < last) {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        };
        // On timeout, the leader's sleep request is rejected.
        let _ = tokio::time::timeout(self.apply_timeout, is_applied).await;
    }

    /// Handles the leader's sleep request. `wakes` is the wake count at the time when the request arrived.
    pub(crate) fn asked(&self, leader: NodeId, sleep: v1::Sleep, wakes: u64) -> Result<(), &'static str> {
        if !self.shared.may_sleep {
            return Err("the group never sleeps");
        }
        if self.shared.has_just_started() {
            return Err("the replica has just started");
        }
        {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let last = Some(sleep.last);
            if metrics.current_leader != Some(leader) || metrics.current_term != sleep.term {
                return Err("the replica follows another leader");
            }
            if metrics.last_log_index != last || metrics.last_applied.map(|id| id.index) != last {
                return Err("the replica is behind");
            }
        }
        if self.fall_asleep(Arc::new([leader]), wakes) { Ok(()) } else { Err("the replica was woken") }
    }

    /// Returns the remainder of the lease that was granted before the sleep.
    pub(crate) fn lease_left(&self, lease: Duration) -> Duration {
        self.asleep_since
            .lock()
            .map_or(Duration::ZERO, |asleep_since| lease.saturating_sub(asleep_since.elapsed()))
    }

    /// Puts this replica to sleep, unless it was woken since the number of `wakes` was read.
    fn fall_asleep(&self, peers: Arc<[NodeId]>, wakes: u64) -> bool {
        *self.asleep_since.lock() = Some(Instant::now());
        let mut state = self.state.lock();
        if self.wakes() != wakes {
            return false;
        }
        *state = State::Asleep { peers };
        self.is_awake.store(false, Ordering::Release);
        // Done under the lock, because it could otherwise undo a concurrent wake.
        self.timers.set_running(false);
        true
    }

    /// Returns true if the group may try to sleep: it was unused for [`IDLE_CHECKS`] checks, and has no new entry since the
    /// last check.
    pub(crate) fn is_idle(&self) -> bool {
        let was_used = self.used.swap(false, Ordering::AcqRel);
        let last_index = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.last_log_index
        };
        match &mut *self.state.lock() {
            State::Awake { checks_left, last } => {
                let has_entry = *last != last_index;
                *last = last_index;
                *checks_left = match (was_used, has_entry) {
                    (true, _) => IDLE_CHECKS,
                    (false, true) => (*checks_left).max(1),
                    (false, false) => checks_left.saturating_sub(1),
                };
                *checks_left == 0
            }
            State::Starting | State::Dozing { .. } | State::Asleep { .. } => false,
        }
    }

    fn begin(&self) -> Option<u64> {
        let attempt = self.attempts.fetch_add(1, Ordering::Relaxed);
        let mut state = self.state.lock();
        if !matches!(*state, State::Awake { .. }) {
            return None;
        }
        *state = State::Dozing { attempt };
        self.is_awake.store(false, Ordering::Release);
        Some(attempt)
    }

    /// Completes the attempt; returns false if there was a request meanwhile.
    fn finish(&self, attempt: u64, peers: Arc<[NodeId]>) -> bool {
        let mut state = self.state.lock();
        let goes_on = matches!(*state, State::Dozing { attempt: now } if now == attempt);
        if !goes_on || self.used.load(Ordering::Acquire) {
            return false;
        }
        *state = State::Asleep { peers };
        self.timers.set_running(false);
        true
    }
}

impl Group {
    /// Returns true if this replica is asleep: the group was idle, and the link to the leader replaces the heartbeats.
    pub fn is_asleep(&self) -> bool {
        self.inner.hibernation.is_asleep()
    }

    /// Wakes the group if it is asleep, and waits until this leader may serve, but no longer than the other voters
    /// would take to elect a new leader. Returns immediately if the replica is awake or is not the leader.
    pub async fn wake(&self) {
        let hibernation = &self.inner.hibernation;
        hibernation.used();
        // Also waits if another request has just woken the group.
        if !self.leadership().borrow().ready || self.serves_reads().is_ok() {
            return;
        }
        let mut metrics = self.inner.raft.metrics();
        let served = async {
            while self.leadership().borrow().is_me && self.serves_reads().is_err() {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        };
        // On timeout, the next call reports that this replica cannot serve.
        let _ = tokio::time::timeout(hibernation.grace, served).await;
    }

    /// Puts the group to sleep if nothing is in progress, every member has the whole log, and all members agree.
    /// Returns true if the group fell asleep.
    pub(crate) async fn doze(&self) -> bool {
        let hibernation = &self.inner.hibernation;
        let Some((sleep, peers)) = self.may_sleep() else { return false };
        let Some(attempt) = hibernation.begin() else { return false };
        let requests = peers.iter().map(|peer| async {
            let connection = hibernation.links.get(*peer)?;
            let response = connection.request(self.id(), Body::Sleep(sleep))?;
            let response =
                tokio::time::timeout(self.inner.config.election_timeout_min, response).await.ok()??;
            matches!(response, Body::Rest(rest) if rest == i32::from(v1::Rest::Sleeps)).then_some(())
        });
        let all_agree =
            futures_util::future::join_all(requests).await.into_iter().all(|response| response.is_some());
        let sleeps = all_agree && hibernation.finish(attempt, peers.into());
        if sleeps {
            tracing::debug!(group = self.id().0, "group fell asleep");
        } else {
            hibernation.wake(WakeReason::Used);
        }
        sleeps
    }

    pub(crate) fn may_sleep(&self) -> Option<(v1::Sleep, Vec<NodeId>)> {
        let shared = &self.inner.shared;
        let status = self.status();
        let last = status.last_index?;
        let ready = self.leadership().borrow().ready && !shared.leaving.load(Ordering::Acquire);
        let whole = status.settled
            && status.proposals_in_flight == 0
            && status.stopped.is_none()
            && status.committed_index == Some(last)
            && status.applied_index == Some(last);
        let peers = status.voters.iter().chain(&status.learners).copied().filter(|peer| *peer != shared.node);
        let peers: Vec<NodeId> = peers.collect();
        // Every peer has to agree to sleep, so each must be connected and have the whole log.
        let level = |peer: &NodeId| {
            status.matched.get(peer) == Some(&last) && self.inner.hibernation.links.is_up(*peer)
        };
        let may = shared.may_sleep && ready && whole && !shared.has_just_started() && peers.iter().all(level);
        may.then_some((v1::Sleep { term: status.term, last }, peers))
    }
}
