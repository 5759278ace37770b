//! Shard splits: a new shard takes over the upper part of a shard's slots, without moving their data.
//!
//! | step | actor | action |
//! | --- | --- | --- |
//! | 1 | metadata leader | commits the plan of the split (`PlanSplit`), when an operator or the settings demand it |
//! | 2 | shard leader | copies the records that the new shard needs, while requests continue |
//! | 3 | metadata leader | learns that the copy is complete, and adds the new shard to the map (`Part`) |
//! | 4 | shard leader | logs that the slots are released; each node then starts its replica of the new shard |
//! | 5 | shard leader | removes the copied records, once the new shard has a leader |
//!
//! All durable state is in the log and the cluster metadata, so the next leader can resume. From step 3 until the new
//! shard has elected a leader, requests for its slots wait; that is why step 2 comes before step 3.
//!
//! Invariants: a node takes part in one split at a time; a shard's replicas do not move from step 1 until the new shard
//! has had a leader; a replica that received a snapshot instead of copying does not vote in the new shard's first
//! election.

use super::{
    Directory, DirectoryError, KEYS_GROUP, Placement, Shards, View,
    measured_size::{MeasuredSize, ShardProgress},
    merge::is_merging,
};
use banyan_model::{
    path::Slot,
    placement::{NodeId, PlannedSplit, Shard, ShardId, SplitHistory, SplitProgress, SplitStep},
};
use banyan_proto::{release::Feature, v1};
use banyan_raft::{Group, GroupStatus};
use banyan_storage::{GroupId, internal::committed_bytes};
use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    error::Error,
    time::{Duration, Instant},
};
use tokio::time::{sleep, timeout};

/// Interval between checks while the metadata does not change.
const PERIOD: Duration = Duration::from_millis(500);
/// Maximum delay between two steps. The shard gets at least as much time for requests as the last step took, up to this
/// limit.
const STEP_DELAY_MAX: Duration = Duration::from_millis(50);
/// Time to wait for a lagging replica. Without that replica, the new shard starts with one replica fewer.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
/// A replica that lags by fewer entries will receive the copied records shortly.
const BEHIND_MAX: u64 = 500;
/// Polling interval while a split waits for the new shard's leader, followed by the interval and number of election
/// attempts in the new shard.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const CAMPAIGN: Duration = Duration::from_millis(100);
const CAMPAIGNS: u32 = 20;
/// Interval between checks for outdated sizes.
const MEASURE_PERIOD: Duration = Duration::from_secs(60);

/// A shard leader's data on split candidates, which it reports to the metadata leader.
#[derive(Default)]
pub(super) struct SplitCandidates {
    /// Splits whose data is copied, with the completion time and whether the replicas have caught up.
    ready: BTreeMap<ShardId, (v1::PlannedSplit, Instant, bool)>,
    sizes: BTreeMap<ShardId, MeasuredSize>,
    writes: BTreeMap<ShardId, v1::Halves>,
}

/// The split report for one shard.
#[derive(Default)]
pub(super) struct Report {
    pub(super) ready: Option<v1::PlannedSplit>,
    pub(super) size: Option<v1::Halves>,
    pub(super) writes: Option<v1::Halves>,
}

/// Returns the metadata with planned splits, omitting shards that cannot be split now. If `together` is true, the
/// splits may run concurrently with others.
pub(super) fn plan(
    mut state: v1::DirectoryState,
    splits: &[v1::PlannedSplit],
    together: bool,
) -> v1::DirectoryState {
    let mut shards: Vec<Shard> = state.shards.iter().map(Shard::from).collect();
    let mut is_changed = false;
    for split in splits {
        if split.child < next_number(&state, &shards)
            || refusal(&shards, split, together).is_some()
            || is_merging(&state.merges, ShardId(split.shard))
        {
            continue;
        }
        for (info, shard) in state.shards.iter_mut().zip(&mut shards) {
            if info.shard == split.shard {
                info.split = Some(*split);
                *shard = Shard::from(&*info);
                is_changed = true;
            }
        }
    }
    state.epoch += u64::from(is_changed);
    state
}

