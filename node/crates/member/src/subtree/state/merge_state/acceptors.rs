//! Combines two shards' lists of the shards that accepted their asynchronous requests (docs/decisions/0079).
//!
//! The accepting shard is part of a request's ID. If it changed, a retry would be executed again.

use crate::subtree::state::territory::{Acceptor, Territory};
use banyan_model::{path::Slot, placement::ShardId};
use std::collections::{BTreeMap, BTreeSet};

/// The lower and the upper shard of a merge.
type Shards<'a> = [(ShardId, &'a Territory); 2];

/// Returns the list of the merged shard, whose own requests start at the number `next`. Entries that both shards inherited
/// appear once, and those that apply to no number or slot are dropped.
pub(super) fn merge(shards: Shards<'_>, next: u64) -> Vec<Acceptor> {
    let mut ranges = BTreeMap::<(u64, ShardId), Vec<(Slot, Slot)>>::new();
    for (shard, territory) in shards {
        for (first, last) in uniform_ranges(territory) {
            for step in history(shard, territory, first).into_iter().filter(|(from, _)| *from < next) {
                let ranges = ranges.entry(step).or_default();
                match ranges.last_mut() {
                    Some((_, end)) if end.0 + 1 == first.0 => *end = last,
                    _ => ranges.push((first, last)),
                }
            }
        }
    }
    let earlier = ranges.into_iter().flat_map(|((from, shard), ranges)| {
        // A stored range that ends at 0 means all slots. Slot 0 needs no entry, because it never changes its shard.
        let ranges = ranges.into_iter().filter(|(_, last)| *last != Slot(0));
        ranges.map(move |range| Acceptor { from, shard, slots: Some(range) })
    });
    let [(lower, _), _] = shards;
    earlier.chain([Acceptor { from: next, shard: lower, slots: None }]).collect()
}

/// Returns the list that release 0.4.0 stores. A range that the upper shard inherited can reach into the lower one.
pub(super) fn concatenate(shards: Shards<'_>, next: u64) -> Vec<Acceptor> {
    let [(lower, _), (_, upper)] = shards;
    let [mut acceptors, of_upper] = shards.map(|(shard, territory)| match territory.acceptors.as_slice() {
        [] => vec![Acceptor { from: 0, shard, slots: None }],
        some => some.to_vec(),
    });
    let slots = Some((upper.first, upper.last));
    acceptors.extend(of_upper.into_iter().map(|one| Acceptor { slots: one.slots.or(slots), ..one }));
    acceptors.push(Acceptor { from: next, shard: lower, slots: None });
    acceptors
}

/// Divides a shard's slots into ascending ranges whose slots have the same entries.
fn uniform_ranges(territory: &Territory) -> Vec<(Slot, Slot)> {
    let ranges = territory.acceptors.iter().filter_map(|acceptor| acceptor.slots);
    let starts = ranges.flat_map(|(first, last)| [Some(first), last.0.checked_add(1).map(Slot)]).flatten();
    let starts: BTreeSet<Slot> =
        starts.filter(|slot| territory.has(*slot)).chain([territory.first]).collect();
    let ends = starts.iter().skip(1).map(|next| Slot(next.0 - 1)).chain([territory.last]);
    starts.iter().copied().zip(ends).collect()
}

/// Returns the shards that accepted a slot's requests, each with its first number, in ascending order.
fn history(own: ShardId, territory: &Territory, slot: Slot) -> Vec<(u64, ShardId)> {
    let mut steps = vec![(0, own)];
    for acceptor in territory.acceptors.iter().filter(|acceptor| acceptor.covers(slot)) {
        // A later entry takes precedence.
        steps.truncate(steps.partition_point(|(from, _)| *from < acceptor.from));
        steps.push((acceptor.from, acceptor.shard));
    }
    steps
}
