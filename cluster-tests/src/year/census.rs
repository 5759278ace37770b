//! Counts the stored keys of each kind in a full backup, so that the count does not rely on the product's own totals.
//!
//! `node/crates/storage/src/snapshot/file.rs` describes the files, and `node/crates/model/src/stored/key.rs` the kinds.

use std::collections::{BTreeMap, HashSet};
use std::fs;

use bytes::Buf;

use super::site::Site;

const HEADER_BYTES: usize = 12;
const PUT: u8 = 1;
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
            for key in keys(&fs::read(path).expect("the backup is readable")) {
                *counts.entry(format!("{group} {}", kind(key).escape_ascii())).or_default() += 1;
            }
        }
    }
    fs::remove_dir_all(directory).expect("the backup can be deleted");
    assert!(counts.contains_key("shard i"), "the backup has no instances: {counts:?}");
    counts
}

fn keys(file: &[u8]) -> HashSet<&[u8]> {
    let mut keys = HashSet::new();
    let mut rest = &file[HEADER_BYTES..];
    while let length @ 1.. = rest.get_u32() as usize {
        let _checksum = rest.get_u32();
        let mut block = rest.split_off(..length).expect("the block is complete");
        while !block.is_empty() {
            let is_put = block.get_u8() == PUT;
            let key_bytes = block.get_u32() as usize;
            let value_bytes = if is_put { block.get_u32() as usize } else { 0 };
            let change = block.split_off(..key_bytes + value_bytes).expect("the change is complete");
            if is_put {
                keys.insert(&change[..key_bytes]);
            } else {
                keys.remove(&change[..key_bytes]);
            }
        }
    }
    keys
}

/// The tables of the registry (`Z`) and the indexes of the broker (`z`) have a second letter.
fn kind(key: &[u8]) -> &[u8] {
    match key.get(PREFIX_BYTES..) {
        Some(rest @ [b'Z' | b'z', _, ..]) => &rest[..2],
        Some(rest @ [_, ..]) => &rest[..1],
        _ => &key[..1],
    }
}
