//! The readings of many containers: selection, access rights, summaries, the feed, and the format for Prometheus.

mod consumption;
mod large;
mod newest;
mod permissions;
mod tombstones;

use std::collections::BTreeMap;
use std::time::Duration;

use banyan_http::request::readings::now;
use banyan_model::Timestamp;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Reply;
use cluster_tests::sse::EventStream;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};
use tokio::net::TcpStream;

use crate::support::{beside, cluster, waiting};

const LIMIT: Duration = Duration::from_secs(180);

/// Sends a request as an entity. A body that starts with a brace is JSON, and any other is CSV.
pub(crate) async fn send(cluster: &Cluster, from: &str, method: &str, path: &str, body: &str) -> Reply {
    let headers = [("content-type", if body.starts_with('{') { "application/json" } else { "text/csv" })];
    let mut device = cluster.device(from).with_timeout(Duration::from_secs(60));
    let path = format!("/m2m{path}");
    device
        .request(method, &path, &headers[..usize::from(!body.is_empty())], body.as_bytes())
        .await
        .expect("a response")
}

/// Sends a request with all permissions, and returns the body of the successful response.
pub(crate) async fn ok(cluster: &Cluster, method: &str, path: &str, body: &str) -> String {
    let reply = send(cluster, "/m2m", method, path, body).await;
    assert!(reply.status < 300, "{method} {path}: {} {}", reply.status, reply.text());
    reply.text().to_owned()
}

/// Registers an application with the container `energy`, and returns the path of its readings.
pub(crate) async fn meter(cluster: &Cluster, name: &str, labels: &[&str]) -> String {
    let application = json!({"application": {"appId": name, "searchStrings": {"searchString": labels}}});
    let containers = format!("/applications/{name}/containers");
    for (path, body) in
        [("/applications", application), (&containers, json!({"container": {"id": "energy"}}))]
    {
        let reply = send(cluster, name, "POST", path, &body.to_string()).await;
        assert_eq!(reply.status, 201, "{}", reply.text());
    }
    format!("{containers}/energy/readings")
}

/// Returns the sorted lines of a CSV response, without its header.
async fn lines(cluster: &Cluster, path: &str) -> Vec<String> {
    let mut lines: Vec<String> = ok(cluster, "GET", &format!("{path}&format=csv"), "")
        .await
        .lines()
        .skip(1)
        .map(str::to_owned)
        .collect();
    lines.sort();
    lines
}

/// Returns a time that is after all earlier requests and not after any later one.
async fn boundary() -> Timestamp {
    tokio::time::sleep(Duration::from_millis(20)).await;
    now()
}

async fn containers(cluster: &Cluster, from: &str, path: &str) -> String {
    let reply = send(cluster, from, "GET", path, "").await;
    let rows: Vec<Value> =
        serde_json::from_slice(&reply.body).unwrap_or_else(|_| panic!("{path}: {}", reply.text()));
    let mut names: Vec<&str> = rows.iter().filter_map(|row| row["container"].as_str()).collect();
    names.sort_unstable();
    names.join(" ")
}

#[test]
fn a_lorawan_webhook_gives_each_device_its_series() {
    beside(LIMIT, || async {
        let cluster = cluster(Config::single()).await;
        let readings = meter(&cluster, "lorawan", &[]).await;
        for (device, m3) in [("0101", 41.5), ("0202", 930.1)] {
            let uplink = json!({"time": "2026-01-21T00:00:00Z", "deviceInfo": {"devEui": device}, "object": {"m3": m3}});
            ok(
                &cluster,
                "POST",
                &format!("{readings}?name-column=deviceInfo.devEui&event=up"),
                &uplink.to_string(),
            )
            .await;
        }
        assert_eq!(
            lines(&cluster, &format!("{readings}?since=2026-01-21")).await,
            ["2026-01-21T00:00:00Z,0101.object.m3,41.5,", "2026-01-21T00:00:00Z,0202.object.m3,930.1,"]
        );
    });
}

