//! Requests that are forwarded to another SCL or an application over real sockets: the address that is contacted, the
//! forwarded request, and the response that the requester gets (docs/standard/procedures.md 12, 13).

use crate::bench::{RawResponse, read_to_end, scl, wire};
use banyan_http::{
    Binding, Caller, Client, ClientConfig, Config, Handler, Hop, Relay, Response, Server, Service,
    identity::OpenMode, serve,
};
use banyan_model::{Refusal, RequestPrimitive, ResponsePrimitive, Scl, StatusCode, saf::outward_uri};
use banyan_net::Peer;
use bytes::Bytes;
use http::{HeaderMap, Request};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use std::{
    future::pending,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    io::AsyncWriteExt,
    net::{TcpListener, TcpStream},
    sync::Semaphore,
};

/// A request that the other side received.
struct Got {
    /// `GET /m2m/x?a=b`
    line: String,
    headers: HeaderMap,
    body: Bytes,
}

/// The remote side: `silent` never responds, `large` returns 2,000 bytes, everything else is CREATED.
#[derive(Default)]
struct Far {
    got: Mutex<Vec<Got>>,
}

impl Service for Far {
    async fn call(&self, request: Request<Incoming>, _: &Peer) -> Response {
        let (head, body) = request.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        let line = format!("{} {}", head.method, head.uri);
        self.got.lock().unwrap().push(Got { line, headers: head.headers, body });
        let response = match head.uri.path().rsplit('/').next() {
            Some("silent") => pending().await,
            Some("large") => "x".repeat(2_000),
            _ => r#"{"container":{"id":"c"}}"#.to_owned(),
        };
        let response = http::Response::builder()
            .status(201)
            .header("Content-Type", "application/json")
            .header("Location", "http://gw.example.net/m2m/containers/c")
            .header("ETag", "\"e1\"")
            .header("Content-Encoding", "br")
            .header("Content-Disposition", "attachment; filename=log")
            .header("Vary", "Accept")
            .header("WWW-Authenticate", "Basic realm=meter")
            .header("Set-Cookie", "a=b")
            .body(Bytes::from(response).into());
        response.unwrap()
    }
}

/// Knows one reachable SCL, `gw-1` at gw.example.net, which is the far side, and one that is down. Requests below
/// `applications/a` go to that application.
#[derive(Clone)]
struct Near {
    far: SocketAddr,
    gone: SocketAddr,
    routed: Arc<Mutex<Vec<String>>>,
    /// URIs of the requests for another SCL that were handed over to be stored.
    stored: Arc<Mutex<Vec<String>>>,
}

impl Handler for Near {
    async fn handle(&self, request: RequestPrimitive) -> ResponsePrimitive {
        self.stored.lock().unwrap().extend(outward_uri(&request.target).map(str::to_owned));
        let below = request.target.to_string();
        let served = below.strip_prefix("/applications/a/");
        let retarget = served.map(|rest| format!("http://{}/meter/{rest}", self.far));
        ResponsePrimitive { retarget, ..ResponsePrimitive::status(StatusCode::Ok) }
    }

    async fn route(&self, uri: String) -> Result<Hop, Refusal> {
        self.routed.lock().unwrap().push(uri.clone());
        let hop = |authority, path: &str, host: &str| Hop {
            uri: format!("http://{authority}/m2m{path}"),
            host: Some(host.to_owned()),
            channel: None,
        };
        if let Some(path) = uri.strip_prefix("http://gw.example.net/m2m").or(uri.strip_prefix("/gw-1")) {
            return Ok(hop(self.far, path, "gw.example.net"));
        }
        match uri.strip_prefix("http://gone.example.net/m2m") {
            Some(path) => Ok(hop(self.gone, path, "gone.example.net")),
            None => Err(Refusal::new(StatusCode::NotFound, "no registered SCL has this address")),
        }
    }
}

struct World {
    far: Arc<Far>,
    near: Near,
    address: SocketAddr,
}

