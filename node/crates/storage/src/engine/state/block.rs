//! Blocks: the values of up to 64 consecutive instances, compressed together (docs/decisions/0093).
//!
//! The key of an instance ends with its sequence number. A block covers an aligned range of those numbers and has the key
//! of the first one, so the block of any key is known without a search.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;

use super::{Change, EngineError, StateEngine, columns, deflate, head, lz};

/// Number of sequence numbers in a block. It divides 256, so the keys of a block differ only in their last byte.
const ROWS: u8 = 64;
/// Fewer rows are not worth packing.
const ROWS_MIN: usize = 32;
/// 17 blocks with their keys are below the 128 KiB at which sled stores a leaf as a blob.
const BYTES_MAX: usize = 6 << 10;
/// Size of an entry without its value.
const HEADER_BYTES: usize = 5;

/// Starts a block whose rows are heads instead of values. No block has this width.
const HAS_HEADS: [u8; 2] = [0xff; 2];

/// The values or heads of a block, by the last byte of their keys.
pub(super) type Rows = BTreeMap<u8, Bytes>;

thread_local! {
    /// The block that was unpacked last. Readers often fetch its instances one by one.
    static RECENT: RefCell<Option<(Vec<u8>, Rc<Rows>)>> = const { RefCell::new(None) };
}

/// An unpacked block.
pub(super) struct Block {
    pub(super) rows: Rc<Rows>,
    has_heads: bool,
}

impl Block {
    /// Packs heads. Unless `has_heads`, they must be whole, and release 0.4.0 can read the result.
    pub(super) fn encode(mut heads: Rows, has_heads: bool) -> Option<Vec<u8>> {
        if has_heads {
            return Some([&HAS_HEADS[..], &pack(&heads)?].concat());
        }
        heads.values_mut().for_each(|head| *head = head.slice(1..));
        pack(&heads)
    }

    pub(super) fn decode(stored: &[u8]) -> Result<Block, EngineError> {
        let heads = stored.strip_prefix(&HAS_HEADS);
        Ok(Block { rows: unpack(heads.unwrap_or(stored))?, has_heads: heads.is_some() })
    }

    /// Returns the value that one of the `rows` stands for.
    pub(super) fn value<'a>(&self, key: &[u8], row: &'a [u8]) -> Result<Cow<'a, [u8]>, EngineError> {
        if self.has_heads { head::value(key, row) } else { Ok(row.into()) }
    }
}

/// Writes the rows of packed blocks to an engine that may not store this form.
pub(crate) fn write_rows(
    engine: &(impl StateEngine + ?Sized),
    blocks: &[(Bytes, Bytes)],
) -> Result<(), EngineError> {
    let mut rows = Vec::new();
    for (first_key, packed) in blocks {
        rows.extend(unpacked_rows(first_key, packed)?);
    }
    engine.write(&mut rows.iter().map(|(key, value)| Change { key, value: Some(value), new: true }))
}

/// Returns the keys and values of a packed block.
pub(crate) fn unpacked_rows(first_key: &[u8], packed: &[u8]) -> Result<Vec<(Bytes, Bytes)>, EngineError> {
    let block = Block::decode(packed)?;
    let unpack = |(last, row): (&u8, &Bytes)| {
        let key = row_key(first_key, *last);
        let value = block.value(&key, row)?.into_owned();
        Ok((key.into(), value.into()))
    };
    block.rows.iter().map(unpack).collect()
}

/// Returns the start of `bytes` if that is the key of an instance: `1 | slot (8 bytes) | 'i' | path | 1 | sequence (8 bytes)`.
/// A path never contains the byte 1.
pub(super) fn instance_key(bytes: &[u8]) -> Option<&[u8]> {
    let [1, _, _, _, _, _, _, _, _, b'i', rest @ ..] = bytes else { return None };
    let path_bytes = rest.iter().position(|byte| *byte == 1)?;
    bytes.get(..bytes.len() - rest.len() + path_bytes + 1 + size_of::<u64>())
}

