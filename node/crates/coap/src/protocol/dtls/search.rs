//! Finds the session of a record from an unknown address by trial decryption: first among the sessions of the same IP
//! address, and then among all others. In between, a `lookup` tries the sessions in the cluster.
//!
//! A record without a connection ID does not name its session, and junk cannot be recognized without trying every
//! candidate. The receive loop therefore only queues the record. Each scope has its own queue, the queues take turns,
//! and all searches together use at most a quarter of one core.

use super::{
    DtlsListener,
    hello::Record,
    lookup::Extent,
    table::{Rank, Scope},
};
use crate::protocol::{DatagramPath, Server};
use bytes::Bytes;
use parking_lot::Mutex;
use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

/// Maximum size of a datagram whose session is searched.
const DATAGRAM_BYTES_MAX: usize = 2_048;
/// Maximum number of sessions that are tried for one record in each of its two scopes.
pub(super) const CANDIDATES_MAX: usize = 20_000;
const CANDIDATES_PER_TURN: usize = 32;
/// Maximum number of waiting records: in total, and in one scope.
pub(super) const WAITING_MAX: usize = 8_192;
pub(super) const SCOPE_WAITING_MAX: usize = 1_024;
/// A record that has waited this long is dropped, because its sender has retransmitted it by then.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);
/// After working for `WORK`, the search pauses for `PAUSE`.
const WORK: Duration = Duration::from_millis(2);
const PAUSE: Duration = Duration::from_millis(6);

/// The records whose sessions are being searched.
#[derive(Default)]
pub(super) struct Searches {
    queues: Mutex<Queues>,
    added: Notify,
}

#[derive(Default)]
struct Queues {
    by_scope: HashMap<Scope, Queue>,
    /// The keys of `by_scope`, in the order of their turns.
    turns: VecDeque<Scope>,
    length: usize,
}

/// Most records match one of their first candidates, so these are tried before a long search continues.
#[derive(Default)]
struct Queue {
    new: VecDeque<Search>,
    started: VecDeque<Search>,
}

pub(super) struct Search {
    /// The first record of the datagram, which alone is tried, and the other records.
    pub(super) first: Bytes,
    pub(super) rest: Bytes,
    pub(super) sequence: u64,
    pub(super) path: DatagramPath,
    deadline: Instant,
    scope: Scope,
    position: Rank,
    tried: usize,
}

impl Queues {
    /// Returns false if a record was dropped, because the queue is full.
    fn push(&mut self, search: Search) -> bool {
        if self.length >= WAITING_MAX {
            return false;
        }
        let queue = self.by_scope.entry(search.scope).or_insert_with(|| {
            self.turns.push_back(search.scope);
            Queue::default()
        });
        match search.tried {
            0 => queue.new.push_back(search),
            1..=CANDIDATES_PER_TURN => queue.started.push_back(search),
            _ => queue.started.push_front(search),
        }
        if queue.new.len() + queue.started.len() > SCOPE_WAITING_MAX {
            drop(queue.started.pop_back().or_else(|| queue.new.pop_back()));
            return false;
        }
        self.length += 1;
        true
    }

    fn pop(&mut self) -> Option<Search> {
        let scope = self.turns.pop_front()?;
        let queue = self.by_scope.get_mut(&scope).expect("a scope with a turn has a queue");
        let search = queue.new.pop_front().or_else(|| queue.started.pop_front());
        if queue.new.is_empty() && queue.started.is_empty() {
            self.by_scope.remove(&scope);
        } else {
            self.turns.push_back(scope);
        }
        self.length -= 1;
        search
    }
}

impl DtlsListener {
    pub(super) fn start_search(
        &self,
        server: &Server,
        first: Record<'_>,
        datagram: &Bytes,
        path: DatagramPath,
    ) {
        if first.ciphertext().is_none() {
            server.counters.malformed.inc();
            return;
        }
        if datagram.len() > DATAGRAM_BYTES_MAX {
            self.options.counters.dropped.inc();
            return;
        }
        let sequence = first.sequence();
        let position = Rank::before(sequence);
        // Forged addresses have no sessions, and must not get a queue each.
        let scope = Some(path.peer.ip())
            .filter(|ip| self.sessions.lock().candidates(Some(*ip), position, sequence).next().is_some());
        let search = Search {
            first: datagram.slice(..first.size()),
            rest: datagram.slice(first.size()..),
            sequence,
            path,
            deadline: Instant::now() + SEARCH_TIMEOUT,
            scope,
            position,
            tried: 0,
        };
        match (scope, self.store()) {
            (None, Some(_)) => self.start_lookup(Extent::Port, search),
            _ => self.enqueue(search),
        }
    }

