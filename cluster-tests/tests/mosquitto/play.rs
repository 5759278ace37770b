//! Plays the steps of a scenario against one server.
//!
//! A step starts only when the previous one has taken full effect, and the protocol shows when that is:
//!
//! - An acknowledgement shows that a message has been accepted.
//! - A *witness*, an additional client that subscribes to the topic of every will, shows that a will has been published.
//! - Mosquitto handles one packet at a time, so a PINGRESP follows all messages that a step has caused.
//! - Banyan delivers asynchronously, so the clients wait for as many packets as Mosquitto has sent. A surplus packet
//!   appears in the same or a later step, at the latest before a marker.

use std::collections::HashMap;
use std::future::poll_fn;
use std::task::Poll;
use std::time::{Duration, Instant, UNIX_EPOCH};

use tokio::time::{sleep, timeout};

use crate::accepted::{Accepted, Counts};
use crate::client::{Client, Journal, MARKER, SILENT_ID, is_marker};
use crate::connection::Connection;
use crate::malformed::Violation;
use crate::packet::{Control, Kind, Message, Packet, Version, acknowledgement, frame};
use crate::record::{Entry, Lane, Record};
use crate::scenario::{
    Action, BURST, Connect, Ending, Filter, LONG, PACKET_SIZE_MAX, Profile, Request, Retry, SHORT_DELAY,
    SHORT_EXPIRY, Step, TOKEN,
};
use crate::servers::Server;
use crate::wire::{Property, SESSION_EXPIRY, properties};

/// The time beyond the end of a timer after which it must have taken effect. Mosquitto rounds up by a second.
const TIMER_MARGIN: Duration = Duration::from_secs(2);
/// The time by which a server's timer may appear to be early, because the server reads its clock at another moment.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(250);
const PROTOCOL_ERROR: u8 = 0x82;
const SESSION_TAKEN_OVER: u8 = 0x8e;

/// The reason why a step was not completed.
pub(crate) enum Error {
    /// The server violated the protocol, or did not send a packet in time.
    Fault(String),
    /// The machine was too slow for a step that must finish before a timer, so the result proves nothing.
    TooSlow,
}

impl From<String> for Error {
    fn from(fault: String) -> Error {
        Error::Fault(fault)
    }
}

pub(crate) struct Player<'a> {
    server: &'a Server,
    /// The timeout for each expected packet.
    patience: Duration,
    /// The scenario's clients, followed by the witness.
    clients: Vec<Client>,
    /// The will of each client that has not been published because of its long delay.
    delayed_wills: HashMap<usize, Message>,
    watched_topics: Vec<String>,
    marker_count: u32,
    journal: Journal,
}

