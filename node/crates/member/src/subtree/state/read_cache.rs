//! A cache that spares requests repeated disk reads. It holds decoded resources (the container of every create and its
//! accessRight), the absence of records, and the ids of completed requests.
//!
//! The disk is not slow, but the background writer locks it for milliseconds, which blocks every read of a key that is
//! not in memory.
//!
//! The cache always matches the state of the view that reads it: keys that a batch changes are excluded from before the
//! commit until after it ([`ReadCache::shut`], [`ReadCache::open`]). The cache is filled after a commit, and by live
//! views, during which nothing is committed. For replies, the cache only reports absence. If it misses a reply, the
//! request merely costs a second proposal, which `apply` deduplicates.

use super::{
    cache_budget::CacheBudget,
    deleted_trees::MarkerFilter,
    instance_cache::InstanceCache,
    reader_cache::{Rank, ReaderCache, ReaderRange},
    record_cache::RecordCache,
    reply_cache::ReplyCache,
    subscription_lists::SubscriptionLists,
    summary_cache::SummaryCache,
    view::model_bytes,
};
use banyan_broker::search::{Levels, RangeSummary, Summaries};
use banyan_model::record::Record;
use parking_lot::Mutex;
use std::{
    collections::{HashMap, HashSet},
    mem,
    sync::Arc,
};

/// Maximum size of a cached record; larger ones are read each time.
pub(crate) const RECORD_BYTES_MAX: usize = 16 << 10;

/// Changes that a batch makes to cached data.
#[derive(Default)]
pub(crate) struct ChangedData {
    /// Physical keys of records, and their new values: `Some(None)` for a deletion, `None` for a record that is too
    /// large to cache. The number is the stored size.
    pub(crate) records: Vec<(Vec<u8>, CachedRecord, usize)>,
    /// Session, sequence, and whether the reply exists afterwards.
    pub(crate) replies: Vec<(u64, u64, bool)>,
}

/// A record or its absence; `None` if it must be read from the state.
type CachedRecord = Option<Option<Arc<Record>>>;

pub(crate) struct ReadCache {
    pub(super) budget: Arc<CacheBudget>,
    state: Mutex<State>,
    pub(crate) instances: InstanceCache,
    pub(super) subscriptions: SubscriptionLists,
    pub(crate) deletions: MarkerFilter,
}

struct State {
    /// Records by physical key.
    records: RecordCache,
    /// Keys that are being changed, and their new values.
    shut: HashMap<Vec<u8>, (CachedRecord, usize)>,
    summaries: SummaryCache,
    readers: ReaderCache,
    replies: ReplyCache,
    changing: Vec<(u64, u64, bool)>,
}

impl ReadCache {
    /// Only [`CacheBudget::new_cache`] creates a cache that stays within the budget.
    pub(super) fn new(budget: &Arc<CacheBudget>) -> ReadCache {
        ReadCache {
            budget: Arc::clone(budget),
            state: Mutex::new(State::new(budget)),
            instances: InstanceCache::new(budget),
            subscriptions: SubscriptionLists::new(budget),
            deletions: MarkerFilter::default(),
        }
    }

    /// Evicts some bytes from the largest part. Returns false if the cache is within its share instead.
    pub(super) fn evict(&self, share: usize, bytes: usize) -> bool {
        let records = self.state.lock().records.bytes();
        let instances = self.instances.bytes();
        let subscriptions = self.subscriptions.bytes();
        let replies = self.state.lock().replies.evictable_bytes();
        let summaries = self.state.lock().summaries.bytes();
        let readers = self.state.lock().readers.bytes();
        let excess = (records + instances + subscriptions + replies + summaries + readers)
            .saturating_sub(share)
            .min(bytes);
        if readers > records.max(instances).max(subscriptions).max(replies).max(summaries) {
            self.state.lock().readers.shrink_to(readers.saturating_sub(excess));
        } else if summaries > records.max(instances).max(subscriptions).max(replies) {
            self.state.lock().summaries.shrink_to(summaries.saturating_sub(excess));
        } else if excess > 0 && replies > records.max(instances).max(subscriptions) {
            self.state.lock().replies.evict();
        } else if records >= instances.max(subscriptions) {
            self.state.lock().records.shrink_to(records.saturating_sub(excess));
        } else if instances >= subscriptions {
            self.instances.shrink_to(instances.saturating_sub(excess));
        } else {
            self.subscriptions.shrink_to(subscriptions.saturating_sub(excess));
        }
        excess > 0
    }

    /// Returns the record for a key: `Some(None)` if it does not exist, `None` on a cache miss.
    pub(crate) fn get(&self, key: &[u8]) -> CachedRecord {
        self.state.lock().records.get(key).cloned()
    }

    /// Caches a record, or its absence, that a live view has read.
    pub(crate) fn learn(&self, key: Vec<u8>, record: Option<Arc<Record>>, stored_bytes: usize) {
        let mut state = self.state.lock();
        if !state.shut.contains_key(&key) {
            state.records.put(key, record, stored_bytes);
        }
    }

    /// Returns whether a session has no reply with this sequence; `None` if its replies have not been read yet.
    pub(crate) fn is_unanswered(&self, session: u64, sequence: u64) -> Option<bool> {
        self.state.lock().replies.contains(session, sequence).map(|has_reply| !has_reply)
    }

