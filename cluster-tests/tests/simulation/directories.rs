//! Runs the metadata group of many nodes in one thread, with simulated time. Measures the traffic when a cluster grows,
//! idles, loses a zone and restarts.
//!
//! `BANYAN_DIRECTORIES` sets the number of nodes (12), and `BANYAN_DIRECTORY_SHARDS` the number of shards (twice as
//! many).

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use banyan::directory::{
    Config, Directory, FoundingSettings, GROUP, NeighbourError, Neighbours, Placement, Shards, View,
};
use banyan_model::placement::{NodeId, Shard, ShardId, SplitProgress, SplitStep};
use banyan_proto::v1;
use banyan_raft::simulation::SimulatedNode;
use banyan_raft::{FrameSink, FrameStream, Group, Groups, Link, Links, Replica, Stop};
use banyan_storage::simulation::SimulatedDisk;
use banyan_storage::{Batch, GroupId, KeyRange, Store};
use bytes::Bytes;
use cluster_tests::repeat::value_of;
use futures_util::StreamExt;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

use crate::world::ms;

const INITIAL_MEMBERS: usize = 3;
const ZONES: usize = 3;
const REPLICAS: usize = 3;
/// Network latency between two nodes.
const DELAY: Duration = ms(1);
/// Time after which an RPC to a node that is down fails, as with gRPC.
const RPC_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for each stage.
const STAGE_TIMEOUT: Duration = Duration::from_secs(300);
const GONE_AFTER: Duration = Duration::from_secs(20);

/// Counts the traffic between nodes.
#[derive(Default)]
struct Counters {
    frames: AtomicU64,
    octets: AtomicU64,
    questions: AtomicU64,
}

/// The network: each node's `Directory` by address. `None` means that the node is down.
#[derive(Clone, Default)]
struct Net {
    directories: Arc<Mutex<BTreeMap<String, Option<Directory>>>>,
    counters: Arc<Counters>,
}