#[test]
fn a_query_selects_the_containers_that_the_caller_may_read() {
    beside(LIMIT, || async {
        let cluster = cluster(Config { shards: 4, ..Config::single() }).await;
        for (name, labels) in [("a", &["feeder/7", "west"][..]), ("b", &["feeder/7"]), ("c", &[])] {
            ok(&cluster, "POST", &meter(&cluster, name, labels).await, "time,kWh\n2026-01-05T10:00:00Z,1\n")
                .await;
        }
        let labeled =
            json!({"container": {"id": "x", "searchStrings": {"searchString": ["feeder/7"]}}}).to_string();
        for collection in ["/applications/a/containers/energy/subcontainers", "/containers"] {
            ok(&cluster, "POST", collection, &labeled).await;
            ok(&cluster, "POST", &format!("{collection}/x/readings"), "time,kWh\n2026-01-05T10:00:00Z,2\n")
                .await;
        }
        for (id, members) in [
            ("inner", &["/m2m/applications/c", "/m2m/applications/c/containers/energy"][..]),
            ("outer", &["/m2m/groups/inner", "/m2m/containers/x"]),
            ("far", &["http://127.0.0.1:9/other/containers/x"]),
        ] {
            let group =
                json!({"group": {"id": id, "memberType": "MIXED", "members": {"reference": members}}});
            ok(&cluster, "POST", "/groups", &group.to_string()).await;
        }
        for (from, path, expected) in [
            ("/m2m", "/readings", "/m2m/containers/x a/energy a/energy/x b/energy c/energy"),
            ("/m2m", "/readings?container=+/energy", "a/energy b/energy c/energy"),
            ("/m2m", "/readings?container=a/energy/%23", "a/energy a/energy/x"),
            ("/m2m", "/readings?container=/m2m/containers/%2B", "/m2m/containers/x"),
            ("/m2m", "/readings?searchString=feeder/7", "/m2m/containers/x a/energy a/energy/x b/energy"),
            ("/m2m", "/readings?searchString=feeder/7&searchString=west", "a/energy a/energy/x"),
            ("/m2m", "/readings?name=gas", ""),
            ("/m2m", "/applications/a/readings", "a/energy a/energy/x"),
            ("/m2m", "/applications/a/readings?container=b/energy", ""),
            ("/m2m", "/groups/outer/readings", "/m2m/containers/x c/energy"),
            ("b", "/readings?container=+/energy", "b/energy"),
            ("b", "/readings?container=+/energy&arrivedUntil=now", "b/energy"),
            ("stranger", "/readings?container=+/energy&newest=1", ""),
        ] {
            assert_eq!(containers(&cluster, from, path).await, expected, "{from} {path}");
        }
        for (from, path, status, reason) in [
            ("b", "/applications/a/readings", 404, ""),
            ("/m2m", "/applications/missing/readings", 404, ""),
            ("/m2m", "/groups/missing/readings", 404, ""),
            ("/m2m", "/groups/far/readings", 400, "on another SCL"),
            ("/m2m", "/readings?container=a%23", 400, "container: invalid pattern"),
            ("/m2m", "/readings?combine=sum", 400, "add every"),
            ("/m2m", "/readings?limit=5", 400, "only to one container"),
            ("/m2m", "/readings?format=senml", 400, "no field for the container"),
            ("/m2m", "/readings?arrivedSince=1d", 400, "arrivedUntil: is required"),
            ("/m2m", "/readings?arrivedUntil=2999-01-01", 400, "must not be after"),
            ("/m2m", "/readings?feeder=7", 400, "unknown parameter"),
        ] {
            let reply = send(&cluster, from, "GET", path, "").await;
            assert!(
                reply.status == status && reply.text().contains(reason),
                "{path}: {} {}",
                reply.status,
                reply.text()
            );
        }
    });
}

