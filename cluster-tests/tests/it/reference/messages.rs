//! A message gives the same readings on every protocol, and keeps its bytes (docs/decisions/0140).

use std::fs;
use std::time::Duration;

use banyan_model::Timestamp;
use banyan_program::clock::now_ms;
use banyan_testkit::skip::has_program;
use base64::{Engine, prelude::BASE64_STANDARD};
use cluster_tests::fault::Signal;
use cluster_tests::reference::{Client, Installation, Options};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};
use tokio::process::Command;

use super::failover::password;
use super::forwarding::{self, COPY, DATA, METER, wait_for_readings};
use super::writers::{VALVE_KEY, onem2m};
use crate::support::beside;

const LIMIT: Duration = Duration::from_secs(300);
const ROUTES: [&str; 6] = ["readings", "put", "contentInstances", "mqtt", "coap", "onem2m"];
const OPTIONS: &str = "import-options:zone=Europe/Berlin";
const VALVE: &str = "/m2m/applications/valve";
const ARRIVAL: &str = "on arrival";

/// A payload with its readings. An unreadable one has none.
struct Case {
    payload: String,
    readings: Vec<(String, String, f64)>,
}

/// Returns a payload in one of the layouts. Its names are unique, so that it replaces no other's readings.
fn generate(rng: &mut StdRng, index: usize) -> Case {
    let seconds = 1_767_600_000 + 60 * rng.random_range(0..40_000_i64);
    let utc = Timestamp(seconds * 1000).to_string();
    let local = Timestamp((seconds + 3_600) * 1000).to_string().replace('T', " ").replace('Z', "");
    let value = f64::from(rng.random_range(-9_999..9_999)) + 0.25;
    let name = format!("{}{index}", ["kWh", "Wärme_", "flow rate "][rng.random_range(0..3)]);
    let reading = |time: &str, name: &str| vec![(time.to_owned(), name.to_owned(), value)];
    let (payload, readings) = match index % 11 {
        0 => (json!({"time": utc, &name: value}).to_string(), reading(&utc, &name)),
        1 => (json!({"meter": "m1", "data": [{"time": utc, &name: value}]}).to_string(), reading(&utc, &name)),
        2 => (json!([{"date": local, &name: value}]).to_string(), reading(&utc, &name)),
        3 => (format!("m{index},site=a kW={value} {seconds}000000000"), reading(&utc, &format!("m{index}.kW{{site=a}}"))),
        4 => (format!("date;{name}\n{local};{}\n", value.to_string().replace('.', ",")), reading(&utc, &name)),
        5 => (json!([{"n": name, "t": seconds, "v": value}]).to_string(), reading(&utc, &name)),
        6 => (
            json!({"name": "cpu", "tags": {"host": "a"}, "fields": {format!("f{index}"): value}, "timestamp": seconds}).to_string(),
            reading(&utc, &format!("cpu.f{index}{{host=a}}")),
        ),
        7 => (json!({&name: value, format!("reset{index}"): {"time": utc}}).to_string(), reading(ARRIVAL, &name)),
        8 => (json!({&name: value, format!("alarms{index}"): [{"time": utc, "code": "x"}]}).to_string(), reading(ARRIVAL, &name)),
        9 => (json!({"time": local, &name: value}).to_string(), reading(&utc, &name)),
        _ => (json!({"timestamp": "260105110000W", &name: value}).to_string(), Vec::new()),
    };
    Case { payload, readings }
}

fn container_of(route: &str) -> String {
    match route {
        "coap" => format!("{VALVE}/containers/coap"),
        "onem2m" => "/m2m/containers/moved".to_owned(),
        _ => format!("{METER}/containers/{}", route.to_lowercase().replace("readings", "upload")),
    }
}

