//! Messages of one connection that a subscription of it leaves out (MQTT 5, "no local").
//!
//! The tree does not know which connection stored an instance. So each message is remembered by its container and a hash until
//! it comes back. If somebody else sends the same, it makes no difference which of the two is left out.

use banyan_model::Path;
use bytes::Bytes;
use std::{
    collections::VecDeque,
    hash::{BuildHasher, RandomState},
};

/// Most messages that are remembered. Some never come back, because their container does not keep them long enough.
const MESSAGES_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct OwnMessages {
    hasher: RandomState,
    messages: VecDeque<(Path, u64)>,
}

impl OwnMessages {
    pub(super) fn add(&mut self, container: &Path, payload: &Bytes) {
        if self.messages.len() == MESSAGES_MAX {
            self.messages.pop_front();
        }
        self.messages.push_back((container.clone(), self.hasher.hash_one(payload)));
    }

    /// Removes a message. Returns false if it is none of these.
    pub(super) fn remove(&mut self, container: &Path, payload: &Bytes) -> bool {
        let hash = self.hasher.hash_one(payload);
        let position = self.messages.iter().position(|(path, other)| *other == hash && path == container);
        position.and_then(|position| self.messages.remove(position)).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_message_is_left_out_once() {
        let [a, b] = ["a", "b"].map(|name| Path::scl_base().child(name));
        let payload = Bytes::from_static(b"1");
        let mut messages = OwnMessages::default();
        messages.add(&a, &payload);
        assert!(!messages.remove(&b, &payload) && !messages.remove(&a, &Bytes::from_static(b"2")));
        assert!(messages.remove(&a, &payload));
        assert!(!messages.remove(&a, &payload), "somebody else sent the same");
        for _ in 0..2 * MESSAGES_MAX {
            messages.add(&a, &payload);
        }
        assert_eq!(messages.messages.len(), MESSAGES_MAX);
    }
}