/// Returns false if the common start of two keys shows that no instance is between them.
pub(super) fn may_have_instances(from: &[u8], to: &[u8]) -> bool {
    let common = from.iter().zip(to).take_while(|(one, other)| one == other).count();
    match from[..common] {
        [1, _, _, _, _, _, _, _, _, kind, ..] => kind == b'i',
        [space, ..] => space == 1,
        [] => true,
    }
}

/// Returns the key of the block that covers an instance's key.
pub(crate) fn key_of(key: &[u8]) -> Option<Vec<u8>> {
    let last = *instance_key(key).filter(|instance| instance.len() == key.len())?.last()?;
    Some(row_key(key, last - last % ROWS))
}

/// Returns the key of the block before the one that starts with this key.
pub(super) fn key_before(block: &[u8]) -> Option<Vec<u8>> {
    let (start, sequence) = block.split_last_chunk()?;
    Some([start, &u64::from_be_bytes(*sequence).checked_sub(ROWS.into())?.to_be_bytes()].concat())
}

/// Returns the key of a block's row.
pub(super) fn row_key(block: &[u8], row: u8) -> Vec<u8> {
    [&block[..block.len() - 1], &[row]].concat()
}

/// Returns the highest key that a block covers.
pub(crate) fn last_key(block: &[u8]) -> Vec<u8> {
    row_key(block, block[block.len() - 1] | (ROWS - 1))
}

/// Returns false if a few values show that their block would be too large, as with encrypted content. It estimates the size of
/// the last value from the bytes that repeat nothing, which is much cheaper than compressing the block.
pub(super) fn may_fit(sample: &[&[u8]]) -> bool {
    let Some((last, earlier)) = sample.split_last() else { return false };
    // Only the words that may be in the last value are worth sorting.
    let mut is_wanted = [false; 1 << lz::HASH_BITS];
    words(last).for_each(|word| is_wanted[lz::hash(word)] = true);
    let known = earlier.iter().flat_map(|value| words(value));
    let mut known: Vec<u32> = known.filter(|word| is_wanted[lz::hash(*word)]).collect();
    known.sort_unstable();
    let mut new_bytes = Vec::new();
    let mut repeated_until = 0;
    for (index, word) in words(last).enumerate() {
        if known.binary_search(&word).is_ok() {
            repeated_until = index + size_of::<u32>();
        } else if index >= repeated_until {
            new_bytes.push(last[index]);
        }
    }
    let count = new_bytes.len();
    new_bytes.sort_unstable();
    new_bytes.dedup();
    let bits = count * new_bytes.len().max(1).ilog2() as usize;
    bits / 8 * usize::from(ROWS) <= BYTES_MAX
}

fn words(value: &[u8]) -> impl Iterator<Item = u32> {
    value.array_windows().map(|bytes| u32::from_le_bytes(*bytes))
}

/// Returns the packed form, unless the rows are too few or compress too little.
///
/// The form is a width (u16) and compressed entries. An entry is the last byte of a key, the length of the value (u16), the
/// position of its padding (u16), and the value. Numbers are big-endian. If the width is not 0, each entry is padded to it
/// and has the previous one subtracted from it, and the columns of these bytes are compressed.
pub(super) fn pack(rows: &Rows) -> Option<Vec<u8>> {
    let longest = rows.values().max_by_key(|value| value.len()).filter(|_| rows.len() >= ROWS_MIN)?;
    let width = HEADER_BYTES + longest.len();
    let mut entries = Vec::with_capacity(rows.len() * width);
    let mut equal_bytes = 0;
    for (row, value) in rows {
        let gap = if value.len() < longest.len() { best_gap(value, longest) } else { 0 };
        entries.extend(header(*row, value, gap)?);
        entries.extend_from_slice(&value[..gap]);
        entries.resize(entries.len() + longest.len() - value.len(), 0);
        entries.extend_from_slice(&value[gap..]);
        equal_bytes += columns::equal_bytes(&entries[entries.len() - longest.len()..], longest);
    }
    let mut plain = Vec::with_capacity(entries.len());
    let is_aligned = equal_bytes * 10 > entries.len() * 7;
    if is_aligned {
        let differences =
            entries.iter().skip(width).zip(&entries).map(|(own, above)| own.wrapping_sub(*above));
        let differences: Vec<u8> = entries[..width].iter().copied().chain(differences).collect();
        columns::transpose(&differences, width, &mut plain);
    } else {
        for (row, value) in rows {
            plain.extend(header(*row, value, 0)?);
            plain.extend_from_slice(value);
        }
    }
    let width = u16::try_from(if is_aligned { width } else { 0 }).ok()?;
    let packed = [&width.to_be_bytes()[..], &deflate::compress(&plain)?].concat();
    Some(packed).filter(|packed| packed.len() <= BYTES_MAX)
}

