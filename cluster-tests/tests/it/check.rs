//! `banyan ctl check` against a full cluster succeeds and leaves no resources behind.

use std::process::Output;
use std::time::Duration;

use cluster_tests::binaries;
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config};

use crate::support::{beside, cluster, expect};

const LIMIT: Duration = Duration::from_secs(120);

/// Runs a command that takes the node's address from the environment, as in a pod.
fn ctl(cluster: &Cluster, arguments: &[&str]) -> Output {
    let mut command = binaries::banyan();
    command.arg("ctl").args(arguments).env("BANYAN_NODE", cluster.node_rpc(0));
    command.output().expect("it can be run")
}

#[test]
#[ignore = "gate"]
fn check_acts_as_an_application_and_cleans_up() {
    beside(LIMIT, || async {
        for tokens in [true, false] {
            let cluster = cluster(Config { tokens, ..Config::default() }).await;
            let edge = format!("http://{}", cluster.edges()[0]);
            let checked = ctl(&cluster, &["check", "--edge", &edge]);
            let stdout = String::from_utf8_lossy(&checked.stdout);
            println!("{stdout}");
            assert!(checked.status.success(), "{stdout}{}", String::from_utf8_lossy(&checked.stderr));
            assert_eq!(stdout.lines().count(), 9, "{stdout}");

            let listed = ctl(&cluster, &["token", "list", "-o", "json"]);
            assert_eq!(String::from_utf8_lossy(&listed.stdout).trim(), "[]");
            // Any node forwards the query to the owner of the path.
            for (from, code) in [("/m2m", 0), ("nobody", 1)] {
                let explained =
                    ctl(&cluster, &["explain", "--from", from, "--method", "get", "/m2m/applications"]);
                let stdout = String::from_utf8_lossy(&explained.stdout);
                assert_eq!(explained.status.code(), Some(code), "{stdout}");
                assert!(stdout.contains("the flag READ is needed"), "{stdout}");
            }
            if !tokens {
                let applications = cluster.device("/m2m").retrieve("/m2m/applications").await;
                let applications = expect("applications", 200, applications);
                assert_eq!(body::elements(applications.text(), "namedReference").count(), 0);
            }
        }
    });
}
