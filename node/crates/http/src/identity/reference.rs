//! References to credentials, for connections and subscriptions that outlive the request that authenticated them.

use super::{Credentials, Digest, token};
use banyan_model::{Entity, Timestamp};
use banyan_program::clock;
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use std::{fmt, future::pending, sync::Arc, time::Duration};
use tokio::{sync::watch, time::sleep};

/// Longest sleep before the wall clock, which may be adjusted, is read again.
const CLOCK_CHECK: Duration = Duration::from_secs(600);

/// Truncated SHA-256 of a listed credential and its entity. All edges with that entry compute the same value.
pub(super) type Fingerprint = [u8; 16];

/// Names the credentials of a request without their secrets, so that any edge can check later whether they are still
/// valid. The default refers to nothing that can become invalid.
///
/// The text form has at most 100 characters: letters, digits and `-_.`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct CredentialRef {
    pub(super) token: Option<Digest>,
    /// A request can have both a listed certificate and a listed password or token.
    pub(super) listed: Vec<Fingerprint>,
    /// Expiry of the client certificate or the JWT.
    pub(super) expires: Option<Timestamp>,
    /// A credential of a device in the registry, with its entity. The text form omits the entity.
    device: Option<Box<(Fingerprint, Entity)>>,
}

impl CredentialRef {
    /// Parses the text form. Returns `None` if the text is malformed.
    pub fn parse(text: &str) -> Option<CredentialRef> {
        let mut reference = CredentialRef::default();
        for part in text.split_terminator('.') {
            let decode = |text| BASE64_URL_SAFE_NO_PAD.decode(text).ok();
            match part.split_at_checked(1)? {
                ("t", digest) => reference.token = Some(decode(digest)?.try_into().ok()?),
                ("l", fingerprint) => reference.listed.push(decode(fingerprint)?.try_into().ok()?),
                ("d", id) => {
                    reference.device = Some(Box::new((decode(id)?.try_into().ok()?, Entity(String::new()))))
                }
                ("e", time) => reference.expires = Some(Timestamp(time.parse().ok()?)),
                _ => return None,
            }
        }
        Some(reference)
    }

    /// Returns the digest of the cluster's token, if the request had one.
    pub fn token(&self) -> Option<Digest> {
        self.token
    }

    /// Returns a reference to a credential of a device in the registry instead, which keeps the certificate's expiry.
    #[must_use]
    pub fn of_device(self, id: [u8; 16], entity: Entity) -> CredentialRef {
        CredentialRef {
            expires: self.expires,
            device: Some(Box::new((id, entity))),
            ..CredentialRef::default()
        }
    }

    /// Returns a reference that also ends at this time.
    #[must_use]
    pub fn until(self, expires: Option<Timestamp>) -> CredentialRef {
        CredentialRef { expires: self.expires.into_iter().chain(expires).min(), ..self }
    }

    /// Completes a parsed reference with the entity that it belongs to.
    #[must_use]
    pub fn with_entity(mut self, entity: &Entity) -> CredentialRef {
        self.device.iter_mut().for_each(|device| device.1 = entity.clone());
        self
    }

    /// Returns the credential of a device in the registry and its entity, if the request had one.
    pub fn device(&self) -> Option<(&[u8; 16], &Entity)> {
        self.device.as_deref().map(|(id, entity)| (id, entity))
    }

    /// Returns true if the request had neither a token nor a credential from the list.
    pub fn is_unlisted(&self) -> bool {
        self.token.is_none() && self.listed.is_empty()
    }

    /// Returns true if the listed credentials are in `credentials` and the certificate has not expired. The caller
    /// checks [`CredentialRef::token`] and [`CredentialRef::device`] with the cluster.
    pub fn is_valid_in(&self, credentials: &Credentials) -> bool {
        self.listed.iter().all(|fingerprint| credentials.contains(fingerprint)) && !has_passed(self.expires)
    }
}

