//! Combines the chains of single groups into what can be restored: the whole cluster, or the shard that has one slot.

use super::catalog::Chain;
use std::{collections::BTreeMap, ops::RangeInclusive};

/// Periods in ascending order, with gaps between them.
pub(super) type Spans = Vec<RangeInclusive<i64>>;

/// The key group counts as one more slot after the last.
const KEYS: u128 = 1 << 64;
const END: u128 = KEYS + 1;

/// Returns the part of `0..END` that a chain covers. A shard that has the only wanted slot covers everything.
fn covered(chain: &Chain, slot: Option<u64>) -> Option<(u128, u128)> {
    match (chain.snapshot.slots, slot) {
        (Some(of), Some(slot)) => (of.first_slot..=of.last_slot).contains(&slot).then_some((0, END)),
        (Some(of), None) => Some((of.first_slot.into(), u128::from(of.last_slot) + 1)),
        (None, Some(_)) => None,
        (None, None) => Some((KEYS, END)),
    }
}

/// Returns the times at which the chains cover everything.
pub(super) fn spans<'a>(chains: impl Iterator<Item = &'a Chain>, slot: Option<u64>, horizon: i64) -> Spans {
    let mut parts: BTreeMap<(u128, u128), Spans> = BTreeMap::new();
    for chain in chains {
        if let Some(part) = covered(chain, slot) {
            parts.entry(part).or_default().push(chain.times.clone());
        }
    }
    // For each boundary, the times at which everything before it is covered.
    let mut reached = BTreeMap::from([(0, vec![horizon..=i64::MAX])]);
    for ((from, to), times) in parts {
        let mut both = reached.remove(&to).unwrap_or_default();
        for one in merged(times) {
            let before = reached.get(&from).into_iter().flatten();
            both.extend(before.map(|other| *one.start().max(other.start())..=*one.end().min(other.end())));
        }
        reached.insert(to, merged(both));
    }
    reached.remove(&END).unwrap_or_default()
}

/// Returns the times of `spans` that are not in `removed`.
pub(super) fn without(spans: Spans, removed: Spans) -> Spans {
    let removed = merged(removed);
    let mut rest = Spans::new();
    for (mut start, end) in spans.into_iter().map(RangeInclusive::into_inner) {
        let first = removed.partition_point(|gap| *gap.end() < start);
        for gap in removed[first..].iter().take_while(|gap| *gap.start() <= end) {
            rest.push(start..=gap.start() - 1);
            start = gap.end() + 1;
        }
        rest.push(start..=end);
    }
    merged(rest)
}

/// Sorts periods, and joins those that overlap or touch.
pub(super) fn merged(mut times: Spans) -> Spans {
    times.sort_by_key(|span| *span.start());
    let mut spans = Spans::new();
    for span in times.into_iter().filter(|span| !span.is_empty()) {
        match spans.last_mut() {
            Some(last) if *span.start() <= last.end().saturating_add(1) => {
                *last = *last.start()..=*last.end().max(span.end());
            }
            _ => spans.push(span),
        }
    }
    spans
}

/// Selects chains that cover everything exactly once: the shards in slot order, then the key group.
pub(super) fn cover<'a>(chains: &[&'a Chain], slot: Option<u64>) -> Option<Vec<&'a Chain>> {
    let parts: BTreeMap<_, _> =
        chains.iter().filter_map(|chain| Some((covered(chain, slot)?, *chain))).collect();
    // For each boundary, a chain from which the end can be reached.
    let mut next = BTreeMap::new();
    for ((from, to), chain) in parts.into_iter().rev() {
        if to == END || next.contains_key(&to) {
            next.insert(from, (to, chain));
        }
    }
    let path = std::iter::successors(Some(next.get(&0)?), |(to, _)| next.get(to));
    Some(path.map(|(_, chain)| *chain).collect())
}
