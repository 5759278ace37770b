//! A subscriber: an HTTP server that records every notification, and can respond slowly or with errors.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::body::{element, elements};
use crate::fake::Server;

/// Maximum number of recorded notifications; a test that receives more is wrong.
const NOTIFICATIONS_MAX: usize = 1_000_000;

/// A received notification.
#[derive(Clone, Debug)]
pub struct Notification {
    /// Time at which the last byte was read.
    pub at: Instant,
    /// Path of the request.
    pub path: String,
    /// notify/statusCode, empty if there is none.
    pub status_code: String,
    /// The URI of the subscription, empty if there is none.
    pub subscription: String,
    /// The decoded representation, empty if there is none.
    pub representation: String,
    /// The `traceparent` header, empty if there is none.
    pub traceparent: String,
    /// The complete body as received.
    pub body: String,
    /// The status of the response.
    pub response_status: u16,
}

impl Notification {
    /// Returns the text contents of the contentInstances in the representation, in order.
    pub fn contents(&self) -> Vec<String> {
        contents(&self.representation)
    }
}

/// Returns the text contents of the instances in a `contentInstances` or `contentInstance` representation, in document
/// order, for both forms of content.
pub fn contents(representation: &str) -> Vec<String> {
    elements(representation, "content")
        .map(|content| match (element(content, "textContent"), element(content, "binaryContent")) {
            (Some(text), _) => text.to_owned(),
            (None, Some(base64)) => decode(base64),
            (None, None) => decode(content),
        })
        .collect()
}

/// Decodes Base64 to text and ignores white space; returns invalid text unchanged.
fn decode(text: &str) -> String {
    let packed: String = text.split_whitespace().collect();
    match STANDARD.decode(&packed) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(_) => text.to_owned(),
    }
}

#[derive(Clone, Copy, Debug)]
struct Behaviour {
    delay: Duration,
    status: u16,
}

#[derive(Debug)]
struct State {
    behaviour: Mutex<Behaviour>,
    received: Mutex<Vec<Notification>>,
    count: watch::Sender<usize>,
}

/// The server; it stops when this value is dropped.
#[derive(Debug)]
pub struct Subscriber {
    server: Server,
    state: Arc<State>,
}

impl Subscriber {
    /// Listens on a free port of the loopback interface and responds with 204 immediately.
    ///
    /// # Panics
    /// The loopback has no free port.
    pub async fn start() -> Subscriber {
        Subscriber::start_at("127.0.0.1").await
    }

    /// Like [`Subscriber::start`], on another address of this machine, for edges that do not run on the loopback.
    ///
    /// # Panics
    /// The address is not local, or has no free port.
    pub async fn start_at(address: &str) -> Subscriber {
        let state = Arc::new(State {
            behaviour: Mutex::new(Behaviour { delay: Duration::ZERO, status: 204 }),
            received: Mutex::new(Vec::new()),
            count: watch::Sender::new(0),
        });
        let shared = Arc::clone(&state);
        let server = Server::start_at(address, move |request| record(request, Arc::clone(&shared))).await;
        Subscriber { server, state }
    }

    /// Returns the address at which the subscriber listens.
    pub fn address(&self) -> SocketAddr {
        self.server.authority.parse().expect("the address of a bound socket")
    }

    /// Returns a contact URI of this subscriber.
    pub fn contact(&self, path: &str) -> String {
        format!("http://{}{path}", self.server.authority)
    }

    /// Delays each response by this time from now on.
    pub fn respond_after(&self, delay: Duration) {
        self.state.behaviour.lock().delay = delay;
    }

    /// Responds with this status from now on.
    pub fn respond_with(&self, status: u16) {
        self.state.behaviour.lock().status = status;
    }

    /// Returns all notifications received under this path, in order of arrival.
    pub fn received(&self, path: &str) -> Vec<Notification> {
        self.state.received.lock().iter().filter(|notification| notification.path == path).cloned().collect()
    }

