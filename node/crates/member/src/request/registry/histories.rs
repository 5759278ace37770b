//! The histories that a shard's leader has changed but not stored yet (docs/decisions/0143).
//!
//! A new event is stored within seconds. A repeat waits for an hour, so the number of writes does not follow the number of
//! attempts. An entry holds the whole history, so storing it twice changes nothing.

use super::Failure;
use crate::{
    request::RequestRouter,
    subtree::{ShardError, ShardHandle},
};
use banyan_proto::{release::LaterFeature, v1};
use banyan_registry::{
    Protocol,
    history::{self, EventKind},
    records,
    search::CONTACT_PRECISION_MS,
};
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

/// Time within which a new event is stored, and a repeated one.
const NEWS_DELAY: Duration = Duration::from_secs(15);
const REPEATS_DELAY: Duration = Duration::from_millis(CONTACT_PRECISION_MS.unsigned_abs());
/// Memory for the histories of all shards that a node leads. Above it, they are stored early and repeats are left out. Above twice
/// as much, the shard is not storing them, and events are dropped.
const NODE_BYTES_MAX: usize = 32 << 20;
/// An estimate of the memory of an entry without its events.
const ENTRY_BYTES: usize = 192;

pub(crate) struct Histories {
    entries: HashMap<Arc<str>, Entry>,
    due: BTreeSet<(Instant, Arc<str>)>,
    /// The connection events that applications have not received yet, by device.
    unpublished: HashMap<String, Vec<v1::DeviceEvent>>,
    bytes: usize,
    bytes_max: usize,
    dropped: u64,
}

struct Entry {
    history: v1::DeviceHistory,
    due_at: Instant,
}

impl Default for Histories {
    fn default() -> Histories {
        Histories {
            entries: HashMap::new(),
            due: BTreeSet::new(),
            unpublished: HashMap::new(),
            bytes: 0,
            bytes_max: NODE_BYTES_MAX,
            dropped: 0,
        }
    }
}

impl Histories {
    /// Gives this shard its share of the node's memory.
    pub(crate) fn share_among(&mut self, shards: usize) {
        self.bytes_max = NODE_BYTES_MAX / shards.max(1);
    }

    /// Returns a device's history if it differs from the stored one.
    fn unstored(&self, record: &v1::DeviceRecord) -> Option<&v1::DeviceHistory> {
        let entry = self.entries.get(record.name.as_str());
        entry.map(|entry| &entry.history).filter(|history| history.created_ms == record.created_ms)
    }

    /// Adds events to a device's current history.
    fn add(
        &mut self,
        name: &str,
        mut history: v1::DeviceHistory,
        events: Vec<v1::DeviceEvent>,
        now: Instant,
    ) {
        let is_known = self.entries.contains_key(name);
        if !is_known && self.bytes > 2 * self.bytes_max {
            self.dropped += events.len() as u64;
            return;
        }
        let mut has_news = false;
        let mut has_changed = false;
        for event in events {
            if is_seen(&history.events, &event)
                || !is_known && self.bytes > self.bytes_max && is_routine(&history.events, &event)
            {
                continue;
            }
            has_changed = true;
            has_news |= history::add(&mut history.events, event);
        }
        if has_changed {
            let due_at = now + if has_news { NEWS_DELAY } else { REPEATS_DELAY };
            let due_at = self.remove(name).map_or(due_at, |earlier| earlier.due_at.min(due_at));
            self.insert(name.into(), Entry { history, due_at });
        }
    }

    fn insert(&mut self, name: Arc<str>, mut entry: Entry) {
        entry.history.events.shrink_to_fit();
        self.bytes += size(&name, &entry.history.events);
        self.due.insert((entry.due_at, Arc::clone(&name)));
        self.entries.insert(name, entry);
    }

    fn remove(&mut self, name: &str) -> Option<Entry> {
        let (name, entry) = self.entries.remove_entry(name)?;
        self.bytes -= size(&name, &entry.history.events);
        self.due.remove(&(entry.due_at, name));
        Some(entry)
    }

