//! Nodes in one process, linked in memory: a link consists of two tasks that move frames, and can be cut.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use banyan_model::placement::NodeId;
use banyan_proto::v1::RaftFrame;
use banyan_proto::v1::raft_message::Body;
use banyan_raft::{Config, FrameSink, FrameStream, Group, Groups, Links, ProposeError, Replica};
use banyan_storage::{GroupId, Store};
use banyan_testkit::wait::acquire_unqueued;
use bytes::Bytes;
use futures_util::StreamExt;
use parking_lot::Mutex;
use prost::Message;
use tempfile::TempDir;
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};
use tokio::task::JoinHandle;

use crate::toy::{Command, Toy};

pub(crate) const GROUP: GroupId = GroupId(7);
/// The ids of the nodes in a cluster of three.
pub(crate) const NODES: [NodeId; 3] = [NodeId(11), NodeId(22), NodeId(33)];
/// Interval between the empty frames of [`Tap::signs_of_life_only`]; much shorter than an election timeout.
const EMPTY_FRAME_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout for any condition that a test waits for.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The shortest election timeout of [`no_elections`].
pub(crate) const UNREACHED_ELECTION_TIMEOUT: Duration = Duration::from_secs(20);
/// The shortest election timeout of [`long_timeouts`].
const LONG_ELECTION_TIMEOUT: Duration = Duration::from_secs(4);

/// Short enough that the appends in flight are acknowledged before they time out.
const SLOW_APPEND_DELAY: Duration = Duration::from_millis(40);

/// The installation time of a large state.
const INSTALL_DELAY: Duration = Duration::from_secs(2);

/// Sets timeouts that a busy machine does not reach, for tests in which no election may be caused by a timeout.
pub(crate) fn no_elections(config: &mut Config) {
    config.election_timeout_min = UNREACHED_ELECTION_TIMEOUT;
    config.election_timeout_max = UNREACHED_ELECTION_TIMEOUT + Duration::from_secs(1);
}

/// Sets long timeouts for tests that start groups concurrently, where a split vote must still be resolved soon.
pub(crate) fn long_timeouts(config: &mut Config) {
    config.heartbeat = Duration::from_secs(1);
    config.election_timeout_min = LONG_ELECTION_TIMEOUT;
    config.election_timeout_max = LONG_ELECTION_TIMEOUT + Duration::from_secs(1);
}

/// Each cluster holds one permit, and a test that asserts a short duration holds all of them.
static MACHINE: Semaphore = Semaphore::const_new(PERMITS as usize);
const PERMITS: u32 = 1_000;

pub(crate) struct Cluster {
    pub(crate) nodes: BTreeMap<NodeId, Node>,
    pub(crate) dirs: BTreeMap<NodeId, TempDir>,
    wires: BTreeMap<(NodeId, NodeId), [JoinHandle<()>; 2]>,
    pub(crate) config: fn(&mut Config),
    pub(crate) tap: Arc<Tap>,
    _permit: SemaphorePermit<'static>,
}

/// Observes the snapshot chunks, and can cut a wire.
#[derive(Default)]
pub(crate) struct Tap {
    /// Offsets of the chunks.
    pub(crate) chunks: Mutex<Vec<u64>>,
    /// The wire is cut at this chunk, counted over all wires; 0 cuts none.
    pub(crate) cut_at: AtomicUsize,
    /// Number of messages.
    pub(crate) messages: AtomicUsize,
    /// A node whose messages are lost, although its links are up.
    pub(crate) mute: AtomicU64,
    /// A node that receives only responses to its own requests and pings, and empty frames that keep its links alive.
    pub(crate) signs_of_life_only: AtomicU64,
    /// A node that responds, but takes [`SLOW_APPEND_DELAY`] for each append.
    pub(crate) slow: AtomicU64,
    /// If true, a node neither receives nor responds at the end of a snapshot transfer: for [`INSTALL_DELAY`], and then
    /// until this is false.
    pub(crate) installs_slowly: AtomicBool,
}

impl Tap {
    /// Records a chunk and returns the number of chunks so far.
    fn chunk(&self, offset: u64) -> usize {
        let mut chunks = self.chunks.lock();
        chunks.push(offset);
        chunks.len()
    }
}

pub(crate) struct Node {
    pub(crate) store: Store,
    pub(crate) links: Arc<Links>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) group: Group,
    pub(crate) toy: Arc<Toy>,
}

impl Cluster {
    /// Creates three linked nodes with an initialized group and a ready leader.
    pub(crate) async fn of_three(config: fn(&mut Config)) -> Cluster {
        Cluster::of(&NODES, config).await
    }

    /// Like [`Cluster::of_three`], but no other cluster runs at the same time.
    pub(crate) async fn of_three_alone(config: fn(&mut Config)) -> Cluster {
        Cluster::with_permits(&NODES, config, PERMITS).await
    }

