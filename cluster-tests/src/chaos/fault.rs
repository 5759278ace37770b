//! The faults, injected one or two at a time and repaired after a short delay.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use banyan_testkit::wait::eventually;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use serde_json::Value as Json;
use tokio::net::TcpStream;

use super::probe::Probe;
use crate::cluster::Cluster;
use crate::disk;
use crate::fault::Signal;
use crate::lan::Lan;
use crate::small_disk::SmallDisk;
use crate::subscriber::Subscriber;

/// Timeout for a graceful shutdown, in which a node transfers its leaderships and an edge drains its requests.
const LEAVES_WITHIN: Duration = Duration::from_secs(20);
/// Maximum clock skew in either direction: more than the 15 minutes for which the reply table remembers a session.
const CLOCK_WRONG_S: i64 = 40 * 60;
/// The errors of a clock with a wrong date, in days.
const WRONG_DAYS: [i64; 5] = [-12 * 365, -1, 1, 5 * 365, 12 * 365];
/// The free space of the nodes' common file system: normally, and when it is below the default reserve.
pub(super) const FREE_BYTES: u64 = 8 << 30;
const FREE_BYTES_WHEN_FULL: u64 = 128 << 20;
/// Number of retries of a split or merge.
const RESHAPE_RETRIES: usize = 4;
/// The exit codes of `banyan ctl` after which a split or merge is retried: no response (3) and rejected (4). A metadata
/// group that is electing a leader causes either.
const RETRIED_EXIT_CODES: [u64; 2] = [3, 4];

/// A kind of fault. Each kind is injected once, in an order that depends on the seed, before any is repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Fault {
    /// A random node is killed.
    KillNode,
    /// The leader of a shard under load is killed.
    KillLeader,
    /// The leader of a shard under load is frozen.
    FreezeLeader,
    /// A leader is frozen and another node is killed, so the quorum is lost for a while. The frozen node resumes as a
    /// stale leader.
    FreezeLeaderKillNode,
    /// All nodes are killed.
    KillAllNodes,
    /// An edge is killed.
    KillEdge,
    /// An edge is stopped gracefully.
    StopEdge,
    /// An edge is frozen: its connections stay open, and it processes stale requests when it resumes.
    FreezeEdge,
    /// An edge is frozen until the cluster considers it dead and publishes the wills of its clients, and then resumes.
    HangEdge,
    /// A node exits because one sync fails.
    FailSync,
    /// A node exits because its disk is full.
    FullDisk,
    /// Syncs are slow on all nodes.
    SlowDisks,
    /// A leader's disk hangs, and the leader is killed in that state.
    SilentDisk,
    /// A leader loses power, and with it all unsynced data.
    CutPower,
    /// All nodes lose power while their syncs are slow.
    CutAllPower,
    /// A leader's wall clock jumps forward or backward by minutes, and stays skewed.
    ClockJump,
    /// A leader's wall clock is a day or years ahead or behind, and the node may restart with it.
    WrongDate,
    /// The disks of all nodes are below their reserve, and a leader is killed and restarted meanwhile.
    AllDisksFull,
    /// A large tree is deleted, often during a split or merge. Its leader is killed, and it is created again.
    DeleteTree,
    /// The nodes are restarted gracefully, one at a time, while disks are slow, clocks jump and network links are
    /// degraded.
    RollingRestart,
    /// A node is drained, so that shards move during the next faults.
    DrainNode,
    /// A shard is split, and the split continues during the next faults.
    SplitShard,
    /// A shard is merged into the preceding shard during the next faults; its replicas may have to move first.
    MergeShards,
    /// The leader is partitioned from all other nodes, but not from the edges, and must detect that on its own.
    PartLeader,
    /// Messages from the leader to other nodes arrive, but their messages to the leader are lost.
    DeafLeader,
    /// Messages to the leader arrive, but its messages to other nodes are lost.
    MuteLeader,
    /// The network is split into two halves with two nodes and an edge each.
    Halves,
    /// The nodes are partitioned from each other, except for one node that can reach all of them.
    Bridge,
    /// An edge and the leader cannot communicate.
    PartEdge,
    /// One edge can reach only one node, while the other edge can reach all of them.
    LonelyEdge,
    /// Some packets to nodes and edges are lost, and some packets from them are delayed and reordered.
    BadLines,
}

