//! Finds the session of an unknown record in the cluster: first among those of its address and port, and later among all of its IP
//! address.
//!
//! The records of one IP address share each query, and only one query of each kind runs for it at a time. Junk therefore causes a
//! bounded load on the nodes.

use super::{
    DtlsListener,
    hello::records,
    search::{CANDIDATES_MAX, SCOPE_WAITING_MAX, Search, WAITING_MAX},
    store::{SessionStore, StoredSession, ip_bytes},
    table::LEAD_MAX,
};
use crate::protocol::Server;
use banyan_client::RequestError;
use banyan_proto::v1;
use banyan_registry::dtls::PORTS_MAX;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    mem,
    net::IpAddr,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::Notify,
    task::{JoinSet, consume_budget},
    time::{Instant, sleep_until},
};

/// Maximum number of IP addresses that are looked up concurrently, and of concurrent takeovers for each.
const ADDRESSES_MAX: usize = 32;
const TAKEOVERS_MAX: usize = 32;
/// The pause after a page of an IP address: for each session that a node has read, and as a multiple of the time for its trials.
const PAUSE_PER_SESSION: Duration = Duration::from_micros(40);
const PAUSE_FACTOR: u32 = 4;

/// The sessions that a lookup reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Extent {
    Port,
    Address,
}

/// The records that wait for one kind of lookup.
#[derive(Default)]
pub(super) struct Lookups {
    queues: Mutex<Queues>,
    added: Notify,
}

#[derive(Default)]
struct Queues {
    /// Also has the addresses whose lookup is running.
    by_ip: HashMap<IpAddr, Vec<Search>>,
    turns: VecDeque<IpAddr>,
    length: usize,
    /// The end of the pause that all scans share.
    paused_until: Option<Instant>,
}

impl Lookups {
    /// Returns false if the record was dropped, because its queue is full.
    fn push(&self, search: Search) -> bool {
        let queues = &mut *self.queues.lock();
        if queues.length >= WAITING_MAX {
            return false;
        }
        let ip = search.path.peer.ip();
        let waiting = queues.by_ip.entry(ip).or_insert_with(|| {
            queues.turns.push_back(ip);
            Vec::new()
        });
        if waiting.len() >= SCOPE_WAITING_MAX {
            return false;
        }
        waiting.push(search);
        queues.length += 1;
        self.added.notify_one();
        true
    }

    /// Returns the records of the next address, which [`Lookups::finish`] must follow.
    fn start(&self) -> Option<(IpAddr, Vec<Search>)> {
        let mut queues = self.queues.lock();
        let ip = queues.turns.pop_front()?;
        Some((ip, mem::take(queues.by_ip.get_mut(&ip)?)))
    }

    fn finish(&self, ip: IpAddr, count: usize) {
        let mut queues = self.queues.lock();
        queues.length -= count;
        if queues.by_ip.get(&ip).is_some_and(Vec::is_empty) {
            queues.by_ip.remove(&ip);
        } else {
            queues.turns.push_back(ip);
        }
    }

    async fn pause(&self, time: Duration) {
        let now = Instant::now();
        let end = {
            let paused_until = &mut self.queues.lock().paused_until;
            *paused_until.insert(paused_until.unwrap_or(now).max(now) + time)
        };
        sleep_until(end).await;
    }
}

impl DtlsListener {
    fn lookups(&self, extent: Extent) -> &Lookups {
        &self.lookups[extent as usize]
    }

    pub(super) fn start_lookup(&self, extent: Extent, search: Search) {
        if !self.lookups(extent).push(search) {
            self.options.counters.dropped.inc();
        }
    }

    /// Runs the lookups of one kind until the future is dropped.
    pub(super) async fn run_lookups(self: &Arc<Self>, server: &Arc<Server>, extent: Extent) {
        let mut running = JoinSet::new();
        loop {
            while running.len() < ADDRESSES_MAX
                && let Some((ip, searches)) = self.lookups(extent).start()
            {
                let listener = Arc::clone(self);
                let server = Arc::clone(server);
                running.spawn(async move {
                    let count = searches.len();
                    listener.look_up(&server, extent, ip, searches).await;
                    listener.lookups(extent).finish(ip, count);
                });
            }
            tokio::select! {
                () = self.lookups(extent).added.notified() => {}
                Some(result) = running.join_next() => result.expect("a lookup does not panic"),
            }
        }
    }

