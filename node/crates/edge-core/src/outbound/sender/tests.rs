//! The requests sent for a job, and the results reported for their responses.

use super::*;
use banyan_codec::{Expect, Format, Limits, decode, encode_representation};
use banyan_http::{Response, Server, Service};
use banyan_model::{
    Body, Content, Entity, Method, Path, Representation, RequestPrimitive, ResourceType, ResponsePrimitive,
    StatusCode, Value, value::ContentForm,
};
use banyan_net::{Peer, TenantId, TenantMemory, fair_budget};
use banyan_proto::v1;
use bytes::Bytes;
use http::{HeaderMap, Request, header};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use std::sync::Mutex;
use tokio::net::TcpListener;

/// Responds with the status in the path and records the last request.
#[derive(Default)]
struct Subscriber {
    last_request: Mutex<Option<(HeaderMap, Bytes)>>,
}

impl Service for Subscriber {
    async fn call(&self, request: Request<Incoming>, _peer: &Peer) -> Response {
        if request.uri().path() == "/silent" {
            std::future::pending::<()>().await;
        }
        if request.uri().path() == "/large" {
            return Response::new(Bytes::from(vec![b'a'; 20_000]).into());
        }
        let status: u16 = request.uri().path().trim_start_matches('/').parse().expect("a status");
        let (head, body) = request.into_parts();
        let body = body.collect().await.expect("a whole body").to_bytes();
        *self.last_request.lock().expect("no panic") = Some((head.headers, body));
        let mut response = Response::new(Bytes::from_static(b"thanks").into());
        *response.status_mut() = http::StatusCode::from_u16(status).expect("a status");
        response.headers_mut().insert(header::RETRY_AFTER, "7".parse().expect("a value"));
        response
    }
}

async fn subscriber() -> (String, Arc<Subscriber>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let uri = format!("http://{}", listener.local_addr().expect("bound"));
    let subscriber = Arc::new(Subscriber::default());
    tokio::spawn(Server::default().serve(listener, Arc::clone(&subscriber), std::future::pending()));
    (uri, subscriber)
}

fn sender() -> Sender {
    sender_of(&SharedConfig::default())
}

fn sender_of(config: &SharedConfig) -> Sender {
    let scl = Scl {
        id: "nscl".to_owned(),
        base: "/m2m".to_owned(),
        authorities: Vec::new(),
        founded_at: banyan_model::Timestamp(0),
    };
    Sender::new(config, None, None, None, None, "http://nscl.example.com:8080", &scl)
}

fn job(contact: String, what: What) -> DeliveryJob {
    DeliveryJob {
        job: 7,
        contact,
        media: v1::NotifyMedia::Xml.into(),
        subscription: "/m2m/containers/c/subscriptions/s".to_owned(),
        status: convert::number(StatusCode::Ok),
        what: Some(what),
        timeout_ms: 30_000,
        correlation: "9001".to_owned(),
        traceparent: String::new(),
        creator: "/m2m/applications/na".to_owned(),
        ..DeliveryJob::default()
    }
}

#[test]
fn a_notification_to_another_scl_is_sent_on_behalf_of_the_subscriber() {
    let from = |contact: &str| {
        let request = sender().request(job(contact.to_owned(), representation())).expect("a notify");
        request.headers()["from"].to_str().expect("text").to_owned()
    };
    let (scl, creator) =
        ("http://nscl.example.com:8080/m2m", "http://nscl.example.com:8080/m2m/applications/na");
    assert_eq!(from("http://gw.example.org/m2m/containers/c/contentInstances"), creator);
    assert_eq!(from("http://gw.example.org/m2m/applications/x/notify?a=b"), creator);
    assert_eq!(from("http://na.example.org/notify"), scl);
    assert_eq!(from("http://containers/notify?x=/containers/c"), scl);
}

fn representation() -> What {
    let mut application = Representation::new(ResourceType::Application);
    application.set("appId", Value::Text("meterReader".to_owned()));
    What::Representation((&application).into())
}

/// Returns statusCode, subscriptionReference and the decoded representation of a notify.
fn read(format: Format, body: &[u8]) -> (String, String, Option<String>) {
    let Body::Message(notify) = decode(format, body, &Limits::default(), Expect::Message("notify")) else {
        panic!("no notify: {}", String::from_utf8_lossy(body));
    };
    let text = |name| match notify.get(name) {
        Some(Value::Text(text)) => text.clone(),
        other => panic!("{name}: {other:?}"),
    };
    let representation = notify.get("representation").map(|value| match value {
        Value::Binary { content_type, bytes } => {
            assert_eq!(content_type.as_deref(), Some(format.media_type()));
            String::from_utf8(bytes.to_vec()).expect("a document")
        }
        other => panic!("{other:?}"),
    });
    (text("statusCode"), text("subscriptionReference"), representation)
}

