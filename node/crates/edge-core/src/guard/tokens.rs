//! The cluster's bearer tokens at this edge, by their SHA-256. If the edge cannot reach the cluster, a revoked token works
//! until its cache entry expires.

use super::{ANSWER_WITHIN, Accepted, CacheLimits, RevocableCache, Subject};
use banyan_client::{Client, RequestError, keys::Token};
use banyan_http::identity::{Digest, LookUpFuture, TokenLookup};
use banyan_model::{Entity, Refusal, StatusCode, Timestamp};
use banyan_net::{ConnectionSlot, FairPool, TenantId};
use banyan_program::clock;
use std::{fmt, num::NonZeroUsize, sync::Arc, time::Duration};
use tokio::time::Instant;
use tracing::{debug, warn};

const LIMITS: CacheLimits = CacheLimits {
    entries: NonZeroUsize::new(16_384).expect("more than 0"),
    age: Duration::from_secs(60),
    outlasts_outage: true,
};
const LOOKUPS_MAX: usize = 1_024;

/// A token that is not revoked.
#[derive(Clone)]
pub(super) struct ValidToken {
    entity: Entity,
    label: Arc<str>,
    pub(super) expires: Option<Timestamp>,
}

pub(super) struct Tokens {
    client: Client,
    timeout: Duration,
    pub(super) cache: RevocableCache<ValidToken>,
    /// Limits the lookups in flight, with a share for each source.
    lookups: FairPool,
}

impl Tokens {
    /// Creates an empty cache. An unauthenticated request gets only a part of a long `timeout`.
    pub(super) fn new(client: Client, timeout: Duration) -> Tokens {
        Tokens {
            client,
            timeout: timeout.min(ANSWER_WITHIN),
            cache: RevocableCache::new(LIMITS),
            lookups: FairPool::new(LOOKUPS_MAX),
        }
    }

    /// Returns a token; `None` if it is unknown, expired or revoked.
    ///
    /// # Errors
    /// The token is not cached and the cluster cannot be queried now.
    pub(super) async fn find(&self, digest: Digest) -> Result<Option<ValidToken>, Refusal> {
        let token = match self.cache.get(&digest) {
            Some(cached) => cached,
            None => Box::pin(self.cache.look_up(&digest, self.query(digest))).await.map_err(|failure| {
                match *failure {
                    RequestError::Refused(_) | RequestError::Answer(_) => {
                        warn!(%failure, "token lookup failed")
                    }
                    _ => debug!(%failure, "token lookup failed"),
                }
                let info = "Authorization: failed to look up the token; retry later";
                Refusal::new(StatusCode::ServiceUnavailable, info)
            })?,
        };
        Ok(token.filter(|token| token.expires.is_none_or(|expires| clock::now_ms() < expires.0)))
    }

    /// Returns the label of a token that was just accepted, or else the start of its digest.
    pub(super) fn label(&self, digest: &Digest) -> Option<String> {
        let label = self.cache.get(digest)??.label;
        let digits = || digest[..4].iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        Some(if label.is_empty() { format!("token {}", digits()) } else { label.to_string() })
    }

    async fn query(&self, digest: Digest) -> Result<Option<Accepted<ValidToken>>, RequestError> {
        let source = TenantId::named(ConnectionSlot::current().source());
        let _permit =
            self.lookups.take_for(source, 1).ok_or(RequestError::Busy { retry_after: self.timeout })?;
        let found = self.client.resolve_labeled_token(digest, Instant::now() + self.timeout).await?;
        Ok(found.map(|(token, label)| Accepted {
            value: ValidToken { entity: self.entity(&token), label: label.into(), expires: token.expires },
            subjects: (Subject::Token(digest), None),
            alias: None,
        }))
    }

    /// Returns a token's entity in the tree's normalized form.
    fn entity(&self, token: &Token) -> Entity {
        match &*self.client.map().borrow() {
            Some(map) => map.scl.normalise(&token.entity),
            // Requests are accepted only after the shard map has arrived.
            None => Entity(token.entity.clone()),
        }
    }
}

impl TokenLookup for Tokens {
    fn look_up(&self, digest: Digest) -> LookUpFuture<'_> {
        Box::pin(async move { Ok(self.find(digest).await?.map(|valid| valid.entity)) })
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

    #[tokio::test]
    async fn a_flood_of_unknown_tokens_leaves_lookups_to_other_sources() {
        let silent_node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let nodes = vec![silent_node.local_addr().unwrap().to_string()];
        let client = Client::new(banyan_client::Config { nodes, ..Default::default() }).unwrap();
        let tokens = Tokens::new(client, ANSWER_WITHIN);
        let mut flood: Vec<_> = (1..=LOOKUPS_MAX)
            .map(|number| Box::pin(tokio::task::unconstrained(tokens.find(digest(number)))))
            .collect();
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
}
