//! Node-side tasks for managed devices: waking devices that have pending commands, expiring the commands of
//! unresponsive devices, querying device positions, driving campaigns, and maintaining the registry (docs/device-management.md). The edges hold
//! the device sessions.
//!
//! Invariant: this module stores nothing. All state is in the tree, so the next shard leader resumes the work.

mod campaign;
mod connection_states;
mod desired;
mod histories;
mod overdue;
mod positions;
mod records;
mod topics;
mod wakes;

use crate::{
    delivery::Edges,
    request::RequestRouter,
    subtree::{ShardHandle, Shards},
};
use std::time::Duration;
use tokio::sync::watch;

/// The parts of a node that managed devices need.
pub(crate) struct Devices {
    pub(crate) shards: Shards,
    pub(crate) router: RequestRouter,
    pub(crate) edges: Edges,
    /// Interval between location server queries for a device; zero disables them.
    pub(crate) positions: Duration,
}

impl Devices {
    /// Runs until `stopping` becomes true.
    pub(crate) async fn run(&self, stopping: watch::Receiver<bool>) {
        let serve = |shard| self.serve(shard, stopping.clone());
        let on_panic = |panic| tracing::error!(%panic, "device management task panicked");
        let each = self.shards.run_each(stopping.clone(), serve, on_panic);
        let campaigns = campaign::run(self.router.clone(), self.edges.clone(), stopping.clone());
        tokio::join!(
            each,
            campaigns,
            records::run(self.router.clone(), self.edges.clone(), stopping.clone())
        );
    }

    /// Runs the device tasks of one shard until this node releases its replica.
    fn serve(
        &self,
        shard: ShardHandle,
        mut stopping: watch::Receiver<bool>,
    ) -> impl Future<Output = ()> + Send + use<> {
        let released = shard.released();
        let overdue = overdue::run(shard.clone(), self.router.clone());
        let wakes = wakes::run(shard.clone(), self.router.clone(), self.edges.clone());
        let positions = positions::run(shard, self.router.clone(), self.edges.clone(), self.positions);
        async move {
            tokio::select! {
                _ = stopping.wait_for(|stopping| *stopping) => {}
                () = released => {}
                () = overdue => {}
                () = wakes => {}
                () = positions => {}
            }
        }
    }
}
