//! Full disks and storage quotas reject new data, while everything else keeps working.

use std::process::Command;
use std::time::Duration;

use banyan_testkit::{skip, wait::eventually};
use cluster_tests::body::{self, permission};
use cluster_tests::device::Reply;
use cluster_tests::fault::Signal;
use cluster_tests::reference::{Client, Installation, Options, Service, TIMEOUT};
use cluster_tests::small_disk::SmallDisk;
use serde_json::{Value, json};

use super::forwarding::{self, ALL, COPY, DATA, wait_for_readings, wait_for_status};
use crate::support::{beside, busy};

const LIMIT: Duration = Duration::from_secs(600);
const MIB: u64 = 1 << 20;
const ALICE: &str = "/m2m/applications/alice";
const BOB: &str = "/m2m/applications/bob";
const FULL: &str = "storage full: ";
const QUOTA: &str = "storage quota reached: ";

#[test]
#[ignore = "extended: disks"]
fn a_cluster_that_one_application_fills_keeps_serving_and_resumes_after_a_deletion() {
    busy(LIMIT, || async {
        let mut site = Installation::init(Options::default()).await;
        let Some(_disks) = small_disks(&site.nodes, 400 * MIB) else { return };
        site.start_cluster().await;
        let alice = register(&site, "alice").await;
        let bob = register(&site, "bob").await;
        let mut first = None;
        // The log must not take over the space of the deleted data.
        for _ in 0..5 {
            let mut stored = 0;
            // A value takes space twice until its log entry is purged, so the first rejection can be temporary.
            eventually(TIMEOUT, async || {
                stored += fill(&bob, BOB, 1_000_000, FULL).await;
                let is_enough = stored >= *first.get_or_insert(stored) / 2 && stored > 10;
                is_enough.then_some(()).ok_or(format!("{stored} after {first:?}"))
            })
            .await;
            let largest = &usage(&site)["usage"][0];
            assert_eq!((&largest["path"], &largest["instances"]), (&json!(BOB), &json!(stored)));
            alice.get(&format!("{ALICE}/containers/data")).await.expect(200);
            bob.delete(&format!("{BOB}/containers/data")).await.expect(204);
            eventually(TIMEOUT, async || {
                // Other writes keep the state store from being idle.
                alice.put(&format!("{ALICE}/containers/data"), json!({"container": {}})).await;
                for node in &site.nodes {
                    let free = metric(node, "banyan_disk_free_bytes").await;
                    let state = metric(node, "banyan_state_disk_bytes").await;
                    // Of the 80 MiB next to the reserve and the ballast, the log keeps about half for reuse.
                    if state > (10 * MIB) as f64 || free < ((256 + 24) * MIB) as f64 {
                        return Err(format!(
                            "{free} bytes are free, {state} in the state, {} in the log",
                            metric(node, "banyan_log_disk_bytes").await
                        ));
                    }
                }
                Ok(())
            })
            .await;
            wait_until_stored(&alice, ALICE).await;
            bob.post(&format!("{BOB}/containers"), body::container("data", None, None)).await.expect(201);
        }
        assert!(site.nodes.iter().all(|node| !node.log().contains("the archived log cannot be continued")));
    });
}

