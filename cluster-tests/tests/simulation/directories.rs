//! Directories of many nodes in one thread, with simulated time: what a cluster says when it grows, rests, loses a zone and
//! starts again.
//!
//! `BANYAN_DIRECTORIES` sets the number of nodes (12), `BANYAN_DIRECTORY_SHARDS` that of shards (twice as many).

use std::collections::BTreeMap;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use banyan::directory::{
    Config, Directory, FoundingSettings, NeighbourError, Neighbours, Placement, Shards, View,
};
use banyan_model::placement::{NodeId, Shard, ShardId, SplitProgress, SplitStep};
use banyan_proto::v1;
use banyan_raft::simulation::SimulatedNode;
use banyan_raft::{FrameSink, FrameStream, Group, Groups, Links, Replica, Stop};
use banyan_storage::simulation::SimulatedDisk;
use banyan_storage::{Batch, GroupId, KeyRange, Store};
use bytes::Bytes;
use cluster_tests::repeat::value_of;
use futures_util::StreamExt;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::world::ms;

const FOUNDERS: usize = 3;
const ZONES: usize = 3;
/// Time for a node to answer another one.
const DELAY: Duration = ms(1);
/// Time that each stage may take.
const PATIENCE: Duration = Duration::from_secs(1_200);
const GONE_AFTER: Duration = Duration::from_secs(60);

/// Messages between nodes.
#[derive(Default)]
struct Counters {
    frames: AtomicU64,
    octets: AtomicU64,
    questions: AtomicU64,
}

/// The network: directories by address.
#[derive(Clone, Default)]
struct Net {
    directories: Arc<Mutex<BTreeMap<String, Directory>>>,
    counters: Arc<Counters>,
}

impl Net {
    async fn at(&self, address: &str) -> Result<Directory, NeighbourError> {
        self.counters.questions.fetch_add(1, Ordering::Relaxed);
        sleep(DELAY).await;
        let nobody = || NeighbourError { address: address.to_owned(), why: "nobody there".to_owned() };
        self.directories.lock().get(address).cloned().ok_or_else(nobody)
    }
}

impl Neighbours for Net {
    async fn identify(&self, address: &str, _: v1::NodeInfo) -> Result<v1::NodeInfo, NeighbourError> {
        Ok(self.at(address).await?.info())
    }

    async fn join(&self, address: &str, node: v1::NodeInfo) -> Result<v1::JoinReply, NeighbourError> {
        Ok(self.at(address).await?.admit(node).await)
    }

    async fn replicas(&self, address: &str) -> Result<v1::ReplicasReply, NeighbourError> {
        Ok(self.at(address).await?.reply())
    }

    async fn survey(&self, address: &str) -> Result<v1::NodeSurvey, NeighbourError> {
        Ok(self.at(address).await?.survey().await)
    }

    async fn state(&self, address: &str) -> Result<v1::DirectoryState, NeighbourError> {
        let view = self.at(address).await?.views().borrow().clone();
        let none = NeighbourError { address: address.to_owned(), why: "no state".to_owned() };
        view.map(|view| view.state.clone()).ok_or(none)
    }

    async fn emptied(
        &self,
        address: &str,
        question: v1::EmptiedQuestion,
    ) -> Result<v1::EmptiedAnswer, NeighbourError> {
        Ok(self.at(address).await?.emptied(question))
    }

    async fn resolve(&self, name: &str) -> Result<Vec<String>, NeighbourError> {
        Ok(vec![name.to_owned()])
    }
}

/// A shard without data.
struct EmptyReplica;

impl Replica for EmptyReplica {
    fn apply(&self, commands: &[Bytes], _: &mut Batch) -> Result<Vec<Bytes>, Stop> {
        Ok(vec![Bytes::new(); commands.len()])
    }

    fn ranges(&self) -> Vec<KeyRange> {
        Vec::new()
    }

    fn may_sleep(&self) -> bool {
        true
    }
}

struct EmptyShards {
    groups: Arc<Groups>,
    parted: watch::Sender<u64>,
}

