//! Uploads the new log entries of all groups that this node leads, as one segment per interval.

use super::{Backups, Cause, Config, cursors::UploadedSnapshot, snapshots::is_from_the_future};
use crate::clock;
use banyan_backup::{NewRun, SegmentWriter, internal::checkpoint_after};
use banyan_model::placement::Shard;
use banyan_program::backoff;
use banyan_proto::v1::{ShardExtent, ShippingCursor};
use banyan_raft::{Group, LogPosition, ReadProof, internal::failed_command};
use std::{
    collections::BTreeMap,
    mem,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

/// Size of the entries in a segment. A node with more uploads the next segment immediately.
const SEGMENT_BYTES: usize = 16 << 20;
/// An upload may take this long, plus a second for each `SLOWEST_BYTES_PER_SECOND`.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(10);
const SLOWEST_BYTES_PER_SECOND: usize = 64 << 10;
/// Number of rounds for which a leader lets another replica ship the entries that it lacks, as it does after a move.
const ROUNDS_LACKING_MAX: u32 = 4;

/// A replica at one moment.
struct Observation {
    group: Group,
    /// Set if the replica was the leader, so that no entry after `applied` had been acknowledged.
    led_term: Option<u64>,
    /// True if the group cannot apply the entry after `applied`, so that it has acknowledged no later one either.
    is_halted: bool,
    applied: LogPosition,
    extent: Option<ShardExtent>,
}

struct Shipper<'a> {
    backups: &'a Backups,
    writer: SegmentWriter,
    /// Number of rounds since which a group's log does not continue from its cursor.
    lacking: BTreeMap<u64, u32>,
}

impl Backups {
    pub(super) async fn ship_logs(
        self: Arc<Self>,
        config: Config,
        writer: SegmentWriter,
        mut draining: watch::Receiver<bool>,
    ) {
        let mut shipper = Shipper { backups: &self, writer, lacking: BTreeMap::new() };
        let mut views = self.node.directory.views();
        let mut failures = 0;
        loop {
            let is_last = *draining.borrow() || draining.has_changed().is_err();
            let mut due = Instant::now() + config.interval;
            match shipper.round().await {
                Ok(has_more) => {
                    if mem::take(&mut failures) > 0 {
                        tracing::info!("log shipping has recovered");
                    }
                    if has_more {
                        continue;
                    }
                }
                Err(error) => {
                    tracing::warn!(error, "failed to ship the logs; will retry");
                    self.counters.failures.fetch_add(1, Ordering::Relaxed);
                    self.state.lock().is_store_available = false;
                    due = Instant::now() + backoff::doubled(config.tick(), config.interval, failures);
                    failures += 1;
                }
            }
            if is_last {
                return;
            }
            while Instant::now() < due {
                tokio::select! {
                    () = sleep(config.tick().min(due - Instant::now())) => {}
                    Ok(()) = views.changed() => {}
                    _ = draining.changed() => break,
                }
                if failures == 0 && shipper.is_urgent() {
                    break;
                }
                if failures == 0 && self.awaits_snapshot() {
                    self.exchange_cursors(Vec::new()).await;
                }
            }
        }
    }

    /// Returns true if a follower knows of no snapshot of its group, and would take another one if it became the leader.
    fn awaits_snapshot(&self) -> bool {
        let state = self.state.lock();
        self.replicas().iter().filter(|group| !group.leadership().borrow().is_me).any(|group| {
            let cursor = state.cursors.get(&group.id().0).filter(|cursor| cursor.snapshot.is_some());
            cursor.map(|cursor| cursor.extent) != self.extent(group.id().0)
        })
    }

    fn observe(&self, group: Group) -> Option<Observation> {
        let leadership = *group.leadership().borrow();
        let extent = self.extent(group.id().0)?;
        let applied = group.applied()?;
        let is_stable = self.extent(group.id().0) == Some(extent);
        is_stable.then(|| Observation {
            group,
            led_term: leadership.ready.then_some(leadership.term),
            is_halted: false,
            applied,
            extent,
        })
    }
}

