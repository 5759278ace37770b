//! One group's replica on this node, as the rest of the node uses it.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use banyan_model::placement::NodeId;
use banyan_proto::{release::Feature, v1};
use banyan_storage::GroupId;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, Fatal, InitializeError, RaftError};
use openraft::{ChangeMembers, Instant};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::AbortHandle;

use crate::hibernation::{Hibernation, WakeReason};
use crate::machine::{Snapshot, StateMachine};
use crate::proposal::{ProposalResponder, outcome};
use crate::renamed::node_ids;
use crate::serve::Server;
use crate::shared::ReplicaContext;
use crate::snapshot::{Content, Copy};
use crate::types::{Command, LogId, Types};
use crate::{ChangeError, Config, CopyError, Links, ProposeError, task};

pub(crate) type Raft = openraft::Raft<Types, StateMachine>;

/// Timeout for tasks to release the store; long enough to apply a batch or process the next snapshot chunk.
const STORE_RELEASE_MAX: Duration = Duration::from_secs(5);
/// Number of entries that a responsive voter can catch up on almost immediately.
const SUCCESSOR_LAG_MAX: u64 = 1_000;

/// A handle to one group's replica; cheap to clone.
#[derive(Clone)]
pub struct Group {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) raft: Raft,
    pub(crate) shared: Arc<ReplicaContext>,
    pub(crate) server: Server,
    pub(crate) hibernation: Arc<Hibernation>,
    pub(crate) config: Arc<Config>,
    leadership: watch::Sender<Leadership>,
    /// The task that runs the first election; aborted when the replica stops.
    pub(crate) beginning: OnceLock<AbortHandle>,
    /// Closes when no task of this group holds the store any more.
    handles: tokio::sync::Mutex<mpsc::Receiver<Infallible>>,
}

impl Group {
    pub(crate) fn new(
        raft: Raft,
        shared: Arc<ReplicaContext>,
        links: Arc<Links>,
        config: Arc<Config>,
        handles: mpsc::Receiver<Infallible>,
    ) -> Group {
        let hibernation = Hibernation::new(raft.clone(), shared.clone(), links, &config);
        let hibernation = Arc::new(hibernation);
        let server = Server::new(raft.clone(), shared.clone(), hibernation.clone());
        let (leadership, _) = watch::channel(Leadership::default());
        let handles = tokio::sync::Mutex::new(handles);
        let beginning = OnceLock::new();
        let group = Group {
            inner: Arc::new(Inner {
                raft,
                shared,
                server,
                hibernation,
                config,
                leadership,
                beginning,
                handles,
            }),
        };
        task::spawn(group.clone().follow());
        group
    }

    /// Returns the group id.
    pub fn id(&self) -> GroupId {
        self.inner.shared.group
    }

