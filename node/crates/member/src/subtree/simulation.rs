//! A shard's replica without a node around it: the real state machine, and access to its content.

use super::{
    Lease, LeaseFuture, Rights, Source,
    queues::signals::Signals,
    rights::RightsError,
    state::{
        cache_budget::CacheBudget,
        read_cache::ReadCache,
        replica::ShardReplica,
        territory::{OwnedSlots, Territory},
        view::View,
    },
};
use banyan_model::{
    Path, Representation, Scl,
    placement::{Shard, ShardId},
    tree::Tree,
};
use banyan_raft::Replica;
use banyan_storage::GroupState;
use std::sync::Arc;
use tokio::sync::broadcast;

/// One replica of a shard.
pub struct SimulatedReplica {
    shard: ShardId,
    owned_slots: Arc<OwnedSlots>,
    scl: Arc<Scl>,
    state: GroupState,
    read_cache: Arc<ReadCache>,
    replica: Arc<ShardReplica>,
}

impl SimulatedReplica {
    /// Creates a replica over this state, as a node does.
    pub fn new(shard: Shard, scl: Arc<Scl>, state: GroupState) -> SimulatedReplica {
        let read_cache = Arc::new(CacheBudget::default()).new_cache();
        let signals = Arc::new(Signals::new(Arc::new(NoRights)));
        let stored = Territory::read(shard.id, &state.view()).expect("the state is readable");
        let territory = stored.unwrap_or_else(|| Territory::founded(&shard));
        let owned_slots = Arc::new(OwnedSlots::new(territory, Arc::default()));
        let shard = shard.id;
        let replica = ShardReplica::new(
            shard,
            owned_slots.clone(),
            scl.clone(),
            state.clone(),
            Arc::clone(&read_cache),
            signals,
        );
        SimulatedReplica { shard, owned_slots, scl, state, read_cache, replica: Arc::new(replica) }
    }

    /// Returns the state machine for the Raft group.
    pub fn replica(&self) -> Arc<dyn Replica> {
        self.replica.clone()
    }

    pub(crate) fn view(&self) -> View<'_> {
        View::new(&self.state, self.shard, &self.owned_slots, &self.read_cache)
    }

    /// Returns the resource at a path, as a read would see it.
    ///
    /// # Errors
    /// The state is unreadable.
    pub fn resource(&self, path: &Path) -> Result<Option<Representation>, String> {
        let view = self.view();
        let resource = Tree::new(&view, &self.scl).resource(path).map_err(|error| error.to_string())?;
        Ok(resource.map(|resource| resource.representation))
    }
}

/// A stub for a simulation without other shards, and so without remote accessRights.
struct NoRights;

impl Rights for NoRights {
    fn cached(&self, _: &Source) -> Option<Lease> {
        None
    }

    fn fetch(&self, source: &Source) -> LeaseFuture {
        let error = RightsError { of: source.clone(), why: "the simulation has no other shards".to_owned() };
        Box::pin(std::future::ready(Err(error)))
    }

    fn changed(&self, _: &Path) {}

    fn changes(&self) -> broadcast::Receiver<Path> {
        broadcast::Sender::new(1).subscribe()
    }
}
