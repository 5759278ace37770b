//! A shard is split during writes and notifications, once without faults and once while its leader is killed. No
//! acknowledged instance is lost or duplicated, notifications arrive in order, and everything survives a restart of all
//! processes. A node that joins later has the same data as the others.
//!
//! `BANYAN_SPLITS` sets the number of splits (2; every second one without faults).

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use banyan_model::path::Path;
use banyan_proto::v1::ShardInfo;
use banyan_testkit::wait::eventually;
use cluster_tests::body;
use cluster_tests::chaos::replicas_at_rest;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Device;
use cluster_tests::invariant::{instances, notifications, replicas};
use cluster_tests::oracle::{Answer, Write, Writer, Writers, longest_gap, stored_within};
use cluster_tests::process::POLL;
use cluster_tests::repeat::{Seed, value_of};
use cluster_tests::subscriber::Subscriber;
use rand::RngExt;

use crate::support::{alone, application, beside, cluster, expect};

const WRITERS: u64 = 8;
/// Response timeout for a device. The edge retries the request internally in the meantime.
const TIMEOUT: Duration = Duration::from_secs(20);
const SPLIT_WITHIN: Duration = Duration::from_secs(60);
/// Maximum latency of a write that waits for the new shard's first leader. An idle machine needs 0.2 s, but the limit
/// allows for a debug build on two shared cores. The actual figure is printed.
const PAUSE_MAX: Duration = Duration::from_secs(5);

fn slot(collection: &str) -> u64 {
    let below = collection.strip_prefix("/m2m").expect("a path of this SCL");
    Path::parse(below).expect("a sound path").slot().0
}

async fn shards(cluster: &Cluster) -> Vec<ShardInfo> {
    let is_over = |shard: &ShardInfo| shard.split.is_none() && !shard.moving;
    eventually(SPLIT_WITHIN, async || match cluster.directory().await {
        Some(directory) if directory.shards.iter().all(is_over) => Ok(directory.shards),
        _ => Err("the split is not over"),
    })
    .await
}

#[test]
fn a_shard_split_only_delays_requests() {
    let seed = Seed::of("split::a_shard_split_only_delays_requests");
    let splits = value_of("BANYAN_SPLITS", 2);
    alone(Duration::from_secs(120 + 60 * splits), || async {
        let mut cluster = cluster(Config { shards: 1, spares: 1, ..Config::default() }).await;
        let subscriber = Subscriber::start().await;
        let mut watched: Vec<(Device, String)> = Vec::new();
        for number in 0..WRITERS {
            let (mut device, collection) = application(&cluster, &format!("split{number}")).await;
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
        for split in 0..splits {
            let before = shards(&cluster).await;
            // Choose the shard with the most writers.
            let writers_of = |shard: &ShardInfo| {
                let has = |(_, collection): &&(Device, String)| {
                    (shard.first_slot..=shard.last_slot).contains(&slot(collection))
                };
                watched.iter().filter(has).count()
            };
            let shard = before.iter().max_by_key(|shard| writers_of(shard)).expect("there are shards");
            let number = shard.shard.to_string();
            let start = Instant::now();
            if split % 2 == 0 {
                let output = cluster.ctl(&["shard", "split", &number, "--wait-s", "60"], 0).await;
                let output = output.unwrap_or_else(|why| panic!("shard {number} is not split: {why}"));
                peaceful.push((start, Instant::now()));
                eprint!("{output}");
            } else {
                let entry = watched
                    .iter()
                    .find(|(_, collection)| (shard.first_slot..=shard.last_slot).contains(&slot(collection)));
                let leader = cluster.leader(&entry.expect("it has writers").1).await;
                let other = (leader + 1) % cluster.len();
                let output = cluster.ctl(&["shard", "split", &number, "--wait-s", "0"], other).await;
                output.unwrap_or_else(|why| panic!("shard {number} is not split: {why}"));
                let after = Duration::from_millis(rng.random_range(0..2_000));
                tokio::time::sleep(after).await;
                cluster.kill_node(leader);
                eprintln!("node-{leader}, which led, is killed {after:?} after the split was asked for");
                tokio::time::sleep(Duration::from_secs(1)).await;
                cluster.start_node(leader);
                cluster.wait_node(leader).await;
            }
            let after = shards(&cluster).await;
            assert_eq!(after.len(), before.len() + 1, "one more");
            let new = after.iter().max_by_key(|shard| shard.shard).expect("there are shards");
            let set = |shard: &ShardInfo| shard.replicas.iter().copied().collect::<BTreeSet<_>>();
            assert_eq!(set(new), set(shard), "the new shard has the same replicas as the old one");
            let old = after.iter().find(|one| one.shard == shard.shard).expect("it is still there");
            assert_eq!((old.first_slot, new.last_slot), (shard.first_slot, shard.last_slot));
            assert_eq!(old.last_slot + 1, new.first_slot);
            eprintln!("split {split} took {:?}", start.elapsed());
            tokio::time::sleep(Duration::from_millis(500)).await;
        }

        let histories = writers.end().await;
        let during = |write: &&Write| {
            peaceful.iter().any(|(from, to)| write.sent_at < *to && write.answered_at > *from)
        };
        let failed: Vec<&Write> = histories
            .iter()
            .flatten()
            .filter(during)
            .filter(|write| write.answer != Answer::Acknowledged)
            .collect();
        assert!(failed.is_empty(), "writes failed in a split that nothing disturbed: {failed:?}");
        let pauses = histories.iter().flatten().filter(during).map(|write| write.answered_at - write.sent_at);
        let pause = pauses.max().unwrap_or_default();
        eprintln!(
            "{} writes; longest during a split without faults {pause:?}, longest time without any {:?}",
            histories.iter().map(Vec::len).sum::<usize>(),
            longest_gap(&histories),
        );
        assert!(pause < PAUSE_MAX, "a write waited {pause:?} for a split");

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

        // A node that joins now never had the transferred slots, and has the same data as the others.
        cluster.start_node(3);
        cluster.wait_node(3).await;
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
            let name = format!("split{number}\"");
            assert_eq!(listed.text().matches(&name).count(), 1, "{name} in {}", listed.text());
        }
    });
}

#[test]
fn an_invalid_split_is_rejected_with_a_reason() {
    beside(Duration::from_secs(60), || async {
        let mut cluster = cluster(Config { shards: 2, keys: true, ..Config::default() }).await;
        let keys = (1_u64 << 32).to_string();
        for (words, why) in [
            (vec!["0"], "the metadata group has no slots"),
            (vec![keys.as_str()], "the key group has no slots"),
            (vec!["99"], "shard 99 does not exist"),
            (vec!["1", "--at", "ffffffffffffffff"], "the new shard's first slot must be between"),
        ] {
            let words = [&["shard", "split"], words.as_slice()].concat();
            let refused = cluster.ctl(&words, 0).await.expect_err("the split is rejected");
            assert!(refused.contains(why), "{refused}");
        }
        cluster.kill_node(2);
        let until = Instant::now() + TIMEOUT;
        // Wait until the other nodes notice that the killed node's connections have closed.
        while cluster.ctl(&["status"], 0).await.is_ok_and(|status| !status.contains("silent members: 1")) {
            assert!(Instant::now() < until, "the killed node is not reported as unresponsive");
            tokio::time::sleep(POLL).await;
        }
        // The killed node may have led the metadata group.
        while let refused = cluster.ctl(&["shard", "split", "1"], 0).await.expect_err("a replica is away")
            && !refused.contains("and is unreachable")
        {
            assert!(Instant::now() < until, "{refused}");
            tokio::time::sleep(POLL).await;
        }
    });
}
