//! State shared by all parts of a run: the nodes, the cut connections, the trace.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use banyan_model::placement::NodeId;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::node::RunningNode;

/// Shared by the tasks of a run; clones refer to the same state.
#[derive(Clone)]
pub(crate) struct World {
    inner: Arc<Mutex<Inner>>,
    changed: Arc<Notify>,
    proposed: Arc<Notify>,
    acknowledged: Arc<Notify>,
    pub(crate) start: Instant,
}

struct Inner {
    seed: u64,
    nodes: BTreeMap<NodeId, Arc<RunningNode>>,
    /// Directed pairs of nodes whose messages are blocked.
    cut: BTreeSet<(NodeId, NodeId)>,
    /// Clients pause until this time.
    idle_until: Instant,
    /// Maximum duration of a sync, by node.
    slow_disks: BTreeMap<NodeId, Duration>,
    faults: BTreeMap<&'static str, u64>,
    trace: DefaultHasher,
    steps: u64,
}

impl World {
    pub(crate) fn new(seed: u64) -> World {
        let start = Instant::now();
        World {
            inner: Arc::new(Mutex::new(Inner {
                seed,
                nodes: BTreeMap::new(),
                cut: BTreeSet::new(),
                idle_until: start,
                slow_disks: BTreeMap::new(),
                faults: BTreeMap::new(),
                trace: DefaultHasher::new(),
                steps: 0,
            })),
            changed: Arc::default(),
            proposed: Arc::default(),
            acknowledged: Arc::default(),
            start,
        }
    }

    /// Returns a separate random number generator for each caller, derived deterministically from the seed.
    pub(crate) fn rng(&self, who: u64) -> StdRng {
        StdRng::seed_from_u64(self.inner.lock().seed.wrapping_mul(0x2545_f491_4f6c_dd1d) ^ who)
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }

    /// Adds an event to the trace.
    pub(crate) fn trace(&self, what: impl Hash) {
        let at = self.elapsed();
        let mut inner = self.inner.lock();
        at.hash(&mut inner.trace);
        what.hash(&mut inner.trace);
        inner.steps += 1;
    }

    /// Prints an event if `BANYAN_SIMULATION_SHOW` is set.
    pub(crate) fn show(&self, what: impl FnOnce() -> String) {
        static SHOWN: LazyLock<bool> = LazyLock::new(|| std::env::var_os("BANYAN_SIMULATION_SHOW").is_some());
        if *SHOWN {
            println!("{:.6} {}", self.elapsed().as_secs_f64(), what());
        }
    }

    pub(crate) fn traced(&self) -> (u64, u64) {
        let inner = self.inner.lock();
        (inner.trace.finish(), inner.steps)
    }

    pub(crate) fn count(&self, fault: &'static str) {
        self.trace(fault);
        self.show(|| fault.to_owned());
        *self.inner.lock().faults.entry(fault).or_default() += 1;
    }

    pub(crate) fn faults(&self) -> BTreeMap<&'static str, u64> {
        self.inner.lock().faults.clone()
    }

    pub(crate) fn node(&self, id: NodeId) -> Option<Arc<RunningNode>> {
        self.inner.lock().nodes.get(&id).cloned()
    }

    pub(crate) fn nodes(&self) -> Vec<Arc<RunningNode>> {
        self.inner.lock().nodes.values().cloned().collect()
    }

    pub(crate) fn started(&self, node: Arc<RunningNode>) {
        self.inner.lock().nodes.insert(node.id, node);
        self.changed.notify_waiters();
    }

    pub(crate) fn gone(&self, id: NodeId) -> Option<Arc<RunningNode>> {
        let node = self.inner.lock().nodes.remove(&id);
        self.changed.notify_waiters();
        node
    }

    /// Returns the leader with the highest term. A deposed leader that does not know of its successor still considers
    /// itself the leader, but in an older term.
    pub(crate) fn leader(&self) -> Option<Arc<RunningNode>> {
        let leadership = |node: &Arc<RunningNode>| *node.group.leadership().borrow();
        let leading = self.nodes().into_iter().filter(|node| leadership(node).ready);
        leading.max_by_key(|node| leadership(node).term)
    }

    pub(crate) fn cut(&self, ways: &[(NodeId, NodeId)]) {
        self.inner.lock().cut.extend(ways);
        self.changed.notify_waiters();
    }

    pub(crate) fn heal(&self, ways: &[(NodeId, NodeId)]) {
        self.inner.lock().cut.retain(|way| !ways.contains(way));
        self.changed.notify_waiters();
    }

    pub(crate) fn hears(&self, from: NodeId, to: NodeId) -> bool {
        !self.inner.lock().cut.contains(&(from, to))
    }

    /// Waits for a condition that depends on the nodes or on the cut connections.
    pub(crate) async fn until(&self, condition: impl Fn() -> bool) {
        loop {
            let mut changed = std::pin::pin!(self.changed.notified());
            changed.as_mut().enable();
            if condition() {
                return;
            }
            changed.await;
        }
    }

    /// Signals that a node has received a write.
    pub(crate) fn proposes(&self) {
        self.proposed.notify_waiters();
    }

    /// Waits until a node receives the next write.
    pub(crate) async fn next_proposal(&self) {
        self.proposed.notified().await;
    }

    /// Signals that a node has responded to a write. The client has not received the response yet.
    pub(crate) fn acknowledges(&self) {
        self.acknowledged.notify_waiters();
    }

    /// Waits until a node responds to the next write.
    pub(crate) async fn next_acknowledgement(&self) {
        self.acknowledged.notified().await;
    }

    pub(crate) fn idle_for(&self, span: Duration) {
        self.inner.lock().idle_until = Instant::now() + span;
    }

    pub(crate) fn idle_until(&self) -> Instant {
        self.inner.lock().idle_until
    }

    pub(crate) fn slow_disk(&self, id: NodeId, sync_max: Option<Duration>) {
        let mut inner = self.inner.lock();
        match sync_max {
            Some(sync_max) => inner.slow_disks.insert(id, sync_max),
            None => inner.slow_disks.remove(&id),
        };
    }

    /// Returns the duration of the next sync of this node.
    pub(crate) fn sync_time(&self, id: NodeId, rng: &mut StdRng) -> Duration {
        // Longer than a network delay, as with real disks; otherwise there would never be unsynced data. Every disk is
        // slow at times.
        let usual = if rng.random_ratio(1, 10) { ms(60) } else { ms(12) };
        let longest = self.inner.lock().slow_disks.get(&id).copied().unwrap_or(usual);
        between(rng, Duration::from_micros(200), longest)
    }

    /// Drops all nodes, each in its own context.
    pub(crate) fn end(&self) {
        let nodes = std::mem::take(&mut self.inner.lock().nodes);
        self.changed.notify_waiters();
        for node in nodes.into_values() {
            node.member.kill();
        }
    }
}

pub(crate) fn between(rng: &mut StdRng, from: Duration, to: Duration) -> Duration {
    let micros = rng.random_range(from.as_micros() as u64..=to.as_micros() as u64);
    Duration::from_micros(micros)
}

pub(crate) const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}
