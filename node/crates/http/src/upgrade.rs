//! Switches an HTTP/1.1 connection to another protocol, such as WebSocket.
//!
//! The new protocol runs in the connection's own task, so the connection keeps counting against the listener's limits.

use crate::activity;
use banyan_net::channel::Stream;
use futures_util::future::BoxFuture;
use http::request::Parts;
use hyper::upgrade::OnUpgrade;
use std::fmt;

/// Serves a connection after its upgrade.
type Serve = Box<dyn FnOnce(Box<dyn Stream>) -> BoxFuture<'static, ()> + Send>;

/// An upgrade that takes effect once the response has been sent.
pub(super) struct Upgrade {
    pub(super) pending: OnUpgrade,
    pub(super) serve: Serve,
}

impl fmt::Debug for Upgrade {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Upgrade")
    }
}

/// Passes the connection of the current request to `serve`, once the caller has responded with status 101. Returns false
/// if the request cannot upgrade its connection, as in HTTP/2.
///
/// `serve` must limit idle connections itself, and must return when the server stops.
#[must_use]
pub fn upgrade(
    request: &mut Parts,
    serve: impl FnOnce(Box<dyn Stream>) -> BoxFuture<'static, ()> + Send + 'static,
) -> bool {
    let Some((connection, pending)) = activity::connection().zip(request.extensions.remove()) else {
        return false;
    };
    connection.begin_upgrade(Upgrade { pending, serve: Box::new(serve) });
    true
}