/// Returns the reason why a shard cannot be split now, with the remedy, if there is such a reason. If `together` is
/// true, the shard may be split concurrently with shards on other nodes.
pub(super) fn refusal(shards: &[Shard], plan: &v1::PlannedSplit, together: bool) -> Option<String> {
    let Some(shard) = shards.iter().find(|shard| shard.id.0 == plan.shard) else {
        return Some(format!("shard {} does not exist", plan.shard));
    };
    let first = shard.first.0;
    let last = shard.last.0;
    let shares_node = |other: &Shard| other.replicas.iter().any(|node| shard.replicas.contains(node));
    let is_before = |other: &&Shard| is_splitting(other) && (!together || shares_node(other));
    if let Some(other) = shards.iter().find(is_before) {
        return Some(format!("shard {} is being split: wait until the split has finished", other.id.0));
    }
    if shard.moving || !shard.leaving.is_empty() {
        return Some(format!("shard {} is moving: wait until the move has finished", plan.shard));
    }
    if first == last {
        return Some(format!("shard {} has only one slot and cannot be split", plan.shard));
    }
    if plan.at != 0 && !(first + 1..=last).contains(&plan.at) {
        return Some(format!(
            "shard {} cannot be split at {:016x}: the new shard's first slot must be between {:016x} and {last:016x}",
            plan.shard,
            plan.at,
            first + 1
        ));
    }
    None
}

fn is_splitting(shard: &Shard) -> bool {
    shard.split.is_some() || shard.is_unborn()
}

/// Returns the metadata after the new shard has received its slots.
pub(super) fn part(mut state: v1::DirectoryState, plan: v1::PlannedSplit) -> v1::DirectoryState {
    let is_it = |shard: &v1::ShardInfo| {
        shard.split.is_some_and(|split| (split.shard, split.child) == (plan.shard, plan.child))
            && shard.first_slot < plan.at
            && plan.at <= shard.last_slot
    };
    let Some(at) = state.shards.iter().position(is_it) else { return state };
    let shard = &mut state.shards[at];
    let child = v1::ShardInfo {
        shard: plan.child,
        first_slot: plan.at,
        last_slot: shard.last_slot,
        replicas: shard.replicas.clone(),
        moving: true,
        // The new shard's first leader writes the entry at index 1; a replica without initial data does not vote until
        // it has that entry.
        members_at: 1,
        parent: shard.shard,
        ..Default::default()
    };
    (shard.last_slot, shard.split) = (plan.at - 1, None);
    state.shards.insert(at + 1, child);
    state.epoch += 1;
    state
}

/// Starts an election in a new shard as soon as other nodes have it, too, instead of waiting for a timeout.
pub(super) async fn lead_first(group: Group) {
    for _ in 0..CAMPAIGNS {
        if group.leader().is_some() {
            return;
        }
        group.campaign().await;
        sleep(CAMPAIGN).await;
    }
}

impl Directory {
    /// Executes the planned splits of the shards that this node leads.
    pub(super) async fn split_shards<S: Shards>(&self, shards: &S) -> Result<Infallible, DirectoryError> {
        let mut views = self.views();
        loop {
            let view = views.borrow_and_update().clone();
            let all = view.as_ref().map_or(&[][..], |view| &view.map.shards.shards);
            // All shards of the cluster are scanned only when the metadata changes.
            let history = SplitHistory::of(all);
            let local =
                view.iter().flat_map(|view| view.placed_on(self.node()).map(move |shard| (view, shard.id)));
            let local: Vec<_> = local.filter(|(_, id)| id.0 != KEYS_GROUP).collect();
            loop {
                for (view, id) in &local {
                    self.check_shard(shards, view, *id, history.is_splitting(*id)).await;
                }
                if let Ok(changed) = timeout(PERIOD, views.changed()).await {
                    break changed.map_err(|_| DirectoryError::Stopped)?;
                }
            }
        }
    }

    /// Records the write count of a local shard. If this node leads the shard, also reopens or splits it when that is
    /// due.
    async fn check_shard<S: Shards>(&self, shards: &S, view: &View, id: ShardId, is_listed: bool) {
        if let Some(writes) = shards.writes(id) {
            self.inner.splits.lock().writes.insert(id, writes);
        }
        let Some(group) = self.led(id.0) else { return };
        if let Err(error) = self.reopen(shards, view, id).await {
            tracing::debug!(
                shard = id.0,
                error = &*error as &dyn Error,
                "failed to reopen the shard; will retry"
            );
        }
        if let Err(error) = self.split(shards, id, &group, is_listed).await {
            tracing::debug!(shard = id.0, error = &*error as &dyn Error, "split step failed; will retry");
        }
    }

