//! Storage format of the cluster metadata: one record per member and shard, and one for everything else. Changing one
//! shard writes as much in a cluster of 100,000 shards as in one of 16.
//!
//! Until the cluster enables [`Feature::DirectoryRecords`], everything is a single record, as in older releases.

use super::{DirectoryError, GROUP};
use banyan_proto::{
    convert::{ConversionError, whole},
    directory,
    release::{Feature, Release},
    v1::{DirectoryState, NodeInfo, ShardInfo},
};
use banyan_storage::{Batch, GroupState, KeyRange};
use bytes::Bytes;
use prost::Message;
use std::ops::ControlFlow;

/// First byte of the keys of a group's own state; the group number follows (8 bytes, big endian).
const SPACE: u8 = 0;
/// Next byte of the keys of members and shards. The node number or the first slot follows (8 bytes, big endian).
const MEMBERS: u8 = 1;
const SHARDS: u8 = 2;

/// Writes the changed records.
pub(super) fn write(from: &DirectoryState, to: &DirectoryState, change: &DirectoryState, batch: &mut Batch) {
    let has_records = |state: &DirectoryState| Feature::DirectoryRecords.is_in(&state.features);
    if !has_records(to) {
        batch.put(key(GROUP), to.encode_to_vec().into(), false);
        return;
    }
    // The first write in this format includes all members and shards.
    let DirectoryState { members, shards, gone_members, gone_shards, .. } =
        if has_records(from) { change } else { to };
    batch.put(key(GROUP), directory::frame(to).encode_to_vec().into(), false);
    for member in members {
        batch.put(item(MEMBERS, member.node), member.encode_to_vec().into(), false);
    }
    for shard in shards {
        batch.put(item(SHARDS, shard.first_slot), shard.encode_to_vec().into(), false);
    }
    gone_members.iter().for_each(|node| batch.delete(item(MEMBERS, *node)));
    gone_shards.iter().for_each(|slot| batch.delete(item(SHARDS, *slot)));
}

/// Reads the whole state. Returns `None` if there is no cluster yet.
pub(super) fn read(state: &GroupState, release: &Release) -> Result<Option<DirectoryState>, DirectoryError> {
    let stored =
        |error: ConversionError| DirectoryError::Stored { what: "cluster metadata", why: error.to_string() };
    let view = state.view();
    let Some(bytes) = view.get(&key(GROUP))? else { return Ok(None) };
    // Check the enabled features first: they explain fields that this release does not know.
    release.check(&DirectoryState::decode(bytes.clone()).map_err(|error| stored(error.into()))?.features)?;
    let mut directory = whole::<DirectoryState>("directory", bytes).map_err(stored)?;
    let mut unreadable = None;
    for kind in [MEMBERS, SHARDS] {
        view.scan(&item(kind, 0), &item(kind + 1, 0), false, &mut |_, value| {
            let value = Bytes::copy_from_slice(value);
            let read = match kind {
                MEMBERS => whole::<NodeInfo>("member", value).map(|member| directory.members.push(member)),
                _ => whole::<ShardInfo>("shard", value).map(|shard| directory.shards.push(shard)),
            };
            unreadable = read.err();
            if unreadable.is_none() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        if let Some(error) = unreadable.take() {
            return Err(stored(error));
        }
    }
    Ok(Some(directory))
}

/// Returns the range of all records.
pub(super) fn range() -> KeyRange {
    (key(GROUP), key(GROUP + 1))
}

fn key(group: u64) -> Vec<u8> {
    [&[SPACE], group.to_be_bytes().as_slice()].concat()
}

fn item(kind: u8, number: u64) -> Vec<u8> {
    [key(GROUP).as_slice(), &[kind], &number.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_storage::{GroupId, Store};

    fn state(epoch: u64, nodes: &[u64], shards: &[(u64, u64)], features: &[Feature]) -> DirectoryState {
        let member = |&node: &u64| NodeInfo { node, ..Default::default() };
        let shard =
            |&(first_slot, changes): &(u64, u64)| ShardInfo { first_slot, changes, ..Default::default() };
        DirectoryState {
            epoch,
            members: nodes.iter().map(member).collect(),
            shards: shards.iter().map(shard).collect(),
            features: features.iter().map(|feature| (*feature).into()).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn metadata_is_stored_as_separate_records_once_the_feature_is_enabled() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let store = Store::open(dir.path(), banyan_storage::Config::default()).expect("a new store");
        let stored = store.state(GroupId(GROUP));
        let release = Release::this();
        let used = [Feature::DirectoryRecords];
        let mut before = DirectoryState::default();
        for (after, records) in [
            (state(1, &[1, 2, 3], &[(0, 0), (9, 0)], &[]), 1),
            (state(2, &[1, 2, 3], &[(0, 1), (9, 0)], &[]), 1),
            (state(3, &[1, 2, 3], &[(0, 1), (9, 0)], &used), 6),
            (state(4, &[1, 2, 3, 4], &[(0, 1), (5, 0), (9, 7)], &used), 8),
            (state(5, &[1, 4], &[(0, 1), (9, 7)], &used), 5),
        ] {
            let mut batch = Batch::default();
            write(&before, &after, &directory::change(&before, &after), &mut batch);
            stored.commit(batch);
            let read = read(&stored, &release).expect("readable");
            assert_eq!(read.as_ref(), Some(&after));
            let mut count = 0;
            let (from, to) = range();
            let counting = &mut |_: &[u8], _: &[u8]| {
                count += 1;
                ControlFlow::Continue(())
            };
            stored.view().scan(&from, &to, false, counting).expect("readable");
            assert_eq!(count, records, "{after:?}");
            before = after;
        }

        let change = directory::change(&before, &state(6, &[1, 4], &[(0, 1), (9, 8)], &used));
        let mut batch = Batch::default();
        write(&before, &state(6, &[1, 4], &[(0, 1), (9, 8)], &used), &change, &mut batch);
        assert_eq!(batch.len(), 2, "a change of one shard writes that one");
    }
}
