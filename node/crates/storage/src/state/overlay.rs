//! Applied changes that are not on disk yet: two generations on top of the state's file.
//!
//! Commits go to the active generation. The writer freezes it, writes the frozen generation to disk as one batch, and
//! drops it. A reader looks in the active generation, then in the frozen one, then in the file. A frozen generation is
//! dropped only when there is no view, so that a view always finds keys that the writer has not written yet.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::{Batch, BatchChange, KeyRange};
use crate::GroupId;

/// Memory that a change needs in addition to its bytes.
const CHANGE_OVERHEAD: usize = 128;
const OWNER_WORDS: usize = 32;

/// The generations of one group.
pub(crate) struct Overlay {
    group: GroupId,
    /// Read-locked by views and commits, write-locked by imports. Separate from `generations`, so that the writer need
    /// not wait for a whole import.
    import_gate: RwLock<()>,
    generations: RwLock<Generations>,
    /// See [`super::committed_bytes`].
    pub(super) committed_bytes: AtomicU64,
}

#[derive(Default)]
pub(crate) struct Generations {
    active: Changes,
    frozen: Option<Arc<Changes>>,
    captures: Vec<Arc<Capture>>,
}

/// Changes by key.
#[derive(Default)]
pub(crate) struct Changes {
    by_key: BTreeMap<Vec<u8>, Value>,
    bytes: usize,
    /// Has the [`owner_bit`] of each key. Most keys of a device that writes rarely then need no search.
    owners: [u64; OWNER_WORDS],
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Value {
    /// `None` if the key is deleted.
    pub(crate) value: Option<Bytes>,
    /// True if the key is neither on disk nor in an older generation, so that a delete can simply drop it.
    pub(crate) new: bool,
}

/// The effect of a commit on the memory in use.
#[derive(Debug, Default, Clone, Copy, PartialEq)]
pub(crate) struct Change {
    pub(crate) added: usize,
    pub(crate) freed: usize,
    /// Number of keys that were deleted without ever being written.
    pub(crate) saved: u64,
    /// Number of changes of the group that wait to be written.
    pub(crate) waiting: usize,
    /// Number of changes that background work has made in this commit.
    pub(crate) background: usize,
}

impl Changes {
    pub(crate) fn len(&self) -> usize {
        self.by_key.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&Value> {
        let (word, bit) = owner_bit(key);
        if self.owners[word] & bit == 0 { None } else { self.by_key.get(key) }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], &Value)> {
        self.by_key.iter().map(|(key, value)| (key.as_slice(), value))
    }

    pub(crate) fn range<'a>(
        &'a self,
        from: &[u8],
        to: &[u8],
    ) -> impl DoubleEndedIterator<Item = (&'a [u8], &'a Value)> {
        let range = self.by_key.range::<[u8], _>((Bound::Included(from), Bound::Excluded(to)));
        range.map(|(key, value)| (key.as_slice(), value))
    }

    fn apply(&mut self, change: BatchChange, done: &mut Change) {
        let BatchChange { key, value, new } = change;
        let (word, bit) = owner_bit(&key);
        self.owners[word] |= bit;
        let key_len = key.len();
        let cost = |value: &Option<Bytes>| key_len + value.as_ref().map_or(0, Bytes::len) + CHANGE_OVERHEAD;
        let added = cost(&value);
        match self.by_key.entry(key) {
            Entry::Vacant(vacant) => {
                vacant.insert(Value { value, new });
                done.added += added;
                self.bytes += added;
            }
            Entry::Occupied(mut known) => {
                let freed = cost(&known.get().value);
                done.freed += freed;
                self.bytes -= freed;
                if known.get().new && value.is_none() {
                    done.saved += 1;
                    known.remove();
                } else {
                    // The `new` flag stays valid, because the older generation and the file have not changed since the
                    // key was put.
                    known.get_mut().value = value;
                    done.added += added;
                    self.bytes += added;
                }
            }
        }
    }
}

/// Hashes the number of a key's slot or shard.
fn owner_bit(key: &[u8]) -> (usize, u64) {
    let owner = key.get(1..).and_then(<[u8]>::first_chunk).map_or(0, |owner| u64::from_be_bytes(*owner));
    let hash = owner.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
    (hash as usize / 64 % OWNER_WORDS, 1 << (hash % 64))
}

