//! openraft's log on top of [`GroupLog`]: entries in Banyan's own encoding, with the vote and the purged id stored next
//! to them.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use banyan_proto::v1;
use banyan_storage::{GroupLog, internal::queue_meta};
use futures_util::{Stream, StreamExt, stream};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use prost::Message;

use crate::shared::StoreGuard;
use crate::types::{Entry, LogId, Types, Vote};
use crate::wire;

const VOTE: &str = "vote";
const PURGED: &str = "purged";

/// Byte limit for the entries read for one append request or one apply step; at least one entry is read.
const READ_BYTES: usize = 512 << 10;

/// The log of one group, and its reader: clones share the log.
#[derive(Clone)]
pub(crate) struct Log {
    log: GroupLog,
    _store_guard: StoreGuard,
    meta: Arc<Mutex<CachedMeta>>,
    end: Arc<AtomicU64>,
}

/// Values that are read more often than they change.
struct CachedMeta {
    vote: Option<Vote>,
    purged: Option<LogId>,
}

impl Log {
    pub(crate) fn open(log: GroupLog, store_guard: StoreGuard) -> io::Result<Log> {
        let vote = match log.get_meta(VOTE) {
            Some(bytes) => Some(wire::vote_from(Some(decode::<v1::Vote>(&bytes)?))?),
            None => None,
        };
        let purged = purged_id(&log)?;
        // After a crash, purged entries may reappear, or the log may end before the snapshot that replaced it.
        if let Some(purged) = purged
            && log.bounds().purged < Some(purged.index)
        {
            log.purge(purged.index);
        }
        let end = Arc::new(AtomicU64::new(log.bounds().last.map_or(0, |last| last + 1)));
        Ok(Log {
            log,
            _store_guard: store_guard,
            meta: Arc::new(Mutex::new(CachedMeta { vote, purged })),
            end,
        })
    }

    /// Returns the index after the last appended entry, in a form that can be read without a store handle.
    pub(crate) fn end(&self) -> Arc<AtomicU64> {
        self.end.clone()
    }

    /// Returns true if this replica has ever voted or followed a leader, and so may have granted a lease before it
    /// stopped.
    pub(crate) fn has_vote(&self) -> bool {
        self.meta.lock().vote.is_some()
    }

    /// Returns true if nothing was ever stored here: no vote, no entry, no purged id.
    pub(crate) fn is_new(&self) -> bool {
        let meta = self.meta.lock();
        meta.vote.is_none() && meta.purged.is_none() && self.log.bounds().last.is_none()
    }

    /// Returns the last purged index.
    pub(crate) fn purged_index(&self) -> Option<u64> {
        self.meta.lock().purged.map(|purged| purged.index)
    }

    fn read(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let entries = self.log.read(from, to, bytes_max).map_err(io::Error::other)?;
        entries.into_iter().map(|(_, bytes)| Ok(wire::entry_from(bytes)?)).collect()
    }

    /// Returns the requested range, limited to the entries in the log.
    fn clip(&self, range: impl RangeBounds<u64>) -> (u64, u64) {
        let from = match range.start_bound() {
            Bound::Included(from) => *from,
            Bound::Excluded(before) => before + 1,
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(last) => last + 1,
            Bound::Excluded(to) => *to,
            Bound::Unbounded => u64::MAX,
        };
        let bounds = self.log.bounds();
        let first = bounds.purged.map_or(0, |purged| purged + 1);
        let end = bounds.last.map_or(0, |last| last + 1);
        (from.max(first), to.min(end))
    }
}

/// Returns the id of the last purged entry.
pub(crate) fn purged_id(log: &GroupLog) -> io::Result<Option<LogId>> {
    log.get_meta(PURGED).map(|bytes| decode(&bytes).map(wire::log_id_from)).transpose()
}

