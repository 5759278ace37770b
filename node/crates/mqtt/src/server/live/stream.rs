//! Keeps a stream open to every node, and executes the operator's requests that arrive on it.

use super::LiveTable;
use banyan_client::{Client, internal::live::serve_requests};
use banyan_model::{Scl, placement::NodeId};
use banyan_program::{backoff::Backoff, machine};
use banyan_proto::v1::{self, live_reply::Kind as Reply, live_request::Kind as Request};
use futures_util::{StreamExt, stream};
use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::mpsc,
    task::{AbortHandle, JoinSet},
    time::{sleep, timeout},
};

/// Maximum number of requests of one node that are executed concurrently.
const REQUESTS_MAX: usize = 16;
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);
const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// It is also the lifetime after which a stream counts as healthy.
const BACKOFF_MAX: Duration = Duration::from_secs(5);

#[derive(Clone)]
struct Server {
    table: Arc<LiveTable>,
    client: Client,
    scl: Arc<Scl>,
    edge: v1::LiveEdge,
}

/// Serves the nodes until the future is dropped. `id` is the edge's number in the records of its connections.
pub(in crate::server) async fn serve(table: Arc<LiveTable>, client: Client, scl: Scl, id: u64) {
    let mut maps = client.map();
    let server =
        Server { table, client, scl: Arc::new(scl), edge: v1::LiveEdge { id, name: machine::host_name() } };
    let mut tasks = JoinSet::new();
    let mut streams: HashMap<NodeId, AbortHandle> = HashMap::new();
    loop {
        let map = maps.borrow_and_update().clone();
        if let Some(map) = map {
            streams.extract_if(|node, _| !map.members.contains_key(node)).for_each(|(_, task)| task.abort());
            while tasks.try_join_next().is_some() {}
            for node in map.members.keys() {
                streams.entry(*node).or_insert_with(|| tasks.spawn(server.clone().keep_open(*node)));
            }
        }
        if maps.changed().await.is_err() {
            return;
        }
    }
}

impl Server {
    async fn keep_open(self, node: NodeId) {
        let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
        loop {
            let start = Instant::now();
            self.run(node).await;
            if start.elapsed() >= BACKOFF_MAX {
                backoff.succeeded();
            }
            sleep(backoff.failed(rand::random())).await;
        }
    }

    async fn run(&self, node: NodeId) {
        let (replies, mut output) = mpsc::channel(1);
        let greeting = v1::LiveReply { edge: Some(self.edge.clone()), ..v1::LiveReply::default() };
        let output =
            stream::iter([greeting]).chain(stream::poll_fn(move |context| output.poll_recv(context)));
        let Ok(requests) = timeout(OPEN_TIMEOUT, serve_requests(&self.client, node, output)).await else {
            return;
        };
        let replies = &replies;
        let respond = |request: v1::LiveRequest| async move {
            let reply = v1::LiveReply {
                edge: None,
                number: request.number,
                kind: Some(self.execute(request.kind).await),
            };
            // If the stream has failed, the node reports that this edge has not responded.
            let _ = replies.send(reply).await;
        };
        requests.for_each_concurrent(REQUESTS_MAX, respond).await;
    }

    async fn execute(&self, request: Option<Request>) -> Reply {
        match request {
            Some(Request::List(query)) => Reply::Clients(self.table.list(query, &self.scl).await),
            Some(Request::Disconnect(disconnect)) => {
                Reply::Disconnected(self.table.disconnect(disconnect.serial))
            }
            Some(Request::Trace(poll)) => {
                self.table.poll_trace(poll, &self.scl).await.map_or_else(Reply::Rejected, Reply::Packets)
            }
            None => Reply::Rejected("the edge's release does not support this request".to_owned()),
        }
    }
}
