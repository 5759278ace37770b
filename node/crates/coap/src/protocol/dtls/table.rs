//! The sessions of a listener, indexed by address and by the sequence number of their last record.

use super::DtlsSession;
use lru::LruCache;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
    net::{IpAddr, SocketAddr},
    ops::Bound,
    sync::Arc,
    time::Duration,
};

/// Idle timeout of a session.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2 * 24 * 3_600);
/// When the listener is full, an identity that holds more than `1 / IDENTITY_SHARE` of the sessions loses its own
/// sessions first.
const IDENTITY_SHARE: usize = 4;
/// How far the sequence number of a record from a new address may be ahead of the last one of its session.
const LEAD_MAX: u64 = 64;

/// The sessions of one IP address, or with `None` all sessions.
pub(super) type Scope = Option<IpAddr>;

/// A position in the order in which sessions are tried: by the fewest lost records, and then by the longest silence,
/// because a NAT forgets idle devices, and devices that report periodically wake up in the same order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    sequence: Reverse<u64>,
    stamp: u64,
}

impl Rank {
    /// Returns the position before all sessions that have not reached a sequence number.
    pub(super) fn before(sequence: u64) -> Rank {
        Rank { sequence: Reverse(sequence), stamp: u64::MAX }
    }
}

pub(super) struct SessionTable {
    capacity: usize,
    by_number: LruCache<u64, Entry>,
    /// A session is missing here while another one has its address.
    by_address: HashMap<SocketAddr, Arc<DtlsSession>>,
    /// Each session is in both of its scopes.
    by_rank: BTreeMap<(Scope, Rank), Arc<DtlsSession>>,
    /// The number of sessions of each identity.
    counts: HashMap<Vec<u8>, usize>,
    next_stamp: u64,
}

/// A session with its keys in the indexes.
struct Entry {
    session: Arc<DtlsSession>,
    address: SocketAddr,
    rank: Rank,
}

impl SessionTable {
    pub(super) fn new(capacity: usize) -> SessionTable {
        SessionTable {
            capacity,
            by_number: LruCache::unbounded(),
            by_address: HashMap::new(),
            by_rank: BTreeMap::new(),
            counts: HashMap::new(),
            next_stamp: 0,
        }
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &Arc<DtlsSession>> {
        self.by_number.iter().map(|(_, entry)| &entry.session)
    }

    pub(super) fn at(&self, address: SocketAddr) -> Option<&Arc<DtlsSession>> {
        self.by_address.get(&address)
    }

    /// Returns the sessions after a position whose next record could have this sequence number.
    pub(super) fn candidates(
        &self,
        scope: Scope,
        after: Rank,
        sequence: u64,
    ) -> impl Iterator<Item = (Rank, Arc<DtlsSession>)> {
        let last = Rank::before(sequence.saturating_sub(LEAD_MAX));
        let range = self.by_rank.range((Bound::Excluded((scope, after)), Bound::Included((scope, last))));
        range.map(|((_, rank), session)| (*rank, Arc::clone(session)))
    }

    /// Adds a session. It replaces the session that it has resumed, and a session of the same identity at its address.
    pub(super) fn insert(&mut self, session: Arc<DtlsSession>, predecessor: Option<u64>) {
        let older = self.at(session.address()).filter(|older| older.owner.identity == session.owner.identity);
        for number in older.map(|older| older.number).into_iter().chain(predecessor) {
            self.remove(number).into_iter().for_each(|older| older.discard());
        }
        *self.counts.entry(session.owner.identity.clone()).or_default() += 1;
        self.index(session);
        while self.by_number.len() > self.capacity
            && let Some(number) = self.next_to_evict()
        {
            self.remove(number).into_iter().for_each(|session| session.close());
        }
    }

    /// Updates the indexes after a session has received a record.
    pub(super) fn refresh(&mut self, session: &DtlsSession) {
        if let Some(session) = self.unindex(session.number) {
            self.index(session);
        }
    }

    /// Removes the sessions that are closed or idle, or whose credentials have lapsed.
    pub(super) fn sweep(&mut self, now_ms: i64) {
        let idle = self.iter().rev().take_while(|session| session.last_heard().elapsed() > IDLE_TIMEOUT);
        let ended = self.iter().filter(|session| session.is_closed() || session.has_lapsed(now_ms));
        let numbers: Vec<u64> = idle.chain(ended).map(|session| session.number).collect();
        numbers.into_iter().filter_map(|number| self.remove(number)).for_each(|session| session.close());
    }

    fn next_to_evict(&self) -> Option<u64> {
        let share = self.capacity.div_ceil(IDENTITY_SHARE);
        // Usually most identities have one session, and nothing has to be searched.
        if self.counts.len() + share <= self.by_number.len()
            && let Some(session) = self.iter().rfind(|session| self.counts[&session.owner.identity] > share)
        {
            return Some(session.number);
        }
        self.by_number.peek_lru().map(|(number, _)| *number)
    }

    fn remove(&mut self, number: u64) -> Option<Arc<DtlsSession>> {
        let session = self.unindex(number)?;
        match self.counts.get_mut(&session.owner.identity) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = self.counts.remove(&session.owner.identity),
        }
        Some(session)
    }

    fn index(&mut self, session: Arc<DtlsSession>) {
        let address = session.address();
        let rank = Rank { sequence: Reverse(session.sequence()), stamp: self.next_stamp };
        self.next_stamp += 1;
        if !session.is_displaced()
            && let Some(previous) = self.by_address.insert(address, Arc::clone(&session))
        {
            previous.displace();
        }
        for scope in [Some(address.ip()), None] {
            self.by_rank.insert((scope, rank), Arc::clone(&session));
        }
        self.by_number.put(session.number, Entry { session, address, rank });
    }

    fn unindex(&mut self, number: u64) -> Option<Arc<DtlsSession>> {
        let Entry { session, address, rank } = self.by_number.pop(&number)?;
        if self.at(address).is_some_and(|current| current.number == number) {
            self.by_address.remove(&address);
        }
        for scope in [Some(address.ip()), None] {
            self.by_rank.remove(&(scope, rank));
        }
        Some(session)
    }
}
