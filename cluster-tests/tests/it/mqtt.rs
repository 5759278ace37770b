//! Devices publish over MQTT through both edges while their shard leader is killed repeatedly. No acknowledged message
//! is lost or duplicated, and neither is any message with QoS 0, which most devices use.
//!
//! `BANYAN_MQTT_KILLS` sets the number of kills (1, or 3 in the long form), `BANYAN_MQTT_CLIENTS` the number of devices (50).
//!
//! Clients with persistent sessions also exchange messages while leaders and an edge are killed, and every acknowledged
//! message arrives. `BANYAN_MQTT_SECONDS` sets the duration (20; 600 in the long variant), `BANYAN_MQTT_PEERS` the
//! number of clients (50).
//!
//! The submodules test the parts of the broker that depend on the cluster or on settings.

mod client;
mod connect;
mod setup;

mod access;
mod delivery;
mod fleets;
mod freezes;
mod limits;
mod listeners;
mod many_topics;
mod moved_topics;
mod queues;
mod quota;
mod retention;
mod sessions;
mod spaces;
mod sparkplug;
mod statistics;
mod storage;
mod unused;
mod upgrade;
mod wills;

use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use banyan_testkit::mqtt::{connect_packet, packet, text};
use cluster_tests::cluster::Config;
use cluster_tests::invariant::instances;
use cluster_tests::mqtt::{Peer, Publisher, ServerPacket};
use cluster_tests::oracle::{Answer, Write, gap_at, stored_within};
use cluster_tests::repeat::value_of;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Barrier, watch};
use tokio::time::{sleep, timeout};

use crate::support::{beside, busy, cluster};

const TOPIC: &str = "measured/data";
const COLLECTION: &str = "/m2m/applications/measured/containers/data/contentInstances";
/// Delay after each message. With QoS 0, nothing else throttles a device.
const REST: Duration = Duration::from_millis(200);
/// The longest accepted write outage: as for HTTP, with a margin for a busy machine.
const GAP_MAX: Duration = Duration::from_secs(10);

#[test]
#[ignore = "gate"]
fn killed_leaders_lose_no_message() {
    let kills = value_of("BANYAN_MQTT_KILLS", banyan_testkit::form::size(1, 3));
    let clients = value_of("BANYAN_MQTT_CLIENTS", 50);
    busy(Duration::from_secs(120 + 20 * kills), || async {
        let mut cluster = cluster(Config { mqtt: true, ..Config::default() }).await;
        let stop = Arc::new(AtomicBool::new(false));
        let device = |number: u64| {
            let address = cluster.mqtt((number % 2) as usize).to_owned();
            tokio::spawn(publish_until(Arc::clone(&stop), address, number, number < clients / 2))
        };
        let devices: Vec<_> = (0..clients).map(device).collect();
        let mut reader = cluster.device("/m2m");
        let mut killed = Vec::new();
        for _ in 0..kills {
            sleep(Duration::from_secs(1)).await;
            let leader = cluster.leader(COLLECTION).await;
            killed.push(Instant::now());
            cluster.kill_node(leader);
            let others: Vec<usize> = (0..cluster.len()).filter(|&node| node != leader).collect();
            cluster.leader_among(COLLECTION, &others).await;
            cluster.start_node(leader);
            cluster.wait_node(leader).await;
        }
        stop.store(true, Ordering::Relaxed);
        let mut histories = Vec::new();
        for device in devices {
            histories.push(device.await.expect("a device does not panic"));
        }
        let stored = stored_within(&mut reader, COLLECTION, Duration::from_secs(20)).await;
        let summary =
            instances::check(&histories, &stored).unwrap_or_else(|violations| panic!("{violations}"));
        let acknowledged = &histories[..histories.len() / 2];
        let gaps: Vec<Duration> = killed.iter().map(|kill| gap_at(acknowledged, *kill)).collect();
        eprintln!("{} messages stored once; without an answer after a kill: {gaps:?}", summary.acknowledged);
        assert!(gaps.iter().all(|gap| *gap < GAP_MAX), "{gaps:?}");
        assert!(summary.acknowledged as u64 > kills * clients, "messages were stored between the kills");
    });
}

/// Publishes values until `stop` is set, and waits for the acknowledgment of the last one. The connection must stay
/// open, because its edge is never killed.
async fn publish_until(
    stop: Arc<AtomicBool>,
    address: String,
    number: u64,
    is_acknowledged: bool,
) -> Vec<Write> {
    let mut publisher = Publisher::connect(&address, &number.to_string()).await.expect("an edge");
    let mut writes = Vec::new();
    for sequence in 0.. {
        let is_last = stop.load(Ordering::Relaxed);
        let content = format!("w{number}-{sequence}");
        let sent_at = Instant::now();
        if is_last || is_acknowledged {
            publisher.publish(TOPIC, &content).await.expect("the edge lives");
        } else {
            publisher.send(TOPIC, &content).await.expect("the edge lives");
        }
        let answered_at = Instant::now();
        writes.push(Write { sequence, content, sent_at, answered_at, answer: Answer::Acknowledged });
        if is_last {
            break;
        }
        sleep(REST).await;
    }
    writes
}

