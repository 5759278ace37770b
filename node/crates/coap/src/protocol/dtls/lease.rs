//! The sequence numbers that the cluster has reserved for this edge, and the changes that renew them
//! (docs/decisions/0097-store-dtls-sessions.md).
//!
//! Invariant: once a session may be stored, its holder accepts and sends only sequence numbers below the stored limits, and a later
//! holder uses none of them. This needs no clock, so it also holds for an edge that was frozen.

use banyan_proto::v1::{self, RegistryStatus};
use std::net::IpAddr;

/// The number of records that one change lets the holder accept. After a crash, the device must skip the unused ones.
const RECEIVE_RANGE: u64 = 16;
const SEND_RANGE: u64 = 1 << 14;
/// A takeover also skips this many sequence numbers for each millisecond of the session's age, so that no nonce is repeated even
/// if the cluster has lost its last writes.
const SENT_PER_MS: u64 = 64;
/// Leaves half of the 48 bits to a session whose age is wrong.
const SKIPPED_MAX: u64 = 1 << 47;
const DAY_MS: i64 = 86_400_000;
/// A session is stored for twice its age within these bounds, and renewed by a record after half of that time. Abandoned sessions
/// thus expire early, and a meter that reports daily rarely causes a write.
const STORED_MS_MIN: i64 = 4 * DAY_MS;
const STORED_MS_MAX: i64 = 60 * DAY_MS;
/// The delay after a failed change. For a session that continues without being stored, it grows with the session's age.
const RETRY_MS: i64 = 500;
const UNSTORED_RETRY_MS: i64 = 600_000;

pub(super) struct Lease {
    pub(super) established_ms: i64,
    pub(super) holder: u64,
    version: u64,
    /// An earlier holder may have accepted the records below this sequence number.
    pub(super) floor: u64,
    /// `None` while only this edge has the keys.
    grant: Option<Grant>,
    /// No change is attempted before this time. It is 0 unless the last one has failed.
    retry_ms: i64,
    /// True from a newer handshake of the same identity until the next record. Many devices abandon their sessions.
    pub(super) is_superseded: bool,
    /// True once the peer may move to another edge at any time. The lease then has no spare sequence numbers for it to skip.
    pub(super) is_draining: bool,
}

#[derive(Clone, Copy)]
struct Grant {
    /// The address under which the session is stored.
    ip: IpAddr,
    receive_limit: u64,
    send_limit: u64,
    renew_ms: i64,
    expires_ms: i64,
    /// False while the cluster may not have the session.
    is_confirmed: bool,
}

/// How far a session has come.
#[derive(Clone, Copy)]
pub(super) struct Progress {
    /// The sequence numbers after the highest ones so far.
    pub(super) next_received: u64,
    pub(super) next_sent: u64,
    /// The peer's address, once it is verified.
    pub(super) ip: Option<IpAddr>,
    pub(super) heard_ms: i64,
    pub(super) now_ms: i64,
}

/// A change to the stored session.
#[derive(Clone, Copy)]
pub(super) struct Change {
    grant: Grant,
    holder: u64,
    version: u64,
    replaces: u64,
    received: u64,
    is_removal: bool,
    /// True if no earlier change may have stored the session.
    is_first: bool,
}

/// The result of a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    Applied,
    /// Another edge holds the session, or it is no longer stored.
    Lost,
    NotApplied,
    Unknown,
}

impl Outcome {
    pub(super) fn of(status: RegistryStatus) -> Outcome {
        match status {
            RegistryStatus::Created | RegistryStatus::Changed => Outcome::Applied,
            RegistryStatus::Taken | RegistryStatus::NotFound => Outcome::Lost,
            _ => Outcome::NotApplied,
        }
    }
}

impl Lease {
    /// Returns the lease of a session that this edge has established.
    pub(super) fn new(established_ms: i64) -> Lease {
        Lease {
            established_ms,
            holder: rand::random(),
            version: 0,
            floor: 0,
            grant: None,
            retry_ms: 0,
            is_superseded: false,
            is_draining: false,
        }
    }

