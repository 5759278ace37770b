//! Identifies clients by the current credentials, and checks whether a previously accepted credential is still valid.

use super::{
    CredentialWatch, Guard,
    accounts::UNLESS_BLOCKED,
    device_identity::{DeviceIdentity, unavailable},
    token_watches::TokenWatches,
};
use crate::config::{ConfigError, SharedConfig};
use banyan_http::identity::{
    Claims, CredentialRef, Credentials, Identification, Identity, OpenMode, Presented, ResolveFuture,
    TokenClaim, no_longer_valid,
};
use banyan_model::{Entity, Refusal, Scl, StatusCode};
use banyan_net::Peer;
use std::sync::Arc;
use tokio::sync::watch;

/// The listed credentials (those in the settings and in the `--credentials` file, which can change), the cluster's
/// tokens, and the device registry.
pub(super) struct CurrentCredentials {
    pub(super) listed: watch::Sender<Arc<Credentials>>,
    /// An authenticator with an empty list, used to resolve the cluster's tokens, so that a lookup does not borrow from
    /// `listed`.
    resolver: Credentials,
    tokens: Option<Arc<TokenWatches>>,
    pub(super) devices: DeviceIdentity,
}

impl Guard {
    /// Returns the identity provider for the clients of this SCL. The edge calls it once, when the cluster is known.
    pub fn open(&self, scl: &Scl) -> Result<Arc<dyn Identity>, ConfigError> {
        if self.config.open {
            return Ok(Arc::new(OpenMode { scl: scl.clone() }));
        }
        let identity = self.new_credentials(scl)?;
        Ok(Arc::clone(self.identity.get_or_init(|| Arc::new(identity))) as _)
    }

    /// Returns the identity provider for a listener that authenticates its peers even in open mode. The edge calls it
    /// after [`Guard::open`].
    pub fn authenticator(&self, scl: &Scl) -> Result<Arc<dyn Identity>, ConfigError> {
        match self.identity.get() {
            Some(identity) => Ok(Arc::clone(identity) as _),
            None => Ok(Arc::new(self.new_credentials(scl)?)),
        }
    }

    fn new_credentials(&self, scl: &Scl) -> Result<CurrentCredentials, ConfigError> {
        Ok(CurrentCredentials {
            listed: watch::Sender::new(Arc::new(self.listed(&self.config, scl)?)),
            resolver: self.with_tokens(Credentials::new(scl.clone(), Vec::new())?),
            tokens: self.tokens.clone(),
            devices: DeviceIdentity {
                scl: scl.clone(),
                accounts: Arc::clone(&self.accounts),
                watches: Arc::clone(&self.account_watches),
                presence: Arc::clone(&self.presence),
            },
        })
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
        let is_device_valid =
            match credential.device().map(|(id, entity)| (id, identity.devices.path_of(entity))) {
                None => true,
                Some((id, Some(device))) => self.accounts.is_valid(&device, id).await.map_err(unavailable)?,
                Some((_, None)) => false,
            };
        if is_token_valid && is_device_valid && credential.is_valid_in(&identity.listed.borrow()) {
            Ok(())
        } else {
            Err(no_longer_valid())
        }
    }

    /// Returns the name under which the audit log shows the sender of a request that was authenticated.
    pub(crate) fn actor_name(&self, peer: &Peer, claims: &Claims<'_>) -> Option<String> {
        match Presented::of(peer, claims)? {
            Presented::Password { mut users, .. } => users.pop(),
            Presented::Token { digest, .. } => self.tokens.as_ref()?.cache.label(&digest),
            Presented::Certificate(name) => Some(name),
            _ => None,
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

    fn review<'a>(
        &'a self,
        peer: &'a Peer,
        claims: &'a Claims<'a>,
        outcome: Result<Entity, Refusal>,
    ) -> ResolveFuture<'a> {
        Box::pin(async move {
            let refusal = match outcome {
                Ok(entity) => return self.devices.check_not_blocked(&entity).await.map(|()| entity),
                Err(refusal) if refusal.status == StatusCode::PermissionDenied => refusal,
                Err(refusal) => return Err(refusal),
            };
            let Some(presented) = Presented::of(peer, claims) else { return Err(refusal) };
            let entity = self.devices.find(&presented).await?.ok_or(refusal)?;
            self.listed.borrow().agree(peer, claims, entity)
        })
    }

    fn credential(&self, peer: &Peer, claims: &Claims<'_>, entity: &Entity) -> CredentialRef {
        let listed = self.listed.borrow();
        let reference = listed.reference(peer, claims, entity);
        let Some(id) =
            Presented::of(peer, claims).and_then(|presented| self.devices.id_of(&presented, entity))
        else {
            return reference;
        };
        match listed.requester(peer, claims) {
            // The certificate names the entity by itself, so only a block ends it early.
            Ok(Identification::Known(_)) if reference.is_unlisted() => {
                reference.of_device(UNLESS_BLOCKED, entity.clone())
            }
            Ok(Identification::Known(_)) => reference,
            Ok(Identification::Token(_)) if !self.devices.is_known(&id, entity) => reference,
            _ => reference.of_device(id, entity.clone()),
        }
    }

    fn watch(&self, credential: &CredentialRef) -> CredentialWatch {
        let ended = || watch::channel(true).1;
        let token_ended = credential
            .token()
            .map(|digest| self.tokens.as_ref().map_or_else(ended, |tokens| tokens.watch(digest)));
        let device_ended = credential.device().map(|(id, entity)| {
            self.devices.path_of(entity).map_or_else(ended, |device| self.devices.watches.watch(device, *id))
        });
        CredentialWatch::new(credential.clone(), self.listed.subscribe(), token_ended.or(device_ended))
    }

    fn is_proved(&self) -> bool {
        self.resolver.is_proved()
    }

    fn challenge(&self) -> Option<&'static str> {
        self.resolver.challenge()
    }
}
