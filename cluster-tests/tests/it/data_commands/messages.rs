//! Messages that an import used to misread, with the defaults and with `--import-messages`.

use cluster_tests::device::Device;

use super::{LIMIT, Trial};
use crate::support::beside;

const WITH_ALARM: &str = r#"{"kWh":1234.5,"alarms":[{"time":"2026-01-05T10:00:00Z","code":3}]}"#;
const ANY: [(&str, &str); 1] = [("accept", "*/*")];

#[test]
fn by_default_a_number_that_is_no_reading_keeps_its_message() {
    beside(LIMIT, || async {
        let trial = Trial::start().await;
        let mut device = Device::new([trial.edge.trim_start_matches("http://")], "a");
        let container = "/m2m/applications/a/containers/c";
        let latest = format!("{container}/contentInstances/latest/content");
        assert!(trial.reports("put a/c", WITH_ALARM).contains("outside the records: \"kWh\""));
        assert_eq!(device.request("GET", &latest, &ANY, b"").await.expect("a response").text(), WITH_ALARM);

        let later = WITH_ALARM.replace("10:00", "11:00");
        let json = [("content-type", "application/json")];
        let reply = device.request("POST", &format!("{container}/readings"), &json, later.as_bytes()).await;
        reply.expect("a response").expect(201);
        assert_eq!(device.request("GET", &latest, &ANY, b"").await.expect("a response").text(), later);
        assert_eq!(
            trial.prints("get a/c -o csv", ""),
            "time,name,value,unit\n2026-01-05T10:00:00Z,alarms.code,3,\n2026-01-05T11:00:00Z,alarms.code,3,\n"
        );

        let report =
            trial.reports("put a/c", "time,name,value,unit\n2026-01-05T10:00:00Z,alarms.code,3,kWh\n");
        assert!(report.contains("replaced 1 stored readings"), "{report}");
        // A page of records is no late message, although it has the time of its first record.
        let page = r#"{"start":"2026-01-05T10:00:00Z","count":2,"data":[
            {"start":"2026-01-05T10:00:00Z","kWh":1},{"start":"2026-01-05T11:00:00Z","kWh":2}]}"#;
        assert!(trial.reports("put a/page", page).contains("series \"kWh\": 2 readings"));
        let report = trial.reports("put a/c --dry-run --edge http://127.0.0.1:1", WITH_ALARM);
        assert!(report.contains("import options, if any, are not applied"), "{report}");
    });
}

#[test]
fn an_imported_message_has_all_its_values_at_their_own_time() {
    beside(LIMIT, || async {
        let trial = Trial::start_with(&["--import-messages"]).await;
        for (container, message, expected) in [
            ("list", WITH_ALARM, ",kWh,1234.5,"),
            ("reset", r#"{"kWh":1,"last_reset":{"time":"2026-01-05T10:00:00Z"}}"#, ",kWh,1,"),
            ("short", r#"{"t":21.5,"v":3.3}"#, ",t,21.5,"),
        ] {
            trial.prints(&format!("put a/{container}"), message);
            let rows = trial.prints(&format!("get a/{container} --since 1h -o csv"), "");
            assert!(rows.contains(expected), "{message}: {rows}");
        }
        assert!(!trial.run("put a/uptime", r#"{"ts":400000000,"kWh":1}"#).status.success());
    });
}
