//! Node metrics and their names (docs/metrics.md).
//!
//! Metrics of a whole shard are reported only by its leader, so that sums over all nodes are correct.

use super::condition::NodeMonitor;
use crate::{admin::Probe, clock, subtree::Backlog};
use banyan_metrics::{Page, by};
use banyan_model::placement::NodeId;
use banyan_raft::GroupStatus;
use banyan_storage::{DiskHealth, Histograms, Stats, internal::state_status};
use std::{collections::BTreeMap, fmt};

/// A replica that lags by more entries needs attention. Matches the alert BanyanReplicaBehind.
const ENTRIES_BEHIND: u64 = 1_024;
const ROLES: [&str; 4] = ["Leader", "Follower", "Candidate", "Learner"];

/// Name, help text and value of a metric that every replica has.
type PerGroup = (&'static str, &'static str, fn(&GroupStatus) -> u64);

const PER_GROUP: [PerGroup; 5] = [
    ("group_term", "Raft term.", |group| group.term),
    ("group_applied_index", "Index of the last applied log entry.", |group| {
        group.applied_index.unwrap_or_default()
    }),
    ("group_committed_index", "Index of the last log entry known to be committed.", |group| {
        group.committed_index.unwrap_or_default()
    }),
    ("group_proposals_in_flight", "Proposals awaiting their outcome.", |group| {
        group.proposals_in_flight as u64
    }),
    ("group_stopped", "1 if the replica has stopped; see the log.", |group| {
        u64::from(group.stopped.is_some())
    }),
];

impl NodeMonitor {
    pub(super) fn write_node_metrics(&self, page: &mut Page<'_>) -> fmt::Result {
        page.gauge("ready", "1 if this node is ready to serve.", u64::from(self.not_ready().is_none()))?;
        self.of_groups(page)?;
        self.of_clocks(page)?;
        self.of_requests(page)?;
        self.of_registry(page)?;
        self.of_broker(page)?;
        self.of_storage(page)?;
        self.of_deliveries(page)?;
        self.backups.write_metrics(page)?;
        self.keys.write_metrics(page)?;
        self.certificates.tell(page)
    }

    fn of_groups(&self, page: &mut Page<'_>) -> fmt::Result {
        let mut groups: Vec<GroupStatus> = self.groups().iter().map(|group| group.status()).collect();
        let with = |role| groups.iter().filter(|group| self.role(group) == role).count();
        page.gauges(
            "groups",
            "Replicas on this node by role.",
            by("role", ROLES.map(|role| (role, with(role)))),
        )?;
        let asleep = groups.iter().filter(|group| group.asleep).count();
        page.gauge("groups_asleep", "Sleeping (idle) replicas on this node.", asleep)?;
        let me = self.directory.node();
        let shards = self.directory.views().borrow().as_ref().map_or(0, |view| view.map.shards.shards.len());
        keep_notable(&mut groups, self.metrics_groups_max.unwrap_or_else(|| default_groups_max(shards)), me);
        for (name, help, value) in PER_GROUP {
            page.gauges(name, help, by("group", groups.iter().map(|group| (group.group.0, value(group)))))?;
        }
        page.gauges(
            "group_followers_behind_entries",
            "Log entries by which the slowest follower lags behind the leader.",
            by("group", groups.iter().filter_map(|group| Some((group.group.0, behind(group)?)))),
        )?;
        page.gauges(
            "group_silent_voters",
            "Voters that do not respond to the leader.",
            by(
                "group",
                groups
                    .iter()
                    .filter(|group| group.leads)
                    .map(|group| (group.group.0, silent_voters(group, me))),
            ),
        )?;
        page.counter(
            "log_reversions",
            "Responses in which a follower lacked a log entry that it had acknowledged.",
            banyan_raft::internal::log_reversions(&self.groups),
        )?;
        page.counters(
            "group_snapshots_installed",
            "Snapshots that this replica installed because its log was too far behind.",
            by("group", groups.iter().map(|group| (group.group.0, group.snapshots_installed))),
        )
    }

