//! The messages with QoS 1 or 2 that a client has not acknowledged completely.
//!
//! Some clients never acknowledge certain messages: PubSubClient ignores those that are larger than its buffer. A client
//! should acknowledge in order (MQTT 3.1.1, 4.6), so `mqtt.drop_overtaken` drops an overtaken message when the window is full.

use crate::{protocol::QoS, server::message::SharedTicket};
use banyan_edge_core::topics::Receipt;
use banyan_proto::v1;
use std::{collections::VecDeque, num::NonZeroU16, sync::Arc};
use tokio::sync::oneshot;

/// The most QoS 2 messages in flight to a client that has not stated a Receive Maximum. A Mosquitto bridge with default
/// settings acknowledges further ones and discards them.
const EXACTLY_ONCE_MAX: usize = 20;

pub(super) struct Window {
    /// In the order in which they were added.
    entries: VecDeque<InFlight>,
    /// The client's Receive Maximum, or the edge's limit if that is lower.
    size: NonZeroU16,
    has_receive_max: bool,
    /// The number of entries that were sent on this connection.
    sent: usize,
    last_id: NonZeroU16,
}

pub(super) struct InFlight {
    pub(super) id: NonZeroU16,
    pub(super) qos: QoS,
    pub(super) topic: Arc<str>,
    pub(super) shared: Option<SharedTicket>,
    /// The stored form, if the message outlives the connection.
    pub(super) stored: Option<Box<v1::MqttInFlight>>,
    /// True once the client has sent PUBREC.
    pub(super) is_received: bool,
    /// Waits for the PUBACK of a message from an API.
    pub(super) receipt: Option<oneshot::Sender<Receipt>>,
    is_sent: bool,
    is_overtaken: bool,
}

/// A response of the client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Ack {
    /// PUBACK.
    Done,
    /// PUBREC.
    Received,
    /// PUBREC with an error.
    Rejected,
    /// PUBCOMP.
    Completed,
}

impl InFlight {
    pub(super) fn new(id: NonZeroU16, qos: QoS, topic: Arc<str>) -> InFlight {
        InFlight {
            id,
            qos,
            topic,
            shared: None,
            stored: None,
            is_received: false,
            receipt: None,
            is_sent: false,
            is_overtaken: false,
        }
    }
}

impl Window {
    /// Packet ids start after `last_id`. They should differ from those of an earlier connection, which the client may still
    /// remember.
    pub(super) fn new(receive_max: Option<NonZeroU16>, limit: NonZeroU16, last_id: NonZeroU16) -> Window {
        let size = receive_max.map_or(limit, |receive_max| receive_max.min(limit));
        Window { entries: VecDeque::new(), size, has_receive_max: receive_max.is_some(), sent: 0, last_id }
    }

    pub(super) fn size(&self) -> u16 {
        self.size.get()
    }

    pub(super) fn sent(&self) -> usize {
        self.sent
    }

    pub(super) fn is_full(&self) -> bool {
        self.entries.len() >= usize::from(self.size.get())
    }

    /// Returns true if another entry may be sent. A resumed session can have more entries than the window has room for.
    pub(super) fn may_send(&self, qos: QoS) -> bool {
        let is_exact = |entry: &&InFlight| entry.is_sent && entry.qos == QoS::ExactlyOnce;
        self.sent < usize::from(self.size.get())
            && (qos != QoS::ExactlyOnce
                || self.has_receive_max
                || self.entries.iter().filter(is_exact).count() < EXACTLY_ONCE_MAX)
    }

    /// Returns a packet id that no entry has.
    pub(super) fn next_id(&mut self) -> NonZeroU16 {
        loop {
            self.last_id = self.last_id.checked_add(1).unwrap_or(NonZeroU16::MIN);
            if self.entries.iter().all(|entry| entry.id != self.last_id) {
                return self.last_id;
            }
        }
    }

