//! The metadata group's client for other nodes.

use crate::directory::{NeighbourError, Neighbours};
use banyan_client::{Tls, TransportError};
use banyan_model::placement::NodeId;
use banyan_program::error_chain::with_causes;
use banyan_proto::{
    directory,
    v1::{self, directory_client::DirectoryClient, recovery_client::RecoveryClient},
};
use std::{future::Future, time::Duration};
use tokio::{net::lookup_host, time::timeout};
use tonic::{Code, Status, transport::Channel};

/// Timeout for one request, including connection setup.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Other nodes, reached by gRPC. Each request opens its own connection, because requests are rare.
#[derive(Clone)]
pub struct Remote {
    /// Mutual TLS files; `None` disables encryption.
    pub tls: Option<Tls>,
}

#[derive(Debug, thiserror::Error)]
enum RpcError {
    #[error("not reachable")]
    Transport(#[from] TransportError),
    #[error("{}: {}", .0.code(), .0.message())]
    Status(#[from] Box<Status>),
    #[error("request timed out")]
    Timeout,
}

impl From<Status> for RpcError {
    fn from(status: Status) -> RpcError {
        RpcError::Status(Box::new(status))
    }
}

impl Remote {
    async fn ask<T, F: Future<Output = Result<T, Status>>>(
        &self,
        address: &str,
        question: impl FnOnce(DirectoryClient<Channel>) -> F,
    ) -> Result<T, NeighbourError> {
        self.ask_by(address, DirectoryClient::new, question).await
    }

    async fn ask_by<T, C, F: Future<Output = Result<T, Status>>>(
        &self,
        address: &str,
        client: impl FnOnce(Channel) -> C,
        question: impl FnOnce(C) -> F,
    ) -> Result<T, NeighbourError> {
        let exchange = async {
            let channel = banyan_client::connect(address, self.tls.as_ref()).await?;
            Ok::<_, RpcError>(question(client(channel)).await?)
        };
        let response = match timeout(TIMEOUT, exchange).await {
            Ok(response) => response,
            Err(_) => Err(RpcError::Timeout),
        };
        response.map_err(|error| NeighbourError { address: address.to_owned(), why: with_causes(&error) })
    }
}

impl Neighbours for Remote {
    async fn identify(&self, address: &str, me: v1::NodeInfo) -> Result<v1::NodeInfo, NeighbourError> {
        self.ask(address, |mut node| async move {
            Ok(node.identify(v1::IdentifyRequest { from: Some(me) }).await?.into_inner())
        })
        .await
    }

    async fn join(&self, address: &str, me: v1::NodeInfo) -> Result<v1::JoinReply, NeighbourError> {
        self.ask(address, |mut node| async move { Ok(node.join(me).await?.into_inner()) }).await
    }

    async fn replicas(&self, address: &str) -> Result<v1::ReplicasReply, NeighbourError> {
        self.ask(address, |mut node| async move {
            Ok(node.replicas(v1::ReplicasRequest::default()).await?.into_inner())
        })
        .await
    }

    async fn survey(&self, address: &str) -> Result<v1::NodeSurvey, NeighbourError> {
        self.ask_by(address, RecoveryClient::new, |mut node| async move {
            Ok(node.survey(v1::SurveyRequest {}).await?.into_inner())
        })
        .await
    }

    async fn state(&self, address: &str) -> Result<v1::DirectoryState, NeighbourError> {
        self.ask(address, |mut node| async move {
            let request = v1::WatchRequest { after_epoch: 0, takes_changes: true };
            let mut messages = node.watch(request).await?.into_inner();
            let mut received = directory::Received::default();
            while let Some(message) = messages.message().await? {
                let state = received.add(message).map_err(|error| Status::data_loss(error.to_string()))?;
                if let Some(state) = state {
                    return Ok(state.clone());
                }
            }
            Err(Status::unavailable("the node is stopping"))
        })
        .await
    }

    async fn emptied(
        &self,
        address: &str,
        question: v1::EmptiedQuestion,
    ) -> Result<v1::EmptiedAnswer, NeighbourError> {
        self.ask(address, |mut node| async move { Ok(node.emptied(question).await?.into_inner()) }).await
    }

    async fn may_stop(&self, address: &str, node: NodeId) -> Result<bool, NeighbourError> {
        self.ask(address, |mut leader| async move {
            match leader.may_stop(v1::StopQuestion { node: node.0 }).await {
                Ok(response) => Ok(response.into_inner().allowed),
                // An older release does not implement this RPC.
                Err(status) if status.code() == Code::Unimplemented => Ok(true),
                Err(status) => Err(status),
            }
        })
        .await
    }

    async fn resolve(&self, name: &str) -> Result<Vec<String>, NeighbourError> {
        let failed = |why: String| NeighbourError { address: name.to_owned(), why };
        match timeout(TIMEOUT, lookup_host(name)).await {
            Ok(Ok(addresses)) => Ok(addresses.map(|address| address.to_string()).collect()),
            Ok(Err(error)) => Err(failed(error.to_string())),
            Err(_) => Err(failed("name resolution timed out".to_owned())),
        }
    }
}