    /// Continues with a record whose session a lookup has not found.
    pub(super) fn continue_search(&self, search: Search, after: Extent) {
        match (after, search.scope) {
            (Extent::Port, Some(_)) if search.tried == CANDIDATES_PER_TURN => self.enqueue(search),
            (Extent::Port, _) => self.start_lookup(Extent::Address, search),
            (Extent::Address, _) => {
                self.search_everywhere(Search { deadline: Instant::now() + SEARCH_TIMEOUT, ..search })
            }
        }
    }

    fn search_everywhere(&self, search: Search) {
        self.enqueue(Search { scope: None, position: Rank::before(search.sequence), tried: 0, ..search });
    }

    /// Delivers a waiting record if its session is at its address by now.
    pub(super) fn deliver_waiting(self: &Arc<Self>, server: &Arc<Server>, search: &Search) -> bool {
        let is_delivered = self.deliver_by_address(server, &search.first, search.path);
        if is_delivered {
            self.deliver_by_address(server, &search.rest, search.path);
        }
        is_delivered
    }

    /// Runs the searches until the future is dropped.
    pub(super) async fn run_searches(self: &Arc<Self>, server: &Arc<Server>) {
        let mut worked = Duration::ZERO;
        loop {
            let search = self.searches.queues.lock().pop();
            let Some(search) = search else {
                self.searches.added.notified().await;
                continue;
            };
            let start = Instant::now();
            // Under overload, every long search would otherwise time out shortly after it has started.
            if start < search.deadline || search.tried > CANDIDATES_PER_TURN {
                self.take_turn(server, search);
            } else {
                self.options.counters.dropped.inc();
            }
            worked += start.elapsed();
            if worked >= WORK {
                worked = Duration::ZERO;
                sleep(PAUSE).await;
            }
        }
    }

    fn take_turn(self: &Arc<Self>, server: &Arc<Server>, mut search: Search) {
        let Search { path, scope, sequence, .. } = search;
        // An earlier record may have moved the session in the meantime.
        if self.deliver_waiting(server, &search) {
            return;
        }
        let is_first_turn = search.tried == 0;
        let candidates: Vec<_> = self
            .sessions
            .lock()
            .candidates(scope, search.position, sequence)
            .take(CANDIDATES_PER_TURN)
            .collect();
        for (rank, session) in &candidates {
            search.position = *rank;
            search.tried += 1;
            let was_tried = scope.is_none() && session.address().ip() == path.peer.ip();
            if !was_tried && self.deliver(server, session, &search.first, path) {
                self.options.counters.moved.inc();
                self.deliver(server, session, &search.rest, path);
                return;
            }
        }
        let has_lookups = scope.is_some() && self.store().is_some();
        if has_lookups && is_first_turn {
            self.start_lookup(Extent::Port, search);
        } else if candidates.len() == CANDIDATES_PER_TURN && search.tried < CANDIDATES_MAX {
            self.enqueue(search);
        } else if has_lookups {
            self.start_lookup(Extent::Address, search);
        } else if scope.is_some() {
            self.search_everywhere(search);
        } else {
            self.options.counters.unmatched.inc();
        }
    }

    fn enqueue(&self, search: Search) {
        if !self.searches.queues.lock().push(search) {
            self.options.counters.dropped.inc();
        }
        self.searches.added.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(scope: Scope, tried: usize) -> Search {
        Search {
            first: Bytes::new(),
            rest: Bytes::new(),
            sequence: 1,
            path: DatagramPath::to(([127, 0, 0, 1], 1).into()),
            deadline: Instant::now(),
            scope,
            position: Rank::before(1),
            tried,
        }
    }

    #[test]
    fn a_full_queue_delays_neither_other_addresses_nor_the_first_turn_of_a_record() {
        let mut queues = Queues::default();
        let accepted = (0..WAITING_MAX).filter(|_| queues.push(search(None, CANDIDATES_PER_TURN))).count();
        assert_eq!(accepted, SCOPE_WAITING_MAX);
        let carrier = Some([127, 0, 0, 1].into());
        assert!(queues.push(search(carrier, 0)));
        assert!(!queues.push(search(None, 0)));
        let order: Vec<_> =
            std::iter::from_fn(|| queues.pop()).map(|search| (search.scope, search.tried)).collect();
        assert_eq!(order[..2], [(None, 0), (carrier, 0)]);
        assert_eq!((order.len(), queues.length), (SCOPE_WAITING_MAX + 1, 0));
    }
}
