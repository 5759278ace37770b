use super::*;
use banyan_model::path::Slot;

/// Shards 1, 2 and 5 on three of five nodes; 5 was split from 2.
fn state() -> v1::DirectoryState {
    let shard = |id, first, last, nodes: [u64; 3]| {
        Shard::founded(ShardId(id), Slot(first), Slot(last), nodes.map(NodeId).into())
    };
    let shards = [
        shard(1, 0, 9, [1, 2, 3]),
        shard(2, 10, 19, [3, 4, 5]),
        Shard { parent: Some(ShardId(2)), ..shard(5, 20, u64::MAX, [4, 3, 5]) },
    ];
    v1::DirectoryState {
        epoch: 7,
        members: (1..=5).map(|node| v1::NodeInfo { node, ..Default::default() }).collect(),
        shards: shards.iter().map(Into::into).collect(),
        settings: Some(v1::Settings::default()),
        ..Default::default()
    }
}

fn planned_merge(state: &v1::DirectoryState, shard: u64) -> Result<v1::Merge, String> {
    let shards: Vec<Shard> = state.shards.iter().map(Shard::from).collect();
    planned(state, &shards, shard)
}

fn with_plan(shard: u64) -> (v1::DirectoryState, v1::Merge) {
    let state = state();
    let merge = planned_merge(&state, shard).expect("possible");
    let state = plan(state, &merge);
    assert_eq!((state.epoch, &state.merges), (merge.since, &vec![merge.clone()]));
    (state, merge)
}

#[test]
fn an_impossible_merge_is_rejected_with_the_reason() {
    let refused = |state: &v1::DirectoryState, shard| planned_merge(state, shard).expect_err("not possible");
    assert_eq!(refused(&state(), 9), "shard 9 does not exist");
    assert!(refused(&state(), 1).contains("merge shard 2"));
    let (merging, merge) = with_plan(5);
    assert_eq!(refused(&merging, 2), "shard 2 is being merged: wait until the merge has finished");
    assert_eq!(plan(merging.clone(), &merge), merging, "once is enough");
    let mut moving = state();
    moving.shards[0].moving = true;
    assert!(refused(&moving, 2).contains("shard 1 is moving"));
    let mut splitting = state();
    splitting.shards[1].split = Some(v1::PlannedSplit { shard: 2, at: 0, child: 6 });
    assert!(refused(&splitting, 5).contains("shard 2 is being split"));
}

#[test]
fn the_lower_shard_gets_the_slots_and_the_number_is_not_used_again() {
    let (before, planned) = with_plan(5);
    let after = merge(before.clone(), &planned);
    let slots: Vec<_> = after.shards.iter().map(|shard| (shard.shard, shard.last_slot)).collect();
    assert_eq!(slots, [(1, 9), (2, u64::MAX)]);
    assert_eq!((after.merged_max, after.merges[0].nodes.len()), (5, 3));
    assert_eq!(merge(after.clone(), &planned), after, "it happens once");
    assert_eq!(cancel(after.clone(), &planned), after, "and is not undone");

    let on = |nodes: &[u64]| v1::Merge { nodes: nodes.to_vec(), ..planned.clone() };
    let partly = end(after, &on(&[4]));
    assert_eq!(partly.merges[0].nodes, [4]);
    assert_eq!(end(partly, &on(&[])).merges, []);
    assert_eq!(end(before.clone(), &on(&[])), before, "`end` ignores a merge that is only planned");
    assert_eq!(cancel(before, &planned).merges, []);
}

#[test]
fn the_child_of_a_merged_shard_inherits_its_parent() {
    // Shard 2 was split from shard 1 and is on the same nodes; shard 5 was split from shard 2.
    let mut state = state();
    state.shards[1].parent = 1;
    state.shards[1].replicas = vec![3, 2, 1];
    let planned = planned_merge(&state, 2).expect("possible");
    let after = merge(plan(state, &planned), &planned);
    assert_eq!(
        after.shards.iter().map(|shard| (shard.shard, shard.parent)).collect::<Vec<_>>(),
        [(1, 0), (5, 1)]
    );
}

#[test]
fn a_merge_proceeds_when_all_nodes_are_ready_for_it() {
    let view = |state: &v1::DirectoryState| View::try_from(state.clone()).expect("a directory");
    let report = |group, closed_since| v1::ReplicaReport { group, closed_since, ..Default::default() };
    let reports = |reports: &[(u64, &[(u64, u64)])]| -> Reports {
        let by_group = |replicas: &[(u64, u64)]| {
            replicas.iter().map(|(group, closed)| (*group, report(*group, *closed))).collect()
        };
        reports.iter().map(|(node, replicas)| (NodeId(*node), by_group(replicas))).collect()
    };

    // Shard 2 is on other nodes than 1: it moves first.
    let (state, planned) = with_plan(2);
    let Some(Kind::Place(place)) = next_command(&view(&state), &planned, &Reports::new(), false) else {
        panic!("it has to move")
    };
    assert_eq!(place.to.map(|to| (to.replicas, to.moving)), Some((vec![1, 2, 3], true)));

    let (state, planned) = with_plan(5);
    let next = |state: &v1::DirectoryState, merge: &v1::Merge, seen: &[(u64, &[(u64, u64)])], is_overdue| {
        next_command(&view(state), merge, &reports(seen), is_overdue)
    };
    let since = planned.since;
    let closed: &[(u64, u64)] = &[(5, since)];
    assert_eq!(next(&state, &planned, &[(3, closed), (4, closed)], false), None, "one does not respond");
    assert_eq!(next(&state, &planned, &[(3, closed), (4, closed), (5, &[(5, since - 1)])], false), None);
    let all = [(3, closed), (4, closed), (5, closed)];
    assert_eq!(next(&state, &planned, &all, false), Some(Kind::Merge(planned.clone())));
    assert_eq!(next(&state, &planned, &all, true), Some(Kind::CancelMerge(planned.clone())));

    let merged = merge(state, &planned);
    let running = merged.merges[0].clone();
    let rid: &[(u64, u64)] = &[(2, 0)];
    let left = next(&merged, &running, &[(3, closed), (5, rid)], false);
    let expected = v1::Merge { nodes: vec![4, 3], ..running.clone() };
    assert_eq!(left, Some(Kind::EndMerge(expected)), "4 does not respond");
    let lost = BTreeSet::from([NodeId(4)]);
    assert_eq!(without(vec![running, planned], &lost).len(), 1, "the planned merge is canceled");
}
