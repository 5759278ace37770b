//! The sessions of a listener, indexed by address and by the sequence number of their last record.

use super::DtlsSession;
use lru::LruCache;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
    hash::{BuildHasher, Hash},
    net::{IpAddr, SocketAddr},
    ops::Bound,
    sync::Arc,
};

/// When the listener is full, an identity that holds more than `1 / IDENTITY_SHARE` of the sessions loses its own
/// sessions first.
const IDENTITY_SHARE: usize = 4;
/// How far the sequence number of a record from a new address may be ahead of the last one of its session.
pub(super) const LEAD_MAX: u64 = 64;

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
    /// The position before all sessions.
    pub(super) const FIRST: Rank = Rank { sequence: Reverse(u64::MAX), stamp: 0 };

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
    /// Each session is in both of its scopes, which are hashed.
    by_rank: BTreeMap<(u64, Rank), Arc<DtlsSession>>,
    /// Keyed by the hash of the identity.
    identities: HashMap<u64, Identity>,
    next_stamp: u64,
}

/// The sessions of one identity.
struct Identity {
    count: usize,
    /// The number of the one that was added last.
    newest: u64,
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
            identities: HashMap::new(),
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
        let scope = self.hash(scope);
        let last = Rank::before(sequence.saturating_sub(LEAD_MAX));
        let range = self.by_rank.range((Bound::Excluded((scope, after)), Bound::Included((scope, last))));
        range.map(|((_, rank), session)| (*rank, Arc::clone(session)))
    }

    /// Returns all sessions after a position.
    pub(super) fn after(&self, position: Rank) -> impl Iterator<Item = (Rank, Arc<DtlsSession>)> {
        self.candidates(None, position, 0)
    }

    pub(super) fn get(&self, number: u64) -> Option<&Arc<DtlsSession>> {
        self.by_number.peek(&number).map(|entry| &entry.session)
    }

    /// Removes and returns the sessions that a handshake replaces: the one that it has resumed, and one of the same identity at its
    /// address. The previous session of the identity may have been abandoned, too.
    pub(super) fn replace(
        &mut self,
        identity: &[u8],
        address: SocketAddr,
        predecessor: Option<u64>,
    ) -> Vec<Arc<DtlsSession>> {
        let previous = self.identities.get(&self.hash(identity)).and_then(|known| self.get(known.newest));
        previous.inspect(|previous| previous.supersede());
        let older =
            self.at(address).filter(|older| older.owner.identity == identity).map(|older| older.number);
        older.into_iter().chain(predecessor).filter_map(|number| self.remove(number)).collect()
    }

    /// Adds a session, and returns the one that has made room for it.
    pub(super) fn insert(&mut self, session: Arc<DtlsSession>) -> Option<Arc<DtlsSession>> {
        let identity = self
            .identities
            .entry(self.hash(&session.owner.identity))
            .or_insert(Identity { count: 0, newest: 0 });
        *identity = Identity { count: identity.count + 1, newest: session.number };
        self.index(session);
        if self.by_number.len() <= self.capacity {
            return None;
        }
        self.remove(self.next_to_evict()?)
    }

    /// Removes and returns all sessions, the most recently active one first.
    pub(super) fn take_all(&mut self) -> Vec<Arc<DtlsSession>> {
        std::mem::replace(self, SessionTable::new(self.capacity)).iter().cloned().collect()
    }

    /// Updates the indexes after a session has received a record.
    pub(super) fn refresh(&mut self, session: &DtlsSession) {
        if let Some(session) = self.unindex(session.number) {
            self.index(session);
        }
    }

    pub(super) fn remove(&mut self, number: u64) -> Option<Arc<DtlsSession>> {
        let session = self.unindex(number)?;
        let hash = self.hash(&session.owner.identity);
        match self.identities.get_mut(&hash) {
            Some(identity) if identity.count > 1 => identity.count -= 1,
            _ => _ = self.identities.remove(&hash),
        }
        Some(session)
    }

    /// Removes a session and returns true, unless it has left the table or a takeover has replaced it.
    pub(super) fn remove_same(&mut self, session: &Arc<DtlsSession>) -> bool {
        self.get(session.number).is_some_and(|known| Arc::ptr_eq(known, session))
            && self.remove(session.number).is_some()
    }

    fn next_to_evict(&self) -> Option<u64> {
        let share = self.capacity.div_ceil(IDENTITY_SHARE);
        let exceeds_share =
            |session: &&Arc<DtlsSession>| self.identities[&self.hash(&session.owner.identity)].count > share;
        // Usually most identities have one session, and nothing has to be searched.
        if self.identities.len() + share <= self.by_number.len()
            && let Some(session) = self.iter().rfind(exceeds_share)
        {
            return Some(session.number);
        }
        self.by_number.peek_lru().map(|(number, _)| *number)
    }

    fn hash(&self, value: impl Hash) -> u64 {
        self.identities.hasher().hash_one(value)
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
            self.by_rank.insert((self.hash(scope), rank), Arc::clone(&session));
        }
        self.by_number.put(session.number, Entry { session, address, rank });
    }

    fn unindex(&mut self, number: u64) -> Option<Arc<DtlsSession>> {
        let Entry { session, address, rank } = self.by_number.pop(&number)?;
        if self.at(address).is_some_and(|current| current.number == number) {
            self.by_address.remove(&address);
        }
        for scope in [Some(address.ip()), None] {
            self.by_rank.remove(&(self.hash(scope), rank));
        }
        Some(session)
    }
}
