//! The InfluxDB query API: the requests of Grafana, patterns as databases, permissions and limits.

mod grammar;
mod oracle;

use std::time::Duration;

use banyan_http::request::readings::now;
use banyan_model::Timestamp;
use banyan_net::percent;
use cluster_tests::cluster::Config;
use cluster_tests::device::Device;
use serde_json::{Value, json};

use crate::fleet::{meter, ok};
use crate::support::{beside, cluster};

const LIMIT: Duration = Duration::from_secs(180);

/// Posts a form, as Grafana does. Returns the status and the document.
async fn query(client: &mut Device, parameters: &str, statements: &str) -> (u16, Value) {
    let headers = [("content-type", "application/x-www-form-urlencoded")];
    let form = format!("q={}", percent::encode(statements));
    let reply = client.request("POST", &format!("/query?{parameters}"), &headers, form.as_bytes()).await;
    let reply = reply.expect("a response");
    (
        reply.status,
        serde_json::from_slice(&reply.body).unwrap_or_else(|_| panic!("{statements}: {}", reply.text())),
    )
}

/// Returns the rows of all series of one statement.
async fn rows(client: &mut Device, database: &str, statement: &str) -> Value {
    let (status, document) = query(client, &format!("db={}", percent::encode(database)), statement).await;
    let result = &document["results"][0];
    assert!(status == 200 && result["error"].is_null(), "{statement}: {status} {document}");
    let series = result["series"].as_array().into_iter().flatten();
    series.flat_map(|series| series["values"].as_array().expect("rows").clone()).collect()
}

#[test]
fn a_pattern_is_a_database_with_what_the_client_may_read() {
    beside(LIMIT, || async {
        let cluster = cluster(Config::single()).await;
        for (name, rows) in [
            (
                "a",
                "2026-03-27T23:00Z,kWh,100,kWh\n2026-03-28T12:00Z,kWh,0,kWh\n2026-03-29T22:00Z,kWh,147,kWh",
            ),
            (
                "b",
                "2026-03-27T23:00Z,kWh,5,kWh\n2026-03-28T23:00Z,kWh,7,kWh\n2026-03-29T22:00Z,kWh,10,kWh\n2026-03-29T22:00Z,secret,1,",
            ),
        ] {
            ok(
                &cluster,
                "POST",
                &meter(&cluster, name, &[]).await,
                &format!("time,name,value,unit\n{rows}\n"),
            )
            .await;
        }
        let (mut operator, mut owner) = (cluster.device("/m2m"), cluster.device("a"));
        let daily = r#"SELECT consumption("kWh") FROM "energy" WHERE time >= '2026-03-28' AND time < '2026-03-30'
            GROUP BY time(1d) tz('Europe/Berlin')"#;
        // The second day has 23 hours.
        let days = |first: i64, second: i64| {
            json!([["2026-03-28T00:00:00+01:00", first], ["2026-03-29T00:00:00+01:00", second]])
        };
        let values = r#"SHOW TAG VALUES FROM "energy" WITH KEY = "application""#;
        for (statement, for_operator, for_owner) in [
            (daily, days(26, 26), days(24, 23)),
            (
                "SELECT consumption(kWh) FROM energy",
                json!([["1970-01-01T00:00:00Z", 52]]),
                json!([["1970-01-01T00:00:00Z", 47]]),
            ),
            ("SHOW measurements", json!([["energy"]]), json!([["energy"]])),
            ("SHOW DATABASES", json!([["a/energy"], ["b/energy"]]), json!([["a/energy"]])),
            ("SHOW FIELD KEYS", json!([["kWh", "float"], ["secret", "float"]]), json!([["kWh", "float"]])),
            ("SHOW TAG KEYS", json!([["application"], ["unit"]]), json!([["application"], ["unit"]])),
            (values, json!([["application", "a"], ["application", "b"]]), json!([["application", "a"]])),
            (
                "SELECT last(kWh) FROM energy WHERE application = 'b'",
                json!([["2026-03-29T22:00:00Z", 10]]),
                json!([]),
            ),
        ] {
            for database in ["#", "+/energy"] {
                assert_eq!(
                    rows(&mut operator, database, statement).await,
                    for_operator,
                    "{database} {statement}"
                );
                assert_eq!(rows(&mut owner, database, statement).await, for_owner, "{database} {statement}");
            }
        }
        assert_eq!(rows(&mut operator, "+/water", "SELECT kWh FROM energy").await, json!([]));
        assert_eq!(
            rows(&mut operator, "a/#", "SELECT kWh FROM energy WHERE application = 'b'").await,
            json!([])
        );
        for database in ["b/energy", "b/%23", "c/energy"] {
            let (_, document) = query(&mut owner, &format!("db={database}"), "SHOW MEASUREMENTS").await;
            assert!(document.to_string().contains("database not found"), "{database}: {document}");
        }
    });
}