impl Overlay {
    pub(crate) fn new(group: GroupId) -> Overlay {
        Overlay {
            group,
            import_gate: RwLock::default(),
            generations: RwLock::default(),
            committed_bytes: 0.into(),
        }
    }

    pub(crate) fn group(&self) -> GroupId {
        self.group
    }

    pub(crate) fn commit(&self, batch: Batch) -> Change {
        let background = if batch.is_background { batch.changes.len() } else { 0 };
        let mut change = Change { background, ..Change::default() };
        let _no_import = self.import_gate.read();
        let mut generations = self.generations.write();
        for capture in &generations.captures {
            batch.changes.iter().for_each(|change| capture.note(&change.key));
        }
        let sizes = batch.changes.iter().map(|one| one.key.len() + one.value.as_ref().map_or(0, Bytes::len));
        self.committed_bytes.fetch_add(sizes.sum::<usize>() as u64, Ordering::Relaxed);
        for next in batch.changes {
            generations.active.apply(next, &mut change);
        }
        change.waiting = generations.active.len();
        change
    }

    /// Takes the read locks.
    pub(crate) fn read(&self) -> (RwLockReadGuard<'_, ()>, RwLockReadGuard<'_, Generations>) {
        (self.import_gate.read(), self.generations.read())
    }

    /// Blocks views and commits, but not the writer.
    pub(crate) fn close_for_import(&self) -> RwLockWriteGuard<'_, ()> {
        self.import_gate.write()
    }

    /// Makes the active generation the frozen one; `None` if it is empty.
    pub(crate) fn freeze(&self) -> Option<Arc<Changes>> {
        if self.generations.read().active.len() == 0 {
            return None;
        }
        let mut generations = self.generations.write();
        let generation = Arc::new(mem::take(&mut generations.active));
        generations.frozen = Some(generation.clone());
        Some(generation)
    }

    /// Drops the frozen generation after it was written to the file.
    pub(crate) fn drop_frozen(&self) {
        let generation = self.generations.write().frozen.take();
        // Dropped without the lock, because the list may be long.
        drop(generation);
    }

    pub(crate) fn add_capture(&self, capture: Arc<Capture>) {
        self.generations.write().captures.push(capture);
    }

    /// Makes copies in progress start again.
    pub(crate) fn invalidate_captures(&self) {
        self.generations.read().captures.iter().for_each(|capture| capture.outrun());
    }

    pub(crate) fn remove_capture(&self, capture: &Arc<Capture>) {
        self.generations.write().captures.retain(|known| !Arc::ptr_eq(known, capture));
    }
}

impl Generations {
    pub(crate) fn get(&self, key: &[u8]) -> Option<&Value> {
        self.active.get(key).or_else(|| self.frozen.as_ref()?.get(key))
    }

    /// Returns the generations, the newest first.
    pub(crate) fn layers(&self) -> [Option<&Changes>; 2] {
        [Some(&self.active), self.frozen.as_deref()]
    }
}

/// Keys that changed in the part already copied by an export.
pub(crate) struct Capture {
    ranges: Vec<KeyRange>,
    keys_max: usize,
    state: Mutex<CaptureState>,
}

#[derive(Default)]
struct CaptureState {
    /// Everything up to and including this position is copied: the number of the range, and the key in it.
    position: Option<(usize, Vec<u8>)>,
    dirty: BTreeSet<Vec<u8>>,
    overrun: bool,
}

impl Capture {
    pub(crate) fn new(ranges: Vec<KeyRange>, keys_max: usize) -> Capture {
        Capture { ranges, keys_max, state: Mutex::default() }
    }

    pub(crate) fn ranges(&self) -> &[KeyRange] {
        &self.ranges
    }

    /// Records that the copy has reached `position`. Must be called while a view exists, that is, between two commits.
    pub(crate) fn advance(&self, position: (usize, Vec<u8>)) {
        self.state.lock().position = Some(position);
    }

    /// Resets the capture, because the copy starts again.
    pub(crate) fn restart(&self) {
        *self.state.lock() = CaptureState::default();
    }

