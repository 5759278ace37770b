//! Nothing irreversible depends on one clock (docs/decisions/0113).

use std::time::Duration;

use banyan::clock::now;
use banyan_model::Timestamp;
use banyan_testkit::wait::eventually;
use cluster_tests::fault::Signal;
use cluster_tests::reference::{Client, Installation, LinkState, Options, Service, TIMEOUT};
use serde_json::{Value, json};

use super::forwarding::{wait_for_readings, wait_for_status};
use crate::support::beside;

const LIMIT: Duration = Duration::from_secs(400);
const DAY_S: i64 = 86_400;
const YEAR_S: i64 = 365 * DAY_S;
/// Enough containers that every node leads the shards of some.
const CONTAINERS: usize = 12;

#[test]
fn one_wrong_clock_misdates_and_deletes_nothing() {
    beside(LIMIT, || async {
        let site = cluster().await;
        let mut meters = Meters::create(site.administrator(), CONTAINERS, true).await;
        let offsets = [12 * YEAR_S, DAY_S, -YEAR_S];
        for (node, seconds) in site.nodes.iter().zip(offsets) {
            node.set_clock_ahead(seconds);
            meters.measure().await;
            let ignores =
                async || node.log().contains("ignoring the system clock").then_some(()).ok_or("no warning");
            eventually(TIMEOUT, ignores).await;
            meters.measure().await;
            node.set_clock_ahead(0);
        }
        meters.check_export().await;

        // A time that all clocks show is adopted.
        site.set_clocks_ahead(2 * DAY_S);
        for container in &meters.containers {
            wait_for_status(&meters.client, container, 404).await;
        }
    });
}

#[test]
#[ignore = "extended: gateways"]
fn a_node_that_starts_with_a_wrong_clock_uses_the_time_of_the_others() {
    beside(LIMIT, || async {
        let mut site = cluster().await;
        let mut meters = Meters::create(site.administrator(), CONTAINERS, true).await;
        site.stop_cluster(Signal::Kill).await;
        site.nodes[0].set_clock_ahead(5 * YEAR_S);
        site.nodes[..2].iter_mut().for_each(Service::spawn);
        eventually(TIMEOUT, async || match site.nodes[0].readiness().await {
            Err(reason) if reason.contains("confirmed the time") => Ok(()),
            Err(reason) => Err(reason),
            Ok(()) => panic!("two clocks that disagree have confirmed a time"),
        })
        .await;
        site.nodes[2].start().await;
        site.edges[0].start().await;
        site.nodes[1].wait_until_ready().await;
        meters.measure().await;

        // One member that has a confirmed time is enough.
        site.nodes[2].stop(Signal::Terminate).await;
        site.nodes[0].restart(Signal::Kill).await;
        let status: Value = serde_json::from_str(&site.ctl("status -o json")).unwrap();
        assert_eq!(status["shards_ahead_ms"], json!({}));
        meters.measure().await;
        meters.check_export().await;
    });
}

#[test]
#[ignore = "extended: gateways"]
fn an_edge_with_a_wrong_clock_deletes_only_the_requested_readings() {
    beside(LIMIT, || async {
        let mut site = cluster().await;
        let mut meters = Meters::create(site.administrator(), 1, false).await;
        site.edges[0].set_clock_ahead(2 * DAY_S);
        for _ in ["after a jump", "after a start"] {
            let deletion = meters.client.delete(&format!("{}/readings?until=1d", meters.containers[0])).await;
            assert!(deletion.status < 300, "{}", deletion.text());
            let readings = meters.client.get(&format!("{}/readings?format=csv", meters.containers[0])).await;
            assert_eq!(readings.text().lines().count(), 1 + meters.count as usize, "{}", readings.text());
            meters.measure().await;
            site.edges[0].restart(Signal::Kill).await;
        }
    });
}