#[test]
#[ignore = "gate"]
fn fleet_rows_equal_those_of_the_single_containers() {
    waiting(LIMIT, || async {
        const QUARTER_HOUR: i64 = 900_000;
        let cluster = cluster(Config { shards: 3, ..Config::single() }).await;
        let mut random = StdRng::seed_from_u64(54);
        // The clocks change in Berlin on 29 March.
        let start = Timestamp::parse("2026-03-27T00:00:00Z").unwrap().0;
        let mut meters = Vec::new();
        for number in 0..6 {
            let readings = meter(&cluster, &format!("m{number}"), &[]).await;
            // Batches overlap and arrive in any order. Those of the first meter need several pages.
            for _ in 0..8 {
                let (first, name) =
                    (random.random_range(0..400), ["kWh", "kWh", "m3"][random.random_range(0..3)]);
                let (rows, step) =
                    if number == 0 { (4_000, 30_000) } else { (random.random_range(1..100), QUARTER_HOUR) };
                let row = |row| {
                    format!(
                        "{},{}\n",
                        Timestamp(start + first * QUARTER_HOUR + row * step),
                        10 * (first + row) + random.random_range(0..12)
                    )
                };
                ok(
                    &cluster,
                    "POST",
                    &readings,
                    &format!("time,{name}\n{}", (0..rows).map(row).collect::<String>()),
                )
                .await;
            }
            ok(
                &cluster,
                "DELETE",
                &format!("{readings}?since=2026-03-28T20:00:00Z&until=2026-03-29T03:00:00Z&name=kWh"),
                "",
            )
            .await;
            meters.push(readings);
        }
        let daily = "since=2026-03-29&every=1d&zone=Europe/Berlin&columns=first,sum,increase";
        for query in [
            "since=2026-03-28&until=2026-03-30",
            "every=1h",
            daily,
            "newest=3&name=kWh",
            "newest=1&name=m3&until=2026-03-30",
        ] {
            let mut expected = Vec::new();
            for (number, readings) in meters.iter().enumerate() {
                let own = lines(&cluster, &format!("{readings}?{query}")).await;
                expected.extend(own.iter().map(|line| line.replacen(',', &format!(",m{number}/energy,"), 1)));
            }
            expected.sort();
            assert!(
                expected.len() >= 5 && lines(&cluster, &format!("/readings?{query}")).await == expected,
                "{query}"
            );
        }
        let rows = async |query: String| {
            serde_json::from_str::<Vec<Value>>(&ok(&cluster, "GET", &format!("/readings?{query}"), "").await)
                .unwrap()
        };
        let mut groups: BTreeMap<String, Vec<Value>> = BTreeMap::new();
        for row in rows(daily.to_owned()).await {
            groups.entry(format!("{} {}", row["time"], row["name"])).or_default().push(row);
        }
        for combination in ["sum", "mean", "min", "max"] {
            let combined = rows(format!("{daily}&combine={combination}")).await;
            assert_eq!(combined.len(), groups.len());
            for (row, group) in combined.iter().zip(groups.values()) {
                assert_eq!(
                    (&row["time"], &row["name"], &row["containers"]),
                    (&group[0]["time"], &group[0]["name"], &json!(group.len()))
                );
                for column in ["min", "max", "mean", "first", "last", "sum", "increase", "count", "resets"] {
                    let values = group.iter().map(|own| own[column].as_f64().unwrap());
                    let expected = match (combination, column) {
                        ("sum", _) | (_, "count" | "resets") => values.sum(),
                        ("mean", _) => values.sum::<f64>() / group.len() as f64,
                        ("min", _) => values.fold(f64::MAX, f64::min),
                        _ => values.fold(f64::MIN, f64::max),
                    };
                    assert!(
                        (row[column].as_f64().unwrap() - expected).abs() < 1e-6,
                        "{combination} of {column}: {row}, expected {expected}"
                    );
                }
            }
        }
    });
}

#[test]
fn prometheus_gets_the_newest_value_of_each_name_however_old_it_is() {
    beside(LIMIT, || async {
        let cluster = cluster(Config::single()).await;
        let readings = meter(&cluster, "a", &[]).await;
        for rows in [
            "2025-01-01T00:00:00Z,retired,1,",
            "2026-01-04T00:00:00Z,\"door \"\"A\"\"\",true,",
            "2026-01-05T09:00:00Z,t,99,Cel\n2026-01-05T09:58:00Z,t,85,Cel\n2026-01-05T10:00:00Z,t,21.50,Cel",
            "2026-01-05T10:00:01Z,state,on,",
        ] {
            ok(&cluster, "POST", &readings, &format!("time,name,value,unit\n{rows}\n")).await;
        }
        let text = ok(&cluster, "GET", "/readings?format=prometheus&every=5m", "").await;
        assert_eq!(
            text.lines().filter(|line| !line.starts_with('#')).collect::<Vec<_>>(),
            [
                r#"banyan_reading{container="a/energy",name="door \"A\""} 1"#,
                r#"banyan_reading{container="a/energy",name="t",unit="Cel"} 21.50"#,
                r#"banyan_reading_timestamp_seconds{container="a/energy",name="door \"A\""} 1767484800"#,
                r#"banyan_reading_timestamp_seconds{container="a/energy",name="state"} 1767607201"#,
                r#"banyan_reading_timestamp_seconds{container="a/energy",name="t",unit="Cel"} 1767607200"#,
                r#"banyan_reading_min{container="a/energy",name="t",unit="Cel"} 21.50"#,
                r#"banyan_reading_max{container="a/energy",name="t",unit="Cel"} 85"#,
            ]
        );
        assert_eq!(lines(&cluster, "/readings?newest=1&within=1h").await.len(), 2);
        assert_eq!(lines(&cluster, "/readings?newest=1&since=2020-01-01").await.len(), 4);
        // The deletion ends now, long after the newest reading.
        ok(&cluster, "DELETE", &format!("{readings}?name=state"), "").await;
        let newest = lines(&cluster, "/readings?newest=1&within=1h").await;
        assert_eq!(newest.len(), 1, "{newest:?}");
    });
}

