//! A batch with both absolute and relative times (docs/decisions/0124).

use std::time::Duration;

use banyan_model::Timestamp;
use banyan_program::clock::now_ms;
use cluster_tests::reference::Installation;
use serde_json::json;

use super::forwarding::{self, COPY, DATA, wait_for_readings};
use crate::support::beside;

const SENML: &str = "application/senml+json";
const HOUR_MS: i64 = 3_600_000;

#[test]
#[ignore = "extended: gateways"]
fn a_relative_time_between_absolute_times_is_kept_at_the_source_and_in_a_copy() {
    beside(Duration::from_secs(200), || async {
        let site = Installation::start().await;
        forwarding::start(&site).await;
        let meter = site.gateway_application("meter");
        let start = now_ms();
        for (index, route) in (0..).zip(["readings", "contentInstances"]) {
            let now = start / 1000 - index;
            let records =
                [(now - 7200, 1), (-3600, 2), (now, 3)].map(|(t, v)| json!({"n": route, "t": t, "v": v}));
            let headers = [("Content-Type", SENML)];
            meter
                .request("POST", &format!("{DATA}/{route}"), &headers, &json!(records).to_string())
                .await
                .expect(201);
        }
        let wrong_clock =
            json!([{"t": start / 1000 + 900_000, "v": 4}, {"t": start / 1000 - 9_000, "v": 0}]).to_string();
        let instances = format!("{DATA}/contentInstances");
        meter.request("POST", &instances, &[("Content-Type", SENML)], &wrong_clock).await.expect(201);
        let expected = start - HOUR_MS..=now_ms() - HOUR_MS;
        for (client, container) in [(meter, DATA), (site.administrator(), COPY)] {
            wait_for_readings(&client, container, &[0, 1, 1, 2, 2, 3, 3, 4]).await;
            let rows =
                client.get(&format!("{container}/readings?since=90m&until=30m")).await.expect(200).json();
            for row in [&rows[0], &rows[1]] {
                assert!(
                    expected.contains(&Timestamp::parse(row["time"].as_str().unwrap()).unwrap().0),
                    "{rows}"
                );
            }
            let instances = client.get(&format!("{container}/contentInstances")).await.expect(200);
            assert!(
                instances.text().contains(SENML) && !instances.text().contains("origin"),
                "{instances:?}"
            );
        }
    });
}
