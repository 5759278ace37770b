//! A stream below OpenSSL that scans the plaintext part of the client's handshake, and holds back the bytes that
//! contain a PSK identity until its key has been looked up.

use super::scan::{HandshakeScanner, PskIdentities};
use std::{
    collections::VecDeque,
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Maximum number of bytes that a client may send during its handshake.
const HANDSHAKE_BYTES_MAX: usize = 64 << 10;
/// Size of one read, which usually holds a whole handshake.
const READ_BYTES: usize = 4 << 10;

/// A stream that is scanned until [`HandshakeGate::open`].
#[derive(Debug)]
pub(super) struct HandshakeGate<S> {
    inner: S,
    /// `None` once the gate is open.
    scan: Option<HandshakeScanner>,
    /// Bytes that have been read but not yet fully passed to OpenSSL.
    buffer: Vec<u8>,
    passed_on: usize,
    octets: usize,
    identities: VecDeque<PskIdentities>,
    /// The fatal alert of a failed handshake, held back until it is due.
    alert: Vec<u8>,
}

impl<S> HandshakeGate<S> {
    pub(super) fn new(inner: S) -> HandshakeGate<S> {
        let identities = VecDeque::new();
        let buffer = Vec::new();
        let alert = Vec::new();
        HandshakeGate {
            inner,
            scan: Some(HandshakeScanner::default()),
            buffer,
            passed_on: 0,
            octets: 0,
            identities,
            alert,
        }
    }

    pub(super) fn socket(&self) -> &S {
        &self.inner
    }

    /// Returns the next identities that block the stream. Reading resumes once all have been taken.
    pub(super) fn next_identities(&mut self) -> Option<PskIdentities> {
        self.identities.pop_front()
    }

    /// Returns the alert that was held back and the stream to write it to; `None` if there is no alert.
    pub(super) fn take_alert(&mut self) -> Option<(&mut S, Vec<u8>)> {
        let alert = std::mem::take(&mut self.alert);
        (!alert.is_empty()).then_some((&mut self.inner, alert))
    }

    /// Stops scanning after the handshake.
    pub(super) fn open(&mut self) {
        self.scan = None;
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for HandshakeGate<S> {
    /// Pending without a waker while identities are waiting: the caller that drives the handshake takes them and polls
    /// again.
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let gate = self.get_mut();
        if gate.passed_on == gate.buffer.len() {
            let Some(scan) = &mut gate.scan else {
                gate.buffer = Vec::new();
                gate.passed_on = 0;
                return Pin::new(&mut gate.inner).poll_read(context, into);
            };
            let mut piece = [0; READ_BYTES];
            let mut piece = ReadBuf::new(&mut piece);
            ready!(Pin::new(&mut gate.inner).poll_read(context, &mut piece))?;
            gate.octets += piece.filled().len();
            if gate.octets > HANDSHAKE_BYTES_MAX {
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, "handshake is too long")));
            }
            gate.identities.extend(scan.read(piece.filled()));
            gate.buffer.clear();
            gate.buffer.extend_from_slice(piece.filled());
            gate.passed_on = 0;
        }
        if !gate.identities.is_empty() {
            return Poll::Pending;
        }
        let rest = &gate.buffer[gate.passed_on..];
        let part = &rest[..rest.len().min(into.remaining())];
        into.put_slice(part);
        gate.passed_on += part.len();
        Poll::Ready(Ok(()))
    }
}

/// True for a record with a fatal alert in plaintext (RFC 5246 6.2.1 and 7.2, RFC 8446 5.1 and 6), after which nothing
/// follows.
fn is_fatal(record: &[u8]) -> bool {
    matches!(record, [21, _, _, 0, 2, 2, _])
}

impl<S: AsyncWrite + Unpin> AsyncWrite for HandshakeGate<S> {
    /// Holds back the fatal alert of a handshake, because its timing would reveal when OpenSSL failed.
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let gate = &mut *self;
        if gate.scan.is_some() && is_fatal(bytes) {
            gate.alert.extend_from_slice(bytes);
            return Poll::Ready(Ok(bytes.len()));
        }
        Pin::new(&mut self.inner).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}
