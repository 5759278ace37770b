//! mId sessions: their creation, permissions and termination.

#![allow(clippy::unwrap_used, reason = "a failed setup is a failed test")]

use super::*;
use crate::node::FOREVER_MS;
use banyan_model::security::M2mNodeId;
use banyan_net::{
    mid::{ConnectorConfig, PskConnector},
    session::Key,
    tls::{self, KeyFiles},
};
use banyan_proto::v1::{self, key_ref};
use banyan_testkit::{
    certificates::{Factory, alt_names},
    schema,
    wait::{TIMEOUT, eventually},
};
use std::{io, sync::Arc};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::Instant,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

const NODE: &str = "000102030405060708090a0b0c0d0e0f";
const OTHER: &str = "f0f1f2f3f4f5f6f7f8f9fafbfcfdfeff";
const CONNECT: &str = "POST /m2m/connection HTTP/1.1";
const REGISTER: &str = "POST /m2m/scls HTTP/1.1\nContent-Type: application/xml";
const BOOTSTRAP_LABEL: &[u8] = b"EXPORTER-ETSI-TC-M2M-Bootstrap";
const CONNECTION_LABEL: &[u8] = b"EXPORTER-ETSI-TC-M2M-Connection";

/// Creates a factory with certificates for several devices.
fn factory() -> Factory {
    let factory = Factory::new();
    for (name, serial, uris) in [
        ("device", 2, vec![format!("urn:example:node:{NODE}")]),
        ("listed", 0xAB, vec![]),
        ("nobody", 3, vec!["urn:example:node:none".to_owned()]),
        ("two", 4, vec![format!("urn:a:{NODE}"), format!("urn:a:{OTHER}")]),
    ] {
        let uris: Vec<&str> = uris.iter().map(String::as_str).collect();
        factory.issue(name, serial, |params| params.subject_alt_names = alt_names(&uris));
    }
    factory
}

/// Returns the settings of a client with this certificate.
fn client(factory: &Factory, name: &str) -> Arc<tls::ClientConfig> {
    let [certificate, key] = factory.pair(name);
    tls::client(&factory.path("ca.pem"), Some(&KeyFiles { certificate, key })).unwrap()
}

async fn edge(factory: &Factory, change: impl FnOnce(&mut Config)) -> (Node, Running) {
    let node = Node::without_map().await;
    node.publish_map();
    let any: Option<SocketAddr> = Some("127.0.0.1:0".parse().expect("an address"));
    let edge = start_with(&node, |config| {
        let mid = &mut config.mid;
        (mid.listen_bootstrap, mid.listen_tls, mid.listen_psk) = (any, any, any);
        mid.certificate = Some(factory.path("edge.pem"));
        mid.key = Some(factory.path("edge.key"));
        mid.device_ca = Some(factory.path("ca.pem"));
        mid.device_crl = Some(factory.path("crl.pem"));
        mid.nodes = vec![banyan_edge::config::NodeOfCertificate {
            serial: "00:AB".to_owned(),
            node: OTHER.to_owned(),
        }];
        change(config);
    })
    .await;
    until_ready(&edge).await;
    (node, edge)
}

/// One TLS channel for sequential requests.
struct Channel<S = TlsStream<TcpStream>>(S);

impl Channel {
    async fn open(address: Option<SocketAddr>, client: Arc<tls::ClientConfig>) -> io::Result<Channel> {
        let socket = TcpStream::connect(address.expect("bound")).await?;
        let name = "localhost".try_into().expect("a name");
        Ok(Channel(TlsConnector::from(client).connect(name, socket).await?))
    }

