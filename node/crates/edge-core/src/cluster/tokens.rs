//! Cache of the cluster's bearer tokens at this edge.
//!
//! The edge looks up a token by its SHA-256. It caches a known token for a minute and an unknown one for five seconds;
//! concurrent requests with the same token share one lookup. Revoked tokens (`closures`) are evicted immediately, and a
//! response that was in flight at that time is not cached. If the edge cannot reach the cluster, a revoked token works
//! until its cache entry expires. The two caches are bounded and separate, so that bogus tokens do not evict real ones.

use banyan_client::{
    Client, RequestError,
    keys::{Closure, Closures, Token},
};
use banyan_http::identity::{Digest, LookUpFuture, TokenLookup};
use banyan_model::{Entity, Refusal, StatusCode, Timestamp};
use banyan_net::{ConnectionSlot, FairPermit, FairPool, TenantId};
use banyan_program::clock;
use parking_lot::Mutex;
use std::{
    collections::{HashMap, VecDeque, hash_map::Entry},
    fmt,
    sync::Arc,
    time::Duration,
};
use tokio::{sync::OnceCell, time::Instant};
use tracing::{debug, info, warn};

const KNOWN_FOR: Duration = Duration::from_secs(60);
const UNKNOWN_FOR: Duration = Duration::from_secs(5);
const CACHED_MAX: usize = 8_192;
const LOOKUPS_MAX: usize = 1_024;
/// Timeout for a lookup: an unauthenticated request does not get the full request timeout.
const LOOKUP_TIMEOUT_MAX: Duration = Duration::from_secs(2);

/// Result of a lookup; `Err` if it failed.
type LookUpResult = Result<Option<(Token, String)>, ()>;

/// A token that is neither expired nor revoked.
#[derive(Clone)]
pub(crate) struct ValidToken {
    entity: Entity,
    label: Arc<str>,
    pub(crate) expires: Option<Timestamp>,
}

/// The token cache; see the module documentation.
pub(crate) struct Tokens {
    client: Client,
    timeout: Duration,
    memory: Mutex<TokenCache>,
    /// Limits the lookups in flight, with a share for each source.
    lookups: FairPool,
}

#[derive(Default)]
struct TokenCache {
    entities: ExpiringCache<ValidToken>,
    unknown: ExpiringCache<()>,
    lookups: HashMap<Digest, (Arc<OnceCell<LookUpResult>>, FairPermit)>,
}

impl Tokens {
    pub(crate) fn new(client: Client, timeout: Duration) -> Tokens {
        Tokens {
            client,
            timeout: timeout.min(LOOKUP_TIMEOUT_MAX),
            memory: Mutex::default(),
            lookups: FairPool::new(LOOKUPS_MAX),
        }
    }

    /// Returns a token; `None` if it is unknown, expired or revoked.
    ///
    /// # Errors
    /// The token is not cached and the cluster cannot be queried now.
    pub(crate) async fn find(&self, digest: Digest) -> Result<Option<ValidToken>, Refusal> {
        let unavailable = |info| Refusal::new(StatusCode::ServiceUnavailable, info);
        let cell = {
            let mut memory = self.memory.lock();
            let now = Instant::now();
            if let Some(valid) = memory.entities.get(&digest, now) {
                return Ok(Some(valid.clone()));
            }
            if memory.unknown.get(&digest, now).is_some() {
                return Ok(None);
            }
            match memory.lookups.entry(digest) {
                Entry::Occupied(lookup) => Arc::clone(&lookup.get().0),
                Entry::Vacant(entry) => {
                    let source = TenantId::named(ConnectionSlot::current().source());
                    let Some(permit) = self.lookups.take_for(source, 1) else {
                        return Err(unavailable(
                            "Authorization: too many concurrent token lookups; retry later",
                        ));
                    };
                    Arc::clone(&entry.insert((Arc::default(), permit)).0)
                }
            }
        };
        let question = LookupWaiter { tokens: self, digest, cell };
        let token = self.ask(digest, &question.cell).await;
        let token =
            token.map_err(|()| unavailable("Authorization: failed to look up the token; retry later"))?;
        Ok(question.finish(token))
    }

    /// Returns the label of a token that was just accepted, or else the start of its digest.
    pub(crate) fn label(&self, digest: &Digest) -> Option<String> {
        let label = Arc::clone(&self.memory.lock().entities.values.get(digest)?.0.label);
        let digits = || digest[..4].iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        Some(if label.is_empty() { format!("token {}", digits()) } else { label.to_string() })
    }