    /// Returns the lease that a change would give this edge, with the first sequence number to send. `sequence` is that of the record
    /// that has arrived.
    pub(super) fn take_over(
        stored: &v1::DtlsSession,
        established_ms: i64,
        ip: IpAddr,
        sequence: Option<u64>,
        now_ms: i64,
    ) -> (Lease, u64, Change) {
        let age_ms = now_ms.saturating_sub(established_ms).max(0).cast_unsigned();
        let next_sent = stored.send_limit.max(age_ms.saturating_mul(SENT_PER_MS).min(SKIPPED_MAX));
        let next_received = sequence.map_or(stored.received, |sequence| sequence + 1);
        let mut lease =
            Lease { version: stored.version, floor: stored.receive_limit, ..Lease::new(established_ms) };
        let progress = Progress { next_received, next_sent, ip: Some(ip), heard_ms: now_ms, now_ms };
        let grant = Grant { is_confirmed: true, ..lease.renewed(ip, progress) };
        lease.grant = Some(grant);
        let change = Change { replaces: stored.version, ..lease.change(grant, progress) };
        (lease, next_sent, change)
    }

    pub(super) fn is_stored(&self) -> bool {
        self.grant.is_some()
    }

    /// Returns true if the cluster is known to have the session.
    pub(super) fn is_confirmed(&self) -> bool {
        self.grant.is_some_and(|grant| grant.is_confirmed)
    }

    pub(super) fn receive_limit(&self) -> u64 {
        self.grant.map_or(u64::MAX, |grant| grant.receive_limit)
    }

    pub(super) fn send_limit(&self) -> u64 {
        self.grant.map_or(u64::MAX, |grant| grant.send_limit)
    }

    pub(super) fn expires_ms(&self) -> Option<i64> {
        self.grant.map(|grant| grant.expires_ms)
    }

    /// Returns true if [`Lease::renew`] has a change.
    pub(super) fn is_due(&self, progress: Progress) -> bool {
        let is_due = match self.grant {
            None => progress.ip.is_some() && !self.is_superseded,
            Some(grant) => {
                !grant.is_confirmed
                    || self.must_remove(grant, progress)
                    || progress.next_received > grant.receive_limit
                    || self.is_draining && grant.receive_limit > progress.next_received.max(self.floor)
                    || progress.next_sent + SEND_RANGE / 2 > grant.send_limit
                    || progress.heard_ms >= grant.renew_ms
            }
        };
        // The clock may have been set back.
        is_due && !(1..=UNSTORED_RETRY_MS).contains(&(self.retry_ms - progress.now_ms))
    }

    /// Returns the change that is due. Its outcome must be passed to [`Lease::complete`] before the next call.
    pub(super) fn renew(&mut self, progress: Progress) -> Option<Change> {
        if !self.is_due(progress) {
            return None;
        }
        let Some(grant) = self.grant else {
            // The limits apply immediately, because another edge can take over as soon as the change is applied.
            let grant = self.renewed(progress.ip?, progress);
            self.grant = Some(grant);
            return Some(Change { is_first: true, ..self.change(grant, progress) });
        };
        if grant.is_confirmed && self.must_remove(grant, progress) {
            // Until the outcome is known, a later change must be able to store the session again.
            self.grant = Some(Grant { is_confirmed: false, ..grant });
            return self.removal();
        }
        let renewed = self.renewed(grant.ip, progress);
        self.grant = Some(Grant { receive_limit: grant.receive_limit.min(renewed.receive_limit), ..grant });
        Some(self.change(renewed, progress))
    }

