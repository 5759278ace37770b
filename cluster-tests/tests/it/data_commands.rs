//! `banyan ls`, `get`, `put`, `tail` and `rm` against `banyan dev`, as a user would type them.

mod imports;
mod messages;

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use banyan_testkit::wait::eventually;
use cluster_tests::binaries;
use cluster_tests::process::Process;
use tempfile::TempDir;

use crate::support::beside;

const LIMIT: Duration = Duration::from_secs(180);
const READY_WITHIN: Duration = Duration::from_secs(60);

/// A running `banyan dev` and a user's home directory.
struct Trial {
    home: TempDir,
    edge: String,
    _dev: Process,
}

impl Trial {
    async fn start() -> Trial {
        Trial::start_with(&[]).await
    }

    async fn start_with(options: &[&str]) -> Trial {
        let home = tempfile::tempdir().expect("a temporary directory");
        let mut command = binaries::banyan();
        command.args(["dev", "--listen", "0"]).args(options);
        let dev = Process::start("dev", command, home.path()).expect("it can be started");
        let edge = eventually(READY_WITHIN, async || {
            let log = dev.log();
            match log.split_once("sclBase  ") {
                Some((_, rest)) => Ok(rest.split("/m2m").next().expect("an address").to_owned()),
                None => Err(log),
            }
        })
        .await;
        Trial { home, edge, _dev: dev }
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = binaries::banyan();
        command.args(arguments.split(' ')).current_dir(self.home.path());
        command.env_remove("BANYAN_PROFILE");
        command.env_remove("XDG_CONFIG_HOME").env("HOME", self.home.path()).env("BANYAN_EDGE", &self.edge);
        command
    }

    /// Runs a command with `input` on stdin.
    fn run(&self, arguments: &str, input: &str) -> Output {
        let file = self.home.path().join("input");
        fs::write(&file, input).expect("a file can be written");
        let input = File::open(file).expect("it is there");
        self.command(arguments).stdin(input).output().expect("it can be run")
    }

    /// Runs a command that must succeed, and returns its stdout.
    #[track_caller]
    fn prints(&self, arguments: &str, input: &str) -> String {
        let output = self.run(arguments, input);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "banyan {arguments}: {error}");
        String::from_utf8(output.stdout).expect("text")
    }

    /// Runs a command that must fail, and checks its exit code and error message.
    #[track_caller]
    fn fails(&self, arguments: &str, code: i32, reason: &str) {
        let output = self.run(arguments, "");
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "banyan {arguments}: {error}");
        assert!(error.contains(reason), "banyan {arguments}: {error}");
    }
}

const DAY: &str =
    "time;temperature\n2026-01-05 11:00Z;21,7\n2026-01-05 11:15Z;21,9\n2026-01-05 12:00Z;22,1\n";

#[test]
fn many_containers_are_read_with_a_pattern_and_keep_their_readings_as_long_as_specified() {
    beside(LIMIT, || async {
        let trial = Trial::start().await;
        trial.prints("put a/energy 1.5 --time 2026-01-05T10:00:00Z --keep 90d", "");
        trial.prints("put b/energy 2 --time 2026-01-05T11:00:00Z", "");
        let retention = trial.prints("get /m2m/applications/a/containers/energy/maxInstanceAge", "");
        assert!(retention.contains("P90D") || retention.contains("7776000"), "{retention}");
        assert_eq!(
            trial.prints("get a/+", ""),
            "CONTAINER  TIME                  VALUE\na/energy   2026-01-05T10:00:00Z  1.5\n"
        );
        assert_eq!(trial.prints("get b --newest 1 -o raw", ""), "2\n");
        assert_eq!(
            trial.prints("get +/energy --every 1d --combine sum -o csv", ""),
            "time,name,unit,min,max,mean,last,count,containers\n2026-01-05T00:00:00Z,,,3.5,3.5,3.5,3.5,2,2\n"
        );
        trial.fails("get #/energy", 2, "whole levels");
    });
}

