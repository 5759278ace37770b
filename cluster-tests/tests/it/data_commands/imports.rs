//! Files are imported with `banyan put` and over HTTP, and their readings are summarized and deleted.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;

use banyan_model::Timestamp;
use banyan_testkit::skip;
use cluster_tests::device::{Device, Reply};
use flate2::{Compression, write::GzEncoder};
use serde_json::Value;

use super::{LIMIT, Trial};
use crate::support::beside;

/// The times and numbers of each name.
type Series = BTreeMap<String, Vec<(Timestamp, f64)>>;

impl Trial {
    async fn post(&self, container: &str, query: &str, headers: &[(&str, &str)], body: &[u8]) -> Reply {
        let path = format!("/m2m/applications/a/containers/{container}/readings?{query}");
        let mut device = Device::new([self.edge.trim_start_matches("http://")], "/m2m");
        device.request("POST", &path, headers, body).await.expect("a response")
    }

    /// Runs a command that must succeed, and returns its stderr.
    #[track_caller]
    pub(super) fn reports(&self, arguments: &str, input: &str) -> String {
        let output = self.run(arguments, input);
        let report = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "banyan {arguments}: {report}");
        report
    }

    /// Creates an empty container in the application `a`.
    async fn create(&self, container: &str) {
        let mut device = Device::new([self.edge.trim_start_matches("http://")], "/m2m");
        let body = format!(r#"{{"container":{{"id":"{container}"}}}}"#);
        let headers = [("content-type", "application/json")];
        let reply = device.request("POST", "/m2m/applications/a/containers", &headers, body.as_bytes()).await;
        assert_eq!(reply.expect("a response").status, 201);
    }
}

fn numbers(csv: &[u8]) -> Series {
    let mut series = Series::new();
    for row in csv::Reader::from_reader(csv).into_records().map(|row| row.expect("CSV")) {
        if let Ok(number) = row[2].parse() {
            series
                .entry(row[1].to_owned())
                .or_default()
                .push((Timestamp::parse(&row[0]).expect("a time"), number));
        }
    }
    series.values_mut().for_each(|readings| readings.sort_by_key(|(time, _)| *time));
    series
}

/// Checks that each expected series is one stored series, and that any other stored number is optional.
fn assert_same_series(what: &str, stored: &Series, expected: &Series) {
    let (optional, required): (Vec<_>, Vec<_>) =
        expected.iter().partition(|(name, _)| name.starts_with("optional:"));
    let mut others: Vec<_> = stored.iter().collect();
    for (name, readings) in required {
        let found = others.iter().position(|(_, own)| *own == readings);
        others.remove(found.unwrap_or_else(|| panic!("{what}: no series equals {name}: {stored:?}")));
    }
    for (name, readings) in others {
        let is_optional = |reading| optional.iter().any(|(_, own)| own.contains(reading));
        assert!(readings.iter().all(is_optional), "{what}: {name} is not expected");
    }
}

