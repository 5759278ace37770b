//! The bootstrap key of an LwM2M device, with which it fetches the key for its server (docs/lwm2m.md).
//!
//! A DTLS server must choose a key by its identity, so a new key comes with a new identity: the device's own, followed by a tag
//! that names the key.

use crate::secrets::{self, identity_of_user};
use banyan_proto::v1;
use data_encoding::HEXLOWER;

const SEPARATOR: u8 = b'~';
const TAG_BYTES: usize = 4;

/// Returns the identity under which a device uses the secret with this digest.
pub fn tagged_identity(user: &str, digest: &[u8]) -> Vec<u8> {
    let tag = HEXLOWER.encode(&digest[..digest.len().min(TAG_BYTES)]);
    [&identity_of_user(user)[..], &[SEPARATOR], tag.as_bytes()].concat()
}

/// Returns the user of an identity that has the form of [`tagged_identity`].
pub fn tagged_user(identity: &[u8]) -> Option<String> {
    let (own, tag) = identity.split_last_chunk::<{ 2 * TAG_BYTES }>()?;
    let own = own.strip_suffix(&[SEPARATOR]).filter(|_| HEXLOWER.decode(tag).is_ok())?;
    Some(secrets::user_of_identity(own))
}

/// Returns true if a device has a new key that it has yet to fetch with its bootstrap key.
pub(crate) fn has_pending_key(record: &v1::DeviceRecord) -> bool {
    record.sends_next && record.bootstrap.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tagged_identity_names_its_user() {
        assert_eq!(tagged_identity("meter", &[0xab, 1, 2, 3, 4]), b"meter~ab010203");
        for user in ["meter", "a~00000000", "hex:00ff17"] {
            assert_eq!(tagged_user(&tagged_identity(user, &[7; 16])).as_deref(), Some(user));
        }
        for identity in ["meter", "meter-ab010203", "meter~ab01020x", "ab010203"] {
            assert_eq!(tagged_user(identity.as_bytes()), None, "{identity}");
        }
    }
}
