//! `banyan ctl gateway add` and `device delete` manage a site from its first key to its removal.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use cluster_tests::body;
use cluster_tests::fault::Signal;
use cluster_tests::reference::{Installation, Options};
use serde_json::Value;

use crate::support::beside;

const LIMIT: Duration = Duration::from_secs(300);
const HISTORY: &str = "/m2m/scls/gw-1/containers/history";

#[track_caller]
fn assert_rejected(site: &Installation, command: &str, reason: &str) {
    let output = site.try_banyan(command);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains(reason), "{command}: {error}");
}

/// Returns the M2M nodes that are not revoked.
fn valid_nodes(site: &Installation) -> Vec<Value> {
    let nodes: Vec<Value> = serde_json::from_str(&site.ctl("keys list -o json")).expect("a list");
    nodes.into_iter().filter(|node| node["barred"] == false).collect()
}

/// Adds the gateway again with an empty directory, and checks that only its new M2M node is valid.
async fn replace_hardware(site: &mut Installation, revocation: &str) {
    let before = valid_nodes(site);
    site.ctl(revocation);
    site.gateway.stop(Signal::Kill).await;
    fs::remove_dir_all(site.path("gw-1")).expect("the directory exists");
    site.add_gateway();
    site.gateway.start().await;
    let after = valid_nodes(site);
    assert!(after.len() == 1 && after[0]["node"] != before[0]["node"], "{after:?}");
}

#[test]
#[ignore = "extended: gateways"]
fn a_site_is_added_replaced_and_deleted() {
    beside(LIMIT, || async {
        let mut site = Installation::start_with(Options { bootstrap: true, ..Options::default() }).await;
        for secret in
            ["gateway.toml", "gateway.key", "gateway.device.key", "gateway.token", "passwords/meter"]
        {
            let mode = fs::metadata(site.gateway.file(secret)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{secret}");
        }
        site.application("billing");
        fs::copy(site.edges[0].file("https.key"), site.path("contact-ca.key")).unwrap();
        for (arguments, reason) in [
            ("gw-1 --out new", "gw-1 already exists"),
            ("gw-2 --out gw-1", "already exists; choose another directory"),
            ("billing --out new", "the name of a device"),
            ("nscl --out new", "choose another name"),
            ("GW.2 --out new", "lowercase letters"),
            ("gw-2 --out new --applications ../x", "must not contain"),
            ("gw-2 --out new --mid localhost", "host:port"),
            ("gw-2 --out new --nscl https://other.invalid", "none of the cluster's authorities"),
            ("gw-2 --out new --contact-ca contact-ca.key", "contains a private key"),
            ("gw-2 --out new --device-ca contact-ca.pem", "not a device CA"),
        ] {
            assert_rejected(&site, &format!("ctl gateway add {arguments} --host localhost"), reason);
            assert!(!site.path("new").exists(), "{arguments}");
        }
        assert_eq!(valid_nodes(&site).len(), 1);

        // A gateway that never connected has no scl.
        site.ctl("gateway add gw-2 --out gw-2 --host localhost");
        site.ctl("device delete gw-2");
        assert_eq!(valid_nodes(&site).len(), 1);
        assert_rejected(&site, "ctl device delete gw-2", "not found");

        let operator = site.administrator();
        operator.post("/m2m/scls/gw-1/containers", body::container("history", None, None)).await.expect(201);
        replace_hardware(&mut site, "device remove gw-1").await;
        operator.get(HISTORY).await.expect(200);
        replace_hardware(&mut site, "device delete gw-1").await;
        operator.get(HISTORY).await.expect(404);
    });
}

#[test]
#[ignore = "extended: gateways"]
fn a_repeated_command_completes_a_failed_enrollment() {
    beside(LIMIT, || async {
        let mut site = Installation::init(Options::default()).await;
        // Without a key-encryption key, the import fails after the files were written.
        let mut keys = None;
        site.nodes.iter().for_each(|node| node.edit_settings(|settings| keys = settings.remove("keys")));
        site.start_cluster().await;
        let add = format!("ctl gateway add gw-1 --out gw-1 --local {}", site.gateway.host);
        assert_rejected(&site, &add, "run the same command again");
        assert_rejected(&site, &format!("{add} --applications meter"), "with other options");
        let root_key = fs::read(site.gateway.file("gateway.kmr")).unwrap();

        site.stop_cluster(Signal::Kill).await;
        for node in &site.nodes {
            node.edit_settings(|settings| drop(settings.insert("keys".to_owned(), keys.clone().unwrap())));
        }
        site.start_cluster().await;
        site.banyan(&add);
        site.gateway.start().await;
        assert_rejected(&site, &add, "gw-1 already exists");
        assert_eq!(fs::read(site.gateway.file("gateway.kmr")).unwrap(), root_key);
    });
}

#[test]
fn init_rejects_unusable_options_before_it_writes_a_file() {
    beside(LIMIT, || async {
        let site = Installation::init(Options::default()).await;
        for (options, reason) in [
            ("--enable gateways", "needs --host"),
            ("--local --initial-members a,b,c", "must be a loopback address"),
            ("--backup gs://bucket", "must be a directory or s3://"),
            ("--location-hook position", "must be an http or https URL"),
            ("--contact-ca banyan/profiles.toml", "no certificate"),
        ] {
            assert_rejected(&site, &format!("init new {options}"), reason);
            assert!(!site.path("new").exists(), "{options}");
        }
    });
}
