//! Identifies clients by the current credentials, and checks whether a previously accepted credential is still valid.

use super::{
    CredentialWatch, Guard,
    accounts::UNLESS_BLOCKED,
    device_identity::DeviceIdentity,
    issuers::{Issuers, Jwt},
    stores::{StoredCredential, Stores},
};
use crate::config::{ConfigError, SharedConfig};
use banyan_http::identity::{
    Claims, CredentialRef, Credentials, Identification, Identity, OpenMode, Presented, ResolveFuture,
    TokenClaim, Validity, no_longer_valid,
};
use banyan_model::{Entity, Path, Refusal, Scl, StatusCode};
use banyan_net::Peer;
use std::sync::Arc;
use tokio::sync::watch;

/// The listed credentials (those in the settings and in the `--credentials` file, which can change), the cluster's
/// tokens, the device registry, and the issuers of JWTs.
pub(super) struct CurrentCredentials {
    pub(super) listed: watch::Sender<Arc<Credentials>>,
    /// An authenticator with an empty list, used to resolve the cluster's tokens, so that a lookup does not borrow from
    /// `listed`.
    resolver: Credentials,
    stores: Stores,
    issuers: Arc<Issuers>,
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
            stores: self.stores.clone(),
            issuers: Arc::new(Issuers::new(&self.config.issuers, Arc::clone(&self.jwt_rejections))?),
            devices: DeviceIdentity {
                scl: scl.clone(),
                accounts: Arc::clone(&self.stores.accounts),
                presence: Arc::clone(&self.presence),
            },
        })
    }

    /// Keeps the keys of the JWT issuers up to date, until the future is dropped. The edge calls it after [`Guard::open`].
    pub async fn follow_issuers(self: Arc<Self>) {
        if let Some(identity) = self.identity.get() {
            identity.issuers.follow().await;
        }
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
        let is_stored = match identity.stored(credential) {
            Some(stored) => self.stores.look_up(&stored).await? != Validity::Ended,
            None => true,
        };
        if is_stored && credential.is_valid_in(&identity.listed.borrow()) {
            Ok(())
        } else {
            Err(no_longer_valid())
        }
    }

    /// Returns the name under which the audit log shows the sender of a request that was authenticated.
    pub(crate) fn actor_name(&self, peer: &Peer, claims: &Claims<'_>) -> Option<String> {
        match Presented::of(peer, claims)? {
            Presented::Password { mut users, .. } => users.pop(),
            Presented::Token { digest, .. } => self.stores.tokens.as_ref()?.label(&digest),
            Presented::Certificate(name) => Some(name),
            _ => None,
        }
    }

    /// Returns the credentials that these settings list.
    pub(super) fn listed(&self, config: &SharedConfig, scl: &Scl) -> Result<Credentials, ConfigError> {
        Ok(self.with_tokens(config.credentials(scl.clone())?))
    }

    fn with_tokens(&self, credentials: Credentials) -> Credentials {
        match &self.stores.tokens {
            Some(tokens) => credentials.with_tokens(Arc::clone(tokens) as _),
            None => credentials,
        }
    }
}

impl CurrentCredentials {
    /// Returns the part of a credential that the cluster stores.
    fn stored(&self, credential: &CredentialRef) -> Option<StoredCredential> {
        let device = || {
            let (id, entity) = credential.device()?;
            // No credential is valid for the empty path.
            Some(StoredCredential::Device(self.devices.path_of(entity).unwrap_or_default(), *id))
        };
        credential.token().map(StoredCredential::Token).or_else(device)
    }

    fn jwt<'a>(&self, presented: &'a Presented) -> Option<Jwt<'a>> {
        let Presented::Token { token, .. } = presented else { return None };
        self.issuers.parse(&token.0)
    }

    /// Returns the entity of a credential that is neither listed nor a token of the cluster.
    async fn find(&self, peer: &Peer, presented: &Presented) -> Result<Option<Entity>, Refusal> {
        let jwt = self.jwt(presented);
        // The registry may have a JWT from elsewhere as an ordinary token.
        if !jwt.as_ref().is_some_and(|jwt| self.issuers.is_responsible(jwt))
            && let Some(device) = self.devices.find(presented).await?
        {
            return Ok(Some(device));
        }
        let Some(jwt) = jwt else { return Ok(None) };
        let name = self.issuers.verify(&jwt, peer.address).await?;
        let entity = Entity(self.devices.scl.address(&Path::scl_base().child("applications").child(name)));
        self.devices.check_not_blocked(&entity).await?;
        Ok(Some(entity))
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
            let entity = self.find(peer, &presented).await?.ok_or(refusal)?;
            self.listed.borrow().agree(peer, claims, entity)
        })
    }

    fn credential(&self, peer: &Peer, claims: &Claims<'_>, entity: &Entity) -> CredentialRef {
        let listed = self.listed.borrow();
        let reference = listed.reference(peer, claims, entity);
        let Some(presented) = Presented::of(peer, claims) else { return reference };
        let Some(id) = self.devices.id_of(&presented, entity) else { return reference };
        match listed.requester(peer, claims) {
            // The certificate names the entity by itself, so only a block ends it early.
            Ok(Identification::Known(_)) if reference.is_unlisted() => {
                reference.of_device(UNLESS_BLOCKED, entity.clone())
            }
            Ok(Identification::Known(_)) => reference,
            Ok(Identification::Token(_)) if !self.devices.is_known(&id, entity) => reference,
            _ => match self.jwt(&presented).filter(|jwt| self.issuers.is_responsible(jwt)) {
                Some(jwt) => reference.of_device(UNLESS_BLOCKED, entity.clone()).until(jwt.expires()),
                None => reference.of_device(id, entity.clone()),
            },
        }
    }

    fn watch(&self, credential: &CredentialRef) -> CredentialWatch {
        let stored = self.stored(credential).map(|stored| self.stores.watch(stored));
        CredentialWatch::new(credential.clone(), self.listed.subscribe(), stored)
    }

    fn is_proved(&self) -> bool {
        self.resolver.is_proved()
    }

    fn challenge(&self) -> Option<&'static str> {
        self.resolver.challenge()
    }
}