    /// Advances the split of a shard as far as currently possible. `is_listed` is true if the metadata lists the shard
    /// as being split.
    async fn split<S: Shards>(
        &self,
        shards: &S,
        id: ShardId,
        group: &Group,
        is_listed: bool,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        // The shard's log must enable the split feature before it may contain split entries.
        if !group.uses(Feature::Split) {
            return Ok(());
        }
        let views = self.views();
        let mut progress = shards.split(id, SplitStep::Look).await?;
        if !is_listed && !matches!(progress, SplitProgress::Parted(_) | SplitProgress::Removing(_)) {
            return Ok(());
        }
        loop {
            let view = views.borrow().clone();
            let Some(view) = view else { return Ok(()) };
            let Some(step) = self.next_step(shards, &view, id, group, progress).await? else { return Ok(()) };
            let start = Instant::now();
            let is_copying = matches!(step, SplitStep::Prepare(_) | SplitStep::CleanUp(_));
            let repeats = matches!((&step, progress), (SplitStep::Part(..), SplitProgress::Parted(_)));
            let next = shards.split(id, step).await?;
            if next != progress {
                tracing::info!(shard = id.0, progress = ?next, "shard split advanced");
            }
            progress = next;
            if repeats {
                // The new shard has no leader yet; the next round checks again.
                return Ok(());
            }
            sleep(if is_copying { start.elapsed().min(STEP_DELAY_MAX) } else { POLL_INTERVAL }).await;
        }
    }

    async fn next_step<S: Shards>(
        &self,
        shards: &S,
        view: &View,
        id: ShardId,
        group: &Group,
        progress: SplitProgress,
    ) -> Result<Option<SplitStep>, Box<dyn Error + Send + Sync>> {
        let all = &view.map.shards.shards;
        let Some(shard) = all.iter().find(|shard| shard.id == id) else { return Ok(None) };
        let child = all.iter().find(|child| child.is_unborn() && child.parent == Some(id));
        let members = || group.status().voters.into_iter().collect();
        Ok(match (progress, shard.split, child) {
            (SplitProgress::Removing(child), ..) => Some(SplitStep::CleanUp(child)),
            (SplitProgress::Parted(child), ..) => match self.inner.groups.get(GroupId(child.0)) {
                Some(group) if group.leader().is_some() => Some(SplitStep::CleanUp(child)),
                // Propose the step again: a new entry tells the other replicas that the previous one is committed.
                _ => Some(SplitStep::Part(PlannedSplit { child, at: None }, members())),
            },
            (SplitProgress::Done | SplitProgress::Copying, Some(split), _) => {
                let at = match (split.at, progress) {
                    (None, SplitProgress::Done) => Some(self.middle(shards, shard).await?),
                    // The slot was stored when copying started.
                    (at, _) => at,
                };
                Some(SplitStep::Prepare(PlannedSplit { at, ..split }))
            }
            (SplitProgress::Ready(at), Some(split), _) => {
                self.is_ready(
                    v1::PlannedSplit { shard: id.0, at: at.0, child: split.child.0 },
                    &group.status(),
                );
                None
            }
            (SplitProgress::Ready(at), None, Some(child)) => {
                Some(SplitStep::Part(PlannedSplit { child: child.id, at: Some(at) }, members()))
            }
            _ => None,
        })
    }

    /// Returns the slot that halves the data of a shard.
    async fn middle<S: Shards>(
        &self,
        shards: &S,
        shard: &Shard,
    ) -> Result<Slot, Box<dyn Error + Send + Sync>> {
        let size = shards.measure(shard.id).await?;
        // Each side must get at least one slot.
        Ok(Slot(size.middle.clamp(shard.first.0 + 1, shard.last.0)))
    }

