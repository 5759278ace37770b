//! Sends console requests to the SCL on behalf of the entity in `From`.

use crate::reply;
use banyan_http::Response;
use banyan_model::{Path, Scl, channel};
use banyan_net::Peer;
use http::{HeaderMap, HeaderValue, Method, Request, header, uri::PathAndQuery};
use hyper::body::Incoming;
use std::sync::Arc;

/// Sends requests to the SCL and trusts the entity in `From` without authentication. The edge implements this trait.
pub trait SclHandler: Send + Sync + 'static {
    /// Returns the SCL, or `None` if the edge is not connected to the cluster yet.
    fn reached(&self) -> Option<SclAccess<'_>>;

    /// Handles a request like any other, but trusts the entity in `From` without authentication.
    fn call(&self, request: Request<Incoming>, peer: &Peer) -> impl Future<Output = Response> + Send;
}

impl<D: SclHandler> SclHandler for Arc<D> {
    fn reached(&self) -> Option<SclAccess<'_>> {
        D::reached(self)
    }

    fn call(&self, request: Request<Incoming>, peer: &Peer) -> impl Future<Output = Response> + Send {
        D::call(self, request, peer)
    }
}

/// The SCL that the console accesses.
#[derive(Clone, Copy, Debug)]
pub struct SclAccess<'a> {
    /// Names of the SCL.
    pub scl: &'a Scl,
    /// Scheme and authority at which clients reach the SCL.
    pub uri: &'a str,
    /// True if the edge is in open mode.
    pub open: bool,
}

/// Prevents scripts in stored content from running when it is opened.
const POLICY: &str = "default-src 'none'; sandbox; frame-ancestors 'none'";

/// True if a request may change state. That includes a poll, which consumes a message that another client is waiting
/// for, and a query with `targetID`, which overrides the address.
pub(crate) fn changes(method: &Method, address: &PathAndQuery) -> bool {
    let polls = || Path::parse(address.path()).is_none_or(|path| channel::polled_at(&path).is_some());
    method != Method::GET || address.query().is_some_and(|query| query.contains("targetID=")) || polls()
}

/// Sends a request to the SCL; `path` is its address without the console's prefix.
pub(crate) async fn forward<D: SclHandler>(
    handler: &D,
    scl: &Scl,
    mut request: Request<Incoming>,
    path: PathAndQuery,
    peer: &Peer,
) -> Response {
    *request.uri_mut() = path.into();
    if request.method() == Method::GET {
        // Keep only `From` and `Accept`. Other headers could make the SCL store the GET and execute it later, so it
        // would no longer be a pure read.
        let headers =
            [header::FROM, header::ACCEPT].map(|name| (name.clone(), request.headers().get(&name).cloned()));
        let headers = headers.into_iter().filter_map(|(name, value)| Some((name, value?)));
        *request.headers_mut() = HeaderMap::from_iter(headers);
    }
    // Without `From` this header would determine the requestingEntity, which the audit log would not show.
    request.headers_mut().remove(header::AUTHORIZATION);
    // The browser's Host header names the console, which may not be one of the SCL's authorities.
    let host = scl.authorities.first().and_then(|own| HeaderValue::from_str(own).ok());
    request.headers_mut().insert(header::HOST, host.unwrap_or(HeaderValue::from_static("localhost")));
    let mut response = handler.call(request, peer).await;
    reply::guard(&mut response, POLICY);
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_get_counts_as_a_change_only_if_it_may_poll_a_channel() {
        for (method, address, expected) in [
            (Method::GET, "/m2m", false),
            (Method::GET, "/m2m/applications/?metaDataOnly=true", false),
            (Method::DELETE, "/m2m/applications/a", true),
            (Method::GET, "/m2m/applications/a/notificationChannels/c/poll", true),
            (Method::GET, "/gw/scls/a/communicationChannels/c/%70oll", true),
            (Method::GET, "/m2m?targetID=http://nscl/m2m/applications/a/notificationChannels/c/poll", true),
        ] {
            assert_eq!(changes(&method, &PathAndQuery::from_static(address)), expected, "{method} {address}");
        }
    }
}
