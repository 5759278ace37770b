//! Credentials for entities: a configured list, certificates, and the tokens of the cluster.
//!
//! Every credential in a request must be valid, and all must be for the same entity.

use super::{
    Authorization, Claims, CredentialRef, Digest, Identification, Identity, ResolveFuture, TokenClaim,
    TokenLookup, authorization,
    certificates::Certificates,
    claimed_entity, missing, missing_credential, not_accepted,
    reference::{Fingerprint, fingerprint},
    token,
};
use banyan_model::{Entity, Refusal, Scl, StatusCode, Timestamp};
use banyan_net::{Peer, percent, tls::certificate};
use std::{
    collections::{HashMap, HashSet},
    fmt,
    sync::Arc,
};
use subtle::ConstantTimeEq;

/// A password or token; its debug output is `***`.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// Credential that authenticates an entity.
#[derive(Clone, Debug)]
pub enum Credential {
    /// HTTP Basic.
    Basic {
        /// The user, as sent or URI-encoded (V1 clients send the entity's URI, encoded).
        user: String,
        /// The password.
        password: Secret,
        /// The user's entity: a URI or a local path.
        entity: String,
    },
    /// `Authorization: Bearer`.
    Bearer {
        /// The token.
        token: Secret,
        /// The token's entity.
        entity: String,
    },
    /// A client certificate, signed by a root of the listener.
    Certificate {
        /// SHA-256 of the certificate in hexadecimal digits, or the commonName of its subject.
        subject: String,
        /// The certificate's entity.
        entity: String,
    },
}

/// Error in a list of credentials.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum CredentialError {
    #[error("credential {at}: {what} is empty")]
    Empty { at: usize, what: &'static str },
    #[error("credential {at}: user {user:?} is listed twice")]
    UserTwice { at: usize, user: String },
    #[error("credential {at}: the token is listed twice")]
    TokenTwice { at: usize },
    #[error("credential {at}: the certificate is listed twice")]
    CertificateTwice { at: usize },
}

/// Checks HTTP Basic and bearer tokens against the list. Secrets are compared in constant time, except for their
/// length, which is not secret. Tokens are looked up by their SHA-256, so the time does not reveal a partial match.
#[derive(Debug)]
pub struct Credentials {
    scl: Scl,
    users: HashMap<String, (Secret, Entity)>,
    tokens: HashMap<Digest, Entity>,
    certificates: Certificates,
    /// One for each entry of the list.
    fingerprints: HashSet<Fingerprint>,
    /// Looks up tokens that are not in the list.
    cluster: Option<Arc<dyn TokenLookup>>,
    /// True if passwords and tokens are accepted over unencrypted connections.
    plaintext: bool,
}

impl Credentials {
    /// Creates an authenticator for a list. Positions in errors start at 1.
    pub fn new(scl: Scl, list: Vec<Credential>) -> Result<Credentials, CredentialError> {
        let none = Credentials {
            scl,
            users: HashMap::new(),
            tokens: HashMap::new(),
            fingerprints: HashSet::new(),
            certificates: Certificates::default(),
            cluster: None,
            plaintext: false,
        };
        none.and(list)
    }

    /// Adds another list, whose positions count from 1 again.
    pub fn and(mut self, list: Vec<Credential>) -> Result<Credentials, CredentialError> {
        for (at, credential) in (1..).zip(list) {
            self.add(at, credential)?;
        }
        Ok(self)
    }

    /// Looks up tokens that are not in the list in the cluster.
    #[must_use]
    pub fn with_tokens(self, cluster: Arc<dyn TokenLookup>) -> Credentials {
        Credentials { cluster: Some(cluster), ..self }
    }

    /// Sets whether passwords and tokens are accepted over plain connections.
    #[must_use]
    pub fn in_plaintext(self, plaintext: bool) -> Credentials {
        Credentials { plaintext, ..self }
    }

    /// Rejects certificates with these DNS names.
    #[must_use]
    pub fn without(mut self, names: &[&str]) -> Credentials {
        self.certificates.other_roles = names.iter().map(|name| name.to_ascii_lowercase()).collect();
        self
    }

    /// Returns a reference to the credentials with which a request was identified as `entity`. If the list has changed
    /// since then and no longer has them, the reference is invalid.
    pub fn reference(&self, peer: &Peer, claims: &Claims<'_>, entity: &Entity) -> CredentialRef {
        let mut reference = CredentialRef::default();
        let authorization = authorization(claims).ok().flatten();
        match &authorization {
            Some(Authorization::Basic { user, password }) => {
                let user = self.account(user).map_or(user, |(listed, _)| listed);
                reference.listed.push(fingerprint("user", user.as_bytes(), password, entity));
            }
            Some(Authorization::Bearer(bearer)) => match self.token(bearer) {
                Some(Proof::Token(digest)) => reference.token = Some(digest),
                _ => reference.listed.push(fingerprint("token", &[], bearer, entity)),
            },
            Some(Authorization::Other) | None => {}
        }
        if let Some(leaf) = peer.certificates.first() {
            reference.listed.extend(self.certificates.entry(
                &self.scl,
                leaf,
                entity,
                authorization.is_none(),
            ));
            reference.expires =
                certificate::expires(leaf).ok().map(|seconds| Timestamp(seconds.saturating_mul(1_000)));
        }
        reference
    }

    /// Returns an entity that was authenticated elsewhere, if the request's certificate and `From` agree with it.
    ///
    /// # Errors
    /// They name another entity.
    pub fn agree(&self, peer: &Peer, claims: &Claims<'_>, entity: Entity) -> Result<Entity, Refusal> {
        let from = claimed_entity(claims)?.map(|from| self.scl.entity(from));
        let certified =
            peer.certificates.first().map(|leaf| self.certificates.entity(&self.scl, leaf)).transpose()?;
        agreed(entity, certified.flatten().as_ref(), from.as_ref())
    }

