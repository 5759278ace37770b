//! The owner of a pre-shared key, which a DTLS session authenticates.

use banyan_model::{
    Timestamp,
    security::{KeyRef, M2mNodeId},
};
use zeroize::Zeroizing;

/// The owner of a pre-shared key, or of the certificate of a DTLS session.
#[derive(Clone)]
pub struct PskOwner {
    /// The identity that names the key.
    pub identity: Vec<u8>,
    /// The key. It is empty for a certificate.
    pub key: Zeroizing<Vec<u8>>,
    /// The entity that the key authenticates: a URI or a local path.
    pub entity: String,
    /// For a key that the cluster can revoke: the key from which it is derived, that key's M2M node, and its expiry.
    pub origin: Option<(KeyRef, M2mNodeId, Timestamp)>,
}

impl PskOwner {
    /// Returns true for a key from the settings or the credentials file.
    pub(crate) fn has_listed_key(&self) -> bool {
        self.origin.is_none() && !self.key.is_empty()
    }

    /// Returns true if both have the same key and authenticate the same entity.
    pub(crate) fn is_same(&self, other: &PskOwner) -> bool {
        self.key == other.key && self.entity == other.entity
    }

    pub(crate) fn has_expired(&self, now_ms: i64) -> bool {
        self.origin.as_ref().is_some_and(|(.., expiry)| expiry.0 <= now_ms)
    }
}
