//! Snapshot transfer. A snapshot is a copy of the state in a file, sent in chunks to a follower that needs purged log
//! entries, and installed there.
//!
//! The file is written on demand, while writes continue. It reflects one exact applied log id, which it contains. An
//! interrupted transfer resumes where it stopped, as long as both nodes still have their file.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use banyan_proto::v1;
use banyan_proto::v1::raft_message::Body;
use banyan_storage::{DiskReserve, GroupId, GroupState, KeyRange};
use bytes::Bytes;
use openraft::raft::FlushPoint;
use openraft::vote::RaftLeaderId;

use crate::Replica;
use crate::group::Raft;
use crate::link::Connection;
use crate::machine::{AppliedState, Meta, Snapshot, meta_range};
use crate::shared::{ReplicaContext, StoreGuard};
use crate::types::{LogId, Vote};
use crate::{task, wire};

/// Small enough that heartbeats can share the link.
const CHUNK_BYTES: usize = 256 << 10;
/// Timeout for one chunk, after which the transfer counts as interrupted.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(10);
/// Minimum timeout for the installation after the last chunk.
const INSTALL_TIMEOUT_MIN: Duration = Duration::from_secs(300);
/// Number of learners above which snapshot transfers queue for a permit. Without a queue, all transfers retry at the
/// same moment after a backoff, and only a few succeed each time. Only the metadata group has that many learners, and
/// its log retains the few entries that are written meanwhile.
const QUEUED_ABOVE: usize = 8;

/// The state that a snapshot can be made from.
#[derive(Clone)]
pub(crate) struct Source {
    pub(crate) group: GroupId,
    pub(crate) state: GroupState,
    pub(crate) replica: Arc<dyn Replica>,
    pub(crate) _store_guard: StoreGuard,
}

/// The content of openraft's snapshots.
pub(crate) enum Content {
    /// The live state, which keeps changing. It includes the entries in the snapshot's metadata, and possibly more.
    Live(Source),
    /// A file from another node, and the key ranges that it covers on that node.
    Received(TempFile, Vec<KeyRange>),
}

/// A snapshot of one group's state in a file, which is deleted on drop.
pub struct Copy {
    id: String,
    file: TempFile,
    len: u64,
    checksum: u32,
    meta: Meta,
    /// The replica's ranges when the snapshot was made. After a split, the snapshot contains records that belong to
    /// another group.
    ranges: Vec<KeyRange>,
}

impl Copy {
    /// Returns the term and index of the last entry that the snapshot includes. It includes all earlier entries and no
    /// later one.
    pub fn at(&self) -> (u64, u64) {
        self.meta.last_log_id.map_or((0, 0), |last| (*last.leader_id, last.index))
    }

    /// Returns the size of the file.
    pub fn bytes(&self) -> u64 {
        self.len
    }

    /// Returns the CRC-32 of the file.
    pub fn checksum(&self) -> u32 {
        self.checksum
    }

    /// Reads at most one chunk, starting at `offset`. The result is empty at the end of the file.
    ///
    /// # Errors
    /// The file cannot be read.
    pub async fn read(self: &Arc<Copy>, offset: u64) -> io::Result<Bytes> {
        read(self, offset).await
    }
}

/// The snapshot being sent, cached for the next follower that needs one.
pub(crate) type Outbound = tokio::sync::Mutex<Option<Arc<Copy>>>;

/// A file that is deleted when dropped.
#[derive(Debug)]
pub(crate) struct TempFile {
    path: PathBuf,
}

impl TempFile {
    fn new(dir: &Path, name: &str) -> TempFile {
        TempFile { path: dir.join(name) }
    }
}

impl Drop for TempFile {
    fn drop(&mut self) {
        match std::fs::remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(path = %self.path.display(), %error, "failed to remove snapshot file");
            }
            _ => {}
        }
    }
}

impl Source {
    /// Returns the key ranges of a snapshot: the replica's ranges, and the range with its log position.
    fn ranges(&self) -> Vec<KeyRange> {
        let mut ranges = self.replica.ranges();
        ranges.push(meta_range(self.group));
        ranges
    }

    /// Returns true if the group still has the ranges that it had when the snapshot was made.
    fn has_same_ranges(&self, copy: &Copy) -> bool {
        self.replica.ranges() == copy.ranges
    }

    /// Replaces the state. `ranges` are the sender's ranges, which may include slots that this replica has not received
    /// yet.
    fn import(&self, file: &TempFile, ranges: Vec<KeyRange>) -> io::Result<()> {
        let mut all = self.ranges();
        all.extend(ranges.into_iter().filter(|range| !all.contains(range)).collect::<Vec<_>>());
        self.state.import(all, &file.path).map_err(io::Error::other)
    }

