//! Shard split: transfers slots from a shard to a new one. The split runs as bounded steps, which are entries in the
//! shard's log.
//!
//! Records under a slot stay where they are. The shard's own records (the index, expiry times, queues, recorded
//! replies) are stored under its shard id. Those that the new shard needs are copied to the new shard's id while
//! requests continue, and a change to a copied record is made in both places. One cutover entry then completes the
//! transfer: after it, the slots belong to the new shard. The same batch completes the new shard's initial state on
//! every replica that applies the entry. The old shard's remaining copies are removed afterwards.
//!
//! ```text
//! copying -> copied -> parted -> removing -> done
//! ```
//!
//! A request that follows the cutover entry is not applied, and gets the response [`ELSEWHERE`]. Both shards have the
//! recorded replies, so a retry of a request that was applied here gets the same reply from the new shard.
//!
//! The leader stops serving the moving slots as soon as it proposes the cutover entry, because other replicas may apply
//! the entry first, and the new shard may then accept a write.
//!
//! Invariants: the effect of a step depends only on the state, because it is applied in its own batch; the shard is not
//! copied to other nodes until the new shard is certain to have a quorum (`Territory::is_whole`).

use super::{
    territory::{Acceptor, SplitState, Step, Territory, goes},
    view::{self, ViewError},
};
use crate::subtree::{ShardError, ShardHandle};
use banyan_model::{
    deferred::{DeferredRequest, RequestTotals},
    key::{self, Key, RecordOwner, Space},
    path::Slot,
    placement::{NodeId, PlannedSplit, Shard, ShardId, SlotHistogram, SplitProgress, SplitStep},
    record::Record,
    saf::Rcat,
};
use banyan_proto::{convert, v1};
use banyan_storage::{Batch, GroupId, GroupState, ReadView};
use bytes::Bytes;
use std::{collections::BTreeMap, ops::ControlFlow, time::Duration};

/// Reply to a command for a slot that has moved to another shard. No response has this encoding.
pub(crate) const ELSEWHERE: &[u8] = &[0xff];

/// Maximum number of records in a step, which blocks everything else for a few milliseconds.
pub(super) const RECORDS_MAX: u32 = 2_000;
/// Maximum bytes in a step: recorded replies may be large, because they contain the requested content.
pub(super) const BYTES_MAX: u32 = 4 << 20;

impl Territory {
    fn progress(&self) -> SplitProgress {
        let Some(SplitState { child, at, step }) = &self.parting else { return SplitProgress::Done };
        match step {
            Step::Copying(_) => SplitProgress::Copying,
            Step::Copied => SplitProgress::Ready(*at),
            Step::Parted => SplitProgress::Parted(*child),
            Step::Removing(_) => SplitProgress::Removing(*child),
        }
    }
}

impl ShardHandle {
    /// Executes a split step and returns the resulting progress. Steps are idempotent.
    ///
    /// # Errors
    /// [`ShardError`]. Every step except `SplitStep::Look` requires the leader.
    pub async fn split(&self, step: SplitStep) -> Result<SplitProgress, ShardError> {
        let part = |PlannedSplit { child, at }: PlannedSplit| v1::Part {
            child: child.0,
            at: at.map_or(0, |at| at.0),
            records_max: RECORDS_MAX,
            bytes_max: BYTES_MAX,
            ..Default::default()
        };
        let part = match step {
            SplitStep::Look => None,
            SplitStep::Prepare(split) => Some(part(split)),
            SplitStep::Part(split, voters) => {
                Some(v1::Part { voters: voters.into_iter().map(|node| node.0).collect(), ..part(split) })
            }
            SplitStep::CleanUp(child) => {
                Some(v1::Part { born: true, ..part(PlannedSplit { child, at: None }) })
            }
        };
        let owned_slots = &self.inner.owned_slots;
        if let Some(part) = part {
            if let (SplitProgress::Ready(at), false) = (owned_slots.now().progress(), part.voters.is_empty())
            {
                owned_slots.close(at);
            }
            let proposed = self.propose_in_any_mode(convert::part_to_bytes(part)).await;
            // If the outcome is unknown, the entry may still be committed. It will be applied before there is a new
            // leader, so the slots stay closed until then.
            if !matches!(proposed, Err(ShardError::OutcomeUnknown(_))) {
                owned_slots.open();
            }
            proposed?;
        }
        // The proposal completes only once its result is visible in this replica's state.
        Ok(owned_slots.now().progress())
    }
}

