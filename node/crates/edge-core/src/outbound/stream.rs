//! The egress stream to one node: jobs in, results out. It is reopened with backoff as long as the node is a member.

use super::{Delivery, Outbounds};
use crate::{
    cluster::UnreachedSubscribers,
    metrics::{GaugeGuard, Metrics},
};
use banyan_client::{Client, TransportError};
use banyan_model::placement::NodeId;
use banyan_program::backoff::Backoff;
use banyan_proto::v1::{
    DeliveryJob, EdgeAbility, EdgeReport, EdgeToNode, EgressReady, NodeToEdge, edge_to_node::What,
    egress_client::EgressClient,
};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch},
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;
use tracing::{debug, info};

/// State that all streams of an edge share.
pub(super) struct Stream {
    pub(super) client: Client,
    pub(super) outbounds: Arc<Outbounds>,
    pub(super) unreached: Arc<UnreachedSubscribers>,
    pub(super) metrics: Arc<Metrics>,
    /// The newest report of this edge.
    pub(super) reports: watch::Receiver<EdgeReport>,
    /// Name of this edge, which changes with every start.
    pub(super) edge: String,
    /// Maximum number of concurrent jobs.
    pub(super) slots: u32,
}

/// Maximum message size: a job contains one representation, so this is the largest body in decoded form plus a margin.
const MESSAGE_BYTES_MAX: usize = 64 << 20;
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for the node to read the last results.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(3);
/// Lifetime after which a stream counts as healthy, which resets the backoff.
const HEALTHY_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
enum StreamError {
    #[error("failed to connect to the node")]
    Connect(#[from] TransportError),
    #[error("{} {}", .0.code(), .0.message())]
    Status(Box<tonic::Status>),
    #[error("timed out opening the stream")]
    Timeout,
    #[error("a delivery task failed")]
    Delivery(#[from] tokio::task::JoinError),
}

impl From<tonic::Status> for StreamError {
    fn from(status: tonic::Status) -> StreamError {
        StreamError::Status(Box::new(status))
    }
}

/// Keeps a stream to a node open until the edge stops or the node is no longer a member.
pub(super) async fn keep_open(stream: Arc<Stream>, node: NodeId, stop: CancellationToken) {
    let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
    loop {
        let start = Instant::now();
        match stream.open(node, stop.clone()).await {
            Ok(()) => debug!(%node, "egress stream closed"),
            Err(failure) => {
                debug!(%node, error = &failure as &dyn std::error::Error, "egress stream failed");
            }
        }
        let members = stream.client.map();
        let is_member = members.borrow().as_ref().is_some_and(|map| map.members.contains_key(&node));
        if stop.is_cancelled() || !is_member {
            return;
        }
        if start.elapsed() >= HEALTHY_AFTER {
            backoff.succeeded();
        }
        tokio::select! {
            () = stop.cancelled() => return,
            () = sleep(backoff.failed(rand::random())) => {}
        }
    }
}

impl Stream {
    /// Returns the first message for a node. Nodes of 0.2.0 and earlier expect each ability as a separate field.
    fn ready(&self) -> EgressReady {
        let abilities: Vec<EdgeAbility> =
            self.outbounds.special.iter().map(|outbound| outbound.ability()).collect();
        EgressReady {
            edge: self.edge.clone(),
            slots: self.slots,
            manages_devices: abilities.contains(&EdgeAbility::ManagedDevices),
            knows_positions: abilities.contains(&EdgeAbility::Positions),
            abilities: abilities.into_iter().map(i32::from).collect(),
        }
    }

    /// Runs jobs until the stream closes or the edge stops. When the edge stops, the deliveries in flight complete and
    /// their results are sent. The node retries any deliveries that are dropped.
    async fn open(&self, node: NodeId, stop: CancellationToken) -> Result<(), StreamError> {
        // Large enough for the results of all jobs, a greeting and a report, so that no delivery waits for the node to read.
        let (results, outgoing) = mpsc::channel(self.slots as usize + 2);
        let ready = self.ready();
        let opened = async {
            // Cannot fail: the channel is new and has capacity.
            let _ = results.send(EdgeToNode { what: Some(What::Ready(ready)) }).await;
            let channel = self.client.connect(node).await?;
            let mut node = EgressClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
            Ok::<_, StreamError>(node.stream(ReceiverStream::new(outgoing)).await?.into_inner())
        };
        let mut jobs = timeout(OPEN_TIMEOUT, opened).await.map_err(|_| StreamError::Timeout)??;
        info!(%node, slots = self.slots, "egress stream opened");
        let _open = GaugeGuard::of(&self.metrics.streams);

        let mut deliveries = JoinSet::new();
        let is_stopped = self.take_jobs(&mut jobs, &mut deliveries, &results, stop).await?;
        if !is_stopped {
            return Ok(());
        }
        while let Some(result) = deliveries.join_next().await {
            result?;
        }
        drop(results);
        // The node closes its side after reading the last result.
        let closed = timeout(CLOSE_TIMEOUT, async { while let Ok(Some(_)) = jobs.message().await {} });
        if closed.await.is_err() {
            debug!(%node, "the node did not close the egress stream");
        }
        Ok(())
    }

    /// Returns true if the edge is stopping, false if the node closed the stream.
    async fn take_jobs(
        &self,
        jobs: &mut Streaming<NodeToEdge>,
        deliveries: &mut JoinSet<()>,
        results: &mpsc::Sender<EdgeToNode>,
        stop: CancellationToken,
    ) -> Result<bool, StreamError> {
        let slots = Arc::new(Semaphore::new(self.slots as usize));
        let mut slot = None;
        let mut reports = self.reports.clone();
        reports.mark_changed();
        loop {
            tokio::select! {
                Ok(()) = reports.changed() => {
                    let report = reports.borrow_and_update().clone();
                    // If the node is not reading, a later report replaces this one.
                    let _ = results.try_send(EdgeToNode { what: Some(What::Report(report)) });
                }
                () = stop.cancelled() => return Ok(true),
                Some(delivered) = deliveries.join_next(), if !deliveries.is_empty() => delivered?,
                // If a node dispatches too many jobs, they stay unread, and flow control applies backpressure.
                Ok(free) = Arc::clone(&slots).acquire_owned(), if slot.is_none() => slot = Some(free),
                job = jobs.message(), if slot.is_some() => match job? {
                    None => return Ok(false),
                    Some(NodeToEdge { job: Some(job) }) => {
                        deliveries.spawn(self.deliver(job, slot.take(), results.clone()));
                    }
                    // A job from a later release. Without its number, no result can be sent.
                    Some(NodeToEdge { job: None }) => debug!("ignored an egress message without a known job"),
                },
            }
        }
    }

    fn deliver(
        &self,
        job: DeliveryJob,
        slot: Option<OwnedSemaphorePermit>,
        results: mpsc::Sender<EdgeToNode>,
    ) -> impl Future<Output = ()> + use<> {
        let outbounds = Arc::clone(&self.outbounds);
        let metrics = Arc::clone(&self.metrics);
        let unreached = Arc::clone(&self.unreached);
        async move {
            let subscriber = job.creator.clone();
            let contact = job.contact.clone();
            // A oneM2M application that is not connected may come back at any edge.
            let may_return_here = job.needs() == EdgeAbility::Onem2m;
            let Delivery { result, label } = outbounds.deliver(job).await;
            if label != super::ELSEWHERE {
                metrics.count_delivery(label);
            }
            match result.http_status {
                // Neither a job without a subscriber nor one that another edge has to run shows whether a subscriber is
                // reachable.
                _ if subscriber.is_empty() || result.is_elsewhere && !may_return_here => {}
                200..=299 => unreached.report_delivery(&subscriber, &contact),
                _ => unreached.add(&subscriber, &contact, &results),
            }
            // If the stream is closed, the result is lost and the node retries the delivery.
            let _ = results.send(EdgeToNode { what: Some(What::Result(result)) }).await;
            drop(slot);
        }
    }
}
