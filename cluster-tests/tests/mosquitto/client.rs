//! The client's side of a session: sends requests, acknowledges messages, and records what the server sends.
//!
//! The client also checks the rules that a comparison cannot: packet identifiers, Receive Maximum, topic aliases, the
//! properties of CONNACK, and the remaining expiry interval of a message.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Instant;

use crate::accepted::{Accepted, Counts};
use crate::connection::Connection;
use crate::packet::{Control, Kind, Message, Packet, Publish, Version, acknowledgement};
use crate::record::{Delivery, Entry, Event, Lane, Record, sort};
use crate::scenario::{
    Connect, Filter, LONG, PACKET_SIZE_MAX, Profile, Request, Selection, TOKEN, is_unique, subtree,
};
use crate::servers::Product;
use crate::wire::{
    ASSIGNED_CLIENT_ID, MAXIMUM_PACKET_SIZE, MAXIMUM_QOS, MESSAGE_EXPIRY, Property, REASON_STRING,
    RECEIVE_MAXIMUM, REQUEST_PROBLEM_INFORMATION, RETAIN_AVAILABLE, SESSION_EXPIRY, SHARED_AVAILABLE,
    SUBSCRIPTION_ID, SUBSCRIPTION_IDS_AVAILABLE, TOPIC_ALIAS, TOPIC_ALIAS_MAXIMUM, USER_PROPERTY,
    WILDCARDS_AVAILABLE, WILL_DELAY, number_of, quoted,
};

/// The packet identifier of requests that only synchronize. Their responses are not recorded.
pub(crate) const SILENT_ID: u16 = u16::MAX;
/// The start of the payload of a marker.
pub(crate) const MARKER: &str = "sync";
const SESSION_EXPIRY_MAX: u32 = 7 * 24 * 3600;

/// Returns true for a marker, which any client with a wildcard subscription may receive at any time.
pub(crate) fn is_marker(message: &Message) -> bool {
    message.qos == 0 && message.payload.starts_with(MARKER.as_bytes())
}

/// The state that the clients of one run of a scenario share.
pub(crate) struct Journal {
    pub(crate) product: Product,
    /// The replacement of [`TOKEN`].
    pub(crate) token: String,
    /// The record of the current step.
    pub(crate) record: Record,
    pub(crate) counts: Counts,
    pub(crate) started_at: Instant,
    pub(crate) step_started_at: Instant,
    /// For payloads of messages that expire, a time at which the server had accepted the message.
    pub(crate) accepted_at: HashMap<Vec<u8>, Instant>,
    /// The unacknowledged messages of a lost member, which Banyan has yet to pass to another member of its group.
    pub(crate) orphans: Vec<(Lane, Message)>,
}

impl Journal {
    pub(crate) fn is_mosquitto(&self) -> bool {
        self.product == Product::Mosquitto
    }

    pub(crate) fn expand(&self, topic: &str) -> String {
        topic.replace(TOKEN, &self.token)
    }

    pub(crate) fn expand_message(&self, message: &Message) -> Message {
        Message { topic: self.expand(&message.topic), ..message.clone() }
    }
}

pub(crate) struct Client {
    index: usize,
    pub(crate) profile: Profile,
    pub(crate) connection: Option<Connection>,
    /// The settings of the current or last connection.
    pub(crate) connect: Option<Connect>,
    /// The responses that the server owes, with their packet identifiers.
    awaited: Vec<(Kind, u16)>,
    /// The client's QoS 2 messages for which it sends PUBREL as soon as it receives PUBREC.
    unreleased: Vec<u16>,
    /// The server's messages whose exchange is incomplete, oldest first.
    in_flight: Vec<InFlight>,
    /// The messages that Mosquitto has sent beyond the window. The client handles each once the window has room for it.
    early: VecDeque<Publish>,
    /// The packet identifiers of such messages on any connection. Their DUP flag does not count.
    early_ids: HashSet<u16>,
    /// The unacknowledged messages of a shared subscription that a stuck member has received, by packet identifier.
    pub(crate) withheld: HashMap<u16, (Lane, Message)>,
    own_aliases: HashMap<u16, String>,
    server_aliases: HashMap<u32, String>,
    /// The shared subscriptions with their identifiers.
    groups: Vec<(String, Option<u32>)>,
    /// The client has sent a SUBSCRIBE in this step, so a message with the retain flag is a retained message.
    pub(crate) is_subscribing: bool,
    /// The next PUBCOMP responds to a PUBREL that the server has already received.
    pub(crate) is_repeating_release: bool,
    /// The payload of the marker that the client is waiting for.
    pub(crate) marker: Option<Vec<u8>>,
}

