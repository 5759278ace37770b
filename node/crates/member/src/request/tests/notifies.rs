//! Notifications to containers of this SCL, sent as if by another shard's dispatcher.

use super::*;
use banyan_codec::{Format, encode_representation, notify_body};
use banyan_model::readings::{MeasuredSpan, ReadingsQuery, ReadingsRequest};
use banyan_proto::release::Release;

const COPY: &str = "/containers/copy/contentInstances";

/// Returns a notification with the whole content of a container.
async fn notify_of(node: &Node, container: &str, format: Format) -> RequestPrimitive {
    let whole = node.ask(&retrieve(&format!("/containers/{container}/contentInstances"))).await;
    let document = encode_representation(format, &representation(whole));
    let notify =
        notify_body(format, StatusCode::Ok, banyan_codec::NotifyContent::Document(document), "/m2m/s");
    request(Method::Notify, COPY, Body::Message(notify))
}

async fn kept(node: &Node) -> Vec<(String, Option<Timestamp>, Bytes)> {
    let whole = representation(node.ask(&retrieve(COPY)).await);
    let Some(Value::Struct(all)) = whole.get("contentInstanceCollection") else { panic!("{whole:?}") };
    let one = |value: &Value| {
        let Value::Resource(one) = value else { panic!("{value:?}") };
        let Some(Value::Content(content)) = one.get("content") else { panic!("{one:?}") };
        (one.text("id").unwrap().to_owned(), one.datetime("creationTime"), content.bytes.clone())
    };
    all.all("contentInstance").map(one).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_notified_container_mirrors_the_instances_of_the_source() {
    let node = Node::leading(2, |_, _| {}).await;
    for name in ["c", "copy"] {
        node.create_container(name).await;
    }
    let mut named = create_instance("c", "2");
    if let Body::Representation(instance) = &mut named.body {
        instance.set("id", Value::Text("two".to_owned()));
    }
    for create in [create_instance("c", "1"), named, create_instance("c", "3")] {
        assert_eq!(node.ask(&create).await.status, StatusCode::Created);
    }
    let notify = notify_of(&node, "c", Format::Xml).await;
    let uri = format!("/m2m{COPY}");
    let deadline = Instant::now() + PATIENCE;
    let id = RequestId { session: 8, sequence: 5, acked_below: 5 };
    for _ in 0..2 {
        let stored = node.router.call_as(&uri, id, notify.clone(), deadline).await;
        assert_eq!(stored.status, StatusCode::Ok, "{}", stored.info);
    }
    let copied = kept(&node).await;
    let texts: Vec<&Bytes> = copied.iter().map(|(_, _, text)| text).collect();
    assert_eq!(texts, ["1", "2", "3"]);
    let names: Vec<&str> = copied.iter().map(|(name, _, _)| name.as_str()).collect();
    assert_eq!(names, ["ci-0000000000000001", "two", "ci-0000000000000003"]);

    // Without an entry in the reply table, or from another source: existing instances are not stored again.
    let json = notify_of(&node, "c", Format::Json).await;
    assert_eq!(node.ask(&json).await.status, StatusCode::Ok);
    assert_eq!(kept(&node).await, copied);
}

/// The response is lost each time, as if the dispatcher's node had crashed, so only the id identifies a retry.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_notification_whose_response_was_lost_is_stored_once() {
    let node = Node::leading(1, |_, _| {}).await;
    node.create_container("copy").await;
    let bare = notify_body(Format::Xml, StatusCode::Ok, banyan_codec::NotifyContent::Nothing, "/m2m/s");
    let bare = request(Method::Notify, COPY, Body::Message(bare));
    let queue = path_of("/containers/c/subscriptions/s");
    for sequence in [7, 7, 8] {
        let id = banyan_model::outbox::delivery_id(&queue, 7, sequence);
        drop(node.send(&bare, id, DEADLINE_MS));
    }
    let mut found = 0;
    let deadline = Instant::now() + PATIENCE;
    while found < 2 {
        assert!(Instant::now() < deadline, "{found} stored");
        found = kept(&node).await.len();
    }
    for sequence in [7, 8] {
        let id = banyan_model::outbox::delivery_id(&queue, 7, sequence);
        let stored = response(node.send(&bare, id, DEADLINE_MS).await.unwrap());
        assert_eq!(stored.status, StatusCode::Ok);
    }
    assert_eq!(kept(&node).await.len(), 2);
}