    async fn look_up(
        self: &Arc<Self>,
        server: &Arc<Server>,
        extent: Extent,
        ip: IpAddr,
        mut searches: Vec<Search>,
    ) {
        let Some(store) = &self.options.store else { return };
        // An earlier record may have brought the session in the meantime.
        searches.retain(|search| !self.deliver_waiting(server, search));
        let result = match extent {
            Extent::Port => self.look_up_ports(server, store, ip, &mut searches).await,
            Extent::Address => self.scan_address(server, store, ip, &mut searches).await,
        };
        result.err().inspect(|error| self.report_store_error(error));
        searches.into_iter().for_each(|search| self.continue_search(search, extent));
    }

    async fn look_up_ports(
        self: &Arc<Self>,
        server: &Arc<Server>,
        store: &SessionStore,
        ip: IpAddr,
        searches: &mut Vec<Search>,
    ) -> Result<(), RequestError> {
        let ports: BTreeSet<u32> = searches.iter().map(|search| search.path.peer.port().into()).collect();
        for ports in Vec::from_iter(ports).chunks(PORTS_MAX) {
            let (page, _) = store
                .find(v1::DtlsQuery { ip: ip_bytes(ip), ports: ports.to_vec(), ..Default::default() })
                .await?;
            let has_port =
                |stored: &v1::DtlsSession, search: &Search| stored.port == u32::from(search.path.peer.port());
            let matches = match_records(&page, searches, has_port).await;
            self.take_over_all(server, store, matches).await;
        }
        Ok(())
    }

    async fn scan_address(
        self: &Arc<Self>,
        server: &Arc<Server>,
        store: &SessionStore,
        ip: IpAddr,
        searches: &mut Vec<Search>,
    ) -> Result<(), RequestError> {
        let mut query = v1::DtlsQuery { ip: ip_bytes(ip), ..Default::default() };
        let mut tried = 0;
        while !searches.is_empty() && tried < CANDIDATES_MAX {
            let (page, last) = store.find(query.clone()).await?;
            let start = Instant::now();
            let is_near =
                |stored: &v1::DtlsSession, search: &Search| search.sequence < stored.receive_limit + LEAD_MAX;
            let matches = match_records(&page, searches, is_near).await;
            let pause = PAUSE_FACTOR * start.elapsed()
                + PAUSE_PER_SESSION * u32::try_from(page.len()).unwrap_or(u32::MAX);
            self.take_over_all(server, store, matches).await;
            if !page.is_empty() {
                self.lookups(Extent::Address).pause(pause).await;
            }
            tried += page.len();
            query.after = last;
            if query.after.is_none() {
                break;
            }
        }
        Ok(())
    }

    async fn take_over_all(
        self: &Arc<Self>,
        server: &Arc<Server>,
        store: &SessionStore,
        matches: Vec<(&StoredSession, Vec<Search>)>,
    ) {
        let mut takeovers = Vec::new();
        for (stored, searches) in matches {
            takeovers.push(async move {
                let Some(session) =
                    self.take_over(store, stored, searches[0].path, Some(searches[0].sequence)).await
                else {
                    return;
                };
                for Search { first, rest, path, .. } in &searches {
                    self.deliver(server, &session, first, *path);
                    self.deliver(server, &session, rest, *path);
                }
            });
        }
        stream::iter(takeovers).buffer_unordered(TAKEOVERS_MAX).count().await;
    }
}

/// Removes the records that a session of the page can decrypt, and returns them with their sessions.
async fn match_records<'a>(
    page: &'a [StoredSession],
    searches: &mut Vec<Search>,
    is_candidate: fn(&v1::DtlsSession, &Search) -> bool,
) -> Vec<(&'a StoredSession, Vec<Search>)> {
    let mut matches = HashMap::new();
    for search in mem::take(searches) {
        // An older record may be a replay, which must not take the session from its holder.
        let owner = page
            .iter()
            .filter(|stored| {
                search.sequence >= stored.record.received && is_candidate(&stored.record, &search)
            })
            .find(|stored| records(&search.first).any(|record| stored.keys.open(record).is_some()));
        match owner {
            Some(stored) => matches.entry(stored.number).or_insert((stored, Vec::new())).1.push(search),
            None => searches.push(search),
        }
        consume_budget().await;
    }
    matches.into_values().collect()
}
