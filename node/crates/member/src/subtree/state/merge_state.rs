//! Shard merge: transfers all slots of a shard (the upper shard) to the shard with the adjacent lower slots. The merge
//! runs as bounded steps, which are entries in the logs of both shards.
//!
//! Records under a slot stay where they are. The upper shard is closed first: from that entry on, it serves no requests
//! and its state no longer changes. Once the entry is durable on all its replicas, each replica of the lower shard
//! finds the same closed shard on its node, and copies that shard's own records (the index, expiry times, queues,
//! recorded replies) to its own shard id. With the last record, the lower shard owns the slots.
//!
//! ```text
//! upper shard: open -> closed -> removed        lower shard: taking -> taken
//! ```
//!
//! Until the last record is copied, the lower shard ignores the copies, because they belong to slots that it does not
//! own.
//!
//! Invariants: the effect of a step depends only on the states of the two shards, of which the upper one is the same on
//! all nodes; a repeated step of an earlier merge has no effect.

mod acceptors;

use super::{
    clock::Clock,
    split_state::{BYTES_MAX, RECORDS_MAX, StepContext},
    territory::{Acceptor, SplitState, Step, Taking, Territory},
    view::{self, ViewError},
};
use crate::subtree::{ShardError, ShardHandle};
use banyan_model::{
    deferred::RequestTotals,
    key::{Key, RecordOwner, Space},
    outbox::OutboxEntry,
    placement::{MergeProgress, MergeStep, ShardId},
    record::Record,
};
use banyan_proto::{
    convert,
    v1::{self, merge_step::Kind},
};
use banyan_storage::{Batch, GroupState};
use bytes::Bytes;
use std::time::Duration;

/// Timeout for another replica to take over the leadership.
const NEW_TERM_WITHIN: Duration = Duration::from_secs(1);

impl Territory {
    fn merge_progress(&self) -> MergeProgress {
        MergeProgress { closed_since: self.closed_since, taken_since: self.taken_since }
    }
}

impl ShardHandle {
    /// Returns this replica's merge progress.
    pub fn merge_progress(&self) -> MergeProgress {
        self.inner.owned_slots.now().merge_progress()
    }

    /// Executes a merge step and returns the resulting progress. Steps are idempotent.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub async fn merge(&self, MergeStep { since, kind }: MergeStep) -> Result<MergeProgress, ShardError> {
        let before = self.merge_progress();
        let step = v1::MergeStep { since, kind: Some(kind.into()) };
        let part = v1::Part {
            records_max: RECORDS_MAX,
            bytes_max: BYTES_MAX,
            merge: Some(step),
            ..Default::default()
        };
        self.propose_in_any_mode(convert::part_to_bytes(part)).await?;
        // The proposal completes only once its result is visible in this replica's state.
        let progress = self.merge_progress();
        if progress.taken_since > before.taken_since {
            self.begin_new_term().await;
        }
        Ok(progress)
    }

    /// Forces a new term, so that the leader rereads all queues, expiry times and subscriptions, including the merged
    /// ones.
    async fn begin_new_term(&self) {
        let group = self.group();
        let term = group.leadership().borrow().term;
        while group.leadership().borrow().is_me && group.leadership().borrow().term == term {
            self.inner.groups.begin_new_term(group.id(), NEW_TERM_WITHIN).await;
        }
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
    let Some(v1::MergeStep { since, kind: Some(kind) }) = part.merge else { return Ok(None) };
    let is_new = territory.closed_since.is_none_or(|closed| closed < since);
    let next = match kind {
        Kind::Close(_) if is_new && !territory.is_splitting() && territory.taking.is_none() => {
            Some(Territory { closed_since: Some(since), ..territory.clone() })
        }
        Kind::Reopen(_) if territory.closed_since == Some(since) => {
            Some(Territory { closed_since: None, ..territory.clone() })
        }
        Kind::Take(upper) if since > territory.taken_since && !territory.is_splitting() => {
            let view = &state.view();
            let maxima = (part.records_max.max(1), u64::from(part.bytes_max.max(1)));
            let above = ShardId(upper);
            let closed = Territory::read(above, view)?.filter(|closed| closed.closed_since == Some(since));
            // All replicas of the upper shard were closed before the first step that copies its records.
            let closed = closed.ok_or_else(|| ViewError::Corrupt { key: view::territory_key(above) })?;
            let own = StepContext { shard, state: view, maxima };
            let above = StepContext { shard: above, state: view, maxima };
            Some(Takeover { own, above, closed, since }.step(territory, batch)?)
        }
        _ => None,
    };
    let Some(next) = next else { return Ok(None) };
    batch.put(view::territory_key(shard), next.to_bytes().into(), false);
    Ok(Some(next))
}