impl<'a> Player<'a> {
    pub(crate) fn new(
        server: &'a Server,
        profiles: &[Profile],
        token: String,
        patience: Duration,
    ) -> Player<'a> {
        let profiles = profiles.iter().copied().chain([Profile::plain(Version::V5)]);
        let journal = Journal {
            product: server.product,
            token,
            record: Record::default(),
            counts: Counts::default(),
            started_at: Instant::now(),
            step_started_at: Instant::now(),
            accepted_at: HashMap::new(),
            orphans: Vec::new(),
        };
        Player {
            server,
            patience,
            clients: profiles.enumerate().map(|(index, profile)| Client::new(index, profile)).collect(),
            delayed_wills: HashMap::new(),
            watched_topics: Vec::new(),
            marker_count: 0,
            journal,
        }
    }

    /// Returns the record of the last step, even if that step failed.
    pub(crate) fn record(&self) -> &Record {
        &self.journal.record
    }

    pub(crate) fn clear_record(&mut self) {
        self.journal.record = Record::default();
    }

    pub(crate) fn counts(&self) -> &Counts {
        &self.journal.counts
    }

    /// Plays a step, and waits until the clients have received at least `expected_count` packets.
    pub(crate) async fn play(&mut self, step: &Step, expected_count: usize) -> Result<(), Error> {
        self.clear_record();
        self.journal.step_started_at = Instant::now();
        self.clients.iter_mut().for_each(|client| client.is_subscribing = false);
        let client = step.client;
        match &step.action {
            Action::Connect { connect, birth } => self.connect(client, connect, birth.as_ref()).await?,
            Action::Send(requests) => self.send(client, requests).await?,
            Action::Retry(message, retry) => self.retry(client, message, *retry).await?,
            Action::Burst(message) => self.send(client, &burst(message)).await?,
            Action::Acknowledge(kind, selection) => {
                self.clients[client].acknowledge_some(*kind, *selection, &mut self.journal)?;
            }
            Action::Close(ending) => self.close(client, *ending).await?,
            Action::Interrupt => self.interrupt(client).await?,
            Action::Reject(violation) => self.reject(client, violation).await?,
            Action::Marker(level) => self.marker(client, level).await?,
        }
        self.settle().await?;
        if self.journal.is_mosquitto() {
            self.clients.iter_mut().filter(|client| client.connection.is_some()).for_each(Client::ping);
        }
        let missing = |journal: &Journal| match journal.orphans.first() {
            Some((_, message)) => Some(format!("no other member has received {message}")),
            None => (journal.record.0.len() < expected_count).then(|| "packets are missing".to_owned()),
        };
        Ok(self.exchange(self.patience, missing).await?)
    }

    /// Disconnects all clients, so that no will is published.
    pub(crate) async fn finish(&mut self) -> Result<(), Error> {
        for mut connection in self.clients.iter_mut().filter_map(|client| client.connection.take()) {
            connection.queue(&[0xe0, 0]);
            connection.flush().await?;
        }
        Ok(())
    }

    async fn connect(
        &mut self,
        client: usize,
        connect: &Connect,
        birth: Option<&Message>,
    ) -> Result<(), String> {
        if let Some(will) = &connect.will {
            self.watch(&will.topic, connect.edge + 1).await?;
        }
        let mut replaced = None;
        if self.clients[client].connection.is_some() {
            if self.journal.is_mosquitto() && self.settings(client).will.is_some() {
                self.journal.counts.note(Accepted::TakeoverWill);
                self.close(client, Ending::Fin).await?;
            } else {
                replaced = Some(self.detach(client).await?);
            }
        }
        let will =
            self.delayed_wills.remove(&client).filter(|_| connect.clean && self.journal.is_mosquitto());
        if let Some(will) = will {
            self.journal.counts.note(Accepted::WillAtSessionEnd);
            self.publish_as_witness(will).await?;
        }
        self.open(client, connect).await?;
        let birth = birth.map(|message| Request::Publish { message: message.clone(), alias: None });
        self.send(client, birth.as_slice()).await?;
        if let Some(connection) = replaced {
            let last = self
                .drain(connection)
                .await
                .map_err(|error| format!("c{client}'s old connection: {error}"))?;
            self.check_disconnect(client, last, &[SESSION_TAKEN_OVER])?;
        }
        Ok(())
    }

    async fn open(&mut self, client: usize, connect: &Connect) -> Result<(), String> {
        let Profile { version, has_size_limit, .. } = self.clients[client].profile;
        let size_max = has_size_limit.then_some(PACKET_SIZE_MAX);
        let connection = Connection::open(self.server.address(connect.edge), version, size_max).await?;
        self.clients[client].start(connection, connect, &mut self.journal);
        Ok(())
    }

    /// Subscribes the witness to the topic of a will.
    async fn watch(&mut self, topic: &str, edge: usize) -> Result<(), String> {
        if self.watched_topics.iter().any(|watched| watched == topic) {
            return Ok(());
        }
        let witness = self.witness();
        if self.watched_topics.is_empty() {
            let connect =
                Connect { edge, clean: true, expiry: 0, will: None, will_delay: 0, properties: Vec::new() };
            self.open(witness, &connect).await?;
        }
        self.watched_topics.push(topic.to_owned());
        let filter = Filter {
            text: topic.to_owned(),
            retain_as_published: true,
            retain_handling: 2,
            ..Filter::default()
        };
        self.clients[witness].subscribe(SILENT_ID, &[filter], None, &mut self.journal);
        self.settle().await
    }

    /// Publishes a will on behalf of Mosquitto, without recording the acknowledgements.
    async fn publish_as_witness(&mut self, message: Message) -> Result<(), String> {
        let witness = self.witness();
        self.clients[witness].publish(SILENT_ID, &message, None, &mut self.journal);
        self.clients[witness].ping();
        self.settle().await
    }

    async fn send(&mut self, client: usize, requests: &[Request]) -> Result<(), String> {
        self.clients[client].request(requests, &mut self.journal);
        self.settle().await?;
        for request in requests {
            let Request::Publish { message, .. } = request else { continue };
            match message.expiry() {
                Some(SHORT_EXPIRY) => outlast(SHORT_EXPIRY).await,
                Some(_) => _ = self.journal.accepted_at.insert(message.payload.clone(), Instant::now()),
                None => {}
            }
        }
        Ok(())
    }

    /// Plays a whole QoS 2 exchange, because the servers forward the message at different points of it.
    async fn retry(&mut self, client: usize, message: &Message, retry: Retry) -> Result<(), String> {
        const ID: u16 = 1;
        let version = self.clients[client].profile.version;
        let message = self.journal.expand_message(message);
        self.call(client, &version.publish(&message, ID, false), (Kind::Pubrec, ID)).await?;
        if matches!(retry, Retry::PublishAfterReconnect | Retry::ReleaseAfterReconnect) {
            self.resume_elsewhere(client).await?;
        }
        let mut pubrel = acknowledgement(Kind::Pubrel, ID);
        match retry {
            Retry::Publish | Retry::PublishAfterReconnect => {
                self.call(client, &version.publish(&message, ID, true), (Kind::Pubrec, ID)).await?;
            }
            Retry::Release => self.call(client, &pubrel, (Kind::Pubcomp, ID)).await?,
            Retry::ReleaseAfterReconnect => {}
        }
        if version == Version::V31 && matches!(retry, Retry::Release | Retry::ReleaseAfterReconnect) {
            pubrel[0] |= 0x08;
        }
        self.clients[client].is_repeating_release = matches!(retry, Retry::Release);
        self.call(client, &pubrel, (Kind::Pubcomp, ID)).await?;
        self.clients[client].is_repeating_release = false;
        Ok(())
    }

    async fn resume_elsewhere(&mut self, client: usize) -> Result<(), String> {
        let old = self.settings(client);
        let connect = Connect { edge: old.edge + 1, clean: false, ..old };
        let mut connection = self.detach(client).await?;
        connection.shut_down().await?;
        self.drain(connection).await.map_err(|error| format!("c{client}: {error}"))?;
        self.open(client, &connect).await?;
        self.settle().await
    }

    async fn interrupt(&mut self, client: usize) -> Result<(), Error> {
        let start = Instant::now();
        self.resume_elsewhere(client).await?;
        if start.elapsed() + CLOCK_TOLERANCE >= seconds(SHORT_DELAY) {
            return Err(Error::TooSlow);
        }
        outlast(SHORT_DELAY).await;
        Ok(())
    }

    async fn close(&mut self, client: usize, ending: Ending) -> Result<(), String> {
        let connect = self.settings(client);
        let witness = self.witness();
        if self.journal.is_mosquitto() && connect.will_wait() == SHORT_DELAY {
            next_will_slot().await;
        }
        let connection = self.detach(client).await?;
        let start = Instant::now();
        self.end(client, connection, ending).await.map_err(|error| format!("c{client}: {error}"))?;
        match connect.will.as_ref().filter(|_| ending.keeps_will()) {
            Some(will) if connect.will_wait() >= LONG => _ = self.delayed_wills.insert(client, will.clone()),
            Some(_) => {
                let missing = |journal: &Journal| {
                    let is_will =
                        |entry: &Entry| matches!(entry.lane, Lane::Subtree(client, _) if client == witness);
                    (!journal.record.0.iter().any(is_will)).then(|| "the will is missing".to_owned())
                };
                let wait = seconds(connect.will_wait());
                self.exchange(self.patience + wait, missing).await?;
                if !self.journal.is_mosquitto() && start.elapsed() + CLOCK_TOLERANCE < wait {
                    return Err(format!("the will was published after only {:?}", start.elapsed()));
                }
            }
            None => {}
        }
        if connect.expiry == SHORT_EXPIRY {
            outlast(SHORT_EXPIRY).await;
        }
        Ok(())
    }

    /// Ends a connection, and waits until the server has closed its side.
    async fn end(&mut self, client: usize, mut connection: Connection, ending: Ending) -> Result<(), String> {
        let version = self.clients[client].profile.version;
        let mut is_violation = false;
        match ending {
            Ending::Disconnect => connection.queue(&[0xe0, 0]),
            Ending::DisconnectWithWill => connection.queue(&[0xe0, 1, 0x04]),
            Ending::DisconnectAndExpire => {
                connection
                    .queue(&frame(0xe0, &[&[0], &properties(&[Property::number(SESSION_EXPIRY, 0_u32)])]));
            }
            Ending::Fin => connection.shut_down().await?,
            Ending::Reset => return connection.reset(),
            Ending::Violation(violation)
                if violation.is_missed_by_mosquitto && self.journal.is_mosquitto() =>
            {
                self.journal.counts.note(Accepted::MissedViolation);
                connection.shut_down().await?;
            }
            Ending::Violation(violation) => {
                connection.queue(&(violation.encode)(version, &self.journal.token))
            }
            Ending::WrongAcknowledgement(kind) => match self.clients[client].wrong_acknowledgement(kind) {
                Some(packet) => {
                    connection.queue(&packet);
                    is_violation = true;
                }
                None => connection.shut_down().await?,
            },
        }
        match (ending, self.drain(connection).await?) {
            (Ending::Violation(violation), last) => self.check_disconnect(client, last, violation.codes),
            (_, last) if is_violation => self.check_disconnect(client, last, &[PROTOCOL_ERROR]),
            // A server cannot tell whether a client that has closed its socket still reads.
            (Ending::Fin | Ending::WrongAcknowledgement(_), Some(Control { kind: Kind::Disconnect, .. }))
            | (_, None) => Ok(()),
            (_, Some(control)) => Err(format!("{control} is unexpected")),
        }
    }

    /// Checks that the server told an MQTT 5 client why it closed the connection, and sent nothing to any other.
    fn check_disconnect(&mut self, client: usize, last: Option<Control>, codes: &[u8]) -> Result<(), String> {
        let is_correct = match &last {
            Some(control) => control.kind == Kind::Disconnect && codes.contains(&control.codes[0]),
            None => self.clients[client].profile.version != Version::V5,
        };
        self.check_last_packet(is_correct, last, Kind::Disconnect, codes)
    }

    async fn reject(&mut self, client: usize, violation: &Violation) -> Result<(), String> {
        let version = self.clients[client].profile.version;
        let mut connection = Connection::open(self.server.address(client), version, None).await?;
        connection.queue(&(violation.encode)(version, &self.journal.token));
        let last = self.drain(connection).await?;
        // MQTT 5 makes the CONNACK optional. Earlier versions require it if they have a code, and otherwise forbid it.
        let has_old_code = violation.codes[0] < 0x80;
        let is_correct = match &last {
            Some(control) => {
                let is_allowed = has_old_code || version == Version::V5;
                is_allowed && control.kind == Kind::Connack && violation.codes.contains(&control.codes[0])
            }
            None => !has_old_code,
        };
        self.check_last_packet(is_correct, last, Kind::Connack, violation.codes)
    }

    fn check_last_packet(
        &mut self,
        is_correct: bool,
        last: Option<Control>,
        kind: Kind,
        codes: &[u8],
    ) -> Result<(), String> {
        if !is_correct && self.journal.is_mosquitto() {
            self.journal.counts.note(Accepted::ClosingReason);
        } else if !is_correct {
            let last = last.map_or("no packet".to_owned(), |control| control.to_string());
            return Err(format!(
                "the connection was closed with {last}; the codes for {kind} are {codes:02x?} (hex)"
            ));
        }
        Ok(())
    }

    async fn marker(&mut self, client: usize, level: &str) -> Result<(), String> {
        if self.clients[client].is_blocked() {
            self.clients[client].ping();
            return Ok(());
        }
        self.marker_count += 1;
        let text = format!("{level}/{TOKEN}/marker");
        let topic = self.journal.expand(&text);
        let payload = format!("{MARKER}{}", self.marker_count).into_bytes();
        let sender = &mut self.clients[client];
        let version = sender.profile.version;
        sender.subscribe(SILENT_ID, &[Filter { text, ..Filter::default() }], None, &mut self.journal);
        sender.marker = Some(payload.clone());
        sender.send(
            &version.publish(&Message { topic: topic.clone(), payload, ..Message::default() }, 0, false),
            None,
        );
        self.settle().await?;
        self.call(client, &version.unsubscribe(SILENT_ID, &[topic]), (Kind::Unsuback, SILENT_ID)).await
    }

    /// Takes a client's connection, once the server has read all acknowledgements from it.
    async fn detach(&mut self, client: usize) -> Result<Connection, String> {
        self.clients[client].ping();
        self.settle().await?;
        let connection = self.clients[client].connection.take().expect("the client has just been pinged");
        let mut orphans: Vec<_> = std::mem::take(&mut self.clients[client].withheld).into_values().collect();
        // A group ends with its last member.
        orphans.retain(|(lane, _)| self.clients.iter().any(|other| other.is_member(lane)));
        if !self.journal.is_mosquitto() {
            self.journal.orphans.extend(orphans);
        }
        Ok(connection)
    }

    /// Waits until the server closes a connection, and returns its DISCONNECT or CONNACK.
    async fn drain(&self, mut connection: Connection) -> Result<Option<Control>, String> {
        connection.flush().await?;
        let mut last = None;
        loop {
            let packet = timeout(self.patience, poll_fn(|context| connection.poll_packet(context))).await;
            match packet.map_err(|_| format!("the connection is still open after {:?}", self.patience))?? {
                None => return Ok(last),
                Some(Packet::Publish(publish)) if is_marker(&publish.message) => {}
                Some(Packet::Control(control))
                    if last.is_none() && (control.kind == Kind::Disconnect || is_rejection(&control)) =>
                {
                    last = Some(control);
                }
                Some(packet) => return Err(format!("{packet} arrived instead of the end of the connection")),
            }
        }
    }

    async fn call(&mut self, client: usize, packet: &[u8], response: (Kind, u16)) -> Result<(), String> {
        self.clients[client].send(packet, Some(response));
        self.settle().await
    }

    /// Exchanges packets until every request has its response.
    async fn settle(&mut self) -> Result<(), String> {
        self.exchange(self.patience, |_| None).await
    }

    /// Exchanges packets until every request has its response and `missing` finds nothing missing in the journal.
    async fn exchange(
        &mut self,
        patience: Duration,
        missing: impl Fn(&Journal) -> Option<String>,
    ) -> Result<(), String> {
        loop {
            for connection in self.clients.iter_mut().filter_map(|client| client.connection.as_mut()) {
                connection.flush().await?;
            }
            let outstanding = self.clients.iter().find_map(Client::outstanding);
            let Some(problem) = outstanding.or_else(|| missing(&self.journal)) else { return Ok(()) };
            let next = poll_fn(|context| {
                for (index, client) in self.clients.iter_mut().enumerate() {
                    if let Some(Poll::Ready(packet)) =
                        client.connection.as_mut().map(|open| open.poll_packet(context))
                    {
                        return Poll::Ready((index, packet));
                    }
                }
                Poll::Pending
            });
            let (index, packet) =
                timeout(patience, next).await.map_err(|_| format!("{problem} after {patience:?}"))?;
            let client = &mut self.clients[index];
            packet
                .and_then(|packet| packet.ok_or_else(|| "the server closed the connection".to_owned()))
                .and_then(|packet| client.receive(packet, &mut self.journal))
                .and_then(|()| client.respond(&self.journal))
                .map_err(|error| format!("c{index}: {error}"))?;
        }
    }

    fn settings(&self, client: usize) -> Connect {
        self.clients[client].connect.clone().expect("the rules admit only steps of connected clients")
    }

    fn witness(&self) -> usize {
        self.clients.len() - 1
    }
}

fn burst(message: &Message) -> Vec<Request> {
    let numbered = |number| {
        let payload = [message.payload.clone(), format!("-{number}").into_bytes()].concat();
        Request::Publish { message: Message { payload, ..message.clone() }, alias: None }
    };
    (0..BURST).map(numbered).collect()
}

fn is_rejection(control: &Control) -> bool {
    control.kind == Kind::Connack && control.codes != [0]
}

/// Sleeps until a timer that has already been started must have taken effect.
async fn outlast(interval: u32) {
    sleep(seconds(interval) + TIMER_MARGIN).await;
}

/// Sleeps until a second in which delayed wills may start. Mosquitto holds back a due will until all newer wills with
/// the same delay are due, so a steady stream of them from concurrent scenarios would postpone it indefinitely.
async fn next_will_slot() {
    let period = u64::from(SHORT_DELAY) + 2;
    while !UNIX_EPOCH.elapsed().expect("the clock is after 1970").as_secs().is_multiple_of(period) {
        sleep(Duration::from_millis(100)).await;
    }
}

fn seconds(count: u32) -> Duration {
    Duration::from_secs(count.into())
}
