//! Readings over HTTP: what may be sent to a container, and the response formats.

use crate::bench::{Bench, RawResponse, wire};
use banyan_model::{
    Timestamp,
    readings::{MeasuredSpan, ReadingsRequest},
};

use flate2::{Compression, write::GzEncoder};
use std::io::Write;

const POST: &str = "POST /m2m/containers/c/readings";
const GET: &str = "GET /m2m/containers/c/readings";
const HEAD: &str = "HTTP/1.1\nHost: h\nFrom: a";

/// Returns the times of the first and last reading, as passed to the tree with the last request.
fn span(bench: &Bench) -> Option<MeasuredSpan> {
    match bench.fake.seen.lock().unwrap().last().unwrap().readings {
        Some(ReadingsRequest::Store { span, .. }) => span,
        _ => None,
    }
}

fn time(text: &str) -> Timestamp {
    Timestamp::parse(text).unwrap()
}

#[tokio::test]
async fn a_batch_is_stored_unchanged_and_the_response_summarizes_it() {
    let bench = Bench::open().await;
    let to = "> Create /containers/c/readings by /m2m/applications/a: contentInstance content=text";
    // A value alone has the time at which the instance was created.
    bench
        .check(
            &format!("{POST} {HEAD}\nContent-Type: application/x-www-form-urlencoded\n\n21.5"),
            &format!(
                "201\nlocation: http://h/m2m/containers/c/contentInstances/ci-1\ncontent-type: application/json
                 | \"readings\":1\n| \"first\":\"2013-05-31T12:02:00Z\"\n{to}/text/plain/21.5"
            ),
        )
        .await;
    assert_eq!(span(&bench), None);
    let content = r#"[{"ts":1766448000000,"values":{"level":1}},{"ts":1766448900000,"values":{"level":2}}]"#;
    bench
        .check(
            &format!("{POST} {HEAD}\nContent-Type: application/json\nAccept: text/csv\n\n{content}"),
            &format!(
                "201\n| \"readings\":2\n| \"first\":\"2025-12-23T00:00:00Z\"\n| \"last\":\"2025-12-23T00:15:00Z\"
                 {to}/application/json/{content}"
            ),
        )
        .await;
    let expected = MeasuredSpan { first: time("2025-12-23T00:00:00Z"), last: time("2025-12-23T00:15:00Z") };
    assert_eq!(span(&bench), Some(expected));
    // Any other content has no readings.
    let picture = format!("{POST} {HEAD}\nContent-Type: image/png\n\n89PNG");
    let response = RawResponse::read(bench.raw(&wire(&picture)).await);
    assert!(response.status == 201 && response.body.contains("\"readings\":0"), "{response:?}");
    assert!(!response.body.contains("first"), "{response:?}");
}

#[tokio::test]
async fn time_and_zone_may_be_given_in_the_query() {
    let bench = Bench::open().await;
    let typed = "Content-Type: text/csv";
    bench.check(&format!("{POST} {HEAD}\n{typed}\n\n21.5"), "400\n| found no table with a time column").await;
    let midnight = time("2025-12-23T00:00:00Z");
    bench
        .check(
            &format!("{POST}?time=2025-12-23T01:00:00+01:00 {HEAD}\nContent-Type: text/plain\n\n21.5"),
            "201",
        )
        .await;
    assert_eq!(span(&bench), Some(MeasuredSpan::at(midnight)));
    let table = "time;level\r\n23.12.2025 01:00;1,5\r\n23.12.2025 01:15;2\r\n";
    bench.check(&format!("{POST} {HEAD}\n{typed}\n\n{table}"), "400\n| line 2: time: has no time zone").await;
    for zone in ["+01:00", "Europe/Berlin"] {
        let receipt = "201\n| \"readings\":2\n| \"converted\":false\n| \"series\":{\"level\":2}";
        bench.check(&format!("{POST}?zone={zone} {HEAD}\n{typed}\n\n{table}"), receipt).await;
        assert_eq!(span(&bench).map(|span| span.first), Some(midnight));
    }
    for (query, info) in [
        ("tiem=2025-12-23", "tiem: unknown parameter; expected time, zone, time-column"),
        ("zone=Europe/Bonn", "zone: invalid time zone \\\"Europe/Bonn\\\"; expected a name such as"),
        ("time=2099-01-01", "time: more than a day ahead"),
    ] {
        bench
            .check(
                &format!("{POST}?{query} {HEAD}\nContent-Type: text/plain\n\n5"),
                &format!("400\n| {info}"),
            )
            .await;
    }
}

