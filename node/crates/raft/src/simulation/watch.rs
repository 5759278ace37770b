//! tokio's `watch`; within a [`SimulatedNode`] it wakes the waiting tasks in order of their arrival.

use std::sync::Arc;

use futures_util::FutureExt;
use openraft::rt::watch::{self, RecvError, SendError, WatchReceiver, WatchSender};
use tokio::sync::{Notify, watch as tokio_watch};

use super::SimulatedNode;

pub(crate) struct Watch;

/// Wakes all waiting tasks; `None` outside of a simulation.
type Bell = Option<Arc<Notify>>;

pub(crate) struct Sender<T> {
    /// Only taken when the sender is dropped.
    inner: Option<tokio_watch::Sender<T>>,
    bell: Bell,
}

pub(crate) struct Receiver<T> {
    inner: tokio_watch::Receiver<T>,
    bell: Bell,
}

impl<T> Sender<T> {
    fn inner(&self) -> &tokio_watch::Sender<T> {
        self.inner.as_ref().expect("the sender is taken only in drop")
    }

    fn ring(&self) {
        if let Some(bell) = &self.bell {
            bell.notify_waiters();
        }
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Sender<T> {
        Sender { inner: self.inner.clone(), bell: self.bell.clone() }
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        // Drop the sender before waking the receivers, because they must see that the last sender is gone.
        drop(self.inner.take());
        self.ring();
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Receiver<T> {
        Receiver { inner: self.inner.clone(), bell: self.bell.clone() }
    }
}

impl watch::Watch for Watch {
    type Sender<T: Send + Sync> = Sender<T>;
    type Receiver<T: Send + Sync> = Receiver<T>;
    type Ref<'a, T: Send + 'a> = tokio_watch::Ref<'a, T>;

    fn channel<T: Send + Sync>(init: T) -> (Sender<T>, Receiver<T>) {
        let (sender, receiver) = tokio_watch::channel(init);
        let bell = SimulatedNode::current().map(|_| Arc::default());
        (Sender { inner: Some(sender), bell: bell.clone() }, Receiver { inner: receiver, bell })
    }
}

impl<T: Send + Sync> WatchSender<Watch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        let result = self.inner().send(value).map_err(|error| SendError(error.0));
        self.ring();
        result
    }

    fn send_if_modified<F>(&self, modify: F) -> bool
    where
        F: FnOnce(&mut T) -> bool,
    {
        let modified = self.inner().send_if_modified(modify);
        if modified {
            self.ring();
        }
        modified
    }

    fn borrow_watched(&self) -> tokio_watch::Ref<'_, T> {
        self.inner().borrow()
    }

    fn subscribe(&self) -> Receiver<T> {
        Receiver { inner: self.inner().subscribe(), bell: self.bell.clone() }
    }
}

impl<T: Send + Sync> WatchReceiver<Watch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        let Some(bell) = self.bell.clone() else {
            return self.inner.changed().await.map_err(|_| RecvError(()));
        };
        loop {
            let mut rung = std::pin::pin!(bell.notified());
            // Registered before the check, so that a later change is noticed.
            rung.as_mut().enable();
            if let Some(changed) = self.inner.changed().now_or_never() {
                return changed.map_err(|_| RecvError(()));
            }
            rung.await;
        }
    }

    fn borrow_watched(&self) -> tokio_watch::Ref<'_, T> {
        self.inner.borrow()
    }

    fn borrow_and_update(&mut self) -> tokio_watch::Ref<'_, T> {
        self.inner.borrow_and_update()
    }
}
