//! Decides when a leader's state may be read: based on its lease, on a round of heartbeats, or on a query whether its
//! group is still asleep.
//!
//! A follower wakes before it votes, campaigns or accepts an entry. So if a quorum is still asleep under this leader
//! and in its term, no other leader has committed anything. One message to each peer checks this for any number of
//! groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use banyan_model::placement::NodeId;
use banyan_proto::v1::raft_message::Body;
use banyan_proto::{release::Feature, v1};
use banyan_storage::GroupId;
use banyan_storage::planted::{self, Bug};
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use openraft::{Instant, ReadPolicy};

use crate::group::Inner;
use crate::{Group, Groups, NotLeader};

/// The proof of leadership that a leader needs for a read while it is awake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadProof {
    /// A valid lease.
    Lease,
    /// Responses from a quorum.
    Majority,
}

impl Groups {
    /// Confirms for each group that this node is the leader, so that its state includes everything acknowledged before
    /// the call. Sleeping groups stay asleep, unless their members do not respond.
    pub async fn confirm_reads(&self, groups: &[Group], proof: ReadProof) -> Vec<Result<(), NotLeader>> {
        let sleeping = &self.still_sleeping(groups).await;
        let confirmations = groups.iter().map(|group| async move {
            if sleeping.contains(&group.id()) { Ok(()) } else { group.confirm_awake(proof).await }
        });
        join_all(confirmations).await
    }

    /// Returns the groups in which a quorum is asleep with this node as leader.
    async fn still_sleeping(&self, groups: &[Group]) -> BTreeSet<GroupId> {
        let mut questions = BTreeMap::<NodeId, v1::SleepingGroups>::new();
        let mut answers_missing = BTreeMap::<GroupId, usize>::new();
        for group in groups {
            let Some((term, followers)) = group.sleeping_followers() else { continue };
            // The leader counts toward the quorum.
            answers_missing.insert(group.id(), followers.len().div_ceil(2));
            for follower in followers {
                let entry = v1::SleepingGroup { group: group.id().0, term };
                questions.entry(follower).or_default().groups.push(entry);
            }
        }
        let requests = questions.into_iter().filter_map(|(peer, question)| {
            self.links.get(peer)?.request(GroupId(0), Body::Sleeping(question))
        });
        let mut responses: FuturesUnordered<_> = requests.collect();
        let deadline = tokio::time::Instant::now() + self.config.election_timeout_min;
        while answers_missing.values().any(|count| *count > 0)
            && let Ok(Some(response)) = tokio::time::timeout_at(deadline, responses.next()).await
        {
            let Some(Body::Sleeping(response)) = response else { continue };
            for entry in response.groups {
                answers_missing
                    .entry(GroupId(entry.group))
                    .and_modify(|count| *count = count.saturating_sub(1));
            }
        }
        answers_missing.into_iter().filter(|(_, count)| *count == 0).map(|(group, _)| group).collect()
    }

    /// Filters the query down to the groups whose local replicas are asleep under `leader`, in the specified term.
    pub(crate) fn sleeping_under(
        &self,
        leader: NodeId,
        mut question: v1::SleepingGroups,
    ) -> v1::SleepingGroups {
        question.groups.retain(|entry| {
            self.get(GroupId(entry.group)).is_some_and(|group| group.sleeps_under(leader, entry.term))
        });
        question
    }
}

impl Group {
    /// Returns Ok while local reads are linearizable: this replica is leader, its lease is valid, and the first entry
    /// of its term is applied.
    ///
    /// This assumes that the clocks of two nodes advance at rates that differ by less than a tenth. A sleeping leader
    /// cannot serve reads; this call wakes it, and [`Group::wake`] waits until it can.
    ///
    /// # Errors
    /// [`NotLeader`] with the leader, if it is known.
    pub fn serves_reads(&self) -> Result<(), NotLeader> {
        let lease = self.check_lease();
        if lease.is_ok() || self.inner.raft.as_leader().is_ok() {
            self.inner.hibernation.used();
        }
        lease
    }

    /// Like [`Group::serves_reads`], but does not count as a use of the group.
    ///
    /// # Errors
    /// [`NotLeader`] with the leader, if it is known.
    pub fn check_lease(&self) -> Result<(), NotLeader> {
        let Inner { raft, shared, config, .. } = &*self.inner;
        let leader = raft.as_leader().map_err(|forward| NotLeader { leader: forward.leader_id })?;
        // A follower measures the lease from when it received the leader's message, and the leader from when it sent
        // the message. The leader's lease therefore expires first. It is shortened by a tenth to allow for clock drift.
        let lease = config.election_timeout_max * 9 / 10;
        let acked = || {
            planted::has(Bug::SkipsLeaseCheck)
                || leader.last_quorum_acked().is_some_and(|acked| acked.elapsed() < lease)
        };
        let holds = (shared.alone.load(Ordering::Acquire) || acked())
            && shared.applied_term() == leader.term()
            // The next leader is elected with this leader's consent, regardless of the lease.
            && !shared.leaving.load(Ordering::Acquire)
            // A leader that is no longer a member also transfers leadership, by itself.
            && shared.voter.load(Ordering::Acquire)
            && shared.stopped().is_none();
        if holds { Ok(()) } else { Err(NotLeader { leader: Some(shared.node) }) }
    }

    /// Confirms with a quorum that this node is still the leader. The confirmation is obtained after the call, so a
    /// subsequent read is linearizable regardless of the clocks, even on a machine that was frozen meanwhile.
    ///
    /// # Errors
    /// [`NotLeader`], also if no quorum responds within the lease.
    pub async fn confirm_leadership(&self) -> Result<(), NotLeader> {
        let Inner { raft, shared, .. } = &*self.inner;
        self.wake().await;
        match raft.ensure_linearizable(ReadPolicy::ReadIndex).await {
            Ok(_) => self.serves_reads(),
            Err(error) => {
                tracing::debug!(group = shared.group.0, %error, "leadership not confirmed");
                Err(NotLeader { leader: self.leader().filter(|leader| *leader != shared.node) })
            }
        }
    }

    /// Confirms a read without keeping the group awake, if its lease is enough.
    async fn confirm_awake(&self, proof: ReadProof) -> Result<(), NotLeader> {
        let leadership = *self.leadership().borrow();
        if !leadership.is_me {
            return Err(NotLeader { leader: leadership.leader });
        }
        if proof == ReadProof::Majority {
            return self.confirm_leadership().await;
        }
        if self.check_lease().is_ok() {
            return Ok(());
        }
        self.wake().await;
        self.serves_reads()
    }

    /// Returns the term and the other voters if this replica is a sleeping leader and the voters support the sleep
    /// query.
    fn sleeping_followers(&self) -> Option<(u64, Vec<NodeId>)> {
        let me = self.inner.shared.node;
        let (term, voters) = {
            let metrics = self.inner.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.current_term, metrics.membership_config.voter_ids().collect::<Vec<_>>())
        };
        let followers = voters.iter().copied().filter(|voter| *voter != me).collect();
        let may_ask = voters.contains(&me) && self.uses(Feature::NodeQuestions);
        (may_ask && self.sleeps_under(me, term)).then_some((term, followers))
    }

    fn sleeps_under(&self, leader: NodeId, term: u64) -> bool {
        if !self.is_asleep() || self.inner.shared.stopped().is_some() {
            return false;
        }
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.current_leader == Some(leader) && metrics.current_term == term
    }
}