    /// Returns the next histories to store. They stay here until [`Histories::mark_stored`].
    pub(crate) fn due(&self, now: Instant, limit: usize) -> Vec<(String, v1::DeviceHistory)> {
        let mut bytes = self.bytes;
        let next = |(due_at, name): &(Instant, Arc<str>)| {
            let entry = self.entries.get(name).filter(|_| *due_at <= now || bytes > self.bytes_max)?;
            bytes -= size(name, &entry.history.events);
            Some((name.to_string(), entry.history.clone()))
        };
        self.due.iter().take(limit).map_while(next).collect()
    }

    /// Forgets a history that is stored. If it has changed since, the rest waits like a new event or like a repeat.
    pub(crate) fn mark_stored(&mut self, name: &str, stored: &v1::DeviceHistory, now: Instant) {
        let Some(Entry { history, .. }) = self.remove(name).filter(|entry| entry.history != *stored) else {
            return;
        };
        let has_news = history.events.iter().any(|event| earlier(&stored.events, event).is_none());
        self.insert(
            name.into(),
            Entry { history, due_at: now + if has_news { NEWS_DELAY } else { REPEATS_DELAY } },
        );
    }

    /// Queues connection events for the applications.
    pub(crate) fn add_unpublished(&mut self, name: &str, events: Vec<v1::DeviceEvent>) {
        if self.bytes > 2 * self.bytes_max {
            self.dropped += events.len() as u64;
            return;
        }
        let mut all =
            self.unpublished.remove(name).inspect(|all| self.bytes -= size(name, all)).unwrap_or_default();
        events.into_iter().for_each(|event| _ = history::add(&mut all, event));
        self.bytes += size(name, &all);
        self.unpublished.insert(name.to_owned(), all);
    }

    /// Removes and returns the connection events of some devices.
    pub(crate) fn take_unpublished(&mut self, limit: usize) -> Vec<(String, Vec<v1::DeviceEvent>)> {
        let taken: Vec<_> = self.unpublished.extract_if(|_, _| true).take(limit).collect();
        self.bytes -= taken.iter().map(|(name, events)| size(name, events)).sum::<usize>();
        taken
    }

    /// Returns the number of events that were dropped since the last call.
    pub(crate) fn take_dropped(&mut self) -> u64 {
        std::mem::take(&mut self.dropped)
    }
}

fn size(name: &str, events: &[v1::DeviceEvent]) -> usize {
    ENTRY_BYTES + name.len() + history::size(events)
}

/// Returns the position of the event that a new one repeats, and that event.
fn earlier<'a>(events: &'a [v1::DeviceEvent], new: &v1::DeviceEvent) -> Option<(usize, &'a v1::DeviceEvent)> {
    events.iter().enumerate().find(|(_, known)| known.cause == new.cause && known.detail == new.detail)
}

/// Returns true for a message on `reported` that the leader has read before.
fn is_seen(events: &[v1::DeviceEvent], new: &v1::DeviceEvent) -> bool {
    new.cause() == v1::DeviceEventCause::InvalidReport
        && earlier(events, new).is_some_and(|(_, known)| known.last_ms >= new.last_ms)
}

/// Returns true for a repeat that tells the operator nothing but its time and its count.
fn is_routine(events: &[v1::DeviceEvent], new: &v1::DeviceEvent) -> bool {
    earlier(events, new).is_some_and(|(position, known)| {
        new.last_ms - known.last_ms < CONTACT_PRECISION_MS
            && (position == 0 || !EventKind::PROBLEMS.contains(&EventKind::of(new)))
    })
}

impl RequestRouter {
    /// Returns a device's history, including the events that are not stored yet.
    pub(super) fn history_of(
        &self,
        shard: &ShardHandle,
        record: &v1::DeviceRecord,
    ) -> Result<Vec<v1::DeviceEvent>, ShardError> {
        let unstored = self.leader_state(shard).lock().histories.unstored(record).cloned();
        Ok(unstored.map_or_else(|| shard.peek_records(|view| records::history(view, record)), Ok)?.events)
    }

