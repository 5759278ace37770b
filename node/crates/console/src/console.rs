//! Handles requests under `/console/`.

use crate::{
    Config, People, Recorder, SclAccess, SclHandler, files, handler, lwm2m,
    overview::Selection,
    people::Person,
    queries::ClusterQueries,
    recorder::RequestFilter,
    reply::{self, CONSOLE, json, refusal},
    sessions::{LIFETIME, Sessions},
    throttle::Throttle,
};
use banyan_client::{Actor, Client};
use banyan_http::Response;
use banyan_net::Peer;
use banyan_proto::v1::AuditEvent;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, header, uri::PathAndQuery};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use serde::Deserialize;
use std::{
    collections::HashMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, timeout};
use zeroize::Zeroizing;

/// Path of the console.
const PREFIX: &str = "/console";
/// Maximum size of a sign-in body, which holds a name and a password.
const SIGN_IN_BYTES_MAX: usize = 4 << 10;
const SIGN_IN_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for writing an event to the audit log.
const AUDIT_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a request's description in the audit log, in bytes.
const DETAIL_MAX: usize = 4 << 10;
/// Maximum sequence number of a recorded request. JavaScript represents integers exactly up to this value.
const NUMBER_MAX: u64 = 1 << 53;

/// True if a path belongs to the console.
pub fn is_at(path: &str) -> bool {
    path.strip_prefix(PREFIX).is_some_and(|below| below.is_empty() || below.starts_with('/'))
}

/// The console of an edge.
pub struct Console<D> {
    people: People,
    plaintext: bool,
    handler: D,
    client: Client,
    questions: ClusterQueries,
    recorder: Arc<Recorder>,
    sessions: Sessions,
    throttle: Throttle,
}

#[derive(Deserialize)]
struct SignIn {
    name: String,
    password: Zeroizing<String>,
}

impl<D: SclHandler> Console<D> {
    /// Creates a console for the given users. The edge passes its requests to `recorder`.
    pub fn new(
        config: &Config,
        people: People,
        handler: D,
        client: Client,
        recorder: Arc<Recorder>,
    ) -> Console<D> {
        Console {
            people,
            plaintext: config.plaintext,
            handler,
            questions: ClusterQueries::new(client.clone()),
            client,
            recorder,
            sessions: Sessions::default(),
            throttle: Throttle::default(),
        }
    }

    /// Handles a request on the admin port.
    pub async fn call(&self, request: Request<Incoming>, peer: &Peer) -> Response {
        let proxy = self.people.proxy.as_ref().filter(|proxy| proxy.is_at(peer.address.ip()));
        if !(self.plaintext
            || peer.secure
            || proxy.is_some()
            || peer.address.ip().to_canonical().is_loopback())
        {
            let why = "The console accepts only loopback connections. Use an SSH tunnel, or see console.plaintext in \
                docs/configuration.md.\n";
            return reply::with(StatusCode::FORBIDDEN, "text/plain; charset=utf-8", why);
        }
        let uri = request.uri().clone();
        let Some(below) = uri.path().strip_prefix(PREFIX).and_then(|below| below.strip_prefix('/')) else {
            let mut response = reply::with(StatusCode::PERMANENT_REDIRECT, "text/plain", "");
            response.headers_mut().insert(header::LOCATION, HeaderValue::from_static("console/"));
            return response;
        };
        let route = below.split_once('/').unwrap_or(("", below));
        if !matches!(route, ("api" | "scl", _)) {
            let page = files::file(below, request.headers()).filter(|_| request.method() == Method::GET);
            return page.unwrap_or_else(|| refusal(StatusCode::NOT_FOUND, "no such page"));
        }
        // Protects against cross-site requests: neither links nor pages of other origins can send this header.
        if !request.headers().contains_key(CONSOLE) {
            return refusal(
                StatusCode::FORBIDDEN,
                "X-Console: missing; only the console's page may use this API",
            );
        }
        if (route, request.method()) == (("api", "session"), &Method::POST) {
            return self.sign_in(request, peer).await;
        }
        let number = cookie(request.headers());
        let named =
            match proxy.and_then(|proxy| proxy.person(peer.address.ip(), request.headers())).transpose() {
                Ok(person) => person.map(Arc::new),
                Err(why) => return refusal(StatusCode::FORBIDDEN, why),
            };
        let Some(person) = named.or_else(|| self.sessions.find(number.as_deref()?)) else {
            let mut response = refusal(StatusCode::UNAUTHORIZED, "not signed in");
            response.headers_mut().insert(CONSOLE, HeaderValue::from_static("sign in"));
            return response;
        };
        match route {
            ("scl", _) => self.forward(request, &person, peer).await,
            (_, "session") if request.method() == Method::DELETE => {
                self.sessions.end(&number.unwrap_or_default());
                let mut response = reply::with(StatusCode::NO_CONTENT, "text/plain", "");
                set_cookie(&mut response, request.headers(), "", Duration::ZERO, peer);
                response
            }
            _ if request.method() != Method::GET => {
                let mut response = refusal(StatusCode::METHOD_NOT_ALLOWED, "only GET is allowed");
                response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET"));
                response
            }
            (_, "session") => self.session(&person),
            (_, question) => self.answer(question, uri.query().unwrap_or_default()).await,
        }
    }

