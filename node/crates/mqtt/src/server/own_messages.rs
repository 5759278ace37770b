//! The messages of one connection that a No Local subscription must not deliver back (MQTT 5).
//!
//! The tree does not record which connection stored an instance, so each message is remembered by container and hash
//! until the watch returns it. If another client publishes an identical message, it does not matter which of the two is
//! suppressed.

use banyan_model::Path;
use bytes::Bytes;
use std::{
    collections::VecDeque,
    hash::{BuildHasher, RandomState},
};

/// Maximum number of remembered messages. The watch never returns some, because their container evicts them first.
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

    /// Removes a message. Returns false if it is not present.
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
    fn each_message_is_suppressed_once() {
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
