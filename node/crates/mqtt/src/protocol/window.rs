//! Messages to a client that it has not acknowledged yet.
//!
//! Some clients never acknowledge certain messages: PubSubClient ignores those that are larger than its buffer. A client
//! acknowledges messages in their order (MQTT 3.1.1, 4.6), so one that was overtaken gives its place to another when the
//! window is full.

use std::{collections::VecDeque, num::NonZeroU16};

/// The messages that are under way to one client.
#[derive(Debug)]
pub(super) struct Window {
    /// In the order in which they were sent.
    messages: VecDeque<InFlight>,
    /// Most messages.
    size: usize,
    last_id: NonZeroU16,
    /// Number of messages that were sent.
    sent: u64,
    /// Number of the newest message that has arrived.
    arrived: u64,
}

#[derive(Debug)]
struct InFlight {
    /// Counts the messages from 1 on.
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

    /// Adds a message. Returns its id, which no other one in the window has.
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

    /// Removes a message that has arrived, if it is here.
    pub(super) fn remove(&mut self, id: NonZeroU16) {
        if let Some(position) = self.messages.iter().position(|message| message.id == id) {
            let message = self.messages.remove(position);
            self.arrived = self.arrived.max(message.map_or(0, |message| message.number));
        }
    }

    /// Removes the message that was added last, because it could not be sent. It does not count as having overtaken others.
    pub(super) fn discard_newest(&mut self) {
        self.messages.pop_back();
    }

    /// Gives up the oldest message if it was overtaken and the window is full. Returns its topic.
    pub(super) fn give_up(&mut self) -> Option<String> {
        let is_overtaken = self.messages.front().is_some_and(|oldest| oldest.number < self.arrived);
        let given_up = if is_overtaken && self.is_full() { self.messages.pop_front() } else { None };
        given_up.map(|message| message.topic)
    }

    /// Returns the number of messages that were sent.
    pub(super) fn sent(&self) -> u64 {
        self.sent
    }

    /// Returns the number of messages up to which all have arrived or were given up.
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
    fn ids_come_again_once_they_are_free() {
        let mut window = window(3, u16::MAX - 1);
        let ids: Vec<u16> = (0..3).map(|_| window.add("t").get()).collect();
        assert_eq!(ids, [u16::MAX, 1, 2]);
        assert!(window.is_full());
        window.remove(NonZeroU16::MIN);
        window.last_id = NonZeroU16::new(u16::MAX - 1).unwrap();
        assert_eq!(window.add("t").get(), 1, "the only free one of these");
    }

    #[test]
    fn a_message_that_is_never_acknowledged_gives_its_place_to_others() {
        let mut window = window(3, 1);
        let ids: Vec<NonZeroU16> = ["large", "a", "b"].into_iter().map(|topic| window.add(topic)).collect();
        assert_eq!(window.give_up(), None, "a client that is slow");
        window.remove(ids[2]);
        assert_eq!((window.settled(), window.give_up()), (0, None), "there is room");
        window.add("c");
        assert_eq!(window.give_up().as_deref(), Some("large"));
        assert_eq!(window.settled(), 1);
        window.remove(ids[1]);
        assert_eq!(window.settled(), 3);
        window.remove(ids[0]);
        assert_eq!((window.settled(), window.sent()), (3, 4), "an acknowledgement that comes late");
    }
}
