//! Node monitoring: readiness, status and metrics (`write_node_metrics`).

use crate::{
    admin::Probe,
    backup::Backups,
    delivery::{Counters, DeliveryFailures},
    directory::{Directory, is_wrong},
    request::{RequestRouter, RightsCache},
    rpc::Operator,
    security::Keys,
    subtree::{Shards, SubscriptionBacklog},
    write_gate::{self, Fence},
};
use banyan_metrics::{Page, ProcessUsage};
use banyan_model::{
    Path,
    deferred::StoredBacklog,
    placement::{Shard, ShardId},
    saf::Rcat,
};
use banyan_net::tls::Certificates;
use banyan_proto::v1;
use banyan_raft::{Copy, CopyError, Group, GroupStatus, Groups, NotLeader};
use banyan_storage::{DiskHealth, GroupId, Stats, Store};
use futures_util::{FutureExt, future::BoxFuture};
use std::{
    collections::BTreeMap,
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{sync::watch, task::spawn_blocking};

/// Maximum number of lines in a response that lists store-and-forward requests.
const STORED_MAX: usize = 1_000;
/// Maximum number of lines in a response about subscriptions.
const SUBSCRIPTIONS_MAX: usize = 1_000;
/// A replica that lags by more entries than this counts as catching up.
const BEHIND_MAX: u64 = 1_024;

pub(super) struct NodeMonitor {
    pub(super) store: Store,
    pub(super) groups: Arc<Groups>,
    pub(super) directory: Directory,
    pub(super) shards: Shards,
    pub(super) keys: Keys,
    pub(super) backups: Arc<Backups>,
    pub(super) deliveries: Arc<Counters>,
    pub(super) troubles: Arc<DeliveryFailures>,
    pub(super) edges: watch::Receiver<usize>,
    pub(super) draining: watch::Receiver<bool>,
    pub(super) disk: watch::Receiver<DiskHealth>,
    pub(super) router: RequestRouter,
    pub(super) rights: Arc<RightsCache>,
    pub(super) certificates: Certificates,
    /// Maximum number of groups with per-group metrics.
    pub(super) metrics_groups_max: Option<usize>,
    pub(super) memory_bytes: u64,
    pub(super) started: Instant,
}

impl NodeMonitor {
    /// Returns true if the cluster has other members.
    pub(super) fn has_peers(&self) -> bool {
        !self.directory.peers().borrow().is_empty()
    }

    pub(super) fn groups(&self) -> Vec<Group> {
        let directory = self.directory.group().cloned();
        let mut groups: Vec<Group> = directory.into_iter().collect();
        groups.extend(self.shards.all().iter().map(|shard| shard.group().clone()));
        groups.extend(self.keys.group());
        groups.sort_by_key(Group::id);
        groups
    }

    pub(super) fn role(&self, status: &GroupStatus) -> &'static str {
        let me = self.directory.node();
        match status.leader {
            Some(leader) if leader == me => "Leader",
            _ if status.learners.contains(&me) => "Learner",
            _ if status.leaderless => "Candidate",
            // An election may be in progress.
            _ => "Follower",
        }
    }

    async fn stats(&self) -> Stats {
        let store = self.store.clone();
        // Reads the data directory. The task fails only if the runtime, and so the caller, is shutting down.
        tokio::task::spawn_blocking(move || store.stats()).await.unwrap_or_default()
    }
}

fn disk_problem(disk: DiskHealth) -> Option<String> {
    match disk {
        DiskHealth::Well => None,
        DiskHealth::Short { free_bytes } => {
            Some(format!("the disk is nearly full: {} MiB free", free_bytes >> 20))
        }
        DiskHealth::Silent => Some("the disk is unresponsive".to_owned()),
    }
}

/// Returns the reason why a replica cannot serve, if there is one.
fn group_not_ready(name: &str, group: Option<&Group>) -> Option<String> {
    let Some(group) = group else { return Some(format!("{name} has not started")) };
    let status = group.status();
    if let Some(why) = status.stopped {
        return Some(format!("{name} has stopped: {why}"));
    }
    if status.leaderless {
        return Some(format!("{name} has no leader"));
    }
    let committed = status.committed_index.unwrap_or_default();
    let applied = status.applied_index.unwrap_or_default();
    (committed > applied + BEHIND_MAX).then(|| format!("{name} is catching up"))
}

