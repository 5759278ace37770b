//! Several nodes' `Directory` instances in one process: they call each other directly, and two tasks connect each pair.

#![allow(clippy::unwrap_used)]

use super::*;
use banyan_backup::{About, Draft, Part, Place, Settings, Slots};
use banyan_model::{Timestamp, path::Slot};
use banyan_proto::{
    release::{Feature, Release},
    v1::RaftFrame,
};
use banyan_raft::{Links, Replica, Stop};
use banyan_storage::{Batch, GroupId, GroupState};
use banyan_testkit::wait::{eventually, until_some};
use bytes::Bytes;
use futures_util::StreamExt;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::{
    collections::BTreeSet,
    path::Path,
    time::{Duration, Instant},
};
use tempfile::TempDir;
use tokio::task::JoinHandle;

const TIMEOUT: Duration = Duration::from_secs(30);

/// `Directory` instances by address.
#[derive(Clone, Default)]
struct Net {
    nodes: Arc<Mutex<BTreeMap<String, Directory>>>,
    /// Addresses of the name [`ALL`].
    all: Arc<Mutex<BTreeSet<String>>>,
}

/// A name that resolves to the addresses of all planned nodes.
const ALL: &str = "all:1";

impl Net {
    fn at(&self, address: &str) -> Result<Directory, NeighbourError> {
        let unknown = NeighbourError { address: address.to_owned(), why: "nobody there".to_owned() };
        self.nodes.lock().get(address).cloned().ok_or(unknown)
    }
}

impl Neighbours for Net {
    async fn identify(&self, address: &str, _me: v1::NodeInfo) -> Result<v1::NodeInfo, NeighbourError> {
        Ok(self.at(address)?.info())
    }

    async fn join(&self, address: &str, me: v1::NodeInfo) -> Result<v1::JoinReply, NeighbourError> {
        Ok(self.at(address)?.admit(me).await)
    }

    async fn replicas(&self, address: &str) -> Result<v1::ReplicasReply, NeighbourError> {
        Ok(self.at(address)?.reply())
    }

    async fn survey(&self, address: &str) -> Result<v1::NodeSurvey, NeighbourError> {
        Ok(self.at(address)?.survey().await)
    }

    async fn state(&self, address: &str) -> Result<v1::DirectoryState, NeighbourError> {
        let view = self.at(address)?.views().borrow().clone();
        let none = NeighbourError { address: address.to_owned(), why: "no state".to_owned() };
        view.map(|view| view.state.clone()).ok_or(none)
    }

    async fn emptied(
        &self,
        address: &str,
        question: v1::EmptiedQuestion,
    ) -> Result<v1::EmptiedAnswer, NeighbourError> {
        Ok(self.at(address)?.emptied(question))
    }

    async fn resolve(&self, name: &str) -> Result<Vec<String>, NeighbourError> {
        Ok(match name {
            ALL => self.all.lock().iter().cloned().collect(),
            address => vec![address.to_owned()],
        })
    }
}

/// A replica without state.
struct EmptyReplica;

impl Replica for EmptyReplica {
    fn apply(&self, commands: &[Bytes], _batch: &mut Batch) -> Result<Vec<Bytes>, Stop> {
        Ok(vec![Bytes::new(); commands.len()])
    }

    fn applied(&self) {}

    fn ranges(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        Vec::new()
    }

    fn restored(&self) {}
}

/// A replica whose only state is the progress of its split: one letter, then the new shard and its first slot.
struct SplittingReplica {
    group: u64,
    state: GroupState,
    parted: Arc<watch::Sender<u64>>,
}

impl SplittingReplica {
    fn key(group: u64) -> Vec<u8> {
        [&[0], group.to_be_bytes().as_slice()].concat()
    }

    fn progress(group: u64, state: &GroupState) -> SplitProgress {
        let Some(stored) = state.view().get(&SplittingReplica::key(group)).unwrap() else {
            return SplitProgress::Done;
        };
        let number = |at: usize| u64::from_be_bytes(stored[at..at + 8].try_into().unwrap());
        match stored[0] {
            b'r' => SplitProgress::Ready(Slot(number(9))),
            b'p' => SplitProgress::Parted(ShardId(number(1))),
            _ => SplitProgress::Done,
        }
    }
}

impl Replica for SplittingReplica {
    fn apply(&self, commands: &[Bytes], batch: &mut Batch) -> Result<Vec<Bytes>, Stop> {
        for command in commands {
            let (step, voters) = command.split_at(17);
            batch.put(SplittingReplica::key(self.group), Bytes::copy_from_slice(step), false);
            if step[0] == b'p' {
                let child = u64::from_be_bytes(step[1..9].try_into().unwrap());
                let voters = voters.chunks(8).map(|one| NodeId(u64::from_be_bytes(one.try_into().unwrap())));
                let state = (GroupId(self.group), &self.state.view());
                banyan_raft::first_state(state, GroupId(child), voters.collect(), batch).unwrap();
            }
        }
        Ok(vec![Bytes::new(); commands.len()])
    }

    fn applied(&self) {
        self.parted.send_modify(|rung| *rung += 1);
    }

    fn ranges(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        vec![(SplittingReplica::key(self.group), SplittingReplica::key(self.group + 1))]
    }
}

struct Starter {
    groups: Arc<Groups>,
    store: Store,
    parted: Arc<watch::Sender<u64>>,
    /// The shard whose load fails.
    fails_at: Option<u64>,
}

impl Shards for Starter {
    async fn start(&self, shard: &Shard, _view: &View) -> Result<Group, Box<dyn Error + Send + Sync>> {
        let group = shard.id.0;
        let state = self.store.state(GroupId(shard.id.0));
        let replica = SplittingReplica { group, state, parted: self.parted.clone() };
        Ok(self.groups.start(GroupId(group), Arc::new(replica)).await?)
    }

    fn is_awaited(&self, shard: &Shard) -> bool {
        let has_parted = |parent: u64| {
            let stored =
                self.store.state(GroupId(parent)).view().get(&SplittingReplica::key(parent)).unwrap();
            stored.is_some_and(|stored| matches!(stored[0], b'p' | b'c'))
        };
        shard.parent.is_some_and(|parent| !has_parted(parent.0))
    }

    fn parted(&self) -> watch::Receiver<u64> {
        self.parted.subscribe()
    }

