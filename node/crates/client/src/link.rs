//! A multiplexed stream to one node. Requests are batched into frames, and responses are matched by correlation id.
//!
//! The stream reconnects with exponential backoff for as long as the link exists. When the stream breaks, all pending
//! requests are notified immediately, and their callers decide whether to retry.

use crate::{Tls, TransportError, connect, session::RequestTicket};
use banyan_model::Trace;
use banyan_program::{backoff::Backoff, batching};
use banyan_proto::v1::{self, answer, submission, submit_client::SubmitClient};
use bytes::Bytes;
use futures_util::{Stream, stream};
use parking_lot::{Mutex, RwLock};
use std::{
    collections::HashMap,
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    sync::{mpsc, oneshot},
    task::AbortHandle,
    time::Instant,
};

/// Size in bytes at which a frame is full.
const FRAME_BYTES: usize = 1 << 20;
/// Size in bytes of a submission without its request.
const SUBMISSION_BYTES: usize = 64;
/// Limit for messages from a node, far above a frame with one submission of the largest size.
const MESSAGE_BYTES_MAX: usize = 64 << 20;
const OPEN_TIMEOUT: Duration = Duration::from_secs(1);
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// A stream to a node, kept open until the link is dropped.
pub(crate) struct NodeLink {
    pub(crate) address: String,
    current: Arc<RwLock<Option<Arc<Connection>>>>,
    task: AbortHandle,
}

impl Drop for NodeLink {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A request that can be sent any number of times. Clones share the encoded bytes.
#[derive(Clone)]
pub(crate) struct OutboundRequest {
    pub(crate) shard: u64,
    /// For a query to a whole shard, the last slot that the map assigns to the shard; otherwise 0.
    pub(crate) last_slot: u64,
    pub(crate) deadline: Instant,
    pub(crate) ticket: Option<RequestTicket>,
    /// The trace to which the request belongs.
    pub(crate) trace: Option<Trace>,
    /// The actor of an administrative change.
    pub(crate) actor: Option<Box<v1::Actor>>,
    pub(crate) what: Payload,
    pub(crate) bytes: usize,
}

/// A [`submission::What`] that is small, because it is moved many times.
#[derive(Clone)]
pub(crate) enum Payload {
    Request(Bytes),
    Internal(Box<v1::Internal>),
}

impl From<submission::What> for Payload {
    fn from(what: submission::What) -> Payload {
        match what {
            submission::What::Request(bytes) => Payload::Request(bytes),
            submission::What::Internal(query) => Payload::Internal(Box::new(query)),
        }
    }
}

impl NodeLink {
    /// Starts the stream. Must be called within a tokio runtime. `queue_max` limits the requests that wait to be sent.
    pub(crate) fn new(address: String, tls: Option<Tls>, queue_max: usize) -> NodeLink {
        let current = Arc::new(RwLock::new(None));
        let task = tokio::spawn(keep_open(address.clone(), tls, queue_max, current.clone())).abort_handle();
        NodeLink { address, current, task }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.current.read().is_some()
    }

    /// Queues a request. Returns `None` if the stream is down or its queue is full.
    pub(crate) fn send(&self, question: OutboundRequest) -> Option<ResponseFuture> {
        let connection = self.current.read().clone()?;
        connection.send(question)
    }
}

struct Connection {
    queue: mpsc::Sender<(u64, OutboundRequest)>,
    pending: Arc<PendingResponses>,
}

impl Connection {
    fn send(self: Arc<Self>, question: OutboundRequest) -> Option<ResponseFuture> {
        let (sender, receiver) = oneshot::channel();
        let correlation = self.pending.add(sender)?;
        let response = ResponseFuture { pending: self.pending.clone(), correlation, receiver };
        self.queue.try_send((correlation, question)).ok()?;
        Some(response)
    }
}

/// Requests that await a response on one stream.
struct PendingResponses(Mutex<Table>);

struct Table {
    next: u64,
    /// `None` once the stream has closed.
    senders: Option<HashMap<u64, oneshot::Sender<answer::What>>>,
}

impl PendingResponses {
    fn new() -> PendingResponses {
        PendingResponses(Mutex::new(Table { next: 1, senders: Some(HashMap::new()) }))
    }

    fn add(&self, sender: oneshot::Sender<answer::What>) -> Option<u64> {
        let mut table = self.0.lock();
        let correlation = table.next;
        table.senders.as_mut()?.insert(correlation, sender);
        table.next += 1;
        Some(correlation)
    }

    fn remove(&self, correlation: u64) -> Option<oneshot::Sender<answer::What>> {
        self.0.lock().senders.as_mut()?.remove(&correlation)
    }

    fn contains(&self, correlation: u64) -> bool {
        self.0.lock().senders.as_ref().is_some_and(|senders| senders.contains_key(&correlation))
    }

