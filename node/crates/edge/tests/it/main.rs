//! Black-box tests of an edge: HTTP clients in front, a fake node behind, and a subscriber.

mod console;
mod guard;
mod listeners;
mod listing;
mod live;
mod mid;
mod node;
mod polls;
mod readings;
mod tokens;

use banyan_edge::{Addresses, Config, Edge};
use banyan_testkit::{http::Connection, wait::until_async};
use node::Node;
use std::{net::SocketAddr, process::Command, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::oneshot,
    task::JoinHandle,
    time::timeout,
};

struct Running {
    addresses: Addresses,
    http: SocketAddr,
    admin: SocketAddr,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

async fn start(node: &Node) -> Running {
    start_with(node, |_| {}).await
}

async fn start_with(node: &Node, change: impl FnOnce(&mut Config)) -> Running {
    let any = "127.0.0.1:0".parse().expect("an address");
    let mut config = Config {
        listen: Some(any),
        admin: Some(any),
        nodes: vec![node.address.clone()],
        plaintext: true,
        open: true,
        public_uri: Some("http://nscl.example.com".to_owned()),
        drain_timeout_ms: 5_000,
        ..Config::default()
    };
    change(&mut config);
    let edge = Edge::bind(config).await.expect("free ports");
    let addresses = edge.addresses();
    let (stop, stopped) = oneshot::channel::<()>();
    let task = tokio::spawn(async move {
        let shutdown = async move {
            let _ = stopped.await;
        };
        edge.serve(shutdown).await.expect("valid settings");
    });
    let bound = |address: Option<SocketAddr>| address.expect("bound");
    Running { addresses, http: bound(addresses.http), admin: bound(addresses.admin), stop, task }
}

/// Sends a request with these header lines and returns the whole response.
async fn ask(address: SocketAddr, lines: &str, body: &str) -> String {
    let mut socket = TcpStream::connect(address).await.expect("a listener");
    let length = body.len();
    let head = lines.replace('\n', "\r\n");
    let request = format!("{head}\r\nHost: h\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}");
    socket.write_all(request.as_bytes()).await.expect("a reader");
    let mut reply = Vec::new();
    socket.read_to_end(&mut reply).await.expect("a response");
    response(&reply)
}

/// Returns a response as text, with the names of its headers in lower case.
fn response(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes).into_owned();
    let Some((head, body)) = text.split_once("\r\n\r\n") else { return text };
    let lines = head.split("\r\n").map(|line| match line.split_once(": ") {
        Some((name, value)) => format!("{}: {value}", name.to_ascii_lowercase()),
        None => line.to_owned(),
    });
    format!("{}\r\n\r\n{body}", lines.collect::<Vec<_>>().join("\r\n"))
}

async fn get(address: SocketAddr, path: &str) -> String {
    ask(address, &format!("GET {path} HTTP/1.1"), "").await
}

async fn until_ready(edge: &Running) {
    let is_ready = async || get(edge.admin, "/readyz").await.starts_with("HTTP/1.1 200");
    until_async("the edge is ready", is_ready).await;
}

/// Returns the exit code of `--ready`, and whether it reported that there is no map.
async fn ready(admin: SocketAddr) -> (Option<i32>, bool) {
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_banyan-edge"));
    let output = command.args(["--ready", "--admin", &admin.to_string()]).env_remove("RUST_LOG").output();
    let output = output.await.expect("the binary runs");
    (output.status.code(), String::from_utf8_lossy(&output.stderr).contains("no shard map yet"))
}

const CREATE: &str = "POST /m2m/containers/c/contentInstances HTTP/1.1\nContent-Type: text/plain";

#[tokio::test]
async fn requests_are_accepted_once_the_cluster_is_known() {
    let node = Node::without_map().await;
    let edge = start(&node).await;
    let early = ask(edge.http, &format!("{CREATE}\nFrom: a"), "21.5").await;
    assert!(early.starts_with("HTTP/1.1 503") && early.contains("retry-after: 1"), "{early}");
    assert!(early.contains("STATUS_SERVICE_UNAVAILABLE"), "{early}");
    assert!(get(edge.admin, "/healthz").await.starts_with("HTTP/1.1 200"));
    assert!(ask(edge.admin, "HEAD /healthz HTTP/1.1", "").await.starts_with("HTTP/1.1 200"));
    let response = ask(edge.admin, "POST /healthz HTTP/1.1", "").await;
    assert!(
        response.starts_with("HTTP/1.1 405") && response.contains("\r\nallow: GET, HEAD\r\n"),
        "{response}"
    );
    assert!(get(edge.admin, "/readyz").await.starts_with("HTTP/1.1 503"));
    assert_eq!(ready(edge.admin).await, (Some(1), true));

    node.publish_map();
    until_ready(&edge).await;
    assert_eq!(ready(edge.admin).await, (Some(0), false));
    let response = ask(edge.http, &format!("{CREATE}\nFrom: /m2m/applications/a"), "21.5").await;
    assert!(response.starts_with("HTTP/1.1 201"), "{response}");
    assert!(response.contains("location: http://h/m2m/containers/c/contentInstances/ci-1\r\n"), "{response}");
    assert_eq!(node.requests(), ["Create /containers/c/contentInstances by /m2m/applications/a"]);
    let response = ask(edge.http, CREATE, "21.5").await;
    assert!(response.starts_with("HTTP/1.1 402") && response.contains("requestingEntity"), "{response}");

    let metrics = get(edge.admin, "/metrics").await;
    for line in [
        "banyan_edge_ready 1\n",
        "banyan_edge_requests_total{reference_point=\"mIa\",method=\"POST\",status=\"201\"} 1\n",
        "banyan_edge_requests_total{reference_point=\"mIa\",method=\"POST\",status=\"402\"} 1\n",
        "banyan_edge_requests_total{reference_point=\"mIa\",method=\"POST\",status=\"503\"} 1\n",
        "banyan_edge_request_seconds_count{reference_point=\"mIa\",method=\"POST\"} 3\n",
        "banyan_edge_connections{listener=\"listen\"} 0\n",
    ] {
        assert!(metrics.contains(line), "{line} is not in\n{metrics}");
    }
    edge.stop.send(()).expect("running");
    timeout(Duration::from_secs(10), edge.task).await.expect("it stops").expect("no panic");
    assert!(TcpStream::connect(edge.http).await.is_err() && TcpStream::connect(edge.admin).await.is_err());
}

