//! Campaigns with a selector are decided at each contact (docs/campaigns.md).

use std::time::{Duration, Instant};

use banyan_testkit::wait::eventually;
use cluster_tests::cluster::Cluster;
use cluster_tests::cwmp_box::{self, CwmpBox, Effect, Event, Quirks, SessionError};
use cluster_tests::file_server::FileServer;
use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{LIMIT, TIMEOUT, as_operator, column, config, ctl, import, numbered, tr069, try_ctl};
use crate::support::{beside, cluster};

/// Opens a session, and further ones until the device has reported its commands.
async fn contact(device: &CwmpBox) {
    let mut events = vec!["2 PERIODIC".into()];
    while !events.is_empty() {
        session(device, events).await;
        events = device.act().await;
    }
}

/// Repeats a session until it succeeds, as a device does when its edge fails or is overloaded.
async fn session(device: &CwmpBox, mut events: Vec<Event>) {
    let until = Instant::now() + TIMEOUT;
    while let Err(error) = device.session(events.drain(..)).await {
        assert!(Instant::now() < until, "{error}");
        sleep(Duration::from_millis(200)).await;
    }
}

fn downloads(device: &CwmpBox) -> usize {
    device.effects().iter().filter(|effect| matches!(effect, Effect::Downloaded(_))).count()
}

async fn until_campaign(cluster: &Cluster, name: &str, expected: Value) -> Value {
    eventually(2 * TIMEOUT, async || {
        let shown = try_ctl(cluster, &format!("campaign show {name}")).await?;
        let matches =
            expected.as_object().expect("an object").iter().all(|(key, value)| shown[key] == *value);
        if matches { Ok(shown) } else { Err(format!("expected {expected}: {shown}")) }
    })
    .await
}

async fn until_queued(cluster: &Cluster, device: &str) {
    eventually(TIMEOUT, async || match try_ctl(cluster, &format!("device show {device}")).await? {
        shown if shown["commands"].to_string().contains("INITIATED") => Ok(()),
        shown => Err(shown.to_string()),
    })
    .await;
}

/// Starts a campaign that installs version 2.0, and returns once every node knows its first stage.
async fn start(cluster: &Cluster, files: &FileServer, name: &str, options: &str) {
    files.put("/firmware", "2.0\n");
    let url = files.url("/firmware");
    let started = ctl(
        cluster,
        &format!("campaign start {name} {options} --expect firmware=2.0 --command download url={url}"),
    )
    .await;
    until_campaign(cluster, name, json!({ "devices": started["matches"] })).await;
    sleep(Duration::from_secs(1)).await;
}

async fn names_where(cluster: &Cluster, condition: &str) -> Vec<String> {
    let list = ctl(cluster, &format!("device list --where {condition}")).await;
    column(&list["devices"], "name").into_iter().map(str::to_owned).collect()
}

#[test]
#[ignore = "gate"]
fn a_campaign_waits_for_a_device_and_checks_its_version_when_it_comes() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        let names = ["never-seen", "sleeps", "updated"];
        import(&cluster, "tr069", &names).await;
        let [never_seen, sleeps, updated] = names.map(|name| CwmpBox::new(tr069(&cluster, 0, name)));
        contact(&sleeps).await;
        contact(&updated).await;
        let files = FileServer::start().await;
        start(&cluster, &files, "c", "--where firmware!=3.0 --stages 100 --at-once 1").await;
        assert_eq!(names_where(&cluster, "campaign:c=pending").await, names);

        // The restart ends this session, so the download stays queued while the device gets newer firmware.
        ctl(&cluster, "device run updated reboot --no-wait").await;
        updated.session(["2 PERIODIC"]).await.expect("a session");
        assert_eq!(names_where(&cluster, "campaign:c=running").await, ["updated"]);
        updated.change("Device.DeviceInfo.SoftwareVersion", "3.0");
        contact(&updated).await;
        contact(&sleeps).await;
        until_campaign(&cluster, "c", json!({ "state": "running", "succeeded": 1, "running": 0 })).await;
        contact(&never_seen).await;
        until_campaign(&cluster, "c", json!({ "state": "finished", "succeeded": 2, "devices": 2 })).await;
        assert_eq!([&never_seen, &sleeps, &updated].map(downloads), [1, 1, 0]);
        assert_eq!(names_where(&cluster, "campaign:c=succeeded").await, names[..2]);
        let error = try_ctl(&cluster, "device list --where campaign:d=failed").await.unwrap_err();
        assert!(error.contains("no such campaign"), "{error}");
        for verb in ["pause", "resume"] {
            assert_eq!(ctl(&cluster, &format!("campaign {verb} c")).await["state"], "finished");
        }
    });
}

