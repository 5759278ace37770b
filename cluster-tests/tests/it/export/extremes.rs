//! Every reader handles the largest values, names, numbers and times that a writer accepts.

use std::fs::File;
use std::process::Command;
use std::time::Duration;

use banyan_testkit::wait::eventually;
use cluster_tests::binaries;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::process::Process;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::RowAccessor;
use rand::{SeedableRng, distr::Alphanumeric, distr::SampleString, rngs::StdRng};
use serde_json::json;

use super::{export, files, succeeds};
use crate::fleet::{meter, ok, send};
use crate::support::{beside, cluster};

const LIMIT: Duration = Duration::from_secs(300);
/// The longest value in `{"text":"..."}` with the default `content_bytes_max`.
pub(super) const TEXT_BYTES: usize = (1 << 20) - 11;

fn text(bytes: usize) -> String {
    json!({"text": "x".repeat(bytes)}).to_string()
}

/// Stores ten extreme readings. The longest text is the newest.
pub(super) async fn store(cluster: &Cluster, readings: &str) {
    for body in [
        r#"{"tiny":1e-20000,"zero":0e99999999999999999999,"huge":-1.7e308}"#.to_owned(),
        format!(r#"{{"digits":0.{}}}"#, "1".repeat(TEXT_BYTES - 2)),
        json!({"escapes": "a\\\0\"".repeat(90_000)}).to_string(),
        json!({"n": "\0\n\"\\".repeat(64), "u": "\u{1}".repeat(256), "v": 1}).to_string(),
        r#"{"time":"0001-01-01T00:00:00Z","first":1}"#.to_owned(),
        r#"{"error":"an ordinary name"}"#.to_owned(),
        text(TEXT_BYTES),
        r#"{"time":"1969-12-31T23:59:59Z","minus":1}"#.to_owned(),
    ] {
        ok(cluster, "POST", readings, &body).await;
    }
    assert!(send(cluster, "/m2m", "POST", readings, &text(TEXT_BYTES + 1)).await.status >= 400);
}

/// Creates the deepest container below the one that has these readings, with long random names, and stores one reading in it.
/// Returns the path of its readings.
pub(super) async fn store_deepest(cluster: &Cluster, readings: &str) -> String {
    let mut random = StdRng::seed_from_u64(1);
    let mut path = readings.trim_end_matches("/readings").to_owned();
    for _ in 0..27 {
        let id = Alphanumeric.sample_string(&mut random, 240);
        ok(cluster, "POST", &format!("{path}/subcontainers"), &json!({"container": {"id": id}}).to_string())
            .await;
        path = format!("{path}/subcontainers/{id}");
    }
    path.push_str("/readings");
    ok(cluster, "POST", &path, r#"{"time":"2026-01-05T10:00:00Z","deep":1}"#).await;
    path
}

fn banyan(cluster: &Cluster, line: &str) -> Command {
    let mut command = binaries::banyan();
    command.args(line.split(' ')).args(["--edge", &format!("http://{}", cluster.edges()[0])]);
    command
}

/// Exports everything, and returns the only file.
async fn parquet(cluster: &Cluster) -> SerializedFileReader<File> {
    succeeds(export(cluster, &["--to", "lake"])).await;
    let [path] = &files(&cluster.folder().join("lake"), ".parquet")[..] else { panic!("expected one file") };
    SerializedFileReader::new(File::open(path).expect("a file")).expect("a Parquet file")
}

#[test]
#[ignore = "extended: backup"]
fn every_command_and_format_returns_the_largest_values() {
    beside(LIMIT, || async {
        let cluster = cluster(Config::single()).await;
        let readings = meter(&cluster, "a", &[]).await;
        store(&cluster, &readings).await;
        store_deepest(&cluster, &readings).await;
        let longest = "x".repeat(TEXT_BYTES);

        let rows: Vec<_> = parquet(&cluster).await.into_iter().map(Result::unwrap).collect();
        let text_of = |name: &str| {
            let row = rows.iter().find(|row| row.get_string(4).unwrap() == name).unwrap();
            row.get_string(7).ok().map(String::as_str)
        };
        assert_eq!((rows.len(), text_of("tiny"), text_of("huge")), (11, Some("1e-20000"), None));
        assert!(text_of("text") == Some(&longest));

        let pipe = format!("export # --run cat --position {}", cluster.folder().join("position").display());
        for line in ["ls a", "ls a -o csv", "get a/energy", "get a/energy -o raw", "get #", &pipe] {
            let output = banyan(&cluster, line).output().unwrap();
            assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
            assert!(String::from_utf8(output.stdout).unwrap().contains(&longest), "{line}");
        }
        for query in ["format=csv", "format=excel", "format=senml", "every=1d&columns=sum,increase"] {
            assert!(
                ok(&cluster, "GET", &format!("{readings}?{query}"), "").await.contains(&longest),
                "{query}"
            );
        }
        for query in ["format=prometheus", "every=1d&combine=sum"] {
            assert!(ok(&cluster, "GET", &format!("/readings?{query}"), "").await.contains("deep"), "{query}");
        }

        // The first value comes from a query, and the second from the live stream.
        let tail = Process::start("tail", banyan(&cluster, "tail a/energy"), cluster.folder()).unwrap();
        let has_printed =
            |count| (tail.log().len() > count * TEXT_BYTES).then_some(()).ok_or("a value is missing");
        eventually(LIMIT / 4, async || has_printed(1)).await;
        ok(&cluster, "POST", &readings, &text(TEXT_BYTES)).await;
        eventually(LIMIT / 4, async || has_printed(2)).await;
    });
}

#[test]
#[ignore = "extended: backup"]
fn a_row_group_is_limited_by_its_bytes() {
    beside(LIMIT, || async {
        let cluster = cluster(Config::single()).await;
        let readings = meter(&cluster, "a", &[]).await;
        for batch in 0..25 {
            let lines: serde_json::Value =
                (0..500).map(|at| (format!("{batch}-{at}"), "x".repeat(2_000))).collect();
            ok(&cluster, "POST", &readings, &lines.to_string()).await;
        }
        let file = parquet(&cluster).await;
        let groups: Vec<i64> = file.metadata().row_groups().iter().map(|group| group.num_rows()).collect();
        assert_eq!(groups.iter().sum::<i64>(), 12_500);
        assert!(groups.iter().all(|rows| rows * 2_000 <= 16 << 20), "{groups:?}");
    });
}
