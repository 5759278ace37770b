//! Passwords of managed devices, made from their root keys (decision 55).

use aws_lc_rs::hmac;
use data_encoding::HEXLOWER;
use zeroize::Zeroizing;

/// Octets of a password: each is two characters.
const OCTETS: usize = 16;

/// Returns the password by which the owner of a root key logs in as a managed device. It does not tell the key.
pub fn device_password(root_key: &[u8]) -> String {
    HEXLOWER.encode(&device_key(root_key))
}

/// Returns the octets that the password spells, which are its pre-shared key for DTLS.
pub fn device_key(root_key: &[u8]) -> Zeroizing<Vec<u8>> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, root_key);
    let tag = hmac::sign(&key, b"device management");
    Zeroizing::new(tag.as_ref()[..OCTETS].to_vec())
}

/// Returns the alias of a node that proves itself by a certificate with this commonName.
pub fn certificate_alias(common_name: &str) -> String {
    format!("certificate {common_name}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_stays_the_same_in_every_release() {
        assert_eq!(device_password(&[7; 32]), "4b9c56e3b4cf8f8632997cff9793cbea");
    }
}
