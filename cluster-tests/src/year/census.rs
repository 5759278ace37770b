//! Counts the stored keys of each kind in a full backup, so that the count does not rely on the product's own totals.
//!
//! `node/crates/model/src/stored/key.rs` describes the kinds.

use std::collections::BTreeMap;
use std::fs;

use banyan_storage::internal::snapshot_rows;

use super::site::Site;

/// The key space and the slot or the group, which precede the kind.
const PREFIX_BYTES: usize = 9;

/// Returns the number of keys of each kind, such as `shard i` or `keys t`.
pub(super) fn count_keys(site: &Site) -> BTreeMap<String, u32> {
    site.installation.ctl("backup census");
    let directory = site.installation.path("census");
    let mut counts = BTreeMap::new();
    for entry in fs::read_dir(&directory).expect("the backup exists") {
        let path = entry.expect("the backup is readable").path();
        if path.extension().is_some_and(|extension| extension == "snapshot") {
            let group = if path.ends_with("keys.snapshot") { "keys" } else { "shard" };
            for key in snapshot_rows(&path).expect("the backup is readable").keys() {
                *counts.entry(format!("{group} {}", kind(key).escape_ascii())).or_default() += 1;
            }
        }
    }
    fs::remove_dir_all(directory).expect("the backup can be deleted");
    assert!(counts.contains_key("shard i"), "the backup has no instances: {counts:?}");
    counts
}

/// The tables of the registry (`Z`) and the indexes of the broker (`z`) have a second letter.
fn kind(key: &[u8]) -> &[u8] {
    match key.get(PREFIX_BYTES..) {
        Some(rest @ [b'Z' | b'z', _, ..]) => &rest[..2],
        Some(rest @ [_, ..]) => &rest[..1],
        _ => &key[..1],
    }
}
