//! The recipes in `deploy/export`, against Debian's PostgreSQL and VictoriaMetrics.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use banyan_testkit::skip;
use banyan_testkit::wait::eventually;
use cluster_tests::cluster::{Cluster, Config, free_ports};
use cluster_tests::device::Device;
use cluster_tests::fault::Signal;
use cluster_tests::process::Process;

use super::{export, extremes, succeeds};
use crate::fleet::{meter, ok};
use crate::support::{beside, cluster, wait_for_listener};

const RECIPES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/export");
const RELEASED_RECIPE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/export/postgresql-0.4.0.sql");
const LIMIT: Duration = Duration::from_secs(180);
const WITHIN: Duration = Duration::from_secs(60);
/// The user `nobody`. PostgreSQL does not run as root.
const NOBODY: u32 = 65_534;

/// Exports everything that has arrived. Each position file receives it once.
async fn run(cluster: &Cluster, position: &str, command: &str) {
    succeeds(export(cluster, &["--position", position, "--run", command])).await;
}

fn output(command: &mut Command) -> Result<String, String> {
    let output = command.output().map_err(|error| error.to_string())?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

#[test]
#[ignore = "gate"]
fn postgresql_has_each_reading_once_with_its_corrections_and_deletions() {
    let Some(Ok(version)) = fs::read_dir("/usr/lib/postgresql").ok().and_then(|mut versions| versions.next())
    else {
        return skip::report("postgresql", "apt-get install postgresql");
    };
    beside(LIMIT, || async {
        let directory = tempfile::tempdir().unwrap();
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o777)).unwrap();
        let program = |name: &str| {
            let mut command = Command::new(version.path().join("bin").join(name));
            command.current_dir(directory.path()).args(["-D", "data"]);
            if rustix::process::geteuid().is_root() {
                command.uid(NOBODY).gid(NOBODY);
            }
            command
        };
        output(program("initdb").args([
            "--no-sync",
            "--auth=trust",
            "--username=test",
            "--encoding=UTF8",
            "--locale=C",
        ]))
        .unwrap();
        let port = free_ports(1)[0].to_string();
        let mut server = program("postgres");
        server.args(["-h", "127.0.0.1", "-p", &port, "-k", ""]);
        let mut server = Process::start("postgres", server, directory.path()).unwrap();
        let database = format!("postgresql://test@127.0.0.1:{port}/postgres");
        let query = |sql: &str| output(Command::new("psql").args([&database, "-XAt", "-c", sql]));
        eventually(WITHIN, async || query("select 1")).await;

        let cluster = cluster(Config::single()).await;
        let readings = meter(&cluster, "a", &[]).await;
        let store = async |hour: u32, members: &str| {
            ok(&cluster, "POST", &readings, &format!(r#"{{"time":"2026-01-05T{hour}:00:00Z",{members}}}"#))
                .await
        };
        let load = format!("psql {database} -X -q -f {RECIPES}/postgresql.sql");
        store(10, r#""kWh":1,"note":"=\"a\",\n\\.\n\\u0000 \u0000","on":true"#).await;
        store(11, r#""kWh":2"#).await;
        store(12, r#""kWh":3"#).await;
        run(&cluster, "first", &load).await;
        store(10, r#""kWh":12345678901234567890.50"#).await;
        store(13, r#""kWh":4"#).await;
        ok(&cluster, "DELETE", &format!("{readings}?since=2026-01-05T11:00:00Z&name=kWh"), "").await;
        store(12, r#""kWh":5"#).await;
        // The sink keeps the readings of a deleted container.
        for (position, deletes_container) in [("first", false), ("again", false), ("first", true)] {
            if deletes_container {
                ok(&cluster, "DELETE", "/applications/a", "").await;
            }
            run(&cluster, position, &load).await;
            assert_eq!(
                query("select container, extract(hour from time at time zone 'UTC'), name, number, to_json(text) from readings order by 2, 3").unwrap(),
                "a/energy|10|kWh|12345678901234567890.50|\n\
                 a/energy|10|note||\"=\\\"a\\\",\\n\\\\.\\n\\\\u0000 \u{fffd}\"\n\
                 a/energy|10|on|1|\"true\"\n\
                 a/energy|12|kWh|5|\n"
            );
        }

        // The released recipe creates the table, and then stops at a window that the current one loads.
        query("drop table readings, readings_oversized").unwrap();
        let released = format!("psql {database} -X -q -f {RELEASED_RECIPE}");
        let readings = meter(&cluster, "b", &[]).await;
        ok(&cluster, "POST", &readings, r#"{"earlier":1}"#).await;
        run(&cluster, "first", &released).await;
        extremes::store(&cluster, &readings).await;
        let deepest = extremes::store_deepest(&cluster, &readings).await;
        let attempt = |load: &str| output(&mut export(&cluster, &["--position", "first", "--run", load]));
        assert!(attempt(&released).unwrap_err().contains("overflows numeric format"));
        assert!(attempt(&load).unwrap().ends_with("too long to index: 1\n"));
        assert_eq!(query("select count(*), count(number) from readings").unwrap(), "11|5\n");
        assert_eq!(
            query("select name, length(text) from readings where number is null order by 1").unwrap(),
            format!(
                "digits|{0}\nerror|16\nescapes|360000\ntext|{0}\ntiny|8\nzero|22\n",
                extremes::TEXT_BYTES
            )
        );
        for (method, path, body, expected) in [
            ("POST", deepest.clone(), r#"{"time":"2026-01-05T10:00:00Z","deep":2}"#, "deep|2\n"),
            (
                "DELETE",
                format!("{deepest}?since=0001-01-01T00:00:00Z&until=9999-12-31T23:59:59.999Z"),
                "",
                "",
            ),
        ] {
            ok(&cluster, method, &path, body).await;
            run(&cluster, "first", &load).await;
            assert_eq!(query("select name, number from readings_oversized").unwrap(), expected);
        }
        server.signal(Signal::Terminate).unwrap();
        server.wait(WITHIN).unwrap();
    });
}

#[test]
#[ignore = "gate"]
fn victoriametrics_has_the_numbers_at_their_times() {
    if !skip::has_program("victoria-metrics", "victoria-metrics") || !skip::has_program("jq", "jq") {
        return;
    }
    beside(LIMIT, || async {
        let cluster = cluster(Config::single()).await;
        let address = format!("127.0.0.1:{}", free_ports(1)[0]);
        let mut server = Command::new("victoria-metrics");
        server
            .args(["-httpListenAddr", &address, "-retentionPeriod", "100y", "-storageDataPath"])
            .arg(cluster.folder().join("metrics"));
        let server = Process::start("victoria-metrics", server, cluster.folder()).unwrap();
        wait_for_listener(&server, &address).await;
        let rows = "time,name,value,unit\n2026-01-05T10:00:00Z,kWh,1.5,\n2026-01-05T10:00:00.25Z,kWh,2,\n2026-01-05T10:00:00Z,state,on,\n";
        ok(&cluster, "POST", &meter(&cluster, "a", &[]).await, rows).await;
        run(&cluster, "position", &format!("{RECIPES}/victoriametrics http://{address}")).await;
        let expected = r#"{"metric":{"__name__":"banyan_reading","container":"a/energy","name":"kWh"},"values":[1.5,2],"timestamps":[1767607200000,1767607200250]}"#;
        let expected: serde_json::Value = serde_json::from_str(expected).unwrap();
        eventually(WITHIN, async || {
            let mut client = Device::new([&address], "");
            client.retrieve("/internal/force_flush").await.map_err(|error| error.to_string())?;
            let reply = client
                .retrieve("/api/v1/export?match=banyan_reading")
                .await
                .map_err(|error| error.to_string())?;
            let stored: Option<serde_json::Value> = serde_json::from_slice(&reply.body).ok();
            if stored.as_ref() == Some(&expected) { Ok(()) } else { Err(reply.text().to_owned()) }
        })
        .await;
        let readings = meter(&cluster, "b", &[]).await;
        let load = format!("{RECIPES}/victoriametrics http://{address}");
        extremes::store(&cluster, &readings).await;
        run(&cluster, "position", &load).await;
        extremes::store_deepest(&cluster, &readings).await;
        run(&cluster, "position", &load).await;
        eventually(WITHIN, async || {
            let mut client = Device::new([&address], "");
            client.retrieve("/internal/force_flush").await.map_err(|error| error.to_string())?;
            let reply = client.retrieve("/api/v1/export?match=banyan_reading").await;
            let stored = reply.map_err(|error| error.to_string())?.text().to_owned();
            let is_complete = ["tiny", "huge", "digits", "deep"].iter().all(|name| stored.contains(name));
            if is_complete { Ok(()) } else { Err(stored) }
        })
        .await;
    });
}
