//! Managed devices, as far as the node itself is concerned: it wakes those for which a command waits, ends commands of silent
//! ones, asks where they are, and drives campaigns (docs/device-management.md). Their sessions are at the edges.
//!
//! Invariant: nothing is stored here. All state is in the tree, so the next leader of a shard continues.

mod campaign;
mod overdue;
mod positions;
mod wakes;

use crate::{
    delivery::Edges,
    request::Desk,
    subtree::{ShardHandle, Shards},
};
use std::time::Duration;
use tokio::sync::watch;

/// The parts of a node that managed devices need.
pub(crate) struct Devices {
    pub(crate) shards: Shards,
    pub(crate) desk: Desk,
    pub(crate) edges: Edges,
    /// Interval at which the location server is asked where a device is; zero: never.
    pub(crate) positions: Duration,
}

impl Devices {
    /// Runs until `stopping` becomes true.
    pub(crate) async fn run(self, stopping: watch::Receiver<bool>) {
        let serve = |shard| self.serve(shard, stopping.clone());
        let on_panic = |panic| tracing::error!(%panic, "the work for managed devices failed");
        let each = self.shards.run_each(stopping.clone(), serve, on_panic);
        tokio::join!(each, campaign::run(self.shards.clone(), self.desk.clone(), stopping.clone()));
    }

    /// Works for the devices of one shard until this node gives its replica up.
    fn serve(
        &self,
        shard: ShardHandle,
        mut stopping: watch::Receiver<bool>,
    ) -> impl Future<Output = ()> + Send + use<> {
        let released = shard.released();
        let overdue = overdue::run(shard.clone());
        let wakes = wakes::run(shard.clone(), self.desk.clone(), self.edges.clone());
        let positions = positions::run(shard, self.desk.clone(), self.edges.clone(), self.positions);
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