type Failure = Box<dyn Error + Send + Sync>;

impl Shards for EmptyShards {
    async fn start(&self, shard: &Shard, _: &View) -> Result<Group, Failure> {
        Ok(self.groups.start(GroupId(shard.id.0), Arc::new(EmptyReplica)).await?)
    }

    async fn load(&self, _: &Shard, _: PathBuf) -> Result<(), Failure> {
        Ok(())
    }

    async fn start_keys(&self, keys: &Shard) -> Result<Group, Failure> {
        Ok(self.groups.start(GroupId(keys.id.0), Arc::new(EmptyReplica)).await?)
    }

    fn is_awaited(&self, _: &Shard) -> bool {
        false
    }

    fn parted(&self) -> watch::Receiver<u64> {
        self.parted.subscribe()
    }

    async fn split(&self, _: ShardId, _: SplitStep) -> Result<SplitProgress, Failure> {
        Ok(SplitProgress::Done)
    }

    async fn measure(&self, _: ShardId) -> Result<v1::Halves, Failure> {
        Ok(v1::Halves { amount: 9, middle: 1 << 62, below_percent: 50 })
    }

    fn writes(&self, _: ShardId) -> Option<v1::Halves> {
        None
    }

    async fn stop(&self, _: &Shard) -> Vec<KeyRange> {
        Vec::new()
    }
}

/// One run of a node.
struct Node {
    id: NodeId,
    member: SimulatedNode,
    links: Arc<Links>,
    directory: Directory,
    _store: Store,
}

impl Node {
    fn view(&self) -> Option<Arc<View>> {
        self.directory.views().borrow().clone()
    }

    fn epoch(&self) -> u64 {
        self.view().map_or(0, |view| view.state.epoch)
    }
}

struct Cluster {
    net: Net,
    folder: tempfile::TempDir,
    disks: Vec<SimulatedDisk>,
    /// `None`: it is dead.
    nodes: Vec<Option<Arc<Node>>>,
    shards: u64,
    /// Begin of the stage, and the directory at that time.
    stage: Instant,
    epoch: u64,
}

impl Cluster {
    fn new(shards: u64) -> Cluster {
        Cluster {
            net: Net::default(),
            folder: tempfile::tempdir().expect("a folder"),
            disks: Vec::new(),
            nodes: Vec::new(),
            shards,
            stage: Instant::now(),
            epoch: 0,
        }
    }

    fn alive(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes.iter().flatten()
    }

    /// Starts a node, new or with what its disk keeps, and links it to all others.
    async fn start(&mut self, at: usize) {
        if at == self.nodes.len() {
            self.disks.push(SimulatedDisk::new(at as u64));
            self.nodes.push(None);
        }
        let node = start(at, self.shards, &self.net, self.folder.path(), &self.disks[at]).await;
        self.alive().for_each(|other| link(&self.net.counters, other, &node));
        self.nodes[at] = Some(node);
    }

    fn kill(&mut self, at: usize) {
        if let Some(node) = self.nodes[at].take() {
            self.net.directories.lock().remove(&address(at));
            node.member.kill();
            self.disks[at] = self.disks[at].cut();
        }
    }

    /// Waits until every shard has its replicas, evenly spread over the living nodes, and all know it.
    async fn settle(&self) {
        let begin = Instant::now();
        while !self.is_settled() {
            assert!(begin.elapsed() < PATIENCE, "{}", self.load());
            sleep(ms(200)).await;
        }
    }

    fn is_settled(&self) -> bool {
        let Some(view) = self.alive().next().and_then(|node| node.view()) else { return false };
        let load = replicas(&view);
        let living = || self.nodes.iter().enumerate().filter_map(|(at, node)| Some((at, node.as_ref()?.id)));
        let of_zone = |zone: usize| {
            let nodes = living().filter(move |(at, _)| at % ZONES == zone);
            nodes.map(|(_, node)| load.get(&node).copied().unwrap_or(0)).collect::<Vec<_>>()
        };
        // A zone with fewer nodes has more replicas on each.
        let is_even = (0..ZONES)
            .map(of_zone)
            .all(|of_zone| of_zone.iter().max().unwrap_or(&0) - of_zone.iter().min().unwrap_or(&0) <= 1);
        let epoch = view.state.epoch;
        let is_whole = load.keys().all(|node| living().any(|(_, living)| living == *node));
        // Nodes that are gone do not delete what they had.
        let is_moving = view.placed().any(|shard| shard.moving || !shard.leaving.is_empty());
        is_even && is_whole && !is_moving && self.alive().all(|node| node.epoch() == epoch)
    }

