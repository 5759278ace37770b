//! The names of a container's readings, each with the time after which it has none (docs/decisions/0094).
//!
//! Invariant: a time is never too early. It may be too late, as after a deletion, which only makes a query read more. The
//! names of the newest on-time instance take their time from the container, so an instance with the same names writes nothing.

use crate::{
    Path, Representation, Timestamp, TreeView, Value,
    key::Key,
    record::{Instance, InstancesState, Record},
    tree::Tree,
};
use bytes::Bytes;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

/// The attribute that [`NameSet::mark`] sets. It appears only in log entries, and clients cannot set it.
pub const MARK: &str = "readingNames";

/// Maximum number of names in a set, and of earlier names in an index. Further names count as [`NameHash::UNKNOWN`].
const NAMES_MAX: usize = 512;

/// Identifies the name of a reading.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct NameHash(u64);

/// The names in one instance, as sorted big-endian hashes. The default is the set of an instance that was not parsed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NameSet(Bytes);

/// For each name, the time after which a container has no reading with that name.
pub type NameTimes = BTreeMap<NameHash, Timestamp>;

/// The stored form is the size of `current` in bytes (u16), `current`, and pairs of a hash and a time, all big-endian.
struct NameIndex {
    /// The names of the newest on-time instance.
    current: NameSet,
    earlier: NameTimes,
}

impl NameHash {
    /// Stands for any name.
    pub const UNKNOWN: NameHash = NameHash(0);

    /// Hashes a name, which is empty for an unnamed reading.
    pub fn of(name: &str) -> NameHash {
        NameHash(xxh3_64(name.as_bytes()).max(1))
    }
}

impl From<u64> for NameHash {
    fn from(hash: u64) -> NameHash {
        NameHash(hash)
    }
}

impl From<NameHash> for u64 {
    fn from(hash: NameHash) -> u64 {
        hash.0
    }
}

impl NameSet {
    /// Adds the set to an instance in a log entry. Call it only if the log uses the feature `name-index`.
    pub fn mark(self, instance: &mut Representation) {
        instance.set(MARK, Value::Binary { content_type: None, bytes: self.0 });
    }

    pub(crate) fn of_marked(instance: &Representation) -> NameSet {
        match instance.get(MARK) {
            Some(Value::Binary { bytes, .. }) => bytes.clone().into(),
            _ => NameSet::default(),
        }
    }

    /// Raises the time of each name in the set.
    fn raise(&self, times: &mut NameTimes, time: Timestamp) {
        for hash in self.0.as_chunks().0 {
            let known = times.entry(NameHash(u64::from_be_bytes(*hash))).or_insert(time);
            *known = time.max(*known);
        }
    }
}

impl Default for NameSet {
    fn default() -> NameSet {
        NameSet(Bytes::from_static(&const { NameHash::UNKNOWN.0.to_be_bytes() }))
    }
}

impl FromIterator<NameHash> for NameSet {
    fn from_iter<I: IntoIterator<Item = NameHash>>(names: I) -> NameSet {
        let mut hashes: Vec<_> = names.into_iter().map(|hash| hash.0.to_be_bytes()).collect();
        hashes.sort_unstable();
        hashes.dedup();
        Bytes::from(hashes.into_flattened()).into()
    }
}

impl From<Bytes> for NameSet {
    fn from(bytes: Bytes) -> NameSet {
        if bytes.len() <= NAMES_MAX * size_of::<u64>() { NameSet(bytes) } else { NameSet::default() }
    }
}

impl From<NameSet> for Bytes {
    fn from(names: NameSet) -> Bytes {
        names.0
    }
}

/// Returns the times of a container's names. Without an index, any name may have any time.
///
/// # Errors
/// The state cannot be read.
pub fn times<V: TreeView>(tree: &Tree<'_, V>, container: &Path) -> Result<NameTimes, V::Error> {
    let (Some(state), Some((current, earlier))) =
        (tree.instances(container)?, read(tree.view, &Key::name_index(container))?)
    else {
        return Ok(NameTimes::from([(NameHash::UNKNOWN, Timestamp::LAST)]));
    };
    let mut times = decode_times(&earlier);
    current.raise(&mut times, newest_on_time(&state));
    Ok(times)
}

