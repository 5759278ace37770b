//! The stream to one node.

use super::Feeds;
use banyan_client::Client;
use banyan_model::placement::NodeId;
use banyan_proto::v1;
use futures_util::{StreamExt, stream};
use std::{sync::Weak, time::Duration};
use tokio::{sync::mpsc::UnboundedReceiver, time::timeout};

/// Interval at which an idle edge shows that it is alive. The node does the same.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// Time without a frame after which the node counts as lost.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// Maximum number of requests in a frame.
const REQUESTS_MAX: usize = 256;

/// Runs the stream until it fails, and then detaches the node's shards.
pub(super) async fn run(
    feeds: Weak<Feeds>,
    client: Client,
    edge: u64,
    node: NodeId,
    requests: UnboundedReceiver<v1::FeedRequest>,
) {
    let frames = stream::unfold(requests, move |mut receiver| async move {
        let mut requests = Vec::new();
        let received = timeout(HEARTBEAT, receiver.recv_many(&mut requests, REQUESTS_MAX)).await;
        (received != Ok(0)).then_some((v1::FeedRequests { edge, requests }, receiver))
    });
    if let Ok(mut frames) = timeout(SILENCE_MAX, client.feed(node, frames)).await {
        while let Ok(Some(frame)) = timeout(SILENCE_MAX, frames.next()).await {
            let Some(feeds) = feeds.upgrade() else { return };
            feeds.receive(node, frame.events);
        }
    }
    tracing::debug!(%node, "MQTT feed has ended");
    if let Some(feeds) = feeds.upgrade() {
        feeds.lose(node);
    }
}
