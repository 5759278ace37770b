//! Keeps the cluster up to date with the sessions of a listener: renews their leases, and releases or deletes those that leave.

use super::{
    DtlsListener, DtlsSession, SWEEP_EVERY,
    hello::records,
    lease::Outcome,
    session::{HeldRecord, Retirement},
    store::SessionStore,
};
use crate::protocol::{Kind, Message, Server};
use banyan_client::{RequestError, internal::DtlsResult};
use banyan_program::clock;
use banyan_proto::v1::RegistryStatus;
use std::{mem, sync::Arc, time::Duration};
use tokio::time::sleep;

/// Maximum number of idle sessions whose renewal one sweep starts.
const RENEWALS_MAX: usize = 1_000;
/// Maximum number of changes that wait for the next batch. A session whose change is dropped is treated as after a crash.
const RETIRED_MAX: usize = 65_536;
/// libcoap responds to only one ping in 250 ms.
const PING_EVERY: Duration = Duration::from_millis(270);

impl DtlsListener {
    /// Returns the store if the cluster has one.
    pub(super) fn store(&self) -> Option<&SessionStore> {
        self.options.store.as_ref().filter(|store| store.is_in_use())
    }

    /// Closes the sessions that have ended, even if they are idle, and renews the leases that no record has renewed.
    pub(super) async fn sweep(self: &Arc<Self>, server: &Arc<Server>) {
        loop {
            sleep(SWEEP_EVERY).await;
            let now_ms = clock::now_ms();
            let is_storing = self.store().is_some();
            let is_draining = self.options.drain.has_started();
            let mut ended = Vec::new();
            let mut due = Vec::new();
            let mut sessions = self.sessions.lock();
            for session in sessions.iter() {
                if session.has_ended(now_ms) {
                    ended.push(session.number);
                } else if is_storing && due.len() < RENEWALS_MAX && session.start_renewal(now_ms, is_draining)
                {
                    due.push(Arc::clone(session));
                }
            }
            let ended: Vec<_> = ended.into_iter().filter_map(|number| sessions.remove(number)).collect();
            drop(sessions);
            ended.iter().for_each(|session| self.retire(session, Retirement::Ended));
            for session in due {
                tokio::spawn(Arc::clone(self).renew(Arc::clone(server), session));
            }
        }
    }

    /// Starts to renew the lease of a session if that is due.
    pub(super) fn renew_if_due(
        self: &Arc<Self>,
        server: &Arc<Server>,
        session: &Arc<DtlsSession>,
        now_ms: i64,
    ) {
        if self.store().is_some() && session.start_renewal(now_ms, self.options.drain.has_started()) {
            tokio::spawn(Arc::clone(self).renew(Arc::clone(server), Arc::clone(session)));
        }
    }

    async fn renew(self: Arc<Self>, server: Arc<Server>, session: Arc<DtlsSession>) {
        let Some(store) = &self.options.store else { return };
        while let Some((change, message)) = session.next_change(store) {
            let result = store.change(message).await;
            let outcome = self.outcome(&result);
            if !session.complete(change, outcome) {
                return self.give_up(&server, &session, matches!(result, Ok(RegistryStatus::Taken)));
            }
            session.release_held(|message| self.pass_on(&server, &session, message));
            if outcome != Outcome::Applied {
                self.options.counters.dropped.inc_by(session.take_held().len() as u64);
            }
        }
    }

    /// Ends a session that the cluster no longer grants to this edge.
    fn give_up(self: &Arc<Self>, server: &Server, session: &DtlsSession, is_taken: bool) {
        if !is_taken {
            return session.close();
        }
        let held = session.take_held();
        session.discard();
        // The peer has returned from another edge, from which this one must take the session over again.
        for HeldRecord { record, source, .. } in held {
            records(&record).for_each(|first| self.start_search(server, first, &record, source));
        }
    }

    /// Counts and logs the failure of a change.
    pub(super) fn outcome(&self, result: &DtlsResult) -> Outcome {
        let error = match result {
            Ok(status) => return Outcome::of(*status),
            Err(error) => error,
        };
        self.report_store_error(error);
        match **error {
            RequestError::OutcomeUnknown { .. } | RequestError::Answer(_) => Outcome::Unknown,
            RequestError::Busy { .. } | RequestError::Unavailable { .. } | RequestError::Refused(_) => {
                Outcome::NotApplied
            }
        }
    }

    pub(super) fn report_store_error(&self, error: &RequestError) {
        self.options.counters.store_failed.inc();
        if self.log.allows("store") {
            tracing::warn!(%error, "failed to read or store a DTLS session");
        }
    }

    /// Closes a session that has left the table, and queues its change.
    pub(super) fn retire(&self, session: &DtlsSession, why: Retirement) {
        let was_open = !session.is_closed();
        let change = session.retire(why, self.store());
        let counters = &self.options.counters;
        if change.as_ref().is_some_and(|change| !change.is_removal) {
            counters.released.inc();
        } else if was_open && why == Retirement::Evicted {
            counters.evicted.inc();
            if self.log.allows("eviction") {
                tracing::warn!(source = %session.address(), "closed a DTLS session that is not stored; raise coap.sessions_max");
            }
        }
        let mut retired = self.retired.lock();
        if retired.len() < RETIRED_MAX || why == Retirement::Stopped {
            retired.extend(change);
        } else if change.is_some() {
            counters.store_failed.inc();
        }
    }

    /// Writes the changes of retired sessions until the future is dropped.
    pub(super) async fn follow_retirements(&self) {
        loop {
            sleep(SWEEP_EVERY).await;
            self.write_retired().await;
        }
    }

    async fn write_retired(&self) {
        let changes = mem::take(&mut *self.retired.lock());
        let Some(store) = &self.options.store else { return };
        let results = store.change_all(changes).await;
        results
            .iter()
            .filter_map(|result| result.as_ref().err())
            .for_each(|error| self.report_store_error(error));
    }

    /// Leaves the sessions to the next edge, the most recently active ones first, and closes those that cannot be stored.
    pub(crate) async fn release_sessions(&self) {
        let sessions = self.sessions.lock().take_all();
        sessions.iter().for_each(|session| self.retire(session, Retirement::Stopped));
        self.write_retired().await;
    }
}

/// Makes a peer use up the sequence numbers that an earlier holder has reserved: its reply to each ping takes one.
pub(super) fn skip_reserved(session: &Arc<DtlsSession>) {
    if session.set_pinging(true) {
        return;
    }
    let session = Arc::clone(session);
    tokio::spawn(async move {
        for _ in 0..session.lag() {
            let ping = Message::empty(Kind::Confirmable, rand::random()).to_datagram();
            if session.lag() == 0 || session.send(&ping).is_err() {
                break;
            }
            sleep(PING_EVERY).await;
        }
        session.set_pinging(false);
    });
}
