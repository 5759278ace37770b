//! Applies a session's lease to its messages, and describes the session for the cluster.

use super::{DtlsSession, Received, State};
use crate::protocol::{
    DatagramPath,
    dtls::{
        channel::Channel,
        lease::{Change, Outcome, Progress},
        retirement::{CloseNotify, Retired, Retirement},
        store::{self, SessionStore},
    },
};
use banyan_program::clock;
use banyan_proto::v1;
use bytes::Bytes;
use std::{collections::VecDeque, mem, sync::Arc};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum number of one session's messages that wait for its lease.
const HELD_MAX: usize = 1_024;
/// The bit in a message's first byte that only acknowledgements and Resets have.
const REPLY_BIT: u8 = 0x20;

/// A message that waits for the lease, with its record and its source in case the session must be taken over again.
pub(in crate::protocol::dtls) struct HeldRecord {
    sequence: u64,
    message: Bytes,
    pub(in crate::protocol::dtls) record: Bytes,
    pub(in crate::protocol::dtls) source: DatagramPath,
    _bytes: OwnedSemaphorePermit,
}

impl State {
    pub(super) fn admit(
        &mut self,
        (sequence, message): (u64, Bytes),
        (record, source): (&Bytes, DatagramPath),
        budget: &Arc<Semaphore>,
        received: &mut Received,
    ) {
        if self.suspensions > 0 {
            received.dropped += 1;
            return;
        }
        // A reply only completes an exchange in the memory of one edge, so its replay at another has no effect.
        let is_reply = message.first().is_some_and(|first| first & REPLY_BIT != 0);
        if is_reply
            || self.held.is_empty() && (self.lease.floor..self.lease.receive_limit()).contains(&sequence)
        {
            return received.messages.push(message);
        }
        if sequence < self.lease.floor {
            received.skipped += 1;
            return;
        }
        let size = u32::try_from(size_of::<HeldRecord>() + 2 * record.len()).unwrap_or(u32::MAX);
        match Arc::clone(budget).try_acquire_many_owned(size).ok().filter(|_| self.held.len() < HELD_MAX) {
            Some(_bytes) => {
                let record = Bytes::copy_from_slice(record);
                self.held.push_back(HeldRecord { sequence, message, record, source, _bytes });
            }
            None => received.dropped += 1,
        }
    }

    /// Returns `None` unless the session is open and can be stored.
    fn progress(&self, now_ms: i64) -> Option<Progress> {
        let (_, next_sent) = self.channel.as_ref()?.exported()?;
        let ip = self.probation.is_none().then(|| self.path.peer.ip());
        Some(Progress { next_received: self.sequence + 1, next_sent, ip, heard_ms: self.heard_ms, now_ms })
    }

    fn follow_lease(&mut self) {
        self.channel.iter_mut().for_each(|channel| channel.limit_sending(self.lease.send_limit()));
    }
}

impl DtlsSession {
    pub(in crate::protocol) fn is_stored(&self) -> bool {
        self.state.lock().lease.is_stored()
    }

    /// Returns true if the session is open, and is the one that the cluster has granted.
    pub(in crate::protocol::dtls) fn is_holder_of(&self, stored: &v1::DtlsSession) -> bool {
        let state = self.state.lock();
        state.channel.is_some() && state.lease.holder == stored.holder
    }

    pub(in crate::protocol) fn add_observer(&self) {
        self.state.lock().has_observer = true;
    }

    /// Notes that the session's identity has completed another handshake.
    pub(in crate::protocol::dtls) fn supersede(&self) {
        self.state.lock().lease.is_superseded = true;
    }

    /// Returns true if the lease needs a change. The caller must then call [`Self::next_change`] until that has none.
    pub(in crate::protocol::dtls) fn start_renewal(&self, now_ms: i64, is_draining: bool) -> bool {
        let mut state = self.state.lock();
        state.lease.is_draining = is_draining;
        let is_due =
            !state.is_renewing && state.progress(now_ms).is_some_and(|progress| state.lease.is_due(progress));
        state.is_renewing |= is_due;
        is_due
    }