    pub(super) fn contains(&self, fingerprint: &Fingerprint) -> bool {
        self.fingerprints.contains(fingerprint)
    }

    fn add(&mut self, at: usize, credential: Credential) -> Result<(), CredentialError> {
        let filled = |text: &str, what| {
            if text.trim().is_empty() { Err(CredentialError::Empty { at, what }) } else { Ok(()) }
        };
        match credential {
            Credential::Basic { user, password, entity } => {
                filled(&user, "user")?;
                filled(&password.0, "password")?;
                filled(&entity, "entity")?;
                let entity = self.scl.entity(&entity);
                if self.users.contains_key(&user) {
                    return Err(CredentialError::UserTwice { at, user });
                }
                self.fingerprints.insert(fingerprint("user", user.as_bytes(), &password.0, &entity));
                self.users.insert(user, (password, entity));
            }
            Credential::Bearer { token, entity } => {
                filled(&token.0, "token")?;
                filled(&entity, "entity")?;
                let entity = self.scl.entity(&entity);
                self.fingerprints.insert(fingerprint("token", &[], &token.0, &entity));
                if self.tokens.insert(token::sha256(token.0.as_bytes()), entity).is_some() {
                    return Err(CredentialError::TokenTwice { at });
                }
            }
            Credential::Certificate { subject, entity } => {
                filled(&subject, "certificate")?;
                filled(&entity, "entity")?;
                self.fingerprints.insert(self.certificates.add(at, &subject, self.scl.entity(&entity))?);
            }
        }
        Ok(())
    }

    /// Returns the listed user with its password and entity.
    fn account(&self, user: &str) -> Option<(&String, &(Secret, Entity))> {
        self.users.get_key_value(user).or_else(|| self.users.get_key_value(&percent::decode(user, false)?))
    }

    fn user(&self, user: &str, password: &str) -> Option<Proof<'_>> {
        let (_, (expected, entity)) = self.account(user)?;
        same(&expected.0, password).then_some(Proof::Entity(entity))
    }

    fn token(&self, token: &str) -> Option<Proof<'_>> {
        let digest = token::sha256(token.as_bytes());
        match self.tokens.get(&digest) {
            Some(entity) => Some(Proof::Entity(entity)),
            None => (self.cluster.is_some() && token::is_well_formed(token)).then_some(Proof::Token(digest)),
        }
    }
}

fn same(expected: &str, given: &str) -> bool {
    expected.as_bytes().ct_eq(given.as_bytes()).into()
}

/// Result of checking the credential in a request.
enum Proof<'a> {
    Entity(&'a Entity),
    Token(Digest),
    Nothing,
}

impl Credentials {
    fn proof(&self, peer: &Peer, claims: &Claims<'_>) -> Result<Proof<'_>, Refusal> {
        let Some(authorization) = authorization(claims)? else { return Ok(Proof::Nothing) };
        if !peer.secure && !self.plaintext {
            let info = "Authorization: not accepted without TLS; change the password or token, since it was sent unencrypted";
            return Err(Refusal::new(StatusCode::Forbidden, info));
        }
        let proof = match &authorization {
            Authorization::Basic { user, password } => self.user(user, password),
            Authorization::Bearer(token) => self.token(token),
            Authorization::Other => None,
        };
        proof.ok_or_else(not_accepted)
    }
}

/// Returns the authenticated entity if the certificate and `From` agree with it.
fn agreed(proved: Entity, certified: Option<&Entity>, from: Option<&Entity>) -> Result<Entity, Refusal> {
    let forbidden = |info| Err(Refusal::new(StatusCode::Forbidden, info));
    if certified.is_some_and(|certified| *certified != proved) {
        return forbidden("Authorization: belongs to a different entity than the client certificate");
    }
    if from.is_some_and(|from| *from != proved) {
        return forbidden("From: the credential belongs to a different entity");
    }
    Ok(proved)
}

impl Identity for Credentials {
    fn requester(&self, peer: &Peer, claims: &Claims<'_>) -> Result<Identification, Refusal> {
        let from = claimed_entity(claims)?.map(|from| self.scl.entity(from));
        let certified = match peer.certificates.first() {
            Some(leaf) => self.certificates.entity(&self.scl, leaf)?,
            None => None,
        };
        let proved = match (self.proof(peer, claims)?, &certified) {
            (Proof::Token(digest), _) => {
                return Ok(Identification::Token(TokenClaim { digest, certified, from }));
            }
            (Proof::Entity(entity), _) | (Proof::Nothing, Some(entity)) => entity.clone(),
            // A `From` header alone does not authenticate the client.
            (Proof::Nothing, None) if from.is_some() => return Err(missing_credential()),
            (Proof::Nothing, None) if !peer.certificates.is_empty() => {
                let info = "certificate: does not name an application";
                return Err(Refusal::new(StatusCode::PermissionDenied, info));
            }
            (Proof::Nothing, None) => {
                return Err(missing("requestingEntity: missing; send an Authorization header"));
            }
        };
        agreed(proved, certified.as_ref(), from.as_ref()).map(Identification::Known)
    }

    fn resolve(&self, claim: TokenClaim) -> ResolveFuture<'_> {
        Box::pin(async move {
            let Some(cluster) = &self.cluster else { return Err(not_accepted()) };
            let entity = cluster.look_up(claim.digest).await?.ok_or_else(not_accepted)?;
            agreed(entity, claim.certified.as_ref(), claim.from.as_ref())
        })
    }

    fn is_proved(&self) -> bool {
        true
    }

    fn challenge(&self) -> Option<&'static str> {
        Some("Basic realm=\"m2m\", charset=\"UTF-8\"")
    }
}