impl Fault {
    /// Faults that are possible on every machine.
    pub const PROCESS_FAULTS: [Fault; 22] = [
        Fault::DrainNode,
        Fault::DrainNode,
        Fault::SplitShard,
        Fault::SplitShard,
        Fault::MergeShards,
        Fault::MergeShards,
        Fault::KillNode,
        Fault::KillLeader,
        Fault::FreezeLeader,
        Fault::FreezeLeaderKillNode,
        Fault::KillAllNodes,
        Fault::KillEdge,
        Fault::StopEdge,
        Fault::FreezeEdge,
        Fault::FailSync,
        Fault::FullDisk,
        Fault::SlowDisks,
        Fault::SilentDisk,
        Fault::CutPower,
        Fault::CutAllPower,
        Fault::ClockJump,
        Fault::RollingRestart,
    ];

    /// Faults that take most of a short run, or longer.
    pub const LONG_FAULTS: [Fault; 4] =
        [Fault::HangEdge, Fault::WrongDate, Fault::AllDisksFull, Fault::DeleteTree];

    /// Faults that need a separate network for the cluster.
    pub const NETWORK_FAULTS: [Fault; 9] = [
        Fault::PartLeader,
        Fault::PartLeader,
        Fault::DeafLeader,
        Fault::MuteLeader,
        Fault::Halves,
        Fault::Bridge,
        Fault::PartEdge,
        Fault::LonelyEdge,
        Fault::BadLines,
    ];
}

/// Chooses faults and injects them.
pub(super) struct Faults {
    rng: StdRng,
    kinds: Vec<Fault>,
    lan: Option<Arc<Lan>>,
    file_system: Option<Arc<SmallDisk>>,
    queue: Vec<Fault>,
    counts: BTreeMap<Fault, u64>,
    drained_node: Option<usize>,
    edge_killed_at: Option<Instant>,
}

impl Faults {
    pub(super) fn new(
        rng: StdRng,
        kinds: Vec<Fault>,
        lan: Option<Arc<Lan>>,
        file_system: Option<Arc<SmallDisk>>,
    ) -> Faults {
        Faults {
            rng,
            kinds,
            lan,
            file_system,
            queue: Vec::new(),
            counts: BTreeMap::new(),
            drained_node: None,
            edge_killed_at: None,
        }
    }

    /// Returns the address at which the cluster reaches this process.
    pub(super) fn host(&self) -> String {
        self.lan.as_ref().map_or("127.0.0.1".to_owned(), |lan| lan.host())
    }

    /// Returns how often each fault was injected.
    pub(super) fn counts(&self) -> BTreeMap<String, u64> {
        self.counts.iter().map(|(fault, count)| (format!("{fault:?}"), *count)).collect()
    }

    /// Returns the time at which an edge was last killed.
    pub(super) fn edge_killed_at(&self) -> Option<Instant> {
        self.edge_killed_at
    }

    /// Injects a fault and repairs it after a while. `paths`: subtrees whose leaders are preferred targets.
    pub(super) async fn inject(&mut self, cluster: &mut Cluster, paths: &[String]) {
        if self.queue.is_empty() {
            self.queue.clone_from(&self.kinds);
            self.queue.shuffle(&mut self.rng);
        }
        self.pause(200..800).await;
        let fault = self.queue.pop().expect("at least one kind of fault is enabled");
        let leader =
            cluster.leader(paths.choose(&mut self.rng).expect("the round has at least one path")).await;
        let other = (leader + self.rng.random_range(1..cluster.len())) % cluster.len();
        // Some races need several threads, which a small machine does not use by default.
        cluster.set_worker_threads(self.rng.random_range(1..=4));
        let start = Instant::now();
        self.inject_and_repair(fault, cluster, leader, other).await;
        cluster.start_all();
        cluster.wait_ready().await;
        eprintln!("{fault:?} (leader was node-{leader}), all ready after {:.1?}", start.elapsed());
        *self.counts.entry(fault).or_default() += 1;
    }

    /// Removes the skew from all clocks, which makes them jump once more.
    pub(super) fn end_round(&mut self, cluster: &Cluster) {
        (0..cluster.len()).for_each(|node| cluster.disk(node).set_clock_ahead(0));
    }

