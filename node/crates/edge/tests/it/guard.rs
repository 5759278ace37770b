//! The checks that all listeners share: credential expiry and revocation, rate limits, pool shares, and web pages.

use super::*;
use banyan_edge_core::config::{FurtherCredentials, ServerTls};
use banyan_model::Path;
use banyan_net::tls::{self, KeyFiles};
use banyan_program::clock;
use banyan_testkit::{
    certificates::{Factory, alt_names},
    http::status_of,
    wait::until_async,
};
use std::fs;
use tokio::time::sleep;
use tokio_rustls::TlsConnector;

const A: &str = "/m2m/applications/a";
const STREAM: &str = "GET /m2m/containers/c/readings HTTP/1.1\nAccept: text/event-stream";
const POLL: &str = "GET /m2m/applications/a/notificationChannels/nc/poll HTTP/1.1";
/// Shorter than the interval of a stream's comments and than a poll, so that neither can end the wait.
const TIMEOUT: Duration = Duration::from_secs(10);

async fn edge(change: impl FnOnce(&mut Config)) -> (Node, Running) {
    let node = Node::without_map().await;
    node.publish_map();
    node.list(0, usize::MAX);
    let edge = start_with(&node, change).await;
    until_ready(&edge).await;
    (node, edge)
}

fn with_credentials(config: &mut Config) {
    config.open = false;
    config.plaintext_credentials = true;
}

fn token(letter: char) -> String {
    format!("bny_{}", letter.to_string().repeat(43))
}

fn bearer(token: &str) -> String {
    format!("Authorization: Bearer {token}")
}

async fn create(edge: &Running, header: &str) -> u16 {
    status_of(&ask(edge.http, &format!("{CREATE}\n{header}"), "1").await)
}

/// Sends a request that stays open.
fn hold(edge: &Running, request: &str, header: &str) -> JoinHandle<String> {
    let (address, lines) = (edge.http, format!("{request}\n{header}"));
    tokio::spawn(async move { ask(address, &lines, "").await })
}

/// A live stream and a long poll with the same credential.
struct Subscriber {
    stream: JoinHandle<String>,
    poll: JoinHandle<String>,
}

impl Subscriber {
    async fn open(node: &Node, edge: &Running, header: &str) -> Subscriber {
        node.arrive(&Path::parse("/containers/c").expect("a path"), "1");
        let polls = || node.requests().iter().filter(|line| line.starts_with("poll")).count();
        let before = (node.observers(), polls());
        let subscriber = Subscriber { stream: hold(edge, STREAM, header), poll: hold(edge, POLL, header) };
        until_async("both are open", async || node.observers() > before.0 && polls() > before.1).await;
        subscriber
    }

    fn assert_open(&self) {
        assert!(!self.stream.is_finished() && !self.poll.is_finished());
    }

    async fn assert_closed(self) {
        let stream = timeout(TIMEOUT, self.stream).await.expect("the stream ends").expect("no panic");
        assert!(stream.contains("event: end\n") && stream.contains("\"status\":401"), "{stream}");
        let poll = timeout(TIMEOUT, self.poll).await.expect("the poll ends").expect("no panic");
        assert_eq!(status_of(&poll), 401, "{poll}");
    }
}

#[tokio::test]
async fn a_revoked_token_closes_its_streams_and_polls_and_no_others() {
    let (node, edge) = edge(with_credentials).await;
    until_async("revocations are followed", async || node.is_followed()).await;
    node.token(&token('A'), A);
    node.token(&token('B'), A);
    let revoked = Subscriber::open(&node, &edge, &bearer(&token('A'))).await;
    let other = Subscriber::open(&node, &edge, &bearer(&token('B'))).await;
    node.revoke_token(&token('A'));
    revoked.assert_closed().await;
    other.assert_open();
}

#[tokio::test]
async fn a_missed_revocation_takes_effect_as_soon_as_the_cluster_responds() {
    let (node, edge) = edge(with_credentials).await;
    node.token(&token('A'), A);
    node.token(&token('B'), A);
    let revoked = Subscriber::open(&node, &edge, &bearer(&token('A'))).await;
    let other = Subscriber::open(&node, &edge, &bearer(&token('B'))).await;
    let lookups = || node.requests().iter().filter(|line| *line == "token").count();
    assert_eq!(lookups(), 2, "a watch costs no lookup");
    node.keys_fail(true);
    node.revoke_token_and_forget(&token('A'));
    until_async("the lookups are repeated", async || lookups() >= 6).await;
    revoked.assert_open();
    node.keys_fail(false);
    revoked.assert_closed().await;
    other.assert_open();
}

