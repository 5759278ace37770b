//! The writes, notifications and checks that the tests of shard splits and merges share.

use std::time::{Duration, Instant};

use banyan_proto::v1::DirectoryState;
use banyan_testkit::{form, wait::eventually};
use cluster_tests::body;
use cluster_tests::chaos::replicas_at_rest;
use cluster_tests::cluster::Cluster;
use cluster_tests::device::Device;
use cluster_tests::invariant::{instances, notifications, replicas};
use cluster_tests::oracle::{Answer, Write, Writer, Writers, longest_gap, stored_within};
use cluster_tests::repeat::Seed;
use cluster_tests::subscriber::Subscriber;

use crate::support::{application, expect};

const WRITERS: u64 = 8;
/// Response timeout for a device. The edge retries the request internally in the meantime.
const TIMEOUT: Duration = Duration::from_secs(20);
const SETTLED_WITHIN: Duration = Duration::from_secs(60);
/// Maximum latency of a write that waits for a split or merge. An idle machine needs less than a second, but the limit
/// allows for a debug build on two shared cores. The short form runs beside other tests, and triples it.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Waits until no move, split or merge is in progress.
pub(crate) async fn settled(cluster: &Cluster) -> DirectoryState {
    let is_settled = |directory: &DirectoryState| {
        directory.merges.is_empty()
            && directory.shards.iter().all(|shard| shard.split.is_none() && !shard.moving)
    };
    eventually(SETTLED_WITHIN, async || {
        cluster.directory().await.filter(is_settled).ok_or("the shards are still changing")
    })
    .await
}

/// Applications that write continuously, each to a container with a subscription.
pub(crate) struct ShardWorkload {
    /// The subcommand of `banyan ctl shard` under test.
    operation: &'static str,
    subscriber: Subscriber,
    watched: Vec<(Device, String)>,
    writers: Writers,
    /// The start and end of each operation without faults.
    undisturbed: Vec<(Instant, Instant)>,
}

impl ShardWorkload {
    pub(crate) async fn start(cluster: &Cluster, operation: &'static str, seed: &Seed) -> ShardWorkload {
        let subscriber = Subscriber::start().await;
        let mut watched: Vec<(Device, String)> = Vec::new();
        for number in 0..WRITERS {
            let (mut device, collection) = application(cluster, &format!("{operation}{number}")).await;
            let subscription = body::subscription("all", &subscriber.contact(&format!("/{number}")));
            let subscriptions = format!("{collection}/subscriptions");
            expect("subscribe", 201, device.create(&subscriptions, &subscription).await);
            watched.push((device, collection));
        }
        let writers = (0..).zip(&watched).map(|(number, (device, collection))| {
            let device = cluster.device(device.from()).with_timeout(TIMEOUT);
            Writer::new(number, device, collection, seed.rng(number))
        });
        let writers =
            Writers::start(writers, Duration::from_millis(5), Duration::from_millis(form::size(100, 2)));
        tokio::time::sleep(Duration::from_secs(1)).await;
        ShardWorkload { operation, subscriber, watched, writers, undisturbed: Vec::new() }
    }

    /// Returns the paths that the applications write to.
    pub(crate) fn collections(&self) -> Vec<String> {
        self.watched.iter().map(|(_, collection)| collection.clone()).collect()
    }

    /// Runs the operation on a shard to its end. No write may fail in the meantime.
    pub(crate) async fn run_undisturbed(&mut self, cluster: &Cluster, shard: &str) {
        let start = Instant::now();
        let output = self.request(cluster, shard, "60", 0).await;
        self.undisturbed.push((start, Instant::now()));
        eprint!("{output}");
    }

    /// Starts the operation on a shard, kills the leader of `collection` after `delay`, and restarts that node.
    pub(crate) async fn run_with_kill(
        &self,
        cluster: &mut Cluster,
        shard: &str,
        collection: &str,
        delay: Duration,
    ) {
        let leader = cluster.leader(collection).await;
        self.request(cluster, shard, "0", (leader + 1) % cluster.len()).await;
        tokio::time::sleep(delay).await;
        cluster.kill_node(leader);
        eprintln!("node-{leader} is killed {delay:?} after the {} was requested", self.operation);
        tokio::time::sleep(Duration::from_secs(1)).await;
        cluster.start_node(leader);
        cluster.wait_node(leader).await;
    }