    fn export_key(&self, label: &[u8]) -> Vec<u8> {
        self.0.get_ref().1.export_keying_material(vec![0; 32], label, None).expect("a session")
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Channel<S> {
    async fn ask(&mut self, lines: &str, body: &str) -> io::Result<String> {
        let head = lines.replace('\n', "\r\n");
        let request = format!("{head}\r\nHost: h\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        self.0.write_all(request.as_bytes()).await?;
        let mut reply = Vec::new();
        loop {
            let text = response(&reply);
            if let Some((head, body)) = text.split_once("\r\n\r\n") {
                let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
                if body.len() >= length.map_or(0, |length| length.parse().expect("a number")) {
                    return Ok(text);
                }
            }
            let mut chunk = [0; 4_096];
            match self.0.read(&mut chunk).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                length => reply.extend_from_slice(&chunk[..length]),
            }
        }
    }

    /// Sends a request and returns its status.
    async fn status(&mut self, lines: &str, body: &str) -> u16 {
        let response = self.ask(lines, body).await.expect("a response");
        response.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status")
    }
}

fn registration(scl: &str) -> String {
    format!(
        "<m2m:scl xmlns:m2m=\"http://uri.etsi.org/m2m\" m2m:sclId=\"{scl}\"><m2m:link>http://{scl}.example.org/m2m</m2m:link></m2m:scl>"
    )
}

/// Validates a response against the official schema, if that is available.
fn check_schema(response: &str) {
    let (_, body) = response.split_once("\r\n\r\n").expect("a body");
    schema::assert_valid("the response", body);
}

#[tokio::test]
async fn a_bootstrap_creates_the_key_that_both_ends_exported() {
    let factory = factory();
    let (node, edge) = edge(&factory, |_| {}).await;
    let mut device = Channel::open(edge.addresses.mid_bootstrap, client(&factory, "device")).await.unwrap();
    let response = device.ask("POST /m2m/bootstrap HTTP/1.1", "").await.unwrap();
    assert!(
        response.starts_with("HTTP/1.1 200") && response.contains("cache-control: no-store"),
        "{response}"
    );
    for text in [
        "<m2m:bootstrapParamSet xmlns:m2m=\"http://uri.etsi.org/m2m\"><m2m:securityM2MNodeId>000102030405060708090A0B0C0D0E0F<",
        "<m2m:securityKmrIndex>1</m2m:securityKmrIndex><m2m:securityLifetime>2096-",
        "<m2m:securityMasFqdn>mas.example.com</m2m:securityMasFqdn><m2m:sclId>gw</m2m:sclId></m2m:bootstrapParamSet>",
    ] {
        assert!(response.contains(text), "{text} is not in\n{response}");
    }
    check_schema(&response);
    let bootstrap = node.keys.lock().unwrap().bootstraps[0].clone();
    assert_eq!(bootstrap.kmr.as_ref(), device.export_key(BOOTSTRAP_LABEL));
    assert_eq!(bootstrap.node.as_ref(), M2mNodeId::parse(NODE).unwrap().0);
    assert_eq!(bootstrap.certificate.len(), 32);

    // One bootstrap per channel, one method, one resource; then an M2M node from the operator's list.
    assert_eq!(device.status("POST /m2m/bootstrap HTTP/1.1", "").await, 409);
    assert_eq!(device.status("GET /m2m/bootstrap HTTP/1.1", "").await, 405);
    assert_eq!(device.status("GET /m2m HTTP/1.1", "").await, 404);
    assert_eq!(device.status(CONNECT, "").await, 404);
    let mut listed_device =
        Channel::open(edge.addresses.mid_bootstrap, client(&factory, "listed")).await.unwrap();
    let response =
        listed_device.ask("POST /m2m/bootstrap HTTP/1.1\nAccept: application/json", "").await.unwrap();
    assert!(response.contains("{\"bootstrapParamSet\":{\"securityM2MNodeId\":\"F0F1F2"), "{response}");
}

#[tokio::test]
async fn bootstraps_count_against_the_rate_limits() {
    let factory = factory();
    for rates in [(1, 0), (0, 1)] {
        let (_node, edge) = edge(&factory, |config| {
            (config.limits.source_requests_per_second, config.limits.identity_requests_per_second) = rates;
        })
        .await;
        let mut device =
            Channel::open(edge.addresses.mid_bootstrap, client(&factory, "device")).await.unwrap();
        let mut statuses = Vec::new();
        for _ in 0..20 {
            statuses.push(device.status("POST /m2m/bootstrap HTTP/1.1", "").await);
        }
        assert!(statuses[0] == 200 && statuses.contains(&429), "{rates:?}: {statuses:?}");
    }
}

#[tokio::test]
async fn a_rejected_bootstrap_leaves_no_key() {
    let factory = factory();
    let (node, edge) = edge(&factory, |_| {}).await;
    let bootstrap = async |name: &str| {
        let mut device = Channel::open(edge.addresses.mid_bootstrap, client(&factory, name)).await?;
        // In TLS 1.3, a rejected device has already exported a key.
        assert_eq!(device.export_key(BOOTSTRAP_LABEL).len(), 32);
        device.ask("POST /m2m/bootstrap HTTP/1.1", "").await
    };
    assert!(bootstrap("nobody").await.is_err(), "its certificate names no node");
    assert!(bootstrap("two").await.is_err(), "its certificate names two");
    factory.revoke(&[2]);
    assert!(bootstrap("device").await.is_err(), "its certificate is revoked");
    factory.revoke(&[]);
    node.keys.lock().unwrap().refuses = true;
    let response = bootstrap("device").await.unwrap();
    assert!(response.starts_with("HTTP/1.1 403") && !response.contains("barred"), "{response}");
    assert!(node.keys.lock().unwrap().bootstraps.is_empty());
    node.keys.lock().unwrap().refuses = false;
    assert!(bootstrap("device").await.unwrap().starts_with("HTTP/1.1 200"));
}

#[tokio::test]
async fn a_channel_carries_nothing_before_its_service_connection() {
    let factory = factory();
    let (node, edge) = edge(&factory, |_| {}).await;
    let mut gateway = Channel::open(edge.addresses.mid_tls, client(&factory, "device")).await.unwrap();
    let early = gateway.ask(REGISTER, &registration("gw")).await.unwrap();
    assert!(early.starts_with("HTTP/1.1 403") && early.contains("POST /m2m/connection first"), "{early}");
    assert!(node.requests().is_empty());
    assert_eq!(gateway.status("GET /m2m/connection HTTP/1.1", "").await, 405);

    let response = gateway.ask(CONNECT, "").await.unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    let expected = "<m2m:securityConnectionId>18446462598732840961</m2m:securityConnectionId><m2m:securityKmcIndex>1</m2m:securityKmcIndex>";
    assert!(response.contains(expected), "{response}");
    let rest = format!(
        "<m2m:securityEncryptedM2MKey>{}</m2m:securityEncryptedM2MKey><m2m:sclId>gw</m2m:sclId><m2m:securitymIdFlags>0002</m2m:securitymIdFlags>",
        "A5".repeat(40)
    );
    assert!(response.contains(&rest), "{response}");
    check_schema(&response);
    let connection = node.keys.lock().unwrap().connections[0].clone();
    assert_eq!(connection.kmc.as_ref(), gateway.export_key(CONNECTION_LABEL));
    assert_eq!(connection.kmr_index, None);
    assert_eq!(gateway.status(CONNECT, "").await, 409);

    assert_eq!(gateway.status(REGISTER, &registration("gw")).await, 201);
    assert_eq!(node.requests(), ["Create /scls by /m2m/scls/gw over Mid"]);
    let metrics = get(edge.admin, "/metrics").await;
    for line in [
        "banyan_edge_handshakes_total{listener=\"mid.listen_tls\",result=\"done\"} 1\n",
        "banyan_edge_connections{listener=\"mid.listen_tls\"} 1\n",
        "banyan_edge_mid_made_total{what=\"connection\",result=\"done\"} 1\n",
        "banyan_edge_mid_closures_total 0\n",
        "banyan_edge_requests_total{reference_point=\"mId\",method=\"POST\",status=\"201\"} 1\n",
        "banyan_certificate_usable{settings=\"mid\"} 1\n",
    ] {
        assert!(metrics.contains(line), "{line} is not in\n{metrics}");
    }
}

async fn connect_gateway(factory: &Factory, edge: &Running) -> Channel {
    let mut gateway = Channel::open(edge.addresses.mid_tls, client(factory, "device")).await.unwrap();
    assert_eq!(gateway.status(CONNECT, "").await, 200);
    gateway
}

#[tokio::test]
async fn an_scl_acts_for_itself_and_its_applications_and_registers_no_other() {
    let factory = factory();
    let (node, edge) = edge(&factory, |_| {}).await;
    let mut gateway = connect_gateway(&factory, &edge).await;
    let create = "POST /m2m/containers HTTP/1.1\nContent-Type: application/xml";
    let body = "<m2m:container xmlns:m2m=\"http://uri.etsi.org/m2m\" m2m:id=\"c\"/>";
    for (from, entity) in [
        ("", "/m2m/scls/gw"),
        ("\nFrom: /m2m/scls/gw", "/m2m/scls/gw"),
        ("\nFrom: /m2m/scls/gw/applications/meter", "/m2m/scls/gw/applications/meter"),
        (
            "\nFrom: http://gw.example.org/m2m/applications/meter",
            "http://gw.example.org/m2m/applications/meter",
        ),
    ] {
        assert_eq!(gateway.status(&format!("{create}{from}"), body).await, 201, "{from}");
        let last_request = node.requests().last().cloned();
        assert_eq!(last_request, Some(format!("Create /containers by {entity} over Mid")), "{from}");
    }
    let before = node.requests().iter().filter(|line| line.starts_with("Create")).count();
    for from in ["/m2m/scls/other", "/m2m", "/m2m/applications/a", "http://other.example.org/m2m"] {
        assert_eq!(gateway.status(&format!("{create}\nFrom: {from}"), body).await, 403, "{from}");
    }
    let response = gateway.ask(REGISTER, &registration("other")).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 401") && response.contains("sclId: "), "{response}");
    // Credentials for mIa are not valid here.
    let basic = format!("{create}\nAuthorization: Basic YWRtaW46YWRtaW4=\nFrom: /m2m");
    assert_eq!(gateway.status(&basic, body).await, 403);
    let encrypted_body = "<e:EncryptedData xmlns:e=\"http://www.w3.org/2001/04/xmlenc#\"/>";
    let after = node.requests().iter().filter(|line| line.starts_with("Create")).count();
    assert_eq!(after, before, "{:?}", node.requests());
    let response = gateway.ask(create, encrypted_body).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 501") && response.contains("XML security"), "{response}");

    let all_events = async || {
        let events = node.keys.lock().unwrap().audit_events.clone();
        (events.len() == 6).then_some(events).ok_or("all rejections are audited")
    };
    let events = eventually(TIMEOUT, all_events).await;
    let whats: Vec<&str> = events.iter().map(|event| event.what.as_str()).collect();
    assert_eq!(whats.iter().filter(|what| **what == "requestingEntity").count(), 5, "{whats:?}");
    assert!(events.iter().all(|event| event.result == "refused" && event.node.len() == 16));
    let event = events.iter().find(|event| event.what == "registration").expect("a registration event");
    assert!(event.detail.starts_with("other: PermissionDenied"), "{}", event.detail);
}

#[tokio::test]
async fn a_failed_lookup_of_a_link_is_temporary_and_not_cached() {
    let factory = factory();
    let (node, edge) = edge(&factory, |_| {}).await;
    let mut gateway = connect_gateway(&factory, &edge).await;
    let create = "POST /m2m/containers HTTP/1.1\nContent-Type: application/json\n\
                  From: http://gw.example.org/m2m/applications/meter";
    *node.scl_failure.lock().unwrap() = Some(banyan_model::StatusCode::InternalServerError);
    for expected in [503, 201] {
        assert_eq!(gateway.status(create, r#"{"container":{"id":"c"}}"#).await, expected);
    }
}

#[tokio::test]
async fn integrity_is_checked_before_a_registration_reaches_the_tree() {
    let factory = factory();
    let (node, edge) = edge(&factory, |config| config.mid.ival = banyan_edge::config::Ival::Require).await;
    let mut gateway = connect_gateway(&factory, &edge).await;
    let response = gateway.ask(REGISTER, &registration("gw")).await.unwrap();
    assert!(
        response.starts_with("HTTP/1.1 403") && response.contains("integrityValResults: missing"),
        "{response}"
    );
    assert!(node.requests().is_empty());
}

/// docs/standard/security.md 8, test 6, as far as an edge is concerned.
#[tokio::test]
async fn a_revoked_session_closes_immediately_even_during_a_poll() {
    banyan_testkit::clock::use_stepped();
    let factory = factory();
    let (node, edge) = edge(&factory, |_| {}).await;
    let mut gateway = connect_gateway(&factory, &edge).await;
    let mut other = Channel::open(edge.addresses.mid_tls, client(&factory, "listed")).await.unwrap();
    let poll = "GET /m2m/scls/gw/notificationChannels/nc/poll HTTP/1.1";
    let poll_task = tokio::spawn(async move { gateway.ask(poll, "").await });
    let poll_arrival = async || {
        node.requests().into_iter().find(|line| line.starts_with("poll")).ok_or("the poll is on its way")
    };
    eventually(TIMEOUT, poll_arrival).await;
    assert!(!poll_task.is_finished());

    let start = Instant::now();
    let key = v1::KeyRef {
        kind: Some(key_ref::Kind::Kmc(v1::KmcRef { connection: 0xFFFF_0000_0000_0001, index: 1 })),
    };
    node.keys.lock().unwrap().closures.push(v1::Closed { key: Some(key), ..v1::Closed::default() });
    let result = timeout(Duration::from_secs(5), poll_task).await.expect("it ends").expect("no panic");
    assert!(result.is_err() && start.elapsed() < Duration::from_secs(1), "{:?}", start.elapsed());
    // Another M2M node's session stays open. Revoking a node closes all its sessions, with and without a service
    // connection.
    assert_eq!(other.status(CONNECT, "").await, 200);
    let all =
        v1::Closed { node: M2mNodeId::parse(OTHER).unwrap().0.to_vec().into(), ..v1::Closed::default() };
    node.keys.lock().unwrap().closures.push(all);
    let end = async { while other.ask("GET /m2m/connection HTTP/1.1", "").await.is_ok() {} };
    timeout(Duration::from_secs(1), end).await.expect("closed");
    let metrics = get(edge.admin, "/metrics").await;
    assert!(metrics.contains("banyan_edge_mid_closures_total 2\n"), "{metrics}");
}

#[tokio::test]
async fn a_session_closes_at_its_maximum_age() {
    banyan_testkit::clock::use_stepped();
    let factory = factory();
    let (_node, edge) = edge(&factory, |config| config.mid.max_session_age_s = 1).await;
    let mut gateway = connect_gateway(&factory, &edge).await;
    let end = async { while gateway.ask("GET /m2m/connection HTTP/1.1", "").await.is_ok() {} };
    timeout(Duration::from_secs(3), end).await.expect("closed");
}

#[tokio::test]
async fn the_plain_listener_identifies_an_scl_by_its_source_address() {
    let factory = factory();
    let (node, edge) = edge(&factory, |config| {
        config.mid.listen_plain = Some("127.0.0.1:0".parse().expect("an address"));
        config.mid.i_trust_this_network = true;
        let source = "127.0.0.1".parse().expect("an address");
        config.mid.plain = vec![banyan_edge::config::SclOfAddress { source, scl: "gw".to_owned() }];
    })
    .await;
    let plain = edge.addresses.mid_plain.expect("bound");
    assert!(ask(plain, REGISTER, &registration("gw")).await.starts_with("HTTP/1.1 201"));
    assert_eq!(node.requests(), ["Create /scls by /m2m/scls/gw over Mid"]);
    assert!(ask(plain, REGISTER, &registration("other")).await.starts_with("HTTP/1.1 401"));
    assert!(ask(plain, &format!("{REGISTER}\nFrom: /m2m"), "").await.starts_with("HTTP/1.1 403"));
    assert!(ask(plain, CONNECT, "").await.starts_with("HTTP/1.1 404"));
}

/// docs/standard/security.md 4: Kmr for the service connection, then Kmc for later channels.
#[tokio::test]
async fn a_gateway_connects_with_its_root_key_and_reconnects_with_its_connection_key() {
    banyan_testkit::clock::use_accelerated(2);
    let factory = factory();
    let (node, edge) = edge(&factory, |_| {}).await;
    let id = M2mNodeId::parse(NODE).expect("an id").0.to_vec();
    let resolved_key = |secret: Vec<u8>, kind: key_ref::Kind| v1::ResolvedKey {
        secret: secret.into(),
        key: Some(v1::KeyRef { kind: Some(kind) }),
        node: id.clone().into(),
        scl_id: Some("gw".to_owned()),
        expires_ms: FOREVER_MS,
    };
    let kmr = key_ref::Kind::Kmr(v1::KmrRef { node: id.clone().into(), index: 7 });
    let kmc = key_ref::Kind::Kmc(v1::KmcRef { connection: 0xFFFF_0000_0000_0001, index: 1 });
    let by_kmr = format!("kmr/{NODE}/7@mas.example.com");
    let by_kmc = "kmc/ffff000000000001/1@nscl.example.com";
    node.keys
        .lock()
        .unwrap()
        .by_identity
        .insert(by_kmr.clone().into(), resolved_key(vec![0x5A; 32], kmr.clone()));

    let connector = PskConnector::new(&ConnectorConfig::default()).expect("OpenSSL");
    let connect = async |identity: &str, key: &Key| {
        let socket = TcpStream::connect(edge.addresses.mid_psk.expect("bound")).await?;
        let (stream, exported) = connector.connect(socket, identity.as_bytes(), key).await?;
        io::Result::Ok((Channel(stream), exported))
    };
    let root = Key::new([0x5A; 32]);
    assert!(connect(&by_kmr, &Key::new([0; 32])).await.is_err(), "a wrong key");
    assert!(connect(by_kmc, &root).await.is_err(), "the identity is still unknown");
    let sources = node.keys.lock().unwrap().sources.clone();
    let is_ours = |source: &String| source.parse().is_ok_and(|peer: SocketAddr| peer.ip().is_loopback());
    assert!(
        sources.len() >= 2 && sources.iter().all(is_ours),
        "the audit log gets the peer's address: {sources:?}"
    );
    let (mut gateway, exported) = connect(&by_kmr, &root).await.expect("a session");
    assert_eq!(gateway.status(REGISTER, &registration("gw")).await, 403);
    assert_eq!(gateway.status(CONNECT, "").await, 200);
    let connection = node.keys.lock().unwrap().connections[0].clone();
    assert_eq!((connection.kmr_index, connection.kmc.as_ref()), (Some(7), &exported.expose()[..]));
    assert_eq!(gateway.status(REGISTER, &registration("gw")).await, 201);

    // The unknown identity stays cached for a while; a real gateway gets its key only after the response.
    tokio::time::sleep(Duration::from_secs(5)).await;
    node.keys.lock().unwrap().by_identity.insert(by_kmc.into(), resolved_key(connection.kmc.to_vec(), kmc));
    let (mut later, _) = connect(by_kmc, &exported).await.expect("a session by Kmc");
    assert_eq!(later.status(CONNECT, "").await, 409);
    let create = "POST /m2m/containers HTTP/1.1\nContent-Type: application/xml";
    let body = "<m2m:container xmlns:m2m=\"http://uri.etsi.org/m2m\" m2m:id=\"c\"/>";
    assert_eq!(later.status(create, body).await, 201);
    assert_eq!(
        node.requests().last().map(String::as_str),
        Some("Create /containers by /m2m/scls/gw over Mid")
    );

    // Revoking the root key closes its session. The other session depends only on Kmc.
    let start = Instant::now();
    node.keys.lock().unwrap().by_identity.remove(by_kmr.as_bytes());
    let closure = v1::Closed { key: Some(v1::KeyRef { kind: Some(kmr) }), ..v1::Closed::default() };
    node.keys.lock().unwrap().closures.push(closure);
    let end = async { while gateway.ask(create, body).await.is_ok() {} };
    timeout(Duration::from_secs(1), end).await.expect("closed");
    assert!(start.elapsed() < Duration::from_secs(1));
    assert!(connect(&by_kmr, &root).await.is_err(), "the cached key is evicted");
    assert_eq!(later.status(create, body).await, 201);
}
