//! Debian's InfluxDB 1 gets the same points and generated statements, and must give the same results.

use std::time::Duration;

use banyan_testkit::skip::has_program;
use cluster_tests::cluster::Config;
use cluster_tests::device::Device;
use cluster_tests::influxdb::InfluxDb;
use cluster_tests::repeat::Seed;
use rand::seq::IndexedRandom;
use serde_json::Value;

use super::{grammar, query};
use crate::support::{beside, cluster};

/// In Banyan, the first bucket is one container, and the second has one for each meter.
const BUCKETS: [&str; 2] = ["load", "fleet/%7Bmeter%7D"];

fn is_same(ours: &Value, theirs: &Value) -> bool {
    match (ours, theirs) {
        (Value::Array(ours), Value::Array(theirs)) => {
            ours.len() == theirs.len() && ours.iter().zip(theirs).all(|(ours, theirs)| is_same(ours, theirs))
        }
        (Value::Object(ours), Value::Object(theirs)) => {
            ours.len() == theirs.len()
                && ours.iter().all(|(key, ours)| theirs.get(key).is_some_and(|theirs| is_same(ours, theirs)))
        }
        _ if ours.is_f64() || theirs.is_f64() => ours
            .as_f64()
            .zip(theirs.as_f64())
            .is_some_and(|(ours, theirs)| (ours - theirs).abs() <= 1e-9 * ours.abs().max(1e-3)),
        _ => ours == theirs,
    }
}

#[test]
#[ignore = "gate"]
fn influxdb_gives_the_same_results() {
    if !has_program("influxd", "influxdb") {
        return;
    }
    let statements: usize =
        std::env::var("BANYAN_INFLUXQL_STATEMENTS").map_or(1_000, |count| count.parse().unwrap());
    let seed = Seed::of("influx_queries::oracle::influxdb_gives_the_same_results");
    beside(Duration::from_millis(120_000 + 60 * statements as u64), || async {
        let directory = tempfile::tempdir().unwrap();
        let influxdb = InfluxDb::start(directory.path()).await.unwrap();
        let cluster = cluster(Config::single()).await;
        let mut theirs = Device::new([&influxdb.address], "");
        let mut ours = Device::new(cluster.edges(), "");
        let mut rng = seed.rng(0);
        let lines = grammar::lines(&mut rng);
        let write = async |server: &mut Device, bucket: &str| {
            let path = format!("/write?db={bucket}&precision=ms");
            assert_eq!(server.request("POST", &path, &[], lines.as_bytes()).await.unwrap().status, 204);
        };
        write(&mut theirs, "load").await;
        for bucket in BUCKETS {
            write(&mut ours, bucket).await;
        }

        let (mut differences, mut results) = (Vec::new(), 0);
        for _ in 0..statements {
            let statement = grammar::statement(&mut rng);
            let epoch = ["&epoch=ms", "&epoch=ms", "&epoch=s", "&epoch=ns", ""].choose(&mut rng).unwrap();
            let bucket = BUCKETS.choose(&mut rng).unwrap();
            let parameters = ["load", bucket].map(|database| format!("db={database}{epoch}"));
            let (expected, actual) = tokio::join!(
                query(&mut theirs, &parameters[0], &statement),
                query(&mut ours, &parameters[1], &statement)
            );
            results += usize::from(expected.1["results"][0]["series"].is_array());
            if actual.0 != expected.0 || !is_same(&actual.1, &expected.1) {
                differences
                    .push(format!("{statement}\n  InfluxDB: {}\n  Banyan:   {}", expected.1, actual.1));
            }
        }
        differences.sort_by_key(String::len);
        let shortest = &differences[..differences.len().min(25)];
        assert!(
            differences.is_empty(),
            "{} differences, such as\n{}",
            differences.len(),
            shortest.join("\n")
        );
        assert!(results > statements / 2, "only {results} statements have a result");
    });
}
