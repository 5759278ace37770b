//! Failing, slow and full disks. The affected node reports the problem and exits, nothing is acknowledged unless it is
//! on disk on a quorum, and the other nodes continue.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use banyan_testkit::wait::until_async;
use cluster_tests::binaries;
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Device;
use cluster_tests::disk::{Disk, Failure};
use cluster_tests::invariant::instances;
use cluster_tests::oracle::{Answer, Write, Writer, Writers, longest_gap, stored_within};
use cluster_tests::repeat::Seed;
use cluster_tests::small_disk::SmallDisk;
use tokio::time::sleep;

use crate::support::{alone, application, beside, busy, cluster, expect, waiting};

/// Response timeout for a device. The edge retries the request internally in the meantime.
const TIMEOUT: Duration = Duration::from_secs(20);
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Writers that run until they are stopped, each in its own application.
struct Load {
    collections: Vec<String>,
    writers: Writers,
}

impl Load {
    async fn start(cluster: &Cluster, seed: &Seed, count: u64, timeout: Duration) -> Load {
        let mut collections = Vec::new();
        let mut writers = Vec::new();
        for number in 0..count {
            let (device, collection) = application(cluster, &format!("busy{number}")).await;
            let device = cluster.device(device.from()).with_timeout(timeout);
            writers.push(Writer::new(number, device, &collection, seed.rng(number)));
            collections.push(collection);
        }
        let rest = Duration::from_millis(2);
        Load { collections, writers: Writers::start(writers, rest, rest) }
    }

    /// Checks that acknowledged instances exist once and in order; returns the history of each writer.
    async fn check(self, cluster: &Cluster) -> Vec<Vec<Write>> {
        let mut histories = Vec::new();
        for (collection, history) in self.collections.into_iter().zip(self.writers.end().await) {
            let history = [history];
            let application = collection.split("/containers").next().unwrap_or_default();
            let stored = stored_within(&mut cluster.device(application), &collection, TIMEOUT).await;
            if let Err(violations) = instances::check(&history, &stored) {
                panic!("{violations}");
            }
            histories.extend(history);
        }
        histories
    }
}

fn acknowledged(histories: &[Vec<Write>]) -> usize {
    histories.iter().flatten().filter(|write| write.answer == Answer::Acknowledged).count()
}

/// Waits until a node with a failed disk has exited.
fn ends(cluster: &mut Cluster, node: usize) {
    let status = cluster.wait_for_exit(node, EXIT_TIMEOUT);
    let log = cluster.node_log(node);
    assert_eq!(status.code(), Some(1), "node-{node}: {status}\n{log}");
    assert!(log.contains("fatal storage error, the process must exit"), "{log}");
    // sled's own thread may still log write errors.
    assert!(log.lines().rev().take(3).any(|line| line.contains("banyan exiting")), "{log}");
}

#[test]
#[ignore = "gate"]
fn a_node_whose_disk_fails_exits_and_the_others_continue() {
    let seed = Seed::of("storage_faults::a_node_whose_disk_fails_exits_and_the_others_continue");
    beside(Duration::from_secs(120), || async {
        let mut cluster = cluster(Config { disks: true, ..Config::default() }).await;
        let load = Load::start(&cluster, &seed, 3, TIMEOUT).await;
        type Fault = fn(&Disk);
        // Include a sync that fails only once: the next sync would succeed despite the lost data.
        let faults: [(&str, Fault); 3] = [
            ("a sync fails once", |disk| disk.fail_syncs(Failure::Device, 1)),
            ("writes fail", |disk| disk.fail_writes(Failure::Device, u64::MAX)),
            ("the disk is full", |disk| disk.fail_writes(Failure::Full, u64::MAX)),
        ];
        for (what, fault) in faults {
            let leader = cluster.leader("/m2m/applications/busy0").await;
            let start = Instant::now();
            fault(cluster.disk(leader));
            ends(&mut cluster, leader);
            eprintln!(
                "{what}: node-{leader} ended after {:?}, {:?}",
                start.elapsed(),
                cluster.disk(leader).injected()
            );
            cluster.disk(leader).repair();
            cluster.start_node(leader);
            cluster.wait_node(leader).await;
        }
        let histories = load.check(&cluster).await;
        let failed: Vec<&Write> =
            histories.iter().flatten().filter(|write| write.answer != Answer::Acknowledged).collect();
        assert!(failed.is_empty(), "the others answer: {failed:?}");
        eprintln!(
            "{} writes, none failed; longest gap {:?}",
            acknowledged(&histories),
            longest_gap(&histories)
        );
    });
}

