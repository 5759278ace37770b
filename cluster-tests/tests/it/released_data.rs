//! The current binaries open data directories that released binaries wrote, and all resources are present and
//! unchanged.
//!
//! `released_data/requests.txt` creates a resource of every type, one per line: its collection and its body. For each
//! release, the released binaries receive these requests, and their data directory is archived together with a
//! backup and the resulting representations:
//!
//! ```sh
//! PROGRAMS=<directory> BANYAN_GOLDEN=release cargo test -p cluster-tests --test it released_data -- --ignored
//! ```
//!
//! With the binaries of 0.3.0, `BANYAN_GOLDEN=onem2m` archives the resources in `released_data/onem2m` instead.

mod onem2m;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use banyan_model::{
    ResourceType, SubtreeRoot, Timestamp,
    tables::{Category, TYPES},
};
use banyan_testkit::wait::eventually;
use cluster_tests::binaries::{self, Binaries};
use cluster_tests::body;
use cluster_tests::device::Device;
use cluster_tests::fault::Signal;
use cluster_tests::process::Process;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::support::{beside, expect};

/// Address of the only node, which is stored in its data directory, and of the edge, which is stored in channels.
const NODE: &str = "127.31.0.1:7000";
const EDGE: &str = "127.31.0.1:8080";
/// Contact that accepts the notifications while the data is generated, so that the archived outbox is empty.
const CONTACT: &str = "127.31.0.1:8081";
const LIMIT: Duration = Duration::from_secs(300);
const READY_WITHIN: Duration = Duration::from_secs(60);
const STOPS_WITHIN: Duration = Duration::from_secs(30);

fn kept() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/released_data")
}

/// A node and an edge that use one directory.
struct Scl {
    node: Process,
    edge: Process,
    device: Device,
}

impl Scl {
    async fn start(programs: &Binaries, dir: &Path) -> Scl {
        Scl::start_with(programs, dir, ["", ""]).await
    }

    /// `of_node` and `of_edge` are additional settings for the node and the edge.
    async fn start_with(programs: &Binaries, dir: &Path, [of_node, of_edge]: [&str; 2]) -> Scl {
        let data = dir.join("data").display().to_string();
        let settings = [
            format!(
                "data = {data:?}\nlisten = {NODE:?}\nfounders = [{NODE:?}]\nreplication_factor = 1\nshards = 2\nplaintext = true\n{of_node}"
            ),
            format!("listen = {EDGE:?}\nnodes = [{NODE:?}]\nopen = true\nplaintext = true\n{of_edge}"),
        ];
        let started = [("node", &programs.node), ("edge", &programs.edge)].into_iter().zip(settings);
        let [node, edge] = started
            .map(|((name, program), text)| {
                let file = dir.join(format!("{name}.toml"));
                std::fs::write(&file, text).expect("the directory can be written");
                let mut command = Command::new(program);
                if name == "node" {
                    command.arg("node");
                }
                command.arg("--config").arg(file).env("RUST_LOG", "info");
                Process::start(name, command, dir).expect("the process can be started")
            })
            .collect::<Vec<_>>()
            .try_into()
            .unwrap_or_else(|_| unreachable!("two were started"));
        let mut device = Device::new([EDGE], "/m2m");
        eventually(READY_WITHIN, async || match device.retrieve("/m2m").await {
            Ok(reply) if reply.status == 200 => Ok(()),
            _ => Err(format!("{}\n{}", node.log(), edge.log())),
        })
        .await;
        Scl { node, edge, device }
    }

    async fn shown(&mut self, path: &str) -> String {
        expect(path, 200, self.device.retrieve(path).await).text().to_owned()
    }

    fn stop(mut self) {
        for process in [&mut self.edge, &mut self.node] {
            process.signal(Signal::Terminate).expect("a running child takes a signal");
            let ended = process.wait(STOPS_WITHIN).expect("it stops");
            assert!(ended.success(), "{ended}:\n{}", process.log());
        }
    }
}

