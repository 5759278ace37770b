//! Compares plans with the text files in `golden/`, and checks the properties that every plan must have.

#![allow(clippy::unwrap_used)]

use super::*;
use crate::placement::{ShardId, ShardMap};
use proptest::prelude::*;
use std::{collections::BTreeSet, fmt::Write, fs, path::Path};

const ROUNDS_MAX: usize = 1_000;

/// Allows two concurrent moves in the cluster, regardless of its size.
fn limits(factor: usize) -> MoveLimits {
    MoveLimits { factor, moves_per_node_max: 2, moves_max: 2 }
}

/// Returns the old and new state of each shard that a plan changes. A shard's first replica is its leader, unless
/// `is_led` returns false.
fn changes(
    shards: &[Shard],
    nodes: &BTreeMap<NodeId, NodeEligibility>,
    limits: MoveLimits,
    is_led: impl Fn(&Shard) -> bool,
) -> Vec<(Shard, Shard)> {
    let leader = |shard: &Shard| {
        let node = *shard.replicas.first().filter(|_| is_led(shard))?;
        Some(ShardLeader { node, recipients: Vec::new() })
    };
    let planned = plan(shards.to_vec(), nodes, limits, leader);
    shards.iter().cloned().zip(planned).filter(|(from, to)| from != to).collect()
}

/// Executes plans until nothing changes, treating moves as instantaneous. Returns the final shards and each plan's
/// changes.
fn run_to_convergence(
    mut shards: Vec<Shard>,
    nodes: &BTreeMap<NodeId, NodeEligibility>,
    limits: MoveLimits,
) -> (Vec<Shard>, Vec<Vec<(Shard, Shard)>>) {
    let mut rounds = Vec::new();
    loop {
        let changes = changes(&shards, nodes, limits, |_| true);
        if changes.is_empty() {
            return (shards, rounds);
        }
        for (_, placed) in &changes {
            let shard = shards.iter_mut().find(|shard| shard.id == placed.id).unwrap();
            *shard = Shard { former: Vec::new(), ..placed.arrived(0) };
        }
        rounds.push(changes);
        assert!(rounds.len() < ROUNDS_MAX, "planning does not converge");
    }
}

/// Checks a golden file. The file starts with `found SHARDS on NODES, factor N`, followed by one line per node: its
/// number, its zone or `-`, and optionally `draining`, `gone` or `unwell`. After `---` come the changes of each plan
/// and each node's replica and leader counts.
fn check(name: &str) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/placement/plan/golden").join(name);
    let text = fs::read_to_string(&file).unwrap();
    let (given, expected) = text.split_once("---\n").unwrap();
    let mut lines = given.lines();
    let head: Vec<&str> = lines.next().unwrap().split([' ', ',']).filter(|word| !word.is_empty()).collect();
    let ["found", count, "on", founders, "factor", factor] = head[..] else { panic!("{head:?}") };
    let founders: Vec<NodeId> = (1..=founders.parse().unwrap()).map(NodeId).collect();
    let factor = factor.parse().unwrap();
    let nodes: BTreeMap<NodeId, NodeEligibility> = lines
        .map(|line| {
            let words: Vec<&str> = line.split(' ').collect();
            let leads = words.get(2) != Some(&"unwell");
            let stays = words.len() == 2 || !leads;
            let zone = words[1].trim_matches('-').to_owned();
            (
                NodeId(words[0].parse().unwrap()),
                NodeEligibility { zone, takes: stays && leads, keeps: stays, leads },
            )
        })
        .collect();
    let founded = ShardMap::found(count.parse().unwrap(), &founders, factor).shards;
    let (shards, rounds) = run_to_convergence(founded, &nodes, limits(factor));
    let list =
        |replicas: &[NodeId]| replicas.iter().map(|node| node.0.to_string()).collect::<Vec<_>>().join(" ");
    let mut plan = String::new();
    for (round, changes) in (1..).zip(rounds) {
        for (from, to) in changes {
            let from_nodes = list(&from.replicas);
            writeln!(plan, "{round}. shard {}: {from_nodes} -> {}", from.id.0, list(&to.replicas)).unwrap();
        }
    }
    for node in nodes.keys() {
        let has = shards.iter().filter(|shard| shard.replicas.contains(node)).count();
        let leads = shards.iter().filter(|shard| shard.replicas[0] == *node).count();
        writeln!(plan, "node {}: has {has}, leads {leads}", node.0).unwrap();
    }
    if std::env::var_os("BANYAN_GOLDEN").is_some_and(|how| how == "rewrite") {
        fs::write(&file, format!("{given}---\n{plan}")).unwrap();
    }
    assert_eq!(plan, expected, "{}", file.display());
}

#[test]
fn an_initial_map_is_unchanged() {
    check("founded.txt");
}

#[test]
fn new_nodes_get_their_share() {
    check("three_to_five.txt");
}

