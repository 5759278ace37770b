//! The handlers in front of the binding on mId.

use super::{NetworkRegistry, Sessions, creation};
use banyan_client::Client;
use banyan_codec::{Format, encode_message, error_info};
use banyan_edge_core::{
    cluster::{Registrations, subscriber},
    guard::Guard,
    metrics::{CountingService, Metrics},
    web::WebService,
};
use banyan_http::{Response, Service, http_status, identity::needs_link};
use banyan_model::{Entity, Method, Path, Refusal, ResponsePrimitive, Scl, StatusCode, value::Struct};
use banyan_net::Peer;
use http::{HeaderMap, HeaderValue, Request, header};
use hyper::body::Incoming;
use std::{collections::HashMap, net::IpAddr, sync::Arc, time::Duration};

const BOOTSTRAP: &str = "/m2m/bootstrap";
const CONNECTION: &str = "/m2m/connection";

/// Handler for the bootstrap listener: one resource with one method.
pub(super) struct BootstrapHandler {
    pub(super) guard: Arc<Guard>,
    pub(super) client: Client,
    pub(super) metrics: Arc<Metrics>,
}

impl Service for BootstrapHandler {
    async fn call(&self, request: Request<Incoming>, peer: &Peer) -> Response {
        let head = Head::of(&request);
        if let Err(rejection) = count(&self.guard, &self.client, peer) {
            return head.over_rate(rejection);
        }
        let response = match (request.uri().path(), &peer.session) {
            (BOOTSTRAP, Some(session)) if head.is_post => {
                creation::bootstrap(&self.client, session, peer).await
            }
            (BOOTSTRAP, _) if !head.is_post => Err(only_post()),
            _ => Err(Box::new(Refusal::not_found().into())),
        };
        self.metrics.bootstraps.count(response.is_ok());
        head.write(response)
    }
}

/// Handler for an mId listener: sets up the service connection, then passes requests to the binding.
pub(super) struct MidHandler {
    pub(super) guard: Arc<Guard>,
    pub(super) binding: Arc<CountingService<WebService>>,
    pub(super) client: Client,
    pub(super) sessions: Arc<Sessions>,
    pub(super) registrations: Arc<Registrations>,
    pub(super) metrics: Arc<Metrics>,
    /// securitymIdFlags.
    pub(super) flags: u16,
    pub(super) timeout: Duration,
    /// sclIds by address, for the listener without sessions.
    pub(super) sources: Arc<HashMap<IpAddr, String>>,
}

impl Service for MidHandler {
    async fn call(&self, request: Request<Incoming>, peer: &Peer) -> Response {
        let head = Head::of(&request);
        let is_connection = request.uri().path() == CONNECTION;
        let refuse = |status, why: &str| head.write(Err(Box::new(Refusal::new(status, why).into())));
        let scl = match &peer.session {
            Some(session) if is_connection => {
                if let Err(rejection) = count(&self.guard, &self.client, peer) {
                    return head.over_rate(rejection);
                }
                let client = &self.client;
                let sessions = &*self.sessions;
                let response = if head.is_post {
                    creation::connection(client, sessions, session, peer, self.flags).await
                } else {
                    Err(only_post())
                };
                self.metrics.connections.count(response.is_ok());
                return head.write(response);
            }
            Some(session) if session.connection().is_none() => {
                let why = "this channel has no service connection yet; POST /m2m/connection first";
                return refuse(StatusCode::Forbidden, why);
            }
            Some(session) => session.scl().map(str::to_owned),
            None if is_connection => {
                return refuse(
                    StatusCode::NotFound,
                    "this listener has no secure channel, so it has no service connections",
                );
            }
            None => NetworkRegistry::scl_of(&self.sources, peer),
        };
        if let (Some(scl), Some(own)) = (scl, self.binding.service.scl())
            && let Err(refusal) = self.prepare(own, &scl, request.uri(), request.headers()).await
        {
            return head.write(Err(Box::new(refusal.into())));
        }
        self.binding.call(request, peer).await
    }
}

impl MidHandler {
    /// Looks up what the binding needs to identify the requestingEntity, and checks the subscriber of a notification.
    async fn prepare(
        &self,
        own: &Scl,
        scl: &str,
        uri: &http::Uri,
        headers: &HeaderMap,
    ) -> Result<(), Refusal> {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        if text(header::FROM).is_some_and(|from| needs_link(own, scl, from)) {
            self.registrations.links.load(&self.client, own, scl, self.timeout).await?;
        }
        match text(subscriber::HEADER) {
            Some(name) => subscriber::check(&self.client, own, name, uri, self.timeout).await,
            None => Ok(()),
        }
    }
}

/// Applies the rate limits to a request that creates a key, since it bypasses the binding. An M2M node without an sclId
/// counts as its own identity.
fn count(guard: &Guard, client: &Client, peer: &Peer) -> Result<(), Box<ResponsePrimitive>> {
    guard.count_source(peer.address)?;
    let map = client.map().borrow().clone();
    let (Some(map), Some(session)) = (map, &peer.session) else { return Ok(()) };
    let entity = match session.scl() {
        Some(id) => map.scl.address(&Path::scl_base().child("scls").child(id)),
        None => format!("urn:banyan:node:{}", session.node),
    };
    guard.count_entity(&map.scl, &Entity(entity))
}

struct Head {
    is_post: bool,
    format: Format,
}

impl Head {
    fn of(request: &Request<Incoming>) -> Head {
        Head { is_post: request.method() == http::Method::POST, format: format(request.headers()) }
    }

    fn over_rate(&self, rejection: Box<ResponsePrimitive>) -> Response {
        let mut response = self.write(Err(rejection));
        *response.status_mut() = http::StatusCode::TOO_MANY_REQUESTS;
        response
    }

    fn write(&self, reply: Result<Struct, Box<ResponsePrimitive>>) -> Response {
        let (status, body, refusal) = match reply {
            Ok(message) => match encode_message(self.format, &message) {
                Some(body) => (StatusCode::Ok, body, None),
                None => (
                    StatusCode::InternalServerError,
                    error_info(self.format, StatusCode::InternalServerError, ""),
                    None,
                ),
            },
            Err(refusal) => {
                (refusal.status, error_info(self.format, refusal.status, &refusal.info), Some(refusal))
            }
        };
        let mut response = Response::new(body.into());
        *response.status_mut() = http_status(status);
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(self.format.media_type()));
        // The response is valid for this channel only.
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        if let Some(millis) = refusal.as_ref().and_then(|refusal| refusal.retry_after_ms) {
            headers.insert(header::RETRY_AFTER, HeaderValue::from(millis.div_ceil(1_000).max(1)));
        }
        if status == StatusCode::MethodNotAllowed {
            headers.insert(header::ALLOW, HeaderValue::from_static("POST"));
        }
        response
    }
}

/// Returns JSON if the client accepts it and does not mention XML.
fn format(headers: &HeaderMap) -> Format {
    let mut accepted = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let names = |text: &str, name: &str| text.to_ascii_lowercase().contains(name);
    if accepted.any(|text| names(text, "json") && !names(text, "xml")) { Format::Json } else { Format::Xml }
}

fn only_post() -> Box<ResponsePrimitive> {
    let mut refusal = Refusal::new(StatusCode::MethodNotAllowed, "method: only POST is allowed");
    refusal.allow = vec![Method::Create];
    Box::new(refusal.into())
}
