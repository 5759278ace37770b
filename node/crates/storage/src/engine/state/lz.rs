//! LZ77 for a few similar rows, with a fixed dictionary (docs/decisions/0120).
//!
//! ```text
//! stream = (token [more literals] literal* [more length] [distance])*
//! token  = number of literals (3 bits), length of the match - 2 (4 bits), 1 if the previous distance applies (1 bit)
//! ```
//!
//! The optional parts are varints, which follow if their bits in the token are all set. A length field of 0 means no match.
//! The dictionary precedes the data, so a distance can reach into it.

use std::cell::RefCell;

use super::{dictionary::DICTIONARY, varint};

const LITERALS_MAX: usize = 7;
const LENGTH_MAX: usize = 15;
const LENGTH_BIAS: usize = 2;
/// The shortest match with the previous distance, and with a new one.
const REPEAT_MIN: usize = 3;
const MATCH_MIN: usize = 4;
/// The longest field after which the previous distance is tried.
const LOOKAHEAD: usize = 8;
/// Bytes that it costs to change the distance, and to change it back.
const SWITCH_COST: usize = 5;
const CANDIDATES_MAX: usize = 8;
pub(super) const HASH_BITS: u32 = 11;
/// A longer match can only come from corrupt data.
const MATCH_BYTES_MAX: usize = 16 << 20;

thread_local! {
    static COMPRESSOR: RefCell<Compressor> = RefCell::new(Compressor::new());
}

/// Compresses the rows that end at `ends`, up to the one with which the output reaches `bytes_max`. Returns the output and
/// the number of its rows.
pub(super) fn compress(rows: &[u8], ends: &[usize], bytes_max: usize) -> (Vec<u8>, usize) {
    COMPRESSOR.with_borrow_mut(|compressor| compressor.compress(rows, ends, bytes_max))
}

/// Returns a stream that contains the rows as literals.
pub(super) fn uncompressed(rows: &[u8]) -> Vec<u8> {
    let mut output = Vec::with_capacity(rows.len() + 4);
    put_token(&mut output, rows, 0, None);
    output
}

/// Returns `None` if the stream is malformed.
pub(super) fn decompress(mut stream: &[u8]) -> Option<Vec<u8>> {
    let mut output = Vec::with_capacity((8 * stream.len()).min(8 << 10));
    let mut distance = 0;
    while let Some(&token) = stream.split_off_first() {
        let literals = take_count(usize::from(token >> 5), LITERALS_MAX, &mut stream)?;
        output.extend_from_slice(stream.split_off(..literals)?);
        let length = take_count(usize::from(token >> 1) & LENGTH_MAX, LENGTH_MAX, &mut stream)?;
        if length == 0 {
            continue;
        }
        if token & 1 == 0 {
            distance = varint::take_length(&mut stream)?;
        }
        if distance == 0 || length > MATCH_BYTES_MAX {
            return None;
        }
        let end = output.len() + length + LENGTH_BIAS;
        if let Some(reach) = distance.checked_sub(output.len()) {
            let source = &DICTIONARY[DICTIONARY.len().checked_sub(reach)?..];
            output.extend_from_slice(&source[..reach.min(end - output.len())]);
        }
        let start = output.len().saturating_sub(distance);
        while output.len() < end {
            output.extend_from_within(start..output.len().min(start + end - output.len()));
        }
    }
    Some(output)
}

fn take_count(field: usize, field_max: usize, stream: &mut &[u8]) -> Option<usize> {
    if field < field_max { Some(field) } else { field.checked_add(varint::take_length(stream)?) }
}

struct Compressor {
    /// The dictionary, followed by the input.
    window: Vec<u8>,
    /// The last position with each hash, and for each position the previous one with its hash. 0 means none.
    latest: Vec<u32>,
    earlier: Vec<u32>,
    latest_in_dictionary: Vec<u32>,
}

#[derive(Clone, Copy)]
struct Match {
    start: usize,
    end: usize,
    distance: usize,
}

impl Compressor {
    fn new() -> Compressor {
        let mut compressor = Compressor {
            window: DICTIONARY.to_vec(),
            latest: vec![0; 1 << HASH_BITS],
            earlier: vec![0; DICTIONARY.len()],
            latest_in_dictionary: Vec::new(),
        };
        (0..DICTIONARY.len()).for_each(|position| compressor.index(position));
        Compressor { latest_in_dictionary: compressor.latest.clone(), ..compressor }
    }