    fn of_clocks(&self, page: &mut Page<'_>) -> fmt::Result {
        let led = self.shards.all().into_iter().filter(|shard| shard.group().leadership().borrow().ready);
        let ahead = led.map(|shard| (shard.id().0, shard.time_ahead_ms() / 1_000));
        page.gauges(
            "shard_time_ahead_seconds",
            "Seconds by which a shard's time is ahead of the cluster's.",
            by("group", ahead),
        )?;
        page.gauge(
            "system_clock_offset_seconds",
            "Seconds by which this machine's clock is ahead of the time that the process uses.",
            banyan_program::internal::system_offset_seconds() as f64,
        )?;
        let offsets = self.directory.clock_offsets().into_iter();
        let seconds =
            offsets.map(|(node, offset_ms)| (self.directory.address_of(node), offset_ms as f64 / 1e3));
        page.gauges(
            "clock_offset_seconds",
            "Seconds by which each member's clock is ahead of most others, as measured by the metadata group's leader.",
            by("member", seconds),
        )
    }

    fn of_requests(&self, page: &mut Page<'_>) -> fmt::Result {
        let shards = self.shards.metrics();
        let router = &self.router;
        page.histogram(
            "request_write_seconds",
            "Write latency, measured from arrival at this node.",
            &shards.writes,
        )?;
        page.histogram(
            "request_commit_seconds",
            "Time to persist a write on a quorum and apply it on this node.",
            &shards.commits,
        )?;
        page.histogram(
            "request_read_seconds",
            "Read latency, measured from arrival at this node.",
            &shards.reads,
        )?;
        self.shards.write_limit_usage(page)?;
        page.gauge("requests_waiting", "Requests awaiting a response at this node.", router.waiting())?;
        let refused = router.refused().all().chain(shards.refused.all());
        let help = "Requests rejected because of overload, by the setting whose limit was reached.";
        page.counts("requests_refused", help, "limit", refused)?;
        let help =
            "Permission checks of queries and MQTT messages that failed because another SCL did not respond.";
        page.counter("permissions_undecided", help, router.shards().undecided_permissions())?;
        let help = "Lookups of accessRights from other shards and SCLs, by cache result.";
        page.counts("rights_lookups", help, "result", self.rights.looked_up().all())
    }

    fn of_registry(&self, page: &mut Page<'_>) -> fmt::Result {
        let (connected, with_notices) = self.router.registry_totals();
        page.gauge("devices_connected", "Connected devices in the shards that this node leads.", connected)?;
        let help = "Shards with a block or a revoked secret that the edges may not know about yet.";
        page.gauge("registry_shards_behind", help, with_notices)?;
        let help = "Campaigns that have stopped because too many devices failed, in the shards that this node leads.";
        page.gauge(
            "campaigns_stopped",
            help,
            self.router.stopped_campaigns().load(std::sync::atomic::Ordering::Relaxed),
        )?;
        let help = "Queries to the device registry, by purpose.";
        page.counts("registry_queries", help, "purpose", self.router.registry_reads().all())
    }

    fn of_broker(&self, page: &mut Page<'_>) -> fmt::Result {
        let lag_ms = self.router.shared_lag_max(crate::clock::now());
        let help = "Age of the oldest unacknowledged message of the shared subscriptions that this node distributes.";
        page.gauge("mqtt_shared_subscription_lag_seconds", help, lag_ms as f64 / 1e3)
    }

