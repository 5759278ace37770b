//! Transfers cluster metadata in pieces: as deltas, and in parts if it is too large for one message.
//!
//! Members are sorted by ID, and shards by their first slot, which never changes.

use crate::{
    convert::ConversionError,
    v1::{DirectoryState, NodeInfo, ShardInfo},
};

/// Maximum number of shards per message: about 0.5 MB, where gRPC allows 4 MB.
const SHARDS_MAX: usize = 8_192;

/// Returns the delta from `from` to `to`.
pub fn change(from: &DirectoryState, to: &DirectoryState) -> DirectoryState {
    let (members, gone_members) = difference(&from.members, &to.members, node);
    let (shards, gone_shards) = difference(&from.shards, &to.shards, first_slot);
    DirectoryState { changed_since: from.epoch, members, shards, gone_members, gone_shards, ..frame(to) }
}

/// Splits the full state into messages.
pub fn parts(state: &DirectoryState) -> impl Iterator<Item = DirectoryState> + use<> {
    let mut rest = state.shards.chunks(SHARDS_MAX).map(<[ShardInfo]>::to_vec).collect::<Vec<_>>().into_iter();
    let frame = frame(state);
    let first = DirectoryState {
        members: state.members.clone(),
        shards: rest.next().unwrap_or_default(),
        continues: rest.len() > 0,
        ..frame.clone()
    };
    let count = rest.len();
    let further = rest.enumerate().map(move |(at, shards)| DirectoryState {
        changed_since: frame.epoch,
        shards,
        continues: at + 1 < count,
        ..frame.clone()
    });
    std::iter::once(first).chain(further)
}

/// The cluster metadata received so far.
#[derive(Debug, Default)]
pub struct Received {
    state: DirectoryState,
    is_complete: bool,
}

impl Received {
    /// Returns the state's epoch if the state is complete, and 0 otherwise.
    pub fn epoch(&self) -> u64 {
        if self.is_complete { self.state.epoch } else { 0 }
    }

    /// Adds a message, and returns the state once it is complete.
    ///
    /// # Errors
    /// Fails if the message is a delta against another state. The caller must then request the full state.
    pub fn add(&mut self, message: DirectoryState) -> Result<Option<&DirectoryState>, ConversionError> {
        let is_complete = !message.continues;
        self.is_complete = false;
        let state = &mut self.state;
        let DirectoryState { changed_since, members, shards, gone_members, gone_shards, .. } = message;
        if changed_since == 0 {
            state.members = members;
            state.shards = shards;
        } else {
            if (changed_since, message.cluster) != (state.epoch, state.cluster) {
                return Err(ConversionError::Limit("epoch"));
            }
            replace(&mut state.members, members, &gone_members, node);
            replace(&mut state.shards, shards, &gone_shards, first_slot);
        }
        *state = DirectoryState {
            members: std::mem::take(&mut state.members),
            shards: std::mem::take(&mut state.shards),
            changed_since: 0,
            gone_members: Vec::new(),
            gone_shards: Vec::new(),
            continues: false,
            ..message
        };
        self.is_complete = is_complete;
        Ok(is_complete.then_some(&self.state))
    }
}

/// Returns everything but the members and shards.
pub fn frame(state: &DirectoryState) -> DirectoryState {
    DirectoryState {
        cluster: state.cluster,
        epoch: state.epoch,
        members: Vec::new(),
        shards: Vec::new(),
        settings: state.settings.clone(),
        keys: state.keys.clone(),
        draining: state.draining.clone(),
        removed: state.removed.clone(),
        restored: state.restored.clone(),
        features: state.features.clone(),
        leaving: state.leaving.clone(),
        emptied: state.emptied.clone(),
        changed_since: 0,
        gone_members: Vec::new(),
        gone_shards: Vec::new(),
        continues: false,
        merges: state.merges.clone(),
        merged_max: state.merged_max,
        mode: state.mode,
        rejected: state.rejected.clone(),
    }
}

fn node(member: &NodeInfo) -> u64 {
    member.node
}

fn first_slot(shard: &ShardInfo) -> u64 {
    shard.first_slot
}

