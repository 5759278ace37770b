//! Operator RPCs to individual members.
//!
//! Each RPC opens its own connection and closes it afterward, because these RPCs are rare.

use crate::{
    Client,
    edges::{self, Edge},
};
use banyan_model::placement::NodeId;
use banyan_proto::v1::{
    EdgesQuestion, admin_client::AdminClient, connected_edges_client::ConnectedEdgesClient,
};
use futures_util::{StreamExt, stream::FuturesUnordered};
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Response, Status, transport::Channel};

/// Maximum response size of an operator RPC. The status of a node with 100,000 shards takes several megabytes.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// Returns the client for operator RPCs to a node.
pub fn admin(channel: Channel) -> AdminClient<Channel> {
    AdminClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
}

impl Client {
    /// Queries all members concurrently. The result is `None` for a member that does not respond or rejects the query.
    pub async fn ask_members<T, A>(
        &self,
        within: Duration,
        question: impl Fn(AdminClient<Channel>) -> A,
    ) -> Vec<Option<T>>
    where
        A: Future<Output = Result<Response<T>, Status>>,
    {
        self.ask_all(within, |channel| question(admin(channel))).await
    }

    /// Returns the edges that receive deliveries from the responding members.
    pub async fn edges(&self, within: Duration) -> Vec<Edge> {
        let list = |channel| async move { ConnectedEdgesClient::new(channel).list(EdgesQuestion {}).await };
        let responses = self.ask_all(within, list).await;
        edges::combine(responses.into_iter().flatten().flat_map(|response| response.edges))
    }

    async fn ask_all<T, A>(&self, within: Duration, question: impl Fn(Channel) -> A) -> Vec<Option<T>>
    where
        A: Future<Output = Result<Response<T>, Status>>,
    {
        let questions = self.nodes().into_iter().map(|member| {
            let question = &question;
            async move { self.ask_member(member, within, question).await.ok() }
        });
        questions.collect::<FuturesUnordered<_>>().collect().await
    }

    /// Queries the members in turn until one responds or rejects the query. Returns `None` if no member does.
    pub async fn ask_any_member<T, A>(
        &self,
        within: Duration,
        question: impl Fn(AdminClient<Channel>) -> A,
    ) -> Option<Result<T, Status>>
    where
        A: Future<Output = Result<Response<T>, Status>>,
    {
        let question = |channel| question(admin(channel));
        for member in self.nodes() {
            match self.ask_member(member, within, &question).await {
                Err(status) if status.code() == tonic::Code::Unavailable => {}
                answer => return Some(answer),
            }
        }
        None
    }

    async fn ask_member<T, A>(
        &self,
        member: NodeId,
        within: Duration,
        question: &impl Fn(Channel) -> A,
    ) -> Result<T, Status>
    where
        A: Future<Output = Result<Response<T>, Status>>,
    {
        let exchange = async {
            let channel = self.connect(member).await;
            let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
            question(channel).await.map(Response::into_inner)
        };
        let response = timeout(within, exchange).await;
        let response =
            response.unwrap_or_else(|_| Err(Status::unavailable("timed out waiting for a response")));
        response.inspect_err(
            |status| tracing::debug!(node = %member, %status, "operator request to a member failed"),
        )
    }

    fn nodes(&self) -> Vec<NodeId> {
        self.map().borrow().iter().flat_map(|map| map.members.keys().copied()).collect()
    }
}
