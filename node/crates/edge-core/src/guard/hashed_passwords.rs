//! Verifies passwords against imported hashes, which take up to a second each, without slowing down connected clients.

use super::{ANSWER_WITHIN, accounts::CredentialId};
use banyan_client::RequestError;
use banyan_net::{ConnectionSlot, FairQueue, TenantId};
use banyan_registry::password_hash::PasswordHash;
use lru::LruCache;
use parking_lot::Mutex;
use std::{num::NonZeroUsize, sync::Arc, thread::available_parallelism};
use tokio::{sync::Semaphore, task::spawn_blocking, time::timeout};

const VERIFIED_MAX: NonZeroUsize = NonZeroUsize::new(200_000).expect("more than 0");

pub(super) struct HashedPasswords {
    /// Lets the sources take turns.
    turns: FairQueue,
    /// A verification keeps its permit even if its client has left.
    threads: Arc<Semaphore>,
    /// For the ID of each verified password, the ID of the hash that it matches.
    verified: Mutex<LruCache<CredentialId, CredentialId>>,
}

impl HashedPasswords {
    /// Creates a pool with a thread for every second core.
    pub(super) fn new() -> HashedPasswords {
        HashedPasswords::with_threads(available_parallelism().map_or(1, |cores| (cores.get() / 2).max(1)))
    }

    fn with_threads(threads: usize) -> HashedPasswords {
        HashedPasswords {
            turns: FairQueue::new(threads),
            threads: Arc::new(Semaphore::new(threads)),
            verified: Mutex::new(LruCache::sparse(VERIFIED_MAX)),
        }
    }

    /// Returns the ID of the hash that the password with this ID has last matched.
    pub(super) fn matched(&self, password: &CredentialId) -> Option<CredentialId> {
        self.verified.lock().get(password).copied()
    }

    /// Forgets a password that the registry now has without a hash.
    pub(super) fn forget(&self, password: &CredentialId) {
        self.verified.lock().pop(password);
    }

    /// Returns true if a password matches a hash. Each comes with its ID.
    ///
    /// # Errors
    /// All threads stayed busy.
    pub(super) async fn verify(
        &self,
        (password_id, password): (CredentialId, &str),
        (hash_id, hash): (CredentialId, PasswordHash),
    ) -> Result<bool, RequestError> {
        let busy = || RequestError::Busy { retry_after: ANSWER_WITHIN };
        let source = TenantId::named(ConnectionSlot::current().source());
        let permits =
            async { (self.turns.acquire(source).await, Arc::clone(&self.threads).acquire_owned().await) };
        let (_turn, thread) = timeout(ANSWER_WITHIN, permits).await.map_err(|_| busy())?;
        // A fleet with one login waits for only one verification.
        if self.matched(&password_id) == Some(hash_id) {
            return Ok(true);
        }
        let password = password.to_owned();
        let verification = spawn_blocking(move || {
            let _thread = thread;
            hash.matches(&password)
        });
        let is_match = verification.await.map_err(|_| busy())?;
        if is_match {
            self.verified.lock().put(password_id, hash_id);
        }
        Ok(is_match)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash() -> (CredentialId, PasswordHash) {
        ([1; 16], PasswordHash::parse("$hex$md5$$5ebe2294ecd0e0f08eab7690d2a6ee69").unwrap())
    }

    #[tokio::test]
    async fn only_the_right_password_is_remembered() {
        let pool = HashedPasswords::with_threads(1);
        assert!(!pool.verify(([2; 16], "wrong"), hash()).await.unwrap());
        assert!(pool.verify(([3; 16], "secret"), hash()).await.unwrap());
        assert_eq!([[2; 16], [3; 16]].map(|id| pool.matched(&id)), [None, Some([1; 16])]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_login_is_postponed_and_not_rejected_while_all_threads_are_busy() {
        let pool = HashedPasswords::with_threads(1);
        let _busy = pool.threads.acquire().await.unwrap();
        assert!(matches!(pool.verify(([3; 16], "secret"), hash()).await, Err(RequestError::Busy { .. })));
    }
}