#[test]
fn a_node_with_a_bad_disk_loses_leadership_but_keeps_its_replicas() {
    check("unwell.txt");
}

#[test]
fn a_draining_node_loses_leadership_first_and_then_its_replicas() {
    check("drain.txt");
}

#[test]
fn a_node_that_is_gone_is_replaced_within_its_zone() {
    check("gone.txt");
}

#[test]
fn each_zone_gets_one_replica() {
    check("zones.txt");
}

#[test]
fn replicas_stay_if_there_are_too_few_nodes() {
    check("too_few.txt");
}

/// Returns five nodes, of which all but those in `gone` can keep their replicas.
fn five_without(gone: &[u64]) -> BTreeMap<NodeId, NodeEligibility> {
    let standing = |node: u64| {
        let stays = !gone.contains(&node);
        (NodeId(node), NodeEligibility { zone: String::new(), takes: stays, keeps: stays, leads: true })
    };
    (1..=5).map(standing).collect()
}

#[test]
fn a_moving_shard_is_unchanged_unless_a_replica_must_leave_its_node() {
    let next = |shard: &Shard, gone: &[u64]| {
        let changes = changes(std::slice::from_ref(shard), &five_without(gone), limits(3), |_| true);
        changes.into_iter().next().map(|(_, to)| to)
    };
    let [one, two, three, four, five] = [1, 2, 3, 4, 5].map(NodeId);
    let founded = ShardMap::found(1, &[one, two, three], 3).shards.remove(0);
    let moving = founded.placed(vec![one, two, four]);
    assert_eq!((moving.moving, &moving.leaving, moving.changes), (true, &vec![three], 1));
    assert_eq!(next(&moving, &[]), None, "no replica is missing");
    // A node that still has a replica needs no copy.
    let back = next(&moving, &[4]).unwrap();
    assert_eq!((&back.replicas, &back.leaving, back.changes), (&vec![one, two, three], &vec![four], 2));
    let again = next(&moving, &[3, 4]).unwrap();
    assert_eq!((&again.replicas, &again.leaving), (&vec![one, two, five], &vec![three, four]));
    let arrived = again.arrived(0);
    assert_eq!((arrived.moving, &arrived.leaving, &arrived.former), (false, &vec![], &vec![three, four]));
    // A node that was just removed from the group gets no replica.
    assert_eq!(next(&arrived, &[5]), None);
}

#[test]
fn a_node_receives_the_next_replica_after_the_previous_copy_completes() {
    let limits = MoveLimits { factor: 3, moves_per_node_max: 1, moves_max: usize::MAX };
    let nodes = five_without(&[5]);
    let next = |shards: &[Shard], recipients: &[u64]| {
        let recipients: Vec<NodeId> = recipients.iter().copied().map(NodeId).collect();
        let leader = |shard: &Shard| {
            let recipients = if shard.moving { recipients.clone() } else { Vec::new() };
            Some(ShardLeader { node: shard.replicas[0], recipients })
        };
        plan(shards.to_vec(), &nodes, limits, leader)
    };
    let moving = |shards: &[Shard]| shards.iter().filter(|shard| shard.moving).count();
    let first = next(&ShardMap::found(6, &[1, 2, 3].map(NodeId), 3).shards, &[]);
    assert_eq!(moving(&first), 1);
    assert_eq!(moving(&next(&first, &[4])), 1, "node 4 is still receiving");
    assert_eq!(moving(&next(&first, &[])), 2, "another leader sends the next one");
}

#[test]
fn leaderless_shards_do_not_block_the_repair_of_others() {
    let limits = MoveLimits { moves_max: 1, ..limits(3) };
    let mut shards = ShardMap::found(2, &[1, 2, 3].map(NodeId), 3).shards;
    shards[0] = shards[0].placed([1, 2, 4].map(NodeId).to_vec());
    let nodes = five_without(&[3]);
    assert_eq!(changes(&shards, &nodes, limits, |_| true), [], "one move at a time");
    let mended = changes(&shards, &nodes, limits, |shard| shard.id == ShardId(2));
    let [(_, mended)] = &mended[..] else { panic!("{mended:?}") };
    assert_eq!((mended.id, mended.replicas.contains(&NodeId(3))), (ShardId(2), false));
}

#[test]
fn a_pinned_leader_stays_until_its_node_leaves() {
    let stays = NodeEligibility { zone: String::new(), takes: true, keeps: true, leads: true };
    let mut nodes: BTreeMap<NodeId, NodeEligibility> =
        (1..=4).map(|node| (NodeId(node), stays.clone())).collect();
    let mut shards = ShardMap::found(4, &[1, 2, 3, 4].map(NodeId), 3).shards;
    // Node 4 leads every shard of which it has a replica.
    for shard in &mut shards {
        if shard.replicas.contains(&NodeId(4)) {
            *shard = Shard { pinned: true, ..shard.led_by(NodeId(4)) };
        }
    }
    assert_eq!(changes(&shards, &nodes, limits(3), |_| true), []);
    nodes.insert(NodeId(4), NodeEligibility { takes: false, keeps: false, ..stays });
    let changes = changes(&shards, &nodes, limits(3), |_| true);
    assert!(!changes.is_empty());
    for (_, elsewhere) in changes {
        assert!(elsewhere.replicas[0] != NodeId(4) && !elsewhere.pinned, "{elsewhere:?}");
    }
}

