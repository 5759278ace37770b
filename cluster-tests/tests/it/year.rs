//! The short form of `cargo load year`, and the planted bugs that it must detect (docs/year.md).

use std::time::Duration;

use banyan_testkit::skip;
use cluster_tests::small_disk::SmallDisk;
use cluster_tests::year::{self, Options};

use crate::support::alone;

const LIMIT: Duration = Duration::from_secs(1_200);

#[test]
#[ignore = "extended: year"]
fn an_aging_installation_keeps_its_values_levels_off_and_alerts_in_time() {
    check(None, |outcome| outcome.unwrap());
}

#[test]
#[ignore = "extended: year"]
fn a_planted_leak_is_detected() {
    check(Some("mqtt-leaks-sessions"), |outcome| {
        let why = outcome.unwrap_err();
        assert!(why.contains("keys, shard y grew"), "{why}");
    });
}

#[test]
#[ignore = "extended: year"]
fn a_planted_early_deletion_is_detected() {
    check(Some("mqtt-deletes-early"), |outcome| {
        let why = outcome.unwrap_err();
        assert!(why.contains("the readings differ") && why.contains("is lost"), "{why}");
    });
}

fn check(planted: Option<&str>, judge: fn(Result<(), String>)) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    if let Err(why) = SmallDisk::new(directory.path(), 1 << 20) {
        return skip::report("mount", why);
    }
    if skip::has_program("promtool", "prometheus") {
        let options = Options { days: 60, devices: 30, planted: planted.map(str::to_owned) };
        // A run saturates two cores, and tolerates no timeout.
        alone(LIMIT, || async { judge(year::run(options).await) });
    }
}
