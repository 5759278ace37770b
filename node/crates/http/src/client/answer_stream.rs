//! A connection to a server that may end before the header of its answer does.
//!
//! Small devices answer `HTTP/1.1 200 OK\r\n` and close the connection. Their status line says all that there is to say, but to
//! hyper such an answer is a broken one, and a notification would be repeated until it is too old. So the end of the header that
//! the server left out is added here. An answer that breaks off in its status line stays a broken one. One that breaks off
//! in the lines below it is marked: it has a status, but may lack the rest of what a healthy server wanted to say.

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

/// Octets of a status line that are kept: `HTTP/1.1 1`.
const KEPT: usize = 10;

/// Says of the answers of a connection, in whose extensions it is, that the header of the last one broke off.
#[derive(Clone, Debug, Default)]
pub(super) struct BrokenHeader(Arc<AtomicBool>);

impl BrokenHeader {
    pub(super) fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

/// The connection. Requests follow each other in it: the next one is written after the answer to the one before.
pub(super) struct AnswerStream {
    stream: Box<dyn Stream>,
    position: Position,
    broken_header: BrokenHeader,
}

/// Position in an answer up to which it was read.
#[derive(Debug, PartialEq, Eq)]
enum Position {
    /// In the status line, which begins with these octets.
    StatusLine(Vec<u8>),
    /// In the lines below it.
    Fields { is_line_empty: bool, is_interim: bool, has_some: bool },
    /// Behind the header, or in something that is none.
    Body,
}

impl Position {
    const START: Position = Position::StatusLine(Vec::new());

    fn read(&mut self, octets: &[u8]) {
        for octet in octets {
            match (&mut *self, octet) {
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
                (Position::StatusLine(line), octet) if line.len() < KEPT => line.push(*octet),
                (Position::StatusLine(_), _) | (Position::Fields { .. }, b'\r') => {}
                // The answer itself follows a status of 1xx.
                (Position::Fields { is_line_empty: true, is_interim, .. }, b'\n') => {
                    *self = if *is_interim { Position::START } else { Position::Body };
                }
                (Position::Fields { is_line_empty, has_some, .. }, octet) => {
                    (*is_line_empty, *has_some) = (*octet == b'\n', true);
                }
            }
        }
    }
}

impl AnswerStream {
    pub(super) fn new(stream: Box<dyn Stream>) -> AnswerStream {
        AnswerStream { stream, position: Position::START, broken_header: BrokenHeader::default() }
    }
}

/// Returns true if the server has ended the connection, properly or not: a device that closes it without having read the whole
/// request resets it, and many leave out the farewell of TLS.
fn is_end(read: &io::Result<()>, octets: usize) -> bool {
    match read {
        Ok(()) => octets == 0,
        Err(error) => matches!(
            error.kind(),
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::ConnectionAborted
        ),
    }
}

impl AsyncRead for AnswerStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = into.filled().len();
        let read = ready!(Pin::new(&mut this.stream).poll_read(cx, into));
        let octets = into.filled().len() - before;
        if let Position::Fields { has_some, .. } = this.position
            && into.remaining() > 0
            && is_end(&read, octets)
        {
            this.broken_header.0.store(has_some, Ordering::Release);
            // Where a line broke off, the next call adds the second one.
            into.put_slice(b"\n");
            this.position.read(b"\n");
            return Poll::Ready(Ok(()));
        }
        this.position.read(&into.filled()[before..]);
        Poll::Ready(read)
    }
}

impl AsyncWrite for AnswerStream {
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

impl Connection for AnswerStream {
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
        for (answer, added) in [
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
            there.write_all(answer.as_bytes()).await.unwrap();
            drop(there);
            let mut read = String::new();
            AnswerStream::new(Box::new(here)).read_to_string(&mut read).await.unwrap();
            assert_eq!(read, format!("{answer}{added}"));
        }
    }

    #[tokio::test]
    async fn each_answer_of_a_connection_has_a_header() {
        let (here, mut there) = tokio::io::duplex(64);
        let mut stream = AnswerStream::new(Box::new(here));
        let mut octets = [0; 64];
        for _ in 0..2 {
            stream.write_all(b"GET").await.unwrap();
            there.write_all(b"HTTP/1.1 204 None\r\n\r\n").await.unwrap();
            assert_eq!(stream.read(&mut octets).await.unwrap(), 21);
        }
        stream.write_all(b"GET").await.unwrap();
        there.write_all(b"HTTP/1.1 204 None\r\n").await.unwrap();
        drop(there);
        let mut rest = String::new();
        stream.read_to_string(&mut rest).await.unwrap();
        assert_eq!(rest, "HTTP/1.1 204 None\r\n\n");
    }
}