    async fn inject_and_repair(&mut self, fault: Fault, cluster: &mut Cluster, leader: usize, other: usize) {
        let all: Vec<usize> = (0..cluster.len()).collect();
        match fault {
            Fault::KillNode => {
                cluster.kill_node(self.rng.random_range(0..cluster.len()));
                self.pause(0..2_000).await;
            }
            Fault::KillLeader => {
                cluster.kill_node(leader);
                self.pause(0..2_000).await;
            }
            Fault::FreezeLeader => {
                cluster.signal_node(leader, Signal::Stop);
                self.pause(1_000..4_000).await;
                cluster.signal_node(leader, Signal::Continue);
            }
            Fault::FreezeLeaderKillNode => {
                cluster.signal_node(leader, Signal::Stop);
                self.pause(500..2_000).await;
                cluster.kill_node(other);
                self.pause(0..1_000).await;
                cluster.signal_node(leader, Signal::Continue);
                self.pause(0..500).await;
            }
            Fault::KillAllNodes => {
                all.iter().for_each(|&node| cluster.kill_node(node));
                self.pause(0..500).await;
            }
            Fault::KillEdge => {
                cluster.kill_edge(self.rng.random_range(0..cluster.edges().len()));
                self.edge_killed_at = Some(Instant::now());
                self.pause(0..1_000).await;
            }
            Fault::StopEdge => {
                stop_edge(cluster, self.rng.random_range(0..cluster.edges().len())).await;
                self.pause(0..1_000).await;
            }
            Fault::FreezeEdge | Fault::HangEdge => {
                let edge = self.rng.random_range(0..cluster.edges().len());
                cluster.signal_edge(edge, Signal::Stop);
                // Even a short freeze often exceeds the client timeout, so that clients fail over to the other edge.
                self.pause(if fault == Fault::HangEdge { 16_000..20_000 } else { 2_000..8_000 }).await;
                cluster.signal_edge(edge, Signal::Continue);
            }
            Fault::FailSync | Fault::FullDisk => {
                let node = self.rng.random_range(0..cluster.len());
                let before = cluster.disk(node).injected();
                match fault {
                    Fault::FailSync => cluster.disk(node).fail_syncs(disk::Failure::Device, 1),
                    _ => cluster.disk(node).fail_writes(disk::Failure::Full, u64::MAX),
                }
                self.pause(500..2_000).await;
                cluster.disk(node).repair();
                cluster.end_if_disk_failed(node, before).await;
            }
            Fault::SlowDisks => {
                self.slow_disks(cluster, &all);
                self.pause(1_000..3_000).await;
                all.iter().for_each(|&node| cluster.disk(node).repair());
            }
            Fault::SilentDisk => {
                cluster.disk(leader).delay_syncs(Duration::from_secs(600));
                self.pause(500..3_000).await;
                cluster.kill_node(leader);
                cluster.disk(leader).repair();
            }
            Fault::CutPower => {
                cluster.cut_power(&[leader]);
                self.pause(0..2_000).await;
            }
            Fault::CutAllPower => {
                self.slow_disks(cluster, &all);
                self.pause(100..1_000).await;
                let lost_writes = cluster.cut_power(&all);
                all.iter().for_each(|&node| cluster.disk(node).repair());
                eprintln!("the power cut discarded {lost_writes} unsynced writes");
            }
            Fault::ClockJump => {
                self.set_clock(cluster, leader);
                self.pause(500..2_000).await;
            }
            Fault::WrongDate => self.set_wrong_date(cluster).await,
            Fault::AllDisksFull => self.fill_disks(cluster).await,
            Fault::DeleteTree => self.delete_tree(cluster).await,
            Fault::RollingRestart => self.restart_all(cluster).await,
            Fault::DrainNode => {
                if let Some(node) = self.drained_node.take() {
                    run_ctl(cluster, &["node", "undrain", cluster.node_rpc(node)]).await;
                }
                run_ctl(cluster, &["node", "drain", cluster.node_rpc(other), "--wait-s", "0"]).await;
                self.drained_node = Some(other);
                self.pause(0..1_000).await;
            }
            Fault::SplitShard => {
                self.reshape(cluster, "split").await;
                self.pause(0..1_000).await;
            }
            Fault::MergeShards => {
                self.reshape(cluster, "merge").await;
                self.pause(0..1_000).await;
            }
            Fault::BadLines => {
                let lan = self.lan.clone().expect("link faults are enabled only with a LAN");
                for place in 0..lan.len() {
                    let loss_percent = self.rng.random_range(0..8);
                    let delay_percent = self.rng.random_range(0..40);
                    lan.degrade_link(place, loss_percent, delay_percent)
                        .expect("traffic control worked at startup");
                }
                self.pause(2_000..5_000).await;
                lan.repair();
            }
            Fault::PartLeader
            | Fault::DeafLeader
            | Fault::MuteLeader
            | Fault::Halves
            | Fault::Bridge
            | Fault::PartEdge
            | Fault::LonelyEdge => {
                let lan = self.lan.clone().expect("partitions are enabled only with a LAN");
                partition(&lan, cluster.len(), fault, leader, other);
                self.pause(1_000..4_000).await;
                lan.repair();
            }
        }
    }

