//! The client, and the failures that it distinguishes when no response arrives.

use banyan_http::{Client, ClientConfig, Reach, Response, SendError, Server, Service};
use banyan_net::Peer;
use banyan_testkit::wait::TIMEOUT;
use bytes::Bytes;
use http::Request;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

/// Echoes bodies and counts connections; `/silent` never responds, `/large` returns 2,000 bytes.
#[derive(Default)]
struct Echo {
    peers: Mutex<BTreeSet<SocketAddr>>,
}

impl Service for Echo {
    async fn call(&self, request: Request<Incoming>, peer: &Peer) -> Response {
        self.peers.lock().unwrap().insert(peer.address);
        let path = request.uri().path().to_owned();
        let body = request.into_body().collect().await.unwrap().to_bytes();
        match path.as_str() {
            "/silent" => std::future::pending().await,
            "/large" => Response::new(Bytes::from(vec![b'x'; 2_000]).into()),
            _ => Response::new(body.into()),
        }
    }
}

async fn start() -> (String, Arc<Echo>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let base = format!("http://{}", listener.local_addr().unwrap());
    let echo = Arc::new(Echo::default());
    tokio::spawn(Server::default().serve(listener, Arc::clone(&echo), std::future::pending()));
    (base, echo)
}

async fn post(client: &Client, uri: &str, body: &'static str) -> Result<Bytes, SendError> {
    let request = Request::post(uri).body(Bytes::from_static(body.as_bytes())).unwrap();
    let timeout = if uri.ends_with("/silent") { Duration::from_millis(500) } else { TIMEOUT };
    Ok(client.send(request, timeout).await?.into_body())
}

#[tokio::test]
async fn sequential_requests_share_a_connection() {
    let (base, echo) = start().await;
    let client = Client::new(ClientConfig::default());
    for body in ["one", "two", "three"] {
        assert_eq!(post(&client, &base, body).await.unwrap(), body);
    }
    assert_eq!(echo.peers.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn failures_are_distinguished() {
    let (base, _) = start().await;
    let client = Client::new(ClientConfig { answer_bytes_max: 1_000, ..ClientConfig::default() });
    let failed = async |uri: String| post(&client, &uri, "x").await.unwrap_err();
    assert!(matches!(failed("coaps://h/x".to_owned()).await, SendError::Address { .. }));
    assert!(matches!(failed("/m2m/nc/1".to_owned()).await, SendError::Address { .. }));
    assert!(matches!(failed(format!("{base}/silent")).await, SendError::Timeout { .. }));
    assert!(matches!(failed(format!("{base}/large")).await, SendError::TooLarge { bytes_max: 1_000 }));
    let closed = {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        listener.local_addr().unwrap()
    };
    let refused = failed(format!("http://{closed}/")).await;
    assert!(matches!(refused, SendError::Transport(_)));
    assert!(refused.to_string().contains(&format!("failed to connect to {closed}")), "{refused}");
    assert!(std::error::Error::source(&refused).is_none(), "its text has all causes");
}

#[tokio::test]
async fn a_disallowed_address_is_not_contacted() {
    let (base, echo) = start().await;
    let client = Client::new(ClientConfig { reach: Reach::Routable, ..ClientConfig::default() });
    for uri in [
        base.clone(),
        base.replace("127.0.0.1", "localhost"),
        base.replace("127.0.0.1", "[::ffff:127.0.0.1]"),
    ] {
        let refused = post(&client, &uri, "x").await.unwrap_err().to_string();
        assert!(refused.contains("no address that is allowed"), "{refused}");
    }
    assert!(echo.peers.lock().unwrap().is_empty());
}

#[test]
fn cloud_metadata_addresses_are_allowed_only_with_reach_any() {
    let calls = |reach, uri: &str| {
        let client = Client::new(ClientConfig { reach, ..ClientConfig::default() });
        client.never_calls(uri).is_none()
    };
    for host in
        ["169.254.169.254", "[::ffff:169.254.169.254]", "[fe80::1]", "[fd00:ec2::254]", "100.100.100.200"]
    {
        let uri = format!("http://{host}/latest");
        assert!(calls(Reach::Any, &uri), "{uri}");
        assert!(!calls(Reach::Private, &uri) && !calls(Reach::Routable, &uri), "{uri}");
    }
    for host in ["127.0.0.1", "10.0.0.7", "[fd00::7]"] {
        assert!(calls(Reach::Private, &format!("http://{host}/")), "{host}");
    }
}

#[tokio::test]
async fn a_listener_of_this_process_is_not_contacted() {
    let (base, echo) = start().await;
    let address: SocketAddr = base.trim_start_matches("http://").parse().unwrap();
    let everywhere = SocketAddr::from(([0, 0, 0, 0], address.port()));
    for never in [address, everywhere] {
        let client = Client::new(ClientConfig { never: vec![never], ..ClientConfig::default() });
        for uri in [base.clone(), base.replace("127.0.0.1", "localhost")] {
            let refused = post(&client, &uri, "x").await.unwrap_err().to_string();
            assert!(refused.contains("no address that is allowed"), "{refused}");
        }
    }
    assert!(echo.peers.lock().unwrap().is_empty());
    let other = SocketAddr::from(([0, 0, 0, 0], address.port() ^ 1));
    let client = Client::new(ClientConfig { never: vec![other], ..ClientConfig::default() });
    assert_eq!(post(&client, &base, "x").await.unwrap(), "x");
}

/// Starts a listener that sends a fixed response on every connection, then keeps it open or closes it.
async fn answering(response: &'static str, closes: bool) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let base = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let mut open = Vec::new();
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut heard = [0; 4_096];
            assert!(stream.read(&mut heard).await.unwrap() > 0);
            stream.write_all(response.as_bytes()).await.unwrap();
            if !closes {
                open.push(stream);
            }
        }
    });
    base
}