fn decode<M: Message + Default>(bytes: &[u8]) -> io::Result<M> {
    Ok(M::decode(bytes).map_err(wire::InvalidMessage::from)?)
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let (from, to) = self.clip(range);
        if from >= to {
            return Ok(Vec::new());
        }
        self.read(from, to, usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start, end, READ_BYTES)
    }

    /// Reads in steps, because the entries that a follower has missed may not fit into memory.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = self.clip(range);
        let log = self.clone();
        stream::unfold(from, move |from| {
            let step = (from < to).then(|| log.read(from, to, READ_BYTES));
            std::future::ready(step.map(|step| match step {
                Ok(entries) => {
                    // A gap ends the stream. The state machine compares indices, and stops the replica at the entry
                    // after the gap.
                    let next = entries.last().map_or(to, |last| last.log_id.index + 1);
                    (stream::iter(entries.into_iter().map(Ok).collect::<Vec<_>>()), next)
                }
                Err(error) => (stream::iter(vec![Err(error)]), to),
            }))
        })
        .flatten()
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.meta.lock().vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Log;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let purged = self.meta.lock().purged;
        let last = match self.log.bounds().last {
            Some(last) if purged.is_none_or(|purged| last > purged.index) => {
                self.read(last, last + 1, usize::MAX)?.pop().map(|entry| entry.log_id)
            }
            _ => None,
        };
        Ok(LogState { last_purged_log_id: purged, last_log_id: last.or(purged) })
    }

    async fn get_log_reader(&mut self) -> Log {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let bytes = wire::vote_to(vote).encode_to_vec().into();
        self.log.put_meta(VOTE, bytes).await.map_err(io::Error::other)?;
        self.meta.lock().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<_> =
            entries.into_iter().map(|entry| (entry.log_id.index, wire::entry_to(entry))).collect();
        let Some((last, _)) = entries.last() else {
            callback.io_completed(Ok(()));
            return Ok(());
        };
        self.end.store(last + 1, Ordering::Release);
        self.log.append(entries, move |synced| callback.io_completed(synced.map_err(io::Error::other)));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.log.truncate_after(last.map(|last| last.index)).await.map_err(io::Error::other)
    }

    async fn purge(&mut self, up_to: LogId) -> io::Result<()> {
        // The id is stored first, because a log that starts after an unknown entry could not be reopened.
        let bytes = wire::log_id_to(up_to).encode_to_vec().into();
        // While this call waits, the replica responds to no heartbeat. It waits only if a crash must not undo the purge:
        // new members rely on the first one, and one that empties the log may complete a snapshot's installation.
        if self.purged_index().is_some() && Some(up_to.index) < self.log.bounds().last {
            queue_meta(&self.log, PURGED, bytes).map_err(io::Error::other)?;
        } else {
            self.log.put_meta(PURGED, bytes).await.map_err(io::Error::other)?;
        }
        self.meta.lock().purged = Some(up_to);
        self.log.purge(up_to.index);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use banyan_storage::{GroupId, Store};
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn only_the_first_purge_and_one_that_empties_the_log_wait_for_the_disk() {
        let directory = tempfile::tempdir().unwrap();
        for (index, waits) in [(0, true), (3, false), (9, true)] {
            let open = || Store::open(&directory.path().join("data"), Default::default()).unwrap();
            let id = wire::log_id_from(v1::LogId { term: 1, index });
            {
                let store = open();
                let stored = store.log(GroupId(1));
                let mut log = Log::open(stored.clone(), tokio::sync::mpsc::channel(1).0).unwrap();
                // The callback stops the log writer until the end of this block.
                let (_resume, resumed) = std::sync::mpsc::channel::<()>();
                let next = log.end.load(Ordering::Acquire);
                let entries = (next..next + 3).map(|index| (index, "entry".into())).collect();
                stored.append(entries, move |_| assert!(resumed.recv().is_err()));
                assert_eq!(log.purge(id).now_or_never().map(Result::unwrap).is_none(), waits, "{index}");
            }
            assert_eq!(purged_id(&open().log(GroupId(1))).unwrap(), Some(id));
        }
    }
}
