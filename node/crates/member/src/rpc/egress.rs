//! The services through which edges receive deliveries and operators list the connected edges.

use super::{role::Guard, stopped};
use crate::delivery::{Edges, Results};
use banyan_proto::v1::{
    self, connected_edges_server::ConnectedEdges, edge_to_node::What, egress_server::Egress,
};
use futures_util::{StreamExt, stream::BoxStream};
use std::time::Duration;
use tokio::{sync::watch, time::timeout};
use tonic::{Request, Response, Status, Streaming};

const READY_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(super) struct Service {
    pub(super) edges: Edges,
    pub(super) guard: Guard,
    pub(super) stopping: watch::Receiver<bool>,
}

#[tonic::async_trait]
impl Egress for Service {
    type StreamStream = BoxStream<'static, Result<v1::NodeToEdge, Status>>;

    async fn stream(
        &self,
        request: Request<Streaming<v1::EdgeToNode>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        self.guard.role(&request)?;
        let mut frames = request.into_inner();
        let first = timeout(READY_TIMEOUT, frames.message())
            .await
            .map_err(|_| Status::deadline_exceeded("timed out waiting for the edge's Ready frame"))??;
        let Some(What::Ready(ready)) = first.and_then(|frame| frame.what) else {
            return Err(Status::invalid_argument("an edge's first frame must be Ready"));
        };
        if ready.slots == 0 {
            return Err(Status::invalid_argument("an edge must offer at least one delivery slot"));
        }
        let (jobs, results) = self.edges.connect(&ready);
        let stopping = self.stopping.clone();
        crate::task::spawn(async move {
            tokio::select! {
                () = read(frames, results) => {}
                () = stopped(stopping) => {}
            }
        });
        Ok(Response::new(jobs.map(|job| Ok(v1::NodeToEdge { job: Some(job) })).boxed()))
    }
}

#[tonic::async_trait]
impl ConnectedEdges for Service {
    async fn list(&self, request: Request<v1::EdgesQuestion>) -> Result<Response<v1::EdgesAnswer>, Status> {
        self.guard.role(&request)?;
        Ok(Response::new(v1::EdgesAnswer { edges: self.edges.reports() }))
    }
}

/// Receives results until the stream closes, which removes the edge and closes its job stream.
async fn read(mut frames: Streaming<v1::EdgeToNode>, results: Results) {
    loop {
        match frames.message().await {
            Ok(Some(v1::EdgeToNode { what: Some(What::Result(result)) })) => results.received(result),
            Ok(Some(v1::EdgeToNode { what: Some(What::SubscriberBack(subscriber)) })) => {
                results.subscriber_is_back(&subscriber);
            }
            Ok(Some(v1::EdgeToNode { what: Some(What::Report(report)) })) => results.reported(report),
            // A frame from a newer release, or a second Ready frame; neither needs a response.
            Ok(Some(_)) => tracing::debug!("ignored an unexpected frame from an edge"),
            Ok(None) => return,
            Err(status) => return tracing::debug!(%status, "egress stream from an edge failed"),
        }
    }
}