    async fn sign_in(&self, request: Request<Incoming>, peer: &Peer) -> Response {
        let source = source_of(peer.address.ip());
        let (head, body) = request.into_parts();
        let read = timeout(SIGN_IN_TIMEOUT, Limited::new(body, SIGN_IN_BYTES_MAX).collect()).await;
        let read = read.ok().and_then(Result::ok).map(|body| Zeroizing::new(body.to_bytes().to_vec()));
        let Some(SignIn { name, password }) = read.and_then(|read| serde_json::from_slice(&read).ok()) else {
            return refusal(StatusCode::BAD_REQUEST, "expected a JSON body with name and password");
        };
        if let Err(wait) = self.throttle.count_attempt(source) {
            let seconds = wait.as_secs() + 1;
            let why = format!("too many wrong passwords; try again in {seconds} s");
            let mut response = refusal(StatusCode::TOO_MANY_REQUESTS, why);
            response.headers_mut().insert(header::RETRY_AFTER, seconds.into());
            return response;
        }
        let Some(person) = self.people.find(&name, &password) else {
            tracing::warn!(?name, %source, "console sign-in rejected");
            return refusal(StatusCode::FORBIDDEN, "incorrect name or password");
        };
        self.throttle.take_back(source);
        let Some(number) = self.sessions.begin(Arc::clone(&person)) else {
            return refusal(StatusCode::SERVICE_UNAVAILABLE, "failed to generate a random session ID");
        };
        tracing::info!(?name, %source, "user signed in to the console");
        let mut response = self.session(&person);
        set_cookie(&mut response, &head.headers, &number, LIFETIME, peer);
        response
    }

    /// Returns the signed-in user and the SCL's names.
    fn session(&self, person: &Person) -> Response {
        let scl = self.handler.reached().map(|SclAccess { scl, uri, open }| {
            serde_json::json!({
                "id": scl.id, "base": scl.base, "authorities": scl.authorities, "uri": uri, "open": open,
            })
        });
        let name = &person.name;
        let read_only = person.read_only;
        let release = env!("CARGO_PKG_VERSION");
        json(
            StatusCode::OK,
            &serde_json::json!({ "name": name, "read_only": read_only, "release": release, "scl": scl }),
        )
    }

    async fn answer(&self, question: &str, query: &str) -> Response {
        let Some(SclAccess { scl, .. }) = self.handler.reached() else { return cluster_unavailable() };
        let query: HashMap<String, String> = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        let text = |name: &str| query.get(name).cloned().unwrap_or_default();
        match question {
            "cluster" => self.questions.cluster().await,
            "overview" => {
                let page = |name: &str| text(name).parse().unwrap_or(1);
                let selection =
                    Selection { find: text("find"), nodes_page: page("nodes"), groups_page: page("groups") };
                self.questions.overview(&selection).await
            }
            "edges" => self.questions.edges().await,
            "usage" => self.questions.usage().await,
            "stored" => self.questions.stored().await,
            "subscriptions" => match query.get("below").map(|below| scl.local_path(below)) {
                Some(None) => {
                    refusal(StatusCode::BAD_REQUEST, format!("below: expected a path under {}", scl.base))
                }
                below => self.questions.subscriptions(scl, below.flatten()).await,
            },
            "explain" => self.questions.explain(scl, &text("from"), &text("method"), &text("target")).await,
            "lwm2m-objects" => lwm2m::objects(&self.client, scl, &text("ids")).await,
            "onem2m" => {
                let ri =
                    scl.local_path(&text("path")).as_ref().and_then(banyan_model::onem2m::id::of_visible);
                json(StatusCode::OK, &serde_json::json!({ "ri": ri }))
            }
            "requests" => {
                let filter = RequestFilter {
                    below: text("below"),
                    entity: text("entity"),
                    failed: query.contains_key("failed"),
                };
                json(
                    StatusCode::OK,
                    &self.recorder.read(&filter, text("after").parse().unwrap_or(0).min(NUMBER_MAX)),
                )
            }
            _ => refusal(StatusCode::NOT_FOUND, "no such API endpoint"),
        }
    }

