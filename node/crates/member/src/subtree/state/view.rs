//! The stored records of a shard, as the model (`banyan_model`) reads them.
//!
//! A physical key is one byte for the space, then the group or the slot (8 bytes, big endian), then the model's key.
//! Raft's own keys start with a different byte.

use super::{
    clock::Clock,
    deleted_trees::scan_visible,
    instance_cache::{Lookup, SCAN_MIN},
    read_cache::{self, ChangedData, ReadCache},
    subscription_lists::{KEYS_MAX, KeyList},
    territory::{OwnedSlots, Territory},
};
use banyan_broker::search::Summaries;
use banyan_model::{
    Path, ResponsePrimitive, StatusCode, Timestamp, TreeView,
    internal::deletion,
    key::{self, Key, Range, RecordOwner, Space},
    path::Slot,
    placement::ShardId,
    record::Record,
};
use banyan_proto::convert::{self, ConversionError};
use banyan_proto::release::LaterFeature;
use banyan_storage::{Batch, Fatal, GroupState, KeyRange, ReadView};
use bytes::Bytes;
use std::{
    cell::Cell,
    cmp::Ordering,
    collections::{BTreeMap, HashSet, btree_map::Entry},
    ops::{Bound, ControlFlow},
    sync::Arc,
};

const SHARD: u8 = 0;
const SLOT: u8 = 1;
const PREFIX_BYTES: usize = 9;

/// Kind of the key that holds the shard's [`Clock`], below all kinds of the model. The key keeps time monotonic in the
/// state, regardless of a new leader's clock.
const NEWEST: u8 = 0;
/// Kind of the key that holds the shard's slots, once it was split.
const TERRITORY: u8 = 1;
/// Kind of the keys that record the paths of asynchronous requests for a shard that does not exist yet, so that the
/// requests can be counted when it starts.
const PLACE: u8 = 2;
/// The lowest kind that the model may use.
pub(crate) const FIRST_KIND: u8 = 3;

/// Receives a key, its record, and the length of the record's bytes.
pub(crate) type SizedVisit<'a> = dyn FnMut(&[u8], Record, usize) -> ControlFlow<()> + 'a;

/// This replica cannot read its own state. It must stop serving.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum ViewError {
    #[error("storage failed")]
    Storage(#[from] Fatal),
    #[error("cannot decode the record at key {key:02x?}: {why}")]
    Unreadable { key: Vec<u8>, why: ConversionError },
    #[error("cannot read the shard's Raft state: {0}")]
    Raft(String),
    #[error("the record at key {key:02x?} is missing or corrupt")]
    Corrupt { key: Vec<u8> },
}

/// Returns the key ranges of a shard: its own records, and its slots.
pub(crate) fn ranges(shard: ShardId, territory: &Territory) -> Vec<KeyRange> {
    vec![of_group(shard), slots(territory.first, territory.last)]
}

/// Returns the key range of the slots from `first` to `last`.
pub(crate) fn slots(first: Slot, last: Slot) -> KeyRange {
    let prefix = |slot| prefix(ShardId(0), Space::Slot(slot)).to_vec();
    (prefix(first), last.0.checked_add(1).map_or(vec![SLOT + 1], |next| prefix(Slot(next))))
}

/// Returns the key range of the shard's own records.
pub(crate) fn of_group(shard: ShardId) -> KeyRange {
    (prefix(shard, Space::Shard).to_vec(), prefix(ShardId(shard.0 + 1), Space::Shard).to_vec())
}

/// Returns the key range of the shard's own records after `after`, without the kinds below the model's.
pub(crate) fn own_records(shard: ShardId, after: &[u8]) -> KeyRange {
    let from = if after.is_empty() { vec![FIRST_KIND] } else { [after, &[0]].concat() };
    (physical(shard, Space::Shard, &from), of_group(shard).1)
}

/// Returns the key range of the request paths recorded for a shard that does not exist yet.
pub(crate) fn places(shard: ShardId) -> KeyRange {
    (physical(shard, Space::Shard, &[PLACE]), physical(shard, Space::Shard, &[PLACE + 1]))
}

