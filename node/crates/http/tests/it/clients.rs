//! Quirks of real clients: sketches, curl, MicroPython, Jetty.

use crate::bench::{Bench, RawResponse, read_to_end, scl, wire};
use banyan_http::{
    Config, Server, ServerConfig,
    identity::{Credential, Credentials, OpenMode, Secret},
};
use banyan_model::Scl;
use std::time::Duration;
use tokio::{io::AsyncWriteExt, net::TcpStream};

const INSTANCES: &str = "POST /m2m/containers/c/contentInstances HTTP/1.1\nHost: h\nFrom: a";

#[tokio::test]
async fn a_header_may_end_with_a_bare_line_feed() {
    let bench = Bench::open().await;
    // As ESP8266 sketches send it, with the body written by println.
    let head = "POST /m2m/containers/c/contentInstances HTTP/1.1\r\nHost: h\r\nFrom: a\r\n\
                Content-Type: text/plain\r\nContent-Length: 4\r\n\n21.5\r\n";
    let response = RawResponse::read(bench.raw(head.as_bytes()).await);
    assert_eq!(
        (response.status, response.header("connection").as_deref()),
        (201, Some("close")),
        "{response:?}"
    );
    // The following bytes must not be read as a request.
    let smuggled =
        "GET /m2m/x HTTP/1.1\r\nHost: h\r\nFrom: a\r\n\nGET /m2m/y HTTP/1.1\r\nHost: h\r\nFrom: b\r\n\r\n";
    bench.fake.seen.lock().unwrap().clear();
    let responses = String::from_utf8(bench.raw(smuggled.as_bytes()).await).unwrap();
    assert_eq!(responses.matches("HTTP/1.1").count(), 1, "{responses}");
    assert_eq!(bench.fake.seen.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn every_header_rejection_gives_a_reason() {
    let bench = Bench::open().await;
    let long = format!("X: {}", "x".repeat(20_000));
    let many = "X: y\r\n".repeat(500);
    for (head, status, why) in [
        ("GET /m2m HTTP/1.1\nHost: h\n\n", 400, "nc -C"),
        ("GET /m2m HTTP/1.1\r\nHost : h\r\n\r\n", 400, "header: invalid name"),
        ("GET /m2m/a b HTTP/1.1\r\n\r\n", 400, "request line"),
        ("GET /m2m/<a> HTTP/1.1\r\nHost: h\r\n\r\n", 400, "not a valid URI"),
        ("\0\x01\x02\r\n\r\n", 400, "request line"),
        (&format!("GET /m2m HTTP/1.1\r\n{long}\r\n\r\n"), 431, "header: too long"),
        (&format!("GET /m2m HTTP/1.1\r\n{many}\r\n"), 431, "too many lines"),
    ] {
        let response = RawResponse::read(bench.raw(head.as_bytes()).await);
        let shown = head.get(..40).unwrap_or(head);
        assert_eq!(response.status, status, "{shown:?}: {response:?}");
        assert!(response.body.contains(why), "{shown:?}: {response:?}");
        assert_eq!(response.header("content-length"), Some(response.body.len().to_string()));
    }
}

#[tokio::test]
async fn a_rejection_follows_the_responses_to_earlier_requests() {
    let bench = Bench::open().await;
    let request = "GET /m2m/x HTTP/1.1\r\nHost: h\r\nFrom: a\r\n\r\n";
    let responses = bench.raw(format!("{request}{request}GET\r\n").as_bytes()).await;
    let responses = String::from_utf8(responses).unwrap();
    let statuses: Vec<&str> = responses.split("HTTP/1.1 ").skip(1).map(|response| &response[..3]).collect();
    assert_eq!(statuses, ["200", "200", "400"], "{responses}");
    assert!(responses.ends_with("request line: expected method SP target SP HTTP/1.x\n"), "{responses}");
}

#[tokio::test]
async fn an_incomplete_header_times_out_with_408() {
    banyan_testkit::clock::use_stepped();
    let config = ServerConfig { header_timeout: Duration::from_millis(300), ..ServerConfig::default() };
    let server = Server { config, ..Server::default() };
    let bench = Bench::start(server, Config::new(scl()), OpenMode { scl: scl() }).await;
    for start in ["G", "GET /m2m HTTP/1.1\r\nHost: h\r\nX"] {
        let response = RawResponse::read(bench.raw(start.as_bytes()).await);
        assert_eq!(response.status, 408, "{start:?}: {response:?}");
        assert!(response.body.contains("took longer than 300ms"), "{response:?}");
    }
    assert_eq!(bench.raw(b"").await, b"", "a silent connection is just closed");
}

#[tokio::test]
async fn header_names_are_title_case() {
    let bench = Bench::open().await;
    let response = bench.raw(&wire("GET /m2m/x HTTP/1.1\nHost: h\nFrom: a")).await;
    let response = String::from_utf8(response).unwrap();
    assert!(
        response.contains("\r\nContent-Length: ") && response.contains("\r\nContent-Type: "),
        "{response}"
    );
}

#[tokio::test]
async fn a_tiny_body_gets_the_full_timeout() {
    banyan_testkit::clock::use_accelerated(5);
    let config = Config { body_rate_min: 1_000, body_timeout: Duration::from_secs(20), ..Config::new(scl()) };
    let bench = Bench::start(Server::default(), config, OpenMode { scl: scl() }).await;
    let head = wire(&format!("{INSTANCES}\nContent-Type: text/plain\nContent-Length: 4"));
    let mut socket = TcpStream::connect(bench.address).await.unwrap();
    socket.write_all(&head).await.unwrap();
    tokio::time::sleep(Duration::from_secs(6)).await;
    socket.write_all(b"21.5").await.unwrap();
    assert_eq!(RawResponse::read(read_to_end(&mut socket).await).status, 201);
}

#[tokio::test]
async fn with_plain_forms_a_form_is_read_as_a_document_or_text() {
    let config = Config { plain_forms: true, ..Config::new(scl()) };
    let bench = Bench::start(Server::default(), config, OpenMode { scl: scl() }).await;
    let form = "Content-Type: application/x-www-form-urlencoded";
    let to = "Create /containers/c/contentInstances by /m2m/applications/a: contentInstance content=text/text/plain";
    for (typed, seen) in [
        (r#"{"contentInstance": {"content": {"contentType": "text/plain", "textContent": "21.5"}}}"#, "21.5"),
        ("21.5", "21.5"),
        (r#"{"v": 5}"#, r#"{"v": 5}"#),
        ("no contentInstance", "no contentInstance"),
    ] {
        bench.check(&format!("{INSTANCES}\n{form}\n\n{typed}"), &format!("201\n> {to}/{seen}")).await;
    }
    // The response has the format of the document, unless the client requests another one.
    let document = "POST /m2m/applications HTTP/1.1\nHost: h\nFrom: a";
    for (accept, format) in [("*/*", "json"), ("application/xml", "xml")] {
        let request =
            format!("{document}\n{form}\nAccept: {accept}\n\n{{\"application\": {{\"appId\": \"x\"}}}}");
        bench.check(&request, &format!("201\ncontent-type: application/{format}")).await;
    }
    let broken = format!("{INSTANCES}\n{form}\n\n{{\"contentInstance\": ");
    bench.check(&broken, "400").await;
}

#[tokio::test]
async fn without_plain_forms_a_form_is_stored_raw() {
    let bench = Bench::open().await;
    let form = "Content-Type: application/x-www-form-urlencoded";
    let to =
        "Create /containers/c/contentInstances by /m2m/applications/a: raw application/x-www-form-urlencoded";
    for typed in [r#"{"contentInstance": {"content": {"textContent": "21.5"}}}"#, "21.5", r#"{"v": 5}"#] {
        bench.check(&format!("{INSTANCES}\n{form}\n\n{typed}"), &format!("201\n> {to} {typed}")).await;
    }
    let document = "POST /m2m/applications HTTP/1.1\nHost: h\nFrom: a";
    let request = format!("{document}\n{form}\nAccept: */*\n\n{{\"application\": {{\"appId\": \"x\"}}}}");
    bench.check(&request, "201\ncontent-type: application/xml").await;
}

#[tokio::test]
async fn json_that_is_not_a_document_is_a_value() {
    let bench = Bench::open().await;
    let to = "Create /containers/c/contentInstances by /m2m/applications/a: contentInstance content=text/application/json";
    for value in [r#"{"v": 5}"#, "5", r#"[{"n": "power", "v": 5}]"#, r#"{"container": 5}"#] {
        let request = format!("{INSTANCES}\nContent-Type: application/json\n\n{value}");
        bench.check(&request, &format!("201\n> {to}/{value}")).await;
    }
    for other in [r#"{"v": 5"#, "{}", "null", r#"{"contentInstace": {"content": {}}}"#] {
        let request = format!("{INSTANCES}\nContent-Type: application/json\n\n{other}");
        bench.check(&request, "400").await;
    }
}

#[tokio::test]
async fn an_unknown_document_is_rejected_with_a_hint_on_storing_it() {
    let bench = Bench::open().await;
    let way = "to store this document as it is, send it as contentInstance.content.textContent";
    for (media_type, value, has_way) in [
        ("application/xml", "<v>5</v>", true),
        ("application/json", r#"{"contentInstance": {"v": 5}}"#, false),
    ] {
        let request = format!("{INSTANCES}\nContent-Type: {media_type}\n\n{value}");
        let response = RawResponse::read(bench.raw(&wire(&request)).await);
        assert_eq!((response.status, response.body.contains(way)), (400, has_way), "{response:?}");
    }
}

#[tokio::test]
async fn parameters_of_a_media_type_come_in_any_order() {
    let bench = Bench::open().await;
    for parameters in [";ty=4;charset=utf-8", "; charset=utf-8; ty=4", "; charset=\"UTF-8\""] {
        let request = format!(
            "POST /m2m/applications HTTP/1.1\nHost: h\nFrom: a\nContent-Type: application/json{parameters}\n\n\
             {{\"application\": {{\"appId\": \"x\"}}}}"
        );
        bench.check(&request, "201").await;
    }
}

#[tokio::test]
async fn an_empty_object_counts_as_no_body() {
    let bench = Bench::open().await;
    let request =
        "POST /m2m/scls/x/mgmtObjs/c HTTP/1.1\nHost: h\nFrom: a\nContent-Type: application/json\n\n{}";
    bench.check(request, "204\n> Execute /scls/x/mgmtObjs/c by /m2m/applications/a: no body").await;
}

fn named(authorities: &[&str]) -> Scl {
    Scl { authorities: authorities.iter().map(|name| (*name).to_owned()).collect(), ..scl() }
}

#[tokio::test]
async fn a_host_without_its_port_refers_to_this_scl() {
    let create = |host: &str| {
        format!(
            "POST /m2m/applications HTTP/1.1\nHost: {host}\nFrom: a\nContent-Type: application/json\n\n\
             {{\"application\": {{\"appId\": \"x\"}}}}"
        )
    };
    let scl = named(&["127.0.0.1:8080", "nscl.example.org:8080"]);
    let bench = Bench::start(Server::default(), Config::new(scl.clone()), OpenMode { scl }).await;
    for host in ["127.0.0.1", "nscl.example.org", "NSCL.example.org"] {
        let own = host.to_ascii_lowercase();
        let location = format!("201\nlocation: http://{own}:8080/m2m/applications/new%20one");
        bench.check(&create(host), &location).await;
    }
    for other in ["gw.example.org", "127.0.0.1:9090"] {
        bench.check(&create(other), "404\n>").await;
    }
    let elsewhere = "GET /m2m/x?targetID=http://gw.example.org/m2m/x HTTP/1.1\nHost: 127.0.0.1\nFrom: a";
    bench.check(elsewhere, "404\n>").await;

    // Every authority refers to this SCL, but only the connection's local address shows which port was meant.
    let bench = Bench::open().await;
    let port = bench.address.port();
    for (host, shown) in [
        ("127.0.0.1", format!("127.0.0.1:{port}")),
        ("localhost", format!("localhost:{port}")),
        ("nscl.example.org", "nscl.example.org".to_owned()),
        ("127.0.0.1\nX-Forwarded-For: 10.0.0.1", "127.0.0.1".to_owned()),
    ] {
        let location = format!("201\nlocation: http://{shown}/m2m/applications/new%20one");
        bench.check(&create(host), &location).await;
    }
}

#[tokio::test]
async fn every_401_has_a_challenge_and_only_unauthenticated_clients_get_basic() {
    let refused = r#"401
        www-authenticate: Bearer realm="m2m", error="insufficient_scope""#;
    let bench = Bench::open().await;
    bench.check("GET /m2m/groups/denied HTTP/1.1\nHost: h\nFrom: a", refused).await;
    let known =
        Credential::Bearer { token: Secret("t".to_owned()), entity: "/m2m/applications/a".to_owned() };
    let identity = Credentials::new(scl(), vec![known]).unwrap().in_plaintext(true);
    let bench = Bench::start(Server::default(), Config::new(scl()), identity).await;
    let get = "GET /m2m/groups/denied HTTP/1.1\nHost: h\nFrom: a";
    bench.check(&format!("{get}\nAuthorization: Bearer t"), refused).await;
    let stranger = "401\nwww-authenticate: Basic realm=\"m2m\", charset=\"UTF-8\"\n>";
    bench.check(get, &format!("{stranger}\n| send a token, a password or a client certificate")).await;
    bench.check(&format!("{get}\nAuthorization: Bearer u"), &format!("{stranger}\n| not accepted")).await;
}