#[tokio::test]
async fn a_job_becomes_a_notification() {
    let (uri, subscriber) = subscriber().await;
    let reference = "http://nscl.example.com:8080/m2m/containers/c/subscriptions/s";
    for (media, format) in [(v1::NotifyMedia::Xml, Format::Xml), (v1::NotifyMedia::Json, Format::Json)] {
        let job = DeliveryJob { media: media.into(), ..job(format!("{uri}/204"), representation()) };
        let Delivery { result, label } = sender().deliver(job).await;
        assert_eq!((result.job, result.http_status, label), (7, 204, "confirmed"));
        let (headers, body) = subscriber.last_request.lock().expect("no panic").take().expect("a request");
        assert_eq!(headers["content-type"], format.media_type());
        assert_eq!(headers["from"], "http://nscl.example.com:8080/m2m");
        let (status, subscription, document) = read(format, &body);
        assert_eq!((status.as_str(), subscription.as_str()), ("STATUS_OK", reference));
        assert!(document.is_some_and(|document| document.contains("meterReader")));
    }
}

#[tokio::test]
async fn notifications_from_group_members_become_one_notify_collection() {
    let (uri, subscriber) = subscriber().await;
    let notify = |member: &str| {
        let document = encode_representation(Format::Xml, &Representation::new(ResourceType::Container));
        let mut notify = banyan_codec::notify_body(
            Format::Xml,
            StatusCode::Ok,
            banyan_codec::NotifyContent::Document(document),
            member,
        );
        for (name, text) in [("requestingEntity", "/m2m/applications/na"), ("contact", "http://na/n")] {
            notify.fields.push((name, Value::Text(text.to_owned())));
        }
        notify
    };
    let members =
        [notify("/m2m/containers/c/subscriptions/s"), notify("http://gw/m2m/containers/d/subscriptions/s")];
    let collection = banyan_model::outbox::notify_collection(members.to_vec());
    for (media, format) in [(v1::NotifyMedia::Xml, Format::Xml), (v1::NotifyMedia::Json, Format::Json)] {
        let job = job(format!("{uri}/200"), What::Collection((&collection).into()));
        let Delivery { result, label } = sender().deliver(DeliveryJob { media: media.into(), ..job }).await;
        assert_eq!((result.http_status, label), (200, "confirmed"));
        let (headers, body) = subscriber.last_request.lock().expect("no panic").take().expect("a request");
        assert_eq!(headers["content-type"], format.media_type());
        let expected = Expect::Message("notifyCollection");
        let Body::Message(read) = decode(format, &body, &Limits::default(), expected) else {
            panic!("{}", String::from_utf8_lossy(&body));
        };
        let text = |name: &str| -> Vec<Value> {
            let value_of = |notify: &Value| match notify {
                Value::Struct(notify) => notify.get(name).cloned(),
                other => panic!("{other:?}"),
            };
            read.all("notify").filter_map(value_of).collect()
        };
        let local_uri = |path: &str| Value::Text(format!("http://nscl.example.com:8080/m2m/{path}"));
        let remote_uri = Value::Text("http://gw/m2m/containers/d/subscriptions/s".to_owned());
        assert_eq!(text("subscriptionReference"), [local_uri("containers/c/subscriptions/s"), remote_uri]);
        assert_eq!(text("requestingEntity"), [local_uri("applications/na"), local_uri("applications/na")]);
        assert_eq!(text("representation").len(), 2);
    }
}

#[tokio::test]
async fn a_bare_notification_has_no_representation_and_a_final_one_has_error_info() {
    let (uri, subscriber) = subscriber().await;
    sender().deliver(job(format!("{uri}/200"), What::Bare(true))).await;
    let (_, body) = subscriber.last_request.lock().expect("no panic").take().expect("a request");
    assert_eq!(read(Format::Xml, &body).2, None);
    let error_info = What::ErrorInfo("the resource is gone".to_owned());
    let final_job =
        DeliveryJob { status: convert::number(StatusCode::Deleted), ..job(format!("{uri}/200"), error_info) };
    sender().deliver(final_job).await;
    let (_, body) = subscriber.last_request.lock().expect("no panic").take().expect("a request");
    let (status, _, document) = read(Format::Xml, &body);
    assert_eq!(status, "STATUS_DELETED");
    assert!(document.is_some_and(|text| text.contains("errorInfo") && text.contains("the resource is gone")));
}