    /// Records for the metadata leader that a shard is ready to split. The split is reported once all replicas have
    /// caught up, or after `CATCH_UP_TIMEOUT`.
    fn is_ready(&self, split: v1::PlannedSplit, status: &GroupStatus) {
        let is_caught_up = self.all_caught_up(status);
        let mut splits = self.inner.splits.lock();
        let since = match splits.ready.get(&ShardId(split.shard)) {
            Some((before, since, _)) if *before == split => *since,
            _ => Instant::now(),
        };
        splits.ready.insert(ShardId(split.shard), (split, since, is_caught_up));
    }

    /// Returns true if all replicas of a group that this node leads respond and have nearly all entries.
    pub(super) fn all_caught_up(&self, status: &GroupStatus) -> bool {
        let last = status.last_index.unwrap_or_default();
        let is_caught_up = |node: &NodeId| {
            *node == self.node()
                || status.answering.contains(node)
                    && status.matched.get(node).is_some_and(|matched| matched + BEHIND_MAX >= last)
        };
        status.voters.iter().all(is_caught_up)
    }

    /// Returns the size in bytes of a shard that this node leads, as last measured.
    pub fn size(&self, shard: u64) -> Option<u64> {
        self.inner.splits.lock().sizes.get(&ShardId(shard)).map(|measured| measured.size.amount)
    }

    /// Returns the report on a shard that this node leads, for the metadata leader.
    pub(super) fn split_report(&self, shard: u64) -> Report {
        let splits = self.inner.splits.lock();
        let is_due = |(_, since, is_caught_up): &&(_, Instant, bool)| {
            *is_caught_up || since.elapsed() >= CATCH_UP_TIMEOUT
        };
        Report {
            ready: splits.ready.get(&ShardId(shard)).filter(is_due).map(|(split, ..)| *split),
            size: splits.sizes.get(&ShardId(shard)).map(|measured| measured.size),
            writes: splits.writes.get(&ShardId(shard)).copied(),
        }
    }

    /// Measures the shards that this node leads, if shards are split by size. A shard cannot be larger than all data on
    /// the node's disk, so a small node does not have to read anything.
    pub(super) async fn measure_shards<S: Shards>(&self, shards: &S) -> Result<Infallible, DirectoryError> {
        let bytes_max = self.inner.config.placement.split_above_bytes;
        if bytes_max == 0 {
            return std::future::pending().await;
        }
        let views = self.views();
        loop {
            sleep(MEASURE_PERIOD).await;
            let store = self.inner.store.clone();
            let stats = tokio::task::spawn_blocking(move || store.stats()).await;
            // The closure cannot panic and is not cancelled; if the runtime is shutting down, so is this node.
            if stats.map_err(|_| DirectoryError::Stopped)?.state_disk_bytes < bytes_max {
                continue;
            }
            let view = views.borrow().clone();
            for shard in view.iter().flat_map(|view| &view.map.shards.shards) {
                if self.led(shard.id.0).is_none() {
                    continue;
                }
                let progress = ShardProgress {
                    at: Instant::now(),
                    slots: (shard.first, shard.last),
                    committed_bytes: committed_bytes(&self.inner.store.state(GroupId(shard.id.0))),
                };
                let is_current = |measured: &MeasuredSize| !measured.is_outdated(progress, bytes_max);
                if self.inner.splits.lock().sizes.get(&shard.id).is_some_and(is_current) {
                    continue;
                }
                match shards.measure(shard.id).await {
                    Ok(size) => {
                        self.inner.splits.lock().sizes.insert(shard.id, MeasuredSize { size, progress });
                    }
                    Err(error) => {
                        tracing::debug!(
                            shard = shard.id.0,
                            error = &*error as &dyn Error,
                            "failed to measure the shard's size"
                        );
                    }
                }
            }
        }
    }
}

/// Selects shards to split according to the settings, from the reports of their leaders.
#[derive(Default)]
pub(super) struct SplitPlanner {
    writes: BTreeMap<ShardId, Writes>,
}

/// Last write count that a shard's leader reported.
struct Writes {
    amount: u64,
    at: Instant,
    /// Time since which the rate has been too high.
    busy: Option<Instant>,
}

