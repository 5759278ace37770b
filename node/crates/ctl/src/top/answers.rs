//! The latest responses and failures of all members, from which the view is built.
//!
//! Responses are retained: an unresponsive member stays in the view, and if no member responds, the last member list
//! remains.

use banyan_proto::v1::{DirectoryState, GroupStatus, NodeInfo, NodeStatus};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

/// Responses and failures of all members.
pub(super) struct ClusterResponses {
    /// Addresses given by the operator.
    given: Vec<String>,
    lines: BTreeMap<String, AddressOutcome>,
    /// Responses by member ID.
    voices: BTreeMap<u64, MemberResponses>,
    directory: Option<DirectoryState>,
    /// Addresses at which each node responded to its last request.
    reached: BTreeMap<u64, BTreeSet<String>>,
}

/// Outcome of the last request to an address.
#[derive(Default)]
struct AddressOutcome {
    /// ID of the node that responded last. A port-forwarded address can differ from the member's own.
    node: Option<u64>,
    failed: Option<String>,
}

/// A member's last two responses, from which rates are computed.
pub(super) struct MemberResponses {
    last: (Instant, NodeStatus),
    before: Option<(Instant, NodeStatus)>,
}

impl ClusterResponses {
    pub(super) fn new(given: Vec<String>) -> ClusterResponses {
        ClusterResponses {
            given,
            lines: BTreeMap::new(),
            voices: BTreeMap::new(),
            directory: None,
            reached: BTreeMap::new(),
        }
    }

    /// Returns the addresses to poll next: those from the command line, and the address of every member that is not
    /// reached through one of them.
    pub(super) fn addresses_to_poll(&self) -> BTreeSet<String> {
        self.addresses().cloned().collect()
    }

    /// Returns the addresses that were never polled; a response may name new members.
    pub(super) fn unpolled_addresses(&self) -> BTreeSet<String> {
        self.addresses().filter(|address| !self.lines.contains_key(*address)).cloned().collect()
    }

    fn addresses(&self) -> impl Iterator<Item = &String> {
        let is_reached = |member: &NodeInfo| {
            self.reached.get(&member.node).into_iter().flatten().any(|address| *address != member.address)
        };
        let members = self.members().iter().filter(move |member| !is_reached(member));
        self.given.iter().chain(members.map(|member| &member.address))
    }

    /// Records a failed request to an address.
    pub(super) fn failed(&mut self, address: String, why: String) {
        self.forget_reached(&address);
        self.lines.entry(address).or_default().failed = Some(why);
    }

    fn forget_reached(&mut self, address: &str) {
        let node = self.lines.get(address).and_then(|line| line.node);
        if let Some(addresses) = node.and_then(|node| self.reached.get_mut(&node)) {
            addresses.remove(address);
        }
    }

    /// Records the response from an address.
    pub(super) fn answered(&mut self, address: String, at: Instant, mut status: NodeStatus) {
        let node = status.node.as_ref().map_or(0, |node| node.node);
        self.forget_reached(&address);
        self.reached.entry(node).or_default().insert(address.clone());
        self.lines.insert(address, AddressOutcome { node: Some(node), failed: None });
        // The function `of` finds a group by binary search.
        status.groups.sort_by_key(|group| group.group);
        // Keep one copy of the cluster metadata. Replace it unless the response has an older epoch of the same cluster;
        // a different cluster may now run at these addresses.
        let previous = self.directory.as_ref().map(|known| (known.cluster, known.epoch));
        if let Some(directory) = status.directory.take()
            && previous
                .is_none_or(|(cluster, epoch)| cluster != directory.cluster || epoch <= directory.epoch)
        {
            self.directory = Some(directory);
        }
        let before = self.voices.remove(&node).map(|voice| voice.last);
        self.voices.insert(node, MemberResponses { last: (at, status), before });
    }

    /// Returns the newest list of members and shards.
    pub(super) fn directory(&self) -> Option<&DirectoryState> {
        self.directory.as_ref()
    }

    pub(super) fn members(&self) -> &[NodeInfo] {
        self.directory.as_ref().map(|directory| directory.members.as_slice()).unwrap_or_default()
    }

    /// Returns a member's responses, if the member is responsive.
    pub(super) fn voice(&self, node: u64) -> Option<&MemberResponses> {
        self.reached.get(&node).filter(|addresses| !addresses.is_empty()).and(self.voices.get(&node))
    }

    /// Returns the responses of all responsive members.
    pub(super) fn voices(&self) -> impl Iterator<Item = &MemberResponses> {
        // A node that left the cluster is not polled again, and its last response is not shown.
        let members: BTreeSet<u64> = self.members().iter().map(|member| member.node).collect();
        let is_member = move |node: &&u64| self.directory.is_none() || members.contains(node);
        self.voices.keys().filter(is_member).filter_map(|node| self.voice(*node))
    }

    /// Returns why a member is unresponsive; `None` if it responds or has not been polled yet.
    pub(super) fn failure(&self, member: &NodeInfo) -> Option<&str> {
        let line = self.lines.get(&member.address).filter(|_| self.voice(member.node).is_none())?;
        line.failed.as_deref()
    }

    /// Returns the time since a member's last response; `None` if it never responded.
    pub(super) fn silence(&self, node: u64, now: Instant) -> Option<Duration> {
        self.voices.get(&node).map(|voice| now.saturating_duration_since(voice.last.0))
    }

    /// Returns the errors of the last requests that failed.
    pub(super) fn failures(&self) -> impl Iterator<Item = &str> {
        self.lines.values().filter_map(|line| line.failed.as_deref())
    }
}

impl MemberResponses {
    pub(super) fn status(&self) -> &NodeStatus {
        &self.last.1
    }

    /// Returns a counter's increase per second; `None` if the counter was reset or there is only one response.
    pub(super) fn rate(&self, count: impl Fn(&NodeStatus) -> Option<u64>) -> Option<f64> {
        let (began, before) = self.before.as_ref()?;
        let (at, last) = &self.last;
        let growth = count(last)?.checked_sub(count(before)?)?;
        let seconds = at.saturating_duration_since(*began).as_secs_f64();
        (seconds > 0.0).then(|| growth as f64 / seconds)
    }

    /// Returns the mean duration in microseconds of the operations that finished between the last two responses.
    pub(super) fn mean_us(
        &self,
        took_us: impl Fn(&NodeStatus) -> Option<u64>,
        done: impl Fn(&NodeStatus) -> Option<u64>,
    ) -> Option<f64> {
        let operations = self.rate(done).filter(|done| *done > 0.0)?;
        Some(self.rate(took_us)? / operations)
    }
}

/// Returns a function that reads one metric of a group.
pub(super) fn of(group: u64, figure: fn(&GroupStatus) -> u64) -> impl Fn(&NodeStatus) -> Option<u64> {
    move |status| {
        let at = status.groups.binary_search_by_key(&group, |one| one.group).ok()?;
        Some(figure(&status.groups[at]))
    }
}