#[tokio::test]
async fn a_response_becomes_a_response_notify_with_its_correlation_id() {
    let (uri, subscriber) = subscriber().await;
    let response = ResponsePrimitive {
        resource_uri: Some("/m2m/containers/c".to_owned()),
        etag: Some("1".to_owned()),
        last_modified: Some(banyan_model::Timestamp(1_370_001_720_123)),
        ..ResponsePrimitive::status(StatusCode::Created)
    };
    let what = What::Answer(convert::response_to_bytes(&response));
    let Delivery { result, label } = sender().deliver(job(format!("{uri}/204"), what)).await;
    assert_eq!((result.http_status, label), (204, "confirmed"));
    let (headers, body) = subscriber.last_request.lock().expect("no panic").take().expect("a request");
    assert_eq!(headers["x-etsi-correlationid"], "9001");
    assert_eq!(headers["from"], "http://nscl.example.com:8080/m2m");
    let expect = Expect::Message("responseNotify");
    let Body::Message(sent) = decode(Format::Xml, &body, &Limits::default(), expect) else {
        panic!("{}", String::from_utf8_lossy(&body));
    };
    for (name, text) in [
        ("statusCode", "STATUS_OK"),
        ("locationHeader", "http://nscl.example.com:8080/m2m/containers/c"),
        ("etagHeader", "\"1\""),
        ("lastModifiedHeader", "Fri, 31 May 2013 12:02:00 GMT"),
    ] {
        assert_eq!(sent.get(name), Some(&Value::Text(text.to_owned())));
    }
}

#[tokio::test]
async fn text_is_sent_as_text_if_text_content_is_set() {
    let (uri, subscriber) = subscriber().await;
    let content = Value::Content(Content {
        content_type: Some("text/plain".to_owned()),
        bytes: "21.5".into(),
        form: ContentForm::Binary,
    });
    let mut instance = Representation::new(ResourceType::ContentInstance);
    instance.set("content", content.clone());
    let response = ResponsePrimitive {
        body: Body::Representation(instance.clone()),
        ..ResponsePrimitive::status(StatusCode::Ok)
    };
    let document = encode_representation(Format::Json, &instance);
    let member = banyan_codec::notify_body(
        Format::Json,
        StatusCode::Ok,
        banyan_codec::NotifyContent::Document(document),
        "/m2m/containers/c/subscriptions/s",
    );
    let members = banyan_model::outbox::notify_collection(vec![member]);
    for what in [
        What::Collection((&members).into()),
        What::Representation((&instance).into()),
        What::Attribute(v1::Field { name: "content".to_owned(), value: Some((&content).into()) }),
        What::Answer(convert::response_to_bytes(&response)),
    ] {
        for text_content in [false, true] {
            let sender = sender_of(&SharedConfig { text_content, ..SharedConfig::default() });
            let Delivery { result, .. } = sender.deliver(job(format!("{uri}/204"), what.clone())).await;
            assert_eq!(result.http_status, 204);
            let (_, body) = subscriber.last_request.lock().expect("no panic").take().expect("a request");
            let name = match what {
                What::Answer(_) => "responseNotify",
                What::Collection(_) => "notifyCollection",
                _ => "notify",
            };
            let Body::Message(sent) = decode(Format::Xml, &body, &Limits::default(), Expect::Message(name))
            else {
                panic!("{}", String::from_utf8_lossy(&body));
            };
            let notify = match sent.get("notify") {
                Some(Value::Struct(member)) => member,
                _ => &sent,
            };
            let Some(Value::Binary { bytes, .. }) = notify.get("representation") else { panic!("{sent:?}") };
            let document = String::from_utf8_lossy(bytes);
            assert_eq!(document.contains("textContent"), text_content, "{document}");
        }
    }
}

#[tokio::test]
async fn the_result_reports_the_status_or_the_transport_error() {
    let (uri, _) = subscriber().await;
    for (status, label) in [(200, "confirmed"), (302, "failed"), (404, "refused"), (503, "failed")] {
        let Delivery { result, label: seen } =
            sender().deliver(job(format!("{uri}/{status}"), representation())).await;
        assert_eq!((result.http_status, seen), (status, label));
        assert_eq!((result.retry_after_ms, result.transport_error.as_str()), (Some(7_000), ""));
    }
    for (contact, label) in [
        ("http://127.0.0.1:1/x", "unanswered"),
        ("coaps://h/x", "undeliverable"),
        ("/m2m/containers/c", "undeliverable"),
        ("not a uri", "undeliverable"),
    ] {
        let Delivery { result, label: seen } =
            sender().deliver(job(contact.to_owned(), representation())).await;
        assert_eq!((result.job, result.http_status, seen), (7, 0, label), "{contact}");
        assert!(!result.transport_error.is_empty());
    }
    let strange = DeliveryJob { status: 9_999, ..job(uri, representation()) };
    assert_eq!(sender().deliver(strange).await.label, "undeliverable");
}