pub(crate) fn place_key(shard: ShardId, place: &Key) -> Vec<u8> {
    physical(shard, Space::Shard, &[&[PLACE], place.bytes.as_slice()].concat())
}

/// Returns the request path in a key made by `place_key`.
pub(crate) fn noted_place(key: &[u8]) -> Option<Path> {
    key::place_by(key.get(PREFIX_BYTES + 1..)?)
}

fn prefix(shard: ShardId, space: Space) -> [u8; PREFIX_BYTES] {
    let (kind, number) = match space {
        Space::Shard => (SHARD, shard.0),
        Space::Slot(slot) => (SLOT, slot.0),
    };
    let mut prefix = [kind; PREFIX_BYTES];
    prefix[1..].copy_from_slice(&number.to_be_bytes());
    prefix
}

pub(crate) fn physical(shard: ShardId, space: Space, bytes: &[u8]) -> Vec<u8> {
    [&prefix(shard, space), bytes].concat()
}

/// Calls `read` with the physical form of a key. Most lookups end in the cache, so a short key is built on the stack.
fn with_physical<T>(shard: ShardId, key: &Key, read: impl FnOnce(&[u8]) -> T) -> T {
    let mut buffer = [0; 160];
    let Some(short) = buffer.get_mut(..PREFIX_BYTES + key.bytes.len()) else {
        return read(&physical(shard, key.space, &key.bytes));
    };
    short[..PREFIX_BYTES].copy_from_slice(&prefix(shard, key.space));
    short[PREFIX_BYTES..].copy_from_slice(&key.bytes);
    read(short)
}

pub(crate) fn newest_key(shard: ShardId) -> Vec<u8> {
    physical(shard, Space::Shard, &[NEWEST])
}

pub(crate) fn territory_key(shard: ShardId) -> Vec<u8> {
    physical(shard, Space::Shard, &[TERRITORY])
}

/// Returns true if a key belongs to the shard's own records, not to a slot.
pub(crate) fn is_own(key: &[u8]) -> bool {
    key.first() == Some(&SHARD)
}

/// Returns the slot of a record; `None` if it belongs to no slot.
pub(crate) fn slot_of(key: &[u8]) -> Option<Slot> {
    let (&SLOT, rest) = key.split_first()? else { return None };
    Some(Slot(u64::from_be_bytes(*rest.first_chunk()?)))
}

/// Returns the model's part of a key.
pub(crate) fn model_bytes(key: &[u8]) -> &[u8] {
    &key[PREFIX_BYTES..]
}

/// The state of a shard at one moment. No entry is applied while the view exists, so keep it short-lived.
///
/// Invariant: only slots of the shard are read, and other slots appear empty. Records of other slots may be in the same
/// store, in whatever state this node's replicas are, so reading them would make decisions differ between nodes.
pub(crate) struct View<'a> {
    base: ReadView<'a>,
    shard: ShardId,
    territory: Arc<Territory>,
    read_cache: &'a ReadCache,
    shows_deleted: Cell<bool>,
    has_missed_cache: Cell<bool>,
}