struct InFlight {
    id: u16,
    payload: Vec<u8>,
    /// The next packet of the exchange. Only PUBREL comes from the server.
    next: Kind,
}

impl Client {
    pub(crate) fn new(index: usize, profile: Profile) -> Client {
        Client {
            index,
            profile,
            connection: None,
            connect: None,
            awaited: Vec::new(),
            unreleased: Vec::new(),
            in_flight: Vec::new(),
            early: VecDeque::new(),
            early_ids: HashSet::new(),
            withheld: HashMap::new(),
            own_aliases: HashMap::new(),
            server_aliases: HashMap::new(),
            groups: Vec::new(),
            is_subscribing: false,
            is_repeating_release: false,
            marker: None,
        }
    }

    /// Describes the packet that the client is waiting for, if there is one.
    pub(crate) fn outstanding(&self) -> Option<String> {
        self.connection.as_ref()?;
        let release =
            self.in_flight.iter().find(|message| message.next == Kind::Pubrel).map(|_| Kind::Pubrel);
        let kind = self.awaited.first().map(|(kind, _)| *kind).or(release).map(|kind| kind.to_string());
        let packet = kind.or_else(|| self.marker.as_ref().map(|_| "its marker".to_owned()))?;
        Some(format!("c{} did not receive {packet}", self.index))
    }

    /// Returns true if the server must not send another message with QoS 1 or 2.
    pub(crate) fn is_blocked(&self) -> bool {
        self.profile.window().is_some_and(|maximum| self.in_flight.len() >= maximum.into())
    }

    /// Returns true if the client receives the messages of this shared subscription.
    pub(crate) fn is_member(&self, lane: &Lane) -> bool {
        let is_group = |(text, _): &(String, _)| matches!(lane, Lane::Group(filter) if filter == text);
        self.connection.is_some() && self.groups.iter().any(is_group)
    }

    /// Queues a packet, and notes the response that it needs.
    pub(crate) fn send(&mut self, packet: &[u8], response: Option<(Kind, u16)>) {
        self.connection.as_mut().expect("the rules admit only steps of connected clients").queue(packet);
        self.awaited.extend(response);
    }

    pub(crate) fn ping(&mut self) {
        self.send(&[0xc0, 0], Some((Kind::Pingresp, 0)));
    }

    /// Starts to use a new connection by queueing CONNECT.
    pub(crate) fn start(&mut self, connection: Connection, connect: &Connect, journal: &mut Journal) {
        let was_persistent = self.connect.as_ref().is_some_and(|old| old.expiry > 0);
        let in_flight =
            if was_persistent && !connect.clean { std::mem::take(&mut self.in_flight) } else { Vec::new() };
        *self = Client {
            connection: Some(connection),
            connect: Some(connect.clone()),
            in_flight,
            early_ids: std::mem::take(&mut self.early_ids),
            ..Client::new(self.index, self.profile)
        };
        let mut properties = connect.properties.clone();
        properties.extend((connect.expiry > 0).then(|| Property::number(SESSION_EXPIRY, connect.expiry)));
        properties.extend(
            self.profile.has_size_limit.then(|| Property::number(MAXIMUM_PACKET_SIZE, PACKET_SIZE_MAX)),
        );
        match self.profile.receive_maximum {
            Some(_) if journal.is_mosquitto() => journal.counts.note(Accepted::ReceiveMaximum),
            Some(maximum) => properties.push(Property::number(RECEIVE_MAXIMUM, maximum)),
            None => {}
        }
        let mut will = connect.will.as_ref().map(|will| journal.expand_message(will));
        if let Some(will) = will.as_mut().filter(|_| connect.will_delay > 0) {
            if journal.is_mosquitto() && connect.expiry == 0 {
                journal.counts.note(Accepted::WillAtSessionEnd);
            } else {
                will.properties.push(Property::number(WILL_DELAY, connect.will_delay));
            }
        }
        let id = if self.profile.is_anonymous {
            String::new()
        } else {
            format!("{}c{}", journal.token, self.index)
        };
        let packet = self.profile.version.connect(&id, connect.clean, &properties, will.as_ref());
        self.send(&packet, Some((Kind::Connack, 0)));
    }

