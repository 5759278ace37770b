//! Management operations on a well-behaved device.

use std::time::Duration;

use cluster_tests::body::{self, element};
use cluster_tests::cwmp_box::{self, CwmpBox, Effect, Kind, Parameter};
use cluster_tests::file_server::FileServer;
use cluster_tests::subscriber::Subscriber;

use super::{TIMEOUT, ended, execute, fault_code, outcome, sessions, start_for_device, until_all_exist};
use crate::support::{application, beside, expect, waiting};

const MGMT_OBJS: &str = "/m2m/scls/a/mgmtObjs";

#[test]
fn an_application_reads_restarts_updates_and_configures_a_device() {
    beside(Duration::from_secs(120), || async {
        let (cluster, edge, mut application) = start_for_device("a").await;
        let device = CwmpBox::new(edge.device("a"));
        // From here on, the device is awake and responds to connection requests.
        tokio::select! {
            () = device.run() => {}
            () = async {
                // These resources are created concurrently.
                let objects = ["deviceInfo", "memory", "reboot", "download", "firmware/current/firmwareAction"];
                let paths = objects.iter().map(|object| format!("{MGMT_OBJS}/{object}"));
                until_all_exist(&mut application, TIMEOUT, paths).await;
                for (object, name, value) in [
                    ("deviceInfo", "firmwareVersion", "1.0"),
                    ("deviceInfo", "model", "M5"),
                    ("memory", "ramTotal", "65536"),
                ] {
                    let reply = application.retrieve(&format!("{MGMT_OBJS}/{object}")).await;
                    let reply = expect(object, 200, reply);
                    assert_eq!(element(reply.text(), name), Some(value), "{}", reply.text());
                }

                let restarted = execute(&mut application, &format!("{MGMT_OBJS}/reboot"), &[]).await;
                assert_eq!(fault_code(&ended(&mut application, &restarted).await), "0");

                let files = FileServer::start().await;
                files.put("/firmware", "2.0\n");
                let subscriber = Subscriber::start().await;
                let watched = format!("{MGMT_OBJS}/deviceInfo/subscriptions");
                let subscription = body::subscription("s", &subscriber.contact("/n"));
                expect("subscribe", 201, application.create(&watched, &subscription).await);
                let url = files.url("/firmware");
                let updated = execute(&mut application, &format!("{MGMT_OBJS}/download"), &[("url", &url)]).await;
                assert_eq!(fault_code(&ended(&mut application, &updated).await), "0");
                let is_told = |all: &[cluster_tests::subscriber::Notification]| {
                    all.iter().any(|one| element(&one.representation, "firmwareVersion") == Some("2.0"))
                };
                subscriber.wait("/n", TIMEOUT, is_told).await.expect("the new version is notified");
                assert_eq!(files.fetch_count("/firmware"), 1);

                // Any object of the data model can be mapped.
                let object = |id: &str, content: &str| {
                    format!("<m2m:mgmtObj xmlns:m2m=\"http://uri.etsi.org/m2m\" {id}>{content}</m2m:mgmtObj>")
                };
                let original = "<m2m:moID>server</m2m:moID><m2m:originalMO>Device.ManagementServer.</m2m:originalMO>";
                let created = object("m2m:id=\"server\"", original);
                expect("an object", 201, application.create(MGMT_OBJS, &created).await);
                let interval = |value: &str| {
                    let name = "PeriodicInformInterval";
                    object("", &format!("<x:{name} xmlns:x=\"urn:x\">{value}</x:{name}>"))
                };
                let server = format!("{MGMT_OBJS}/server");
                expect("a change", 200, application.update(&server, &interval("7200")).await);
                let name = "Device.ManagementServer.PeriodicInformInterval";
                assert_eq!(device.value(name).as_deref(), Some("7200"));
                let mut operator = cluster.device("/m2m");
                expect("another change", 200, operator.update(&server, &interval("600")).await);
                assert_eq!(device.value(name).as_deref(), Some("600"));
                let refused = expect("a wrong value", 400, application.update(&server, &interval("often")).await);
                assert!(refused.text().contains(name), "{}", refused.text());
            } => {}
        }
        let restarts = device.effects().into_iter().filter(|effect| *effect == Effect::Rebooted).count();
        assert_eq!(restarts, 2, "once for each command: {:?}", device.effects());
    });
}

