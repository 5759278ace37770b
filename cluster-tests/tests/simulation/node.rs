//! A simulated node: the state that survives a crash, and one incarnation of its process.

use std::path::PathBuf;
use std::sync::Arc;

use banyan::subtree::simulation::SimulatedReplica;
use banyan_model::placement::NodeId;
use banyan_raft::simulation::SimulatedNode;
use banyan_raft::{Config, Group, Groups, Links};
use banyan_storage::simulation::{SimulatedDisk, StoreDriver};
use banyan_storage::{GroupId, GroupState, Store};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::tree::{GROUP, scl, shard};
use crate::world::{World, between, ms};

/// The parts of a node that survive a crash.
pub(crate) struct Machine {
    pub(crate) id: NodeId,
    dir: PathBuf,
    disk: SimulatedDisk,
    rng: StdRng,
}

/// One incarnation of a node's process, from start to crash.
pub(crate) struct RunningNode {
    pub(crate) id: NodeId,
    pub(crate) member: SimulatedNode,
    pub(crate) links: Arc<Links>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) group: Group,
    pub(crate) tree: Arc<SimulatedReplica>,
    pub(crate) state: GroupState,
    hands: Arc<StoreDriver>,
    _store: Store,
}

/// Settings with limits so low that a short run reaches them.
pub(crate) fn config() -> Config {
    Config {
        snapshot_after_entries: 60,
        log_keep_entries: 40,
        hibernate_after: ms(1_000),
        ..Config::default()
    }
}

impl Machine {
    pub(crate) fn new(id: NodeId, dir: PathBuf, world: &World) -> Machine {
        let mut rng = world.rng(id.0);
        Machine { id, dir, disk: SimulatedDisk::new(rng.random()), rng }
    }

    /// Starts the node with the content of its disk.
    pub(crate) async fn start(&mut self, world: &World) -> Arc<RunningNode> {
        let member = SimulatedNode::new(self.rng.random());
        let (store, hands) =
            banyan_storage::simulation::open(&self.dir, &self.disk, banyan_storage::Config::default())
                .expect("the disk contents are valid");
        // A leader under CPU contention delays its appends.
        store.cpu_contention().set(self.rng.random());
        let hands = Arc::new(hands);
        let id = self.id;
        let [for_log, for_state] = [(); 2].map(|()| StdRng::seed_from_u64(self.rng.random()));
        tokio::spawn(member.scope(write_log(world.clone(), id, hands.clone(), for_log)));
        tokio::spawn(member.scope(write_state(hands.clone(), for_state)));

        let state = store.state(GroupId(GROUP));
        let tree = Arc::new(SimulatedReplica::new(shard(), scl(), state.clone()));
        let replica = tree.replica();
        let (links, groups, group) = member
            .scope({
                let store = store.clone();
                async move {
                    let links = Links::new(config().link_queue_bytes_max);
                    let groups = Groups::new(id, store, links.clone(), config());
                    let group = groups.start(GroupId(GROUP), replica).await;
                    (links, groups, group)
                }
            })
            .await;
        let group = group.expect("the group starts from the disk contents");
        let running = RunningNode { id, member, links, groups, group, tree, state, hands, _store: store };
        let running = Arc::new(running);
        world.started(running.clone());
        running
    }

    /// Cuts the power: data that was not synced is lost.
    pub(crate) fn crash(&mut self, world: &World) {
        let Some(running) = world.gone(self.id) else { return };
        running.member.kill();
        if self.rng.random_ratio(1, 4) {
            // The write reached the disk but was not acknowledged.
            running.hands.write_log();
        }
        self.disk = self.disk.cut();
    }
}

/// Simulates the log writer's thread. Syncs take time, and data that is not synced is lost in a crash.
async fn write_log(world: World, id: NodeId, hands: Arc<StoreDriver>, mut rng: StdRng) {
    loop {
        hands.log_waits().await;
        tokio::time::sleep(world.sync_time(id, &mut rng)).await;
        hands.write_log();
    }
}

async fn write_state(hands: Arc<StoreDriver>, mut rng: StdRng) {
    loop {
        tokio::time::sleep(between(&mut rng, ms(50), ms(900))).await;
        if hands.write_state().is_err() {
            return;
        }
    }
}
