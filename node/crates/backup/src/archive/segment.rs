//! A segment: one upload of one node.
//!
//! ```text
//! segment = magic (8)  format (u32)  header length (u32)  crc32 of these 16 bytes and the header (u32)
//!           SegmentHeader  RunEntries*
//! ```
//!
//! Numbers are big-endian. The header has the size and the checksum of each run, so a run can be read alone.

use super::{Archive, ArchiveError, LOG, setback::TOLERANCE_MS, store_error};
use crate::Fault;
use banyan_proto::v1::{RunEntries, SegmentHeader, SegmentId, SegmentRun, Settings, ShippingCursor};
use bytes::{Buf, Bytes};
use prost::Message;
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

const MAGIC: &[u8; 8] = b"BANYANlg";
const FORMAT: u32 = 1;
const PREFIX_BYTES: usize = 20;
/// Size of the first read of a segment, which nearly always includes the header.
const FIRST_READ_BYTES: u64 = 32 << 10;
/// Interval at which a node repeats the cursors that have not changed.
pub(super) const CHECKPOINT_MS: i64 = 600_000;

/// The time and the node of a segment.
pub(super) type Id = (i64, u64);

pub(super) fn id(id: SegmentId) -> Id {
    (id.written_ms, id.node)
}

pub(super) fn name((written_ms, node): Id) -> String {
    format!("{written_ms:013}-{node:016x}.segment")
}

pub(super) fn parse_name(name: &str) -> Option<Id> {
    let (time, node) = name.strip_suffix(".segment")?.split_once('-')?;
    Some((time.parse().ok()?, u64::from_str_radix(node, 16).ok()?))
}

pub(super) fn fault(id: Id, why: &str) -> Fault {
    Fault { file: format!("{LOG}/{}", name(id)), why: why.to_owned() }
}

fn damaged(id: Id, why: &str) -> ArchiveError {
    ArchiveError::Damaged(vec![fault(id, why)])
}

/// What a segment adds to one group.
#[derive(Debug)]
pub struct NewRun {
    cursor: ShippingCursor,
    entries: Vec<Bytes>,
    last: (u64, u64),
    is_complete: bool,
}

impl NewRun {
    /// Continues a cursor with any number of entries, up to the term and index `last`. `is_complete` states that no later
    /// entry had been acknowledged at the segment's `complete_ms`.
    pub fn new(cursor: ShippingCursor, entries: Vec<Bytes>, last: (u64, u64), is_complete: bool) -> NewRun {
        NewRun { cursor, entries, last, is_complete }
    }
}

/// Writes the segments of one node.
#[derive(Debug)]
pub struct SegmentWriter {
    archive: Archive,
    cluster: u64,
    settings: Settings,
    /// The last segment that was attempted, and the last one that was stored.
    attempted: SegmentId,
    stored: Option<SegmentId>,
    checkpoint_ms: i64,
    /// The cursors that a reader knows after the last stored segment.
    cursors: BTreeMap<u64, ShippingCursor>,
    /// The times of this node's segments from before a setback, which must not be overwritten.
    taken: BTreeSet<i64>,
}

impl SegmentWriter {
    /// Creates a writer, without accessing the archive.
    pub fn new(archive: Archive, cluster: u64, node: u64, settings: Settings) -> SegmentWriter {
        let attempted = SegmentId { written_ms: 0, node };
        let cursors = BTreeMap::new();
        let taken = BTreeSet::new();
        SegmentWriter {
            archive,
            cluster,
            settings,
            attempted,
            stored: None,
            checkpoint_ms: 0,
            cursors,
            taken,
        }
    }

    /// Uploads a segment, and returns the advanced cursors. The future may be dropped at any time.
    ///
    /// # Errors
    /// [`ArchiveError::Store`]. The segment may have been stored nevertheless.
    pub async fn write(
        &mut self,
        runs: Vec<NewRun>,
        complete_ms: i64,
        now_ms: i64,
    ) -> Result<Vec<ShippingCursor>, ArchiveError> {
        let own = self.start_segment(now_ms).await?;
        // The time may have been set back since the caller read it.
        let complete_ms = complete_ms.min(now_ms);
        let mut header = SegmentHeader {
            id: Some(own),
            cluster: self.cluster,
            settings: Some(self.settings.clone()),
            previous: self.stored,
            checkpoint_ms: self.checkpoint_ms,
            complete_ms,
            ..SegmentHeader::default()
        };
        let mut body = Vec::new();
        let mut advanced = Vec::new();
        for NewRun { mut cursor, entries, last, is_complete } in runs {
            let group = cursor.group;
            if !entries.is_empty() {
                let run = RunEntries { entries }.encode_to_vec();
                let bytes = u32::try_from(run.len()).expect("a run is far smaller than 4 GiB");
                let previous = cursor.tail.replace(own);
                let crc32 = crc32fast::hash(&run);
                header.runs.push(SegmentRun { group, after: cursor.index, previous, bytes, crc32 });
                body.push(run);
                (cursor.term, cursor.index) = last;
                cursor.log_bytes += u64::from(bytes);
                if cursor.log_since_ms == 0 || own.written_ms < cursor.log_since_ms {
                    cursor.log_since_ms = own.written_ms;
                }
            }
            if is_complete && cursor.snapshot.is_some() {
                let written = ShippingCursor { complete_ms: 0, ..cursor.clone() };
                if self.cursors.insert(group, written.clone()).as_ref() != Some(&written) {
                    header.cursors.push(written);
                }
                header.complete.push(group);
                cursor.complete_ms = complete_ms;
            }
            advanced.push(cursor);
        }
        body.insert(0, encode_header(&header));
        let bytes = body.concat();
        drop(body);
        let log = self.archive.place.child(LOG);
        let name = name(id(own));
        log.put(&name, bytes).await.map_err(store_error(&log, &name))?;
        self.stored = Some(own);
        Ok(advanced)
    }

