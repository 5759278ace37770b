//! The resource tree over HTTP, for all listeners that offer it.

mod attempt;
mod cors;
mod devices;
mod welcome;

pub use devices::DevicesApi;

use crate::{
    guard::host_header,
    inbound::{ClusterContext, EdgeBinding, EdgeContext, OnceOpen},
};
use banyan_client::Actor;
use banyan_http::{
    Binding, Handler, RequestBody, Response, Service,
    identity::{Claims, Field, Identity},
    refusal,
};
use banyan_model::{Refusal, ResponsePrimitive, Scl, StatusCode, primitive::ReferencePoint};
use banyan_net::Peer;
use banyan_program::rarely::rarely;
use cors::Cors;
use futures_util::future::BoxFuture;
use http::{Method, Request, header, uri::Authority};
use hyper::body::Incoming;
use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::time::timeout;

/// How long a request waits for the edge to connect to the cluster.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(1);

/// An additional API for the resource tree, on the ETSI M2M listeners.
pub trait HttpApi: Send + Sync {
    /// Returns true if the request is for this API.
    fn handles(&self, request: &Request<RequestBody>) -> bool;

    /// Responds to such a request, within the limits of `binding`.
    fn respond<'a>(
        &'a self,
        binding: &'a EdgeBinding,
        request: Request<RequestBody>,
        peer: &'a Peer,
    ) -> BoxFuture<'a, Response>;

    /// Returns true if such a request only stores a value, which the audit log never records.
    fn stores_value(&self, _request: &Request<RequestBody>) -> bool {
        false
    }

    /// Adds the API's own status code to the rejection of a foreign web page.
    fn mark_forbidden(&self, response: &mut Response);
}

/// Passes requests to a binding, once the cluster is known.
#[derive(Default)]
pub struct WebService {
    binding: OnceOpen<EdgeBinding>,
    /// Web pages whose scripts may send requests.
    cors: Cors,
    /// The listener without TLS, if browsers may reach the service there.
    listener: Option<SocketAddr>,
    apis: OnceLock<Vec<Arc<dyn HttpApi>>>,
    point: OnceLock<ReferencePoint>,
}

impl WebService {
    /// Creates a service that also responds to scripts on web pages.
    pub fn for_pages(origins: Vec<String>, listener: Option<SocketAddr>) -> WebService {
        WebService { cors: Cors(origins), listener, ..WebService::default() }
    }

    /// Starts accepting application requests, including those for the additional APIs.
    pub fn open_for_applications(
        &self,
        edge: &EdgeContext,
        cluster: &ClusterContext,
        identity: Arc<dyn Identity>,
    ) {
        self.apis.get_or_init(|| cluster.apis.clone());
        self.point.get_or_init(|| edge.point);
        self.open(cluster.binding(identity).over(edge.point));
    }

    /// Starts accepting requests.
    pub fn open(&self, binding: EdgeBinding) {
        self.binding.open(binding);
    }

    /// Returns the names of the SCL, once the cluster is known.
    pub fn scl(&self) -> Option<&Scl> {
        self.binding.get().map(Binding::scl)
    }
}

impl Service for WebService {
    fn call(&self, request: Request<Incoming>, peer: &Peer) -> impl Future<Output = Response> + Send {
        self.respond(request.map(RequestBody::Left), peer)
    }
}

impl WebService {
    /// Responds to a request, which may have been translated from another protocol.
    pub async fn respond(&self, request: Request<RequestBody>, peer: &Peer) -> Response {
        if let Some(permission) = self.cors.permission(request.method(), request.headers()) {
            return permission;
        }
        let page = self.cors.allowed(request.headers());
        // An edge that has just started connects to the cluster shortly.
        let binding = match self.binding.get() {
            Some(binding) => Ok(binding),
            None => timeout(CLUSTER_TIMEOUT, self.binding.wait()).await,
        };
        if let Ok(binding) = binding
            && let Some(uri) = self.suspected_rebinding(binding, &request, peer)
            && !rarely(|| binding.handler().is_claimed(uri)).await
        {
            let why = "Host: not a name of this gateway or of a registered SCL; add it to `authorities`, or address \
                       another SCL with ?targetID=";
            return refusal(&request, Refusal::new(StatusCode::NotFound, why));
        }
        let attempt = attempt::Attempt::of(&request, peer);
        let mut response = match binding {
            Ok(binding) => match (self.early_response(binding, &request, peer), self.api_for(&request)) {
                (Some(answer), _) => answer,
                (None, None) if self.apis.get().is_some() && binding.is_influx_request(&request) => {
                    rarely(|| binding.respond_as_influx(request, peer)).await
                }
                (None, api) if may_be_audited(&request, api) => {
                    let actor = actor(binding, &request, peer);
                    rarely(|| actor.run(dispatch(api, binding, request, peer))).await
                }
                // Not through `dispatch`, because each layer of futures holds another copy of the request.
                (None, Some(api)) => api.respond(binding, request, peer).await,
                (None, None) => binding.respond(request, peer).await,
            },
            Err(_) => cluster_unknown(&request),
        };
        if let Some((attempt, binding)) = attempt.zip(self.binding.get()) {
            attempt.finish(&binding.handler().guard, peer, &response);
        }
        if let Some(origin) = page {
            Cors::expose(origin, &mut response);
        }
        response
    }

