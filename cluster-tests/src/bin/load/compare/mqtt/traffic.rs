//! Publishers that send numbered messages with QoS 1, and subscribers that must each receive every message exactly
//! once and in its publisher's order.

use std::cell::Cell;
use std::io::Write;
use std::time::{Duration, Instant};

use futures_util::TryStreamExt;
use futures_util::stream::FuturesUnordered;
use rand::RngExt;
use rand::distr::Alphanumeric;
use tokio::sync::Semaphore;

use super::Setup;
use super::client::{Client, Packet, QoS, unexpected};
use super::failure::{Failure, within};

/// A payload is the JSON object `{"id":"<publisher><sequence number>","text":"<random letters>"}`.
const BEFORE_ID: &[u8] = br#"{"id":""#;
/// Number of hexadecimal digits of the ID: half for the publisher and half for the sequence number.
const ID_DIGITS: usize = 16;
const BEFORE_TEXT: &[u8] = br#"","text":""#;
const AFTER_TEXT: &[u8] = br#""}"#;
/// Size of a payload with an empty text.
pub(super) const PAYLOAD_BYTES_MIN: usize =
    BEFORE_ID.len() + ID_DIGITS + BEFORE_TEXT.len() + AFTER_TEXT.len();
/// Number of different texts; enough that a server cannot compress one payload by reference to its neighbors.
const TEXTS: usize = 1 << 20;

/// The topics and subscriptions of a load.
pub(super) struct Topology {
    /// The topic of each publisher.
    pub(super) topics: Vec<String>,
    /// A filter that matches all topics.
    pub(super) filter: &'static str,
    pub(super) subscribers: usize,
    pub(super) subscription_qos: QoS,
}

/// The connected clients of a load.
pub(super) struct Traffic {
    publishers: Vec<Publisher>,
    subscribers: Vec<Subscriber>,
    payloads: Payloads,
    timeout: Duration,
}

impl Traffic {
    /// Connects the clients and subscribes.
    pub(super) async fn connect(
        address: &str,
        topology: &Topology,
        setup: &Setup<'_>,
    ) -> Result<Traffic, Failure> {
        let timeout = setup.options.timeout_seconds;
        within(timeout, "connecting the publishers and subscribers", async {
            let publishers = Client::connect_many(address, "publisher", topology.topics.len()).await?;
            let mut subscribers = Client::connect_many(address, "subscriber", topology.subscribers).await?;
            let qos = topology.subscription_qos;
            Client::subscribe_many(&mut subscribers, qos, |_| vec![topology.filter.to_owned()]).await?;
            let publisher = |(index, (client, topic))| Publisher { client, topic, index, sequence: 0 };
            let subscriber = |client| Subscriber { client, qos, order: Order::new(topology.topics.len()) };
            Ok(Traffic {
                publishers: (0..)
                    .zip(publishers.into_iter().zip(topology.topics.clone()))
                    .map(publisher)
                    .collect(),
                subscribers: subscribers.into_iter().map(subscriber).collect(),
                payloads: Payloads::new(setup.payload_bytes),
                timeout,
            })
        })
        .await
    }

    /// Publishes for `duration` with `window` unacknowledged messages per publisher, waits until every message has been
    /// acknowledged and delivered, and returns the number of deliveries.
    pub(super) async fn run_turn(&mut self, window: u16, duration: Duration) -> Result<u64, Failure> {
        let subscribers = self.subscribers.len() as u32;
        let backlog = backlog_max(self.publishers.len() as u32, window.into()) * subscribers;
        let turn = Turn {
            until: Instant::now() + duration,
            window: window.into(),
            subscribers,
            backlog: Semaphore::new(backlog as usize),
            expected: Cell::new(0),
            delivered: Cell::new(0),
        };
        let payloads = &self.payloads;
        let publishing: FuturesUnordered<_> =
            self.publishers.iter_mut().map(|publisher| publisher.run(&turn, payloads)).collect();
        let mut receiving: FuturesUnordered<_> =
            self.subscribers.iter_mut().map(|subscriber| subscriber.run(&turn, payloads.bytes)).collect();
        let completed = async {
            publishing.try_collect::<()>().await?;
            turn.reserve(backlog).await;
            Ok(())
        };
        let result = within(duration + self.timeout, "publishing", async {
            tokio::select! {
                result = completed => result,
                result = receiving.try_next() => result.map(drop),
            }
        });
        match result.await {
            Ok(()) => Ok(turn.delivered.get()),
            Err(Failure::TimedOut { step, timeout }) => {
                let arrived =
                    format!("{} of {} deliveries arrived", turn.delivered.get(), turn.expected.get());
                Err(Failure::TimedOut { step: format!("{step} ({arrived})"), timeout })
            }
            Err(failure) => Err(failure),
        }
    }
}

/// Returns the number of messages that may be published but not yet delivered. Without a limit, the publishers would
/// outrun the subscribers, and the load would measure the server's queues.
fn backlog_max(publishers: u32, window: u32) -> u32 {
    // A single publisher waits for the deliveries, so that the window determines how many messages share a write.
    if publishers == 1 { window } else { 2 * publishers * window }
}

/// The state that the clients share during a turn.
struct Turn {
    until: Instant,
    window: u32,
    subscribers: u32,
    /// One permit for each additional delivery that may be outstanding.
    backlog: Semaphore,
    expected: Cell<u64>,
    delivered: Cell<u64>,
}