    /// Adds events to the histories of a shard's devices. Names without a record are ignored, so an unknown client costs no write.
    pub(crate) async fn add_events(
        &self,
        shard: &ShardHandle,
        devices: Vec<v1::DeviceEvents>,
    ) -> Result<(), Failure> {
        if devices.is_empty() || !shard.group().uses_later(LaterFeature::FleetOperations) {
            return Ok(());
        }
        let state = self.leader_state(shard);
        for v1::DeviceEvents { name, is_managed, events } in devices {
            tokio::task::consume_budget().await;
            let is_meant = |record: &v1::DeviceRecord| {
                !record.is_deleted && Protocol::stored(&record.protocol).is_managed() == is_managed
            };
            let Some(record) = shard.peek_records(|view| records::device(view, &name))?.filter(is_meant)
            else {
                continue;
            };
            // The stored history is read under the lock, so that no entry is stored and forgotten in between.
            let histories = &mut state.lock().histories;
            let history = match histories.unstored(&record) {
                Some(history) => history.clone(),
                None => shard.peek_records(|view| records::history(view, &record))?,
            };
            if history::is_published(&record) {
                let connections: Vec<_> =
                    events.iter().filter(|event| EventKind::of(event).is_connection()).cloned().collect();
                if !connections.is_empty() {
                    histories.add_unpublished(&name, connections);
                }
            }
            histories.add(&name, history, events, Instant::now());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use v1::DeviceEventCause::{Connected, WrongSecret};

    /// A shard with the stored histories, and the number of writes.
    #[derive(Default)]
    struct Leader {
        histories: Histories,
        stored: HashMap<String, v1::DeviceHistory>,
        writes: usize,
    }

    impl Leader {
        /// Each of these devices causes one event in every second.
        fn run(&mut self, devices: usize, cause: v1::DeviceEventCause, seconds: u32) {
            let start = Instant::now();
            for second in 0..seconds {
                let now = start + Duration::from_secs(second.into());
                for name in (0..devices).map(|device| device.to_string()) {
                    let record = v1::DeviceRecord { name: name.clone(), ..Default::default() };
                    let history = self
                        .histories
                        .unstored(&record)
                        .or(self.stored.get(&name))
                        .cloned()
                        .unwrap_or_default();
                    let event = history::event(cause, "", String::new(), i64::from(second) * 1_000);
                    self.histories.add(&name, history, vec![event], now);
                    assert!(self.histories.bytes < 2 * self.histories.bytes_max + 1_000);
                }
                for (name, history) in self.histories.due(now, usize::MAX) {
                    self.histories.mark_stored(&name, &history, now);
                    self.stored.insert(name, history);
                    self.writes += 1;
                }
            }
        }
    }

    #[test]
    fn a_client_that_fails_every_second_causes_about_one_write_in_an_hour() {
        let mut leader = Leader::default();
        leader.run(1, WrongSecret, 3_600);
        assert_eq!(leader.writes, 2);
        let record = v1::DeviceRecord { name: "0".to_owned(), ..Default::default() };
        assert_eq!(leader.histories.unstored(&record).unwrap().events[0].count, 3_600);
    }

    #[test]
    fn a_fleet_beyond_the_memory_limit_causes_no_write_per_event() {
        for cause in [Connected, WrongSecret] {
            let mut leader = Leader::default();
            leader.histories.bytes_max = 10_000;
            leader.run(200, cause, 600);
            assert_eq!(leader.stored.len(), 200);
            assert!(leader.writes < 200 + 2 * 600, "{} writes for 120,000 events", leader.writes);
        }
    }

    #[test]
    fn an_event_that_arrives_during_a_write_is_stored_later() {
        let mut histories = Histories::default();
        let now = Instant::now();
        let event = |cause| vec![history::event(cause, "", String::new(), 1)];
        histories.add("a", v1::DeviceHistory::default(), event(Connected), now);
        let [(name, written)] = histories.due(now + NEWS_DELAY, 9).try_into().unwrap();
        histories.add("a", written.clone(), event(WrongSecret), now);
        histories.mark_stored(&name, &written, now);
        assert_eq!(histories.due(now + NEWS_DELAY, 9)[0].1.events.len(), 2);
    }
}