    /// Names the next segment, and starts a checkpoint if one is due.
    async fn start_segment(&mut self, now_ms: i64) -> Result<SegmentId, ArchiveError> {
        let SegmentId { written_ms: last_ms, node } = self.attempted;
        let is_set_back = last_ms > now_ms + TOLERANCE_MS;
        let earliest_ms = if is_set_back { now_ms } else { now_ms.max(last_ms + 1) };
        let is_due = self.unused_time(earliest_ms) - self.checkpoint_ms >= CHECKPOINT_MS;
        if is_due || is_set_back || self.stored != Some(self.attempted) {
            let later = self.archive.supersede_after((earliest_ms, node)).await?;
            self.taken = later.into_iter().filter(|id| id.1 == node).map(|id| id.0).collect();
            self.cursors.clear();
            self.checkpoint_ms = self.unused_time(earliest_ms);
        }
        self.attempted.written_ms = self.unused_time(earliest_ms);
        Ok(self.attempted)
    }

    fn unused_time(&self, mut time_ms: i64) -> i64 {
        while self.taken.contains(&time_ms) {
            time_ms += 1;
        }
        time_ms
    }
}

/// Makes the next segment a checkpoint, unless the writer has had one after a time.
pub fn checkpoint_after(writer: &mut SegmentWriter, time_ms: i64) {
    if writer.checkpoint_ms <= time_ms {
        writer.checkpoint_ms = 0;
    }
}

fn encode_header(header: &SegmentHeader) -> Vec<u8> {
    let header = header.encode_to_vec();
    let length = u32::try_from(header.len()).expect("a header is far smaller than 4 GiB");
    let prefix = [&MAGIC[..], &FORMAT.to_be_bytes(), &length.to_be_bytes()].concat();
    [&prefix[..], &header_checksum(&prefix, &header).to_be_bytes(), &header].concat()
}

fn header_checksum(prefix: &[u8], header: &[u8]) -> u32 {
    let mut checksum = crc32fast::Hasher::new();
    checksum.update(prefix);
    checksum.update(header);
    checksum.finalize()
}

/// The location of a run.
#[derive(Clone, Copy, Debug)]
pub(super) struct RunLocation {
    pub(super) segment: Id,
    pub(super) offset: u64,
    pub(super) bytes: u32,
    pub(super) crc32: u32,
}

/// How much of a segment is read and checked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    Header,
    Whole,
}

impl Archive {
    /// Returns the header of a segment, and the offset of its first run.
    pub(super) async fn read_header(
        &self,
        id: Id,
        depth: Depth,
    ) -> Result<(SegmentHeader, u64), ArchiveError> {
        let (mut bytes, size) = self.read_range(id, 0..FIRST_READ_BYTES).await?;
        let mut prefix = bytes.get(MAGIC.len()..PREFIX_BYTES).ok_or_else(|| damaged(id, "is truncated"))?;
        let format = prefix.get_u32();
        let end = PREFIX_BYTES + prefix.get_u32() as usize;
        let checksum = prefix.get_u32();
        let wanted = if depth == Depth::Whole { size } else { size.min(end as u64) };
        if wanted > bytes.len() as u64 {
            bytes = self.read_range(id, 0..wanted).await?.0;
        }
        let header = bytes.get(PREFIX_BYTES..end).ok_or_else(|| damaged(id, "is truncated"))?;
        if header_checksum(&bytes[..PREFIX_BYTES - 4], header) != checksum {
            return Err(damaged(id, "is corrupt: the checksum of the header does not match"));
        }
        if format > FORMAT {
            let why =
                format!("has format {format}, but this release supports up to {FORMAT}; use a newer release");
            return Err(ArchiveError::Rejected(fault(id, &why).to_string()));
        }
        let header = SegmentHeader::decode(header).ok().filter(|header| header.id.map(self::id) == Some(id));
        let header = header.ok_or_else(|| damaged(id, "has the content of another object"))?;
        let expected = end as u64 + header.runs.iter().map(|run| u64::from(run.bytes)).sum::<u64>();
        if size != expected {
            return Err(damaged(id, &format!("has {size} bytes, but its header lists {expected}")));
        }
        if depth == Depth::Whole {
            bytes.advance(end);
            for run in &header.runs {
                check_run(id, &bytes.split_to(bytes.len().min(run.bytes as usize)), run.crc32)?;
            }
        }
        Ok((header, end as u64))
    }

    /// Returns the entries of a run.
    pub(super) async fn read_run(&self, run: RunLocation) -> Result<Vec<Bytes>, ArchiveError> {
        let (bytes, _) = self.read_range(run.segment, run.offset..run.offset + u64::from(run.bytes)).await?;
        check_run(run.segment, &bytes, run.crc32)?;
        let entries = RunEntries::decode(bytes).map_err(|error| damaged(run.segment, &error.to_string()))?;
        Ok(entries.entries)
    }

    async fn read_range(&self, id: Id, range: Range<u64>) -> Result<(Bytes, u64), ArchiveError> {
        let log = self.place.child(LOG);
        let read = log.read_range(&name(id), range).await.map_err(store_error(&log, &name(id)))?;
        read.ok_or_else(|| damaged(id, "is missing"))
    }
}

fn check_run(id: Id, bytes: &[u8], crc32: u32) -> Result<(), ArchiveError> {
    if crc32fast::hash(bytes) == crc32 {
        Ok(())
    } else {
        Err(damaged(id, "is corrupt: the checksum of its entries does not match"))
    }
}