#[test]
#[ignore = "gate"]
fn a_campaign_with_a_list_of_devices_checks_its_selector_until_the_command_is_sent() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        let names = ["relabeled", "unchanged", "updated", "patched"];
        import(&cluster, "tr069", &names).await;
        let devices = names.map(|name| CwmpBox::new(tr069(&cluster, 0, name)));
        join_all(devices.iter().map(contact)).await;
        let files = FileServer::start().await;
        // With this name, it works like a campaign that release 0.4.0 has started.
        let name = "v=2";
        let options = "--where firmware=1.* --where hold!=yes --force --stages 100";
        let preview =
            ctl(&cluster, &format!("campaign start {name} {options} --command reboot --dry-run")).await;
        assert!(preview["warnings"].to_string().contains("choose a name without"), "{preview}");
        start(&cluster, &files, name, options).await;
        for device in names {
            until_queued(&cluster, device).await;
        }

        for (device, firmware) in devices[2..].iter().zip(["3.0", "1.1"]) {
            device.change("Device.DeviceInfo.SoftwareVersion", firmware);
            contact(device).await;
        }
        assert_eq!(downloads(&devices[2]), 0);
        ctl(&cluster, "device label relabeled hold=yes").await;
        until_campaign(&cluster, name, json!({ "skipped": 2 })).await;
        // This device still matches, so it gets another turn.
        until_queued(&cluster, "patched").await;
        join_all(devices.iter().map(contact)).await;
        until_campaign(&cluster, name, json!({ "state": "finished", "succeeded": 2, "failed": 0 })).await;
        assert_eq!(devices.each_ref().map(downloads), [0, 1, 0, 1]);
    });
}

#[test]
#[ignore = "gate"]
fn a_command_fails_with_the_reason_if_its_password_was_encrypted_for_a_campaign() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        import(&cluster, "tr069", &["box", "other"]).await;
        let device = CwmpBox::new(tr069(&cluster, 0, "box"));
        contact(&device).await;
        let download = "download url=http://files.invalid/2.0";
        ctl(&cluster, &format!("campaign start c --where name=other --command {download} password=sesame"))
            .await;
        let campaign = as_operator(&cluster, "GET", "/m2m/scls/mgmtObjs/c", Value::Null).await;
        let (_, sealed) = campaign.text().split_once("password=encrypted:").expect("an encrypted password");
        let sealed = sealed.split(['<', '"']).next().expect("a text");

        ctl(&cluster, &format!("device run box {download} password=encrypted:{sealed} --no-wait")).await;
        contact(&device).await;
        assert!(device.transfer_passwords().is_empty());
        let instances = "/m2m/scls/box/mgmtObjs/download/execInstances";
        let list = as_operator(&cluster, "GET", instances, Value::Null).await;
        let (_, name) = list.text().split_once("/download/execInstances/").expect("an execInstance");
        let name = name.split(['<', '"']).next().expect("a name");
        let instance = as_operator(&cluster, "GET", &format!("{instances}/{name}"), Value::Null).await;
        let shown = instance.text();
        assert!(shown.contains("FINISHED") && shown.contains("pass the plain value"), "{shown}");
    });
}

#[test]
#[ignore = "gate"]
fn a_download_that_is_lost_with_its_session_is_sent_when_the_device_retries() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        import(&cluster, "tr069", &["box"]).await;
        let device = CwmpBox::new(tr069(&cluster, 0, "box"));
        contact(&device).await;
        let files = FileServer::start().await;
        start(&cluster, &files, "c", "--where protocol=tr069 --stages 100").await;
        device.lose("Download");
        contact(&device).await;
        assert_eq!(downloads(&device), 1);
        until_campaign(&cluster, "c", json!({ "state": "finished", "succeeded": 1, "failed": 0 })).await;
    });
}

