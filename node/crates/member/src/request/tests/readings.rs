//! Readings: their address, deduplication, and the responses that the leader gives without a log entry.

use super::*;
use banyan_model::{
    primitive::Correlation,
    readings::{MeasuredSpan, ReadingsOrder, ReadingsQuery, ReadingsRequest},
};
use banyan_proto::release::{Feature, Release};

const ADDRESS: &str = "/containers/c/readings";

fn store(first: i64, text: &'static str) -> RequestPrimitive {
    let span = MeasuredSpan { first: Timestamp(first), last: Timestamp(first + 9) };
    RequestPrimitive {
        target: path_of(ADDRESS),
        readings: Some(ReadingsRequest::Store { span: Some(span), once: false, is_retained: false }),
        ..create_instance("c", text)
    }
}

fn read() -> RequestPrimitive {
    let newest = ReadingsQuery { order: ReadingsOrder::NewestFirst, ..ReadingsQuery::default() };
    RequestPrimitive { readings: Some(ReadingsRequest::Read(newest)), ..retrieve(ADDRESS) }
}

/// Returns a node whose shard uses readings.
async fn leading() -> Node {
    let node = Node::leading(1, |_, _| {}).await;
    node.create_container("c").await;
    node.shard_of("/containers/c").group().enable(vec![Feature::Readings.into()]).await.unwrap();
    node
}

/// Returns a request like those that the MQTT handler sends.
fn message(span: Option<MeasuredSpan>, is_retained: bool) -> RequestPrimitive {
    let readings = Some(ReadingsRequest::Store { span, once: true, is_retained });
    RequestPrimitive { readings, ..create_instance("c", "1") }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn during_an_upgrade_a_request_that_needs_a_feature_is_rejected_with_the_reason() {
    let node = Node::leading(1, |_, _| {}).await;
    node.create_container("c").await;
    let onem2m = RequestPrimitive { onem2m: Some(Box::default()), ..retrieve("/containers/c") };
    let timed = message(Some(MeasuredSpan::at(Timestamp(5))), false);
    for request in [store(0, "1"), timed, message(None, true), onem2m] {
        let response = node.ask(&request).await;
        assert_eq!(response.status, StatusCode::ServiceUnavailable, "{request:?}");
        assert!(response.info.contains("upgrade") && response.retry_after_ms.is_some(), "{response:?}");
    }
    let ordinary = RequestPrimitive { target: path_of("/containers/c/contentInstances"), ..store(0, "1") };
    for request in [ordinary, message(None, false)] {
        assert_eq!(node.ask(&request).await.status, StatusCode::Created);
    }
    let Body::Readings(page) = node.ask(&read()).await.body else { panic!("no page") };
    assert_eq!(page.instances.iter().map(|instance| instance.span).collect::<Vec<_>>(), [None, None]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_shard_delays_writes_until_its_log_has_the_features() {
    let node = Node::leading(1, |_, _| {}).await;
    node.create_container("c").await;
    let features = Release::this().features;
    node.views.send_modify(|view| {
        let map = view.as_ref().unwrap().map.clone();
        let state = v1::DirectoryState { features: features.clone(), ..Default::default() };
        *view = Some(Arc::new(View { state, map }));
    });
    let requests = [store(0, "1"), message(None, true), create_instance("c", "1")];
    for request in &requests {
        let response = node.send(request, new_id(), DEADLINE_MS).await.unwrap();
        assert!(
            matches!(response, What::NotLeader(v1::NotLeader { leader, .. }) if leader == ME.0),
            "{response:?}"
        );
    }
    node.shard_of("/containers/c").group().enable(features).await.unwrap();
    for request in &requests {
        assert_eq!(node.ask(request).await.status, StatusCode::Created);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_that_does_not_support_readings_does_not_find_them() {
    let node = leading().await;
    for mut request in [store(0, "1"), read()] {
        request.readings = None;
        assert_eq!(node.ask(&request).await.status, StatusCode::NotFound);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_is_a_duplicate_only_until_one_of_its_readings_is_replaced() {
    let node = leading().await;
    for (step, (text, expected)) in [
        (r#"{"a":1,"b":1}"#, StatusCode::Created),
        // A reading with another name, or with the same value, replaces no earlier reading.
        (r#"{"c":2}"#, StatusCode::Created),
        (r#"{"a":1}"#, StatusCode::Created),
        (r#"{"a":1,"b":1}"#, StatusCode::Ok),
        (r#"{"b":2}"#, StatusCode::Created),
        (r#"{"a":1,"b":1}"#, StatusCode::Created),
        (r#"{"a":1,"b":1}"#, StatusCode::Ok),
        (r#"{"b":2}"#, StatusCode::Created),
        (r#"{"c":2}"#, StatusCode::Ok),
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(node.ask(&store(100, text)).await.status, expected, "step {step}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_duplicate_gets_the_original_address_without_a_log_entry() {
    let node = leading().await;
    let first = node.ask(&store(100, "1")).await;
    assert_eq!(first.status, StatusCode::Created, "{}", first.info);
    assert_eq!(node.ask(&store(0, "2")).await.status, StatusCode::Created);
    let shard = node.shard_of("/containers/c");
    let (entries, _) = shard.metrics().commits.total();
    let second = node.ask(&store(100, "1")).await;
    assert_eq!((second.status, second.resource_uri), (StatusCode::Ok, first.resource_uri));
    assert_eq!(shard.metrics().commits.total().0, entries);
    let response = node.ask(&read()).await;
    let Body::Readings(page) = response.body else { panic!("no page") };
    let contents: Vec<_> = page.instances.iter().map(|instance| &instance.content.bytes[..]).collect();
    assert_eq!(contents, [b"1", b"2"], "the newest first");
    assert!(response.etag.is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_same_readings_sent_concurrently_are_stored_once() {
    let node = leading().await;
    let responses =
        futures_util::future::join_all((0..8).map(|_| async { node.ask(&store(0, "1")).await })).await;
    let created = responses.iter().filter(|response| response.status == StatusCode::Created).count();
    let repeated = responses.iter().filter(|response| response.status == StatusCode::Ok).count();
    assert_eq!((created, repeated), (1, 7));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readings_cannot_be_queried_asynchronously() {
    let node = leading().await;
    let correlation = Some(Correlation { id: "9001".to_owned(), contact: None });
    let response = node.ask(&RequestPrimitive { correlation, ..read() }).await;
    assert_eq!(response.status, StatusCode::NotImplemented);
}
