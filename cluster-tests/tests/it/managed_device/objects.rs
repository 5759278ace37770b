//! Objects of a device's data model in the tree: applications add and delete them, and use the actions of the ETSI
//! mgmtObj types.

use std::time::Duration;

use banyan_testkit::wait::eventually;
use cluster_tests::body::element;
use cluster_tests::cwmp_box::{self, CwmpBox, Effect, Kind, Parameter};
use cluster_tests::device::Device;
use cluster_tests::file_server::FileServer;

use super::{TIMEOUT, ended, execute, fault_code, sessions, start_for_device, start_replicated};
use crate::support::{beside, expect, waiting};

const MGMT_OBJS: &str = "/m2m/scls/a/mgmtObjs";
const SERVER: &str = "Device.ManagementServer.";

#[test]
#[ignore = "gate"]
fn an_application_adds_and_deletes_an_object_of_a_device() {
    beside(Duration::from_secs(120), || async {
        let (_cluster, edge, mut application) = start_replicated("a").await;
        let device = CwmpBox::new(edge.device("a"));
        tokio::select! {
            () = device.run() => {}
            () = async {
                wait_for_element(&mut application, "deviceInfo", "firmwareVersion", "1.0").await;
                let nat = "<m2m:mgmtObj xmlns:m2m=\"http://uri.etsi.org/m2m\" m2m:id=\"ports\"><m2m:moID>ports</m2m:moID>\
                    <m2m:originalMO>Device.NAT.PortMapping.</m2m:originalMO></m2m:mgmtObj>";
                expect("the table", 201, application.create(MGMT_OBJS, nat).await);
                let port = |id: &str, number: &str| {
                    format!(
                        "<m2m:parameters xmlns:m2m=\"http://uri.etsi.org/m2m\" {id}><x:ExternalPort xmlns:x=\"urn:x\">\
                         {number}</x:ExternalPort></m2m:parameters>"
                    )
                };
                let table = format!("{MGMT_OBJS}/ports");
                expect("a row", 201, application.create(&table, &port("m2m:id=\"web\"", "8080")).await);
                wait_for_element(&mut application, "ports/web", "originalMO", "Device.NAT.PortMapping.1.").await;
                let web = format!("{table}/web");
                // The response has no body if the node cannot read the members after the write.
                let status = application.update(&web, &port("", "8081")).await.expect("a response").status;
                assert!(matches!(status, 200 | 204), "another port: {status}");
                assert_eq!(device.value("Device.NAT.PortMapping.1.ExternalPort").as_deref(), Some("8081"));
                expect("no row", 204, application.delete(&web).await);
                assert_eq!(device.value("Device.NAT.PortMapping.1.ExternalPort"), None);

                let wrong = port("m2m:id=\"web\"", "8080").replace("ExternalPort", "Colour");
                expect("a wrong row", 201, application.create(&table, &wrong).await);
                let fault = element_of(&mut application, "ports/web", "fault").await;
                assert!(fault.contains("Colour"), "{fault}");
            } => {}
        }
        let row = |effect: &&Effect| matches!(effect, Effect::Added(_) | Effect::Deleted(_));
        let effects = device.effects();
        assert_eq!(effects.iter().filter(row).count(), 3, "each once: {effects:?}");
    });
}

#[test]
#[ignore = "gate"]
fn an_object_keeps_its_parameters_and_shows_their_new_values() {
    beside(Duration::from_secs(120), || async {
        let (_cluster, edge, mut application) = start_replicated("a").await;
        let device = CwmpBox::new(edge.device("a"));
        tokio::select! {
            () = device.run() => {}
            () = async {
                wait_for_element(&mut application, "deviceInfo", "firmwareVersion", "1.0").await;
                expect("an object", 201, application.create(MGMT_OBJS, &mgmt_obj("server", SERVER)).await);
                // An idle device is woken and fetches each change. The last one repeats the value that the resource shows.
                for value in ["301", "302", "303", "304", "305", "305"] {
                    device.change(&format!("{SERVER}PeriodicInformInterval"), "900");
                    let changed = format!(
                        "<m2m:mgmtObj xmlns:m2m=\"http://uri.etsi.org/m2m\"><x:PeriodicInformInterval xmlns:x=\"urn:x\">{value}\
                         </x:PeriodicInformInterval></m2m:mgmtObj>"
                    );
                    let server = format!("{MGMT_OBJS}/server");
                    // The response has no document if the shard's leader changes right after the write.
                    let status = application.update(&server, &changed).await.expect("a reply").status;
                    assert!(matches!(status, 200 | 204), "a change: {status}");
                    assert_eq!(device.value(&format!("{SERVER}PeriodicInformInterval")).unwrap(), value);
                    element_of(&mut application, "server", "URL").await;
                    wait_for_element(&mut application, "server", "PeriodicInformInterval", value).await;
                }
            } => {}
        }
        for event in ["2 PERIODIC", "6 CONNECTION REQUEST"] {
            sessions(&device, event).await.expect("a session");
            let server = application.retrieve(&format!("{MGMT_OBJS}/server")).await;
            let server = expect("the object", 200, server);
            for (name, value) in
                [("PeriodicInformInterval", "305"), ("PeriodicInformEnable", "true"), ("ParameterKey", "")]
            {
                assert_eq!(element(server.text(), name), Some(value), "{}", server.text());
            }
        }
    });
}