    pub(super) fn add(&mut self, entry: InFlight) {
        self.entries.push_back(entry);
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &InFlight> {
        self.entries.iter()
    }

    pub(super) fn get_mut(&mut self, id: NonZeroU16) -> Option<&mut InFlight> {
        self.entries.iter_mut().find(|entry| entry.id == id)
    }

    /// Records that a message is being sent. Returns false if the client has acknowledged it in the meantime.
    pub(super) fn mark_sent(&mut self, id: NonZeroU16) -> bool {
        let Some(entry) = self.entries.iter_mut().rev().find(|entry| entry.id == id && !entry.is_received)
        else {
            return false;
        };
        self.sent += usize::from(!std::mem::replace(&mut entry.is_sent, true));
        true
    }

    /// Returns true if a response has the wrong type for the message with its ID.
    pub(super) fn contradicts(&self, id: NonZeroU16, ack: Ack) -> bool {
        self.entries.iter().find(|entry| entry.id == id).is_some_and(|entry| match ack {
            Ack::Done => entry.qos != QoS::AtLeastOnce,
            Ack::Received | Ack::Rejected => entry.qos != QoS::ExactlyOnce,
            Ack::Completed => !entry.is_received,
        })
    }

    /// Removes the entry that a response completes.
    pub(super) fn complete(&mut self, id: NonZeroU16, ack: Ack) -> Option<InFlight> {
        let index = self.entries.iter().position(|entry| entry.id == id)?;
        let entry = &self.entries[index];
        let is_complete = match ack {
            Ack::Done => entry.qos == QoS::AtLeastOnce,
            Ack::Rejected => entry.qos == QoS::ExactlyOnce,
            Ack::Completed => entry.is_received,
            Ack::Received => false,
        };
        if ack == Ack::Done && is_complete {
            self.entries
                .range_mut(..index)
                .for_each(|older| older.is_overtaken = older.qos == QoS::AtLeastOnce);
        }
        if is_complete { self.remove(id) } else { None }
    }

    pub(super) fn remove(&mut self, id: NonZeroU16) -> Option<InFlight> {
        let entry = self.entries.remove(self.entries.iter().position(|entry| entry.id == id)?)?;
        self.sent -= usize::from(entry.is_sent);
        if self.entries.is_empty() {
            self.entries.shrink_to(4);
        }
        Some(entry)
    }

    /// Removes the oldest message if it was overtaken and the window is full.
    pub(super) fn give_up(&mut self) -> Option<InFlight> {
        let oldest =
            self.entries.front().filter(|oldest| oldest.is_overtaken && oldest.is_sent && self.is_full())?;
        self.remove(oldest.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window(size: u16, last_id: u16) -> Window {
        Window::new(None, NonZeroU16::new(size).unwrap(), NonZeroU16::new(last_id).unwrap())
    }

    fn send(window: &mut Window, topic: &str, qos: QoS) -> NonZeroU16 {
        let id = window.next_id();
        window.add(InFlight::new(id, qos, topic.into()));
        assert!(window.mark_sent(id));
        id
    }

    #[test]
    fn packet_ids_are_reused_once_they_are_free() {
        let mut window = window(3, u16::MAX - 1);
        let ids = [(); 3].map(|()| send(&mut window, "t", QoS::AtLeastOnce).get());
        assert_eq!(ids, [u16::MAX, 1, 2]);
        assert!(window.is_full() && !window.may_send(QoS::AtLeastOnce));
        assert!(window.complete(NonZeroU16::MIN, Ack::Done).is_some());
        window.last_id = NonZeroU16::new(u16::MAX - 1).unwrap();
        assert_eq!(window.next_id().get(), 1, "the only free one of these");
    }

    #[test]
    fn a_client_without_a_receive_maximum_gets_twenty_qos_2_messages_at_once() {
        for (receive_max, expected) in [(None, 20), (NonZeroU16::new(50), 50), (NonZeroU16::new(500), 100)] {
            let mut window = Window::new(receive_max, NonZeroU16::new(100).unwrap(), NonZeroU16::MIN);
            while window.may_send(QoS::ExactlyOnce) {
                send(&mut window, "t", QoS::ExactlyOnce);
            }
            assert_eq!(window.entries().count(), expected);
            assert_eq!(window.may_send(QoS::AtLeastOnce), receive_max.is_none());
        }
    }

    #[test]
    fn an_overtaken_message_is_dropped_when_the_window_is_full() {
        let mut window = window(3, 1);
        let ids = ["large", "a", "b"].map(|topic| send(&mut window, topic, QoS::AtLeastOnce));
        assert!(window.give_up().is_none(), "the client is only slow");
        window.complete(ids[2], Ack::Done);
        assert!(window.give_up().is_none(), "the window is not full");
        send(&mut window, "c", QoS::AtLeastOnce);
        assert_eq!(window.give_up().map(|entry| entry.topic), Some("large".into()));
    }

    #[test]
    fn only_the_response_of_its_qos_completes_a_message() {
        let mut window = window(3, 1);
        let id = send(&mut window, "t", QoS::ExactlyOnce);
        assert!(
            [Ack::Done, Ack::Completed, Ack::Received].iter().all(|ack| window.complete(id, *ack).is_none())
        );
        window.get_mut(id).unwrap().is_received = true;
        assert!(window.complete(id, Ack::Completed).is_some());
    }
}
