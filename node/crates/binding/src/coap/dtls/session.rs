//! A DTLS session whose handshake is complete.

use super::PskOwner;
use crate::coap::{LinkError, udp};
use banyan_metrics::Gauge;
use bytes::Bytes;
use openssl::ssl::{ErrorCode, SslStream};
use parking_lot::Mutex;
use std::{
    io::{self, Read, Write},
    net::SocketAddr,
    sync::Arc,
};
use tokio::{net::UdpSocket, time::Instant};

/// The longest content of a record.
const RECORD_BYTES_MAX: usize = 16 << 10;

/// The network as OpenSSL sees it: one datagram that has arrived, and those to be sent.
#[derive(Default)]
pub(super) struct Datagrams {
    pub(super) input: Option<Bytes>,
    pub(super) output: Vec<Vec<u8>>,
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
        self.output.push(datagram.to_vec());
        Ok(datagram.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Sends what OpenSSL has written.
pub(super) fn flush(stream: &mut SslStream<Datagrams>, socket: &UdpSocket, address: SocketAddr) {
    for datagram in std::mem::take(&mut stream.get_mut().output) {
        udp::send(socket, &datagram, address);
    }
}

/// A session with the owner of a key.
pub(in crate::coap) struct Session {
    pub(in crate::coap) number: u64,
    pub(in crate::coap) owner: PskOwner,
    socket: Arc<UdpSocket>,
    /// Counts the sessions that are open.
    gauge: Gauge,
    state: Mutex<State>,
}

struct State {
    /// `None` once it is closed.
    stream: Option<SslStream<Datagrams>>,
    address: SocketAddr,
    /// The highest sequence of a record that it has opened.
    sequence: u64,
    last_heard: Instant,
}

impl Session {
    pub(super) fn new(
        stream: SslStream<Datagrams>,
        owner: PskOwner,
        socket: Arc<UdpSocket>,
        address: SocketAddr,
        gauge: Gauge,
    ) -> Session {
        gauge.inc();
        let state = State { stream: Some(stream), address, sequence: 0, last_heard: Instant::now() };
        Session { number: rand::random(), owner, socket, gauge, state: Mutex::new(state) }
    }

    pub(in crate::coap) fn address(&self) -> SocketAddr {
        self.state.lock().address
    }

    pub(super) fn last_heard(&self) -> Instant {
        self.state.lock().last_heard
    }

    /// Returns how far a record's sequence is ahead of the newest one; `None` if it is not.
    pub(super) fn lead_of(&self, sequence: u64) -> Option<u64> {
        sequence.checked_sub(self.state.lock().sequence).filter(|lead| *lead > 0)
    }

    pub(in crate::coap) fn is_closed(&self) -> bool {
        self.state.lock().stream.is_none()
    }

    /// Tells the peer that it needs a new handshake.
    pub(in crate::coap) fn close(&self) {
        let mut state = self.state.lock();
        let Some(mut stream) = state.stream.take() else { return };
        self.gauge.dec();
        if stream.shutdown().is_ok() {
            flush(&mut stream, &self.socket, state.address);
        }
    }

    /// Ends it without a word, because its address has a new session or its peer has ended it.
    pub(super) fn discard(&self) {
        if self.state.lock().stream.take().is_some() {
            self.gauge.dec();
        }
    }

    /// Sends what is left of the handshake.
    pub(super) fn flush(&self) {
        let State { stream, address, .. } = &mut *self.state.lock();
        stream.iter_mut().for_each(|stream| flush(stream, &self.socket, *address));
    }

    pub(in crate::coap) fn send(&self, message: &[u8]) -> Result<(), LinkError> {
        let State { stream, address, .. } = &mut *self.state.lock();
        let stream = stream.as_mut().ok_or(LinkError::Closed)?;
        stream.ssl_write(message).map_err(|_| LinkError::Closed)?;
        flush(stream, &self.socket, *address);
        Ok(())
    }

    /// Returns the messages in a datagram; none if it is not of this session. If there are some, the peer is at `source` now.
    pub(super) fn open(&self, datagram: Bytes, sequence: u64, source: SocketAddr) -> Vec<Bytes> {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        let Some(stream) = &mut state.stream else { return Vec::new() };
        let mut buffer = vec![0; datagram.len().min(RECORD_BYTES_MAX)];
        stream.get_mut().input = Some(datagram);
        let mut messages = Vec::new();
        let end = loop {
            match stream.ssl_read(&mut buffer) {
                Ok(length) => messages.push(Bytes::copy_from_slice(&buffer[..length])),
                Err(error) => break error,
            }
        };
        if !messages.is_empty() {
            state.address = source;
            state.sequence = state.sequence.max(sequence);
            state.last_heard = Instant::now();
        }
        // Its last message of the handshake again, if the peer has not got it.
        flush(stream, &self.socket, state.address);
        drop(guard);
        if end.code() != ErrorCode::WANT_READ {
            tracing::debug!(%source, %end, "a DTLS session has ended");
            self.close();
        }
        messages
    }
}