    /// Registers a probe, and returns it with its leader.
    async fn probe(&self, cluster: &Cluster) -> (Probe, usize) {
        let probe = Probe::register(cluster, self.counts.values().sum()).await;
        let leader = cluster.leader(&probe.path).await;
        (probe, leader)
    }

    async fn set_wrong_date(&mut self, cluster: &mut Cluster) {
        let (mut probe, leader) = self.probe(cluster).await;
        let days = WRONG_DAYS.choose(&mut self.rng).expect("the list is not empty");
        set_only_wrong_clock(cluster, leader, days * 86_400);
        probe.write().await;
        if self.rng.random() {
            cluster.kill_node(leader);
            cluster.start_node(leader);
        }
        self.pause(2_000..5_000).await;
        probe.write().await;
        cluster.disk(leader).set_clock_ahead(0);
        probe.write().await;
        probe.delete().await;
    }

    async fn fill_disks(&mut self, cluster: &mut Cluster) {
        let file_system = self.file_system.clone().expect("the fault is enabled only with a file system");
        let (mut probe, leader) = self.probe(cluster).await;
        file_system.resize_to_leave(FREE_BYTES_WHEN_FULL);
        probe.wait_for_full_disks().await;
        cluster.kill_node(leader);
        cluster.start_node(leader);
        cluster.wait_node(leader).await;
        probe.delete().await;
        file_system.resize_to_leave(FREE_BYTES);
        probe.register_again().await;
        probe.delete().await;
    }

    async fn delete_tree(&mut self, cluster: &mut Cluster) {
        let (mut probe, leader) = self.probe(cluster).await;
        probe.grow(cluster).await;
        let subscriber = Subscriber::start_at(&self.host()).await;
        probe.queue_large_value(&subscriber).await;
        let change = [None, Some("split"), Some("merge")][self.rng.random_range(0..3)];
        if let Some(change) = change {
            self.reshape(cluster, change).await;
        }
        probe.delete().await;
        cluster.kill_node(leader);
        probe.register_again().await;
        probe.receive_large_value(&subscriber).await;
        probe.delete().await;
    }

    /// Requests a shard split or merge. The request may be rejected, for example while the shard is moving.
    async fn reshape(&mut self, cluster: &Cluster, what: &str) {
        let directory = cluster.directory().await.expect("the nodes are ready");
        // The first shard has no preceding shard to be merged into.
        let skipped = usize::from(what == "merge" && directory.shards.len() > 1);
        let shard = directory.shards[skipped..].choose(&mut self.rng).expect("there are shards");
        let number = shard.shard.to_string();
        let node = self.rng.random_range(0..cluster.len());
        let words = ["shard", what, &number, "--wait-s", "0", "--output", "json"];
        let mut result = cluster.ctl(&words, node).await;
        for attempt in 1..=RESHAPE_RETRIES {
            let code = result.as_ref().err().and_then(|errors| exit_code(errors));
            if !code.is_some_and(|code| RETRIED_EXIT_CODES.contains(&code)) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
            result = cluster.ctl(&words, (node + attempt) % cluster.len()).await;
        }
        match result {
            Ok(_) => eprintln!("the {what} of shard {number} has started"),
            Err(why) => eprintln!("cannot {what} shard {number}: {}", why.trim()),
        }
    }

