//! Checks for corruption that sled silently ignores when it opens its file.
//!
//! The file is a sequence of segments, each with a header followed by messages. A number that increases over all
//! segments (the LSN) gives the order in which they were written. sled opens the file by applying the messages since
//! its last snapshot. It treats
//!
//! - a segment with a corrupt header as unused,
//! - a corrupt message as the end of its segment.
//!
//! Their contents are then lost without an error. This module therefore checks the headers of all segments, and the
//! messages of the segments that sled applies; sled itself checks the messages that it reads later. The newest segments
//! may end in the middle of a message, because the power may have failed while they were written. Data loss there is
//! detected through the progress record in the Raft log (`progress.rs`).
//!
//! The layout is that of sled 0.34.7, whose version is pinned.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::engine::EngineError;

/// sled's default, but set explicitly because the checks rely on it.
pub(super) const SEGMENT_BYTES: usize = 512 << 10;

const HEAD_BYTES: usize = 20;
/// No message starts closer than this to the end of a segment.
const MESSAGE_HEAD_BYTES_MAX: usize = 32;
/// Message kinds: the lowest, the one that pads the rest of a segment, and the highest.
const FIRST_KIND: u8 = 1;
const CAP: u8 = 2;
const LAST_KIND: u8 = 11;
/// Numbers in a header are stored with these bits inverted.
const INVERTED_BITS: i64 = i64::MAX;

struct Head {
    at: u64,
    lsn: i64,
    stable: i64,
}

struct Message {
    kind: u8,
    segment: u64,
    bytes: usize,
}

/// Rejects a file with a corrupt segment. `dir` is sled's directory.
pub(super) fn check(dir: &Path) -> Result<(), EngineError> {
    let file = match File::open(dir.join("db")) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        file => file?,
    };
    let length = file.metadata()?.len();
    let mut heads = Vec::new();
    for at in (0..length).step_by(SEGMENT_BYTES) {
        let mut head = [0; HEAD_BYTES];
        if length - at < head.len() as u64 {
            break;
        }
        file.read_exact_at(&mut head, at)?;
        // A power cut cannot leave a header that is neither valid nor empty: it is in the same block as the data
        // written directly after it, and unused segments are filled with zeros.
        if head != [0; HEAD_BYTES] {
            heads
                .push(parse_head(at, &head).ok_or_else(|| format!("the segment at offset {at} is corrupt"))?);
        }
    }
    let segment = SEGMENT_BYTES as i64;
    let stable = heads.iter().map(|head| head.stable).max().unwrap_or_default() / segment * segment;
    let applied_from = snapshot_lsn(dir)? / segment * segment;
    for head in heads.iter().filter(|head| head.lsn >= applied_from && head.lsn < stable) {
        let mut bytes =
            vec![0; SEGMENT_BYTES.min(usize::try_from(length - head.at).unwrap_or(SEGMENT_BYTES))];
        file.read_exact_at(&mut bytes, head.at)?;
        if let Some(damaged) = damaged_message(&bytes, u64::try_from(head.lsn / segment)?) {
            return Err(format!("the message at offset {} is corrupt", head.at + damaged as u64).into());
        }
    }
    Ok(())
}

fn parse_head(at: u64, head: &[u8; HEAD_BYTES]) -> Option<Head> {
    let (checksum, rest) = head.split_first_chunk()?;
    if !u32::from_le_bytes(*checksum) != crc32fast::hash(rest) {
        return None;
    }
    let (lsn, stable) = rest.split_first_chunk()?;
    let number = |bytes: [u8; 8]| i64::from_le_bytes(bytes) ^ INVERTED_BITS;
    Some(Head { at, lsn: number(*lsn), stable: number(stable.try_into().ok()?) })
}

/// Returns the position up to which sled's newest snapshot reaches; it is part of the file name.
fn snapshot_lsn(dir: &Path) -> Result<i64, EngineError> {
    let mut newest = 0;
    for file in fs::read_dir(dir)? {
        let name = file?.file_name();
        let lsn =
            name.to_str().and_then(|name| name.strip_prefix("snap.")).map(|lsn| i64::from_str_radix(lsn, 16));
        if let Some(Ok(lsn)) = lsn {
            newest = newest.max(lsn);
        }
    }
    Ok(newest)
}

/// Returns the position of the first corrupt message in a segment.
fn damaged_message(segment: &[u8], number: u64) -> Option<usize> {
    let mut at = HEAD_BYTES;
    while at + MESSAGE_HEAD_BYTES_MAX <= segment.len() {
        match parse_message(&segment[at..]) {
            Some(message) if message.segment == number && message.kind == CAP => return None,
            Some(message) if message.segment == number => at += message.bytes,
            // The segment was freed and is being reused; the new data does not always reach the disk header first.
            _ if holds_newer(&segment[at..], number) => return None,
            _ => return Some(at),
        }
    }
    None
}

fn holds_newer(bytes: &[u8], number: u64) -> bool {
    (0..bytes.len().saturating_sub(MESSAGE_HEAD_BYTES_MAX))
        .any(|at| parse_message(&bytes[at..]).is_some_and(|message| message.segment > number))
}

/// Parses the message at the start of `bytes`, if it is complete.
fn parse_message(bytes: &[u8]) -> Option<Message> {
    let (checksum, rest) = bytes.split_first_chunk()?;
    let (&kind, mut rest) = rest.split_first()?;
    if !(FIRST_KIND..=LAST_KIND).contains(&kind) {
        return None;
    }
    let length = usize::try_from(number(&mut rest)?).ok()?;
    let segment = number(&mut rest)?;
    number(&mut rest)?;
    let body = rest.get(..length)?;
    let head = bytes.len() - rest.len();
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(body);
    hasher.update(&bytes[4..head]);
    (hasher.finalize() == !u32::from_le_bytes(*checksum)).then_some(Message {
        kind,
        segment,
        bytes: head + length,
    })
}

/// Reads a number in sled's format, where small numbers take one byte.
fn number(bytes: &mut &[u8]) -> Option<u64> {
    let (&first, rest) = bytes.split_first()?;
    let second = || rest.first().copied().map(u64::from);
    let (number, length) = match first {
        0..=240 => (u64::from(first), 0),
        241..=248 => (240 + 256 * (u64::from(first) - 241) + second()?, 1),
        249 => (2_288 + 256 * second()? + u64::from(*rest.get(1)?), 2),
        _ => {
            let length = usize::from(first) - 247;
            let mut whole = [0; 8];
            whole.get_mut(..length)?.copy_from_slice(rest.get(..length)?);
            (u64::from_le_bytes(whole), length)
        }
    };
    *bytes = rest.get(length..)?;
    Some(number)
}
