//! Exercises every protocol as writer, reader and subscriber. A feed is a container with one writer. Each writing
//! protocol has its own feed, and every reading and subscribing protocol follows all feeds.

mod clients;
mod relay;
mod subscribers;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::mqtt_clients::{delete_session, mqtt_edges};
use super::report::{Tally, Violation};
use super::restores::Recorded;
use super::round_context::{RoundContext, SERVES_WITHIN, create, is_running, until_success};
use super::{Run, shorten};
use crate::body;
use crate::invariant::deliveries::{self, first_occurrences};
use crate::invariant::instances;
use crate::invariant::reads::{self, Read};
use crate::oracle::{Answer, Write, stored_within};
use crate::subscriber::Subscriber;
use clients::{Client, Protocol};
use relay::{Corruption, Routes};
use subscribers::{Kind, Subscribers};

/// The name of the planted fault that puts a corrupting relay between the clients of the feeds and the edges.
pub const CORRUPTING_RELAY: &str = "corrupting-relay";

/// Delay between two requests of a client.
const DELAY: Duration = Duration::from_millis(200);
/// Minimum number of values in a feed, however short the round is.
const VALUES_MIN: usize = 8;
/// Timeout for the last value to reach every subscriber. It exceeds the longest backoff of notifications.
const DELIVERED_WITHIN: Duration = Duration::from_secs(60);

/// A container with one writer.
#[derive(Clone, Debug)]
struct Feed {
    protocol: Protocol,
    /// The id of the application, which differs between feeds so that they spread over the shards.
    application: String,
    /// The id of the container, which all feeds of a round share so that one wildcard matches them.
    container: String,
}

impl Feed {
    /// Returns the path of the application.
    fn owner(&self) -> String {
        format!("/m2m/applications/{}", self.application)
    }

    fn path(&self) -> String {
        format!("{}/containers/{}", self.owner(), self.container)
    }

    fn topic(&self) -> String {
        format!("{}/{}", self.application, self.container)
    }

    fn value(&self, sequence: u64) -> String {
        relay::value(self.protocol as u8, sequence)
    }
}

/// The feeds of a round with their clients. Dropping this value stops the clients.
pub(super) struct Feeds {
    feeds: Vec<Feed>,
    writers: JoinSet<Writer>,
    readers: JoinSet<Reader>,
    subscribers: Subscribers,
    _routes: Routes,
}

/// Returns the names of the feeds' applications within a round.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    Protocol::WRITERS.into_iter().map(Protocol::name)
}

/// Returns the checkers that have not reported the value that [`CORRUPTING_RELAY`] corrupted for them.
pub fn undetected_corruptions(violations: &[Violation]) -> Vec<String> {
    let writers = Protocol::WRITERS.map(|protocol| (protocol.write_checker(), Corruption::LosesWrite));
    let readers = Protocol::READERS.map(|protocol| (protocol.read_checker(), Corruption::ReturnsStaleValue));
    let subscribers = Kind::ALL.map(|kind| (kind.checker(), Corruption::SkipsDelivery));
    let is_undetected = |(checker, corruption): &(String, Corruption)| {
        !violations
            .iter()
            .any(|found| found.checker == *checker && found.what.contains(&corruption.symptom()))
    };
    let all = writers.into_iter().chain(readers).chain(subscribers);
    all.filter(is_undetected).map(|(checker, _)| checker).collect()
}

impl Feeds {
    /// Creates the feeds, subscribes to them, and starts the writers and readers. `host` is this machine's address as
    /// the edges see it.
    pub(super) async fn start(
        context: &RoundContext<'_>,
        subscriber: &Subscriber,
        host: &str,
        has_relays: bool,
    ) -> Feeds {
        let created = join_all(Protocol::WRITERS.map(|protocol| create_feed(context, protocol))).await;
        let feeds: Vec<Feed> = created.iter().map(|(feed, _)| feed.clone()).collect();
        let mut routes = Routes::new(context.cluster, host, has_relays);
        let subscribers = Subscribers::start(context, &feeds, subscriber, &mut routes).await;
        let mut writers = JoinSet::new();
        for (feed, history) in created {
            let client = Client::new(feed.protocol, routes.edges_for_client(Corruption::LosesWrite));
            writers.spawn(Writer { feed, client, history }.run(Arc::clone(&context.stop)));
        }
        let mut readers = JoinSet::new();
        for protocol in Protocol::READERS {
            let client = Client::new(protocol, routes.edges_for_client(Corruption::ReturnsStaleValue));
            let reads = feeds.iter().map(|feed| (feed.clone(), Vec::new())).collect();
            readers.spawn(
                Reader { protocol, client, reads, tally: Tally::default() }.run(Arc::clone(&context.stop)),
            );
        }
        Feeds { feeds, writers, readers, subscribers, _routes: routes }
    }

