//! A device's listener for connection requests, as minimal as in real devices: it reads the head of one request,
//! responds, and closes the connection.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::quirks::Quirks;
use crate::cluster::free_ports;

/// Maximum number of pending connection requests.
const REQUESTS_MAX: usize = 16;
const HEAD_BYTES_MAX: usize = 8 << 10;
const WITHIN: Duration = Duration::from_secs(10);

/// A pending connection request.
pub(super) struct ConnectionRequest {
    pub(super) method: String,
    pub(super) path: String,
    /// Value of the Authorization header; empty if there is none.
    pub(super) authorization: String,
    pub(super) answer: oneshot::Sender<Answer>,
}

/// The response to a connection request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Answer {
    Accepted,
    /// The caller must authenticate with this challenge.
    Challenge(String),
    NotFound,
    Busy,
}

/// A listener on the loopback interface; closed when dropped.
pub(super) struct Port {
    pub(super) authority: String,
    pub(super) requests: mpsc::Receiver<ConnectionRequest>,
    _accepting: JoinSet<()>,
}

impl Port {
    /// # Panics
    /// The loopback has no free port.
    pub(super) async fn open(habits: Quirks) -> Port {
        let listener = TcpListener::bind(("127.0.0.1", free_ports(1)[0])).await.expect("a free port");
        let authority = listener.local_addr().expect("a bound listener has an address").to_string();
        let (sender, requests) = mpsc::channel(REQUESTS_MAX);
        let mut accepting = JoinSet::new();
        accepting.spawn(async move {
            // The connections close when this task is dropped.
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let sender = sender.clone();
                connections.spawn(async move {
                    // Caller disconnects are harmless here.
                    let _ = timeout(WITHIN, serve(stream, sender, habits)).await;
                });
                while connections.try_join_next().is_some() {}
            }
        });
        Port { authority, requests, _accepting: accepting }
    }
}

async fn serve(
    mut stream: TcpStream,
    device: mpsc::Sender<ConnectionRequest>,
    habits: Quirks,
) -> std::io::Result<()> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        if head.len() > HEAD_BYTES_MAX || stream.read_buf(&mut head).await? == 0 {
            return Ok(());
        }
    }
    let (response, answered) = oneshot::channel();
    let request = read(&String::from_utf8_lossy(&head), habits, response);
    let response = match device.try_send(request) {
        Ok(()) => answered.await.unwrap_or(Answer::Busy),
        Err(_) => Answer::Busy,
    };
    stream.write_all(response.written(habits).as_bytes()).await?;
    stream.shutdown().await
}

fn read(head: &str, habits: Quirks, answer: oneshot::Sender<Answer>) -> ConnectionRequest {
    let mut lines = head.lines();
    let mut words = lines.next().unwrap_or_default().split(' ').map(str::to_owned);
    let method = words.next().unwrap_or_default();
    let path = words.next().unwrap_or_default();
    let login = |line: &str| {
        if habits.exact_authorization {
            line.strip_prefix("Authorization: ")
                .filter(|login| login.starts_with("Digest "))
                .map(str::to_owned)
        } else {
            let (name, value) = line.split_once(':')?;
            name.eq_ignore_ascii_case("authorization").then(|| value.trim().to_owned())
        }
    };
    ConnectionRequest { method, path, authorization: lines.find_map(login).unwrap_or_default(), answer }
}

impl Answer {
    fn written(&self, habits: Quirks) -> String {
        let status = match self {
            Answer::Accepted => "200 OK",
            Answer::Challenge(challenge) if habits.folded_challenge => {
                let challenge = challenge.replace("Digest ", "Digest\n   ").replace(", ", ",\n   ");
                return format!("HTTP/1.1 401 Unauthorized\nWWW-Authenticate: {challenge}\n");
            }
            Answer::Challenge(_) => "401 Unauthorized",
            Answer::NotFound => "404 Not Found",
            Answer::Busy => "503 Service Unavailable",
        };
        let challenge = match self {
            Answer::Challenge(challenge) => format!("WWW-Authenticate: {challenge}\r\n"),
            _ => String::new(),
        };
        format!("HTTP/1.1 {status}\r\n{challenge}Content-Length: 0\r\nConnection: close\r\n\r\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_devices_require_a_capitalized_authorization_header() {
        let exact = Quirks { exact_authorization: true, ..Quirks::default() };
        for (header, habits, expected) in [
            ("Authorization: Digest a=1", Quirks::default(), "Digest a=1"),
            ("authorization: Digest a=1", Quirks::default(), "Digest a=1"),
            ("Authorization: Digest a=1", exact, "Digest a=1"),
            ("authorization: Digest a=1", exact, ""),
        ] {
            let request = read(&format!("GET /x HTTP/1.1\r\n{header}\r\n\r\n"), habits, oneshot::channel().0);
            assert_eq!((request.path.as_str(), request.authorization.as_str()), ("/x", expected), "{header}");
        }
    }

    #[test]
    fn a_folded_challenge_has_no_terminating_blank_line() {
        let folded = Quirks { folded_challenge: true, ..Quirks::default() };
        let challenge = Answer::Challenge("Digest realm=\"r\", nonce=\"n\"".to_owned());
        let expected =
            "HTTP/1.1 401 Unauthorized\nWWW-Authenticate: Digest\n   realm=\"r\",\n   nonce=\"n\"\n";
        assert_eq!(challenge.written(folded), expected);
    }
}
