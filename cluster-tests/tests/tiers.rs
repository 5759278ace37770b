//! Every ignored test names its tier (docs/testing.md). Cargo runs this file last, so it also explains the ignored tests.

use std::io::Write;
use std::path::{Path, PathBuf};

const TOP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const OTHER_TIERS: &str = "
The ignored tests take longer, or need root or other tools (docs/testing.md):
  .ci/rust-tests gate    the Rust tests of the gate
  .ci/run                as root: installs the tools, then runs the gate and the extended suites that are due
  .ci/run --full         as root: everything

";

#[test]
fn every_test_belongs_to_a_tier() {
    let suites = suites();
    let mut marks = 0;
    for file in ["node", "proto", "cluster-tests"].iter().flat_map(|top| sources(&Path::new(TOP).join(top))) {
        let text = std::fs::read_to_string(&file).unwrap();
        let is_mark = |line: &&str| {
            line.starts_with("#[ignore") || line.starts_with("#[cfg_attr") && line.contains("ignore")
        };
        for mark in text.lines().map(str::trim).filter(is_mark) {
            assert!(
                is_known(mark, &suites),
                "{}: no suite of .ci/suites.toml runs a test with {mark}",
                file.display()
            );
            marks += 1;
        }
    }
    assert!(marks > 0, "the sources were not found");
    // The test runner hides what `eprint!` prints in a test that passes.
    std::io::stderr().write_all(OTHER_TIERS.as_bytes()).unwrap();
}

#[test]
fn a_mark_that_no_suite_selects_is_detected() {
    for reason in
        ["", r#" = "slow""#, r#" = "extended""#, r#" = "extended: typo""#, r#" = "extended: console""#]
    {
        assert!(!is_known(&format!("#[ignore{reason}]"), &suites()), "{reason}");
    }
}

fn is_known(mark: &str, suites: &toml::Table) -> bool {
    let reason =
        mark.strip_prefix("#[ignore = \"").and_then(|rest| rest.strip_suffix("\"]")).unwrap_or_default();
    match reason.split_once(": ") {
        Some(("extended", name)) => {
            let command = suites["extended"].get(name).and_then(|suite| suite["run"].as_str());
            command.is_some_and(|command| command.contains(&format!(".ci/rust-tests {name}")))
        }
        Some((tier, _)) => tier == "manual",
        None => reason == "gate",
    }
}

fn suites() -> toml::Table {
    let text = std::fs::read_to_string(Path::new(TOP).join(".ci/suites.toml")).expect("the file is readable");
    text.parse().expect("the file is TOML")
}

/// Returns the project's own Rust files at or below a path.
fn sources(path: &Path) -> Vec<PathBuf> {
    if path.extension().is_some_and(|extension| extension == "rs") {
        return vec![path.to_owned()];
    }
    if !path.is_dir()
        || ["vendor/sled", "target", "node_modules", ".tools"].iter().any(|name| path.ends_with(name))
    {
        return Vec::new();
    }
    let entries = std::fs::read_dir(path).expect("the directory is readable");
    entries.flat_map(|entry| sources(&entry.expect("the directory is readable").path())).collect()
}
