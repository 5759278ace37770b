//! The identities used on mId: the id of a D/G M2M Node, the names of its keys, and the PSK identity by which a TLS
//! peer names its key (TS 102 690 clause 8). The PSK identity format is specific to Banyan, because no public document
//! defines one.
//!
//! These types only contain names, never keys.

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use std::fmt;

/// Length of Kmr and Kmc in bytes.
pub const KEY_OCTETS: usize = 32;
/// Maximum length of a PSK identity in bytes (RFC 4279 5.3).
pub const IDENTITY_OCTETS_MAX: usize = 128;

/// Prefix of every bearer token that the cluster issues.
pub const TOKEN_PREFIX: &str = "bny_";
/// Number of base64url characters after the prefix: 256 random bits.
pub const TOKEN_CHARACTERS: usize = 43;

/// Decodes hexadecimal digits of either case into the caller's buffer, which the caller must wipe if the bytes are
/// secret. Returns false if the text has the wrong length or an invalid digit; the buffer may then be partly filled.
#[must_use]
pub fn read_hex(text: &str, into: &mut [u8]) -> bool {
    text.len() == 2 * into.len() && HEXLOWER_PERMISSIVE.decode_mut(text.as_bytes(), into).is_ok()
}

/// M2M-Node-ID: 16 bytes (`securityM2MNodeId`), written as 32 lower-case hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct M2mNodeId(pub [u8; 16]);

impl M2mNodeId {
    /// Reads 32 hexadecimal digits of either case.
    pub fn parse(text: &str) -> Option<M2mNodeId> {
        let mut id = [0; 16];
        read_hex(text, &mut id).then_some(M2mNodeId(id))
    }
}

impl fmt::Display for M2mNodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl fmt::Debug for M2mNodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The key that a session was established with.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum KeyRef {
    /// A node's M2M Root Key, identified by `securityKmrIndex`.
    Kmr {
        /// The node that the key belongs to.
        node: M2mNodeId,
        /// The index of the root key.
        index: u32,
    },
    /// The M2M Connection Key of a service connection (`securityConnectionId`), identified by `securityKmcIndex`.
    Kmc {
        /// The connection.
        connection: u64,
        /// The index of the key.
        index: u32,
    },
    /// A certificate, identified by its SHA-256 digest.
    Certificate([u8; 32]),
}

impl fmt::Display for KeyRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            KeyRef::Kmr { node, index } => write!(f, "kmr/{node}/{index}"),
            KeyRef::Kmc { connection, index } => write!(f, "kmc/{connection:016x}/{index}"),
            KeyRef::Certificate(digest) => write!(f, "certificate/{}", HEXLOWER.encode_display(digest)),
        }
    }
}

/// A PSK identity as issued by Banyan: `kmr/<node>/<index>@<mas>` or `kmc/<connection>/<index>@<nscl>`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PskIdentity {
    /// [`KeyRef::Kmr`] or [`KeyRef::Kmc`].
    pub key: KeyRef,
    /// The FQDN of the MAS or NSCL that has the key.
    pub authority: String,
}

impl PskIdentity {
    /// Parses an identity of this form. Only lower-case hexadecimal digits and numbers without leading zeros are
    /// accepted, so that each key has one name.
    pub fn parse(text: &str) -> Option<PskIdentity> {
        if text.len() > IDENTITY_OCTETS_MAX {
            return None;
        }
        let (name, authority) = text.split_once('@')?;
        let mut parts = name.split('/');
        let (kind, owner, index, None) = (parts.next()?, parts.next()?, parts.next()?, parts.next()) else {
            return None;
        };
        let index: u32 = index.parse().ok()?;
        let key = match kind {
            "kmr" => KeyRef::Kmr { node: M2mNodeId::parse(owner)?, index },
            "kmc" => KeyRef::Kmc { connection: u64::from_str_radix(owner, 16).ok()?, index },
            _ => return None,
        };
        let identity = PskIdentity { key, authority: authority.to_owned() };
        (!authority.is_empty() && identity.to_string() == text).then_some(identity)
    }
}

impl fmt::Display for PskIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.key, self.authority)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_has_one_spelling() {
        for text in [
            "kmr/000102030405060708090a0b0c0d0e0f/7@mas.example.com",
            "kmc/00000000000000ff/1@nscl.example.com",
        ] {
            assert_eq!(PskIdentity::parse(text).map(|identity| identity.to_string()).as_deref(), Some(text));
        }
        for text in [
            "kmr/000102030405060708090A0B0C0D0E0F/7@mas",
            "kmr/000102030405060708090a0b0c0d0e0f/07@mas",
            "kmr/000102030405060708090a0b0c0d0e0f/+7@mas",
            "kmr/000102030405060708090a0b0c0d0e0f/4294967296@mas",
            "kmr/000102030405060708090a0b0c0d0e/7@mas",
            "kmc/ff/1@nscl",
            "kmc/00000000000000ff/1@",
            "kmc/00000000000000ff/1",
            "kma/00000000000000ff/1@nscl",
            "kmc/00000000000000ff/1/2@nscl",
            "",
        ] {
            assert_eq!(PskIdentity::parse(text), None, "{text}");
        }
        let long = format!("kmc/00000000000000ff/1@{}", "n".repeat(IDENTITY_OCTETS_MAX));
        assert_eq!(PskIdentity::parse(&long), None);
    }

    #[test]
    fn a_node_id_is_read_in_either_case_and_written_in_one() {
        let id = M2mNodeId::parse("000102030405060708090A0B0C0D0E0F").expect("32 digits");
        assert_eq!(id.to_string(), "000102030405060708090a0b0c0d0e0f");
        assert_eq!(M2mNodeId::parse("+00102030405060708090a0b0c0d0e0f"), None);
        for text in ["0\u{e9}0", "0a0", "0a0b0c", "0a0g", " 0a0", "0a0\n", "0x0a"] {
            assert!(!read_hex(text, &mut [0; 2]), "{text:?}");
        }
    }
}
