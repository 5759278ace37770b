//! Outbox delivery. Every message that leaves the tree passes through the outbox.
//!
//! For every shard that this node leads, a dispatcher tracks the non-empty queues and delivers each queue in order. A
//! notification goes to an edge with a free slot; a message to another subtree goes through the client. An entry is
//! removed only when it is acknowledged through the log, after it was delivered or permanently rejected. After a
//! failure, the next leader redelivers the remaining entries, so delivery is at least once and ordered per
//! subscription.
//!
//! How a contact's response is handled (docs/standard/sources.md D-17):
//!
//! | response | effect |
//! | --- | --- |
//! | 2xx | the entries are acknowledged |
//! | 410 | the subscription ends without a further notification |
//! | 401, 403, 404 | retried with backoff; after [`Config::refused_give_up_after`] the subscription ends |
//! | any other, or none | retried with backoff; after [`Config::give_up_after`] the subscription ends |
//!
//! While no edge is connected, nothing is attempted or abandoned, because the contact is not at fault.
//!
//! The dispatchers also execute asynchronous requests. Execution needs no edge; only sending the response to a contact
//! does.
//!
//! Invariants: at most one delivery per queue is in flight, and at most [`Config::deliveries_max`] per node. No tenant and no
//! host gets all of them. Memory holds only the path, the claim to a slot and a counter for each queue; the entries stay in
//! the outbox.
//!
//! Standard: ETSI TS 102 690 and TS 102 921, resource `subscription` and primitive notify.

pub use crate::renamed::delivery::*;

mod announcement;
mod attempt;
mod blocked;
mod claim;
mod copies;
mod counters;
mod deferred;
mod dependent;
mod dispatcher;
mod edges;
mod ending;
mod events;
mod failures;
mod forward;
mod local_contact;
mod members;
mod outage;
mod outbound;
mod pacing;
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
    request::RequestRouter,
    subtree::{ShardHandle, Shards},
};
use banyan_client::Client;
use dispatcher::{Dispatcher, DispatcherContext};
use outbound::EdgeOutboundClient;
use revocation::Triggers;
use shard::ShardSource;
use std::{sync::Arc, time::Duration};
use tokio::sync::watch;

/// Delivery settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// Maximum number of deliveries in flight on this node. Default 1,024.
    pub deliveries_max: usize,
    /// Timeout for a contact's response. Default 10 s.
    pub timeout: Duration,
    /// Backoff after the first failure. It doubles after each further failure. Default 500 ms.
    pub retry_min: Duration,
    /// Maximum backoff between two attempts. Default 30 s.
    pub retry_max: Duration,
    /// Age of an undelivered notification at which its subscription is ended. Default 24 h.
    pub give_up_after: Duration,
    /// How long a contact may respond with 401, 403 or 404 before its subscription is ended. Default 1 h.
    pub refused_give_up_after: Duration,
    /// Interval for checking that every subscriber may still read its resource, which detects changes to accessRights
    /// on other SCLs. If zero, permissions are checked only before each notification and when a local accessRight
    /// changes. Default 6 h.
    pub rights_check: Duration,
    /// Maximum number of asynchronous requests that this node executes concurrently. Default 256.
    pub carry_out_max: usize,
    /// How long an aggregation without delayTolerance collects notifications from a group's members. Default 10 s.
    pub aggregation_window: Duration,
    /// Interval for querying the location server for a device's position. Zero disables the queries. Default 15 min.
    pub positions: Duration,
    /// The `http(s)://host[:port]` at which other SCLs reach this SCL; announcements link to it. Default: `http://` and
    /// the first authority. If neither is set, nothing is announced.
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

/// The dispatchers of this node.
pub struct Delivery {
    shards: Shards,
    router: RequestRouter,
    client: Client,
    context: Arc<DispatcherContext>,
}

impl Delivery {
    /// Creates the delivery service. Edges may connect immediately, and the router sends outgoing requests through
    /// them, but outbox entries are delivered only by [`Delivery::run`].
    pub fn new(config: Config, shards: Shards, router: RequestRouter, client: Client) -> Delivery {
        let context = DispatcherContext::new(config.clone());
        router.connect(Arc::new(EdgeOutboundClient {
            edges: context.edges.clone(),
            config,
            client: client.clone(),
        }));
        Delivery { shards, router, client, context: Arc::new(context) }
    }

    /// Returns the connected edges.
    pub fn edges(&self) -> Edges {
        self.context.edges.clone()
    }

    /// Returns the delivery counters.
    pub fn counters(&self) -> Arc<Counters> {
        self.context.counters.clone()
    }

    /// Returns the queues whose last delivery failed, with the reasons.
    pub fn failures(&self) -> Arc<DeliveryFailures> {
        self.context.failures.clone()
    }

    /// Deprecated alias of [`Delivery::failures`].
    #[doc(hidden)]
    #[deprecated(since = "0.3.0", note = "renamed to `failures`")]
    pub fn troubles(&self) -> Arc<DeliveryFailures> {
        self.failures()
    }

    /// Runs a dispatcher for every shard that starts on this node. When `stopping` becomes true, in-flight deliveries
    /// finish and no new ones start.
    pub async fn run(&self, stopping: watch::Receiver<bool>) {
        let serve = |handle| self.serve(handle, stopping.clone());
        let on_panic = |panic| tracing::error!(%panic, "outbox dispatcher panicked");
        self.shards.run_each(stopping.clone(), serve, on_panic).await;
    }

    /// Delivers the outbox of one shard until this node releases its replica.
    fn serve(
        &self,
        handle: ShardHandle,
        stopping: watch::Receiver<bool>,
    ) -> impl Future<Output = ()> + Send + use<> {
        let deliveries = handle.deliveries();
        let released = handle.released();
        let source = ShardSource { handle, router: self.router.clone(), client: self.client.clone() };
        let triggers = Triggers {
            rights: source.handle.right_changes(),
            subscriptions: source.handle.governed(),
            leadership: source.handle.group().leadership(),
        };
        let every = self.context.config.rights_check;
        let source = Arc::new(source);
        let dispatcher = Dispatcher::new(source.clone(), self.context.clone());
        async move {
            tokio::select! {
                () = dispatcher.run(deliveries, stopping) => {}
                () = released => {}
                () = revocation::run(&*source, every, triggers) => {}
            }
        }
    }
}
