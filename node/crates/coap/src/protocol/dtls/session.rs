//! A DTLS session whose handshake is complete.

use super::hello::{records, renumber};
use crate::protocol::{DatagramPath, DatagramSocket, LinkError, psk_owner::PskOwner};
use banyan_metrics::Gauge;
use bytes::Bytes;
use openssl::ssl::{ErrorCode, SslStream};
use parking_lot::Mutex;
use std::{
    io::{self, Read, Write},
    net::SocketAddr,
    ops::RangeInclusive,
};
use tokio::time::Instant;

/// Maximum length of a record's plaintext.
const RECORD_BYTES_MAX: usize = 16 << 10;
/// The most that OpenSSL lets encryption add to the content: the padding and the MAC.
const OVERHEAD_MAX: usize = 256 + 64;

/// The network as OpenSSL sees it: one datagram that has arrived, and those to be sent.
#[derive(Default)]
pub(super) struct Datagrams {
    pub(super) input: Option<Bytes>,
    pub(super) output: Vec<Vec<u8>>,
    /// Added to the sequence numbers of the unencrypted records in the output.
    pub(super) sequence_offset: u64,
    /// The limit for the content of records, if the handshake has negotiated one.
    fragment_bytes_max: Option<usize>,
}

impl Read for Datagrams {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let datagram = self.input.take().filter(|datagram| datagram.len() <= buffer.len());
        let datagram = datagram.ok_or(io::ErrorKind::WouldBlock)?;
        buffer[..datagram.len()].copy_from_slice(&datagram);
        Ok(datagram.len())
    }
}

impl Write for Datagrams {
    fn write(&mut self, datagram: &[u8]) -> io::Result<usize> {
        let granted = records(datagram).find_map(|record| record.fragment_bytes_max());
        self.fragment_bytes_max = self.fragment_bytes_max.or(granted);
        self.output.push(renumber(datagram, self.sequence_offset));
        Ok(datagram.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Sends the datagrams that OpenSSL has written.
pub(super) fn flush(stream: &mut SslStream<Datagrams>, socket: &DatagramSocket, path: DatagramPath) {
    for datagram in std::mem::take(&mut stream.get_mut().output) {
        socket.send_or_drop(&datagram, path);
    }
}

/// A session with the owner of a key.
pub(in crate::protocol) struct DtlsSession {
    pub(in crate::protocol) number: u64,
    pub(in crate::protocol) owner: PskOwner,
    socket: DatagramSocket,
    /// The lengths of the encrypted records that OpenSSL gets to see.
    lengths: RangeInclusive<usize>,
    /// Counts the sessions that are open.
    gauge: Gauge,
    state: Mutex<State>,
}

struct State {
    /// `None` once the session is closed.
    stream: Option<SslStream<Datagrams>>,
    path: DatagramPath,
    /// The highest sequence number of a successfully decrypted record.
    sequence: u64,
    last_heard: Instant,
}

impl DtlsSession {
    pub(super) fn new(
        stream: SslStream<Datagrams>,
        owner: PskOwner,
        socket: DatagramSocket,
        path: DatagramPath,
        gauge: Gauge,
    ) -> DtlsSession {
        gauge.inc();
        let lengths = record_lengths(&stream);
        let state = State { stream: Some(stream), path, sequence: 0, last_heard: Instant::now() };
        DtlsSession { number: rand::random(), owner, socket, lengths, gauge, state: Mutex::new(state) }
    }

    pub(in crate::protocol) fn address(&self) -> SocketAddr {
        self.state.lock().path.peer
    }

    pub(super) fn last_heard(&self) -> Instant {
        self.state.lock().last_heard
    }

    /// Returns how far a sequence number is ahead of the highest one seen, or `None` if it is not ahead.
    pub(super) fn lead_of(&self, sequence: u64) -> Option<u64> {
        sequence.checked_sub(self.state.lock().sequence).filter(|lead| *lead > 0)
    }

    pub(in crate::protocol) fn is_closed(&self) -> bool {
        self.state.lock().stream.is_none()
    }

    /// Closes the session and notifies the peer, so that it starts a new handshake.
    pub(in crate::protocol) fn close(&self) {
        let mut state = self.state.lock();
        let Some(mut stream) = state.stream.take() else { return };
        self.gauge.dec();
        if stream.shutdown().is_ok() {
            flush(&mut stream, &self.socket, state.path);
        }
    }

    /// Closes the session without notifying the peer, because its address has a new session or the peer has closed it.
    pub(super) fn discard(&self) {
        if self.state.lock().stream.take().is_some() {
            self.gauge.dec();
        }
    }

    /// Sends the final flight of the handshake.
    pub(super) fn flush(&self) {
        let State { stream, path, .. } = &mut *self.state.lock();
        stream.iter_mut().for_each(|stream| flush(stream, &self.socket, *path));
    }

    pub(in crate::protocol) fn send(&self, message: &[u8]) -> Result<(), LinkError> {
        let State { stream, path, .. } = &mut *self.state.lock();
        let stream = stream.as_mut().ok_or(LinkError::Closed)?;
        stream.ssl_write(message).map_err(|_| LinkError::Closed)?;
        flush(stream, &self.socket, *path);
        Ok(())
    }

    /// Decrypts a datagram and returns its messages, or none if it belongs to another session. On success, `source`
    /// becomes the peer's address.
    pub(super) fn open(&self, datagram: &Bytes, source: DatagramPath) -> Vec<Bytes> {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        let Some(stream) = &mut state.stream else { return Vec::new() };
        let mut buffer = vec![0; datagram.len().min(RECORD_BYTES_MAX)];
        let mut messages = Vec::new();
        let mut rest = datagram.clone();
        let mut failure = None;
        for record in records(datagram) {
            let bytes = rest.split_to(record.size());
            if !record.ciphertext_length().is_some_and(|length| self.lengths.contains(&length)) {
                continue;
            }
            stream.get_mut().input = Some(bytes);
            let end = loop {
                match stream.ssl_read(&mut buffer) {
                    Ok(length) => messages.push(Bytes::copy_from_slice(&buffer[..length])),
                    Err(error) => break error,
                }
                state.path = source;
                state.sequence = state.sequence.max(record.sequence());
                state.last_heard = Instant::now();
            };
            if end.code() != ErrorCode::WANT_READ {
                failure = Some(end);
                break;
            }
        }
        // Retransmits the final flight of the handshake if the peer has not received it.
        flush(stream, &self.socket, state.path);
        drop(guard);
        if let Some(end) = failure {
            tracing::debug!(source = %source.peer, %end, "DTLS session closed");
            self.close();
        }
        messages
    }
}

/// Returns the lengths that an encrypted record of a session can have.
///
/// An invalid record must be dropped (RFC 6347 4.1.2.7), but OpenSSL 3.0 ends the session if a record is shorter than the nonce
/// and the tag. If a record is too long or has another version, it drops only the header and reads the body as further records,
/// which may be too short in turn.
fn record_lengths(stream: &SslStream<Datagrams>) -> RangeInclusive<usize> {
    let shortest = match stream.ssl().current_cipher().map(|suite| suite.name()) {
        Some("PSK-AES128-CCM8") => 8 + 8,
        // The IV, the MAC and one block of padding.
        Some("PSK-AES128-CBC-SHA256") => 16 + 32 + 16,
        _ => 8 + 16,
    };
    shortest..=stream.get_ref().fragment_bytes_max.unwrap_or(RECORD_BYTES_MAX) + OVERHEAD_MAX
}