#[tokio::test]
async fn a_token_expires_although_the_cluster_is_unreachable() {
    let (node, edge) = edge(with_credentials).await;
    let expires_ms = clock::now_ms() + 3_000;
    node.expiring_token(&token('A'), A, expires_ms);
    let subscriber = Subscriber::open(&node, &edge, &bearer(&token('A'))).await;
    node.keys_fail(true);
    node.revoke_token_and_forget(&token('B'));
    subscriber.assert_closed().await;
    assert!(clock::now_ms() >= expires_ms);
}

#[tokio::test]
async fn a_change_of_the_credentials_file_applies_to_new_and_open_requests() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("credentials.toml");
    let write = |password: &str, tokens: &[&str]| {
        let entry = |fields: String| format!("[[credentials]]\n{fields}\nentity = \"{A}\"\n");
        let mut text = entry(format!("user = \"u\"\npassword = \"{password}\""));
        text.extend(tokens.iter().map(|token| entry(format!("token = \"{token}\""))));
        fs::write(&file, text).expect("a writable file");
    };
    write("p", &["kept", "deleted"]);
    let (node, edge) = edge(|config| {
        with_credentials(config);
        config.further = Some(FurtherCredentials::read(&file).expect("a valid file"));
    })
    .await;
    let (old_password, new_password) = ("Authorization: Basic dTpw", "Authorization: Basic dTpx");
    let changed = Subscriber::open(&node, &edge, old_password).await;
    let deleted = Subscriber::open(&node, &edge, &bearer("deleted")).await;
    let kept = Subscriber::open(&node, &edge, &bearer("kept")).await;

    write("q", &["twice", "twice"]);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(create(&edge, old_password).await, 201, "an invalid file changes nothing");
    deleted.assert_open();

    write("q", &["kept", "added"]);
    changed.assert_closed().await;
    deleted.assert_closed().await;
    kept.assert_open();
    for (header, status) in
        [(old_password, 401), (new_password, 201), (&bearer("deleted"), 401), (&bearer("added"), 201)]
    {
        assert_eq!(create(&edge, header).await, status, "{header}");
    }
}

#[tokio::test]
async fn all_listeners_count_a_source_in_one_bucket() {
    let (_node, edge) = edge(|config| {
        config.limits.source_requests_per_second = 1;
        config.mid.listen_plain = config.listen;
        config.mid.i_trust_this_network = true;
        let source = [127, 0, 0, 1].into();
        config.mid.plain = vec![banyan_edge::config::SclOfAddress { source, scl: "gw".to_owned() }];
    })
    .await;
    let mid = edge.addresses.mid_plain.expect("bound");
    // If the mId listener had its own rate limit bucket, it would admit both requests below.
    until_async("the limit is reached", async || create(&edge, "From: a").await == 429).await;
    let statuses = [status_of(&ask(mid, CREATE, "1").await), status_of(&ask(mid, CREATE, "1").await)];
    assert!(statuses.contains(&429), "{statuses:?}");
}

#[tokio::test]
async fn one_tenant_cannot_use_up_the_streams_or_the_polls() {
    let (node, edge) = edge(|config| (config.limits.streams_max, config.limits.polls_max) = (2, 2)).await;
    let first = Subscriber::open(&node, &edge, "From: /m2m/scls/gw/applications/a").await;
    for request in [STREAM, POLL] {
        let response = timeout(TIMEOUT, hold(&edge, request, "From: /m2m/scls/gw/applications/b")).await;
        assert_eq!(status_of(&response.expect("a prompt error").expect("no panic")), 503, "{request}");
    }
    Subscriber::open(&node, &edge, "From: /m2m/applications/other").await.assert_open();
    first.assert_open();
}

#[tokio::test]
async fn a_stream_that_the_node_has_no_capacity_for_is_rejected() {
    let (node, edge) = edge(|_| {}).await;
    node.reject_watches();
    let response = timeout(TIMEOUT, hold(&edge, STREAM, "From: a")).await;
    let response = response.expect("a prompt error").expect("no panic");
    assert!(status_of(&response) == 503 && response.contains("retry-after: "), "{response}");
}

