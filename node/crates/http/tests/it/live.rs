//! Live streams as browsers read them.

use crate::bench::{Bench, Fake, RawResponse, instance, scl, wire};
use banyan_codec::readings::stored;
use banyan_http::{
    Config, Server,
    handler::{EventId, LiveContent, LiveEnd, LiveEvent, LiveSelection, LiveStream},
    identity::{Claims, Identification, Identity, OpenMode},
};
use banyan_model::{
    Refusal, RequestPrimitive, ResponsePrimitive, StatusCode, Timestamp, readings::MeasuredSpan,
};
use banyan_net::Peer;
use futures_util::{StreamExt, stream};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{sleep, timeout},
};

const GET: &str = "GET /m2m/containers/c/readings";
const HEAD: &str = "HTTP/1.1\nHost: h\nFrom: /m2m/applications/a\nAccept: text/event-stream";
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Responds according to the container name. The stream of `quiet` has no events and never ends.
pub(crate) async fn watch(
    fake: &Fake,
    request: &RequestPrimitive,
    selection: &LiveSelection,
) -> Result<LiveStream, ResponsePrimitive> {
    fake.seen.lock().unwrap().push(request.clone());
    if let Err(refusal) = &request.filter {
        return Err(refusal.clone().into());
    }
    let first = selection.after.unwrap_or(EventId { creation_time: Timestamp(16), sequence: 1 });
    let event = |missed, content| {
        let id = EventId { sequence: first.sequence + 1 + missed, ..first };
        Ok(LiveEvent { id, missed, content })
    };
    let content =
        br#"[{"time":"2026-12-23T12:00:00Z","value":21.50},{"time":"2026-12-23T12:15:00Z","value":"a\nb"}]"#;
    let span = MeasuredSpan { first: Timestamp(1_798_027_200_000), last: Timestamp(1_798_028_100_000) };
    let readings = || stored(Some("application/json"), content, span.last, Some(span));
    let events = match &*request.target.segments()[1] {
        "hidden" => return Err(Refusal::not_found().into()),
        "busy" => {
            let retry_after_ms = Some(5_000);
            let full = ResponsePrimitive::status(StatusCode::ServiceUnavailable);
            return Err(ResponsePrimitive { retry_after_ms, ..full });
        }
        "deleted" => vec![event(0, None), Err(LiveEnd::Refused(Refusal::not_found()))],
        "broken" => vec![event(0, None), Err(LiveEnd::Broken("no leader".to_owned()))],
        "quiet" => Vec::new(),
        _ if request.target.name() == Some("contentInstances") => {
            vec![event(0, Some(LiveContent::Instance(instance())))]
        }
        _ => vec![event(0, None), event(5, Some(LiveContent::Readings(readings())))],
    };
    let is_endless = request.target.segments()[1] == "quiet";
    let open = Arc::clone(&fake.open_streams);
    let rest = stream::once(async move {
        let _open = open;
        if is_endless {
            std::future::pending::<()>().await;
        }
    });
    // The connection sends each event before the next one comes.
    let later = async |event| {
        sleep(Duration::from_millis(20)).await;
        event
    };
    Ok(LiveStream::new(stream::iter(events).then(later).chain(rest.filter_map(|()| async { None }))))
}

#[tokio::test]
async fn an_event_has_the_readings_of_an_instance_and_the_id_to_resume_from() {
    let bench = Bench::open().await;
    let headers = "content-type: text/event-stream\nx-accel-buffering: no\n!content-encoding\n!content-length\n\
                   cache-control: private, no-cache, no-transform";
    let request = format!("{GET} {HEAD}\nAccept-Encoding: gzip");
    bench
        .check(
            &request,
            &format!("200\n{headers}\n> Retrieve /containers/c/readings by /m2m/applications/a: no body"),
        )
        .await;
    let response = RawResponse::read(bench.raw(&wire(&request)).await);
    for expected in [
        "retry: 1000\n\n",
        "id: 10-2\n\n",
        "event: gap\ndata: 5\n\nid: 10-7\ndata: {\"time\":\"2026-12-23T12:00:00Z\",\"value\":21.50}\n\
         data: {\"time\":\"2026-12-23T12:15:00Z\",\"value\":\"a\\nb\"}\n\n",
    ] {
        assert!(response.body.contains(expected), "{expected} in {response:?}");
    }
    let instances = format!("GET /m2m/containers/c/contentInstances {HEAD}");
    bench.check(&instances, "200\n| id: 10-2\n| data: {\"contentInstance\":{\"creationTime\"").await;
    // A reconnecting browser sends the last event id in a header; other clients can use the query.
    bench.check(&format!("{GET}?lastEventId=ff-1 {HEAD}"), "200\n| id: ff-2").await;
    bench.check(&format!("{GET}?lastEventId=ff-1 {HEAD}\nLast-Event-ID: ff-9"), "200\n| id: ff-a").await;
}

