//! A managed device is a oneM2M node, and an UPDATE of its management objects makes it act.

use std::time::Duration;

use cluster_tests::cluster::Config;
use cluster_tests::cwmp_box::{self, CwmpBox, Effect};
use cluster_tests::file_server::FileServer;
use cluster_tests::onem2m::Application;
use cluster_tests::subscriber::Subscriber;
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};

use super::{Edge, TIMEOUT};
use crate::support::{cluster, waiting};

/// Waits until a resource has this value at a JSON pointer.
async fn wait_for(client: &mut Application, address: &str, pointer: &str, expected: Json) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let response = client.retrieve(address).await.expect("a response");
        if response.content().pointer(pointer) == Some(&expected) {
            return;
        }
        assert!(Instant::now() < deadline, "{address} lacks {pointer} = {expected}: {}", response.text);
        sleep(Duration::from_millis(100)).await;
    }
}

async fn update(client: &mut Application, address: &str, changes: Json) -> u16 {
    let response =
        client.send("PUT", address, "Content-Type: application/json\r\n", &changes.to_string()).await;
    response.expect("a response").code
}

#[test]
fn an_update_reboots_a_device_and_installs_its_firmware() {
    waiting(Duration::from_secs(120), || async {
        let cluster = cluster(Config { onem2m: true, keys: true, ..Config::single() }).await;
        let edge = Edge::start(&cluster, &["unused"]).await;
        let account = cluster.ctl(&["device", "add", "a", "--protocol", "tr069", "-o", "json"], 0).await;
        let account: Json = serde_json::from_str(&account.expect("an account")).expect("JSON");
        let password = account["password"].as_str().expect("a password").to_owned();
        let device = CwmpBox::new(cwmp_box::Config { password, ..edge.device("a") });
        let [mut operator, mut stranger] =
            ["CAdmin", "Cstranger"].map(|id| Application::new(&cluster.edges()[0], id));
        let (restart, firmware) = ("cse-in/a/restart", "cse-in/a/firmware");
        tokio::select! {
            () = device.run() => {}
            () = async {
                wait_for(&mut operator, "cse-in/a", "/m2m:nod/ty", json!(14)).await;
                wait_for(&mut operator, restart, "/m2m:rbo/rbo", json!(false)).await;
                wait_for(&mut operator, firmware, "/m2m:fwr/vr", json!("1.0")).await;
                let reboot = json!({ "m2m:rbo": { "rbo": true } });
                assert_eq!(update(&mut stranger, restart, reboot.clone()).await, 4103);
                assert_eq!(update(&mut operator, firmware, json!({ "m2m:fwr": { "vr": "9" } })).await, 5001);
                assert_eq!(update(&mut operator, restart, reboot.clone()).await, 2004);
                wait_for(&mut operator, restart, "/m2m:rbo/rbo", json!(false)).await;
                let reboots = || device.effects().iter().filter(|effect| **effect == Effect::Rebooted).count();
                assert_eq!(reboots(), 1);

                let group = json!({ "m2m:grp": { "rn": "all", "mnm": 1, "mid": ["cse-in/a"] } });
                operator.create("cse-in", 9, &group).await.expect("a response").expect(2001);
                let execute = json!({ "m2m:mgc": { "exe": true } });
                assert_eq!(update(&mut stranger, "cse-in/a/reboot", execute.clone()).await, 4103);
                let commands = [("a/reboot", &execute), ("all/fopt/reboot", &execute), ("all/fopt/restart", &reboot)];
                for (count, (address, changes)) in (2..).zip(commands) {
                    let code = update(&mut operator, &format!("cse-in/{address}"), changes.clone()).await;
                    assert_eq!(code, if address.contains("fopt") { 2000 } else { 2004 }, "{address}");
                    let deadline = Instant::now() + TIMEOUT;
                    while reboots() != count {
                        assert!(Instant::now() < deadline, "{address} does not reboot the device");
                        sleep(Duration::from_millis(100)).await;
                    }
                }

                let receiver = Subscriber::start().await;
                let subscription = json!({ "m2m:sub": { "enc": { "atr": ["uds"] }, "nu": [receiver.contact("/uds")] } });
                operator.create(firmware, 23, &subscription).await.expect("a response").expect(2001);
                let files = FileServer::start().await;
                files.put("/firmware", "2.0\n");
                let upgrade = json!({ "m2m:fwr": { "url": files.url("/firmware"), "ud": true } });
                assert_eq!(update(&mut operator, firmware, upgrade).await, 2004);
                wait_for(&mut operator, firmware, "/m2m:fwr/uds/sus", json!(1)).await;
                wait_for(&mut operator, firmware, "/m2m:fwr/vr", json!("2.0")).await;
                for status in [r#""uds":{"sus":3}"#, r#""uds":{"sus":1}"#] {
                    let notified = receiver.wait("/uds", TIMEOUT, |all| all.iter().any(|one| one.body.contains(status))).await;
                    assert!(notified.is_ok(), "{status} is not notified");
                }
            } => {}
        }
    });
}