    /// Initializes an empty replica with `voters` as the initial members. Idempotent: every initial member may call it,
    /// repeatedly, with the same set.
    ///
    /// # Errors
    /// [`ChangeError::Refused`] if this node is not among them, [`ChangeError::Stopped`].
    pub fn found(&self, voters: BTreeSet<impl Into<NodeId>>) -> BoxFuture<'_, Result<(), ChangeError>> {
        self.initialize(node_ids(voters))
    }

    fn initialize(&self, voters: BTreeSet<NodeId>) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            match self.inner.raft.initialize(voters).await {
                // The replica has its members, or has voted for an initialized replica and gets them from the leader.
                Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
                Err(RaftError::APIError(error)) => Err(ChangeError::Refused(error.to_string())),
                Err(RaftError::Fatal(_)) => Err(ChangeError::Stopped),
            }
        })
    }

    /// Starts an election immediately instead of after a timeout. Only for a newly initialized group, in which no
    /// replica can have granted a lease.
    pub fn campaign(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.inner.hibernation.start();
            // Fails only if the replica has stopped, and then no election is needed.
            let _ = self.inner.raft.trigger().elect(true).await;
        })
    }

    /// Adds `node` as a learner. Returns when the change is committed; the learner may still have to catch up.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub fn add_learner(&self, node: impl Into<NodeId>) -> BoxFuture<'_, Result<(), ChangeError>> {
        self.add_one_learner(node.into())
    }

    fn add_one_learner(&self, node: NodeId) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            self.wake().await;
            self.check_membership()?;
            change(self.inner.raft.add_learner(node, (), false).await.map(|_| ()))
        })
    }

    /// Adds these nodes as learners in a single log entry. Returns when the entry is committed.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub fn add_learners(&self, nodes: BTreeSet<NodeId>) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            self.wake().await;
            self.check_membership()?;
            let members = ChangeMembers::AddNodes(nodes.into_iter().map(|node| (node, ())).collect());
            change(self.inner.raft.change_membership(members, true).await.map(|_| ()))
        })
    }

    /// Sets the voters. Each must already be a learner or a voter; a voter that is not in the set is removed.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub fn change_voters(
        &self,
        voters: BTreeSet<impl Into<NodeId>>,
    ) -> BoxFuture<'_, Result<(), ChangeError>> {
        self.replace_voters(node_ids(voters))
    }

    fn replace_voters(&self, voters: BTreeSet<NodeId>) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            self.wake().await;
            self.check_membership()?;
            let members = ChangeMembers::ReplaceAllVoters(voters);
            change(self.inner.raft.change_membership(members, false).await.map(|_| ()))
        })
    }

    /// Removes learners. Nodes that are not learners are ignored.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub fn remove_learners(
        &self,
        learners: BTreeSet<impl Into<NodeId>>,
    ) -> BoxFuture<'_, Result<(), ChangeError>> {
        self.remove_from_learners(node_ids(learners))
    }

    fn remove_from_learners(&self, learners: BTreeSet<NodeId>) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            self.wake().await;
            self.check_membership()?;
            let members = ChangeMembers::RemoveNodes(learners);
            change(self.inner.raft.change_membership(members, true).await.map(|_| ()))
        })
    }

    /// Rejects membership changes on a leader that was removed from the group. Such a leader keeps running briefly so
    /// that the other members learn of its removal, but openraft no longer treats it as the leader, and a failed
    /// assertion would stop the replica.
    fn check_membership(&self) -> Result<(), ChangeError> {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let me = self.inner.shared.node;
        match metrics.membership_config.membership().get_node(&me) {
            None if metrics.current_leader == Some(me) => Err(ChangeError::NotLeader { leader: None }),
            _ => Ok(()),
        }
    }

    /// Proposes a command without waiting. The callback is called exactly once, from any thread and possibly before
    /// this returns, and must not block.
    pub fn propose(
        &self,
        command: Bytes,
        response: impl FnOnce(Result<Bytes, ProposeError>) + Send + 'static,
    ) {
        self.inner.shared.has_commands.store(true, Ordering::Relaxed);
        self.inner.hibernation.used();
        #[cfg(debug_assertions)]
        let command =
            banyan_proto::release::next::written(self.id().0, command, &self.inner.shared.features.lock());
        self.submit(command.len(), Command::Given(command), response);
    }

    /// Returns the features that entries and records of this group may use, as far as this replica has applied its log.
    pub fn features(&self) -> Vec<v1::Feature> {
        self.inner.shared.features.lock().clone()
    }

    /// Returns true if entries and records of this group may use a feature; check before proposing such an entry. If
    /// the result is true on a ready leader, every entry that the leader proposes follows the entry that enabled the
    /// feature.
    pub fn uses(&self, feature: Feature) -> bool {
        feature.is_in(&self.inner.shared.features.lock())
    }

    /// Like [`Group::uses`], for a feature of release 0.4.0 or later.
    pub fn uses_later(&self, feature: banyan_proto::release::LaterFeature) -> bool {
        feature.is_in(&self.inner.shared.features.lock())
    }

    /// Enables features permanently, through an entry in the group's log. Only for features that every member supports:
    /// a replica stops at an entry that enables an unknown feature.
    ///
    /// # Errors
    /// [`ProposeError`]; the call may safely be repeated.
    pub fn enable(&self, features: Vec<v1::Feature>) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(async move {
            let (sender, receiver) = oneshot::channel();
            self.inner.hibernation.wake(WakeReason::Used);
            self.submit(0, Command::Features(v1::Features { features }), move |result| {
                // The caller may be gone when the node is shutting down.
                let _ = sender.send(result);
            });
            receiver.await.unwrap_or(Err(ProposeError::Unknown))?;
            if self.inner.shared.may_sleep {
                let group = self.clone();
                task::spawn(async move { group.rest().await });
            }
            Ok(())
        })
    }

    fn submit(
        &self,
        bytes: usize,
        command: Command,
        answer: impl FnOnce(Result<Bytes, ProposeError>) + Send + 'static,
    ) {
        let Inner { raft, shared, config, .. } = &*self.inner;
        if shared.stopped().is_some() {
            return answer(Err(ProposeError::Stopped));
        }
        if shared.leaving.load(Ordering::Acquire) {
            return answer(Err(ProposeError::NotLeader { leader: None }));
        }
        let count_max = config.proposals_in_flight_max;
        let bytes_max = config.proposal_bytes_in_flight_max;
        let Some(share) = shared.in_flight.take(bytes, count_max, bytes_max) else {
            return answer(Err(ProposeError::Busy));
        };
        let answer = ProposalResponder::new(move |result| {
            drop(share);
            answer(outcome(result));
        });
        // openraft's queue is larger than the number of proposals in flight, so the first poll completes the call. The
        // call must be exempt from tokio's cooperative budget, or a busy task would get `Pending`. If the core has
        // exited, the responder is dropped with the message, which completes the proposal.
        let enqueue = tokio::task::unconstrained(raft.client_write_ff(command, Some(answer)));
        let _ = enqueue.now_or_never();
    }

    /// Returns a snapshot of the state that contains everything acknowledged before the call. Like a snapshot for a
    /// follower, it is written to a file in the node's data directory, at a limited rate, while writes continue.
    ///
    /// # Errors
    /// [`CopyError`].
    pub fn copy(&self) -> BoxFuture<'_, Result<Arc<Copy>, CopyError>> {
        Box::pin(async move {
            self.wake().await;
            // The state that this leader has applied includes everything acknowledged before, and the copy contains at
            // least that.
            self.serves_reads()?;
            self.copy_own().await
        })
    }

    /// Returns a snapshot of this replica's local state, whether or not it is the leader; acknowledged entries may be
    /// missing. Used to compare replicas.
    ///
    /// # Errors
    /// [`CopyError::Failed`].
    pub fn copy_own(&self) -> BoxFuture<'_, Result<Arc<Copy>, CopyError>> {
        Box::pin(async move {
            let Inner { raft, shared, .. } = &*self.inner;
            let snapshot = raft.get_snapshot().await.map_err(CopyError::failed)?;
            let Some(Snapshot { snapshot: Content::Live(source), .. }) = snapshot else {
                return Err(CopyError::Failed("no log entry has been applied yet".to_owned()));
            };
            let permit = shared.snapshot_permits.acquire().await.map_err(CopyError::failed)?;
            let dir = shared.snapshot_dir.clone();
            let copied = task::blocking(move || source.copy(&dir)).await;
            drop(permit);
            Ok(Arc::new(copied.map_err(CopyError::failed)?.map_err(CopyError::failed)?))
        })
    }

    /// Subscribes to leadership changes. A stopped replica is not a leader. The channel closes when the last handle to
    /// the replica is dropped.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.subscribe()
    }

    /// Returns the status of this replica for operators.
    pub fn status(&self) -> GroupStatus {
        let Inner { raft, shared, hibernation, .. } = &*self.inner;
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership();
        let index = |id: &Option<LogId>| id.map(|id| id.index);
        let matched = metrics.replication.iter().flatten();
        GroupStatus {
            group: shared.group,
            term: metrics.current_term,
            leader: self.serving_leader(&metrics),
            leaderless: !self.has_leader_contact(&metrics),
            leads: metrics.current_leader == Some(shared.node) && metrics.replication.is_some(),
            voters: members.voter_ids().collect(),
            learners: members.non_write_voter_ids().collect(),
            settled: members.get_joint_config().len() == 1
                && index(metrics.membership_config.log_id()) <= index(&metrics.local_committed),
            members_at: index(metrics.membership_config.log_id()).unwrap_or_default(),
            matched: matched.filter_map(|(node, id)| Some((*node, index(id)?))).collect(),
            answering: match hibernation.monitored_peers() {
                Some(peers) => peers.iter().copied().collect(),
                None => self.answering(&metrics),
            },
            asleep: hibernation.is_asleep(),
            last_index: metrics.last_log_index,
            // Entries that the leader reports as committed may not have arrived here yet.
            committed_index: index(&metrics.local_committed).max(index(&metrics.cluster_committed)),
            applied_index: metrics.last_applied.map(|id| id.index),
            purged_index: metrics.purged.map(|id| id.index),
            proposals_in_flight: shared.in_flight.count(),
            snapshots_installed: shared.snapshots_installed.load(Ordering::Relaxed),
            copying: shared.sent.progress(),
            stopped: shared.stopped().map(str::to_owned),
        }
    }

    /// Returns the members that have responded to this leader within the minimum election timeout. The link status is
    /// not enough, because a link can be up while the peer hangs.
    pub(crate) fn answering(&self, metrics: &openraft::RaftMetrics<Types>) -> BTreeSet<NodeId> {
        let within = self.inner.config.election_timeout_min;
        let answered = metrics.heartbeat.iter().flatten();
        answered
            .filter(|(_, at)| at.as_ref().is_some_and(|at| at.elapsed() < within))
            .map(|(node, _)| *node)
            .collect()
    }

    /// Updates [`Leadership`] until the replica stops.
    async fn follow(self) {
        let Inner { raft, shared, leadership, config, .. } = &*self.inner;
        let mut metrics = raft.metrics();
        let mut roles = raft.server_metrics();
        let mut members = None;
        let mut acked = metrics.borrow_watched().last_quorum_acked;
        loop {
            let role = roles.borrow_and_update().clone();
            let (now, is_current, stopped) = {
                let metrics = metrics.borrow_watched();
                // openraft publishes a new role shortly before the metrics that include it.
                let is_current = role.vote == metrics.vote
                    && role.current_leader == metrics.current_leader
                    && Arc::ptr_eq(&role.membership_config, &metrics.membership_config);
                let term = metrics.current_term;
                let is_me = metrics.current_leader == Some(shared.node);
                let ready = is_me && shared.applied_term() == term;
                let leader = metrics.current_leader;
                match metrics.last_quorum_acked.filter(|_| is_me) {
                    // After stepping down, the last quorum acknowledgment counts as the last leader contact.
                    None => {
                        acked.take().into_iter().for_each(|at| shared.record_leader_contact(at.elapsed()))
                    }
                    last => acked = last,
                }
                // The metrics change with every entry, but the membership rarely does.
                if !members.as_ref().is_some_and(|known| Arc::ptr_eq(known, &metrics.membership_config)) {
                    let voter = metrics.membership_config.voter_ids().any(|voter| voter == shared.node);
                    shared.voter.store(voter, Ordering::Release);
                    let alone = voter && metrics.membership_config.voter_ids().count() == 1;
                    shared.alone.store(alone, Ordering::Release);
                    shared.followers.set_members(shared.node, metrics.membership_config.membership());
                    members = Some(metrics.membership_config.clone());
                }
                (Leadership { term, leader, is_me, ready }, is_current, metrics.running_state.clone().err())
            };
            let now =
                if stopped.is_some() { Leadership { term: now.term, ..Leadership::default() } } else { now };
            leadership.send_if_modified(|last| std::mem::replace(last, now) != now);
            match stopped {
                None => {}
                Some(Fatal::Stopped) => return shared.shut_down(),
                Some(fatal) => return shared.stop(fatal.to_string()),
            }
            if !now.is_me {
                shared.leaving.store(false, Ordering::Release);
            }
            // The metrics change several times for each entry. Until the role changes, only `acked` needs them.
            if is_current && now.ready == now.is_me {
                // The role's metrics also have the time of the last append, which does not count as a change.
                let change = async {
                    while roles.changed().await.is_ok() {
                        let new = roles.borrow_watched();
                        if (new.vote, new.state, new.current_leader)
                            != (role.vote, role.state, role.current_leader)
                            || !Arc::ptr_eq(&new.membership_config, &role.membership_config)
                        {
                            break;
                        }
                    }
                };
                let _ = tokio::time::timeout(config.heartbeat, change).await;
            }
            // The core reports why it exited, unless it panicked.
            if metrics.changed().await.is_err() && metrics.borrow_watched().running_state.is_ok() {
                leadership.send_replace(Leadership { term: now.term, ..Leadership::default() });
                return shared.stop("openraft's core panicked".to_owned());
            }
        }
    }

    /// Stops the replica and waits until it has released the store.
    pub(crate) async fn shut_down(&self) {
        let Inner { raft, shared, beginning, handles, .. } = &*self.inner;
        beginning.get().into_iter().for_each(AbortHandle::abort);
        if let Err(error) = raft.shutdown().await {
            tracing::warn!(group = shared.group.0, %error, "raft core failed to shut down cleanly");
        }
        let mut handles = handles.lock().await;
        if tokio::time::timeout(STORE_RELEASE_MAX, handles.recv()).await.is_err() {
            tracing::warn!(group = shared.group.0, "a task of a raft group still holds the store");
        }
    }

    /// Transfers leadership to a voter for which `may_lead` returns true, and waits until this replica is no longer the
    /// leader. Returns false at the deadline.
    ///
    /// After a transfer request, this leader sends no more heartbeats, so that the other voters elect a leader if the
    /// target does not take over. Every further request would delay that election. Each voter is therefore tried only
    /// once, and only if it was responsive before the first request.
    pub(crate) async fn step_down(
        &self,
        may_lead: impl Fn(NodeId) -> bool,
        deadline: tokio::time::Instant,
    ) -> bool {
        let Inner { raft, shared, .. } = &*self.inner;
        let mut leadership = self.leadership();
        if !leadership.borrow_and_update().is_me {
            return true;
        }
        self.wake().await;
        // Reject new proposals so that the followers can catch up completely.
        shared.leaving.store(true, Ordering::Release);
        let mut last_request = None;
        let mut answering = BTreeSet::new();
        let is_transferred = loop {
            if !leadership.borrow_and_update().is_me {
                break true;
            }
            // openraft gives up its lease before it knows whether the target is alive. So only responsive voters are
            // tried, with a delay between attempts.
            let may_request =
                last_request.is_none_or(|at: tokio::time::Instant| at.elapsed() > Duration::from_millis(300));
            if last_request.is_none() {
                answering = self.answering(&raft.metrics().borrow_watched());
            }
            if may_request
                && let Some(to) = self.successor(&|voter| answering.contains(&voter) && may_lead(voter))
            {
                last_request = Some(tokio::time::Instant::now());
                answering.remove(&to);
                if raft.trigger().transfer_leader(to).await.is_err() {
                    break true;
                }
            }
            let pause = (tokio::time::Instant::now() + Duration::from_millis(5)).min(deadline);
            tokio::select! {
                biased;
                _ = leadership.changed() => {}
                () = tokio::time::sleep_until(pause) => {}
            }
            if tokio::time::Instant::now() >= deadline {
                break !leadership.borrow().is_me;
            }
        };
        // After a transfer request, openraft has given up its lease and accepts no proposals in this term. The flag
        // then stays set until this replica is no longer the leader.
        if last_request.is_none() {
            shared.leaving.store(false, Ordering::Release);
        }
        is_transferred
    }

    /// Returns true if a responsive voter for which `may_lead` is true has nearly caught up, so that a transfer would
    /// be quick.
    pub(crate) fn has_successor(&self, may_lead: impl Fn(NodeId) -> bool) -> bool {
        let answering = self.answering(&self.inner.raft.metrics().borrow_watched());
        self.successor_within(&|voter| answering.contains(&voter) && may_lead(voter), SUCCESSOR_LAG_MAX)
            .is_some()
    }

    /// Returns a voter whose log matches this replica's log.
    fn successor(&self, may_lead: &impl Fn(NodeId) -> bool) -> Option<NodeId> {
        self.successor_within(may_lead, 0)
    }

    /// Returns a voter that is at most `lacks_max` entries behind.
    fn successor_within(&self, may_lead: &impl Fn(NodeId) -> bool, lacks_max: u64) -> Option<NodeId> {
        let Inner { raft, shared, .. } = &*self.inner;
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        let replication = metrics.replication.as_ref()?;
        metrics.membership_config.membership().voter_ids().find(|voter| {
            let matched = replication.get(voter).and_then(|matched| matched.as_ref()).map(|id| id.index);
            let entries = |last: Option<u64>| last.map_or(0, |last| last + 1);
            let lacks = entries(metrics.last_log_index).saturating_sub(entries(matched));
            *voter != shared.node && may_lead(*voter) && lacks <= lacks_max
        })
    }
}

