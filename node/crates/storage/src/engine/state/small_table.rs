//! Compresses the [tiles](super::columns) of a small table column by column. Deflate saves a little more, but spends most of its
//! time on building Huffman tables.
//!
//! A tile is the number of its lines, the column of their lengths, and its other columns; a single line is stored as it is. A
//! column is a byte for its encoding, and the encoded bytes.

use super::EngineError;

/// The bytes as they are.
const PLAIN: u8 = 0;
/// Encodings from 1 to this are periods: the column repeats that many bytes.
const PERIOD_MAX: u8 = 16;
/// Pairs of a count and a byte.
const RUNS: u8 = 17;
/// Two indexes into [`SYMBOLS`] per byte, the first in the low bits.
const NIBBLES: u8 = 18;
/// This bit marks a column that repeats the ASCII character in the other bits.
const CONSTANT: u8 = 0x80;

const SYMBOLS: [u8; 16] = *b"0123456789.,-\r\n\0";
/// The index of each byte in [`SYMBOLS`], or a higher number.
const INDEXES: [u8; 256] = {
    let mut indexes = [u8::MAX; 256];
    let mut index = 0;
    while index < SYMBOLS.len() {
        indexes[SYMBOLS[index] as usize] = index as u8;
        index += 1;
    }
    indexes
};

/// Appends the compressed form of tiles.
pub(super) fn compress(mut tiles: &[u8], out: &mut Vec<u8>) {
    while let Some((&count, rest)) = tiles.split_first() {
        let height = usize::from(count);
        let tile;
        (tile, tiles) = rest.split_at(height * (1 + width(&rest[..height])));
        out.push(count);
        if height == 1 {
            out.extend_from_slice(tile);
        } else {
            tile.chunks_exact(height).for_each(|column| encode(column, out));
        }
    }
}

/// Reverses [`compress`].
pub(super) fn decompress(mut compressed: &[u8], tiles: &mut Vec<u8>) -> Result<(), EngineError> {
    while !compressed.is_empty() {
        decode_tile(&mut compressed, tiles).ok_or("a table has an invalid tile")?;
    }
    Ok(())
}

fn width(lengths: &[u8]) -> usize {
    lengths.iter().copied().max().map_or(0, usize::from)
}

fn encode(column: &[u8], out: &mut Vec<u8>) {
    let is_period = |period: &usize| column[*period] == column[0] && column.starts_with(&column[*period..]);
    if let Some(period) = (1..=usize::from(PERIOD_MAX).min(column.len() / 2)).find(is_period) {
        if period == 1 && column[0].is_ascii() {
            return out.push(CONSTANT | column[0]);
        }
        out.push(period as u8);
        return out.extend_from_slice(&column[..period]);
    }
    let index = |byte: &u8| INDEXES[usize::from(*byte)];
    let is_numeric = column.iter().all(|byte| usize::from(index(byte)) < SYMBOLS.len());
    let runs = column.len() - super::columns::equal_bytes(column, &column[1..]);
    if 2 * runs < if is_numeric { column.len() / 2 } else { column.len() } {
        out.push(RUNS);
        out.extend(column.chunk_by(u8::eq).flat_map(|run| [run.len() as u8, run[0]]));
    } else if is_numeric {
        out.push(NIBBLES);
        out.extend(column.chunks(2).map(|pair| index(&pair[0]) | pair.get(1).map_or(0, index) << 4));
    } else {
        out.push(PLAIN);
        out.extend_from_slice(column);
    }
}

fn decode_tile(input: &mut &[u8], tiles: &mut Vec<u8>) -> Option<()> {
    let count = *input.split_off_first()?;
    let height = usize::from(count);
    tiles.push(count);
    if height == 1 {
        tiles.extend_from_slice(input.split_off(..1 + usize::from(*input.first()?))?);
        return Some(());
    }
    decode(input, height, tiles)?;
    (0..width(&tiles[tiles.len() - height..])).try_for_each(|_| decode(input, height, tiles))
}

/// Removes a column from the start of `input`, and appends its `height` bytes.
fn decode(input: &mut &[u8], height: usize, out: &mut Vec<u8>) -> Option<()> {
    let start = out.len();
    let end = start + height;
    match *input.split_off_first()? {
        PLAIN => out.extend_from_slice(input.split_off(..height)?),
        byte @ CONSTANT.. => out.resize(end, byte - CONSTANT),
        period @ 1..=PERIOD_MAX => {
            out.extend_from_slice(input.split_off(..usize::from(period))?);
            while out.len() < end {
                out.extend_from_within(start..out.len().min(start + end - out.len()));
            }
        }
        RUNS => {
            while out.len() < end {
                let run = input.split_off(..2)?;
                out.resize(out.len() + usize::from(run[0]), run[1]);
            }
        }
        NIBBLES => {
            let pairs = input.split_off(..height.div_ceil(2))?.iter();
            out.extend(
                pairs.flat_map(|pair| [pair & 0xf, pair >> 4].map(|index| SYMBOLS[usize::from(index)])),
            );
            out.truncate(end);
        }
        _ => return None,
    }
    (out.len() == end).then_some(())
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::super::columns::to_tiles;
    use super::*;

    #[test]
    fn each_column_gets_its_encoding() {
        let mut compressed = Vec::new();
        compress(&to_tiles(b"ax1k\nbx2l\nax3m\nbx4n\nay5o\n"), &mut compressed);
        assert_eq!(compressed, b"\x05\x85\x02ab\x11\x04x\x01y\x12\x21\x43\x05\x00klmno\x8a");
    }

    #[test]
    fn any_table_is_restored_and_a_truncated_one_is_rejected() {
        let mut random = StdRng::seed_from_u64(93);
        for _ in 0..500 {
            let period = random.random_range(1..40);
            let mut value = vec![b'h'; random.random_range(1..600)];
            for row in 0..random.random_range(0..600) {
                let number = f64::from(random.random_range(-2_000..20_000)) / 100.0;
                value.push(random.random());
                value.extend(format!("{:03},{:02},{number}\n", row / period, row % period).bytes());
            }
            let tiles = to_tiles(&value);
            let mut compressed = Vec::new();
            compress(&tiles, &mut compressed);
            let mut restored = Vec::new();
            decompress(&compressed, &mut restored).unwrap();
            assert_eq!(restored, tiles);
            assert!(decompress(&compressed[..compressed.len() - 1], &mut restored).is_err());
        }
    }
}
