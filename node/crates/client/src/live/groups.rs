//! Lists the shared subscriptions that have a connected member. Each shard with matching topics reports its part of a group.

use super::{LiveClients, LiveError, invalid_cursor, nodes::Service};
use banyan_proto::v1;
use data_encoding::BASE64URL_NOPAD;
use serde::Serialize;
use std::{cmp::Reverse, collections::BTreeMap};

/// A page of shared subscriptions.
#[derive(Debug, Serialize)]
#[allow(missing_docs)]
pub struct GroupPage {
    pub groups: Vec<GroupRow>,
    pub next: Option<String>,
    pub unresponsive: Vec<String>,
}

/// A shared subscription; docs/live-clients.md describes the fields.
#[derive(Debug, Serialize)]
#[allow(missing_docs)]
pub struct GroupRow {
    pub owner: String,
    pub filter: String,
    pub member_count: u64,
    pub members: Vec<MemberRow>,
    pub in_flight: u64,
    pub backlog: u64,
    pub backlog_exact: bool,
    pub lag_ms: u64,
}

/// The connected members of a group that have this client ID.
#[derive(Debug, Serialize)]
#[allow(missing_docs)]
pub struct MemberRow {
    pub client_id: String,
    pub in_flight: u64,
}

impl LiveClients {
    /// Returns a page of the shared subscriptions, by owner and filter.
    ///
    /// # Errors
    /// The cursor is invalid.
    pub async fn groups(&self, after: Option<&str>, limit: u32) -> Result<GroupPage, LiveError> {
        let cursor = after.unwrap_or_default();
        let after =
            BASE64URL_NOPAD.decode(cursor.as_bytes()).ok().and_then(|name| String::from_utf8(name).ok());
        let query = v1::SharedGroupQuery { after: after.ok_or_else(|| invalid_cursor(cursor))?, limit };
        let ask = |mut node: Service| {
            let query = query.clone();
            async move { node.groups(query).await }
        };
        let mut unresponsive = self.nodes.unresponsive.clone();
        let pages = self.nodes.ask_leaders(ask, |page| &page.shards, &mut unresponsive).await;
        let mut until = pages.iter().map(|page| page.until.clone()).filter(|name| !name.is_empty()).min();
        let mut parts: Vec<_> = pages.into_iter().flat_map(|page| page.parts).collect();
        parts.retain(|part| until.as_ref().is_none_or(|until| part.name <= *until));
        parts.sort_by(|one, other| one.name.cmp(&other.name));
        let mut groups: Vec<_> = parts.chunk_by(|one, other| one.name == other.name).collect();
        if groups.len() > limit as usize {
            groups.truncate(limit as usize);
            until = groups.last().map(|last| last[0].name.clone());
        }
        let next = until.map(|name| BASE64URL_NOPAD.encode(name.as_bytes()));
        Ok(GroupPage { groups: groups.into_iter().map(row).collect(), next, unresponsive })
    }
}

fn row(parts: &[v1::SharedGroupPart]) -> GroupRow {
    let (owner, filter) = parts[0].name.split_once('\0').unwrap_or_default();
    let mut in_flight: BTreeMap<&str, u64> = BTreeMap::new();
    for member in parts.iter().flat_map(|part| &part.members) {
        *in_flight.entry(&member.client_id).or_default() += member.in_flight;
    }
    let member =
        |(client_id, in_flight): (&str, u64)| MemberRow { client_id: client_id.to_owned(), in_flight };
    let mut members: Vec<_> = in_flight.into_iter().map(member).collect();
    members.sort_by_key(|member| Reverse(member.in_flight));
    members.truncate(parts.iter().map(|part| part.members.len()).max().unwrap_or(0));
    GroupRow {
        owner: owner.to_owned(),
        filter: filter.to_owned(),
        member_count: parts.iter().map(|part| part.member_count).max().unwrap_or(0),
        members,
        in_flight: parts.iter().map(|part| part.in_flight).sum(),
        backlog: parts.iter().map(|part| part.backlog).sum(),
        backlog_exact: parts.iter().all(|part| !part.has_uncounted),
        lag_ms: parts.iter().map(|part| part.lag_ms).max().unwrap_or(0),
    }
}
