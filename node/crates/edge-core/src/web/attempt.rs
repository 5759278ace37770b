//! Keeps what a device's history needs of a request, until the response shows whether it was rejected.

use crate::guard::{Guard, is_client_fault};
use banyan_http::{
    ErrorText, Response,
    identity::{Claims, Field},
};
use banyan_net::Peer;
use http::{HeaderValue, Method, Request, header, uri::PathAndQuery};

/// A request with a credential.
pub(super) struct Attempt {
    authorization: Option<HeaderValue>,
    method: Method,
    target: Option<PathAndQuery>,
}

impl Attempt {
    pub(super) fn of<B>(request: &Request<B>, peer: &Peer) -> Option<Attempt> {
        let authorization = request.headers().get(header::AUTHORIZATION).cloned();
        (authorization.is_some() || !peer.certificates.is_empty()).then(|| Attempt {
            authorization,
            method: request.method().clone(),
            target: request.uri().path_and_query().cloned(),
        })
    }

    pub(super) fn finish(self, guard: &Guard, peer: &Peer, response: &Response) {
        let status = response.status().as_u16();
        if !is_client_fault(status, matches!(self.method, Method::POST | Method::PUT)) {
            return;
        }
        let authorization = self.authorization.as_ref().and_then(|value| value.to_str().ok());
        let claims =
            Claims { authorization: authorization.map_or(Field::Absent, Field::Text), ..Claims::default() };
        // A client that only lacks a permission gets 401 too, but no challenge.
        if response.headers().contains_key(header::WWW_AUTHENTICATE) {
            return guard.record_unauthenticated(peer, &claims);
        }
        // The query is left out, because it may contain a secret.
        let path = self.target.as_ref().map_or("", PathAndQuery::path);
        let why = response.extensions().get::<ErrorText>().map_or("", |text| &text.0);
        guard.record_rejected_request(peer, &claims, &format!("{} {path}: {status} {why}", self.method));
    }
}
