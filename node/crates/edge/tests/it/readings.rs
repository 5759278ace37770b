//! Readings of a container, page by page from the current leader.

use super::*;

async fn edge() -> (Node, Running) {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start(&node).await;
    until_ready(&edge).await;
    (node, edge)
}

async fn readings(edge: &Running, query: &str) -> String {
    let request = format!("GET /m2m/containers/c/readings?{query} HTTP/1.1\nFrom: /m2m/applications/a");
    ask(edge.http, &request, "").await
}

/// Returns the values in a response, which are numbers starting at 1.
fn values(response: &str) -> Vec<usize> {
    response.lines().filter_map(|line| line.split(',').nth(2)?.parse().ok()).collect()
}

#[tokio::test]
async fn selected_readings_are_streamed_page_by_page() {
    let (node, edge) = edge().await;
    node.list(10, 1);
    let response = readings(&edge, "format=csv").await;
    assert!(
        response.contains("content-length: ") && response.ends_with("2026-12-23T12:10:00Z,,10,\n"),
        "{response}"
    );
    node.list(95, 10);
    let response = readings(&edge, "format=csv").await;
    assert!(
        response.starts_with("HTTP/1.1 200") && response.contains("transfer-encoding: chunked"),
        "{response}"
    );
    assert_eq!(values(&response), (1..=95).collect::<Vec<_>>());
    assert!(response.ends_with("\r\n0\r\n\r\n"), "{response}");
    assert_eq!(node.requests().len(), 1 + 10, "a page is a request");
}

#[tokio::test]
async fn the_newest_readings_need_one_page_and_a_limit_adds_a_next_link() {
    let (node, edge) = edge().await;
    node.list(95, usize::MAX);
    assert_eq!(values(&readings(&edge, "newest=3&format=csv").await), [95, 94, 93]);
    assert_eq!(node.requests().len(), 1);
    let response = readings(&edge, "limit=12&format=csv").await;
    assert_eq!(values(&response), (1..=12).collect::<Vec<_>>());
    let next = "link: <http://h/m2m/containers/c/readings?limit=12&format=csv&since=2026-12-23T12:13:00Z>; rel=\"next\"";
    assert!(response.contains(next), "{response}");
    assert!(!readings(&edge, "limit=95&format=csv").await.contains("link: "));
}

#[tokio::test]
async fn a_response_with_readings_is_aborted_when_a_later_page_fails() {
    let (node, edge) = edge().await;
    node.list(95, 5);
    let response = readings(&edge, "format=csv").await;
    // The last reading of a page is held back, because the next page may have more with the same time.
    assert_eq!(values(&response).len(), 49);
    assert!(!response.ends_with("0\r\n\r\n"), "{response}");
    assert!(readings(&edge, "").await.starts_with("HTTP/1.1 404"));
}