/// Time for which the write rate must be too high.
const BUSY_FOR: Duration = Duration::from_secs(60);
/// Minimum interval between two compared counts.
const COUNTED_EVERY: Duration = Duration::from_secs(1);
/// Minimum share of each side in percent: a split cannot divide a single subtree.
const SIDE_MIN_PERCENT: u32 = 10;

impl SplitPlanner {
    /// Returns the shards to split now, with their split slots: one shard or, with `together`, any number that share no
    /// node. The new shards have no numbers yet. `reports` come from shard leaders.
    pub(super) fn next<'a>(
        &mut self,
        placement: &Placement,
        shards: &[Shard],
        reports: impl Iterator<Item = &'a v1::ReplicaReport>,
        now: Instant,
        are_up: impl Fn(&Shard) -> bool,
        together: bool,
    ) -> Vec<v1::PlannedSplit> {
        let splitting = shards.iter().filter(|shard| is_splitting(shard));
        let mut busy: BTreeSet<NodeId> = splitting.flat_map(|shard| &shard.replicas).copied().collect();
        let mut splits = Vec::new();
        let by_number: BTreeMap<u64, &Shard> = shards.iter().map(|shard| (shard.id.0, shard)).collect();
        for report in reports {
            let Some(shard) = by_number.get(&report.group).copied() else { continue };
            let is_too_busy = self.is_too_busy(shard.id, report, placement.split_above_writes, now);
            let of_size = report
                .size
                .filter(|size| placement.split_above_bytes > 0 && size.amount > placement.split_above_bytes);
            for halves in of_size.into_iter().chain(report.writes.filter(|_| is_too_busy)) {
                let sides = SIDE_MIN_PERCENT..=100 - SIDE_MIN_PERCENT;
                // A size measured before the last split refers to other slots.
                let is_inside = shard.first.0 < halves.middle && halves.middle <= shard.last.0;
                let is_free = if together {
                    shard.replicas.iter().all(|node| !busy.contains(node))
                } else {
                    busy.is_empty()
                };
                let split = v1::PlannedSplit { shard: shard.id.0, at: halves.middle, child: 0 };
                if is_inside
                    && is_free
                    && sides.contains(&halves.below_percent)
                    && are_up(shard)
                    && refusal(std::slice::from_ref(shard), &split, together).is_none()
                {
                    busy.extend(&shard.replicas);
                    splits.push(split);
                }
            }
        }
        splits
    }

    fn is_too_busy(&mut self, shard: ShardId, report: &v1::ReplicaReport, most: u64, now: Instant) -> bool {
        let Some(writes) = report.writes.filter(|_| most > 0) else { return false };
        let new = || Writes { amount: writes.amount, at: now, busy: None };
        let entry = self.writes.entry(shard).or_insert_with(new);
        let took = now.saturating_duration_since(entry.at);
        if took >= COUNTED_EVERY {
            // A new leader counts from zero.
            let more = writes.amount.saturating_sub(entry.amount);
            let is_busy = more as f64 / took.as_secs_f64() > most as f64;
            let busy = is_busy.then(|| entry.busy.unwrap_or(now));
            *entry = Writes { amount: writes.amount, at: now, busy };
        }
        entry.busy.is_some_and(|since| now.saturating_duration_since(since) >= BUSY_FOR)
    }
}