    fn compress(&mut self, rows: &[u8], ends: &[usize], bytes_max: usize) -> (Vec<u8>, usize) {
        self.window.truncate(DICTIONARY.len());
        self.window.extend_from_slice(rows);
        self.latest.copy_from_slice(&self.latest_in_dictionary);
        self.earlier.resize(self.earlier.len().max(self.window.len()), 0);
        let mut output = Vec::with_capacity(2 * bytes_max);
        let mut count = None;
        let mut position = DICTIONARY.len();
        let mut written = position;
        let mut distance = 0;
        while position + MATCH_MIN <= self.window.len() {
            let literals = position - written;
            if count.is_none() && output.len() + literals >= bytes_max {
                let last = ends.partition_point(|end| DICTIONARY.len() + end < position);
                self.window.truncate(DICTIONARY.len() + ends[last]);
                count = Some(last + 1);
            } else if let Some(found) = self.best_match(position, distance, literals) {
                let new_distance = (found.distance != distance).then_some(found.distance);
                let length = found.end - found.start - LENGTH_BIAS;
                put_token(&mut output, &self.window[written..found.start], length, new_distance);
                // The bytes of a repeated match were indexed in the previous row.
                let indexed_end = if new_distance.is_some() { found.end } else { found.start };
                (position + 1..indexed_end).for_each(|inner| self.index(inner));
                (position, written, distance) = (found.end, found.end, found.distance);
            } else {
                // Random content is skipped in growing steps.
                position += 1 + literals / 12;
            }
        }
        if written < self.window.len() {
            put_token(&mut output, &self.window[written..], 0, None);
        }
        (output, count.unwrap_or(ends.len()))
    }

    /// Indexes a position, and returns the match that is cheapest from there.
    fn best_match(&mut self, position: usize, distance: usize, literals: usize) -> Option<Match> {
        self.index(position);
        let previous =
            |position: &usize| Some(self.earlier[*position] as usize).filter(|earlier| *earlier > 0);
        let longest = std::iter::successors(previous(&position), previous)
            .take(CANDIDATES_MAX)
            .map(|candidate| self.match_at(position, position - candidate))
            .reduce(|best, next| if next.end > best.end { next } else { best })
            .filter(|found| found.end - position >= MATCH_MIN);
        let lookahead = if literals == 0 { LOOKAHEAD } else { 0 };
        let repeated = (position..self.window.len().min(position + lookahead + 1))
            .filter(|_| distance > 0)
            .map(|start| self.match_at(start, distance))
            .find(|found| found.end - found.start >= REPEAT_MIN);
        let is_cheaper = |repeated: &Match| {
            longest
                .is_none_or(|longest| longest.end - position <= repeated.end - repeated.start + SWITCH_COST)
        };
        repeated.filter(is_cheaper).or(longest)
    }

    fn match_at(&self, start: usize, distance: usize) -> Match {
        let length = common_length(&self.window[start..], &self.window[start - distance..]);
        Match { start, end: start + length.min(MATCH_BYTES_MAX), distance }
    }

    fn index(&mut self, position: usize) {
        if let Some(word) = self.window[position..].first_chunk() {
            let hash = hash(u32::from_le_bytes(*word));
            self.earlier[position] = std::mem::replace(&mut self.latest[hash], position as u32);
        }
    }
}

/// Returns a hash of [`HASH_BITS`] bits.
pub(super) fn hash(word: u32) -> usize {
    (word.wrapping_mul(0x9e37_79b1) >> (u32::BITS - HASH_BITS)) as usize
}

/// Returns the length of the common prefix.
pub(super) fn common_length(one: &[u8], other: &[u8]) -> usize {
    let mut length = 0;
    for (one, other) in one.as_chunks().0.iter().zip(other.as_chunks().0) {
        let difference = u64::from_le_bytes(*one) ^ u64::from_le_bytes(*other);
        length += difference.trailing_zeros() as usize / 8;
        if difference != 0 {
            return length;
        }
    }
    length + one[length..].iter().zip(&other[length..]).take_while(|(one, other)| one == other).count()
}

fn put_token(output: &mut Vec<u8>, literals: &[u8], length: usize, distance: Option<usize>) {
    let put = |output: &mut Vec<u8>, number: Option<usize>| {
        if let Some(number) = number {
            varint::put(output, number as u64);
        }
    };
    let counts = literals.len().min(LITERALS_MAX) << 5 | length.min(LENGTH_MAX) << 1;
    output.push(counts as u8 | u8::from(distance.is_none()));
    put(output, literals.len().checked_sub(LITERALS_MAX));
    output.extend_from_slice(literals);
    put(output, length.checked_sub(LENGTH_MAX));
    put(output, distance);
}