/// Creates the resources with the binaries of a new release, and archives the data directory and the representations.
async fn keep(programs: Binaries) {
    let version = Command::new(&programs.node).arg("--version").output().expect("the program runs").stdout;
    let version = String::from_utf8_lossy(&version).split_whitespace().nth(1).expect("a version").to_owned();
    let dir = tempfile::tempdir().expect("a temporary directory");
    let contact = TcpListener::bind(CONTACT).await.expect("the loopback has this address");
    let mut scl = Scl::start(&programs, dir.path()).await;
    let mut paths = BTreeSet::from(["/m2m".to_owned()]);
    let requests = std::fs::read_to_string(kept().join("requests.txt")).expect("requests.txt is there");
    for request in requests.lines() {
        let (collection, body) = request.split_once(' ').unwrap_or((request, ""));
        let reply = scl.device.create(collection, body).await.expect("a response");
        assert!(matches!(reply.status, 201 | 202), "{request}: {} {}", reply.status, reply.text());
        let location = reply.header("location").expect("a Location header").to_owned();
        let path = location.split_once(EDGE).expect("it is ours").1.to_owned();
        paths.extend(path.match_indices('/').skip(2).map(|(at, _)| path[..at].to_owned()));
        paths.insert(path);
    }
    for _ in requests.matches(CONTACT) {
        let (mut stream, _) = contact.accept().await.expect("a notify comes");
        assert!(stream.read(&mut [0; 4_096]).await.expect("a notify comes") > 0);
        let response = b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n";
        stream.write_all(response).await.expect("the edge listens");
    }
    // Wait until the acknowledgment is also in the log.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let mut text = String::new();
    for path in paths {
        text.push_str(&format!("{path} {}\n", scl.shown(&path).await.replace('\n', "")));
    }
    ctl(&programs, &["backup", &dir.path().join("backup").display().to_string()]);
    let backup = kept().join(format!("{version}.backup.tgz"));
    tar(&["--sort=name", "--owner=0", "--group=0", "-czf"], &backup, dir.path(), &["backup"]);
    scl.stop();
    std::fs::write(kept().join(format!("{version}.txt")), text).expect("the directory can be written");
    let archive = kept().join(format!("{version}.tar.gz"));
    tar(&["--sort=name", "--owner=0", "--group=0", "-czf"], &archive, dir.path(), &["data"]);
}

fn ctl(programs: &Binaries, arguments: &[&str]) {
    let mut command = Command::new(&programs.node);
    command.arg("ctl").args(arguments).args(["--node", NODE]).env("BANYAN_PROFILE", "");
    let output = command.output().expect("the program runs");
    assert!(output.status.success(), "{arguments:?}: {output:?}");
}

fn tar(options: &[&str], archive: &Path, dir: &Path, rest: &[&str]) {
    let mut command = Command::new("tar");
    command.args(options).arg(archive).arg("-C").arg(dir).args(rest);
    assert!(command.status().expect("tar can be run").success(), "{}", archive.display());
}

/// Replaces every timestamp in a document with a number, because the current binaries may format the same time
/// differently.
fn normal(document: &str) -> String {
    let time = |text: &str| if text.ends_with('Z') { Timestamp::parse(text) } else { None };
    let parts = document.split_inclusive(['<', '>', '"']).map(|part| {
        let (text, end) = part.split_at(part.len() - usize::from(part.ends_with(['<', '>', '"'])));
        time(text).map_or(part.to_owned(), |at| format!("{}{end}", at.0))
    });
    parts.collect::<String>().replace('\n', "")
}

