//! Applies blocks to the SCLs that a listener identifies by their source address, which no revocation can reach.

use super::{CredentialWatch, Guard, accounts::UNLESS_BLOCKED, identity::CurrentCredentials};
use banyan_http::identity::{
    Claims, CredentialRef, Identification, Identity, ResolveFuture, no_longer_valid,
};
use banyan_model::{Entity, Refusal, primitive::ReferencePoint};
use banyan_net::Peer;
use std::sync::Arc;

/// Rejects a request if its [payer](Identity::payer), the SCL that sends it, is blocked.
struct UnlessBlocked {
    inner: Arc<dyn Identity>,
    credentials: Arc<CurrentCredentials>,
}

impl Guard {
    /// Makes an identity that uses no tokens reject blocked devices, and close their streams and polls. In open mode,
    /// returns the identity unchanged. The edge calls it after [`Guard::open`].
    pub fn unless_blocked(&self, inner: Arc<dyn Identity>) -> Arc<dyn Identity> {
        match self.identity.get() {
            Some(credentials) => Arc::new(UnlessBlocked { inner, credentials: Arc::clone(credentials) }),
            None => inner,
        }
    }
}

impl Identity for UnlessBlocked {
    /// Rejects an SCL whose status is not cached, so that [`Identity::review`] looks it up.
    fn requester(&self, peer: &Peer, claims: &Claims<'_>) -> Result<Identification, Refusal> {
        match self.inner.requester(peer, claims)? {
            Identification::Known(entity)
                if self.credentials.devices.is_known_unblocked(&self.payer(peer, &entity)) =>
            {
                Ok(Identification::Known(entity))
            }
            _ => Err(no_longer_valid()),
        }
    }

    fn review<'a>(
        &'a self,
        peer: &'a Peer,
        claims: &'a Claims<'a>,
        _: Result<Entity, Refusal>,
    ) -> ResolveFuture<'a> {
        Box::pin(async move {
            let Identification::Known(entity) = self.inner.requester(peer, claims)? else {
                return Err(no_longer_valid());
            };
            self.credentials.devices.check_not_blocked(&self.payer(peer, &entity)).await?;
            Ok(entity)
        })
    }

    fn credential(&self, peer: &Peer, _: &Claims<'_>, entity: &Entity) -> CredentialRef {
        CredentialRef::default().of_device(UNLESS_BLOCKED, self.payer(peer, entity))
    }

    fn watch(&self, credential: &CredentialRef) -> CredentialWatch {
        self.credentials.watch(credential)
    }

    fn reference_point(&self) -> ReferencePoint {
        self.inner.reference_point()
    }

    fn is_proved(&self) -> bool {
        self.inner.is_proved()
    }

    fn payer(&self, peer: &Peer, entity: &Entity) -> Entity {
        self.inner.payer(peer, entity)
    }
}
