//! The stored copies of a container's accessRight and holders on other SCLs (docs/decisions/0117).
//!
//! The container's tombstone needs them too, so the record is not below the container's path, and a timer deletes it.

use crate::records;
use banyan_model::{Path, TreeView, key::Key};
use banyan_proto::v1;
use prost::Message;

/// Maximum encoded size of the copies of one container.
const BYTES_MAX: usize = 256 << 10;

/// Returns the key of a container's record.
pub fn key(container: &Path) -> Key {
    Key::broker_index(records::COPIES_INDEX, 0, container.slot(), &Key::instances(container).bytes)
}

/// Returns the copies of a container.
///
/// # Errors
/// The state cannot be read.
pub fn stored<V: TreeView>(view: &V, container: &Path) -> Result<Vec<v1::RemoteCopy>, V::Error> {
    let record: Option<v1::RemoteCopiesRecord> = records::get(view, &key(container))?;
    Ok(record.unwrap_or_default().copies)
}

/// Returns the first copy of each URI, without those that do not fit into a record.
pub fn fitting(copies: impl Iterator<Item = v1::RemoteCopy>) -> Vec<v1::RemoteCopy> {
    let mut kept: Vec<v1::RemoteCopy> = Vec::new();
    let mut bytes = 0;
    for copy in copies {
        if bytes + copy.encoded_len() <= BYTES_MAX && kept.iter().all(|other| other.uri != copy.uri) {
            bytes += copy.encoded_len();
            kept.push(copy);
        }
    }
    kept
}