    fn load(&self) -> String {
        let view = self.alive().next().and_then(|node| node.view());
        view.map_or_else(|| "no directory".to_owned(), |view| format!("{:?}", replicas(&view).values()))
    }
}

/// Returns the number of replicas of each node that has some.
fn replicas(view: &View) -> BTreeMap<NodeId, usize> {
    let mut load = BTreeMap::new();
    for node in view.placed().flat_map(|shard| &shard.replicas) {
        *load.entry(*node).or_default() += 1;
    }
    load
}

fn address(at: usize) -> String {
    format!("node-{at}:1")
}

async fn start(at: usize, shards: u64, net: &Net, folder: &Path, disk: &SimulatedDisk) -> Arc<Node> {
    let id = NodeId(1 + at as u64);
    let member = SimulatedNode::new(id.0);
    let folder = folder.join(at.to_string());
    std::fs::create_dir_all(&folder).expect("a folder");
    let opened = banyan_storage::simulation::open(&folder, disk, banyan_storage::Config::default());
    let (store, driver) = opened.expect("what a disk keeps can be opened");
    let driver = Arc::new(driver);
    let log = Arc::clone(&driver);
    tokio::spawn(member.scope(async move {
        loop {
            log.log_waits().await;
            log.write_log();
        }
    }));
    tokio::spawn(member.scope(async move {
        while driver.write_state().is_ok() {
            sleep(ms(1_000)).await;
        }
    }));

    let founders: Vec<String> = (0..FOUNDERS).map(address).collect();
    let (founders, join) = if at < FOUNDERS { (founders, Vec::new()) } else { (Vec::new(), founders) };
    let config = Config {
        address: address(at),
        zone: format!("zone-{}", at % ZONES),
        founders,
        join,
        restore: None,
        founding: FoundingSettings { shards, ..FoundingSettings::default() },
        placement: Placement { node_gone_after: GONE_AFTER, ..Placement::default() },
    };
    let opening = async {
        let raft = banyan_raft::Config::default();
        let links = Links::new(raft.link_queue_bytes_max);
        let groups = Groups::new(id, store.clone(), Arc::clone(&links), raft);
        let directory = Directory::open(config, id, store.clone(), Arc::clone(&groups)).await;
        (links, groups, directory.expect("what a disk keeps can be opened"))
    };
    let (links, groups, directory) = member.scope(opening).await;
    net.directories.lock().insert(address(at), directory.clone());
    let running = (directory.clone(), net.clone());
    let shards = EmptyShards { groups, parted: watch::Sender::default() };
    tokio::spawn(member.scope(async move {
        let (directory, net) = running;
        let Err(error) = directory.run(net, shards).await;
        panic!("node {at} ends: {error}");
    }));
    Arc::new(Node { id, member, links, directory, _store: store })
}

fn link(counters: &Arc<Counters>, one: &Arc<Node>, other: &Arc<Node>) {
    let at_one = one.member.enter(|| one.links.attach(other.id));
    let at_other = other.member.enter(|| other.links.attach(one.id));
    pump(Arc::clone(counters), one, at_one.outgoing, other, at_other.incoming);
    pump(Arc::clone(counters), other, at_other.outgoing, one, at_one.incoming);
}