impl Shipper<'_> {
    /// Returns true if waiting for the interval would delay the recovery point or widen a gap in the archive.
    fn is_urgent(&self) -> bool {
        let Some(view) = self.backups.node.directory.views().borrow().clone() else { return false };
        let state = self.backups.state.lock();
        let is_urgent = |shard: &Shard| {
            let id = shard.id.0;
            let Some(seen) = self.backups.node.groups.get(id).and_then(|group| self.backups.observe(group))
            else {
                return false;
            };
            let is_merging = view
                .state
                .merges
                .iter()
                .any(|merge| merge.nodes.is_empty() && [merge.shard, merge.into].contains(&id));
            let is_current =
                |cursor: &ShippingCursor| cursor.extent == seen.extent && Some(cursor.term) == seen.led_term;
            seen.led_term.is_some()
                && (shard.moving
                    || shard.split.is_some()
                    || is_merging
                    || !state.cursors.get(&id).is_some_and(is_current))
        };
        !self.lacking.is_empty()
            || !state.requested.is_empty()
            || !state.uploaded.is_empty()
            || view.placed().any(is_urgent)
    }

    /// Uploads a segment, unless this node has nothing to report. Returns true if more entries are waiting.
    async fn round(&mut self) -> Result<bool, Cause> {
        let backups = self.backups;
        backups.exchange_cursors(self.lacking.keys().copied().collect()).await;
        let is_confirmed = clock::is_confirmed();
        let complete_ms = clock::now().0;
        let observed = self.observe_all().await;
        if !observed.is_empty() && !is_confirmed {
            return Err(
                "the other nodes have not confirmed the time; synchronize the clocks if this persists".into(),
            );
        }
        let lacked = mem::take(&mut self.lacking);
        let mut runs = Vec::new();
        let mut bytes = 0;
        let mut has_more = false;
        for (position, seen) in observed.iter().enumerate() {
            let id = seen.group.id().0;
            let share = SEGMENT_BYTES.saturating_sub(bytes) / (observed.len() - position);
            let Some(mut cursor) = self.cursor(seen) else { continue };
            let from = (cursor.term, cursor.index);
            match backups.node.groups.read_applied(&seen.group, from, seen.applied, share)? {
                Some((entries, last)) => {
                    bytes += entries.iter().map(bytes::Bytes::len).sum::<usize>();
                    has_more |= last != seen.applied;
                    if let Some(uploaded) = backups.state.lock().uploaded.get(&id) {
                        adopt(&mut cursor, uploaded, last.1);
                    }
                    runs.push(NewRun::new(
                        cursor,
                        entries,
                        last,
                        (seen.led_term.is_some() || seen.is_halted) && last == seen.applied,
                    ));
                }
                None if seen.led_term.is_none() => {}
                None => match lacked.get(&id).map_or(0, |rounds| rounds + 1) {
                    ROUNDS_LACKING_MAX => {
                        self.report_gap(id);
                        runs.push(NewRun::new(self.restart(seen), Vec::new(), seen.applied, false));
                    }
                    rounds => drop(self.lacking.insert(id, rounds)),
                },
            }
        }
        if !runs.is_empty() {
            self.upload(runs, bytes, complete_ms).await?;
        }
        backups.drop_settled_uploads();
        backups.store_cursors()?;
        Ok(has_more)
    }

    async fn upload(&mut self, runs: Vec<NewRun>, bytes: usize, complete_ms: i64) -> Result<(), Cause> {
        if let Some(fault_ms) = self.backups.fault_ms() {
            checkpoint_after(&mut self.writer, fault_ms);
        }
        let limit = UPLOAD_TIMEOUT + Duration::from_secs((bytes / SLOWEST_BYTES_PER_SECOND) as u64);
        let upload = timeout(limit, self.writer.write(runs, complete_ms, clock::now().0)).await;
        let advanced =
            upload.map_err(|_| format!("the store did not accept {bytes} bytes within {limit:?}"))??;
        self.backups.counters.count_upload(bytes as u64);
        let mut state = self.backups.state.lock();
        state.cursors.extend(advanced.into_iter().map(|cursor| (cursor.group, cursor)));
        state.is_store_available = true;
        Ok(())
    }

    /// Returns the groups to ship, the smallest backlog first. A leader counts only if it still leads in the same term after
    /// its position was read. Sleeping groups are not woken.
    async fn observe_all(&self) -> Vec<Observation> {
        let backups = self.backups;
        let all = backups.replicas().into_iter().filter_map(|group| backups.observe(group));
        let (led, mut observed): (Vec<_>, Vec<_>) = all.partition(|seen| seen.led_term.is_some());
        // Without a leader, a halted group would hold back the restorable time of all others.
        for seen in observed.iter_mut().filter(|seen| failed_command(&seen.group).is_some()) {
            let halt = (backups.node.halt)(seen.group.id().0).await;
            let own = (backups.node.directory.node(), seen.applied.1 + 1);
            seen.is_halted = halt.is_some_and(|halt| (halt.node, halt.command.index) == own);
        }
        let groups: Vec<Group> = led.iter().map(|seen| seen.group.clone()).collect();
        let confirmations = backups.node.groups.confirm_reads(&groups, ReadProof::Lease).await;
        let mut state = backups.state.lock();
        observed.retain(|seen| seen.is_halted || state.requested.contains(&seen.group.id().0));
        state.requested.clear();
        for (seen, confirmation) in led.into_iter().zip(confirmations) {
            if confirmation.is_ok() && seen.led_term == Some(seen.group.leadership().borrow().term) {
                observed.push(seen);
            }
        }
        observed.sort_by_cached_key(|seen| {
            state.cursors.get(&seen.group.id().0).map(|cursor| seen.group.log_bytes_after(cursor.index))
        });
        observed
    }

    /// Returns the cursor to continue. Only a leader starts a new generation.
    fn cursor(&self, seen: &Observation) -> Option<ShippingCursor> {
        let id = seen.group.id().0;
        let state = self.backups.state.lock();
        let known = state.cursors.get(&id).filter(|cursor| cursor.extent == seen.extent).cloned();
        let is_lost = known
            .as_ref()
            .and_then(|known| known.snapshot.as_ref())
            .is_some_and(|own| self.backups.is_broken(id, own) || is_from_the_future(own, clock::now().0));
        drop(state);
        if seen.led_term.is_none() || known.is_some() && !is_lost {
            return known;
        }
        if is_lost {
            self.report_gap(id);
        }
        Some(self.restart(seen))
    }

    /// Starts a generation at the applied entry. The log is shipped from there while the snapshot is being uploaded.
    fn restart(&self, seen: &Observation) -> ShippingCursor {
        let group = seen.group.id().0;
        let mut state = self.backups.state.lock();
        let cursor = state.cursors.entry(group).or_default();
        *cursor = ShippingCursor {
            group,
            generation: clock::now().0.max(cursor.generation + 1),
            extent: seen.extent,
            term: seen.applied.0,
            index: seen.applied.1,
            complete_ms: cursor.complete_ms,
            ..ShippingCursor::default()
        };
        cursor.clone()
    }

    fn report_gap(&self, group: u64) {
        tracing::warn!(
            group,
            "the archived log cannot be continued; it has a gap until the next snapshot is stored"
        );
        self.backups.counters.gaps.fetch_add(1, Ordering::Relaxed);
    }
}

/// Switches a cursor that is about to reach `index` to a new snapshot, once the previous one covers the time up to it.
fn adopt(cursor: &mut ShippingCursor, uploaded: &UploadedSnapshot, index: u64) {
    let snapshot = &uploaded.snapshot;
    let is_covered = cursor.snapshot.is_none() || cursor.complete_ms >= snapshot.taken_ms;
    if uploaded.generation == cursor.generation && index >= snapshot.index && is_covered {
        cursor.snapshot = Some(snapshot.clone());
        cursor.log_bytes = cursor.log_bytes.saturating_sub(uploaded.log_bytes);
        cursor.log_since_ms = if cursor.index > snapshot.index { uploaded.begun_ms } else { 0 };
    }
}
