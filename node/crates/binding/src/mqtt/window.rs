//! Messages to a client that it has not acknowledged yet.
//!
//! Some clients never acknowledge certain messages: PubSubClient ignores those that are larger than its buffer. A
//! client acknowledges messages in order (MQTT 3.1.1, 4.6), so a message that was overtaken is dropped when the window
//! is full.

use std::{collections::VecDeque, num::NonZeroU16};

/// The messages in flight to one client.
#[derive(Debug)]
pub(super) struct Window {
    /// In the order in which they were sent.
    messages: VecDeque<InFlight>,
    /// Maximum number of messages.
    size: usize,
    last_id: NonZeroU16,
    /// Number of messages that were sent.
    sent: u64,
    /// The number of the newest acknowledged message.
    arrived: u64,
}

#[derive(Debug)]
struct InFlight {
    /// The message's sequence number, starting at 1.
    number: u64,
    id: NonZeroU16,
    topic: String,
}

impl Window {
    pub(super) fn new(size: NonZeroU16, last_id: NonZeroU16) -> Window {
        Window { messages: VecDeque::new(), size: size.get().into(), last_id, sent: 0, arrived: 0 }
    }

    pub(super) fn is_full(&self) -> bool {
        self.messages.len() >= self.size
    }

    /// Adds a message, and returns a packet id that is unique within the window.
    pub(super) fn add(&mut self, topic: &str) -> NonZeroU16 {
        loop {
            self.last_id = self.last_id.checked_add(1).unwrap_or(NonZeroU16::MIN);
            if self.messages.iter().all(|message| message.id != self.last_id) {
                break;
            }
        }
        self.sent += 1;
        self.messages.push_back(InFlight { number: self.sent, id: self.last_id, topic: topic.to_owned() });
        self.last_id
    }

    /// Removes an acknowledged message, if present.
    pub(super) fn remove(&mut self, id: NonZeroU16) {
        if let Some(position) = self.messages.iter().position(|message| message.id == id) {
            let message = self.messages.remove(position);
            self.arrived = self.arrived.max(message.map_or(0, |message| message.number));
        }
    }

    /// Drops the oldest message if it was overtaken and the window is full. Returns its topic.
    pub(super) fn give_up(&mut self) -> Option<String> {
        let is_overtaken = self.messages.front().is_some_and(|oldest| oldest.number < self.arrived);
        let given_up = if is_overtaken && self.is_full() { self.messages.pop_front() } else { None };
        given_up.map(|message| message.topic)
    }

    /// Returns the number of messages that were sent.
    pub(super) fn sent(&self) -> u64 {
        self.sent
    }

    /// Returns the number up to which all messages were acknowledged or dropped.
    pub(super) fn settled(&self) -> u64 {
        self.messages.front().map_or(self.sent, |oldest| oldest.number - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window(size: u16, last_id: u16) -> Window {
        Window::new(NonZeroU16::new(size).unwrap(), NonZeroU16::new(last_id).unwrap())
    }

    #[test]
    fn packet_ids_are_reused_once_they_are_free() {
        let mut window = window(3, u16::MAX - 1);
        let ids: Vec<u16> = (0..3).map(|_| window.add("t").get()).collect();
        assert_eq!(ids, [u16::MAX, 1, 2]);
        assert!(window.is_full());
        window.remove(NonZeroU16::MIN);
        window.last_id = NonZeroU16::new(u16::MAX - 1).unwrap();
        assert_eq!(window.add("t").get(), 1, "the only free one of these");
    }

    #[test]
    fn an_overtaken_message_is_dropped_when_the_window_is_full() {
        let mut window = window(3, 1);
        let ids: Vec<NonZeroU16> = ["large", "a", "b"].into_iter().map(|topic| window.add(topic)).collect();
        assert_eq!(window.give_up(), None, "a client that is slow");
        window.remove(ids[2]);
        assert_eq!((window.settled(), window.give_up()), (0, None), "the window is not full");
        window.add("c");
        assert_eq!(window.give_up().as_deref(), Some("large"));
        assert_eq!(window.settled(), 1);
        window.remove(ids[1]);
        assert_eq!(window.settled(), 3);
        window.remove(ids[0]);
        assert_eq!((window.settled(), window.sent()), (3, 4), "an acknowledgement that comes late");
    }
}
