//! Egress: one stream to each node, over which the node dispatches jobs and receives their results. A job is a
//! notification or request that the edge sends on the node's behalf.
//!
//! `sender` sends notifications (`notify`) and requests (`scl_request`), which every edge can do. An inbound protocol
//! may add handlers that reach its own peers ([`Outbound`]).
//!
//! A job belongs to the node that dispatched it. When a stream closes for any reason, the node reclaims the jobs
//! without a result. The edge therefore stores nothing, and an interrupted delivery is retried: delivery is at least
//! once.

mod notify;
mod polled_contact;
mod post;
mod report;
mod scl_request;
mod sender;
mod stream;

pub use post::post;
pub use sender::Sender;

use crate::{cluster::UnreachedSubscribers, config::SharedConfig, config::millis, metrics::Metrics};
use banyan_client::Client;
use banyan_codec::Format;
use banyan_model::{placement::NodeId, primitive::NotifyMedia};
use banyan_proto::{
    convert::{self, ConversionError},
    v1::{DeliveryJob, DeliveryOutcome, DeliveryResult, EdgeAbility, delivery_job::What},
};
use futures_util::future::BoxFuture;
use http::StatusCode;
use report::Reporter;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use stream::Stream;
use tokio::{task::JoinHandle, time::timeout_at};
use tokio_util::sync::CancellationToken;
use tracing::warn;

/// A handler for jobs that not every edge can run.
pub trait Outbound: Send + Sync {
    /// Returns the `EdgeAbility` that a job must require for this handler to run it.
    fn ability(&self) -> EdgeAbility;

    /// Runs a job.
    fn deliver<'a>(&'a self, job: &'a DeliveryJob, limit: Duration) -> BoxFuture<'a, Delivery>;
}

/// The label of a job that another edge has to run. Such jobs are not counted.
const ELSEWHERE: &str = "elsewhere";

/// Result of a job.
pub struct Delivery {
    /// The result for the node.
    pub result: DeliveryResult,
    /// The result as a metric label.
    pub label: &'static str,
}

impl Delivery {
    /// Returns the result of a job whose receiver responded with this status.
    pub fn answered(job: u64, status: StatusCode) -> Delivery {
        let outcome = convert::outcome_of_http(status.as_u16().into()).into();
        let http_status = status.as_u16().into();
        let result = DeliveryResult { job, http_status, outcome, ..DeliveryResult::default() };
        Delivery { result, label: label(status) }
    }

    /// Returns the result of a job for a peer that this edge cannot reach.
    pub fn elsewhere(job: u64) -> Delivery {
        let mut delivery =
            Delivery::failed(job, "no edge has had recent contact with the device".to_owned(), ELSEWHERE);
        delivery.result.is_elsewhere = true;
        delivery
    }

    /// Returns the result of a job that did not reach its receiver. `label` is `unanswered` or `undeliverable`.
    pub fn failed(job: u64, why: String, label: &'static str) -> Delivery {
        let outcome = DeliveryOutcome::NotReached.into();
        let result = DeliveryResult { job, transport_error: why, outcome, ..DeliveryResult::default() };
        Delivery { result, label }
    }
}

/// All outbound handlers of an edge.
pub struct Outbounds {
    /// Runs the jobs that every edge can run.
    pub sender: Sender,
    /// Run the jobs that need a particular protocol.
    pub special: Vec<Box<dyn Outbound>>,
}

impl Outbounds {
    async fn deliver(&self, job: DeliveryJob) -> Delivery {
        let ability = needed_ability(&job);
        match self.special.iter().find(|outbound| outbound.ability() == ability) {
            Some(outbound) => outbound.deliver(&job, self.sender.limit(&job)).await,
            None => self.sender.deliver(job).await,
        }
    }
}

/// Keeps a stream open to every cluster member until the edge stops, then waits for the deliveries in flight.
pub async fn run(
    client: Client,
    outbounds: Outbounds,
    unreached: Arc<UnreachedSubscribers>,
    metrics: Arc<Metrics>,
    config: &SharedConfig,
    listen: String,
    stop: CancellationToken,
) {
    let mut reporter = Reporter::new(Arc::clone(&metrics), listen);
    // The first report is due immediately.
    reporter.next().await;
    let stream = Arc::new(Stream {
        client: client.clone(),
        outbounds: Arc::new(outbounds),
        unreached,
        metrics,
        reports: reporter.subscribe(),
        edge: format!("{:016x}", rand::random::<u64>()),
        slots: config.egress.slots,
    });
    let mut maps = client.map();
    let mut streams: BTreeMap<NodeId, JoinHandle<()>> = BTreeMap::new();
    while !stop.is_cancelled() {
        let members =
            maps.borrow_and_update().as_ref().map(|map| map.members.keys().copied().collect::<Vec<_>>());
        // A stream to a node that is no longer a member closes by itself.
        streams.retain(|_, task| !task.is_finished());
        for node in members.unwrap_or_default() {
            streams
                .entry(node)
                .or_insert_with(|| tokio::spawn(stream::keep_open(Arc::clone(&stream), node, stop.clone())));
        }
        tokio::select! {
            () = stop.cancelled() => {}
            () = reporter.next() => {}
            changed = maps.changed() => if changed.is_err() { return },
        }
    }
    let deadline = tokio::time::Instant::now() + millis(config.drain_timeout_ms);
    for (node, mut task) in streams {
        if timeout_at(deadline, &mut task).await.is_err() {
            warn!(
                %node,
                "deliveries were still in flight when the edge stopped; the node will retry them"
            );
            task.abort();
        }
    }
}

/// Returns the ability that a job needs. Nodes of 0.2.0 and earlier do not specify it.
fn needed_ability(job: &DeliveryJob) -> EdgeAbility {
    match (job.needs(), &job.what) {
        (EdgeAbility::Unspecified, Some(What::Wake(_))) => EdgeAbility::ManagedDevices,
        (EdgeAbility::Unspecified, Some(What::Locate(_))) => EdgeAbility::Positions,
        (ability, _) => ability,
    }
}

fn format(media: i32) -> Result<Format, ConversionError> {
    Ok(match convert::media(media)? {
        NotifyMedia::Xml => Format::Xml,
        NotifyMedia::Json => Format::Json,
    })
}

/// Returns the metric label for a status.
fn label(status: StatusCode) -> &'static str {
    match status.as_u16() {
        200..=299 => "confirmed",
        400..=499 => "refused",
        _ => "failed",
    }
}