#[test]
#[ignore = "gate"]
fn devices_that_can_be_woken_wait_for_their_turn_although_they_connect() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        let names = numbered("box", 6);
        import(&cluster, "tr069", &names).await;
        let habits = Quirks { no_transfer_complete: true, ..Quirks::default() };
        let device = |name: &String| CwmpBox::new(cwmp_box::Config { habits, ..tr069(&cluster, 0, name) });
        let devices: Vec<CwmpBox> = names.iter().map(device).collect();
        let files = FileServer::start().await;
        tokio::select! {
            _ = join_all(devices.iter().map(CwmpBox::run)) => {}
            () = async {
                for name in &names {
                    eventually(TIMEOUT, async || try_ctl(&cluster, &format!("device wake {name}")).await).await;
                }
                start(&cluster, &files, "c", "--where protocol=tr069 --stages 100 --at-once 2").await;
                until_campaign(&cluster, "c", json!({ "running": 2, "pending": 4 })).await;
                for name in names_where(&cluster, "campaign:c=pending").await {
                    ctl(&cluster, &format!("device wake {name}")).await;
                }
                sleep(Duration::from_secs(2)).await;
                assert_eq!(names_where(&cluster, "campaign:c=running").await.len(), 2);
            } => {}
        }
        assert_eq!(devices.iter().map(downloads).sum::<usize>(), 2);
    });
}

#[test]
#[ignore = "gate"]
fn a_campaign_with_the_progress_of_release_0_4_0_continues() {
    beside(LIMIT, || async {
        let cluster = cluster(config(1)).await;
        let names = ["done", "next"];
        import(&cluster, "tr069", &names).await;
        let devices = names.map(|name| CwmpBox::new(tr069(&cluster, 0, name)));
        join_all(devices.iter().map(contact)).await;
        let elements = |pairs: &[(&str, &str)]| -> Value {
            pairs.iter().map(|(name, text)| (format!("{{urn:banyan:campaign}}{name}"), json!(text))).collect()
        };
        let mut campaign = elements(&[("where", "protocol=tr069"), ("command", "reboot")]);
        (campaign["id"], campaign["moID"]) = (json!("old"), json!("campaign"));
        let mut progress = elements(&[
            ("devices", "2"),
            ("begun", "1"),
            ("succeeded", "1"),
            ("roster", "stored"),
            ("names", "1/next/"),
        ]);
        progress["id"] = json!("progress");
        for (method, path, body, status) in [
            ("POST", "", json!({ "mgmtObj": campaign }), 201),
            ("POST", "/old", json!({ "parameters": progress }), 201),
            (
                "PUT",
                "/old/searchStrings",
                json!({ "searchStrings": { "searchString": ["banyan:campaign"] } }),
                200,
            ),
        ] {
            let path = format!("/m2m/scls/mgmtObjs{path}");
            let reply = as_operator(&cluster, method, &path, body).await;
            assert_eq!(reply.status, status, "{path}: {}", reply.text());
        }
        eventually(TIMEOUT, async || {
            join_all(devices.iter().map(contact)).await;
            let shown = try_ctl(&cluster, "campaign show old").await?;
            if shown["state"] == "finished" && shown["succeeded"] == 2 {
                Ok(())
            } else {
                Err(shown.to_string())
            }
        })
        .await;
        let reboots =
            |device: &CwmpBox| device.effects().iter().filter(|effect| **effect == Effect::Rebooted).count();
        assert_eq!(devices.each_ref().map(reboots), [0, 1]);
    });
}

#[test]
#[ignore = "gate"]
fn a_session_fails_if_the_cluster_does_not_say_what_is_due() {
    beside(LIMIT, || async {
        let mut cluster = cluster(config(1)).await;
        import(&cluster, "tr069", &["box"]).await;
        let device = CwmpBox::new(tr069(&cluster, 0, "box"));
        contact(&device).await;
        contact(&device).await;
        let pause = device.pause_after_inform();
        let kill = async {
            pause.wait().await;
            cluster.kill_node(0);
            pause.wait().await;
        };
        let (result, ()) = tokio::join!(device.session(["2 PERIODIC"]), kill);
        assert!(cluster.edge_log(0).contains("skipped the presets"), "{result:?}");
        assert!(matches!(result, Err(SessionError::Refused(503))), "{result:?}");
    });
}
