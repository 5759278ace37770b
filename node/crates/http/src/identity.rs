//! Determines the requestingEntity of a request, from its connection and claims (docs/standard/bindings.md 3.2).
//!
//! The tree trusts the result, so a claim alone is accepted only in open mode.
//! Standard: TS 102 921 C.2.3.

mod certificates;
mod credentials;
mod device;
mod open;
mod presented;
mod reference;
mod scl;
mod token;

pub use credentials::{Credential, CredentialError, Credentials, Secret};
pub use device::{certificate_alias, device_key, device_password};
pub use open::OpenMode;
pub use presented::Presented;
pub use reference::{CredentialRef, CredentialWatch, Validity, expiry};
pub use scl::{SclIdentity, SclRegistry, needs_link};
pub use token::{Digest, LookUpFuture, TokenLookup};

pub use crate::request::claims::{Claims, Field, Texts};

use banyan_model::{Entity, Refusal, StatusCode, primitive::ReferencePoint};
use banyan_net::{Peer, percent};
use base64::{Engine, prelude::BASE64_STANDARD};
use http::HeaderMap;
use std::{pin::Pin, sync::Arc};

/// Identification of the requester in a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Identification {
    /// The normalized requestingEntity.
    Known(Entity),
    /// A token that only the cluster knows; [`Identity::resolve`] looks it up.
    Token(TokenClaim),
}

/// A bearer token, and the request's other claims about its requester, which must agree with the token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TokenClaim {
    /// SHA-256 of the token.
    pub digest: Digest,
    /// Entity of the client's certificate.
    pub certified: Option<Entity>,
    /// Entity in the `From` header.
    pub from: Option<Entity>,
}

/// Future that [`Identity::resolve`] returns.
pub type ResolveFuture<'a> = Pin<Box<dyn Future<Output = Result<Entity, Refusal>> + Send + 'a>>;

/// Determines the requestingEntity of a request. The trait is synchronous where possible, so that no future is
/// allocated for an immediate result.
pub trait Identity: Send + Sync + 'static {
    /// Returns the requestingEntity, or a claim that must be resolved. Errors: `RequestingEntityMissing`
    /// (docs/standard/sources.md D-5), `BadRequest` for a malformed header, `PermissionDenied` for an unknown
    /// credential, `Forbidden` for a `From` that the credential does not cover.
    ///
    /// Every implementation must define either this method or the deprecated `identify`.
    fn requester(&self, peer: &Peer, claims: &Claims<'_>) -> Result<Identification, Refusal> {
        #[allow(deprecated, reason = "implementations for release 0.1.0 define only `identify`")]
        self.identify(peer, claims.headers.unwrap_or(&HeaderMap::new()))
    }

    /// Does the same as [`Identity::requester`] for an HTTP request.
    #[doc(hidden)]
    #[deprecated(since = "0.3.0", note = "replaced by `requester`")]
    fn identify(&self, peer: &Peer, headers: &HeaderMap) -> Result<Identification, Refusal> {
        self.requester(peer, &Claims::from(headers))
    }

    /// Returns the entity of a token; `ServiceUnavailable` if the lookup is temporarily impossible.
    fn resolve(&self, claim: TokenClaim) -> ResolveFuture<'_> {
        let _ = claim;
        Box::pin(async { Err(not_accepted()) })
    }

    /// Returns the final outcome for a request that [`Identity::requester`] or [`Identity::resolve`] has rejected, or has
    /// identified by its certificate. An identity that knows further credentials, or blocked entities, overrides it.
    fn review<'a>(
        &'a self,
        peer: &'a Peer,
        claims: &'a Claims<'a>,
        outcome: Result<Entity, Refusal>,
    ) -> ResolveFuture<'a> {
        let _ = (peer, claims);
        Box::pin(async { outcome })
    }

    /// Returns a reference to the credential in `claims`, with which [`Identity::requester`] has identified `entity`.
    fn credential(&self, peer: &Peer, claims: &Claims<'_>, entity: &Entity) -> CredentialRef {
        let _ = (peer, claims, entity);
        CredentialRef::default()
    }

    /// Returns a watch that fires when the credential becomes invalid. An identity that wraps another one forwards this
    /// method and [`Identity::credential`].
    fn watch(&self, credential: &CredentialRef) -> CredentialWatch {
        let _ = credential;
        CredentialWatch::default()
    }

    /// Returns the reference point of the requests that are identified here.
    fn reference_point(&self) -> ReferencePoint {
        ReferencePoint::Mia
    }

    /// True if requesters are authenticated. They can then register only themselves.
    fn is_proved(&self) -> bool {
        false
    }

    /// Returns the entity whose rate limit a request of `entity` uses.
    fn payer(&self, peer: &Peer, entity: &Entity) -> Entity {
        let _ = peer;
        entity.clone()
    }

    /// Returns the value of WWW-Authenticate for a 401, if authenticating (again) could help.
    fn challenge(&self) -> Option<&'static str> {
        None
    }
}

impl<T: Identity + ?Sized> Identity for Arc<T> {
    fn requester(&self, peer: &Peer, claims: &Claims<'_>) -> Result<Identification, Refusal> {
        T::requester(self, peer, claims)
    }