async fn check(shown: &Path) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    tar(&["-xzf"], &shown.with_extension("tar.gz"), dir.path(), &[]);
    let mut scl = Scl::start(binaries::build(), dir.path()).await;
    let text = std::fs::read_to_string(shown).expect("just listed");
    for line in text.lines() {
        let (path, document) = line.split_once(' ').expect("a path and a document");
        assert_eq!(normal(&scl.shown(path).await), normal(document), "{path} of {}", shown.display());
    }
    for of in TYPES.iter().filter(|of| of.category != Category::Virtual) {
        // A type appears as its own element, or as a subtype of mgmtObj or parameters.
        let name = of.name;
        let kind = format!("\"m2m:{}{}\"", name[..1].to_uppercase(), &name[1..]);
        let is_there = text.contains(&format!("<m2m:{name}")) || text.contains(&kind);
        assert!(is_there || of.resource_type == ResourceType::Discovery, "no {name} in {}", shown.display());
    }
    // The cluster also accepts new data.
    let mut paths = text.lines().filter_map(|line| line.split(' ').next());
    let instances = paths.rfind(|path| path.ends_with("/contentInstances")).expect("a container");
    let reply = scl.device.create(instances, &body::content_instance(Some("later"), "on")).await;
    expect("an instance", 201, reply);
    assert!(scl.shown(&format!("{instances}/latest")).await.contains("later"));
    scl.stop();
    let upgraded = ["[placement]\nfeatures_after_ms = 1\n", "[onem2m]\nenabled = true\n"];
    let scl = Scl::start_with(binaries::build(), dir.path(), upgraded).await;
    onem2m::check(&text).await;
    scl.stop();
}

/// Restores a cluster from the release's backup, and then each subtree once more into the running cluster.
async fn check_backup(shown: &Path) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    tar(&["-xzf"], &shown.with_extension("backup.tgz"), dir.path(), &[]);
    let backup = dir.path().join("backup").display().to_string();
    let mut scl =
        Scl::start_with(binaries::build(), dir.path(), [&format!("restore = {backup:?}"), ""]).await;
    let text = std::fs::read_to_string(shown).expect("just listed");
    let documents = || text.lines().map(|line| line.split_once(' ').expect("a path and a document"));
    for (path, document) in documents() {
        assert_eq!(normal(&scl.shown(path).await), normal(document), "{path} of {}", shown.display());
    }
    // The collections are modified when their members come back.
    let unmodified = |document: &str| {
        let document = normal(document);
        document.replacen(
            &format!(
                ">{}</m2m:lastModifiedTime",
                body::element(&document, "lastModifiedTime").unwrap_or_default()
            ),
            "",
            1,
        )
    };
    for (path, document) in documents() {
        let below = banyan_model::Path::parse(&path["/m2m".len()..]).expect("a path");
        if below.subtree() == SubtreeRoot::SclBase {
            continue;
        }
        if below.segments().len() == 2 {
            ctl(binaries::build(), &["restore", path, "--from", &backup, "--replace"]);
        }
        assert_eq!(unmodified(&scl.shown(path).await), unmodified(document), "{path} of {}", shown.display());
    }
    scl.stop();
}

#[test]
#[ignore = "gate"]
fn data_from_every_release_is_read_unchanged() {
    beside(LIMIT, || async {
        if let Some(dir) = std::env::var_os("PROGRAMS").map(PathBuf::from) {
            let programs = Binaries { node: dir.join("banyan"), edge: dir.join("banyan-edge") };
            match std::env::var("BANYAN_GOLDEN").as_deref() {
                Ok("release") => keep(programs).await,
                Ok("onem2m") => onem2m::keep_resources(&programs).await,
                _ => {}
            }
        }
        let files = std::fs::read_dir(kept()).expect("the directory is there");
        let files = files.map(|file| file.expect("readable").path());
        let releases: Vec<PathBuf> = files.filter(|file| file.with_extension("tar.gz").exists()).collect();
        let releases: BTreeSet<PathBuf> =
            releases.into_iter().filter(|file| file.extension().is_some_and(|end| end == "txt")).collect();
        assert!(!releases.is_empty(), "no release archive was found");
        for shown in releases {
            check(&shown).await;
            check_backup(&shown).await;
        }
        onem2m::check_resources().await;
    });
}