#[test]
fn data_is_stored_listed_read_and_deleted() {
    beside(LIMIT, || async {
        let trial = Trial::start().await;
        assert_eq!(trial.prints("ls", ""), "");
        assert_eq!(trial.prints("put meter/power 21.50 --unit kW --time 2026-01-05T10:00:00Z", ""), "");
        assert_eq!(
            trial.prints("get meter/power", ""),
            "TIME                  VALUE  UNIT\n2026-01-05T10:00:00Z  21.50  kW\n"
        );
        let stored = trial.prints("put meter/hall -o json", DAY);
        assert!(stored.contains("\"readings\": 3"), "{stored}");
        assert_eq!(trial.prints("get meter/hall -n 2 -o raw", ""), "22.1\n21.9\n");
        assert_eq!(
            trial.prints("get meter/hall --since 2026-01-05 --until 2026-01-05T12:00:00Z -o csv", ""),
            "time,name,value,unit\n2026-01-05T11:00:00Z,temperature,21.7,\n2026-01-05T11:15:00Z,temperature,21.9,\n"
        );
        let hours = trial.prints("get meter/hall --since 2026-01-05 --every 1h", "");
        let hours: Vec<Vec<&str>> = hours.lines().map(|line| line.split_whitespace().collect()).collect();
        let first = ["2026-01-05T11:00:00Z", "temperature", "21.7", "21.9", "21.8", "21.9", "2"];
        assert_eq!(hours[0], ["TIME", "NAME", "MIN", "MAX", "MEAN", "LAST", "COUNT"]);
        assert_eq!(hours[1], first);

        assert_eq!(trial.prints("ls", ""), "PATH\nmeter\n");
        assert_eq!(trial.prints("ls meter -o raw", ""), "meter/hall\nmeter/power\n");
        let listed = trial.prints("ls -l meter/power", "");
        assert!(listed.lines().nth(1).is_some_and(|line| line.ends_with("kW    1      27 B")), "{listed}");
        let application = trial.prints("get meter", "");
        assert!(application.contains("  \"application\": {\n    \"appId\": \"meter\",\n"), "{application}");
        let content = "get /m2m/applications/meter/containers/hall/contentInstances/latest/content";
        assert_eq!(trial.prints(content, ""), DAY);

        trial.fails("rm meter/hall", 2, "pass --yes");
        assert_eq!(trial.prints("rm meter/hall --yes", ""), "");
        trial.fails("get meter/hall", 1, "resource not found");
    });
}

#[test]
fn errors_have_a_message_and_an_exit_code() {
    beside(LIMIT, || async {
        let trial = Trial::start().await;
        trial.prints("put meter/power -5", "");
        trial.prints("put meter/power 1", "");
        trial.fails("get", 2, "PATH");
        trial.fails("get meter//power", 2, "as meter/power");
        trial.fails("put meter 1", 2, "only containers store values");
        trial.fails("get /m2m/accessRights --newest 5", 2, "gateways and groups have readings");
        trial.fails("get meter/power --since yesterday", 4, "since");
        trial.fails("put meter/power --time 2999-01-01 5", 4, "time");
        trial.fails("get meter/power --from stranger", 1, "you lack permission to see it");
        trial.fails("get meter/power --edge http://127.0.0.1:9", 3, "request to http://127.0.0.1:9 failed");
        trial.fails("get meter/power -o json --profile none", 1, "{\"error\":\"profile none not found");
        trial.prints("profile add wrong --edge http://127.0.0.1:9 --from meter", "");
        let mut get = trial.command("get meter/power --profile wrong -o raw");
        // The environment variable takes precedence over the profile.
        assert_eq!(get.output().expect("it can be run").stdout, b"1\n-5\n");
        let by_profile = get.env_remove("BANYAN_EDGE").output().expect("it can be run");
        assert_eq!(by_profile.status.code(), Some(3));
        trial.prints("profile use wrong", "");
        for (name, has_profile) in [("", true), (" --profile=", false)] {
            let mut get = trial.command(&format!("get meter/power{name}"));
            let error = get.env_remove("BANYAN_EDGE").output().expect("it can be run").stderr;
            let error = String::from_utf8_lossy(&error);
            assert_eq!(error.contains("http://127.0.0.1:9 "), has_profile, "{error}");
        }
    });
}

