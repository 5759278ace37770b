//! A DTLS session whose handshake is complete. `storage` has its part in the cluster.

mod storage;

pub(super) use storage::HeldRecord;

use super::{
    channel::{Channel, Content},
    hello::records,
    lease::Lease,
    login::{CertificateLogin, Login},
    probation::Probation,
};
use crate::protocol::{DatagramPath, DatagramSocket, LinkError, psk_owner::PskOwner};
use banyan_metrics::Gauge;
use banyan_program::clock;
use bytes::Bytes;
use parking_lot::Mutex;
use std::{
    collections::VecDeque,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    mem,
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};
use tokio::{sync::Semaphore, time::Instant};

/// How long a network may delay a ClientHello. A later one with the same random value is from a device that repeats the
/// value after a restart.
const DELAY_MAX: Duration = Duration::from_secs(30);
/// Idle timeout of a session that is not stored.
const IDLE_TIMEOUT_MS: i64 = 2 * 86_400_000;

/// A session with an authenticated peer. An edge has hundreds of thousands, so every byte counts (docs/dtls.md#costs).
pub(in crate::protocol) struct DtlsSession {
    /// The same at every edge.
    pub(in crate::protocol) number: u64,
    pub(in crate::protocol) owner: Arc<PskOwner>,
    pub(super) certificate: Option<Arc<CertificateLogin>>,
    /// True after an abbreviated handshake or a takeover.
    pub(super) is_resumed: bool,
    /// The end of the handshake, unless the session was taken over, and a digest of its ClientHello's random value.
    handshake_end: Option<Instant>,
    hello_digest: u32,
    socket: DatagramSocket,
    /// Counts the sessions that are open.
    gauge: Gauge,
    state: Mutex<State>,
}

/// What a handshake or a takeover gives a session.
pub(super) struct Origin {
    pub(super) number: u64,
    pub(super) login: Login,
    pub(super) channel: Channel,
    pub(super) lease: Lease,
    pub(super) sequence: u64,
    pub(super) is_resumed: bool,
    pub(super) client_random: Option<[u8; 32]>,
}

struct State {
    /// `None` once the session is closed.
    channel: Option<Channel>,
    lease: Lease,
    path: DatagramPath,
    /// True while the peer's last address belongs to another session.
    is_displaced: bool,
    /// Set while the peer's IP address is not verified.
    probation: Option<Box<Probation>>,
    /// The highest sequence number of a message.
    sequence: u64,
    heard_ms: i64,
    /// The messages that wait for the lease, in the order of their arrival.
    held: VecDeque<HeldRecord>,
    is_renewing: bool,
    is_pinging: bool,
    /// The number of lookups of the credential that are overdue. Until they have finished, no message is accepted or sent.
    suspensions: u32,
    /// True if the peer has an observation, which only this edge can serve.
    has_observer: bool,
}

/// The records of a datagram that belong to a session.
#[derive(Default)]
pub(super) struct Received {
    /// The messages that may take effect now.
    pub(super) messages: Vec<Bytes>,
    /// The number of messages that an earlier holder of the session may have accepted.
    pub(super) skipped: u64,
    /// The number of messages for which there is no room until the lease is renewed, or whose session is suspended.
    pub(super) dropped: u64,
}

impl DtlsSession {
    pub(super) fn new(
        origin: Origin,
        socket: DatagramSocket,
        path: DatagramPath,
        gauge: Gauge,
    ) -> DtlsSession {
        let Origin { number, login, mut channel, lease, sequence, is_resumed, client_random } = origin;
        gauge.inc();
        channel.limit_sending(lease.send_limit());
        DtlsSession {
            number,
            owner: login.owner,
            certificate: login.certificate,
            is_resumed,
            handshake_end: client_random.map(|_| Instant::now()),
            hello_digest: client_random.map_or(0, |random| digest(&random)),
            socket,
            gauge,
            state: Mutex::new(State {
                channel: Some(channel),
                lease,
                path,
                is_displaced: false,
                probation: None,
                sequence,
                heard_ms: clock::now_ms(),
                held: VecDeque::new(),
                is_renewing: false,
                is_pinging: false,
                suspensions: 0,
                has_observer: false,
            }),
        }
    }

    pub(in crate::protocol) fn address(&self) -> SocketAddr {
        self.state.lock().path.peer
    }

    /// Returns true if a ClientHello is a delayed copy of the one that started this session.
    pub(super) fn is_result_of(&self, client_random: &[u8]) -> bool {
        self.handshake_end.is_some_and(|end| end.elapsed() < DELAY_MAX)
            && self.hello_digest == digest(client_random)
    }

    pub(super) fn sequence(&self) -> u64 {
        self.state.lock().sequence
    }