    fn resolve(&self, claim: TokenClaim) -> ResolveFuture<'_> {
        T::resolve(self, claim)
    }

    fn review<'a>(
        &'a self,
        peer: &'a Peer,
        claims: &'a Claims<'a>,
        outcome: Result<Entity, Refusal>,
    ) -> ResolveFuture<'a> {
        T::review(self, peer, claims, outcome)
    }

    fn credential(&self, peer: &Peer, claims: &Claims<'_>, entity: &Entity) -> CredentialRef {
        T::credential(self, peer, claims, entity)
    }

    fn watch(&self, credential: &CredentialRef) -> CredentialWatch {
        T::watch(self, credential)
    }

    fn reference_point(&self) -> ReferencePoint {
        T::reference_point(self)
    }

    fn is_proved(&self) -> bool {
        T::is_proved(self)
    }

    fn payer(&self, peer: &Peer, entity: &Entity) -> Entity {
        T::payer(self, peer, entity)
    }

    fn challenge(&self) -> Option<&'static str> {
        T::challenge(self)
    }
}

/// Authenticates the client and returns its requestingEntity.
///
/// # Errors
/// The errors of [`Identity::requester`].
pub async fn entity<I: Identity>(identity: &I, peer: &Peer, claims: &Claims<'_>) -> Result<Entity, Refusal> {
    let outcome = match identity.requester(peer, claims) {
        Ok(Identification::Known(entity)) if peer.certificates.is_empty() => return Ok(entity),
        Ok(Identification::Known(entity)) => Ok(entity),
        Ok(Identification::Token(claim)) => match identity.resolve(claim).await {
            Ok(entity) => return Ok(entity),
            rejection => rejection,
        },
        Err(refusal) => Err(refusal),
    };
    identity.review(peer, claims, outcome).await
}

/// Returns the error for a connection, stream or poll whose credential has become invalid.
pub fn no_longer_valid() -> Refusal {
    let info = "Authorization: the credential has expired, or was revoked or changed (docs/access.md)";
    Refusal::new(StatusCode::PermissionDenied, info)
}

/// Returns the error for an unknown credential.
fn not_accepted() -> Refusal {
    Refusal::new(
        StatusCode::PermissionDenied,
        "Authorization: this token or password is not accepted (docs/access.md)",
    )
}

/// Returns the error for a request that names an entity but has no credential.
fn missing_credential() -> Refusal {
    let info = "Authorization: missing; send a token, a password or a client certificate (docs/access.md)";
    Refusal::new(StatusCode::PermissionDenied, info)
}

/// Returns the error for a request without a requestingEntity.
fn missing(info: &str) -> Refusal {
    Refusal::new(StatusCode::RequestingEntityMissing, info)
}

/// Returns the entity that the client claims to be; `None` if it names none. A repeated claim is rejected as ambiguous.
fn claimed_entity<'a>(claims: &Claims<'a>) -> Result<Option<&'a str>, Refusal> {
    Ok(claims.from.text("from")?.filter(|from| !from.is_empty()))
}

/// Credential in a request.
enum Authorization<'a> {
    /// HTTP Basic: user part as sent, password.
    Basic { user: String, password: String },
    /// A bearer token (RFC 6750).
    Bearer(&'a str),
    /// An unsupported scheme.
    Other,
}

fn authorization<'a>(claims: &Claims<'a>) -> Result<Option<Authorization<'a>>, Refusal> {
    let Some(value) = claims.authorization.text("authorization")? else { return Ok(None) };
    let (scheme, rest) = value.split_once(' ').unwrap_or((value, ""));
    if scheme.eq_ignore_ascii_case("bearer") {
        return Ok(Some(Authorization::Bearer(rest.trim())));
    }
    if !scheme.eq_ignore_ascii_case("basic") {
        return Ok(Some(Authorization::Other));
    }
    let text = BASE64_STANDARD.decode(rest.trim()).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    let text =
        text.ok_or_else(|| bad("Authorization: the Basic credentials are not Base64-encoded UTF-8"))?;
    // OM2M sends `admin/admin` without a colon: then the whole text is the user.
    let (user, password) = text.split_once(':').unwrap_or((&text, ""));
    Ok(Some(Authorization::Basic { user: user.to_owned(), password: password.to_owned() }))
}

/// Decodes the user part, which V1.1.1 URI-encodes because an entity's URI contains colons.
fn decode_user(user: &str) -> Result<String, Refusal> {
    let decoded = percent::decode(user, false).filter(|text| !text.chars().any(char::is_control));
    decoded.ok_or_else(|| bad("Authorization: the user part is not URI-encoded"))
}

fn bad(info: &str) -> Refusal {
    Refusal::new(StatusCode::BadRequest, info)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An implementation as it was written for release 0.1.0.
    struct ByHeader;

    impl Identity for ByHeader {
        fn identify(&self, _: &Peer, headers: &HeaderMap) -> Result<Identification, Refusal> {
            let name = headers.get("x-client").and_then(|value| value.to_str().ok());
            name.map(|name| Identification::Known(Entity(name.to_owned()))).ok_or_else(not_accepted)
        }
    }

    #[test]
    fn an_old_implementation_still_sees_all_headers() {
        let peer = Peer {
            address: ([127, 0, 0, 1], 1).into(),
            certificates: Vec::new(),
            secure: false,
            session: None,
        };
        let headers = HeaderMap::from_iter([("x-client".parse().unwrap(), "a".parse().unwrap())]);
        let known = Ok(Identification::Known(Entity("a".to_owned())));
        assert_eq!(Arc::new(ByHeader).requester(&peer, &Claims::from(&headers)), known);
        assert_eq!(ByHeader.requester(&peer, &Claims::default()), Err(not_accepted()));
    }
}
