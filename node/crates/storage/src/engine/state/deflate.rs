//! Compresses stored values. The compressed form is the length before compression (u32, big-endian) and a raw deflate
//! stream. The highest bit of the length is set if the value was rearranged into [tiles](columns::to_tiles) first. If
//! the next bit is set too, the stream is a [small table](small_table) instead.

use std::cell::RefCell;

use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress, Status};

use super::{EngineError, columns, small_table};

const HAS_TILES: u32 = 1 << 31;
const IS_SMALL_TABLE: u32 = 1 << 30;

/// In larger tables, deflate finds repetitions between tiles, and its fixed cost matters little.
const SMALL_TABLE_BYTES_MAX: usize = 8 << 10;

/// Size of the sample that shows whether a large value is worth compressing.
const SAMPLE_BYTES: usize = 4 << 10;
/// zlib decodes much more slowly once its output has no room for the longest match.
const SPARE_BYTES: usize = 320;

thread_local! {
    // Creating these costs more than compressing a day of readings.
    static COMPRESSOR: RefCell<Compress> = RefCell::new(Compress::new(Compression::new(3), false));
    static DECOMPRESSOR: RefCell<Decompress> = RefCell::new(Decompress::new(false));
}

/// Like [`compress`], for a value that may be a table.
pub(super) fn compress_value(value: &[u8]) -> Option<Vec<u8>> {
    if columns::has_similar_lines(value) {
        let tiles = columns::to_tiles(value);
        return as_small_table(&tiles, value.len()).or_else(|| deflate(&tiles, HAS_TILES, value.len()));
    }
    compress(value)
}

/// Returns `None` if the table is large or keeps more than a quarter of its size, because deflate then saves more.
fn as_small_table(tiles: &[u8], original_bytes: usize) -> Option<Vec<u8>> {
    if tiles.len() > SMALL_TABLE_BYTES_MAX {
        return None;
    }
    let mut compressed = Vec::with_capacity(original_bytes / 4);
    compressed.extend_from_slice(&(HAS_TILES | IS_SMALL_TABLE | tiles.len() as u32).to_be_bytes());
    small_table::compress(tiles, &mut compressed);
    (compressed.len() <= original_bytes / 4).then_some(compressed)
}

/// Returns the compressed form, unless it would save less than a quarter.
pub(crate) fn compress(value: &[u8]) -> Option<Vec<u8>> {
    if value.len() > 4 * SAMPLE_BYTES {
        compress(&value[value.len() / 2..][..SAMPLE_BYTES])?;
    }
    deflate(value, 0, value.len())
}

fn deflate(value: &[u8], flags: u32, original_bytes: usize) -> Option<Vec<u8>> {
    let length = u32::try_from(value.len()).ok().filter(|length| *length < IS_SMALL_TABLE)?;
    let mut compressed = Vec::with_capacity(original_bytes / 4 * 3);
    compressed.extend_from_slice(&(flags | length).to_be_bytes());
    let status = COMPRESSOR.with_borrow_mut(|compressor| {
        compressor.reset();
        compressor.compress_vec(value, &mut compressed, FlushCompress::Finish)
    });
    // Any other status means that the result does not fit, so the value is stored as it is.
    matches!(status, Ok(Status::StreamEnd)).then_some(compressed)
}

pub(crate) fn decompress(compressed: &[u8]) -> Result<Vec<u8>, EngineError> {
    let (length, stream) = compressed.split_first_chunk().ok_or("a compressed value has no length")?;
    let header = u32::from_be_bytes(*length);
    let length = usize::try_from(header & !(HAS_TILES | IS_SMALL_TABLE))?;
    let mut value = Vec::with_capacity(length + SPARE_BYTES);
    if header & IS_SMALL_TABLE == 0 {
        inflate(stream, &mut value)?;
    } else {
        small_table::decompress(stream, &mut value)?;
    }
    if value.len() == length {
        if header & HAS_TILES == 0 { Ok(value) } else { columns::from_tiles(&value) }
    } else {
        Err("a compressed value has the wrong length".into())
    }
}

fn inflate(stream: &[u8], value: &mut Vec<u8>) -> Result<(), EngineError> {
    let status = DECOMPRESSOR.with_borrow_mut(|decompressor| {
        decompressor.reset(false);
        decompressor.decompress_vec(stream, value, FlushDecompress::Finish)
    })?;
    if status == Status::StreamEnd { Ok(()) } else { Err("a compressed value does not end".into()) }
}
