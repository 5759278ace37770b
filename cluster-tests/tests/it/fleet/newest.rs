//! The newest readings of each name, which the index of a container's names finds.

use std::collections::BTreeMap;
use std::time::Duration;

use banyan_model::Timestamp;
use banyan_testkit::wait::eventually;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::metrics::Metrics;
use cluster_tests::mqtt::Publisher;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::json;

use super::{LIMIT, lines, meter, ok};
use crate::support::{beside, cluster};

fn minute(number: i64) -> Timestamp {
    Timestamp(1_767_571_200_000 + 60_000 * number)
}

/// Keeps the last `count` of the sorted lines for each container and name.
fn newest_of(mut lines: Vec<String>, count: usize) -> Vec<String> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    lines.reverse();
    lines.retain(|line| {
        let cells: Vec<&str> = line.split(',').collect();
        let seen = counts.entry(cells[1..cells.len() - 2].concat()).or_default();
        *seen += 1;
        *seen <= count
    });
    lines.reverse();
    lines
}

#[test]
#[ignore = "gate"]
fn the_newest_readings_are_the_last_of_all_readings() {
    beside(LIMIT, || async {
        let cluster = cluster(Config::single()).await;
        let mut random = StdRng::seed_from_u64(94);
        let mut paths = vec!["/readings".to_owned()];
        for number in 0..12 {
            let readings = meter(&cluster, &format!("m{number}"), &[]).await;
            let limit = json!({"maxNrOfInstances": 10 + 3 * number}).to_string();
            ok(&cluster, "PUT", &readings.replace("readings", "maxNrOfInstances"), &limit).await;
            // Only every second meter has late batches and deletions.
            let is_orderly = number % 2 == 0;
            for batch in 0..30 {
                let is_late = !is_orderly && random.random_bool(0.3);
                let first = 10 * batch - if is_late { random.random_range(0..100) } else { 0 };
                let mut name = || {
                    *["a", "b", "c", ""].get(random.random_range(0..4 + 2 * batch as usize)).unwrap_or(&"d")
                };
                if !is_orderly && batch % 9 == 8 {
                    let period = format!("since={}&until={}", minute(first - 40), minute(first));
                    ok(&cluster, "DELETE", &format!("{readings}?{period}"), "").await;
                }
                let step = if is_late { 20 } else { 2 };
                let rows = (0..=batch % 4)
                    .map(|row| format!("{},{},{batch},\n", minute(first + step * row), name()));
                ok(
                    &cluster,
                    "POST",
                    &readings,
                    &format!("time,name,value,unit\n{}", rows.collect::<String>()),
                )
                .await;
            }
            paths.push(readings);
        }
        let mut compared = 0;
        for (path, (since, until)) in paths.iter().flat_map(|path| [(path, (-200, 999)), (path, (45, 223))]) {
            let names: &[&str] = if path == "/readings" {
                &["", "&name=a", "&name=b&name=d&name=x"]
            } else {
                &["&name=a", "&name=d"]
            };
            for names in names {
                let query = format!("{path}?since={}&until={}{names}", minute(since), minute(until));
                let all = lines(&cluster, &query).await;
                for count in [1, 3] {
                    let newest = lines(&cluster, &format!("{query}&newest={count}")).await;
                    assert_eq!(newest, newest_of(all.clone(), count), "{query}&newest={count}");
                    compared += newest.len();
                }
            }
        }
        assert!(compared > 400, "{compared}");
    });
}

/// Returns the number of pages that the node has read for single containers.
async fn pages(cluster: &Cluster) -> f64 {
    let metrics = Metrics::read(&cluster.node_admins()[0]).await.expect("metrics");
    metrics.sum("banyan_request_read_seconds_count").expect("a histogram")
}

#[test]
#[ignore = "gate"]
fn an_old_name_is_found_without_reading_the_later_batches_however_they_arrived() {
    beside(LIMIT, || async {
        const BATCHES: i64 = 60;
        let cluster = cluster(Config { mqtt: true, ..Config::single() }).await;
        let meters = [
            meter(&cluster, "http", &[]).await,
            meter(&cluster, "mqtt", &[]).await,
            meter(&cluster, "copy", &[]).await,
        ];
        let instances = |readings: &str| readings.replace("readings", "contentInstances");
        let contact = format!("http://{}/m2m{}", cluster.edges()[0], instances(&meters[2]));
        let subscription = json!({"subscription": {"contact": contact}}).to_string();
        ok(&cluster, "POST", &format!("{}/subscriptions", instances(&meters[0])), &subscription).await;
        let mut publisher = Publisher::connect(cluster.mqtt(0), "publisher").await.unwrap();
        for number in 0..=BATCHES {
            let name = if number == 0 { "battery" } else { "power" };
            // With this padding, the batches fill several pages.
            let batch = format!(r#"{{"time":"{}",{}"{name}":{number}}}"#, minute(number), " ".repeat(30_000));
            ok(&cluster, "POST", &meters[0], &batch).await;
            publisher.publish("mqtt/energy", &batch).await.unwrap();
        }
        eventually(Duration::from_secs(60), async || {
            let count = lines(&cluster, &format!("{}?name=power", meters[2])).await.len();
            if count as i64 == BATCHES { Ok(()) } else { Err(format!("{count} batches were forwarded")) }
        })
        .await;
        for readings in &meters {
            for (query, values, page_count) in
                [("name=battery", "0", 2.0), ("name=gas", "", 1.0), ("within=1d", "0 60", 1.0)]
            {
                let before = pages(&cluster).await;
                let rows = lines(&cluster, &format!("{readings}?newest=1&{query}")).await;
                let found: Vec<&str> = rows.iter().filter_map(|row| row.rsplit(',').nth(1)).collect();
                assert_eq!(
                    (&*found.join(" "), pages(&cluster).await - before),
                    (values, page_count),
                    "{readings} {query}"
                );
            }
        }
    });
}