    /// Queues requests, followed by one whose response shows that the server has accepted all QoS 0 messages.
    pub(crate) fn request(&mut self, requests: &[Request], journal: &mut Journal) {
        let version = self.profile.version;
        // Every step reuses the same packet identifiers, which a server must not mistake for retransmissions.
        for (id, request) in (1..).zip(requests) {
            match request {
                Request::Publish { message, alias } => self.publish(id, message, *alias, journal),
                Request::Subscribe { filters, identifier } => {
                    self.subscribe(id, filters, *identifier, journal)
                }
                Request::Unsubscribe(texts) => {
                    self.groups.retain(|(text, _)| !texts.contains(text));
                    let texts: Vec<String> = texts.iter().map(|text| journal.expand(text)).collect();
                    self.send(&version.unsubscribe(id, &texts), Some((Kind::Unsuback, id)));
                }
            }
        }
        if requests
            .iter()
            .any(|request| matches!(request, Request::Publish { message, .. } if message.qos == 0))
        {
            // Banyan handles an UNSUBSCRIBE only after it has stored the connection's earlier messages.
            let packet = version.unsubscribe(SILENT_ID, &[format!("{}/unused", journal.token)]);
            self.send(&packet, Some((Kind::Unsuback, SILENT_ID)));
        }
    }

    pub(crate) fn publish(&mut self, id: u16, message: &Message, alias: Option<u16>, journal: &mut Journal) {
        let mut message = journal.expand_message(message);
        if let Some(alias) = alias {
            message.properties.push(Property::number(TOPIC_ALIAS, alias));
            if self.own_aliases.insert(alias, message.topic.clone()).is_some_and(|old| old == message.topic) {
                message.topic.clear();
            }
        }
        let response = [None, Some(Kind::Puback), Some(Kind::Pubrec)][usize::from(message.qos)];
        self.send(&self.profile.version.publish(&message, id, false), response.map(|kind| (kind, id)));
        if message.qos == 2 && journal.is_mosquitto() {
            // Mosquitto forwards the message when it receives PUBREL, so later messages would overtake this one.
            journal.counts.note(Accepted::DeliveryBeforeRelease);
            self.send(&acknowledgement(Kind::Pubrel, id), Some((Kind::Pubcomp, id)));
        } else if message.qos == 2 {
            self.unreleased.push(id);
        }
    }

    pub(crate) fn subscribe(
        &mut self,
        id: u16,
        filters: &[Filter],
        identifier: Option<u32>,
        journal: &mut Journal,
    ) {
        let mut encoded = Vec::new();
        for filter in filters {
            let mut options = filter.options();
            if filter.is_shared() {
                self.groups.push((filter.text.clone(), identifier));
                if filter.qos == 2 && journal.is_mosquitto() {
                    journal.counts.note(Accepted::SharedQos);
                    options = Filter { qos: 1, ..filter.clone() }.options();
                }
            }
            encoded.push((journal.expand(&filter.text), options));
        }
        self.is_subscribing |= id != SILENT_ID;
        let properties = identifier.map(|identifier| Property::number(SUBSCRIPTION_ID, identifier));
        self.send(
            &self.profile.version.subscribe(id, properties.as_slice(), &encoded),
            Some((Kind::Suback, id)),
        );
    }

    /// Sends this acknowledgement for a selection of the messages that need it. If none does, selects from all messages.
    pub(crate) fn acknowledge_some(
        &mut self,
        kind: Kind,
        selection: Selection,
        journal: &mut Journal,
    ) -> Result<(), String> {
        let mut indexes: Vec<usize> = (0..self.in_flight.len()).collect();
        if self.in_flight.iter().any(|message| message.next == kind) {
            indexes.retain(|index| self.in_flight[*index].next == kind);
        }
        let Some(last) = indexes.len().checked_sub(1) else { return Ok(()) };
        let selected = match selection {
            Selection::Oldest => &indexes[..1],
            Selection::Middle => &indexes[last / 2..=last / 2],
            Selection::Newest => &indexes[last..],
            Selection::AllButOldest => &indexes[1..],
        };
        selected.iter().rev().for_each(|index| self.acknowledge(*index));
        while !self.is_blocked()
            && let Some(publish) = self.early.pop_front()
        {
            self.receive_publish(publish, journal)?;
        }
        Ok(())
    }

