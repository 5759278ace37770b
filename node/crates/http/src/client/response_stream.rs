//! A connection to a server that may close it before the response header is complete.
//!
//! Small devices send `HTTP/1.1 200 OK\r\n` and close the connection. The status line is all that matters, but hyper
//! treats such a response as broken, and a notification would be retried until it expires. This stream therefore adds
//! the missing end of the header. A response that is truncated in its status line is still an error. A response that is
//! truncated in its header fields is flagged: it has a status, but may lack fields that a healthy server meant to send.

use banyan_net::Stream;
use hyper_util::client::legacy::connect::{Connected, Connection};
use std::{
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Length of the status line prefix that is stored: `HTTP/1.1 1`.
const STATUS_PREFIX_BYTES: usize = 10;

/// Response extension that reports whether the header of the connection's last response was truncated.
#[derive(Clone, Debug, Default)]
pub(super) struct BrokenHeader(Arc<AtomicBool>);

impl BrokenHeader {
    pub(super) fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

/// A client connection without pipelining: each request is written after the previous response.
pub(super) struct ResponseStream {
    stream: Box<dyn Stream>,
    position: Position,
    broken_header: BrokenHeader,
}

/// Current read position in a response.
#[derive(Debug, PartialEq, Eq)]
enum Position {
    /// In the status line, which starts with these bytes.
    StatusLine(Vec<u8>),
    /// In the header fields.
    Fields { is_line_empty: bool, is_interim: bool, has_some: bool },
    /// After the header, or in data that is not an HTTP response.
    Body,
}

impl Position {
    const START: Position = Position::StatusLine(Vec::new());

    fn read(&mut self, bytes: &[u8]) {
        for byte in bytes {
            match (&mut *self, byte) {
                (Position::Body, _) => return,
                (Position::StatusLine(line), b'\r' | b'\n') if line.is_empty() => {}
                (Position::StatusLine(line), b'\n') => {
                    *self = if line.starts_with(b"HTTP/1.") {
                        Position::Fields {
                            is_line_empty: true,
                            is_interim: line.get(9) == Some(&b'1'),
                            has_some: false,
                        }
                    } else {
                        Position::Body
                    };
                }
                (Position::StatusLine(line), byte) if line.len() < STATUS_PREFIX_BYTES => line.push(*byte),
                (Position::StatusLine(_), _) | (Position::Fields { .. }, b'\r') => {}
                // The final response follows a 1xx status.
                (Position::Fields { is_line_empty: true, is_interim, .. }, b'\n') => {
                    *self = if *is_interim { Position::START } else { Position::Body };
                }
                (Position::Fields { is_line_empty, has_some, .. }, byte) => {
                    (*is_line_empty, *has_some) = (*byte == b'\n', true);
                }
            }
        }
    }
}

impl ResponseStream {
    pub(super) fn new(stream: Box<dyn Stream>) -> ResponseStream {
        ResponseStream { stream, position: Position::START, broken_header: BrokenHeader::default() }
    }
}

/// Returns true if the server has closed the connection, cleanly or not. A device that closes without reading the whole
/// request resets the connection, and many devices omit the TLS close_notify.
fn is_end(read: &io::Result<()>, bytes: usize) -> bool {
    match read {
        Ok(()) => bytes == 0,
        Err(error) => matches!(
            error.kind(),
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::ConnectionAborted
        ),
    }
}

impl AsyncRead for ResponseStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = into.filled().len();
        let read = ready!(Pin::new(&mut this.stream).poll_read(cx, into));
        let bytes = into.filled().len() - before;
        if let Position::Fields { has_some, .. } = this.position
            && into.remaining() > 0
            && is_end(&read, bytes)
        {
            this.broken_header.0.store(has_some, Ordering::Release);
            // If a line was truncated, this newline ends it and the next call adds the empty line.
            into.put_slice(b"\n");
            this.position.read(b"\n");
            return Poll::Ready(Ok(()));
        }
        this.position.read(&into.filled()[before..]);
        Poll::Ready(read)
    }
}

impl AsyncWrite for ResponseStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, from: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if this.position == Position::Body {
            this.position = Position::START;
        }
        Pin::new(&mut this.stream).poll_write(cx, from)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}

impl Connection for ResponseStream {
    fn connected(&self) -> Connected {
        Connected::new().extra(self.broken_header.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn only_the_end_of_a_header_is_added() {
        for (response, added) in [
            ("HTTP/1.1 200 OK\r\n", "\n"),
            ("\r\nHTTP/1.0 200\n", "\n"),
            ("HTTP/1.1 200 OK\r\nServer: x\r\n", "\n"),
            ("HTTP/1.1 200 OK\r\nServer: x\r\n\r", "\n"),
            ("HTTP/1.1 200 OK\r\nServ", "\n\n"),
            ("HTTP/1.1 200 OK\r\n\r\n", ""),
            ("HTTP/1.1 200 OK\r\n\r\nHTTP/1.1 200 OK\r\n", ""),
            ("HTTP/1.1 100 Continue\r\n\r\n", ""),
            ("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\n", "\n"),
            ("HTTP/1.1 200 O", ""),
            ("HTTP/1.1 200 OK", ""),
            ("SSH-2.0-x\r\n", ""),
            ("", ""),
        ] {
            let (here, mut there) = tokio::io::duplex(64);
            there.write_all(response.as_bytes()).await.unwrap();
            drop(there);
            let mut read = String::new();
            ResponseStream::new(Box::new(here)).read_to_string(&mut read).await.unwrap();
            assert_eq!(read, format!("{response}{added}"));
        }
    }

    #[tokio::test]
    async fn the_header_of_each_response_on_a_connection_is_tracked() {
        let (here, mut there) = tokio::io::duplex(64);
        let mut stream = ResponseStream::new(Box::new(here));
        let mut bytes = [0; 64];
        for _ in 0..2 {
            stream.write_all(b"GET").await.unwrap();
            there.write_all(b"HTTP/1.1 204 None\r\n\r\n").await.unwrap();
            assert_eq!(stream.read(&mut bytes).await.unwrap(), 21);
        }
        stream.write_all(b"GET").await.unwrap();
        there.write_all(b"HTTP/1.1 204 None\r\n").await.unwrap();
        drop(there);
        let mut rest = String::new();
        stream.read_to_string(&mut rest).await.unwrap();
        assert_eq!(rest, "HTTP/1.1 204 None\r\n\n");
    }
}
