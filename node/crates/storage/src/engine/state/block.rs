//! Blocks: the values of up to 64 consecutive instances, compressed together (docs/decisions/0093).
//!
//! The key of an instance ends with its sequence number. A block covers an aligned range of those numbers and has the key
//! of the first one, so the block of any key is known without a search.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;

use super::{EngineError, deflate};

/// Number of sequence numbers in a block. It divides 256, so the keys of a block differ only in their last byte.
const ROWS: u8 = 64;
/// Fewer rows are not worth packing.
const ROWS_MIN: usize = 32;
/// 17 blocks with their keys are below the 128 KiB at which sled stores a leaf as a blob.
const BYTES_MAX: usize = 6 << 10;

/// The values of a block, by the last byte of their keys.
pub(super) type Rows = BTreeMap<u8, Bytes>;

thread_local! {
    /// The block that was unpacked last. Readers often fetch its instances one by one.
    static RECENT: RefCell<Option<(Vec<u8>, Rc<Rows>)>> = const { RefCell::new(None) };
}

/// Returns the start of `bytes` if that is the key of an instance: `1 | slot (8 bytes) | 'i' | path | 1 | sequence (8 bytes)`.
/// A path never contains the byte 1.
pub(super) fn instance_key(bytes: &[u8]) -> Option<&[u8]> {
    let [1, _, _, _, _, _, _, _, _, b'i', rest @ ..] = bytes else { return None };
    let path_bytes = rest.iter().position(|byte| *byte == 1)?;
    bytes.get(..bytes.len() - rest.len() + path_bytes + 1 + size_of::<u64>())
}

/// Returns the key of the block that covers an instance's key.
pub(super) fn key_of(key: &[u8]) -> Option<Vec<u8>> {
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
pub(super) fn last_key(block: &[u8]) -> Vec<u8> {
    row_key(block, block[block.len() - 1] | (ROWS - 1))
}

/// Returns the packed form, unless the rows are too few or compress too little. Before compression, each row is the last
/// byte of its key, the length of its value (u16, big-endian) and the value.
pub(super) fn pack(rows: &Rows) -> Option<Vec<u8>> {
    if rows.len() < ROWS_MIN {
        return None;
    }
    let mut plain = Vec::with_capacity(rows.values().map(|value| 3 + value.len()).sum());
    for (row, value) in rows {
        plain.push(*row);
        plain.extend_from_slice(&u16::try_from(value.len()).ok()?.to_be_bytes());
        plain.extend_from_slice(value);
    }
    deflate::compress(&plain).filter(|packed| packed.len() <= BYTES_MAX)
}

pub(super) fn unpack(packed: &[u8]) -> Result<Rc<Rows>, EngineError> {
    let recent = RECENT.with_borrow(|recent| {
        recent.as_ref().filter(|(known, _)| known == packed).map(|(_, rows)| Rc::clone(rows))
    });
    if let Some(rows) = recent {
        return Ok(rows);
    }
    let mut plain = Bytes::from(deflate::decompress(packed)?);
    let mut rows = Rows::new();
    while !plain.is_empty() {
        let &[row, high, low] = plain.first_chunk().ok_or("a block ends within the header of a row")?;
        let end = 3 + usize::from(u16::from_be_bytes([high, low]));
        if end > plain.len() {
            return Err("a block ends within a row".into());
        }
        rows.insert(row, plain.split_to(end).slice(3..));
    }
    let rows = Rc::new(rows);
    RECENT.set(Some((packed.to_vec(), Rc::clone(&rows))));
    Ok(rows)
}