    /// Returns this acknowledgement for the oldest message for which it is wrong. A repeated PUBREC is not wrong.
    pub(crate) fn wrong_acknowledgement(&self, kind: Kind) -> Option<Vec<u8>> {
        let is_wrong = |message: &&InFlight| {
            message.next != kind && (message.next, kind) != (Kind::Pubcomp, Kind::Pubrec)
        };
        self.in_flight.iter().find(is_wrong).map(|message| acknowledgement(kind, message.id))
    }

    fn acknowledge(&mut self, index: usize) {
        let InFlight { id, next, .. } = self.in_flight[index];
        self.send(&acknowledgement(next, id), None);
        if next == Kind::Pubrec {
            self.in_flight[index].next = Kind::Pubrel;
        } else {
            self.in_flight.remove(index);
            self.withheld.remove(&id);
        }
    }

    fn acknowledge_all(&mut self) {
        while let Some(index) = self.in_flight.iter().position(|message| message.next != Kind::Pubrel) {
            self.acknowledge(index);
        }
    }

    /// Handles a packet, and fails if the server should not have sent it.
    pub(crate) fn receive(&mut self, packet: Packet, journal: &mut Journal) -> Result<(), String> {
        match packet {
            Packet::Publish(_) if self.awaited.contains(&(Kind::Connack, 0)) => {
                Err(format!("{packet} precedes CONNACK"))
            }
            Packet::Publish(publish) if journal.is_mosquitto() && self.is_early(&publish) => {
                journal.counts.note(Accepted::ReceiveMaximum);
                self.early_ids.insert(publish.id);
                self.early.push_back(publish);
                Ok(())
            }
            Packet::Publish(publish) => self.receive_publish(publish, journal),
            Packet::Control(control) if control.kind == Kind::Pubrel => {
                self.receive_release(&control, journal)
            }
            Packet::Control(control) => self.receive_response(control, journal),
        }
    }

    /// Returns true for a new message that exceeds the window. A group's messages would go to another member instead.
    fn is_early(&self, publish: &Publish) -> bool {
        let is_new = publish.message.qos > 0 && self.in_flight.iter().all(|message| message.id != publish.id);
        is_new && self.profile.is_manual && self.is_blocked() && self.groups.is_empty()
    }

    fn receive_response(&mut self, mut control: Control, journal: &mut Journal) -> Result<(), String> {
        let position = self.awaited.iter().position(|awaited| *awaited == (control.kind, control.id));
        self.awaited.remove(position.ok_or_else(|| format!("{control} is unexpected"))?);
        match control.kind {
            Kind::Pingresp => {
                if !self.profile.is_manual {
                    self.acknowledge_all();
                }
                return Ok(());
            }
            Kind::Connack => self.check_connack(&mut control, journal)?,
            Kind::Puback | Kind::Pubrec if control.codes == [0x10] && journal.is_mosquitto() => {
                journal.counts.note(Accepted::NoSubscribers);
                control.codes = vec![0];
            }
            Kind::Pubcomp if control.codes == [0x92] && self.is_repeating_release => {
                journal.counts.note(Accepted::RepeatedRelease);
                control.codes = vec![0];
            }
            _ => {}
        }
        if control.kind == Kind::Pubrec && self.unreleased.contains(&control.id) {
            self.unreleased.retain(|id| *id != control.id);
            self.send(&acknowledgement(Kind::Pubrel, control.id), Some((Kind::Pubcomp, control.id)));
        }
        let is_diagnostic = |property: &Property| [REASON_STRING, USER_PROPERTY].contains(&property.id);
        if control.properties.iter().any(is_diagnostic)
            && self.setting(REQUEST_PROBLEM_INFORMATION) != Some(0)
        {
            journal.counts.note(Accepted::Diagnostics);
            control.properties.retain(|property| !is_diagnostic(property));
        }
        if control.id != SILENT_ID {
            self.record_control(control.kind, control.to_string(), journal);
        }
        Ok(())
    }