#[tokio::test]
async fn only_clients_that_prefer_events_get_them() {
    let bench = Bench::open().await;
    let events = "200\ncontent-type: text/event-stream";
    let json = "200\ncontent-type: application/json";
    for (query, accept, expected) in [
        ("", "text/event-stream", events),
        ("", "text/event-stream, */*;q=0.1", events),
        ("", "application/json;q=0.5, text/event-stream;q=0.9", events),
        ("", "text/event-stream;q=0.5, application/json", json),
        ("", "text/event-stream, application/json", json),
        ("", "*/*", json),
        ("", "text/*", "200\ncontent-type: text/csv; charset=utf-8"),
        ("?format=csv", "text/event-stream", "200\ncontent-type: text/csv; charset=utf-8"),
    ] {
        let request = format!("{GET}{query} HTTP/1.1\nHost: h\nFrom: a\nAccept: {accept}");
        bench.check(&request, expected).await;
    }
    let other = format!("GET /m2m/containers/c {HEAD}");
    bench.check(&other, "406\n>").await;
}

#[tokio::test]
async fn a_request_that_opens_no_stream_gets_an_ordinary_response() {
    let bench = Bench::open().await;
    let busy = format!("GET /m2m/containers/busy/readings {HEAD}");
    bench.check(&busy, "503\nretry-after: 5\ncontent-type: application/json").await;
    bench.check(&format!("GET /m2m/containers/hidden/readings {HEAD}"), "404\n| no such resource").await;
    for (query, info) in [
        ("since=7d", "since: unknown parameter for a live stream"),
        ("lastEventId=latest", "lastEventId: not a valid event id for this stream"),
        ("newest=0", "newest: invalid number \\\"0\\\"; expected a positive integer"),
    ] {
        let expected = format!("400\ncontent-type: application/json\n| {info}");
        bench.check(&format!("{GET}?{query} {HEAD}"), &expected).await;
    }
    bench
        .check(&format!("{GET} {HEAD}\nLast-Event-ID: 5"), "400\n| Last-Event-ID: not a valid event id")
        .await;
    bench
        .check(
            &format!("HEAD /m2m/containers/quiet/readings {HEAD}"),
            "200\ncontent-type: text/event-stream\n|",
        )
        .await;
    let old = format!("{GET} HTTP/1.0\nFrom: a\nAccept: text/event-stream");
    bench.check(&old, "200\n!transfer-encoding\n| data: {\"time\"").await;
}

#[tokio::test]
async fn a_stream_reports_why_it_closes_unless_it_fails() {
    let bench = Bench::open().await;
    let get = |container: &str| wire(&format!("GET /m2m/containers/{container}/readings {HEAD}"));
    let response = RawResponse::read(bench.raw(&get("deleted")).await);
    let end = "event: end\ndata: {\"reason\":\"no such resource\",\"status\":404}\n\n";
    assert!(response.body.contains(end) && response.body.ends_with("\r\n0\r\n\r\n"), "{response:?}");
    let response = RawResponse::read(bench.raw(&get("broken")).await);
    assert!(response.status == 200 && !response.body.ends_with("0\r\n\r\n"), "{response:?}");
}

/// Accepts every client until the flag is set.
struct Revocable(Arc<AtomicBool>);

impl Identity for Revocable {
    fn requester(&self, peer: &Peer, claims: &Claims<'_>) -> Result<Identification, Refusal> {
        if self.0.load(Ordering::SeqCst) {
            return Err(Refusal::new(StatusCode::PermissionDenied, "revoked"));
        }
        OpenMode { scl: scl() }.requester(peer, claims)
    }
}

/// Opens the stream of `quiet`, and reads until there is a comment.
async fn open_quiet(bench: &Bench) -> TcpStream {
    let mut socket = TcpStream::connect(bench.address).await.unwrap();
    let request = format!("GET /m2m/containers/quiet/readings {HEAD}\n\n").replace('\n', "\r\n");
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    while !response.contains(":\n\n") {
        let mut part = [0; 1_024];
        let length = timeout(READ_TIMEOUT, socket.read(&mut part)).await.unwrap().unwrap();
        assert!(length > 0, "{response}");
        response.push_str(std::str::from_utf8(&part[..length]).unwrap());
    }
    socket
}

#[tokio::test]
async fn a_quiet_stream_closes_on_revocation_or_disconnect() {
    let revoked = Arc::new(AtomicBool::new(false));
    let config = Config { comment_interval: Duration::from_millis(50), ..Config::new(scl()) };
    let bench = Bench::start(Server::default(), config, Revocable(Arc::clone(&revoked))).await;
    let open_streams = || Arc::strong_count(&bench.fake.open_streams);
    let none = open_streams();
    let gone = open_quiet(&bench).await;
    assert!(open_streams() > none);
    drop(gone);
    timeout(READ_TIMEOUT, async {
        while open_streams() > none {
            sleep(Duration::from_millis(10)).await;
        }
    })
    .await
    .expect("a client that is gone is noticed");

    let mut socket = open_quiet(&bench).await;
    revoked.store(true, Ordering::SeqCst);
    let mut rest = Vec::new();
    while !rest.ends_with(b"0\r\n\r\n") {
        let mut part = [0; 1_024];
        let length = timeout(READ_TIMEOUT, socket.read(&mut part)).await.unwrap().unwrap();
        assert!(length > 0, "{}", String::from_utf8_lossy(&rest));
        rest.extend_from_slice(&part[..length]);
    }
    let rest = String::from_utf8(rest).unwrap();
    assert!(rest.contains("event: end\ndata: {\"reason\":\"revoked\",\"status\":401}"), "{rest}");
}
