//! The runbooks of docs/disaster-recovery.md: a rehearsal, a planned move, and a restore after a rotation of the key.

use std::collections::BTreeSet;
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use banyan_testkit::{skip::has_program, wait::eventually};
use cluster_tests::archive::Archive;
use cluster_tests::body;
use cluster_tests::fault::Signal;
use cluster_tests::reference::{Installation, Options, TIMEOUT};
use cluster_tests::s3::S3;
use serde_json::{Value, json};
use tokio::process::Command;

use super::forwarding;
use super::writers::{PROTOCOLS, VALVE_KEY, onem2m, send};
use crate::support::{beside, busy};

const LIMIT: Duration = Duration::from_secs(600);
const METER: &str = "/m2m/applications/meter";

pub(super) async fn production(archive: Option<Archive>) -> Installation {
    let mut site = Installation::init(Options { archive, ..Options::default() }).await;
    site.start_cluster().await;
    site.application("meter").register("meter", &["http", "coap"]).await;
    site
}

pub(super) fn password(site: &Installation, name: &str) -> String {
    fs::read_to_string(site.path(format!("{name}.password"))).expect("the device was added").trim().to_owned()
}

pub(super) fn ctl_json(site: &Installation, command: &str) -> Value {
    serde_json::from_str(&site.ctl(&format!("{command} -o json"))).expect("the output is JSON")
}