    pub(in crate::protocol::dtls) fn next_change(
        &self,
        store: &SessionStore,
    ) -> Option<(Change, v1::DtlsChange)> {
        let mut state = self.state.lock();
        let change = state.progress(clock::now_ms()).and_then(|progress| state.lease.renew(progress));
        state.is_renewing = change.is_some();
        state.follow_lease();
        change.map(|change| (change, self.describe(&state, change, store)))
    }

    /// Applies the outcome of a change. Returns false if this edge must no longer use the session.
    pub(in crate::protocol::dtls) fn complete(&self, change: Change, outcome: Outcome) -> bool {
        let mut state = self.state.lock();
        let is_kept = state.lease.complete(change, outcome, clock::now_ms());
        state.follow_lease();
        is_kept
    }

    /// Passes on the held messages that the lease now admits. Each stays queued meanwhile, so that no newer one overtakes it.
    pub(in crate::protocol::dtls) fn release_held(&self, mut deliver: impl FnMut(Bytes)) {
        let mut state = self.state.lock();
        while let Some(held) = state.held.front().filter(|held| held.sequence < state.lease.receive_limit()) {
            let message = held.message.clone();
            parking_lot::MutexGuard::unlocked(&mut state, || deliver(message));
            state.held.pop_front();
        }
        state.held.shrink_to_fit();
    }

    pub(in crate::protocol::dtls) fn take_held(&self) -> VecDeque<HeldRecord> {
        mem::take(&mut self.state.lock().held)
    }

    /// Returns the number of sequence numbers that the peer must still use up before its messages are accepted.
    pub(in crate::protocol::dtls) fn lag(&self) -> u64 {
        let state = self.state.lock();
        state.lease.floor.saturating_sub(state.sequence + 1)
    }

    /// Sets whether a task is pinging the peer, and returns the previous state.
    pub(in crate::protocol::dtls) fn set_pinging(&self, is_pinging: bool) -> bool {
        mem::replace(&mut self.state.lock().is_pinging, is_pinging)
    }

    /// Returns true if another edge could continue the session even without its release.
    pub(in crate::protocol::dtls) fn outlives_edge(&self) -> bool {
        let state = self.state.lock();
        state.lease.is_confirmed() && !state.has_observer && state.channel.is_some()
    }

    /// Closes the session at this edge, and returns the change that keeps it for the next holder or else deletes it.
    pub(in crate::protocol::dtls) fn retire(
        &self,
        why: Retirement,
        store: Option<&SessionStore>,
    ) -> Option<Retired> {
        let mut state = self.state.lock();
        // Only a close_notify makes an observer register again.
        let is_kept = !state.has_observer
            && (why == Retirement::Stopped || why == Retirement::Evicted && !state.lease.is_superseded);
        // If the release is the first write, it must leave a sequence number for the close_notify that follows its failure.
        let may_be_lost = !state.lease.is_confirmed();
        if let Some(store) = store.filter(|_| is_kept)
            && let Some(progress) = state.progress(clock::now_ms())
            && let Some(change) = state
                .lease
                .release(Progress { next_sent: progress.next_sent + u64::from(may_be_lost), ..progress })
        {
            let change = self.describe(&state, change, store);
            let close_notify = may_be_lost.then(|| {
                state.channel.iter_mut().for_each(Channel::shut_down);
                CloseNotify { datagrams: state.take_output(), socket: self.socket.clone(), path: state.path }
            });
            self.drop_keys(&mut state);
            return Some(Retired { why, change, close_notify });
        }
        let removal =
            state.lease.removal().zip(store).map(|(change, store)| self.describe(&state, change, store));
        drop(state);
        self.close();
        removal.map(|change| Retired { why, change, close_notify: None })
    }

    fn describe(&self, state: &State, change: Change, store: &SessionStore) -> v1::DtlsChange {
        let channel = state.channel.as_ref().filter(|_| change.needs_secrets());
        let secrets = channel.and_then(|channel| {
            store::secrets(channel, state.lease.established_ms, &self.owner, self.certificate.as_deref())
        });
        change.message(v1::DtlsSession {
            secrets,
            ..store.describe(self.number, &self.owner.entity, change.ip(), state.path)
        })
    }
}
