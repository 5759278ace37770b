//! A device that sends very large messages can be managed like any other.

use std::time::Duration;

use cluster_tests::body::element;
use cluster_tests::cwmp_box::{self, CwmpBox, Effect, Kind, Parameter, Quirks};

use super::{ended, execute, fault_code, sessions, start_for_device};
use crate::support::{expect, waiting};

#[test]
fn a_large_response_does_not_block_commands() {
    waiting(Duration::from_secs(180), || async {
        let (_cluster, edge, mut application) = start_for_device("a").await;
        let text = |length: usize| Parameter {
            notification: 1,
            ..Parameter::read_only(Kind::Text, &"x".repeat(length))
        };
        let mut parameters: Vec<(String, Parameter)> =
            (0..3_000).map(|n| (format!("Device.X_ACME.Table.{n}.Value"), text(50))).collect();
        for (name, length) in [("Log", 270_000), ("Core", 5 << 20), ("Level", 1)] {
            parameters.push((format!("Device.X_ACME.Logs.{name}"), text(length)));
        }
        let habits = Quirks { lists_everything: true, ..Quirks::default() };
        let device = CwmpBox::new(cwmp_box::Config { habits, parameters, ..edge.device("a") });
        sessions(&device, "1 BOOT").await.expect("an Inform with all parameters");

        let object = "<m2m:mgmtObj xmlns:m2m=\"http://uri.etsi.org/m2m\" m2m:id=\"logs\"><m2m:moID>logs</m2m:moID>\
            <m2m:originalMO>Device.X_ACME.Logs.</m2m:originalMO></m2m:mgmtObj>";
        expect("an object", 201, application.create("/m2m/scls/a/mgmtObjs", object).await);
        let reboot = execute(&mut application, "/m2m/scls/a/mgmtObjs/reboot", &[]).await;
        sessions(&device, "2 PERIODIC").await.expect("a session");
        assert_eq!(fault_code(&ended(&mut application, &reboot).await), "0");
        assert!(device.effects().contains(&Effect::Rebooted));
        let logs = expect("the object", 200, application.retrieve("/m2m/scls/a/mgmtObjs/logs").await);
        assert_eq!(element(logs.text(), "Level"), Some("x"), "{}", logs.text());
        assert!(
            element(logs.text(), "fault").is_some_and(|fault| fault.contains("64 KiB")),
            "{}",
            logs.text()
        );

        for n in 0..3_000 {
            device.change(&format!("Device.X_ACME.Table.{n}.Value"), &"y".repeat(50));
        }
        sessions(&device, "2 PERIODIC").await.expect("an Inform with all changes");
    });
}