    async fn split(
        &self,
        shard: ShardId,
        step: SplitStep,
    ) -> Result<SplitProgress, Box<dyn Error + Send + Sync>> {
        let of = |kind: u8, child: ShardId, at: u64| {
            [&[kind], child.0.to_be_bytes().as_slice(), &at.to_be_bytes()].concat()
        };
        let state = self.store.state(GroupId(shard.0));
        let command = match (step, SplittingReplica::progress(shard.0, &state)) {
            (SplitStep::Prepare(split), SplitProgress::Done) => of(b'r', split.child, split.at.unwrap().0),
            (SplitStep::Part(split, voters), SplitProgress::Ready(at)) => {
                let voters = voters.iter().flat_map(|node| node.0.to_be_bytes()).collect();
                [of(b'p', split.child, at.0), voters].concat()
            }
            (SplitStep::CleanUp(child), SplitProgress::Parted(_)) => of(b'c', child, 0),
            (_, progress) => return Ok(progress),
        };
        let (tell, told) = tokio::sync::oneshot::channel();
        let group = self.groups.get(GroupId(shard.0)).ok_or("it does not run")?;
        group.propose(command.into(), move |outcome| drop(tell.send(outcome)));
        told.await??;
        Ok(SplittingReplica::progress(shard.0, &state))
    }

    async fn measure(&self, _: ShardId) -> Result<v1::Halves, Box<dyn Error + Send + Sync>> {
        Ok(v1::Halves { amount: 9, middle: 1 << 62, below_percent: 50 })
    }

    fn writes(&self, _: ShardId) -> Option<v1::Halves> {
        None
    }

    async fn load(&self, shard: &Shard, file: PathBuf) -> Result<(), Box<dyn Error + Send + Sync>> {
        if self.fails_at == Some(shard.id.0) {
            return Err("the disk is full".into());
        }
        let voters = shard.replicas.iter().copied().collect();
        Ok(self.groups.load(GroupId(shard.id.0), EmptyReplica.ranges(), file, voters).await?)
    }

    async fn start_keys(&self, keys: &Shard) -> Result<Group, Box<dyn Error + Send + Sync>> {
        Ok(self.groups.start(GroupId(keys.id.0), Arc::new(EmptyReplica)).await?)
    }

    async fn stop(&self, _shard: &Shard) -> Vec<KeyRange> {
        Vec::new()
    }
}

struct Node {
    directory: Directory,
    links: Arc<Links>,
    groups: Arc<Groups>,
    store: Store,
    run: JoinHandle<DirectoryError>,
}

#[derive(Default)]
struct Cluster {
    net: Net,
    nodes: BTreeMap<u64, Node>,
    folders: BTreeMap<u64, TempDir>,
    /// Release of the nodes that are started next; `None`: the current one.
    release: Option<Release>,
    wires: Vec<JoinHandle<()>>,
}

fn config(address: &str, founders: &[&str]) -> Config {
    Config {
        address: address.to_owned(),
        zone: String::new(),
        founders: founders.iter().map(|&founder| founder.to_owned()).collect(),
        join: Vec::new(),
        restore: None,
        founding: FoundingSettings { shards: 2, ..FoundingSettings::default() },
        placement: Placement::default(),
    }
}

impl Cluster {
    async fn founded() -> Cluster {
        let mut cluster = Cluster::default();
        let founders = ["a:1", "b:1", "c:1"];
        for (id, address) in (1..).zip(founders) {
            cluster.start(id, config(address, &founders)).await;
        }
        cluster.all_agree().await;
        cluster
    }

    async fn start(&mut self, id: u64, config: Config) {
        self.start_failing(id, config, None).await;
    }

    async fn start_failing(&mut self, id: u64, config: Config, fails_at: Option<u64>) {
        let dir = self.folders.entry(id).or_insert_with(|| tempfile::tempdir().unwrap()).path().join("data");
        let store = Store::open(&dir, banyan_storage::Config::default()).unwrap();
        let mut raft = banyan_raft::Config::default();
        raft.release = self.release.clone().unwrap_or(raft.release);
        let links = Links::new(raft.link_queue_bytes_max);
        let groups = Groups::new(NodeId(id), store.clone(), links.clone(), raft);
        let address = config.address.clone();
        let directory = Directory::open(config, NodeId(id), store.clone(), groups.clone()).await.unwrap();
        self.net.nodes.lock().insert(address, directory.clone());
        let run = tokio::spawn({
            let parted = Arc::default();
            let starter = Starter { groups: groups.clone(), store: store.clone(), parted, fails_at };
            let directory = directory.clone();
            let net = self.net.clone();
            async move {
                match directory.run(net, starter).await {
                    Err(error) => error,
                }
            }
        });
        for (other, node) in &self.nodes {
            let mine = links.attach(NodeId(*other));
            let theirs = node.links.attach(NodeId(id));
            self.wires.push(pump(mine.outgoing, theirs.incoming));
            self.wires.push(pump(theirs.outgoing, mine.incoming));
        }
        self.nodes.insert(id, Node { directory, links, groups, store, run });
    }

    /// Removes a node together with its disk.
    async fn lose(&mut self, id: u64) {
        let node = self.nodes.remove(&id).unwrap();
        self.net.nodes.lock().retain(|_, other| other.node() != NodeId(id));
        node.run.abort();
        // The task was canceled, or had already exited.
        let _ = node.run.await;
        node.groups.shutdown().await;
        tokio::task::spawn_blocking(move || node.store.close().unwrap()).await.unwrap();
    }

    async fn stop_all(&mut self) {
        self.net.nodes.lock().clear();
        for node in std::mem::take(&mut self.nodes).into_values() {
            node.run.abort();
            // The task was cancelled.
            let _ = node.run.await;
            node.groups.shutdown().await;
            drop((node.directory, node.links, node.groups));
            tokio::task::spawn_blocking(move || node.store.close().unwrap()).await.unwrap();
        }
        for wire in self.wires.drain(..) {
            wire.abort();
            let _ = wire.await;
        }
    }