    /// Caches all replies of a session that a live view has read.
    pub(crate) fn learn_replies(&self, session: u64, replies: HashSet<u64>) {
        self.state.lock().replies.put(session, replies);
    }

    /// Returns the first range with known readers that ends after a point.
    pub(crate) fn next_readers(&self, after: &Rank) -> Option<Arc<ReaderRange>> {
        self.state.lock().readers.next(after).cloned()
    }

    /// Caches the readers that a live view has read.
    pub(crate) fn learn_readers(&self, range: &Arc<ReaderRange>) {
        self.state.lock().readers.offer(range);
    }

    /// Excludes data that is about to change.
    pub(crate) fn shut(&self, touched: ChangedData) {
        let mut state = self.state.lock();
        for (key, record, stored_bytes) in touched.records {
            state.summaries.forget(model_bytes(&key));
            state.readers.forget(&key);
            // Cache the new value only if the old one was cached; otherwise it may never be read.
            let is_wanted = matches!(state.records.take(&key), Some(Some(_)));
            state.shut.insert(key, (record.filter(|_| is_wanted), stored_bytes));
        }
        state.changing.extend(touched.replies);
    }

    /// Makes the excluded data available again after the change.
    pub(crate) fn open(&self) {
        self.instances.open();
        self.deletions.open();
        let mut state = self.state.lock();
        for (key, (record, stored_bytes)) in mem::take(&mut state.shut) {
            if let Some(record) = record {
                state.records.put(key, record, stored_bytes);
            }
        }
        state.readers.is_changing = false;
        let State { replies, changing, .. } = &mut *state;
        replies.change(changing.drain(..));
    }

    /// Clears the cache, because the whole state was replaced.
    pub(crate) fn clear(&self) {
        *self.state.lock() = State::new(&self.budget);
        self.instances.shrink_to(0);
        self.instances.open();
        self.deletions.clear();
        self.subscriptions.shrink_to(0);
    }
}

impl Summaries for ReadCache {
    fn skip(&self, levels: Levels, after: &[u8], test: &dyn Fn(&RangeSummary) -> bool) -> Option<Vec<u8>> {
        self.state.lock().summaries.skip(levels, after, test)
    }

    fn offer(&self, levels: Levels, last: Vec<u8>, summary: RangeSummary) {
        let mut state = self.state.lock();
        // Otherwise a batch may be about to change the range.
        if state.shut.is_empty() {
            state.summaries.put(levels, last, summary);
        }
    }
}

impl State {
    fn new(budget: &Arc<CacheBudget>) -> State {
        State {
            records: RecordCache::new(budget),
            shut: HashMap::new(),
            summaries: SummaryCache::new(budget),
            readers: ReaderCache::new(budget),
            replies: ReplyCache::new(budget),
            changing: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pointer(to: u64) -> Option<Arc<Record>> {
        Some(Arc::new(Record::Pointer(to)))
    }

    #[test]
    fn changed_keys_miss_the_cache_until_the_batch_is_visible() {
        let key = vec![1; 10];
        for (before, written, after) in [
            (Some(pointer(1)), Some(pointer(2)), Some(pointer(2))),
            (Some(pointer(1)), Some(None), Some(None)),
            (Some(pointer(1)), None, None),
            (Some(None), Some(pointer(2)), None),
            (None, Some(pointer(2)), None),
        ] {
            let read_cache = ReadCache::new(&Arc::default());
            if let Some(before) = before {
                read_cache.learn(key.clone(), before, 0);
            }
            read_cache
                .shut(ChangedData { records: vec![(key.clone(), written, 0)], ..ChangedData::default() });
            assert!(read_cache.get(&key).is_none());
            read_cache.learn(key.clone(), pointer(1), 0);
            assert!(read_cache.get(&key).is_none(), "a view from before the commit must not bring it back");
            read_cache.open();
            assert_eq!(read_cache.get(&key), after);
        }
    }

    #[test]
    fn a_full_cache_evicts_only_the_least_recently_used_entries() {
        let read_cache = ReadCache::new(&Arc::default());
        let key = |number: usize| number.to_be_bytes().to_vec();
        for number in 0..10 {
            read_cache.learn(key(number), None, 0);
            read_cache.get(&key(0));
        }
        assert!(read_cache.evict(0, 1));
        assert_eq!([0, 1, 2].map(|number| read_cache.get(&key(number)).is_some()), [true, false, true]);
        for session in 0..=super::super::reply_cache::SESSIONS_MAX as u64 {
            read_cache.learn_replies(session, HashSet::from([1]));
        }
        assert_eq!([0, 1].map(|session| read_cache.is_unanswered(session, 1)), [None, Some(false)]);
    }

    #[test]
    fn batches_update_the_replies_of_cached_sessions_only() {
        let read_cache = ReadCache::new(&Arc::default());
        assert_eq!(read_cache.is_unanswered(7, 1), None);
        read_cache.learn_replies(7, HashSet::from([1, 2]));
        read_cache.shut(ChangedData {
            replies: vec![(7, 3, true), (7, 1, false), (8, 1, true)],
            ..ChangedData::default()
        });
        assert_eq!(read_cache.is_unanswered(7, 3), Some(true), "not visible yet");
        read_cache.open();
        let seen = [1, 2, 3].map(|sequence| read_cache.is_unanswered(7, sequence));
        assert_eq!(seen, [Some(true), Some(false), Some(false)]);
        assert_eq!(read_cache.is_unanswered(8, 1), None, "a session is never partially cached");
    }
}