    /// Writes a snapshot file; blocks until it is finished.
    pub(crate) fn copy(&self, dir: &Path) -> io::Result<Copy> {
        let id = format!("{}-{:016x}", self.group, task::random());
        let file = TempFile::new(dir, &format!("out-{id}"));
        let ranges = self.replica.ranges();
        let export = self.state.export(self.ranges());
        let copied = export.write(&file.path, |view| {
            self.replica.is_whole(&ranges, view).then(|| AppliedState::read(self.group, view))
        });
        let Some(applied) = copied.map_err(io::Error::other)?.1 else {
            return Err(io::Error::other("the group is being split; retry after the split"));
        };
        let applied = applied?;
        let mut copied = File::open(&file.path)?;
        let mut hasher = crc32fast::Hasher::new();
        let mut buffer = vec![0; CHUNK_BYTES];
        let mut len = 0;
        loop {
            let read = copied.read(&mut buffer)?;
            if read == 0 {
                break;
            }
            hasher.update(&buffer[..read]);
            len += read as u64;
        }
        tracing::info!(group = self.group.0, bytes = len, "snapshot created");
        Ok(Copy { id, file, len, checksum: hasher.finalize(), meta: applied.meta(), ranges })
    }
}

impl Content {
    /// Replaces the state of `target`; blocks.
    pub(crate) fn install(self, target: &Source, dir: &Path) -> io::Result<()> {
        match self {
            Content::Received(file, ranges) => target.import(&file, ranges),
            Content::Live(source) => target.import(&source.copy(dir)?.file, Vec::new()),
        }
    }
}

/// Sends a snapshot that includes at least `snapshot`, and waits until it is installed. Returns the receiver's vote.
pub(crate) async fn send(
    shared: &Arc<ReplicaContext>,
    connection: &Arc<Connection>,
    vote: Vote,
    snapshot: Snapshot,
) -> Result<Vote, TransferError> {
    let Content::Live(source) = snapshot.snapshot else {
        return Err(TransferError::Broken("a received snapshot cannot be forwarded".to_owned()));
    };
    let permits = &shared.snapshot_permits;
    let permit = if snapshot.meta.last_membership.membership().non_write_voter_ids().count() > QUEUED_ABOVE {
        permits.acquire().await.ok()
    } else {
        // Do not wait for a permit: the state would advance meanwhile, so the file would include more entries than the
        // metadata of `snapshot` specifies, and openraft would consider those entries missing on the receiver.
        permits.try_acquire().ok()
    };
    let _permit = permit.ok_or(TransferError::Later)?;
    let on_its_way = shared.sent.begin();
    let copy = outbound(shared, source, &snapshot.meta).await?;

    // The first, empty chunk queries how much of this snapshot the receiver already has.
    let mut offset =
        ask(shared, connection, chunk(&copy, vote, 0, Bytes::new()), CHUNK_TIMEOUT).await?.received;
    loop {
        if offset > copy.len {
            return Err(TransferError::Broken(format!(
                "the receiver acknowledged {offset} bytes, but the snapshot has only {}",
                copy.len
            )));
        }
        shared.sent.arrived.store(offset, Ordering::Relaxed);
        let data = read(&copy, offset).await.map_err(|error| error.to_string())?;
        let next = offset + data.len() as u64;
        let mut chunk = chunk(&copy, vote, offset, data);
        chunk.done = next == copy.len;
        let limit = if chunk.done { install_timeout(copy.len) } else { CHUNK_TIMEOUT };
        let is_last = chunk.done;
        let reply = ask(shared, connection, chunk, limit).await?;
        if is_last {
            // Drop the cached snapshot, because the next follower will need a newer one.
            shared.outbound.lock().await.take_if(|kept| kept.id == copy.id);
            on_its_way.arrived();
            return Ok(wire::vote_from(reply.vote).map_err(text)?);
        }
        if reply.received != next {
            return Err(TransferError::Broken(format!(
                "the receiver acknowledged {} bytes of the snapshot, expected {next}",
                reply.received
            )));
        }
        offset = next;
    }
}

/// The reason why a snapshot transfer failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TransferError {
    /// The maximum number of transfers is in progress.
    #[error("too many snapshot transfers in progress")]
    Later,
    #[error("{0}")]
    Broken(String),
}

impl From<String> for TransferError {
    fn from(why: String) -> TransferError {
        TransferError::Broken(why)
    }
}

/// Returns the timeout for installing this many bytes, assuming a slow disk that writes 1 MiB/s.
fn install_timeout(bytes: u64) -> Duration {
    INSTALL_TIMEOUT_MIN + Duration::from_secs(bytes >> 20)
}

