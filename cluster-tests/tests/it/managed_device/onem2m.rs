//! A managed device is a oneM2M node, and an UPDATE of its management objects makes it act.

use std::time::Duration;

use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::cwmp_box::{self, CwmpBox, Effect, Kind, Parameter};
use cluster_tests::device::Device;
use cluster_tests::file_server::FileServer;
use cluster_tests::onem2m::Application;
use cluster_tests::subscriber::Subscriber;
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};

use super::{Edge, TIMEOUT, execute};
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

/// Starts a cluster that manages the device `a`, which has these further parameters.
async fn start(parameters: Vec<(String, Parameter)>) -> (Cluster, Edge, CwmpBox) {
    let cluster = cluster(Config { onem2m: true, keys: true, ..Config::single() }).await;
    let edge = Edge::start(&cluster, &["unused"]).await;
    let account = cluster.ctl(&["device", "add", "a", "--protocol", "tr069", "-o", "json"], 0).await;
    let account: Json = serde_json::from_str(&account.expect("an account")).expect("JSON");
    let password = account["password"].as_str().expect("a password").to_owned();
    let device = CwmpBox::new(cwmp_box::Config { password, parameters, ..edge.device("a") });
    (cluster, edge, device)
}

async fn assert_notified(receiver: &Subscriber, path: &str, text: &str) {
    let notified = receiver.wait(path, TIMEOUT, |all| all.iter().any(|one| one.body.contains(text))).await;
    assert!(notified.is_ok(), "{path} is not notified of {text}");
}

#[test]
fn an_update_reboots_a_device_and_installs_its_firmware() {
    waiting(Duration::from_secs(120), || async {
        let (cluster, _edge, device) = start(Vec::new()).await;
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
                    assert_notified(&receiver, "/uds", status).await;
                }
            } => {}
        }
    });
}

#[test]
fn each_capability_and_software_unit_is_an_object_of_the_node() {
    waiting(Duration::from_secs(120), || async {
        let parameters = ["{i}", "1"].map(|number| {
            (format!("Device.WiFi.Radio.{number}.Enable"), Parameter::writable(Kind::Boolean, "1"))
        });
        let (cluster, _edge, device) = start(parameters.into()).await;
        let edge = &cluster.edges()[0];
        tokio::select! {
            () = device.run() => {}
            () = async {
                switch_the_radio(edge, &device).await;
                install_and_remove_software(edge).await;
            } => {}
        }
    });
}

async fn switch_the_radio(edge: &str, device: &CwmpBox) {
    let [mut operator, mut stranger] = ["CAdmin", "Cstranger"].map(|id| Application::new(edge, id));
    let (radio, receiver) = ("cse-in/a/WiFi.Radio.1", Subscriber::start().await);
    wait_for(&mut operator, radio, "/m2m:dvc/cus", json!(true)).await;
    wait_for(&mut operator, "s.a.m.deviceCapability.WiFi_2eRadio_2e1", "/m2m:dvc/pi", json!("s.a")).await;
    wait_for(&mut operator, "cse-in/a?fu=1&lvl=1&mgd=1008", "/m2m:uril", json!([radio])).await;
    wait_for(&mut operator, "cse-in/a?rcn=4", "/m2m:nod/m2m:dvc/0/cas/sus", json!(0)).await;
    wait_for(&mut operator, "cse-in/a/restart", "/m2m:rbo/rbo", json!(false)).await;
    let subscription = json!({ "m2m:sub": { "nu": [receiver.contact("/radio")] } });
    operator.create(radio, 23, &subscription).await.expect("a response").expect(2001);
    assert_eq!(stranger.retrieve(radio).await.expect("a response").code, 4103);
    assert_eq!(update(&mut stranger, radio, json!({ "m2m:dvc": { "dis": true } })).await, 4103);
    assert_eq!(update(&mut operator, radio, json!({ "m2m:dvc": { "can": "other" } })).await, 5001);
    for (action, is_enabled) in [("dis", false), ("ena", true)] {
        assert_eq!(update(&mut operator, radio, json!({ "m2m:dvc": { action: true } })).await, 2004);
        assert_eq!(device.value("Device.WiFi.Radio.1.Enable"), Some(u8::from(is_enabled).to_string()));
        wait_for(&mut operator, radio, "/m2m:dvc/cus", json!(is_enabled)).await;
    }
    assert_notified(&receiver, "/radio", r#""cus":false"#).await;
    assert_notified(&receiver, "/radio", r#""cas":{"sus":1}"#).await;
}

async fn install_and_remove_software(edge: &str) {
    const COMMAND: &str = "/m2m/scls/a/mgmtObjs/changeSoftware";
    const UUID: (&str, &str) = ("uuid", "12345678-1234-1234-1234-123456789abc");
    let (mut operator, mut by_etsi) = (Application::new(edge, "CAdmin"), Device::new([edge], "/m2m"));
    let (files, receiver) = (FileServer::start().await, Subscriber::start().await);
    let (unit, url) = ("cse-in/a/SoftwareModules.DeploymentUnit.1", files.url("/app"));
    files.put("/app", "1.0\n");
    let children =
        json!({ "m2m:sub": { "enc": { "net": [3, 4], "chty": [13] }, "nu": [receiver.contact("/node")] } });
    operator.create("cse-in/a", 23, &children).await.expect("a response").expect(2001);
    execute(&mut by_etsi, COMMAND, &[("operation", "Install"), UUID, ("url", &url)]).await;
    wait_for(&mut operator, unit, "/m2m:swr/url", json!(url)).await;
    assert_eq!(update(&mut operator, unit, json!({ "m2m:swr": { "un": true } })).await, 5001);
    assert_eq!(operator.send("DELETE", unit, "", "").await.expect("a response").code, 5001);
    let subscription = json!({ "m2m:sub": { "enc": { "net": [2] }, "nu": [receiver.contact("/unit")] } });
    operator.create(unit, 23, &subscription).await.expect("a response").expect(2001);
    execute(&mut by_etsi, COMMAND, &[("operation", "Uninstall"), UUID]).await;
    assert_notified(&receiver, "/unit", r#""vr":"1.0""#).await;
    for net in [3, 4] {
        assert_notified(&receiver, "/node", &format!(r#""net":{net},"rep":{{"m2m:swr""#)).await;
    }
    wait_for(&mut operator, "cse-in/a?fu=1&mgd=1002", "/m2m:uril", json!([])).await;
}