#[test]
fn a_window_of_the_feed_has_corrections_deletions_and_gaps() {
    beside(LIMIT, || async {
        let cluster = cluster(Config::single()).await;
        let readings = meter(&cluster, "a", &[]).await;
        let store = async |value: u32| {
            ok(&cluster, "POST", &readings, &format!("time,kWh\n2026-01-05T10:00:00Z,{value}\n")).await
        };
        let window = async |since: Timestamp, until: Timestamp| {
            let text =
                ok(&cluster, "GET", &format!("{readings}?arrivedSince={since}&arrivedUntil={until}"), "")
                    .await;
            let shown = |row: Value| row.get("event").unwrap_or(&row["value"]).to_string();
            serde_json::from_str::<Vec<Value>>(&text)
                .unwrap()
                .into_iter()
                .map(shown)
                .collect::<Vec<_>>()
                .join(" ")
        };
        let start = now();
        store(1).await;
        store(2).await;
        let middle = boundary().await;
        assert_eq!(window(start, middle).await, "1 2");
        ok(&cluster, "DELETE", &format!("{readings}?name=kWh"), "").await;
        store(3).await;
        let end = boundary().await;
        assert_eq!([window(start, middle).await, window(middle, end).await], ["1 2", r#""deleted" 3"#]);
        ok(
            &cluster,
            "PUT",
            "/applications/a/containers/energy/maxNrOfInstances",
            r#"{"maxNrOfInstances": 3}"#,
        )
        .await;
        assert_eq!(
            [window(start, middle).await, window(middle, end).await],
            [r#""gap" 2"#, r#""deleted" 3"#]
        );
    });
}

#[test]
fn a_live_stream_follows_many_containers_and_resumes_at_its_last_id() {
    beside(LIMIT, || async {
        let cluster = cluster(Config { shards: 2, ..Config::single() }).await;
        let meters = [meter(&cluster, "a", &[]).await, meter(&cluster, "b", &[]).await];
        let open = async |from: &str, query: &str, header: &str| {
            let edge = &cluster.edges()[0];
            let request = format!(
                "GET /m2m/readings?{query} HTTP/1.1\r\nHost: {edge}\r\nFrom: {from}\r\nAccept: text/event-stream\r\n{header}\r\n"
            );
            EventStream::open(TcpStream::connect(edge).await.unwrap(), request.as_bytes()).await.unwrap()
        };
        // Returns the rows up to the first id that covers everything stored so far, and that id.
        let catch_up = async |stream: &mut EventStream| {
            let (mut rows, end) = (Vec::new(), Timestamp(now().0 + 10));
            loop {
                let event = stream.next().await.unwrap().expect("the stream stays open");
                let parsed = event.data.iter().map(|line| serde_json::from_str::<Value>(line).unwrap());
                rows.extend(
                    parsed.map(|row| format!("{}={}", row["container"].as_str().unwrap(), row["value"])),
                );
                if let Some(id) = event.id.filter(|id| Timestamp::parse(id).unwrap() > end) {
                    rows.sort();
                    return (rows.join(" "), id);
                }
            }
        };
        ok(&cluster, "POST", &meters[0], r#"{"kWh": 0}"#).await;
        tokio::time::sleep(Duration::from_millis(20)).await;
        let mut all = open("/m2m", "container=%2B/energy&name=kWh", "").await;
        let mut own = open("b", "container=%2B/energy", "").await;
        for readings in &meters {
            ok(&cluster, "POST", readings, r#"{"kWh": 1, "volt": 230}"#).await;
        }
        let (rows, id) = catch_up(&mut all).await;
        assert_eq!(rows, "a/energy=1 b/energy=1");
        assert_eq!(catch_up(&mut own).await.0, "b/energy=1 b/energy=230");
        drop(all);
        ok(&cluster, "POST", &meters[1], r#"{"kWh": 2}"#).await;
        let mut resumed = open("/m2m", "arrivedSince=1d", &format!("Last-Event-ID: {id}\r\n")).await;
        assert_eq!(catch_up(&mut resumed).await.0, "b/energy=2");
        for (query, header) in
            [("every=1h", ""), ("arrivedSince=2999-01-01", ""), ("", "Last-Event-ID: 1-1\r\n")]
        {
            assert_eq!(open("/m2m", query, header).await.status, 400, "{query} {header}");
        }
    });
}

#[test]
#[ignore = "gate"]
fn a_missing_shard_is_an_error_and_never_a_smaller_sum() {
    beside(LIMIT, || async {
        let mut cluster = cluster(Config { edges: 1, ..Config::default() }).await;
        for number in 0..8 {
            ok(
                &cluster,
                "POST",
                &meter(&cluster, &format!("m{number}"), &[]).await,
                "time,kWh\n2026-01-05T10:00:00Z,1\n",
            )
            .await;
        }
        let sum = "/readings?every=1d&combine=sum";
        cluster.kill_node(0);
        assert_eq!(lines(&cluster, sum).await, ["2026-01-05T00:00:00Z,kWh,,8,8,8,8,8,8"]);
        cluster.kill_node(1);
        tokio::time::sleep(Duration::from_secs(2)).await;
        let reply = send(&cluster, "/m2m", "GET", sum, "").await;
        assert!(
            reply.status == 503 && reply.text().contains("would be incomplete"),
            "{} {}",
            reply.status,
            reply.text()
        );
    });
}
