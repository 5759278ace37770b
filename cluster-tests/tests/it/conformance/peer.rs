//! A mock peer: an HTTP server that acts as a subscriber, an application's aPoC or another SCL. It records requests and
//! responds according to rules.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cluster_tests::device::Reply;
use cluster_tests::fake::Server;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::play::matches;

/// Maximum number of stored requests; more indicate a loop in the product.
const REQUESTS_MAX: usize = 1_000;

/// A received request.
#[derive(Clone, Debug)]
pub(crate) struct ReceivedRequest {
    pub(crate) method: String,
    /// The request-URI, in absolute form if it was sent that way.
    pub(crate) uri: String,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
}

impl ReceivedRequest {
    fn is(&self, method: &str, path: &str) -> bool {
        let origin = self.uri.split_once("://").and_then(|(_, rest)| rest.find('/').map(|at| &rest[at..]));
        self.method == method
            && (matches(path, &self.uri) || origin.is_some_and(|origin| matches(path, origin)))
    }

    /// Converts the request to a reply, the only form that expectations support.
    pub(crate) fn as_reply(&self) -> Reply {
        Reply { status: 0, headers: self.headers.clone(), body: self.body.clone() }
    }
}

/// The response to a kind of request.
#[derive(Clone, Debug)]
pub(crate) struct Rule {
    pub(crate) method: String,
    pub(crate) path: String,
    pub(crate) status: u16,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
}

#[derive(Debug, Default)]
struct State {
    rules: Mutex<Vec<Rule>>,
    /// Requests that no step has used yet.
    waiting: Mutex<Vec<ReceivedRequest>>,
    count: watch::Sender<usize>,
}

/// The server; it stops when this value is dropped.
#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) authority: String,
    state: Arc<State>,
    _server: Server,
}

impl Peer {
    pub(crate) async fn start() -> Peer {
        let state = Arc::new(State::default());
        let shared = Arc::clone(&state);
        let server = Server::start(move |request| answer(request, Arc::clone(&shared))).await;
        Peer { authority: server.authority.clone(), state, _server: server }
    }

    /// Adds a rule, which takes precedence over earlier ones. Without a rule the response is 204.
    pub(crate) fn rule(&self, rule: Rule) {
        self.state.rules.lock().push(rule);
    }

    /// Returns the first matching request that no step has used. After `within`, fails with the other unused requests.
    pub(crate) async fn take(
        &self,
        method: &str,
        path: &str,
        within: Duration,
    ) -> Result<ReceivedRequest, Vec<ReceivedRequest>> {
        let until = tokio::time::Instant::now() + within;
        let mut count = self.state.count.subscribe();
        loop {
            {
                let mut waiting = self.state.waiting.lock();
                if let Some(at) = waiting.iter().position(|received| received.is(method, path)) {
                    return Ok(waiting.remove(at));
                }
            }
            if !matches!(tokio::time::timeout_at(until, count.changed()).await, Ok(Ok(()))) {
                return Err(self.state.waiting.lock().clone());
            }
        }
    }

    /// Waits for `within` and returns the requests that no step has used.
    pub(crate) async fn rest(&self, within: Duration) -> Vec<ReceivedRequest> {
        tokio::time::sleep(within).await;
        self.state.waiting.lock().clone()
    }
}

async fn answer(request: http::Request<Incoming>, state: Arc<State>) -> http::Response<Full<Bytes>> {
    let (parts, body) = request.into_parts();
    let body = body.collect().await.map(|body| body.to_bytes().to_vec()).unwrap_or_default();
    let text = |value: &http::HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
    let received = ReceivedRequest {
        method: parts.method.to_string(),
        uri: parts.uri.to_string(),
        headers: parts.headers.iter().map(|(name, value)| (name.to_string(), text(value))).collect(),
        body,
    };
    let rule = state.rules.lock().iter().rev().find(|rule| received.is(&rule.method, &rule.path)).cloned();
    {
        let mut waiting = state.waiting.lock();
        if waiting.len() < REQUESTS_MAX {
            waiting.push(received);
        }
    }
    state.count.send_modify(|count| *count += 1);
    let rule = rule.unwrap_or(Rule {
        method: String::new(),
        path: String::new(),
        status: 204,
        headers: Vec::new(),
        body: Vec::new(),
    });
    let mut response = http::Response::builder().status(rule.status);
    for (name, value) in &rule.headers {
        response = response.header(name, value);
    }
    let response = response.body(Full::new(Bytes::from(rule.body)));
    response.expect("a case writes proper headers")
}