impl World {
    /// Starts an SCL for the authority `nscl:8080` that forwards at most `room` requests concurrently.
    async fn start(room: usize) -> World {
        let far = Arc::new(Far::default());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let far_address = listener.local_addr().unwrap();
        tokio::spawn(Server::default().serve(listener, Arc::clone(&far), pending()));
        let gone = {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            listener.local_addr().unwrap()
        };
        let near = Near { far: far_address, gone, routed: Arc::default(), stored: Arc::default() };
        let ours = Scl { authorities: vec!["nscl:8080".to_owned()], ..scl() };
        let mut config = Config::new(ours.clone());
        config.limits.bytes_max = 100;
        let relay = Relay {
            client: Client::new(ClientConfig { answer_bytes_max: 1_000, ..ClientConfig::default() }),
            caller: Caller { scl_id: "nscl".to_owned(), public_uri: "http://nscl:8080".to_owned() },
            timeout: Duration::from_secs(10),
            room: Arc::new(Semaphore::new(room)),
        };
        let binding = Binding::new(config, OpenMode { scl: ours }, near.clone()).with_relay(relay);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(listener, Server::default(), Arc::new(binding), pending()));
        World { far, near, address }
    }

    async fn ask(&self, request: &str) -> RawResponse {
        let mut socket = TcpStream::connect(self.address).await.unwrap();
        socket.write_all(&wire(request)).await.unwrap();
        RawResponse::read(read_to_end(&mut socket).await)
    }

    /// Returns the requests that reached the far side since the last call.
    fn got(&self) -> Vec<Got> {
        std::mem::take(&mut *self.far.got.lock().unwrap())
    }
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap())
}

#[tokio::test]
async fn another_scl_is_named_in_four_ways() {
    let world = World::start(8).await;
    let absolute = "http://gw.example.net/m2m/x";
    for (line, host, routed) in [
        ("http://gw.example.net/m2m/x?a=b", "nscl:8080", absolute),
        ("/m2m/x?a=b", "gw.example.net", absolute),
        ("/?a=b&targetID=http%3A%2F%2Fgw.example.net%2Fm2m%2Fx", "nscl:8080", absolute),
        ("/m2m/scls?targetID=http://gw.example.net/m2m/x&a=b", "nscl:8080", absolute),
        ("/gw-1/x?a=b", "nscl:8080", "/gw-1/x"),
    ] {
        let response = world.ask(&format!("GET {line} HTTP/1.1\nHost: {host}\nFrom: a")).await;
        assert_eq!(response.status, 201, "{line}: {response:?}");
        assert_eq!(std::mem::take(&mut *world.near.routed.lock().unwrap()), [routed], "{line}");
        let got = world.got();
        assert_eq!(got.len(), 1, "{line}");
        assert_eq!(got[0].line, "GET /m2m/x?a=b", "{line}");
        assert_eq!(text(&got[0].headers, "host"), Some("gw.example.net"), "{line}");
    }
}

#[tokio::test]
async fn a_forwarded_request_has_from_and_via_but_no_credentials_or_unknown_headers() {
    let world = World::start(8).await;
    let said = "From: /m2m/applications/a\nVia: 1.1 gscl-2\nContent-Type: application/json\nAccept: application/json\n\
                If-Match: \"e0\"\nX-etsi-rcat: 3\nX-etsi-groupRequestIdentifier: 0A\n\
                Authorization: Bearer secret\nCookie: a=b\nX-own: 1";
    for (verb, target, line) in [
        ("POST", "/m2m/containers", "POST /m2m/containers"),
        ("PUT", "/m2m/containers/c", "PUT /m2m/containers/c"),
    ] {
        let request = format!("{verb} {target} HTTP/1.1\nHost: gw.example.net\n{said}\n\n{{\"any\": [1]}}");
        assert_eq!(world.ask(&request).await.status, 201);
        let got = world.got().pop().unwrap();
        assert_eq!((got.line.as_str(), &got.body[..]), (line, &b"{\"any\": [1]}"[..]));
        for (name, value) in [
            ("from", Some("http://nscl:8080/m2m/applications/a")),
            ("via", Some("1.1 gscl-2, 1.1 nscl")),
            ("content-type", Some("application/json")),
            ("accept", Some("application/json")),
            ("if-match", Some("\"e0\"")),
            ("x-etsi-rcat", Some("3")),
            ("x-etsi-grouprequestidentifier", Some("0A")),
            ("authorization", None),
            ("cookie", None),
            ("x-own", None),
        ] {
            assert_eq!(text(&got.headers, name), value, "{verb}: {name}");
        }
    }
}

#[tokio::test]
async fn a_forwarded_write_without_a_body_has_content_length_zero() {
    let world = World::start(8).await;
    for (verb, length) in [("POST", Some("0")), ("PUT", Some("0")), ("GET", None)] {
        let request = format!("{verb} /m2m/x HTTP/1.1\nHost: gw.example.net\nFrom: a");
        assert_eq!(world.ask(&request).await.status, 201, "{verb}");
        assert_eq!(text(&world.got()[0].headers, "content-length"), length, "{verb}");
    }
}

#[tokio::test]
async fn a_request_that_tolerates_a_delay_is_stored_and_not_forwarded() {
    let world = World::start(8).await;
    let request = "GET /m2m/x HTTP/1.1\nHost: gw.example.net\nFrom: a\nX-etsi-trpdt: PT10M";
    assert_eq!(world.ask(request).await.status, 204);
    assert!(world.got().is_empty());
    assert_eq!(*world.near.stored.lock().unwrap(), ["http://gw.example.net/m2m/x"]);
}