/// Applies one step to a shard's state. `None` if it changes nothing.
pub(crate) fn apply(
    shard: ShardId,
    territory: &Territory,
    state: &GroupState,
    part: &v1::Part,
    batch: &mut Batch,
) -> Result<Option<Territory>, ViewError> {
    let view = &state.view();
    let maxima = (part.records_max.max(1), u64::from(part.bytes_max.max(1)));
    let work = StepContext { shard, state: view, maxima };
    let child = ShardId(part.child);
    let at = Slot(part.at);
    let mut next = territory.clone();
    if territory.closed_since.is_some() || territory.taking.is_some() {
        return Ok(None);
    }
    let step = match territory.parting.clone() {
        // The shard must keep at least one slot and give away at least one.
        None if part.born || at <= territory.first || at > territory.last => return Ok(None),
        None => {
            if next.acceptors.is_empty() {
                next.acceptors.push(Acceptor { from: 0, shard, slots: None });
            }
            work.copy(&SplitState { child, at, step: Step::Copying(Vec::new()) }, &[], batch)?
        }
        // First remove the remaining records of an earlier split.
        Some(SplitState { step: Step::Removing(to), .. }) => work.remove(territory, &to, batch)?,
        Some(parting) if parting.child != child => return Ok(None),
        Some(parting) => match &parting.step {
            Step::Copying(to) => work.copy(&parting, to, batch)?,
            Step::Copied if !part.voters.is_empty() => {
                next.last = Slot(parting.at.0 - 1);
                work.part(territory, &parting, batch)?;
                let voters = part.voters.iter().copied().map(NodeId).collect();
                banyan_raft::first_state((GroupId(shard.0), view), GroupId(child.0), voters, batch)
                    .map_err(|error| ViewError::Raft(error.to_string()))?;
                Some(Step::Parted)
            }
            Step::Parted if part.born => work.remove(territory, &[], batch)?,
            _ => return Ok(None),
        },
    };
    let start = territory.parting.as_ref().map_or((child, at), |parting| (parting.child, parting.at));
    next.parting = step.map(|step| SplitState { child: start.0, at: start.1, step });
    batch.put(view::territory_key(shard), next.to_bytes().into(), false);
    Ok(Some(next))
}

/// Maximum number of records and bytes read in one view.
const MEASURED_RECORDS: usize = 1_000;
const MEASURED_BYTES: u64 = 1 << 20;
/// Pause after each view, so that others can use the disk.
const PAUSE: Duration = Duration::from_millis(2);

/// Returns the number of bytes stored under a shard's slots, and their distribution.
pub(crate) fn measure(state: &GroupState, territory: &Territory) -> Result<(u64, SlotHistogram), ViewError> {
    let (mut from, to) = view::slots(territory.first, territory.last);
    let mut share = SlotHistogram::new(territory.first, territory.last);
    loop {
        let mut records = 0;
        let mut bytes = 0;
        let mut last = None;
        state.view().scan(&from, &to, false, &mut |key, value| {
            let size = (key.len() + value.len()) as u64;
            (records, bytes) = (records + 1, bytes + size);
            if let Some(slot) = view::slot_of(key) {
                share.add(slot, size);
            }
            if records < MEASURED_RECORDS && bytes < MEASURED_BYTES {
                return ControlFlow::Continue(());
            }
            last = Some(key.to_vec());
            ControlFlow::Break(())
        })?;
        let Some(last) = last else { return Ok((share.total(), share)) };
        from = [last.as_slice(), &[0]].concat();
        std::thread::sleep(PAUSE);
    }
}

pub(super) struct StepContext<'a> {
    pub(super) shard: ShardId,
    pub(super) state: &'a ReadView<'a>,
    /// Maximum number of records and bytes in a step.
    pub(super) maxima: (u32, u64),
}