    /// Like [`Cluster::of_three`], for nodes with these ids.
    pub(crate) async fn of(ids: &[NodeId], config: fn(&mut Config)) -> Cluster {
        Cluster::with_permits(ids, config, 1).await
    }

    async fn with_permits(ids: &[NodeId], config: fn(&mut Config), permits: u32) -> Cluster {
        let (nodes, dirs, wires, tap) = Default::default();
        let mut cluster =
            Cluster { nodes, dirs, wires, config, tap, _permit: acquire_unqueued(&MACHINE, permits).await };
        for id in ids {
            cluster.add(*id).await;
        }
        cluster.link_all();
        let mut settings = Config::default();
        config(&mut settings);
        // A split vote would cost a long election timeout, so only one node campaigns in that case.
        let candidates = if settings.election_timeout_max >= LONG_ELECTION_TIMEOUT { 1 } else { ids.len() };
        for node in cluster.nodes.values().take(candidates) {
            node.group.found(ids.iter().copied().collect()).await.unwrap();
        }
        until("all nodes to follow the leader", || async {
            let leader = cluster.leader().await;
            let mut statuses = cluster.nodes.values().map(|node| node.group.status());
            statuses
                .all(|status| status.leader == Some(leader) && status.voters.len() == ids.len())
                .then_some(())
        })
        .await;
        cluster
    }

    /// Creates a group with a single node.
    pub(crate) async fn of_one() -> Cluster {
        let (nodes, dirs, wires, tap) = Default::default();
        let mut cluster =
            Cluster { nodes, dirs, wires, config: |_| {}, tap, _permit: acquire_unqueued(&MACHINE, 1).await };
        cluster.add(NODES[0]).await;
        cluster.nodes[&NODES[0]].group.found(BTreeSet::from([NODES[0]])).await.unwrap();
        cluster.leader().await;
        cluster
    }

    /// Creates three linked nodes whose replicas have loaded a file, with a ready leader.
    pub(crate) async fn of_loaded(file: &Path) -> Cluster {
        let (nodes, dirs, wires, tap) = Default::default();
        let mut cluster =
            Cluster { nodes, dirs, wires, config: |_| {}, tap, _permit: acquire_unqueued(&MACHINE, 1).await };
        for id in NODES {
            cluster.dirs.insert(id, tempfile::tempdir().unwrap());
            cluster.open_after(id, Some(file)).await;
        }
        cluster.link_all();
        for node in cluster.nodes.values() {
            node.group
                .found(BTreeSet::from(NODES))
                .await
                .expect("the load has already initialized the group");
        }
        cluster.leader().await;
        cluster
    }

    /// Adds a new node.
    pub(crate) async fn add(&mut self, id: NodeId) {
        self.dirs.insert(id, tempfile::tempdir().unwrap());
        self.open(id).await;
    }

    /// Opens a node's data directory and its replica, without links.
    pub(crate) async fn open(&mut self, id: NodeId) {
        self.open_after(id, None).await;
    }

    async fn open_after(&mut self, id: NodeId, load: Option<&Path>) {
        let dir = self.dirs[&id].path();
        let store = Store::open(&dir.join("data"), banyan_storage::Config::default()).unwrap();
        let mut config = Config::default();
        (self.config)(&mut config);
        let links = Links::new(config.link_queue_bytes_max);
        let groups = Groups::new(id, store.clone(), links.clone(), config);
        let toy = Arc::new(Toy::new(GROUP, store.state(GROUP)));
        if let Some(file) = load {
            let voters = BTreeSet::from(NODES);
            groups.load(GROUP, toy.ranges(), file.to_owned(), voters.clone()).await.unwrap();
            // A node that stops before it has recorded the load repeats it.
            groups.load(GROUP, toy.ranges(), file.to_owned(), voters).await.unwrap();
        }
        let group = groups.start(GROUP, toy.clone()).await.unwrap();
        self.nodes.insert(id, Node { store, links, groups, group, toy });
    }

    /// Stops a node. To the others it looks like a crash, because its links close first.
    pub(crate) async fn close(&mut self, id: NodeId) {
        self.isolate(id);
        let node = self.nodes.remove(&id).unwrap();
        node.groups.shutdown().await;
        tokio::task::spawn_blocking(move || node.store.close().unwrap()).await.unwrap();
    }

    pub(crate) fn link_all(&mut self) {
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        for (at, a) in ids.iter().enumerate() {
            for b in &ids[at + 1..] {
                self.link(*a, *b);
            }
        }
    }

    pub(crate) fn link(&mut self, a: NodeId, b: NodeId) {
        let (a, b) = (a.min(b), a.max(b));
        if self.wires.contains_key(&(a, b)) {
            return;
        }
        let at_a = self.nodes[&a].links.attach(b);
        let at_b = self.nodes[&b].links.attach(a);
        let wires = [
            pump((a, b), at_a.outgoing, at_b.incoming, self.tap.clone()),
            pump((b, a), at_b.outgoing, at_a.incoming, self.tap.clone()),
        ];
        self.wires.insert((a, b), wires);
    }