fn pump(counters: Arc<Counters>, from: &Node, mut outgoing: FrameStream, to: &Node, incoming: FrameSink) {
    let to = to.member.clone();
    tokio::spawn(from.member.scope(async move {
        while let Some(frame) = outgoing.next().await {
            counters.frames.fetch_add(1, Ordering::Relaxed);
            counters.octets.fetch_add(frame.encoded_len() as u64, Ordering::Relaxed);
            sleep(DELAY).await;
            if to.is_gone() || !to.enter(|| incoming.received(frame)) {
                return;
            }
        }
    }));
}

/// What was said in a stage of the test.
#[derive(Debug)]
struct Talk {
    time: Duration,
    /// Changes of the directory.
    changes: u64,
    /// Messages of Raft groups, and their size.
    frames: u64,
    octets: u64,
    /// Questions of one node to another.
    questions: u64,
}

impl Cluster {
    /// Returns what was said since the last call.
    fn talk(&mut self, name: &str) -> Talk {
        let Counters { frames, octets, questions } = &*self.net.counters;
        let epoch = self.alive().map(|node| node.epoch()).max().unwrap_or(0);
        let talk = Talk {
            time: self.stage.elapsed(),
            changes: epoch - self.epoch,
            frames: frames.swap(0, Ordering::Relaxed),
            octets: octets.swap(0, Ordering::Relaxed),
            questions: questions.swap(0, Ordering::Relaxed),
        };
        println!("{name}: {talk:?}");
        self.stage = Instant::now();
        self.epoch = epoch;
        talk
    }
}

#[test]
fn a_cluster_grows_rests_loses_a_zone_and_starts_again() {
    let nodes = value_of("BANYAN_DIRECTORIES", 12);
    let shards = value_of("BANYAN_DIRECTORY_SHARDS", 2 * nodes);
    let count = usize::try_from(nodes).expect("not so many");
    let replicas = 3 * shards;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime").block_on(async {
        let mut cluster = Cluster::new(shards);
        for at in 0..FOUNDERS {
            cluster.start(at).await;
        }
        cluster.settle().await;
        cluster.talk("founded");

        for at in FOUNDERS..count {
            cluster.start(at).await;
        }
        while cluster.alive().any(|node| node.view().is_none_or(|view| view.map.members.len() < count)) {
            sleep(ms(100)).await;
        }
        let joined = cluster.talk("joined");
        assert!(joined.changes <= nodes, "each node changes the directory once: {joined:?}");

        cluster.settle().await;
        let grown = cluster.talk("grown");
        // Each node hears of each replica that has moved.
        assert!(grown.octets <= 500 * nodes * replicas, "{grown:?}");
        // The founders have all replicas at first, and each sends a few at a time.
        let sent = replicas / (FOUNDERS * Placement::default().moves_per_node_max) as u64;
        assert!(grown.time <= Duration::from_secs(5 + replicas / nodes * 2 + sent), "{grown:?}");
        sleep(Duration::from_secs(30)).await;
        cluster.talk("calmed down");

        let seconds = 60;
        sleep(Duration::from_secs(seconds)).await;
        let rest = cluster.talk("rested");
        assert_eq!(rest.changes, 0);
        // The directory's leader asks each node every five seconds, and sends it five heartbeats a second.
        assert!(rest.questions <= seconds * nodes / 5, "{rest:?}");
        // All others only look whether the nodes are there with which they share shards.
        let peers = (nodes - 1).min(2 * replicas / nodes + 2);
        assert!(rest.frames <= seconds * (10 * nodes + 3 * nodes * peers), "{rest:?}");

        (0..count).filter(|at| at % ZONES == 1).for_each(|at| cluster.kill(at));
        sleep(GONE_AFTER).await;
        cluster.settle().await;
        let rebuilt = cluster.talk("a zone is gone");
        assert!(rebuilt.time <= GONE_AFTER + Duration::from_secs(5 + replicas / nodes * 2), "{rebuilt:?}");

        (0..count).for_each(|at| cluster.kill(at));
        for at in 0..count {
            cluster.start(at).await;
        }
        cluster.settle().await;
        let started = cluster.talk("started again");
        assert!(started.time <= Duration::from_secs(5 + replicas / nodes * 2), "{started:?}");
    });
}