/// Returns the response to a request to `contact`, and its label.
async fn exchange(contact: &str, timeout_ms: u32) -> (ResponsePrimitive, &'static str) {
    exchange_by(&sender(), contact, timeout_ms).await
}

async fn exchange_by(sender: &Sender, contact: &str, timeout_ms: u32) -> (ResponsePrimitive, &'static str) {
    let entity = Entity("/m2m/applications/a".to_owned());
    let mut request = RequestPrimitive::new(Method::Update, Path::scl_base(), entity);
    request.via = vec!["gscl".to_owned()];
    request.body = Body::Representation(Representation::new(ResourceType::Container));
    let what = What::Request(convert::request_to_bytes(&request));
    let Delivery { result, label } =
        sender.deliver(DeliveryJob { timeout_ms, ..job(contact.to_owned(), what) }).await;
    assert_eq!((result.job, result.transport_error.as_str()), (7, ""));
    let response = convert::response_from_bytes(result.response.expect("a response")).expect("a response");
    (response, label)
}

#[tokio::test]
async fn a_large_response_waits_only_for_the_memory_of_its_requester() {
    banyan_testkit::clock::use_stepped();
    let (uri, _) = subscriber().await;
    let budget = fair_budget(1 << 20, 0);
    let sender = sender().with_budget(budget.clone(), Arc::default());
    for (exhausted, path, timeout_ms, expected) in [
        ("a", "large", 500, StatusCode::GatewayTimeout),
        ("a", "silent", 300, StatusCode::GatewayTimeout),
        ("a", "200", 30_000, StatusCode::Ok),
        ("b", "large", 30_000, StatusCode::Ok),
    ] {
        let tenant = TenantId::of(&sender.scl, &Entity(format!("/m2m/applications/{exhausted}")));
        let _share = TenantMemory::new(&budget, tenant).charge_output(1 << 20);
        let (response, _) = exchange_by(&sender, &format!("{uri}/{path}"), timeout_ms).await;
        assert_eq!(response.status, expected, "{exhausted}, {path}");
        let names_limit = format!("{response:?}").contains("limits.bodies_bytes_max");
        assert_eq!(names_limit, (exhausted, path) == ("a", "large"), "{exhausted}, {path}");
    }
    assert_eq!(sender.refused.bodies.get(), 1);
}

#[tokio::test]
async fn a_node_request_is_sent_in_full_and_its_response_is_returned() {
    let (uri, subscriber) = subscriber().await;
    let (response, label) = exchange(&format!("{uri}/200"), 30_000).await;
    assert_eq!((response.status, label), (StatusCode::Ok, "confirmed"));
    let Body::Raw { bytes, .. } = response.body else { panic!("{:?}", response.body) };
    assert_eq!(bytes, "thanks");
    let (headers, body) = subscriber.last_request.lock().expect("no panic").take().expect("a request");
    assert_eq!(headers["from"], "http://nscl.example.com:8080/m2m/applications/a");
    assert_eq!(headers["via"], "1.1 gscl, 1.1 nscl");
    let representation =
        decode(Format::Xml, &body, &Limits::default(), Expect::Resource(ResourceType::Container));
    assert!(matches!(representation, Body::Representation(_)), "{representation:?}");

    let (response, label) = exchange(&format!("{uri}/404"), 30_000).await;
    assert_eq!((response.status, label), (StatusCode::NotFound, "refused"));
}

#[tokio::test]
async fn a_request_without_a_response_yields_a_gateway_error() {
    let (uri, _) = subscriber().await;
    for (contact, timeout_ms, status, label) in [
        (format!("{uri}/silent"), 100, StatusCode::GatewayTimeout, "unanswered"),
        ("http://127.0.0.1:1/x".to_owned(), 30_000, StatusCode::BadGateway, "unanswered"),
        ("coaps://h/x".to_owned(), 30_000, StatusCode::BadGateway, "undeliverable"),
        ("not a uri".to_owned(), 30_000, StatusCode::BadGateway, "undeliverable"),
    ] {
        let (response, result_label) = exchange(&contact, timeout_ms).await;
        assert_eq!((response.status, result_label), (status, label), "{contact}");
        assert!(!response.info.is_empty(), "{contact}");
    }
}