    pub(crate) fn cut(&mut self, a: NodeId, b: NodeId) {
        for wire in self.wires.remove(&(a.min(b), a.max(b))).into_iter().flatten() {
            wire.abort();
        }
    }

    pub(crate) fn isolate(&mut self, id: NodeId) {
        let others: Vec<NodeId> = self.dirs.keys().copied().filter(|other| *other != id).collect();
        for other in others {
            self.cut(id, other);
        }
    }

    /// Waits for a leader that may serve, and returns it.
    pub(crate) async fn leader(&self) -> NodeId {
        self.leader_among(&self.nodes.keys().copied().collect::<Vec<_>>()).await
    }

    pub(crate) async fn leader_among(&self, ids: &[NodeId]) -> NodeId {
        until("a leader that is ready", || async {
            ids.iter().copied().find(|id| {
                let node = &self.nodes[id];
                node.group.leadership().borrow().ready && node.group.serves_reads().is_ok()
            })
        })
        .await
    }

    pub(crate) async fn followers(&self) -> (NodeId, [NodeId; 2]) {
        let leader = self.leader().await;
        let others: Vec<NodeId> = self.nodes.keys().copied().filter(|id| *id != leader).collect();
        (leader, [others[0], others[1]])
    }

    /// Proposes a command to the leader until it is acknowledged; returns the reply.
    pub(crate) async fn write(&self, command: Command) -> u64 {
        self.write_bytes(command.encode()).await
    }

    pub(crate) async fn write_bytes(&self, command: Bytes) -> u64 {
        until("an acknowledged write", || async {
            for node in self.nodes.values().filter(|node| node.group.leadership().borrow().is_me) {
                if let Ok(reply) = propose(&node.group, command.clone()).await {
                    return Some(u64::from_be_bytes(reply.as_ref().try_into().unwrap()));
                }
            }
            None
        })
        .await
    }

    /// Waits until all nodes have the list `expected`.
    pub(crate) async fn agree_on(&self, expected: &[Command]) {
        for node in self.nodes.values() {
            until("all nodes to hold the same", || async { (node.toy.list() == expected).then_some(()) })
                .await;
        }
    }
}

fn pump(
    (from, to): (NodeId, NodeId),
    mut outgoing: FrameStream,
    incoming: FrameSink,
    tap: Arc<Tap>,
) -> JoinHandle<()> {
    tokio::spawn(async move {
        loop {
            let mut frame = match tokio::time::timeout(EMPTY_FRAME_INTERVAL, outgoing.next()).await {
                Ok(Some(frame)) => frame,
                Ok(None) => return,
                Err(_) if tap.signs_of_life_only.load(Ordering::Relaxed) == to.0 => RaftFrame::default(),
                Err(_) => continue,
            };
            if tap.mute.load(Ordering::Relaxed) == from.0 {
                continue;
            }
            if tap.signs_of_life_only.load(Ordering::Relaxed) == to.0 {
                frame.messages.retain(|message| message.reply);
            }
            tap.messages.fetch_add(frame.messages.len(), Ordering::Relaxed);
            if tap.slow.load(Ordering::Relaxed) == from.0 {
                let appends = frame.messages.iter().filter(|m| matches!(m.body, Some(Body::AppendReply(_))));
                tokio::time::sleep(SLOW_APPEND_DELAY * u32::try_from(appends.count()).unwrap()).await;
            }
            for message in &frame.messages {
                if let Some(Body::Snapshot(chunk)) = &message.body
                    && !chunk.data.is_empty()
                {
                    let is_slow = tap.installs_slowly.load(Ordering::Relaxed);
                    if tap.chunk(chunk.offset) == tap.cut_at.load(Ordering::Relaxed) {
                        return;
                    }
                    if chunk.done && is_slow {
                        tokio::time::sleep(INSTALL_DELAY).await;
                        while tap.installs_slowly.load(Ordering::Relaxed) {
                            tokio::time::sleep(Duration::from_millis(5)).await;
                        }
                    }
                }
            }
            // Encoded and decoded, as a transport would.
            let bytes = Bytes::from(frame.encode_to_vec());
            if !incoming.received(RaftFrame::decode(bytes).unwrap()) {
                return;
            }
        }
    })
}

pub(crate) async fn propose(group: &Group, command: Bytes) -> Result<Bytes, ProposeError> {
    let (sender, receiver) = oneshot::channel();
    group.propose(command, move |response| {
        let _ = sender.send(response);
    });
    receiver.await.expect("every proposal completes")
}

/// Waits for a condition, and fails with its description on timeout.
pub(crate) async fn until<T, F: Future<Output = Option<T>>>(
    what: &str,
    mut condition: impl FnMut() -> F,
) -> T {
    let begun = Instant::now();
    loop {
        if let Some(value) = condition().await {
            return value;
        }
        assert!(begun.elapsed() < WAIT_TIMEOUT, "timed out waiting for {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
