//! An operator investigates, retries and resumes a campaign whose download needs a password, and upgrades during one (docs/campaigns.md).

use std::fs;
use std::ops::Range;
use std::time::Duration;

use banyan_testkit::wait::eventually;
use cluster_tests::binaries;
use cluster_tests::cwmp_box::{self, CwmpBox, Effect};
use cluster_tests::fault::Signal;
use cluster_tests::file_server::FileServer;
use cluster_tests::reference::{Installation, Options, TIMEOUT, Tunnel};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::failover::ctl_json;
use crate::support::beside;

const DEVICES: usize = 12;
const LOGIN: &str = "sixteen-byte-key";
const PASSWORD: &str = "firmware-Zq81-password";

/// Imports `box-0`, `box-1` and so on, and returns them with their tunnel to an edge.
async fn import(site: &Installation, count: usize) -> (Vec<CwmpBox>, Tunnel) {
    let names: Vec<String> = (0..count).map(|number| format!("box-{number}")).collect();
    let lines: String = names.iter().flat_map(|name| [name, ",", LOGIN, "\n"]).collect();
    fs::write(site.path("devices.csv"), format!("name,password\n{lines}"))
        .expect("the directory is writable");
    site.ctl("device import devices.csv --protocol tr069");
    let tunnel = Tunnel::open(&site.edges[0], 7547).await;
    let device = |name: &String| {
        let config = cwmp_box::Config {
            serial: name.clone(),
            user: name.clone(),
            password: LOGIN.to_owned(),
            ..Default::default()
        };
        CwmpBox::new(cwmp_box::Config { edge: tunnel.address.to_string(), ..config })
    };
    (names.iter().map(device).collect(), tunnel)
}

fn downloads(devices: &[CwmpBox]) -> Vec<usize> {
    let count = |device: &CwmpBox| {
        device.effects().iter().filter(|effect| matches!(effect, Effect::Downloaded(_))).count()
    };
    devices.iter().map(count).collect()
}

async fn connect(device: &CwmpBox) -> Result<(), String> {
    let mut events = vec!["2 PERIODIC".into()];
    while !events.is_empty() {
        device.session(events).await.map_err(|error| error.to_string())?;
        events = device.act().await;
    }
    Ok(())
}

/// Lets `box-0` connect until it has these states in its campaigns, in any order.
async fn until_campaigns_of(site: &Installation, device: &CwmpBox, expected: &[&str]) {
    eventually(TIMEOUT, async || {
        connect(device).await?;
        let shown = ctl_json(site, "device show box-0");
        let state = |one: &Value| {
            format!(
                "{} {}",
                one["campaign"].as_str().expect("a string"),
                one["state"].as_str().expect("a string")
            )
        };
        let states: Vec<String> = shown["campaigns"].as_array().into_iter().flatten().map(state).collect();
        let matches =
            states.len() == expected.len() && states.iter().all(|state| expected.contains(&state.as_str()));
        if matches { Ok(()) } else { Err(format!("{states:?}")) }
    })
    .await;
}

/// Lets every device connect until the campaign has these values.
async fn connect_until(site: &Installation, devices: &[CwmpBox], expected: Value) {
    eventually(TIMEOUT, async || {
        for device in devices {
            connect(device).await?;
        }
        let shown = ctl_json(site, "campaign show update");
        let matches =
            expected.as_object().expect("an object").iter().all(|(key, value)| shown[key] == *value);
        if matches { Ok(()) } else { Err(format!("expected {expected}: {shown}")) }
    })
    .await;
}

async fn until_stopped_campaigns(site: &Installation, expected: f64) {
    eventually(TIMEOUT, async || {
        let mut stopped = 0.0;
        for node in &site.nodes {
            stopped += node.metrics().await.sum("banyan_campaigns_stopped").expect("the metric");
        }
        if stopped == expected { Ok(()) } else { Err(stopped.to_string()) }
    })
    .await;
}

fn failed_devices(site: &Installation) -> Vec<String> {
    let list = ctl_json(site, "device list --where campaign:update=failed");
    list["devices"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|device| device["name"].as_str().expect("a string").to_owned())
        .collect()
}

/// Returns the failed devices, once the campaign counts them as failed and all others as pending.
async fn until_failures_are_counted(site: &Installation) -> Vec<String> {
    eventually(TIMEOUT, async || {
        let failed = failed_devices(site);
        let shown = ctl_json(site, "campaign show update");
        let matches = shown["failed"] == failed.len() && shown["pending"] == DEVICES - failed.len();
        if matches { Ok(failed) } else { Err(format!("{failed:?}: {shown}")) }
    })
    .await
}

