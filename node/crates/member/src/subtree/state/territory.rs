//! The slots that a shard owns according to its own log, and the progress of a split or merge.
//!
//! The cluster metadata specifies which slots a shard should own, but a replica must follow its log, because a lagging
//! replica still applies entries from when the shard had more slots. Nothing is stored for a shard that was never
//! split; it has its original slots.

use super::view::{self, ViewError};
use banyan_model::{
    key::{self, Key, RecordOwner, Space},
    path::Slot,
    placement::{Shard, ShardId, SlotHistogram},
};
use banyan_proto::{
    convert,
    v1::{self, parting},
};
use banyan_storage::ReadView;
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use prost::Message as _;
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};
use tokio::sync::watch;

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Territory {
    pub(crate) first: Slot,
    pub(crate) last: Slot,
    /// Shards that accepted the asynchronous requests, in ascending order of the request numbers.
    pub(crate) acceptors: Vec<Acceptor>,
    pub(crate) parting: Option<SplitState>,
    /// Set if the shard is closed because it is being merged into another one: the metadata epoch that planned the
    /// merge.
    pub(crate) closed_since: Option<u64>,
    /// The epoch that planned the last merge in which the shard gained slots, or 0 if there was none.
    pub(crate) taken_since: u64,
    /// The closed shard whose records are being taken over.
    pub(crate) taking: Option<Taking>,
}

/// A shard that accepted the asynchronous requests with this number and higher ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Acceptor {
    pub(crate) from: u64,
    pub(crate) shard: ShardId,
    /// Set if the shard accepted only the requests in these slots.
    pub(crate) slots: Option<(Slot, Slot)>,
}

impl Acceptor {
    pub(super) fn covers(&self, slot: Slot) -> bool {
        self.slots.is_none_or(|(first, last)| first <= slot && slot <= last)
    }
}

/// A takeover of another shard's records, which are copied up to `copied_to`.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Taking {
    pub(crate) shard: ShardId,
    pub(crate) copied_to: Vec<u8>,
}

/// Slots that are being transferred to a new shard.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct SplitState {
    pub(crate) child: ShardId,
    /// The new shard's first slot.
    pub(crate) at: Slot,
    pub(crate) step: Step,
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Step {
    /// The shard's own records up to this key are copied to the new shard, and every change is made in both.
    Copying(Vec<u8>),
    /// All records are copied.
    Copied,
    /// The slots belong to the new shard.
    Parted,
    /// Records up to this key that belong to the new shard have been removed here.
    Removing(Vec<u8>),
}

impl Territory {
    /// Returns the territory of a shard that was never split, or of an empty replica.
    pub(crate) fn founded(shard: &Shard) -> Territory {
        Territory {
            first: shard.first,
            last: shard.last,
            acceptors: Vec::new(),
            parting: None,
            closed_since: None,
            taken_since: 0,
            taking: None,
        }
    }

