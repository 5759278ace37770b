//! Records which key-encryption key a restore needs at which time (docs/decisions/0133).
//!
//! Each record is the wrapped data key, as the key group has it from the time in the record's name. It lets a node prove that it
//! has the key without loading a snapshot.

use super::{Archive, ArchiveError, store_error};
use banyan_proto::v1::DataKey;
use data_encoding::HEXLOWER;
use prost::Message;

const KEYS: &str = "keys";
const SUFFIX: &str = ".key";

/// Returns the ID of a key-encryption key as operators see it.
pub fn key_id(id: &[u8]) -> String {
    HEXLOWER.encode(id)
}

/// Records the data key. Can be repeated.
///
/// # Errors
/// [`ArchiveError::Store`].
pub async fn record_key(archive: &Archive, key: &DataKey) -> Result<(), ArchiveError> {
    let place = archive.place.child(KEYS);
    let name = format!("{:013}-{}{SUFFIX}", key.made_ms, key_id(&key.kek));
    place.put(&name, key.encode_to_vec()).await.map_err(store_error(&place, &name))
}

/// Returns the data keys of the times that are not pruned, the oldest first.
///
/// # Errors
/// The store has failed, or a record is corrupt.
pub async fn needed_keys(archive: &Archive) -> Result<Vec<DataKey>, ArchiveError> {
    let place = archive.place.child(KEYS);
    let horizon = format!("{:013}", archive.horizon().await?);
    let mut keys = Vec::new();
    for name in archive.list(KEYS).await?.iter().rev().filter(|name| name.ends_with(SUFFIX)) {
        if let Some(bytes) = place.get(name).await.map_err(store_error(&place, name))? {
            let key = DataKey::decode(&bytes[..]).ok().filter(|key| name.contains(&key_id(&key.kek)));
            let why = || format!("{} is corrupt; delete it", place.name(name));
            keys.push(key.ok_or_else(|| ArchiveError::Rejected(why()))?);
        }
        if *name < horizon {
            break;
        }
    }
    keys.reverse();
    Ok(keys)
}