    /// Returns the paths of the feeds' applications.
    pub(super) fn applications(&self) -> impl Iterator<Item = String> {
        self.feeds.iter().map(Feed::owner)
    }

    /// Waits for the writers of a cluster that no longer exists.
    pub(super) async fn abandon(self) -> Vec<Recorded> {
        let recorded = |Writer { feed, history, .. }| Recorded {
            owner: feed.owner(),
            collection: format!("{}/contentInstances", feed.path()),
            histories: vec![history],
            stores_once: feed.protocol.stores_once(),
        };
        self.writers.join_all().await.into_iter().map(recorded).collect()
    }

    /// Writes a final value to each feed, and compares the stored values with what every client saw.
    pub(super) async fn end(self, run: &mut Run<'_>, subscriber: &Subscriber) {
        let Feeds { writers, readers, subscribers, _routes, .. } = self;
        let mut writers = writers.join_all().await;
        subscribers.wait_until_subscribed().await;
        join_all(writers.iter_mut().map(Writer::write_final_value)).await;
        for writer in &writers {
            writer.check(run).await;
        }
        for reader in readers.join_all().await {
            reader.end(run, &writers).await;
        }
        let until = Instant::now() + DELIVERED_WITHIN;
        for kind in Kind::ALL {
            check_deliveries(run, kind, &subscribers, subscriber, &writers, until).await;
        }
        let edge = mqtt_edges(&run.cluster)[0];
        subscribers.end(edge).await;
        for client_id in writers.iter().filter_map(|writer| writer.client.persistent_id()) {
            delete_session(edge, client_id).await;
        }
    }
}

/// Creates a feed with two values: an outdated one that no subscriber may receive, and one that MQTT retains.
async fn create_feed(context: &RoundContext<'_>, protocol: Protocol) -> (Feed, Vec<Write>) {
    let owner = context.register(protocol.name(), None, None).await;
    let application = owner.rsplit('/').next().unwrap_or_default().to_owned();
    let feed = Feed { protocol, application, container: format!("feed{}", context.round) };
    let mut device = context.cluster.device(&owner);
    create(&mut device, &format!("{owner}/containers"), &body::container(&feed.container, None, None)).await;
    let mut history = Vec::new();
    for sequence in 0..2 {
        let content = feed.value(sequence);
        let instance = body::content_instance(Some(&format!("initial{sequence}")), &content);
        let sent_at = Instant::now();
        create(&mut device, &format!("{}/contentInstances", feed.path()), &instance).await;
        history.push(Write {
            sequence,
            content,
            sent_at,
            answered_at: Instant::now(),
            answer: Answer::Acknowledged,
        });
    }
    (feed, history)
}

/// The writer of a feed. Only the writer with MQTT QoS 2 resends values, within its persistent session.
struct Writer {
    feed: Feed,
    client: Client,
    history: Vec<Write>,
}

impl Writer {
    async fn run(mut self, stop: Arc<AtomicBool>) -> Writer {
        while is_running(&stop) || self.history.len() < VALUES_MIN {
            self.write().await;
            sleep(DELAY).await;
        }
        self
    }

    async fn write(&mut self) -> Answer {
        let sequence = self.history.len() as u64;
        let content = self.feed.value(sequence);
        let sent_at = Instant::now();
        let response = self.client.write(&self.feed, &content).await;
        self.history.push(Write {
            sequence,
            content,
            sent_at,
            answered_at: Instant::now(),
            answer: response.clone(),
        });
        response
    }

    async fn write_final_value(&mut self) {
        until_success(&self.feed.protocol.write_checker(), async || match self.write().await {
            Answer::Acknowledged => Ok(()),
            answer => Err(format!("{answer:?}")),
        })
        .await;
    }

