//! Tests of the service connection lifecycle against a mock edge. TLS is replaced by a mock handshake that records the
//! identity and returns a fixed key.

use super::*;
use banyan_codec::{Format, encode_message};
use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

const SCL: &str = "gw-42";
/// The mock edge's clock, which differs from the local clock by years.
const NSCL_NOW: Timestamp = Timestamp(1_000_000_000_000);
const NSCL_DATE: &str = "Sun, 09 Sep 2001 01:46:40 GMT";

fn root() -> RootKey {
    let node = M2mNodeId::parse("000102030405060708090a0b0c0d0e0f").expect("32 digits");
    RootKey {
        node,
        index: 7,
        mas: "mas.example.com".to_owned(),
        expires: None,
        key: Key::new([1; KEY_OCTETS]),
    }
}

fn wrapped(kmc: u8) -> Bytes {
    let kek = AesKek::new(&AES_256, root().key.expose()).expect("32 bytes");
    let mut out = [0; WRAPPED_KEY_BYTES];
    Bytes::copy_from_slice(kek.wrap(&[kmc; KEY_OCTETS], &mut out).expect("32 bytes"))
}

fn params(connection: i64, kmc: u8, scl: &str, expires: Timestamp) -> Struct {
    let binary = |bytes| Value::Binary { content_type: None, bytes };
    Struct {
        name: "ConnectionParamSet",
        fields: vec![
            ("securityConnectionId", Value::Long(connection)),
            ("securityKmcIndex", Value::Long(1)),
            ("securityLifetime", Value::Datetime(expires)),
            ("securityEncryptedM2MKey", binary(wrapped(kmc))),
            ("sclId", Value::Text(scl.to_owned())),
            ("securitymIdFlags", binary(Bytes::from_static(&[0, 2]))),
        ],
    }
}

fn later() -> Timestamp {
    Timestamp(NSCL_NOW.0 + 600_000)
}

/// A mock handshake with scripted rejections, which records the identities that it is given.
#[derive(Debug, Default)]
struct MockHandshake {
    refuse: Mutex<VecDeque<bool>>,
    shown: Mutex<Vec<String>>,
}

impl Handshake for Arc<MockHandshake> {
    fn shake(&self, socket: TcpStream, identity: PskIdentity, _key: Key) -> HandshakeFuture<'_> {
        let refused = self.refuse.lock().pop_front().unwrap_or(false);
        self.shown.lock().push(identity.to_string());
        Box::pin(async move {
            if refused {
                Err(io::Error::other("alert"))
            } else {
                Ok((Box::new(socket) as Box<dyn Stream>, Key::new([9; KEY_OCTETS])))
            }
        })
    }
}

/// Starts an edge that responds to each `POST` with the next of these parameter sets. Returns its address and the
/// number of responses.
async fn edge(responses: Vec<Struct>) -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let count = Arc::new(AtomicUsize::new(0));
    let answered = Arc::clone(&count);
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let responses = responses.clone();
            let answered = Arc::clone(&answered);
            tokio::spawn(async move {
                let mut seen = vec![0; 4096];
                let length = socket.read(&mut seen).await.unwrap_or_default();
                if !seen[..length].starts_with(b"POST /m2m/connection ") {
                    return;
                }
                let at = answered.fetch_add(1, Ordering::SeqCst);
                let body = encode_message(Format::Xml, &responses[at]).expect("a message");
                let head = format!(
                    "HTTP/1.1 200 OK\r\ndate: {NSCL_DATE}\r\ncontent-type: application/xml\r\ncontent-length: {}\r\n\r\n",
                    body.len()
                );
                let whole = [head.as_bytes(), &body].concat();
                socket.write_all(&whole).await.expect("it is read");
            });
        }
    });
    (address, count)
}

fn connected(pretender: &Arc<MockHandshake>) -> ServiceConnector<Arc<MockHandshake>> {
    ServiceConnector::new(Arc::clone(pretender), root(), SCL, "nscl.example.com")
}

const KMR: &str = "kmr/000102030405060708090a0b0c0d0e0f/7@mas.example.com";
const KMC_255: &str = "kmc/00000000000000ff/1@nscl.example.com";
const KMC_256: &str = "kmc/0000000000000100/1@nscl.example.com";

#[tokio::test]
async fn a_service_connection_is_set_up_once_and_its_key_secures_all_channels() {
    let pretender = Arc::new(MockHandshake::default());
    let connected = connected(&pretender);
    let (edge, answered) = edge(vec![params(255, 9, SCL, later())]).await;
    let (one, other) = tokio::join!(connected.connect(&edge), connected.connect(&edge));
    assert!(one.is_ok() && other.is_ok());
    assert!(connected.connect(&edge).await.is_ok());
    assert_eq!(answered.load(Ordering::SeqCst), 1);
    assert_eq!(*pretender.shown.lock(), [KMR, KMC_255, KMC_255, KMC_255]);
}