/// Returns a notification with one instance that was created at 9,000 ms.
fn forwarded(text: &'static str, search_strings: &[&str]) -> RequestPrimitive {
    let Body::Representation(mut instance) = create_instance("c", text).body else { panic!("no instance") };
    instance.set("creationTime", Value::Datetime(Timestamp(9_000)));
    instance.set("searchStrings", Value::List(search_strings.iter().map(|&text| text.to_owned()).collect()));
    let document = banyan_codec::NotifyContent::Document(encode_representation(Format::Json, &instance));
    request(
        Method::Notify,
        COPY,
        Body::Message(notify_body(Format::Json, StatusCode::Ok, document, "/m2m/s")),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forwarded_readings_keep_their_times() {
    const LABEL: &str = "measured:1970-01-01T00:00:05Z/1970-01-01T00:00:05Z";
    let node = Node::leading(1, |_, _| {}).await;
    node.create_container("copy").await;
    node.shard_of(COPY).group().enable(Release::this().features).await.unwrap();
    assert_eq!(node.ask(&create_instance("copy", "0")).await.status, StatusCode::Created);
    let next_week = Timestamp(banyan_program::clock::now_ms() + 7 * 86_400_000);
    let forecast = format!("measured:{next_week}/{next_week}");
    for (text, search_strings, expected) in [
        ("1", &["kept", LABEL][..], 5_000),
        // Senders that do not report the time span of the readings.
        ("2", &[], 9_000),
        (r#"{"time":"1969-12-31T23:59:59Z","v":3}"#, &[], -1_000),
        // Spans that do not match the content.
        (r#"{"time":"1969-12-31T23:59:58Z","v":4}"#, &[LABEL], -2_000),
        ("5", &["measured:1970-01-01T00:00:04Z/1970-01-01T00:00:05Z"], 9_000),
        // A forecast, and a time that is too far ahead for one.
        ("6", &[&forecast], next_week.0),
        ("7", &["measured:2999-01-01T00:00:00Z/2999-01-01T00:00:00Z"], 9_000),
    ] {
        assert_eq!(node.ask(&forwarded(text, search_strings)).await.status, StatusCode::Ok);
        let readings = Some(ReadingsRequest::Read(ReadingsQuery::default()));
        let read = RequestPrimitive { readings, ..retrieve("/containers/copy/readings") };
        let Body::Readings(page) = node.ask(&read).await.body else { panic!("no page") };
        let stored = page.instances.iter().find(|instance| instance.content.bytes == text).unwrap();
        assert_eq!(stored.span, Some(MeasuredSpan::at(Timestamp(expected))), "{text}");
        let instance = representation(node.ask(&retrieve(&format!("{COPY}/latest"))).await);
        let kept = search_strings.iter().filter(|text| **text == "kept").map(|&text| text.to_owned());
        assert_eq!(instance.get("searchStrings"), Some(&Value::List(kept.collect())), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_claimed_span_that_ends_too_early_changes_no_time() {
    let node = Node::leading(1, |_, _| {}).await;
    node.create_container("copy").await;
    node.shard_of(COPY).group().enable(Release::this().features).await.unwrap();
    let text = r#"[{"time":"1969-12-31T23:59:57Z","v":1},{"time":"1969-12-31T23:59:59Z","v":2}]"#;
    let label = "measured:1969-12-31T23:59:57Z/1969-12-31T23:59:58Z";
    assert_eq!(node.ask(&forwarded(text, &[label])).await.status, StatusCode::Ok);
    let readings = Some(ReadingsRequest::Read(ReadingsQuery::default()));
    let read = RequestPrimitive { readings, ..retrieve("/containers/copy/readings") };
    let Body::Readings(page) = node.ask(&read).await.body else { panic!("no page") };
    assert_eq!(
        page.instances[0].span,
        Some(MeasuredSpan { first: Timestamp(-3_000), last: Timestamp(-1_000) })
    );
}