/// Delay between two messages from a peer.
const PEER_REST: Duration = Duration::from_millis(500);

/// The messages that a peer has sent and received.
#[derive(Default)]
struct Exchange {
    acknowledged: Vec<String>,
    received: HashSet<String>,
    /// Number of duplicate messages.
    repeated: usize,
}

#[test]
#[ignore = "gate"]
fn persistent_sessions_lose_no_message_when_leaders_and_an_edge_are_killed() {
    let seconds = value_of("BANYAN_MQTT_SECONDS", 20);
    let peers = value_of("BANYAN_MQTT_PEERS", 50);
    beside(Duration::from_secs(240 + 2 * seconds), || async {
        let mut cluster = cluster(Config { mqtt: true, ..Config::default() }).await;
        let (stop, stopped) = watch::channel(false);
        let addresses = [cluster.mqtt(0).to_owned(), cluster.mqtt(1).to_owned()];
        // No peer sends before all have subscribed.
        let all = Arc::new(Barrier::new(usize::try_from(peers).expect("not so many") + 1));
        let exchanges: Vec<_> = (0..peers)
            .map(|number| {
                let all = Arc::clone(&all);
                tokio::spawn(exchange(addresses.clone(), number, peers, all, stopped.clone()))
            })
            .collect();
        all.wait().await;
        let begin = Instant::now();
        let mut has_edge = true;
        while begin.elapsed() < Duration::from_secs(seconds) {
            sleep(Duration::from_secs(seconds.min(60) / 4)).await;
            if std::mem::take(&mut has_edge) {
                cluster.kill_edge(1);
                continue;
            }
            let leader = cluster.leader(COLLECTION).await;
            cluster.kill_node(leader);
            let others: Vec<usize> = (0..cluster.len()).filter(|&node| node != leader).collect();
            cluster.leader_among(COLLECTION, &others).await;
            cluster.start_node(leader);
            cluster.wait_node(leader).await;
        }
        stop.send(true).expect("the peers listen");
        let mut ended = Vec::new();
        for exchange in exchanges {
            ended.push(exchange.await.expect("no peer panics"));
        }
        let acknowledged: usize = ended.iter().map(|exchange| exchange.acknowledged.len()).sum();
        let repeated: usize = ended.iter().map(|exchange| exchange.repeated).sum();
        for (number, sender) in ended.iter().enumerate() {
            let receiver = &ended[(number + 1) % ended.len()];
            let lost: Vec<&String> =
                sender.acknowledged.iter().filter(|content| !receiver.received.contains(*content)).collect();
            assert!(lost.is_empty(), "{number} to the next: {lost:?} of {}", sender.acknowledged.len());
        }
        eprintln!("{acknowledged} messages arrived, {repeated} of them again");
        assert!(acknowledged as u64 > 2 * peers, "messages were delivered between the kills: {acknowledged}");
    });
}

/// Sends messages to the next peer and receives those from the previous one. Once `stopped` is set, waits for the
/// previous peer's last message.
async fn exchange(
    addresses: [String; 2],
    number: u64,
    peers: u64,
    all: Arc<Barrier>,
    mut stopped: watch::Receiver<bool>,
) -> Exchange {
    let mut exchange = Exchange::default();
    let own = format!("peers/p{number}");
    let next = format!("peers/p{}", (number + 1) % peers);
    let mut sequence = 0;
    let mut is_first = true;
    for attempt in number.. {
        let address = &addresses[(attempt % 2) as usize];
        let Ok(Ok(mut peer)) = timeout(GAP_MAX * 2, Peer::connect(address, &own, &own)).await else {
            sleep(PEER_REST).await;
            continue;
        };
        if std::mem::take(&mut is_first) {
            all.wait().await;
        }
        if talk(&mut peer, &next, &mut sequence, &mut exchange, &mut stopped).await.is_ok() {
            break;
        }
    }
    exchange
}

