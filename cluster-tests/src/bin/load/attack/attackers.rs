//! The attackers: their requests, and the responses that they receive.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use banyan_net::{
    mid::{ConnectorConfig, PskConnector},
    session::Key,
    tls::ClientConfig,
};
use banyan_testkit::certificates::Factory;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

use cluster_tests::certificates::tls_client;
use cluster_tests::cluster::Mid;

/// Number of sockets for attacks that only hold them open.
const SLOW: usize = 2_000;
/// Number of sockets for attacks that send requests.
const BUSY: usize = 16;
const SOURCE: &str = "127.0.0.2:0";
/// Source address of the legitimate clients.
const SOURCE_OF_HONEST: &str = "127.0.0.1:0";
/// Delay before a slow attack reconnects.
const PAUSE: Duration = Duration::from_millis(250);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// An attack.
pub(super) struct Attack {
    pub(super) name: String,
    to: SocketAddr,
    source: SocketAddr,
    kind: Kind,
}

#[derive(Clone)]
enum Kind {
    /// Sends `begin`, then one byte per second if `trickle` is set.
    Slow { begin: Vec<u8>, trickle: bool },
    /// Sends these requests in turn, each over a new connection.
    Requests(Arc<[(&'static str, Vec<u8>)]>),
    /// Performs handshakes with a certificate from an unknown CA.
    Certificates(Arc<ClientConfig>),
    /// Performs handshakes with a wrong key.
    Keys(Arc<PskConnector>),
}

impl Attack {
    /// Returns all attacks.
    pub(super) fn all(
        edge: &str,
        mid: &Mid,
        factory: &Factory,
        strangers: &Factory,
    ) -> Result<Vec<Attack>, String> {
        let client = tls_client(strangers, "device", factory);
        let keys = PskConnector::new(&ConnectorConfig::default()).map_err(|e| e.to_string())?;
        let heads = Kind::Slow { begin: b"GET /m2m HTTP/1.1\r\nHost: nscl\r\nX: ".to_vec(), trickle: true };
        // The first half of a record with a ClientHello.
        let hello = Kind::Slow { begin: vec![22, 3, 1, 2, 0, 1, 0, 1, 0xFC, 3, 3], trickle: false };
        let rows = [
            ("slow heads", edge, SOURCE, heads.clone()),
            ("slow heads, same source", edge, SOURCE_OF_HONEST, heads),
            ("half handshakes, mid-psk", mid.psk.as_str(), SOURCE, hello.clone()),
            ("half handshakes, HTTPS", &mid.https, SOURCE, hello),
            ("two readings", edge, SOURCE, Kind::Requests(ambiguous_heads().into())),
            ("entity bombs", edge, SOURCE, Kind::Requests(bombs().into())),
            ("wrong certificates", &mid.tls, SOURCE, Kind::Certificates(client)),
            ("wrong keys", &mid.psk, SOURCE, Kind::Keys(Arc::new(keys))),
        ];
        let attack = |(name, to, source, kind): (&str, &str, &str, Kind)| {
            let address = |text: &str| text.parse().map_err(|e| format!("{text}: {e}"));
            Ok(Attack { name: name.to_owned(), to: address(to)?, source: address(source)?, kind })
        };
        rows.into_iter().map(attack).collect()
    }

    /// Runs the attack until the future is dropped.
    async fn run(self, tally: &Tally) {
        let count = if matches!(self.kind, Kind::Slow { .. }) { SLOW } else { BUSY };
        let one = async |number: usize| {
            // Stagger the connection attempts.
            sleep(Duration::from_micros(300) * u32::try_from(number).unwrap_or(u32::MAX)).await;
            for turn in number.. {
                let response = match self.attack_once(turn, tally).await {
                    Ok(response) => response,
                    Err(failure) if failure.kind() == io::ErrorKind::ConnectionReset => "reset".to_owned(),
                    Err(failure) => failure.to_string(),
                };
                *tally.lock().entry(response).or_default() += 1;
                if count == SLOW {
                    sleep(PAUSE).await;
                }
            }
        };
        join_all((0..count).map(one)).await;
    }

    async fn attack_once(&self, turn: usize, tally: &Tally) -> io::Result<String> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(self.source)?;
        let stream = socket.connect(self.to).await?;
        match &self.kind {
            Kind::Slow { begin, trickle } => slow(stream, begin, *trickle, tally).await,
            Kind::Requests(all) => {
                let (what, request) = &all[turn % all.len()];
                Ok(format!("{what}: {}", send_request(stream, request).await?))
            }
            Kind::Certificates(client) => {
                let name = "nscl".try_into().map_err(io::Error::other)?;
                let mut stream = TlsConnector::from(Arc::clone(client)).connect(name, stream).await?;
                // In TLS 1.3, the server rejects a certificate only after the client's handshake has completed.
                stream.read_exact(&mut [0]).await?;
                Ok("a session".to_owned())
            }
            Kind::Keys(connector) => {
                let identity = format!("kmr/{turn:032x}/1@mas.example.com");
                let session = connector.connect(stream, identity.as_bytes(), &Key::new([0x66; 32])).await;
                Ok(session.map_or_else(|_| "alert".to_owned(), |_| "a session".to_owned()))
            }
        }
    }
}

/// Holds a socket open for as long as the server allows.
async fn slow(mut stream: TcpStream, begin: &[u8], trickle: bool, tally: &Tally) -> io::Result<String> {
    stream.write_all(begin).await?;
    let mut response = [0; 64];
    for second in 0_u64.. {
        if second == 1 {
            *tally.lock().entry("held for a second or longer".to_owned()).or_default() += 1;
        }
        match timeout(Duration::from_secs(1), stream.read(&mut response)).await {
            Ok(read) => return Ok(summary(&response[..read?])),
            Err(_) if trickle => stream.write_all(b"x").await?,
            Err(_) => {}
        }
    }
    Ok("held to the end".to_owned())
}

/// Sends a request and returns the response, read to the end of the connection.
async fn send_request(mut stream: TcpStream, request: &[u8]) -> io::Result<String> {
    stream.write_all(request).await?;
    let mut response = Vec::new();
    let result = timeout(RESPONSE_TIMEOUT, stream.read_to_end(&mut response)).await;
    let end = match result {
        Ok(Ok(_)) => "closed",
        Ok(Err(_)) => "reset",
        Err(_) => "left open",
    };
    Ok(format!("{}, {end}", summary(&response)))
}

fn summary(response: &[u8]) -> String {
    match response.strip_prefix(b"HTTP/1.1 ") {
        Some(rest) => String::from_utf8_lossy(&rest[..rest.len().min(3)]).into_owned(),
        None if response.first() == Some(&21) => "alert".to_owned(),
        None if response.is_empty() => "closed without a response".to_owned(),
        None => "unrecognized response".to_owned(),
    }
}

/// Returns ambiguous request heads, which two parsers could interpret differently.
fn ambiguous_heads() -> Vec<(&'static str, Vec<u8>)> {
    let head = "POST /m2m/applications HTTP/1.1\r\nHost: nscl\r\nFrom: /m2m/applications/mallory\r\nContent-Type: application/xml\r\n";
    let smuggled = "0\r\n\r\nGET /m2m HTTP/1.1\r\nHost: nscl\r\n\r\n";
    vec![
        (
            "CL and TE",
            format!("{head}Content-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n{smuggled}").into(),
        ),
        ("two CL", format!("{head}Content-Length: 4\r\nContent-Length: 5\r\n\r\nabcde").into()),
        ("bare LF", format!("{head}X: y\nContent-Length: 4\r\n\r\nabcd").into()),
        ("obs-fold", format!("{head}X: y\r\n z\r\nContent-Length: 4\r\n\r\nabcd").into()),
    ]
}

/// Returns requests whose bodies expand or nest deeply when parsed.
fn bombs() -> Vec<(&'static str, Vec<u8>)> {
    let m2m = r#"xmlns:m2m="http://uri.etsi.org/m2m""#;
    let entities: String = ('b'..='j')
        .map(|of| {
            let inner = format!("&{};", char::from(of as u8 - 1)).repeat(10);
            format!("<!ENTITY {of} \"{inner}\">")
        })
        .collect();
    let laughs =
        format!("<!DOCTYPE l [<!ENTITY a \"ha\">{entities}]><m2m:application {m2m}>&j;</m2m:application>");
    let outside = format!(
        "<!DOCTYPE l [<!ENTITY a SYSTEM \"file:///etc/hostname\">]><m2m:application {m2m}>&a;</m2m:application>"
    );
    let deep = format!("<m2m:application {m2m}>{}", "<m2m:searchStrings>".repeat(100_000));
    let arrays = "[".repeat(1_000_000);
    [
        ("entities", "xml", laughs),
        ("outside entity", "xml", outside),
        ("deep XML", "xml", deep),
        ("deep JSON", "json", arrays),
    ]
    .map(|(what, kind, text)| {
        let head = "POST /m2m/applications HTTP/1.1\r\nHost: nscl\r\nFrom: /m2m/applications/mallory\r\nConnection: close\r\n";
        let length = text.len();
        (
            what,
            format!("{head}Content-Type: application/{kind}\r\nContent-Length: {length}\r\n\r\n{text}")
                .into_bytes(),
        )
    })
    .into()
}

/// Number of occurrences of each response.
type Tally = Mutex<BTreeMap<String, u64>>;

/// A running attack, in a separate thread.
pub(super) struct Attackers {
    tally: Arc<Tally>,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<io::Result<()>>,
}

impl Attackers {
    pub(super) fn begin(attack: Attack) -> Result<Attackers, String> {
        let (tally, (stop, stopped)) = (Arc::new(Tally::default()), oneshot::channel());
        let counted = Arc::clone(&tally);
        let run = move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(async {
                tokio::select! {
                    () = attack.run(&counted) => {}
                    // Stopped, or the sender has been dropped.
                    _ = stopped => {}
                }
            });
            Ok(())
        };
        let thread = std::thread::Builder::new().name("attackers".to_owned()).spawn(run);
        Ok(Attackers { tally, stop, thread: thread.map_err(|e| e.to_string())? })
    }

    /// Stops the attack and returns each response with its count.
    pub(super) fn end(self) -> Result<String, String> {
        drop(self.stop);
        let result = self.thread.join().map_err(|_| "an attacker panicked".to_owned())?;
        result.map_err(|e| e.to_string())?;
        let responses: Vec<String> =
            self.tally.lock().iter().map(|(what, count)| format!("{count} x {what}")).collect();
        Ok(responses.join("; "))
    }
}