#[test]
#[ignore = "extended: gateways"]
fn a_shard_that_is_ahead_is_reported_and_repaired() {
    beside(LIMIT, || async {
        let mut site = cluster().await;
        let mut meters = Meters::create(site.administrator(), 3, false).await;
        for seconds in [30 * DAY_S, 0] {
            site.set_clocks_ahead(seconds);
            for service in site.nodes.iter().chain(&site.edges) {
                wait_for_own_clock(service).await;
            }
            meters.write().await;
        }
        assert!(site.ctl("status").contains("banyan ctl shard repair-time"));
        assert!(seconds_ahead(&site.nodes).await > 29.0 * 86_400.0);
        // A shard that is changing its leader is neither listed nor repaired.
        eventually(TIMEOUT, async || {
            let status: Value = serde_json::from_str(&site.ctl("status -o json")).unwrap();
            let ahead = status["shards_ahead_ms"].as_object().unwrap().keys();
            let repairs: Vec<_> =
                ahead.map(|shard| site.try_banyan(&format!("ctl shard repair-time {shard}"))).collect();
            let has_leaders =
                status["groups"].as_array().unwrap().iter().all(|group| group["state"] != "leaderless");
            if repairs.is_empty() && has_leaders { Ok(()) } else { Err(format!("{repairs:?}")) }
        })
        .await;
        assert!(!site.try_banyan("ctl shard repair-time 999").status.success());
        assert!(site.ctl("audit").contains("repair-time"));
        meters.measure().await;
        meters.check_export().await;
        let tomorrow = json!({"expirationTime": Timestamp(now().0 + 1_000 * DAY_S).to_string()});
        meters.client.put(&format!("{}/expirationTime", meters.containers[0]), tomorrow).await.expect(200);

        // The followers and the stored state have the repaired time too.
        for node in &mut site.nodes {
            node.restart(Signal::Terminate).await;
            meters.measure().await;
        }
        meters.check_export().await;
        assert!(seconds_ahead(&site.nodes).await < 60.0);
    });
}

#[test]
#[ignore = "extended: gateways"]
fn a_gateway_follows_its_clock_only_with_the_cluster() {
    beside(LIMIT, || async {
        let mut site = Installation::start().await;
        let mut meters = Meters::create(site.gateway_administrator(), 1, true).await;
        site.gateway.set_clock_ahead(30 * DAY_S);
        meters.measure().await;

        // At startup, the gateway can only believe its clock. It delays the expiry, and later repairs its shard.
        site.link.set(LinkState::Cut).await;
        restart_offline_gateway(&mut site).await;
        meters.client.register("early", &["c"]).await;
        meters.write().await;
        site.gateway.set_clock_ahead(0);
        site.link.set(LinkState::Open).await;
        let is_repaired =
            async || site.gateway.log().contains("set back the time").then_some(()).ok_or("no repair");
        eventually(TIMEOUT, is_repaired).await;
        meters.measure().await;
        meters.check_export().await;

        site.set_clocks_ahead(2 * DAY_S);
        wait_for_status(&meters.client, &meters.containers[0], 404).await;
    });
}