#[tokio::test]
async fn a_response_is_returned_unchanged_except_for_unlisted_headers() {
    let world = World::start(8).await;
    let response = world.ask("DELETE /m2m/containers/c HTTP/1.1\nHost: gw.example.net\nFrom: a").await;
    assert_eq!((response.status, response.body.as_str()), (201, r#"{"container":{"id":"c"}}"#));
    for (name, value) in [
        ("content-type", Some("application/json")),
        ("location", Some("http://gw.example.net/m2m/containers/c")),
        ("etag", Some("\"e1\"")),
        ("content-encoding", Some("br")),
        ("content-disposition", Some("attachment; filename=log")),
        ("vary", Some("Accept")),
        ("www-authenticate", Some("Basic realm=meter")),
        ("set-cookie", None),
    ] {
        assert_eq!(response.header(name).as_deref(), value, "{name}");
    }
}

#[tokio::test]
async fn a_request_below_an_application_goes_to_the_application() {
    let world = World::start(8).await;
    let request = "GET /m2m/applications/a/led/1?x=y HTTP/1.1\nHost: nscl:8080\nFrom: b\nX-etsi-trpdt: PT10M";
    assert_eq!(world.ask(request).await.status, 201);
    let got = world.got().pop().unwrap();
    assert_eq!(got.line, "GET /meter/led/1?x=y");
    assert_eq!(text(&got.headers, "host"), Some(world.near.far.to_string().as_str()));
    assert_eq!(
        text(&got.headers, "from"),
        Some("http://nscl:8080/m2m/applications/b"),
        "it stays the requestingEntity (D-21)"
    );
    assert_eq!(text(&got.headers, "via"), Some("1.1 nscl"));
    assert_eq!(text(&got.headers, "x-etsi-trpdt"), Some("PT10M"));
    assert!(world.near.routed.lock().unwrap().is_empty());
}

#[tokio::test]
async fn a_request_that_cannot_be_forwarded_is_rejected_and_nothing_is_sent() {
    let world = World::start(8).await;
    let body = "x".repeat(101);
    for (request, status, named) in [
        (
            "GET /m2m/x HTTP/1.1\nHost: gw.example.net\nFrom: a\nVia: 1.1 nscl, 1.1 gscl-2".to_owned(),
            400,
            "Via: ",
        ),
        (
            "GET /m2m/applications/a/led HTTP/1.1\nHost: nscl:8080\nFrom: a\nVia: 1.0 other\nVia: 1.1 nscl"
                .to_owned(),
            400,
            "Via: ",
        ),
        ("GET /m2m/x HTTP/1.1\nHost: gone.example.net\nFrom: a".to_owned(), 502, "STATUS_BAD_GATEWAY"),
        ("GET /m2m/x HTTP/1.1\nHost: stranger.example.net\nFrom: a".to_owned(), 404, "no registered SCL"),
        (
            format!(
                "POST /m2m/x HTTP/1.1\nHost: gw.example.net\nFrom: a\nContent-Type: text/plain\n\n{body}"
            ),
            413,
            "larger than 100 bytes",
        ),
        ("GET /m2m/x HTTP/1.1\nHost: gw.example.net".to_owned(), 402, "requestingEntity: "),
    ] {
        let response = world.ask(&request).await;
        assert_eq!(response.status, status, "{request}: {response:?}");
        assert!(response.body.contains(named), "{request}: {response:?}");
        assert!(world.got().is_empty(), "{request}");
    }
}

#[tokio::test]
async fn a_timeout_is_504_and_an_oversized_response_is_502() {
    banyan_testkit::clock::use_accelerated(10);
    let world = World::start(8).await;
    for (path, status) in [("silent", 504), ("large", 502)] {
        let response = world.ask(&format!("GET /m2m/{path} HTTP/1.1\nHost: gw.example.net\nFrom: a")).await;
        assert_eq!(response.status, status, "{path}: {response:?}");
        assert_eq!(world.got().len(), 1);
    }
}

#[tokio::test]
async fn concurrent_forwarded_requests_are_limited() {
    let world = World::start(0).await;
    let response = world.ask("GET /m2m/x HTTP/1.1\nHost: gw.example.net\nFrom: a").await;
    assert_eq!(response.status, 503, "{response:?}");
    assert!(world.got().is_empty());
    assert_eq!(
        world.ask("GET /m2m/scls HTTP/1.1\nHost: nscl:8080\nFrom: a").await.status,
        204,
        "a local request still succeeds"
    );
}