    /// Checks and removes the properties of a CONNACK.
    fn check_connack(&mut self, connack: &mut Control, journal: &mut Journal) -> Result<(), String> {
        if connack.codes != [0] {
            return Err(format!("the connection was rejected with {connack}"));
        }
        if !connack.is_session_present && self.profile.version != Version::V31 {
            self.in_flight.clear();
        }
        if self.profile.version != Version::V5 {
            return Ok(());
        }
        let value = |id| number_of(&connack.properties, id);
        let features = [RETAIN_AVAILABLE, WILDCARDS_AVAILABLE, SUBSCRIPTION_IDS_AVAILABLE, SHARED_AVAILABLE];
        let lacks_feature =
            features.into_iter().any(|id| value(id) == Some(0)) || value(MAXIMUM_QOS).is_some();
        if lacks_feature || value(TOPIC_ALIAS_MAXIMUM) < Some(3) {
            return Err(format!("{connack} denies a feature"));
        }
        if connack.properties.iter().any(|property| property.id == ASSIGNED_CLIENT_ID)
            != self.profile.is_anonymous
        {
            return Err(format!("{connack} must assign a client ID exactly if the client has none"));
        }
        let requested = self.connect.as_ref().map_or(0, |connect| connect.expiry);
        let expected = if journal.is_mosquitto() { requested } else { requested.min(SESSION_EXPIRY_MAX) };
        if value(SESSION_EXPIRY).unwrap_or(requested) != expected {
            return Err(format!("{connack} does not grant a session expiry of {expected}"));
        }
        if expected != requested {
            journal.counts.note(Accepted::SessionExpiryLimit);
        }
        if !journal.is_mosquitto() {
            journal.counts.note(Accepted::ServerLimits);
        }
        connack.properties.clear();
        Ok(())
    }

    fn receive_release(&mut self, pubrel: &Control, journal: &mut Journal) -> Result<(), String> {
        let is_received = |message: &&mut InFlight| matches!(message.next, Kind::Pubrel | Kind::Pubcomp);
        let message = self.in_flight.iter_mut().filter(is_received).find(|message| message.id == pubrel.id);
        let message = message.filter(|_| pubrel.codes.iter().all(|code| *code == 0));
        let message = message.ok_or_else(|| format!("{pubrel} is unexpected"))?;
        message.next = Kind::Pubcomp;
        if self.profile.is_manual {
            let text = format!("PUBREL for {}", quoted(&message.payload));
            self.record_control(Kind::Pubrel, text, journal);
        } else {
            self.acknowledge_all();
        }
        Ok(())
    }

    fn receive_publish(&mut self, publish: Publish, journal: &mut Journal) -> Result<(), String> {
        let Publish { mut message, id, dup } = publish;
        let dup = !self.early_ids.remove(&id) && dup;
        self.resolve_alias(&mut message, journal)?;
        message.topic = message.topic.replace(&journal.token, TOKEN);
        if is_marker(&message) {
            self.marker.take_if(|payload| *payload == message.payload);
            return Ok(());
        }
        let is_resent = message.qos > 0 && self.track(&message, id)?;
        self.check_expiry(&mut message, dup, journal)?;
        let mut property_ids: Vec<u8> = message.properties.iter().map(|property| property.id).collect();
        property_ids.dedup();
        sort(&mut message.properties);
        let lane = self.lane(&message);
        if journal.is_mosquitto() && matches!(lane, Lane::Group(_)) && message.retain {
            journal.counts.note(Accepted::SharedRetained);
            return Ok(());
        }
        if matches!(lane, Lane::Group(_)) && message.qos > 0 {
            let copy = (lane.clone(), message.clone());
            if self.profile.is_manual {
                self.withheld.insert(id, copy);
            } else if let Some(index) = journal.orphans.iter().position(|orphan| *orphan == copy) {
                journal.counts.note(Accepted::SharedRedelivery);
                journal.orphans.remove(index);
                return Ok(());
            }
        }
        if journal.is_mosquitto() && matches!(lane, Lane::Subtree(..)) && is_unique(&message.payload) && !dup
        {
            for entry in journal.record.0.iter_mut().filter(|entry| entry.lane == lane) {
                if let Event::Delivery(earlier) = &mut entry.event
                    && earlier.message.payload == message.payload
                {
                    journal.counts.note(Accepted::OverlapCopies);
                    earlier.merge(message);
                    return Ok(());
                }
            }
        }
        let event = Event::Delivery(Delivery { message, dup, is_resent });
        journal.record.0.push(Entry { client: self.index, lane, event, packet_id: id, property_ids });
        Ok(())
    }

