//! The messages that came lately, so that a repeated one gets the same reply and is not carried out again (RFC 7252 4.5).
//!
//! A message is known by a hash of its peer and all its octets, not by its id: devices without a clock begin with the same id
//! at each start.

use bytes::Bytes;
use lru::LruCache;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// EXCHANGE_LIFETIME.
const KEPT_FOR: Duration = Duration::from_secs(247);
/// Limit for all entries; beyond it the oldest are forgotten early.
const BYTES_MAX: usize = 32 << 20;
/// Size of an entry without its reply.
const ENTRY_BYTES: usize = 128;

/// The replies by the hash of their message.
pub(super) struct Replies(Mutex<State>);

struct State {
    /// An empty reply: there is none yet.
    entries: LruCache<u64, (Instant, Bytes)>,
    bytes: usize,
}

impl Replies {
    pub(super) fn new() -> Replies {
        Replies(Mutex::new(State { entries: LruCache::unbounded(), bytes: 0 }))
    }

    /// Returns the reply to a message that came before, which is empty if there is none. A new one is entered.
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

    /// Lets a repetition count as a new message.
    pub(super) fn forget(&self, hash: u64) {
        let mut state = self.0.lock();
        if let Some((_, reply)) = state.entries.pop(&hash) {
            state.bytes -= ENTRY_BYTES + reply.len();
        }
    }
}
