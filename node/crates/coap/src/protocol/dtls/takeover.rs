//! Makes this edge the holder of a stored session.

use super::{
    DtlsListener, DtlsSession,
    lease::{Lease, Outcome},
    login::{Login, LoginError},
    session::Origin,
    store::{SessionStore, StoredSession, ip_bytes},
};
use crate::protocol::{DatagramPath, Link, Server, link::Route};
use banyan_program::clock;
use banyan_proto::v1;
use std::{
    net::{IpAddr, SocketAddr},
    sync::{Arc, atomic::Ordering},
};

impl DtlsListener {
    pub(crate) fn stores_sessions(&self) -> bool {
        self.store().is_some()
    }

    /// Returns a link to an idle entity at this IP address, if this listener has held its session last. Only then can it expect to
    /// reach the peer through a NAT or a load balancer.
    pub(crate) async fn link_to_idle(&self, server: &Server, entity: &str, ip: IpAddr) -> Option<Link> {
        let store = self.store()?;
        let query = v1::DtlsQuery {
            ip: ip_bytes(ip),
            entity: Some(store.entity_digest(entity)),
            ..Default::default()
        };
        let (page, _) = store.find(query).await.inspect_err(|error| self.report_store_error(error)).ok()?;
        let newest = page.iter().max_by_key(|stored| stored.secrets.established_ms)?;
        let path = newest.path(ip).filter(|_| newest.record.listener == store.listener)?;
        // The port may belong to another device by now.
        if self.sessions.lock().at(path.peer).is_some_and(|other| other.number != newest.number) {
            return None;
        }
        Some(Link::new(
            Arc::clone(&server.endpoint),
            Route::Dtls(self.take_over(store, newest, path, None).await?),
        ))
    }

    /// Returns the session, unless its credential is no longer valid or another edge was faster. `sequence` is that of the record
    /// that has arrived.
    pub(super) async fn take_over(
        &self,
        store: &SessionStore,
        stored: &StoredSession,
        path: DatagramPath,
        sequence: Option<u64>,
    ) -> Option<Arc<DtlsSession>> {
        let known = self.sessions.lock().get(stored.number).cloned();
        if let Some(session) = known.filter(|session| session.is_holder_of(&stored.record)) {
            return Some(session);
        }
        let mut revocations = self.revocations.load(Ordering::Acquire);
        let mut login = self.check_login(stored, path.peer).await?;
        let ip = path.peer.ip();
        let (lease, next_sent, change) =
            Lease::take_over(&stored.record, stored.secrets.established_ms, ip, sequence, clock::now_ms());
        let result =
            store.change(change.message(store.describe(stored.number, &login.owner.entity, ip, path))).await;
        if self.outcome(&result) != Outcome::Applied {
            return None;
        }
        loop {
            {
                // The lock makes every revocation either count here or find the session.
                let mut sessions = self.sessions.lock();
                if !self.has_revoked_since(&mut revocations) {
                    let origin = Origin {
                        number: stored.number,
                        login,
                        channel: stored.channel(next_sent),
                        lease,
                        sequence: sequence.unwrap_or(stored.record.received).saturating_sub(1),
                        is_resumed: true,
                        client_random: None,
                    };
                    // This edge may still have the session from the time before another one held it.
                    sessions.remove(stored.number).inspect(|stale| stale.discard());
                    self.options.counters.recovered.inc();
                    return Some(self.add_session(&mut sessions, origin, path));
                }
            }
            login = self.check_login(stored, path.peer).await?;
        }
    }

    async fn check_login(&self, stored: &StoredSession, peer: SocketAddr) -> Option<Login> {
        match self.stored_login(stored, peer).await {
            Ok(login) => return Some(login),
            Err(LoginError::Rejected(why)) => {
                self.options.counters.rejected.inc();
                tracing::debug!(%peer, why, "a stored DTLS session was not continued");
            }
            Err(LoginError::Unavailable(why)) => self.report_store_error(&why),
        }
        None
    }

    async fn stored_login(&self, stored: &StoredSession, peer: SocketAddr) -> Result<Login, LoginError> {
        let is_same = |owner: &_| stored.belongs_to(owner);
        let login =
            self.current_login(stored.chain().as_ref(), &stored.secrets.identity, peer, is_same).await?;
        if !self.keys.may_resume(&login.owner).await.map_err(LoginError::Unavailable)? {
            return Err(LoginError::Rejected("the device is blocked".to_owned()));
        }
        Ok(login)
    }
}
