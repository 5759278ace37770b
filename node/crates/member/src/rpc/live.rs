//! The service through which operators inspect, disconnect and trace MQTT clients.

use super::{role::Guard, stopped};
use crate::broker::Broker;
use banyan_client::Client;
use banyan_proto::v1::{self, keys_question, live_clients_server::LiveClients, live_request::Kind};
use futures_util::{StreamExt, TryStreamExt, future::ready, stream::BoxStream};
use std::time::Duration;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use tonic::{Request, Response, Status, Streaming};

/// Timeout for an edge's first message, and for writing to the audit log.
const TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Service {
    pub(super) broker: Broker,
    pub(super) client: Client,
    pub(super) guard: Guard,
    pub(super) stopping: watch::Receiver<bool>,
}

#[tonic::async_trait]
impl LiveClients for Service {
    type ServeStream = BoxStream<'static, Result<v1::LiveRequest, Status>>;

    async fn serve(
        &self,
        request: Request<Streaming<v1::LiveReply>>,
    ) -> Result<Response<Self::ServeStream>, Status> {
        self.guard.role(&request)?;
        let mut replies = request.into_inner();
        let first = timeout(TIMEOUT, replies.message()).await;
        let first =
            first.map_err(|_| Status::deadline_exceeded("timed out waiting for the edge's name"))??;
        let edge = first.and_then(|first| first.edge);
        let edge = edge.ok_or_else(|| Status::invalid_argument("an edge's first message must name it"))?;
        let replies = replies.inspect_err(|status| tracing::debug!(%status, "stream of an MQTT edge failed"));
        let replies =
            replies.scan((), |(), reply| ready(reply.ok())).take_until(stopped(self.stopping.clone()));
        Ok(Response::new(self.broker.serve_edge(edge, replies).map(Ok).boxed()))
    }

    async fn edges(&self, request: Request<v1::LiveEdgesRequest>) -> Result<Response<v1::LiveEdges>, Status> {
        self.guard.role(&request)?;
        Ok(Response::new(v1::LiveEdges { edges: self.broker.edges().await }))
    }

    async fn relay(&self, request: Request<v1::LiveRequest>) -> Result<Response<v1::LiveReply>, Status> {
        self.guard.role(&request)?;
        let request = request.into_inner();
        if let Some(Kind::Disconnect(disconnect)) = &request.kind {
            self.audit(disconnect.clone()).await?;
        }
        Ok(Response::new(self.broker.ask_edge(request).await.map_err(Status::unavailable)?))
    }

    async fn sessions(
        &self,
        request: Request<v1::OfflineSessionQuery>,
    ) -> Result<Response<v1::OfflineSessionPage>, Status> {
        self.guard.role(&request)?;
        Ok(Response::new(self.broker.offline_sessions(request.into_inner()).await))
    }

    async fn groups(
        &self,
        request: Request<v1::SharedGroupQuery>,
    ) -> Result<Response<v1::SharedGroupPage>, Status> {
        self.guard.role(&request)?;
        Ok(Response::new(self.broker.shared_groups(request.into_inner()).await))
    }
}

impl Service {
    async fn audit(&self, disconnect: v1::LiveDisconnect) -> Result<(), Status> {
        let v1::LiveDisconnect { actor, client_id, device, address, .. } = disconnect;
        let record = v1::AuditRecord {
            actor,
            action: "client disconnect".to_owned(),
            target: client_id.clone(),
            detail: format!("client {client_id} from {address}"),
            failure: "requested".to_owned(),
            devices: (!device.is_empty()).then_some(device).into_iter().collect(),
            id: rand::random(),
            ..v1::AuditRecord::default()
        };
        let written =
            self.client.operate_keys(keys_question::Kind::RecordAudit(record), Instant::now() + TIMEOUT);
        let failed = |error| Status::unavailable(format!("failed to write to the audit log: {error}"));
        written.await.map(drop).map_err(failed)
    }
}
