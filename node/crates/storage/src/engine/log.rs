//! The log engine: raft-engine, which is designed for the logs of many groups.
//!
//! raft-engine keeps the position of each entry in memory and writes the entries to a sequence of files; `write`
//! appends to the newest file and syncs it. The engine reads an entry's index from the entry itself, so the index is
//! stored in the first 8 bytes.

use std::error::Error;
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use bytes::Bytes;
use parking_lot::Mutex;
use protobuf::well_known_types::BytesValue;
use raft_engine::{Command, Config, Engine, LogBatch, MessageExt, ReadableSize, RecoveryMode};

use super::{EngineError, LogEngine, LogWrite, contain};
use crate::GroupId;

pub(crate) struct RaftLog {
    engine: Engine,
    /// True if entries may have been removed since the log was last shrunk.
    has_garbage: AtomicBool,
    next_shrink: Mutex<Instant>,
    /// The size of the entries that were read since the last removal, which is a lower bound for all of them.
    measured_bytes: AtomicU64,
}

/// Smaller rewrite files are not shrunk.
const SHRINK_BYTES_MIN: u64 = 2 << 20;
/// The delay after shrinking, as a multiple of its duration.
const SHRINK_DELAY_FACTOR: u32 = 20;

/// Bytes that are read at a time to measure the entries.
const MEASURE_STEP_BYTES: usize = 1 << 20;

/// Prefix of our keys; raft-engine uses keys of its own.
const KEY: &[u8] = b"v:";

/// The first bytes of each log file.
const FILE_HEAD: &[u8] = b"RAFT-LOG-FILE-HEADER-";

struct Entry;

impl MessageExt for Entry {
    type Entry = BytesValue;

    fn index(entry: &BytesValue) -> u64 {
        let (index, _) = entry.value.split_first_chunk().expect("`encode` wrote the index");
        u64::from_be_bytes(*index)
    }
}

fn encode(index: u64, entry: &[u8]) -> BytesValue {
    let mut value = Vec::with_capacity(8 + entry.len());
    value.extend_from_slice(&index.to_be_bytes());
    value.extend_from_slice(entry);
    BytesValue { value, ..BytesValue::default() }
}

fn decode(mut entry: BytesValue) -> Result<(u64, Bytes), EngineError> {
    if entry.value.len() < 8 {
        return Err("a log entry is too short to contain its index".into());
    }
    let index = Entry::index(&entry);
    Ok((index, Bytes::from(entry.take_value()).slice(8..)))
}