    /// Reads the stored territory; `None` if there is none.
    pub(crate) fn read(shard: ShardId, state: &ReadView<'_>) -> Result<Option<Territory>, ViewError> {
        let key = view::territory_key(shard);
        let Some(bytes) = state.get(&key)? else { return Ok(None) };
        let v1::Territory { first, last, acceptors, parting, closed_since, taken_since, taking } =
            convert::whole("territory", bytes)
                .map_err(|why| ViewError::Unreadable { key: key.clone(), why })?;
        let parting = match parting {
            None => None,
            Some(v1::Parting { child, at, step }) => Some(SplitState {
                child: ShardId(child),
                at: Slot(at),
                step: match step.ok_or(ViewError::Corrupt { key })? {
                    parting::Step::CopiedTo(key) => Step::Copying(key.into()),
                    parting::Step::Copied(_) => Step::Copied,
                    parting::Step::Parted(_) => Step::Parted,
                    parting::Step::RemovedTo(key) => Step::Removing(key.into()),
                },
            }),
        };
        let acceptor = |v1::Acceptor { from, shard, first_slot, last_slot }| Acceptor {
            from,
            shard: ShardId(shard),
            slots: (last_slot != 0).then_some((Slot(first_slot), Slot(last_slot))),
        };
        Ok(Some(Territory {
            first: Slot(first),
            last: Slot(last),
            acceptors: acceptors.into_iter().map(acceptor).collect(),
            parting,
            closed_since: (closed_since != 0).then_some(closed_since),
            taken_since,
            taking: taking.map(|v1::Taking { shard, copied_to }| Taking {
                shard: ShardId(shard),
                copied_to: copied_to.into(),
            }),
        }))
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let acceptor = |Acceptor { from, shard, slots }: &Acceptor| {
            let (first, last) = slots.unwrap_or((Slot(0), Slot(0)));
            v1::Acceptor { from: *from, shard: shard.0, first_slot: first.0, last_slot: last.0 }
        };
        let parting = |parting: &SplitState| v1::Parting {
            child: parting.child.0,
            at: parting.at.0,
            step: Some(match &parting.step {
                Step::Copying(key) => parting::Step::CopiedTo(key.clone().into()),
                Step::Copied => parting::Step::Copied(true),
                Step::Parted => parting::Step::Parted(true),
                Step::Removing(key) => parting::Step::RemovedTo(key.clone().into()),
            }),
        };
        let territory = v1::Territory {
            first: self.first.0,
            last: self.last.0,
            acceptors: self.acceptors.iter().map(acceptor).collect(),
            parting: self.parting.as_ref().map(parting),
            closed_since: self.closed_since.unwrap_or_default(),
            taken_since: self.taken_since,
            taking: self.taking.as_ref().map(|Taking { shard, copied_to }| v1::Taking {
                shard: shard.0,
                copied_to: copied_to.clone().into(),
            }),
        };
        territory.encode_to_vec()
    }

    /// Returns true if the shard owns a slot and serves it.
    pub(crate) fn holds(&self, slot: Slot) -> bool {
        self.closed_since.is_none() && self.has(slot)
    }

    /// Returns true if records under a slot belong to the shard, even if it is closed.
    pub(crate) fn has(&self, slot: Slot) -> bool {
        self.first <= slot && slot <= self.last
    }

    pub(crate) fn overlaps(&self, shard: &Shard) -> bool {
        self.first <= shard.last && shard.first <= self.last
    }

    /// Returns the shard that accepted the asynchronous request with this number and slot.
    pub(crate) fn acceptor(&self, own: ShardId, slot: Slot, number: u64) -> ShardId {
        let accepted = |acceptor: &&Acceptor| acceptor.from <= number && acceptor.covers(slot);
        self.acceptors.iter().rev().find(accepted).map_or(own, |acceptor| acceptor.shard)
    }

    /// During a split, returns the extra write that mirrors a change to this record in the new shard's state, if one is
    /// needed.
    pub(crate) fn also(&self, key: &[u8], value: Option<&Bytes>) -> Option<(Vec<u8>, Option<Bytes>)> {
        let SplitState { child, at, step } = self.parting.as_ref()?;
        let bytes = view::model_bytes(key);
        let is_copied = match step {
            Step::Copying(to) => bytes <= to.as_slice(),
            Step::Copied => true,
            Step::Parted | Step::Removing(_) => return None,
        };
        if view::is_own(key) {
            let goes = is_copied && goes(RecordOwner::of(bytes)?, *at);
            return goes.then(|| (view::physical(*child, Space::Shard, bytes), value.cloned()));
        }
        // The copy may already have passed the key of this new asynchronous request, so its path is recorded separately
        // for the new shard.
        let place = key::place_by(bytes).filter(|place| place.slot() >= *at)?;
        Some((view::place_key(*child, &Key::deferred(&place)), Some(Bytes::new())))
    }

    /// Returns true if the shard may have records that belong to another shard, left over from a split or copied for a
    /// merge.
    pub(crate) fn has_leftovers(&self) -> bool {
        let step = self.parting.as_ref().map(|parting| &parting.step);
        self.taking.is_some() || matches!(step, Some(Step::Parted | Step::Removing(_)))
    }

