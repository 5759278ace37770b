//! The sessions that clients can resume by session ID (RFC 5246 7.3).
//!
//! Revocations do not touch the cache: every resumption looks up its credential again.

use super::{datagrams::Datagrams, login::Login};
use lru::LruCache;
use openssl::ssl::SslStream;
use parking_lot::Mutex;
use std::{num::NonZeroUsize, time::Duration};
use zeroize::Zeroizing;

/// Time after its full handshake for which OpenSSL resumes a session. Many meters report only once a day.
pub(super) const RESUMABLE_FOR: Duration = Duration::from_secs(7 * 24 * 3_600);

/// The start of a random session ID. OpenSSL compares the rest.
type IdPrefix = [u8; 8];

/// The state from which a session is resumed.
#[derive(Clone)]
pub(super) struct SavedSession {
    /// OpenSSL's session, with the master secret.
    pub(super) der: Zeroizing<Box<[u8]>>,
    pub(super) login: Login,
    /// A negotiated limit for records also applies after a resumption (RFC 6066 4).
    pub(super) fragment_bytes_max: Option<usize>,
}

/// The most recently established sessions, each with the number of the last `DtlsSession` that used it.
pub(super) struct SessionCache(Mutex<LruCache<IdPrefix, (SavedSession, u64)>>);

impl SessionCache {
    pub(super) fn new(capacity: usize) -> SessionCache {
        SessionCache(Mutex::new(LruCache::sparse(NonZeroUsize::new(capacity).unwrap_or(NonZeroUsize::MIN))))
    }

    pub(super) fn get(&self, id: &[u8]) -> Option<SavedSession> {
        self.0.lock().peek(id.first_chunk::<8>()?).map(|(saved, _)| saved.clone())
    }

    /// Saves the session of a completed handshake, and returns the number of the session that it has resumed.
    pub(super) fn put(&self, stream: &SslStream<Datagrams>, login: &Login, number: u64) -> Option<u64> {
        let session = stream.ssl().session()?;
        let der =
            session.to_der().inspect_err(|error| tracing::warn!(%error, "failed to save a DTLS session"));
        let saved = SavedSession {
            der: der.ok()?.into_boxed_slice().into(),
            login: login.clone(),
            fragment_bytes_max: stream.get_ref().fragment_bytes_max,
        };
        self.0.lock().put(*session.id().first_chunk()?, (saved, number)).map(|(_, predecessor)| predecessor)
    }
}
