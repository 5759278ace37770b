//! The cluster stores device accounts: once an operator adds a device, every edge accepts it.

use std::time::{Duration, Instant};

use banyan_testkit::wait::eventually;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::cwmp_box::{self, CwmpBox, Effect, SessionError};
use serde_json::Value;

use super::{Edge, TIMEOUT, ended, execute, fault_code, registered};
use crate::support::{beside, cluster, expect};

#[test]
fn a_device_gets_its_password_from_the_cluster() {
    beside(Duration::from_secs(120), || async {
        let cluster = cluster(Config { keys: true, ..Config::single() }).await;
        let edge = Edge::start(&cluster, &["other"]).await;
        let device = |password: &str| {
            CwmpBox::new(cwmp_box::Config { password: password.to_owned(), ..edge.device("a") })
        };
        assert!(matches!(device("guessed").session(["1 BOOT"]).await, Err(SessionError::Refused(401))));
        let first = added(&cluster).await;
        let show = cluster.ctl(&["device", "show", "a"], 0).await.expect("a device that has never connected");
        assert!(show.contains("the device has not had a session"), "{show}");
        let list = cluster.ctl(&["-o", "json", "device", "list"], 0).await.expect("a list");
        assert!(list.contains("\"a\""), "{list}");
        let first_device = device(&first);
        let until = Instant::now() + TIMEOUT;
        // The edge caches for a few seconds that the device does not exist.
        while let Err(error) = first_device.session(["1 BOOT"]).await {
            assert!(Instant::now() < until, "it is still refused: {error}");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        let mut operator = cluster.device("/m2m");
        let described = operator.retrieve("/m2m/scls/a/mgmtObjs/deviceInfo").await;
        expect("its scl is created with it", 200, described);
        let list = cluster.ctl(&["device", "list"], 0).await.expect("a list");
        assert!(list.contains("ACME") && list.contains("1.0"), "{list}");

        // The device accepts connection requests with credentials derived from the same password.
        tokio::select! {
            () = first_device.run() => {}
            () = async {
                let reboot = execute(&mut operator, "/m2m/scls/a/mgmtObjs/reboot", &[]).await;
                assert_eq!(fault_code(&ended(&mut operator, &reboot).await), "0");
                cluster.ctl(&["device", "wake", "a"], 0).await.expect("a session");
                let trace = cluster.ctl(&["device", "trace", "a"], 0).await.expect("the messages");
                assert!(trace.contains("--- device") && trace.contains("--- edge"), "{trace}");
                assert!(trace.contains("<SerialNumber>a</SerialNumber>"), "with the Inform: {trace}");
            } => {}
        }
        assert!(first_device.effects().contains(&Effect::Rebooted));

        let second = added(&cluster).await;
        device(&second).session(["1 BOOT"]).await.expect("the new password is valid immediately");
        assert!(matches!(device(&first).session(["1 BOOT"]).await, Err(SessionError::Refused(401))));
        cluster.ctl(&["device", "remove", "a"], 0).await.expect("it is removed");
        let until = Instant::now() + TIMEOUT;
        while device(&second).session(["1 BOOT"]).await.is_ok() {
            assert!(Instant::now() < until, "the device is still accepted");
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    });
}

#[test]
fn a_rotation_does_not_lock_out_a_device_whose_user_is_only_in_the_settings() {
    beside(Duration::from_secs(120), || async {
        let cluster = cluster(Config { keys: true, ..Config::single() }).await;
        let mut edge = Edge::start(&cluster, &[]).await;
        let entry =
            "[[credentials]]\nuser = \"00D09E-S1\"\npassword = \"open sesame\"\nentity = \"/m2m/scls/a\"\n";
        edge.restart_with(entry).await;
        registered(&cluster, "a").await;
        let device = CwmpBox::new(edge.device("00D09E-S1"));
        device.session(["1 BOOT"]).await.unwrap();
        cluster.ctl(&["device", "rotate", "a"], 0).await.unwrap();
        eventually(TIMEOUT, async || {
            device.session(["2 PERIODIC"]).await.unwrap();
            let password = device.value("Device.ManagementServer.Password").unwrap();
            if password == "open sesame" { Err("the device has its old password") } else { Ok(()) }
        })
        .await;
        device.session(["2 PERIODIC"]).await.expect("the new password is valid");
    });
}

/// Adds the device `a` and returns its password.
async fn added(cluster: &Cluster) -> String {
    let added = cluster.ctl(&["-o", "json", "device", "add", "a"], 0).await.expect("the device is added");
    let added: Value = serde_json::from_str(&added).expect("JSON");
    assert_eq!(added["user"], "a");
    added["password"].as_str().expect("a password").to_owned()
}