impl Turn {
    async fn reserve(&self, deliveries: u32) {
        self.backlog.acquire_many(deliveries).await.expect("the semaphore is never closed").forget();
    }
}

struct Publisher {
    client: Client,
    topic: String,
    index: u32,
    /// Sequence number of the next message.
    sequence: u32,
}

impl Publisher {
    async fn run(&mut self, turn: &Turn, payloads: &Payloads) -> Result<(), Failure> {
        let mut payload = Vec::new();
        let mut in_flight = 0;
        loop {
            let count = turn.window - in_flight;
            let deliveries = count * turn.subscribers;
            turn.reserve(deliveries).await;
            turn.expected.set(turn.expected.get() + u64::from(deliveries));
            for _ in 0..count {
                payloads.write(self.index, self.sequence, &mut payload);
                self.client.queue_publish(&self.topic, &payload, false);
                self.sequence += 1;
            }
            in_flight = turn.window - self.acknowledgements(turn.window).await?;
            if Instant::now() > turn.until {
                break;
            }
        }
        while in_flight > 0 {
            in_flight -= self.acknowledgements(in_flight).await?;
        }
        Ok(())
    }

    /// Waits for a PUBACK, and returns the number of those that have arrived.
    async fn acknowledgements(&mut self, in_flight: u32) -> Result<u32, Failure> {
        self.client.expect(&Packet::PubAck).await?;
        let mut count = 1;
        while let Some(packet) = self.client.receive_buffered()? {
            if packet != Packet::PubAck || count == in_flight {
                return Err(unexpected(&packet, "one PUBACK for each message"));
            }
            count += 1;
        }
        Ok(count)
    }
}

struct Subscriber {
    client: Client,
    qos: QoS,
    order: Order,
}

impl Subscriber {
    /// Receives messages until it is canceled or fails.
    async fn run(&mut self, turn: &Turn, payload_bytes: usize) -> Result<(), Failure> {
        let has_packet_id = self.qos == QoS::AtLeastOnce;
        loop {
            match self.client.receive().await? {
                Packet::Publish(message)
                    if message.payload.len() == payload_bytes
                        && message.packet_id.is_some() == has_packet_id =>
                {
                    self.order.check(&message.payload)?;
                }
                other => {
                    let expected = format!("a message of {payload_bytes} bytes with QoS {}", self.qos as u8);
                    return Err(unexpected(&other, &expected));
                }
            }
            turn.delivered.set(turn.delivered.get() + 1);
            turn.backlog.add_permits(1);
        }
    }
}

/// The sequence number that a subscriber expects next from each publisher.
struct Order(Vec<u32>);

impl Order {
    fn new(publishers: usize) -> Order {
        Order(vec![0; publishers])
    }

    fn check(&mut self, payload: &[u8]) -> Result<(), Failure> {
        let unknown = || Failure::Failed(format!("received the unknown payload {}", payload.escape_ascii()));
        let digits = payload.get(BEFORE_ID.len()..BEFORE_ID.len() + ID_DIGITS).ok_or_else(unknown)?;
        let id = std::str::from_utf8(digits).ok().and_then(|digits| u64::from_str_radix(digits, 16).ok());
        let id = id.ok_or_else(unknown)?;
        let publisher = (id >> 32) as usize;
        let sequence = id as u32;
        let expected = self.0.get_mut(publisher).ok_or_else(unknown)?;
        if sequence != *expected {
            return Err(Failure::Failed(format!(
                "expected message {expected} of publisher {publisher}, but received message {sequence}"
            )));
        }
        *expected += 1;
        Ok(())
    }
}

/// A generator of payloads of one size.
pub(super) struct Payloads {
    bytes: usize,
    /// Every text is a slice of these letters.
    letters: Vec<u8>,
}

impl Payloads {
    /// Creates a generator of payloads of `bytes` bytes, which must be at least [`PAYLOAD_BYTES_MIN`].
    pub(super) fn new(bytes: usize) -> Payloads {
        Payloads { bytes, letters: rand::rng().sample_iter(Alphanumeric).take(TEXTS + bytes).collect() }
    }

    /// Replaces the content of `payload` with that of a message.
    pub(super) fn write(&self, publisher: u32, sequence: u32, payload: &mut Vec<u8>) {
        payload.clear();
        payload.extend_from_slice(BEFORE_ID);
        write!(payload, "{publisher:08x}{sequence:08x}").expect("a vector accepts every write");
        payload.extend_from_slice(BEFORE_TEXT);
        payload.extend_from_slice(
            &self.letters[rand::random_range(0..TEXTS)..][..self.bytes - PAYLOAD_BYTES_MIN],
        );
        payload.extend_from_slice(AFTER_TEXT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_repeated_or_unknown_message_fails_the_load() {
        let payloads = Payloads::new(64);
        let passes = |messages: &[(u32, u32)]| {
            let mut order = Order::new(2);
            let mut payload = Vec::new();
            messages.iter().all(|&(publisher, sequence)| {
                payloads.write(publisher, sequence, &mut payload);
                assert_eq!(payload.len(), 64);
                serde_json::from_slice::<serde_json::Value>(&payload).unwrap();
                order.check(&payload).is_ok()
            })
        };
        assert!(passes(&[(0, 0), (1, 0), (1, 1), (0, 1)]));
        assert!(!passes(&[(0, 0), (0, 2)]));
        assert!(!passes(&[(0, 0), (0, 0)]));
        assert!(!passes(&[(2, 0)]));
    }
}
