//! TLS with pre-shared keys: the server and the client of this crate against each other.

use crate::{
    bench::{self, scl},
    half_closed,
};
use banyan_http::{Config, Server, identity::OpenMode};
use banyan_model::{
    Timestamp,
    security::{KeyRef, M2mNodeId},
};
use banyan_net::{
    Channel, Peer, Stream,
    mid::{ConnectorConfig, KeyLookup, LEGACY_SUITE, Psk, PskConfig, PskConnector, SUITES},
    session::{Key, KeyOwner},
};
use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy},
    net::{TcpListener, TcpStream},
    sync::{Semaphore, mpsc, watch},
    task::JoinHandle,
};

pub(crate) const NODE: M2mNodeId = M2mNodeId([0xA1; 16]);
pub(crate) const IDENTITY: &str = "kmr/a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1a1/3@mas.example";

pub(crate) fn kmr() -> Key {
    Key::new([0x5A; 32])
}

/// Holds a fixed set of keys; the lookup of `slow` waits until the gate opens.
#[derive(Clone)]
pub(crate) struct Keys {
    known: Arc<BTreeMap<Vec<u8>, (M2mNodeId, Key)>>,
    gate: Arc<Semaphore>,
    asked: Arc<AtomicUsize>,
}

impl Keys {
    pub(crate) fn new() -> Keys {
        let one = |identity: &[u8], node| (identity.to_vec(), (node, kmr()));
        let known = [one(IDENTITY.as_bytes(), NODE), one(b"slow", NODE), one(b"other", M2mNodeId([2; 16]))];
        Keys { known: Arc::new(known.into()), gate: Arc::new(Semaphore::new(0)), asked: Arc::default() }
    }
}

impl KeyLookup for Keys {
    async fn key(&self, identity: &[u8], _: SocketAddr) -> Option<(Key, KeyOwner)> {
        self.asked.fetch_add(1, Ordering::SeqCst);
        if identity == b"slow" {
            self.gate.acquire().await.unwrap().forget();
        }
        let (node, key) = self.known.get(identity)?.clone();
        let (_, closed) = watch::channel(false);
        let key_ref = KeyRef::Kmr { node, index: 3 };
        let expires = Timestamp(i64::MAX);
        Some((key, KeyOwner { node, scl: None, key: key_ref, expires, closed }))
    }
}

type Accepted = io::Result<(Box<dyn Stream>, Peer)>;

/// A listener that reports the result of each handshake.
pub(crate) struct Bench {
    pub(crate) address: SocketAddr,
    pub(crate) accepted: mpsc::UnboundedReceiver<Accepted>,
    pub(crate) keys: Keys,
    task: JoinHandle<()>,
}