    /// Evicts revoked tokens, or all tokens if the revoked ones are unknown.
    pub(crate) fn forget(&self, closures: &Closures) {
        let mut memory = self.memory.lock();
        if closures.everything {
            *memory = TokenCache::default();
            return;
        }
        let mut closed = 0;
        for closure in &closures.closed {
            if let Closure::Token(digest) = closure {
                memory.entities.remove(digest);
                memory.lookups.remove(digest);
                closed += 1;
            }
        }
        if closed > 0 {
            info!(closed, "tokens revoked");
        }
    }

    /// Returns a token's entity in the tree's normalized form.
    fn entity(&self, token: &Token) -> Entity {
        match &*self.client.map().borrow() {
            Some(map) => map.scl.normalise(&token.entity),
            // Requests are accepted only after the shard map has arrived.
            None => Entity(token.entity.clone()),
        }
    }

    async fn ask(&self, digest: Digest, cell: &OnceCell<LookUpResult>) -> LookUpResult {
        let deadline = Instant::now() + self.timeout;
        let lookup = cell.get_or_init(|| async {
            let response = self.client.resolve_labeled_token(digest, deadline).await;
            response.map_err(|failure| match failure {
                RequestError::Refused(_) | RequestError::Answer(_) => {
                    warn!(%failure, "token lookup failed")
                }
                _ => debug!(%failure, "token lookup failed"),
            })
        });
        // A request waits no longer for another request's lookup than it would for its own.
        match tokio::time::timeout_at(deadline, lookup).await {
            Ok(result) => result.clone(),
            Err(_) => Err(()),
        }
    }
}

impl TokenLookup for Tokens {
    fn look_up(&self, digest: Digest) -> LookUpFuture<'_> {
        Box::pin(async move { Ok(self.find(digest).await?.map(|valid| valid.entity)) })
    }
}

/// A request that waits for a lookup. The last waiter removes the lookup, whatever its outcome.
struct LookupWaiter<'a> {
    tokens: &'a Tokens,
    digest: Digest,
    cell: Arc<OnceCell<LookUpResult>>,
}

impl LookupWaiter<'_> {
    fn is_current(&self, memory: &TokenCache) -> bool {
        memory.lookups.get(&self.digest).is_some_and(|(cell, _)| Arc::ptr_eq(cell, &self.cell))
    }

    /// Caches the result, unless the token was evicted in the meantime.
    fn finish(&self, token: Option<(Token, String)>) -> Option<ValidToken> {
        let time_left = token.as_ref().map(|(token, _)| time_left(token, clock::since_1970()));
        let valid = token.filter(|_| time_left.is_some_and(|time_left| !time_left.is_zero())).map(
            |(token, label)| ValidToken {
                entity: self.tokens.entity(&token),
                label: label.into(),
                expires: token.expires,
            },
        );
        let mut memory = self.tokens.memory.lock();
        if self.is_current(&memory) {
            let now = Instant::now();
            match &valid {
                Some(valid) => {
                    let time_left = time_left.unwrap_or_default().min(KNOWN_FOR);
                    memory.entities.insert(self.digest, valid.clone(), now + time_left);
                }
                None => memory.unknown.insert(self.digest, (), now + UNKNOWN_FOR),
            }
            memory.lookups.remove(&self.digest);
        }
        valid
    }
}

impl Drop for LookupWaiter<'_> {
    fn drop(&mut self) {
        let mut memory = self.tokens.memory.lock();
        let is_failed = matches!(self.cell.get(), Some(Err(())));
        // The map holds one reference and this waiter the other, so no other request is waiting.
        let is_last = Arc::strong_count(&self.cell) <= 2;
        if self.is_current(&memory) && (is_failed || is_last) {
            memory.lookups.remove(&self.digest);
        }
    }
}

/// Returns the remaining lifetime of a token; `now` is the time since the Unix epoch.
fn time_left(token: &Token, now: Duration) -> Duration {
    let Some(expires) = token.expires else { return KNOWN_FOR };
    Duration::from_millis(u64::try_from(expires.0).unwrap_or(0)).saturating_sub(now)
}

/// A bounded cache that drops the oldest entry first.
struct ExpiringCache<T> {
    values: HashMap<Digest, (T, Instant, u64)>,
    order: VecDeque<(Digest, u64)>,
    next: u64,
}