#[test]
#[ignore = "gate"]
fn a_device_that_cannot_be_woken_gets_a_change_in_its_next_session() {
    waiting(Duration::from_secs(120), || async {
        let (_cluster, edge, mut application) = start_for_device("a").await;
        let device = CwmpBox::new(edge.device("a"));
        sessions(&device, "1 BOOT").await.expect("a session");
        let object = |id: &str, content: &str| {
            format!("<m2m:mgmtObj xmlns:m2m=\"http://uri.etsi.org/m2m\" {id}>{content}</m2m:mgmtObj>")
        };
        let original = "<m2m:moID>server</m2m:moID><m2m:originalMO>Device.ManagementServer.</m2m:originalMO>";
        let created = object("m2m:id=\"server\"", original);
        expect("an object", 201, application.create(MGMT_OBJS, &created).await);
        let interval = "<x:PeriodicInformInterval xmlns:x=\"urn:x\">7200</x:PeriodicInformInterval>";
        let changed = object("", interval);
        let headers =
            [("content-type", "application/xml"), ("x-etsi-correlationid", "one"), ("x-etsi-trpdt", "PT1H")];
        let server = format!("{MGMT_OBJS}/server");
        let mut change = async || {
            let reply = application.request("PUT", &server, &headers, changed.as_bytes()).await;
            reply.expect("a reply").status
        };
        assert_eq!(change().await, 202, "it is accepted");
        // Wait until the first attempt has timed out.
        tokio::time::sleep(Duration::from_secs(11)).await;
        let name = "Device.ManagementServer.PeriodicInformInterval";
        assert_eq!((change().await, device.value(name).as_deref()), (202, Some("3600")));
        sessions(&device, "2 PERIODIC").await.expect("a session");
        assert_eq!(device.value(name).as_deref(), Some("7200"));
        let until = std::time::Instant::now() + 2 * TIMEOUT;
        loop {
            match change().await {
                200 => return,
                202 => assert!(std::time::Instant::now() < until, "no answer"),
                status => panic!("answered with {status}"),
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    });
}

#[test]
fn a_device_fault_becomes_the_result_of_the_command() {
    beside(Duration::from_secs(120), || async {
        let (_cluster, edge, mut application) = start_for_device("a").await;
        let device = CwmpBox::new(edge.device("a"));
        sessions(&device, "1 BOOT").await.expect("a session");

        let files = FileServer::start().await;
        let missing = files.url("/missing");
        let download = format!("{MGMT_OBJS}/download");
        for (arguments, code, text) in [
            (vec![("url", missing.as_str())], "9016", ""),
            (vec![], "9003", "url: missing"),
            (vec![("url", "http://x/"), ("size", "1")], "9003", "size: unknown argument"),
        ] {
            let command = execute(&mut application, &download, &arguments).await;
            sessions(&device, "2 PERIODIC").await.expect("a session");
            let results = ended(&mut application, &command).await;
            assert_eq!(fault_code(&results), code, "{results:?}");
            let fault = results.iter().find(|(name, _)| name == "faultString").expect("a text");
            assert!(fault.1.starts_with(text), "{results:?}");
        }

        let cancelled = execute(&mut application, &format!("{MGMT_OBJS}/reboot"), &[]).await;
        let disable = format!("{}/execDisable", &cancelled[cancelled.find("/m2m/").expect("a path")..]);
        expect("cancel", 200, application.request("POST", &disable, &[], b"").await);
        assert_eq!(outcome(&mut application, &cancelled).await.0, "CANCELLING");
        sessions(&device, "2 PERIODIC").await.expect("a session");
        assert_eq!(fault_code(&ended(&mut application, &cancelled).await), "9001");
        assert!(!device.effects().contains(&Effect::Rebooted), "{:?}", device.effects());
    });
}

#[test]
fn an_application_gets_a_device_location_only_if_it_may_read_the_device_info() {
    waiting(Duration::from_secs(120), || async {
        let (cluster, edge, mut owner) = start_for_device("a").await;
        let container = "<m2m:locationContainer xmlns:m2m=\"http://uri.etsi.org/m2m\" m2m:id=\"a\"><m2m:searchStrings><m2m:searchString>\
            /m2m/scls/a</m2m:searchString></m2m:searchStrings><m2m:locationContainerType>LOCATION_SERVER_BASED\
            </m2m:locationContainerType></m2m:locationContainer>";
        let (mut fleet, _) = application(&cluster, "fleet").await;
        expect("a container", 201, fleet.create("/m2m/applications/fleet/containers", container).await);
        let document = "<presence><location-info><Circle><pos>42.5 -73.25</pos><radius>8</radius></Circle></location-info></presence>";
        let parameter = |name: &str, value: &str| {
            (format!("Device.DeviceInfo.Location.1.{name}"), Parameter::read_only(Kind::Text, value))
        };
        let parameters =
            vec![parameter("DataObject", document), parameter("AcquiredTime", "2026-12-22T10:00:00Z")];
        let device = CwmpBox::new(cwmp_box::Config { parameters, ..edge.device("a") });
        let latest = "/m2m/applications/fleet/containers/a/contentInstances/latest/content";
        sessions(&device, "1 BOOT").await.expect("a session");
        expect("not allowed", 404, fleet.retrieve(latest).await);

        let permission = body::permission("fleet", &["READ"], &["/m2m/applications/fleet"]);
        let right = body::access_right(Some("r"), &[permission], &[]);
        expect("a right", 201, owner.create("/m2m/scls/a/accessRights", &right).await);
        let id = "/m2m/scls/a/accessRights/r";
        let path = format!("{MGMT_OBJS}/deviceInfo/accessRightID");
        let body =
            format!("<m2m:accessRightID xmlns:m2m=\"http://uri.etsi.org/m2m\">{id}</m2m:accessRightID>");
        expect("assign the accessRight", 200, owner.update(&path, &body).await);
        sessions(&device, "1 BOOT").await.expect("a session");
        let accept = [("accept", "*/*")];
        let position = expect("the position", 200, fleet.request("GET", latest, &accept, b"").await);
        let expected = r#"{"lat":42.5,"lon":-73.25,"acc":8,"time":"2026-12-22T10:00:00Z","src":"device"}"#;
        assert_eq!(position.text(), expected);
    });
}