#[test]
#[ignore = "gate"]
fn every_sample_file_gives_the_result_of_its_class() {
    let Some(directory) = skip::shared("meter-files") else { return };
    beside(LIMIT, || async {
        let trial = Trial::start().await;
        trial.prints("put a/first 1", "");
        let index_of = |directory: std::path::PathBuf| {
            let index = csv::Reader::from_path(directory.join("index.csv")).expect("an index").into_records();
            index.map(move |row| (directory.clone(), row.expect("CSV")))
        };
        for (number, (directory, row)) in
            index_of(directory.clone()).chain(index_of(directory.join("open"))).enumerate()
        {
            let (file, class) = (directory.join(&row[0]), &row[1]);
            let options = row[2].split("--").filter_map(|option| option.trim().split_once(' '));
            let options: Vec<(&str, &str)> =
                options.map(|(name, value)| (name, value.trim_matches('"'))).collect();
            let expected =
                numbers(&fs::read(file.with_extension("expected.csv")).expect("the expected readings"));
            for is_http in [false, true] {
                let what = format!("{}, over HTTP: {is_http}", &row[0]);
                let container = format!("c{number}-{is_http}");
                trial.create(&container).await;
                let import = async |options: &[(&str, &str)]| {
                    if is_http {
                        let query =
                            form_urlencoded::Serializer::new(String::new()).extend_pairs(options).finish();
                        let reply =
                            trial.post(&container, &query, &[], &fs::read(&file).expect("a sample")).await;
                        assert!(matches!(reply.status, 201 | 400), "{what}: {reply:?}");
                        return if reply.status == 201 { Ok(()) } else { Err(reply.text().to_owned()) };
                    }
                    let mut put = trial.command(&format!("put a/{container}"));
                    put.args(options.iter().map(|(name, value)| format!("--{name}={value}")));
                    let output =
                        put.stdin(File::open(&file).expect("a sample")).output().expect("it can be run");
                    if output.status.success() {
                        Ok(())
                    } else {
                        Err(String::from_utf8_lossy(&output.stderr).into_owned())
                    }
                };
                let stored = || trial.prints(&format!("get a/{container} -o csv"), "");
                if class == "needs-option" {
                    let (zone, needed): (Vec<_>, Vec<_>) =
                        options.iter().partition(|(name, _)| *name == "zone");
                    let error = import(&zone).await.expect_err(&what);
                    assert!(needed.iter().any(|(name, _)| error.contains(name)), "{what}: {error}");
                    assert_eq!(stored().lines().count(), 1, "{what}");
                }
                match import(&options).await {
                    Ok(()) => assert_same_series(&what, &numbers(stored().as_bytes()), &expected),
                    Err(_) if class == "may-reject" => assert_eq!(stored().lines().count(), 1, "{what}"),
                    Err(error) => panic!("{what}: {error}"),
                }
            }
        }
    });
}

/// Returns a counter that grows by one every quarter of an hour, from 2025-03-01 in Berlin across the spring night.
fn counter(rows: i64) -> String {
    const START: i64 = 1_740_783_600_000;
    const SUMMER: i64 = 1_743_296_400_000;
    let row = |index: i64| {
        let time = START + index * 900_000;
        let local = Timestamp(time + if time < SUMMER { 3_600_000 } else { 7_200_000 }).to_string();
        format!("{};{index},5\n", local.replace('T', " ").replace('Z', ""))
    };
    "Ablesezeit;kWh\n".to_owned() + &(0..rows).map(row).collect::<String>()
}