#[test]
fn a_missing_or_aliased_object_reports_a_fault() {
    waiting(Duration::from_secs(120), || async {
        let (_cluster, edge, mut application) = start_for_device("a").await;
        let device = CwmpBox::new(edge.device("a"));
        sessions(&device, "1 BOOT").await.expect("a session");
        for (id, original) in
            [("ports", "Device.NAT.PortMapping."), ("alias", "Device.NAT.PortMapping.[cpe-1].")]
        {
            expect("an object", 201, application.create(MGMT_OBJS, &mgmt_obj(id, original)).await);
        }
        let port = "<m2m:parameters xmlns:m2m=\"http://uri.etsi.org/m2m\" m2m:id=\"web\"><x:ExternalPort xmlns:x=\"urn:x\">8080\
            </x:ExternalPort></m2m:parameters>";
        expect("a row", 201, application.create(&format!("{MGMT_OBJS}/ports"), port).await);
        sessions(&device, "2 PERIODIC").await.expect("a session");
        wait_for_element(&mut application, "ports/web", "ExternalPort", "8080").await;
        let fault = element_of(&mut application, "alias", "fault").await;
        assert!(fault.contains("aliases are not supported"), "{fault}");

        let reset = execute(&mut application, &format!("{MGMT_OBJS}/reset"), &[]).await;
        sessions(&device, "2 PERIODIC").await.expect("a session");
        assert_eq!(fault_code(&ended(&mut application, &reset).await), "0");
        let web = application.retrieve(&format!("{MGMT_OBJS}/ports/web")).await;
        let web = expect("the row", 200, web);
        assert_eq!(element(web.text(), "ExternalPort"), None, "{}", web.text());
        assert!(
            element(web.text(), "fault").is_some_and(|fault| fault.starts_with("9005")),
            "{}",
            web.text()
        );
    });
}