#[tokio::test]
async fn send_for_head_succeeds_regardless_of_the_body() {
    let (base, echo) = start().await;
    let client = Client::new(ClientConfig { answer_bytes_max: 1_000, ..ClientConfig::default() });
    let status = async |uri: String| {
        let request = Request::post(uri).body(Bytes::from_static(b"x")).unwrap();
        client.send_for_head(request, TIMEOUT).await.map(|response| response.status().as_u16())
    };
    assert_eq!(status(format!("{base}/large")).await.unwrap(), 200, "a body above the limit");
    for (response, closes) in [
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n", false),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nno number\r\n", false),
        ("HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\nhello", true),
    ] {
        assert_eq!(status(answering(response, closes).await).await.unwrap(), 200, "{response}");
    }
    for _ in 0..3 {
        assert_eq!(status(base.clone()).await.unwrap(), 200);
    }
    let connections = echo.peers.lock().unwrap().len();
    assert!(connections <= 2, "a small body leaves its connection for the next request: {connections}");
    assert!(matches!(status("/m2m/nc/1".to_owned()).await, Err(SendError::Address { .. })));
}

#[tokio::test]
async fn a_response_may_end_with_its_status_line() {
    let client = Client::new(ClientConfig::default());
    let status = async |response: &'static str| {
        let request = Request::post(answering(response, true).await).body(Bytes::from_static(b"x")).unwrap();
        let response = client.send_for_head(request, TIMEOUT).await;
        response.map(|response| response.status().as_u16())
    };
    for whole in [
        "HTTP/1.1 200 OK\r\n",
        "HTTP/1.0 200\n",
        "HTTP/1.1 200 OK\r\nContent-Type: text/html\r\n",
        "HTTP/1.1 200 OK\r\nContent-Ty",
        "HTTP/1.1 200 OK\r\nthank you\r\n\r\n",
    ] {
        assert_eq!(status(whole).await.expect(whole), 200);
    }
    // A caller that needs more than the status must not mistake a truncated response for a complete one.
    for (response, is_whole) in [("HTTP/1.1 200 OK\r\n", true), ("HTTP/1.1 200 OK\r\nETag: x\r\n", false)] {
        let sent = post(&client, &answering(response, true).await, "x").await;
        assert!(
            sent.is_ok() == is_whole
                && !matches!(sent, Err(ref error) if !matches!(error, SendError::Header))
        );
    }
    for broken in ["", "HTTP/1.1 20", "HTTP/1.1 200 O", "thank you\r\n"] {
        assert!(matches!(status(broken).await, Err(SendError::Transport(_))), "{broken}");
    }
}

#[tokio::test]
async fn headers_are_written_and_read_as_devices_expect() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let uri = format!("http://{}/", listener.local_addr().unwrap());
    let device = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut heard = vec![0; 4_096];
        let length = stream.read(&mut heard).await.unwrap();
        let response =
            "HTTP/1.1 401 Unauthorized\nWWW-Authenticate: Digest\n   realm=\"box\",\n   nonce=\"n\"\n";
        stream.write_all(response.as_bytes()).await.unwrap();
        String::from_utf8(heard[..length].to_vec()).unwrap()
    });
    let request = Request::get(uri).header("authorization", "Digest username=\"u\"").body(Bytes::new());
    let client = Client::new(ClientConfig::default());
    let response = client.send_for_head(request.unwrap(), TIMEOUT).await.unwrap();
    assert_eq!(
        (response.status().as_u16(), &response.headers()["www-authenticate"]),
        (401, &"Digest realm=\"box\", nonce=\"n\"".parse::<http::HeaderValue>().unwrap())
    );
    let heard = device.await.unwrap();
    assert!(heard.contains("\r\nAuthorization: Digest username=") && heard.contains("\r\nHost: "), "{heard}");
}
