//! Shards are merged during writes and notifications, first without faults and then while a leader is killed. No
//! acknowledged instance is lost or duplicated, notifications arrive in order, and everything survives a restart of all
//! processes. A node that joins later has the same data as the others.
//!
//! `BANYAN_MERGES` sets the number of merges (3; every third one without faults).

use std::time::{Duration, Instant};

use banyan_proto::v1::DirectoryState;
use banyan_testkit::wait::eventually;
use cluster_tests::body;
use cluster_tests::chaos::replicas_at_rest;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Device;
use cluster_tests::invariant::{instances, notifications, replicas};
use cluster_tests::oracle::{Answer, Writer, Writers, longest_gap, stored_within};
use cluster_tests::repeat::{Seed, value_of};
use cluster_tests::subscriber::Subscriber;
use rand::RngExt;

use crate::support::{alone, application, cluster, expect};

const WRITERS: u64 = 8;
/// Response timeout for a device. The edge retries the request internally in the meantime.
const TIMEOUT: Duration = Duration::from_secs(20);
const MERGE_WITHIN: Duration = Duration::from_secs(60);
/// Maximum latency of a write that waits for a merge. An idle machine needs less than a second, but the limit allows
/// for a debug build on two shared cores. The actual figure is printed.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Waits until no move, split or merge is in progress.
async fn settled(cluster: &Cluster) -> DirectoryState {
    let is_settled = |directory: &DirectoryState| {
        directory.merges.is_empty()
            && directory.shards.iter().all(|shard| shard.split.is_none() && !shard.moving)
    };
    eventually(MERGE_WITHIN, async || {
        cluster.directory().await.filter(is_settled).ok_or("the merge is not over")
    })
    .await
}

#[test]
fn a_shard_merge_only_delays_requests() {
    let seed = Seed::of("merge::a_shard_merge_only_delays_requests");
    let merges = value_of("BANYAN_MERGES", 3);
    alone(Duration::from_secs(120 + 60 * merges), || async {
        let config = Config { shards: merges + 1, spares: 1, ..Config::default() };
        let mut cluster = cluster(config).await;
        let subscriber = Subscriber::start().await;
        let mut watched: Vec<(Device, String)> = Vec::new();
        for number in 0..WRITERS {
            let (mut device, collection) = application(&cluster, &format!("merge{number}")).await;
            let subscription = body::subscription("all", &subscriber.contact(&format!("/{number}")));
            let subscriptions = format!("{collection}/subscriptions");
            expect("subscribe", 201, device.create(&subscriptions, &subscription).await);
            watched.push((device, collection));
        }
        let writers = (0..).zip(&watched).map(|(number, (device, collection))| {
            let device = cluster.device(device.from()).with_timeout(TIMEOUT);
            Writer::new(number, device, collection, seed.rng(number))
        });
        let writers = Writers::start(writers, Duration::from_millis(5), Duration::from_millis(2));
        tokio::time::sleep(Duration::from_secs(1)).await;

        let mut rng = seed.rng(u64::MAX);
        let mut peaceful = Vec::new();
        for merge in 0..merges {
            let before = settled(&cluster).await;
            // Every shard except the first has a lower neighbor to merge with.
            let upper = &before.shards[rng.random_range(1..before.shards.len())];
            let number = upper.shard.to_string();
            let start = Instant::now();
            if merge % 3 == 0 {
                let output = cluster.ctl(&["shard", "merge", &number, "--wait-s", "60"], 0).await;
                let output = output.unwrap_or_else(|why| panic!("shard {number} is not merged: {why}"));
                peaceful.push((start, Instant::now()));
                eprint!("{output}");
            } else {
                // Kill the leader of a shard that writers use, which is often one of the two being merged.
                let leader = cluster.leader(&watched[rng.random_range(0..watched.len())].1).await;
                let other = (leader + 1) % cluster.len();
                let output = cluster.ctl(&["shard", "merge", &number, "--wait-s", "0"], other).await;
                output.unwrap_or_else(|why| panic!("shard {number} is not merged: {why}"));
                let after = Duration::from_millis(rng.random_range(0..300));
                tokio::time::sleep(after).await;
                cluster.kill_node(leader);
                eprintln!("node-{leader} is killed {after:?} after the merge was asked for");
                tokio::time::sleep(Duration::from_secs(1)).await;
                cluster.start_node(leader);
                cluster.wait_node(leader).await;
            }
            let mut after = settled(&cluster).await;
            if after.shards.len() == before.shards.len() {
                eprintln!("merge {merge} was given up after {:?}", start.elapsed());
                let output = cluster.ctl(&["shard", "merge", &number, "--wait-s", "60"], 0).await;
                output.unwrap_or_else(|why| panic!("shard {number} is not merged: {why}"));
                after = settled(&cluster).await;
            }
            assert_eq!(after.shards.len() + 1, before.shards.len(), "one less");
            assert!(after.shards.iter().any(|shard| shard.last_slot == upper.last_slot));
            eprintln!("merge {merge} took {:?}", start.elapsed());
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        // The number of a removed shard is not reused.
        let output = cluster.ctl(&["shard", "split", "1", "--wait-s", "60"], 0).await;
        eprint!("{}", output.unwrap_or_else(|why| panic!("shard 1 is not split: {why}")));
        let split = settled(&cluster).await;
        assert_eq!(split.shards.iter().map(|shard| shard.shard).max(), Some(merges + 2));

        let histories = writers.end().await;
        let during: Vec<_> = histories
            .iter()
            .flatten()
            .filter(|write| {
                peaceful.iter().any(|(from, to)| write.sent_at < *to && write.answered_at > *from)
            })
            .collect();
        let failed: Vec<_> = during.iter().filter(|write| write.answer != Answer::Acknowledged).collect();
        assert!(failed.is_empty(), "writes failed in a merge that nothing disturbed: {failed:?}");
        let pause = during.iter().map(|write| write.answered_at - write.sent_at).max().unwrap_or_default();
        eprintln!(
            "{} writes; longest during a merge without faults {pause:?}, longest time without any {:?}",
            histories.iter().map(Vec::len).sum::<usize>(),
            longest_gap(&histories),
        );
        assert!(pause < PAUSE_MAX, "a write waited {pause:?} for a merge");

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

        // A node that joins now never had the merged shards, and has the same data as the others.
        let new = cluster.len();
        cluster.start_node(new);
        cluster.wait_node(new).await;
        let drained = cluster.ctl(&["node", "drain", cluster.node_rpc(0), "--wait-s", "60"], 1).await;
        drained.unwrap_or_else(|why| panic!("node-0 is not drained: {why}"));
        let compared =
            replicas::check(&replicas_at_rest(&cluster).await).unwrap_or_else(|differ| panic!("{differ}"));
        eprintln!("{compared} bytes are the same at every replica, a new node's included");
        for (contents, (device, collection)) in stored.iter().zip(&mut watched) {
            assert_eq!(stored_within(device, collection, TIMEOUT).await, *contents, "{collection}");
        }
        let mut scl = cluster.device("/m2m");
        let listed = expect("list", 200, scl.retrieve("/m2m/applications").await);
        for number in 0..WRITERS {
            let name = format!("merge{number}\"");
            assert_eq!(listed.text().matches(&name).count(), 1, "{name} in {}", listed.text());
        }
    });
}
