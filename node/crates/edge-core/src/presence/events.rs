//! The events of devices that the shards' leaders have not received yet (docs/decisions/0143).

use super::{DeviceKey, Slots, range};
use banyan_proto::v1::{self, DeviceEvent};
use banyan_registry::history;
use std::collections::BTreeMap;

/// Memory for all events. It fills only while the cluster does not respond.
const BYTES_MAX: usize = 16 << 20;
/// Size from which a report takes no further device.
const REPORT_BYTES: usize = 512 << 10;
/// An estimate of the memory of a device's entry without its events.
const ENTRY_BYTES: usize = 128;

/// The events of some devices.
pub(super) type EventBatch = Vec<(DeviceKey, Vec<DeviceEvent>)>;

#[derive(Default)]
pub(super) struct EventQueue {
    devices: BTreeMap<DeviceKey, Vec<DeviceEvent>>,
    bytes: usize,
    /// Number of events that did not fit.
    pub(super) dropped: u64,
}

impl EventQueue {
    pub(super) fn add(&mut self, key: DeviceKey, event: DeviceEvent) {
        if self.bytes >= BYTES_MAX && !self.devices.contains_key(&key) {
            self.dropped += 1;
            return;
        }
        let events = self.devices.entry(key).or_insert_with(|| Vec::with_capacity(2));
        self.bytes -= size(events);
        history::add(events, event);
        self.bytes += size(events);
    }

    pub(super) fn has_any(&self, slots: Slots) -> bool {
        self.devices.range(range(slots)).next().is_some()
    }

    /// Removes and returns the next events of a shard.
    pub(super) fn take(&mut self, slots: Slots) -> EventBatch {
        let mut batch = Vec::new();
        let mut bytes = 0;
        for (key, events) in self.devices.extract_if(range(slots), |_, _| true) {
            bytes += size(&events);
            batch.push((key, events));
            if bytes >= REPORT_BYTES {
                break;
            }
        }
        self.bytes -= bytes;
        batch
    }

    /// Returns events to the queue after their report has failed.
    pub(super) fn put_back(&mut self, batch: EventBatch) {
        for (key, events) in batch {
            events.into_iter().for_each(|event| self.add(key.clone(), event));
        }
    }
}

fn size(events: &[DeviceEvent]) -> usize {
    if events.is_empty() { 0 } else { ENTRY_BYTES + history::size(events) }
}

/// Returns true if the shard may have further events.
pub(super) fn is_full(batch: &EventBatch) -> bool {
    batch.iter().map(|(_, events)| size(events)).sum::<usize>() >= REPORT_BYTES
}

pub(super) fn message(batch: &EventBatch) -> Vec<v1::DeviceEvents> {
    let device = |((_, name, is_managed), events): &(DeviceKey, Vec<DeviceEvent>)| v1::DeviceEvents {
        name: name.to_string(),
        is_managed: *is_managed,
        events: events.clone(),
    };
    batch.iter().map(device).collect()
}
