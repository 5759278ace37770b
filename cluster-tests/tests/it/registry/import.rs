//! Imported devices authenticate at every edge, and their secrets are never stored or printed as plain text.

use std::path::Path;

use cluster_tests::cwmp_box::{self, CwmpBox};
use cluster_tests::mqtt::{Connection, QoS};
use serde_json::json;
use tokio::time::timeout;

use super::{
    LIMIT, TIMEOUT, column, config, connect, ctl, import, import_command, login_lookups, numbered, password,
    tr069, try_ctl,
};
use crate::support::{beside, cluster};

#[test]
fn imported_devices_authenticate_until_they_are_blocked() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        let plugs = numbered("plug", 2_500);
        let command = import_command(&cluster, "mqtt", &plugs);
        assert_eq!(ctl(&cluster, &format!("{command} --dry-run")).await["added"], 2_500);
        assert_eq!(ctl(&cluster, "device list").await["devices"], json!([]));
        import(&cluster, "mqtt", &plugs).await;
        assert_eq!(ctl(&cluster, &command).await["unchanged"], 2_500);

        let (mut listed, mut after) = (Vec::new(), String::new());
        loop {
            let page = ctl(&cluster, &format!("device list --limit 700 {after}")).await;
            listed.extend(column(&page["devices"], "name").into_iter().map(str::to_owned));
            let Some(next) = page["next"].as_str() else { break };
            after = format!("--after {next}");
        }
        listed.sort();
        assert!(listed == plugs, "the pages have {} devices", listed.len());

        let before = login_lookups(&cluster).await;
        let mut blocked = connect(&cluster, 0, &plugs[0]).await.unwrap();
        let mut bystander = connect(&cluster, 1, &plugs[1]).await.unwrap();
        assert_eq!(login_lookups(&cluster).await - before, 2.0, "a login takes one read");
        ctl(&cluster, &format!("device block {}", plugs[0])).await;
        timeout(TIMEOUT, blocked.receive()).await.expect("the connection closes").unwrap_err();
        bystander.publish("power", "1", QoS::AtLeastOnce).await.unwrap();
        for edge in 0..2 {
            connect(&cluster, edge, &plugs[0]).await.unwrap_err();
        }

        let audit = &ctl(&cluster, "audit").await["records"];
        assert_eq!(column(audit, "action"), ["device block", "device import"], "{audit}");
        assert_eq!(column(audit, "target"), [plugs[0].as_str(), "2500 devices"]);
        let backup = cluster.folder().join("backup");
        cluster.ctl(&["backup", backup.to_str().unwrap()], 0).await.unwrap();
        for directory in [backup, cluster.data(0)] {
            assert!(!contains(&directory, b"factory-secret"), "{}", directory.display());
        }
        assert!(contains(&cluster.data(0), plugs[0].as_bytes()), "plain text would have been found");
    });
}

#[test]
fn rejected_lines_are_named_and_the_others_are_stored() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        let [file, out] = ["factory.csv", "secrets.csv"].map(|name| cluster.folder().join(name));
        let lines = "\u{feff}Batch 7;;;\r\nName;User;Password;Key Hex\r\na;IMEI:49;hunter2;\r\nb;;;hunter2\r\nc;;;\r\n";
        std::fs::write(&file, lines).unwrap();
        let command = format!("device import {} --protocol mqtt --out {}", file.display(), out.display());
        let mut generated = Vec::new();
        for _ in 0..2 {
            let error = try_ctl(&cluster, &command).await.unwrap_err();
            assert!(error.contains("rejected lines: 1;") && !error.contains("hunter2"), "{error}");
            generated.push(std::fs::read_to_string(&out).unwrap());
        }
        assert_eq!(generated[0], generated[1], "a repeated import keeps the generated secret");
        assert_eq!(column(&ctl(&cluster, "device list").await["devices"], "name"), ["a", "c"]);
        let secret = generated[0].trim_end().rsplit(',').next().unwrap();
        Connection::log_in(cluster.mqtt(0), "c", secret).await.unwrap();
        Connection::log_in(cluster.mqtt(1), "IMEI:49", "hunter2").await.unwrap();
        let error = try_ctl(&cluster, "device add d --protocol mqtt --user IMEI:49").await.unwrap_err();
        assert!(error.contains("belongs to the device a"), "{error}");
    });
}

#[test]
fn a_file_in_another_encoding_is_imported_only_if_the_encoding_is_named() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        let file = cluster.folder().join("factory.csv");
        std::fs::write(&file, b"name,password,city\na,hunter2,\xCC\xEE\xF1\xEA\xE2\xE0\n").unwrap();
        let command = format!("device import {} --protocol mqtt", file.display());
        let error = try_ctl(&cluster, &command).await.unwrap_err();
        assert!(error.contains("--encoding"), "{error}");
        ctl(&cluster, &format!("{command} --encoding windows-1251")).await;
        let device = ctl(&cluster, "device show a").await.to_string();
        assert!(device.contains("Москва"), "{device}");
    });
}

#[test]
fn a_tr069_device_receives_its_new_password_again_after_a_factory_reset() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        import(&cluster, "tr069", &["box"]).await;
        let device = CwmpBox::new(tr069(&cluster, 0, "box"));
        device.session(["0 BOOTSTRAP"]).await.unwrap();
        let new = ctl(&cluster, "device rotate box").await["password"].as_str().unwrap().to_owned();
        let stored_password = |device: &CwmpBox| device.value("Device.ManagementServer.Password").unwrap();
        banyan_testkit::wait::eventually(TIMEOUT, async || {
            device.session(["2 PERIODIC"]).await.unwrap();
            if stored_password(&device) == new { Ok(()) } else { Err("the device has its old password") }
        })
        .await;
        device.session(["2 PERIODIC"]).await.expect("the new password is valid");

        let reset =
            || CwmpBox::new(cwmp_box::Config { password: password("box"), ..tr069(&cluster, 1, "box") });
        reset().session(["2 PERIODIC"]).await.expect_err("the factory password is valid only after a reset");
        let device = reset();
        device.session(["0 BOOTSTRAP"]).await.unwrap();
        assert_eq!(stored_password(&device), new);
        device.session(["2 PERIODIC"]).await.unwrap();
    });
}

/// Returns true if a file at or below this path contains the bytes.
fn contains(path: &Path, bytes: &[u8]) -> bool {
    if path.is_dir() {
        return path
            .read_dir()
            .expect("a directory")
            .any(|entry| contains(&entry.expect("an entry").path(), bytes));
    }
    // The node may have deleted the file since it was listed.
    std::fs::read(path).is_ok_and(|content| content.windows(bytes.len()).any(|window| window == bytes))
}
