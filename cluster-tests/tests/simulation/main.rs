//! Deterministic simulation: the real model, consensus and storage on a simulated disk, network and clock, all
//! controlled by one seed (docs/decisions/0032-a-simulation-takes-the-product-as-it-is.md).
//!
//! A run has three nodes in one thread. Clients write and read while nodes crash, freeze and lose their connections.
//! Then all faults are repaired, and the checkers of the cluster tests compare the responses with the stored data.

mod client;
mod directories;
mod fault;
mod judge;
mod network;
mod node;
mod run;
mod tree;
mod world;

use std::time::{Duration, Instant};

use banyan_storage::planted::Bug;
use cluster_tests::repeat::value_of;
use run::{Report, run};

/// Number of threads that share the seeds; each run has one thread.
const THREADS: u64 = 2;

/// Duration of the faults in a run, in simulated time.
fn fault_duration() -> Duration {
    Duration::from_secs(value_of("BANYAN_SIMULATION_SECONDS", 8))
}

#[test]
fn one_seed_is_one_run() {
    for seed in 0..4 {
        let first = run(seed, None);
        let second = run(seed, None);
        assert_eq!(first.hash, second.hash, "seed {seed}, two runs");
        assert_eq!(first.steps, second.steps);
    }
    assert_ne!(run(0, None).hash, run(1, None).hash);
}

#[test]
fn no_seed_breaks_a_promise() {
    let first = value_of("BANYAN_SIMULATION_SEED", 0);
    let count = value_of("BANYAN_SIMULATION_SEEDS", banyan_testkit::form::size(20, 120));
    let start = Instant::now();
    let reports: Vec<Report> = std::thread::scope(|scope| {
        let share = |thread: u64| {
            move || (first..first + count).filter(|seed| seed % THREADS == thread).map(checked).collect()
        };
        let threads: Vec<_> = (0..THREADS).map(|thread| scope.spawn(share(thread))).collect();
        let reports = threads.into_iter().map(|thread| thread.join());
        reports
            .flat_map(|reports: Result<Vec<Report>, _>| {
                reports.expect("a thread panicked; see the output above")
            })
            .collect()
    });
    println!("{} in {:?}", Report::sum(&reports), start.elapsed());
}

/// With this seed, a removed leader receives a membership change while it is still the leader. This guards against an
/// assertion failure in openraft.
#[test]
fn a_removed_leader_does_not_change_the_membership() {
    checked(2408);
}

/// With this seed, a slow disk is still writing entries that a snapshot also contains. This guards against another
/// assertion failure.
#[test]
fn a_snapshot_that_the_log_already_covers_is_not_installed() {
    checked(10556);
}

/// Runs a seed, and prints how to reproduce the run if a guarantee was violated.
fn checked(seed: u64) -> Report {
    let _repeat = Repeat(seed);
    let report = run(seed, None);
    if let Err(violation) = &report.verdict {
        panic!("seed {seed}: {violation}");
    }
    report
}

/// Prints how to reproduce a run when dropped during a panic.
struct Repeat(u64);

impl Drop for Repeat {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "\nrepeat: BANYAN_SIMULATION_SECONDS={seconds} BANYAN_SIMULATION_SEED={seed} BANYAN_SIMULATION_SEEDS=1 \
                 cargo test -p cluster-tests --test simulation -- --exact no_seed_breaks_a_promise --nocapture",
                seconds = fault_duration().as_secs(),
                seed = self.0,
            );
        }
    }
}

/// Runs seeds with a planted bug until one detects it.
fn is_found_within(bug: Bug, seeds: u64) {
    let start = Instant::now();
    for seed in 0..seeds {
        if let Err(violation) = run(seed, Some(bug)).verdict {
            let name = bug.name();
            let tried = seed + 1;
            println!("{name} found by seed {seed} ({tried} runs, {:?}): {violation}", start.elapsed());
            return;
        }
    }
    panic!("{seeds} seeds did not find {}", bug.name());
}

#[test]
fn an_acknowledgement_before_the_flush_is_found() {
    is_found_within(Bug::AcknowledgesBeforeFlush, 40);
}

#[test]
fn a_read_without_a_lease_is_found() {
    is_found_within(Bug::SkipsLeaseCheck, 40);
}

#[test]
fn a_request_that_is_executed_twice_is_found() {
    is_found_within(Bug::DropsDedup, 40);
}

#[test]
fn an_acknowledgement_by_a_stale_leader_is_found() {
    is_found_within(Bug::AcknowledgesWhenStale, 40);
}

#[test]
fn replicas_that_differ_are_found() {
    is_found_within(Bug::Diverges, 40);
}