struct Takeover<'a> {
    own: StepContext<'a>,
    above: StepContext<'a>,
    /// The slots of the shard above, which is closed.
    closed: Territory,
    since: u64,
}

impl Takeover<'_> {
    fn step(&self, territory: &Territory, batch: &mut Batch) -> Result<Territory, ViewError> {
        let mut next = territory.clone();
        // First remove the leftover records of an earlier split, because some have the same keys as the incoming
        // records.
        if let Some(SplitState { child, at, step: Step::Removing(to) }) = &territory.parting {
            let step = self.own.remove(territory, to, batch)?;
            next.parting = step.map(|step| SplitState { child: *child, at: *at, step });
            return Ok(next);
        }
        let from = territory.taking.as_ref().map_or(&[][..], |taking| &taking.copied_to);
        let mut records = Vec::new();
        let last = self.above.look(from, |bytes, keeper, value| {
            records.push((bytes.to_vec(), keeper, Bytes::copy_from_slice(value)));
        })?;
        for (bytes, keeper, value) in records {
            match keeper {
                RecordOwner::Slot(slot) if self.closed.has(slot) => self.put(&bytes, value, batch),
                // The record is left over from a split.
                RecordOwner::Slot(_) => {}
                RecordOwner::Both => self.take_reply(bytes, value, batch)?,
                RecordOwner::Shard => self.take_total(&bytes, value, batch)?,
            }
        }
        if let Some(copied_to) = last {
            next.taking = Some(Taking { shard: self.above.shard, copied_to });
            return Ok(next);
        }
        self.take_time(batch)?;
        next.acceptors = self.acceptors(territory)?;
        (next.last, next.taken_since, next.taking) = (self.closed.last, self.since, None);
        Ok(next)
    }

    fn put(&self, bytes: &[u8], value: Bytes, batch: &mut Batch) {
        batch.put(view::physical(self.own.shard, Space::Shard, bytes), value, false);
    }

    /// Takes over a recorded reply or a session's state. Both shards may know the session, one of them from before a
    /// split. A reply that the client has acknowledged to either shard is not restored.
    fn take_reply(&self, bytes: Vec<u8>, value: Bytes, batch: &mut Batch) -> Result<(), ViewError> {
        let key = Key { space: Space::Shard, bytes };
        let session = key.as_reply().map_or_else(|| Key::number(&key.bytes), |(session, _)| Some(session));
        let session = Key::session(session.ok_or_else(|| self.above.corrupt(&key))?);
        let known = match self.own.record(&session)? {
            Some(Record::Session { last_used, acked_below, highest }) => (last_used, acked_below, highest),
            Some(_) => return Err(self.own.corrupt(&session)),
            None => {
                self.put(&key.bytes, value, batch);
                return Ok(());
            }
        };
        if let Some((_, sequence)) = key.as_reply() {
            if sequence >= known.1 {
                self.put(&key.bytes, value, batch);
            }
            return Ok(());
        }
        let Some(Record::Session { last_used, acked_below, highest }) = self.above.record(&key)? else {
            return Err(self.above.corrupt(&key));
        };
        let both = Record::Session {
            last_used: last_used.max(known.0),
            acked_below: acked_below.max(known.1),
            highest: highest.max(known.2),
        };
        self.put(&key.bytes, convert::record_to_bytes(&both), batch);
        Ok(())
    }

    /// Adds one of the upper shard's totals of stored asynchronous requests to this shard's, or takes over its pending
    /// message to sclBase's subtree.
    fn take_total(&self, bytes: &[u8], value: Bytes, batch: &mut Batch) -> Result<(), ViewError> {
        let key = Key { space: Space::Shard, bytes: bytes.to_vec() };
        match convert::record_from_bytes(value) {
            Ok(Record::Kept(kept)) => {
                let own = self.own.kept(&key)?.unwrap_or_default();
                let both = Record::Kept(RequestTotals {
                    entries: own.entries + kept.entries,
                    octets: own.octets + kept.octets,
                    next: own.next.max(kept.next),
                });
                self.put(bytes, convert::record_to_bytes(&both), batch);
                Ok(())
            }
            Ok(Record::Outbox(entry)) => self.take_message(entry, batch),
            // The sequence counter of the message queue, which `take_message` updates.
            Ok(Record::Pointer(_)) => Ok(()),
            Ok(_) => Err(self.above.corrupt(&key)),
            Err(why) => {
                let key = view::physical(self.above.shard, key.space, &key.bytes);
                Err(ViewError::Unreadable { key, why })
            }
        }
    }

    /// Appends the newest message of a queue to this shard's queue. It supersedes all earlier messages.
    fn take_message(&self, mut entry: OutboxEntry, batch: &mut Batch) -> Result<(), ViewError> {
        let counter = Key::outbox_next(&entry.queue);
        let next = |work: &StepContext<'_>| match work.record(&counter)? {
            Some(Record::Pointer(next)) => Ok(Some(next)),
            Some(_) => Err(work.corrupt(&counter)),
            None => Ok(None),
        };
        if next(&self.above)? != Some(entry.sequence + 1) {
            return Ok(());
        }
        entry.sequence = next(&self.own)?.unwrap_or(entry.sequence);
        let after = convert::record_to_bytes(&Record::Pointer(entry.sequence + 1));
        self.put(&counter.bytes, after, batch);
        let key = Key::outbox(&entry.queue, entry.sequence);
        self.put(&key.bytes, convert::record_to_bytes(&Record::Outbox(entry)), batch);
        Ok(())
    }

    /// Adopts the later of both shards' times, so that time never goes backward for the records of either.
    fn take_time(&self, batch: &mut Batch) -> Result<(), ViewError> {
        let own = Clock::read(self.own.shard, self.own.state)?;
        let clock = own.merged(Clock::read(self.above.shard, self.above.state)?);
        if clock != Clock::START {
            clock.write(self.own.shard, batch);
        }
        Ok(())
    }

    /// Returns the shards that accepted the asynchronous requests of both shards. Request numbers may collide, so the
    /// other shard's requests are distinguished by their slots.
    fn acceptors(&self, territory: &Territory) -> Result<Vec<Acceptor>, ViewError> {
        let kept = |work: &StepContext<'_>| work.kept(&Key::kept_of_shard()).map(Option::unwrap_or_default);
        let own = kept(&self.own)?;
        let above = kept(&self.above)?;
        if own.entries + above.entries == 0 {
            return Ok(Vec::new());
        }
        let next = own.next.max(above.next);
        let shards = [(self.own.shard, territory), (self.above.shard, &self.closed)];
        // All replicas must store the same list.
        Ok(if view::uses_stepped_deletion(self.own.shard, self.own.state)? {
            acceptors::merge(shards, next)
        } else {
            acceptors::concatenate(shards, next)
        })
    }
}

#[cfg(test)]
mod tests;
