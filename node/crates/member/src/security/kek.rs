//! The key-encryption key: it wraps the data key, which seals all other keys.
//!
//! This implementation reads it from files, which may come from a Kubernetes Secret. Another implementation of
//! [`KeyEncryption`] could use a key that never leaves an external key management service.

use super::seal;
use aws_lc_rs::digest::{SHA256, digest};
use banyan_model::security::read_hex;
use base64::{Engine, prelude::BASE64_STANDARD};
use std::{
    fs, io,
    path::{Path, PathBuf},
};
use zeroize::Zeroizing;

/// A 32-byte key, wiped on drop.
pub(super) type Secret = Zeroizing<[u8; 32]>;

/// Wraps and unwraps the data key.
pub trait KeyEncryption: Send + Sync + 'static {
    /// Returns the id of the current wrapping key; data keys wrapped with another one are wrapped again.
    fn id(&self) -> Vec<u8>;

    /// Wraps a data key with the current key.
    ///
    /// # Errors
    /// The reason, for the log.
    fn wrap(&self, data_key: &[u8; 32]) -> Result<Vec<u8>, String>;

    /// Unwraps a data key that the key `id` has wrapped.
    ///
    /// # Errors
    /// The reason, for the log: the key `id` is unknown here, or another key was used.
    fn unwrap(&self, id: &[u8], wrapped: &[u8]) -> Result<Zeroizing<[u8; 32]>, String>;
}

/// Key-encryption keys from files: the first wraps, the others only unwrap.
pub struct FileKeys {
    keys: Vec<(Vec<u8>, Secret)>,
}

/// Reason why a key-encryption key is unusable.
#[derive(Debug, thiserror::Error)]
pub enum KekError {
    /// The file could not be read.
    #[error("cannot read {}", file.display())]
    Read {
        /// The file.
        file: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The file has no valid key.
    #[error("{} must contain a 32-byte key in hexadecimal or Base64", file.display())]
    Form {
        /// The file.
        file: PathBuf,
    },
}

impl FileKeys {
    /// Reads all files.
    ///
    /// # Errors
    /// [`KekError`].
    pub fn read(newest: &Path, older: &[PathBuf]) -> Result<FileKeys, KekError> {
        let files = std::iter::once(newest).chain(older.iter().map(PathBuf::as_path));
        let keys = files.map(|file| read(file).map(named)).collect::<Result<_, _>>()?;
        Ok(FileKeys { keys })
    }

    /// Creates a key that lives as long as this process, for data that is discarded with it.
    pub fn of_this_process() -> FileKeys {
        FileKeys { keys: vec![named(Secret::new(rand::random()))] }
    }
}

fn named(key: Secret) -> (Vec<u8>, Secret) {
    (digest(&SHA256, key.as_ref()).as_ref()[..8].to_vec(), key)
}

/// Reads a 32-byte secret, encoded as hexadecimal digits or Base64.
///
/// # Errors
/// [`KekError`].
fn read(file: &Path) -> Result<Secret, KekError> {
    let text = fs::read_to_string(file).map_err(|source| KekError::Read { file: file.to_owned(), source })?;
    let text = Zeroizing::new(text);
    let text = text.trim_start_matches('\u{feff}').trim();
    let mut key = Secret::default();
    if read_hex(text, key.as_mut()) {
        return Ok(key);
    }
    let form = || KekError::Form { file: file.to_owned() };
    let bytes = Zeroizing::new(BASE64_STANDARD.decode(text).map_err(|_| form())?);
    if bytes.len() != key.len() {
        return Err(form());
    }
    key.copy_from_slice(&bytes);
    Ok(key)
}

impl KeyEncryption for FileKeys {
    fn id(&self) -> Vec<u8> {
        self.keys.first().map(|(id, _)| id.clone()).unwrap_or_default()
    }

    fn wrap(&self, data_key: &[u8; 32]) -> Result<Vec<u8>, String> {
        let (id, key) = self.keys.first().ok_or("there is no key-encryption key")?;
        seal::seal(key, id, data_key).map_err(|error| error.to_string())
    }

    fn unwrap(&self, id: &[u8], wrapped: &[u8]) -> Result<Secret, String> {
        let entry = self.keys.iter().find(|(known, _)| known == id);
        let (id, key) =
            entry.ok_or("the data key was wrapped with a key-encryption key that this node does not have")?;
        seal::open(key, id, wrapped).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_read_in_either_encoding_and_unwraps_only_with_the_matching_id() {
        let dir = tempfile::tempdir().expect("writable");
        let file = |name: &str, text: &str| {
            let file = dir.path().join(name);
            fs::write(&file, text).expect("writable");
            file
        };
        let hex = "ab".repeat(32);
        let base64 = BASE64_STANDARD.encode([0xAB; 32]);
        let one = FileKeys::read(&file("hex", &format!("{hex}\n")), &[]).expect("sound");
        let same = FileKeys::read(&file("base64", &base64), &[]).expect("sound");
        let other = FileKeys::read(&file("other", &"01".repeat(32)), &[file("old", &hex)]).expect("sound");
        assert_eq!(one.id(), same.id());
        let from_windows =
            FileKeys::read(&file("windows", &format!("\u{feff}{hex}\r\n")), &[]).expect("sound");
        assert_eq!(one.id(), from_windows.id());
        assert_ne!(one.id(), other.id());

        let wrapped = one.wrap(&[7; 32]).expect("wraps");
        assert_eq!(*same.unwrap(&one.id(), &wrapped).expect("the same key"), [7; 32]);
        assert_eq!(*other.unwrap(&one.id(), &wrapped).expect("as its older key"), [7; 32]);
        assert!(other.unwrap(&other.id(), &wrapped).is_err());
        assert!(one.unwrap(b"unknown!", &wrapped).is_err());

        for text in ["", "abcd", &"zz".repeat(32), &BASE64_STANDARD.encode([1; 31])] {
            assert!(matches!(FileKeys::read(&file("bad", text), &[]), Err(KekError::Form { .. })), "{text}");
        }
        assert!(matches!(FileKeys::read(Path::new("/nowhere"), &[]), Err(KekError::Read { .. })));
    }
}
