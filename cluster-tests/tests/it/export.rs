//! An export equals what was acknowledged, although the exporter, edges and leaders are killed and shards are split and merged.
//!
//! `BANYAN_EXPORT_ROUNDS` sets the number of rounds of these faults (1).

mod extremes;
mod recipes;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use banyan_model::Timestamp;
use cluster_tests::binaries;
use cluster_tests::bucket::{BUCKET, Bucket};
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Device;
use cluster_tests::process::Process;
use cluster_tests::repeat::value_of;
use parquet::file::reader::SerializedFileReader;
use parquet::record::RowAccessor;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::fleet::{meter, ok};
use crate::support::{beside, busy, cluster};

/// A container and a value.
type Row = (String, u64);

const DESTINATIONS: [&[&str]; 2] =
    [&["--to", "lake"], &["--position", "position", "--run", "cat > part.$$ && mv part.$$ window.$$"]];

fn export(cluster: &Cluster, arguments: &[&str]) -> Command {
    let mut command = binaries::banyan();
    command.args(["export", "#", "--edge", &format!("http://{}", cluster.edges()[0])]).args(arguments);
    command.current_dir(cluster.folder());
    command
}

/// Runs an export to its end.
async fn succeeds(command: Command) {
    let output =
        tokio::process::Command::from(command).kill_on_drop(true).output().await.expect("it can be run");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Stores one value after another, each until it is acknowledged. Returns their number.
async fn write(mut device: Device, readings: String, stop: Arc<AtomicBool>) -> u64 {
    let mut count = 0;
    while !stop.load(Ordering::Relaxed) {
        // Every second value is late, so that the order of arrival is not that of measurement.
        let time = Timestamp(1_767_607_200_000 + if count % 2 == 0 { count } else { -count });
        let body = format!(r#"{{"time":"{time}","value":{count}}}"#);
        while !device
            .request("POST", &readings, &[], body.as_bytes())
            .await
            .is_ok_and(|reply| reply.status < 300)
        {
            device.switch_edge();
            sleep(Duration::from_millis(50)).await;
        }
        count += 1;
        sleep(Duration::from_millis(20)).await;
    }
    count.unsigned_abs()
}

fn files(directory: &Path, part: &str) -> Vec<std::path::PathBuf> {
    let entries = fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry"));
    entries
        .filter(|entry| entry.file_name().to_string_lossy().contains(part))
        .map(|entry| entry.path())
        .collect()
}

fn parquet_rows(directory: &Path) -> Vec<Row> {
    let read = |path| SerializedFileReader::new(File::open(path).expect("a file")).expect("a Parquet file");
    let row = |row: parquet::record::Row| {
        (row.get_string(0).expect("a container").clone(), row.get_double(6).expect("a number") as u64)
    };
    let mut rows: Vec<Row> = files(directory, ".parquet")
        .into_iter()
        .flat_map(read)
        .map(|found| row(found.expect("a row")))
        .collect();
    rows.sort();
    rows
}

#[test]
#[ignore = "gate"]
fn an_export_equals_what_was_acknowledged_despite_kills_splits_and_merges() {
    let rounds = value_of("BANYAN_EXPORT_ROUNDS", 1);
    busy(Duration::from_secs(120 + 120 * rounds), || async {
        let mut cluster = cluster(Config { shards: 3, ..Config::default() }).await;
        let stop = Arc::new(AtomicBool::new(false));
        let mut writers = JoinSet::new();
        for number in 0..8 {
            let name = format!("m{number}");
            let readings = format!("/m2m{}", meter(&cluster, &name, &[]).await);
            let written = write(cluster.device(&name), readings, Arc::clone(&stop));
            writers.spawn(async move { (format!("{name}/energy"), written.await) });
        }
        let start = |cluster: &Cluster| {
            let start = |destination: &[&str]| {
                Process::start(
                    "export",
                    export(cluster, &[destination, &["--every", "1s"]].concat()),
                    cluster.folder(),
                )
            };
            DESTINATIONS.map(|destination| start(destination).expect("it can be started"))
        };
        let mut exporters = start(&cluster);
        for step in 0..4 * rounds {
            let shards = cluster.directory().await.expect("a directory").shards;
            let (last, leader) = (
                shards[shards.len() - 1].shard.to_string(),
                cluster.leader(&format!("/m2m/applications/m{}", step % 8)).await,
            );
            match step % 4 {
                0 => {
                    drop(cluster.ctl(&["shard", "split", &last, "--wait-s", "60"], 0).await.expect("a split"))
                }
                1 => cluster.kill_node(leader),
                2 => {
                    drop(cluster.ctl(&["shard", "merge", &last, "--wait-s", "60"], 0).await.expect("a merge"))
                }
                _ => cluster.kill_edge(0),
            }
            // The exporters start a window half a second after each full second.
            sleep(Duration::from_millis(
                2_500 + 15 * (step % 8) - banyan_program::clock::now_ms().unsigned_abs() % 1_000,
            ))
            .await;
            for exporter in &mut exporters {
                assert!(exporter.exit_status().expect("a status").is_none(), "{}", exporter.log());
                exporter.kill().expect("it can be killed");
            }
            exporters = start(&cluster);
            cluster.start_all();
            cluster.wait_ready().await;
        }
        stop.store(true, Ordering::Relaxed);
        let written = writers.join_all().await.into_iter();
        let acknowledged: BTreeSet<Row> = written
            .flat_map(|(container, count)| (0..count).map(move |value| (container.clone(), value)))
            .collect();
        for (mut exporter, destination) in exporters.into_iter().zip(DESTINATIONS) {
            exporter.kill().expect("it can be killed");
            succeeds(export(&cluster, destination)).await;
        }
        let lake = cluster.folder().join("lake");
        let windows = files(&lake, ".parquet").len();
        eprintln!("{} readings in {windows} windows", acknowledged.len());
        assert!(windows >= 3 && acknowledged.len() > 200);
        assert!(
            parquet_rows(&lake).iter().eq(&acknowledged),
            "the Parquet files have each reading exactly once"
        );
        let piped: String = files(cluster.folder(), "window.")
            .iter()
            .map(|file| fs::read_to_string(file).expect("a window"))
            .collect();
        let row =
            |row: Value| (row["container"].as_str().unwrap().to_owned(), row["value"].as_u64().unwrap());
        let piped: BTreeSet<Row> =
            piped.lines().map(|line| row(serde_json::from_str(line).unwrap())).collect();
        assert!(piped == acknowledged, "the command has received each reading");
    });
}

#[test]
fn an_export_resumes_in_an_object_store_and_repeats_a_failed_window() {
    beside(Duration::from_secs(120), || async {
        let cluster = cluster(Config::single()).await;
        let (bucket, readings) = (Bucket::start().await, meter(&cluster, "a", &[]).await);
        for (value, files) in [(Some(1), 1), (None, 1), (Some(2), 2)] {
            if let Some(value) = value {
                ok(&cluster, "POST", &readings, &format!(r#"{{"kWh":{value}}}"#)).await;
            }
            let mut command = export(&cluster, &["--to", &format!("s3://{BUCKET}/readings")]);
            command.envs(bucket.environment());
            succeeds(command).await;
            assert_eq!(bucket.names().iter().filter(|name| name.ends_with(".parquet")).count(), files);
        }
        let run = |command| export(&cluster, &["--position", "position", "-o", "csv", "--run", command]);
        assert_eq!(run("exit 7").output().unwrap().status.code(), Some(1));
        succeeds(run("cut -d, -f2-4 >> rows")).await;
        succeeds(run("cut -d, -f2-4 >> rows")).await;
        assert_eq!(
            fs::read_to_string(cluster.folder().join("rows")).unwrap(),
            "container,name,value\na/energy,kWh,1\na/energy,kWh,2\n"
        );
    });
}
