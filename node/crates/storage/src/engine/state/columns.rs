//! Reorders similar lines so that the bytes at the same position are adjacent. A table of readings then compresses to half
//! the size, because the digits that rarely change form long runs.

use std::ops::Range;

use super::EngineError;

/// Maximum number of lines in a tile, and of bytes in a line. A tile then fits into the processor's first cache.
const SIDE_MAX: usize = u8::MAX as usize;
/// Maximum difference between the lengths of a tile's lines.
const SPREAD_MAX: usize = 16;
/// Number of bytes from which [`has_similar_lines`] judges a value.
const SAMPLE_BYTES: usize = 2 << 10;

/// Returns true if most bytes equal the byte above them, as in a table whose lines start with a timestamp.
pub(super) fn has_similar_lines(value: &[u8]) -> bool {
    let sample = &value[value.len().saturating_sub(SAMPLE_BYTES)..];
    let mut above: &[u8] = &[];
    lines(sample).map(|line| equal_bytes(std::mem::replace(&mut above, line), line)).sum::<usize>() * 20
        > sample.len() * 11
}

pub(super) fn equal_bytes(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).filter(|(one, other)| one == other).count()
}

/// Returns a value as tiles. A tile is the number of its lines, their lengths, and the columns of the padded lines.
pub(super) fn to_tiles(value: &[u8]) -> Vec<u8> {
    let mut tiles = Vec::with_capacity(value.len() + value.len() / 8);
    let mut lines = lines(value).peekable();
    let mut tile = Vec::with_capacity(SIDE_MAX);
    let mut matrix = Vec::new();
    while let Some(first) = lines.next() {
        let mut lengths = first.len()..first.len();
        tile.clear();
        tile.push(first);
        while let Some(line) =
            lines.next_if(|line| tile.len() < SIDE_MAX && widened(&lengths, line).len() <= SPREAD_MAX)
        {
            lengths = widened(&lengths, line);
            tile.push(line);
        }
        tiles.push(tile.len() as u8);
        tiles.extend(tile.iter().map(|line| line.len() as u8));
        matrix.clear();
        matrix.resize(tile.len() * lengths.end, 0);
        for (padded, line) in matrix.chunks_exact_mut(lengths.end).zip(&tile) {
            padded[..line.len()].copy_from_slice(line);
        }
        transpose(&matrix, lengths.end, &mut tiles);
    }
    tiles
}

/// Reverses [`to_tiles`].
pub(super) fn from_tiles(mut tiles: &[u8]) -> Result<Vec<u8>, EngineError> {
    const TRUNCATED: &str = "a value ends within a tile";
    let mut value = Vec::with_capacity(tiles.len());
    let mut matrix = Vec::new();
    while let Some((count, rest)) = tiles.split_first() {
        let (lengths, rest) = rest.split_at_checked(usize::from(*count)).ok_or(TRUNCATED)?;
        let width = usize::from(*lengths.iter().max().filter(|width| **width > 0).ok_or("a tile is empty")?);
        let columns;
        (columns, tiles) = rest.split_at_checked(width * lengths.len()).ok_or(TRUNCATED)?;
        matrix.clear();
        transpose(columns, lengths.len(), &mut matrix);
        for (line, length) in matrix.chunks_exact(width).zip(lengths) {
            value.extend_from_slice(&line[..usize::from(*length)]);
        }
    }
    Ok(value)
}

/// Appends the columns of a matrix whose rows have `width` bytes.
pub(super) fn transpose(matrix: &[u8], width: usize, out: &mut Vec<u8>) {
    let (start, height) = (out.len(), matrix.len() / width);
    out.resize(start + matrix.len(), 0);
    let out = &mut out[start..];
    if width < 8 || height < 8 {
        for (row, bytes) in matrix.chunks_exact(width).enumerate() {
            out[row..].iter_mut().step_by(height).zip(bytes).for_each(|(to, byte)| *to = *byte);
        }
        return;
    }
    // The last square of each direction overlaps the one before it.
    let starts = |length: usize| (0..length).step_by(8).map(move |start| start.min(length - 8));
    for row in starts(height) {
        for column in starts(width) {
            let square = std::array::from_fn(|index| {
                let at = (row + index) * width + column;
                u64::from_le_bytes(matrix[at..at + 8].try_into().expect("the range has eight bytes"))
            });
            for (index, bytes) in transposed_square(square).into_iter().enumerate() {
                let at = (column + index) * height + row;
                out[at..at + 8].copy_from_slice(&bytes.to_le_bytes());
            }
        }
    }
}

/// Transposes eight rows of eight bytes by swapping squares of one, two and four bytes across the diagonal.
fn transposed_square(mut rows: [u64; 8]) -> [u64; 8] {
    for (side, mask) in [(1, 0x00ff_00ff_00ff_00ff), (2, 0x0000_ffff_0000_ffff), (4, 0x0000_0000_ffff_ffff)] {
        for pair in 0..4 {
            let upper = pair / side * 2 * side + pair % side;
            let swapped = (rows[upper] >> (8 * side) ^ rows[upper + side]) & mask;
            rows[upper + side] ^= swapped;
            rows[upper] ^= swapped << (8 * side);
        }
    }
    rows
}

/// Returns the lines of a value with their line feeds. A long line is split.
fn lines(mut value: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let start = &value[..value.len().min(SIDE_MAX)];
        let length = memchr::memchr(b'\n', start).map_or(start.len(), |end| end + 1);
        value.split_off(..length).filter(|line| !line.is_empty())
    })
}

fn widened(lengths: &Range<usize>, line: &[u8]) -> Range<usize> {
    lengths.start.min(line.len())..lengths.end.max(line.len())
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;

    #[test]
    fn any_value_is_restored_from_its_tiles() {
        let mut random = StdRng::seed_from_u64(93);
        for _ in 0..300 {
            let (shortest, spread) = (random.random_range(0..300), random.random_range(1..25));
            let mut value = Vec::new();
            for _ in 0..random.random_range(0..600_000 / (2_000 + 100 * shortest)) {
                let length = shortest + random.random_range(0..spread);
                value.extend((0..length).map(|_| random.random_range(0..=u8::MAX)).chain([b'\n']));
            }
            value.truncate(value.len().saturating_sub(random.random_range(0..2)));
            let tiles = to_tiles(&value);
            assert_eq!(from_tiles(&tiles).unwrap(), value);
            assert!(tiles.is_empty() || from_tiles(&tiles[..tiles.len() - 1]).is_err());
        }
    }

    #[test]
    fn the_columns_of_a_matrix_become_rows() {
        let (width, height) = (19, 11);
        let matrix: Vec<u8> = (0..width * height).map(|index| index as u8).collect();
        let mut columns = Vec::new();
        transpose(&matrix, width, &mut columns);
        let expected = (0..width).flat_map(|column| (0..height).map(move |row| (row * width + column) as u8));
        assert_eq!(columns, expected.collect::<Vec<_>>());
    }
}
