//! What the clients received during one step, and its comparison between two servers.

use std::collections::BTreeMap;
use std::fmt;

use crate::accepted::{Accepted, Counts};
use crate::packet::{Kind, Message};
use crate::wire::{MESSAGE_EXPIRY, Property, SUBSCRIPTION_ID, quoted};

/// The packets of one step, in the order of their arrival.
#[derive(Clone, Default)]
pub(crate) struct Record(pub(crate) Vec<Entry>);

#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) client: usize,
    pub(crate) lane: Lane,
    pub(crate) event: Event,
    /// The packet identifier and the order of the properties of a PUBLISH, which are the server's choice.
    pub(crate) packet_id: u16,
    pub(crate) property_ids: Vec<u8>,
}

/// A sequence of packets that is compared by itself. The order between lanes is undefined.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// A client's packets of one type, in order.
    Control(usize, Kind),
    /// A client's messages from one subtree, in order.
    Subtree(usize, String),
    /// The retained messages for a client's SUBSCRIBE, in any order.
    Retained(usize),
    /// The messages for all members of a shared subscription, in any order.
    Group(String),
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Event {
    Control(String),
    Delivery(Delivery),
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Delivery {
    /// The message, with its properties in the order of [`sort`].
    pub(crate) message: Message,
    pub(crate) dup: bool,
    /// The client has already received the message with the same packet identifier, and has not acknowledged it.
    pub(crate) is_resent: bool,
}

impl Delivery {
    /// Turns two copies for overlapping subscriptions into the one copy that Banyan sends.
    pub(crate) fn merge(&mut self, copy: Message) {
        self.message.qos = self.message.qos.max(copy.qos);
        let identifiers = copy.properties.into_iter().filter(|property| property.id == SUBSCRIPTION_ID);
        self.message.properties.extend(identifiers);
        sort(&mut self.message.properties);
    }
}

/// Sorts properties by type. User properties keep their order, and subscription identifiers are treated as a set.
pub(crate) fn sort(properties: &mut Vec<Property>) {
    properties.sort_by_key(|property| (property.id, property.as_number()));
    properties.dedup_by(|one, other| one.id == SUBSCRIPTION_ID && one == other);
}

impl Record {
    pub(crate) fn deliveries(&self) -> impl Iterator<Item = &Delivery> {
        self.0.iter().filter_map(|entry| match &entry.event {
            Event::Delivery(delivery) => Some(delivery),
            Event::Control(_) => None,
        })
    }

    /// Returns true if the records are equivalent, and counts the accepted differences between them.
    pub(crate) fn agrees_with(&self, other: &Record, counts: &mut Counts) -> bool {
        if self.0.len() != other.0.len() {
            return false;
        }
        for (ours, theirs) in self.sorted().into_iter().zip(other.sorted()) {
            if ours.lane != theirs.lane || ours.event != theirs.event {
                return false;
            }
            let differences = [
                (Accepted::SharedMember, ours.client != theirs.client),
                (Accepted::PacketIdentifier, ours.packet_id != theirs.packet_id),
                (Accepted::PropertyOrder, ours.property_ids != theirs.property_ids),
            ];
            differences
                .into_iter()
                .filter(|(_, occurs)| *occurs)
                .for_each(|(difference, _)| counts.note(difference));
        }
        let is_retained: fn(&Lane) -> bool = |lane| matches!(lane, Lane::Retained(_));
        let is_live: fn(&Lane) -> bool = |lane| matches!(lane, Lane::Subtree(..));
        for (difference, selects) in
            [(Accepted::RetainedOrder, is_retained), (Accepted::SubtreeOrder, is_live)]
        {
            if self.arrivals(selects) != other.arrivals(selects) {
                counts.note(difference);
            }
        }
        true
    }

    fn sorted(&self) -> Vec<&Entry> {
        let mut entries: Vec<&Entry> = self.0.iter().collect();
        entries.sort_by_key(|entry| {
            (&entry.lane, matches!(entry.lane, Lane::Retained(_) | Lane::Group(_)).then_some(&entry.event))
        });
        entries
    }

    /// Returns each client's events in the selected lanes, in the order of their arrival.
    fn arrivals(&self, selects: fn(&Lane) -> bool) -> BTreeMap<usize, Vec<&Event>> {
        let mut arrivals: BTreeMap<usize, Vec<&Event>> = BTreeMap::new();
        for entry in self.0.iter().filter(|entry| selects(&entry.lane)) {
            arrivals.entry(entry.client).or_default().push(&entry.event);
        }
        arrivals
    }

    /// Lists the packets, and marks those that the other record does not have as often.
    pub(crate) fn listing(&self, other: &Record) -> String {
        let mut unmatched: Vec<&Entry> = other.0.iter().collect();
        let lines = self.sorted().into_iter().map(|entry| {
            let twin =
                unmatched.iter().position(|other| other.lane == entry.lane && other.event == entry.event);
            let mark = if twin.map(|index| unmatched.remove(index)).is_some() { ' ' } else { '!' };
            format!("   {mark} {entry}\n")
        });
        if self.0.is_empty() { "     nothing\n".to_owned() } else { lines.collect() }
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "c{} <- ", self.client)?;
        let delivery = match &self.event {
            Event::Control(text) => return f.write_str(text),
            Event::Delivery(delivery) => delivery,
        };
        let mut message = delivery.message.clone();
        message.properties.retain(|property| property.id != MESSAGE_EXPIRY);
        write!(f, "PUBLISH {message}")?;
        f.write_str(if delivery.message.expiry().is_some() { " message-expiry" } else { "" })?;
        f.write_str(if delivery.dup { " dup" } else { "" })?;
        f.write_str(if delivery.is_resent { ", with its earlier packet identifier" } else { "" })?;
        if let Lane::Group(filter) = &self.lane { write!(f, ", for {}", quoted(filter)) } else { Ok(()) }
    }
}
