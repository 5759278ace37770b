//! Key references. The keys themselves are bytes and need no conversion.

use super::ConversionError;
use crate::v1::{self, key_ref::Kind};
use banyan_model::security::{KeyRef, M2mNodeId};
use std::fmt;

impl From<&KeyRef> for v1::KeyRef {
    fn from(key: &KeyRef) -> v1::KeyRef {
        let kind = match key {
            KeyRef::Kmr { node, index } => {
                Kind::Kmr(v1::KmrRef { node: node.0.to_vec().into(), index: *index })
            }
            KeyRef::Kmc { connection, index } => {
                Kind::Kmc(v1::KmcRef { connection: *connection, index: *index })
            }
            KeyRef::Certificate(digest) => Kind::Certificate(digest.to_vec().into()),
        };
        v1::KeyRef { kind: Some(kind) }
    }
}

impl fmt::Debug for v1::ResolvedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let v1::ResolvedKey { key, scl_id, .. } = self;
        f.debug_struct("ResolvedKey").field("key", key).field("scl_id", scl_id).finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::Bootstrap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let v1::Bootstrap { node, source, .. } = self;
        f.debug_struct("Bootstrap").field("node", node).field("source", source).finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::OpenConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let v1::OpenConnection { node, kmr_index, source, .. } = self;
        let mut debug = f.debug_struct("OpenConnection");
        debug.field("node", node).field("kmr_index", kmr_index).field("source", source);
        debug.finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::ProvisionedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let v1::ProvisionedKey { node, index, .. } = self;
        f.debug_struct("ProvisionedKey").field("node", node).field("index", index).finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::RotatedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RotatedKey").field("index", &self.index).finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::DeviceValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = if self.is_secret { "***" } else { &self.value };
        f.debug_struct("DeviceValue").field("key", &self.key).field("value", &value).finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::OpenedSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenedSecrets").field("values", &self.values).finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::OpenedValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenedValue").field("key", &self.key).finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::DtlsSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DtlsSecrets").finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::DeviceSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeviceSecret").finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::AccountSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AccountSecret").finish_non_exhaustive()
    }
}

/// Reads a key reference.
///
/// # Errors
/// [`ConversionError`].
pub fn key_ref(key: Option<v1::KeyRef>) -> Result<KeyRef, ConversionError> {
    match key.and_then(|key| key.kind).ok_or(ConversionError::Missing("key"))? {
        Kind::Kmr(v1::KmrRef { node, index }) => Ok(KeyRef::Kmr { node: node_id(&node)?, index }),
        Kind::Kmc(v1::KmcRef { connection, index }) => Ok(KeyRef::Kmc { connection, index }),
        Kind::Certificate(digest) => {
            let digest = digest.as_ref().try_into().map_err(|_| ConversionError::Missing("certificate"))?;
            Ok(KeyRef::Certificate(digest))
        }
    }
}

/// Reads an M2M-Node-ID.
///
/// # Errors
/// [`ConversionError`] if the ID is not 16 bytes long.
pub fn node_id(bytes: &[u8]) -> Result<M2mNodeId, ConversionError> {
    bytes.try_into().map(M2mNodeId).map_err(|_| ConversionError::Missing("M2M-Node-ID"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_references_round_trip() {
        let node = M2mNodeId([7; 16]);
        for key in [
            KeyRef::Kmr { node, index: 3 },
            KeyRef::Kmc { connection: u64::MAX, index: 1 },
            KeyRef::Certificate([9; 32]),
        ] {
            assert_eq!(key_ref(Some((&key).into())).expect("whole"), key);
        }
        assert!(key_ref(None).is_err());
        let short = v1::KmrRef { node: vec![1; 15].into(), index: 1 };
        assert!(key_ref(Some(v1::KeyRef { kind: Some(Kind::Kmr(short)) })).is_err());
    }

    #[test]
    fn secrets_are_not_shown() {
        let secret: bytes::Bytes = vec![0xAB; 32].into();
        let shown = format!(
            "{:?} {:?} {:?}",
            v1::ResolvedKey { secret: secret.clone(), ..Default::default() },
            v1::Bootstrap { kmr: secret.clone(), ..Default::default() },
            v1::OpenConnection { kmc: secret.clone(), ..Default::default() },
        );
        let shown = format!(
            "{shown} {:?} {:?} {:?}",
            v1::DeviceSecret { password: "171".to_owned(), key: secret.clone(), hash: String::new() },
            v1::ProvisionedKey { kmr: secret.clone(), ..Default::default() },
            v1::RotatedKey { kmr: secret, ..Default::default() },
        );
        assert!(!shown.contains("171") && !shown.to_lowercase().contains("ab, ") && !shown.contains("xab"));
    }
}