/// A write causes one sync of the log and, a second later, several syncs of the state, which sled runs in its own
/// threads.
#[test]
#[ignore = "extended: disks"]
fn the_node_exits_whichever_sync_fails() {
    const UNTIL_IDLE: Duration = Duration::from_millis(1_500);
    waiting(Duration::from_secs(180), || async {
        let config = Config { shards: 1, disks: true, ..Config::single() };
        let mut cluster = cluster(config).await;
        let (device, collection) = application(&cluster, "writer").await;
        let mut device = device.with_timeout(Duration::from_secs(1));
        for spared in 0..4 {
            let before = cluster.disk(0).injected();
            sleep(UNTIL_IDLE).await;
            cluster.disk(0).fail_sync_after(Failure::Device, spared);
            sleep(UNTIL_IDLE / 2).await;
            while cluster.disk(0).injected() == before {
                let reply =
                    device.request("POST", &collection, &[("content-type", "text/plain")], b"1").await;
                eprintln!("{spared} syncs are spared: {:?}", reply.map(|reply| reply.status));
                sleep(UNTIL_IDLE).await;
            }
            ends(&mut cluster, 0);
            cluster.start_node(0);
            cluster.wait_node(0).await;
        }
    });
}

#[test]
#[ignore = "gate"]
fn a_write_that_no_disk_stored_is_not_acknowledged() {
    let seed = Seed::of("storage_faults::a_write_that_no_disk_stored_is_not_acknowledged");
    beside(Duration::from_secs(120), || async {
        let mut cluster = cluster(Config { disks: true, ..Config::default() }).await;
        let load = Load::start(&cluster, &seed, 3, Duration::from_secs(3)).await;
        sleep(Duration::from_millis(500)).await;
        let leader = cluster.leader("/m2m/applications/busy0").await;
        for node in 0..cluster.len() {
            cluster.disk(node).fail_syncs(Failure::Device, u64::MAX);
        }
        let armed = Instant::now();
        // Wait only for the leader: a node that writes nothing, for example because it has lost its connections, does
        // not notice the fault.
        ends(&mut cluster, leader);
        for node in (0..cluster.len()).filter(|node| *node != leader) {
            cluster.kill_node(node);
        }
        let ended = Instant::now();
        for node in 0..cluster.len() {
            cluster.disk(node).repair();
        }
        cluster.start_all();
        cluster.wait_ready().await;
        let histories = load.check(&cluster).await;
        // Earlier writes may be on the disks, and later ones are retried until the disks accept them.
        let lied = histories.iter().flatten().find(|write| {
            write.answer == Answer::Acknowledged && write.sent_at > armed && write.answered_at < ended
        });
        assert!(lied.is_none(), "acknowledged but on no disk: {lied:?}");
        eprintln!("{} acknowledged, all there", acknowledged(&histories));
    });
}

