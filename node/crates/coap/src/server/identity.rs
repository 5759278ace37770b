//! The requestingEntity of a request that was translated from CoAP.

use banyan_edge_core::guard::CredentialWatch;
use banyan_http::identity::{
    Claims, CredentialRef, Field, Identification, Identity, ResolveFuture, TokenClaim,
};
use banyan_model::{Entity, Refusal, Scl, StatusCode};
use banyan_net::Peer;
use http::HeaderName;
use std::sync::Arc;

/// The header with the entity that a peer's key or address has authenticated. Only the edge sets it: no option maps to
/// this header.
pub(super) const PROVED: HeaderName = HeaderName::from_static("x-banyan-proved");

/// Uses the entity that the link has authenticated, or else the credentials in the request.
pub(super) struct LinkIdentity {
    pub(super) scl: Scl,
    pub(super) credentials: Arc<dyn Identity>,
}

impl Identity for LinkIdentity {
    fn requester(&self, peer: &Peer, claims: &Claims<'_>) -> Result<Identification, Refusal> {
        let Some(proved) = claims.headers.and_then(|headers| headers.get(PROVED)) else {
            return self.credentials.requester(peer, claims);
        };
        let proved = Entity(String::from_utf8_lossy(proved.as_bytes()).into_owned());
        match claims.from {
            Field::Absent => Ok(Identification::Known(proved)),
            Field::Text(from) if self.scl.entity(from) == proved => Ok(Identification::Known(proved)),
            _ => Err(Refusal::new(
                StatusCode::Forbidden,
                "RequestingEntity: does not match the authenticated entity",
            )),
        }
    }

    fn resolve(&self, claim: TokenClaim) -> ResolveFuture<'_> {
        self.credentials.resolve(claim)
    }

    fn review<'a>(
        &'a self,
        peer: &'a Peer,
        claims: &'a Claims<'a>,
        outcome: Result<Entity, Refusal>,
    ) -> ResolveFuture<'a> {
        self.credentials.review(peer, claims, outcome)
    }

    fn credential(&self, peer: &Peer, claims: &Claims<'_>, entity: &Entity) -> CredentialRef {
        // No credential has to be watched: a source address does not expire, and an expired key closes its whole DTLS
        // session.
        if claims.headers.is_some_and(|headers| headers.contains_key(PROVED)) {
            return CredentialRef::default();
        }
        self.credentials.credential(peer, claims, entity)
    }

    fn watch(&self, credential: &CredentialRef) -> CredentialWatch {
        self.credentials.watch(credential)
    }

    fn is_proved(&self) -> bool {
        self.credentials.is_proved()
    }
}
