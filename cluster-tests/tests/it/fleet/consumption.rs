//! The column `consumption`, for one container and for many.

use banyan_model::Timestamp;
use cluster_tests::cluster::Config;

use super::{LIMIT, lines, meter, ok, send};
use crate::support::{beside, cluster};

const HOUR: i64 = 3_600_000;
/// 2026-01-01T00:00:00Z.
const START: i64 = 1_767_225_600_000;

#[test]
fn consumption_uses_the_readings_around_its_period() {
    beside(LIMIT, || async {
        let cluster = cluster(Config::single()).await;
        // This meter reports 0 from the evening before the period until its morning, and again across its end.
        let hourly = meter(&cluster, "hourly", &[]).await;
        for day in 0..60 {
            let row = |hour: i64| {
                let value = if matches!(hour, 710..730 | 760..775) { 0 } else { 14_000 + hour };
                format!("{},{value}\n", Timestamp(START + hour * HOUR))
            };
            let rows: String = (24 * day..24 * (day + 1)).map(row).collect();
            ok(&cluster, "POST", &hourly, &format!("time,kWh\n{rows}")).await;
        }
        let monthly = meter(&cluster, "monthly", &[]).await;
        for row in ["2026-01-01T00:00Z,1000", "2026-02-01T00:00Z,1310", "2026-03-01T00:00Z,1870"] {
            ok(&cluster, "POST", &monthly, &format!("time,kWh\n{row}\n")).await;
        }
        let results = async |path: String| {
            let cells = |line: &String| line.rsplitn(5, ',').take(4).collect::<Vec<_>>().join(" ");
            lines(&cluster, &path).await.iter().map(cells).collect::<Vec<_>>()
        };
        let days = "since=2026-01-31&until=2026-02-02&every=1d&columns=consumption";
        assert_eq!(
            lines(&cluster, &format!("{monthly}?{days},first,increase")).await,
            [
                "2026-01-31T00:00:00Z,kWh,,,,,,0,10,true,,,",
                "2026-02-01T00:00:00Z,kWh,,1310,1310,1310,1310,1,20,true,1310,310,0"
            ]
        );
        assert_eq!(results(format!("{hourly}?{days}")).await, ["true 24 24 14743", "true 24 24 0"]);
        assert_eq!(
            results(format!("/readings?{days}")).await,
            ["true 24 24 14743", "true 10 0 ", "true 24 24 0", "true 20 1 1310"]
        );
        assert_eq!(results(format!("/readings?{days}&combine=sum")).await, ["1 true 34 24", "2 true 44 25"]);
        assert_eq!(results(format!("/readings?{days}&combine=mean")).await, ["1 true 17 24", "2 true 22 25"]);
        let within_gap = "since=2026-01-10&until=2026-01-11&every=1d&columns=consumption";
        assert_eq!(results(format!("/readings?{within_gap}")).await, ["false 24 24 14239", "true 10 0 "]);

        let gas_day = "since=2026-01-10T06:00&until=2026-01-11T06:00&every=1d&offset=6h&zone=Europe/Berlin";
        for path in [&monthly, "/applications/monthly/readings"] {
            let path = format!("{path}?{gas_day}&columns=consumption&format=excel&times=local");
            let sheet = ok(&cluster, "GET", &path, "").await;
            let rows: Vec<&str> = sheet.lines().collect();
            assert!(rows.len() == 2 && rows[0].contains("time (Europe/Berlin),"), "{sheet}");
            assert!(
                rows[1].starts_with("2026-01-10 06:00:00,") && rows[1].ends_with(",10.000,true"),
                "{sheet}"
            );
        }

        for (from, path, status, reason) in [
            ("hourly", format!("{monthly}?{days}"), 404, ""),
            ("/m2m", format!("/applications/monthly/containers/missing/readings?{days}"), 404, ""),
            ("/m2m", format!("{monthly}?every=1s&columns=consumption"), 400, "longer intervals"),
        ] {
            let reply = send(&cluster, from, "GET", &path, "").await;
            assert!(
                reply.status == status && reply.text().contains(reason),
                "{path}: {} {}",
                reply.status,
                reply.text()
            );
        }
    });
}
