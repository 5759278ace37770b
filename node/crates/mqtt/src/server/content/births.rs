//! A cache of the Sparkplug B birth messages of one connection. An evicted entry is read from its container again.

use banyan_codec::readings::sparkplug::Definitions;
use std::collections::HashMap;

/// Maximum memory of the cache, which is enough for about 70,000 metrics.
pub(super) const BYTES_MAX: usize = 8 << 20;

/// The definitions of each node and device.
#[derive(Default)]
pub(super) struct Births {
    /// The key is the topic of the data messages, so that a lookup does not allocate.
    definitions: HashMap<String, Definitions>,
    bytes: usize,
}

impl Births {
    pub(super) fn get(&self, data_topic: &str) -> Option<&Definitions> {
        self.definitions.get(data_topic)
    }

    /// Adds or replaces an entry, which remains at least until the next call.
    pub(super) fn insert(&mut self, data_topic: String, definitions: Definitions) {
        self.remove(&data_topic);
        self.bytes += entry_bytes(&data_topic, &definitions);
        if self.bytes > BYTES_MAX {
            // Gateways poll their devices in turn, so evicting the least recently used entry would make every lookup miss.
            self.definitions.retain(|data_topic, definitions| {
                let is_evicted = self.bytes > BYTES_MAX / 8 * 7;
                if is_evicted {
                    self.bytes -= entry_bytes(data_topic, definitions);
                }
                !is_evicted
            });
        }
        self.definitions.insert(data_topic, definitions);
    }

    pub(super) fn remove(&mut self, data_topic: &str) {
        if let Some(definitions) = self.definitions.remove(data_topic) {
            self.bytes -= entry_bytes(data_topic, &definitions);
        }
    }
}

fn entry_bytes(data_topic: &str, definitions: &Definitions) -> usize {
    // A hash table has up to about twice as many slots as entries.
    2 * size_of::<(String, Definitions)>() + data_topic.len() + definitions.memory_bytes()
}
