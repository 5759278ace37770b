//! A short chaos test: clients use both edges while processes, disks, clocks and network links fail according to the
//! seed (`cluster_tests::chaos`; `cargo chaos` is the long form). Every guarantee must hold, and a forged response must
//! be detected.
//!
//! `BANYAN_CHAOS_SECONDS` sets the duration of the faults (15).

use std::time::Duration;

use cluster_tests::binaries;
use cluster_tests::chaos::{CORRUPTING_RELAY, Fault, Options, STEPS_MAX, run, undetected_corruptions};
use cluster_tests::invariant::linear::{self, Action, Failure, Operation};
use cluster_tests::repeat::{Seed, value_of};

use crate::support::alone;

#[test]
#[ignore = "extended: chaos"]
fn guarantees_hold_under_process_faults() {
    let seed = Seed::of("chaos::guarantees_hold_under_process_faults");
    chaos(&seed, Fault::PROCESS_FAULTS.into());
}

#[test]
#[ignore = "extended: chaos"]
fn guarantees_hold_under_network_faults() {
    let seed = Seed::of("chaos::guarantees_hold_under_network_faults");
    let others = [Fault::KillLeader, Fault::DrainNode];
    chaos(&seed, Fault::NETWORK_FAULTS.into_iter().chain(others).collect());
}

#[test]
#[ignore = "extended: chaos"]
fn guarantees_hold_with_wrong_dates_full_disks_and_large_deletions() {
    let seed = Seed::of("chaos::guarantees_hold_with_wrong_dates_full_disks_and_large_deletions");
    chaos(&seed, vec![Fault::WrongDate, Fault::AllDisksFull, Fault::DeleteTree]);
}

/// A short run draws only a few faults, so the faults that affect subscribers most get their own run.
#[test]
#[ignore = "extended: chaos"]
fn subscribers_miss_nothing_while_shards_change_and_edges_fail() {
    let seed = Seed::of("chaos::subscribers_miss_nothing_while_shards_change_and_edges_fail");
    chaos(
        &seed,
        vec![
            Fault::MergeShards,
            Fault::MergeShards,
            Fault::SplitShard,
            Fault::FreezeEdge,
            Fault::KillEdge,
            Fault::StopEdge,
        ],
    );
}

#[test]
#[ignore = "extended: chaos"]
fn the_checker_of_every_protocol_detects_a_corrupting_relay() {
    let seed = Seed::of("chaos::the_checker_of_every_protocol_detects_a_corrupting_relay");
    alone(Duration::from_secs(240), || async {
        let round = Duration::from_secs(1);
        let options =
            Options { kinds: vec![Fault::SlowDisks], length: round, round, planted: Some(CORRUPTING_RELAY) };
        let report = run(binaries::build(), options, &seed).await;
        let undetected = undetected_corruptions(&report.violations);
        assert!(undetected.is_empty(), "{undetected:?} detected nothing:\n{report}");
    });
}

fn chaos(seed: &Seed, kinds: Vec<Fault>) {
    let length = Duration::from_secs(value_of("BANYAN_CHAOS_SECONDS", 15));
    alone(Duration::from_secs(240) + 2 * length, || async {
        let options = Options { kinds, length, round: Duration::from_secs(60), planted: None };
        let report = run(binaries::build(), options, seed).await;
        eprintln!("{report}");
        assert!(report.violations.is_empty(), "guarantees were violated: {:?}", report.violations);
        for (kind, tally) in &report.operations {
            assert!(tally.acknowledged > 0, "no operation succeeded between the faults: {kind}");
        }
        assert_forgeries_are_detected(&report.history);
    });
}

/// Checks that the checker rejects the same history with one forged response, which shows that this run could have
/// detected a violation.
fn assert_forgeries_are_detected(history: &[Operation]) {
    for (what, lie) in [
        ("a stale read", with_a_stale_read(history)),
        ("a lost write", with_a_lost_write(history)),
        ("a value from nowhere", with_a_value_from_nowhere(history)),
    ] {
        let lie = lie.unwrap_or_else(|| panic!("the history has no place for {what}"));
        match linear::check(&lie, STEPS_MAX) {
            Err(Failure::Violation(violation)) => eprintln!("{what}: {violation}"),
            other => panic!("{what} is not caught: {other:?}"),
        }
    }
}

/// Returns the history with its last read changed to a value that was overwritten before the read started.
fn with_a_stale_read(history: &[Operation]) -> Option<Vec<Operation>> {
    let newest_before = |moment: &Operation| {
        history.iter().filter(|write| done_before(write, moment)).max_by_key(|write| write.sent_at)
    };
    let mut reads: Vec<usize> =
        (0..history.len()).filter(|&index| matches!(history[index].action, Action::Read(Some(_)))).collect();
    // Choose the latest read that can be changed: the longer the preceding history, the harder the search.
    reads.sort_by_key(|&index| std::cmp::Reverse(history[index].sent_at));
    reads.into_iter().find_map(|index| {
        let Action::Write(old) = &newest_before(newest_before(&history[index])?)?.action else { return None };
        let mut lie = history.to_vec();
        lie[index].action = Action::Read(Some(old.clone()));
        Some(lie)
    })
}

/// Returns the history as if a crash had undone the last write that was read: all later reads return the value before
/// it.
fn with_a_lost_write(history: &[Operation]) -> Option<Vec<Operation>> {
    let lie = with_a_stale_read(history)?;
    let changed = history.iter().zip(&lie).find(|(was, is)| was != is)?;
    let was = &changed.0.action;
    let is = changed.1.action.clone();
    let mut lie = history.to_vec();
    for operation in lie.iter_mut().filter(|operation| operation.action == *was) {
        operation.action = is.clone();
    }
    Some(lie)
}

fn with_a_value_from_nowhere(history: &[Operation]) -> Option<Vec<Operation>> {
    let mut lie = history.to_vec();
    let read = lie.iter_mut().rfind(|operation| matches!(operation.action, Action::Read(Some(_))))?;
    read.action = Action::Read(Some("nowhere".to_owned()));
    Some(lie)
}

/// Returns true if `write` is an acknowledged write to the same register that completed before `other` started.
fn done_before(write: &Operation, other: &Operation) -> bool {
    matches!(write.action, Action::Write(_))
        && write.register == other.register
        && write.answered_at.is_some_and(|answered| answered < other.sent_at)
}