fn change(result: Result<(), RaftError<Types, ClientWriteError<Types>>>) -> Result<(), ChangeError> {
    match result {
        Ok(()) => Ok(()),
        Err(RaftError::Fatal(_)) => Err(ChangeError::Stopped),
        Err(RaftError::APIError(
            ClientWriteError::ForwardToLeader(forward) | ClientWriteError::LogEntryDiscarded(forward),
        )) => Err(ChangeError::NotLeader { leader: forward.leader_id }),
        Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_),
        ))) => Err(ChangeError::InProgress),
        Err(RaftError::APIError(error)) => Err(ChangeError::Refused(error.to_string())),
    }
}

/// The leadership of a group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The term of the vote.
    pub term: u64,
    /// The last elected leader known to this replica, even if that leader has failed; see [`Group::leader`].
    pub leader: Option<NodeId>,
    /// True if this replica is the leader.
    pub is_me: bool,
    /// True if this replica is the leader and has applied the first entry of its term, so that its state includes
    /// everything acknowledged so far.
    pub ready: bool,
}

/// The status of a replica.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupStatus {
    /// The group.
    pub group: GroupId,
    /// Current term.
    pub term: u64,
    /// The leader, if it can serve: see [`Group::leader`].
    pub leader: Option<NodeId>,
    /// True if there has been no such leader for longer than an election takes.
    pub leaderless: bool,
    /// True if this replica is the leader, even if no quorum responds.
    pub leads: bool,
    /// The voters; during joint consensus, the voters of both configurations.
    pub voters: BTreeSet<NodeId>,
    /// The learners.
    pub learners: BTreeSet<NodeId>,
    /// True if the last membership change is committed and complete.
    pub settled: bool,
    /// Log index of the last membership change.
    pub members_at: u64,
    /// Index of the last entry that each member is known to have; empty unless this replica is the leader.
    pub matched: BTreeMap<NodeId, u64>,
    /// Index of the last entry in the log.
    pub last_index: Option<u64>,
    /// Index of the last entry known to be committed; this replica may not have it yet.
    pub committed_index: Option<u64>,
    /// Index of the last applied entry.
    pub applied_index: Option<u64>,
    /// Index up to which the log was purged.
    pub purged_index: Option<u64>,
    /// Proposals that are waiting for their outcome.
    pub proposals_in_flight: usize,
    /// Snapshots installed since the replica started.
    pub snapshots_installed: u64,
    /// Progress of the snapshot being sent to a member: bytes received and total bytes.
    pub copying: Option<(u64, u64)>,
    /// Members that responded recently or, while the group sleeps, whose links are alive; empty unless this replica is
    /// the leader.
    pub answering: BTreeSet<NodeId>,
    /// True if the group is idle and this replica sleeps.
    pub asleep: bool,
    /// If this replica has stopped: the reason, and the entry at which it stopped.
    pub stopped: Option<String>,
}