    pub(in crate::protocol) fn is_closed(&self) -> bool {
        self.state.lock().channel.is_none()
    }

    /// Returns true if the key has expired, or if the certificate no longer authenticates the owner.
    pub(super) fn has_lapsed(&self, now_ms: i64) -> bool {
        self.owner.has_expired(now_ms)
            || self.certificate.as_ref().is_some_and(|login| login.watch.has_ended())
    }

    /// Returns true if the session is closed, has lapsed, or has been idle for too long.
    pub(super) fn has_ended(&self, now_ms: i64) -> bool {
        let state = self.state.lock();
        let end_ms = state.lease.expires_ms().unwrap_or_default().max(state.heard_ms + IDLE_TIMEOUT_MS);
        state.channel.is_none() || end_ms <= now_ms || self.has_lapsed(now_ms)
    }

    /// Closes the session and notifies the peer, so that it starts a new handshake.
    pub(in crate::protocol) fn close(&self) {
        let mut state = self.state.lock();
        state.channel.iter_mut().for_each(Channel::shut_down);
        state.flush(&self.socket);
        self.drop_keys(&mut state);
    }

    /// Closes the session without notifying the peer, which has a new session or uses this one at another edge.
    pub(super) fn discard(&self) {
        self.drop_keys(&mut self.state.lock());
    }

    fn drop_keys(&self, state: &mut State) {
        state.held = VecDeque::new();
        if state.channel.take().is_some() {
            self.gauge.dec();
        }
    }

    pub(super) fn suspend(&self) {
        self.state.lock().suspensions += 1;
    }

    pub(super) fn resume(&self) {
        self.state.lock().suspensions -= 1;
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
        let mut state = self.state.lock();
        if state.suspensions > 0 && state.channel.is_some() {
            return Ok(());
        }
        state.send(message, &self.socket)
    }

    /// Decrypts a datagram, unless it belongs to another session. The source of the newest record becomes the peer's address.
    /// Messages that must wait for the lease take their bytes from `budget`.
    pub(super) fn open(
        &self,
        datagram: &Bytes,
        source: DatagramPath,
        budget: &Arc<Semaphore>,
    ) -> Option<Received> {
        let mut state = self.state.lock();
        let mut received = None;
        let mut rest = datagram.clone();
        let result = records(datagram).try_for_each(|record| {
            let bytes = rest.split_to(record.size());
            let content =
                state.channel.as_mut().map_or(Content::Foreign, |channel| channel.read(record, &bytes));
            if matches!(content, Content::Foreign) {
                return Ok(());
            }
            let received = received.get_or_insert_default();
            match content {
                Content::Message(message) => {
                    state.follow(record.sequence(), source);
                    state.verify_address(&message, record.size(), &self.socket)?;
                    state.admit((record.sequence(), message), (&bytes, source), budget, received);
                    Ok(())
                }
                Content::End(why) => Err(why),
                Content::Foreign | Content::Ignored => Ok(()),
            }
        });
        // Retransmits the final flight of the handshake if the peer has not received it.
        state.flush(&self.socket);
        drop(state);
        if let Err(why) = result {
            tracing::debug!(source = %source.peer, why, "DTLS session closed");
            self.close();
        }
        received
    }
}

impl State {
    /// Accounts for an authentic record. A delayed record must not restore an old address (RFC 9146 6).
    fn follow(&mut self, sequence: u64, source: DatagramPath) {
        self.heard_ms = clock::now_ms();
        self.lease.is_superseded = false;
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
        self.channel.as_mut().ok_or(LinkError::Closed)?.write(message).map_err(|why| {
            tracing::debug!(peer = %self.path.peer, why, "failed to send a DTLS record");
            LinkError::Closed
        })?;
        self.flush(socket);
        Ok(())
    }

    /// Sends the channel's output.
    fn flush(&mut self, socket: &DatagramSocket) {
        self.take_output().iter().for_each(|datagram| socket.send_or_drop(datagram, self.path));
    }

    /// Returns the part of the channel's output that may be sent to the peer's address.
    fn take_output(&mut self) -> Vec<Vec<u8>> {
        let mut output =
            self.channel.as_mut().map(|channel| mem::take(&mut channel.output)).unwrap_or_default();
        output.retain(|datagram| {
            !self.is_displaced
                && self.probation.as_mut().is_none_or(|probation| probation.spend(datagram.len()))
        });
        output
    }
}

#[allow(clippy::cast_possible_truncation, reason = "any 32 bits of a hash will do")]
fn digest(client_random: &[u8]) -> u32 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(client_random) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_and_its_link_stay_within_their_size_classes() {
        let sizes = (size_of::<DtlsSession>(), size_of::<crate::protocol::Link>());
        assert!(sizes.0 <= 432 && sizes.1 <= 32, "{sizes:?}");
    }
}