fn zone() -> impl Strategy<Value = String> {
    prop_oneof![Just(String::new()), Just("a".to_owned()), Just("b".to_owned()), Just("c".to_owned())]
}

fn standing() -> impl Strategy<Value = NodeEligibility> {
    let how = prop_oneof![
        5 => Just((true, true, true)),
        1 => Just((false, true, true)),
        1 => Just((false, true, false)),
        2 => Just((false, false, true)),
    ];
    (zone(), how).prop_map(|(zone, (takes, keeps, leads))| NodeEligibility { zone, takes, keeps, leads })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn planning_converges_and_never_worsens_the_placement(
        count in 1..30_u64,
        founders in 1..6_u64,
        factor in 1..5_usize,
        standings in proptest::collection::vec(standing(), 1..9),
        moves_per_node_max in 1..4_usize,
        moves_max in prop_oneof![1..4_usize, Just(usize::MAX)],
    ) {
        let nodes: BTreeMap<NodeId, NodeEligibility> = (1..).map(NodeId).zip(standings).collect();
        let founders: Vec<NodeId> = (1..=founders).map(NodeId).collect();
        let founded = ShardMap::found(count, &founders, factor).shards;
        let limits = MoveLimits { factor, moves_per_node_max, moves_max };
        let (shards, rounds) = run_to_convergence(founded.clone(), &nodes, limits);

        let stays = |node: &NodeId| nodes.get(node).is_some_and(|node| node.keeps);
        let sound = |shard: &Shard| shard.replicas.iter().filter(|node| stays(node)).count();
        for (from, to) in rounds.iter().flatten() {
            let distinct: BTreeSet<_> = to.replicas.iter().collect();
            prop_assert_eq!(distinct.len(), to.replicas.len(), "no node twice");
            prop_assert!(to.replicas.len() >= from.replicas.len());
            prop_assert!(sound(to) >= sound(from), "never fewer replicas that stay");
            let new: Vec<_> = to.replicas.iter().filter(|node| !from.replicas.contains(node)).collect();
            prop_assert!(new.len() <= 1, "one replica at a time");
            prop_assert!(new.iter().all(|node| nodes[node].takes));
        }

        for shard in &shards {
            let may_lead = |node: &NodeId| nodes.get(node).is_some_and(|node| node.keeps && node.leads);
            prop_assert!(may_lead(&shard.replicas[0]) || !shard.replicas.iter().any(may_lead), "{shard:?}");
        }
        let takers = nodes.values().filter(|node| node.takes).count();
        if takers == nodes.values().filter(|node| node.keeps).count() {
            let wanted = takers.min(factor);
            for shard in &shards {
                prop_assert!(sound(shard) >= wanted, "{shard:?} of {nodes:?}");
            }
        }
        let zoneless = nodes.values().all(|node| node.zone.is_empty());
        if zoneless {
            let load = |node: &NodeId| shards.iter().filter(|shard| shard.replicas.contains(node)).count();
            let takes = nodes.iter().filter(|(_, node)| node.takes).map(|(node, _)| load(node));
            let keeps = nodes.iter().filter(|(_, node)| node.keeps).map(|(node, _)| load(node));
            if let (Some(least), Some(most)) = (takes.min(), keeps.max()) {
                prop_assert!(most <= least + 1, "unbalanced: {most} and {least} replicas");
            }
        }
    }
}

#[test]
fn a_new_node_costs_no_more_moves_than_its_share() {
    for (founders, each) in (3..7_u64).flat_map(|founders| (1..20_u64).map(move |each| (founders, each))) {
        // The initial placement is balanced, because an imbalance would cause additional moves.
        let count = each * founders;
        let founded = ShardMap::found(count, &(1..=founders).map(NodeId).collect::<Vec<_>>(), 3).shards;
        let stays = NodeEligibility { zone: String::new(), takes: true, keeps: true, leads: true };
        let nodes = (1..=founders + 1).map(|node| (NodeId(node), stays.clone())).collect();
        let (_, rounds) = run_to_convergence(founded, &nodes, limits(3));
        let moved = rounds.iter().flatten().filter(|(_, to)| !to.leaving.is_empty()).count() as u64;
        assert!(moved <= count * 3 / (founders + 1), "{moved} moves of {count} shards on {founders} nodes");
    }
}