    /// Returns true if a snapshot of this shard's state would be complete. It is incomplete while a new shard's initial
    /// state exists only on this shard's replicas, because a replica that skipped the cutover entry by installing the
    /// snapshot would lack that state. It is also incomplete during a merge, when the other shard's remaining records
    /// are outside this shard's ranges.
    pub(crate) fn is_whole(&self) -> bool {
        self.taking.is_none() && !self.is_splitting()
    }

    /// Returns true while some of the slots are being transferred to a new shard.
    pub(crate) fn is_splitting(&self) -> bool {
        let step = self.parting.as_ref().map(|parting| &parting.step);
        !matches!(step, None | Some(Step::Removing(_)))
    }
}

/// Returns true if a shard-level record with this owner is copied to a new shard that starts at slot `at`.
pub(crate) fn goes(keeper: RecordOwner, at: Slot) -> bool {
    match keeper {
        RecordOwner::Both => true,
        RecordOwner::Slot(slot) => slot >= at,
        RecordOwner::Shard => false,
    }
}

struct Writes {
    all: u64,
    newest: SlotHistogram,
}

/// Number of recent writes that determine their distribution.
const WRITES_MAX: u64 = 1 << 16;

/// The territory in the newest visible state.
pub(crate) struct OwnedSlots {
    now: RwLock<Arc<Territory>>,
    writes: Mutex<Writes>,
    /// First slot that this leader has proposed to transfer, or 0 for none. Other replicas may apply that entry
    /// earlier, and from then on only the new shard may serve the slots.
    closed: AtomicU64,
    /// Notified when a shard on this node has lost or gained slots.
    parted: Arc<watch::Sender<u64>>,
}

impl OwnedSlots {
    pub(crate) fn new(now: Territory, parted: Arc<watch::Sender<u64>>) -> OwnedSlots {
        let writes = Writes { all: 0, newest: SlotHistogram::new(now.first, now.last) };
        OwnedSlots {
            now: RwLock::new(Arc::new(now)),
            writes: Mutex::new(writes),
            closed: AtomicU64::new(0),
            parted,
        }
    }

    /// Stops serving the slots from `at` on.
    pub(crate) fn close(&self, at: Slot) {
        self.closed.store(at.0, Ordering::Release);
    }

    /// Resumes serving all slots. Every proposal must have been applied or have definitely failed.
    pub(crate) fn open(&self) {
        self.closed.store(0, Ordering::Release);
    }

    /// Returns true if this leader may no longer serve a slot.
    pub(crate) fn is_closed(&self, slot: Slot) -> bool {
        let at = self.closed.load(Ordering::Acquire);
        at != 0 && at <= slot.0
    }

    /// Counts the writes of a batch, each by its slot.
    pub(crate) fn wrote(&self, slots: &[Slot]) {
        let mut writes = self.writes.lock();
        writes.all += slots.len() as u64;
        if writes.newest.total() > WRITES_MAX {
            writes.newest.fade();
        }
        slots.iter().for_each(|slot| writes.newest.add(*slot, 1));
    }

    /// Returns the number of writes since the node started, and the distribution of the recent ones.
    pub(crate) fn writes(&self) -> (u64, SlotHistogram) {
        let writes = self.writes.lock();
        (writes.all, writes.newest.clone())
    }

    pub(crate) fn now(&self) -> Arc<Territory> {
        self.now.read().clone()
    }

    /// Sets the territory. Returns true if the shard no longer serves all of its previous slots.
    pub(crate) fn set(&self, next: Territory) -> bool {
        let mut now = self.now.write();
        let is_other = next.last != now.last;
        let has_less = next.last < now.last || next.closed_since.is_some() && now.closed_since.is_none();
        *now = Arc::new(next);
        drop(now);
        if is_other {
            let now = self.now();
            self.writes.lock().newest = SlotHistogram::new(now.first, now.last);
            self.parted.send_modify(|rung| *rung = rung.wrapping_add(1));
        }
        has_less
    }
}
