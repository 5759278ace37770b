//! The deduplication cache: a retransmitted message gets the same reply and is not executed again (RFC 7252 4.5).
//!
//! A message is identified by a hash of its peer and all its bytes, not by its id, because devices without a clock use
//! the same first id after each restart.

use bytes::Bytes;
use lru::LruCache;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// EXCHANGE_LIFETIME.
const KEPT_FOR: Duration = Duration::from_secs(247);
/// Maximum size of all entries. Above it, the oldest entries are evicted early.
const BYTES_MAX: usize = 32 << 20;
/// Size of an entry without its reply.
const ENTRY_BYTES: usize = 128;

/// The replies, keyed by message hash.
pub(super) struct ReplyCache(Mutex<State>);

struct State {
    /// An empty reply means that none has been sent yet.
    entries: LruCache<u64, (Instant, Bytes)>,
    bytes: usize,
}

impl ReplyCache {
    pub(super) fn new() -> ReplyCache {
        ReplyCache(Mutex::new(State { entries: LruCache::unbounded(), bytes: 0 }))
    }

    /// Returns the cached reply for a duplicate, which is empty if none was sent. Records a new message and returns
    /// `None`.
    pub(super) fn enter(&self, hash: u64) -> Option<Bytes> {
        let mut state = self.0.lock();
        let is_old = |time: &Instant| time.elapsed() > KEPT_FOR;
        while state.bytes > BYTES_MAX || state.entries.peek_lru().is_some_and(|(_, (time, _))| is_old(time)) {
            let Some((_, (_, reply))) = state.entries.pop_lru() else { break };
            state.bytes -= ENTRY_BYTES + reply.len();
        }
        if let Some((_, reply)) = state.entries.peek(&hash) {
            return Some(reply.clone());
        }
        state.entries.put(hash, (Instant::now(), Bytes::new()));
        state.bytes += ENTRY_BYTES;
        None
    }

    pub(super) fn record(&self, hash: u64, reply: Bytes) {
        let state = &mut *self.0.lock();
        if let Some((_, earlier)) = state.entries.peek_mut(&hash) {
            state.bytes = state.bytes - earlier.len() + reply.len();
            *earlier = reply;
        }
    }

    /// Removes an entry, so that a retransmission counts as a new message.
    pub(super) fn forget(&self, hash: u64) {
        let mut state = self.0.lock();
        if let Some((_, reply)) = state.entries.pop(&hash) {
            state.bytes -= ENTRY_BYTES + reply.len();
        }
    }
}
