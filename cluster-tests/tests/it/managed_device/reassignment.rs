//! A device's resources inherit the accessRight of its scl, unless they were assigned a different one.

use std::time::Duration;

use cluster_tests::body::{self, element};
use cluster_tests::cluster::Config;
use cluster_tests::cwmp_box::{self, CwmpBox};
use cluster_tests::device::Device;
use serde_json::Value;

use super::{Edge, sessions};
use crate::support::{cluster, expect, waiting};

const DEVICE: &str = "/m2m/scls/a";
const FLAGS: [&str; 5] = ["READ", "WRITE", "CREATE", "DELETE", "DISCOVER"];

#[test]
fn the_previous_customer_loses_a_reassigned_device() {
    waiting(Duration::from_secs(180), || async {
        let cluster = cluster(Config { keys: true, ..Config::single() }).await;
        let edge = Edge::start(&cluster, &["other"]).await;
        let mut operator = cluster.device("/m2m");
        for name in ["acme", "globex", "support"] {
            let permission = [body::permission("all", &FLAGS, &[&format!("/m2m/applications/{name}")])];
            let right = body::access_right(Some(name), &permission, &permission);
            expect(name, 201, operator.create("/m2m/accessRights", &right).await);
        }
        let [mut acme, mut globex, mut support] =
            ["acme", "globex", "support"].map(|name| cluster.device(&format!("/m2m/applications/{name}")));
        let added = cluster.ctl(&["-o", "json", "device", "add", "a"], 0).await.expect("a device");
        let added: Value = serde_json::from_str(&added).expect("JSON");
        let password = added["password"].as_str().expect("a password").to_owned();
        let device = CwmpBox::new(cwmp_box::Config { password, ..edge.device("a") });
        assign(&mut operator, DEVICE, "acme").await;
        sessions(&device, "1 BOOT").await.expect("a session");

        let mgmt_objs = format!("{DEVICE}/mgmtObjs");
        expect("a customer lists", 200, acme.retrieve(&mgmt_objs).await);
        let value = "<x:PeriodicInformInterval xmlns:x=\"urn:x\">7</x:PeriodicInformInterval>";
        let rejected =
            expect("values in a new object", 400, acme.create(&mgmt_objs, &server_object(value)).await);
        assert!(rejected.text().contains("create it without values"), "{}", rejected.text());
        expect(
            "another customer learns nothing",
            404,
            globex.create(&mgmt_objs, &server_object(value)).await,
        );
        expect("a customer creates", 201, acme.create(&mgmt_objs, &server_object("")).await);
        sessions(&device, "2 PERIODIC").await.expect("a session");
        let server = expect("a customer reads", 200, acme.retrieve(&format!("{mgmt_objs}/server")).await);
        assert!(element(server.text(), "PeriodicInformInterval").is_some(), "{}", server.text());

        let container = body::container("power", None, None);
        expect("a container", 201, operator.create(&format!("{DEVICE}/containers"), &container).await);
        // Releases before 0.4.0 stored a copy of the device's accessRightID in each resource.
        for copy in ["mgmtObjs/reboot", "mgmtObjs/restart/rebootAction"] {
            assign(&mut operator, &format!("{DEVICE}/{copy}"), "acme").await;
        }
        assign(&mut operator, &format!("{mgmt_objs}/download"), "support").await;

        assign(&mut operator, DEVICE, "globex").await;
        for resource in [
            "mgmtObjs",
            "mgmtObjs/deviceInfo",
            "mgmtObjs/server",
            "mgmtObjs/reboot/execInstances",
            "mgmtObjs/restart/rebootAction",
            "containers/power/contentInstances",
        ] {
            expect(resource, 404, acme.retrieve(&format!("{DEVICE}/{resource}")).await);
            expect(resource, 200, globex.retrieve(&format!("{DEVICE}/{resource}")).await);
        }
        let reset = format!("{mgmt_objs}/reset/execEnable");
        expect("a reset by the previous customer", 404, acme.request("POST", &reset, &[], b"").await);
        expect("a reset by the new customer", 202, globex.request("POST", &reset, &[], b"").await);
        let download = format!("{mgmt_objs}/download");
        expect("a right of its own", 404, globex.retrieve(&download).await);
        expect("a right of its own", 200, support.retrieve(&download).await);
        let instances = format!("{DEVICE}/containers/power/contentInstances");
        let instance = body::content_instance(None, "1");
        expect("the device keeps access", 201, cluster.device(DEVICE).create(&instances, &instance).await);
    });
}

#[test]
fn the_resources_of_an_unmanaged_gateway_keep_the_default_permissions() {
    waiting(Duration::from_secs(120), || async {
        let cluster = cluster(Config::single()).await;
        super::registered(&cluster, "a").await;
        let mut operator = cluster.device("/m2m");
        let permission = [body::permission("all", &FLAGS, &["/m2m/applications/acme"])];
        let right = body::access_right(Some("acme"), &permission, &permission);
        expect("a right", 201, operator.create("/m2m/accessRights", &right).await);
        assign(&mut operator, DEVICE, "acme").await;
        let mut acme = cluster.device("/m2m/applications/acme");
        expect("the scl", 200, acme.retrieve(DEVICE).await);
        expect("its mgmtObjs", 404, acme.retrieve(&format!("{DEVICE}/mgmtObjs")).await);
    });
}

async fn assign(operator: &mut Device, resource: &str, right: &str) {
    let body = format!("{{\"accessRightID\": \"/m2m/accessRights/{right}\"}}");
    let json = [("content-type", "application/json")];
    let path = format!("{resource}/accessRightID");
    expect(&path, 200, operator.request("PUT", &path, &json, body.as_bytes()).await);
}

fn server_object(values: &str) -> String {
    format!(
        "<m2m:mgmtObj xmlns:m2m=\"http://uri.etsi.org/m2m\" m2m:id=\"server\"><m2m:moID>server</m2m:moID>\
         <m2m:originalMO>Device.ManagementServer.</m2m:originalMO>{values}</m2m:mgmtObj>"
    )
}
