//! Live streams: where they resume, how many are allowed, and how they close.

use super::*;

const STREAM: &str =
    "GET /m2m/containers/c/readings HTTP/1.1\nFrom: /m2m/applications/a\nAccept: text/event-stream";

#[tokio::test]
async fn a_stream_resumes_after_the_last_event_until_the_edge_stops() {
    banyan_testkit::clock::use_stepped();
    let node = Node::without_map().await;
    node.publish_map();
    node.list(5, usize::MAX);
    let edge = start_with(&node, |config| config.limits.streams_max = 1).await;
    until_ready(&edge).await;
    let address = edge.http;
    // Resume after the third of the five instances.
    let request = format!("{STREAM}\nLast-Event-ID: 1a2a2c88520-3");
    let stream = tokio::spawn(async move { ask(address, &request, "").await });
    let observing = async {
        while !node.requests().contains(&"observe".to_owned()) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(10), observing).await.expect("a watch opens");

    let requests = node.requests();
    let response = ask(edge.http, STREAM, "").await;
    assert_eq!(node.requests(), requests, "a stream above the limit does not reach the node");
    assert!(response.starts_with("HTTP/1.1 503") && response.contains("retry-after: 5"), "{response}");
    let response = ask(edge.http, &format!("{CREATE}\nFrom: /m2m/applications/a"), "21.5").await;
    assert!(response.starts_with("HTTP/1.1 201"), "{response}");
    let metrics = get(edge.admin, "/metrics").await;
    for line in
        ["banyan_edge_live_streams 1\n", "banyan_edge_refused_total{limit=\"limits.streams_max\"} 1\n"]
    {
        assert!(metrics.contains(line), "{line} is not in {metrics}");
    }

    edge.stop.send(()).expect("running");
    let response = timeout(Duration::from_secs(5), stream).await.expect("it ends").expect("no panic");
    let values: Vec<&str> =
        response.lines().filter_map(|line| line.split_once("\"value\":")).map(|(_, value)| value).collect();
    assert_eq!(values, ["4}", "5}"], "{response}");
    assert!(!response.contains("event: ") && response.ends_with("\r\n0\r\n\r\n"), "{response}");
    timeout(Duration::from_secs(10), edge.task).await.expect("it stops").expect("no panic");
}
