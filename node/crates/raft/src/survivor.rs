//! Recovery of a group that has permanently lost its quorum: the group continues with one replica.
//!
//! Raft alone cannot do this, because elections and membership changes need a quorum. One rule is therefore replaced
//! once, and all others stay: a leader is elected by **all surviving replicas** instead of by a quorum. This leader is
//! not a real node. It sends a single entry, which makes the survivor with the newest log the only member; the survivor
//! appends the entry after its whole log. The survivor is then its own quorum and elects itself.
//!
//! At most one of two concurrent recovery elections can succeed. Each needs the vote of every survivor, a vote is
//! persisted before it is granted, and a replica never votes for a log that is shorter than its own. When a survivor
//! gets the second request, either it has already voted in a later term, and the entry of the first election is
//! rejected; or it has that entry, and the second election is rejected.
//!
//! Invariants: nothing in the survivor's log is lost; the term of the entry is higher than any term known to a
//! survivor. This module cannot check that the lost members have really stopped, so the caller must fence them off.

use std::collections::BTreeSet;
use std::time::Duration;

use banyan_model::placement::NodeId;
use banyan_proto::v1::raft_message::Body;
use futures_util::future::{BoxFuture, join_all};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};
use openraft::vote::RaftLeaderId;
use tokio::time::timeout;

use crate::Group;
use crate::renamed::node_ids;
use crate::types::{Entry, LeaderId, LogId, Membership, Payload, Types, Vote};
use crate::wire;

/// Timeout for the vote of one survivor, which includes a write to its disk.
const VOTE_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of a replica, for deciding about the recovery of its group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SurvivorState {
    /// Term and index of the last entry in the replica's log. The replica with the highest value has the newest log.
    pub last: (u64, u64),
    /// The last committed entry that this replica has.
    pub committed_index: u64,
    /// The last committed entry reported by the leader; higher than `committed_index` if the replica was behind.
    pub told_committed_index: u64,
    /// True if the replica was re-created and does not have the whole state yet.
    pub is_partial: bool,
    /// The voters as this replica knows them: two sets during a membership change, each of which needs a quorum.
    pub voters: Vec<BTreeSet<NodeId>>,
}

/// The reason why this replica cannot become the only member of its group. Nothing has changed.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
pub enum SurvivorError {
    /// The group still has a quorum.
    #[error("a quorum of voters remains: start them, and the group will elect a leader")]
    HasMajority,
    /// This replica has no state, or not all of it yet.
    #[error("this replica has incomplete state: it was still catching up when the others were lost")]
    Partial,
    /// Another survivor has a newer log, has heard from a leader, or has voted for another node.
    #[error("node {node} does not agree: {why}")]
    Refused {
        /// The node that rejected the request.
        node: NodeId,
        /// The reason.
        why: String,
    },
    /// The replica has stopped.
    #[error("replica stopped")]
    Stopped,
}

impl From<Fatal<Types>> for SurvivorError {
    fn from(_: Fatal<Types>) -> SurvivorError {
        SurvivorError::Stopped
    }
}

impl SurvivorState {
    /// Returns true if enough voters remain without `gone` to elect a leader.
    pub fn has_majority_without(&self, gone: &BTreeSet<impl Copy + Into<NodeId>>) -> bool {
        let gone = node_ids(gone.iter().copied());
        self.voters.iter().all(|voters| voters.difference(&gone).count() * 2 > voters.len())
    }
}

