//! Polls all edges for the packets of some clients.

use super::{LiveClients, LiveError, check_selects, nodes::Nodes, time};
use banyan_proto::v1::{self, TraceDirection, live_reply, live_request};
use futures_util::future::join_all;
use serde::Serialize;
use std::{collections::HashSet, time::Duration};
use tokio::time::{Instant, sleep_until};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Interval at which a trace looks for new edges, and for other nodes through which to reach them.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(5);

/// A trace in progress. If it is dropped, the edges end it after a timeout.
pub struct Trace {
    live: LiveClients,
    poll: v1::TracePoll,
    ends_at: Instant,
    connected_at: Instant,
    /// The number of packets that may still be returned.
    remaining: usize,
    /// The edges at which the trace has started.
    edges: HashSet<u64>,
    /// The failures that were returned.
    reported: HashSet<String>,
}

/// The packets of one or more polls.
#[derive(Debug, Default, Serialize)]
#[allow(missing_docs)]
pub struct TraceBatch {
    pub packets: Vec<PacketRow>,
    /// The number of packets that exceeded the limit, or the buffer of an edge.
    pub dropped: u64,
    pub unresponsive: Vec<String>,
}

/// A packet, or an event of a connection.
#[derive(Debug, Serialize)]
#[allow(missing_docs)]
pub struct PacketRow {
    pub at: String,
    pub edge: String,
    pub client_id: String,
    pub address: String,
    /// `in`, `out`, or `event`.
    pub direction: &'static str,
    pub text: String,
}

impl LiveClients {
    /// Starts a trace that ends after a time or a number of packets, and returns it with its first batch.
    ///
    /// # Errors
    /// The selector is empty, or no edge has started the trace.
    pub async fn trace(
        self,
        selector: v1::ClientSelector,
        duration: Duration,
        limit: usize,
    ) -> Result<(Trace, TraceBatch), LiveError> {
        check_selects(&selector)?;
        let mut trace = Trace {
            live: self,
            poll: v1::TracePoll { id: rand::random(), selector: Some(selector), is_last: false },
            ends_at: Instant::now() + duration,
            connected_at: Instant::now(),
            remaining: limit,
            edges: HashSet::new(),
            reported: HashSet::new(),
        };
        let first = trace.poll_edges(Vec::new()).await;
        if trace.edges.is_empty() {
            let causes = ["no edge with MQTT listeners has started the trace".to_owned()]
                .into_iter()
                .chain(first.unresponsive);
            return Err(LiveError::Unavailable(causes.collect::<Vec<_>>().join("; ")));
        }
        Ok((trace, first))
    }
}

impl Trace {
    /// Returns the next packets, or `None` once the trace has ended. Each failure is returned once.
    pub async fn next(&mut self) -> Option<TraceBatch> {
        if self.poll.is_last {
            return None;
        }
        sleep_until(self.ends_at.min(Instant::now() + POLL_INTERVAL)).await;
        self.poll.is_last = self.remaining == 0 || Instant::now() >= self.ends_at;
        let mut failures = Vec::new();
        if !self.poll.is_last && self.connected_at.elapsed() >= RECONNECT_INTERVAL {
            match Nodes::connect(&self.live.client).await {
                Ok(nodes) => self.live.nodes = nodes,
                Err(error) => failures.push(error.to_string()),
            }
            self.connected_at = Instant::now();
        }
        Some(self.poll_edges(failures).await)
    }

    async fn poll_edges(&mut self, mut failures: Vec<String>) -> TraceBatch {
        let nodes = &self.live.nodes;
        let polls =
            nodes.edges.keys().map(|id| nodes.ask_edge(*id, live_request::Kind::Trace(self.poll.clone())));
        let replies = join_all(polls).await;
        let mut packets = Vec::new();
        let mut dropped = 0;
        for ((id, edge), reply) in nodes.edges.iter().zip(replies) {
            match reply {
                Ok(live_reply::Kind::Packets(traced)) => {
                    if !self.edges.insert(*id) && traced.is_new {
                        failures.push(nodes.edge_failure(*id, "the trace was interrupted"));
                    }
                    dropped += traced.dropped;
                    packets.extend(traced.packets.into_iter().map(|packet| (&edge.name, packet)));
                }
                Ok(_) => failures.push(nodes.unexpected(*id)),
                Err(failure) => failures.push(failure),
            }
        }
        packets.sort_by_key(|(_, packet)| packet.at_ms);
        dropped += packets.len().saturating_sub(self.remaining) as u64;
        packets.truncate(self.remaining);
        self.remaining -= packets.len();
        failures.extend(nodes.unresponsive.iter().cloned());
        failures.retain(|failure| self.reported.insert(failure.clone()));
        let packets = packets.into_iter().map(|(edge, packet)| row(edge, packet)).collect();
        TraceBatch { packets, dropped, unresponsive: failures }
    }
}

impl TraceBatch {
    /// Appends a later batch.
    pub fn append(&mut self, later: TraceBatch) {
        self.packets.extend(later.packets);
        self.dropped += later.dropped;
        self.unresponsive.extend(later.unresponsive);
    }
}

fn row(edge: &str, packet: v1::TracedPacket) -> PacketRow {
    let direction = match packet.direction() {
        TraceDirection::In => "in",
        TraceDirection::Out => "out",
        TraceDirection::None => "event",
    };
    let v1::TracedPacket { at_ms, client_id, address, text, .. } = packet;
    PacketRow { at: time(at_ms), edge: edge.to_owned(), client_id, address, direction, text }
}