/// Returns the kind of an I/O error of raft-engine.
pub(super) fn io_kind(error: &(dyn Error + 'static)) -> Option<ErrorKind> {
    match error.downcast_ref::<raft_engine::Error>() {
        Some(raft_engine::Error::Io(error)) => Some(error.kind()),
        _ => None,
    }
}

/// Rejects a newest file with a corrupt header. raft-engine would mistake it for a file that a power cut left
/// unfinished, and truncate it. A file that is really unfinished is empty or starts with zeros, because its first block
/// is written atomically.
fn check_file_headers(dir: &Path) -> Result<(), EngineError> {
    let mut newest: [Option<PathBuf>; 2] = [None, None];
    if !dir.exists() {
        return Ok(());
    }
    for file in fs::read_dir(dir)? {
        let path = file?.path();
        let queue = match path.extension().and_then(|extension| extension.to_str()) {
            Some("raftlog") => &mut newest[0],
            Some("rewrite") => &mut newest[1],
            _ => continue,
        };
        // The file names are numbers of equal length.
        *queue = queue.take().max(Some(path));
    }
    for path in newest.into_iter().flatten() {
        let mut head = Vec::new();
        File::open(&path)?.take(FILE_HEAD.len() as u64).read_to_end(&mut head)?;
        if !FILE_HEAD.starts_with(&head) && head.iter().any(|byte| *byte != 0) {
            return Err(format!("the header of {} is corrupt", path.display()).into());
        }
    }
    Ok(())
}

impl RaftLog {
    /// Opens the log in `dir`, or creates it.
    pub(crate) fn open(dir: &Path, config: &crate::Config) -> Result<RaftLog, EngineError> {
        check_file_headers(dir)?;
        let dir_text = dir.to_str().ok_or("the path is not valid UTF-8")?.to_owned();
        let config = Config {
            dir: dir_text,
            // A torn last record was never acknowledged; any other mismatch is corruption.
            recovery_mode: RecoveryMode::TolerateTailCorruption,
            recovery_threads: 2,
            batch_compression_threshold: ReadableSize(config.log_compression_bytes_min),
            target_file_size: ReadableSize(config.log_file_bytes),
            purge_threshold: ReadableSize(config.log_bytes_max),
            // Old files are overwritten, so that a sync need not wait for the file system's journal.
            enable_log_recycle: true,
            ..Config::default()
        };
        let engine = contain(|| Ok(Engine::open(config)?))?;
        // The engine syncs the directory when it starts a new file, except for the first file.
        for folder in [Some(dir), dir.parent()].into_iter().flatten() {
            File::open(folder)?.sync_all()?;
        }
        Ok(RaftLog {
            engine,
            has_garbage: AtomicBool::new(true),
            next_shrink: Mutex::new(Instant::now()),
            measured_bytes: AtomicU64::new(0),
        })
    }

    /// Returns true if a copy of all entries fits into `bytes_max`. The engine does not report their size, so they are
    /// read if its files are larger than that.
    fn entries_fit(&self, bytes_max: u64) -> Result<bool, EngineError> {
        if self.engine.get_used_size() as u64 <= bytes_max {
            return Ok(true);
        }
        if self.measured_bytes.load(Ordering::Acquire) > bytes_max {
            return Ok(false);
        }
        // A concurrent removal replaces this value, which invalidates the measurement.
        self.measured_bytes.store(1, Ordering::Release);
        let mut bytes = 0;
        for group in self.groups() {
            let mut next = 0;
            while let Some((first, last)) = self.span(group).filter(|(_, last)| next <= *last) {
                next = next.max(first);
                let mut entries = Vec::new();
                let step = Some(MEASURE_STEP_BYTES);
                match self.engine.fetch_entries_to::<Entry>(group.0, next, last + 1, step, &mut entries) {
                    // The group has changed concurrently, and the next round measures it again.
                    Ok(0) | Err(raft_engine::Error::EntryCompacted | raft_engine::Error::EntryNotFound) => {
                        return Ok(false);
                    }
                    count => next += count? as u64,
                }
                bytes += entries.iter().map(|entry| entry.value.len() as u64).sum::<u64>();
                if bytes > bytes_max {
                    let _ =
                        self.measured_bytes.compare_exchange(1, bytes, Ordering::AcqRel, Ordering::Acquire);
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}

impl LogEngine for RaftLog {
    fn groups(&self) -> Vec<GroupId> {
        self.engine.raft_groups().into_iter().map(GroupId).collect()
    }

    fn span(&self, group: GroupId) -> Option<(u64, u64)> {
        Some((self.engine.first_index(group.0)?, self.engine.last_index(group.0)?))
    }

    fn values(&self, group: GroupId) -> Vec<(String, Bytes)> {
        let mut values = Vec::new();
        let scanned = self.engine.scan_raw_messages(group.0, None, None, false, |key, value| {
            if let Some(name) = key.strip_prefix(KEY).and_then(|name| std::str::from_utf8(name).ok()) {
                values.push((name.to_owned(), Bytes::copy_from_slice(value)));
            }
            true
        });
        scanned.expect("values are in memory");
        values
    }

    fn write(&self, writes: Vec<LogWrite>) -> Result<(), EngineError> {
        let mut batch = LogBatch::with_capacity(writes.len());
        let mut removes_entries = false;
        for write in writes {
            removes_entries |= matches!(write, LogWrite::Compact { .. } | LogWrite::Clean { .. });
            match write {
                LogWrite::Append { group, entries } => {
                    let entries: Vec<_> =
                        entries.iter().map(|(index, entry)| encode(*index, entry)).collect();
                    batch.add_entries::<Entry>(group.0, &entries)?;
                }
                // Values are never deleted: a rewritten put could outlive the file that contains the delete.
                LogWrite::Put { group, key, value } => {
                    batch.put(group.0, [KEY, key.as_bytes()].concat(), value.to_vec())?;
                }
                LogWrite::Compact { group, first } => {
                    batch.add_command(group.0, Command::Compact { index: first })
                }
                // Unlike a delete, this command is rewritten together with the records that outlive its file.
                LogWrite::Clean { group } => batch.add_command(group.0, Command::Clean),
            }
        }
        contain(|| {
            self.engine.write(&mut batch, true)?;
            if removes_entries {
                self.has_garbage.store(true, Ordering::Release);
                self.measured_bytes.store(0, Ordering::Release);
            }
            Ok(())
        })
    }

    fn read(
        &self,
        group: GroupId,
        from: u64,
        to: u64,
        bytes_max: usize,
    ) -> Result<Vec<(u64, Bytes)>, EngineError> {
        let mut entries = Vec::new();
        contain(|| {
            self.engine.fetch_entries_to::<Entry>(group.0, from, to, Some(bytes_max), &mut entries)?;
            Ok(())
        })?;
        entries.into_iter().map(decode).collect()
    }

    /// The engine compacts its rewrite files by the number of removed entries, so a few large ones would stay there.
    fn shrink(&self, free_bytes: u64) -> Result<(), EngineError> {
        let mut bytes = 0;
        for file in fs::read_dir(self.engine.path())? {
            let file = file?;
            if file.path().extension().is_some_and(|extension| extension == "rewrite") {
                bytes += file.metadata()?.len();
            }
        }
        let begin = Instant::now();
        let is_due = bytes > SHRINK_BYTES_MIN && bytes < free_bytes && begin >= *self.next_shrink.lock();
        if !is_due || !self.has_garbage.swap(false, Ordering::AcqRel) {
            return Ok(());
        }
        contain(|| {
            self.engine.purge_manager().must_rewrite_rewrite_queue();
            *self.next_shrink.lock() = Instant::now() + begin.elapsed() * SHRINK_DELAY_FACTOR;
            Ok(())
        })
    }

    fn reclaim(&self, free_bytes: u64) -> Result<(), EngineError> {
        // The rest remains for concurrent writes.
        if !contain(|| self.entries_fit(free_bytes / 4 * 3))? {
            return Ok(());
        }
        // The engine returns the groups whose old entries pin files, so that the caller can compact them; after nine
        // rounds it rewrites these entries itself. The groups purge their logs at their own pace, so this code relies
        // on the rewrite, which keeps an idle group from pinning a file forever.
        let lagging_groups = contain(|| Ok(self.engine.purge_expired_files()?))?;
        if !lagging_groups.is_empty() {
            tracing::debug!(groups = ?lagging_groups, "old entries of some groups prevent reclaiming log files");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reclaiming_copies_no_more_than_the_free_space() {
        const MIB: u64 = 1 << 20;
        let dir = tempfile::tempdir().unwrap();
        let config = crate::Config { log_file_bytes: MIB, log_bytes_max: 4 * MIB, ..Default::default() };
        let log = RaftLog::open(dir.path(), &config).unwrap();
        let bytes_of = |extension: &str| -> u64 {
            let files = fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().path());
            let files = files.filter(|path| path.extension().is_some_and(|own| own == extension));
            files.map(|path| path.metadata().unwrap().len()).sum()
        };
        let group = GroupId(1);
        for index in 1..=16 {
            let entries = vec![(index, vec![7; MIB as usize].into())];
            log.write(vec![LogWrite::Append { group, entries }]).unwrap();
        }
        log.reclaim(4 * MIB).unwrap();
        assert!(bytes_of("rewrite") < 4 * MIB);

        log.write(vec![LogWrite::Compact { group, first: 15 }]).unwrap();
        log.reclaim(4 * MIB).unwrap();
        assert!(bytes_of("raftlog") < 8 * MIB);
    }
}