impl Group {
    /// Returns the state of this replica.
    ///
    /// # Errors
    /// [`SurvivorError::Stopped`].
    pub fn standing(&self) -> BoxFuture<'_, Result<SurvivorState, SurvivorError>> {
        Box::pin(async move {
            let last = self.last().await?;
            let metrics = self.inner.raft.metrics();
            let metrics = metrics.borrow_watched();
            let index = |id: &Option<LogId>| id.map_or(0, |id| id.index);
            Ok(SurvivorState {
                last: last.map_or((0, 0), |last| (*last.leader_id, last.index)),
                committed_index: index(&metrics.local_committed),
                told_committed_index: index(&metrics.cluster_committed).max(index(&metrics.local_committed)),
                is_partial: last.is_none_or(|last| last.index < self.inner.shared.votes_from),
                voters: metrics.membership_config.membership().get_joint_config().clone(),
            })
        })
    }

    /// Makes this replica the only member of its group, keeping everything in its log. `gone` are the permanently lost
    /// nodes, which the caller must fence off; `survivors` are all other nodes with a complete replica. Returns the
    /// index of the entry that records the change; the replica becomes leader shortly afterwards.
    ///
    /// # Errors
    /// [`SurvivorError`].
    pub fn become_sole_member<'a, Id: Copy + Into<NodeId>>(
        &'a self,
        gone: &'a BTreeSet<Id>,
        survivors: &'a BTreeSet<Id>,
    ) -> BoxFuture<'a, Result<u64, SurvivorError>> {
        self.take_over(node_ids(gone.iter().copied()), node_ids(survivors.iter().copied()))
    }

    fn take_over<'a>(
        &'a self,
        gone: BTreeSet<NodeId>,
        survivors: BTreeSet<NodeId>,
    ) -> BoxFuture<'a, Result<u64, SurvivorError>> {
        Box::pin(async move {
            let (gone, survivors) = (&gone, &survivors);
            let standing = self.standing().await?;
            if standing.has_majority_without(gone) {
                return Err(SurvivorError::HasMajority);
            }
            if standing.is_partial {
                return Err(SurvivorError::Partial);
            }
            self.wake().await;
            let Some(last) = self.last().await? else { return Err(SurvivorError::Partial) };
            let leader = LeaderId::new(self.newest_term(survivors).await? + 1, self.candidate_id());
            let request = VoteRequest::new(Vote { leader_id: leader, committed: false }, Some(last));
            // This replica votes last, because its own vote determines which entries its log accepts.
            join_all(survivors.iter().map(|node| self.vote_of(*node, request.clone())))
                .await
                .into_iter()
                .collect::<Result<Vec<_>, _>>()?;
            let mine = self.inner.raft.vote(request).await.map_err(|_| SurvivorError::Stopped)?;
            check_granted(self.inner.shared.node, &mine)?;
            self.append_alone(leader, last).await
        })
    }

    /// Appends the single entry of the recovery leader.
    async fn append_alone(&self, leader: LeaderId, last: LogId) -> Result<u64, SurvivorError> {
        let me = self.inner.shared.node;
        let at = LogId::new_term_index(leader.term(), last.index + 1);
        let members = Membership::new_with_defaults(vec![BTreeSet::from([me])], []);
        let entry = Entry { log_id: at, payload: Payload::Membership(members), encoded: bytes::Bytes::new() };
        let append = AppendEntriesRequest {
            vote: Vote { leader_id: leader, committed: true },
            prev_log_id: Some(last),
            entries: vec![entry],
            leader_commit: Some(at),
        };
        let reply = self.inner.raft.append_entries(append).await.map_err(|_| SurvivorError::Stopped)?;
        match reply {
            Ok(_) => Ok(at.index),
            Err(error) => {
                Err(SurvivorError::Refused { node: me, why: format!("another election won: {error}") })
            }
        }
    }

    async fn last(&self) -> Result<Option<LogId>, SurvivorError> {
        Ok(self.inner.raft.with_raft_state(|state| state.log_ids.last().copied()).await?)
    }

    /// Returns the id of a virtual candidate, which differs for each calling node.
    fn candidate_id(&self) -> NodeId {
        NodeId(!self.inner.shared.node.0)
    }

    /// Returns the highest term that any survivor has seen.
    async fn newest_term(&self, survivors: &BTreeSet<NodeId>) -> Result<u64, SurvivorError> {
        let mine = self.inner.raft.metrics().borrow_watched().current_term;
        // A vote request for an old term changes nothing, and the rejection contains the current term.
        let request = VoteRequest::new(
            Vote { leader_id: LeaderId::new(0, self.candidate_id()), committed: false },
            None,
        );
        let responses = join_all(survivors.iter().map(|node| self.ask(*node, request.clone(), true))).await;
        let terms =
            responses.into_iter().map(|response| response.map(|response| response.vote.leader_id.term()));
        terms.collect::<Result<Vec<_>, _>>().map(|terms| terms.into_iter().fold(mine, u64::max))
    }

    async fn vote_of(&self, node: NodeId, request: VoteRequest<Types>) -> Result<(), SurvivorError> {
        check_granted(node, &self.ask(node, request, false).await?)
    }

    async fn ask(
        &self,
        node: NodeId,
        request: VoteRequest<Types>,
        pre_vote: bool,
    ) -> Result<VoteResponse<Types>, SurvivorError> {
        let refused = |why: String| SurvivorError::Refused { node, why };
        let link = self
            .inner
            .hibernation
            .links
            .get(node)
            .ok_or_else(|| refused("it is not connected".to_owned()))?;
        let body = Body::Vote(wire::vote_request_to(request, pre_vote));
        let reply = link.request(self.id(), body).ok_or_else(|| refused("its link closed".to_owned()))?;
        match timeout(VOTE_TIMEOUT, reply).await {
            Ok(Some(Body::VoteReply(reply))) => {
                wire::vote_reply_from(reply).map_err(|error| refused(error.to_string()))
            }
            Ok(Some(Body::Refused(why))) => Err(refused(why)),
            Ok(Some(_)) => Err(refused("unexpected response type".to_owned())),
            Ok(None) => Err(refused("its link closed".to_owned())),
            Err(_) => Err(refused("the vote request timed out".to_owned())),
        }
    }
}

fn check_granted(node: NodeId, reply: &VoteResponse<Types>) -> Result<(), SurvivorError> {
    if reply.vote_granted {
        return Ok(());
    }
    let last = reply.last_log_id.map_or("none".to_owned(), |last| last.to_string());
    let why = format!("its log is newer (last entry: {last}), or it has just voted or heard from a leader");
    Err(SurvivorError::Refused { node, why })
}