    /// Restarts all nodes in turn. While a node is down, another node suffers a different fault, but a quorum always
    /// remains.
    async fn restart_all(&mut self, cluster: &mut Cluster) {
        let mut nodes: Vec<usize> = (0..cluster.len()).collect();
        nodes.shuffle(&mut self.rng);
        for &node in &nodes {
            let other = (node + self.rng.random_range(1..nodes.len())) % nodes.len();
            match self.rng.random_range(0..3) {
                0 => self.slow_disks(cluster, &[other]),
                1 => self.set_clock(cluster, other),
                _ => {
                    if let Some(lan) = self.lan.as_ref().filter(|_| self.kinds.contains(&Fault::BadLines)) {
                        lan.degrade_link(other, 3, 30).expect("traffic control worked at startup");
                    }
                }
            }
            cluster.stop_node(node, LEAVES_WITHIN);
            self.pause(0..500).await;
            cluster.start_node(node);
            cluster.wait_node(node).await;
            cluster.disk(other).repair();
            if let Some(lan) = &self.lan {
                lan.repair();
            }
        }
    }

    fn slow_disks(&mut self, cluster: &Cluster, nodes: &[usize]) {
        let delay = Duration::from_millis(self.rng.random_range(20..200));
        nodes.iter().for_each(|&node| cluster.disk(node).delay_syncs(delay));
    }

    fn set_clock(&mut self, cluster: &Cluster, node: usize) {
        set_only_wrong_clock(cluster, node, self.rng.random_range(-CLOCK_WRONG_S..=CLOCK_WRONG_S));
    }

    async fn pause(&mut self, ms: Range<u64>) {
        let pause = Duration::from_millis(self.rng.random_range(ms));
        tokio::time::sleep(pause).await;
    }
}

/// Stops an edge with SIGTERM, and waits until it has closed its admin port, which is the last step of its shutdown.
async fn stop_edge(cluster: &mut Cluster, edge: usize) {
    cluster.signal_edge(edge, Signal::Terminate);
    let admin = cluster.edge_admins().swap_remove(edge);
    eventually(LEAVES_WITHIN, async || match TcpStream::connect(&admin).await {
        Ok(_) => Err(format!("edge-{edge} is still running after SIGTERM")),
        Err(_) => Ok(()),
    })
    .await;
    // This releases the process, so that the edge can be restarted.
    cluster.kill_edge(edge);
}

/// Returns the exit code that `banyan ctl --output json` reports in its standard error output.
fn exit_code(errors: &str) -> Option<u64> {
    errors.lines().find_map(|line| serde_json::from_str::<Json>(line).ok()?.get("exit_code")?.as_u64())
}

/// Blocks traffic between members according to the fault. The LAN's hosts are the nodes, followed by the edges.
fn partition(lan: &Lan, nodes: usize, fault: Fault, leader: usize, other: usize) {
    let others: Vec<usize> = (0..nodes).filter(|node| *node != leader).collect();
    match fault {
        Fault::PartLeader => lan.partition(&[leader], &others),
        Fault::DeafLeader => others.iter().for_each(|node| lan.drop_traffic(*node, leader)),
        Fault::MuteLeader => others.iter().for_each(|node| lan.drop_traffic(leader, *node)),
        Fault::Halves => {
            let mut far_side: Vec<usize> = others.into_iter().filter(|node| *node != other).collect();
            far_side.push(nodes + 1);
            lan.partition(&[leader, other, nodes], &far_side);
        }
        Fault::Bridge => {
            let sides: Vec<usize> = (0..nodes).filter(|node| *node != other).collect();
            lan.partition(&sides, &sides);
        }
        Fault::PartEdge => lan.partition(&[nodes], &[leader]),
        Fault::LonelyEdge => lan.partition(&[nodes], &others),
        _ => unreachable!("not a partition: {fault:?}"),
    }
}

/// Retries a `ctl` command on each node in turn until the metadata group's leader accepts it, because an election may
/// be in progress.
async fn run_ctl(cluster: &Cluster, words: &[&str]) {
    let mut refusals = Vec::new();
    for round in 0..20 {
        match cluster.ctl(words, round % cluster.len()).await {
            Ok(_) => return,
            Err(why) => refusals.push(why),
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    panic!("{words:?}: {refusals:?}");
}

/// Sets a node's clock ahead, and corrects the others. Nodes that restart with several wrong clocks may adopt a wrong time
/// (docs/clocks.md), and a restore by the true time then omits the writes that are dated later.
fn set_only_wrong_clock(cluster: &Cluster, wrong: usize, ahead_s: i64) {
    (0..cluster.len()).filter(|node| *node != wrong).for_each(|node| cluster.disk(node).set_clock_ahead(0));
    cluster.disk(wrong).set_clock_ahead(ahead_s);
}