impl StepContext<'_> {
    /// Visits the shard's own records after `from`, up to the limits of one step. Returns the last key if there are
    /// more.
    pub(super) fn look(
        &self,
        from: &[u8],
        mut visit: impl FnMut(&[u8], RecordOwner, &[u8]),
    ) -> Result<Option<Vec<u8>>, ViewError> {
        let (from, to) = view::own_records(self.shard, from);
        let is_enough = |looked, bytes| looked >= self.maxima.0 || bytes >= self.maxima.1;
        let mut count = 0;
        let mut bytes = 0;
        let mut last = Vec::new();
        let mut more = false;
        let mut corrupt = None;
        self.state.scan(&from, &to, false, &mut |key, value| {
            if is_enough(count, bytes) {
                more = true;
                return ControlFlow::Break(());
            }
            (count, bytes) = (count + 1, bytes + value.len() as u64);
            let name = view::model_bytes(key);
            let Some(keeper) = RecordOwner::of(name) else {
                corrupt = Some(ViewError::Corrupt { key: key.to_vec() });
                return ControlFlow::Break(());
            };
            visit(name, keeper, value);
            if is_enough(count, bytes) {
                last = name.to_vec();
            }
            ControlFlow::Continue(())
        })?;
        match corrupt {
            Some(corrupt) => Err(corrupt),
            None => Ok(more.then_some(last)),
        }
    }

    fn copy(
        &self,
        SplitState { child, at, .. }: &SplitState,
        from: &[u8],
        batch: &mut Batch,
    ) -> Result<Option<Step>, ViewError> {
        let last = self.look(from, |bytes, keeper, value| {
            if !goes(keeper, *at) {
                return;
            }
            batch.put(view::physical(*child, Space::Shard, bytes), Bytes::copy_from_slice(value), false);
            if let Some(place) = key::place_by(bytes) {
                batch.put(view::place_key(*child, &Key::deferred(&place)), Bytes::new(), false);
            }
        })?;
        Ok(Some(last.map_or(Step::Copied, Step::Copying)))
    }

    pub(super) fn remove(
        &self,
        territory: &Territory,
        from: &[u8],
        batch: &mut Batch,
    ) -> Result<Option<Step>, ViewError> {
        let last = self.look(from, |bytes, keeper, _| {
            if let RecordOwner::Slot(slot) = keeper
                && !territory.holds(slot)
            {
                batch.delete(view::physical(self.shard, Space::Shard, bytes));
            }
        })?;
        Ok(last.map(Step::Removing))
    }

    /// Writes the records that are not copied one by one: the time, the new shard's slots, and the totals of both
    /// shards.
    fn part(
        &self,
        territory: &Territory,
        SplitState { child, at, .. }: &SplitState,
        batch: &mut Batch,
    ) -> Result<(), ViewError> {
        if let Some(newest) = self.state.get(&view::newest_key(self.shard))? {
            batch.put(view::newest_key(*child), newest, false);
        }
        let all = Key::kept_of_shard();
        let totals = self.kept(&all)?;
        let mut acceptors = territory.acceptors.clone();
        // Requests accepted from now on get different numbers from those that move to the new shard.
        let next = totals.map_or(0, |totals| totals.next);
        acceptors.push(Acceptor { from: next, shard: *child, slots: None });
        let of_child = Shard::founded(*child, *at, territory.last, Vec::new());
        let territory = Territory { acceptors, ..Territory::founded(&of_child) };
        batch.put(view::territory_key(*child), territory.to_bytes().into(), false);
        let Some(totals) = totals else { return Ok(()) };
        let (moving, moving_by_rcat) = self.count(*child, batch)?;
        self.share(&all, totals, moving, *child, batch);
        for (rcat, moving) in moving_by_rcat {
            let key = Key::stored_of_shard(rcat);
            self.share(&key, self.kept(&key)?.unwrap_or_default(), moving, *child, batch);
        }
        Ok(())
    }

    /// Counts the asynchronous requests that move to the new shard, and among them those stored for other SCLs. The
    /// settings limit their number per shard.
    fn count(
        &self,
        child: ShardId,
        batch: &mut Batch,
    ) -> Result<(RequestTotals, BTreeMap<Rcat, RequestTotals>), ViewError> {
        let (from, to) = view::places(child);
        let mut places = Vec::new();
        let mut corrupt = None;
        self.state.scan(&from, &to, false, &mut |key, _| {
            batch.delete(key.to_vec());
            match view::noted_place(key) {
                Some(place) => places.push(place),
                None => corrupt = Some(ViewError::Corrupt { key: key.to_vec() }),
            }
            if corrupt.is_none() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        if let Some(corrupt) = corrupt {
            return Err(corrupt);
        }
        let mut all = RequestTotals::default();
        let mut stored = BTreeMap::<Rcat, RequestTotals>::new();
        for place in places {
            let Some(record) = self.record(&Key::deferred(&place))? else { continue };
            let Record::Deferred(DeferredRequest { octets, answer, forwarding, .. }) = record else {
                return Err(self.corrupt(&Key::deferred(&place)));
            };
            let waiting = forwarding.filter(|_| answer.is_none());
            let stored = waiting.map(|waiting| stored.entry(waiting.rcat).or_default());
            for kept in [Some(&mut all), stored].into_iter().flatten() {
                kept.entries += 1;
                kept.octets += octets;
            }
        }
        Ok((all, stored))
    }

    /// Divides the totals of stored asynchronous requests between the two shards.
    fn share(&self, key: &Key, kept: RequestTotals, gone: RequestTotals, child: ShardId, batch: &mut Batch) {
        let entries = kept.entries.saturating_sub(gone.entries);
        let rest =
            RequestTotals { entries, octets: kept.octets.saturating_sub(gone.octets), next: kept.next };
        for (shard, kept) in [(self.shard, rest), (child, RequestTotals { next: kept.next, ..gone })] {
            let value = convert::record_to_bytes(&Record::Kept(kept));
            batch.put(view::physical(shard, key.space, &key.bytes), value, false);
        }
    }

    pub(super) fn kept(&self, key: &Key) -> Result<Option<RequestTotals>, ViewError> {
        match self.record(key)? {
            Some(Record::Kept(kept)) => Ok(Some(kept)),
            Some(_) => Err(self.corrupt(key)),
            None => Ok(None),
        }
    }

    pub(super) fn record(&self, key: &Key) -> Result<Option<Record>, ViewError> {
        let key = view::physical(self.shard, key.space, &key.bytes);
        match self.state.get(&key)? {
            Some(bytes) => {
                convert::record_from_bytes(bytes).map(Some).map_err(|why| ViewError::Unreadable { key, why })
            }
            None => Ok(None),
        }
    }

    pub(super) fn corrupt(&self, key: &Key) -> ViewError {
        ViewError::Corrupt { key: view::physical(self.shard, key.space, &key.bytes) }
    }
}

#[cfg(test)]
pub(super) mod tests;