#[test]
fn the_dashboard_and_the_alert_of_the_compose_setup_have_data() {
    beside(LIMIT, || async {
        let cluster = cluster(Config::single()).await;
        ok(
            &cluster,
            "POST",
            &meter(&cluster, "a", &[]).await,
            "time,kWh\n2026-01-05T00:00Z,1\n2026-01-06T00:00Z,4\n",
        )
        .await;
        let dashboard: Value =
            serde_json::from_str(include_str!("../../../deploy/compose/history.json")).unwrap();
        let mut client = cluster.device("/m2m");
        let mut variables = vec![
            ("$timeFilter".to_owned(), "time >= 1767571200000ms and time <= 1767657599999ms".to_owned()),
            ("$__interval".to_owned(), "15m".to_owned()),
        ];
        let expanded = |query: &Value, variables: &[(String, String)]| {
            variables
                .iter()
                .fold(query.as_str().unwrap().to_owned(), |text, (name, value)| text.replace(name, value))
        };
        for variable in dashboard["templating"]["list"].as_array().unwrap() {
            let statement = expanded(&variable["query"], &variables);
            let first = &rows(&mut client, "#", &statement).await[0];
            let value = first[usize::from(statement.contains("TAG VALUES"))].as_str().unwrap();
            variables.push((format!("${}", variable["name"].as_str().unwrap()), value.to_owned()));
        }
        for (panel, expected) in [1, 3].into_iter().enumerate() {
            let statement = expanded(&dashboard["panels"][panel]["targets"][0]["query"], &variables);
            assert_eq!(rows(&mut client, "#", &statement).await, json!([["2026-01-05T00:00:00Z", expected]]));
        }

        let alerts: Value =
            serde_json::from_str(include_str!("../../../deploy/compose/history-alerts.json")).unwrap();
        let hours_ago = |hours: i64| Timestamp(now().0 - hours * 3_600_000);
        let readings = format!("time,kWh\n{},100\n{},250\n", hours_ago(5), hours_ago(1));
        ok(&cluster, "POST", &meter(&cluster, "b", &[]).await, &readings).await;
        let statement = alerts["groups"][0]["rules"][0]["data"][0]["model"]["query"].as_str().unwrap();
        let (_, document) = query(&mut client, "db=%23", statement).await;
        let series = &document["results"][0]["series"][0];
        assert_eq!(
            (&series["tags"]["application"], &series["values"][0][1]),
            (&json!("b"), &json!(150)),
            "{document}"
        );
    });
}

#[test]
fn dots_in_fields_and_measurements_stay_apart_in_a_bucket_with_a_tag() {
    beside(LIMIT, || async {
        let cluster = cluster(Config::single()).await;
        let mut client = Device::new(cluster.edges(), "");
        for line in ["a.b,meter=m c=1 1767607200", "a,meter=m b.c=2 1767607200"] {
            let path = "/write?db=fleet/%7Bmeter%7D&precision=s";
            let reply = client.request("POST", path, &[], line.as_bytes()).await.unwrap();
            assert_eq!(reply.status, 204, "{}", reply.text());
        }
        for (statement, expected) in [
            (r#"SELECT c FROM "a.b""#, json!([["2026-01-05T10:00:00Z", 1]])),
            (r#"SELECT "b.c" FROM a"#, json!([["2026-01-05T10:00:00Z", 2]])),
            ("SHOW FIELD KEYS FROM a", json!([["b.c", "float"]])),
        ] {
            assert_eq!(rows(&mut client, "fleet/{meter}", statement).await, expected, "{statement}");
        }
    });
}

#[test]
fn a_statement_has_a_complete_result_or_an_error_that_names_the_cause() {
    beside(LIMIT, || async {
        let cluster = cluster(Config::single()).await;
        let mut client = Device::new(cluster.edges(), "");
        let missing = json!({"results": [{"statement_id": 0, "error": "database not found: home"}]});
        assert_eq!(query(&mut client, "db=home", "SHOW measurements").await, (200, missing));
        // Telegraf sends this at each start.
        for _ in 0..2 {
            let created = json!({"results": [{"statement_id": 0}]});
            assert_eq!(query(&mut client, "", r#"CREATE DATABASE "home""#).await, (200, created));
        }
        assert_eq!(rows(&mut client, "home", "SHOW measurements").await, json!([]));
        let lines = "a.b c.d=9007199254740993i,s=\"x\" 1767607200";
        assert_eq!(
            client.request("POST", "/write?db=home&precision=s", &[], lines.as_bytes()).await.unwrap().status,
            204
        );
        let exact = json!([["2026-01-05T10:00:00Z", 9_007_199_254_740_993_i64]]);
        assert_eq!(rows(&mut client, "home", r#"SELECT "c.d" FROM "a.b""#).await, exact);
        let reply = client
            .request("GET", "/query?db=home&epoch=s&q=SELECT+s+FROM+%22a.b%22", &[], b"")
            .await
            .unwrap();
        assert!(reply.text().contains(r#""values":[[1767607200,"x"]]"#), "{}", reply.text());

        for (statements, status, reason) in [
            (r#"SELECT percentile(s, 95) FROM "a.b""#, 200, "the function percentile() is not supported"),
            (r#"SELECT mean(s) FROM "a.b""#, 200, "has no numbers"),
            (r#"SELECT count(s) FROM "a.b" WHERE time > 0 GROUP BY time(1ms)"#, 200, "more than 64 MiB"),
            (r#"SELECT median(s) FROM m; SELECT s FROM "a.b""#, 200, "not executed"),
            ("SELECT x FROM (SELECT x FROM m)", 400, "a subquery is not supported"),
            ("SELECT x INTO n FROM m", 400, "INTO is not supported"),
            ("DROP DATABASE home", 400, "found DROP, expected SELECT, SHOW or CREATE DATABASE"),
            ("SHOW SERIES", 400, "found SERIES"),
            ("CREATE DATABASE x WITH DURATION 1d", 400, "a retention policy"),
            (&format!("SELECT x FROM m WHERE {}", "(".repeat(10_000)), 400, "nested parentheses"),
            (&" ".repeat(70_000), 400, "longer than 64 KiB"),
        ] {
            let (actual, document) = query(&mut client, "db=home", statements).await;
            let text = document.to_string();
            assert!(
                actual == status && text.contains(reason) && !text.contains("series\":"),
                "{reason}: {actual} {text}"
            );
        }
    });
}