#[test]
fn the_actions_of_etsi_types_reach_a_device() {
    beside(Duration::from_secs(120), || async {
        let (_cluster, edge, mut application) = start_replicated("a").await;
        let enabled = ("Device.WiFi.Radio.{i}.Enable".to_owned(), Parameter::writable(Kind::Boolean, "1"));
        let first = ("Device.WiFi.Radio.1.Enable".to_owned(), Parameter::writable(Kind::Boolean, "1"));
        let device = CwmpBox::new(cwmp_box::Config { parameters: vec![enabled, first], ..edge.device("a") });
        tokio::select! {
            () = device.run() => {}
            () = async {
                let radio = "deviceCapability/WiFi.Radio.1";
                wait_for_element(&mut application, radio, "attached", "true").await;
                element_of(&mut application, "restart/rebootAction", "reboot").await;
                let execute = async |application: &mut Device, action: &str, status: u16| {
                    let target = format!("{MGMT_OBJS}/{action}");
                    let until = std::time::Instant::now() + TIMEOUT;
                    let mut reply = application.request("POST", &target, &[], b"").await;
                    // A leadership transfer happens soon after initialization, and an action in progress does not
                    // survive it.
                    while reply.as_ref().is_ok_and(|reply| reply.status == 503) && std::time::Instant::now() < until {
                        tokio::time::sleep(Duration::from_millis(50)).await;
                        reply = application.request("POST", &target, &[], b"").await;
                    }
                    expect(action, status, reply);
                };
                element_of(&mut application, &format!("{radio}/capabilityAction"), "devCapDisable").await;
                execute(&mut application, &format!("{radio}/capabilityAction/devCapDisable"), 204).await;
                assert_eq!(device.value("Device.WiFi.Radio.1.Enable").as_deref(), Some("0"));
                wait_for_element(&mut application, radio, "finalStatus", "SUCCESS").await;

                execute(&mut application, "restart/rebootAction/reboot", 204).await;
                wait_for_element(&mut application, "restart", "finalStatus", "SUCCESS").await;
                assert!(device.effects().contains(&Effect::Rebooted));

                let firmware = "firmware/current";
                element_of(&mut application, &format!("{firmware}/firmwareAction"), "fwUpdate").await;
                execute(&mut application, &format!("{firmware}/firmwareAction/fwDownloadAndUpdate"), 501).await;
                let files = FileServer::start().await;
                files.put("/firmware", "2.0\n");
                let url = format!(
                    "<m2m:firmwareURL xmlns:m2m=\"http://uri.etsi.org/m2m\">{}</m2m:firmwareURL>",
                    files.url("/firmware")
                );
                let target = format!("{MGMT_OBJS}/{firmware}/firmwareURL");
                expect("an address", 200, application.update(&target, &url).await);
                execute(&mut application, &format!("{firmware}/firmwareAction/fwDownloadAndUpdate"), 204).await;
                wait_for_element(&mut application, firmware, "finalStatus", "SUCCESS").await;
                wait_for_element(&mut application, firmware, "firmwareVersion", "2.0").await;
                assert_eq!(files.fetch_count("/firmware"), 1);
            } => {}
        }
    });
}

#[test]
fn uninstalled_software_is_removed_from_the_tree() {
    waiting(Duration::from_secs(120), || async {
        let (_cluster, edge, mut application) = start_for_device("a").await;
        let device = CwmpBox::new(edge.device("a"));
        sessions(&device, "1 BOOT").await.expect("a session");
        let files = FileServer::start().await;
        files.put("/app", "1.0\n");
        let url = files.url("/app");
        let id = "12345678-1234-1234-1234-123456789abc";
        let unit = format!("{MGMT_OBJS}/software/SoftwareModules.DeploymentUnit.1");
        let change = format!("{MGMT_OBJS}/changeSoftware");
        for (arguments, status) in [
            (vec![("operation", "Install"), ("uuid", id), ("url", &url)], 200),
            (vec![("operation", "Update"), ("url", &url)], 200),
            (vec![("operation", "Uninstall"), ("uuid", id)], 404),
        ] {
            let command = execute(&mut application, &change, &arguments).await;
            sessions(&device, "2 PERIODIC").await.expect("a session");
            assert_eq!(fault_code(&ended(&mut application, &command).await), "0", "{arguments:?}");
            expect("the software", status, application.retrieve(&unit).await);
        }
    });
}

/// Returns a mgmtObj that maps the device's object `original`.
fn mgmt_obj(id: &str, original: &str) -> String {
    format!(
        "<m2m:mgmtObj xmlns:m2m=\"http://uri.etsi.org/m2m\" m2m:id=\"{id}\"><m2m:moID>{id}</m2m:moID>\
         <m2m:originalMO>{original}</m2m:originalMO></m2m:mgmtObj>"
    )
}

/// Waits until a resource below the device's mgmtObjs has this element with this text.
async fn wait_for_element(application: &mut Device, resource: &str, name: &str, text: &str) {
    let attempt = async || match read_element(application, resource, name).await? {
        actual if actual == text => Ok(()),
        actual => Err(format!("{resource}: {name} is still {actual:?}")),
    };
    eventually(TIMEOUT, attempt).await;
}

/// Waits until a resource below the device's mgmtObjs has an element of this name, and returns its text.
async fn element_of(application: &mut Device, resource: &str, name: &str) -> String {
    eventually(TIMEOUT, async || read_element(application, resource, name).await).await
}

async fn read_element(application: &mut Device, resource: &str, name: &str) -> Result<String, String> {
    let reply = application.retrieve(&format!("{MGMT_OBJS}/{resource}")).await.expect("a reply");
    let text = element(reply.text(), name).map(str::to_owned);
    text.ok_or_else(|| format!("{resource} has no {name}: {} {}", reply.status, reply.text()))
}
