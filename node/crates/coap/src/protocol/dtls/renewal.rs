//! Renews the leases of the sessions of a listener, and finds the sessions that have ended.

use super::{
    DtlsListener, DtlsSession, SWEEP_EVERY, hello::records, lease::Outcome, retirement::Retirement,
    session::HeldRecord, store::SessionStore, table::Rank,
};
use crate::protocol::{Kind, Message, Server};
use banyan_client::{RequestError, internal::DtlsResult};
use banyan_program::clock;
use banyan_proto::v1::RegistryStatus;
use std::{fmt::Display, sync::Arc, time::Duration};
use tokio::time::sleep;

/// Maximum number of sessions that one sweep checks, and of those whose renewal it starts.
const SWEPT_MAX: usize = 4_096;
const RENEWALS_MAX: usize = 1_000;
/// libcoap responds to only one ping in 250 ms.
const PING_EVERY: Duration = Duration::from_millis(270);

impl DtlsListener {
    /// Returns the store if the cluster has one.
    pub(super) fn store(&self) -> Option<&SessionStore> {
        self.options.store.as_ref().filter(|store| store.is_in_use())
    }

    /// Closes the sessions that have ended, even if they are idle, and renews the leases that no record has renewed. Each round
    /// continues where the last one has stopped.
    pub(super) async fn sweep(self: &Arc<Self>, server: &Arc<Server>) {
        let mut position = Rank::FIRST;
        loop {
            sleep(SWEEP_EVERY).await;
            let now_ms = clock::now_ms();
            let part: Vec<_> = self.sessions.lock().after(position).take(SWEPT_MAX).collect();
            let mut is_last = part.len() < SWEPT_MAX;
            let mut renewals = 0;
            for (rank, session) in part {
                if renewals == RENEWALS_MAX {
                    is_last = false;
                    break;
                }
                position = rank;
                if !session.has_ended(now_ms) {
                    renewals += usize::from(self.renew_if_due(server, &session, now_ms));
                } else if self.sessions.lock().remove_same(&session) {
                    self.retire(&session, Retirement::Ended);
                }
            }
            if is_last {
                position = Rank::FIRST;
            }
        }
    }

    /// Starts to renew the lease of a session, and returns true, if that is due.
    pub(super) fn renew_if_due(
        self: &Arc<Self>,
        server: &Arc<Server>,
        session: &Arc<DtlsSession>,
        now_ms: i64,
    ) -> bool {
        let is_due =
            self.store().is_some() && session.start_renewal(now_ms, self.options.drain.has_started());
        if is_due {
            tokio::spawn(Arc::clone(self).renew(Arc::clone(server), Arc::clone(session)));
        }
        is_due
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

    pub(super) fn report_store_error(&self, error: &impl Display) {
        self.options.counters.store_failed.inc();
        if self.log.allows("store") {
            tracing::warn!(%error, "failed to read or store a DTLS session");
        }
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