impl Probe for NodeMonitor {
    fn not_ready(&self) -> Option<String> {
        if *self.draining.borrow() {
            return Some("stopping".to_owned());
        }
        if self.store.fatal().borrow().is_some() {
            return Some("storage failed".to_owned());
        }
        let disk = *self.disk.borrow();
        if !super::disk::keeps_serving(disk, &self.shards) {
            return disk_problem(disk);
        }
        let Some(view) = self.directory.views().borrow().clone() else {
            return Some("no cluster metadata yet".to_owned());
        };
        if let Some(why) = group_not_ready("the metadata group", self.directory.group()) {
            return Some(why);
        }
        if !crate::clock::is_confirmed() {
            return Some("no other member has confirmed the time; synchronize the clocks".to_owned());
        }
        if self.shards.gate().fence() == Fence::Unchecked {
            return Some(write_gate::UNCHECKED.to_owned());
        }
        // Ignore a shard that a split has just created: until its first election, it would make every node not ready.
        let mine = |shard: &&Shard| shard.replicas.contains(&self.directory.node()) && !shard.is_unborn();
        view.map.shards.shards.iter().filter(mine).find_map(|shard| {
            let handle = self.shards.get(shard.id);
            group_not_ready(&format!("shard {}", shard.id.0), handle.as_ref().map(|handle| handle.group()))
        })
    }

    fn write_metrics(&self, page: &mut Page<'_>) -> fmt::Result {
        self.write_node_metrics(page)
    }
}

impl NodeMonitor {
    fn group(&self, group: &Group) -> v1::GroupStatus {
        let status = group.status();
        let shard = self.shards.get(ShardId(status.group.0));
        let time_ahead_ms = shard.as_ref().filter(|_| status.leads).map_or(0, |shard| shard.time_ahead_ms());
        let (writes, took) = shard.map(|shard| shard.answered()).unwrap_or_default();
        let (copy_arrived_bytes, copy_bytes) = status.copying.unwrap_or_default();
        v1::GroupStatus {
            group: status.group.0,
            role: self.role(&status).to_owned(),
            term: status.term,
            leader: status.leader.map_or(0, |leader| leader.0),
            last_log_index: status.last_index.unwrap_or_default(),
            committed_index: status.committed_index.unwrap_or_default(),
            applied_index: status.applied_index.unwrap_or_default(),
            purged_index: status.purged_index.unwrap_or_default(),
            snapshots_installed: status.snapshots_installed,
            voters: status.voters.into_iter().map(|node| node.0).collect(),
            learners: status.learners.into_iter().map(|node| node.0).collect(),
            asleep: status.asleep,
            proposals_in_flight: status.proposals_in_flight as u64,
            writes,
            writes_us: micros(took),
            copy_bytes,
            copy_arrived_bytes,
            time_ahead_ms,
            size_bytes: self.directory.size(status.group.0).unwrap_or_default(),
        }
    }

    fn wrong_clocks(&self) -> Vec<v1::ClockOffset> {
        let wrong = self.directory.clock_offsets().into_iter().filter(|(_, offset)| is_wrong(*offset));
        wrong.map(|(node, offset_ms)| v1::ClockOffset { node: node.0, offset_ms }).collect()
    }

    fn process(&self) -> v1::ProcessStatus {
        let ProcessUsage { resident_bytes, cpu_seconds, .. } = ProcessUsage::now();
        v1::ProcessStatus {
            // The operator must also see a full disk while the node passes its readiness probe.
            not_ready: self.not_ready().or_else(|| disk_problem(*self.disk.borrow())).unwrap_or_default(),
            up_ms: u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX),
            cpu_ms: (cpu_seconds.unwrap_or_default() * 1_000.0) as u64,
            resident_bytes: resident_bytes.unwrap_or_default(),
        }
    }
}

