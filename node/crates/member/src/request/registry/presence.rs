//! Which devices of a shard are online, and when each was last seen.
//!
//! Nothing here is stored, because a stored flag would be wrong after a failure. An edge reports its changes, and reports
//! everything again when it gets a new epoch: from a new leader, or after it was silent for too long.

use banyan_model::Timestamp;
use banyan_proto::v1::{self, DeviceEventCause};
use banyan_registry::{Protocol, history};
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

/// Time without a report after which an edge's devices count as disconnected. An edge reports every five seconds.
const EDGE_TIMEOUT: Duration = Duration::from_secs(16);
/// Time within which every edge has noticed a new leader and has reported to it.
const SETTLED_AFTER: Duration = Duration::from_secs(8);
/// Interval at which the stored contact times of connected devices are checked.
const REFRESH_EVERY: Duration = Duration::from_secs(120);

pub(crate) struct Presence {
    since: Instant,
    refreshed_at: Instant,
    edges: HashMap<u64, Edge>,
    devices: HashMap<Box<str>, Seen>,
    connected: usize,
}

struct Edge {
    name: String,
    epoch: u64,
    heard_at: Instant,
    heard_ms: i64,
}

struct Seen {
    protocol: Protocol,
    contact_ms: i64,
    online_until_ms: i64,
    /// The edges at which the device is connected.
    edges: Vec<u64>,
    /// The creationTime of the last message on `reported` that the record includes, if this leader has read one.
    reported_until: Option<Timestamp>,
}

impl Presence {
    pub(super) fn new(now: Instant) -> Presence {
        Presence {
            since: now,
            refreshed_at: now,
            edges: HashMap::new(),
            devices: HashMap::new(),
            connected: 0,
        }
    }

    /// Applies a report, and returns the edge's epoch.
    pub(super) fn report(&mut self, report: &v1::PresenceReport, now: Instant, now_ms: i64) -> u64 {
        let epoch = match self.edges.get(&report.edge) {
            Some(edge) if edge.epoch == report.epoch => edge.epoch,
            _ => {
                // The edge reports its connections again.
                self.remove_edge(report.edge, DeviceEventCause::EdgeLost);
                rand::random_range(1..=u64::MAX)
            }
        };
        self.edges.insert(
            report.edge,
            Edge { name: report.edge_name.clone(), epoch, heard_at: now, heard_ms: now_ms },
        );
        for contact in &report.contacts {
            let protocol = Protocol::stored(&contact.protocol);
            let new = || Seen {
                protocol,
                contact_ms: 0,
                online_until_ms: 0,
                edges: Vec::new(),
                reported_until: None,
            };
            let seen = self.devices.entry(contact.name.as_str().into()).or_insert_with(new);
            let contact_ms = now_ms.saturating_sub_unsigned(contact.ago_ms);
            if contact_ms >= seen.contact_ms {
                (seen.protocol, seen.contact_ms) = (protocol, contact_ms);
                seen.online_until_ms = contact_ms.saturating_add_unsigned(contact.online_ms);
            }
            self.connected -= usize::from(!seen.edges.is_empty());
            seen.edges.retain(|edge| *edge != report.edge);
            seen.edges.extend(contact.is_connected.then_some(report.edge));
            self.connected += usize::from(!seen.edges.is_empty());
        }
        epoch
    }

    /// Disconnects the devices of the edges that are silent, and returns the events for their histories.
    pub(crate) fn expire(&mut self, now: Instant) -> Vec<v1::DeviceEvents> {
        let silent = self.edges.iter().filter(|(_, edge)| now.duration_since(edge.heard_at) >= EDGE_TIMEOUT);
        let silent: Vec<u64> = silent.map(|(id, _)| *id).collect();
        silent.into_iter().flat_map(|edge| self.remove_edge(edge, DeviceEventCause::EdgeLost)).collect()
    }

    /// Disconnects the devices of an edge that is stopping, and returns the events for their histories.
    pub(super) fn stop_edge(&mut self, id: u64, now_ms: i64) -> Vec<v1::DeviceEvents> {
        self.edges.get_mut(&id).into_iter().for_each(|edge| edge.heard_ms = now_ms);
        self.remove_edge(id, DeviceEventCause::EdgeStopped)
    }

    fn remove_edge(&mut self, id: u64, cause: DeviceEventCause) -> Vec<v1::DeviceEvents> {
        let Some(edge) = self.edges.remove(&id) else { return Vec::new() };
        let event =
            v1::DeviceEvent { edge: edge.name, ..history::event(cause, "", String::new(), edge.heard_ms) };
        let mut events = Vec::new();
        for (name, seen) in self.devices.iter_mut().filter(|(_, seen)| seen.edges.contains(&id)) {
            let is_managed = seen.protocol.is_managed();
            events.push(v1::DeviceEvents { name: name.to_string(), is_managed, events: vec![event.clone()] });
            seen.edges.retain(|edge| *edge != id);
            seen.contact_ms = seen.contact_ms.max(edge.heard_ms);
            self.connected -= usize::from(seen.edges.is_empty());
        }
        events
    }

    /// Returns how far this leader has read an application's messages on `reported`.
    pub(crate) fn reported_until(&self, name: &str) -> Option<Timestamp> {
        self.devices.get(name)?.reported_until
    }

