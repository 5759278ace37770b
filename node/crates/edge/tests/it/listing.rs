//! Long listings, fetched page by page from the current leader.

use super::*;

const LIST: &str = "GET /m2m/containers HTTP/1.1\nFrom: /m2m/applications/a";

async fn edge(change: impl FnOnce(&mut Config)) -> (Node, Running) {
    let node = Node::without_map().await;
    node.publish_map();
    let edge = start_with(&node, change).await;
    until_ready(&edge).await;
    (node, edge)
}

fn entries(response: &str) -> usize {
    response.matches("<m2m:namedReference id=\"c").count()
}

#[tokio::test]
async fn a_single_page_is_sent_whole_and_a_longer_listing_is_streamed() {
    let (node, edge) = edge(|_| {}).await;
    node.list(10, 1);
    let response = ask(edge.http, LIST, "").await;
    assert!(response.contains("content-length: ") && entries(&response) == 10, "{response}");

    node.list(95, 10);
    let response = ask(edge.http, LIST, "").await;
    assert!(
        response.starts_with("HTTP/1.1 200") && response.contains("transfer-encoding: chunked"),
        "{response}"
    );
    assert_eq!(entries(&response), 95);
    assert!(response.ends_with("</m2m:containers>\r\n0\r\n\r\n"), "{response}");
    assert_eq!(node.requests().len(), 1 + 10, "a page is a request");
}

#[tokio::test]
async fn a_listing_is_aborted_when_a_later_page_fails() {
    let (node, edge) = edge(|_| {}).await;
    // After five pages, the collection is deleted or the reader loses its permission.
    node.list(95, 5);
    let response = ask(edge.http, LIST, "").await;
    assert_eq!(entries(&response), 50);
    assert!(!response.contains("</m2m:containers>") && !response.ends_with("0\r\n\r\n"), "{response}");
}

#[tokio::test]
async fn long_listings_are_limited_and_release_their_permit() {
    let (node, edge) = edge(|config| config.limits.listings_max = 1).await;
    // More than the kernel's buffers hold, for a client that does not read it.
    node.list(1_000_000, usize::MAX);
    let mut idle = TcpStream::connect(edge.http).await.expect("a listener");
    let head = format!("{}\r\nHost: h\r\n\r\n", LIST.replace('\n', "\r\n"));
    idle.write_all(head.as_bytes()).await.expect("a reader");
    let mut some = [0; 64];
    idle.read_exact(&mut some).await.expect("a response");
    let response = ask(edge.http, LIST, "").await;
    assert!(response.starts_with("HTTP/1.1 503") && response.contains("retry-after: 1"), "{response}");
    drop(idle);
    node.list(95, usize::MAX);
    let retries = async {
        while !ask(edge.http, LIST, "").await.starts_with("HTTP/1.1 200") {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(Duration::from_secs(10), retries).await.expect("the permit is released");
}
