//! For each session whose replies have been read, all sequences that have a reply.

use super::cache_budget::CacheBudget;
use lru::LruCache;
use std::{collections::HashSet, sync::Arc};

pub(super) const SESSIONS_MAX: usize = 1_024;
/// Memory of a session without replies, and of a reply in a half-full table.
const SESSION_BYTES: usize = 128;
const REPLY_BYTES: usize = 18;

pub(super) struct ReplyCache {
    sessions: LruCache<u64, HashSet<u64>>,
    bytes: usize,
    budget: Arc<CacheBudget>,
}

impl ReplyCache {
    pub(super) fn new(budget: &Arc<CacheBudget>) -> ReplyCache {
        ReplyCache { sessions: LruCache::unbounded(), bytes: 0, budget: Arc::clone(budget) }
    }

    /// Returns `None` if the session is not cached.
    pub(super) fn contains(&mut self, session: u64, sequence: u64) -> Option<bool> {
        self.sessions.get(&session).map(|replies| replies.contains(&sequence))
    }

    pub(super) fn put(&mut self, session: u64, replies: HashSet<u64>) {
        let added = bytes_of(&replies);
        let removed = self.sessions.put(session, replies).as_ref().map_or(0, bytes_of);
        self.account(added, removed);
        if self.sessions.len() > SESSIONS_MAX {
            self.evict();
        }
    }

    /// Applies changes, each a session, a sequence, and whether the reply exists afterwards.
    pub(super) fn change(&mut self, changes: impl Iterator<Item = (u64, u64, bool)>) {
        let (mut added, mut removed) = (0, 0);
        for (session, sequence, exists) in changes {
            let Some(replies) = self.sessions.peek_mut(&session) else { continue };
            if exists {
                added += usize::from(replies.insert(sequence));
            } else {
                removed += usize::from(replies.remove(&sequence));
            }
        }
        self.account(added * REPLY_BYTES, removed * REPLY_BYTES);
    }

    /// The last session stays, because it would otherwise be read again for each request.
    pub(super) fn evictable_bytes(&self) -> usize {
        if self.sessions.len() > 1 { self.bytes } else { 0 }
    }

    /// Evicts the least recently used session.
    pub(super) fn evict(&mut self) {
        let removed = self.sessions.pop_lru().map_or(0, |(_, replies)| bytes_of(&replies));
        self.account(0, removed);
    }

    fn account(&mut self, added: usize, removed: usize) {
        self.bytes = self.bytes + added - removed;
        self.budget.charge(added);
        self.budget.release(removed);
    }
}

impl Drop for ReplyCache {
    fn drop(&mut self) {
        self.budget.release(self.bytes);
    }
}

fn bytes_of(replies: &HashSet<u64>) -> usize {
    SESSION_BYTES + REPLY_BYTES * replies.len()
}
