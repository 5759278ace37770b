//! Stores Kmr in an owner-only file in the gateway's data directory. The file stands in for a device's secured
//! environment, which this software cannot use (docs/standard/security.md 1).
//!
//! Invariant: the file is complete or absent; it is written under a temporary name and renamed once it is durable.

use super::connection::RootKey;
use banyan_model::{
    Timestamp,
    security::{KEY_OCTETS, M2mNodeId, read_hex},
};
use banyan_net::session::Key;
use data_encoding::HEXLOWER;
use serde::Deserialize;
use std::{
    fmt::Write as _,
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};
use zeroize::Zeroizing;

/// Reason why a root key could not be stored or read.
#[derive(Debug, thiserror::Error)]
pub enum RootKeyError {
    /// A file operation failed.
    #[error("failed to {action} {}", file.display())]
    File {
        /// The operation.
        action: &'static str,
        /// The file.
        file: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The file has no valid root key. The parser's message is omitted, because it would quote the line.
    #[error("{} does not contain a valid root key: {why}", file.display())]
    Content {
        /// The file.
        file: PathBuf,
        /// The error in the content.
        why: &'static str,
    },
}

/// Content of the file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FileContent {
    node: String,
    index: u32,
    mas: String,
    /// Milliseconds since 1970.
    expires: Option<i64>,
    key: String,
}

/// Reads a root key; `None` if the file does not exist.
///
/// # Errors
/// [`RootKeyError`].
pub fn read(file: &Path) -> Result<Option<RootKey>, RootKeyError> {
    let text = match fs::read_to_string(file) {
        Ok(text) => Zeroizing::new(text),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => {
            return Err(RootKeyError::File { action: "read", file: file.to_owned(), source });
        }
    };
    let wrong = |why| RootKeyError::Content { file: file.to_owned(), why };
    let content: FileContent =
        toml::from_str(&text).map_err(|_| wrong("expected TOML with node, index, mas, expires and key"))?;
    // Wiped on drop, like the text that it came from.
    let key = Zeroizing::new(content.key);
    Ok(Some(RootKey {
        node: M2mNodeId::parse(&content.node).ok_or_else(|| wrong("node: expected 32 hexadecimal digits"))?,
        index: content.index,
        mas: content.mas,
        expires: content.expires.map(Timestamp),
        key: key_of(&key).ok_or_else(|| wrong("key: expected 64 hexadecimal digits"))?,
    }))
}

/// Reads a key that an operator provisioned: 64 hexadecimal digits.
///
/// # Errors
/// [`RootKeyError`].
pub fn read_key(file: &Path) -> Result<Key, RootKeyError> {
    let failed = |source| RootKeyError::File { action: "read", file: file.to_owned(), source };
    let text = Zeroizing::new(fs::read_to_string(file).map_err(failed)?);
    let wrong = || RootKeyError::Content { file: file.to_owned(), why: "expected 64 hexadecimal digits" };
    key_of(text.trim_start_matches('\u{feff}').trim()).ok_or_else(wrong)
}

/// Writes a root key durably and replaces the previous one.
///
/// # Errors
/// [`RootKeyError`], in which case the previous key is still in place.
pub fn write(file: &Path, root: &RootKey) -> Result<(), RootKeyError> {
    let beside = file.with_extension("new");
    let failed = |action| {
        let file = beside.clone();
        move |source| RootKeyError::File { action, file, source }
    };
    let mut text = Zeroizing::new(String::with_capacity(256));
    let expires = root.expires.map_or(String::new(), |at| format!("expires = {}\n", at.0));
    let RootKey { node, index, mas, .. } = root;
    let mas = toml::Value::String(mas.clone());
    // Writing to a `String` cannot fail.
    let _ = write!(text, "node = \"{node}\"\nindex = {index}\nmas = {mas}\n{expires}key = \"");
    HEXLOWER.encode_append(root.key.expose(), &mut text);
    text.push_str("\"\n");
    match fs::remove_file(&beside) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed("remove")(error)),
        _ => {}
    }
    let new_file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&beside);
    let mut new_file = new_file.map_err(failed("create"))?;
    new_file.write_all(text.as_bytes()).and_then(|()| new_file.sync_all()).map_err(failed("write"))?;
    fs::rename(&beside, file).map_err(failed("rename"))?;
    let dir = file.parent().unwrap_or(Path::new("."));
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(failed("sync the directory of"))
}

fn key_of(hex: &str) -> Option<Key> {
    let mut secret = Zeroizing::new([0; KEY_OCTETS]);
    read_hex(hex, secret.as_mut()).then(|| Key::from_slice(secret.as_slice()))?
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_root_key_file_is_owner_only_and_replaced_atomically() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("kmr.toml");
        assert!(read(&file).expect("no file is no error").is_none());
        for (index, expires) in [(1, None), (2, Some(Timestamp(1_800_000_000_000)))] {
            let node = M2mNodeId::parse("000102030405060708090a0b0c0d0e0f").expect("32 digits");
            let key = Key::new([index as u8; KEY_OCTETS]);
            let root = RootKey { node, index, mas: "mas.\"example\".com".to_owned(), expires, key };
            write(&file, &root).expect("it is written");
            let known = read(&file).expect("it is read").expect("it is there");
            assert_eq!((known.node, known.index, known.mas, known.expires), (node, index, root.mas, expires));
            assert_eq!(known.key, root.key);
        }
        let mode = fs::metadata(&file).expect("it is there").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        fs::write(&file, "key = \"00\"").expect("a file");
        let error = read(&file).expect_err("half a key").to_string();
        assert!(error.ends_with("expected TOML with node, index, mas, expires and key"), "{error}");
    }

    #[test]
    fn a_provisioned_key_is_64_digits() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("kmr.hex");
        fs::write(&file, format!("{}\n", "0F".repeat(32))).expect("a file");
        assert_eq!(read_key(&file).expect("a key"), Key::new([15; KEY_OCTETS]));
        for wrong in ["0f".repeat(31), "0g".repeat(32), "é".repeat(32)] {
            fs::write(&file, wrong).expect("a file");
            assert!(read_key(&file).is_err());
        }
    }
}
