//! Commands report what has happened, and warn about the settings that they cannot follow.

use std::fs;
use std::path::Path;
use std::time::Duration;

use cluster_tests::binaries;
use cluster_tests::cluster::Config;

use crate::support::{beside, cluster};

const LIMIT: Duration = Duration::from_secs(120);

/// Runs a command that must succeed, and returns its standard error.
fn stderr(directory: &Path, line: &str, variables: &[(&str, &str)]) -> String {
    let mut command = binaries::banyan();
    command.args(line.split(' ')).current_dir(directory).env_remove("RUST_LOG");
    let output = command.envs(variables.iter().copied()).output().expect("the binary can be run");
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{text}");
    text
}

#[test]
#[ignore = "gate"]
fn a_command_that_does_not_wait_reports_no_completion() {
    beside(LIMIT, || async {
        let mut cluster = cluster(Config { shards: 4, spares: 1, ..Config::default() }).await;
        // The only member that could take the replicas is down, so no drain can finish.
        cluster.start_node(3);
        cluster.wait_node(3).await;
        cluster.kill_node(3);
        let address = cluster.node_rpc(2);
        let ctl = async |line: &str| {
            let words: Vec<&str> = line.split(' ').chain([address, "--wait-s", "0"]).collect();
            cluster.ctl(&words, 0).await
        };
        let report = ctl("node drain").await.unwrap();
        assert!(report.ends_with("is being drained\n"), "{report}");
        let error = ctl("node remove").await.unwrap_err();
        assert!(error.contains("not done yet"), "{error}");
        assert!(ctl("node drain -o json").await.unwrap().contains(r#""pending": true"#));
    });
}

#[test]
fn a_heading_of_an_imported_file_cannot_control_the_terminal() {
    beside(LIMIT, || async {
        let cluster = cluster(Config { keys: true, ..Config::single() }).await;
        fs::write(
            cluster.folder().join("devices.csv"),
            "name,password,a\u{1b}[2Jb\nplug,0123456789abcdef,1\n",
        )
        .unwrap();
        let line =
            format!("ctl device import devices.csv --protocol mqtt --dry-run --node {}", cluster.node_rpc(0));
        let notes = stderr(cluster.folder(), &line, &[]);
        assert!(notes.contains(r"a\u{1b}[2Jb") && !notes.contains('\u{1b}'), "{notes:?}");
    });
}

#[test]
fn conflicting_variables_get_a_warning() {
    let directory = tempfile::tempdir().unwrap();
    for (other, conflicts) in [("['127.0.0.1:1']", false), ("['127.0.0.1:2']", true)] {
        let variables =
            [("BANYAN_NODE_FOUNDERS", other), ("BANYAN_NODE_INITIAL_MEMBERS", r#"["127.0.0.1:1"]"#)];
        let log =
            stderr(directory.path(), "node --check --plaintext --data=d --listen=127.0.0.1:1", &variables);
        assert_eq!(log.contains(r#"ignored="BANYAN_NODE_FOUNDERS""#), conflicts, "{log}");
    }
}

#[test]
fn a_group_with_a_comma_gets_a_warning() {
    let directory = tempfile::tempdir().unwrap();
    let people = "[proxy]\ntrusted_proxies = ['127.0.0.1']\nuser_header = 'X-User'\ngroups_header = 'X-Groups'\n\
                  full_groups = ['CN=ops,OU=Groups', 'operators']";
    fs::write(directory.path().join("people.toml"), people).unwrap();
    let line = "edge --check --open --plaintext --node=127.0.0.1:1 --listen=127.0.0.1:2 --admin=127.0.0.1:3";
    let log = stderr(directory.path(), line, &[("BANYAN_EDGE_CONSOLE__PEOPLE", "people.toml")]);
    assert!(log.contains("CN=ops,OU=Groups") && !log.contains("operators"), "{log}");
}