    fn of_storage(&self, page: &mut Page<'_>) -> fmt::Result {
        let stats: Stats = self.store.stats();
        let Histograms { log_write, log_batch, state_write } = self.store.histograms();
        page.counter("log_syncs", "Syncs of the Raft log to disk.", stats.log_syncs)?;
        page.histogram("log_write_seconds", "Time to write and sync one batch of log entries.", log_write)?;
        page.histogram("log_batch_entries", "Entries per log batch, across all groups.", log_batch)?;
        page.counter("log_entry_bytes", "Bytes of log entries written.", stats.log_entry_bytes)?;
        page.gauge("log_queue_bytes", "Bytes of log writes queued for the disk.", stats.log_queue_bytes)?;
        page.gauge("log_disk_bytes", "Size of the log files in bytes.", stats.log_disk_bytes)?;
        page.histogram(
            "state_write_seconds",
            "Time to write one batch of changes to the state.",
            state_write,
        )?;
        page.counter("state_changes", "Keys written to or deleted from the state.", stats.state_changes)?;
        let state = state_status(&self.store);
        page.gauge(
            "state_converted",
            "1 if all stored records have their compact form.",
            u64::from(state.is_converted),
        )?;
        page.gauge("memory_budget_bytes", "The memory budget, storage.memory_bytes.", self.memory_bytes)?;
        let parts = [
            ("actors", self.shards.actor_bytes() as u64),
            ("log_cache", stats.log_cache_bytes),
            ("log_index", banyan_raft::internal::log_index_bytes(&self.groups)),
            ("log_queue", stats.log_queue_bytes),
            ("overlay", stats.overlay_bytes),
            ("page_table", state.page_table_bytes),
            ("read_cache", self.shards.cache_budget().bytes() as u64),
            ("state_cache", state.cache_bytes),
            ("watches", banyan_net::budget_output(self.shards.watch_budget()) as u64),
        ];
        page.gauges("memory_used_bytes", "Estimated memory in use, by part.", by("part", parts))?;
        page.gauge("overlay_bytes", "Bytes of applied changes in memory.", stats.overlay_bytes)?;
        page.counter("overlay_waits", "Commits that waited for state writes to disk.", stats.overlay_waits)?;
        page.gauge("state_disk_bytes", "Size of the state files in bytes.", stats.state_disk_bytes)?;
        page.gauge("disk_bytes", "Size of the data directory in bytes.", stats.disk_bytes)?;
        let free = stats.free_bytes.unwrap_or_default();
        page.gauge("disk_free_bytes", "Free bytes in the data directory's file system.", free)?;
        page.gauge(
            "disk_reserve_bytes",
            "The setting storage.free_bytes_min.",
            self.store.room().free_bytes_min(),
        )?;
        let help = "Messages that were stored without their readings, because these cannot be read.";
        page.counter("unreadable_messages", help, self.shards.imports().unreadable.get())?;
        let help = "Resources whose permissions a discovery or a query for many containers has examined.";
        page.counter("examined_resources", help, self.shards.examined_resources())?;
        let limits = self.shards.storage_limits();
        let help = "Writes rejected for lack of space, by the setting that limits them.";
        page.counts("storage_rejections", help, "limit", limits.rejections.all())?;
        let largest =
            self.shards.all().iter().map(|shard| shard.largest_measured_bytes()).max().unwrap_or_default();
        let used = limits.subtree_bytes_max.get().map_or(0.0, |quota| largest as f64 / *quota as f64);
        page.gauge(
            "storage_quota_used_ratio",
            "Largest share of its storage quota that a subtree uses.",
            used,
        )?;
        let is_well = *self.disk.borrow() == DiskHealth::Well;
        page.gauge("disk_well", "0 if the disk is nearly full or unresponsive.", u64::from(is_well))
    }

    fn of_deliveries(&self, page: &mut Page<'_>) -> fmt::Result {
        page.gauge("edges", "Edges connected to send deliveries.", *self.edges.borrow())?;
        page.counters("deliveries", "Deliveries by result.", by("result", self.deliveries.all()))?;
        let mut all = Backlog::default();
        let mut stored = BTreeMap::new();
        for shard in self.shards.all() {
            // The shard leader reports these values.
            let (Ok(backlog), Ok(kept)) = (shard.backlog(), shard.stored()) else { continue };
            all.queues += backlog.queues;
            all.entries += backlog.entries;
            all.oldest = all.oldest.into_iter().chain(backlog.oldest).min();
            for (category, kept) in kept {
                let sum: &mut (u64, u64) = stored.entry(category.number()).or_default();
                *sum = (sum.0 + kept.entries, sum.1 + kept.octets);
            }
        }
        let age_ms = all.oldest.map_or(0, |oldest| clock::now().0.saturating_sub(oldest.0).max(0));
        let deletions: u64 =
            self.shards.all().iter().filter_map(|shard| shard.pending_deletions().ok()).sum();
        page.gauge(
            "pending_deletions",
            "Large deletions and evictions whose data is still being removed.",
            deletions,
        )?;
        page.gauge("outbox_queues", "Non-empty outbox queues, such as those of subscriptions.", all.queues)?;
        page.gauge("outbox_entries", "Outbox entries awaiting delivery.", all.entries)?;
        page.gauge("outbox_oldest_age_seconds", "Age of the oldest outbox entry.", age_ms as f64 / 1e3)?;
        let requests = stored.iter().map(|(category, (requests, _))| (*category, *requests));
        page.gauges(
            "saf_requests",
            "Requests stored for other SCLs, by category.",
            by("category", requests),
        )?;
        let bytes = stored.iter().map(|(category, (_, bytes))| (*category, *bytes));
        page.gauges(
            "saf_bytes",
            "Bytes of requests stored for other SCLs, by category.",
            by("category", bytes),
        )
    }
}

