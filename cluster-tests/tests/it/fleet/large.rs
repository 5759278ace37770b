//! Results that used to end at a silent or a shared limit.

use banyan_model::Timestamp;
use cluster_tests::cluster::Config;

use super::{LIMIT, lines, meter, ok};
use crate::support::{beside, cluster};

/// 2026-01-01T00:00:00Z.
const START: i64 = 1_767_225_600_000;

#[test]
fn many_readings_of_another_name_do_not_hide_the_base_of_an_increase() {
    beside(LIMIT, || async {
        let cluster = cluster(Config::single()).await;
        let readings = meter(&cluster, "a", &[]).await;
        ok(&cluster, "POST", &readings, &format!("time,kWh\n{},100\n", Timestamp(START))).await;
        for batch in 0..3 {
            let row = |index: i64| format!("{},1\n", Timestamp(START + 1_000 * (1 + 4_000 * batch + index)));
            ok(
                &cluster,
                "POST",
                &readings,
                &format!("time,noise\n{}", (0..4_000).map(row).collect::<String>()),
            )
            .await;
        }
        ok(&cluster, "POST", &readings, "time,kWh\n2026-01-02T10:00:00Z,110\n").await;
        let query = "since=2026-01-02&every=1d&columns=increase";
        for path in [format!("{readings}?{query}"), format!("/readings?{query}")] {
            let rows = lines(&cluster, &path).await;
            assert!(rows.len() == 1 && rows[0].ends_with(",1,10,0"), "{path}: {rows:?}");
        }
    });
}

#[test]
#[ignore = "extended: large-clusters"]
fn prometheus_gets_more_series_than_an_edge_buffers() {
    beside(LIMIT, || async {
        let cluster = cluster(Config::single()).await;
        let members: Vec<String> = (0..10_000).map(|name| format!(r#""n{name}":1"#)).collect();
        for application in 0..21 {
            let readings = meter(&cluster, &format!("m{application}"), &[]).await;
            ok(&cluster, "POST", &readings, &format!("{{{}}}", members.join(","))).await;
        }
        let text = ok(&cluster, "GET", "/readings?format=prometheus", "").await;
        let count = |start: &str| text.lines().filter(|line| line.starts_with(start)).count();
        assert_eq!(
            [count("banyan_reading{"), count("banyan_reading_timestamp_seconds{"), count("# TYPE")],
            [210_000, 210_000, 2]
        );
    });
}
