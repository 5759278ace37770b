//! Writes the operations of all connections, in one log entry per subtree at a time.
//!
//! Everything that arrives while a batch is being committed forms the next batch. Operations on one subtree therefore stay
//! in order, and a busy subtree needs few log entries. A batch is retried until the cluster responds, because nearly all
//! devices send a message once and never check the outcome.
//!
//! A message to a deleted tree must wait until the tree is removed. Its client then moves to a second queue, so that the
//! other clients do not wait with it.

use crate::metrics::MqttMetrics;
use banyan_broker::{apply::rejection, batch_length};
use banyan_client::{Client, internal::submit_batch};
use banyan_model::{Path, Refusal, StatusCode};
use banyan_proto::v1::{self, BrokerStatus, broker_operation::Kind};
use parking_lot::Mutex;
use std::{
    collections::{HashMap, HashSet, VecDeque},
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};
use tokio::sync::oneshot;

/// The number of failed attempts after which a delayed batch is reported to the operator. An election needs fewer.
const ATTEMPTS_UNREPORTED: u32 = 3;
/// Queue length at which abandoned operations are first removed.
const PURGE_MIN: usize = 1_024;

/// The connection that has sent an operation.
pub(super) struct Origin {
    /// A hash of the session's path, which all connections of a client share.
    pub(super) client: u64,
    pub(super) entity: String,
    /// The client id, or empty if the server assigned it.
    pub(super) client_id: String,
    pub(super) address: SocketAddr,
}

pub(super) struct Batcher {
    client: Client,
    metrics: Arc<MqttMetrics>,
    /// The subtrees with a batch in flight. Each connection limits its own operations.
    queues: Mutex<HashMap<Path, SubtreeQueues>>,
}

#[derive(Default)]
struct SubtreeQueues {
    /// For each [`QueueKind`]. A queue exists while its task runs.
    queues: [Option<Queue>; 2],
    /// The clients that use the deferred queue.
    deferred: HashSet<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum QueueKind {
    Main,
    Deferred,
}

#[derive(Default)]
struct Queue {
    operations: VecDeque<Queued>,
    purged_length: usize,
}

struct Queued {
    operation: Kind,
    origin: Arc<Origin>,
    result: oneshot::Sender<v1::BrokerResult>,
}

impl Queued {
    /// Returns true if nobody waits for the operation. The end of a connection must be recorded even then.
    fn is_abandoned(&self) -> bool {
        self.result.is_closed() && !matches!(self.operation, Kind::Disconnect(_))
    }
}

/// The result of an operation. Dropping it cancels the operation, unless it was already sent.
pub(super) struct Written(oneshot::Receiver<v1::BrokerResult>);

impl Written {
    /// Stops waiting, and returns the result if it has already arrived.
    pub(super) fn abandon(mut self) -> Option<v1::BrokerResult> {
        self.0.close();
        self.0.try_recv().ok()
    }
}

impl Future for Written {
    type Output = v1::BrokerResult;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<v1::BrokerResult> {
        Pin::new(&mut self.0)
            .poll(context)
            .map(|result| result.unwrap_or_else(|_| failure("the edge is stopping")))
    }
}

impl Batcher {
    pub(super) fn new(client: Client, metrics: Arc<MqttMetrics>) -> Batcher {
        Batcher { client, metrics, queues: Mutex::default() }
    }

    /// Queues an operation after all earlier ones for the subtree.
    pub(super) fn write(self: &Arc<Self>, subtree: &Path, operation: Kind, origin: &Arc<Origin>) -> Written {
        let (result, written) = oneshot::channel();
        let queued = Queued { operation, origin: Arc::clone(origin), result };
        let mut queues = self.queues.lock();
        match queues.get_mut(subtree) {
            Some(queues) => self.enqueue(subtree, queues, queued),
            None => self.enqueue(subtree, queues.entry(subtree.clone()).or_default(), queued),
        }
        Written(written)
    }

    fn enqueue(self: &Arc<Self>, subtree: &Path, queues: &mut SubtreeQueues, queued: Queued) {
        let kind = if queues.deferred.contains(&queued.origin.client) {
            QueueKind::Deferred
        } else {
            QueueKind::Main
        };
        let queue = queues.queues[kind as usize].get_or_insert_with(|| {
            tokio::spawn(Arc::clone(self).drain(subtree.clone(), kind));
            Queue::default()
        });
        queue.operations.push_back(queued);
        if queue.operations.len() >= PURGE_MIN.max(2 * queue.purged_length) {
            queue.operations.retain(|queued| !queued.is_abandoned());
            queue.purged_length = queue.operations.len();
        }
    }