/// Returns the minimum log position of the next transfer: the position of the snapshot cached from an interrupted
/// transfer, so that it can resume, or else the applied position.
///
/// Once the transfer is finished, openraft assumes that the receiver has everything up to this position. A position
/// beyond the snapshot that is sent would make unreplicated entries count as replicated.
pub(crate) fn offered(shared: &ReplicaContext, source: &Source, applied: Meta) -> Meta {
    // The lock is held while a snapshot is written. Waiting for it would block applying entries.
    let Ok(last_copy) = shared.outbound.try_lock() else { return applied };
    match last_copy.as_ref() {
        // A snapshot that is much older than the applied state may end before the first retained log entry, and another
        // snapshot would then be needed.
        Some(copy)
            if reach(&copy.meta) + shared.copy_age_max >= reach(&applied) && source.has_same_ranges(copy) =>
        {
            copy.meta.clone()
        }
        _ => applied,
    }
}

fn reach(meta: &Meta) -> u64 {
    meta.last_log_id.map_or(0, |id| id.index)
}

/// Returns the cached snapshot if it includes `wanted`, or else a new one.
async fn outbound(shared: &Arc<ReplicaContext>, source: Source, wanted: &Meta) -> Result<Arc<Copy>, String> {
    let mut last_copy = shared.outbound.lock().await;
    let is_enough = |copy: &&Arc<Copy>| reach(&copy.meta) >= reach(wanted) && source.has_same_ranges(copy);
    if let Some(copy) = last_copy.as_ref().filter(is_enough) {
        return Ok(copy.clone());
    }
    let dir = shared.snapshot_dir.clone();
    let copy = task::blocking(move || source.copy(&dir)).await.map_err(text)?.map_err(text)?;
    shared.sent.bytes.store(copy.len, Ordering::Relaxed);
    let copy = Arc::new(copy);
    *last_copy = Some(copy.clone());
    Ok(copy)
}

fn range_to_wire((from, to): &KeyRange) -> v1::KeyRange {
    v1::KeyRange { from: from.clone().into(), to: to.clone().into() }
}

fn chunk(copy: &Copy, vote: Vote, offset: u64, data: Bytes) -> v1::SnapshotChunk {
    v1::SnapshotChunk {
        vote: Some(wire::vote_to(&vote)),
        meta: Some(v1::SnapshotMeta {
            last: copy.meta.last_log_id.map(wire::log_id_to),
            membership: Some(wire::stored_membership_to(&copy.meta.last_membership)),
            snapshot_id: copy.id.clone(),
            ranges: copy.ranges.iter().map(range_to_wire).collect(),
        }),
        offset,
        data,
        done: false,
        checksum: copy.checksum,
    }
}

async fn read(copy: &Arc<Copy>, offset: u64) -> io::Result<Bytes> {
    let copy = copy.clone();
    // The allocator returns freed memory to the thread that allocated it, and an idle blocking thread would keep it.
    let mut data = Vec::with_capacity(CHUNK_BYTES);
    let read = task::blocking(move || {
        let mut file = File::open(&copy.file.path)?;
        file.seek(SeekFrom::Start(offset))?;
        file.take(CHUNK_BYTES as u64).read_to_end(&mut data)?;
        Ok(data.into())
    });
    read.await.map_err(io::Error::other)?
}