    /// Applies the outcome of a change. Returns false if this edge must no longer use the session.
    pub(super) fn complete(&mut self, change: Change, outcome: Outcome, now_ms: i64) -> bool {
        self.retry_ms = 0;
        match outcome {
            Outcome::Applied => {
                self.grant = (!change.is_removal).then_some(Grant { is_confirmed: true, ..change.grant });
            }
            Outcome::Lost => return false,
            Outcome::NotApplied if change.is_first => {
                self.grant = None;
                self.retry_ms = now_ms + (now_ms - self.established_ms).clamp(RETRY_MS, UNSTORED_RETRY_MS);
            }
            Outcome::NotApplied | Outcome::Unknown => self.retry_ms = now_ms + RETRY_MS,
        }
        true
    }

    /// Returns the change that gives the unused sequence numbers back, so that the next holder need not skip any. The session must
    /// not be used afterward. Returns `None` if the cluster cannot be expected to have the session.
    pub(super) fn release(&mut self, progress: Progress) -> Option<Change> {
        let first = || Some(self.renewed(progress.ip.filter(|_| self.retry_ms == 0)?, progress));
        let grant = self.grant.or_else(first)?;
        let receive_limit = progress.next_received.min(grant.receive_limit).max(self.floor);
        Some(self.change(Grant { receive_limit, send_limit: progress.next_sent, ..grant }, progress))
    }

    /// Returns the change that deletes the session, if it may be stored.
    pub(super) fn removal(&mut self) -> Option<Change> {
        let grant = Grant { is_confirmed: true, ..self.grant? };
        let progress = Progress { next_received: 0, next_sent: 0, ip: None, heard_ms: 0, now_ms: 0 };
        Some(Change { is_removal: true, ..self.change(grant, progress) })
    }

    /// A session at a new IP address belongs to another shard, and is removed before it is stored there.
    fn must_remove(&self, grant: Grant, progress: Progress) -> bool {
        self.is_superseded || progress.ip.is_some_and(|ip| ip != grant.ip)
    }

    fn renewed(&self, ip: IpAddr, progress: Progress) -> Grant {
        let Progress { next_received, next_sent, heard_ms, now_ms, .. } = progress;
        let stored_ms =
            now_ms.saturating_sub(self.established_ms).saturating_mul(2).clamp(STORED_MS_MIN, STORED_MS_MAX);
        let (renew_ms, expires_ms) = match self.grant {
            Some(grant) if heard_ms < grant.renew_ms => (grant.renew_ms, grant.expires_ms),
            _ => (now_ms + stored_ms / 2, now_ms + stored_ms),
        };
        let spare = if self.is_draining { 0 } else { RECEIVE_RANGE };
        // A replayed record must not move the limit away from the device.
        let receive_limit = if next_received > self.floor { next_received + spare } else { self.floor };
        let is_confirmed = self.is_confirmed();
        Grant { ip, receive_limit, send_limit: next_sent + SEND_RANGE, renew_ms, expires_ms, is_confirmed }
    }

    fn change(&mut self, grant: Grant, progress: Progress) -> Change {
        self.version += 1;
        let Lease { holder, version, .. } = *self;
        Change {
            grant,
            holder,
            version,
            replaces: 0,
            received: progress.next_received,
            is_removal: false,
            is_first: false,
        }
    }
}

impl Change {
    pub(super) fn ip(&self) -> IpAddr {
        self.grant.ip
    }

    /// Returns true if the change must be able to create the session.
    pub(super) fn needs_secrets(&self) -> bool {
        !self.grant.is_confirmed
    }

    /// Adds the change to the description of its session.
    pub(super) fn message(&self, session: v1::DtlsSession) -> v1::DtlsChange {
        let Change {
            grant: Grant { receive_limit, send_limit, expires_ms, .. },
            holder,
            version,
            received,
            ..
        } = *self;
        let session =
            v1::DtlsSession { holder, version, received, receive_limit, send_limit, expires_ms, ..session };
        v1::DtlsChange { session: Some(session), replaces: self.replaces, is_removal: self.is_removal }
    }
}

#[cfg(test)]
mod tests;