impl<'a> View<'a> {
    pub(crate) fn new(
        state: &'a GroupState,
        shard: ShardId,
        owned_slots: &OwnedSlots,
        read_cache: &'a ReadCache,
    ) -> View<'a> {
        read_cache.budget.enforce();
        // No entry is applied while the view exists, so the territory that is read next is never older than the state.
        let base = state.view();
        View {
            base,
            shard,
            territory: owned_slots.now(),
            read_cache,
            shows_deleted: Cell::new(false),
            has_missed_cache: Cell::new(false),
        }
    }

    /// Returns true if this view has added a record to the cache.
    pub(crate) fn has_missed_cache(&self) -> bool {
        self.has_missed_cache.get()
    }

    /// Returns the cache that a search through this view may use.
    pub(crate) fn summaries(&self) -> &impl Summaries {
        self.read_cache
    }

    /// Sets whether this view, and a staged view on top of it, shows the deleted trees that are still stored.
    pub(crate) fn show_deleted(&self, is_shown: bool) {
        self.shows_deleted.set(is_shown);
    }

    /// Returns true if the shard's log has enabled the feature `stepped-deletion`.
    pub(super) fn deletes_in_steps(&self) -> Result<bool, ViewError> {
        uses_stepped_deletion(self.shard, &self.base)
    }

    /// Returns true if the shard's log has enabled the feature `merging-restore`.
    pub(super) fn renews_versions(&self) -> Result<bool, ViewError> {
        uses(self.shard, &self.base, LaterFeature::MergingRestore)
    }

    /// Returns true if a key needs no lookup in `top`, which is this view or a staged view on top of it.
    fn is_hidden(&self, top: &impl TreeView<Error = ViewError>, key: &Key) -> Result<bool, ViewError> {
        if !deletion::is_marker(key) {
            return Ok(self.hidden_range(top, key.space, &key.bytes)?.is_some());
        }
        let may_exist = self.read_cache.deletions.may_have(&key.bytes, |markers| {
            let (from, to) = self.bounds(&deletion::markers(&Path::scl_base()));
            Ok(self.base.scan(&from, &to, false, &mut |key, _| {
                markers.insert(model_bytes(key).to_vec());
                ControlFlow::Continue(())
            })?)
        })?;
        Ok(!may_exist)
    }

    fn hidden_range(
        &self,
        top: &impl TreeView<Error = ViewError>,
        space: Space,
        key: &[u8],
    ) -> Result<Option<Range>, ViewError> {
        if self.read_cache.deletions.is_empty() || self.shows_deleted.get() {
            return Ok(None);
        }
        deletion::hidden_range(space, key, |marker| top.has(marker))
    }

    fn has_stored(&self, key: &Key) -> Result<bool, ViewError> {
        Ok(self.is_of_shard(key.space)
            && !self.is_left_over(key.space, &key.bytes)
            && with_physical(self.shard, key, |physical| self.base.get(physical))?.is_some())
    }

    fn is_of_shard(&self, space: Space) -> bool {
        match space {
            Space::Shard => true,
            Space::Slot(slot) => self.territory.holds(slot),
        }
    }

    /// Returns true if the shard is closed because it is being merged into another one.
    pub(crate) fn is_closed(&self) -> bool {
        self.territory.closed_since.is_some()
    }

    /// Returns true if this shard is responsible for the slot. During a merge, the shard map may assign the slot
    /// earlier.
    pub(crate) fn answers_for(&self, slot: Slot) -> bool {
        self.territory.holds(slot)
    }

    /// Returns true if a shard-level record belongs to another shard, because it is left over from a split or was
    /// copied for an unfinished merge.
    fn is_left_over(&self, space: Space, bytes: &[u8]) -> bool {
        let is_elsewhere = || match RecordOwner::of(bytes) {
            Some(RecordOwner::Slot(slot)) => !self.territory.holds(slot),
            _ => false,
        };
        space == Space::Shard && self.territory.has_leftovers() && is_elsewhere()
    }

    /// Returns the newest applied time.
    pub(crate) fn newest(&self) -> Result<Timestamp, ViewError> {
        Ok(self.clock()?.newest)
    }

    pub(crate) fn clock(&self) -> Result<Clock, ViewError> {
        Clock::read(self.shard, &self.base)
    }

    /// Visits the records of a range with the length of their bytes.
    pub(crate) fn scan_sized(
        &self,
        range: &Range,
        reverse: bool,
        visit: &mut SizedVisit<'_>,
    ) -> Result<(), ViewError> {
        scan_visible(
            range,
            reverse,
            |key| self.hidden_range(self, range.space, key),
            |part, stops_at| {
                self.scan_stored(part, reverse, &mut |key, record, size| {
                    if stops_at(key) { ControlFlow::Break(()) } else { visit(key, record, size) }
                })
            },
        )
    }

    fn scan_stored(&self, range: &Range, reverse: bool, visit: &mut SizedVisit<'_>) -> Result<(), ViewError> {
        let (from, to) = self.bounds(range);
        if from >= to {
            return Ok(());
        }
        let mut failed = None;
        self.base.scan(&from, &to, reverse, &mut |key, bytes| {
            if self.is_left_over(range.space, model_bytes(key)) {
                return ControlFlow::Continue(());
            }
            match decode(key, bytes) {
                Ok(record) => visit(model_bytes(key), record, bytes.len()),
                Err(error) => {
                    failed = Some(error);
                    ControlFlow::Break(())
                }
            }
        })?;
        failed.map_or(Ok(()), Err)
    }

    /// Returns true if a request has no recorded reply. Reads all replies of a session once; only a few are
    /// outstanding.
    fn is_unanswered(&self, session: u64, sequence: u64) -> Result<bool, ViewError> {
        if let Some(is_unanswered) = self.read_cache.is_unanswered(session, sequence) {
            return Ok(is_unanswered);
        }
        let (from, to) = self.bounds(&Range::replies(session, 0, u64::MAX));
        let mut replies = HashSet::new();
        self.base.scan(&from, &to, false, &mut |key, _| {
            replies.extend(Key::number(key));
            ControlFlow::Continue(())
        })?;
        let unanswered = !replies.contains(&sequence);
        self.read_cache.learn_replies(session, replies);
        Ok(unanswered)
    }

    /// Returns the record for a key whose physical form the caller has already computed.
    fn get_at(&self, key: &Key, physical: &[u8]) -> Result<Option<Record>, ViewError> {
        if !self.is_of_shard(key.space) {
            return Ok(None);
        }
        if let Some((session, sequence)) = key.as_reply()
            && self.is_unanswered(session, sequence)?
        {
            return Ok(None);
        }
        self.read_record(physical)
    }

    /// Reads a record of this shard by its physical key.
    fn read_record(&self, key: &[u8]) -> Result<Option<Record>, ViewError> {
        if key::is_node(model_bytes(key)) {
            return Ok(self.read_node(key)?.map(Arc::unwrap_or_clone));
        }
        self.base.get(key)?.map(|bytes| read(key, bytes)).transpose()
    }

    /// Reads a record of a kind that is cached.
    fn read_node(&self, key: &[u8]) -> Result<Option<Arc<Record>>, ViewError> {
        if let Some(record) = self.read_cache.get(key) {
            return Ok(record);
        }
        let bytes = self.base.get(key)?;
        let size = bytes.as_ref().map_or(0, Bytes::len);
        let record = bytes.map(|bytes| read(key, bytes)).transpose()?.map(Arc::new);
        if size <= read_cache::RECORD_BYTES_MAX {
            self.has_missed_cache.set(true);
            self.read_cache.learn(key.to_vec(), record.clone(), size);
        }
        Ok(record)
    }

    /// Like [`View::get_at`], but without cloning a cached record.
    fn inspect_at<T>(
        &self,
        key: &Key,
        physical: &[u8],
        read: impl FnOnce(Option<&Record>) -> T,
    ) -> Result<T, ViewError> {
        if key.is_node() && self.is_of_shard(key.space) {
            return Ok(read(self.read_node(physical)?.as_deref()));
        }
        Ok(read(self.get_at(key, physical)?.as_ref()))
    }

    /// Returns an instance that a write reads, through the read-ahead cache, because it is probably the oldest of its
    /// container.
    fn oldest_at(&self, key: &Key, physical: &[u8]) -> Result<Option<Record>, ViewError> {
        if !self.is_of_shard(key.space) || self.base.is_in_memory(physical) {
            return self.get_at(key, physical);
        }
        let count = match self.read_cache.instances.get(physical) {
            Lookup::Instance(bytes) => return read(physical, bytes).map(Some),
            Lookup::Unread(count) => count,
        };
        let mut instances = Vec::with_capacity(count);
        if count < SCAN_MIN {
            instances.extend(self.base.get(physical)?.map(|bytes| (physical.to_vec(), bytes)));
        } else {
            let container = &physical[..physical.len() - size_of::<u64>()];
            self.base.scan(physical, &[container, &[u8::MAX; 9]].concat(), false, &mut |key, bytes| {
                instances.push((key.to_vec(), Bytes::copy_from_slice(bytes)));
                let is_enough = instances.len() == count || bytes.len() > read_cache::RECORD_BYTES_MAX;
                if is_enough { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
        }
        let bytes = instances.first().filter(|(key, _)| *key == physical).map(|(_, bytes)| bytes.clone());
        self.read_cache.instances.keep(instances, count);
        bytes.map(|bytes| read(physical, bytes)).transpose()
    }

    /// Returns an instance that a client reads.
    fn instance_at(&self, key: &Key, physical: &[u8]) -> Result<Option<Record>, ViewError> {
        if !self.is_of_shard(key.space) || self.base.is_in_memory(physical) {
            return self.get_at(key, physical);
        }
        let cache = &self.read_cache.instances;
        let bytes = match cache.get(physical) {
            Lookup::Instance(bytes) => Some(bytes),
            Lookup::Unread(_) => self.base.get(physical)?.inspect(|bytes| cache.learn(physical, bytes)),
        };
        bytes.map(|bytes| read(physical, bytes)).transpose()
    }

    /// Returns the encoded response that shows the instance with this key. `respond` makes it if it is not cached.
    pub(crate) fn instance_response(
        &self,
        key: &Key,
        respond: impl FnOnce() -> Result<ResponsePrimitive, ViewError>,
    ) -> Result<Bytes, ViewError> {
        let cache = &self.read_cache.instances;
        with_physical(self.shard, key, |physical| {
            if let Some(encoded) = cache.response(physical) {
                return Ok(encoded);
            }
            let response = respond()?;
            let encoded = convert::response_to_bytes(&response);
            if response.status == StatusCode::Ok {
                cache.learn_response(physical, &encoded);
            }
            Ok(encoded)
        })
    }

    /// Returns the keys in a range that a write reads, if the range is a short collection of subscriptions.
    fn subscription_keys(&self, from: &[u8], to: &[u8]) -> Result<KeyList, ViewError> {
        let is_whole_collection = key::subscriptions_prefix(from, PREFIX_BYTES) == Some(from)
            && from.split_last().is_some_and(|(last, parent)| to.strip_prefix(parent) == Some(&[last + 1]));
        if !is_whole_collection {
            return Ok(None);
        }
        self.read_cache.subscriptions.get_or_read(from, || {
            let mut keys = Vec::new();
            self.base.scan(from, to, false, &mut |key, _| {
                keys.push(key.to_vec());
                if keys.len() > KEYS_MAX { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
            Ok((keys.len() <= KEYS_MAX).then(|| keys.into()))
        })
    }

    fn bounds(&self, range: &Range) -> KeyRange {
        if !self.is_of_shard(range.space) {
            return KeyRange::default();
        }
        let shard = self.shard;
        (physical(shard, range.space, &range.from), physical(shard, range.space, &range.to))
    }
}

fn decode(key: &[u8], bytes: &[u8]) -> Result<Record, ViewError> {
    read(key, Bytes::copy_from_slice(bytes))
}

fn read(key: &[u8], bytes: Bytes) -> Result<Record, ViewError> {
    convert::record_from_bytes(bytes).map_err(|why| ViewError::Unreadable { key: key.to_vec(), why })
}

impl TreeView for View<'_> {
    type Error = ViewError;

    fn get(&self, key: &Key) -> Result<Option<Record>, ViewError> {
        if self.is_hidden(self, key)? {
            return Ok(None);
        }
        with_physical(self.shard, key, |physical| {
            if key.is_instance() { self.instance_at(key, physical) } else { self.get_at(key, physical) }
        })
    }

    fn inspect<T>(&self, key: &Key, read: impl FnOnce(Option<&Record>) -> T) -> Result<T, ViewError> {
        if self.is_hidden(self, key)? {
            return Ok(read(None));
        }
        with_physical(self.shard, key, |physical| self.inspect_at(key, physical, read))
    }

    fn has(&self, key: &Key) -> Result<bool, ViewError> {
        Ok(!self.is_hidden(self, key)? && self.has_stored(key)?)
    }

    fn scan(
        &self,
        range: &Range,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], Record) -> ControlFlow<()>,
    ) -> Result<(), ViewError> {
        self.scan_sized(range, reverse, &mut |key, record, _| visit(key, record))
    }

    fn corrupt(&self, key: &[u8]) -> ViewError {
        ViewError::Corrupt { key: key.to_vec() }
    }
}

/// A view that includes the staged changes of a batch. Changes of the same key are merged, and encoded when the batch
/// is complete.
pub(crate) struct StagedView<'a> {
    below: &'a View<'a>,
    changes: BTreeMap<Vec<u8>, Change>,
    touched: ChangedData,
}

struct Change {
    /// `None` if the record was deleted. Records are large, and the map would move them with every insertion.
    record: Option<Arc<Record>>,
    /// True if the key does not exist in the view below.
    new: bool,
}

impl<'a> StagedView<'a> {
    pub(crate) fn new(below: &'a View<'a>) -> StagedView<'a> {
        StagedView { below, changes: BTreeMap::new(), touched: ChangedData::default() }
    }

    /// Returns the state before the batch.
    pub(crate) fn below(&self) -> &'a View<'a> {
        self.below
    }

    pub(crate) fn put(&mut self, key: &Key, record: Record, new: bool) {
        let physical = self.physical(key, true);
        match self.changes.entry(physical) {
            Entry::Vacant(vacant) => {
                vacant.insert(Change { record: Some(Arc::new(record)), new });
            }
            // Keep `new`: the underlying view has not changed since the key was first staged.
            Entry::Occupied(known) => {
                let staged = &mut known.into_mut().record;
                match staged.as_mut().and_then(Arc::get_mut) {
                    Some(earlier) => *earlier = record,
                    None => *staged = Some(Arc::new(record)),
                }
            }
        }
    }

    fn physical(&mut self, key: &Key, there: bool) -> Vec<u8> {
        debug_assert!(self.below.is_of_shard(key.space), "{key:?} does not belong to {:?}", self.below.shard);
        if let Some((session, sequence)) = key.as_reply() {
            self.touched.replies.push((session, sequence, there));
        } else if deletion::is_marker(key) {
            self.below.read_cache.deletions.stage(&key.bytes, there);
        }
        physical(self.below.shard, key.space, &key.bytes)
    }

    pub(crate) fn delete(&mut self, key: &Key) {
        let physical = self.physical(key, false);
        match self.changes.entry(physical) {
            Entry::Vacant(vacant) => {
                vacant.insert(Change { record: None, new: false });
            }
            Entry::Occupied(known) if known.get().new => {
                known.remove();
            }
            Entry::Occupied(mut known) => known.get_mut().record = None,
        }
    }

    /// Writes all changes and the clock into the batch; excludes the changed data from [`ReadCache`] until it is visible.
    pub(crate) fn write(mut self, clock: Clock, batch: &mut Batch) {
        clock.write(self.below.shard, batch);
        for (key, Change { record, new }) in self.changes {
            let bytes = record.as_deref().map(convert::record_to_bytes);
            if !new && key::is_instance(model_bytes(&key)) {
                self.below.read_cache.instances.forget(&key);
            }
            if let Some(prefix) = key::subscriptions_prefix(&key, PREFIX_BYTES) {
                self.below.read_cache.subscriptions.forget(prefix);
            }
            if key::is_node(model_bytes(&key)) {
                let size = bytes.as_ref().map_or(0, Bytes::len);
                let is_small = size <= read_cache::RECORD_BYTES_MAX;
                self.touched.records.push((key.clone(), is_small.then_some(record), size));
            }
            if let Some((copy_key, bytes)) = self.below.territory.also(&key, bytes.as_ref()) {
                match bytes {
                    Some(bytes) => batch.put(copy_key, bytes, false),
                    None => batch.delete(copy_key),
                }
            }
            match bytes {
                Some(bytes) => batch.put(key, bytes, new),
                None => batch.delete(key),
            }
        }
        self.below.read_cache.shut(self.touched);
    }
}

