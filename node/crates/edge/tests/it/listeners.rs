//! The connections of a listener: their limits, and how they are drained.

use super::*;
use banyan_testkit::wait::until;

const POLL: &str =
    "GET /m2m/applications/na/notificationChannels/nc/poll HTTP/1.1\nFrom: /m2m/applications/na";
const STREAM: &str =
    "GET /m2m/containers/c/readings HTTP/1.1\nFrom: /m2m/applications/a\nAccept: text/event-stream";

async fn edge(change: impl FnOnce(&mut Config)) -> (Node, Running) {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start_with(&node, change).await;
    until_ready(&edge).await;
    (node, edge)
}

async fn until_metric(admin: SocketAddr, line: &str) {
    until_async(line, async || get(admin, "/metrics").await.lines().any(|found| found == line)).await;
}

async fn connect(address: SocketAddr, count: usize) -> Vec<TcpStream> {
    let mut connections = Vec::new();
    for _ in 0..count {
        connections.push(TcpStream::connect(address).await.expect("a listener"));
    }
    connections
}

#[tokio::test]
async fn a_drain_ends_the_oldest_poll_and_stream_while_newer_connections_are_served() {
    let (node, edge) = edge(|config| {
        config.drain_period_ms = 60_000;
        config.limits.header_timeout_ms = 60_000;
    })
    .await;
    node.list(5, usize::MAX);
    let Running { http, admin, .. } = edge;
    let [poll, stream] = [POLL, STREAM].map(|request| tokio::spawn(ask(http, request, "")));
    for start in ["poll ", "observe"] {
        until(start, || node.requests().iter().any(|request| request.starts_with(start))).await;
    }
    let mut idle = connect(http, 500).await;
    until_metric(admin, "banyan_edge_connections{listener=\"listen\"} 502").await;

    edge.stop.send(()).expect("running");
    let response = poll.await.expect("no panic");
    assert!(response.starts_with("HTTP/1.1 408"), "{response}");
    let response = stream.await.expect("no panic");
    assert!(response.ends_with("\r\n0\r\n\r\n"), "{response}");
    assert!(get(admin, "/readyz").await.contains("stopping"));
    TcpStream::connect(http).await.expect_err("the port is closed");

    let newest = idle.last_mut().expect("a connection");
    newest.write_all(b"GET /m2m HTTP/1.1\r\nHost: h\r\nFrom: /m2m\r\n\r\n").await.expect("a reader");
    let mut head = [0; 1_024];
    let length = newest.read(&mut head).await.expect("a response");
    let head = super::response(&head[..length]);
    assert!(head.starts_with("HTTP/1.1 ") && !head.contains("connection: close"), "{head}");
    drop(idle);
    edge.task.await.expect("no panic");
}

#[tokio::test]
async fn a_full_listener_is_counted_beside_its_limit() {
    let (_node, edge) = edge(|config| config.limits.connections_max = 3).await;
    until_metric(edge.admin, "banyan_edge_connections_max{listener=\"listen\"} 3").await;
    let _first = connect(edge.http, 2).await;
    until_metric(edge.admin, "banyan_edge_connections{listener=\"listen\"} 2").await;
    until_metric(edge.admin, "banyan_edge_listener_full_total{listener=\"listen\"} 0").await;
    let _last = connect(edge.http, 1).await;
    until_metric(edge.admin, "banyan_edge_listener_full_total{listener=\"listen\"} 1").await;
}

#[tokio::test]
async fn only_a_proxied_listener_has_no_limits_per_source() {
    for (proxied, open, rejected) in [("listen", 3, 0), ("mqtt.listen", 1, 2)] {
        let (_node, edge) = edge(|config| {
            config.limits.source_connections_max = 1;
            config.limits.proxied_listeners = vec![proxied.to_owned()];
        })
        .await;
        // The reset of a rejected connection can arrive before `connect` returns.
        let _connections = futures_util::future::join_all([edge.http; 3].map(TcpStream::connect)).await;
        until_metric(edge.admin, &format!("banyan_edge_connections{{listener=\"listen\"}} {open}")).await;
        let limit = "limit=\"limits.source_connections_max\"";
        until_metric(edge.admin, &format!("banyan_edge_refused_total{{{limit}}} {rejected}")).await;
    }
}