impl fmt::Display for CredentialRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let token = self.token.map(|digest| format!("t{}", BASE64_URL_SAFE_NO_PAD.encode(digest)));
        let listed = self.listed.iter().map(|listed| format!("l{}", BASE64_URL_SAFE_NO_PAD.encode(listed)));
        let expires = self.expires.map(|time| format!("e{}", time.0));
        let device = self.device().map(|(id, _)| format!("d{}", BASE64_URL_SAFE_NO_PAD.encode(id)));
        f.write_str(
            &token.into_iter().chain(listed).chain(device).chain(expires).collect::<Vec<_>>().join("."),
        )
    }
}

/// Reports when a credential becomes invalid. An idle watch sends no requests. The default watch never fires.
#[derive(Clone, Default)]
pub struct CredentialWatch(Option<Arc<Watched>>);

/// The state of a credential that the cluster stores.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Validity {
    /// It is valid until it expires, if it does.
    Until(Option<Timestamp>),
    /// It is no longer valid.
    Ended,
}

struct Watched {
    credential: CredentialRef,
    credentials: watch::Receiver<Arc<Credentials>>,
    stored: Option<watch::Receiver<Validity>>,
}

impl CredentialWatch {
    /// Watches a credential. `credentials` has the current list, and `stored` the state of the cluster's token or the
    /// device's credential.
    pub fn new(
        credential: CredentialRef,
        credentials: watch::Receiver<Arc<Credentials>>,
        stored: Option<watch::Receiver<Validity>>,
    ) -> CredentialWatch {
        CredentialWatch(Some(Arc::new(Watched { credential, credentials, stored })))
    }

    /// Returns true if the credential is no longer valid.
    pub fn has_ended(&self) -> bool {
        self.0.as_deref().is_some_and(|Watched { credential, credentials, stored }| {
            let has_ended = |stored: &watch::Receiver<Validity>| match *stored.borrow() {
                Validity::Until(expires) => has_passed(expires),
                Validity::Ended => true,
            };
            stored.as_ref().is_some_and(has_ended) || !credential.is_valid_in(&credentials.borrow())
        })
    }

    /// Returns true if the credential has reached the end of its lifetime, and was not revoked.
    pub fn has_expired(&self) -> bool {
        self.0.as_deref().is_some_and(|Watched { credential, stored, .. }| {
            match stored.as_ref().map_or(Validity::Until(None), |stored| *stored.borrow()) {
                Validity::Until(expires) => has_passed(expires) || has_passed(credential.expires),
                Validity::Ended => false,
            }
        })
    }

    /// Resolves when the credential is no longer valid. It is safe to cancel and to call again.
    pub async fn ended(&self) {
        let Some(Watched { credential, credentials, stored }) = self.0.as_deref() else {
            return pending().await;
        };
        let listed = (!credential.listed.is_empty()).then_some(credentials);
        let delisted = until(listed, |credentials| !credential.is_valid_in(credentials));
        let mut delisted = std::pin::pin!(delisted);
        loop {
            let validity = stored.as_ref().map_or(Validity::Until(None), |stored| *stored.borrow());
            let Validity::Until(expires) = validity else { return };
            tokio::select! {
                () = until(stored.as_ref(), |current| *current != validity) => {}
                () = &mut delisted => return,
                () = expiry(expires.into_iter().chain(credential.expires).min()) => return,
            }
        }
    }

    /// Returns false for the default, which watches nothing.
    pub(crate) fn is_active(&self) -> bool {
        self.0.is_some()
    }
}

impl fmt::Debug for CredentialWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CredentialWatch")
    }
}

fn has_passed(time: Option<Timestamp>) -> bool {
    time.is_some_and(|time| time.0 <= clock::now_ms())
}

/// Resolves when the wall clock reaches the expiry of a credential; never if it has none.
pub async fn expiry(expires: Option<Timestamp>) {
    let Some(expires) = expires else { return pending().await };
    while let Ok(left @ 1..) = u64::try_from(expires.0.saturating_sub(clock::now_ms())) {
        sleep(Duration::from_millis(left).min(CLOCK_CHECK)).await;
    }
}