impl TreeView for StagedView<'_> {
    type Error = ViewError;

    fn get(&self, key: &Key) -> Result<Option<Record>, ViewError> {
        if self.below.is_hidden(self, key)? {
            return Ok(None);
        }
        with_physical(self.below.shard, key, |physical| match self.changes.get(physical) {
            Some(change) => Ok(change.record.as_deref().cloned()),
            None if key.is_instance() => self.below.oldest_at(key, physical),
            None => self.below.get_at(key, physical),
        })
    }

    fn inspect<T>(&self, key: &Key, read: impl FnOnce(Option<&Record>) -> T) -> Result<T, ViewError> {
        if self.below.is_hidden(self, key)? {
            return Ok(read(None));
        }
        with_physical(self.below.shard, key, |physical| match self.changes.get(physical) {
            Some(change) => Ok(read(change.record.as_deref())),
            None => self.below.inspect_at(key, physical, read),
        })
    }

    fn has(&self, key: &Key) -> Result<bool, ViewError> {
        if self.below.is_hidden(self, key)? {
            return Ok(false);
        }
        match with_physical(self.below.shard, key, |physical| self.changes.get(physical)) {
            Some(change) => Ok(change.record.is_some()),
            None => self.below.has_stored(key),
        }
    }

    fn scan(
        &self,
        range: &Range,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], Record) -> ControlFlow<()>,
    ) -> Result<(), ViewError> {
        scan_visible(
            range,
            reverse,
            |key| self.below.hidden_range(self, range.space, key),
            |part, stops_at| {
                self.scan_stored(part, reverse, &mut |key, record| {
                    if stops_at(key) { ControlFlow::Break(()) } else { visit(key, record) }
                })
            },
        )
    }

    fn corrupt(&self, key: &[u8]) -> ViewError {
        self.below.corrupt(key)
    }
}