impl Net {
    async fn at(&self, address: &str) -> Result<Directory, NeighbourError> {
        self.counters.questions.fetch_add(1, Ordering::Relaxed);
        sleep(DELAY).await;
        let directory = self.directories.lock().get(address).cloned();
        if matches!(directory, Some(None)) {
            sleep(RPC_TIMEOUT).await;
        }
        let nobody =
            || NeighbourError { address: address.to_owned(), why: "the node is unreachable".to_owned() };
        directory.flatten().ok_or_else(nobody)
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

/// One incarnation of a node, from start to kill.
struct Node {
    id: NodeId,
    member: SimulatedNode,
    links: Arc<Links>,
    link_tasks: Mutex<Vec<AbortHandle>>,
    groups: Arc<Groups>,
    directory: Directory,
    _store: Store,
}

impl Node {
    fn view(&self) -> Option<Arc<View>> {
        self.directory.views().borrow().clone()
    }

    fn leads(&self, group: u64) -> bool {
        self.groups.get(GroupId(group)).is_some_and(|group| group.leadership().borrow().ready)
    }

    fn epoch(&self) -> u64 {
        self.view().map_or(0, |view| view.state.epoch)
    }
}

struct Cluster {
    net: Net,
    folder: tempfile::TempDir,
    disks: Vec<SimulatedDisk>,
    /// `None` if the node is down.
    nodes: Vec<Option<Arc<Node>>>,
    /// Number of nodes once all have joined.
    count: usize,
    shards: u64,
    /// Start time of the current stage. `epoch` is the metadata epoch at that time.
    stage: Instant,
    epoch: u64,
    /// Wall-clock start time of the test.
    begin: std::time::Instant,
}

/// The variables in the formulas for the limits.
struct Size {
    nodes: u64,
    /// Total over all shards.
    replicas: u64,
}

impl Cluster {
    fn new(count: usize, shards: u64) -> Cluster {
        Cluster {
            net: Net::default(),
            folder: tempfile::tempdir().expect("a temporary directory"),
            disks: Vec::new(),
            nodes: Vec::new(),
            count,
            shards,
            stage: Instant::now(),
            epoch: 0,
            begin: std::time::Instant::now(),
        }
    }

    fn alive(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes.iter().flatten()
    }

    fn size(&self) -> Size {
        Size { nodes: self.count as u64, replicas: REPLICAS as u64 * self.shards }
    }

    /// Starts a node, either new or from the contents of its disk, and links it to all other nodes.
    async fn start(&mut self, at: usize) {
        if at == self.nodes.len() {
            self.disks.push(SimulatedDisk::new(at as u64));
            self.nodes.push(None);
        }
        let node = start(at, self.shards, &self.net, self.folder.path(), &self.disks[at]).await;
        for other in self.alive() {
            let link = link(&self.net.counters, other, &node);
            other.link_tasks.lock().push(link.clone());
            node.link_tasks.lock().push(link);
        }
        self.nodes[at] = Some(node);
    }

    /// Kills a node: its links close, and RPCs to it get no response.
    fn kill(&mut self, at: usize) {
        if let Some(node) = self.nodes[at].take() {
            self.net.directories.lock().insert(address(at), None);
            node.member.kill();
            node.link_tasks.lock().drain(..).for_each(|link| link.abort());
            self.disks[at] = self.disks[at].cut();
        }
    }

    async fn wait_until(&self, condition: impl Fn(&Cluster) -> bool) {
        let begin = Instant::now();
        while !condition(self) {
            assert!(begin.elapsed() < STAGE_TIMEOUT, "{}", self.load());
            sleep(ms(100)).await;
        }
    }

    fn have_all_joined(&self) -> bool {
        self.alive().all(|node| node.view().is_some_and(|view| view.map.members.len() == self.count))
    }

    /// Returns true if the metadata group, the key group and every shard have a leader.
    fn is_led(&self) -> bool {
        let Some(view) = self.alive().next().and_then(|node| node.view()) else { return false };
        let is_led = |shard: &Shard| {
            let mut nodes = shard.replicas.iter().filter_map(|node| self.node(*node));
            nodes.any(|node| node.leads(shard.id.0))
        };
        self.alive().any(|node| node.leads(GROUP)) && view.placed().all(is_led)
    }

    fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes[position(id)].as_deref()
    }

    /// Waits until every shard has a leader and all its replicas, the replicas are spread evenly over the live nodes
    /// and their zones, and all nodes have the same metadata.
    async fn settle(&self) {
        self.wait_until(Cluster::is_settled).await;
    }

    fn is_settled(&self) -> bool {
        let Some(view) = self.alive().next().and_then(|node| node.view()) else { return false };
        // Nodes that are gone do not delete their replicas.
        if view.placed().any(|shard| shard.moving || !shard.leaving.is_empty()) {
            return false;
        }
        let load = replicas(&view);
        let of_zone = |of: usize| {
            let nodes = self.alive().filter(move |node| zone(node.id) == of);
            nodes.map(|node| load.get(&node.id).copied().unwrap_or(0)).collect::<Vec<_>>()
        };
        // A zone with fewer nodes has more replicas on each.
        let is_even = (0..ZONES)
            .map(of_zone)
            .all(|of_zone| of_zone.iter().max().unwrap_or(&0) - of_zone.iter().min().unwrap_or(&0) <= 1);
        let zones: BTreeSet<usize> = self.alive().map(|node| zone(node.id)).collect();
        let is_whole = |shard: &Shard| {
            let living = || shard.replicas.iter().filter(|node| self.node(**node).is_some());
            living().count() == REPLICAS.min(self.alive().take(REPLICAS).count())
                && living().map(|node| zone(*node)).collect::<BTreeSet<_>>() == zones
        };
        is_even
            && view.placed().all(is_whole)
            && self.is_led()
            && self.alive().all(|node| node.epoch() == view.state.epoch)
    }

    fn load(&self) -> String {
        let view = self.alive().next().and_then(|node| node.view());
        view.map_or_else(
            || "no cluster metadata".to_owned(),
            |view| format!("{:?}", replicas(&view).values()),
        )
    }
}

/// Returns the replica count of each node that has replicas.
fn replicas(view: &View) -> BTreeMap<NodeId, usize> {
    let mut load = BTreeMap::new();
    for node in view.placed().flat_map(|shard| &shard.replicas) {
        *load.entry(*node).or_default() += 1;
    }
    load
}

fn position(node: NodeId) -> usize {
    usize::try_from(node.0 - 1).expect("the number is small")
}

fn zone(node: NodeId) -> usize {
    position(node) % ZONES
}

fn address(at: usize) -> String {
    format!("node-{at}:1")
}

async fn start(at: usize, shards: u64, net: &Net, dir: &Path, disk: &SimulatedDisk) -> Arc<Node> {
    let id = NodeId(1 + at as u64);
    let member = SimulatedNode::new(id.0);
    let dir = dir.join(at.to_string());
    std::fs::create_dir_all(&dir).expect("the directory can be created");
    let opened = banyan_storage::simulation::open(&dir, disk, banyan_storage::Config::default());
    let (store, driver) = opened.expect("the disk contents are valid");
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

    let founders: Vec<String> = (0..INITIAL_MEMBERS).map(address).collect();
    let (founders, join) = if at < INITIAL_MEMBERS { (founders, Vec::new()) } else { (Vec::new(), founders) };
    let config = Config {
        address: address(at),
        zone: format!("zone-{}", zone(id)),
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
        (links, groups, directory.expect("the disk contents are valid"))
    };
    let (links, groups, directory) = member.scope(opening).await;
    net.directories.lock().insert(address(at), Some(directory.clone()));
    let running = (directory.clone(), net.clone());
    let shards = EmptyShards { groups: Arc::clone(&groups), parted: watch::Sender::default() };
    tokio::spawn(member.scope(async move {
        let (directory, net) = running;
        let Err(error) = directory.run(net, shards).await;
        panic!("node {at} stopped: {error}");
    }));
    Arc::new(Node { id, member, links, link_tasks: Mutex::default(), groups, directory, _store: store })
}

/// One end of a link. Dropping it closes the link for its node.
struct LinkEnd {
    member: SimulatedNode,
    link: Option<Link>,
}

impl Drop for LinkEnd {
    fn drop(&mut self) {
        self.member.enter(|| self.link = None);
    }
}

/// Links two nodes, until the task is aborted.
fn link(counters: &Arc<Counters>, one: &Node, other: &Node) -> AbortHandle {
    let end = |node: &Node, peer: &Node| LinkEnd {
        member: node.member.clone(),
        link: Some(node.member.enter(|| node.links.attach(peer.id))),
    };
    let mut ends = [end(one, other), end(other, one)];
    let counters = Arc::clone(counters);
    let pumps = async move {
        let [LinkEnd { member: one, link: Some(at_one) }, LinkEnd { member: other, link: Some(at_other) }] =
            &mut ends
        else {
            return;
        };
        tokio::join!(
            pump(&counters, &mut at_one.outgoing, other, &at_other.incoming),
            pump(&counters, &mut at_other.outgoing, one, &at_one.incoming),
        );
    };
    tokio::spawn(pumps).abort_handle()
}

async fn pump(counters: &Counters, outgoing: &mut FrameStream, to: &SimulatedNode, incoming: &FrameSink) {
    while let Some(frame) = outgoing.next().await {
        counters.frames.fetch_add(1, Ordering::Relaxed);
        counters.octets.fetch_add(frame.encoded_len() as u64, Ordering::Relaxed);
        // Boxed to save memory: most links are idle, and 1,000 nodes have half a million links.
        let deliver = async {
            sleep(DELAY).await;
            to.enter(|| incoming.received(frame))
        };
        if !Box::pin(deliver).await {
            return;
        }
    }
}

/// The traffic in one stage of the test.
#[derive(Debug)]
struct Traffic {
    time: Duration,
    /// Number of metadata changes.
    changes: u64,
    /// Number of Raft messages. The next field is their total size.
    frames: u64,
    octets: u64,
    /// Number of RPCs between nodes.
    questions: u64,
    /// Number of times that a task on a live node was polled.
    steps: u64,
}

impl Cluster {
    /// Returns the traffic since the previous call.
    fn traffic(&mut self, name: &str) -> Traffic {
        let Counters { frames, octets, questions } = &*self.net.counters;
        let epoch = self.alive().map(|node| node.epoch()).max().unwrap_or(0);
        let traffic = Traffic {
            time: self.stage.elapsed(),
            changes: epoch - self.epoch,
            frames: frames.swap(0, Ordering::Relaxed),
            octets: octets.swap(0, Ordering::Relaxed),
            questions: questions.swap(0, Ordering::Relaxed),
            steps: self.alive().map(|node| node.member.take_steps()).sum(),
        };
        println!("{:>4} s  {name}: {traffic:?}", self.begin.elapsed().as_secs());
        self.stage = Instant::now();
        self.epoch = epoch;
        traffic
    }
}

#[test]
fn a_cluster_grows_idles_loses_a_zone_and_restarts() {
    let nodes = value_of("BANYAN_DIRECTORIES", 12);
    let shards = value_of("BANYAN_DIRECTORY_SHARDS", 2 * nodes);
    let mut cluster = Cluster::new(usize::try_from(nodes).expect("the number is small"), shards);
    run(async {
        cluster.stage = Instant::now();
        grow(&mut cluster).await;
        rest(&mut cluster).await;
        lose_zone(&mut cluster).await;
        (0..cluster.count).for_each(|at| cluster.kill(at));
    });
    run(async {
        cluster.stage = Instant::now();
        start_again(&mut cluster).await;
    });
}

/// Runs `work` with a simulated clock. When it returns, the tasks of all nodes are dropped and their memory is freed.
fn run(work: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime").block_on(work);
}

async fn grow(cluster: &mut Cluster) {
    let Size { nodes, replicas } = cluster.size();
    for at in 0..INITIAL_MEMBERS {
        cluster.start(at).await;
    }
    cluster.settle().await;
    // By then the metadata log has been compacted, so new nodes need snapshots.
    sleep(Duration::from_secs(5)).await;
    cluster.traffic("initialized");

    for at in INITIAL_MEMBERS..cluster.count {
        cluster.start(at).await;
    }
    cluster.wait_until(Cluster::have_all_joined).await;
    let joined = cluster.traffic("joined");
    // Meanwhile, shards start to move, with one change per second.
    assert!(joined.changes <= nodes + joined.time.as_secs(), "one change for each node: {joined:?}");
    assert!(joined.time <= Duration::from_secs(3 + nodes / 100), "{joined:?}");
    // Each node gets the list of all nodes.
    assert!(joined.octets <= 500 * nodes * (nodes + replicas), "{joined:?}");

    cluster.settle().await;
    let grown = cluster.traffic("grown");
    // Each node is informed of each replica that has moved.
    assert!(grown.octets <= 500 * nodes * replicas, "{grown:?}");
    // The initial members hold all replicas at first, and each sends a few at a time.
    let sent = replicas / (INITIAL_MEMBERS * Placement::default().moves_per_node_max) as u64;
    assert!(grown.time <= Duration::from_secs(5 + replicas / nodes * 2 + sent), "{grown:?}");
    // The cost of moving the replicas, and of processing one metadata update per second.
    assert!(grown.steps <= 1_000 * replicas + 300 * nodes * grown.time.as_secs(), "{grown:?}");
    sleep(Duration::from_secs(30)).await;
    cluster.traffic("settled");
}

async fn rest(cluster: &mut Cluster) {
    let Size { nodes, replicas } = cluster.size();
    let seconds = 60;
    sleep(Duration::from_secs(seconds)).await;
    let rest = cluster.traffic("idle");
    assert_eq!(rest.changes, 0);
    // The metadata leader queries each node every five seconds, and sends it five heartbeats per second.
    assert!(rest.questions <= seconds * nodes / 5, "{rest:?}");
    // The other nodes check only the liveness of the nodes with which they share shards.
    let peers = (nodes - 1).min(2 * replicas / nodes + 2);
    assert!(rest.frames <= seconds * (10 * nodes + 3 * nodes * peers), "{rest:?}");
    // Sleeping shards take no steps, so a node is as busy in a large cluster as in a small one.
    assert!(rest.steps <= seconds * nodes * (100 + 10 * peers), "{rest:?}");
}

async fn lose_zone(cluster: &mut Cluster) {
    let Size { nodes, replicas } = cluster.size();
    let leader = cluster.alive().find(|node| node.leads(GROUP)).expect("the metadata group has a leader");
    let lost = zone(leader.id);
    (0..cluster.count).filter(|at| at % ZONES == lost).for_each(|at| cluster.kill(at));
    cluster.wait_until(Cluster::is_led).await;
    let elected = cluster.traffic("a zone is gone");
    assert!(elected.time <= Duration::from_secs(3), "{elected:?}");

    sleep(GONE_AFTER).await;
    let waited = cluster.traffic("waited for the zone");
    // The metadata leader queries all nodes, and every other node queries eight unresponsive ones. Both wait for the
    // nodes that are down.
    let asked = nodes + 8 * cluster.alive().count() as u64;
    assert!(waited.questions <= asked * GONE_AFTER.as_secs() / (1 + RPC_TIMEOUT.as_secs()), "{waited:?}");

    cluster.settle().await;
    let rebuilt = cluster.traffic("rebuilt");
    assert!(rebuilt.time <= (Duration::from_secs(1) + RPC_TIMEOUT) * rounds(nodes, replicas), "{rebuilt:?}");
}

async fn start_again(cluster: &mut Cluster) {
    let Size { nodes, replicas } = cluster.size();
    for at in 0..cluster.count {
        cluster.start(at).await;
    }
    cluster.wait_until(Cluster::is_led).await;
    let started = cluster.traffic("restarted");
    assert!(started.time <= Duration::from_secs(5), "{started:?}");
    // Each node takes one step for its link to each other one.
    assert!(started.steps <= nodes * (nodes - 1) + 300 * (nodes + replicas), "{started:?}");

    cluster.settle().await;
    let returned = cluster.traffic("the zone has its share again");
    assert!(returned.time <= Duration::from_secs(1) * rounds(nodes, replicas), "{returned:?}");
}

/// Returns the maximum number of planning rounds that the metadata leader may need to move a zone's replicas. It
/// depends on the replicas per node, not on the size of the cluster.
fn rounds(nodes: u64, replicas: u64) -> u32 {
    u32::try_from(5 + replicas / nodes * 2).expect("the number is small")
}
