//! A minimal HTTP/1.1 client: one persistent connection, one request at a time.
//!
//! The load generator shares two cores with the processes that it measures, so its client must be very cheap: callers
//! prepare requests as bytes, and responses are parsed in place. The tests' simulated devices also use this client.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

/// Maximum size of a response; a test that needs more is wrong.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// The reason why a request got no response. Unless the connection could not be opened, the request may have been
/// executed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Nothing was sent.
    #[error("failed to connect to {to}")]
    Connect {
        /// Address and port.
        to: String,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// The connection failed during the request.
    #[error("connection lost")]
    Broken(#[source] std::io::Error),
    /// The connection was closed before the response was complete.
    #[error("connection closed before the response was complete")]
    Closed,
    /// The response is not valid HTTP/1.1.
    #[error("response is not valid HTTP/1.1: {0}")]
    Malformed(&'static str),
    /// The request timed out.
    #[error("no response within {0:?}")]
    TimedOut(Duration),
}

/// The parts of a response head that the client itself needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// Status code.
    pub status: u16,
    /// Length of the status line and headers in bytes, including the empty line.
    pub head_bytes: usize,
    body: BodyLength,
    close: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BodyLength {
    Known(usize),
    Chunked,
    UntilClose,
}

/// A response in the connection's buffer.
#[derive(Debug)]
pub struct Answer<'a> {
    /// Status code.
    pub status: u16,
    head: &'a [u8],
    /// The body, with its chunks joined.
    pub body: &'a [u8],
}

impl Answer<'_> {
    /// Returns the trimmed value of the first header with this name, ignoring case.
    pub fn header(&self, name: &str) -> Option<&str> {
        headers(self.head).find(|(n, _)| n.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    /// Returns all headers in order.
    pub fn headers(&self) -> impl Iterator<Item = (&str, &str)> {
        headers(self.head)
    }
}

/// A connection to one address.
#[derive(Debug)]
pub struct Connection<S = TcpStream> {
    stream: S,
    buffer: Vec<u8>,
    joined: Vec<u8>,
    open: bool,
}

impl Connection {
    /// Connects.
    ///
    /// # Errors
    /// [`Error::Connect`] or, after `within`, [`Error::TimedOut`]: nothing was sent in either case.
    pub async fn open(to: &str, within: Duration) -> Result<Connection, Error> {
        let stream = tokio::time::timeout(within, TcpStream::connect(to))
            .await
            .map_err(|_| Error::TimedOut(within))?
            .and_then(|stream| stream.set_nodelay(true).map(|()| stream))
            .map_err(|source| Error::Connect { to: to.to_owned(), source })?;
        Ok(Connection::over(stream))
    }

    /// Like [`Connection::is_open`], but also returns false if the server has closed the connection while it was idle.
    pub fn is_reusable(&self) -> bool {
        self.open
            && self
                .stream
                .try_read(&mut [0])
                .is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Creates a connection over an existing stream.
    pub fn over(stream: S) -> Connection<S> {
        Connection { stream, buffer: Vec::with_capacity(4096), joined: Vec::new(), open: true }
    }

    /// Returns true if another request can be sent: there was no failure, and the server has not asked to close.
    pub fn is_open(&self) -> bool {
        self.open
    }

    /// Sends a complete request (head and body in one slice) and waits for the complete response.
    ///
    /// # Errors
    /// After an error, or if the future is dropped, the connection is unusable and [`Connection::is_open`] returns
    /// false.
    pub async fn send(&mut self, request: &[u8], no_body: bool) -> Result<Answer<'_>, Error> {
        self.open = false;
        self.buffer.clear();
        self.stream.write_all(request).await.map_err(Error::Broken)?;
        // TLS keeps the end of a large request in its buffer if the socket is full.
        self.stream.flush().await.map_err(Error::Broken)?;
        let head = loop {
            if let Some(head) = parse_head(&self.buffer, no_body)? {
                // Another response follows a 1xx.
                if (100..200).contains(&head.status) {
                    self.buffer.drain(..head.head_bytes);
                    continue;
                }
                break head;
            }
            if self.read_more().await? == 0 {
                return Err(Error::Closed);
            }
        };
        let body = match head.body {
            BodyLength::Known(length) => {
                let end = head.head_bytes + length;
                while self.buffer.len() < end {
                    if self.read_more().await? == 0 {
                        return Err(Error::Closed);
                    }
                }
                &self.buffer[head.head_bytes..end]
            }
            BodyLength::Chunked => {
                self.joined.clear();
                let mut at = head.head_bytes;
                loop {
                    match parse_chunk(&self.buffer[at..])? {
                        Some(Chunk { length: 0, .. }) => break,
                        Some(Chunk { start, length, end }) => {
                            self.joined.extend_from_slice(&self.buffer[at + start..at + start + length]);
                            at += end;
                        }
                        None => {
                            if self.read_more().await? == 0 {
                                return Err(Error::Closed);
                            }
                        }
                    }
                }
                &self.joined[..]
            }
            BodyLength::UntilClose => {
                while self.read_more().await? > 0 {}
                &self.buffer[head.head_bytes..]
            }
        };
        self.open = !head.close && head.body != BodyLength::UntilClose;
        Ok(Answer { status: head.status, head: &self.buffer[..head.head_bytes], body })
    }

    async fn read_more(&mut self) -> Result<usize, Error> {
        if self.buffer.len() > RESPONSE_BYTES_MAX {
            return Err(Error::Malformed("response is too large"));
        }
        self.stream.read_buf(&mut self.buffer).await.map_err(Error::Broken)
    }
}

/// Returns the status code of a raw response, or 0 if it has none.
pub fn status_of(response: &str) -> u16 {
    response.lines().next().and_then(|line| line.split(' ').nth(1)?.parse().ok()).unwrap_or(0)
}

/// Returns the names and trimmed values of the headers in the head of a response.
pub fn headers(head: &[u8]) -> impl Iterator<Item = (&str, &str)> {
    std::str::from_utf8(head)
        .unwrap_or("")
        .split("\r\n")
        .skip(1)
        .filter_map(|line| line.split_once(':'))
        .map(|(name, value)| (name, value.trim()))
}

/// Parses the head of a response; `None` if it is incomplete. `no_body` is for the response to HEAD.
pub fn parse_head(buffer: &[u8], no_body: bool) -> Result<Option<Head>, Error> {
    let Some(end) = find(buffer, b"\r\n\r\n") else { return Ok(None) };
    let head_bytes = end + 4;
    let status = match buffer.get(..12) {
        Some(line) if line.starts_with(b"HTTP/1.1 ") => {
            let digits = std::str::from_utf8(&line[9..12]).map_err(|_| Error::Malformed("status code"))?;
            digits.parse().map_err(|_| Error::Malformed("status code"))?
        }
        _ => return Err(Error::Malformed("status line")),
    };
    let mut body = BodyLength::UntilClose;
    let mut close = false;
    for (name, value) in headers(&buffer[..head_bytes]) {
        if name.eq_ignore_ascii_case("content-length") {
            body = BodyLength::Known(value.parse().map_err(|_| Error::Malformed("content-length"))?);
        } else if name.eq_ignore_ascii_case("transfer-encoding") {
            body = BodyLength::Chunked;
        } else if name.eq_ignore_ascii_case("connection") {
            close = value.eq_ignore_ascii_case("close");
        }
    }
    if no_body || matches!(status, 100..200 | 204 | 304) {
        body = BodyLength::Known(0);
    }
    Ok(Some(Head { status, head_bytes, body, close }))
}

/// The position of a chunk in a buffer.
pub struct Chunk {
    /// Offset of the data.
    pub start: usize,
    /// Length of the data.
    pub length: usize,
    /// Offset of the next chunk.
    pub end: usize,
}

/// Parses the next chunk, or the last one (length 0) once its trailer is complete.
pub fn parse_chunk(buffer: &[u8]) -> Result<Option<Chunk>, Error> {
    let Some(line) = find(buffer, b"\r\n") else { return Ok(None) };
    let size = std::str::from_utf8(&buffer[..line]).map_err(|_| Error::Malformed("chunk size"))?;
    let size = size.split(';').next().unwrap_or_default().trim();
    let length = usize::from_str_radix(size, 16).map_err(|_| Error::Malformed("chunk size"))?;
    let start = line + 2;
    let end = if length == 0 {
        let trailer = &buffer[start..];
        if trailer.starts_with(b"\r\n") {
            start + 2
        } else {
            match find(trailer, b"\r\n\r\n") {
                Some(at) => start + at + 4,
                None => return Ok(None),
            }
        }
    } else {
        start + length + 2
    };
    Ok((buffer.len() >= end).then_some(Chunk { start, length, end }))
}

/// Returns the offset of the first occurrence of `needle`.
pub fn find(haystack: &[u8], needle: &[u8]) -> Option<usize> {
    haystack.windows(needle.len()).position(|window| window == needle)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    async fn answer_with(bytes: &'static [u8]) -> Connection {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let to = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = [0; 64];
            let _ = stream.read(&mut request).await.unwrap();
            // In pieces, as a network may deliver it.
            for piece in bytes.chunks(7) {
                stream.write_all(piece).await.unwrap();
                tokio::task::yield_now().await;
            }
        });
        Connection::open(&to, Duration::from_secs(30)).await.unwrap()
    }

    #[tokio::test]
    async fn reads_a_body_of_known_length_and_stays_open() {
        let mut connection =
            answer_with(b"HTTP/1.1 201 Created\r\nlocation: /m2m/x\r\nContent-Length: 3\r\n\r\nabc").await;
        let response = connection.send(b"POST / HTTP/1.1\r\n\r\n", false).await.unwrap();
        assert_eq!(
            (response.status, response.body, response.header("Location")),
            (201, &b"abc"[..], Some("/m2m/x"))
        );
        assert!(connection.is_open());
    }

    #[tokio::test]
    async fn an_idle_connection_is_reusable_until_the_server_closes_it() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let to = listener.local_addr().unwrap().to_string();
        let connection = Connection::open(&to, Duration::from_secs(30)).await.unwrap();
        let accepted = listener.accept().await.unwrap();
        assert!(connection.is_reusable());
        drop(accepted);
        connection.stream.readable().await.unwrap();
        assert!(connection.is_open() && !connection.is_reusable());
    }

    #[tokio::test]
    async fn joins_chunks() {
        let mut connection = answer_with(
            b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n3\r\nabc\r\n4\r\ndefg\r\n0\r\n\r\n",
        )
        .await;
        assert_eq!(connection.send(b"GET / HTTP/1.1\r\n\r\n", false).await.unwrap().body, b"abcdefg");
        assert!(connection.is_open());
    }

    #[tokio::test]
    async fn a_truncated_response_is_an_error() {
        let mut connection = answer_with(b"HTTP/1.1 200 OK\r\ncontent-length: 30\r\n\r\nabc").await;
        assert!(matches!(connection.send(b"GET / HTTP/1.1\r\n\r\n", false).await, Err(Error::Closed)));
        assert!(!connection.is_open());
    }
}
