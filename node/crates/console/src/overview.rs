//! The cluster overview: totals, and one page each of nodes and groups, starting with those that need attention.
//!
//! The response size does not depend on the cluster size.

use banyan_client::{
    cluster::{Cluster, Group, Member},
    internal::FailoverStatus,
};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    time::Duration,
};
use tokio::time::Instant;

/// Number of rows per page.
const ROWS: usize = 25;
/// Maximum number of names listed for a problem; the rest are only counted.
const NAMED_MAX: usize = 5;
/// Number of committed entries by which a replica may lag before it needs attention.
const LAG_MAX: u64 = 100;
/// Maximum age of the previous overview for computing rates.
const RATE_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// State of the cluster at one moment.
pub(crate) struct Overview {
    pub(crate) cluster: Cluster,
    pub(crate) failover: FailoverStatus,
    at: Instant,
    /// Committed entries per second, by group.
    rates: HashMap<u64, f64>,
}

/// The part of the cluster that the user is viewing.
#[derive(Default)]
pub(crate) struct Selection {
    /// Substring of a node's ID, address or zone, or of a group's name. A matching node also selects its groups.
    pub(crate) find: String,
    /// Page numbers start at 1 and are clamped to the last page.
    pub(crate) nodes_page: usize,
    pub(crate) groups_page: usize,
}

impl Overview {
    /// Creates an overview, with the rates since the previous one.
    pub(crate) fn new(cluster: Cluster, at: Instant, before: Option<&Overview>) -> Overview {
        let before = before.filter(|before| before.at < at && at - before.at <= RATE_INTERVAL_MAX);
        let rates = before.map(|before| rates(&before.cluster, &cluster, at - before.at));
        Overview { cluster, failover: FailoverStatus::default(), at, rates: rates.unwrap_or_default() }
    }

    /// Returns the response for the frontend (`Overview` in `page/src/api.ts`).
    pub(crate) fn show(&self, selection: &Selection) -> Value {
        let Cluster { cluster, epoch, members, groups, .. } = &self.cluster;
        let find = selection.find.trim().to_lowercase();
        let has = |text: &str| find.is_empty() || text.to_lowercase().contains(&find);

        let is_found = |member: &&Member| has(&member.node) || has(&member.address) || has(&member.zone);
        let mut found_nodes: Vec<&Member> = members.iter().filter(is_found).collect();
        found_nodes.sort_by_key(|member| (node_urgency(member), &member.zone));
        let nodes_page = Page::of(&found_nodes, selection.nodes_page);

        let numbers: HashSet<&str> = found_nodes.iter().map(|member| member.node.as_str()).collect();
        let is_found = |group: &&Group| {
            has(&group.name) || group.replicas.iter().any(|replica| numbers.contains(replica.node.as_str()))
        };
        let mut found_groups: Vec<&Group> = groups.iter().filter(is_found).collect();
        found_groups.sort_by_cached_key(|group| group_urgency(group));
        let groups_page = Page::of(&found_groups, selection.groups_page);

        let replicas = groups_page.rows.iter().flat_map(|group| &group.replicas);
        let holders: HashSet<&String> = replicas.map(|replica| &replica.node).collect();
        let holders = members.iter().filter(|member| holders.contains(&member.node));
        let addresses: BTreeMap<_, _> = holders.map(|member| (&member.node, &member.address)).collect();
        let rate = |group: &&Group| Some((group.group, *self.rates.get(&group.group)?));
        let rates: BTreeMap<u64, f64> = groups_page.rows.iter().filter_map(rate).collect();
        json!({
            "cluster": cluster,
            "epoch": epoch,
            "totals": self.totals(),
            "failover": self.failover,
            "problems": self.problems(),
            "nodes": nodes_page.json(),
            "groups": groups_page.json(),
            "addresses": addresses,
            "entries_per_second": rates,
        })
    }

    fn totals(&self) -> Value {
        let Cluster { members, groups, .. } = &self.cluster;
        let with = |states: &[&str]| groups.iter().filter(|group| states.contains(&group.state)).count();
        json!({
            "nodes": members.len(),
            "groups": groups.len(),
            "asleep": with(&["asleep"]),
            "moving": with(&["moving", "splitting"]),
            "troubled": groups.iter().filter(|group| group_urgency(group) != Urgency::None).count(),
            "disk_bytes": members.iter().filter_map(|member| member.disk_bytes).sum::<u64>(),
            "entries_per_second": self.rates.values().fold(0.0, |sum, rate| sum + rate),
        })
    }

    fn problems(&self) -> Value {
        let Cluster { members, groups, .. } = &self.cluster;
        let silent = members.iter().filter(|member| !member.answers).map(|member| &member.address);
        let not_ready = members.iter().filter_map(|member| {
            Some(json!({ "address": member.address, "why": member.not_ready.as_ref()? }))
        });
        let leaderless = groups.iter().filter(|group| group.state == "leaderless").map(|group| &group.name);
        json!({ "silent": first(silent), "not_ready": first(not_ready), "leaderless": first(leaderless) })
    }
}

/// How urgently a node or group needs attention, most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    Down,
    Impaired,
    Changing,
    None,
}

fn node_urgency(member: &Member) -> Urgency {
    if !member.answers {
        Urgency::Down
    } else if member.not_ready.is_some() {
        Urgency::Impaired
    } else if member.state == "member" {
        Urgency::None
    } else {
        Urgency::Changing
    }
}

fn group_urgency(group: &Group) -> Urgency {
    let is_learner = |role: &Option<String>| role.as_deref() == Some("Learner");
    // A learner starts far behind, so its lag is expected.
    let mut voters = group.replicas.iter().filter(|replica| !is_learner(&replica.role));
    if group.state == "leaderless" {
        Urgency::Down
    } else if voters.any(|replica| replica.role.is_none() || replica.lag.is_some_and(|lag| lag > LAG_MAX)) {
        Urgency::Impaired
    } else if !matches!(group.state, "awake" | "asleep")
        || group.replicas.iter().any(|replica| is_learner(&replica.role))
    {
        Urgency::Changing
    } else {
        Urgency::None
    }
}

fn rates(before: &Cluster, now: &Cluster, interval: Duration) -> HashMap<u64, f64> {
    // Only a leader reports the committed index.
    let committed = |group: &Group| group.leader.as_ref().map(|_| (group.group, group.committed_index));
    let before: HashMap<u64, u64> = before.groups.iter().filter_map(committed).collect();
    let rate = |(group, index): (u64, u64)| {
        Some((group, index.saturating_sub(*before.get(&group)?) as f64 / interval.as_secs_f64()))
    };
    now.groups.iter().filter_map(committed).filter_map(rate).collect()
}

/// Returns the number of items and the first few of them.
fn first<T: serde::Serialize>(mut items: impl Iterator<Item = T>) -> Value {
    let first: Vec<T> = items.by_ref().take(NAMED_MAX).collect();
    json!({ "count": first.len() + items.count(), "first": first })
}

/// One page of a list.
struct Page<'a, T> {
    number: usize,
    pages: usize,
    found: usize,
    rows: &'a [T],
}

impl<'a, T: serde::Serialize> Page<'a, T> {
    fn of(all: &'a [T], number: usize) -> Page<'a, T> {
        let pages = all.len().div_ceil(ROWS).max(1);
        let number = number.clamp(1, pages);
        Page { number, pages, found: all.len(), rows: all.chunks(ROWS).nth(number - 1).unwrap_or_default() }
    }

    fn json(&self) -> Value {
        json!({ "page": self.number, "pages": self.pages, "found": self.found, "rows": self.rows })
    }
}

#[cfg(test)]
mod tests;
