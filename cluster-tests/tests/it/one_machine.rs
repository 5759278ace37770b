//! `banyan init` writes all the files that one machine or three initial members need to serve requests, and stored data
//! survives a restart.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use cluster_tests::binaries;
use cluster_tests::cluster::free_ports;
use cluster_tests::device::Device;
use cluster_tests::fault::Signal;
use cluster_tests::process::Process;
use tempfile::TempDir;

use crate::support::{beside, expect, waiting};

const LIMIT: Duration = Duration::from_secs(180);
const READY_WITHIN: Duration = Duration::from_secs(60);
const STOP_WITHIN: Duration = Duration::from_secs(30);

/// A user with a separate home directory.
struct User(TempDir);

impl User {
    fn new() -> User {
        User(tempfile::tempdir().expect("a temporary directory"))
    }

    fn at(&self, path: &str) -> PathBuf {
        self.0.path().join(path)
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = binaries::banyan();
        command.args(arguments).current_dir(self.0.path());
        command.env_remove("BANYAN_PROFILE");
        command.env_remove("XDG_CONFIG_HOME").env("HOME", self.0.path());
        command
    }

    fn run(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().expect("it can be run")
    }

    /// Runs a command that must succeed, and returns its stdout.
    #[track_caller]
    fn prints(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(
            output.status.success(),
            "{arguments:?}\n{printed}{}",
            String::from_utf8_lossy(&output.stderr)
        );
        printed
    }

    /// Starts a node or an edge and waits until it is ready.
    fn start(&self, role: &str, config: &str) -> Process {
        let command = self.command(&[role, "--config", config]);
        let name = config.replace('/', "-");
        let process = Process::start(&name, command, self.0.path()).expect("it can be started");
        let until = Instant::now() + READY_WITHIN;
        while !self.run(&[role, "--config", config, "--ready"]).status.success() {
            assert!(Instant::now() < until, "{config} is not ready:\n{}", process.log());
        }
        process
    }
}

/// Replaces strings in a file. The generated files use fixed ports, which would conflict with other tests.
fn replace(file: &Path, texts: &[(String, String)]) {
    let text = fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    let text = texts.iter().fold(text, |text, (from, to)| text.replace(from, to));
    fs::write(file, text).expect("it can be written");
}

/// Maps each port that `banyan init` writes to a free port.
fn other_ports() -> Vec<(String, String)> {
    let written = ["7000", "8080", "8443", "9090", "9091"];
    let free = free_ports(written.len());
    written.iter().zip(free).map(|(written, free)| (format!(":{written}"), format!(":{free}"))).collect()
}

async fn ask(user: &User, edge: &str, request: &str, body: &str) -> cluster_tests::device::Reply {
    let token = fs::read_to_string(user.at("home/token")).expect("there is a token");
    let length = body.len();
    let request = format!(
        "{request} HTTP/1.1\r\nHost: {edge}\r\nAuthorization: Bearer {}\r\nContent-Type: application/json\r\n\
         Content-Length: {length}\r\n\r\n{body}",
        token.trim()
    );
    let reply = Device::new([edge], "/m2m").raw(request.as_bytes(), false).await;
    reply.unwrap_or_else(|error| panic!("{request}: {error}"))
}

#[test]
#[ignore = "gate"]
fn one_machine_keeps_its_data() {
    waiting(LIMIT, || async {
        let user = User::new();
        let guide = user.prints(&["init", "home"]);
        assert!(guide.contains("banyan node --config home/node.toml\n"), "{guide}");
        assert!(guide.contains("    banyan ctl status\n"), "{guide}");
        for file in fs::read_dir(user.at("home")).expect("there is a directory") {
            let file = file.expect("it can be read").path();
            let mode = fs::metadata(&file).expect("it is there").permissions().mode() & 0o777;
            let is_certificate = file.extension().is_some_and(|extension| extension == "pem");
            assert_eq!(mode, if is_certificate { 0o644 } else { 0o600 }, "{}", file.display());
        }
        let key = fs::read(user.at("home/node.key")).expect("there is a key");
        let again = user.run(&["init", "home"]);
        assert_eq!(again.status.code(), Some(1));
        assert!(String::from_utf8_lossy(&again.stderr).contains("exists"));
        assert_eq!(fs::read(user.at("home/node.key")).expect("there is a key"), key);

        let ports = other_ports();
        for file in ["home/node.toml", "home/edge.toml", ".config/banyan/profiles.toml"] {
            replace(&user.at(file), &ports);
        }
        let edge = format!("127.0.0.1{}", ports[1].1);
        let instances = "/m2m/containers/power/contentInstances";
        for is_new in [true, false] {
            let mut node = user.start("node", "home/node.toml");
            let mut edge_process = user.start("edge", "home/edge.toml");
            if is_new {
                let container = r#"{"container": {"id": "power"}}"#;
                let made = ask(&user, &edge, "POST /m2m/containers", container).await;
                expect("the container", 201, Ok(made));
                let instance = r#"{"contentInstance": {"content": {"contentType": "text/plain", "textContent": "21.5"}}}"#;
                let stored = ask(&user, &edge, &format!("POST {instances}"), instance).await;
                expect("the value", 201, Ok(stored));
            }
            let read = ask(&user, &edge, &format!("GET {instances}/latest/content"), "").await;
            assert_eq!(expect("the value", 200, Ok(read)).text(), "21.5");
            let status = user.prints(&["ctl", "status"]);
            assert!(status.contains("1 of 1") && !status.contains("attention"), "{status}");
            for process in [&mut edge_process, &mut node] {
                process.signal(Signal::Terminate).expect("it runs");
                let ended = process.wait(STOP_WITHIN).expect("it stops");
                assert!(ended.success(), "{ended}\n{}", process.log());
            }
        }
    });
}

#[test]
#[ignore = "gate"]
fn three_initial_members_start_from_their_generated_directories() {
    beside(LIMIT, || async {
        let user = User::new();
        let hosts = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];
        let guide = user.prints(&["init", "cluster", "--founders", &hosts.join(",")]);
        assert!(guide.contains("scp -r cluster/127.0.0.2/. root@127.0.0.2:/etc/banyan\n"), "{guide}");
        let mut ports = other_ports();
        replace(&user.at(".config/banyan/profiles.toml"), &ports);
        let mut nodes = Vec::new();
        for host in hosts {
            let dir = user.at("cluster").join(host);
            let dir = dir.to_str().expect("a name in UTF-8");
            // All initial members run on this machine.
            ports.push(("0.0.0.0".to_owned(), host.to_owned()));
            ports.push((format!("127.0.0.1{}", ports[3].1), format!("{host}{}", ports[3].1)));
            ports.push(("/etc/banyan".to_owned(), dir.to_owned()));
            ports.push(("/var/lib/banyan/node".to_owned(), format!("{dir}/data")));
            replace(&Path::new(dir).join("node.toml"), &ports);
            replace(&Path::new(dir).join("edge.toml"), &ports);
            ports.truncate(5);
            let config = format!("cluster/{host}/node.toml");
            let command = user.command(&["node", "--config", &config]);
            nodes.push(Process::start(host, command, user.0.path()).expect("it can be started"));
        }
        let _edge = user.start("edge", "cluster/127.0.0.2/edge.toml");
        let status = user.prints(&["ctl", "status", "--expect-all"]);
        assert!(status.contains("3 of 3"), "{status}");
    });
}