/// Exchanges messages until both directions have finished.
async fn talk(
    peer: &mut Peer,
    next: &str,
    sequence: &mut u64,
    exchange: &mut Exchange,
    stopped: &mut watch::Receiver<bool>,
) -> io::Result<()> {
    loop {
        // An unacknowledged message is resent after a reconnect, as real clients do.
        let is_last = *stopped.borrow();
        let content = if is_last { format!("{next} end") } else { format!("{next} {sequence}") };
        peer.send(next, &content).await?;
        let mut is_acknowledged = false;
        let rest = sleep(PEER_REST);
        tokio::pin!(rest);
        loop {
            tokio::select! {
                received = peer.receive() => match received? {
                    ServerPacket::Acknowledged => is_acknowledged = true,
                    ServerPacket::Message(message, id) => {
                        exchange.repeated += usize::from(!exchange.received.insert(message));
                        peer.acknowledge(id).await?;
                    }
                },
                () = &mut rest, if is_acknowledged && !is_last => break,
            }
            if is_last && is_acknowledged && exchange.received.iter().any(|message| message.ends_with(" end"))
            {
                exchange.acknowledged.push(content);
                return Ok(());
            }
        }
        exchange.acknowledged.push(content);
        *sequence += 1;
    }
}

#[test]
#[ignore = "gate"]
fn a_wildcard_session_that_disconnects_before_acknowledging_misses_nothing() {
    beside(Duration::from_secs(120), || async {
        let cluster = cluster(Config { mqtt: true, ..Config::default() }).await;
        let address = cluster.mqtt(0);
        // The applications are spread over all shards.
        let topics: Vec<String> = (0..20).map(|number| format!("a{number}/v")).collect();
        let mut retainer = connect_raw(address, "retainer", true).await;
        for topic in &topics {
            retainer.write_all(&packet(0x33, &[&text(topic), &[0, 1], b"old"])).await.expect("an edge");
            assert_eq!(packet_type(&mut retainer).await, 0x40);
        }
        // The shards respond in a different order each time.
        let sessions: Vec<String> = (0..10).map(|number| format!("archive-{number}")).collect();
        for session in &sessions {
            let mut stream = connect_raw(address, session, false).await;
            stream.write_all(&packet(0x82, &[&[0, 1], &text("+/v"), &[1]])).await.expect("an edge");
            while packet_type(&mut stream).await != 0x90 {}
        }
        let mut publisher = Publisher::connect(address, "publisher").await.expect("an edge");
        for topic in &topics {
            publisher.publish(topic, topic).await.expect("an edge");
        }
        for session in &sessions {
            let mut peer = Peer::connect(address, session, "+/v").await.expect("an edge");
            assert!(peer.is_known);
            let mut missing: HashSet<&String> = topics.iter().collect();
            while !missing.is_empty() {
                let Ok(received) = timeout(GAP_MAX, peer.receive()).await else {
                    panic!("{session} has missed {missing:?}");
                };
                if let ServerPacket::Message(content, _) = received.expect("an edge") {
                    missing.remove(&content);
                }
            }
        }
    });
}

#[test]
fn a_resumed_session_gets_nothing_from_before_its_subscription() {
    beside(Duration::from_secs(120), || async {
        let cluster = cluster(Config { mqtt: true, disks: true, ..Config::default() }).await;
        let address = cluster.mqtt(0);
        let mut publisher = Publisher::connect(address, "publisher").await.expect("an edge");
        for (topic, clock_s) in [("door/correct-clock", 0), ("door/clock-set-back", -600)] {
            (0..cluster.len()).for_each(|node| cluster.disk(node).set_clock_ahead(clock_s));
            for old in ["open", "close", "open"] {
                publisher.publish(topic, old).await.expect("an edge");
                sleep(Duration::from_millis(10)).await;
            }
            let peer = Peer::connect(address, topic, topic).await.expect("an edge");
            // Long enough for the node to report its position.
            sleep(REST).await;
            drop(peer);
            let mut peer = Peer::connect(address, topic, topic).await.expect("an edge");
            assert!(peer.is_known);
            publisher.publish(topic, "new").await.expect("an edge");
            let first = timeout(GAP_MAX, peer.receive()).await.expect("a message").expect("an edge");
            let ServerPacket::Message(content, _) = first else { panic!("{topic}: not a message") };
            assert_eq!(content, "new", "{topic}");
        }
    });
}

/// Connects with MQTT 3.1.1 and reads the CONNACK.
async fn connect_raw(address: &str, client_id: &str, is_clean: bool) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.expect("an edge");
    let flags = if is_clean { 2 } else { 0 };
    let connect = connect_packet(&[4, flags, 0, 0], &[client_id]);
    stream.write_all(&connect).await.expect("an edge");
    assert_eq!(read_packet(&mut stream).await, (0x20, vec![0, 0]));
    stream
}

async fn packet_type(stream: &mut TcpStream) -> u8 {
    read_packet(stream).await.0 & 0xf0
}

/// Returns the first byte and the body of a packet of less than 128 bytes.
async fn read_packet(stream: &mut TcpStream) -> (u8, Vec<u8>) {
    let first = stream.read_u8().await.expect("a packet");
    let mut body = vec![0; stream.read_u8().await.expect("a length").into()];
    stream.read_exact(&mut body).await.expect("a body");
    (first, body)
}