    /// Forwards a request to the SCL. A request that may change state is first written to the audit log, and is not
    /// sent if that fails.
    async fn forward(&self, request: Request<Incoming>, person: &Person, peer: &Peer) -> Response {
        let Some(SclAccess { scl, .. }) = self.handler.reached() else { return cluster_unavailable() };
        let below = request.uri().path_and_query().map(PathAndQuery::as_str).unwrap_or_default();
        let below = below.strip_prefix(PREFIX).and_then(|below| below.strip_prefix("/scl"));
        let Some(path) = below.and_then(|below| PathAndQuery::try_from(below).ok()) else {
            return refusal(StatusCode::BAD_REQUEST, "invalid request path");
        };
        if !handler::changes(request.method(), &path) {
            return handler::forward(&self.handler, scl, request, path, peer).await;
        }
        if person.read_only {
            return refusal(StatusCode::FORBIDDEN, format!("{} has read-only access", person.name));
        }
        let from =
            request.headers().get(header::FROM).and_then(|from| from.to_str().ok()).unwrap_or("nobody");
        let summary = format!("{} {path} in the name of {from}", request.method());
        let detail = summary.escape_default().to_string();
        if detail.len() > DETAIL_MAX {
            return refusal(StatusCode::URI_TOO_LONG, "request not executed: too long for the audit log");
        }
        let event = AuditEvent {
            what: "console".to_owned(),
            source: format!("{} at {}", person.name.escape_default(), peer.address),
            detail,
            ..AuditEvent::default()
        };
        let start_event = AuditEvent { result: "requested".to_owned(), ..event.clone() };
        if let Err(error) = self.client.audit(start_event, Instant::now() + AUDIT_TIMEOUT).await {
            let why = format!("request not executed: failed to write to the audit log: {error}");
            return refusal(StatusCode::SERVICE_UNAVAILABLE, why);
        }
        let actor =
            Actor::operator(person.name.clone(), &format!("console at {}", peer.address.ip().to_canonical()));
        let response = actor.run(handler::forward(&self.handler, scl, request, path, peer)).await;
        let status = response.status();
        let result = if status.is_success() { "accepted" } else { "refused" };
        let detail = format!("{status}: {}", event.detail);
        let end_event = AuditEvent { result: result.to_owned(), detail, ..event };
        if let Err(error) = self.client.audit(end_event, Instant::now() + AUDIT_TIMEOUT).await {
            tracing::warn!(%error, "failed to write the result of a console request to the audit log");
        }
        response
    }
}

fn cluster_unavailable() -> Response {
    refusal(StatusCode::SERVICE_UNAVAILABLE, "the edge has not connected to the cluster yet")
}

/// Returns the source of a sign-in for the throttle: an IPv4 address or an IPv6 /64, since an attacker may control a
/// whole network.
fn source_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        address if address.is_loopback() => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() >> 64 << 64)),
        address => address,
    }
}

/// Returns the cookie's name, which includes the port. Cookies ignore ports, and consoles on different ports of one
/// host (for example through tunnels) must not sign each other out.
fn cookie_name(headers: &HeaderMap) -> String {
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let port = host.rsplit_once(':').map_or("", |(_, port)| port);
    let port: String = port.chars().filter(char::is_ascii_digit).collect();
    format!("banyan-console{port}")
}

fn cookie(headers: &HeaderMap) -> Option<String> {
    let name = cookie_name(headers);
    let all = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs = all.flat_map(|value| value.split(';')).filter_map(|pair| pair.trim().split_once('='));
    pairs.find(|(known, _)| *known == name).map(|(_, number)| number.to_owned())
}

fn set_cookie(response: &mut Response, headers: &HeaderMap, number: &str, lifetime: Duration, peer: &Peer) {
    // A proxy that terminates TLS sets `X-Forwarded-Proto`. If the header falsely claims HTTPS, the browser never
    // returns the `Secure` cookie.
    let secure = peer.secure || headers.get("x-forwarded-proto").is_some_and(|scheme| scheme == "https");
    let secure = if secure { "; Secure" } else { "" };
    let name = cookie_name(headers);
    let seconds = lifetime.as_secs();
    let cookie =
        format!("{name}={number}; Path={PREFIX}; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}");
    if let Ok(cookie) = HeaderValue::from_str(&cookie) {
        response.headers_mut().insert(header::SET_COOKIE, cookie);
    }
}
