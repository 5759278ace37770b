//! The sessions that clients can resume by session ID (RFC 5246 7.3).
//!
//! Revocations do not touch the cache: every resumption looks up its credential again.

use super::{datagrams::Datagrams, login::Login};
use lru::LruCache;
use openssl::ssl::SslStream;
use parking_lot::Mutex;
use std::{num::NonZeroUsize, sync::Arc, time::Duration};
use zeroize::Zeroizing;

/// Time after its full handshake for which OpenSSL resumes a session. Many meters report only once a day.
pub(super) const RESUMABLE_FOR: Duration = Duration::from_secs(7 * 24 * 3_600);

type SessionId = [u8; 32];

/// The state from which a session is resumed.
pub(super) struct SavedSession {
    id: SessionId,
    /// OpenSSL's session, with the master secret.
    pub(super) der: Zeroizing<Vec<u8>>,
    pub(super) login: Login,
    /// A negotiated limit for records also applies after a resumption (RFC 6066 4).
    pub(super) fragment_bytes_max: Option<usize>,
}

impl SavedSession {
    pub(super) fn new(stream: &SslStream<Datagrams>, login: &Login) -> Option<SavedSession> {
        let session = stream.ssl().session()?;
        let der =
            session.to_der().inspect_err(|error| tracing::warn!(%error, "failed to save a DTLS session"));
        Some(SavedSession {
            id: session.id().try_into().ok()?,
            der: der.ok()?.into(),
            login: login.clone(),
            fragment_bytes_max: stream.get_ref().fragment_bytes_max,
        })
    }
}

/// The most recently established sessions, each with the number of the last `DtlsSession` that used it.
pub(super) struct SessionCache(Mutex<LruCache<SessionId, (Arc<SavedSession>, u64)>>);

impl SessionCache {
    pub(super) fn new(capacity: usize) -> SessionCache {
        SessionCache(Mutex::new(LruCache::sparse(NonZeroUsize::new(capacity).unwrap_or(NonZeroUsize::MIN))))
    }

    pub(super) fn get(&self, id: &[u8]) -> Option<Arc<SavedSession>> {
        self.0.lock().peek(&SessionId::try_from(id).ok()?).map(|(saved, _)| Arc::clone(saved))
    }

    /// Saves a session, and returns the number of the session that it has resumed.
    pub(super) fn put(&self, saved: SavedSession, number: u64) -> Option<u64> {
        self.0.lock().put(saved.id, (Arc::new(saved), number)).map(|(_, predecessor)| predecessor)
    }
}
