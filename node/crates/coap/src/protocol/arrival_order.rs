//! Makes the tasks that handle one peer's messages run one at a time, in arrival order.
//!
//! Each task waits for its predecessor. A peer has an entry only while one of its messages is in progress.

use super::link::LinkId;
use parking_lot::Mutex;
use std::{
    collections::{HashMap, hash_map::Entry},
    sync::Arc,
};
use tokio::sync::oneshot;

/// The queues of all peers.
pub(super) struct ArrivalOrder {
    queues: Mutex<HashMap<LinkId, Queue>>,
    length_max: usize,
}

#[derive(Default)]
struct Queue {
    length: usize,
    /// Closes when the newest ticket is dropped.
    newest: Option<oneshot::Receiver<()>>,
}

/// The position of a message in its peer's queue. Dropping the ticket starts the next message.
pub(super) struct Ticket {
    order: Arc<ArrivalOrder>,
    peer: LinkId,
    predecessor: Option<oneshot::Receiver<()>>,
    _successor: oneshot::Sender<()>,
}

impl ArrivalOrder {
    pub(super) fn new(length_max: usize) -> Arc<ArrivalOrder> {
        Arc::new(ArrivalOrder { queues: Mutex::default(), length_max })
    }

    /// Returns true if the caller must not enqueue another message of this peer.
    pub(super) fn is_full(&self, peer: LinkId) -> bool {
        self.queues.lock().get(&peer).is_some_and(|queue| queue.length >= self.length_max)
    }

    pub(super) fn enqueue(self: &Arc<Self>, peer: LinkId) -> Ticket {
        let (sender, receiver) = oneshot::channel();
        let mut queues = self.queues.lock();
        let queue = queues.entry(peer).or_default();
        queue.length += 1;
        Ticket {
            order: Arc::clone(self),
            peer,
            predecessor: queue.newest.replace(receiver),
            _successor: sender,
        }
    }
}

impl Ticket {
    /// Waits until the peer's earlier messages have been handled.
    pub(super) async fn wait(&mut self) {
        if let Some(predecessor) = self.predecessor.take() {
            predecessor.await.expect_err("a ticket only closes its channel");
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        if let Entry::Occupied(mut queue) = self.order.queues.lock().entry(self.peer) {
            queue.get_mut().length -= 1;
            if queue.get().length == 0 {
                queue.remove();
            }
        }
    }
}