#[tokio::test]
async fn a_page_of_another_site_reaches_nothing() {
    let (node, edge) = edge(|config| {
        config.onem2m.enabled = true;
        config.cors.origins = vec!["http://10.9.0.1:*".to_owned()];
    })
    .await;
    let get = async |target: &str, host: &str| {
        let socket = TcpStream::connect(edge.http).await.expect("a listener");
        let headers = "From: a\r\nX-M2M-Origin: CAdmin\r\nX-M2M-RI: 1\r\nConnection: close";
        let request = format!("GET {target} HTTP/1.1\r\nHost: {host}\r\n{headers}\r\n\r\n");
        Connection::over(socket).send(request.as_bytes(), false).await.expect("a response").status
    };
    node.list(1, usize::MAX);
    for target in ["/cse-in", "/m2m?targetID=/m2m/containers"] {
        assert_eq!(get(target, "localhost:8080").await, 200, "{target}");
        assert_eq!(get(target, "other.test:8080").await, 403, "{target}");
    }
    for (origin, status) in [
        ("http://h", 201),
        ("http://nscl.example.com", 201),
        ("http://10.9.0.1:5173", 201),
        ("http://proxy.test\nSec-Fetch-Site: same-origin", 201),
        ("http://10.9.0.123", 403),
        ("null", 403),
    ] {
        assert_eq!(create(&edge, &format!("From: a\nOrigin: {origin}")).await, status, "{origin}");
    }
}

fn server_tls(factory: &Factory, optional: &[&str]) -> Option<ServerTls> {
    let [certificate, key] = factory.pair("edge");
    Some(ServerTls {
        certificate,
        key,
        client_ca: Some(factory.path("ca.pem")),
        client_crl: None,
        client_certificate_optional: optional.iter().map(|listener| (*listener).to_owned()).collect(),
    })
}

#[tokio::test]
async fn a_client_certificate_is_optional_only_at_the_listed_listeners() {
    let factory = Factory::new();
    let foreign = Factory::new();
    for issuer in [&factory, &foreign] {
        issuer.issue("app", 2, |params| params.subject_alt_names = alt_names(&["urn:banyan:app:a"]));
    }
    for (optional, without_certificate) in [("listen_tls", Some(201)), ("mqtt.listen_tls", None)] {
        let (node, edge) = edge(|config| {
            config.open = false;
            config.listen_tls = config.listen;
            config.tls = server_tls(&factory, &[optional]);
        })
        .await;
        node.token(&token('A'), A);
        let create = async |issuer: Option<&Factory>, header: &str| {
            let keys = issuer
                .map(|issuer| issuer.pair("app"))
                .map(|[certificate, key]| KeyFiles { certificate, key });
            let client = tls::client(&factory.path("ca.pem"), keys.as_ref()).expect("valid files");
            let socket = TcpStream::connect(edge.addresses.https.expect("bound")).await.expect("a listener");
            let name = "localhost".try_into().expect("a name");
            let mut stream = TlsConnector::from(client).connect(name, socket).await.ok()?;
            let request =
                format!("{CREATE}\nHost: h\n{header}\nContent-Length: 1\n\n1").replace('\n', "\r\n");
            stream.write_all(request.as_bytes()).await.ok()?;
            let mut line = [0; 12];
            stream.read_exact(&mut line).await.ok()?;
            Some(status_of(&String::from_utf8_lossy(&line)))
        };
        let from = format!("From: {A}");
        assert_eq!(create(None, &bearer(&token('A'))).await, without_certificate);
        assert_eq!(create(None, &from).await, without_certificate.map(|_| 401));
        assert_eq!(create(Some(&factory), &from).await, Some(201));
        assert_eq!(create(Some(&foreign), &bearer(&token('A'))).await, None);
    }
}

/// The tests that cover every listener take their list from the settings, so the settings must match what an edge binds.
#[tokio::test]
async fn the_listener_settings_are_the_ports_that_an_edge_binds() {
    let factory = Factory::new();
    let settings = Config::listener_settings();
    let listeners: String = settings.iter().map(|setting| format!("{setting} = \"127.0.0.1:0\"\n")).collect();
    let others = "nodes = [\"127.0.0.1:1\"]\nplaintext = true\nopen = true\nmid.i_trust_this_network = true\n\
                  mid.plain = [{ source = \"127.0.0.1\", scl = \"gw\" }]";
    let mut config: Config = toml::from_str(&format!("{listeners}{others}")).expect("valid settings");
    config.tls = server_tls(&factory, &[]);
    [config.mid.certificate, config.mid.key] = factory.pair("edge").map(Some);
    config.mid.device_ca = Some(factory.path("ca.pem"));
    let edge = Edge::bind(config).await.expect("free ports");
    let mut bound: Vec<&str> = edge.listeners().map(|(setting, _)| setting).collect();
    bound.sort_unstable();
    assert_eq!(bound, settings);
}
