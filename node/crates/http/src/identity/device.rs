//! Passwords of managed devices, derived from their root keys (decision 55).

use aws_lc_rs::hmac;
use data_encoding::HEXLOWER;
use zeroize::Zeroizing;

/// Length of a password in bytes, before hex encoding.
const KEY_BYTES: usize = 16;

/// Returns the password with which the owner of a root key authenticates as a managed device. The password does not
/// reveal the key.
pub fn device_password(root_key: &[u8]) -> String {
    HEXLOWER.encode(&device_key(root_key))
}

/// Returns the password as raw bytes, which are the device's pre-shared key for DTLS.
pub fn device_key(root_key: &[u8]) -> Zeroizing<Vec<u8>> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, root_key);
    let tag = hmac::sign(&key, b"device management");
    Zeroizing::new(tag.as_ref()[..KEY_BYTES].to_vec())
}

/// Returns the alias of an M2M node that authenticates with a certificate with this commonName.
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