/// Returns the added or changed items, and the keys of the removed ones.
fn difference<T: Clone + PartialEq>(from: &[T], to: &[T], key: impl Fn(&T) -> u64) -> (Vec<T>, Vec<u64>) {
    let mut changed = Vec::new();
    let mut gone = Vec::new();
    let mut earlier = from.iter().peekable();
    for item in to {
        while let Some(missing) = earlier.next_if(|earlier| key(earlier) < key(item)) {
            gone.push(key(missing));
        }
        if earlier.next_if(|earlier| key(earlier) == key(item)) != Some(item) {
            changed.push(item.clone());
        }
    }
    gone.extend(earlier.map(key));
    (changed, gone)
}

/// Removes the items in `gone`, and inserts or replaces the `changed` items by key.
fn replace<T>(items: &mut Vec<T>, changed: Vec<T>, gone: &[u64], key: impl Fn(&T) -> u64) {
    if !gone.is_empty() {
        items.retain(|item| gone.binary_search(&key(item)).is_err());
    }
    let mut new = Vec::new();
    for item in changed {
        match items.binary_search_by_key(&key(&item), &key) {
            Ok(at) => items[at] = item,
            Err(_) => new.push(item),
        }
    }
    if !new.is_empty() {
        items.extend(new);
        items.sort_by_key(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn state(epoch: u64, members: &[u64], shards: &[(u64, u64)]) -> DirectoryState {
        let member = |&node: &u64| NodeInfo { node, ..Default::default() };
        let shard =
            |&(first_slot, changes): &(u64, u64)| ShardInfo { first_slot, changes, ..Default::default() };
        DirectoryState {
            cluster: 7,
            epoch,
            members: members.iter().map(member).collect(),
            shards: shards.iter().map(shard).collect(),
            draining: members.iter().copied().take(1).collect(),
            ..Default::default()
        }
    }

    type Shards = Vec<(u64, u64)>;

    fn sorted() -> impl Strategy<Value = (Vec<u64>, Shards)> {
        let members = prop::collection::btree_set(0..20_u64, 0..10);
        let shards = prop::collection::btree_map(0..20_u64, 0..3_u64, 0..10);
        (members, shards)
            .prop_map(|(members, shards)| (members.into_iter().collect(), shards.into_iter().collect()))
    }

    proptest! {
        #[test]
        fn applying_a_delta_yields_the_later_state(from in sorted(), to in sorted()) {
            let from = state(3, &from.0, &from.1);
            let to = state(4, &to.0, &to.1);
            let mut received = Received::default();
            received.add(from.clone()).expect("a whole state");
            let change = change(&from, &to);
            let kept = change.shards.iter().any(|shard| from.shards.contains(shard));
            prop_assert!(!kept, "only what is different");
            prop_assert_eq!(received.add(change).expect("the state before"), Some(&to));
        }
    }

    #[test]
    fn a_large_state_comes_in_parts() {
        for (count, parts_expected) in [(0, 1), (1, 1), (SHARDS_MAX, 1), (2 * SHARDS_MAX + 1, 3)] {
            let shards: Shards = (0..count as u64).map(|slot| (slot, 0)).collect();
            let whole = state(9, &[1, 2], &shards);
            let mut received = Received::default();
            for (at, part) in (1..).zip(parts(&whole)) {
                let state = received.add(part).expect("one after the other");
                assert_eq!(state.is_some(), at == parts_expected);
                assert!(state.is_none_or(|state| *state == whole));
                assert_eq!(received.epoch(), if at == parts_expected { 9 } else { 0 });
            }
        }
    }

    #[test]
    fn a_delta_against_another_state_is_rejected() {
        let change = change(&state(3, &[], &[]), &state(4, &[], &[]));
        for other in [state(2, &[], &[]), DirectoryState { cluster: 8, ..state(3, &[], &[]) }] {
            let mut received = Received::default();
            received.add(other).expect("a whole state");
            assert!(received.add(change.clone()).is_err());
            assert_eq!(received.epoch(), 0);
        }
    }
}
