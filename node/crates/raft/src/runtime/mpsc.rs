//! The bounded channel that openraft uses.
//!
//! Each batch of entries passes about ten of them, and they are nearly always empty. tokio's channel writes each message to
//! the next slot of a list of blocks, which is a cache miss with many groups. This one reuses its first slot.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::mem;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::task::{Poll, Waker};

use openraft::rt::mpsc::{self, MpscReceiver, MpscSender, MpscWeakSender, SendError, TryRecvError};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::coop::cooperative;

/// Capacity that an empty queue keeps.
const IDLE_CAPACITY: usize = 32;

pub(crate) struct Mpsc;

struct Channel<T> {
    state: Mutex<State<T>>,
    capacity: usize,
    /// Notified when the queue is no longer full, or the receiver is gone.
    space: Notify,
}

struct State<T> {
    queue: VecDeque<T>,
    senders: usize,
    has_receiver: bool,
    waker: Option<Waker>,
}

pub(crate) struct Sender<T>(Arc<Channel<T>>);
pub(crate) struct WeakSender<T>(Arc<Channel<T>>);
pub(crate) struct Receiver<T>(Arc<Channel<T>>);

impl mpsc::Mpsc for Mpsc {
    type Sender<T: Send> = Sender<T>;
    type Receiver<T: Send> = Receiver<T>;
    type WeakSender<T: Send> = WeakSender<T>;

    fn channel<T: Send>(capacity: usize) -> (Sender<T>, Receiver<T>) {
        let state = State { queue: VecDeque::new(), senders: 1, has_receiver: true, waker: None };
        let channel = Arc::new(Channel { state: Mutex::new(state), capacity, space: Notify::new() });
        (Sender(Arc::clone(&channel)), Receiver(channel))
    }

    fn buffer_size_range() -> RangeInclusive<usize> {
        1..=usize::MAX
    }
}

impl<T: Send> MpscSender<Mpsc, T> for Sender<T> {
    async fn send(&self, message: T) -> Result<(), SendError<T>> {
        loop {
            let space = {
                let mut state = self.0.state.lock();
                if !state.has_receiver {
                    return Err(SendError(message));
                }
                if state.queue.len() < self.0.capacity {
                    state.queue.push_back(message);
                    let waker = state.waker.take();
                    drop(state);
                    waker.into_iter().for_each(Waker::wake);
                    return Ok(());
                }
                // The future notices every `notify_waiters` after its creation.
                self.0.space.notified()
            };
            space.await;
        }
    }

    fn downgrade(&self) -> WeakSender<T> {
        WeakSender(Arc::clone(&self.0))
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Sender<T> {
        self.0.state.lock().senders += 1;
        Sender(Arc::clone(&self.0))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.senders -= 1;
        let waker = if state.senders == 0 { state.waker.take() } else { None };
        drop(state);
        waker.into_iter().for_each(Waker::wake);
    }
}

impl<T: Send> MpscWeakSender<Mpsc, T> for WeakSender<T> {
    fn upgrade(&self) -> Option<Sender<T>> {
        let mut state = self.0.state.lock();
        (state.senders > 0).then(|| {
            state.senders += 1;
            Sender(Arc::clone(&self.0))
        })
    }
}

impl<T> Clone for WeakSender<T> {
    fn clone(&self) -> WeakSender<T> {
        WeakSender(Arc::clone(&self.0))
    }
}

impl<T> Receiver<T> {
    /// Takes the next message, or registers `waker` for it.
    fn take(&self, waker: Option<&Waker>) -> Result<T, TryRecvError> {
        let mut state = self.0.state.lock();
        let was_full = state.queue.len() == self.0.capacity;
        let Some(message) = state.queue.pop_front() else {
            if let Some(waker) = waker {
                state.waker.get_or_insert_with(|| waker.clone()).clone_from(waker);
            }
            return Err(if state.senders == 0 { TryRecvError::Disconnected } else { TryRecvError::Empty });
        };
        if state.queue.is_empty() {
            // This returns to the first slot.
            state.queue.clear();
            state.queue.shrink_to(IDLE_CAPACITY);
        }
        drop(state);
        if was_full {
            self.0.space.notify_waiters();
        }
        Ok(message)
    }
}

impl<T: Send> MpscReceiver<T> for Receiver<T> {
    fn recv(&mut self) -> impl Future<Output = Option<T>> + Send {
        cooperative(poll_fn(|context| match self.take(Some(context.waker())) {
            Err(TryRecvError::Empty) => Poll::Pending,
            message => Poll::Ready(message.ok()),
        }))
    }

    fn try_recv(&mut self) -> Result<T, TryRecvError> {
        self.take(None)
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.has_receiver = false;
        // A message may contain a sender, so it is dropped outside of the lock.
        let _unread = (mem::take(&mut state.queue), state.waker.take());
        drop(state);
        self.0.space.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::{mpsc::Mpsc as _, *};

    #[tokio::test(flavor = "multi_thread")]
    async fn competing_senders_keep_their_order_and_the_last_one_closes_the_channel() {
        let (sender, mut receiver) = Mpsc::channel::<(usize, u32)>(2);
        for (index, sender) in vec![sender; 4].into_iter().enumerate() {
            tokio::spawn(async move {
                for number in 0..5_000 {
                    assert!(sender.send((index, number)).await.is_ok());
                }
            });
        }
        let mut next = [0; 4];
        while let Some((index, number)) = receiver.recv().await {
            assert_eq!(number, next[index]);
            next[index] += 1;
        }
        assert_eq!(next, [5_000; 4]);
    }

    #[tokio::test]
    async fn dropping_the_receiver_drops_its_messages_and_releases_a_waiting_sender() {
        let message = Arc::new(());
        let (sender, receiver) = Mpsc::channel(1);
        assert!(sender.send(Arc::clone(&message)).await.is_ok());
        let (sent, ()) = tokio::join!(biased; sender.send(Arc::default()), async { drop(receiver) });
        assert!(sent.is_err());
        assert_eq!(Arc::strong_count(&message), 1);
    }
}
