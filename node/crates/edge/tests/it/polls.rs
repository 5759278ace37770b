//! Long polls: how long an edge holds them, and when it acknowledges a message.

use super::*;
use banyan_testkit::wait::until;
use tokio::time::Instant;

const CHANNEL: &str = "/applications/na/notificationChannels/nc";
const POLL: &str =
    "GET /m2m/applications/na/notificationChannels/nc/poll HTTP/1.1\nFrom: /m2m/applications/na";

async fn edge(change: impl FnOnce(&mut Config)) -> (Node, Running) {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start_with(&node, change).await;
    until_ready(&edge).await;
    (node, edge)
}

async fn until_seen(node: &Node, line: &str) {
    until(line, || node.requests().iter().any(|request| request == line)).await;
}

fn confirmations(node: &Node) -> usize {
    node.requests().iter().filter(|line| line.starts_with("taken")).count()
}

#[tokio::test]
async fn a_message_uses_the_requested_format_and_is_acknowledged_once_it_is_sent() {
    let (node, edge) = edge(|_| {}).await;
    node.offer(7, "/m2m/containers/c/subscriptions/s");
    let response = ask(edge.http, POLL, "").await;
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    assert!(response.contains("content-length: ") && response.ends_with("</m2m:notify>"), "{response}");
    assert!(response.contains("<subscriptionReference>/m2m/containers/c/subscriptions/s<"), "{response}");
    until_seen(&node, &format!("taken 7 of {CHANNEL}")).await;

    node.offer(8, "/m2m/containers/c/subscriptions/s");
    let response = ask(edge.http, &format!("{POLL}\nAccept: application/json"), "").await;
    assert!(
        response.contains("content-type: application/json") && response.contains("\"notify\""),
        "{response}"
    );
    until_seen(&node, &format!("taken 8 of {CHANNEL}")).await;
    assert_eq!(confirmations(&node), 2);
}

#[tokio::test]
async fn a_poll_is_held_longer_than_a_request_and_ends_with_408() {
    banyan_testkit::clock::use_stepped();
    let (node, edge) = edge(|config| (config.request_timeout_ms, config.poll_timeout_ms) = (100, 700)).await;
    let start = Instant::now();
    let response = ask(edge.http, POLL, "").await;
    assert!(
        response.starts_with("HTTP/1.1 408") && response.contains("STATUS_REQUEST_TIMEOUT"),
        "{response}"
    );
    assert!(start.elapsed() >= Duration::from_millis(700));
    assert_eq!(confirmations(&node), 0);
    assert!(
        node.requests().iter().all(|line| line == &format!("poll {CHANNEL}/poll by /m2m/applications/na"))
    );
}

#[tokio::test]
async fn a_message_that_no_connection_received_is_not_acknowledged() {
    banyan_testkit::clock::use_stepped();
    let (node, edge) = edge(|_| {}).await;
    let mut socket = TcpStream::connect(edge.http).await.expect("a listener");
    let head = format!("{}\r\nHost: h\r\n\r\n", POLL.replace('\n', "\r\n"));
    socket.write_all(head.as_bytes()).await.expect("a reader");
    until_seen(&node, &format!("poll {CHANNEL}/poll by /m2m/applications/na")).await;
    drop(socket);
    // Closing the connection cancels the poll: the edge stops polling the node.
    let quiet = async {
        loop {
            let before = node.requests().len();
            tokio::time::sleep(Duration::from_millis(500)).await;
            if node.requests().len() == before {
                return;
            }
        }
    };
    timeout(Duration::from_secs(10), quiet).await.expect("the poll stops when its client disconnects");
    node.offer(7, "/m2m/containers/c/subscriptions/s");
    assert_eq!(confirmations(&node), 0);
    let response = ask(edge.http, POLL, "").await;
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    until_seen(&node, &format!("taken 7 of {CHANNEL}")).await;
}

/// The client behaves like `nc -N`, whose connection looks like that of a client that is gone.
#[tokio::test]
async fn a_half_closed_poll_gets_a_message_that_arrives_soon() {
    banyan_testkit::clock::use_stepped();
    let (node, edge) = edge(|_| {}).await;
    let poll = async || {
        let mut socket = TcpStream::connect(edge.http).await.expect("a listener");
        let head = format!("{}\r\nHost: h\r\n\r\n", POLL.replace('\n', "\r\n"));
        socket.write_all(head.as_bytes()).await.expect("a reader");
        socket.shutdown().await.expect("a reader");
        let mut reply = Vec::new();
        timeout(Duration::from_secs(10), socket.read_to_end(&mut reply))
            .await
            .expect("an end")
            .expect("text");
        response(&reply)
    };
    let reply = poll().await;
    assert!(reply.starts_with("HTTP/1.1 408") && reply.contains("poll again"), "{reply}");
    node.offer(7, "/m2m/containers/c/subscriptions/s");
    let reply = poll().await;
    assert!(reply.starts_with("HTTP/1.1 200") && reply.ends_with("</m2m:notify>"), "{reply}");
    until_seen(&node, &format!("taken 7 of {CHANNEL}")).await;
}

#[tokio::test]
async fn polls_have_their_own_limit_and_are_released_when_the_edge_stops() {
    banyan_testkit::clock::use_stepped();
    let (node, edge) = edge(|config| config.limits.polls_max = 1).await;
    let address = edge.http;
    let poll = tokio::spawn(async move { ask(address, POLL, "").await });
    until_seen(&node, &format!("poll {CHANNEL}/poll by /m2m/applications/na")).await;
    let response = ask(edge.http, POLL, "").await;
    assert!(response.starts_with("HTTP/1.1 503") && response.contains("retry-after: 1"), "{response}");
    let response = ask(edge.http, &format!("{CREATE}\nFrom: /m2m/applications/a"), "21.5").await;
    assert!(response.starts_with("HTTP/1.1 201"), "{response}");
    edge.stop.send(()).expect("running");
    let response = timeout(Duration::from_secs(5), poll).await.expect("released").expect("no panic");
    assert!(response.starts_with("HTTP/1.1 408"), "{response}");
    timeout(Duration::from_secs(10), edge.task).await.expect("it stops").expect("no panic");
}
