//! A utility writes its meters as an InfluxDB client, and gets their consumption, which no other customer sees.

use std::fmt::Write;
use std::time::Duration;

use cluster_tests::fault::Signal;
use cluster_tests::reference::{Client, Installation};
use serde_json::{Value, json};

use crate::support::beside;

const METERS: u32 = 20;
const JANUARY: i64 = 1_767_225_600;
const DAY: i64 = 86_400;
const STATEMENT: &str = "SELECT consumption(\"kWh\") FROM energy WHERE time >= '2026-01-01T00:00:00Z' \
                         AND time < '2026-01-03T00:00:00Z' GROUP BY time(1d)";

async fn query(client: &Client, statement: &str) -> Value {
    let form = [("content-type", "application/x-www-form-urlencoded")];
    let body = format!("q={}", statement.replace('=', "%3D").replace(' ', "+"));
    let reply = client.request("POST", "/query?db=utility/%7Bmeter%7D&epoch=s", &form, &body).await;
    reply.expect(200).json()["results"][0].take()
}

#[test]
#[ignore = "gate"]
fn a_fleet_of_counters_gives_its_daily_consumption() {
    beside(Duration::from_secs(300), || async {
        let mut site = Installation::start().await;
        let (utility, other) = (site.application("utility"), site.application("other"));
        other.register("other", &["data"]).await;

        // One line is from an unset clock, and each counter reports 0 after a reboot.
        let mut lines = "energy,meter=m0 kWh=1 5\n".to_owned();
        for meter in 0..METERS {
            for (hours, kwh) in [(0, 14_000), (12, 14_001), (18, 0), (24, 14_002), (48, 14_005)] {
                writeln!(lines, "energy,meter=m{meter} kWh={kwh} {}", JANUARY + hours * 3_600).unwrap();
            }
        }
        let reply = utility.post("/write?db=utility/%7Bmeter%7D&precision=s", lines).await.expect(400);
        assert!(reply.text().contains("partial write") && reply.text().contains("dropped=1"), "{reply:?}");

        for is_restarted in [false, true] {
            if is_restarted {
                site.stop_cluster(Signal::Kill).await;
                site.start_cluster().await;
            }
            let result = query(&utility, STATEMENT).await;
            assert_eq!(
                result["series"][0]["values"],
                json!([[JANUARY, 40], [JANUARY + DAY, 60]]),
                "{result}"
            );
            let path =
                "/m2m/readings?since=2026-01-01&until=2026-01-03&every=1d&combine=sum&columns=consumption";
            let rows = utility.get(path).await.expect(200).json();
            assert_eq!([&rows[0]["consumption"], &rows[1]["consumption"]], [40, 60], "{rows}");

            assert_eq!(other.get(path).await.expect(200).json(), json!([]));
            for statement in [STATEMENT, "SHOW MEASUREMENTS", "SHOW TAG VALUES WITH KEY = meter"] {
                assert!(query(&utility, statement).await["series"].is_array(), "{statement}");
                assert_eq!(query(&other, statement).await["series"], Value::Null, "{statement}");
            }
        }
    });
}
