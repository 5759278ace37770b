//! Every edge rejects a device once its credential is removed, replaced or deleted, even in the middle of a session.

use std::time::{Duration, Instant};

use banyan_testkit::wait::{eventually, until_async};
use base64::{Engine, prelude::BASE64_STANDARD};
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::cwmp_box::{self, CwmpBox, Effect};
use cluster_tests::device::{Device, Reply};
use serde_json::Value;

use super::{Edge, TIMEOUT, oma_dm, registered};
use crate::support::{cluster, expect, waiting};

const FACTORY_PASSWORD: &str = "open sesame";
const INFORM: &str = "<Envelope><Body><Inform><DeviceId><SerialNumber>a</SerialNumber></DeviceId><Event><EventStruct>\
    <EventCode>1 BOOT</EventCode></EventStruct></Event></Inform></Body></Envelope>";

#[test]
fn a_removed_device_is_rejected_with_a_password_from_the_settings() {
    waiting(Duration::from_secs(180), || async {
        let cluster = cluster(Config { keys: true, ..Config::single() }).await;
        let edge = Edge::start(&cluster, &["a", "b"]).await;
        for id in ["a", "b"] {
            registered(&cluster, id).await;
        }
        let session = expect("a session", 200, Ok(inform(&edge, "a", FACTORY_PASSWORD).await));
        let dm_session = oma_dm::OpenSession::begin(&edge, FACTORY_PASSWORD).await;

        cluster.ctl(&["device", "remove", "a"], 0).await.expect("a device without keys can be removed");
        until_rejected(&edge, FACTORY_PASSWORD).await;
        assert_eq!(next_request(&edge, &session).await, 401, "the open TR-069 session ends");
        assert_eq!(dm_session.next_message(&edge).await, 403, "the open OMA DM session ends");
        assert_eq!(inform(&edge, "a", FACTORY_PASSWORD).await.status, 401);
        assert_eq!(inform(&edge, "b", FACTORY_PASSWORD).await.status, 200);
        assert_eq!(json(&cluster, &["device", "show", "a"]).await["removed"], true);
        let list = json(&cluster, &["device", "list"]).await;
        assert_eq!([0, 1].map(|at| list["devices"][at]["removed"].as_bool()), [Some(true), Some(false)]);
        let mistyped = cluster.ctl(&["device", "remove", "c"], 0).await.expect_err("there is no such device");
        assert!(mistyped.contains("/scls/c not found"), "{mistyped}");

        add(&cluster, "a").await;
        until_status(&edge, "a", FACTORY_PASSWORD, 200).await;
    });
}

#[test]
fn a_removed_device_cannot_use_its_password_from_the_settings_for_data() {
    waiting(Duration::from_secs(180), || async {
        let cluster = cluster(Config { keys: true, ..Config::single() }).await;
        let mut edge = Edge::start(&cluster, &["a", "b"]).await;
        for id in ["a", "b"] {
            registered(&cluster, id).await;
        }
        until_data_status(&edge, "a", 200).await;
        cluster.ctl(&["device", "remove", "a"], 0).await.expect("it is removed");
        until_data_status(&edge, "a", 401).await;
        until_data_status(&edge, "b", 200).await;

        edge.write_credentials(&["a"]);
        until_data_status(&edge, "b", 401).await;
        assert_eq!(data_status(&edge, "a").await, 401, "after a reload of the file");
        edge.restart_with("").await;
        until_data_status(&edge, "a", 401).await;
        add(&cluster, "a").await;
        until_data_status(&edge, "a", 200).await;
    });
}

#[test]
fn a_session_closes_when_its_entry_is_deleted_from_the_credentials_file() {
    waiting(Duration::from_secs(180), || async {
        let cluster = cluster(Config::single()).await;
        let edge = Edge::start(&cluster, &["a", "b"]).await;
        for id in ["a", "b"] {
            registered(&cluster, id).await;
        }
        let deleted = expect("a session", 200, Ok(inform(&edge, "a", FACTORY_PASSWORD).await));
        let kept = expect("a session", 200, Ok(inform(&edge, "b", FACTORY_PASSWORD).await));
        let dm_session = oma_dm::OpenSession::begin(&edge, FACTORY_PASSWORD).await;

        edge.write_credentials(&["b"]);
        until_rejected(&edge, FACTORY_PASSWORD).await;
        assert_eq!([next_request(&edge, &deleted).await, next_request(&edge, &kept).await], [401, 200]);
        assert_eq!(dm_session.next_message(&edge).await, 403);
    });
}

#[test]
fn the_old_password_expires_at_every_edge_when_the_new_one_is_first_used() {
    waiting(Duration::from_secs(180), || async {
        let cluster = cluster(Config { keys: true, ..Config::single() }).await;
        let edges = [Edge::start(&cluster, &["other"]).await, Edge::start(&cluster, &["other"]).await];
        let first = add(&cluster, "a").await;
        assert_eq!(inform(&edges[0], "a", &first).await.status, 200);
        let never_used = add(&cluster, "a").await;
        let second = add(&cluster, "a").await;
        assert_eq!(inform(&edges[1], "a", &first).await.status, 200, "an edge that has not seen the device");
        assert_eq!(inform(&edges[1], "a", &never_used).await.status, 401);
        let old_session = expect("the old password", 200, Ok(inform(&edges[0], "a", &first).await));

        let device = CwmpBox::new(cwmp_box::Config { password: second.clone(), ..edges[1].device("a") });
        device.session(["2 PERIODIC"]).await.expect("the new password");
        let is_wake_password = |effect: &Effect| matches!(effect, Effect::Set(name, _) if name.ends_with("ConnectionRequestPassword"));
        assert!(device.effects().iter().any(is_wake_password), "{:?}", device.effects());
        assert_eq!(inform(&edges[1], "a", &first).await.status, 401);
        // Within this time, the other edge either receives the revocation or stops using its cache.
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(next_request(&edges[0], &old_session).await, 401);
        assert_eq!(inform(&edges[0], "a", &first).await.status, 401);

        let third = add(&cluster, "a").await;
        assert!(oma_dm::logs_in(&edges[0], &second).await, "OMA DM accepts the old password");
        assert!(oma_dm::logs_in(&edges[0], &third).await, "OMA DM accepts the new password");
        assert!(!oma_dm::logs_in(&edges[1], &second).await);
    });
}

