//! Debian's InfluxDB 1 gets the same generated requests, and must store the same points.

use std::collections::BTreeMap;
use std::time::Duration;

use banyan_testkit::skip::has_program;
use cluster_tests::cluster::Config;
use cluster_tests::device::Device;
use cluster_tests::influxdb::InfluxDb;
use cluster_tests::repeat::Seed;
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use serde_json::Value;

use crate::support::{beside, cluster};

const REQUESTS: usize = 300;
const MEASUREMENTS: &[&str] = &["air", r"air\ flow", r"a\,b", "größe"];
const TAG_VALUES: &[&str] = &["hall", r"first\ floor", r"a\,b\=c", "\"", "/dev/sda1"];
/// InfluxDB rejects a field that changes its type, so each name has one.
const FIELDS: &[&str] = &[
    "f=1.5",
    "f=-2e3",
    "g=0.25",
    "i=-7i",
    "b=t",
    "b=FALSE",
    r#"s="a \"b\", c=d""#,
    "s=\"two\nlines v=1\"",
    r"a\ b=3",
];
const INVALID_FIELDS: &[&str] = &["f=", "f=warm", "f=1x", "f=NaN", "i=1.5i", "f", "=1"];

/// The value of each time and name, as text.
type Points = BTreeMap<(i64, String), String>;

fn line(rng: &mut StdRng) -> String {
    let pick = |rng: &mut StdRng, all: &[&'static str]| *all.choose(rng).expect("not empty");
    let mut line = pick(rng, MEASUREMENTS).to_owned();
    for key in ["site", "room"] {
        match rng.random_range(0..40) {
            0 => line += &format!(",{key}="),
            1..4 => line += &format!(",{key}={}", "x".repeat(rng.random_range(200..1_500))),
            4..24 => line += &format!(",{key}={}", pick(rng, TAG_VALUES)),
            _ => {}
        }
    }
    let mut fields = vec![pick(rng, FIELDS), pick(rng, FIELDS)];
    fields.dedup_by_key(|field| field.split('=').next());
    if rng.random_bool(0.1) {
        fields.insert(rng.random_range(0..=fields.len()), pick(rng, INVALID_FIELDS));
    }
    let time = if rng.random_bool(0.03) {
        "noon".to_owned()
    } else {
        (1_741_946_400 + rng.random_range(0..50)).to_string()
    };
    format!("{line} {} {time}\n", fields.join(","))
}

fn text(value: &Value) -> String {
    value.as_f64().map_or_else(|| value.to_string(), |number| number.to_string())
}

fn points_of_influxdb(response: &Value) -> Points {
    let list = |value: &Value| value.as_array().expect("a list").clone();
    let mut points = Points::new();
    for series in list(&response["results"][0]["series"]) {
        let tags = series["tags"].as_object().into_iter().flatten();
        let tags =
            tags.filter_map(|(key, value)| Some((key, value.as_str().filter(|value| !value.is_empty())?)));
        let tags: Vec<String> = tags
            .map(|(key, value)| format!("{key}={}", value.replace(',', r"\,").replace('=', r"\=")))
            .collect();
        let tags = if tags.is_empty() { String::new() } else { format!("{{{}}}", tags.join(",")) };
        for row in list(&series["values"]) {
            for (field, value) in
                list(&series["columns"]).iter().zip(list(&row)).skip(1).filter(|(_, value)| !value.is_null())
            {
                let [measurement, field] =
                    [&series["name"], field].map(|name| name.as_str().expect("a name"));
                points.insert(
                    (row[0].as_i64().expect("a time"), format!("{measurement}.{field}{tags}")),
                    text(&value),
                );
            }
        }
    }
    points
}

#[test]
#[ignore = "gate"]
fn influxdb_stores_the_same_points() {
    if !has_program("influxd", "influxdb") {
        return;
    }
    let seed = Seed::of("influx_writes::oracle::influxdb_stores_the_same_points");
    beside(Duration::from_secs(180), || async {
        let directory = tempfile::tempdir().unwrap();
        let influxdb = InfluxDb::start(directory.path()).await.unwrap();
        let cluster = cluster(Config::single()).await;
        let mut theirs = Device::new([&influxdb.address], "");
        let mut ours = Device::new(cluster.edges(), "");
        let mut rng = seed.rng(0);
        let mut partial_writes = 0;
        for _ in 0..REQUESTS {
            let body: String = (0..rng.random_range(1..12)).map(|_| line(&mut rng)).collect();
            let mut outcomes = Vec::new();
            for server in [&mut theirs, &mut ours] {
                let reply =
                    server.request("POST", "/write?db=load&precision=s", &[], body.as_bytes()).await.unwrap();
                outcomes.push((reply.status, reply.text().contains("partial write")));
            }
            assert_eq!(outcomes[0], outcomes[1], "{body}");
            partial_writes += usize::from(outcomes[0].1);
        }
        assert!(partial_writes > REQUESTS / 4);

        let all = theirs
            .request("GET", "/query?db=load&epoch=ms&q=SELECT+*+FROM+/.*/+GROUP+BY+*", &[], b"")
            .await
            .unwrap();
        let expected = points_of_influxdb(&serde_json::from_str(all.text()).unwrap());
        let rows = crate::fleet::ok(
            &cluster,
            "GET",
            "/applications/load/containers/metrics/readings?format=jsonl",
            "",
        )
        .await;
        let point = |row: &str| {
            let row: Value = serde_json::from_str(row).unwrap();
            let time = banyan_model::Timestamp::parse(row["time"].as_str().unwrap()).unwrap();
            ((time.0, row["name"].as_str().unwrap().to_owned()), text(&row["value"]))
        };
        let stored: Vec<_> = rows.lines().map(point).collect();
        for (key, value) in &stored {
            assert_eq!(Some(value), expected.get(key), "{key:?}");
        }
        assert_eq!(stored.len(), expected.len());
    });
}