#[test]
#[ignore = "gate"]
fn slow_syncs_only_increase_latency() {
    let seed = Seed::of("storage_faults::slow_syncs_only_increase_latency");
    alone(Duration::from_secs(120), || async {
        let cluster = cluster(Config { disks: true, ..Config::default() }).await;
        let load = Load::start(&cluster, &seed, 6, TIMEOUT).await;
        for node in 0..cluster.len() {
            cluster.disk(node).delay_syncs(Duration::from_millis(150));
        }
        let slow = Instant::now();
        let mut elections = Vec::new();
        // A brief freeze of the machine also causes an election, but not in every attempt.
        while elections.len() < 3 && elections.last() != Some(&0) {
            let before = terms(&cluster).await;
            sleep(Duration::from_secs(4)).await;
            let after = terms(&cluster).await;
            elections.push(before.iter().zip(&after).filter(|(before, after)| before != after).count());
        }
        for node in 0..cluster.len() {
            cluster.disk(node).repair();
        }
        let histories = load.check(&cluster).await;
        let mut took: Vec<Duration> = histories
            .iter()
            .flatten()
            .filter(|write| write.sent_at > slow)
            .map(|write| write.answered_at - write.sent_at)
            .collect();
        took.sort_unstable();
        eprintln!(
            "{} writes, of them {} on slow disks, median {:?}, longest {:?}; elections in each 4 s: {elections:?}",
            acknowledged(&histories),
            took.len(),
            took[took.len() / 2],
            took[took.len() - 1]
        );
        assert!(histories.iter().flatten().all(|write| write.answer == Answer::Acknowledged));
        assert_eq!(elections.last(), Some(&0), "slow disks cause no elections");
    });
}

#[test]
#[ignore = "extended: disks"]
fn reads_do_not_wait_for_the_sync_of_another_write() {
    alone(Duration::from_secs(120), || async {
        let short_log =
            Config { snapshot_after_entries: Some(4), log_keep_entries: Some(2), ..Config::default() };
        let cluster = cluster(Config { disks: true, shards: 1, ..short_log }).await;
        let (writer, written) = application(&cluster, "writer").await;
        let (mut reader, read) = application(&cluster, "reader").await;
        let mut writer = writer.with_timeout(TIMEOUT);
        let instance = body::content_instance(None, "1");
        // The first purge of a log waits for the disk. Further ones become due while the syncs hang.
        for node in 0..cluster.len() {
            until_async("the log is purged", async || {
                expect("a write", 201, writer.create(&written, &instance).await);
                let status = cluster.status(node).await.expect("a response");
                status.groups.iter().any(|group| group.group == 1 && group.purged_index > 0)
            })
            .await;
        }
        for _ in 0..10 {
            expect("a write", 201, writer.create(&written, &instance).await);
        }
        let leader = cluster.leader("/m2m/applications/writer").await;
        let followers = || (0..cluster.len()).filter(|node| *node != leader).map(|node| cluster.disk(node));
        followers().for_each(|disk| disk.delay_syncs(Duration::from_secs(600)));
        let reading = async {
            // The reads outlast the lease that the leader had before the write.
            for _ in 0..25 {
                sleep(Duration::from_millis(100)).await;
                expect("a read", 200, reader.retrieve(&read).await);
            }
            followers().for_each(Disk::repair);
        };
        let (reply, ()) = tokio::join!(writer.create(&written, &instance), reading);
        expect("the write", 201, reply);
    });
}

#[test]
#[ignore = "gate"]
fn a_node_with_a_hung_disk_reports_it_and_leads_nothing() {
    let seed = Seed::of("storage_faults::a_node_with_a_hung_disk_reports_it_and_leads_nothing");
    beside(Duration::from_secs(120), || async {
        let cluster = cluster(Config { disks: true, ..Config::default() }).await;
        let load = Load::start(&cluster, &seed, 3, TIMEOUT).await;
        let silent = cluster.leader("/m2m/applications/busy0").await;
        cluster.disk(silent).delay_syncs(Duration::from_secs(600));
        not_ready(&cluster, silent, "the disk is unresponsive").await;
        leads_nothing(&cluster, silent).await;
        cluster.disk(silent).repair();
        ready_again(&cluster, silent).await;
        let log = cluster.node_log(silent);
        assert!(log.contains("ERROR banyan_member::node::disk: the disk is unresponsive"), "{log}");
        let histories = load.check(&cluster).await;
        eprintln!("{} writes; longest gap {:?}", acknowledged(&histories), longest_gap(&histories));
        assert!(histories.iter().flatten().all(|write| write.answer == Answer::Acknowledged));
    });
}

