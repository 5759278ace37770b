//! The snapshot file: blocks of changes, each with its length and checksum. It can be written and read as a stream, and
//! a truncated file or a flipped bit is noticed before anything is installed.
//!
//! ```text
//! file   = magic (8) version (u32) block* last
//! block  = length of the changes in bytes (u32, not 0)  crc32 of them (u32)  change*
//! change = 1 key length (u32) value length (u32) key value      put
//!        | 2 key length (u32) key                               delete
//! last   = 0 (u32)  crc32 of the next 8 bytes (u32)  number of changes (u64)
//! ```
//!
//! Numbers are big-endian. Later changes of a key replace earlier ones. Nothing follows `last`.
//!
//! Version 2 needs the feature `compact-records`. A change of kind 3 is a put of a [trimmed] record, and one of kind 4 a put of
//! [packed instances](block), none of which occurs earlier in the file. The changes of a block are preceded by the byte 1 if
//! they are [compressed](deflate), and else by 0. Length and checksum cover the stored bytes.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};

use crate::SnapshotError;
use crate::engine::{Stored, block, deflate, trimmed};

const MAGIC: &[u8; 8] = b"BANYANsn";
const PLAIN_VERSION: u32 = 1;
const VERSION: u32 = 2;
const PUT: u8 = 1;
const DELETE: u8 = 2;
const PUT_TRIMMED: u8 = 3;
const PUT_PACKED: u8 = 4;

/// Size at which a block is written.
const BLOCK_BYTES: usize = 256 << 10;
/// Longer blocks are rejected: either the length is corrupt, or a value is implausibly large.
const BLOCK_BYTES_MAX: usize = 256 << 20;

/// One change in a snapshot.
pub(super) struct Record {
    pub(super) key: Bytes,
    pub(super) value: Option<Stored<Bytes>>,
}

pub(super) struct SnapshotFileWriter {
    path: PathBuf,
    out: BufWriter<File>,
    pub(super) is_compact: bool,
    block: Vec<u8>,
    pub(super) records: u64,
    pub(super) bytes: u64,
}

impl SnapshotFileWriter {
    pub(super) fn create(path: &Path, is_compact: bool) -> Result<SnapshotFileWriter, SnapshotError> {
        let file = File::create(path).map_err(|source| failed("create", path, source))?;
        let mut writer = SnapshotFileWriter {
            path: path.to_owned(),
            out: BufWriter::with_capacity(64 << 10, file),
            is_compact,
            block: Vec::with_capacity(BLOCK_BYTES + (16 << 10)),
            records: 0,
            bytes: 0,
        };
        let version = if is_compact { VERSION } else { PLAIN_VERSION };
        writer.raw(&[MAGIC.as_slice(), &version.to_be_bytes()].concat())?;
        Ok(writer)
    }

    pub(super) fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), SnapshotError> {
        let trimmed = self.is_compact.then(|| trimmed::trim(key, value, Vec::new())).flatten();
        self.put_as(
            if trimmed.is_some() { PUT_TRIMMED } else { PUT },
            key,
            trimmed.as_deref().unwrap_or(value),
        )
    }

    pub(super) fn add(&mut self, Record { key, value }: &Record) -> Result<(), SnapshotError> {
        match value {
            Some(Stored::Value(value)) => self.put(key, value),
            Some(Stored::Block(packed)) => self.put_as(PUT_PACKED, key, packed),
            None => self.delete(key),
        }
    }

    fn put_as(&mut self, kind: u8, key: &[u8], value: &[u8]) -> Result<(), SnapshotError> {
        self.block.push(kind);
        self.block.extend_from_slice(&length(key).to_be_bytes());
        self.block.extend_from_slice(&length(value).to_be_bytes());
        self.block.extend_from_slice(key);
        self.block.extend_from_slice(value);
        self.added()
    }

    pub(super) fn delete(&mut self, key: &[u8]) -> Result<(), SnapshotError> {
        self.block.push(DELETE);
        self.block.extend_from_slice(&length(key).to_be_bytes());
        self.block.extend_from_slice(key);
        self.added()
    }

    /// Returns the error for a snapshot that would use up the node's disk reserve.
    pub(super) fn full(&self) -> SnapshotError {
        failed("write", &self.path, io::ErrorKind::StorageFull.into())
    }

    pub(super) fn finish(mut self) -> Result<(u64, u64), SnapshotError> {
        self.end_block()?;
        let records = self.records.to_be_bytes();
        self.raw(
            &[&0_u32.to_be_bytes(), &crc32fast::hash(&records).to_be_bytes(), records.as_slice()].concat(),
        )?;
        self.out.flush().map_err(|source| failed("write", &self.path, source))?;
        Ok((self.records, self.bytes))
    }

    fn added(&mut self) -> Result<(), SnapshotError> {
        self.records += 1;
        if self.block.len() >= BLOCK_BYTES { self.end_block() } else { Ok(()) }
    }

    fn end_block(&mut self) -> Result<(), SnapshotError> {
        if self.block.is_empty() {
            return Ok(());
        }
        let mut block = std::mem::take(&mut self.block);
        let compact = self.is_compact.then(|| {
            let compressed = deflate::compress(&block);
            [&[u8::from(compressed.is_some())], compressed.as_deref().unwrap_or(&block)].concat()
        });
        let stored = compact.as_ref().unwrap_or(&block);
        self.raw(&length(stored).to_be_bytes())?;
        self.raw(&crc32fast::hash(stored).to_be_bytes())?;
        self.raw(stored)?;
        block.clear();
        self.block = block;
        Ok(())
    }

    fn raw(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.bytes += bytes.len() as u64;
        self.out.write_all(bytes).map_err(|source| failed("write", &self.path, source))
    }
}

