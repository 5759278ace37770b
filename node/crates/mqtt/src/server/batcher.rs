//! Writes the operations of all connections, in one log entry per subtree at a time.
//!
//! Everything that arrives while a batch is being committed forms the next batch. Operations on one subtree therefore stay
//! in order, and a busy subtree needs few log entries. A batch is retried until the cluster responds, because nearly all
//! devices send a message once and never check the outcome.

use crate::metrics::MqttMetrics;
use banyan_broker::{apply::rejection, batch_length};
use banyan_client::Client;
use banyan_model::{Path, Refusal, StatusCode};
use banyan_proto::v1::{self, BrokerStatus, broker_operation::Kind};
use parking_lot::Mutex;
use std::{
    collections::{HashMap, VecDeque},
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

/// Who has sent an operation, for reports to the operator.
pub(super) struct Origin {
    pub(super) entity: String,
    /// The client id, or empty if the server assigned it.
    pub(super) client_id: String,
    pub(super) address: SocketAddr,
}

pub(super) struct Batcher {
    client: Client,
    metrics: Arc<MqttMetrics>,
    /// The subtrees with a batch in flight. Each connection limits its own operations.
    queues: Mutex<HashMap<Path, Queue>>,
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
        if let Some(queue) = queues.get_mut(subtree) {
            queue.operations.push_back(queued);
            if queue.operations.len() >= PURGE_MIN.max(2 * queue.purged_length) {
                queue.operations.retain(|queued| !queued.is_abandoned());
                queue.purged_length = queue.operations.len();
            }
        } else {
            queues.insert(subtree.clone(), Queue { operations: [queued].into(), purged_length: 0 });
            tokio::spawn(Arc::clone(self).drain(subtree.clone()));
        }
        Written(written)
    }

    async fn drain(self: Arc<Self>, subtree: Path) {
        // Lets the other connections that are ready add their messages.
        tokio::task::yield_now().await;
        while let Some(batch) = self.take(&subtree) {
            let mut operations = Vec::with_capacity(batch.len());
            let mut waiting = Vec::with_capacity(batch.len());
            for Queued { operation, origin, result } in batch {
                waiting.push((origin, result, undo(&operation)));
                operations.push(operation);
            }
            let Some((first, ..)) = waiting.first() else { continue };
            let mut attempts = 0;
            let report = |why: &str| {
                attempts += 1;
                if attempts == ATTEMPTS_UNREPORTED {
                    self.metrics.report(first, "", &format!("delayed: {why}"));
                }
            };
            let results = self.client.write_batch(&subtree, operations, report).await;
            let results = results.unwrap_or_else(|error| vec![failure(&error.to_string()); waiting.len()]);
            for ((origin, sender, undo), result) in waiting.into_iter().zip(results) {
                if let (Err(result), Some(undo)) = (sender.send(result), undo)
                    && result.status() == BrokerStatus::Done
                {
                    drop(self.write(&subtree, Kind::Disconnect(*undo), &origin));
                }
            }
        }
    }

    /// Returns the next batch, or `None` if the queue is empty. The queue is then removed.
    fn take(&self, subtree: &Path) -> Option<Vec<Queued>> {
        let mut queues = self.queues.lock();
        let operations = &mut queues.get_mut(subtree)?.operations;
        let count = batch_length(operations.iter().map(|queued| &queued.operation));
        if count == 0 {
            queues.remove(subtree);
            return None;
        }
        Some(operations.drain(..count).filter(|queued| !queued.is_abandoned()).collect())
    }
}

/// Returns the operation that ends a connection which has started after its client stopped waiting.
fn undo(operation: &Kind) -> Option<Box<v1::MqttDisconnect>> {
    let Kind::Connect(connect) = operation else { return None };
    let session = connect.session.clone();
    Some(Box::new(v1::MqttDisconnect { session, id: connect.id, ..v1::MqttDisconnect::default() }))
}

fn failure(why: &str) -> v1::BrokerResult {
    rejection(Refusal::new(StatusCode::InternalServerError, why))
}