    /// Starts the exchange for a message with QoS 1 or 2, or returns true if it has already been started.
    fn track(&mut self, message: &Message, id: u16) -> Result<bool, String> {
        if let Some(earlier) = self.in_flight.iter().find(|earlier| earlier.id == id) {
            let is_same =
                earlier.payload == message.payload && matches!(earlier.next, Kind::Puback | Kind::Pubrec);
            return if is_same {
                Ok(true)
            } else {
                Err(format!("{message} has packet identifier {id}, which is in use"))
            };
        }
        let next = if message.qos == 1 { Kind::Puback } else { Kind::Pubrec };
        self.in_flight.push(InFlight { id, payload: message.payload.clone(), next });
        Ok(false)
    }

    /// Acknowledges new messages. With a Receive Maximum, the client first waits for a PINGRESP, so that it notices
    /// if the server sends too many.
    pub(crate) fn respond(&mut self, journal: &Journal) -> Result<(), String> {
        let maximum = self.profile.window().filter(|_| !journal.is_mosquitto());
        if maximum.is_some_and(|maximum| self.in_flight.len() > maximum.into()) {
            return Err(format!("{} unacknowledged messages exceed the window", self.in_flight.len()));
        }
        if self.profile.is_manual || self.in_flight.iter().all(|message| message.next == Kind::Pubrel) {
            return Ok(());
        }
        if maximum.is_none() {
            self.acknowledge_all();
        } else if !self.awaited.contains(&(Kind::Pingresp, 0)) {
            self.ping();
        }
        Ok(())
    }

    fn resolve_alias(&mut self, message: &mut Message, journal: &mut Journal) -> Result<(), String> {
        let Some(alias) = number_of(&message.properties, TOPIC_ALIAS) else { return Ok(()) };
        if !message.topic.is_empty() && (1..=self.setting(TOPIC_ALIAS_MAXIMUM).unwrap_or(0)).contains(&alias)
        {
            self.server_aliases.insert(alias, message.topic.clone());
        }
        let topic =
            self.server_aliases.get(&alias).ok_or_else(|| format!("{message} has an invalid topic alias"))?;
        message.topic.clone_from(topic);
        message.properties.retain(|property| property.id != TOPIC_ALIAS);
        journal.counts.note(Accepted::ServerAlias);
        Ok(())
    }

    /// Checks that the remaining expiry interval fits the age of the message, and restores the original interval.
    fn check_expiry(&self, message: &mut Message, dup: bool, journal: &Journal) -> Result<(), String> {
        let Some(remaining) = message.expiry() else { return Ok(()) };
        // A server may encode a packet long before a client's acknowledgement lets it send the packet.
        let accepted_at =
            journal.accepted_at.get(&message.payload).filter(|_| !dup && !self.profile.can_block());
        let age_min = accepted_at.map_or(0, |at| journal.step_started_at.duration_since(*at).as_secs());
        let age_max = journal.started_at.elapsed().as_secs() + 2;
        let age = u64::from(LONG).checked_sub(remaining.into());
        if !age.is_some_and(|age| (age_min.saturating_sub(1)..=age_max).contains(&age)) {
            return Err(format!(
                "{message} has the wrong expiry interval for an age of {age_min} to {age_max} s"
            ));
        }
        message.properties.retain(|property| property.id != MESSAGE_EXPIRY);
        message.properties.push(Property::number(MESSAGE_EXPIRY, LONG));
        Ok(())
    }

    fn lane(&self, message: &Message) -> Lane {
        let identifier = number_of(&message.properties, SUBSCRIPTION_ID);
        match self.groups.iter().find(|(_, its_identifier)| *its_identifier == identifier) {
            Some((filter, _)) => Lane::Group(filter.clone()),
            None if message.retain && self.is_subscribing => Lane::Retained(self.index),
            None => Lane::Subtree(self.index, subtree(&message.topic).to_owned()),
        }
    }

    /// Returns the value of a property of the client's CONNECT.
    fn setting(&self, id: u8) -> Option<u32> {
        self.connect.as_ref().and_then(|connect| number_of(&connect.properties, id))
    }

    fn record_control(&self, kind: Kind, text: String, journal: &mut Journal) {
        let lane = Lane::Control(self.index, kind);
        let event = Event::Control(text);
        journal.record.0.push(Entry {
            client: self.index,
            lane,
            event,
            packet_id: 0,
            property_ids: Vec::new(),
        });
    }
}
