//! TLS and HTTP/2.

use crate::{
    bench::{Bench, RawResponse, read_to_end, scl, wire},
    half_closed,
};
use banyan_http::{
    Client, ClientConfig, Config, SendError, Server,
    identity::{Claims, Credential, Credentials, Identification, Identity, OpenMode},
};
use banyan_model::{Entity, Refusal, StatusCode};
use banyan_net::{
    Channel, Peer,
    tls::{self, ClientFiles, KeyFiles, OldSuites, ReloadingTls, TlsError},
};
use banyan_testkit::certificates::{Factory, alt_names};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::{fs, io, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

/// Serial number of the client's certificate.
const CLIENT: u64 = 42;

/// Creates a factory with a certificate for a client.
fn factory() -> Factory {
    let factory = Factory::new();
    factory.issue("client", CLIENT, |_| {});
    factory
}

fn files(factory: &Factory, name: &str) -> KeyFiles {
    let [certificate, key] = factory.pair(name);
    KeyFiles { certificate, key }
}

fn client_files(factory: &Factory, revoked: Option<&str>) -> ClientFiles {
    ClientFiles { roots: factory.path("ca.pem"), revoked: revoked.map(|name| factory.path(name)) }
}

/// Returns a new client that trusts the CA and has the certificate of this name.
fn client(factory: &Factory, name: &str) -> Client {
    let tls = tls::client(&factory.path("ca.pem"), Some(&files(factory, name))).unwrap();
    Client::new(ClientConfig { tls: Some(tls), ..ClientConfig::default() })
}

fn watched(factory: &Factory, clients: Option<ClientFiles>) -> Arc<ReloadingTls> {
    Arc::new(ReloadingTls::read(files(factory, "edge"), clients).unwrap())
}

/// Identity that accepts any verified certificate and nothing else.
struct ByCertificate;

impl Identity for ByCertificate {
    fn requester(&self, peer: &Peer, _claims: &Claims<'_>) -> Result<Identification, Refusal> {
        match peer.certificates.len() {
            0 => Err(Refusal::new(StatusCode::RequestingEntityMissing, "no certificate")),
            _ => Ok(Identification::Known(Entity("/m2m/scls/by-certificate".to_owned()))),
        }
    }
}

async fn get(client: &Client, uri: String) -> Result<http::Response<Bytes>, SendError> {
    let request = http::Request::get(uri).header("From", "a").body(Bytes::new()).unwrap();
    client.send(request, Duration::from_secs(10)).await
}

#[tokio::test]
async fn tls_from_files_and_an_https_location() {
    let factory = factory();
    let server = Server { channel: watched(&factory, None), ..Server::default() };
    let bench = Bench::start(server, Config::new(scl()), OpenMode { scl: scl() }).await;
    let uri = format!("https://localhost:{}/m2m/applications", bench.address.port());
    let trusted = tls::client(&factory.path("ca.pem"), None).unwrap();
    let client = Client::new(ClientConfig { tls: Some(trusted), ..ClientConfig::default() });
    assert_eq!(get(&client, uri.clone()).await.unwrap().status(), 200);
    let request = http::Request::post(&uri)
        .header("From", "a")
        .header("Content-Type", "application/json")
        .body(Bytes::from_static(br#"{"application":{"appId":"x"}}"#))
        .unwrap();
    let created = client.send(request, Duration::from_secs(10)).await.unwrap();
    assert_eq!(created.status(), 201);
    assert_eq!(created.headers()["location"], format!("{uri}/new%20one"));

    // Certificates of another CA are not trusted, https fails without a CA, and plain HTTP is rejected.
    let stranger = tls::client(&Factory::new().path("ca.pem"), None).unwrap();
    let stranger = Client::new(ClientConfig { tls: Some(stranger), ..ClientConfig::default() });
    assert!(matches!(get(&stranger, uri.clone()).await, Err(SendError::Transport(_))));
    let plain = Client::new(ClientConfig::default());
    let refused = get(&plain, uri.clone()).await.unwrap_err().to_string();
    assert!(refused.contains("no trusted roots"), "{refused}");
    assert_eq!(get(&plain, uri.replace("https", "http")).await.unwrap().status(), 400);
}

#[tokio::test]
async fn a_half_closed_client_gets_its_response_over_tls() {
    let factory = factory();
    let server = Server { channel: watched(&factory, None), ..Server::default() };
    let bench = Bench::start(server, Config::new(scl()), OpenMode { scl: scl() }).await;
    let connector = TlsConnector::from(tls::client(&factory.path("ca.pem"), None).unwrap());
    let request = "POST /m2m/containers/c/contentInstances HTTP/1.1\r\nHost: h\r\nFrom: a\r\n\
                   Content-Type: text/plain\r\nContent-Length: 4\r\n\r\n21.5";
    for _ in 0..20 {
        let socket = TcpStream::connect(bench.address).await.unwrap();
        let stream = connector.connect("localhost".try_into().unwrap(), socket).await.unwrap();
        assert_eq!(half_closed::ask(stream, request.as_bytes()).await.status, 201);
    }
}

#[tokio::test]
async fn plain_http_on_a_tls_port_gets_an_error_message() {
    let factory = factory();
    let server = Server { channel: watched(&factory, None), ..Server::default() };
    let bench = Bench::start(server, Config::new(scl()), OpenMode { scl: scl() }).await;
    let response = RawResponse::read(bench.raw(&wire("GET /m2m HTTP/1.1\nHost: h\nFrom: a")).await);
    assert_eq!(response.status, 400, "{response:?}");
    assert!(response.body.contains("https://"), "{response:?}");
    // Anything else gets the alert of a failed handshake.
    let mut socket = TcpStream::connect(bench.address).await.unwrap();
    socket.write_all(&[0; 64]).await.unwrap();
    assert!(!read_to_end(&mut socket).await.starts_with(b"HTTP"));
}

#[tokio::test]
async fn mutual_tls_shows_the_certificate_to_the_identity() {
    let factory = factory();
    let tls = watched(&factory, Some(client_files(&factory, None)));
    let bench =
        Bench::start(Server { channel: tls, ..Server::default() }, Config::new(scl()), ByCertificate).await;
    let uri = format!("https://localhost:{}/m2m/scls", bench.address.port());
    let known = tls::client(&factory.path("ca.pem"), Some(&files(&factory, "client"))).unwrap();
    let known = Client::new(ClientConfig { tls: Some(known), ..ClientConfig::default() });
    assert_eq!(get(&known, uri.clone()).await.unwrap().status(), 200);
    let seen = bench.fake.seen.lock().unwrap()[0].requesting_entity.0.clone();
    assert_eq!(seen, "/m2m/scls/by-certificate");
    let unknown = tls::client(&factory.path("ca.pem"), None).unwrap();
    let unknown = Client::new(ClientConfig { tls: Some(unknown), ..ClientConfig::default() });
    assert!(get(&unknown, uri).await.is_err());
}

/// Certificates with various names, each alone and together with HTTP Basic for /m2m/applications/a.
#[tokio::test]
async fn a_certificate_authenticates_its_application_and_other_roles_are_rejected() {
    let factory = factory();
    let tls = watched(&factory, Some(client_files(&factory, None)));
    let list = vec![
        Credential::Basic {
            user: "a".to_owned(),
            password: banyan_http::identity::Secret("pw".to_owned()),
            entity: "/m2m/applications/a".to_owned(),
        },
        Credential::Certificate { subject: "listed".to_owned(), entity: "/m2m/applications/a".to_owned() },
    ];
    let identity = Credentials::new(scl(), list).unwrap().without(&["banyan-node", "banyan-edge"]);
    let server = Server { channel: tls, ..Server::default() };
    let bench = Bench::start(server, Config::new(scl()), identity).await;
    let port = bench.address.port();
    let device = "urn:example:000102030405060708090a0b0c0d0e0f";
    for (common_name, names, alone, with_basic) in [
        ("x", vec!["urn:banyan:app:a"], 200, 200),
        ("x", vec!["https://h/m2m/applications/a"], 200, 200),
        ("listed", vec![], 200, 200),
        ("x", vec!["urn:banyan:app:b"], 200, 403),
        ("x", vec!["urn:banyan:app:a/containers"], 401, 200),
        ("x", vec!["urn:banyan:app:"], 401, 200),
        ("x", vec!["https://h/m2m/scls/gw"], 401, 200),
        ("x", vec![], 401, 200),
        ("x", vec!["urn:banyan:app:a", "urn:banyan:app:b"], 403, 403),
        ("listed", vec!["banyan-node"], 403, 403),
        ("x", vec!["Banyan-Edge", "urn:banyan:app:a"], 403, 403),
        ("listed", vec![device], 403, 403),
    ] {
        factory.issue(common_name, 2, |wanted| wanted.subject_alt_names = alt_names(&names));
        let client = client(&factory, common_name);
        for (basic, expected) in [(None, alone), (Some("Basic YTpwdw=="), with_basic)] {
            bench.fake.seen.lock().unwrap().clear();
            let request = http::Request::get(format!("https://localhost:{port}/m2m/scls"));
            let request = match basic {
                Some(basic) => request.header("Authorization", basic),
                None => request,
            };
            let response = client.send(request.body(Bytes::new()).unwrap(), Duration::from_secs(10)).await;
            let status = response.unwrap().status();
            assert_eq!(status, expected, "{common_name} {names:?} {basic:?}");
            let seen = bench.fake.seen.lock().unwrap().first().map(|seen| seen.requesting_entity.0.clone());
            assert_eq!(seen.is_some(), expected == 200, "{common_name} {names:?} {basic:?}");
            let is_b = names == ["urn:banyan:app:b"];
            let whom = if is_b { "/m2m/applications/b" } else { "/m2m/applications/a" };
            assert!(seen.is_none_or(|seen| seen == whom), "{common_name} {names:?}");
        }
        // `From` never changes the entity of a certificate.
        let request = http::Request::get(format!("https://localhost:{port}/m2m/scls")).header("From", "/m2m");
        let response =
            client.send(request.body(Bytes::new()).unwrap(), Duration::from_secs(10)).await.unwrap();
        assert!(matches!(response.status().as_u16(), 401 | 403), "{common_name} {names:?}");
    }
}

/// docs/standard/security.md 8, test 8.
#[tokio::test]
async fn replaced_files_apply_to_new_connections() {
    let factory = factory();
    factory.issue("other", CLIENT + 1, |_| {});
    let tls = watched(&factory, Some(client_files(&factory, Some("crl.pem"))));
    let server = Server { channel: tls, ..Server::default() };
    let bench = Bench::start(server, Config::new(scl()), ByCertificate).await;
    let uri = format!("https://localhost:{}/m2m/scls", bench.address.port());
    let ask = |client: &Client| get_status(client.clone(), uri.clone());
    let session = client(&factory, "client");
    assert_eq!(ask(&session).await, Some(200));

    // The client is revoked: its session continues, but it cannot start another; other clients can.
    factory.revoke(&[CLIENT]);
    assert_eq!(ask(&session).await, Some(200));
    assert_eq!(ask(&client(&factory, "client")).await, None);
    assert_eq!(ask(&client(&factory, "other")).await, Some(200));

    // An invalid list neither reverts revocations nor locks anybody out.
    factory.write("crl.pem", "nothing\n");
    assert_eq!(ask(&client(&factory, "client")).await, None);
    assert_eq!(ask(&client(&factory, "other")).await, Some(200));
    fs::remove_file(factory.path("crl.pem")).unwrap();
    assert_eq!(ask(&client(&factory, "client")).await, None);
    assert_eq!(ask(&client(&factory, "other")).await, Some(200));
    factory.revoke(&[]);
    assert_eq!(ask(&client(&factory, "client")).await, Some(200));

    // New connections get the renewed certificate.
    let before = shown(&factory, &bench).await;
    factory.issue_edge(2);
    let after = shown(&factory, &bench).await;
    assert_ne!(before, after);
    assert_eq!(after, shown(&factory, &bench).await);
    assert_eq!(ask(&session).await, Some(200));
}

/// A client whose certificate was revoked cannot resume an earlier TLS session.
#[tokio::test]
async fn a_revoked_client_cannot_resume_an_old_session() {
    let factory = factory();
    let tls = watched(&factory, Some(client_files(&factory, Some("crl.pem"))));
    let server = Server { channel: tls, ..Server::default() };
    let bench = Bench::start(server, Config::new(scl()), ByCertificate).await;
    // This configuration keeps the data for resumption.
    let config = tls::client(&factory.path("ca.pem"), Some(&files(&factory, "client"))).unwrap();
    assert!(connected(&config, &bench).await.is_ok());
    factory.revoke(&[CLIENT]);
    assert!(connected(&config, &bench).await.is_err());
}

#[tokio::test]
async fn a_revocation_closes_the_open_connections_of_that_certificate_only() {
    let factory = factory();
    factory.issue("other", CLIENT + 1, |_| {});
    let clients = || Some(client_files(&factory, Some("crl.pem")));
    let old_suites = Arc::new(OldSuites::read(files(&factory, "edge"), clients()).unwrap());
    let channels: [Arc<dyn Channel>; 2] = [watched(&factory, clients()), old_suites];
    for channel in channels {
        factory.revoke(&[]);
        let server = Server { channel, ..Server::default() };
        let bench = Bench::start(server, Config::new(scl()), ByCertificate).await;
        let mut open = Vec::new();
        for name in ["client", "other"] {
            let mut config = tls::client(&factory.path("ca.pem"), Some(&files(&factory, name))).unwrap();
            Arc::make_mut(&mut config).alpn_protocols.clear();
            let socket = TcpStream::connect(bench.address).await.unwrap();
            let connecting = TlsConnector::from(config).connect("localhost".try_into().unwrap(), socket);
            let (mut sender, connection) =
                hyper::client::conn::http1::handshake(TokioIo::new(connecting.await.unwrap())).await.unwrap();
            let connection = tokio::spawn(connection);
            assert_eq!(status_over(&mut sender).await, 200);
            open.push((sender, connection));
        }
        factory.revoke(&[CLIENT]);
        let (_sender, revoked) = open.remove(0);
        let closed = tokio::time::timeout(Duration::from_secs(10), revoked).await;
        assert!(closed.is_ok(), "an idle connection is closed without a new handshake");
        assert_eq!(status_over(&mut open[0].0).await, 200);
    }
}

async fn status_over(sender: &mut hyper::client::conn::http1::SendRequest<Full<Bytes>>) -> u16 {
    let request = http::Request::get("/m2m/scls").header("Host", "h").header("From", "a");
    sender.ready().await.unwrap();
    let response = sender.send_request(request.body(Full::default()).unwrap()).await.unwrap();
    let status = response.status().as_u16();
    response.into_body().collect().await.unwrap();
    status
}

/// Sends a request over a new connection with this configuration.
async fn connected(config: &Arc<tls::ClientConfig>, bench: &Bench) -> io::Result<()> {
    let socket = TcpStream::connect(bench.address).await?;
    let connector = tokio_rustls::TlsConnector::from(Arc::clone(config));
    let mut stream = connector.connect("localhost".try_into().unwrap(), socket).await?;
    stream.write_all(b"GET /m2m/scls HTTP/1.1\r\nHost: h\r\nFrom: a\r\nConnection: close\r\n\r\n").await?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await?;
    assert!(response.starts_with(b"HTTP/1.1 200"), "{}", String::from_utf8_lossy(&response));
    Ok(())
}

/// Returns the certificate that the server sends on a new connection.
async fn shown(factory: &Factory, bench: &Bench) -> Vec<u8> {
    let config = tls::client(&factory.path("ca.pem"), Some(&files(factory, "client"))).unwrap();
    let socket = TcpStream::connect(bench.address).await.unwrap();
    let connector = tokio_rustls::TlsConnector::from(config);
    let stream = connector.connect("localhost".try_into().unwrap(), socket).await.unwrap();
    stream.get_ref().1.peer_certificates().unwrap()[0].to_vec()
}

/// Returns the response status; `None` if the connection failed.
async fn get_status(client: Client, uri: String) -> Option<u16> {
    get(&client, uri).await.ok().map(|response| response.status().as_u16())
}

#[tokio::test]
async fn http_2_handles_requests_concurrently() {
    let bench = Bench::open().await;
    let socket = TcpStream::connect(bench.address).await.unwrap();
    let (sender, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(socket)).await.unwrap();
    tokio::spawn(connection);
    let ask = |path: &str| {
        let uri = format!("http://h{path}");
        let request = http::Request::get(uri).header("From", "a").body(Full::<Bytes>::default()).unwrap();
        sender.clone().send_request(request)
    };
    let slow = tokio::spawn(ask("/m2m/groups/slow"));
    let quick = ask("/m2m/applications/x").await.unwrap();
    assert_eq!((quick.version(), quick.status().as_u16()), (http::Version::HTTP_2, 200));
    let body = quick.into_body().collect().await.unwrap().to_bytes();
    assert!(String::from_utf8_lossy(&body).contains("meterReader"));
    bench.fake.gate.0.add_permits(1);
    assert_eq!(slow.await.unwrap().unwrap().status(), 200);
    assert_eq!(ask("/m2m/groups/hidden").await.unwrap().status(), 404);
}

#[tokio::test]
async fn shutdown_lets_in_flight_http_2_requests_finish() {
    let mut bench = Bench::open().await;
    let socket = TcpStream::connect(bench.address).await.unwrap();
    let (mut sender, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(socket)).await.unwrap();
    let connection = tokio::spawn(connection);
    let request = http::Request::get("http://h/m2m/groups/slow").header("From", "a");
    let slow = tokio::spawn(sender.send_request(request.body(Full::<Bytes>::default()).unwrap()));
    while bench.fake.seen.lock().unwrap().is_empty() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    bench.stop.take().unwrap().send(()).unwrap();
    while TcpStream::connect(bench.address).await.is_ok() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    bench.fake.gate.0.add_permits(1);
    assert_eq!(slow.await.unwrap().unwrap().status(), 200);
    // The server closes the connection gracefully, without waiting for the drain timeout.
    bench.served.await.unwrap();
    connection.await.unwrap().unwrap();
}

#[tokio::test]
async fn tls_clients_choose_http_2_by_alpn() {
    let factory = factory();
    let server = Server { channel: watched(&factory, None), ..Server::default() };
    let bench = Bench::start(server, Config::new(scl()), OpenMode { scl: scl() }).await;
    let mut trusted = (*tls::client(&factory.path("ca.pem"), None).unwrap()).clone();
    trusted.alpn_protocols = vec![b"h2".to_vec()];
    let socket = TcpStream::connect(bench.address).await.unwrap();
    let connector = tokio_rustls::TlsConnector::from(Arc::new(trusted));
    let stream = connector.connect("localhost".try_into().unwrap(), socket).await.unwrap();
    assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
    let (mut sender, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    let request = http::Request::get("https://localhost/m2m/scls").header("From", "a");
    let response = sender.send_request(request.body(Full::<Bytes>::default()).unwrap()).await.unwrap();
    assert_eq!(response.status(), 200);
}

#[test]
fn an_error_names_the_file() {
    let factory = factory();
    let absent = KeyFiles { certificate: factory.path("absent.pem"), ..files(&factory, "edge") };
    let refused = tls::server(&absent, None).unwrap_err();
    assert!(
        matches!(refused, TlsError::Read { .. }) && refused.to_string().contains("absent.pem"),
        "{refused}"
    );

    let swapped = KeyFiles { key: factory.path("client.key"), ..files(&factory, "edge") };
    let refused = tls::server(&swapped, None).unwrap_err();
    assert!(
        matches!(refused, TlsError::Identity { .. }) && refused.to_string().contains("client.key"),
        "{refused}"
    );

    let no_key = KeyFiles { key: factory.path("client.pem"), ..files(&factory, "edge") };
    let refused = tls::server(&no_key, None).unwrap_err();
    assert!(
        matches!(refused, TlsError::Read { .. }) && refused.to_string().contains("client.pem"),
        "{refused}"
    );

    fs::write(factory.path("empty.pem"), "nothing\n").unwrap();
    let refused = tls::client(&factory.path("empty.pem"), None).unwrap_err();
    assert!(matches!(refused, TlsError::NoCertificate { .. }), "{refused}");

    let empty = ClientFiles { revoked: Some(factory.path("empty.pem")), ..client_files(&factory, None) };
    let refused = tls::server(&files(&factory, "edge"), Some(&empty)).unwrap_err();
    assert!(matches!(refused, TlsError::NoRevocationList { .. }), "{refused}");
}
