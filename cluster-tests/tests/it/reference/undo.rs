//! `banyan ctl restore` for a device that has gone on publishing (docs/disaster-recovery.md).

use std::process::Command;
use std::time::Duration;

use banyan_testkit::{skip::has_program, wait::eventually};
use cluster_tests::reference::{Installation, Options, TIMEOUT};
use cluster_tests::s3::S3;
use serde_json::{Value, json};

use super::failover::{ctl_json, password};
use super::forwarding::wait_for_readings;
use crate::support::beside;

const METER: &str = "/m2m/applications/meter";
const DATA: &str = "/m2m/applications/meter/containers/v";

/// Returns a Mosquitto client of the meter.
fn mosquitto(program: &str, site: &Installation, password: &str) -> Command {
    let mut command = Command::new(program);
    command.args([
        "-h",
        &site.edges[0].host,
        "-p",
        "8883",
        "-u",
        "meter",
        "-P",
        password,
        "-q",
        "1",
        "-t",
        "v",
    ]);
    command.arg("--cafile").arg(site.edges[0].ca());
    command
}

/// Publishes a value as soon as the edge accepts the password.
async fn publish(site: &Installation, password: &str, value: u32) {
    eventually(TIMEOUT, async || {
        tokio::time::sleep(Duration::from_millis(200)).await;
        let output = mosquitto("mosquitto_pub", site, password)
            .args(["-m", &value.to_string()])
            .output()
            .expect("the client runs");
        output.status.success().then_some(()).ok_or_else(|| format!("{output:?}"))
    })
    .await;
}

fn assert_has(report: &Value, expected: &Value) {
    for (key, value) in expected.as_object().expect("an object") {
        assert_eq!(&report[key], value, "{key} in {report}");
    }
}

#[test]
#[ignore = "extended: backup"]
fn a_deleted_device_gets_its_secret_and_its_values_back_beside_the_new_ones() {
    if !has_program("mosquitto_pub", "mosquitto-clients") {
        return;
    }
    beside(Duration::from_secs(600), || async {
        let Some(s3) = S3::start().await else { return };
        let archive = s3.archive();
        let mut site =
            Installation::init(Options { archive: Some(archive.clone()), ..Options::default() }).await;
        site.start_cluster().await;
        let operator = site.administrator();
        site.ctl("device add meter --protocol mqtt --label site=a --out old.password");
        let old = password(&site, "old");
        for value in 1..=3 {
            publish(&site, &old, value).await;
        }
        let at = archive.shipped().await;
        let restore = format!("restore {METER} --at {at}");

        // The device is silent, because it has lost its secret.
        operator.delete(METER).await.expect(204);
        eventually(TIMEOUT, async || {
            let login = mosquitto("mosquitto_sub", &site, &old).arg("-E").output().unwrap();
            (!login.status.success()).then_some(()).ok_or("the secret is valid")
        })
        .await;
        site.ctl("device add meter --protocol mqtt --out new.password");
        let new = password(&site, "new");
        publish(&site, &new, 4).await;
        let subscriber = || {
            let mut command = mosquitto("mosquitto_sub", &site, &new);
            command.args(["-c", "-i", "offline"]);
            command
        };
        assert!(subscriber().arg("-E").status().unwrap().success());
        publish(&site, &new, 5).await;

        let mut plan = ctl_json(&site, &format!("{restore} --dry-run"));
        assert_has(
            &plan,
            &json!({"resources": 0, "merged": 2, "instances": 3, "renumbered": 1, "device": true}),
        );
        wait_for_readings(&operator, DATA, &[4, 5]).await;
        plan["dry_run"] = json!(false);
        assert_eq!(ctl_json(&site, &restore), plan);
        publish(&site, &old, 6).await;
        wait_for_readings(&operator, DATA, &[1, 2, 3, 4, 5, 6]).await;
        assert_eq!(site.banyan("get meter/v --newest 1 -o raw"), "6\n");
        assert!(site.ctl("device list --where site=a").contains("meter"));
        assert!(site.ctl("audit").contains("device restore"));
        // The subscriber gets what it has missed, and none of the restored values.
        assert_eq!(subscriber().args(["-C", "2", "-W", "30"]).output().unwrap().stdout, b"5\n6\n");
        assert_has(
            &ctl_json(&site, &restore),
            &json!({"instances": 0, "renumbered": 0, "displaced": 0, "device": false}),
        );

        // A limit was lowered by mistake.
        let at = archive.shipped().await;
        operator.put(DATA, json!({"container": {"maxNrOfInstances": 2}})).await.expect(200);
        publish(&site, &new, 7).await;
        wait_for_readings(&operator, DATA, &[6, 7]).await;
        let report = ctl_json(&site, &format!("restore {DATA} --at {at}"));
        assert_has(&report, &json!({"kept": 1, "raised_limits": 1, "instances": 5, "above_limits": 0}));
        wait_for_readings(&operator, DATA, &[1, 2, 3, 4, 5, 6, 7]).await;
        site.ctl("check");
    });
}