#[tokio::test]
async fn a_rejected_or_expired_connection_key_falls_back_to_the_root_key() {
    let pretender = Arc::new(MockHandshake::default());
    let connected = connected(&pretender);
    let ended = Timestamp(NSCL_NOW.0 - 1);
    let (edge, _) =
        edge(vec![params(255, 9, SCL, later()), params(256, 9, SCL, ended), params(255, 9, SCL, later())])
            .await;
    assert!(connected.connect(&edge).await.is_ok());
    pretender.refuse.lock().push_back(true);
    assert!(connected.connect(&edge).await.is_ok());
    assert_eq!(*pretender.shown.lock(), [KMR, KMC_255, KMC_255, KMR, KMC_256]);
    // The Kmc has expired meanwhile.
    assert!(connected.connect(&edge).await.is_ok());
    assert_eq!(pretender.shown.lock()[5..], [KMR, KMC_255]);
}

#[tokio::test]
async fn a_rejected_root_key_fails_and_leaves_no_connection_key() {
    let pretender = Arc::new(MockHandshake::default());
    pretender.refuse.lock().push_back(true);
    let connected = connected(&pretender);
    let (edge, answered) = edge(vec![]).await;
    assert!(connected.connect(&edge).await.is_err());
    assert_eq!(answered.load(Ordering::SeqCst), 0);
    assert!(connected.current.lock().is_none());
}

#[test]
fn a_key_that_differs_from_the_exported_key_is_never_used() {
    let exporter = Key::new([9; KEY_OCTETS]);
    let said = |params: &Struct| match confirmed(params, &root(), &exporter, SCL, None) {
        Ok(key) => key.name.to_string(),
        Err(error) => error.to_string().split(':').next().unwrap_or_default().to_owned(),
    };
    assert_eq!(said(&params(-1, 9, SCL, later())), "kmc/ffffffffffffffff/1");
    assert_eq!(said(&params(255, 8, SCL, later())), "securityEncryptedM2MKey");
    assert_eq!(said(&params(255, 9, "gw-43", later())), "sclId");
    for missing in
        ["securityConnectionId", "securityKmcIndex", "securityLifetime", "securityEncryptedM2MKey", "sclId"]
    {
        let mut params = params(255, 9, SCL, later());
        params.fields.retain(|(name, _)| *name != missing);
        assert_eq!(said(&params), missing);
    }
    assert!(!format!("{:?}", root()).contains("1, 1"), "no key is shown");
}

#[test]
fn without_a_date_a_key_is_used_even_if_the_local_clock_is_past_its_expiry() {
    assert_eq!(lifetime(later(), None), UNDATED_LIFETIME_MIN);
    assert!(lifetime(Timestamp(clock::now().0 + 86_400_000), None) > Duration::from_secs(86_000));
}

#[tokio::test]
async fn only_an_alert_about_the_key_rejects_the_root_key() {
    let alert = |number: u8| vec![21, 3, 3, 0, 2, 2, number];
    for (name, reply, is_rejection) in [
        ("a closed connection", Vec::new(), false),
        ("a truncated record", vec![22, 3, 3, 0, 90, 2], false),
        ("a captive portal", b"HTTP/1.1 302 Found\r\n\r\n".to_vec(), false),
        ("close_notify", vec![21, 3, 3, 0, 2, 1, 0], false),
        ("internal_error", alert(80), false),
        ("bad_record_mac", alert(20), true),
        ("illegal_parameter", alert(47), true),
        ("decrypt_error", alert(51), true),
        ("unknown_psk_identity", alert(115), true),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound").to_string();
        let server = async {
            let (mut socket, _) = listener.accept().await.expect("a client");
            socket.readable().await.expect("the client starts the handshake");
            socket.write_all(&reply).await.expect("the client reads");
            socket.shutdown().await.expect("the socket is open");
            socket
        };
        let tls =
            PskConnector::new(&banyan_net::mid::ConnectorConfig::default()).expect("OpenSSL can be set up");
        let connector = ServiceConnector::new(Arc::new(tls), root(), SCL, "nscl.example.com");
        let (result, _socket) = tokio::join!(connector.connect(&address), server);
        let error = result.err().expect(name);
        assert_eq!(is_root_key_rejected(&error), is_rejection, "{name}: {error}");
    }
}