#[test]
#[ignore = "extended: disks"]
fn a_node_with_a_full_disk_transfers_its_leaderships_and_recovers() {
    let seed = Seed::of("storage_faults::a_node_with_a_full_disk_transfers_its_leaderships_and_recovers");
    busy(Duration::from_secs(120), || async {
        let config = Config { storage: "free_bytes_min = 16777216", ..Config::default() };
        let mut cluster = Cluster::prepare(binaries::build(), config);
        let small = match SmallDisk::new(&cluster.data(0), 96 << 20) {
            Ok(small) => small,
            Err(why) => return banyan_testkit::skip::report("mount", why),
        };
        cluster.start_all();
        cluster.wait_ready().await;
        let load = Load::start(&cluster, &seed, 3, TIMEOUT).await;

        small.fill_until(12 << 20);
        not_ready(&cluster, 0, "the disk is nearly full").await;
        leads_nothing(&cluster, 0).await;
        small.free_space();
        ready_again(&cluster, 0).await;
        assert!(cluster.node_log(0).contains("ERROR banyan_member::node::disk: the disk is nearly full"));

        small.fill_until(0);
        ends(&mut cluster, 0);
        small.free_space();
        cluster.start_node(0);
        cluster.wait_node(0).await;
        let histories = load.check(&cluster).await;
        eprintln!("{} writes; longest gap {:?}", acknowledged(&histories), longest_gap(&histories));
        assert!(histories.iter().flatten().all(|write| write.answer == Answer::Acknowledged));
        cluster.kill_all();
    });
}

#[test]
#[ignore = "gate"]
fn a_node_with_a_corrupt_data_directory_is_replaced_at_its_address() {
    let seed = Seed::of("storage_faults::a_node_with_a_corrupt_data_directory_is_replaced_at_its_address");
    beside(Duration::from_secs(150), || async {
        let mut cluster = cluster(Config::default()).await;
        let load = Load::start(&cluster, &seed, 3, TIMEOUT).await;
        let address = cluster.node_rpc(0).to_owned();
        let old = number(&cluster, 0).await;
        let replace = ["node", "replace", &address, "--wait-s", "60"];
        let refused = |outcome: Result<String, String>, why: &str| {
            let output = outcome.expect_err(why);
            assert!(output.contains(why), "{output}");
        };
        refused(cluster.ctl(&replace, 1).await, "still responds; stop it first");

        cluster.stop_node(0, Duration::from_secs(20));
        let db = cluster.data(0).join("state/db");
        let mut bytes = std::fs::read(&db).expect("the state is a file");
        bytes.iter_mut().step_by(997).for_each(|byte| *byte ^= 1);
        std::fs::write(&db, bytes).expect("the state can be written");
        let (status, log) = cluster.start_node_to_fail(0, Duration::from_secs(20));
        assert_eq!(status.code(), Some(1), "{log}");
        assert!(log.contains("is corrupt") && log.contains("banyan ctl node replace"), "{log}");
        refused(cluster.ctl(&replace, 1).await, "2 nodes would be left for 3 replicas of each shard");

        // Move the data directory aside and start a new node in its place.
        std::fs::rename(cluster.data(0), cluster.folder().join("aside")).expect("the directory can be moved");
        let file = cluster.folder().join("node-0.toml");
        let config = std::fs::read_to_string(&file).expect("the configuration is there");
        std::fs::write(&file, config.replace("founders =", "join =")).expect("it can be written");
        let ended = |cluster: &Cluster| cluster.node_log(0).matches("lost connection to peer").count();
        let before = ended(&cluster);
        cluster.start_node(0);
        cluster.wait_node(0).await;
        let new = number(&cluster, 0).await;
        assert_ne!(old, new);
        let output = cluster.ctl(&replace, 1).await.unwrap_or_else(|why| panic!("not replaced: {why}"));
        assert!(output.contains(&format!("{old:016x} at {address} was replaced")), "{output}");

        let state = cluster.directory().await.expect("the cluster is initialized");
        let members: BTreeSet<u64> = state.members.iter().map(|member| member.node).collect();
        assert!(!members.contains(&old) && members.contains(&new) && members.len() == 3, "{members:?}");
        assert!(state.shards.iter().all(|shard| shard.replicas.len() == 3 && shard.replicas.contains(&new)));
        let histories = load.check(&cluster).await;
        assert!(histories.iter().flatten().all(|write| write.answer == Answer::Acknowledged));
        // Peers that still tried to reach the old node at this address have not disrupted the new node's connections.
        assert_eq!(ended(&cluster), before);
    });
}