    /// Writes a backup of the groups' state.
    async fn back_up(&self, dir: &Path) {
        let view = self.all_agree().await;
        let mut draft = Draft::begin(Place::Folder(dir.to_owned())).await.unwrap();
        for shard in view.map.shards.shards.iter().chain(&view.map.keys) {
            let copy = self.copy(shard.id.0).await;
            let name = format!("{}.snapshot", shard.id.0);
            let mut file = draft.file(&name, copy.bytes()).await.unwrap();
            file.write(copy.read(0).await.unwrap()).await.unwrap();
            let slots = Slots { first_slot: shard.first.0, last_slot: shard.last.0 };
            let slots = (shard.id.0 != KEYS_GROUP).then_some(slots);
            let (term, index) = copy.at();
            let part =
                Part { group: shard.id.0, slots, term, index, file: name, bytes: 0, sha256: String::new() };
            draft.add(file, part).await.unwrap();
        }
        let settings = Settings {
            scl_id: "theirs".to_owned(),
            scl_base: "/m2m".to_owned(),
            authorities: vec!["old".to_owned()],
            replication_factor: 3,
            founded_at_ms: 77,
        };
        let about = About::new(view.state.cluster, "0.1.0", Timestamp(0), settings);
        // A random time, so that no two backups are the same.
        draft.finish(about, Timestamp(rand::random_range(1..1 << 40))).await.unwrap();
    }

    async fn copy(&self, group: u64) -> Arc<banyan_raft::Copy> {
        eventually(TIMEOUT, async || {
            for node in self.nodes.values() {
                if let Some(group) = node.groups.get(GroupId(group))
                    && let Ok(copy) = group.copy().await
                {
                    return Ok(copy);
                }
            }
            Err(format!("timed out waiting for a leader of {group}"))
        })
        .await
    }

    /// Returns the error with which a node exited.
    async fn ended(&mut self, id: u64) -> DirectoryError {
        let node = self.nodes.remove(&id).unwrap();
        let ended = tokio::time::timeout(TIMEOUT, node.run).await.unwrap().unwrap();
        node.groups.shutdown().await;
        self.net.nodes.lock().clear();
        drop((node.directory, node.links, node.groups));
        tokio::task::spawn_blocking(move || node.store.close().unwrap()).await.unwrap();
        ended
    }

    /// Waits until all nodes have the same state, all of them are members, and every replica has a leader.
    async fn all_agree(&self) -> Arc<View> {
        until_some("all nodes to agree", || {
            let views: Option<Vec<Arc<View>>> =
                self.nodes.values().map(|node| node.directory.views().borrow().clone()).collect();
            let views = views?;
            let first = views.first()?.clone();
            let same = views.iter().all(|view| view.state == first.state);
            let known = self.nodes.keys().all(|node| first.map.members.contains_key(&NodeId(*node)));
            let running = self.nodes.iter().all(|(id, node)| {
                let here = first
                    .map
                    .shards
                    .shards
                    .iter()
                    .chain(&first.map.keys)
                    .filter(|shard| shard.replicas.contains(&NodeId(*id)));
                here.map(|shard| shard.id.0).all(|shard| {
                    node.groups.get(GroupId(shard)).is_some_and(|group| group.leader().is_some())
                })
            });
            (same && known && running).then_some(first)
        })
        .await
    }
}

