//! Sealing with AES-256-GCM; the random nonce precedes the ciphertext. The secret's owner is the associated data, so
//! that a record cannot be moved to another owner.

use super::kek::Secret;
use aws_lc_rs::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hmac,
};
use banyan_model::security::KeyRef;
use zeroize::Zeroizing;

/// A record could not be opened: it was changed, or sealed with another key or for another owner.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("decryption failed: the record was modified, or was encrypted with another key or for another owner")]
pub(super) struct SealError;

fn cipher(key: &[u8; 32]) -> Result<LessSafeKey, SealError> {
    Ok(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).map_err(|_| SealError)?))
}

/// Seals 32 bytes for `owner`.
pub(super) fn seal(key: &[u8; 32], owner: &[u8], secret: &[u8; 32]) -> Result<Vec<u8>, SealError> {
    seal_bytes(key, owner, secret)
}

/// Like [`seal`], for a secret of any length.
pub(super) fn seal_bytes(key: &[u8; 32], owner: &[u8], secret: &[u8]) -> Result<Vec<u8>, SealError> {
    let nonce: [u8; NONCE_LEN] = rand::random();
    let mut text = Zeroizing::new(secret.to_vec());
    let sealing = cipher(key)?;
    let nonced = Nonce::assume_unique_for_key(nonce);
    let tag =
        sealing.seal_in_place_separate_tag(nonced, Aad::from(owner), &mut text).map_err(|_| SealError)?;
    Ok([&nonce, text.as_slice(), tag.as_ref()].concat())
}

/// Opens a secret that was sealed for `owner`.
pub(super) fn open(key: &[u8; 32], owner: &[u8], sealed: &[u8]) -> Result<Secret, SealError> {
    let opened = open_bytes(key, owner, sealed)?;
    Ok(Secret::new(opened.as_slice().try_into().map_err(|_| SealError)?))
}

/// Like [`open`], for a secret of any length.
pub(super) fn open_bytes(
    key: &[u8; 32],
    owner: &[u8],
    sealed: &[u8],
) -> Result<Zeroizing<Vec<u8>>, SealError> {
    let (nonce, text) = sealed.split_first_chunk::<NONCE_LEN>().ok_or(SealError)?;
    let mut text = Zeroizing::new(text.to_vec());
    let nonce = Nonce::assume_unique_for_key(*nonce);
    let length = cipher(key)?.open_in_place(nonce, Aad::from(owner), &mut text).map_err(|_| SealError)?.len();
    text.truncate(length);
    Ok(text)
}

/// Identifies a key without revealing anything about it to readers who lack the data key.
pub(super) fn fingerprint(data_key: &[u8; 32], secret: &[u8; 32]) -> Vec<u8> {
    let own = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, data_key), b"banyan key fingerprint v1");
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, own.as_ref()), secret).as_ref().to_vec()
}

/// Returns the owner with which a key is sealed.
pub(super) fn owner(key: &KeyRef) -> Vec<u8> {
    key.to_string().into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_opens_only_with_the_same_key_and_owner() {
        let key = [1; 32];
        let secret = [2; 32];
        let sealed = seal(&key, b"kmr/a/1", &secret).expect("seals");
        assert_eq!(*open(&key, b"kmr/a/1", &sealed).expect("opens"), secret);
        assert_ne!(sealed, seal(&key, b"kmr/a/1", &secret).expect("seals"), "another nonce");
        assert!(!sealed.windows(4).any(|four| four == [2; 4]));

        assert_eq!(open(&key, b"kmr/a/2", &sealed).err(), Some(SealError), "moved to another owner");
        assert_eq!(open(&[3; 32], b"kmr/a/1", &sealed).err(), Some(SealError));
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert_eq!(open(&key, b"kmr/a/1", &changed).err(), Some(SealError), "byte {at}");
        }
        for end in 0..sealed.len() {
            assert_eq!(open(&key, b"kmr/a/1", &sealed[..end]).err(), Some(SealError));
        }
    }
}