    /// Removes and returns all notifications, in order of arrival.
    pub fn take(&self) -> Vec<Notification> {
        std::mem::take(&mut self.state.received.lock())
    }

    /// Waits until the received notifications satisfy `enough`.
    ///
    /// # Errors
    /// The wait times out. The error contains the notifications received so far.
    pub async fn wait(
        &self,
        path: &str,
        within: Duration,
        enough: impl Fn(&[Notification]) -> bool,
    ) -> Result<Vec<Notification>, Vec<Notification>> {
        let until = tokio::time::Instant::now() + within;
        let mut count = self.state.count.subscribe();
        loop {
            let received = self.received(path);
            if enough(&received) {
                return Ok(received);
            }
            if !matches!(tokio::time::timeout_at(until, count.changed()).await, Ok(Ok(()))) {
                return Err(received);
            }
        }
    }
}

async fn record(request: Request<Incoming>, state: Arc<State>) -> Response<Empty<Bytes>> {
    let path = request.uri().path().to_owned();
    let traceparent = request.headers().get("traceparent").and_then(|header| header.to_str().ok());
    let traceparent = traceparent.unwrap_or_default().to_owned();
    let body = match request.into_body().collect().await {
        Ok(body) => String::from_utf8_lossy(&body.to_bytes()).into_owned(),
        // The sender aborted the request, so the notification was not delivered.
        Err(_) => return status(StatusCode::BAD_REQUEST),
    };
    let at = Instant::now();
    let behaviour = *state.behaviour.lock();
    tokio::time::sleep(behaviour.delay).await;
    let text = |name| element(&body, name).unwrap_or_default().trim().to_owned();
    let notification = Notification {
        at,
        path,
        status_code: text("statusCode"),
        subscription: text("subscriptionReference"),
        representation: decode(&text("representation")),
        traceparent,
        body: body.clone(),
        response_status: behaviour.status,
    };
    {
        let mut received = state.received.lock();
        if received.len() < NOTIFICATIONS_MAX {
            received.push(notification);
        }
        state.count.send_replace(received.len());
    }
    status(StatusCode::from_u16(behaviour.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR))
}

fn status(status: StatusCode) -> Response<Empty<Bytes>> {
    let mut response = Response::new(Empty::new());
    *response.status_mut() = status;
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::device::Device;

    #[tokio::test]
    async fn a_notification_is_recorded_with_its_decoded_representation() {
        let subscriber = Subscriber::start().await;
        let xml = r#"<m2m:contentInstances xmlns:m2m="http://uri.etsi.org/m2m"><m2m:contentInstanceCollection><m2m:contentInstance><m2m:content><m2m:textContent>a</m2m:textContent></m2m:content></m2m:contentInstance><m2m:contentInstance><m2m:content><m2m:binaryContent>Yg==</m2m:binaryContent></m2m:content></m2m:contentInstance></m2m:contentInstanceCollection></m2m:contentInstances>"#;
        let notify = format!(
            r#"<m2m:notify xmlns:m2m="http://uri.etsi.org/m2m"><m2m:statusCode>STATUS_OK</m2m:statusCode><representation>{}</representation><subscriptionReference>/m2m/s</subscriptionReference></m2m:notify>"#,
            STANDARD.encode(xml)
        );
        subscriber.respond_with(503);
        let mut sender = Device::new([subscriber.server.authority.clone()], "");
        assert_eq!(sender.create("/notify", &notify).await.unwrap().status, 503);
        let received =
            subscriber.wait("/notify", Duration::from_secs(30), |all| all.len() == 1).await.unwrap();
        assert_eq!(received[0].contents(), ["a", "b"]);
        assert_eq!(
            (received[0].status_code.as_str(), received[0].subscription.as_str()),
            ("STATUS_OK", "/m2m/s")
        );
        assert_eq!(received[0].response_status, 503);
    }
}
