//! Passes an operator's requests to the edges, which accept no connections from the cluster (docs/decisions/0144).

use super::Broker;
use banyan_proto::v1;
use futures_util::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, HashMap},
    pin::pin,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};

/// Maximum number of requests that wait for one edge.
const REQUESTS_MAX: usize = 32;
/// Timeout for an edge's reply. An edge counts a backlog for up to two seconds.
const REPLY_TIMEOUT: Duration = Duration::from_secs(4);

/// The streams of the edges, by their IDs.
#[derive(Clone, Default)]
pub(super) struct Relay(Arc<Mutex<HashMap<u64, EdgeStream>>>);

struct EdgeStream {
    name: String,
    calls: mpsc::Sender<(v1::LiveRequest, oneshot::Sender<v1::LiveReply>)>,
}

impl Broker {
    /// Returns the requests for an edge, until either stream ends.
    pub(crate) fn serve_edge<S>(
        &self,
        v1::LiveEdge { id, name }: v1::LiveEdge,
        replies: S,
    ) -> impl Stream<Item = v1::LiveRequest> + Send + use<S>
    where
        S: Stream<Item = v1::LiveReply> + Send + 'static,
    {
        let (calls, mut new_calls) = mpsc::channel(REQUESTS_MAX);
        let (requests, mut output) = mpsc::channel(REQUESTS_MAX);
        // This ends the edge's previous stream.
        self.relay.0.lock().insert(id, EdgeStream { name, calls });
        let relay = self.relay.clone();
        crate::task::spawn(async move {
            let mut replies = pin!(replies);
            let mut waiting: HashMap<u64, oneshot::Sender<v1::LiveReply>> = HashMap::new();
            for number in 0.. {
                tokio::select! {
                    call = new_calls.recv() => {
                        let Some((request, reply)) = call else { break };
                        waiting.retain(|_, reply| !reply.is_closed());
                        // Otherwise the caller sees that `reply` is dropped.
                        if waiting.len() < REQUESTS_MAX && requests.try_send(v1::LiveRequest { number, ..request }).is_ok() {
                            waiting.insert(number, reply);
                        }
                    }
                    reply = replies.next() => {
                        let Some(reply) = reply else { break };
                        // The caller may have timed out.
                        let _ = waiting.remove(&reply.number).map(|caller| caller.send(reply));
                    }
                }
            }
            drop(new_calls);
            relay.0.lock().retain(|_, edge| !edge.calls.is_closed());
        });
        stream::poll_fn(move |context| output.poll_recv(context))
    }

    /// Returns the edges that have a stream, a feed, or connections in a shard that this node leads.
    pub(crate) async fn edges(&self) -> Vec<v1::LiveEdge> {
        let mut ids: Vec<u64> = self.heard.lock().keys().copied().collect();
        ids.retain(|id| !self.is_silent(*id));
        for shard in self.led_shards() {
            tokio::task::consume_budget().await;
            // The shard's next leader has the same connections, and an edge that runs has a feed.
            ids.extend(shard.connected_edges().unwrap_or_default());
        }
        let mut names: BTreeMap<u64, String> = ids.into_iter().map(|id| (id, String::new())).collect();
        names.extend(self.relay.0.lock().iter().map(|(id, edge)| (*id, edge.name.clone())));
        names.into_iter().map(|(id, name)| v1::LiveEdge { id, name }).collect()
    }

    /// Returns an edge's reply, or the reason why there is none.
    pub(crate) async fn ask_edge(&self, request: v1::LiveRequest) -> Result<v1::LiveReply, &'static str> {
        const LOST: &str = "the edge has disconnected, or has too many requests";
        let (reply, replied) = oneshot::channel();
        let calls = self.relay.0.lock().get(&request.edge).map(|edge| edge.calls.clone());
        calls.ok_or(LOST)?.try_send((request, reply)).map_err(|_| LOST)?;
        timeout(REPLY_TIMEOUT, replied).await.map_err(|_| "timed out waiting for the edge")?.map_err(|_| LOST)
    }
}