/// Returns the length of a key or value. It is far below 4 GiB, because the size of requests is limited.
fn length(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).unwrap_or(u32::MAX)
}

pub(super) struct Reader {
    path: PathBuf,
    input: BufReader<File>,
    is_compact: bool,
    records: u64,
}

impl Reader {
    pub(super) fn open(path: &Path) -> Result<Reader, SnapshotError> {
        let file = File::open(path).map_err(|source| failed("open", path, source))?;
        let input = BufReader::with_capacity(64 << 10, file);
        let mut reader = Reader { path: path.to_owned(), input, is_compact: false, records: 0 };
        if reader.take::<8>()? != *MAGIC {
            return Err(reader.malformed("wrong magic number"));
        }
        let version = u32::from_be_bytes(reader.take()?);
        reader.is_compact = version == VERSION;
        if !reader.is_compact && version != PLAIN_VERSION {
            return Err(reader.malformed(&format!(
                "version {version} is from a newer release; this release supports up to version {VERSION}"
            )));
        }
        Ok(reader)
    }

    /// Reads and checks the next block; `None` after the last.
    pub(super) fn block(&mut self) -> Result<Option<Vec<Record>>, SnapshotError> {
        let length = u32::from_be_bytes(self.take()?) as usize;
        let checksum = u32::from_be_bytes(self.take()?);
        if length == 0 {
            let count: [u8; 8] = self.take()?;
            if crc32fast::hash(&count) != checksum || u64::from_be_bytes(count) != self.records {
                return Err(self.malformed("the trailer does not match the contents"));
            }
            let mut rest = [0];
            return match self.input.read(&mut rest).map_err(|source| failed("read", &self.path, source))? {
                0 => Ok(None),
                _ => Err(self.malformed("unexpected data after the trailer")),
            };
        }
        if length > BLOCK_BYTES_MAX {
            return Err(self.malformed("a block is too long"));
        }
        let mut block = vec![0; length];
        self.exact(&mut block)?;
        if crc32fast::hash(&block) != checksum {
            return Err(self.malformed("block checksum mismatch"));
        }
        let mut block = Bytes::from(block);
        if self.is_compact && block.get_u8() != 0 {
            block = deflate::decompress(&block).map_err(|error| self.malformed(&error.to_string()))?.into();
        }
        let mut records = Vec::new();
        while !block.is_empty() {
            let record =
                parse(&mut block).ok_or_else(|| self.malformed("a block contains a malformed change"))?;
            records.push(record);
        }
        self.records += records.len() as u64;
        Ok(Some(records))
    }

    pub(super) fn malformed(&self, reason: &str) -> SnapshotError {
        SnapshotError::Malformed { path: self.path.clone(), reason: reason.to_owned() }
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], SnapshotError> {
        let mut bytes = [0; N];
        self.exact(&mut bytes)?;
        Ok(bytes)
    }

