//! A DTLS session whose handshake is complete.

use super::{
    context::{MESSAGE_BYTES_MAX, MTU},
    hello::{records, renumber},
    login::{CertificateLogin, Login},
    probation::Probation,
};
use crate::protocol::{DatagramPath, DatagramSocket, LinkError, psk_owner::PskOwner};
use banyan_metrics::Gauge;
use banyan_program::clock;
use bytes::Bytes;
use openssl::ssl::{ErrorCode, SslStream};
use parking_lot::Mutex;
use std::{
    io::{self, Read, Write},
    net::SocketAddr,
    ops::RangeInclusive,
    time::Duration,
};
use tokio::time::Instant;

/// Maximum length of a record's plaintext.
const RECORD_BYTES_MAX: usize = 16 << 10;
/// The most that OpenSSL lets encryption add to the content: the padding and the MAC.
const OVERHEAD_MAX: usize = 256 + 64;
/// How long a network may delay a ClientHello. A later one with the same random value is from a device that repeats the
/// value after a restart.
const DELAY_MAX: Duration = Duration::from_secs(30);

/// The network as OpenSSL sees it: one datagram that has arrived, and those to be sent.
#[derive(Default)]
pub(super) struct Datagrams {
    pub(super) input: Option<Bytes>,
    pub(super) output: Vec<Vec<u8>>,
    /// Added to the sequence numbers of the unencrypted records in the output.
    pub(super) sequence_offset: u64,
    /// The limit for the content of records, if the handshake has negotiated one.
    pub(super) fragment_bytes_max: Option<usize>,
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
        let renumbered = renumber(datagram, self.sequence_offset);
        match self.output.last_mut() {
            // OpenSSL retransmits each message of a flight in its own datagram, which multiplies the risk of loss.
            Some(last) if last.len() + renumbered.len() <= usize::from(MTU) => last.extend(renumbered),
            _ => self.output.push(renumbered),
        }
        Ok(datagram.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A session with an authenticated peer.
pub(in crate::protocol) struct DtlsSession {
    pub(in crate::protocol) number: u64,
    pub(in crate::protocol) owner: PskOwner,
    pub(super) certificate: Option<CertificateLogin>,
    pub(super) is_resumed: bool,
    /// The random value of the ClientHello.
    client_random: [u8; 32],
    established: Instant,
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
    /// True while the peer's last address belongs to another session.
    is_displaced: bool,
    /// Set while the peer's IP address is not verified.
    probation: Option<Box<Probation>>,
    /// The highest sequence number of a successfully decrypted record.
    sequence: u64,
    last_heard: Instant,
}

impl DtlsSession {
    pub(super) fn new(
        stream: SslStream<Datagrams>,
        login: Login,
        socket: DatagramSocket,
        path: DatagramPath,
        gauge: Gauge,
    ) -> DtlsSession {
        gauge.inc();
        let mut client_random = [0; 32];
        stream.ssl().client_random(&mut client_random);
        DtlsSession {
            number: rand::random(),
            owner: login.owner,
            certificate: login.certificate,
            is_resumed: stream.ssl().session_reused(),
            client_random,
            established: Instant::now(),
            socket,
            lengths: record_lengths(&stream),
            gauge,
            state: Mutex::new(State {
                stream: Some(stream),
                path,
                is_displaced: false,
                probation: None,
                sequence: 0,
                last_heard: Instant::now(),
            }),
        }
    }

    pub(in crate::protocol) fn address(&self) -> SocketAddr {
        self.state.lock().path.peer
    }

    /// Returns true if a ClientHello is a delayed copy of the one that started this session.
    pub(super) fn is_result_of(&self, client_random: &[u8]) -> bool {
        self.client_random == client_random && self.established.elapsed() < DELAY_MAX
    }

    pub(super) fn last_heard(&self) -> Instant {
        self.state.lock().last_heard
    }

    pub(super) fn sequence(&self) -> u64 {
        self.state.lock().sequence
    }

    pub(in crate::protocol) fn is_closed(&self) -> bool {
        self.state.lock().stream.is_none()
    }

    /// Returns true if the key has expired, or if the certificate no longer authenticates the owner.
    pub(super) fn has_lapsed(&self, now_ms: i64) -> bool {
        self.owner.has_expired(now_ms)
            || self.certificate.as_ref().is_some_and(|login| login.watch.has_ended())
    }

    /// Closes the session and notifies the peer, so that it starts a new handshake.
    pub(in crate::protocol) fn close(&self) {
        let mut state = self.state.lock();
        let Some(stream) = &mut state.stream else { return };
        self.gauge.dec();
        if stream.shutdown().is_ok() {
            state.flush(&self.socket);
        }
        state.stream = None;
    }

    /// Closes the session without notifying the peer, which has a new session.
    pub(super) fn discard(&self) {
        if self.state.lock().stream.take().is_some() {
            self.gauge.dec();
        }
    }

    /// Drops all output until the peer sends another record, because a NAT has given its port to another device.
    pub(super) fn displace(&self) {
        self.state.lock().is_displaced = true;
    }

    pub(super) fn is_displaced(&self) -> bool {
        self.state.lock().is_displaced
    }

    /// Sends the final flight of the handshake.
    pub(super) fn flush(&self) {
        self.state.lock().flush(&self.socket);
    }

    pub(in crate::protocol) fn send(&self, message: &[u8]) -> Result<(), LinkError> {
        if self.has_lapsed(clock::now_ms()) {
            self.close();
        }
        self.state.lock().send(message, &self.socket)
    }

    /// Decrypts a datagram and returns its messages, or none if it belongs to another session. The source of the newest
    /// record becomes the peer's address.
    pub(super) fn open(&self, datagram: &Bytes, source: DatagramPath) -> Vec<Bytes> {
        let mut state = self.state.lock();
        let mut buffer = vec![0; datagram.len().min(RECORD_BYTES_MAX)];
        let mut messages = Vec::new();
        let mut rest = datagram.clone();
        let result = records(datagram).try_for_each(|record| {
            let bytes = rest.split_to(record.size());
            let is_plausible =
                record.ciphertext_length().is_some_and(|length| self.lengths.contains(&length));
            let Some(stream) = state.stream.as_mut().filter(|_| is_plausible) else { return Ok(()) };
            stream.get_mut().input = Some(bytes);
            let message = match stream.ssl_read(&mut buffer) {
                Ok(length) => &buffer[..length],
                Err(error) if error.code() == ErrorCode::WANT_READ => return Ok(()),
                Err(error) => return Err(error.to_string()),
            };
            messages.push(Bytes::copy_from_slice(message));
            state.follow(record.sequence(), source);
            state.verify_address(message, record.size(), &self.socket)
        });
        // Retransmits the final flight of the handshake if the peer has not received it.
        state.flush(&self.socket);
        drop(state);
        if let Err(why) = result {
            tracing::debug!(source = %source.peer, why, "DTLS session closed");
            self.close();
        }
        messages
    }
}

impl State {
    /// Accounts for an authentic record. A delayed record must not restore an old address (RFC 9146 6).
    fn follow(&mut self, sequence: u64, source: DatagramPath) {
        self.last_heard = Instant::now();
        if sequence > self.sequence {
            if source.peer.ip() != self.path.peer.ip() {
                self.probation = Some(Box::new(Probation::new()));
            }
            self.sequence = sequence;
            self.path = source;
            self.is_displaced = false;
        }
    }

    fn verify_address(
        &mut self,
        message: &[u8],
        record_bytes: usize,
        socket: &DatagramSocket,
    ) -> Result<(), String> {
        let Some(probation) = &mut self.probation else { return Ok(()) };
        let pings = probation.receive(message, record_bytes)?;
        if probation.is_passed() {
            self.probation = None;
        }
        pings.iter().try_for_each(|ping| self.send(ping, socket)).map_err(|error| error.to_string())
    }

    fn send(&mut self, message: &[u8], socket: &DatagramSocket) -> Result<(), LinkError> {
        self.flush(socket);
        let stream = self.stream.as_mut().ok_or(LinkError::Closed)?;
        let limit = stream.get_ref().fragment_bytes_max.unwrap_or(usize::MAX).min(MESSAGE_BYTES_MAX.into());
        if message.len() > limit {
            tracing::debug!(peer = %self.path.peer, bytes = message.len(), limit, "a message exceeds the DTLS record size");
            return Err(LinkError::Closed);
        }
        stream.ssl_write(message).map_err(|_| LinkError::Closed)?;
        self.flush(socket);
        Ok(())
    }

    /// Sends the datagrams that OpenSSL has written.
    fn flush(&mut self, socket: &DatagramSocket) {
        let Some(stream) = &mut self.stream else { return };
        for datagram in std::mem::take(&mut stream.get_mut().output) {
            if !self.is_displaced
                && self.probation.as_mut().is_none_or(|probation| probation.spend(datagram.len()))
            {
                socket.send_or_drop(&datagram, self.path);
            }
        }
    }
}

/// Returns the lengths that an encrypted record of a session can have.
///
/// An invalid record must be dropped (RFC 6347 4.1.2.7), but OpenSSL 3.0 ends the session if a record is shorter than the nonce
/// and the tag. If a record is too long or has another version, it drops only the header and reads the body as further records,
/// which may be too short in turn.
fn record_lengths(stream: &SslStream<Datagrams>) -> RangeInclusive<usize> {
    let shortest = match stream.ssl().current_cipher().map(|suite| suite.name()) {
        Some("PSK-AES128-CCM8" | "ECDHE-ECDSA-AES128-CCM8") => 8 + 8,
        // The IV, the MAC and one block of padding.
        Some("PSK-AES128-CBC-SHA256" | "ECDHE-ECDSA-AES128-SHA256") => 16 + 32 + 16,
        _ => 8 + 16,
    };
    shortest..=stream.get_ref().fragment_bytes_max.unwrap_or(RECORD_BYTES_MAX) + OVERHEAD_MAX
}
