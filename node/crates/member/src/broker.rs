//! The node's part of the MQTT broker that is not replicated (docs/decisions/0090).
//!
//! `feed` serves the stream of one edge, `read` returns stored messages, `group` distributes the messages of a shared
//! subscription, and `timers` publishes wills and ends the connections of edges that are gone. `relay` and `offline` serve
//! the operator.

mod feed;
mod group;
mod offline;
mod read;
mod relay;
mod timers;

use crate::{request::RequestRouter, subtree::ShardHandle};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::watch;

/// Time without a frame after which an edge counts as silent. It sends one every second.
const SILENCE: Duration = Duration::from_secs(3);

/// The broker of a node; cheap to clone.
#[derive(Clone)]
pub(crate) struct Broker {
    router: RequestRouter,
    /// When the last frame of each edge arrived.
    heard: Arc<Mutex<HashMap<u64, Instant>>>,
    groups: group::Groups,
    relay: relay::Relay,
}

impl Broker {
    pub(crate) fn new(router: RequestRouter) -> Broker {
        Broker {
            router,
            heard: Arc::default(),
            groups: group::Groups::default(),
            relay: relay::Relay::default(),
        }
    }

    /// Runs the timers of all shards while the cluster accepts writes, until `stopping` becomes true.
    pub(crate) async fn run(self, stopping: watch::Receiver<bool>) {
        self.router.shards().gate().run_while_open(stopping, |ending| self.run_timers(ending)).await;
    }

    async fn run_timers(&self, stopping: watch::Receiver<bool>) {
        let serve = |shard: ShardHandle| {
            let released = shard.released();
            let mut stopping = stopping.clone();
            let timers = timers::run(self.clone(), shard);
            async move {
                tokio::select! {
                    () = timers => {}
                    () = released => {}
                    _ = stopping.wait_for(|stopping| *stopping) => {}
                }
            }
        };
        let on_panic = |panic| tracing::error!(%panic, "MQTT timer task panicked");
        self.router.shards().run_each(stopping.clone(), serve, on_panic).await;
    }

    fn led_shards(&self) -> Vec<ShardHandle> {
        let mut shards = self.router.shards().all();
        shards.retain(|shard| shard.group().leadership().borrow().ready);
        shards
    }

    fn hear(&self, edge: u64) {
        let mut heard = self.heard.lock();
        if heard.insert(edge, Instant::now()).is_none() {
            heard.retain(|_, at| at.elapsed() < SILENCE);
        }
    }

    fn is_silent(&self, edge: u64) -> bool {
        self.heard.lock().get(&edge).is_none_or(|at| at.elapsed() >= SILENCE)
    }
}