#[test]
fn a_tail_waits_for_its_container() {
    beside(LIMIT, || async {
        let trial = Trial::start().await;
        let mut command = trial.command("tail meter/power -o raw");
        let mut tail = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
        let mut notes = BufReader::new(tail.stderr.take().expect("it is piped")).lines();
        let note = notes.next().expect("a line").expect("text");
        assert!(note.contains("meter/containers/power"), "{note}");
        assert!(note.ends_with("waiting for it to be created"), "{note}");
        trial.prints("put meter/power", "[1, 2]");
        let lines = BufReader::new(tail.stdout.take().expect("it is piped")).lines();
        let printed: Vec<String> = lines.take(2).map(|line| line.expect("text")).collect();
        tail.kill().expect("it runs");
        tail.wait().expect("it can be waited for");
        assert_eq!(printed, ["1", "2"]);
    });
}

#[test]
fn tail_prints_values_as_they_arrive_and_exits_when_stdout_closes() {
    beside(LIMIT, || async {
        let trial = Trial::start().await;
        trial.prints("put meter/power 1", "");
        let mut tail =
            trial.command("tail meter/power -o raw").stdout(Stdio::piped()).spawn().expect("it starts");
        let mut lines = BufReader::new(tail.stdout.take().expect("it is piped")).lines();
        let mut next = || lines.next().expect("another line").expect("text");
        assert_eq!(next(), "1");
        trial.prints("put meter/power", "[2, 3]");
        assert_eq!([next(), next()], ["2", "3"]);
        drop(lines);
        trial.prints("put meter/power 4", "");
        let status = eventually(READY_WITHIN, async || {
            tail.try_wait().expect("it can be waited for").ok_or("tail still runs after stdout was closed")
        })
        .await;
        assert!(status.success(), "{status}");
    });
}

#[test]
fn a_correction_can_be_reverted() {
    beside(LIMIT, || async {
        let trial = Trial::start().await;
        for value in ["1", "2", "1", "1"] {
            trial.prints(&format!("put a/c {value} --time 2026-01-05T10:00:00Z"), "");
            assert_eq!(trial.prints("get a/c -o raw", ""), format!("{value}\n"));
        }
        let listed = trial.prints("ls -l a/c -o jsonl", "");
        assert!(listed.contains("\"count\":3"), "the last one is a repetition: {listed}");
    });
}

/// Returns the response of an edge that aborts the readings of the container `bad`.
fn response_to(request: &str) -> String {
    let body = if request.contains("/bad/readings") {
        let line = "{\"error\":\"the leader is gone\"}\n";
        return format!(
            "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n{:x}\r\n{line}\r\n",
            line.len()
        );
    } else if request.contains("/good/readings") {
        r#"{"time":"2026-01-05T10:00:00Z","value":"=1+1"}"#
    } else {
        r#"{"containers":{"containerCollection":{"namedReference":[{"id":"bad","$t":"/bad"},{"id":"good","$t":"/good"}]}}}"#
    };
    format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

#[test]
fn ls_continues_after_a_container_that_cannot_be_read() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let edge = format!("http://{}", listener.local_addr().expect("it is bound"));
    std::thread::spawn(move || {
        for mut stream in listener.incoming().take(3).flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let request: String = lines.take_while(|line| !line.is_empty()).collect();
            stream.write_all(response_to(&request).as_bytes()).expect("the command reads it");
        }
    });
    let home = tempfile::tempdir().expect("a temporary directory");
    let mut command = binaries::banyan();
    command.args(["ls", "a", "-o", "csv", "--edge", &edge]);
    let output =
        command.env_remove("XDG_CONFIG_HOME").env("HOME", home.path()).output().expect("it can be run");
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        "path,time,name,value,unit\na/bad,,,,\na/good,2026-01-05T10:00:00Z,,'=1+1,\n",
        "{error}"
    );
    assert!(error.contains("a/bad: ") && error.contains("the leader is gone"), "{error}");
    assert_eq!(output.status.code(), Some(3));
}
