//! Conversion between openraft's types and `banyan.v1`, the only form that is stored or sent.

use std::collections::{BTreeMap, BTreeSet};

use banyan_model::placement::NodeId;
use banyan_proto::v1;
use bytes::Bytes;
use openraft::EntryPayload;
use openraft::raft::{
    AppendEntriesRequest, AppendError, TransferLeaderError, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use openraft::vote::RaftLeaderId;
use prost::Message;

use crate::types::{Command, Entry, LeaderId, LogId, Membership, StoredMembership, Types, Vote};

/// Invalid bytes, which are corrupt or were written by a newer release.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
pub(crate) enum InvalidMessage {
    #[error("cannot decode the message: {0}")]
    Decode(#[from] prost::DecodeError),
    #[error("{0} is missing")]
    Missing(&'static str),
    #[error("entry {0} has an unknown payload type: it was written by a newer release")]
    UnknownPayload(u64),
    #[error("invalid membership: {0}")]
    Members(String),
}

impl From<InvalidMessage> for std::io::Error {
    fn from(malformed: InvalidMessage) -> std::io::Error {
        std::io::Error::new(std::io::ErrorKind::InvalidData, malformed)
    }
}

pub(crate) fn log_id_to(id: LogId) -> v1::LogId {
    v1::LogId { term: *id.leader_id, index: id.index }
}

pub(crate) fn log_id_from(id: v1::LogId) -> LogId {
    LogId::new_term_index(id.term, id.index)
}

pub(crate) fn vote_to(vote: &Vote) -> v1::Vote {
    v1::Vote { term: vote.leader_id.term(), node: vote.leader_id.node_id().0, committed: vote.committed }
}

pub(crate) fn vote_from(vote: Option<v1::Vote>) -> Result<Vote, InvalidMessage> {
    let vote = vote.ok_or(InvalidMessage::Missing("vote"))?;
    Ok(Vote { leader_id: LeaderId::new(vote.term, NodeId(vote.node)), committed: vote.committed })
}

pub(crate) fn membership_to(membership: &Membership) -> v1::Membership {
    v1::Membership {
        configs: membership
            .get_joint_config()
            .iter()
            .map(|voters| v1::NodeSet { nodes: voters.iter().map(|node| node.0).collect() })
            .collect(),
        nodes: membership.nodes().map(|(node, ())| node.0).collect(),
    }
}

pub(crate) fn membership_from(membership: v1::Membership) -> Result<Membership, InvalidMessage> {
    let nodes: BTreeMap<NodeId, ()> = membership.nodes.into_iter().map(|node| (NodeId(node), ())).collect();
    let configs: Vec<BTreeSet<NodeId>> =
        membership.configs.into_iter().map(|set| set.nodes.into_iter().map(NodeId).collect()).collect();
    Membership::new(configs, nodes).map_err(|error| InvalidMessage::Members(error.to_string()))
}

pub(crate) fn stored_membership_to(stored: &StoredMembership) -> v1::StoredMembership {
    v1::StoredMembership {
        id: stored.log_id().map(log_id_to),
        membership: Some(membership_to(stored.membership())),
    }
}

pub(crate) fn stored_membership_from(
    stored: v1::StoredMembership,
) -> Result<StoredMembership, InvalidMessage> {
    let membership = membership_from(stored.membership.unwrap_or_default())?;
    Ok(StoredMembership::new(stored.id.map(log_id_from), membership))
}

/// Returns the encoded entry, encoding it at most once.
pub(crate) fn entry_to(entry: Entry) -> Bytes {
    if !entry.encoded.is_empty() {
        return entry.encoded;
    }
    let payload = match entry.payload {
        EntryPayload::Blank => v1::entry::Payload::Blank(true),
        EntryPayload::Normal(Command::Given(command)) => v1::entry::Payload::Normal(command),
        EntryPayload::Normal(Command::Features(used)) => v1::entry::Payload::Features(used),
        EntryPayload::Membership(membership) => v1::entry::Payload::Membership(membership_to(&membership)),
    };
    v1::Entry { id: Some(log_id_to(entry.log_id)), payload: Some(payload) }.encode_to_vec().into()
}

/// Decodes an entry; a command is a slice of `encoded`, not a copy.
pub(crate) fn entry_from(encoded: Bytes) -> Result<Entry, InvalidMessage> {
    let entry = v1::Entry::decode(encoded.clone())?;
    let log_id = log_id_from(entry.id.ok_or(InvalidMessage::Missing("log id"))?);
    let payload = match entry.payload {
        Some(v1::entry::Payload::Blank(_)) => EntryPayload::Blank,
        Some(v1::entry::Payload::Normal(command)) => EntryPayload::Normal(Command::Given(command)),
        Some(v1::entry::Payload::Features(used)) => EntryPayload::Normal(Command::Features(used)),
        Some(v1::entry::Payload::Membership(membership)) => {
            EntryPayload::Membership(membership_from(membership)?)
        }
        None => return Err(InvalidMessage::UnknownPayload(log_id.index)),
    };
    Ok(Entry { log_id, payload, encoded })
}

pub(crate) fn append_to(request: AppendEntriesRequest<Types>, stream: u64, unary: bool) -> v1::AppendRequest {
    v1::AppendRequest {
        vote: Some(vote_to(&request.vote)),
        prev: request.prev_log_id.map(log_id_to),
        entries: request.entries.into_iter().map(entry_to).collect(),
        committed: request.leader_commit.map(log_id_to),
        unary,
        stream,
    }
}

pub(crate) fn append_from(request: v1::AppendRequest) -> Result<AppendEntriesRequest<Types>, InvalidMessage> {
    Ok(AppendEntriesRequest {
        vote: vote_from(request.vote)?,
        prev_log_id: request.prev.map(log_id_from),
        entries: request.entries.into_iter().map(entry_from).collect::<Result<_, _>>()?,
        leader_commit: request.committed.map(log_id_from),
    })
}

/// A follower's response to an append: the last matching entry, or the reason why the stream ends.
pub(crate) type AppendResult = Result<Option<LogId>, AppendError<Types>>;

pub(crate) fn append_reply_to(result: AppendResult) -> v1::AppendReply {
    let (kind, last, vote) = match result {
        Ok(last) => (v1::append_reply::Kind::Success, last.map(log_id_to), None),
        Err(AppendError::Conflict { log_id: at, .. }) => {
            (v1::append_reply::Kind::Conflict, Some(log_id_to(at)), None)
        }
        Err(AppendError::HigherVote(vote)) => {
            (v1::append_reply::Kind::HigherVote, None, Some(vote_to(&vote)))
        }
    };
    v1::AppendReply { kind: kind.into(), last, vote }
}

/// Decodes the response to an append. `prev` is the previous log id in the request, to which a conflict refers.
pub(crate) fn append_reply_from(
    reply: v1::AppendReply,
    prev: Option<LogId>,
) -> Result<AppendResult, InvalidMessage> {
    let kind =
        v1::append_reply::Kind::try_from(reply.kind).map_err(|_| InvalidMessage::Missing("reply type"))?;
    Ok(match kind {
        v1::append_reply::Kind::Success => Ok(reply.last.map(log_id_from)),
        v1::append_reply::Kind::Conflict => Err(AppendError::Conflict {
            log_id: prev
                .or(reply.last.map(log_id_from))
                .ok_or(InvalidMessage::Missing("conflicting log id"))?,
            hint: None,
        }),
        v1::append_reply::Kind::HigherVote => Err(AppendError::HigherVote(vote_from(reply.vote)?)),
    })
}

pub(crate) fn vote_request_to(request: VoteRequest<Types>, pre_vote: bool) -> v1::VoteRequest {
    v1::VoteRequest {
        vote: Some(vote_to(&request.vote)),
        last: request.last_log_id.map(log_id_to),
        pre_vote,
        transfer: request.leadership_transfer_from.is_some(),
    }
}

/// Decodes a vote request for a replica whose vote is `own`.
pub(crate) fn vote_request_from(
    request: v1::VoteRequest,
    own: Vote,
) -> Result<VoteRequest<Types>, InvalidMessage> {
    let vote = vote_from(request.vote)?;
    // A transfer comes from the leader of the preceding term, and overrides the lease of no other leader.
    let is_from_own_leader =
        request.transfer && own.committed && own.leader_id.term + 1 == vote.leader_id.term;
    Ok(VoteRequest {
        vote,
        last_log_id: request.last.map(log_id_from),
        leadership_transfer_from: is_from_own_leader.then_some(own),
    })
}

pub(crate) fn vote_reply_to(reply: VoteResponse<Types>) -> v1::VoteReply {
    v1::VoteReply {
        vote: Some(vote_to(&reply.vote)),
        granted: reply.vote_granted,
        last: reply.last_log_id.map(log_id_to),
    }
}

pub(crate) fn vote_reply_from(reply: v1::VoteReply) -> Result<VoteResponse<Types>, InvalidMessage> {
    Ok(VoteResponse {
        vote: vote_from(reply.vote)?,
        vote_granted: reply.granted,
        last_log_id: reply.last.map(log_id_from),
    })
}

pub(crate) fn transfer_to(request: &TransferLeaderRequest<Types>) -> v1::TransferLeader {
    v1::TransferLeader {
        from: Some(vote_to(request.from_leader())),
        to: request.to_node_id().0,
        last: request.last_log_id().copied().map(log_id_to),
    }
}

pub(crate) fn transfer_from(
    request: v1::TransferLeader,
) -> Result<TransferLeaderRequest<Types>, InvalidMessage> {
    Ok(TransferLeaderRequest::new(
        vote_from(request.from)?,
        NodeId(request.to),
        request.last.map(log_id_from),
    ))
}

pub(crate) fn transfer_reply_to(result: Result<(), TransferLeaderError<Types>>) -> v1::TransferReply {
    use v1::transfer_reply::Kind;
    match result {
        Ok(()) => v1::TransferReply { kind: Kind::Accepted.into(), vote: None, last: None },
        Err(TransferLeaderError::VoteChanged { actual, .. }) => {
            v1::TransferReply { kind: Kind::VoteChanged.into(), vote: Some(vote_to(&actual)), last: None }
        }
        Err(TransferLeaderError::LogNotFlushed { actual, .. }) => {
            v1::TransferReply { kind: Kind::LogNotFlushed.into(), vote: None, last: actual.map(log_id_to) }
        }
    }
}

pub(crate) fn transfer_reply_from(
    reply: v1::TransferReply,
    request: &TransferLeaderRequest<Types>,
) -> Result<Result<(), TransferLeaderError<Types>>, InvalidMessage> {
    use v1::transfer_reply::Kind;
    Ok(match Kind::try_from(reply.kind).map_err(|_| InvalidMessage::Missing("reply type"))? {
        Kind::Accepted => Ok(()),
        Kind::VoteChanged => Err(TransferLeaderError::VoteChanged {
            expected: *request.from_leader(),
            actual: vote_from(reply.vote)?,
        }),
        Kind::LogNotFlushed => Err(TransferLeaderError::LogNotFlushed {
            expected: request.last_log_id().copied(),
            actual: reply.last.map(log_id_from),
        }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries() -> Vec<Entry> {
        let members = Membership::new_with_defaults(
            vec![[1, 2].map(NodeId).into(), [2, 3].map(NodeId).into()],
            [NodeId(4)],
        );
        [
            EntryPayload::Blank,
            EntryPayload::Normal(Command::Given(Bytes::from_static(b"set"))),
            EntryPayload::Membership(members),
        ]
        .into_iter()
        .zip(5..)
        .map(|(payload, index)| Entry {
            log_id: LogId::new_term_index(2, index),
            payload,
            encoded: Bytes::new(),
        })
        .collect()
    }

    #[test]
    fn an_entry_is_encoded_once_and_its_command_is_not_copied() {
        for entry in entries() {
            let bytes = entry_to(entry.clone());
            let read = entry_from(bytes.clone()).expect("our own bytes");
            assert_eq!(read, entry);
            if let EntryPayload::Normal(Command::Given(command)) = &read.payload {
                assert!(bytes.as_ptr_range().contains(&command.as_ptr()), "a slice of what was read");
            }
            assert_eq!(entry_to(read).as_ptr(), bytes.as_ptr(), "the same bytes are reused");
        }
    }

    /// The entries in the logs of the first release; they must stay readable.
    #[test]
    fn the_entry_encoding_is_stable() {
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        let bytes: Vec<String> = entries().into_iter().map(|entry| hex(&entry_to(entry))).collect();
        assert_eq!(
            bytes,
            [
                "0a04080218051001",
                "0a04080218061a03736574",
                "0a0408021807224a0a120a10010000000000000002000000000000000a120a1002000000000000000300000000000000\
                 12200100000000000000020000000000000003000000000000000400000000000000",
            ]
        );
    }

    #[test]
    fn an_entry_from_a_newer_release_is_rejected_with_its_index() {
        let id = v1::LogId { term: 1, index: 9 };
        let mut newer = v1::Entry { id: Some(id), payload: None }.encode_to_vec();
        newer.extend([0x3a, 0x01, 0x00]); // field 7, which is unknown to this release
        assert_eq!(entry_from(newer.into()), Err(InvalidMessage::UnknownPayload(9)));
    }
}