#[test]
#[ignore = "extended: large-clusters"]
fn the_failed_devices_of_a_stopped_campaign_are_listed_and_retried() {
    beside(Duration::from_secs(400), || async {
        let mut site = Installation::init(Options::default()).await;
        site.start_cluster().await;
        let (devices, _tunnel) = import(&site, DEVICES).await;
        let files = FileServer::start().await;
        files.protect("ada", PASSWORD);

        // The file is missing, so the first stage fails.
        let arguments = format!("url={} username=ada password={PASSWORD}", files.url("/2.0"));
        site.ctl(&format!("campaign start update --where protocol=tr069 --stages 25,100 --expect firmware=2.0 --command download {arguments}"));
        connect_until(&site, &devices, json!({ "state": "stopped", "running": 0 })).await;
        until_stopped_campaigns(&site, 1.0).await;
        let failed = until_failures_are_counted(&site).await;
        // The results of half of a stage suffice, so the campaign can stop before its third device connects.
        assert!((2..=3).contains(&failed.len()), "{failed:?}");
        let unretried = failed.len() - 1;
        let remaining = DEVICES - unretried;
        let shown = ctl_json(&site, &format!("device show {}", failed[0]));
        assert!(
            shown["campaigns"][0]["fault"].as_str().is_some_and(|fault| fault.starts_with("901")),
            "{shown}"
        );
        assert!(site.ctl(&format!("audit --device {}", failed[0])).contains("command download"));

        files.put("/2.0", "2.0\n");
        site.stop_cluster(Signal::Kill).await;
        site.start_cluster().await;
        site.ctl(&format!("campaign retry update --where name={}", failed[0]));
        assert_eq!(failed_devices(&site), failed[1..]);
        let overlap = site.ctl("campaign start other --where protocol=tr069 --command reboot --dry-run");
        assert!(
            overlap.contains(&format!(
                "{remaining} of these devices are also pending or running in the campaign update"
            )),
            "{overlap}"
        );
        site.ctl("campaign pause update");
        connect_until(&site, &devices, json!({ "state": "paused", "succeeded": 0, "running": 0 })).await;
        sleep(Duration::from_secs(1)).await;
        assert_eq!(files.fetch_count("/2.0"), 0);
        site.ctl("campaign resume update");
        connect_until(
            &site,
            &devices,
            json!({ "state": "finished", "succeeded": remaining, "failed": unretried }),
        )
        .await;
        until_stopped_campaigns(&site, 0.0).await;
        site.ctl("campaign retry update");
        connect_until(&site, &devices, json!({ "state": "finished", "succeeded": DEVICES, "failed": 0 }))
            .await;
        assert_eq!(downloads(&devices), [1; DEVICES]);

        let stored = site.administrator().get("/m2m/scls/mgmtObjs/update").await.expect(200);
        assert!(
            stored.text().contains("password=encrypted:") && !stored.text().contains(PASSWORD),
            "{}",
            stored.text()
        );

        // A new leader deletes the results of deleted campaigns, and only those.
        site.ctl("campaign start other --where name=box-0 --command reboot");
        until_campaigns_of(&site, &devices[0], &["update succeeded", "other succeeded"]).await;
        site.ctl("campaign pause other");
        eventually(TIMEOUT, async || match site.try_banyan("ctl campaign delete other") {
            output if output.status.success() => Ok(()),
            output => Err(format!("{output:?}")),
        })
        .await;
        site.stop_cluster(Signal::Terminate).await;
        site.start_cluster().await;
        until_campaigns_of(&site, &devices[0], &["update succeeded"]).await;
        assert!(site.cluster_services().all(|service| !service.log().contains(PASSWORD)));
    });
}

/// Waits until the devices with these numbers have an unsent command, or until none of them has.
async fn until_queued(site: &Installation, numbers: Range<usize>, is_queued: bool) {
    for number in numbers {
        eventually(TIMEOUT, async || match ctl_json(site, &format!("device show box-{number}")) {
            shown if shown["commands"].to_string().contains("INITIATED") == is_queued => Ok(()),
            shown => Err(shown.to_string()),
        })
        .await;
    }
}

#[test]
#[ignore = "extended: previous-release"]
fn a_campaign_of_release_0_4_0_continues_after_the_upgrade_and_downgrades_no_device() {
    let Some(released) = binaries::released("0.4.0") else { return };
    beside(Duration::from_secs(400), || async {
        let mut site =
            Installation::init(Options { cluster_binaries: Some(released), ..Options::default() }).await;
        site.start_cluster().await;
        let (devices, _tunnel) = import(&site, 3).await;
        for device in &devices {
            eventually(TIMEOUT, async || connect(device).await).await;
        }
        let files = FileServer::start().await;
        files.put("/2.0", "2.0\n");
        let command = format!("--command download url={}", files.url("/2.0"));
        site.ctl(&format!(
            "campaign start update --where firmware=1.0 --expect firmware=2.0 --stages 100 {command}"
        ));
        until_queued(&site, 0..3, true).await;
        connect_until(&site, &devices[..1], json!({ "succeeded": 1 })).await;

        site.ctl("campaign pause update");
        connect_until(&site, &[], json!({ "running": 0 })).await;
        for service in site.cluster_services() {
            service.binaries = binaries::build().clone();
            service.restart(Signal::Terminate).await;
        }
        eventually(TIMEOUT, async || match site.try_banyan("ctl feature enable fleet-operations") {
            output if output.status.success() => Ok(()),
            output => Err(format!("{output:?}")),
        })
        .await;
        until_queued(&site, 1..3, false).await;
        site.ctl("campaign resume update");
        until_queued(&site, 1..3, true).await;

        site.stop_cluster(Signal::Kill).await;
        site.start_cluster().await;
        devices[2].change("Device.DeviceInfo.SoftwareVersion", "3.0");
        connect_until(&site, &devices, json!({ "state": "finished", "succeeded": 2, "skipped": 1 })).await;
        assert_eq!(downloads(&devices), [1, 1, 0]);
    });
}