#[tokio::test]
async fn invalid_input_is_rejected_with_its_position() {
    let bench = Bench::open().await;
    let many = format!("[{}5]", "5,".repeat(10_000));
    for (media_type, content, status, info) in [
        ("application/json", r#"[{"v":1},{"v":1},{"v":1},{"v":1,"t":1766448000000}]"#, 400, "[3].t: "),
        (
            "application/json",
            r#"[{"v":1,"time":"2099-01-01T00:00:00Z"}]"#,
            400,
            "[0].time: more than a day ahead",
        ),
        ("application/senml+json", r#"[{"n":"a","v":NaN}]"#, 400, "[0].v: not a number"),
        ("application/json", "[5,1e999]", 400, "[1]: 1e999 is too large"),
        (
            "application/senml+json",
            r#"[{"n":"a","v":1,"x_":1}]"#,
            400,
            "[0].x_: unsupported must-understand label",
        ),
        ("text/csv", "time,a,b\n2025-12-23T00:00:00Z,1\n", 400, "line 2: 2 fields"),
        ("application/json", &many, 413, "[10000]: more than 10000 readings"),
        ("application/json", r#"{"v":"#, 400, "readings: invalid JSON"),
        ("application/json", r#"{"contentInstance":{"content":{}}}"#, 400, "readings: a document"),
        ("text/plain", "", 400, "readings: missing"),
        ("application/senml+cbor", "x", 400, "invalid SenML CBOR"),
        ("application/xml", "<feed/>", 400, "send it to contentInstances"),
        ("application/senml+xml; charset=utf-8", "<sensml/>", 415, "send application/senml+json"),
    ] {
        let request = format!("{POST} {HEAD}\nContent-Type: {media_type}\nContent-Length: {}", content.len());
        let request = format!("{}{content}", String::from_utf8(wire(&request)).unwrap());
        let response = RawResponse::read(bench.raw(request.as_bytes()).await);
        assert!(response.status == status && response.body.contains(info), "{content:.80}: {response:?}");
    }
}

#[tokio::test]
async fn gzip_is_accepted_for_readings_within_the_body_limit() {
    let bench = Bench::open().await;
    let compressed = |content: &[u8]| {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(content).unwrap();
        encoder.finish().unwrap()
    };
    for (line, body, status, text) in [
        (POST, compressed(b"[1,2]"), 201, "\"readings\":2"),
        (POST, compressed(&vec![b' '; 20 << 20]), 413, "when decompressed"),
        (POST, b"[1,2]".to_vec(), 400, "invalid gzip"),
        ("POST /m2m/containers/c/contentInstances", compressed(b"[1,2]"), 415, "Content-Encoding"),
    ] {
        let head = wire(&format!("{line} {HEAD}\nContent-Encoding: gzip\nContent-Length: {}", body.len()));
        let response = RawResponse::read(bench.raw(&[head, body].concat()).await);
        assert!(response.status == status && response.body.contains(text), "{line}: {response:?}");
    }
}

#[tokio::test]
async fn a_container_stores_values_but_not_documents_as_readings() {
    let bench = Bench::open().await;
    let post = |body: &str| {
        format!("POST /m2m/applications/a/containers/c {HEAD}\nContent-Type: application/json\n\n{body}")
    };
    for value in ["21.5", r#"{"level":1}"#, "[1,2]"] {
        let seen = "Create /applications/a/containers/c/readings by /m2m/applications/a: contentInstance";
        let expected = format!("201\n| \"readings\":\n> {seen} content=text/application/json/{value}");
        bench.check(&post(value), &expected).await;
    }
    let to = "> Create /applications/a/containers/c by /m2m/applications/a:";
    bench.check(&post(r#"{"container":{"id":"x"}}"#), &format!("201\n{to} container id=x")).await;
    bench.check(&post(r#"{"contentInstace":{}}"#), &format!("400\n{to} malformed BadRequest")).await;
    // The application serves its own resources, so this path is not a container.
    let own = format!("POST /m2m/applications/a/x/containers/c {HEAD}\nContent-Type: text/plain\n\n5");
    bench.check(&own, "415").await;
}

#[tokio::test]
async fn reading_times_are_recorded_however_a_value_is_stored() {
    let bench = Bench::open().await;
    let post = format!("POST /m2m/containers/c/contentInstances {HEAD}");
    let moment = Some(MeasuredSpan::at(time("2025-12-23T00:00:00Z")));
    let table = "time,a\n2025-12-23T00:00:00Z,1\n";
    bench.check(&format!("{post}\nContent-Type: text/csv\n\n{table}"), "201").await;
    assert_eq!(span(&bench), moment);
    let record = r#"[{\"n\":\"a\",\"v\":1,\"t\":1766448000}]"#;
    let document = format!(
        r#"{{"contentInstance":{{"content":{{"contentType":"application/senml+json","textContent":"{record}"}}}}}}"#
    );
    bench.check(&format!("{post}\nContent-Type: application/json\n\n{document}"), "201").await;
    assert_eq!(span(&bench), moment);
    // At contentInstances, content is stored even if it is not a valid batch.
    bench.check(&format!("{post}\nContent-Type: text/csv\n\ntime,a\nnoon,1\n"), "201").await;
    assert_eq!(span(&bench), None);
}

#[tokio::test]
async fn readings_are_returned_in_the_requested_format() {
    let bench = Bench::open().await;
    let json = "application/json\n| {\"time\":\"2026-12-23T12:00:00Z\",\"name\":\"power\",\"value\":21.50,\"unit\":\"kW\"}";
    let csv = "text/csv; charset=utf-8\n| 2026-12-23T12:00:00Z,power,21.50,kW";
    for (query, accept, expected) in [
        ("", "*/*", json),
        ("", "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8", json),
        ("", "text/csv, application/json;q=0.5", csv),
        ("?format=csv", "application/json", csv),
        (
            "?format=senml",
            "*/*",
            "application/senml+json\n| {\"t\":1798027200,\"n\":\"power\",\"v\":21.50,\"u\":\"kW\"}",
        ),
        ("", "application/x-ndjson", "application/x-ndjson\n| {\"time\""),
        (
            "?format=excel",
            "*/*\nAccept-Language: de-AT,en",
            "text/csv; charset=utf-8\n| 2026-12-23 12:00:00;power;21,50;kW",
        ),
        (
            "?format=excel",
            "*/*\nAccept-Language: de-CH",
            "text/csv; charset=utf-8\n| 2026-12-23 12:00:00,power,21.50,kW",
        ),
    ] {
        let request = format!("{GET}{query} {HEAD}\nAccept: {accept}");
        bench.check(&request, &format!("200\n!etag\n!link\ncontent-type: {expected}")).await;
    }
    let file = "200\ncontent-disposition: attachment; filename*=UTF-8''c.csv";
    bench.check(&format!("{GET}?format=excel {HEAD}"), file).await;
    for (query, accept, expected) in [
        ("", "image/png", "406\n| Accept: must allow one of application/json, text/csv"),
        (
            "?format=xls",
            "*/*",
            "400\n| format: unknown format; expected one of json, csv, jsonl, senml, excel",
        ),
        (
            "?createdAfter=2026-12-23",
            "*/*",
            "400\ncontent-type: application/json\n| createdAfter: unknown parameter",
        ),
    ] {
        bench.check(&format!("{GET}{query} {HEAD}\nAccept: {accept}"), expected).await;
    }
}

#[tokio::test]
async fn a_long_response_is_streamed_and_a_failed_one_is_aborted() {
    let bench = Bench::open().await;
    let get = |container: &str| wire(&format!("GET /m2m/containers/{container}/readings?format=csv {HEAD}"));
    let response = RawResponse::read(bench.raw(&get("long")).await);
    assert_eq!(response.header("transfer-encoding").as_deref(), Some("chunked"));
    assert_eq!(response.body.matches("power,21.50").count(), 2, "{response:?}");
    assert!(response.body.ends_with("\r\n0\r\n\r\n"), "{response:?}");
    let response = RawResponse::read(bench.raw(&get("broken")).await);
    assert!(response.status == 200 && !response.body.ends_with("0\r\n\r\n"), "{response:?}");
    assert!(response.body.trim_end().ends_with(r#"{"error":"the leader is gone"}"#), "{response:?}");
}

#[tokio::test]
async fn a_link_header_points_to_the_next_page() {
    let bench = Bench::open().await;
    let next = "since=2026-12-23T12:15:00Z&skip=2";
    bench
        .check(
            &format!("{GET}?limit=1&since=2026-12-23&name=a%20b&format=csv {HEAD}"),
            &format!(
                "200\nlink: <http://h/m2m/containers/c/readings?limit=1&name=a%20b&format=csv&{next}>; rel=\"next\""
            ),
        )
        .await;
}
