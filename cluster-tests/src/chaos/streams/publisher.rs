//! The publisher of a stream, which sends bursts of messages and leaves each edge in the middle of a burst.

use std::io;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;
use tokio::time::sleep;

use super::check::Message;
use crate::chaos::mqtt_clients::{ProtocolErrors, in_time};
use crate::mqtt::{QoS, Session};

/// Number of topics of a stream.
const TOPICS: usize = 3;
/// Number of messages that are in flight together. Every burst uses all topics.
const BURST: RangeInclusive<usize> = TOPICS..=2 * TOPICS;
/// Delay between two bursts.
const DELAY: Duration = Duration::from_millis(700);

/// The messages of one publisher.
pub(super) struct Stream {
    pub(super) qos: QoS,
    pub(super) topics: [String; TOPICS],
    pub(super) sent: Vec<Message>,
    /// Number of packets that the publisher has resent.
    pub(super) resent: usize,
}

impl Stream {
    pub(super) fn new(application: &str, qos: QoS) -> Stream {
        let topics = std::array::from_fn(|number| format!("{application}/qos{}-{number}", qos as u8));
        Stream { qos, topics, sent: Vec::new(), resent: 0 }
    }

    pub(super) fn name(&self) -> String {
        format!("stream-qos{}", self.qos as u8)
    }
}

/// A client with a persistent session that publishes one stream.
pub(super) struct Publisher {
    pub(super) session: Session,
    pub(super) stream: Stream,
    pub(super) errors: ProtocolErrors,
    pub(super) rng: StdRng,
    /// Once this flag is set, the publisher sends one more burst.
    pub(super) finish: Arc<AtomicBool>,
}

/// The reason why a publisher left an edge.
enum Departure {
    Moving,
    Finished,
}

impl Publisher {
    /// Returns the stream once it has ended and all its messages are acknowledged.
    pub(super) async fn run(mut self, edges: Vec<SocketAddr>) -> Stream {
        let mut _abandoned = None;
        for &edge in edges.iter().cycle() {
            match self.publish_at(edge).await {
                Ok(Departure::Finished) => break,
                // The old edge may still process the burst while the next edge receives it again.
                Ok(Departure::Moving) if self.rng.random() => _abandoned = self.session.detach(),
                Ok(Departure::Moving) => {}
                Err(error) => self.errors.back_off(self.session.client_id(), error).await,
            }
        }
        Stream { resent: self.session.resent(), ..self.stream }
    }

    async fn publish_at(&mut self, edge: SocketAddr) -> io::Result<Departure> {
        in_time(self.session.connect(edge)).await?;
        in_time(self.session.wait_until_acknowledged()).await?;
        // The first burst is always interrupted, so that even the shortest round has retransmissions.
        let complete_bursts = if self.stream.sent.is_empty() { 0 } else { self.rng.random_range(1..6) };
        for _ in 0..complete_bursts {
            let is_last = self.finish.load(Ordering::Relaxed);
            self.queue_burst()?;
            in_time(self.session.wait_until_acknowledged()).await?;
            if is_last {
                return Ok(Departure::Finished);
            }
            sleep(DELAY).await;
        }
        let responses = self.queue_burst()? * self.stream.qos as usize;
        in_time(self.session.wait_for_responses(self.rng.random_range(0..responses))).await?;
        Ok(Departure::Moving)
    }

    /// Queues the next messages, and returns their number.
    fn queue_burst(&mut self) -> io::Result<usize> {
        let count = self.rng.random_range(BURST);
        for _ in 0..count {
            let sequence = self.stream.sent.len();
            let topic = self.stream.topics[sequence % TOPICS].clone();
            let payload = format!("m{sequence}");
            self.session.publish(&topic, &payload, self.stream.qos, false)?;
            self.stream.sent.push((topic, payload));
        }
        Ok(count)
    }
}