#[test]
#[ignore = "extended: disks"]
fn full_disks_reject_data_in_every_protocol_but_allow_logins_revocations_and_restarts() {
    if !skip::has_program("mosquitto_pub", "mosquitto-clients") {
        return;
    }
    busy(LIMIT, || async {
        let mut site = Installation::init(Options::default()).await;
        let Some(disks) = small_disks(&site.nodes, 400 * MIB) else { return };
        site.start_cluster().await;
        site.add_gateway();
        site.gateway.start().await;
        forwarding::start(&site).await;
        let alice = register(&site, "alice").await;
        let bob = register(&site, "bob").await;
        let administrator = site.administrator();
        let shared = format!("{ALICE}/containers/shared");
        forwarding::create_container(&alice, ALICE, "shared", &[ALICE, BOB]).await;
        site.ctl("token create --for /m2m --label old");
        assert_eq!(mqtt(&site, "mosquitto_pub", "-r -t state -m on"), Ok(String::new()));

        // The first node has space, and leads a part of the shards.
        disks[1..].iter().for_each(|disk| disk.fill_until(240 * MIB));
        wait_until_full(&site.nodes[1..]).await;
        for number in 0..32 {
            let application = body::application(&format!("new{number}"), None);
            assert_rejected(administrator.post("/m2m/applications", application).await, FULL);
        }
        assert!(metric(&site.nodes[0], "banyan_storage_rejections_total").await > 0.0);
        disks[0].fill_until(240 * MIB);
        wait_until_full(&site.nodes).await;

        let data = format!("{ALICE}/containers/data");
        let readings = format!("{data}/readings");
        assert_rejected(store(&alice, ALICE, "1").await, FULL);
        let file = "time,value\n1600000000,1\n";
        assert_rejected(alice.request("POST", &readings, &[("content-type", "text/csv")], file).await, FULL);
        assert_rejected(alice.request("POST", &readings, &[("x-etsi-correlationid", "1")], "1").await, FULL);
        assert_rejected(alice.post("/api/v2/write?bucket=alice", "data value=1").await, FULL);
        let onem2m = [
            ("x-m2m-origin", "CAdmin"),
            ("x-m2m-ri", "1"),
            ("x-m2m-rvi", "3"),
            ("content-type", "application/json;ty=3"),
        ];
        assert_rejected(
            administrator.request("POST", "/cse-in", &onem2m, r#"{"m2m:cnt":{"rn":"c"}}"#).await,
            FULL,
        );
        for topic in ["data", "new"] {
            let rejection = mqtt(&site, "mosquitto_pub", &format!("-V 5 -t {topic} -m 1")).unwrap_err();
            assert!(rejection.contains("Quota exceeded"), "{rejection}");
            mqtt(&site, "mosquitto_pub", &format!("-V 311 -t {topic} -m 1")).unwrap_err();
        }
        assert_rejected(administrator.put("/m2m/devices/carol", json!({"protocol": "mqtt"})).await, FULL);
        assert_rejected(administrator.post("/m2m/devices", "name,protocol\ncarol,lwm2m\n").await, FULL);
        let added = site.try_banyan("ctl device add carol --protocol http --out carol.password");
        assert!(String::from_utf8_lossy(&added.stderr).contains(FULL), "{added:?}");
        forwarding::measure(&site, 7).await;
        forwarding::wait_for_failures(&[&site.gateway], 1).await;

        assert_eq!(mqtt(&site, "mosquitto_sub", "-c -i new-session -t state -C 1").as_deref(), Ok("on\n"));
        bob.get(&shared).await.expect(200);
        let own = [permission("own", ALL, &[ALICE])];
        assert!(
            alice
                .put(&format!("{ALICE}/accessRights/shared"), body::access_right(None, &own, &own))
                .await
                .status
                < 300
        );
        wait_for_status(&bob, &shared, 404).await;
        site.ctl("token revoke old");
        site.ctl("device block bob");
        wait_for_status(&bob, BOB, 401).await;

        site.stop_cluster(Signal::Kill).await;
        disks.iter().for_each(|disk| disk.fill_until(0));
        site.start_cluster().await;
        site.gateway.restart(Signal::Terminate).await;
        assert_rejected(store(&alice, ALICE, "1").await, FULL);
        alice.get(&format!("{data}/contentInstances/latest")).await.expect(404);
        alice.delete(&shared).await.expect(204);

        disks.iter().for_each(SmallDisk::free_space);
        wait_until_stored(&alice, ALICE).await;
        wait_for_readings(&administrator, COPY, &[7]).await;
    });
}

#[test]
#[ignore = "extended: disks"]
fn a_gateway_with_a_full_disk_rejects_data_until_some_is_deleted() {
    if !skip::has_program("coap-client-openssl", "libcoap3-bin") {
        return;
    }
    busy(LIMIT, || async {
        let mut site = Installation::init(Options::default()).await;
        site.start_cluster().await;
        site.add_gateway();
        let Some(disks) = small_disks(std::slice::from_ref(&site.gateway), 96 * MIB) else { return };
        site.gateway.start().await;
        let meter = site.gateway_application("meter");
        meter.register("meter", &["data"]).await;
        let plug = site.gateway_application("plug");
        plug.register("plug", &["data"]).await;
        fill(&plug, "/m2m/applications/plug", 1_000_000, FULL).await;

        site.gateway.stop(Signal::Kill).await;
        disks[0].fill_until(0);
        site.gateway.start().await;
        let mut coap = Command::new("coap-client-openssl");
        coap.args(["-u", "meter", "-k", &site.gateway_password("meter"), "-m", "post", "-e", "1"]);
        let output =
            coap.arg(format!("coaps://{}{DATA}/contentInstances", site.gateway.host)).output().unwrap();
        let response = String::from_utf8_lossy(&output.stderr);
        assert!(response.contains("5.03") && response.contains(FULL), "{output:?}");
        plug.delete("/m2m/applications/plug").await.expect(204);
        wait_until_stored(&meter, forwarding::METER).await;
    });
}

#[test]
#[ignore = "gate"]
fn a_storage_quota_stops_only_the_application_that_reaches_it() {
    beside(LIMIT, || async {
        let mut site = Installation::init(Options::default()).await;
        for node in &site.nodes {
            let quota: toml::Table = "policy.subtree_bytes_max = '1 MB'".parse().unwrap();
            node.edit_settings(|settings| settings.extend(quota));
        }
        site.start_cluster().await;
        let alice = register(&site, "alice").await;
        let bob = register(&site, "bob").await;
        // So many resources are measured in several steps.
        for number in 0..130 {
            bob.post(&format!("{BOB}/containers"), body::container(&format!("c{number}"), None, None))
                .await
                .expect(201);
        }
        let stored = fill(&bob, BOB, 100_000, QUOTA).await;
        let largest = &usage(&site)["usage"][0];
        assert_eq!((&largest["path"], &largest["instances"]), (&json!(BOB), &json!(stored)));
        assert!(
            (1_000_000..(stored + 3) * 100_000).contains(&largest["bytes"].as_u64().unwrap()),
            "{largest}"
        );
        let mut used = 0.0;
        for node in &site.nodes {
            used += metric(node, "banyan_storage_quota_used_ratio").await;
        }
        assert!(used >= 1.0, "{used}");

        // Evicted instances do not count.
        let limit = json!({"container": {"maxNrOfInstances": 2}});
        assert!(alice.put(&format!("{ALICE}/containers/data"), &limit).await.status < 300);
        for _ in 0..15 {
            store(&alice, ALICE, &"a".repeat(100_000)).await.expect(201);
        }
        assert_rejected(store(&bob, BOB, "1").await, QUOTA);
        assert!(bob.put(&format!("{BOB}/containers/data"), &limit).await.status < 300);
        wait_until_stored(&bob, BOB).await;
    });
}

fn small_disks(services: &[Service], bytes: u64) -> Option<Vec<SmallDisk>> {
    let disks: Result<_, String> =
        services.iter().map(|service| SmallDisk::new(&service.file("data"), bytes)).collect();
    disks.map_err(|why| skip::report("mount", why)).ok()
}

async fn register(site: &Installation, name: &str) -> Client {
    let client = site.application(name);
    client.register(name, &["data"]).await;
    client
}

async fn store(client: &Client, application: &str, content: &str) -> Reply {
    let instances = format!("{application}/containers/data/contentInstances");
    client.request("POST", &instances, &[("content-type", "image/png")], content).await
}

/// Stores instances until one is rejected, and returns their number.
async fn fill(client: &Client, application: &str, bytes: usize, reason: &str) -> u64 {
    let content = body::random_text(&mut rand::rng(), bytes);
    for stored in 0..400 {
        let reply = store(client, application, &content).await;
        if reply.status != 201 {
            assert_rejected(reply, reason);
            return stored;
        }
    }
    panic!("no instance was rejected");
}

#[track_caller]
fn assert_rejected(reply: Reply, reason: &str) {
    assert!(reply.status == 503 && reply.text().contains(reason), "{} {}", reply.status, reply.text());
}

async fn wait_until_stored(client: &Client, application: &str) {
    eventually(TIMEOUT, async || match store(client, application, "1").await {
        reply if reply.status == 201 => Ok(()),
        reply => Err(reply.text().to_owned()),
    })
    .await;
}

/// Waits until the nodes report a full disk and are ready nevertheless.
async fn wait_until_full(nodes: &[Service]) {
    for node in nodes {
        eventually(TIMEOUT, async || {
            if metric(node, "banyan_disk_well").await > 0.0 {
                Err("the disk has space".to_owned())
            } else {
                node.readiness().await
            }
        })
        .await;
    }
}

async fn metric(node: &Service, name: &str) -> f64 {
    node.metrics().await.sum(name).expect("a node has this metric")
}

fn usage(site: &Installation) -> Value {
    serde_json::from_str(&site.ctl("usage -o json")).expect("the output is JSON")
}

/// Runs a Mosquitto client as `alice` with QoS 1. Returns its output, or its error messages.
fn mqtt(site: &Installation, binary: &str, arguments: &str) -> Result<String, String> {
    let password = std::fs::read_to_string(site.path("alice.password")).expect("alice has a password");
    let edge = &site.edges[0];
    let mut command = Command::new("timeout");
    command.args([
        "60",
        binary,
        "-h",
        &edge.host,
        "-p",
        "8883",
        "-u",
        "alice",
        "-P",
        password.trim(),
        "-q",
        "1",
    ]);
    let output =
        command.arg("--cafile").arg(edge.ca()).args(arguments.split(' ')).output().expect("the client runs");
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() && output.stderr.is_empty() {
        Ok(text(&output.stdout))
    } else {
        Err(text(&output.stderr))
    }
}