async fn ask(
    shared: &ReplicaContext,
    connection: &Arc<Connection>,
    chunk: v1::SnapshotChunk,
    limit: Duration,
) -> Result<v1::SnapshotReply, String> {
    let response = connection.request(shared.group, Body::Snapshot(chunk)).ok_or("link closed")?;
    match tokio::time::timeout(limit, response).await.map_err(|_| "snapshot chunk timed out")? {
        Some(Body::SnapshotReply(reply)) if reply.refused.is_empty() => Ok(reply),
        Some(Body::SnapshotReply(v1::SnapshotReply { refused, .. }) | Body::Refused(refused)) => Err(refused),
        Some(_) => Err("unexpected response type".to_owned()),
        None => Err("link closed".to_owned()),
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

/// The snapshot that one group is receiving.
#[derive(Default)]
pub(crate) struct Inbound {
    partial: Option<PartialSnapshot>,
}

struct PartialSnapshot {
    id: String,
    file: TempFile,
    out: File,
    received: u64,
    hasher: crc32fast::Hasher,
}

impl Inbound {
    /// Processes a chunk. The response to the last chunk (`done`) is sent once the snapshot is installed.
    pub(crate) async fn chunk(
        &mut self,
        shared: &ReplicaContext,
        raft: &Raft,
        chunk: v1::SnapshotChunk,
    ) -> v1::SnapshotReply {
        match self.take(shared, raft, chunk).await {
            Ok(reply) => reply,
            Err(refused) => {
                self.partial = None;
                v1::SnapshotReply { refused, ..v1::SnapshotReply::default() }
            }
        }
    }

    async fn take(
        &mut self,
        shared: &ReplicaContext,
        raft: &Raft,
        chunk: v1::SnapshotChunk,
    ) -> Result<v1::SnapshotReply, String> {
        let vote = wire::vote_from(chunk.vote).map_err(text)?;
        let meta = chunk.meta.ok_or("the snapshot metadata is missing")?;
        let mut partial = match self.partial.take() {
            Some(partial) if partial.id == meta.snapshot_id => partial,
            // A partial snapshot with another id is useless.
            _ => PartialSnapshot::create(shared, meta.snapshot_id)?,
        };
        if chunk.data.is_empty() && !chunk.done {
            let received = partial.received;
            self.partial = Some(partial);
            return Ok(v1::SnapshotReply { received, ..v1::SnapshotReply::default() });
        }
        if chunk.offset != partial.received {
            return Err(format!("unexpected chunk offset {}, expected {}", chunk.offset, partial.received));
        }
        let data = chunk.data;
        let is_last = chunk.done;
        let room = shared.room.clone();
        let partial = task::blocking(move || partial.write(&data, is_last, &room).map(|()| partial))
            .await
            .map_err(text)?
            .map_err(text)?;
        let received = partial.received;
        if !is_last {
            self.partial = Some(partial);
            return Ok(v1::SnapshotReply { received, ..v1::SnapshotReply::default() });
        }
        if partial.hasher.clone().finalize() != chunk.checksum {
            return Err("snapshot checksum mismatch".to_owned());
        }
        let ranges = meta.ranges.into_iter().map(|range| (range.from.into(), range.to.into())).collect();
        let meta = Meta {
            last_log_id: meta.last.map(wire::log_id_from),
            last_membership: wire::stored_membership_from(meta.membership.unwrap_or_default())
                .map_err(text)?,
        };
        tracing::info!(group = shared.group.0, bytes = received, "snapshot received");
        let vote = match meta.last_log_id {
            Some(last) if has_in_log(raft, vote, last).await? => vote,
            _ => {
                let snapshot = Snapshot { meta, snapshot: Content::Received(partial.file, ranges) };
                raft.install_full_snapshot(vote, snapshot).await.map_err(text)?.vote
            }
        };
        Ok(v1::SnapshotReply { vote: Some(wire::vote_to(&vote)), received, ..v1::SnapshotReply::default() })
    }
}

/// Returns true if the log already has all entries of a leader's snapshot, because they arrived meanwhile and were only
/// slow to reach the disk. If the result is true, the entries are on disk.
///
/// openraft would install the snapshot anyway, treat its end as the end of the flushed entries, and not apply later
/// committed entries until the next entry arrives.
async fn has_in_log(raft: &Raft, vote: Vote, last: LogId) -> Result<bool, String> {
    let has_come = raft.with_raft_state(move |state| {
        let end = state.log_ids.last().copied();
        *state.vote_ref() == vote
            && end.is_some_and(|end| end.leader_id == vote.leader_id.to_committed() && end >= last)
    });
    if !has_come.await.map_err(text)? {
        return Ok(false);
    }
    let mut progress = raft.watch_log_progress();
    let flush_point = Some(FlushPoint::new(vote, Some(last)));
    match tokio::time::timeout(CHUNK_TIMEOUT, progress.wait_until_ge(&flush_point)).await {
        Ok(written) => written.map(|_| true).map_err(text),
        // Entries that existed when this node started are not being flushed, so the snapshot can be installed. A disk
        // that stalls for this long is indistinguishable from that case.
        Err(_) => Ok(false),
    }
}

impl PartialSnapshot {
    fn create(shared: &ReplicaContext, id: String) -> Result<PartialSnapshot, String> {
        // The name is generated here, so that an id from the network never becomes a path.
        let name = format!("in-{}-{:016x}", shared.group, task::random());
        let file = TempFile::new(&shared.snapshot_dir, &name);
        let out = File::create(&file.path).map_err(text)?;
        Ok(PartialSnapshot { id, file, out, received: 0, hasher: crc32fast::Hasher::new() })
    }

    fn write(&mut self, data: &[u8], is_last: bool, room: &DiskReserve) -> io::Result<()> {
        // Installing the snapshot will need the same amount of space again.
        if !room.has(self.received) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.out.write_all(data)?;
        self.hasher.update(data);
        self.received += data.len() as u64;
        if is_last {
            self.out.sync_all()?;
        }
        Ok(())
    }
}