    fn end(&self) {
        self.0.lock().senders = None;
    }
}

/// Resolves to the response to a request, or to `None` if the stream closes first.
pub(crate) struct ResponseFuture {
    pending: Arc<PendingResponses>,
    correlation: u64,
    receiver: oneshot::Receiver<answer::What>,
}

impl Future for ResponseFuture {
    type Output = Option<answer::What>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<answer::What>> {
        Pin::new(&mut self.receiver).poll(cx).map(Result::ok)
    }
}

impl Drop for ResponseFuture {
    fn drop(&mut self) {
        self.pending.remove(self.correlation);
    }
}

#[derive(Debug, thiserror::Error)]
enum LinkError {
    #[error("node is unreachable")]
    Transport(#[from] TransportError),
    #[error("{0}")]
    Status(String),
    #[error("timed out opening the stream")]
    Timeout,
    #[error("stream closed by the node")]
    Ended,
}

impl From<tonic::Status> for LinkError {
    fn from(status: tonic::Status) -> LinkError {
        LinkError::Status(format!("{}: {}", status.code(), status.message()))
    }
}

async fn keep_open(
    address: String,
    tls: Option<Tls>,
    queue_max: usize,
    current: Arc<RwLock<Option<Arc<Connection>>>>,
) {
    let mut backoff = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
    loop {
        let mut up = false;
        let Err(error) = serve(&address, tls.as_ref(), queue_max, &current, &mut up).await;
        if up {
            tracing::warn!(
                node = address,
                error = &error as &dyn std::error::Error,
                "lost the stream to a node"
            );
            backoff.succeeded();
        } else {
            tracing::debug!(
                node = address,
                error = &error as &dyn std::error::Error,
                "failed to open a stream to a node"
            );
        }
        drop(error);
        tokio::time::sleep(backoff.failed(rand::random())).await;
    }
}

/// Opens the stream and reads responses until it closes.
async fn serve(
    address: &str,
    tls: Option<&Tls>,
    queue_max: usize,
    current: &RwLock<Option<Arc<Connection>>>,
    up: &mut bool,
) -> Result<std::convert::Infallible, LinkError> {
    let channel = connect(address, tls).await?;
    let (queue, questions) = mpsc::channel(queue_max);
    let pending = Arc::new(PendingResponses::new());
    let mut client = SubmitClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let opening = client.stream(frames(questions, pending.clone()));
    let response = tokio::time::timeout(OPEN_TIMEOUT, opening).await.map_err(|_| LinkError::Timeout)?;
    let mut responses = response?.into_inner();

    let _guard = ConnectionGuard::new(current, Arc::new(Connection { queue, pending: pending.clone() }));
    *up = true;
    tracing::debug!(node = address, "opened a stream to a node");
    while let Some(frame) = responses.message().await? {
        for answer in frame.answers {
            // This release does not know the response type, so the outcome is unknown.
            let what = answer
                .what
                .unwrap_or_else(|| answer::What::OutcomeUnknown("unknown response type".to_owned()));
            if let Some(sender) = pending.remove(answer.correlation) {
                // The receiver may have been dropped just now.
                let _ = sender.send(what);
            }
        }
    }
    Err(LinkError::Ended)
}

/// Makes the connection available through the link until the guard is dropped.
struct ConnectionGuard<'a> {
    current: &'a RwLock<Option<Arc<Connection>>>,
    pending: Arc<PendingResponses>,
}

impl<'a> ConnectionGuard<'a> {
    fn new(current: &'a RwLock<Option<Arc<Connection>>>, connection: Arc<Connection>) -> ConnectionGuard<'a> {
        let pending = connection.pending.clone();
        *current.write() = Some(connection);
        ConnectionGuard { current, pending }
    }
}

impl Drop for ConnectionGuard<'_> {
    fn drop(&mut self) {
        *self.current.write() = None;
        self.pending.end();
    }
}

/// Batches queued requests into frames. The transport polls for the next frame when it is ready, so frames grow while
/// it is busy.
fn frames(
    questions: mpsc::Receiver<(u64, OutboundRequest)>,
    pending: Arc<PendingResponses>,
) -> impl Stream<Item = v1::SubmitFrame> + Send + 'static {
    stream::unfold((questions, pending), |(mut questions, pending)| async move {
        loop {
            let mut next = Some(questions.recv().await?);
            batching::while_growing(|| questions.len()).await;
            let mut submissions = Vec::with_capacity(1 + questions.len());
            let mut bytes = 0;
            while let Some((correlation, question)) = next {
                // Skip requests that were abandoned while they waited in the queue.
                if pending.contains(correlation) {
                    bytes += SUBMISSION_BYTES + question.bytes;
                    submissions.push(submission(correlation, question));
                }
                next = if bytes < FRAME_BYTES { questions.try_recv().ok() } else { None };
            }
            if !submissions.is_empty() {
                return Some((v1::SubmitFrame { submissions }, (questions, pending)));
            }
        }
    })
}

fn submission(correlation: u64, question: OutboundRequest) -> v1::Submission {
    let time_left = question.deadline.saturating_duration_since(Instant::now());
    v1::Submission {
        correlation,
        shard: question.shard,
        deadline_ms: u32::try_from(time_left.as_millis()).unwrap_or(u32::MAX),
        id: question.ticket.map(|ticket| (&ticket.id()).into()),
        traceparent: question.trace.map(|trace| trace.to_string()).unwrap_or_default(),
        last_slot: question.last_slot,
        actor: question.actor,
        what: Some(match question.what {
            Payload::Request(bytes) => submission::What::Request(bytes),
            Payload::Internal(query) => submission::What::Internal(*query),
        }),
    }
}