fn header(row: u8, value: &[u8], gap: usize) -> Option<[u8; HEADER_BYTES]> {
    let (length, gap) =
        (u16::try_from(value.len()).ok()?.to_be_bytes(), u16::try_from(gap).ok()?.to_be_bytes());
    Some([row, length[0], length[1], gap[0], gap[1]])
}

/// Returns the position at which padding gives a value the most bytes in common with a longer one. That is usually the end
/// of a number with fewer digits.
fn best_gap(value: &[u8], longest: &[u8]) -> usize {
    let shifted = &longest[longest.len() - value.len()..];
    let (mut gain, mut best) = (0, (0, 0));
    for (index, byte) in value.iter().enumerate() {
        gain += i32::from(*byte == longest[index]) - i32::from(*byte == shifted[index]);
        best = best.max((gain, index + 1));
    }
    best.1
}

pub(super) fn unpack(packed: &[u8]) -> Result<Rc<Rows>, EngineError> {
    let recent = RECENT.with_borrow(|recent| {
        recent.as_ref().filter(|(known, _)| known == packed).map(|(_, rows)| Rc::clone(rows))
    });
    if let Some(rows) = recent {
        return Ok(rows);
    }
    let (width, compressed) = packed.split_first_chunk().ok_or("a block has no width")?;
    let width = usize::from(u16::from_be_bytes(*width));
    let mut entries = deflate::decompress(compressed)?;
    if width > 0 {
        if entries.is_empty() || !entries.len().is_multiple_of(width) {
            return Err("the size of a block does not match its width".into());
        }
        let differences = std::mem::take(&mut entries);
        columns::transpose(&differences, differences.len() / width, &mut entries);
        for index in width..entries.len() {
            entries[index] = entries[index].wrapping_add(entries[index - width]);
        }
    }
    let mut spans = Vec::with_capacity(ROWS.into());
    let mut start = 0;
    while start < entries.len() {
        spans.push(next_entry(&mut entries, &mut start, width).ok_or("a block has an invalid entry")?);
    }
    let entries = Bytes::from(entries);
    let rows: Rows = spans.into_iter().map(|(row, span)| (row, entries.slice(span))).collect();
    let rows = Rc::new(rows);
    RECENT.set(Some((packed.to_vec(), Rc::clone(&rows))));
    Ok(rows)
}

/// Removes the padding from the value of the entry at `start`, which then moves to the next one. Returns the row, and the
/// position of its value.
fn next_entry(entries: &mut [u8], start: &mut usize, width: usize) -> Option<(u8, Range<usize>)> {
    let &[row, length_high, length_low, gap_high, gap_low] = entries[*start..].first_chunk()?;
    let length = usize::from(u16::from_be_bytes([length_high, length_low]));
    let gap = usize::from(u16::from_be_bytes([gap_high, gap_low]));
    let first = *start + HEADER_BYTES;
    *start += width.max(HEADER_BYTES + length);
    let padded = entries.get_mut(first..*start)?;
    padded.copy_within(padded.len() - length.checked_sub(gap)?.., gap);
    Some((row, first..first + length))
}