impl StagedView<'_> {
    fn scan_stored(
        &self,
        range: &Range,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], Record) -> ControlFlow<()>,
    ) -> Result<(), ViewError> {
        let (from, to) = self.below.bounds(range);
        if from >= to {
            return Ok(());
        }
        let staged = self.changes.range::<[u8], _>((Bound::Included(&*from), Bound::Excluded(&*to)));
        if !reverse
            && staged.clone().next().is_none()
            && let Some(keys) = self.below.subscription_keys(&from, &to)?
        {
            for key in keys.iter() {
                let record = self.below.read_record(key)?.ok_or_else(|| self.corrupt(key))?;
                if visit(model_bytes(key), record).is_break() {
                    break;
                }
            }
            return Ok(());
        }
        let staged: Box<dyn Iterator<Item = _>> =
            if reverse { Box::new(staged.rev()) } else { Box::new(staged) };
        let mut staged = staged.peekable();
        let mut is_stopped = false;
        let mut failed = None;
        self.below.base.scan(&from, &to, reverse, &mut |key, bytes| {
            // Leftover records are never changed, so they are not among the staged ones.
            if self.below.is_left_over(range.space, model_bytes(key)) {
                return ControlFlow::Continue(());
            }
            // First the staged records before this key, then the staged form of this key, if there is one.
            while let Some((staged_key, change)) = staged.peek() {
                let order = staged_key.as_slice().cmp(key);
                let order = if reverse { order.reverse() } else { order };
                if order == Ordering::Greater {
                    break;
                }
                if let Some(record) = &change.record
                    && visit(&staged_key[PREFIX_BYTES..], Record::clone(record)).is_break()
                {
                    is_stopped = true;
                    return ControlFlow::Break(());
                }
                staged.next();
                if order == Ordering::Equal {
                    return ControlFlow::Continue(());
                }
            }
            match decode(key, bytes) {
                Ok(record) => {
                    let flow = visit(&key[PREFIX_BYTES..], record);
                    is_stopped = flow.is_break();
                    flow
                }
                Err(error) => {
                    failed = Some(error);
                    ControlFlow::Break(())
                }
            }
        })?;
        if let Some(error) = failed {
            return Err(error);
        }
        if is_stopped {
            return Ok(());
        }
        for (key, change) in staged {
            if let Some(record) = &change.record
                && visit(&key[PREFIX_BYTES..], Record::clone(record)).is_break()
            {
                break;
            }
        }
        Ok(())
    }
}

/// Like [`View::deletes_in_steps`], for a log entry that reads the stored state directly.
pub(super) fn uses_stepped_deletion(shard: ShardId, state: &ReadView<'_>) -> Result<bool, ViewError> {
    uses(shard, state, LaterFeature::SteppedDeletion)
}

fn uses(shard: ShardId, state: &ReadView<'_>, feature: LaterFeature) -> Result<bool, ViewError> {
    banyan_raft::internal::uses(banyan_storage::GroupId(shard.0), state, feature)
        .map_err(|error| ViewError::Raft(error.to_string()))
}

#[cfg(test)]
mod tests;