#[test]
#[ignore = "extended: gateways"]
fn a_request_that_becomes_due_during_downtime_is_executed_once() {
    beside(LIMIT, || async {
        let mut site = cluster().await;
        let client = site.administrator();
        let headers = [("x-m2m-origin", "CAdmin"), ("x-m2m-ri", "1"), ("x-m2m-rvi", "3")];
        let send = async |method, path: &str, further: &[(&str, &str)], body| {
            client.request(method, path, &[&headers[..], further].concat(), body).await
        };
        send("POST", "/cse-in", &[("content-type", "application/json;ty=3")], r#"{"m2m:cnt":{"rn":"c"}}"#)
            .await
            .expect(201);
        let later = [("content-type", "application/json;ty=4"), ("x-m2m-oet", "PT30M")];
        let accepted =
            send("POST", "/cse-in/c?rt=1", &later, r#"{"m2m:cin":{"con":"1"}}"#).await.expect(202).json();
        site.stop_cluster(Signal::Kill).await;
        site.set_clocks_ahead(3_600);
        site.start_cluster().await;
        let request = format!("/{}", accepted["m2m:uri"].as_str().unwrap());
        let status = eventually(TIMEOUT, async || {
            let state = send("GET", &request, &[], "").await.json();
            state["m2m:req"]["ors"]["rsc"].as_u64().filter(|status| *status >= 2_000).ok_or(state)
        });
        assert_eq!(status.await, 2_001);
        assert_eq!(send("GET", "/cse-in/c", &[], "").await.json()["m2m:cnt"]["cni"], 1);
    });
}

/// Makes a gateway without a link adopt its clock, which it would otherwise ignore for ten minutes after a jump.
pub(super) async fn restart_offline_gateway(site: &mut Installation) {
    site.gateway.stop(Signal::Kill).await;
    site.gateway.spawn();
    let client = site.gateway_administrator();
    eventually(TIMEOUT, async || match client.try_request("GET", "/m2m", &[], "").await {
        Ok(reply) if reply.status == 200 => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

async fn cluster() -> Installation {
    let mut site = Installation::init(Options::default()).await;
    site.start_cluster().await;
    site
}

async fn wait_for_own_clock(service: &Service) {
    eventually(TIMEOUT, async || {
        let offset = service.metrics().await.sum("banyan_system_clock_offset_seconds").expect("the metric");
        if offset.abs() < 1.0 { Ok(()) } else { Err(offset) }
    })
    .await;
}

async fn seconds_ahead(nodes: &[Service]) -> f64 {
    let mut sum = 0.0;
    for node in nodes {
        sum += node.metrics().await.sum("banyan_shard_time_ahead_seconds").unwrap_or_default();
    }
    sum
}

/// Containers that each have the readings from 1 to `count`.
struct Meters {
    client: Client,
    containers: Vec<String>,
    count: u32,
}

impl Meters {
    /// If `expires` is true, the containers and their instances live for twelve hours.
    async fn create(client: Client, containers: usize, expires: bool) -> Meters {
        for number in 0..containers {
            let mut container = json!({"id": format!("c{number}")});
            if expires {
                container["maxInstanceAge"] = "PT12H".into();
                container["expirationTime"] = Timestamp(now().0 + 500 * DAY_S).to_string().into();
            }
            client.post("/m2m/containers", json!({"container": container})).await.expect(201);
        }
        let containers = (0..containers).map(|number| format!("/m2m/containers/c{number}")).collect();
        let mut meters = Meters { client, containers, count: 0 };
        meters.measure().await;
        meters
    }

    async fn write(&mut self) {
        self.count += 1;
        for container in &self.containers {
            self.client.post(&format!("{container}/readings"), self.count).await.expect(201);
        }
    }

    /// Adds a reading to each container, and checks that it has the true time and has evicted nothing.
    async fn measure(&mut self) {
        let start = now().0;
        self.write().await;
        for container in &self.containers {
            let latest =
                self.client.get(&format!("{container}/contentInstances/latest")).await.expect(200).json();
            let time = latest["contentInstance"]["creationTime"]
                .as_str()
                .and_then(Timestamp::parse)
                .expect("a time");
            assert!((start - 1_000..now().0 + 1_000).contains(&time.0), "{latest}");
            wait_for_readings(&self.client, container, &Vec::from_iter(1..=self.count)).await;
        }
    }

    async fn check_export(&self) {
        let until = Timestamp(now().0 + 1);
        for container in &self.containers {
            let window = format!("{container}/readings?arrivedSince=1d&arrivedUntil={until}&format=csv");
            wait_for_status(&self.client, &window, 200).await;
            let rows = self.client.get(&window).await.expect(200);
            assert_eq!(rows.text().lines().count(), 1 + self.count as usize, "{}", rows.text());
        }
    }
}