    async fn drain(self: Arc<Self>, subtree: Path, kind: QueueKind) {
        // Lets the other connections that are ready add their messages.
        tokio::task::yield_now().await;
        while let Some(queued) = self.take(&subtree, kind) {
            let mut batch = v1::BrokerBatch {
                subtree: Some((&subtree).into()),
                may_truncate: true,
                ..Default::default()
            };
            batch.operations.reserve_exact(queued.len());
            let mut waiting = Vec::with_capacity(queued.len());
            for Queued { operation, origin, result } in queued {
                batch.senders.extend((kind == QueueKind::Main).then_some(origin.client));
                batch.operations.push(v1::BrokerOperation { kind: Some(operation) });
                waiting.push((origin, result));
            }
            let Some((first, _)) = waiting.first() else { continue };
            let results = self.submit(&subtree, &batch, first).await;
            let operations = batch.operations.into_iter().flat_map(|operation| operation.kind);
            let mut sent = operations.zip(waiting).map(|(operation, (origin, result))| Queued {
                operation,
                origin,
                result,
            });
            let mut deferred = Vec::new();
            for (result, Queued { operation, origin, result: sender }) in results.into_iter().zip(&mut sent) {
                if result.status() == BrokerStatus::Wait && !matches!(operation, Kind::Connect(_)) {
                    deferred.push(Queued { operation, origin, result: sender });
                } else if let (Err(result), Kind::Connect(connect)) = (sender.send(result), operation)
                    && result.status() == BrokerStatus::Done
                {
                    // The connection has started after its client stopped waiting.
                    let end =
                        v1::MqttDisconnect { session: connect.session, id: connect.id, ..Default::default() };
                    drop(self.write(&subtree, Kind::Disconnect(end), &origin));
                }
            }
            let truncated: Vec<Queued> = sent.collect();
            if !truncated.is_empty() {
                self.requeue(&subtree, kind, truncated);
            }
            if !deferred.is_empty() {
                self.defer(&subtree, deferred);
            }
        }
    }

    async fn submit(&self, subtree: &Path, batch: &v1::BrokerBatch, first: &Origin) -> Vec<v1::BrokerResult> {
        let mut attempts = 0;
        let report = |why: &str| {
            attempts += 1;
            if attempts == ATTEMPTS_UNREPORTED {
                self.metrics.report(first, "", &format!("delayed: {why}"));
            }
        };
        let results = submit_batch(&self.client, subtree, batch, report).await;
        results.unwrap_or_else(|error| vec![failure(&error.to_string()); batch.operations.len()])
    }

    /// Returns the operations that the leader has not executed to the front of their queue.
    fn requeue(&self, subtree: &Path, kind: QueueKind, operations: Vec<Queued>) {
        let mut queues = self.queues.lock();
        let queue = queues.get_mut(subtree).and_then(|all| all.queues[kind as usize].as_mut());
        let queue = queue.expect("a queue exists while its task runs");
        for queued in operations.into_iter().rev() {
            queue.operations.push_front(queued);
        }
    }

    /// Moves operations of the main queue's last batch to the deferred queue, with all later ones of their clients.
    fn defer(self: &Arc<Self>, subtree: &Path, operations: Vec<Queued>) {
        let mut queues = self.queues.lock();
        let queues = queues.get_mut(subtree).expect("a queue exists while its task runs");
        queues.deferred.extend(operations.iter().map(|queued| queued.origin.client));
        let later = queues.queues[QueueKind::Main as usize].as_mut().map(std::mem::take).unwrap_or_default();
        for queued in operations.into_iter().chain(later.operations) {
            self.enqueue(subtree, queues, queued);
        }
    }

    /// Returns the next batch, or `None` if the queue is empty. The queue is then removed.
    fn take(&self, subtree: &Path, kind: QueueKind) -> Option<Vec<Queued>> {
        let mut all = self.queues.lock();
        let SubtreeQueues { queues, deferred } = all.get_mut(subtree)?;
        let operations = &mut queues[kind as usize].as_mut()?.operations;
        let count = batch_length(operations.iter().map(|queued| &queued.operation));
        if count > 0 {
            return Some(operations.drain(..count).filter(|queued| !queued.is_abandoned()).collect());
        }
        queues[kind as usize] = None;
        if kind == QueueKind::Deferred {
            deferred.clear();
        }
        if queues.iter().all(Option::is_none) {
            all.remove(subtree);
        }
        None
    }
}

fn failure(why: &str) -> v1::BrokerResult {
    rejection(Refusal::new(StatusCode::InternalServerError, why))
}