impl<T> Default for ExpiringCache<T> {
    fn default() -> ExpiringCache<T> {
        ExpiringCache { values: HashMap::new(), order: VecDeque::new(), next: 0 }
    }
}

impl<T> ExpiringCache<T> {
    fn get(&self, digest: &Digest, now: Instant) -> Option<&T> {
        self.values.get(digest).filter(|(_, until, _)| now < *until).map(|(value, ..)| value)
    }

    fn insert(&mut self, digest: Digest, value: T, until: Instant) {
        let number = self.next;
        self.next += 1;
        self.values.insert(digest, (value, until, number));
        self.order.push_back((digest, number));
        while self.order.len() > CACHED_MAX {
            let Some((oldest, number)) = self.order.pop_front() else { return };
            // A renewed entry appears again later in the queue.
            if self.values.get(&oldest).is_some_and(|(.., last)| *last == number) {
                self.values.remove(&oldest);
            }
        }
    }

    fn remove(&mut self, digest: &Digest) {
        self.values.remove(digest);
    }
}

impl fmt::Debug for Tokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tokens")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use tokio::net::{TcpListener, TcpStream};

    fn digest(number: usize) -> Digest {
        let mut digest = [0; 32];
        digest[..8].copy_from_slice(&number.to_be_bytes());
        digest
    }

    #[test]
    fn the_cache_is_bounded_and_evicts_the_oldest_entry() {
        let now = Instant::now();
        let mut memory = ExpiringCache::default();
        let until = now + UNKNOWN_FOR;
        for number in 0..CACHED_MAX {
            memory.insert(digest(number), number, until);
        }
        memory.insert(digest(0), 0, until);
        memory.insert(digest(CACHED_MAX), 7, until);
        assert!(memory.values.len() <= CACHED_MAX && memory.order.len() <= CACHED_MAX);
        assert_eq!(memory.get(&digest(0), now), Some(&0), "the entry was renewed");
        assert_eq!(memory.get(&digest(1), now), None);
        assert_eq!(memory.get(&digest(CACHED_MAX), now), Some(&7));
        assert_eq!(memory.get(&digest(CACHED_MAX), until), None);
        memory.remove(&digest(0));
        assert_eq!(memory.get(&digest(0), now), None);
    }

    #[tokio::test]
    async fn a_flood_of_unknown_tokens_leaves_lookups_to_other_sources() {
        let silent_node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let nodes = vec![silent_node.local_addr().unwrap().to_string()];
        let client = Client::new(banyan_client::Config { nodes, ..Default::default() }).unwrap();
        let tokens = Tokens::new(client, LOOKUP_TIMEOUT_MAX);
        let mut flood: Vec<_> =
            (1..=LOOKUPS_MAX).map(|number| Box::pin(tokens.find(digest(number)))).collect();
        assert_eq!(flood.iter_mut().filter_map(FutureExt::now_or_never).count(), LOOKUPS_MAX / 4);

        let other = accepted_connection().await.scope(tokens.find(digest(0)));
        assert!(other.now_or_never().is_none(), "the lookup was rejected");
        drop(flood);
        assert_eq!(tokens.lookups.in_use(), 0);
    }

    async fn accepted_connection() -> ConnectionSlot {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let acceptor = banyan_net::Acceptor {
            connections_max: 1,
            source_connections_max: 0,
            source_half_open_max: 0,
            handshakes_per_second: 0,
            drain_timeout: Duration::ZERO,
            refused: Arc::default(),
        };
        let (sender, mut slots) = tokio::sync::mpsc::channel(1);
        tokio::spawn(acceptor.serve(
            listener,
            std::future::pending(),
            || {},
            move |_| {
                let sender = sender.clone();
                async move { sender.send(ConnectionSlot::current()).await.unwrap() }
            },
        ));
        slots.recv().await.unwrap()
    }

    #[test]
    fn an_expired_token_has_no_time_left() {
        let now = Duration::from_millis(1_000);
        let token = |expires: Option<i64>| Token { entity: String::new(), expires: expires.map(Timestamp) };
        assert_eq!(time_left(&token(None), now), KNOWN_FOR);
        assert_eq!(time_left(&token(Some(1_000)), now), Duration::ZERO);
        assert_eq!(time_left(&token(Some(-5)), now), Duration::ZERO);
        assert_eq!(time_left(&token(Some(1_250)), now), Duration::from_millis(250));
    }
}
