//! Runs: consecutive rows of one slot or shard, compressed into one value of sled (docs/decisions/0120).
//!
//! A run is stored under `lane | bound`, and holds the lane's rows after the previous bound, up to its own. The last bound
//! of a slot or shard is its prefix and `0xff`. Before [compression](lz), each row is:
//!
//! ```text
//! bytes to remove from the previous key   length, bytes to append to it   length, head
//! ```
//!
//! The numbers are varints, and the first key follows the prefix. If nothing is removed or appended, the key's last byte is
//! one higher. So most rows of a device do not depend on the length of its name.

use std::ops::Range;

use super::{RECORDS_LANE, VALUES_LANE, lz, varint};

/// Length of the prefix that names the space, and the slot or the shard.
pub(super) const PREFIX_BYTES: usize = 9;
const LAST_BOUND: u8 = 0xff;
/// The kinds of keys that each new value changes: instances, and the states of containers.
const VALUE_KINDS: [u8; 2] = *b"is";
/// The size of a run's rows, relative to the limit on its compressed size. It bounds the cost of reading one row.
const EXPANSION_MAX: usize = 6;

pub(super) fn prefix(key: &[u8]) -> &[u8] {
    &key[..key.len().min(PREFIX_BYTES)]
}

/// A range of sled's keys. A new value rewrites one run of `Values`, so those runs are small and have their own leaves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Lane {
    Records,
    Values,
}

impl Lane {
    pub(super) const ALL: [Lane; 2] = [Lane::Records, Lane::Values];

    /// Returns `None` for keys that are never in a run. Those include the metadata group's, from which an older release
    /// learns that it must not start, and the key group's.
    pub(super) fn of(key: &[u8]) -> Option<Lane> {
        match *key.first_chunk::<{ PREFIX_BYTES + 1 }>()? {
            [.., LAST_BOUND] | [0, _, _, _, _, 0, 0, 0, 0, _] | [2..=u8::MAX, ..] => None,
            [1, .., kind] if VALUE_KINDS.contains(&kind) => Some(Lane::Values),
            _ => Some(Lane::Records),
        }
    }

    /// Returns the lane of all keys in a range, if its ends show that there is only one.
    pub(super) fn of_range(from: &[u8], to: &[u8]) -> Option<Lane> {
        let lane = Lane::of(from).filter(|lane| Lane::of(to) == Some(*lane))?;
        let common = lz::common_length(from, to);
        (common > PREFIX_BYTES || (common == PREFIX_BYTES && from[0] == 0)).then_some(lane)
    }

    pub(super) fn key(self, bound: &[u8]) -> Vec<u8> {
        [&[self.first_byte()], bound].concat()
    }

    /// Returns the key of the last run in the slot or shard of `key`.
    pub(super) fn last_key(self, key: &[u8]) -> Vec<u8> {
        [&[self.first_byte()], prefix(key), &[LAST_BOUND]].concat()
    }

    /// Returns the size at which a run is split, and the size of its parts.
    pub(super) fn sizes(self) -> (usize, usize) {
        match self {
            Lane::Records => (1_024, 640),
            Lane::Values => (400, 320),
        }
    }

    fn first_byte(self) -> u8 {
        match self {
            Lane::Records => RECORDS_LANE,
            Lane::Values => VALUES_LANE,
        }
    }
}

/// A key, and the head of its value.
pub(super) type Row<'a> = (&'a [u8], &'a [u8]);

/// The rows of a stored run, of which there is at least one.
pub(super) struct Run {
    pub(super) stored_key: sled::IVec,
    /// Set if the run was read from a leaf that is not cached.
    pub(super) place: Option<sled::Place>,
    keys: Vec<u8>,
    bytes: Vec<u8>,
    /// Positions in `keys` and `bytes`.
    rows: Vec<(Range<usize>, Range<usize>)>,
}

impl Run {
    /// Returns `None` if the run is malformed.
    pub(super) fn decode(stored_key: sled::IVec, stored: &[u8]) -> Option<Run> {
        let bytes = lz::decompress(stored)?;
        let mut keys = Vec::with_capacity(bytes.len());
        keys.extend_from_slice(stored_key.get(1..=PREFIX_BYTES)?);
        let mut rows = Vec::with_capacity(32);
        let mut key = 0..PREFIX_BYTES;
        let mut rest = bytes.as_slice();
        while rows.is_empty() || !rest.is_empty() {
            let removed = varint::take_length(&mut rest)?;
            let appended = varint::take_bytes(&mut rest)?;
            keys.extend_from_within(key.start..key.start + key.len().checked_sub(removed)?);
            keys.extend_from_slice(appended);
            if removed == 0 && appended.is_empty() {
                *keys.last_mut()? = keys.last()?.checked_add(1)?;
            }
            key = key.end..keys.len();
            let length = varint::take_bytes(&mut rest)?.len();
            let end = bytes.len() - rest.len();
            rows.push((key.clone(), end - length..end));
        }
        Some(Run { stored_key, place: None, keys, bytes, rows })
    }

    /// Encodes the first rows, up to the one with which the run reaches `bytes_max`. Returns the run and their number.
    pub(super) fn encode(rows: &[Row<'_>], bytes_max: usize) -> (Vec<u8>, usize) {
        let (bytes, ends) = serialize(rows, EXPANSION_MAX * bytes_max);
        lz::compress(&bytes, &ends, bytes_max)
    }

    /// Like [`Run::encode`], without searching for repetitions.
    pub(super) fn encode_uncompressed(rows: &[Row<'_>], bytes_max: usize) -> (Vec<u8>, usize) {
        let (bytes, ends) = serialize(rows, bytes_max);
        (lz::uncompressed(&bytes), ends.len())
    }

    /// Returns the highest key that belongs in this run.
    pub(super) fn bound(&self) -> &[u8] {
        &self.stored_key[1..]
    }

    pub(super) fn row(&self, index: usize) -> Row<'_> {
        let (key, head) = self.rows[index].clone();
        (&self.keys[key], &self.bytes[head])
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        (0..self.rows.len()).map(|index| self.row(index))
    }

    /// Returns the index of a key, or else the index at which it would be inserted.
    pub(super) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        self.rows.binary_search_by(|(own, _)| self.keys[own.clone()].cmp(key))
    }
}

/// Serializes the first rows, up to the one that reaches `bytes_max`. Returns the bytes, and the end of each row.
fn serialize(rows: &[Row<'_>], bytes_max: usize) -> (Vec<u8>, Vec<usize>) {
    let mut bytes = Vec::with_capacity(bytes_max + rows[0].1.len());
    let mut ends = Vec::with_capacity(32);
    let mut previous = &rows[0].0[..PREFIX_BYTES];
    for (key, head) in rows {
        let common = lz::common_length(previous, key);
        match (&previous[common..], &key[common..]) {
            ([before], [after]) if before.checked_add(1) == Some(*after) => bytes.extend([0, 0]),
            (removed, appended) => {
                varint::put(&mut bytes, removed.len() as u64);
                varint::put_bytes(&mut bytes, appended);
            }
        }
        varint::put_bytes(&mut bytes, head);
        ends.push(bytes.len());
        previous = key;
        if bytes.len() >= bytes_max {
            break;
        }
    }
    (bytes, ends)
}