    /// Returns the response to a request that does not reach the tree: one from a foreign web page, or one for the welcome
    /// page.
    fn early_response(
        &self,
        binding: &EdgeBinding,
        request: &Request<RequestBody>,
        peer: &Peer,
    ) -> Option<Response> {
        let guard = &binding.handler().guard;
        let authority =
            request.uri().authority().map(Authority::as_str).or_else(|| host_header(request.headers()));
        // An ETSI M2M request with a foreign Host is for another SCL, so the Host check does not apply. The exception
        // is a request with `targetID`, which may lead back to this SCL.
        let is_for_other_scl = || {
            let has_target_id = request.uri().query().is_some_and(|query| query.contains("targetID="));
            !binding.scl().authorities.is_empty() && !has_target_id && self.api_for(request).is_none()
        };
        let mut rejection =
            guard.check_host(self.listener, peer, authority).err().filter(|_| !is_for_other_scl());
        // CORS already keeps a page from seeing the response to a read.
        if rejection.is_none() && !request.method().is_safe() {
            rejection = guard.check_origin(authority, request.headers()).err();
        }
        let Some(rejection) = rejection else { return welcome::answer(request, binding.scl()) };
        let mut response = refusal(request, rejection);
        if let Some(api) = self.api_for(request) {
            api.mark_forbidden(&mut response);
        }
        Some(response)
    }

    /// Returns the URI of a request that a browser may have sent to an open gateway under a foreign name. A gateway
    /// forwards unknown hosts to its NSCL, and an NSCL without `authorities` would execute the request itself.
    fn suspected_rebinding(
        &self,
        binding: &EdgeBinding,
        request: &Request<RequestBody>,
        peer: &Peer,
    ) -> Option<String> {
        if self.point.get() != Some(&ReferencePoint::Dia) || request.uri().authority().is_some() {
            return None;
        }
        let host = host_header(request.headers())?;
        binding.handler().guard.check_host(self.listener, peer, Some(host)).err()?;
        // A page cannot remove these headers, and few other clients send them.
        let may_be_browser =
            [header::ORIGIN, header::ACCEPT_LANGUAGE].iter().any(|name| request.headers().contains_key(name));
        // The Host check itself rejects the requests of the other APIs.
        (may_be_browser && self.api_for(request).is_none())
            .then(|| format!("http://{host}{}", request.uri().path()))
    }

    fn api_for(&self, request: &Request<RequestBody>) -> Option<&dyn HttpApi> {
        self.apis.get()?.iter().map(Arc::as_ref).find(|api| api.handles(request))
    }
}

async fn dispatch(
    api: Option<&dyn HttpApi>,
    binding: &EdgeBinding,
    request: Request<RequestBody>,
    peer: &Peer,
) -> Response {
    match api {
        Some(api) => api.respond(binding, request, peer).await,
        None => binding.respond(request, peer).await,
    }
}

/// Returns false for reads and for new values, which are nearly all requests. The client decides about the others.
fn may_be_audited(request: &Request<RequestBody>, api: Option<&dyn HttpApi>) -> bool {
    !request.method().is_safe() && !api.map_or_else(|| stores_value(request), |api| api.stores_value(request))
}

/// Returns true if an ETSI M2M request creates an instance or stores readings.
fn stores_value(request: &Request<RequestBody>) -> bool {
    let path = request.uri().path().trim_end_matches('/');
    request.method() == Method::POST
        && (path.ends_with("/contentInstances") || path.ends_with("/readings"))
        // `targetID` overrides the path.
        && !request.uri().query().is_some_and(|query| query.contains("targetID"))
}

fn actor(binding: &EdgeBinding, request: &Request<RequestBody>, peer: &Peer) -> Actor {
    let guard = Arc::clone(&binding.handler().guard);
    let authorization = request.headers().get(header::AUTHORIZATION).cloned();
    let client = peer.clone();
    let name = move || {
        let text = authorization.as_ref().and_then(|value| value.to_str().ok());
        guard.actor_name(
            &client,
            &Claims { authorization: text.map_or(Field::Absent, Field::Text), ..Claims::default() },
        )
    };
    Actor::client(name, &peer.address.ip().to_canonical().to_string())
}

/// Returns the response to a request that arrives before the cluster is known.
pub fn cluster_unknown<B>(request: &Request<B>) -> Response {
    let info = "the edge has not connected to the cluster yet".to_owned();
    let unavailable = ResponsePrimitive::status(StatusCode::ServiceUnavailable);
    refusal(request, ResponsePrimitive { info, retry_after_ms: Some(1_000), ..unavailable })
}
