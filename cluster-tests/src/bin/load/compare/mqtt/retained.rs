//! The cost of a subscription whose filter matches ten retained topics, in a large store relative to a small one.
//!
//! Two servers of the same kind take turns, one for each store.

use std::ops::Range;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;

use super::Setup;
use super::client::{Client, Packet, QoS, unexpected};
use super::failure::{Failure, within};
use super::report::{Report, print_header, print_row, ratio};
use super::servers::{Contestant, Server};
use super::traffic::Payloads;
use super::turns::{Trial, measure};

/// Number of connections that fill a store.
pub(super) const PUBLISHERS: usize = 16;
/// Number of unacknowledged messages per connection while a store is filled.
const WINDOW: usize = 64;
/// Number of topics that are published within one timeout.
const TOPICS_PER_STEP: usize = 20_000;
const TOPICS_PER_DEVICE: usize = 10;
/// The numbers of the retained topics that match the filter.
const MATCHING: Range<usize> = 7 * TOPICS_PER_DEVICE..8 * TOPICS_PER_DEVICE;
/// The highest acceptable ratio of Banyan's cost in the large store to its cost in the small one.
const GOAL: f64 = 2.0;

/// The topics of a store.
pub(super) struct Layout {
    filter: &'static str,
    topic: fn(usize) -> String,
    is_retained: fn(usize) -> bool,
}

/// Home Assistant's discovery: all topics are retained, and the filter selects one device.
pub(super) const DISCOVERY: Layout = Layout {
    filter: "homeassistant/+/dev7/+/config",
    topic: |number| {
        let device = number / TOPICS_PER_DEVICE;
        format!("homeassistant/sensor/dev{device}/e{}/config", number % TOPICS_PER_DEVICE)
    },
    is_retained: |_| true,
};

/// A topic for each reply: the filter matches all topics, and few are retained.
pub(super) const REPLIES: Layout = Layout {
    filter: "rpc/#",
    topic: |number| format!("rpc/response/{:08x}", (number as u32).reverse_bits()),
    is_retained: |number| MATCHING.contains(&number),
};

/// Validates the option `--retained`.
pub(super) fn store_sizes(sizes: &[usize]) -> Result<[usize; 2], String> {
    match *sizes {
        [small, large] if small.min(large) >= MATCHING.end => Ok([small, large]),
        _ => {
            Err(format!("--retained requires two numbers of at least {}, such as 2000,200000", MATCHING.end))
        }
    }
}

/// Measures every selected server except NATS, and prints the table.
pub(super) async fn run(setup: &Setup<'_>, layout: &Layout, [small, large]: [usize; 2], report: &mut Report) {
    let timeout = setup.options.timeout_seconds;
    print_header(&[
        format!("CPU per subscription to {} with {} retained messages", layout.filter, MATCHING.len()),
        format!("{small} topics"),
        format!("{large} topics"),
        "ratio".to_owned(),
    ]);
    for &contestant in setup.contestants.iter().filter(|contestant| **contestant != Contestant::Nats) {
        let name = contestant.name();
        let mut trials: [_; 2] =
            tokio::join!(start(contestant, layout, small, setup), start(contestant, layout, large, setup))
                .into();
        let turn = async |client: &mut Client, duration| {
            within(
                duration + timeout,
                "waiting for the retained messages",
                run_turn(client, layout, duration),
            )
            .await
        };
        let costs = measure(&mut trials, setup.options, turn).await;
        print_row(&[
            name.to_owned(),
            report.cost(&format!("{name}, {} among {small} topics", layout.filter), &costs[0]),
            report.cost(&format!("{name}, {} among {large} topics", layout.filter), &costs[1]),
            ratio(&costs[1], &costs[0], contestant.is_banyan().then_some(GOAL)),
        ]);
    }
}

/// Starts a server, fills its store, and connects the subscriber.
async fn start(
    contestant: Contestant,
    layout: &Layout,
    topics: usize,
    setup: &Setup<'_>,
) -> Result<Trial<Client>, Failure> {
    let timeout = setup.options.timeout_seconds;
    let server = Server::start(contestant, setup).await?;
    let connecting = Client::connect_many(&server.address, "publisher", PUBLISHERS);
    let mut publishers = within(timeout, "connecting the publishers", connecting).await?;
    let payloads = Payloads::new(setup.payload_bytes);
    for first in (0..topics).step_by(TOPICS_PER_STEP) {
        let end = topics.min(first + TOPICS_PER_STEP);
        let filling = publishers.iter_mut().enumerate().map(|(index, client)| {
            let own = (first..end).filter(move |number| number / TOPICS_PER_DEVICE % PUBLISHERS == index);
            publish(client, layout, own, &payloads)
        });
        within(timeout, &format!("publishing to the topics {first} to {end}"), try_join_all(filling)).await?;
    }
    server.settle().await?;
    let connecting = Client::connect(&server.address, "subscriber");
    let clients = within(timeout, "connecting the subscriber", connecting).await?;
    Ok(Trial { server, clients })
}

/// Publishes a message to each of the topics, and waits for all acknowledgements.
async fn publish(
    client: &mut Client,
    layout: &Layout,
    numbers: impl Iterator<Item = usize>,
    payloads: &Payloads,
) -> Result<(), Failure> {
    let mut payload = Vec::new();
    let mut in_flight = 0;
    for number in numbers {
        if in_flight == WINDOW {
            client.expect(&Packet::PubAck).await?;
        } else {
            in_flight += 1;
        }
        payloads.write(0, number as u32, &mut payload);
        client.queue_publish(&(layout.topic)(number), &payload, (layout.is_retained)(number));
    }
    for _ in 0..in_flight {
        client.expect(&Packet::PubAck).await?;
    }
    Ok(())
}

/// Subscribes, receives the retained messages and unsubscribes, repeatedly. Returns the number of subscriptions.
async fn run_turn(client: &mut Client, layout: &Layout, duration: Duration) -> Result<u64, Failure> {
    let until = Instant::now() + duration;
    let filters = [layout.filter.to_owned()];
    let matching: Vec<String> = MATCHING.map(layout.topic).collect();
    let mut subscriptions = 0;
    while subscriptions == 0 || Instant::now() < until {
        client.queue_subscribe(&filters, QoS::AtLeastOnce);
        let mut missing: Vec<&String> = matching.iter().collect();
        // The standard allows a server to send retained messages before SUBACK.
        let mut is_granted = false;
        while !is_granted || !missing.is_empty() {
            let packet = client.receive().await?;
            match &packet {
                Packet::SubAck { codes } if codes[..] == [QoS::AtLeastOnce as u8] => is_granted = true,
                Packet::Publish(message)
                    if message.retain && missing.iter().any(|topic| message.topic == **topic) =>
                {
                    missing.retain(|topic| message.topic != **topic);
                }
                _ => return Err(unexpected(&packet, "SUBACK and each matching retained message once")),
            }
        }
        client.queue_unsubscribe(layout.filter);
        client.expect(&Packet::UnsubAck).await?;
        subscriptions += 1;
    }
    Ok(subscriptions)
}
