//! Every timer fires, and never early, whenever its leader is killed and while its shard is split.

use std::time::{Duration, Instant};

use banyan_model::Timestamp;
use banyan_program::clock;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::onem2m::Application;
use cluster_tests::subscriber::Subscriber;
use futures_util::future::join_all;
use serde_json::{Value as Json, json};
use tokio::time::{sleep, sleep_until};

use crate::support::{cluster, waiting};

/// The time after which each timer is due.
const LENGTH: Duration = Duration::from_secs(8);
const TIMEOUT: Duration = Duration::from_secs(60);
/// Allows for times that are rounded to milliseconds.
const ROUNDING: Duration = Duration::from_millis(5);

/// An AE with a container for each timer.
struct Timers<'a> {
    id: String,
    client: Application,
    receiver: &'a Subscriber,
    /// No timer is due before this time.
    due: Instant,
    /// The time at which the timeSeries expects its second instance.
    expected: String,
    /// The expected time before that one.
    earlier: String,
    /// The address of a request resource.
    result: String,
}

/// Formats a time since 1970 as oneM2M does.
fn timestamp(time: Duration) -> String {
    Timestamp(time.as_millis() as i64).to_string().replace(['-', ':', 'Z'], "").replace('.', ",")
}

impl<'a> Timers<'a> {
    async fn prepare(edge: &str, id: String, receiver: &'a Subscriber) -> Timers<'a> {
        let client = Application::new(edge, &id);
        let mut timers = Timers {
            id,
            client,
            receiver,
            due: Instant::now(),
            expected: String::new(),
            earlier: String::new(),
            result: String::new(),
        };
        let ae = json!({ "m2m:ae": { "api": "Ntest", "rr": false, "srv": ["3"] } });
        timers.client.create("cse-in", 2, &ae).await.expect("a response").expect(2001);
        let (seconds, half) = (LENGTH.as_secs(), LENGTH.as_millis() as u64 / 2);
        for name in ["expiring", "batched", "limited", "scheduled", "stale"] {
            timers.create("", 3, json!({ "m2m:cnt": { "rn": name } })).await;
        }
        timers.create("", 3, json!({ "m2m:cnt": { "rn": "aging", "mia": seconds } })).await;
        let series = |name| json!({ "rn": name, "mdd": true, "pei": half, "mdt": half });
        timers.create("", 29, json!({ "m2m:ts": series("silent") })).await;
        timers.create("", 29, json!({ "m2m:ts": series("window") })).await;
        timers.create("", 29, json!({ "m2m:ts": series("renewed") })).await;
        let length = format!("PT{seconds}S");
        for (name, mut subscription) in [
            ("expiring", json!({ "enc": { "net": [4] } })),
            ("batched", json!({ "enc": { "net": [3] }, "bn": { "num": 9, "dur": length } })),
            ("limited", json!({ "enc": { "net": [3] }, "rl": { "mnn": 1, "tww": length } })),
            ("scheduled", json!({ "enc": { "net": [3] } })),
            ("silent", json!({ "enc": { "net": [8], "md": { "num": 1, "dur": "PT1H" } } })),
            ("window", json!({ "enc": { "net": [8], "md": { "num": 2, "dur": "PT1H" } } })),
            (
                "renewed",
                json!({ "enc": { "net": [8], "md": { "num": 1, "dur": format!("PT{}S", seconds / 2) } } }),
            ),
        ] {
            subscription["nu"] = json!([receiver.contact(&format!("/{}/{name}", timers.id))]);
            timers.create(&format!("/{name}"), 23, json!({ "m2m:sub": subscription })).await;
        }
        timers
    }

    async fn create(&mut self, parent: &str, number: u32, resource: Json) {
        let parent = format!("{}{parent}", self.id);
        self.client.create(&parent, number, &resource).await.expect("a response").expect(2001);
    }

    async fn start(&mut self) {
        self.due = Instant::now() + LENGTH - ROUNDING;
        let now = clock::since_1970();
        let expiry = timestamp(now + LENGTH);
        self.expected = timestamp(now + LENGTH / 2);
        self.create("/silent", 30, json!({ "m2m:tsi": { "dgt": timestamp(now), "con": 1 } })).await;
        // The first missing time starts the window before the fault, and the second is due with the other timers.
        self.earlier = timestamp(now);
        for name in ["/window", "/renewed"] {
            self.create(name, 30, json!({ "m2m:tsi": { "dgt": timestamp(now - LENGTH / 2), "con": 1 } }))
                .await;
        }
        let end = self.receiver.contact(&format!("/{}/ended", self.id));
        self.create("", 23, json!({ "m2m:sub": { "nu": [self.id], "su": end, "et": expiry } })).await;
        // The second request expires before the log entry that precedes its execution can be committed.
        for (name, lifetime) in [("scheduled", TIMEOUT), ("stale", Duration::from_millis(1))] {
            let headers = format!(
                "X-M2M-OET: {expiry}\r\nX-M2M-RET: {}\r\nX-M2M-RTU: {}\r\nContent-Type: application/json;ty=4\r\n",
                timestamp(now + LENGTH + lifetime),
                self.receiver.contact(&format!("/{}/{name}-result", self.id))
            );
            let (address, instance) = (format!("{}/{name}?rt=2", self.id), r#"{"m2m:cin":{"con":"due"}}"#);
            self.client.send("POST", &address, &headers, instance).await.expect("a response").expect(1002);
        }
        let accepted = self.client.retrieve(&format!("{}?rt=1&rp={expiry}", self.id)).await;
        let accepted = accepted.expect("a response").expect(1001);
        self.result = accepted["m2m:uri"].as_str().expect("an address").to_owned();
        self.create("/expiring", 3, json!({ "m2m:cnt": { "rn": "inner", "et": expiry } })).await;
        self.create("/expiring", 4, json!({ "m2m:cin": { "con": "brief", "et": expiry } })).await;
        for (name, content) in
            [("/aging", "old"), ("/batched", "one"), ("/limited", "one"), ("/limited", "two")]
        {
            self.create(name, 4, json!({ "m2m:cin": { "con": content } })).await;
        }
    }

    /// Returns the first notification with this text.
    async fn assert_notified(&self, name: &str, text: &str) -> String {
        let path = format!("/{}/{name}", self.id);
        let all =
            self.receiver.wait(&path, TIMEOUT, |all| all.iter().any(|one| one.body.contains(text))).await;
        let all = all.unwrap_or_else(|_| panic!("{path} is never notified of {text}"));
        let first = all.iter().find(|one| one.body.contains(text)).expect("a notification");
        assert!(first.at >= self.due, "{path} is notified {:?} early", self.due - first.at);
        first.body.clone()
    }

    /// Polls a container from the start, so that an early removal is seen.
    async fn assert_emptied(&self, edge: &str, name: &str) {
        let (mut client, address) = (Application::new(edge, &self.id), format!("{}/{name}", self.id));
        while client.retrieve(&address).await.expect("a response").content()["m2m:cnt"]["cni"] != 0 {
            assert!(Instant::now() < self.due + TIMEOUT, "{address} keeps its instance");
            sleep(Duration::from_millis(250)).await;
        }
        assert!(Instant::now() >= self.due, "{address} is emptied early");
    }

    async fn assert_result_expires(&self, edge: &str) {
        let mut client = Application::new(edge, &self.id);
        while client.retrieve(&self.result).await.expect("a response").code != 4004 {
            assert!(Instant::now() < self.due + TIMEOUT, "the result of {} is kept", self.id);
            sleep(Duration::from_millis(250)).await;
        }
        assert!(Instant::now() >= self.due, "the result of {} is deleted early", self.id);
    }

    async fn verify(&self, edge: &str) {
        tokio::join!(
            self.assert_emptied(edge, "aging"),
            self.assert_emptied(edge, "expiring"),
            self.assert_result_expires(edge)
        );
        self.assert_notified("scheduled", "due").await;
        self.assert_notified("expiring", "inner").await;
        self.assert_notified("batched", "m2m:agn").await;
        self.assert_notified("limited", "two").await;
        self.assert_notified("silent", &self.expected).await;
        for (name, is_same_window) in [("window", true), ("renewed", false)] {
            let notification = self.assert_notified(name, &self.expected).await;
            assert_eq!(notification.contains(&self.earlier), is_same_window, "{name}: {notification}");
        }
        self.assert_notified("scheduled-result", r#""rsc":2001"#).await;
        self.assert_notified("stale-result", r#""rsc":4008"#).await;
        self.assert_emptied(edge, "stale").await;
        self.assert_notified("ended", r#""sud":true"#).await;
        let address = format!("{}/silent", self.id);
        let mut client = Application::new(edge, &self.id);
        let series = loop {
            let response = client.retrieve(&address).await.expect("a response");
            if response.status < 500 {
                break response.expect(2000);
            }
        };
        let missing = series["m2m:ts"]["mdlt"].as_array().expect("a list");
        assert_eq!(
            missing.iter().filter(|time| time.to_string().contains(&self.expected)).count(),
            1,
            "{series}"
        );
    }
}

/// Starts the timers of these AEs, and runs `fault` at `after` their start.
async fn run(cluster: &mut Cluster, ids: &[String], after: Duration, fault: impl AsyncFnOnce(&mut Cluster)) {
    let (edge, receiver) = (cluster.edges().remove(0), Subscriber::start().await);
    let mut all = join_all(ids.iter().map(|id| Timers::prepare(&edge, id.clone(), &receiver))).await;
    let start = tokio::time::Instant::now();
    join_all(all.iter_mut().map(Timers::start)).await;
    // The timers start one after another, so a late fault counts from the last of them.
    let start = if after > LENGTH { tokio::time::Instant::now() } else { start };
    tokio::join!(join_all(all.iter().map(|timers| timers.verify(&edge))), async {
        sleep_until(start + after).await;
        fault(cluster).await;
    });
}

fn config() -> Config {
    Config { onem2m: true, shards: 1, edges: 1, ..Config::default() }
}

#[test]
#[ignore = "gate"]
fn every_timer_survives_the_loss_of_its_leader() {
    waiting(Duration::from_secs(300), || async {
        let mut cluster = cluster(config()).await;
        let margin = Duration::from_millis(100);
        for (id, after) in [("Cearly", LENGTH / 8), ("Cbefore", LENGTH - margin), ("Cafter", LENGTH + margin)]
        {
            let mut killed = 0;
            run(&mut cluster, &[id.to_owned()], after, async |cluster| {
                killed = cluster.leader(&format!("/m2m/applications/{id}")).await;
                cluster.kill_node(killed);
            })
            .await;
            cluster.start_node(killed);
            cluster.wait_node(killed).await;
        }
    });
}

#[test]
#[ignore = "gate"]
fn every_timer_survives_a_split() {
    waiting(Duration::from_secs(300), || async {
        let mut cluster = cluster(config()).await;
        let ids: Vec<String> = (0..6).map(|number| format!("Csplit{number}")).collect();
        let parent = cluster.shard("/m2m/applications/Csplit0").await;
        run(&mut cluster, &ids, LENGTH / 4, async |cluster| {
            let split = cluster.ctl(&["shard", "split", &parent.to_string(), "--wait-s", "60"], 0).await;
            split.expect("the shard splits");
        })
        .await;
        let shards = ids.iter().map(async |id| cluster.shard(&format!("/m2m/applications/{id}")).await);
        let shards = join_all(shards).await;
        assert!(shards.iter().any(|shard| *shard != shards[0]), "both halves have timers: {shards:?}");
    });
}
