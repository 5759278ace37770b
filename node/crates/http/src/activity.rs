//! Shared state of one connection: its in-flight requests, and whether the client has half-closed it.

use crate::upgrade::Upgrade;
use parking_lot::Mutex;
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
    /// Connection of the request that the current task handles.
    static CONNECTION: Arc<Activity>;
}

/// Resolves `timeout` after the client of the current request has half-closed its connection; never resolves outside
/// of a [`crate::Server`].
///
/// A client that has half-closed may still be reading (`nc -N`) or may be gone. The operating system reports both cases
/// in the same way, and only a write reveals the difference. Every request therefore gets a response, but long polls
/// should stop waiting for events on behalf of such a client.
pub async fn sending_ended(timeout: Duration) {
    match connection() {
        Some(connection) => {
            connection.sending_ended().await;
            sleep(timeout).await;
        }
        None => std::future::pending().await,
    }
}

/// Returns the connection of the current request; `None` outside of a [`crate::Server`].
pub(super) fn connection() -> Option<Arc<Activity>> {
    CONNECTION.try_with(Arc::clone).ok()
}

/// Returns the local address of the current request's connection; `None` outside of a [`crate::Server`].
pub(super) fn local_address() -> Option<SocketAddr> {
    CONNECTION.try_with(|connection| connection.local).ok().flatten()
}

/// Activity of a connection.
#[derive(Debug)]
pub(super) struct Activity {
    /// Local address of the connection.
    local: Option<SocketAddr>,
    start: Instant,
    /// Time of the last activity, in milliseconds since `start`.
    last_ms: AtomicU64,
    /// Number of requests that the service is handling.
    in_service: AtomicUsize,
    /// Number of requests whose response the connection has not fully consumed.
    unanswered: AtomicUsize,
    /// Total number of requests on this connection.
    request_count: AtomicU64,
    /// Number of the request after which the connection closes; 0 if there is none.
    last_request: AtomicU64,
    sending_ended: SetOnce<()>,
    /// Set once the service has agreed to switch protocols.
    upgrade: SetOnce<Mutex<Option<Box<Upgrade>>>>,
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
            upgrade: SetOnce::new(),
        }
    }

    /// Runs the service for a request of this connection.
    // Not async: that would hold the future twice, and it is copied for each request.
    pub(super) fn scope<F: Future>(self: Arc<Activity>, handling: F) -> impl Future<Output = F::Output> {
        CONNECTION.scope(self, handling)
    }

    /// Returns how long the connection has been idle; `None` while a request is being handled.
    pub(super) fn idle_time(&self) -> Option<Duration> {
        let last = Duration::from_millis(self.last_ms.load(Ordering::Relaxed));
        (self.in_service.load(Ordering::Relaxed) == 0).then(|| self.start.elapsed().saturating_sub(last))
    }

    /// Returns the total number of requests on this connection.
    pub(super) fn request_count(&self) -> u64 {
        self.request_count.load(Ordering::Relaxed)
    }

    /// True if the connection has not yet consumed all responses.
    pub(super) fn is_responding(&self) -> bool {
        self.unanswered.load(Ordering::Relaxed) > 0
    }

    /// Closes the connection after the response to the request with this number.
    pub(super) fn close_after(&self, request: u64) {
        self.last_request.store(request, Ordering::Relaxed);
    }

    /// Records that the client has half-closed the connection.
    pub(super) fn end_sending(&self) {
        // Already set if the stream reports EOF a second time.
        let _ = self.sending_ended.set(());
    }

    /// Waits until the client has half-closed the connection.
    pub(super) async fn sending_ended(&self) {
        self.sending_ended.wait().await;
    }

    /// Records that the connection switches protocols after the current response.
    pub(super) fn begin_upgrade(&self, upgrade: Upgrade) {
        // hyper reads no further request after one that asks for an upgrade.
        let _ = self.upgrade.set(Mutex::new(Some(Box::new(upgrade))));
    }

    /// True if further input belongs to another protocol.
    pub(super) fn is_upgrading(&self) -> bool {
        self.upgrade.initialized()
    }

    pub(super) fn take_upgrade(&self) -> Option<Box<Upgrade>> {
        self.upgrade.get()?.lock().take()
    }

    fn touch(&self) {
        let now = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.last_ms.store(now, Ordering::Relaxed);
    }
}

/// An in-flight request, from its head until the connection has consumed the whole response.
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

    /// Records that the service has returned a response.
    pub(super) fn end_handling(&mut self) {
        if !std::mem::replace(&mut self.is_handled, true) {
            self.connection.touch();
            self.connection.in_service.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Records that the client is reading the response.
    pub(super) fn touch(&self) {
        self.connection.touch();
    }

    /// True if the connection closes after this request.
    pub(super) fn is_last(&self) -> bool {
        self.connection.last_request.load(Ordering::Relaxed) == self.number
    }

    /// True if the client has half-closed the connection and may be gone.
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