async fn number(cluster: &Cluster, node: usize) -> u64 {
    cluster.status(node).await.expect("a response").node.expect("the status identifies the node").node
}

/// Waits until `/readyz` of a node reports this reason.
async fn not_ready(cluster: &Cluster, node: usize, why: &str) {
    until_async(why, async || {
        readiness(cluster, node).await.is_some_and(|(status, text)| status == 503 && text.contains(why))
    })
    .await;
}

async fn ready_again(cluster: &Cluster, node: usize) {
    until_async("ready again", async || {
        readiness(cluster, node).await.is_some_and(|(status, _)| status == 200)
    })
    .await;
}

async fn readiness(cluster: &Cluster, node: usize) -> Option<(u16, String)> {
    let mut device =
        Device::new([cluster.node_admins()[node].as_str()], "").with_timeout(Duration::from_secs(1));
    let reply = device.request("GET", "/readyz", &[], b"").await.ok()?;
    Some((reply.status, reply.text().to_owned()))
}

/// Waits until all other nodes see another leader for every shard.
async fn leads_nothing(cluster: &Cluster, node: usize) {
    let others: Vec<usize> = (0..cluster.len()).filter(|other| *other != node).collect();
    until_async("no leadership is left", async || {
        let mut groups = BTreeSet::new();
        for other in &others {
            let Ok(status) = cluster.status(*other).await else { return false };
            groups
                .extend(status.groups.iter().filter(|group| group.role == "Leader").map(|group| group.group));
        }
        groups.len() == cluster.shards() as usize + 2
    })
    .await;
}

/// Returns the term of each group.
async fn terms(cluster: &Cluster) -> Vec<u64> {
    let status = cluster.status(0).await.expect("a response");
    status.groups.iter().map(|group| group.term).collect()
}

#[test]
#[ignore = "extended: disks"]
fn a_node_exits_on_sigterm_even_if_its_disk_hangs() {
    let seed = Seed::of("storage_faults::a_node_exits_on_sigterm_even_if_its_disk_hangs");
    beside(Duration::from_secs(180), || async {
        let mut cluster = cluster(Config { disks: true, ..Config::default() }).await;
        let load = Load::start(&cluster, &seed, 3, TIMEOUT).await;
        let silent = cluster.leader("/m2m/applications/busy0").await;
        cluster.disk(silent).delay_syncs(Duration::from_secs(600));
        let start = Instant::now();
        let status = cluster.stop_node(silent, Duration::from_secs(30));
        eprintln!("ended {:?} after SIGTERM", start.elapsed());
        assert_eq!(status.code(), Some(1), "{}", cluster.node_log(silent));
        cluster.disk(silent).repair();
        cluster.start_node(silent);
        cluster.wait_node(silent).await;
        let histories = load.check(&cluster).await;
        assert!(histories.iter().flatten().all(|write| write.answer == Answer::Acknowledged));
    });
}
