//! Verifies the new IP address of a session, because an authentic record can have a forged source (RFC 9146 6).
//!
//! The peer must respond to two CoAP pings, whose random message IDs together are infeasible to guess. Until then the
//! address is sent at most three times the bytes that the peer has sent.

use crate::protocol::{Kind, Message};
use bytes::Bytes;
use std::time::Duration;
use tokio::time::Instant;

const AMPLIFICATION_MAX: usize = 3;
/// Minimum interval between transmissions of the pings. Only a record from the peer triggers a transmission.
const PING_EVERY: Duration = Duration::from_secs(1);
/// Maximum number of transmissions and wrong message IDs together.
const ATTEMPTS_MAX: usize = 32;

pub(super) struct Probation {
    /// The message IDs of the pings that have no response yet.
    pending: Vec<u16>,
    next_ping: Instant,
    attempts: usize,
    credit_bytes: usize,
}

impl Probation {
    pub(super) fn new() -> Probation {
        Probation {
            pending: rand::random::<[u16; 2]>().into(),
            next_ping: Instant::now(),
            attempts: 0,
            credit_bytes: 0,
        }
    }

    pub(super) fn is_passed(&self) -> bool {
        self.pending.is_empty()
    }

    /// Accounts for a message from the peer, and returns the pings to send.
    pub(super) fn receive(
        &mut self,
        message: &[u8],
        record_bytes: usize,
    ) -> Result<Vec<Bytes>, &'static str> {
        self.credit_bytes = self.credit_bytes.saturating_add(AMPLIFICATION_MAX * record_bytes);
        if let Ok(Message { kind: Kind::Acknowledgement | Kind::Reset, id, .. }) =
            Message::from_datagram(Bytes::copy_from_slice(message))
        {
            match self.pending.iter().position(|pending| *pending == id) {
                Some(at) => _ = self.pending.remove(at),
                None => self.attempts += 1,
            }
        }
        if self.attempts >= ATTEMPTS_MAX {
            return Err("the peer does not respond to pings at its new address");
        }
        if Instant::now() < self.next_ping {
            return Ok(Vec::new());
        }
        self.next_ping = Instant::now() + PING_EVERY;
        self.attempts += 1;
        Ok(self.pending.iter().map(|id| Message::empty(Kind::Confirmable, *id).to_datagram()).collect())
    }

    /// Returns true if a datagram of this size may be sent.
    pub(super) fn spend(&mut self, bytes: usize) -> bool {
        let Some(rest) = self.credit_bytes.checked_sub(bytes) else { return false };
        self.credit_bytes = rest;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_ids_cannot_be_enumerated() {
        let mut probation = Probation { pending: vec![100, 101], ..Probation::new() };
        let mut guesses = (0..100).map(|id| Message::empty(Kind::Reset, id).to_datagram());
        assert!(guesses.any(|reset| probation.receive(&reset, 33).is_err()));
    }
}