/// Runs a command that must fail, and returns its error.
pub(super) fn error_of(site: &Installation, command: &str) -> String {
    let output = site.try_banyan(command);
    assert!(!output.status.success(), "{command}: {output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Returns the command that exports from a cluster to production's destination.
fn export(production: &Installation) -> String {
    format!("export # --to {}", production.path("lake").display())
}

fn files(directory: &std::path::Path) -> BTreeSet<(std::path::PathBuf, Vec<u8>)> {
    let paths = fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry").path());
    paths
        .flat_map(|path| {
            if path.is_dir() {
                files(&path)
            } else {
                [(path.clone(), fs::read(path).expect("a file"))].into()
            }
        })
        .collect()
}

#[test]
#[ignore = "extended: backup"]
fn a_rehearsal_with_the_settings_of_production_changes_nothing_outside() {
    beside(LIMIT, || async {
        let Some(s3) = S3::start().await else { return };
        let archive = s3.archive();
        let site = production(Some(archive.clone())).await;
        let meter = site.application("meter");
        let subscriber = &site.contact.subscriber;
        subscriber.respond_with(503);
        let subscriptions = format!("{METER}/containers/http/contentInstances/subscriptions");
        meter.post(&subscriptions, body::subscription("s", &site.contact.uri("/s"))).await.expect(201);
        assert!(send(&site, "http", 1).await);
        site.ctl("token create --for /m2m/applications/meter --label leaked");
        site.ctl("device add box --protocol tr069 --label site=a --out box.password");
        site.ctl("campaign start update --where site=a --command reboot --window 00:00-00:01");
        site.banyan(&export(&site));
        let until = archive.shipped().await;
        meter.delete(&format!("{subscriptions}/s")).await.expect(204);
        let lake = files(&site.path("lake"));

        let settings =
            format!("restore = {:?}\nrestore_until = '{until}'\nrestore_read_only = true", archive.place);
        let mut copy = site.init_copy(&settings).await;
        subscriber.take();
        copy.start_cluster().await;
        let copied = meter.at(&copy.edges[0]);
        forwarding::wait_for_readings(&copied, &format!("{METER}/containers/http"), &[1]).await;
        let rejected = copied.post(&format!("{METER}/containers/http/readings"), 2).await.expect(503);
        assert!(rejected.text().contains("read-only copy"), "{}", rejected.text());
        assert!(
            error_of(&copy, "ctl device add plug --protocol mqtt --out plug.password").contains("read-only")
        );
        assert!(error_of(&copy, &export(&site)).contains("read-only copy"));
        assert!(error_of(&copy, "ctl promote").contains("was still running"));
        assert_eq!(ctl_json(&copy, "status")["mode"], "restored");
        copy.banyan("export # --to separate");
        assert!(files(&copy.path("separate")).len() > 1);

        copy.ctl("token revoke leaked");
        copy.ctl("campaign pause update");
        copy.ctl("device remove box");
        copy.ctl("device block meter");
        forwarding::wait_for_status(&copied, METER, 401).await;
        meter.get(METER).await.expect(200);

        // An archive of the copy would make the location ambiguous.
        archive.shipped().await;
        assert_eq!(files(&site.path("lake")), lake);
        assert!(subscriber.take().is_empty());
        assert!(send(&site, "http", 2).await);
    });
}

#[test]
#[ignore = "extended: backup"]
fn a_planned_move_under_load_loses_no_acknowledged_write() {
    if !has_program("mosquitto_pub", "mosquitto-clients")
        || !has_program("coap-client-openssl", "libcoap3-bin")
    {
        return;
    }
    busy(LIMIT, || async {
        let Some(s3) = S3::start().await else { return };
        let mut old = production(Some(s3.archive())).await;
        let key: String = VALVE_KEY.bytes().map(|byte| format!("{byte:02x}")).collect();
        fs::write(old.path("valve.key"), key).unwrap();
        old.ctl("device add valve --protocol coap --secret-file valve.key");
        old.ctl("device add sensor --protocol lwm2m --secret-file valve.key");
        old.ctl("device add box --protocol tr069 --out box.password");
        old.ctl("device add phone --protocol oma-dm --out phone.password");
        old.add_gateway();
        old.gateway.start().await;
        forwarding::start(&old).await;
        old.administrator().register("valve", &[]).await;
        forwarding::create_container(
            &old.administrator(),
            "/m2m/applications/valve",
            "coap",
            &["/m2m/applications/valve"],
        )
        .await;
        let container = json!({"m2m:cnt": {"rn": "moved"}}).to_string();
        assert_eq!(onem2m(&old.administrator(), "POST", "/cse-in", 3, &container).await, Some(201));
        for protocol in PROTOCOLS {
            assert!(send(&old, protocol, 0).await, "{protocol}");
        }
        old.banyan(&export(&old));

        let is_demoted = AtomicBool::new(false);
        let writers = futures_util::future::join_all(PROTOCOLS.map(async |protocol| {
            let mut acknowledged = vec![0];
            for value in (1..).take_while(|_| !is_demoted.load(Ordering::Relaxed)) {
                if send(&old, protocol, value).await {
                    acknowledged.push(value);
                    tokio::time::sleep(Duration::from_millis(20)).await;
                } else {
                    tokio::time::sleep(Duration::from_millis(200)).await;
                }
            }
            acknowledged
        }));
        let demotion = async {
            tokio::time::sleep(Duration::from_secs(3)).await;
            let mut command = Command::from(old.command("ctl demote"));
            let output = command.output().await.unwrap();
            is_demoted.store(true, Ordering::Relaxed);
            assert!(output.status.success(), "{output:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        let (acknowledged, output) = tokio::join!(writers, demotion);
        eprintln!("acknowledged: {:?}", acknowledged.iter().map(Vec::len).collect::<Vec<_>>());
        old.banyan(&export(&old));

        let mut new = old.init_copy(output.split_once("\n\n").unwrap().1).await;
        let authorities = old.nodes[0].settings()["authorities"].as_array().unwrap().clone();
        for node in &new.nodes {
            node.edit_settings(|all| all["authorities"].as_array_mut().unwrap().extend(authorities.clone()));
        }
        new.start_cluster().await;
        assert!(ctl_json(&new, "promote")["fenced"].is_string());
        let meter = old.application("meter").at(&new.edges[0]);
        meter.post(&format!("{METER}/containers/http/readings"), 0).await.expect(201);
        let continued = new.try_banyan(&export(&old));
        let notes = String::from_utf8_lossy(&continued.stderr);
        assert!(
            notes.contains("was restored from cluster") && notes.contains("exported 1 rows"),
            "{continued:?}"
        );
        assert!(error_of(&old, &export(&old)).contains("--adopt"));

        old.link.point_at(&new.link).await;
        let operator = new.administrator();
        for (protocol, values) in PROTOCOLS.into_iter().zip(acknowledged) {
            assert!(values.len() > 1, "{protocol}");
            if protocol == "onem2m" {
                for value in values {
                    assert_eq!(
                        onem2m(&operator, "GET", &format!("/cse-in/moved/v{value}"), 0, "").await,
                        Some(200)
                    );
                }
                continue;
            }
            if protocol == "gateway" {
                let values: Vec<u32> = values.iter().map(|value| u32::try_from(*value).unwrap()).collect();
                forwarding::wait_for_readings(&operator, forwarding::COPY, &values).await;
                continue;
            }
            if let "tr069" | "oma-dm" = protocol {
                let (device, attribute) =
                    if protocol == "tr069" { ("box", "softwareVersion") } else { ("phone", "manufacturer") };
                let info =
                    operator.get(&format!("/m2m/scls/{device}/mgmtObjs/deviceInfo")).await.expect(200).json();
                let version = info["etsiDeviceInfo"][attribute].as_str().and_then(|text| text.parse().ok());
                assert!(version >= values.last().copied(), "{values:?}, {info}");
                continue;
            }
            let container = match protocol {
                "coap" => "valve/coap".to_owned(),
                "lwm2m" => "/m2m/scls/sensor/containers/temperature".to_owned(),
                _ => format!("meter/{protocol}"),
            };
            let rows = new.banyan(&format!("get {container} --since 1d -o raw"));
            let stored: BTreeSet<usize> =
                rows.lines().map(|row| row.trim_end_matches(".0").parse().unwrap()).collect();
            assert!(values.iter().all(|value| stored.contains(value)), "{protocol}: {values:?}, {stored:?}");
        }

        eventually(TIMEOUT, async || {
            old.edges[0].readiness().await.err().filter(|why| why.contains("replaced")).ok_or("ready")
        })
        .await;
        // The fence is stored, so the old cluster no longer needs the store to know it.
        drop(s3);
        for node in &mut old.nodes {
            node.restart(Signal::Kill).await;
        }
        assert_eq!(ctl_json(&old, "status")["mode"], "fenced");
        assert!(!send(&old, "http", 0).await);
    });
}

/// A report that is still in an edge would be lost if the cluster were demoted before it is stored.
#[test]
#[ignore = "extended: backup"]
fn a_device_report_in_the_backlog_of_an_edge_is_not_acknowledged() {
    beside(LIMIT, || async {
        let site = production(None).await;
        site.ctl("device add box --protocol tr069 --out box.password");
        let delay_syncs = |delay| site.nodes.iter().for_each(|node| node.delay_syncs(delay));
        let operator = site.administrator();

        // The first report of a device takes many writes.
        delay_syncs(Duration::from_secs(2));
        let is_acknowledged = send(&site, "tr069", 1).await;
        delay_syncs(Duration::ZERO);
        assert!(!is_acknowledged);

        // The session has reached its end, because its report is stored without another one.
        forwarding::wait_for_status(&operator, "/m2m/scls/box/mgmtObjs/deviceInfo", 200).await;
        assert!(send(&site, "tr069", 2).await);
        let info = operator.get("/m2m/scls/box/mgmtObjs/deviceInfo").await.expect(200).json();
        assert_eq!(info["etsiDeviceInfo"]["softwareVersion"], "2");
    });
}

#[test]
#[ignore = "extended: backup"]
fn a_restore_needs_the_key_of_its_time_unless_its_loss_is_accepted() {
    beside(LIMIT, || async {
        let mut site = production(None).await;
        let archive = Archive::in_directory(&site.path("archive"));
        let until = archive.shipped().await;
        let verified_keys =
            |site: &Installation| ctl_json(site, "verify archive")["keys"].as_array().unwrap().clone();
        let old_key = eventually(TIMEOUT, async || verified_keys(&site).pop().ok_or("no key")).await;
        let old_key = old_key["id"].as_str().unwrap();

        for node in &mut site.nodes {
            fs::rename(node.file("kek"), node.file("kek.old")).unwrap();
            fs::write(node.file("kek"), "7b".repeat(32)).unwrap();
            node.edit_settings(|all| {
                let old = vec![node.file("kek.old").display().to_string()];
                all["keys"].as_table_mut().unwrap().insert("kek_old".to_owned(), old.into());
            });
        }
        site.stop_cluster(Signal::Kill).await;
        site.start_cluster().await;
        eventually(TIMEOUT, async || (verified_keys(&site).len() == 2).then_some(()).ok_or("one key")).await;
        for node in &site.nodes {
            node.edit_settings(|all| drop(all["keys"].as_table_mut().unwrap().remove("kek_old")));
        }
        site.stop_cluster(Signal::Kill).await;
        site.start_cluster().await;
        eventually(TIMEOUT, async || {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let status = site.ctl("status");
            if status.contains(&format!("needs the key-encryption key {old_key}")) {
                Ok(())
            } else {
                Err(status)
            }
        })
        .await;
        site.stop_cluster(Signal::Kill).await;

        let settings =
            format!("restore = {:?}\nrestore_until = '{until}'\nrestore_read_only = true", archive.place);
        let mut copy = site.init_copy(&settings).await;
        for node in &mut copy.nodes {
            node.spawn();
        }
        for node in &mut copy.nodes {
            assert_eq!(node.wait_for_exit().await, Some(1));
            assert!(node.log().contains(&format!("need the key-encryption key {old_key}")), "{}", node.log());
            fs::copy(site.nodes[0].file("kek.old"), node.file("kek")).unwrap();
        }
        copy.start_cluster().await;
        site.application("meter").at(&copy.edges[0]).get(METER).await.expect(200);
        drop(copy);

        let mut copy = site.init_copy(&format!("{settings}\nrestore_lost_key = '{old_key}'")).await;
        copy.start_cluster().await;
        copy.ctl("promote --force");
        copy.ctl("device remove meter");
        copy.application("meter").get(METER).await.expect(200);
    });
}