    fn exact(&mut self, bytes: &mut [u8]) -> Result<(), SnapshotError> {
        self.input.read_exact(bytes).map_err(|source| match source.kind() {
            io::ErrorKind::UnexpectedEof => self.malformed("unexpected end of file"),
            _ => failed("read", &self.path, source),
        })
    }
}

fn parse(block: &mut Bytes) -> Option<Record> {
    let kind = block.try_get_u8().ok()?;
    let key_length = block.try_get_u32().ok()? as usize;
    let value_length = match kind {
        PUT | PUT_TRIMMED | PUT_PACKED => Some(block.try_get_u32().ok()? as usize),
        DELETE => None,
        _ => return None,
    };
    if key_length.checked_add(value_length.unwrap_or(0))? > block.len() {
        return None;
    }
    let key = block.split_to(key_length);
    let value = match value_length.map(|length| block.split_to(length)) {
        Some(bytes) if kind == PUT_TRIMMED => Some(Stored::Value(trimmed::expand(&key, &bytes)?.into())),
        Some(_) if kind == PUT_PACKED && block::key_of(&key)? != key => return None,
        Some(bytes) if kind == PUT_PACKED => Some(Stored::Block(bytes)),
        bytes => bytes.map(Stored::Value),
    };
    Some(Record { key, value })
}

pub(super) fn failed(action: &'static str, path: &Path, source: io::Error) -> SnapshotError {
    SnapshotError::File { action, path: path.to_owned(), source }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file written by the first release. The format must not change: files are sent between releases and stored in
    /// backups.
    const GOLDEN: &[u8] = b"BANYANsn\x00\x00\x00\x01\
        \x00\x00\x00\x18\x0d\x91_q\x01\x00\x00\x00\x01\x00\x00\x00\x05kvalue\x02\x00\x00\x00\x04gone\
        \x00\x00\x00\x00\x8b,\xbeE\x00\x00\x00\x00\x00\x00\x00\x02";

    #[test]
    fn a_file_is_written_and_read_as_the_first_release_wrote_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("golden.snapshot");
        let mut writer = SnapshotFileWriter::create(&path, false).unwrap();
        writer.put(b"k", b"value").unwrap();
        writer.delete(b"gone").unwrap();
        writer.finish().unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), GOLDEN);

        let mut reader = Reader::open(&path).unwrap();
        let block = reader.block().unwrap().unwrap();
        let changes: Vec<_> =
            block.iter().map(|record| (record.key.as_ref(), record.value.clone())).collect();
        assert_eq!(changes, [(&b"k"[..], Some(Stored::Value("value".into()))), (b"gone", None)]);
        assert!(reader.block().unwrap().is_none());
    }

    #[test]
    fn a_compact_file_has_the_same_changes_in_fewer_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("snapshot");
        let [(plain_bytes, plain), (compact_bytes, compact)] = [false, true].map(|is_compact| {
            let mut writer = SnapshotFileWriter::create(&path, is_compact).unwrap();
            writer.delete(b"too short to compress").unwrap();
            writer.end_block().unwrap();
            for number in 0..20_000_u64 {
                let key = [b"\x01slotslotic\0\x01", &number.to_be_bytes()[..]].concat();
                writer.put(&key, format!("\x1a\x15\x0a\x13ci-{number:016x}").as_bytes()).unwrap();
            }
            let (_, bytes) = writer.finish().unwrap();
            let mut reader = Reader::open(&path).unwrap();
            let records = std::iter::from_fn(|| reader.block().unwrap()).flatten();
            (bytes, records.map(|record| (record.key, record.value)).collect::<Vec<_>>())
        });
        assert!(plain.len() == 20_001 && plain == compact);
        assert!(compact_bytes * 10 < plain_bytes, "{compact_bytes} of {plain_bytes}");
    }

    #[test]
    fn a_file_from_a_newer_release_is_distinguished_from_a_corrupt_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("newer.snapshot");
        std::fs::write(&path, [MAGIC.as_slice(), &(VERSION + 1).to_be_bytes()].concat()).unwrap();
        let refused = Reader::open(&path).err().unwrap().to_string();
        assert!(
            refused.ends_with("version 3 is from a newer release; this release supports up to version 2"),
            "{refused}"
        );
    }
}
