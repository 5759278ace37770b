//! Maps client certificates on mIa to entities.
//!
//! The operator's list takes precedence; otherwise a URI in subjectAltName can name an application of this SCL. A
//! certificate for another role (node, edge, mId device) is always rejected here. A certificate that names no entity
//! does not authenticate the client, so the request needs another credential.

use super::{
    CredentialError,
    reference::{Fingerprint, fingerprint},
};
use banyan_model::{Entity, Refusal, Scl, StatusCode, Uri, security::M2mNodeId};
use banyan_net::tls::certificate;
use rustls::pki_types::CertificateDer;
use std::collections::HashMap;

const KIND: &str = "certificate";
const APPLICATION_URN: &str = "urn:banyan:app:";

/// The operator's list of certificates.
#[derive(Debug, Default)]
pub(super) struct Certificates {
    by_digest: HashMap<[u8; 32], Entity>,
    by_name: HashMap<String, Entity>,
    /// Lower-case DNS names in certificates of other roles.
    pub(super) other_roles: Vec<String>,
}

impl Certificates {
    /// Adds a certificate. `subject` is its SHA-256 in hexadecimal digits, with or without colons, or its commonName.
    /// Returns the fingerprint of the entry.
    pub(super) fn add(
        &mut self,
        at: usize,
        subject: &str,
        entity: Entity,
    ) -> Result<Fingerprint, CredentialError> {
        let (entry, before) = match certificate::fingerprint(subject) {
            Some(digest) => (fingerprint(KIND, &digest, "", &entity), self.by_digest.insert(digest, entity)),
            None => (
                fingerprint(KIND, subject.as_bytes(), "", &entity),
                self.by_name.insert(subject.to_owned(), entity),
            ),
        };
        match before {
            None => Ok(entry),
            Some(_) => Err(CredentialError::CertificateTwice { at }),
        }
    }

    /// Returns the fingerprint of the entry that maps a certificate to `entity`; `None` if the request needs no entry.
    /// `is_sole_proof`: the request has no password or token.
    pub(super) fn entry(
        &self,
        scl: &Scl,
        leaf: &CertificateDer<'_>,
        entity: &Entity,
        is_sole_proof: bool,
    ) -> Option<Fingerprint> {
        let digest = certificate::sha256(leaf);
        let by_digest = fingerprint(KIND, &digest, "", entity);
        if self.by_digest.contains_key(&digest) {
            return Some(by_digest);
        }
        let name = certificate::common_name(leaf).ok().flatten();
        if let Some(name) = name.filter(|name| self.by_name.contains_key(name)) {
            return Some(fingerprint(KIND, name.as_bytes(), "", entity));
        }
        // If the certificate itself does not name the entity, its list entry was deleted after the request was
        // identified. Return a fingerprint that is not in the list, so that the credential counts as invalid.
        let names_entity = self.entity(scl, leaf).is_ok_and(|named| named.as_ref() == Some(entity));
        (is_sole_proof && !names_entity).then_some(by_digest)
    }

    /// Returns the entity of a certificate; `None` if it names none.
    pub(super) fn entity(&self, scl: &Scl, leaf: &CertificateDer<'_>) -> Result<Option<Entity>, Refusal> {
        let unreadable = |_| forbidden("certificate: failed to parse the client certificate");
        let uris = certificate::uris(leaf).map_err(unreadable)?;
        let names = certificate::dns_names(leaf).map_err(unreadable)?;
        if names.iter().any(|name| self.other_roles.contains(name)) || uris.iter().any(|uri| is_device(uri)) {
            return Err(forbidden(
                "certificate: belongs to a node, an edge or a device, not to an application",
            ));
        }
        let listed = match self.by_digest.get(&certificate::sha256(leaf)) {
            Some(entity) => Some(entity),
            None => {
                certificate::common_name(leaf).map_err(unreadable)?.and_then(|name| self.by_name.get(&name))
            }
        };
        if let Some(entity) = listed {
            return Ok(Some(entity.clone()));
        }
        let mut entities = uris.iter().filter_map(|uri| application(scl, uri));
        let first = entities.next();
        if entities.all(|other| Some(&other) == first.as_ref()) {
            Ok(first)
        } else {
            Err(forbidden("certificate: names more than one application"))
        }
    }
}

/// Returns the application of this SCL that a URI names.
fn application(scl: &Scl, uri: &str) -> Option<Entity> {
    let entity = match uri.strip_prefix(APPLICATION_URN) {
        Some(id) if !id.is_empty() => scl.normalise(&format!("{}/applications/{id}", scl.base)),
        Some(_) => return None,
        None if Uri::parse(uri).is_some_and(|uri| uri.is_http()) => scl.normalise(uri),
        None => return None,
    };
    let path = scl.local_path(&entity.0)?;
    matches!(path.segments(), [collection, _] if collection == "applications").then_some(entity)
}

/// True for `urn:...:<M2M-Node-ID>`.
fn is_device(uri: &str) -> bool {
    let node = uri.strip_prefix("urn:").filter(|_| !uri.starts_with(APPLICATION_URN));
    node.and_then(|rest| M2mNodeId::parse(rest.rsplit(':').next()?)).is_some()
}

fn forbidden(info: &str) -> Refusal {
    Refusal::new(StatusCode::Forbidden, info)
}
