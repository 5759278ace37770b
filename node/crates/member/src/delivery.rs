//! Delivery of the outbox, through which everything leaves the tree.
//!
//! For every shard that this node leads, a courier keeps track of the queues that hold entries and works through each
//! queue in order: a notify goes to an edge with a free slot, a message to another subtree goes through the client.
//! Entries that were delivered, or refused for good, are acknowledged through the log; only that removes them. After
//! any failure the next leader delivers the remaining entries again: at least once, and in order for each subscription.
//!
//! Meaning of a contact's response (docs/standard/sources.md D-17):
//!
//! | response | effect |
//! | --- | --- |
//! | 2xx | the entries are acknowledged |
//! | 410 | the subscription ends without a further notify |
//! | 401, 403, 404 | tried again at growing intervals; after [`Config::refused_give_up_after`] the subscription ends |
//! | any other, or none | tried again at growing intervals; after [`Config::give_up_after`] the subscription ends |
//!
//! While no edge is connected, nothing is tried and nothing is given up: the failure is on our side, not the contact's.
//!
//! Asynchronous requests are carried out here, too. Their queues need no edge; only the response to a contact does.
//!
//! Invariants: at most one delivery per queue is in flight, and at most [`Config::deliveries_max`] per node; memory
//! holds only the path and a counter of each queue, its entries stay in the outbox.
//!
//! Standard: ETSI TS 102 690 and TS 102 921, resource `subscription` and primitive notify.

pub use crate::renamed::delivery::*;

mod announcement;
mod attempt;
mod counters;
mod courier;
mod deferred;
mod dependent;
mod edges;
mod ending;
mod events;
mod failures;
mod forward;
mod local_contact;
mod members;
mod outbound;
mod revocation;
mod roots;
mod shard;
mod source;
mod tries;

#[cfg(test)]
mod tests;

pub use counters::Counters;
pub use edges::{Edges, Jobs, Results};
pub use failures::{DeliveryFailure, DeliveryFailures};

use crate::{
    request::Desk,
    subtree::{ShardHandle, Shards},
};
use banyan_client::Client;
use courier::{Courier, CourierContext};
use outbound::EgressOutside;
use revocation::Triggers;
use shard::ShardSource;
use std::{sync::Arc, time::Duration};
use tokio::sync::watch;

/// Settings of the delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// Maximum number of deliveries in flight on this node. Default 1,024.
    pub deliveries_max: usize,
    /// Time limit for a contact's response. Default 10 s.
    pub timeout: Duration,
    /// Pause after the first failure; doubled after each further one. Default 500 ms.
    pub retry_min: Duration,
    /// Longest pause between two tries. Default 30 s.
    pub retry_max: Duration,
    /// Age of an undelivered notification at which the contact loses its subscription. Default 24 h.
    pub give_up_after: Duration,
    /// Time for which a contact may answer 401, 403 or 404 before it loses its subscription. Default 1 h.
    pub refused_give_up_after: Duration,
    /// Interval at which every subscription is checked for whether its subscriber may still read the resource, in case its
    /// right is that of another SCL. Zero: only before each notify, and when a right of this SCL changes. Default 6 h.
    pub rights_check: Duration,
    /// Maximum number of asynchronous requests carried out at once on this node. Default 256.
    pub carry_out_max: usize,
    /// Time that an aggregation without delayTolerance collects notifies of a group's members. Default 10 s.
    pub aggregation_window: Duration,
    /// Interval at which the location server is asked where a device is; zero: never. Default 15 min.
    pub positions: Duration,
    /// `http(s)://host[:port]` of this SCL for other SCLs; announcements link to it. Default: `http://` and the first
    /// authority. Without both nothing is announced.
    pub public_uri: Option<String>,
    /// Announce resources on the operator's behalf, with this SCL as the requestingEntity. Default false.
    pub announce_all: bool,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            deliveries_max: 1_024,
            timeout: Duration::from_secs(10),
            retry_min: Duration::from_millis(500),
            retry_max: Duration::from_secs(30),
            give_up_after: Duration::from_secs(24 * 3600),
            refused_give_up_after: Duration::from_secs(3600),
            rights_check: Duration::from_secs(6 * 3600),
            carry_out_max: 256,
            aggregation_window: Duration::from_secs(10),
            positions: Duration::from_secs(15 * 60),
            public_uri: None,
            announce_all: false,
        }
    }
}

/// The couriers of this node.
pub struct Delivery {
    shards: Shards,
    desk: Desk,
    client: Client,
    context: Arc<CourierContext>,
}

impl Delivery {
    /// Creates the delivery. Edges may connect at once, and outgoing requests of the desk use them, but outbox entries
    /// are delivered only by [`Delivery::run`].
    pub fn new(config: Config, shards: Shards, desk: Desk, client: Client) -> Delivery {
        let context = CourierContext::new(config.clone());
        desk.connect(Arc::new(EgressOutside { edges: context.edges.clone(), config }));
        Delivery { shards, desk, client, context: Arc::new(context) }
    }

    /// Returns the connected edges.
    pub fn edges(&self) -> Edges {
        self.context.edges.clone()
    }

    /// Returns the counters of deliveries.
    pub fn counters(&self) -> Arc<Counters> {
        self.context.counters.clone()
    }

    /// Returns the queues whose last delivery failed, with the reasons.
    pub fn failures(&self) -> Arc<DeliveryFailures> {
        self.context.failures.clone()
    }

    /// Does the same as [`Delivery::failures`].
    #[doc(hidden)]
    #[deprecated(since = "0.3.0", note = "renamed to `failures`")]
    pub fn troubles(&self) -> Arc<DeliveryFailures> {
        self.failures()
    }

    /// Runs a courier for every shard that starts on this node. When `stopping` becomes true, deliveries in flight
    /// finish and no further ones start.
    pub async fn run(&self, stopping: watch::Receiver<bool>) {
        let serve = |handle| self.serve(handle, stopping.clone());
        let on_panic = |panic| tracing::error!(%panic, "a courier failed");
        self.shards.run_each(stopping.clone(), serve, on_panic).await;
    }

    /// Delivers for one shard until this node gives its replica up.
    fn serve(
        &self,
        handle: ShardHandle,
        stopping: watch::Receiver<bool>,
    ) -> impl Future<Output = ()> + Send + use<> {
        let deliveries = handle.deliveries();
        let released = handle.released();
        let source = ShardSource { handle, desk: self.desk.clone(), client: self.client.clone() };
        let triggers = Triggers {
            rights: source.handle.right_changes(),
            subscriptions: source.handle.governed(),
            leadership: source.handle.group().leadership(),
        };
        let every = self.context.config.rights_check;
        let source = Arc::new(source);
        let courier = Courier::new(source.clone(), self.context.clone());
        async move {
            tokio::select! {
                () = courier.run(deliveries, stopping) => {}
                () = released => {}
                () = revocation::run(&*source, every, triggers) => {}
            }
        }
    }
}