#[tokio::test]
async fn idle_connections_to_the_admin_port_leave_capacity_for_others() {
    banyan_testkit::clock::use_stepped();
    let node = Node::without_map().await;
    let edge = start(&node).await;
    let mut idle = Vec::new();
    for _ in 0..100 {
        // Some connections are reset before the client knows that they exist.
        idle.extend(TcpStream::connect(edge.admin).await);
    }
    let mut open = 0;
    for connection in &mut idle {
        let result = timeout(Duration::from_millis(20), connection.read(&mut [0])).await;
        open += usize::from(result.is_err());
    }
    assert_eq!(open, 64, "the limit per source");
    drop(idle);
    let retries = async {
        loop {
            tokio::time::sleep(Duration::from_millis(10)).await;
            let Ok(socket) = TcpStream::connect(edge.admin).await else { continue };
            let request = b"GET /healthz HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n";
            if Connection::over(socket)
                .send(request, false)
                .await
                .is_ok_and(|response| response.status == 200)
            {
                return;
            }
        }
    };
    timeout(Duration::from_secs(10), retries).await.expect("connections are accepted again");
}

#[tokio::test]
async fn an_early_request_waits_for_the_cluster() {
    banyan_testkit::clock::use_stepped();
    let node = Node::without_map().await;
    let edge = start(&node).await;
    let create = format!("{CREATE}\nFrom: /m2m/applications/a");
    let early = ask(edge.http, &create, "21.5");
    let found = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        node.publish_map();
    };
    let (created, ()) = tokio::join!(early, found);
    assert!(created.starts_with("HTTP/1.1 201"), "{created}");
}

#[tokio::test]
async fn a_notification_is_delivered_and_its_result_reaches_the_node() {
    banyan_testkit::clock::use_stepped();
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start(&node).await;
    let subscriber = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let contact = format!("http://{}/notify", subscriber.local_addr().expect("bound"));
    node.deliver(9, &contact).await;

    let (mut socket, _) =
        timeout(Duration::from_secs(10), subscriber.accept()).await.expect("a delivery").expect("a socket");
    let mut request = String::new();
    while !request.contains("</m2m:notify>") {
        let mut chunk = [0; 4_096];
        let length = socket.read(&mut chunk).await.expect("a request");
        assert!(length > 0, "truncated: {request}");
        request.push_str(&String::from_utf8_lossy(&chunk[..length]));
    }
    assert!(request.starts_with("POST /notify HTTP/1.1"), "{request}");
    for text in [
        "From: http://nscl.example.com/m2m\r\n",
        "Content-Type: application/xml\r\n",
        "<m2m:statusCode>STATUS_OK</m2m:statusCode>",
        "<subscriptionReference>http://nscl.example.com/m2m/containers/c/subscriptions/s</subscriptionReference>",
    ] {
        assert!(request.contains(text), "{text} is not in\n{request}");
    }
    // The edge is stopped before the subscriber responds, and the result still reaches the node.
    edge.stop.send(()).expect("running");
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert!(!edge.task.is_finished(), "a delivery is in flight");
    socket.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.expect("a reader");
    assert_eq!(node.result().await, (9, 204));
    timeout(Duration::from_secs(10), edge.task).await.expect("it stops").expect("no panic");
}

#[tokio::test]
async fn an_edge_that_is_dropped_closes_its_streams() {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start(&node).await;
    let wait_for_stream = async |expected| {
        let changed = async {
            while node.has_stream() != expected {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(Duration::from_secs(10), changed).await
    };
    wait_for_stream(true).await.expect("a stream opens");
    edge.task.abort();
    wait_for_stream(false).await.expect("the stream ends");
}

#[test]
fn check_reports_whether_the_settings_are_valid() {
    let check = |arguments: &[&str]| {
        let edge = Command::new(env!("CARGO_BIN_EXE_banyan-edge"))
            .args(["--check", "--listen", "127.0.0.1:0", "--plaintext"])
            .args(arguments)
            .env_remove("RUST_LOG")
            .output()
            .expect("the binary runs");
        let text = [edge.stdout, edge.stderr].concat();
        (edge.status.code(), String::from_utf8_lossy(&text).into_owned())
    };
    let (code, said) = check(&["--node", "127.0.0.1:1", "--open"]);
    assert_eq!((code, said.trim()), (Some(0), "settings are valid"));
    for (arguments, expected) in [
        (&["--open"][..], "nodes"),
        (&["--node", "127.0.0.1:1"], "credentials"),
        (&["--node", "nowhere", "--open"], "nowhere"),
        (&["--node", "127.0.0.1:1", "--open", "--config", "/absent.toml"], "/absent.toml"),
    ] {
        let (code, said) = check(arguments);
        assert_eq!(code, Some(1), "{arguments:?}: {said}");
        assert!(said.contains(expected), "{arguments:?}: {said}");
    }
}