impl Drop for Bench {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Bench {
    pub(crate) async fn start(config: PskConfig) -> Bench {
        let keys = Keys::new();
        let channel = Arc::new(Psk::new(keys.clone(), config).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (ended, accepted) = mpsc::unbounded_channel();
        let task = tokio::spawn(async move {
            loop {
                let (socket, peer) = listener.accept().await.unwrap();
                let channel = Arc::clone(&channel);
                let ended = ended.clone();
                tokio::spawn(async move { ended.send(channel.accept(socket, peer).await) });
            }
        });
        Bench { address, accepted, keys, task }
    }

    async fn socket(&self) -> TcpStream {
        TcpStream::connect(self.address).await.unwrap()
    }

    pub(crate) async fn next(&mut self) -> Accepted {
        self.accepted.recv().await.unwrap()
    }
}

fn connector(tls_1_3: bool, suites: &[&'static str]) -> PskConnector {
    PskConnector::new(&ConnectorConfig { tls_1_3, suites: suites.to_vec() }).unwrap()
}

#[tokio::test]
async fn every_suite_derives_the_same_secret_at_both_ends() {
    let mut bench = Bench::start(PskConfig { legacy: true }).await;
    let of_1_2 = SUITES.iter().chain([&LEGACY_SUITE]).map(|suite| (connector(false, &[suite]), *suite));
    let offers = of_1_2.chain([
        (connector(false, SUITES), SUITES[0]),
        (connector(true, &[]), "TLS_AES_128_GCM_SHA256"),
        (connector(true, SUITES), "TLS_AES_128_GCM_SHA256"),
    ]);
    let mut secrets = Vec::new();
    for (connector, suite) in offers {
        let (mut ours, kmc) =
            connector.connect(bench.socket().await, IDENTITY.as_bytes(), &kmr()).await.unwrap();
        let (mut theirs, peer) = bench.next().await.unwrap();
        let session = peer.session.unwrap();
        assert_eq!(ours.ssl().current_cipher().unwrap().name(), suite);
        assert_eq!((session.node, &session.exporter), (NODE, &kmc), "{suite}");
        assert_eq!(session.key, KeyRef::Kmr { node: NODE, index: 3 });
        assert!(peer.secure && session.connection().is_none());
        secrets.push(*kmc.expose());

        // Data in both directions, more than one record.
        let content = vec![7; 100_000];
        let mut back = vec![0; 100_000];
        let echo = async {
            let mut bytes = vec![0; 100_000];
            theirs.read_exact(&mut bytes).await.unwrap();
            theirs.write_all(&bytes).await.unwrap();
            theirs.flush().await.unwrap();
        };
        let asked = async {
            ours.write_all(&content).await.unwrap();
            ours.read_exact(&mut back).await.unwrap();
        };
        tokio::join!(echo, asked);
        assert_eq!(back, content);
    }
    let count = secrets.len();
    secrets.sort_unstable();
    secrets.dedup();
    assert_eq!(secrets.len(), count, "each handshake derives a new secret");
}

#[tokio::test]
async fn the_legacy_suite_is_disabled_by_default() {
    let mut bench = Bench::start(PskConfig::default()).await;
    let legacy = connector(false, &[LEGACY_SUITE]);
    assert!(legacy.connect(bench.socket().await, IDENTITY.as_bytes(), &kmr()).await.is_err());
    assert!(bench.next().await.is_err());
}

#[tokio::test]
async fn an_identity_that_openssl_cannot_send_is_rejected_before_the_handshake() {
    let bench = Bench::start(PskConfig::default()).await;
    for identity in [b"".as_slice(), b"a\0b", &[b'a'; 129]] {
        let refused = connector(true, SUITES).connect(bench.socket().await, identity, &kmr()).await;
        assert_eq!(refused.unwrap_err().kind(), io::ErrorKind::InvalidInput);
    }
}

#[tokio::test]
async fn a_half_closed_client_gets_its_response() {
    let channel = Arc::new(Psk::new(Keys::new(), PskConfig::default()).unwrap());
    let server = Server { channel, ..Server::default() };
    let bench = bench::Bench::start(server, Config::new(scl()), OpenMode { scl: scl() }).await;
    for tls_1_3 in [false, true] {
        let socket = TcpStream::connect(bench.address).await.unwrap();
        let connected = connector(tls_1_3, SUITES).connect(socket, IDENTITY.as_bytes(), &kmr()).await;
        let request = b"GET /m2m/x HTTP/1.1\r\nHost: h\r\nFrom: a\r\n\r\n";
        assert_eq!(half_closed::ask(connected.unwrap().0, request).await.status, 200, "TLS 1.3: {tls_1_3}");
    }
}

/// Records that the server sent: type, length, and the content of alerts in plaintext.
type Records = Vec<(u8, usize, Vec<u8>)>;

/// Performs one handshake and returns the server's records.
async fn overheard(bench: &mut Bench, connector: &PskConnector, identity: &str, key: &Key) -> Records {
    let (client, mut middle) = tokio::io::duplex(1 << 16);
    let server = bench.socket().await;
    let relay = tokio::spawn(async move {
        let ((mut from_server, mut to_server), mut heard) = (server.into_split(), Vec::new());
        let (mut from_client, mut to_client) = tokio::io::split(&mut middle);
        let up = copy(&mut from_client, &mut to_server);
        let down = async {
            let mut piece = [0; 4096];
            loop {
                match from_server.read(&mut piece).await {
                    Ok(0) | Err(_) => break,
                    Ok(bytes) => {
                        heard.extend_from_slice(&piece[..bytes]);
                        to_client.write_all(&piece[..bytes]).await.unwrap();
                    }
                }
            }
            to_client.shutdown().await.unwrap();
        };
        tokio::select! { _ = async { tokio::join!(up, std::future::pending::<()>()) } => {}, () = down => {} }
        heard
    });
    let failure = connector.connect(client, identity.as_bytes(), key).await.unwrap_err();
    assert!(bench.next().await.is_err(), "{failure}");
    let heard = relay.await.unwrap();
    let mut records = Vec::new();
    let mut rest = heard.as_slice();
    while let Some((&[kind, _, _, high, low], after)) = rest.split_first_chunk() {
        let (content, after) = after.split_at(u16::from_be_bytes([high, low]).into());
        let alert = if kind == 21 { content.to_vec() } else { Vec::new() };
        records.push((kind, content.len(), alert));
        rest = after;
    }
    records
}

/// docs/standard/security.md 8, test 4.
#[tokio::test]
async fn a_wrong_key_and_an_unknown_identity_look_the_same() {
    let mut bench = Bench::start(PskConfig::default()).await;
    let wrong = Key::new([1; 32]);
    // Of the same length as the known one, so that message lengths cannot differ.
    let unknown = IDENTITY.replace("/3@", "/4@");
    let of_1_2 = SUITES.iter().map(|suite| (connector(false, &[suite]), [20].as_slice()));
    // OpenSSL 3.0 reports a wrong PSK as an illegal parameter, later releases as a decryption error.
    for (connector, alerts) in of_1_2.chain([(connector(true, SUITES), [47, 51].as_slice())]) {
        let for_wrong = overheard(&mut bench, &connector, IDENTITY, &wrong).await;
        let for_unknown = overheard(&mut bench, &connector, &unknown, &kmr()).await;
        assert_eq!(for_wrong, for_unknown);
        let last = for_wrong.last().unwrap();
        assert!(alerts.iter().any(|&alert| *last == (21, 2, vec![2, alert])), "{last:?}");
    }
}

/// Failures are reported after a fixed delay, regardless of the cause and the duration of the lookup. Success is not
/// delayed.
#[tokio::test]
async fn a_failure_is_reported_only_after_a_fixed_delay() {
    const FAILED_AFTER: Duration = Duration::from_millis(50);
    let mut bench = Bench::start(PskConfig::default()).await;
    let wrong = Key::new([1; 32]);
    let unknown = IDENTITY.replace("/3@", "/4@");
    for tls_1_3 in [false, true] {
        let connector = connector(tls_1_3, SUITES);
        for (identity, key) in [(IDENTITY, &wrong), (&unknown, &kmr())] {
            let begun = Instant::now();
            assert!(connector.connect(bench.socket().await, identity.as_bytes(), key).await.is_err());
            assert!(begun.elapsed() >= FAILED_AFTER, "{identity}: {:?}", begun.elapsed());
            assert!(bench.next().await.is_err());
        }
        // The minimum of several runs, since the machine may be busy.
        let mut quickest = Duration::MAX;
        let deadline = Instant::now() + banyan_testkit::wait::TIMEOUT;
        while quickest >= FAILED_AFTER && Instant::now() < deadline {
            let begun = Instant::now();
            connector.connect(bench.socket().await, IDENTITY.as_bytes(), &kmr()).await.unwrap();
            quickest = quickest.min(begun.elapsed());
            assert!(bench.next().await.is_ok());
        }
        assert!(quickest < FAILED_AFTER, "{quickest:?}");
    }
}

/// docs/standard/security.md 8, test 5.
#[tokio::test]
async fn a_slow_lookup_does_not_block_other_handshakes() {
    let mut bench = Bench::start(PskConfig::default()).await;
    for tls_1_3 in [false, true] {
        let slow_socket = bench.socket().await;
        let slow = tokio::spawn(async move {
            connector(tls_1_3, SUITES).connect(slow_socket, b"slow", &kmr()).await.unwrap().1
        });
        let asked = Arc::clone(&bench.keys.asked);
        let before = asked.load(Ordering::SeqCst);
        while asked.load(Ordering::SeqCst) == before {
            tokio::task::yield_now().await;
        }
        let quick = connector(tls_1_3, SUITES);
        for _ in 0..200 {
            quick.connect(bench.socket().await, IDENTITY.as_bytes(), &kmr()).await.unwrap();
            assert_eq!(bench.next().await.unwrap().1.session.unwrap().node, NODE);
        }
        assert!(!slow.is_finished());
        bench.keys.gate.add_permits(1);
        let kmc = slow.await.unwrap();
        assert_eq!(bench.next().await.unwrap().1.session.unwrap().exporter, kmc);
    }
}

/// The server's timeout drops the future, and the handshake leaks nothing.
#[tokio::test]
async fn a_canceled_handshake_leaks_nothing() {
    let keys = Keys::new();
    let channel = Psk::new(keys.clone(), PskConfig::default()).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let before = Arc::strong_count(&keys.known);
    let client = tokio::spawn(async move {
        let socket = TcpStream::connect(address).await.unwrap();
        connector(true, SUITES).connect(socket, b"slow", &kmr()).await.is_err()
    });
    let (socket, peer) = listener.accept().await.unwrap();
    let mut handshake = channel.accept(socket, peer);
    tokio::select! {
        _ = &mut handshake => panic!("the handshake finished although the lookup is blocked"),
        () = async { while keys.asked.load(Ordering::SeqCst) == 0 { tokio::task::yield_now().await } } => {}
    }
    drop(handshake);
    assert!(client.await.unwrap(), "the connection is closed");
    assert_eq!(Arc::strong_count(&keys.known), before);
    // No lookup is waiting at the gate.
    keys.gate.add_permits(1);
    assert_eq!(keys.gate.available_permits(), 1);
}

#[tokio::test]
async fn an_invalid_handshake_closes_the_connection() {
    let mut bench = Bench::start(PskConfig::default()).await;
    let endless = vec![0; 70 << 10];
    let mut messages = vec![22, 3, 1, 64, 0, 1, 0, 255, 255];
    messages.extend_from_slice(&endless[..16_380]);
    for _ in 0..4 {
        messages.extend_from_slice(&[22, 3, 1, 64, 0]);
        messages.extend_from_slice(&endless[..16_384]);
    }
    let request = b"POST /m2m HTTP/1.1\r\nHost: h\r\n\r\nsecret body".to_vec();
    for sent in [request, endless, messages, vec![22]] {
        let (mut from, mut to) = bench.socket().await.into_split();
        let wrote = tokio::spawn(async move { (to.write_all(&sent).await, to.shutdown().await) });
        let failure = bench.next().await.err().unwrap().to_string();
        assert!(!failure.contains("secret"), "{failure}");
        let mut response = Vec::new();
        let _reset = from.read_to_end(&mut response).await;
        assert!(response.is_empty() || response[0] == 21, "{response:?}");
        let _broken = wrote.await.unwrap();
    }
    assert_eq!(bench.keys.asked.load(Ordering::SeqCst), 0);
}