fn delivered((result, count): (&str, u64)) -> v1::Delivered {
    v1::Delivered { result: result.to_owned(), count }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

impl Operator for NodeMonitor {
    fn status(&self) -> BoxFuture<'_, v1::NodeStatus> {
        async {
            let stats = self.stats().await;
            let view = self.directory.views().borrow().clone();
            v1::NodeStatus {
                node: Some(self.directory.info()),
                directory: view.map(|view| view.state.clone()),
                groups: self.groups().iter().map(|group| self.group(group)).collect(),
                storage: Some(v1::StorageStatus {
                    syncs: stats.log_syncs,
                    appended_entries: stats.log_entries,
                    overlay_bytes: stats.overlay_bytes,
                    disk_bytes: stats.disk_bytes,
                    free_bytes: stats.free_bytes.unwrap_or_default(),
                    syncs_us: micros(stats.log_write.total),
                }),
                process: Some(self.process()),
                clocks: self.wrong_clocks(),
                archive: self.backups.last_check(),
                deliveries: Some(v1::DeliveryStatus {
                    edges: *self.edges.borrow() as u64,
                    queues: self.deliveries.queues(),
                    results: self.deliveries.all().map(delivered).into(),
                }),
            }
        }
        .boxed()
    }

    fn step_down(&self, deadline: Duration) -> BoxFuture<'_, v1::NodeStatus> {
        async move {
            self.groups.step_down_all(deadline).await;
            self.status().await
        }
        .boxed()
    }

    fn stored(&self) -> BoxFuture<'_, v1::StoredAnswer> {
        let shards = self.shards.all();
        async {
            // May iterate over a hundred thousand requests.
            let counted = spawn_blocking(move || {
                let mut all = BTreeMap::new();
                for shard in shards {
                    if let Err(error) = shard.waiting(&mut all) {
                        // Only the shard leader reports the shard's stored requests.
                        tracing::debug!(shard = shard.id().0, %error, "skipped a shard while counting stored requests");
                    }
                }
                all
            });
            let all = counted.await.unwrap_or_default();
            let more = all.len() > STORED_MAX;
            let line =
                |((target, entity, category), waiting): ((_, _, Rcat), StoredBacklog)| v1::StoredRequests {
                    target,
                    entity,
                    category: category.number().into(),
                    requests: waiting.entries,
                    octets: waiting.octets,
                    oldest_ms: waiting.oldest.0,
                    deadline_ms: waiting.deadline.0,
                };
            v1::StoredAnswer { stored: all.into_iter().take(STORED_MAX).map(line).collect(), more }
        }
        .boxed()
    }

    fn subscriptions(&self, below: Path) -> BoxFuture<'_, v1::SubscriptionsAnswer> {
        let shards = self.shards.all();
        async {
            // May iterate over many subscriptions.
            let listed = spawn_blocking(move || {
                let mut all = Vec::new();
                let mut more = false;
                for shard in shards {
                    match shard.subscribed(&below, SUBSCRIPTIONS_MAX) {
                        Ok((found, others)) => {
                            all.extend(found);
                            more |= others;
                        }
                        Err(error) => {
                            tracing::debug!(shard = shard.id().0, %error, "skipped a shard while listing subscriptions");
                        }
                    }
                }
                all.sort_by_key(|one| (one.waiting == 0, one.oldest));
                more |= all.len() > SUBSCRIPTIONS_MAX;
                all.truncate(SUBSCRIPTIONS_MAX);
                (all, more)
            });
            let (all, more) = listed.await.unwrap_or_default();
            let line = |one: SubscriptionBacklog| {
                let trouble = self.troubles.of(&one.path).filter(|_| one.waiting > 0).unwrap_or_default();
                v1::SubscriptionStatus {
                    subscription: Some((&one.path).into()),
                    contact: one.contact,
                    waiting: one.waiting,
                    oldest_ms: one.oldest.map_or(0, |oldest| oldest.0),
                    failures: trouble.failures,
                    why: trouble.why,
                }
            };
            v1::SubscriptionsAnswer { subscriptions: all.into_iter().map(line).collect(), more }
        }
        .boxed()
    }

    fn copy(&self, group: u64, own: bool) -> BoxFuture<'_, Result<Arc<Copy>, CopyError>> {
        async move {
            match self.groups.get(GroupId(group)) {
                Some(group) if own => group.copy_own().await,
                Some(group) => group.copy().await,
                None => Err(NotLeader { leader: None }.into()),
            }
        }
        .boxed()
    }

    fn cluster(&self) -> u64 {
        self.directory.cluster()
    }
}
