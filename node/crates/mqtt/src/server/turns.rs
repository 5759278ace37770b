//! Per-container write order.

use banyan_model::Path;
use std::collections::HashMap;
use tokio::sync::oneshot::{self, error::TryRecvError};

/// Keeps the messages for one container in order, while messages for other containers can overtake them.
#[derive(Default)]
pub(super) struct WriteOrder(HashMap<Path, oneshot::Receiver<()>>);

/// A message's position in the write order of its container.
pub(super) struct WriteTicket {
    previous: Option<oneshot::Receiver<()>>,
    /// Dropped when the message is stored.
    done: oneshot::Sender<()>,
}

impl WriteOrder {
    /// The number of entries at which containers without a message in flight are removed.
    const REMEMBERED: usize = 256;

    pub(super) fn next(&mut self, container: &Path) -> WriteTicket {
        if self.0.len() >= WriteOrder::REMEMBERED {
            self.0.retain(|_, last| last.try_recv() == Err(TryRecvError::Empty));
        }
        let (done, wait) = oneshot::channel();
        WriteTicket { previous: self.0.insert(container.clone(), wait), done }
    }
}

impl WriteTicket {
    /// Waits for the previous message. The next message waits until the result is dropped.
    pub(super) async fn wait(self) -> oneshot::Sender<()> {
        if let Some(previous) = self.previous {
            // Nothing is ever sent: the sender is dropped.
            let _ = previous.await;
        }
        self.done
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn messages_for_one_container_wait_for_each_other() {
        let mut turns = WriteOrder::default();
        let path = |name: &str| Path::scl_base().child(name);
        let first = turns.next(&path("a"));
        let mut second = Box::pin(turns.next(&path("a")).wait());
        let other = turns.next(&path("b"));
        let first = first.wait().now_or_never().expect("nothing is before it");
        assert!(other.wait().now_or_never().is_some(), "another container");
        assert!((&mut second).now_or_never().is_none());
        drop(first);
        assert!(second.now_or_never().is_some());
        for number in 0..2 * WriteOrder::REMEMBERED {
            drop(turns.next(&path(&number.to_string())));
        }
        assert!(turns.0.len() <= WriteOrder::REMEMBERED);
    }
}
