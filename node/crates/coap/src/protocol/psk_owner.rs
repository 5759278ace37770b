//! The owner of a pre-shared key, which a DTLS session authenticates.

use banyan_model::{
    Timestamp,
    security::{KeyRef, M2mNodeId},
};
use zeroize::Zeroizing;

/// The owner of a pre-shared key.
#[derive(Clone)]
pub struct PskOwner {
    /// The identity that names the key.
    pub identity: Vec<u8>,
    /// The key.
    pub key: Zeroizing<Vec<u8>>,
    /// The entity that the key authenticates: a URI or a local path.
    pub entity: String,
    /// For a key that the cluster can revoke: the key from which it is derived, that key's M2M node, and its expiry.
    pub origin: Option<(KeyRef, M2mNodeId, Timestamp)>,
}

impl PskOwner {
    pub(crate) fn has_expired(&self, now_ms: i64) -> bool {
        self.origin.as_ref().is_some_and(|(.., expiry)| expiry.0 <= now_ms)
    }
}