/// Resolves when the value meets the condition. A sender that is dropped because the edge stops invalidates nothing.
async fn until<T>(receiver: Option<&watch::Receiver<T>>, condition: impl FnMut(&T) -> bool) {
    let Some(mut receiver) = receiver.cloned() else { return pending().await };
    let is_met = receiver.wait_for(condition).await.is_ok();
    if !is_met {
        pending().await
    }
}

/// Returns the fingerprint of an entry. `kind` distinguishes users, tokens and certificates.
pub(super) fn fingerprint(kind: &str, name: &[u8], secret: &str, entity: &Entity) -> Fingerprint {
    let mut input = Vec::new();
    for field in [kind.as_bytes(), name, secret.as_bytes(), entity.0.as_bytes()] {
        input.extend_from_slice(&(field.len() as u64).to_be_bytes());
        input.extend_from_slice(field);
    }
    let digest = token::sha256(&input);
    std::array::from_fn(|at| digest[at])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{Claims, Credential, Field, Secret};
    use banyan_model::Scl;
    use banyan_net::Peer;
    use futures_util::FutureExt;

    const METER: &str = "/m2m/applications/meter";

    fn list(password: &str, entity: &str) -> Arc<Credentials> {
        let scl = Scl {
            id: "nscl".to_owned(),
            base: "/m2m".to_owned(),
            authorities: Vec::new(),
            founded_at: Timestamp(0),
        };
        let password = Secret(password.to_owned());
        let entry = Credential::Basic { user: "u".to_owned(), password, entity: entity.to_owned() };
        Arc::new(Credentials::new(scl, vec![entry]).unwrap())
    }

    /// Returns the reference of a request with the user `u` and the password `p`.
    fn reference(credentials: &Credentials) -> CredentialRef {
        let address = ([127, 0, 0, 1], 1).into();
        let peer = Peer { address, certificates: Vec::new(), secure: true, session: None };
        let claims = Claims { authorization: Field::Text("Basic dTpw"), ..Claims::default() };
        credentials.reference(&peer, &claims, &Entity(METER.to_owned()))
    }

    #[tokio::test]
    async fn a_watch_ends_when_the_password_or_the_entity_changes() {
        for (password, entity, ends) in [("p", METER, false), ("q", METER, true), ("p", "/m2m", true)] {
            let (sender, receiver) = watch::channel(list("p", METER));
            let credential = reference(&sender.borrow());
            let watch = CredentialWatch::new(credential, receiver, None);
            assert!(!watch.has_ended());
            sender.send_replace(list(password, entity));
            drop(sender);
            assert_eq!(watch.has_ended(), ends, "{password} for {entity}");
            assert_eq!(watch.ended().now_or_never().is_some(), ends, "{password} for {entity}");
        }
    }

    #[test]
    fn a_password_that_changed_after_the_login_yields_an_invalid_reference() {
        let changed = list("q", METER);
        assert!(!reference(&changed).is_valid_in(&changed));
    }

    #[tokio::test]
    async fn a_watch_ends_when_the_certificate_expires() {
        let (_sender, receiver) = watch::channel(list("p", METER));
        let expires = Some(Timestamp(clock::now_ms() + 20));
        let watch = CredentialWatch::new(CredentialRef { expires, ..Default::default() }, receiver, None);
        tokio::time::timeout(Duration::from_secs(10), watch.ended()).await.unwrap();
        assert!(watch.has_ended());
    }

    #[test]
    fn a_reference_survives_its_text_form() {
        let expires = Some(Timestamp(253_402_300_799_000));
        let longest =
            CredentialRef { token: Some([255; 32]), listed: vec![[251; 16]], expires, device: None };
        let device = longest.clone().of_device([7; 16], Entity(String::new()));
        for reference in [CredentialRef::default(), device, reference(&list("p", METER)), longest] {
            let text = reference.to_string();
            assert!(text.len() <= 100, "{text}");
            assert_eq!(CredentialRef::parse(&text), Some(reference));
        }
        for text in [".", "x", "t", "lAAAA", "e1x", "é"] {
            assert_eq!(CredentialRef::parse(text), None, "{text}");
        }
    }
}
