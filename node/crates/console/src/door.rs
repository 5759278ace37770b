//! Sends requests of the console to the SCL, in the name of the entity in `From`.

use crate::reply;
use banyan_http::Response;
use banyan_model::{Path, Scl, channel};
use banyan_net::Peer;
use http::{HeaderMap, HeaderValue, Method, Request, header, uri::PathAndQuery};
use hyper::body::Incoming;
use std::sync::Arc;

/// Sends requests to the SCL and accepts the entity in `From` without proof; implemented by the edge.
pub trait Door: Send + Sync + 'static {
    /// Returns the SCL behind the door; `None` if the cluster is not found yet.
    fn reached(&self) -> Option<SclAccess<'_>>;

    /// Answers a request like any other, but accepts the entity in `From` without proof.
    fn call(&self, request: Request<Incoming>, peer: &Peer) -> impl Future<Output = Response> + Send;
}

impl<D: Door> Door for Arc<D> {
    fn reached(&self) -> Option<SclAccess<'_>> {
        D::reached(self)
    }

    fn call(&self, request: Request<Incoming>, peer: &Peer) -> impl Future<Output = Response> + Send {
        D::call(self, request, peer)
    }
}

/// The SCL behind the door.
#[derive(Clone, Copy, Debug)]
pub struct SclAccess<'a> {
    /// Names of the SCL.
    pub scl: &'a Scl,
    /// Scheme and authority at which others reach it.
    pub uri: &'a str,
    /// True if the edge is in open mode.
    pub open: bool,
}

/// Prevents scripts in stored content from running when it is opened.
const POLICY: &str = "default-src 'none'; sandbox; frame-ancestors 'none'";

/// True if a request may change something. This includes polls, which take a message that another client is waiting
/// for, and a `targetID` in the query, which is a different address.
pub(crate) fn changes(method: &Method, address: &PathAndQuery) -> bool {
    let polls = || Path::parse(address.path()).is_none_or(|path| channel::polled_at(&path).is_some());
    method != Method::GET || address.query().is_some_and(|query| query.contains("targetID=")) || polls()
}

/// Sends a request to the SCL; `path` is its address without the console's prefix.
pub(crate) async fn forward<D: Door>(
    door: &D,
    scl: &Scl,
    mut request: Request<Incoming>,
    path: PathAndQuery,
    peer: &Peer,
) -> Response {
    *request.uri_mut() = path.into();
    if request.method() == Method::GET {
        // Other headers could make the SCL store the request and carry it out later, which is more than reading.
        let headers =
            [header::FROM, header::ACCEPT].map(|name| (name.clone(), request.headers().get(&name).cloned()));
        let headers = headers.into_iter().filter_map(|(name, value)| Some((name, value?)));
        *request.headers_mut() = HeaderMap::from_iter(headers);
    }
    // Without `From` this header would determine the requestingEntity, which the audit log would not show.
    request.headers_mut().remove(header::AUTHORIZATION);
    // The browser's Host is that of the console, which may not stand for the SCL.
    let host = scl.authorities.first().and_then(|own| HeaderValue::from_str(own).ok());
    request.headers_mut().insert(header::HOST, host.unwrap_or(HeaderValue::from_static("localhost")));
    let mut response = door.call(request, peer).await;
    reply::guard(&mut response, POLICY);
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn to_read_changes_nothing_but_a_channel() {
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