/// Returns the number for the next new shard. Numbers are never reused, and planned splits have theirs already.
pub(super) fn next_number(state: &v1::DirectoryState, shards: &[Shard]) -> u64 {
    let planned = shards.iter().filter_map(|shard| shard.split).map(|split| split.child);
    let known = shards.iter().map(|shard| shard.id).chain(planned).map(|id| id.0);
    known.chain([state.merged_max]).max().unwrap_or_default() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shards() -> Vec<Shard> {
        let shard = |id, first, last| Shard::founded(ShardId(id), Slot(first), Slot(last), vec![NodeId(1)]);
        vec![shard(1, 0, 999), shard(2, 1_000, u64::MAX)]
    }

    fn report(group: u64, size: Option<v1::Halves>, writes: Option<v1::Halves>) -> v1::ReplicaReport {
        v1::ReplicaReport { group, leads: true, size, writes, ..Default::default() }
    }

    fn halves(amount: u64, middle: u64, below_percent: u32) -> Option<v1::Halves> {
        Some(v1::Halves { amount, middle, below_percent })
    }

    #[test]
    fn a_node_takes_part_in_one_split_at_a_time() {
        // Shard 1 and 2 on node 1, 3 on node 2, 4 on node 3.
        let shard = |(id, node): (u64, u64)| {
            let first = Slot((id - 1) * 1_000);
            Shard::founded(ShardId(id), first, Slot(first.0 + 999), vec![NodeId(node)])
        };
        let shards: Vec<Shard> = [(1, 1), (2, 1), (3, 2), (4, 3)].map(shard).into();
        let placement = Placement { split_above_bytes: 100, ..Placement::default() };
        let reports = [1, 2, 3, 4].map(|id| report(id, halves(101, (id - 1) * 1_000 + 500, 50), None));
        let splits = |together| {
            let now = Instant::now();
            SplitPlanner::default().next(&placement, &shards, reports.iter(), now, |_| true, together)
        };
        let numbers =
            |splits: &[v1::PlannedSplit]| splits.iter().map(|split| split.shard).collect::<Vec<_>>();
        assert_eq!(numbers(&splits(false)), [1], "some member supports only one split at a time");
        assert_eq!(numbers(&splits(true)), [1, 3, 4]);

        let state =
            v1::DirectoryState { shards: shards.iter().map(Into::into).collect(), ..Default::default() };
        let planned = |state: v1::DirectoryState, together| {
            let all = [1, 2, 3, 4].map(|id| v1::PlannedSplit { shard: id, at: 0, child: 4 + id });
            let next = plan(state, &all, together);
            let planned = next.shards.iter().filter(|shard| shard.split.is_some());
            (planned.map(|shard| shard.shard).collect::<Vec<_>>(), next.epoch)
        };
        assert_eq!(planned(state.clone(), false), (vec![1], 1));
        assert_eq!(planned(state, true), (vec![1, 3, 4], 1));
    }

    #[test]
    fn a_shard_that_is_too_large_is_split_where_that_helps() {
        let placement = Placement { split_above_bytes: 100, ..Placement::default() };
        let off = Placement { split_above_bytes: 0, ..Placement::default() };
        let moving = |mut shards: Vec<Shard>| {
            shards[1].moving = true;
            shards
        };
        let planned = Some(v1::PlannedSplit { shard: 2, at: 5_000, child: 0 });
        for (placement, shards, size, expected) in [
            (&placement, shards(), halves(101, 5_000, 50), planned),
            (&placement, shards(), halves(100, 5_000, 50), None),
            (&off, shards(), halves(101, 5_000, 50), None),
            // Nearly all data is on one side.
            (&placement, shards(), halves(101, 5_000, 95), None),
            // Measured before the last split.
            (&placement, shards(), halves(101, 500, 50), None),
            (&placement, moving(shards()), halves(101, 5_000, 50), None),
        ] {
            let reports = [report(1, None, None), report(2, size, None)];
            let next = |is_up| {
                let now = Instant::now();
                let splits =
                    SplitPlanner::default().next(placement, &shards, reports.iter(), now, |_| is_up, false);
                splits.first().copied()
            };
            assert_eq!(next(true), expected, "{size:?}");
            assert_eq!(next(false), None, "a replica is unreachable");
        }
    }

    #[test]
    fn a_shard_is_split_after_exceeding_the_write_limit_for_a_minute() {
        let placement = Placement { split_above_writes: 10, ..Placement::default() };
        let mut wanted = SplitPlanner::default();
        let begun = Instant::now();
        let shards = shards();
        let mut look = |after: u64, writes: u64| {
            let reports = [report(1, None, halves(writes, 500, 40))];
            let now = begun + Duration::from_secs(after);
            !wanted.next(&placement, &shards, reports.iter(), now, |_| true, false).is_empty()
        };
        // Eleven writes per second, then a pause, then eleven per second again.
        let busy: Vec<bool> = (0..=60).map(|after| look(after, after * 11)).collect();
        assert!(busy.iter().all(|is_due| !is_due), "not before a minute is over");
        assert!(!look(61, 60 * 11));
        assert!((62..=121).all(|after| !look(after, after * 11)), "the minute starts again");
        assert!(look(122, 122 * 11));
    }
}