#[test]
fn deleting_a_device_revokes_its_password() {
    waiting(Duration::from_secs(180), || async {
        let cluster = cluster(Config { keys: true, ..Config::single() }).await;
        let edge = Edge::start(&cluster, &["other"]).await;
        // These names differ only in case.
        let [deleted, kept] = [add(&cluster, "box").await, add(&cluster, "Box").await];
        until_status(&edge, "box", &deleted, 200).await;

        let mut operator = cluster.device("/m2m");
        let outdated = [("if-match", "\"outdated\"")];
        expect("a failed condition", 412, operator.request("DELETE", "/m2m/scls/Box", &outdated, b"").await);
        expect("no permission", 404, cluster.device("/m2m/applications/x").delete("/m2m/scls/Box").await);
        expect("the device", 204, operator.delete("/m2m/scls/box").await);
        until_status(&edge, "box", &deleted, 401).await;
        assert_eq!(inform(&edge, "Box", &kept).await.status, 200, "a rejected deletion revokes nothing");

        expect("a deregistration", 204, cluster.device("/m2m/scls/Box").delete("/m2m/scls/Box").await);
        registered(&cluster, "Box").await;
        assert_eq!(json(&cluster, &["device", "show", "Box"]).await["removed"], false);
    });
}

#[test]
#[ignore = "gate"]
fn logins_count_against_the_rate_limits() {
    waiting(Duration::from_secs(180), || async {
        let cluster = cluster(Config::single()).await;
        registered(&cluster, "a").await;
        for (limit, password) in [("source", "guessed"), ("identity", FACTORY_PASSWORD)] {
            let mut edge = Edge::start(&cluster, &["a"]).await;
            edge.restart_with(&format!("limits.{limit}_requests_per_second = 2\n")).await;
            let replies = futures_util::future::join_all((0..40).map(|_| inform(&edge, "a", password))).await;
            let rejected = replies
                .iter()
                .filter(|reply| reply.status == 503 && reply.header("retry-after") == Some("1"));
            assert!(
                rejected.count() >= 20,
                "{limit}: {:?}",
                replies.iter().map(|reply| reply.status).collect::<Vec<_>>()
            );

            // A session has more requests than the per-second limit allows. The edge throttles it instead of aborting
            // it.
            let until = Instant::now() + TIMEOUT;
            while let Err(error) = CwmpBox::new(edge.device("a")).session(["1 BOOT"]).await {
                assert!(Instant::now() < until, "{limit}: {error}");
                tokio::time::sleep(Duration::from_secs(2)).await;
            }
        }
    });
}

/// Adds a device and returns its new password.
async fn add(cluster: &Cluster, id: &str) -> String {
    json(cluster, &["device", "add", id]).await["password"].as_str().expect("a password").to_owned()
}

async fn json(cluster: &Cluster, command: &[&str]) -> Value {
    let output =
        cluster.ctl(&[&["-o", "json"][..], command].concat(), 0).await.expect("the command succeeds");
    serde_json::from_str(&output).expect("JSON")
}

/// Opens a TR-069 session and leaves it open.
async fn inform(edge: &Edge, user: &str, password: &str) -> Reply {
    let login = format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")));
    let mut device = Device::new([&edge.devices], "");
    device.request("POST", "/", &[("authorization", &login)], INFORM.as_bytes()).await.expect("a response")
}

/// Continues the session that an Inform has opened, and returns the status.
async fn next_request(edge: &Edge, session: &Reply) -> u16 {
    let cookie = [("cookie", session.header("set-cookie").expect("a cookie"))];
    Device::new([&edge.devices], "").request("POST", "/", &cookie, b"").await.expect("a response").status
}

async fn until_status(edge: &Edge, user: &str, password: &str, expected: u16) {
    let attempt = async || match inform(edge, user, password).await.status {
        status if status == expected => Ok(()),
        status => Err(format!("{user} gets {status} and not {expected}")),
    };
    eventually(TIMEOUT, attempt).await;
}

/// Returns the HTTP status that a device gets when it reads its own scl.
async fn data_status(edge: &Edge, user: &str) -> u16 {
    let login = format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{FACTORY_PASSWORD}")));
    // This edge's address is not one of the cluster's authorities.
    let request = format!("GET /m2m/scls/{user} HTTP/1.1\r\nhost: nscl\r\nauthorization: {login}\r\n\r\n");
    Device::new([&edge.http], "").raw(request.as_bytes(), false).await.expect("a response").status
}

async fn until_data_status(edge: &Edge, user: &str, expected: u16) {
    let attempt = async || match data_status(edge, user).await {
        status if status == expected => Ok(()),
        status => Err(format!("{user} gets {status} and not {expected}")),
    };
    eventually(TIMEOUT, attempt).await;
}

/// Waits until the device `a` can no longer authenticate. Probes with OMA DM, because an Inform would replace an open
/// TR-069 session.
async fn until_rejected(edge: &Edge, password: &str) {
    until_async("the device is rejected", async || !oma_dm::logs_in(edge, password).await).await;
}