/// Sends a payload as a device would, without a content type where the protocol allows that. Returns true if it is accepted.
async fn send(site: &Installation, route: &str, payload: &str) -> bool {
    let (edge, container) = (&site.edges[0], container_of(route));
    let mut command = match route {
        "readings" | "contentInstances" => {
            let media_type = if payload.starts_with(['{', '[']) { "application/json" } else { "text/plain" };
            let body =
                json!({"contentInstance": {"content": {"contentType": media_type, "textContent": payload}}})
                    .to_string();
            let (media_type, body) =
                if route == "readings" { (media_type, payload) } else { ("application/json", &*body) };
            let path = format!("{container}/{route}");
            let reply =
                site.application("meter").request("POST", &path, &[("Content-Type", media_type)], body).await;
            assert!(matches!(reply.status, 201 | 400), "{reply:?}");
            return reply.status == 201;
        }
        "onem2m" => {
            let instance = json!({"m2m:cin": {"con": payload}}).to_string();
            return onem2m(&site.administrator(), "POST", "/cse-in/moved", 4, &instance).await == Some(201);
        }
        "put" => {
            fs::write(site.path("input"), payload).expect("the input file is usable");
            let mut command = Command::from(site.command(&format!("put {container}")));
            command.stdin(fs::File::open(site.path("input")).expect("the input file is usable"));
            command
        }
        "mqtt" => {
            let mut command = Command::new("mosquitto_pub");
            command.args([
                "-h",
                &edge.host,
                "-p",
                "8883",
                "-u",
                "meter",
                "-P",
                &password(site, "meter"),
                "-i",
                "meter",
            ]);
            command.args(["-q", "1", "-t", "mqtt", "-m", payload, "--cafile"]).arg(edge.ca());
            command
        }
        _ => {
            fs::write(site.path("input"), payload).expect("the input file is usable");
            let mut command = Command::new("coap-client-openssl");
            command.args(["-u", "valve", "-k", VALVE_KEY, "-m", "post", "-f"]).arg(site.path("input"));
            command.arg(format!("coaps://{}{container}/contentInstances", edge.host));
            command
        }
    };
    command.output().await.expect("the client runs").status.success()
}

async fn numbers(client: &Client, container: &str, started: i64) -> Vec<(String, String, f64)> {
    let rows = client.get(&format!("{container}/readings")).await.expect(200).json();
    let number = |row: &Value| {
        let time = row["time"].as_str().expect("a time");
        let time = if Timestamp::parse(time).expect("a time").0 >= started { ARRIVAL } else { time };
        Some((time.to_owned(), row["name"].as_str()?.to_owned(), row["value"].as_f64()?))
    };
    let mut numbers: Vec<_> = rows.as_array().expect("a list").iter().filter_map(number).collect();
    numbers.sort_by(|one, other| one.1.cmp(&other.1));
    numbers
}

/// Returns the text and the searchStrings of each instance.
async fn instances(client: &Client, container: &str, query: &str) -> Vec<(String, String)> {
    let all = client.get(&format!("{container}/contentInstances{query}")).await.expect(200).json();
    let list = all["contentInstances"]["contentInstanceCollection"]["contentInstance"].as_array().cloned();
    let describe = |one: &Value| {
        assert!(!one.to_string().contains("banyan-"), "{one}");
        let content = &one["content"];
        let decoded =
            || BASE64_STANDARD.decode(content["binaryContent"].as_str().expect("content")).expect("Base64");
        let text = content["textContent"]
            .as_str()
            .map_or_else(|| String::from_utf8(decoded()).expect("text"), str::to_owned);
        (text, one["searchStrings"].to_string())
    };
    list.unwrap_or_default().iter().map(describe).collect()
}

