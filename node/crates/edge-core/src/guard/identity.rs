//! Identifies clients by the current credentials, and checks whether a previously accepted credential is still valid.

use super::{CredentialWatch, Guard, token_watches::TokenWatches};
use crate::config::{ConfigError, SharedConfig};
use banyan_http::identity::{
    Claims, CredentialRef, Credentials, Identification, Identity, OpenMode, ResolveFuture, TokenClaim,
    no_longer_valid,
};
use banyan_model::{Entity, Refusal, Scl, StatusCode};
use banyan_net::Peer;
use std::sync::Arc;
use tokio::sync::watch;

/// The listed credentials (those in the settings and in the `--credentials` file, which can change), and the cluster's
/// tokens.
pub(super) struct CurrentCredentials {
    pub(super) listed: watch::Sender<Arc<Credentials>>,
    /// An authenticator with an empty list, used to resolve the cluster's tokens, so that a lookup does not borrow from
    /// `listed`.
    resolver: Credentials,
    tokens: Option<Arc<TokenWatches>>,
}

impl Guard {
    /// Returns the identity provider for the clients of this SCL. The edge calls it once, when the cluster is known.
    pub fn open(&self, scl: &Scl) -> Result<Arc<dyn Identity>, ConfigError> {
        if self.config.open {
            return Ok(Arc::new(OpenMode { scl: scl.clone() }));
        }
        let identity = CurrentCredentials {
            listed: watch::Sender::new(Arc::new(self.listed(&self.config, scl)?)),
            resolver: self.with_tokens(Credentials::new(scl.clone(), Vec::new())?),
            tokens: self.tokens.clone(),
        };
        Ok(Arc::clone(self.identity.get_or_init(|| Arc::new(identity))) as _)
    }

    /// Returns a watch that ends when the credential expires, is revoked, or is changed or deleted in the `--credentials`
    /// file. The credential must have been accepted or [checked](Guard::check) just before.
    pub fn watch(&self, credential: &CredentialRef) -> CredentialWatch {
        self.identity.get().map(|identity| identity.watch(credential)).unwrap_or_default()
    }

    /// Checks a credential that may have been accepted at another edge.
    ///
    /// # Errors
    /// `ServiceUnavailable` if the cluster cannot be queried now; any other status if the credential is no longer valid.
    pub async fn check(&self, credential: &CredentialRef) -> Result<(), Refusal> {
        if self.config.open {
            return Ok(());
        }
        let Some(identity) = self.identity.get() else {
            return Err(Refusal::new(
                StatusCode::ServiceUnavailable,
                "the edge has not connected to the cluster yet",
            ));
        };
        let is_token_valid = match (credential.token(), &self.tokens) {
            (None, _) => true,
            (Some(digest), Some(tokens)) => tokens.cache.find(digest).await?.is_some(),
            (Some(_), None) => false,
        };
        if is_token_valid && credential.is_valid_in(&identity.listed.borrow()) {
            Ok(())
        } else {
            Err(no_longer_valid())
        }
    }

    /// Returns the credentials that these settings list.
    pub(super) fn listed(&self, config: &SharedConfig, scl: &Scl) -> Result<Credentials, ConfigError> {
        Ok(self.with_tokens(config.credentials(scl.clone())?))
    }

    fn with_tokens(&self, credentials: Credentials) -> Credentials {
        match &self.tokens {
            Some(tokens) => credentials.with_tokens(Arc::clone(&tokens.cache) as _),
            None => credentials,
        }
    }
}

impl Identity for CurrentCredentials {
    fn requester(&self, peer: &Peer, claims: &Claims<'_>) -> Result<Identification, Refusal> {
        self.listed.borrow().requester(peer, claims)
    }

    fn resolve(&self, claim: TokenClaim) -> ResolveFuture<'_> {
        self.resolver.resolve(claim)
    }

    fn credential(&self, peer: &Peer, claims: &Claims<'_>, entity: &Entity) -> CredentialRef {
        self.listed.borrow().reference(peer, claims, entity)
    }

    fn watch(&self, credential: &CredentialRef) -> CredentialWatch {
        let token_ended = credential.token().map(|digest| match &self.tokens {
            Some(tokens) => tokens.watch(digest),
            None => watch::channel(true).1,
        });
        CredentialWatch::new(credential.clone(), self.listed.subscribe(), token_ended)
    }

    fn is_proved(&self) -> bool {
        self.resolver.is_proved()
    }

    fn challenge(&self) -> Option<&'static str> {
        self.resolver.challenge()
    }
}