fn pump(mut outgoing: banyan_raft::FrameStream, incoming: banyan_raft::FrameSink) -> JoinHandle<()> {
    tokio::spawn(async move {
        while let Some(frame) = outgoing.next().await {
            let frame: RaftFrame = frame;
            if !incoming.received(frame) {
                return;
            }
        }
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn initial_members_initialize_one_cluster() {
    let cluster = Cluster::founded().await;
    let view = cluster.all_agree().await;
    assert_ne!(view.state.cluster, 0);
    assert_eq!(view.map.members.len(), 3);
    assert_eq!(view.map.shards.shards.len(), 2);
    assert_eq!(view.map.keys.as_ref().map(|keys| keys.replicas.len()), Some(3), "and its key group");
    assert_eq!(view.map.scl.base, "/m2m");
    for node in cluster.nodes.values() {
        assert_eq!(node.directory.cluster(), view.state.cluster);
        assert_eq!(node.directory.peers().borrow().len(), 2);
        let status = node.directory.group().unwrap().status();
        assert_eq!(status.voters, [1, 2, 3].map(NodeId).into());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_is_initialized_only_once() {
    let mut cluster = Cluster::founded().await;
    let before = cluster.all_agree().await;
    cluster.stop_all().await;
    let founders = ["a:1", "b:1", "c:1"];
    for (id, address) in (1..).zip(founders) {
        // After initialization, different initial settings have no effect and cause no rejection.
        let mut config = config(address, &founders);
        config.founding.shards = 9;
        cluster.start(id, config).await;
    }
    let after = cluster.all_agree().await;
    assert_eq!(after.state.cluster, before.state.cluster);
    assert_eq!((after.state.settings.clone(), after.state.shards.len()), (before.state.settings.clone(), 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn initial_members_with_different_lists_reject_each_other() {
    let mut cluster = Cluster::default();
    cluster.start(1, config("a:1", &["a:1", "b:1"])).await;
    cluster.start(2, config("b:1", &["a:1", "b:1", "c:1"])).await;
    for (_, node) in std::mem::take(&mut cluster.nodes) {
        let ended = tokio::time::timeout(TIMEOUT, node.run).await.unwrap().unwrap();
        assert!(matches!(ended, DirectoryError::Founding(FoundingError::Differs { .. })), "{ended}");
        assert_eq!(node.directory.cluster(), 0, "no cluster was initialized");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_initial_member_that_lost_its_data_does_not_initialize_again() {
    let mut cluster = Cluster::founded().await;
    let lost = cluster.nodes.remove(&3).unwrap();
    lost.run.abort();
    lost.groups.shutdown().await;
    cluster.start(4, config("c:1", &["a:1", "b:1", "c:1"])).await;
    let node = cluster.nodes.remove(&4).unwrap();
    let ended = tokio::time::timeout(TIMEOUT, node.run).await.unwrap().unwrap();
    assert!(matches!(ended, DirectoryError::Founding(FoundingError::OtherCluster { .. })), "{ended}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_initial_member_that_lost_its_data_detects_the_cluster_despite_different_settings() {
    let mut cluster = Cluster::founded().await;
    cluster.stop_all().await;
    // Existing members no longer need the list of initial members.
    for (id, address) in [(1, "a:1"), (2, "b:1")] {
        cluster.start(id, config(address, &[])).await;
    }
    cluster.start(4, config("c:1", &["a:1", "b:1", "c:1"])).await;
    let node = cluster.nodes.remove(&4).unwrap();
    let ended = tokio::time::timeout(TIMEOUT, node.run).await.unwrap().unwrap();
    assert!(matches!(ended, DirectoryError::Founding(FoundingError::OtherCluster { .. })), "{ended}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_joins_as_a_learner_and_reads_the_metadata() {
    let mut cluster = Cluster::founded().await;
    let joining = Config { join: vec!["b:1".to_owned(), "a:1".to_owned()], ..config("d:1", &[]) };
    cluster.start(4, joining).await;
    let view = cluster.all_agree().await;
    assert_eq!(view.map.members[&NodeId(4)].address, "d:1");
    until_some("the learner to be a member of the group", || {
        let status = cluster.nodes[&4].directory.group()?.status();
        (status.learners == [NodeId(4)].into() && status.voters == [1, 2, 3].map(NodeId).into()).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_reports_its_new_address() {
    let mut cluster = Cluster::founded().await;
    cluster.stop_all().await;
    for (id, address) in [(1, "a:1"), (2, "b:1"), (3, "c:2")] {
        cluster.start(id, config(address, &["a:1", "b:1", "c:1"])).await;
    }
    let nodes = &cluster.nodes;
    until_some("everybody to know the new address", || {
        let knows = |node: &Node| {
            let view = node.directory.views().borrow().clone();
            view.is_some_and(|view| view.map.members[&NodeId(3)].address == "c:2")
        };
        nodes.values().all(knows).then_some(())
    })
    .await;
    // The addresses of connections follow the view.
    until_some("links to go there", || {
        (nodes[&1].directory.peers().borrow()[&NodeId(3)] == "c:2").then_some(())
    })
    .await;
}

#[tokio::test]
async fn an_initial_member_must_be_in_its_own_list() {
    let mut cluster = Cluster::default();
    cluster.start(1, config("a:1", &["b:1", "c:1"])).await;
    let node = cluster.nodes.remove(&1).unwrap();
    let ended = tokio::time::timeout(TIMEOUT, node.run).await.unwrap().unwrap();
    assert!(matches!(ended, DirectoryError::Config { setting: "initial_members", .. }), "{ended}");
}

#[tokio::test]
async fn a_node_without_a_cluster_needs_initial_members_or_join() {
    let mut cluster = Cluster::default();
    cluster.start(1, config("a:1", &[])).await;
    let node = cluster.nodes.remove(&1).unwrap();
    let ended = tokio::time::timeout(TIMEOUT, node.run).await.unwrap().unwrap();
    assert!(matches!(ended, DirectoryError::Founding(FoundingError::NoCluster)), "{ended}");
}

impl Cluster {
    /// Waits until the shards and the key group are on these nodes, all moves have finished, and no other node has
    /// their data.
    async fn settled_on(&self, nodes: &[u64]) -> Arc<View> {
        until_some("the shards to settle", || {
            let view = self.nodes[&nodes[0]].directory.views().borrow().clone()?;
            let mut shards = view.map.shards.shards.iter().chain(&view.map.keys);
            let placed = shards.all(|shard| {
                shard.replicas.iter().all(|node| nodes.contains(&node.0))
                    && shard.replicas.len() == nodes.len().min(3)
                    && !shard.moving
                    && shard.former.is_empty()
            });
            let elsewhere = self.nodes.iter().filter(|(node, _)| !nodes.contains(node));
            let empty =
                elsewhere.flat_map(|(_, node)| node.directory.replicas()).all(|report| report.group == GROUP);
            (placed && empty).then_some(view)
        })
        .await
    }

    async fn ask(&self, kind: v1::place_question::Kind) -> Result<(), ChangeRefused> {
        let question = v1::PlaceQuestion { kind: Some(kind) };
        for node in self.nodes.values().cycle().take(1_000) {
            match node.directory.change(question.clone()).await {
                Err(ChangeRefused::NotLeader { .. }) => tokio::time::sleep(Duration::from_millis(10)).await,
                answer => return answer,
            }
        }
        panic!("the metadata group has no leader");
    }

    async fn drain(&self, node: u64, draining: bool) -> Result<(), ChangeRefused> {
        self.ask(v1::place_question::Kind::Drain(v1::DrainMember { node, draining })).await
    }

    async fn join(&mut self, id: u64, address: &str) {
        let joining = Config { join: vec!["a:1".to_owned(), "b:1".to_owned()], ..config(address, &[]) };
        self.start(id, joining).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "gate"]
async fn shards_move_to_joining_nodes_and_off_drained_nodes() {
    let mut cluster = Cluster::founded().await;
    let refused = cluster.drain(1, true).await;
    let Err(ChangeRefused::Refused(why)) = refused else { panic!("{refused:?}") };
    assert_eq!(why, "2 nodes would be left for 3 replicas of each shard: add a node first");

    cluster.join(4, "d:1").await;
    cluster.all_agree().await;
    cluster.drain(1, true).await.unwrap();
    let view = cluster.settled_on(&[2, 3, 4]).await;
    for shard in view.map.shards.shards.iter().chain(&view.map.keys) {
        let leader = until_some("the preferred replica to lead the shard", || {
            let leader = cluster.nodes[&2].groups.get(GroupId(shard.id.0))?.leader()?;
            (leader == shard.replicas[0]).then_some(leader)
        });
        assert_ne!(leader.await, NodeId(1));
    }
    until_some("the metadata group to replace the drained voter", || {
        let status = cluster.nodes[&2].directory.group()?.status();
        (status.voters == [2, 3, 4].map(NodeId).into() && status.learners == [NodeId(1)].into()).then_some(())
    })
    .await;

    // Move back: a replica that was removed from node 1 is created again.
    cluster.drain(1, false).await.unwrap();
    cluster.drain(2, true).await.unwrap();
    cluster.settled_on(&[1, 3, 4]).await;

    let remove = v1::place_question::Kind::Remove(v1::RemoveMember { node: 2 });
    cluster.ask(remove.clone()).await.unwrap();
    cluster.ask(remove).await.unwrap();
    until_some("the node to leave the metadata group", || {
        let status = cluster.nodes[&3].directory.group()?.status();
        (!status.voters.contains(&NodeId(2)) && !status.learners.contains(&NodeId(2))).then_some(())
    })
    .await;
    // The removed node cannot return.
    let info = cluster.nodes[&2].directory.info();
    let reply = until_some("a metadata leader", || {
        let leader = cluster
            .nodes
            .values()
            .find(|node| node.directory.group().is_some_and(|group| group.leadership().borrow().ready));
        leader.map(|leader| leader.directory.clone())
    })
    .await
    .admit(info)
    .await;
    assert!(!reply.accepted && reply.r#final && reply.why.contains("was removed"), "{reply:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_gone_for_long_is_replaced() {
    let mut cluster = Cluster::default();
    let founders = ["a:1", "b:1", "c:1"];
    let placement = Placement { node_gone_after: Duration::from_secs(2), ..Placement::default() };
    for (id, address) in (1..).zip(founders) {
        cluster.start(id, Config { placement: placement.clone(), ..config(address, &founders) }).await;
    }
    cluster.all_agree().await;
    cluster.join(4, "d:1").await;
    cluster.all_agree().await;
    let gone = cluster.nodes.remove(&2).unwrap();
    cluster.net.nodes.lock().remove("b:1");
    gone.run.abort();
    gone.groups.shutdown().await;
    let on = |node: u64| {
        let view = cluster.nodes[&1].directory.views().borrow().clone().unwrap();
        let mut shards = view.map.shards.shards.iter().chain(&view.map.keys);
        shards.any(|shard| shard.is_on(NodeId(node)))
    };
    until_some("the replicas to be elsewhere", || (!on(2)).then_some(())).await;
    // The node has no replicas left, but is still a member.
    assert!(
        cluster.nodes[&1].directory.views().borrow().as_ref().unwrap().map.members.contains_key(&NodeId(2))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_changes_are_all_applied() {
    use v1::place_question::Kind;
    let cluster = Cluster::founded().await;
    let prefer = |node| cluster.ask(Kind::Prefer(v1::ReplicaOf { shard: 1, node }));
    for _ in 0..banyan_testkit::form::size(5, 20) {
        prefer(2).await.unwrap();
        let before = cluster.all_agree().await.state.epoch;
        let (first, second) = tokio::join!(prefer(1), prefer(3));
        first.and(second).unwrap();
        let after = cluster.all_agree().await.state.epoch;
        assert!(after >= before + 2, "one of two changes was lost: {before} became {after}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn impossible_placements_are_rejected_with_a_remedy() {
    let cluster = Cluster::founded().await;
    let refused = async |kind| match cluster.ask(kind).await {
        Err(ChangeRefused::Refused(why)) => why,
        other => panic!("{other:?}"),
    };
    use v1::place_question::Kind;
    let node = 0x77;
    let placed = |view: &View| {
        let shards = view.map.shards.shards.iter().chain(&view.map.keys);
        let replicas: Vec<BTreeSet<NodeId>> =
            shards.map(|shard| shard.replicas.iter().copied().collect()).collect();
        (replicas, view.map.members.clone(), view.state.draining.clone(), view.state.removed.clone())
    };
    let before = placed(&*cluster.all_agree().await);
    for (kind, expected) in [
        (Kind::Prefer(v1::ReplicaOf { shard: 9, node: 1 }), "shard 9 does not exist"),
        (
            Kind::Prefer(v1::ReplicaOf { shard: 1, node }),
            "node 0000000000000077 does not exist in this cluster",
        ),
        (
            Kind::Move(v1::MoveReplica { shard: 1, from: 1, to: node }),
            "node 0000000000000077 does not exist in this cluster",
        ),
        (
            Kind::Move(v1::MoveReplica { shard: 1, from: 1, to: 2 }),
            "node 0000000000000002 already has a replica of shard 1",
        ),
        (Kind::Remove(v1::RemoveMember { node: 3 }), "node 0000000000000003 has 3 replicas: drain it first"),
        (
            Kind::Drain(v1::DrainMember { node, draining: true }),
            "node 0000000000000077 does not exist in this cluster",
        ),
    ] {
        assert_eq!(refused(kind).await, expected);
    }
    assert_eq!(placed(&*cluster.all_agree().await), before, "nothing half done");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "gate"]
async fn features_wait_for_all_members_and_then_exclude_older_releases() {
    let older = || Release { version: "0.0.9".to_owned(), features: Vec::new() };
    let founders = ["a:1", "b:1", "c:1"];
    let placement = Placement { features_after: Duration::from_millis(1), ..Placement::default() };
    let config = |address: &str| Config { placement: placement.clone(), ..config(address, &founders) };
    let mut cluster = Cluster::default();
    for (id, address) in (1..).zip(founders) {
        cluster.release = (id == 3).then(older);
        cluster.start(id, config(address)).await;
    }
    assert_eq!(cluster.all_agree().await.state.features, []);
    let enable = |name: &str| v1::place_question::Kind::Enable(name.to_owned());
    let drain = v1::place_question::Kind::Drain(v1::DrainMember { node: 1, draining: true });
    for (kind, expected) in [
        (drain.clone(), "the feature `placement` is not enabled"),
        (
            enable("placement"),
            "node 0000000000000003 at c:1 runs release 0.0.9, which does not support placement",
        ),
        (enable("tides"), "no member supports a feature named tides"),
    ] {
        let refused = cluster.ask(kind).await;
        let Err(ChangeRefused::Refused(why)) = refused else { panic!("{refused:?}") };
        assert!(why.starts_with(expected), "{why}");
    }

    // Upgrade the last node.
    cluster.stop_all().await;
    cluster.release = None;
    for (id, address) in (1..).zip(founders) {
        cluster.start(id, config(address)).await;
    }
    let nodes = &cluster.nodes;
    until_some("the features to be used", || {
        let view = nodes[&3].directory.views().borrow().clone()?;
        // `LinkIndexComplete` is enabled only after the shards have indexed their SCLs.
        let mut all = Feature::ALL.iter().filter(|feature| **feature != Feature::LinkIndexComplete);
        all.all(|feature| view.knows(*feature)).then_some(())
    })
    .await;
    until_some("every log to record the features", || {
        let groups =
            nodes.values().flat_map(|node| [1, 2, KEYS_GROUP].map(|group| node.groups.get(GroupId(group))));
        let mut groups = groups.collect::<Option<Vec<_>>>()?.into_iter();
        groups.all(|group| group.uses(Feature::Placement) && group.uses(Feature::KeysGroup)).then_some(())
    })
    .await;
    let refused = cluster.ask(drain).await;
    assert!(
        matches!(&refused, Err(ChangeRefused::Refused(why)) if why.contains("add a node first")),
        "{refused:?}"
    );

    // An older release can neither join nor return.
    let expected = "the cluster uses placement, which release 0.0.9 does not know: start release 0.1.0";
    cluster.release = Some(older());
    cluster.join(4, "d:1").await;
    let refused =
        tokio::time::timeout(TIMEOUT, cluster.nodes.remove(&4).unwrap().run).await.unwrap().unwrap();
    assert!(refused.to_string().contains(expected), "{refused}");
    cluster.stop_all().await;
    let store =
        Store::open(&cluster.folders[&3].path().join("data"), banyan_storage::Config::default()).unwrap();
    let raft = banyan_raft::Config { release: older(), ..Default::default() };
    let groups = Groups::new(NodeId(3), store.clone(), Links::new(raft.link_queue_bytes_max), raft);
    let refused = Directory::open(config("c:1"), NodeId(3), store.clone(), groups.clone()).await.map(drop);
    assert!(matches!(&refused, Err(DirectoryError::Outdated(_))), "{refused:?}");
    let refused = groups.start(GroupId(1), Arc::new(EmptyReplica)).await.map(drop).unwrap_err().to_string();
    assert!(refused.contains(expected), "{refused}");
    store.close().unwrap();
}

/// Settings shared by all nodes: three initial members, and the addresses to join.
fn same_for_all(address: &str) -> Config {
    Config { join: vec![ALL.to_owned()], ..config(address, &["a:1", "b:1", "c:1"]) }
}

impl Cluster {
    /// Five nodes with the same settings.
    async fn of_five() -> Cluster {
        let mut cluster = Cluster::default();
        for (id, address) in (1..).zip(["a:1", "b:1", "c:1", "d:1", "e:1"]) {
            cluster.net.all.lock().insert(address.to_owned());
            cluster.start(id, same_for_all(address)).await;
        }
        cluster.all_agree().await;
        cluster
    }

    /// Returns the numbers of the clusters that became active, meaning that some node has their metadata.
    fn alive(&self) -> BTreeSet<u64> {
        let views = self.nodes.values().map(|node| node.directory.views().borrow().clone());
        views.flatten().map(|view| view.state.cluster).collect()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn identical_settings_form_one_cluster_and_an_initial_member_without_its_disk_rejoins() {
    let mut cluster = Cluster::of_five().await;
    let before = cluster.all_agree().await;
    assert_eq!(before.map.members.len(), 5);
    assert_eq!(cluster.alive().len(), 1);
    cluster.lose(2).await;
    // Its settings have changed since; they matter only for initialization.
    let mut changed = same_for_all("b:1");
    changed.founding.shards = 7;
    cluster.start(6, changed).await;
    let after = cluster.all_agree().await;
    assert_eq!(after.state.cluster, before.state.cluster);
    assert_eq!(after.map.members.keys().map(|node| node.0).collect::<Vec<_>>(), [1, 2, 3, 4, 5, 6]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "gate"]
async fn initial_members_that_lost_their_disks_initialize_nothing_while_a_member_survives() {
    let mut cluster = Cluster::of_five().await;
    let before = cluster.all_agree().await.state.cluster;
    // Stop all nodes and lose three of five disks.
    cluster.stop_all().await;
    for (id, address) in (6..).zip(["a:1", "b:1", "c:1"]) {
        cluster.start(id, same_for_all(address)).await;
    }
    // A member starts a little later, and then knows only that it has a cluster.
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(
        cluster.nodes.values().all(|node| node.directory.cluster() == 0),
        "no node initializes a cluster early"
    );
    cluster.start(4, same_for_all("d:1")).await;
    tokio::time::sleep(founding::JOIN_WAIT_MAX).await;
    for (id, node) in &cluster.nodes {
        let expected = if *id == 4 { before } else { 0 };
        assert_eq!(node.directory.cluster(), expected, "node {id}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "gate"]
async fn disk_loss_during_initialization_never_creates_a_second_cluster() {
    let addresses = ["a:1", "b:1", "c:1"];
    let mut rng = StdRng::seed_from_u64(banyan_testkit::form::seed());
    let mut founded = 0;
    let rounds = banyan_testkit::form::size(4, 8);
    for round in 0..rounds {
        let mut cluster = Cluster::default();
        cluster.net.all.lock().extend(addresses.map(str::to_owned));
        for (id, address) in (1..).zip(addresses) {
            cluster.start(id, same_for_all(address)).await;
            tokio::time::sleep(Duration::from_millis(rng.random_range(0..40))).await;
        }
        // Lose nodes one after the other, each at a random moment: before it has met the others, during initialization,
        // or just after.
        let losses = round % 4;
        for loss in 0..losses {
            let at = rng.random_range(0..3);
            let lost = cluster.nodes.iter().find(|(_, node)| node.directory.info().address == addresses[at]);
            let lost = *lost.unwrap().0;
            cluster.lose(lost).await;
            cluster.start(10 + loss, same_for_all(addresses[at])).await;
            tokio::time::sleep(Duration::from_millis(rng.random_range(0..300))).await;
        }
        if losses == 0 {
            // Nothing prevents initialization, and the test detects a cluster.
            assert_eq!(cluster.all_agree().await.map.members.len(), 3);
        }
        let until = Instant::now() + Duration::from_secs(3);
        while Instant::now() < until {
            let alive = cluster.alive();
            assert!(alive.len() <= 1, "round {round}: {alive:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        founded += cluster.alive().len();
        cluster.stop_all().await;
    }
    eprintln!("{founded} of {rounds} clusters were initialized despite the losses");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "gate"]
async fn a_leaving_member_is_removed_once_it_is_gone_and_may_rejoin_as_a_new_node() {
    let mut cluster = Cluster::of_five().await;
    let leave = async |cluster: &Cluster, nodes: &[u64]| {
        let members = v1::LeaveMembers { nodes: nodes.to_vec() };
        for node in cluster.nodes.values().cycle().take(1_000) {
            match node.directory.leave(members.clone()).await {
                Err(ChangeRefused::NotLeader { .. }) => tokio::time::sleep(Duration::from_millis(10)).await,
                answer => return answer,
            }
        }
        panic!("the metadata group has no leader");
    };
    let refused = leave(&cluster, &[3, 4, 5]).await;
    assert!(
        matches!(&refused, Err(ChangeRefused::Refused(why)) if why.starts_with("2 nodes would be left")),
        "{refused:?}"
    );
    // One of them is a voter of the metadata group.
    let begun = Instant::now();
    while leave(&cluster, &[3, 4]).await.unwrap() > 0 {
        assert!(begun.elapsed() < TIMEOUT, "the leaving members still have replicas");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let view = cluster.settled_on(&[1, 2, 5]).await;
    assert_eq!((view.state.leaving.clone(), view.map.members.len()), (vec![3, 4], 5), "they are there still");
    let was_emptied = async |cluster: &Cluster, id: u64, join: &[&str]| {
        let join = join.iter().map(|&name| name.to_owned()).collect();
        let config = Config { join, ..config("x:1", &[]) };
        was_emptied(&config, NodeId(id), &cluster.nodes[&1].store, &cluster.net).await.unwrap()
    };
    assert!(!was_emptied(&cluster, 4, &[ALL]).await, "it is a member");

    for gone in [3, 4] {
        cluster.lose(gone).await;
    }
    let removed = |node: &Node| {
        let view = node.directory.views().borrow().clone()?;
        let status = node.directory.group()?.status();
        (view.state.removed == [3, 4] && status.settled && status.learners.len() + status.voters.len() == 3)
            .then_some(())
    };
    until_some("the list to be without them", || {
        cluster.nodes.values().map(removed).collect::<Option<Vec<()>>>()
    })
    .await;
    assert!(was_emptied(&cluster, 4, &[ALL]).await);
    assert!(!was_emptied(&cluster, 4, &[]).await, "it has nowhere to go");
    assert!(!was_emptied(&cluster, 1, &[ALL]).await, "it is a member");
    assert!(!was_emptied(&cluster, 9, &[ALL]).await, "nobody knows it");
    // One dissenting node is enough to keep a data directory.
    cluster.nodes[&2].directory.inner.given_up.send_replace([4].into());
    assert!(!was_emptied(&cluster, 4, &[ALL]).await, "it was declared lost");
    assert!(was_emptied(&cluster, 3, &[ALL]).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_joining_node_ignores_the_backup() {
    let (folder, _, restoring) = backed_up().await;
    let mut cluster = Cluster::default();
    let founders = ["x:1", "y:1"];
    for (id, address) in [(5, "x:1"), (6, "y:1"), (7, "z:1")] {
        let config = Config { join: vec![ALL.to_owned()], ..restoring(address, &founders) };
        cluster.net.all.lock().insert(address.to_owned());
        cluster.start(id, config).await;
    }
    let view = cluster.all_agree().await;
    assert_eq!((view.map.members.len(), view.state.restored.is_some()), (3, true));
    cluster.stop_all().await;
    // Nor does a restart use the backup, though the cluster was restored.
    drop(folder);
    for (id, address) in [(5, "x:1"), (6, "y:1"), (7, "z:1")] {
        let config = Config { join: vec![ALL.to_owned()], ..restoring(address, &founders) };
        cluster.start(id, config).await;
    }
    cluster.all_agree().await;
}

/// A backup of a cluster of three, and settings that restore it.
async fn backed_up() -> (TempDir, u64, impl Fn(&str, &[&str]) -> Config) {
    let dir = tempfile::tempdir().unwrap();
    let backup = dir.path().join("backup");
    let mut cluster = Cluster::founded().await;
    cluster.back_up(&backup).await;
    let number = cluster.all_agree().await.state.cluster;
    cluster.stop_all().await;
    let restoring = move |address: &str, founders: &[&str]| Config {
        restore: Some(backup.clone()),
        founding: FoundingSettings::default(),
        ..config(address, founders)
    };
    (dir, number, restoring)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_cluster_has_the_shards_and_names_of_the_backup_and_members_of_its_own() {
    let (folder, number, restoring) = backed_up().await;
    let mut cluster = Cluster::default();
    for (id, address) in [(5, "x:1"), (6, "y:1")] {
        cluster.start(id, restoring(address, &["x:1", "y:1"])).await;
    }
    let view = cluster.all_agree().await;
    assert_ne!(view.state.cluster, number);
    assert_eq!(view.state.restored.as_ref().map(|from| from.cluster), Some(number));
    assert_eq!(view.map.members.len(), 2);
    assert_eq!((view.map.shards.shards.len(), view.map.shards.epoch), (2, 1));
    assert_eq!((view.map.scl.id.as_str(), view.map.scl.founded_at), ("theirs", Timestamp(77)));
    assert_eq!(view.map.scl.authorities, ["old"], "where the settings name none");
    for shard in view.map.shards.shards.iter().chain(&view.map.keys) {
        assert_eq!(shard.replicas.len(), 2);
        for node in cluster.nodes.values() {
            let status = node.groups.get(GroupId(shard.id.0)).unwrap().status();
            assert_eq!((status.purged_index, status.voters), (Some(0), [5, 6].map(NodeId).into()));
        }
    }
    // The setting may stay, and the backup may be deleted.
    drop(folder);
    cluster.stop_all().await;
    for (id, address) in [(5, "x:1"), (6, "y:1")] {
        cluster.start(id, restoring(address, &["x:1", "y:1"])).await;
    }
    assert_eq!(cluster.all_agree().await.state, view.state);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_load_is_repeated_before_any_group_starts() {
    let (_folder, number, restoring) = backed_up().await;
    let mut cluster = Cluster::default();
    cluster.start_failing(5, restoring("x:1", &["x:1"]), Some(2)).await;
    let ended = cluster.ended(5).await;
    assert!(matches!(ended, DirectoryError::Restore(RestoreError::Load { .. })), "{ended}");

    let data = cluster.folders[&5].path().join("data");
    let opened = async |config: Config| {
        let store = Store::open(&data, banyan_storage::Config::default()).unwrap();
        let raft = banyan_raft::Config::default();
        let groups = Groups::new(NodeId(5), store.clone(), Links::new(raft.link_queue_bytes_max), raft);
        let opened = Directory::open(config, NodeId(5), store.clone(), groups.clone()).await;
        assert!(groups.get(GroupId(1)).is_none());
        store.close().unwrap();
        opened.map(drop)
    };
    let without = opened(config("x:1", &["x:1"])).await;
    assert!(
        matches!(without, Err(DirectoryError::Restore(RestoreError::Interrupted { .. }))),
        "a partial restore must not start: {without:?}"
    );
    let (_other_folder, _, other) = backed_up().await;
    let another = opened(other("x:1", &["x:1"])).await;
    assert!(matches!(another, Err(DirectoryError::Restore(RestoreError::Interrupted { .. }))), "{another:?}");

    cluster.start(5, restoring("x:1", &["x:1"])).await;
    let view = cluster.all_agree().await;
    assert_eq!(view.state.restored.as_ref().map(|from| from.cluster), Some(number));
    cluster.stop_all().await;
    let another = opened(other("x:1", &["x:1"])).await;
    assert!(matches!(another, Err(DirectoryError::Restore(RestoreError::Another { .. }))), "{another:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn initial_members_with_and_without_a_backup_reject_each_other() {
    let (_folder, _, restoring) = backed_up().await;
    let mut cluster = Cluster::default();
    let founders = ["x:1", "y:1"];
    cluster.start(5, restoring("x:1", &founders)).await;
    cluster.start(6, Config { founding: FoundingSettings::default(), ..config("y:1", &founders) }).await;
    for (_, node) in std::mem::take(&mut cluster.nodes) {
        let ended = tokio::time::timeout(TIMEOUT, node.run).await.unwrap().unwrap();
        assert!(matches!(ended, DirectoryError::Founding(FoundingError::Differs { .. })), "{ended}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_rejects_an_existing_cluster_and_conflicting_settings() {
    let (_folder, _, restoring) = backed_up().await;
    let refused = async |config: Config, founded: bool| {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("data"), banyan_storage::Config::default()).unwrap();
        if founded {
            let state = v1::DirectoryState { cluster: 9, ..Default::default() };
            store.put_meta("directory/founded", prost::Message::encode_to_vec(&state).into()).unwrap();
        }
        let raft = banyan_raft::Config::default();
        let groups = Groups::new(NodeId(5), store.clone(), Links::new(raft.link_queue_bytes_max), raft);
        let refused = Directory::open(config, NodeId(5), store.clone(), groups).await.map(drop).unwrap_err();
        store.close().unwrap();
        refused.to_string()
    };
    let sound = || restoring("x:1", &["x:1"]);
    let said = refused(sound(), true).await;
    assert!(
        said.contains("already belongs to cluster 0000000000000009") && said.contains("empty data directory"),
        "{said}"
    );
    let named = async |founding: FoundingSettings| refused(Config { founding, ..sound() }, false).await;
    let said = named(FoundingSettings { scl_id: "ours".to_owned(), ..FoundingSettings::default() }).await;
    assert!(said.starts_with("scl_id: the backup has theirs"), "{said}");
    let said = named(FoundingSettings { shards: 3, ..FoundingSettings::default() }).await;
    assert!(said.starts_with("shards: the backup has 2"), "{said}");
    let said = refused(Config { founders: Vec::new(), join: vec!["z:1".to_owned()], ..sound() }, false).await;
    assert!(said.starts_with("restore: "), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_rejects_reachable_members_and_groups_that_have_a_quorum() {
    let cluster = Cluster::founded().await;
    let directory = cluster.nodes[&1].directory.clone();
    let number = directory.cluster();
    for (cluster, node, why) in [
        (number + 1, 2, "this node belongs to cluster"),
        (number, 1, "this node is not lost"),
        (number, 9, "node 0000000000000009 does not exist"),
        (number, 2, "it is still connected"),
    ] {
        for only_ask in [true, false] {
            let refused = directory.give_up(v1::GiveUpRequest { cluster, nodes: vec![node], only_ask }).await;
            let said = refused.expect_err(why).to_string();
            assert!(said.contains(why), "{said}");
        }
        assert!(!directory.is_removed(NodeId(node)), "a rejected request leaves no state");
    }
    for (group, why) in [(GROUP, "a quorum of voters remains"), (99, "no replica of group 99")] {
        let request = v1::GoOnRequest { cluster: number, group };
        let said = directory.go_on_alone(&cluster.net, request).await.expect_err(why).to_string();
        assert!(said.contains(why), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "gate"]
async fn a_split_completes_despite_full_cluster_restarts() {
    let mut cluster = Cluster::founded().await;
    let before = cluster.all_agree().await;
    let split = v1::place_question::Kind::Split(v1::SplitShard { shard: 1, at: None });
    cluster.ask(split.clone()).await.unwrap();
    let again = cluster.ask(split).await;
    assert!(
        matches!(&again, Err(ChangeRefused::Refused(why)) if why.contains("is being split")),
        "{again:?}"
    );

    // Interrupt the split at a different step each time: planned, copied, in the map, slots released, or with a leader.
    let founders = ["a:1", "b:1", "c:1"];
    for after in [5, 600, 1_500] {
        tokio::time::sleep(Duration::from_millis(after)).await;
        cluster.stop_all().await;
        for (id, address) in (1..).zip(founders) {
            cluster.start(id, config(address, &founders)).await;
        }
    }
    let view = until_some("the new shard to be led", || {
        let view = cluster.nodes[&1].directory.views().borrow().clone()?;
        let shards = &view.map.shards.shards;
        let is_over = |shard: &Shard| !shard.moving && shard.split.is_none();
        (shards.len() == 3 && shards.iter().all(is_over)).then_some(view)
    })
    .await;
    let [old, new, other] = &view.map.shards.shards[..] else { panic!("{view:?}") };
    assert_eq!((old.id, old.first, old.last), (ShardId(1), Slot(0), Slot((1 << 62) - 1)));
    assert_eq!((new.id, new.first, new.parent), (ShardId(3), Slot(1 << 62), Some(ShardId(1))));
    assert_eq!(new.last, before.map.shards.shards[0].last);
    assert_eq!(other.id, ShardId(2), "the map is in the order of slots");
    assert_eq!(view.map.shards.as_founded(old).last, new.last);
    cluster.all_agree().await;
    for node in cluster.nodes.values() {
        let status = node.groups.get(GroupId(3)).unwrap().status();
        assert_eq!(status.voters, [1, 2, 3].map(NodeId).into());
        assert!(status.purged_index.is_some(), "its log starts after the initial entry");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_during_a_leadership_transfer_is_redirected() {
    use v1::place_question::Kind;

    let mut cluster = Cluster::founded().await;
    let view = cluster.all_agree().await;
    let shard = &view.map.shards.shards[0];
    let pin = Kind::Prefer(v1::ReplicaOf { shard: shard.id.0, node: shard.replicas[0].0 });
    let leader = until_some("a leader of the metadata group", || {
        cluster.nodes.values().find(|node| node.directory.group().unwrap().leadership().borrow().ready)
    })
    .await;
    let first_failure = async {
        loop {
            for kind in [pin.clone(), Kind::Release(shard.id.0)] {
                if let Err(error) = leader.directory.change(v1::PlaceQuestion { kind: Some(kind) }).await {
                    return error;
                }
            }
        }
    };
    // The target does not exist, so the node remains the leader while it rejects proposals.
    let transfer = leader.groups.hand_over(GroupId(GROUP), NodeId(99), TIMEOUT);
    let error = tokio::select! {
        biased;
        _ = transfer => panic!("the transfer ended before a change was rejected"),
        error = first_failure => error,
    };
    assert!(matches!(error, ChangeRefused::NotLeader { .. }), "{error:?}");
    cluster.stop_all().await;
}
