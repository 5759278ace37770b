//! Transports for URI schemes other than `http` and `https`.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use std::{fmt, net::SocketAddr};

/// Sends HTTP requests over another protocol. The client resolves the host, applies its address restrictions and
/// enforces the timeout.
pub trait Transport: fmt::Debug + Send + Sync + 'static {
    /// Returns the URI scheme that this transport handles.
    fn scheme(&self) -> &'static str;

    /// Returns the port for a URI that has none.
    fn default_port(&self) -> u16;

    /// Sends a request to the first of `addresses` that accepts it. The error is a message for the operator.
    fn send<'a>(
        &'a self,
        request: &'a Request<Bytes>,
        addresses: Vec<SocketAddr>,
        response_bytes_max: usize,
    ) -> BoxFuture<'a, Result<Response<Bytes>, String>>;
}