/// Returns the default for `metrics_groups_max` in a cluster with this many shards.
fn default_groups_max(shards: usize) -> usize {
    if shards <= 1_024 { usize::MAX } else { 16 }
}

/// Keeps the groups whose metrics matter most: those that need attention, then those that are awake.
fn keep_notable(groups: &mut Vec<GroupStatus>, groups_max: usize, me: NodeId) {
    if groups.len() > groups_max {
        groups.sort_by_key(|group| {
            let needs_hand = group.stopped.is_some()
                || group.leaderless
                || group.leads && silent_voters(group, me) > 0
                || behind(group).is_some_and(|entries| entries > ENTRIES_BEHIND)
                || group
                    .committed_index
                    .unwrap_or_default()
                    .saturating_sub(group.applied_index.unwrap_or_default())
                    > ENTRIES_BEHIND;
            (!needs_hand, group.asleep, group.group)
        });
        groups.truncate(groups_max);
        groups.sort_by_key(|group| group.group);
    }
}

fn silent_voters(leader: &GroupStatus, me: NodeId) -> usize {
    leader.voters.iter().filter(|voter| **voter != me && !leader.answering.contains(voter)).count()
}

/// Returns the slowest follower's lag in entries; `None` if this replica is not the leader or has no followers.
fn behind(leader: &GroupStatus) -> Option<u64> {
    let matched = leader.matched.values().min()?;
    Some(leader.last_index.unwrap_or_default().saturating_sub(*matched))
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_storage::GroupId;

    #[test]
    fn groups_that_need_attention_are_reported_first() {
        let me = NodeId(1);
        let group = |number, asleep| GroupStatus { group: GroupId(number), asleep, ..GroupStatus::default() };
        let mut groups: Vec<GroupStatus> = (0..10).map(|number| group(number, number != 4)).collect();
        groups[7].stopped = Some("an entry cannot be read".to_owned());
        groups[8].leads = true;
        groups[8].voters = [me, NodeId(2)].into();
        groups[9].committed_index = Some(ENTRIES_BEHIND + 1);
        let kept = |groups_max| {
            let mut groups = groups.clone();
            keep_notable(&mut groups, groups_max, me);
            groups.iter().map(|group| group.group.0).collect::<Vec<_>>()
        };
        assert_eq!(kept(10), (0..10).collect::<Vec<_>>());
        assert_eq!(kept(5), [0, 4, 7, 8, 9]);
        assert_eq!(kept(3), [7, 8, 9]);
        assert_eq!(kept(0), [0; 0]);
    }

    #[test]
    fn a_large_cluster_reports_few_groups_by_default() {
        let reported = |shards: u64| {
            let group = |number| GroupStatus { group: GroupId(number), ..GroupStatus::default() };
            let mut groups: Vec<GroupStatus> = (0..=shards).map(group).collect();
            keep_notable(&mut groups, default_groups_max(usize::try_from(shards).unwrap()), NodeId(1));
            groups.len()
        };
        assert_eq!([reported(1_024), reported(1_025)], [1_025, 16]);
    }
}