    pub(crate) fn set_reported_until(&mut self, name: &str, time: Timestamp) {
        self.devices.get_mut(name).into_iter().for_each(|seen| seen.reported_until = Some(time));
    }

    /// Returns true if a device is online, and the time of its last contact.
    pub(crate) fn of(&self, record: &v1::DeviceRecord, now_ms: i64) -> (bool, i64) {
        // An scl and an application may have the same name, and a name may have belonged to a deleted device.
        let is_meant =
            |seen: &&Seen| seen.protocol.is_managed() == Protocol::stored(&record.protocol).is_managed();
        match self.devices.get(record.name.as_str()).filter(is_meant) {
            Some(seen) if !seen.edges.is_empty() => (!record.is_blocked, now_ms),
            Some(seen) => {
                (!record.is_blocked && seen.online_until_ms > now_ms, seen.contact_ms.max(record.contact_ms))
            }
            // No edge reports a sleeping LwM2M device after its own has restarted.
            None => {
                let online_until_ms = record.contact_ms.saturating_add_unsigned(record.online_ms);
                (!record.is_blocked && record.online_ms > 0 && online_until_ms > now_ms, record.contact_ms)
            }
        }
    }

    pub(super) fn forget(&mut self, name: &str) {
        self.connected -= usize::from(self.devices.remove(name).is_some_and(|seen| !seen.edges.is_empty()));
    }

    /// Returns true while edges may not have reported to this leader yet.
    pub(super) fn is_incomplete(&self, now: Instant) -> bool {
        now.duration_since(self.since) < SETTLED_AFTER
    }

    /// Returns true once an edge that has not reported to this leader counts as failed.
    pub(crate) fn has_heard_all_edges(&self, now: Instant) -> bool {
        now.duration_since(self.since) >= EDGE_TIMEOUT
    }

    pub(super) fn connected(&self) -> usize {
        self.connected
    }

    /// Returns the devices that are connected, with their protocols.
    pub(crate) fn connected_devices(&self) -> impl Iterator<Item = (&str, Protocol)> {
        self.devices
            .iter()
            .filter(|(_, seen)| !seen.edges.is_empty())
            .map(|(name, seen)| (&**name, seen.protocol))
    }

    /// Returns true once in each interval at which stored contact times are checked.
    pub(crate) fn is_refresh_due(&mut self, now: Instant) -> bool {
        let is_due = now.duration_since(self.refreshed_at) >= REFRESH_EVERY;
        if is_due {
            self.refreshed_at = now;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(edge: u64, epoch: u64, contacts: &[(&str, bool, u64)]) -> v1::PresenceReport {
        let contact = |(name, is_connected, online_ms): &(&str, bool, u64)| v1::PresenceContact {
            name: (*name).to_owned(),
            protocol: "mqtt".to_owned(),
            is_connected: *is_connected,
            online_ms: *online_ms,
            ..Default::default()
        };
        v1::PresenceReport {
            edge,
            epoch,
            contacts: contacts.iter().map(contact).collect(),
            ..Default::default()
        }
    }

    fn of(presence: &Presence, name: &str, now_ms: i64) -> (bool, i64) {
        let record =
            v1::DeviceRecord { name: name.to_owned(), protocol: "mqtt".to_owned(), ..Default::default() };
        presence.of(&record, now_ms)
    }

    #[test]
    fn a_device_that_moves_to_another_edge_stays_online_whichever_report_is_first() {
        let now = Instant::now();
        let mut presence = Presence::new(now);
        let epoch = presence.report(&report(1, 0, &[("a", true, 0)]), now, 10);
        presence.report(&report(2, 0, &[("a", true, 0)]), now, 20);
        presence.report(&report(1, epoch, &[("a", false, 0)]), now, 30);
        assert_eq!((of(&presence, "a", 40), presence.connected()), ((true, 40), 1));
    }

    #[test]
    fn a_device_that_no_edge_reports_is_online_for_its_stored_time() {
        let presence = Presence::new(Instant::now());
        let record = |online_ms| v1::DeviceRecord { contact_ms: 100, online_ms, ..Default::default() };
        let states = [(50, 149), (50, 150), (0, 99)]
            .map(|(online_ms, now_ms)| presence.of(&record(online_ms), now_ms).0);
        assert_eq!(states, [true, false, false]);
    }

    #[test]
    fn the_devices_of_a_silent_edge_were_last_seen_with_its_last_report() {
        let now = Instant::now();
        let mut presence = Presence::new(now);
        let epoch = presence.report(&report(1, 0, &[("a", true, 0), ("b", false, 60_000)]), now, 10);
        assert_eq!(presence.report(&report(1, epoch, &[]), now, 5_000), epoch);
        let [lost] = presence.expire(now + EDGE_TIMEOUT).try_into().unwrap();
        assert_eq!(
            (&*lost.name, lost.events[0].cause(), lost.events[0].last_ms),
            ("a", DeviceEventCause::EdgeLost, 5_000)
        );
        assert_eq!([of(&presence, "a", 30_000), of(&presence, "b", 30_000)], [(false, 5_000), (true, 10)]);
        assert_eq!((of(&presence, "b", 60_010), presence.connected()), ((false, 10), 0));
        assert_ne!(
            presence.report(&report(1, epoch, &[]), now, 70_000),
            epoch,
            "the edge must report everything"
        );
    }
}