/// Returns the index with a new instance, unless it stays the same. `before` is the container's state without that instance.
pub(crate) fn with_instance<V: TreeView>(
    view: &V,
    container: &Path,
    before: &InstancesState,
    instance: &Instance,
    names: NameSet,
) -> Result<Option<(Key, Record)>, V::Error> {
    let key = Key::name_index(container);
    let is_late = instance.behind.is_some();
    let mut index = match read(view, &key)? {
        // Older releases apply entries without names too, and keep no index.
        None if names == NameSet::default() => return Ok(None),
        _ if before.count == 0 => NameIndex { current: NameSet(Bytes::new()), earlier: NameTimes::new() },
        None => NameIndex::of_unparsed(before),
        Some((current, _)) if current == names && !is_late => return Ok(None),
        Some((current, earlier)) => NameIndex { current, earlier: decode_times(&earlier) },
    };
    if is_late {
        names.raise(&mut index.earlier, instance.measured().last);
    } else {
        index.current.raise(&mut index.earlier, newest_on_time(before));
        index.current = names;
    }
    index.forget_oldest();
    Ok(Some((key, Record::Reply(index.encode()))))
}

impl NameIndex {
    /// Returns the index of a container whose instances were all stored without their names.
    fn of_unparsed(state: &InstancesState) -> NameIndex {
        // A late instance starts before the newest on-time reading, but may end after it.
        let length = state.late.iter().last().map_or(0, |group| group.length_max());
        let newest = Timestamp(newest_on_time(state).0.saturating_add_unsigned(length));
        NameIndex { current: NameSet::default(), earlier: NameTimes::from([(NameHash::UNKNOWN, newest)]) }
    }

    fn forget_oldest(&mut self) {
        let Some(excess @ 1..) = self.earlier.len().checked_sub(NAMES_MAX) else { return };
        let mut times: Vec<Timestamp> = self.earlier.values().copied().collect();
        let (_, &mut forgotten, _) = times.select_nth_unstable(excess);
        self.earlier.retain(|_, time| *time > forgotten);
        NameSet::default().raise(&mut self.earlier, forgotten);
    }

    fn encode(&self) -> Bytes {
        let size = u16::try_from(self.current.0.len()).expect("a set has at most NAMES_MAX names");
        let mut bytes = [&size.to_be_bytes(), &self.current.0[..]].concat();
        for (hash, time) in &self.earlier {
            bytes.extend_from_slice([hash.0.to_be_bytes(), time.0.to_be_bytes()].as_flattened());
        }
        bytes.into()
    }
}

/// Returns the current names of a stored index, and the encoded earlier ones.
fn read<V: TreeView>(view: &V, key: &Key) -> Result<Option<(NameSet, Bytes)>, V::Error> {
    let split = |record: Record| {
        let Record::Reply(bytes) = record else { return None };
        let (size, rest) = bytes.split_first_chunk()?;
        let (current, earlier) = rest.split_at_checked(u16::from_be_bytes(*size).into())?;
        Some((NameSet(bytes.slice_ref(current)), bytes.slice_ref(earlier)))
    };
    view.get(key)?.map(|record| split(record).ok_or_else(|| view.corrupt(&key.bytes))).transpose()
}

fn decode_times(bytes: &[u8]) -> NameTimes {
    let pairs = bytes.as_chunks().0.as_chunks().0.iter();
    pairs
        .map(|[hash, time]| (NameHash(u64::from_be_bytes(*hash)), Timestamp(i64::from_be_bytes(*time))))
        .collect()
}

/// Returns a time that no on-time instance has a reading after.
fn newest_on_time(state: &InstancesState) -> Timestamp {
    state.newest_reading.unwrap_or(state.last_modified_time)
}
