//! Requests of the MQTT broker: batches of writes, feeds, and reads of stored messages.

use super::{Client, REQUEST_BYTES_MAX, RequestIdSource, response};
use crate::{RequestError, target::RequestTarget};
use banyan_model::{
    Body, Path, ResponsePrimitive, StatusCode,
    placement::{NodeId, Shard, ShardId},
};
use banyan_program::backoff::Backoff;
use banyan_proto::{
    convert::ConversionError,
    v1::{self, broker_client::BrokerClient, broker_operation::Kind, submission},
};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, future::ready, stream::BoxStream};
use prost::Message;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::{Response, Status, Streaming};

/// Timeout of one attempt to write a batch.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// Maximum size of a frame or a page: far above a full one plus the largest message.
const MESSAGE_BYTES_MAX: usize = 256 << 20;

impl Client {
    /// Writes operations to a subtree in one log entry, and returns one result for each. Retries with the same request id
    /// until the cluster responds, however long that takes, and passes the reason of each failed attempt to `on_failure`.
    ///
    /// # Errors
    /// The batch is too large, or the node has failed to process it.
    pub async fn write_batch(
        &self,
        subtree: &Path,
        operations: Vec<Kind>,
        on_failure: impl FnMut(&str),
    ) -> Result<Vec<v1::BrokerResult>, RequestError> {
        let operations =
            operations.into_iter().map(|kind| v1::BrokerOperation { kind: Some(kind) }).collect();
        let batch = v1::BrokerBatch { subtree: Some(subtree.into()), operations, ..Default::default() };
        self.submit_batch(subtree, &batch, on_failure).await
    }

    pub(crate) async fn submit_batch(
        &self,
        subtree: &Path,
        batch: &v1::BrokerBatch,
        mut on_failure: impl FnMut(&str),
    ) -> Result<Vec<v1::BrokerResult>, RequestError> {
        let count = batch.operations.len();
        let count_min = if batch.may_truncate { count.min(1) } else { count };
        let batch = Bytes::from(batch.encode_to_vec());
        if batch.len() > REQUEST_BYTES_MAX {
            return Err(RequestError::Refused(format!("the message exceeds {REQUEST_BYTES_MAX} bytes")));
        }
        let target = RequestTarget::Slot(subtree.slot());
        let mut ticket = None;
        let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
        loop {
            let attempt = async {
                let deadline = Instant::now() + ATTEMPT_TIMEOUT;
                let shard = self.state().shard(target, deadline).await?;
                let id = ticket.get_or_insert_with(|| self.state().sessions.ticket(shard)).id();
                let kind = Some(v1::internal::Kind::Broker(batch.clone()));
                let what = submission::What::Internal(v1::Internal { kind });
                response(self.ask(target, what, batch.len(), RequestIdSource::Given(id), deadline).await?)
            };
            match attempt.await {
                Ok(ResponsePrimitive { body: Body::Raw { bytes, .. }, .. }) => {
                    let results = v1::BrokerResults::decode(bytes).map_err(ConversionError::from)?.results;
                    return if (count_min..=count).contains(&results.len()) {
                        Ok(results)
                    } else {
                        Err(ConversionError::Limit("results").into())
                    };
                }
                Ok(ResponsePrimitive {
                    status: StatusCode::ServiceUnavailable | StatusCode::RequestTimeout,
                    info,
                    ..
                }) => {
                    on_failure(&info);
                }
                Ok(ResponsePrimitive { status, info, .. }) => {
                    return Err(RequestError::Refused(format!("{status:?} {info}")));
                }
                Err(RequestError::Refused(why)) => {
                    on_failure(&format!("upgrade the nodes before the edges: {why}"))
                }
                Err(error) => on_failure(&error.to_string()),
            }
            sleep(backoff.failed(rand::random())).await;
        }
    }

    /// Returns the known leader of a shard, or else its replica with the number `turn`.
    pub fn likely_leader(&self, shard: &Shard, turn: usize) -> Option<NodeId> {
        let state = self.state();
        let leader = state.leader(shard.id).filter(|leader| state.is_up(*leader));
        leader.or_else(|| shard.replicas.get(turn % shard.replicas.len().max(1)).copied())
    }

    /// Records that a node does not lead a shard, and the leader that it has named.
    pub fn redirect(&self, shard: ShardId, from: NodeId, leader: Option<NodeId>) {
        match leader {
            Some(leader) => self.state().set_leader(shard, leader),
            None => self.state().remove_leader(shard, from),
        }
    }

    /// Opens the MQTT feed of a node. The stream ends at the first failure.
    pub async fn feed(
        &self,
        node: NodeId,
        requests: impl Stream<Item = v1::FeedRequests> + Send + 'static,
    ) -> BoxStream<'static, v1::FeedEvents> {
        until_failure(match self.connect(node).await {
            Ok(channel) => {
                BrokerClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX).feed(requests).await
            }
            Err(error) => Err(Status::unavailable(error.to_string())),
        })
    }

    /// Reads stored messages from a node. After a failure, the stream ends without a last page.
    pub async fn read_topics(&self, node: NodeId, read: v1::TopicRead) -> BoxStream<'static, v1::TopicPage> {
        let opened = match self.state().observer_channel(node) {
            Ok(channel) => {
                BrokerClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX).read(read).await
            }
            Err(error) => Err(Status::unavailable(error.to_string())),
        };
        if opened.as_ref().is_err_and(|status| std::error::Error::source(status).is_some()) {
            // The connection has failed. A new channel reloads the certificates.
            self.state().remove_observer_channel(node);
        }
        until_failure(opened)
    }
}

pub(crate) fn until_failure<T: Send + 'static>(
    opened: Result<Response<Streaming<T>>, Status>,
) -> BoxStream<'static, T> {
    let log = |status: &Status| tracing::debug!(%status, "stream of the MQTT broker failed");
    let items = futures_util::stream::iter(opened.inspect_err(log).ok()).flat_map(Response::into_inner);
    items.scan((), move |(), item| ready(item.inspect_err(log).ok())).boxed()
}