#[test]
#[ignore = "gate"]
fn a_large_file_is_imported_in_parts_and_only_once() {
    beside(LIMIT, || async {
        let trial = Trial::start().await;
        let file = counter(12_000);
        let preview = trial.prints("put a/c --zone Europe/Berlin --dry-run", &file);
        assert!(preview.starts_with("time,name,value,unit\n2025-02-28T23:00:00Z,kWh,0.5,\n"), "{preview}");
        assert_eq!(trial.prints("ls", ""), "");

        let report = trial.reports("put a/c --zone Europe/Berlin", &file);
        assert!(report.contains("stored 12000 readings from 2025-02-28T23:00:00Z"), "{report}");
        let report = trial.reports("put a/c --zone Europe/Berlin", &file);
        assert!(report.contains("12000 of them were already stored"), "{report}");
        // An edge splits the file in the same way, so it also finds that the parts are stored.
        let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
        gzip.write_all(file.as_bytes()).expect("it is in memory");
        let gzip = gzip.finish().expect("it is in memory");
        let reply = trial.post("c", "zone=Europe/Berlin", &[("content-encoding", "gzip")], &gzip).await;
        let receipt: Value = serde_json::from_slice(&reply.body).expect("JSON");
        assert_eq!(
            (reply.status, &receipt["readings"], &receipt["replaced"]),
            (200, &12_000.into(), &Value::Null)
        );
        let listed = trial.prints("ls -l a/c -o jsonl", "");
        assert!(listed.contains("\"count\":2"), "{listed}");
        assert_eq!(trial.prints("get a/c -o csv", "").lines().count(), 12_001);
        for output in ["table", "json", "jsonl", "raw"] {
            let report = trial.reports(&format!("get a/c --until 2025-04-01 -o {output}"), "");
            assert!(report.contains("showing only the newest 10 rows"), "{output}: {report}");
        }

        let days = "get a/c --every 1d --zone Europe/Berlin --columns increase --since 2025-03-29 --until 2025-04-01 -o csv";
        let days = trial.prints(days, "");
        let days: Vec<Vec<&str>> = days.lines().map(|line| line.split(',').collect()).collect();
        let days: Vec<[&str; 2]> = days.iter().map(|cells| [cells[0], cells[8]]).collect();
        let expected = [
            ["time", "increase"],
            ["2025-03-28T23:00:00Z", "96.0"],
            ["2025-03-29T23:00:00Z", "92.0"],
            ["2025-03-30T22:00:00Z", "96.0"],
        ];
        assert_eq!(days, expected);

        let correction = "Zeit;kWh\n01.03.2025 00:15;7\n01.03.2025 00:30;2,5\n";
        let reply = trial.post("c", "zone=Europe/Berlin&dryRun", &[], correction.as_bytes()).await;
        assert!(reply.status == 200 && reply.text().contains("\"replaced\":1"), "{reply:?}");
        let report = trial.reports("put a/c --zone Europe/Berlin", correction);
        assert!(report.contains("replaced 1 stored readings"), "{report}");
        // A file that is stored unchanged is compared with the stored readings only if it overlaps them.
        for (row, replaced) in [("2025-08-01T00:00:00Z,1", None), ("2025-08-01T00:00:00Z,2", Some(1))] {
            let reply = trial.post("c", "", &[], format!("time,kWh\n{row}\n").as_bytes()).await;
            let receipt: Value = serde_json::from_slice(&reply.body).expect("JSON");
            assert_eq!((reply.status, receipt["replaced"].as_u64()), (201, replaced), "{receipt}");
        }

        let hourly = trial.prints("get a/c --every 1h --since 2025-08-01 -o csv", "");
        trial.reports("put a/hourly", &hourly);
        assert!(trial.prints("get a/hourly -o csv", "").contains("2025-08-01T00:00:00Z,kWh.mean,2,"));

        let next_week = banyan_model::Timestamp(banyan_http::request::readings::now().0 + 6 * 86_400_000);
        let prices = format!("time,price\n{next_week},0.25\n");
        let reply = trial.post("c", "", &[], prices.as_bytes()).await;
        assert!(reply.status == 400 && reply.text().contains("?ahead=7d"), "{reply:?}");
        trial.reports("put a/prices --ahead 7d", &prices);
        trial.reports(&format!("put a/prices 0.5 --ahead 7d --time {next_week}"), "");
        assert_eq!(trial.prints("get a/prices -o csv", "").matches(&next_week.to_string()).count(), 2);
    });
}

#[test]
fn deleted_readings_are_hidden_until_they_are_stored_again() {
    beside(LIMIT, || async {
        let trial = Trial::start().await;
        let file = "time,x,y\n2025-03-01T00:00Z,1,2\n2025-03-02T00:00Z,3,4\n2025-03-03T00:00Z,5,6\n";
        let values = |query: &str| trial.prints(&format!("get a/c -o raw {query}"), "").replace('\n', " ");
        for _ in 0..2 {
            trial.prints("put a/c", file);
            assert_eq!(values("--since 2025-01-01"), "1 2 3 4 5 6 ");
            trial.prints("rm a/c --yes --since 2025-03-02 --until 2025-03-03 --name x", "");
            assert_eq!(values("--since 2025-01-01"), "1 2 4 5 6 ");
            trial.prints("rm a/c --yes --since 2025-03-03", "");
            assert_eq!(values("--newest 2"), "4 1 ");
        }
        trial.fails("rm a/c --yes --zone UTC", 4, "select the readings with since, until or name");
        trial.fails("rm a/c --yes --name y --from stranger", 1, "you lack permission");

        // Content that imitates a deletion hides nothing.
        let forged =
            r#"{"deleted":{"since":"2025-01-01T00:00:00Z","until":"2025-04-01T00:00:00Z","names":[]}}"#;
        let headers = [("content-type", "application/vnd.banyan.deletion+json")];
        assert_eq!(trial.post("c", "", &headers, forged.as_bytes()).await.status, 201);
        assert_eq!(values("--since 2025-01-01"), "1 2 4 ");
    });
}