#[test]
#[ignore = "extended: gateways"]
fn generated_payloads_give_the_same_readings_on_every_protocol_and_keep_their_bytes() {
    if !has_program("mosquitto_pub", "mosquitto-clients")
        || !has_program("coap-client-openssl", "libcoap3-bin")
    {
        return;
    }
    beside(LIMIT, || async {
        let started = now_ms();
        let mut site = Installation::init(Options::default()).await;
        for edge in &site.edges {
            let rule = toml::toml! { topics = "mqtt" import_options = "zone=Europe/Berlin" };
            edge.edit_settings(|all| {
                drop(all["mqtt"].as_table_mut().unwrap().insert("keep".to_owned(), vec![rule].into()))
            });
        }
        site.start_cluster().await;
        let operator = site.administrator();
        let with_options =
            |id: &str| json!({"container": {"id": id, "searchStrings": {"searchString": [OPTIONS]}}});
        let meter = site.application("meter");
        meter.register("meter", &[]).await;
        for id in ["upload", "put", "contentinstances"] {
            meter.post(&format!("{METER}/containers"), with_options(id)).await.expect(201);
        }
        fs::write(
            site.path("valve.key"),
            VALVE_KEY.bytes().fold(String::new(), |hex, byte| format!("{hex}{byte:02x}")),
        )
        .unwrap();
        site.ctl("device add valve --protocol coap --secret-file valve.key");
        let application =
            json!({"application": {"appId": "valve", "searchStrings": {"searchString": [OPTIONS]}}});
        operator.post("/m2m/applications", application).await.expect(201);
        forwarding::create_container(&operator, VALVE, "coap", &[VALVE]).await;
        let container = json!({"m2m:cnt": {"rn": "moved", "lbl": [OPTIONS]}}).to_string();
        assert_eq!(onem2m(&operator, "POST", "/cse-in", 3, &container).await, Some(201));

        let seed = rand::random();
        eprintln!("seed {seed}");
        let mut rng = StdRng::seed_from_u64(seed);
        let cases: Vec<Case> = (0..44).map(|index| generate(&mut rng, index)).collect();
        for Case { payload, readings } in &cases {
            for route in ROUTES {
                // Only a sender that asks for readings is rejected. The others may be unable to handle an error.
                let is_rejected = readings.is_empty() && matches!(route, "readings" | "put");
                assert_eq!(send(&site, route, payload).await, !is_rejected, "{route}: {payload}");
            }
        }
        let mut unreadable = 0.0;
        for node in &site.nodes {
            unreadable += node.metrics().await.sum("banyan_unreadable_messages_total").unwrap();
        }
        assert_eq!(unreadable as usize, 4 * cases.iter().filter(|case| case.readings.is_empty()).count());

        site.stop_cluster(Signal::Kill).await;
        site.start_cluster().await;
        let mut expected: Vec<_> = cases.iter().flat_map(|case| case.readings.clone()).collect();
        expected.sort_by(|one, other| one.1.cmp(&other.1));
        for route in ROUTES {
            let container = container_of(route);
            assert_eq!(numbers(&operator, &container, started).await, expected, "{route}");
            let is_stored = |case: &&Case| !case.readings.is_empty() || !matches!(route, "readings" | "put");
            let payloads: Vec<&str> = cases.iter().filter(is_stored).map(|case| &*case.payload).collect();
            let stored = instances(&operator, &container, "").await;
            assert_eq!(stored.iter().map(|(text, _)| text).collect::<Vec<_>>(), payloads, "{route}");
        }
        let unreadable = instances(&operator, &container_of("mqtt"), "?searchString=unreadable").await;
        assert_eq!(unreadable.len(), 4);
        assert!(unreadable.iter().all(|(_, labels)| labels.contains("invalid time")), "{unreadable:?}");

        let invalid = json!({"container": {"id": "x", "searchStrings": {"searchString": ["import-options:zone=Mars"]}}});
        let rejected = meter.post(&format!("{METER}/containers"), invalid).await.expect(400);
        assert!(rejected.text().contains("invalid time zone"), "{rejected:?}");
    });
}

#[test]
#[ignore = "extended: gateways"]
fn the_imported_readings_of_a_gateway_reach_the_copy_in_the_cluster() {
    beside(LIMIT, || async {
        let site = Installation::start().await;
        forwarding::start(&site).await;
        let meter = site.gateway_application("meter");
        let message =
            r#"{"meter":"m1","data":[{"at":"2026-01-05 11:00","kWh":1},{"at":"2026-01-05 12:00","kWh":2}]}"#;
        meter.post(&format!("{DATA}/readings"), message).await.expect(400);
        let options = json!({"searchStrings": {"searchString": [OPTIONS]}});
        meter.put(&format!("{DATA}/searchStrings"), options).await.expect(200);
        meter.post(&format!("{DATA}/readings"), message).await.expect(201);
        // The reason for this message is longer than a searchString may be, which must not stop the forwarding.
        let unreadable =
            json!({"ä".repeat(120): 1, "x": {"ö".repeat(120): {"ü".repeat(120): 1}}}).to_string();
        let instance = json!({"contentInstance": {"content": {"contentType": "application/json", "textContent": unreadable}}});
        meter.post(&format!("{DATA}/contentInstances"), instance).await.expect(201);
        meter.post(&format!("{DATA}/readings"), 3).await.expect(201);
        meter.post(&format!("{DATA}/readings"), message).await.expect(200);
        for (client, container) in [(meter, DATA), (site.administrator(), COPY)] {
            wait_for_readings(&client, container, &[1, 2, 3]).await;
            assert_eq!(
                numbers(&client, container, i64::MAX).await[0],
                ("2026-01-05T10:00:00Z".to_owned(), "kWh".to_owned(), 1.0)
            );
            let stored = instances(&client, container, "").await;
            assert_eq!(stored[0].0, message);
            assert!(stored[1].1.contains("unreadable: ") && stored[1].1.len() > 256, "{stored:?}");
        }
    });
}