    /// Returns true if more keys changed than can be recorded.
    pub(crate) fn overrun(&self) -> bool {
        self.state.lock().overrun
    }

    /// Marks the copy as outdated, as every key may have changed.
    fn outrun(&self) {
        let mut state = self.state.lock();
        state.overrun = true;
        state.dirty.clear();
    }

    /// Returns the number of keys to copy again.
    pub(crate) fn dirty_len(&self) -> usize {
        self.state.lock().dirty.len()
    }

    pub(crate) fn take_dirty(&self) -> BTreeSet<Vec<u8>> {
        mem::take(&mut self.state.lock().dirty)
    }

    fn note(&self, key: &[u8]) {
        let mut state = self.state.lock();
        let Some((copied_range, copied_key)) = &state.position else {
            return;
        };
        let range = self.ranges.iter().position(|(from, to)| from.as_slice() <= key && key < to.as_slice());
        // Keys that the copy has not reached yet need not be recorded.
        let copied = range.is_some_and(|range| {
            range < *copied_range || (range == *copied_range && key <= copied_key.as_slice())
        });
        if !copied || state.overrun {
            return;
        }
        if state.dirty.len() >= self.keys_max && !state.dirty.contains(key) {
            state.overrun = true;
            state.dirty.clear();
            return;
        }
        state.dirty.insert(key.to_vec());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step is `put`, `new` or `delete` of a key, or `freeze`, or `written`. `active` lists the active generation
    /// afterwards: `key` was put, `!key` deleted, `+key` is new.
    fn check(steps: &str, active: &str) {
        let overlay = Overlay::new(GroupId(1));
        let mut bytes = 0;
        for step in steps.split(", ") {
            let mut batch = Batch::default();
            match step.split_once(' ') {
                Some(("put", key)) => batch.put(key.into(), Bytes::from_static(b"value"), false),
                Some(("new", key)) => batch.put(key.into(), Bytes::from_static(b"value"), true),
                Some(("delete", key)) => batch.delete(key.into()),
                _ if step == "freeze" => bytes -= overlay.freeze().unwrap().bytes(),
                _ => overlay.drop_frozen(),
            }
            let change = overlay.commit(batch);
            bytes = bytes + change.added - change.freed;
        }
        let generations = overlay.generations.read();
        let found: Vec<String> = generations
            .active
            .iter()
            .map(|(key, value)| {
                let mark = if value.new { "+" } else { "" };
                let mark = if value.value.is_none() { "!" } else { mark };
                format!("{mark}{}", String::from_utf8_lossy(key))
            })
            .collect();
        assert_eq!(found.join(" "), active, "after {steps}");
        assert_eq!(bytes, generations.active.bytes(), "bytes after {steps}");
    }

    #[test]
    fn a_new_key_that_is_deleted_soon_leaves_nothing_to_write() {
        check("new a, put b, delete a", "b");
        check("new a, put a, delete a", "");
        check("new a, delete a, new a", "+a");
    }

    #[test]
    fn a_delete_is_written_if_the_key_may_be_on_disk() {
        check("put a, delete a", "!a");
        check("delete a", "!a");
        check("delete a, new a", "a");
        check("delete a, new a, delete a", "!a");
        check("new a, freeze, delete a", "!a");
        check("new a, freeze, written, delete a", "!a");
        check("put a, freeze, delete a, new a, freeze, written, delete a", "!a");
    }

    #[test]
    fn a_capture_records_only_keys_that_were_already_copied() {
        let ranges = vec![(b"a".to_vec(), b"f".to_vec()), (b"m".to_vec(), b"p".to_vec())];
        let capture = Capture::new(ranges, 3);
        capture.note(b"a");
        capture.advance((1, b"n".to_vec()));
        for key in [b"a", b"f", b"l", b"m", b"n", b"o"] {
            capture.note(key);
        }
        assert_eq!(capture.dirty_len(), 3);
        capture.note(b"a");
        assert!(!capture.overrun());
        capture.note(b"b");
        assert!(capture.overrun());
        let dirty: Vec<_> = capture.take_dirty().into_iter().collect();
        assert!(dirty.is_empty(), "a copy that was overrun restarts: {dirty:?}");
    }
}