    async fn request(&self, cluster: &Cluster, shard: &str, wait_s: &str, node: usize) -> String {
        let output = cluster.ctl(&["shard", self.operation, shard, "--wait-s", wait_s], node).await;
        output.unwrap_or_else(|why| panic!("the {} of shard {shard} failed: {why}", self.operation))
    }

    /// Stops the writers, and checks their instances and notifications. The cluster needs a spare node.
    pub(crate) async fn check(self, cluster: &mut Cluster) {
        let ShardWorkload { operation, subscriber, mut watched, writers, undisturbed } = self;
        let histories = writers.end().await;
        check_undisturbed_writes(operation, &histories, &undisturbed);

        // Check once in the running cluster, and again after a restart of all processes.
        let mut stored = Vec::new();
        for (history, (device, collection)) in histories.iter().zip(&mut watched) {
            let contents = stored_within(device, collection, TIMEOUT).await;
            instances::check(std::slice::from_ref(history), &contents)
                .unwrap_or_else(|violations| panic!("{collection}: {violations}"));
            stored.push(contents);
        }
        for (number, contents) in stored.iter().enumerate() {
            let last = contents.last().expect("something was written");
            let path = format!("/{number}");
            let received = subscriber.wait(&path, Duration::from_secs(60), |all| {
                all.iter()
                    .filter(|notify| notify.response_status == 204)
                    .any(|notify| notify.contents().contains(last))
            });
            let received = received.await.unwrap_or_else(|got| {
                panic!("{last} was never notified; {} notifications arrived", got.len())
            });
            notifications::check(&received, contents).unwrap_or_else(|violations| panic!("{violations}"));
        }
        cluster.kill_all();
        cluster.start_all();
        cluster.wait_ready().await;
        for (contents, (device, collection)) in stored.iter().zip(&mut watched) {
            assert_eq!(stored_within(device, collection, TIMEOUT).await, *contents, "{collection}");
        }

        // A node that joins now never had the earlier shards, and has the same data as the others.
        let new = cluster.len();
        cluster.start_node(new);
        cluster.wait_node(new).await;
        let drained = cluster.ctl(&["node", "drain", cluster.node_rpc(0), "--wait-s", "60"], 1).await;
        drained.unwrap_or_else(|why| panic!("node-0 is not drained: {why}"));
        let compared =
            replicas::check(&replicas_at_rest(cluster).await).unwrap_or_else(|differ| panic!("{differ}"));
        eprintln!("{compared} bytes are the same at every replica, a new node's included");
        for (contents, (device, collection)) in stored.iter().zip(&mut watched) {
            assert_eq!(stored_within(device, collection, TIMEOUT).await, *contents, "{collection}");
        }
        let mut scl = cluster.device("/m2m");
        let listed = expect("list", 200, scl.retrieve("/m2m/applications").await);
        for number in 0..WRITERS {
            let name = format!("{operation}{number}\"");
            assert_eq!(listed.text().matches(&name).count(), 1, "{name} in {}", listed.text());
        }
    }
}

fn check_undisturbed_writes(operation: &str, histories: &[Vec<Write>], undisturbed: &[(Instant, Instant)]) {
    let during: Vec<_> = histories
        .iter()
        .flatten()
        .filter(|write| undisturbed.iter().any(|(from, to)| write.sent_at < *to && write.answered_at > *from))
        .collect();
    let failed: Vec<_> = during.iter().filter(|write| write.answer != Answer::Acknowledged).collect();
    assert!(failed.is_empty(), "writes failed in a {operation} that nothing disturbed: {failed:?}");
    let pause = during.iter().map(|write| write.answered_at - write.sent_at).max().unwrap_or_default();
    eprintln!(
        "{} writes; longest during a {operation} without faults {pause:?}, longest time without any {:?}",
        histories.iter().map(Vec::len).sum::<usize>(),
        longest_gap(histories),
    );
    assert!(pause < form::size(3, 1) * PAUSE_MAX, "a write waited {pause:?} for a {operation}");
}