    async fn stored(&self, run: &Run<'_>) -> Vec<String> {
        let mut device = run.cluster.device(&self.feed.owner());
        stored_within(&mut device, &format!("{}/contentInstances", self.feed.path()), SERVES_WITHIN).await
    }

    /// Checks that every acknowledged value is stored, in order.
    async fn check(&self, run: &mut Run<'_>) {
        let protocol = self.feed.protocol;
        let checker = protocol.write_checker();
        let histories = std::slice::from_ref(&self.history);
        run.report.count(&checker, Tally::of(histories));
        let stored = self.stored(run).await;
        let stored = if protocol.stores_once() { stored } else { first_occurrences(&stored) };
        if let Some(summary) = run.judge(&checker, instances::check(histories, &stored).map_err(shorten)) {
            run.report.count_checked(&format!("{checker}: stored in order"), summary.acknowledged);
        }
    }
}

/// Reads the latest value of several feeds in turn.
struct Reader {
    protocol: Protocol,
    client: Client,
    reads: Vec<(Feed, Vec<Read>)>,
    tally: Tally,
}

impl Reader {
    async fn run(mut self, stop: Arc<AtomicBool>) -> Reader {
        for index in (0..self.reads.len()).cycle().take_while(|_| is_running(&stop)) {
            self.read(index).await;
            sleep(DELAY).await;
        }
        self
    }

    async fn read(&mut self, index: usize) -> Answer {
        let (feed, reads) = &mut self.reads[index];
        let sent_at = Instant::now();
        let response = match self.client.read_latest(feed).await {
            Ok(content) => {
                reads.push(Read { sent_at, answered_at: Instant::now(), content });
                Answer::Acknowledged
            }
            Err(response) => response,
        };
        self.tally.add(&response);
        response
    }

    /// Reads every feed once more, and checks that no read was stale.
    async fn end(mut self, run: &mut Run<'_>, writers: &[Writer]) {
        let checker = self.protocol.read_checker();
        for index in 0..self.reads.len() {
            until_success(&checker, async || match self.read(index).await {
                Answer::Acknowledged => Ok(()),
                answer => Err(format!("{answer:?}")),
            })
            .await;
        }
        run.report.count(&checker, self.tally);
        for (feed, reads) in &self.reads {
            let writer = writers.iter().find(|writer| writer.feed.protocol == feed.protocol);
            let history = &writer.expect("every feed has a writer").history;
            if run.judge(&checker, reads::check(history, reads).map_err(shorten)).is_some() {
                run.report.count_checked(&format!("{checker}: not stale"), reads.len());
            }
        }
    }
}

/// Waits until the subscriptions of one kind have delivered everything or the time is up, and checks them.
async fn check_deliveries(
    run: &mut Run<'_>,
    kind: Kind,
    subscribers: &Subscribers,
    subscriber: &Subscriber,
    writers: &[Writer],
    until: Instant,
) {
    let checker = kind.checker();
    for writer in writers {
        let verdict = loop {
            // Reading in this order ensures that every delivered value is among the stored ones, even if a write was
            // applied late.
            let subscriptions = subscribers.subscriptions(kind, &writer.feed, subscriber);
            let stored = writer.stored(run).await;
            let check = |subscription| deliveries::check(&writer.history, &stored, subscription);
            let summaries = match subscriptions.iter().map(check).collect::<Result<Vec<_>, _>>() {
                Ok(summaries) => summaries,
                Err(violations) => break Err(violations),
            };
            let Some(outstanding) =
                summaries.iter().map(|summary| &summary.outstanding).find(|all| !all.is_empty())
            else {
                break Ok(summaries.iter().map(|summary| summary.delivered).sum());
            };
            if Instant::now() > until {
                break Err(format!(
                    "{} values starting at {} were never delivered",
                    outstanding.len(),
                    outstanding[0]
                ));
            }
            sleep(DELAY).await;
        };
        let verdict =
            verdict.map_err(|violations| format!("{}: {}", writer.feed.topic(), shorten(violations)));
        if let Some(delivered) = run.judge(&checker, verdict) {
            run.report.count_checked(&format!("{checker}: delivered in order"), delivered);
        }
    }
}
