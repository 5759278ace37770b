//! State of one connection that its parts share: the requests under way, and whether the client still sends.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::SetOnce,
    time::{Instant, sleep},
};

tokio::task_local! {
    /// Connection of the request that the current task answers.
    static CONNECTION: Arc<Activity>;
}

/// Resolves when the client of the current request ended its sending side at least `patience` ago; never outside of a
/// [`crate::Server`].
///
/// A client that ends its sending side may still read (`nc -N`), or be gone: the operating system reports both in the
/// same way, and the difference shows only when something is written. So each request is answered, but work that waits
/// for events should not wait for such a client any longer.
pub async fn sending_ended(patience: Duration) {
    match connection() {
        Some(connection) => {
            connection.sending_ended().await;
            sleep(patience).await;
        }
        None => std::future::pending().await,
    }
}

/// Returns the connection of the current request; `None` outside of a [`crate::Server`].
pub(super) fn connection() -> Option<Arc<Activity>> {
    CONNECTION.try_with(Arc::clone).ok()
}

/// Returns this end of the current request's connection; `None` outside of a [`crate::Server`].
pub(super) fn local_address() -> Option<SocketAddr> {
    CONNECTION.try_with(|connection| connection.local).ok().flatten()
}

/// Activity of a connection.
#[derive(Debug)]
pub(super) struct Activity {
    /// Address of this end.
    local: Option<SocketAddr>,
    start: Instant,
    /// Time when the last request began or was handled.
    last_ms: AtomicU64,
    /// Requests that the service handles.
    in_service: AtomicUsize,
    /// Requests whose answer the connection has not taken completely.
    unanswered: AtomicUsize,
    /// Requests since the beginning.
    request_count: AtomicU64,
    /// Number of the request after which the connection closes; 0 if there is none.
    last_request: AtomicU64,
    sending_ended: SetOnce<()>,
}

impl Activity {
    pub(super) fn new(local: Option<SocketAddr>) -> Activity {
        Activity {
            local,
            start: Instant::now(),
            last_ms: AtomicU64::new(0),
            in_service: AtomicUsize::new(0),
            unanswered: AtomicUsize::new(0),
            request_count: AtomicU64::new(0),
            last_request: AtomicU64::new(0),
            sending_ended: SetOnce::new(),
        }
    }

    /// Runs the service for a request of this connection.
    // Not async: that would hold the future twice, and it is copied for each request.
    pub(super) fn scope<F: Future>(self: Arc<Activity>, handling: F) -> impl Future<Output = F::Output> {
        CONNECTION.scope(self, handling)
    }

    /// Returns the time since the connection is idle; `None` while a request is handled.
    pub(super) fn idle_time(&self) -> Option<Duration> {
        let last = Duration::from_millis(self.last_ms.load(Ordering::Relaxed));
        (self.in_service.load(Ordering::Relaxed) == 0).then(|| self.start.elapsed().saturating_sub(last))
    }

    /// Returns the number of requests since the beginning.
    pub(super) fn request_count(&self) -> u64 {
        self.request_count.load(Ordering::Relaxed)
    }

    /// True if the connection has not taken all answers.
    pub(super) fn is_answering(&self) -> bool {
        self.unanswered.load(Ordering::Relaxed) > 0
    }

    /// Closes the connection after the answer to the request of this number.
    pub(super) fn close_after(&self, request: u64) {
        self.last_request.store(request, Ordering::Relaxed);
    }

    /// Records that the client will send nothing more.
    pub(super) fn end_sending(&self) {
        // Set before, if the stream reports its end again.
        let _ = self.sending_ended.set(());
    }

    /// Waits until the client has ended its sending side.
    pub(super) async fn sending_ended(&self) {
        self.sending_ended.wait().await;
    }

    fn touch(&self) {
        let now = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.last_ms.store(now, Ordering::Relaxed);
    }
}

/// A request, from its head until the connection has taken the whole answer.
#[derive(Debug)]
pub(super) struct OpenRequest {
    connection: Arc<Activity>,
    /// Counted from 1.
    number: u64,
    is_handled: bool,
}

impl OpenRequest {
    pub(super) fn begin(connection: &Arc<Activity>) -> OpenRequest {
        connection.in_service.fetch_add(1, Ordering::Relaxed);
        connection.unanswered.fetch_add(1, Ordering::Relaxed);
        let number = connection.request_count.fetch_add(1, Ordering::Relaxed) + 1;
        OpenRequest { connection: Arc::clone(connection), number, is_handled: false }
    }

    /// Records that the service has answered.
    pub(super) fn end_handling(&mut self) {
        if !std::mem::replace(&mut self.is_handled, true) {
            self.connection.touch();
            self.connection.in_service.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Records that the client reads the answer.
    pub(super) fn touch(&self) {
        self.connection.touch();
    }

    /// True if the connection closes after this request.
    pub(super) fn is_last(&self) -> bool {
        self.connection.last_request.load(Ordering::Relaxed) == self.number
    }

    /// True if the client will send nothing more: it may be gone.
    pub(super) fn has_sending_ended(&self) -> bool {
        self.connection.sending_ended.initialized()
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        self.end_handling();
        self.connection.unanswered.fetch_sub(1, Ordering::Relaxed);
    }
}
