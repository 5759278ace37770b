//! The link between a gateway and its NSCL is cut. Application requests to the other side are accepted, stored, and
//! delivered exactly once and in order after the link is repaired, even if a process was killed in the meantime.
//!
//! `BANYAN_CUT_SECONDS` sets the duration of the cut (20). The test needs root and network namespaces, and is skipped
//! if they are not available.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use banyan_model::{Entity, deferred};
use cluster_tests::binaries;
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::{Device, Reply};
use cluster_tests::network::{Cut, Namespace};
use cluster_tests::process::Process;
use cluster_tests::repeat::value_of;
use cluster_tests::subscriber::contents;

use crate::gateway_support::{
    WITHIN, import_node, key_settings, register, root_key, secure_settings, share_container, start_process,
    wait_online,
};
use crate::support::{cluster, expect, waiting};

/// Timeout from the repair until all requests have arrived. The actual time is printed.
const ARRIVED_WITHIN: Duration = Duration::from_secs(240);
const ID: &str = "gw-cut";
const URI: &str = "http://gw-cut.example.com";
const PORT: u16 = 8080;
/// Two applications on each side send requests to the other side, because order is kept separately for each.
const METERS: [&str; 2] = ["meter-0", "meter-1"];
const READERS: [&str; 2] = ["reader-0", "reader-1"];
/// Number of requests of each application during the cut.
const REQUESTS: u32 = 20;

/// The process that is killed during the cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KilledProcess {
    Nobody,
    Gateway,
    /// The node that leads the shard with the first reader's requests.
    Leader,
}

#[test]
#[ignore = "extended: gateways"]
fn requests_sent_while_the_link_is_down_arrive_once_and_in_order() {
    cut_link(Cut::Down, KilledProcess::Nobody);
}

#[test]
#[ignore = "extended: gateways"]
fn requests_sent_while_packets_are_dropped_arrive_once_and_in_order() {
    cut_link(Cut::Silent, KilledProcess::Nobody);
}

#[test]
#[ignore = "extended: gateways"]
fn requests_sent_while_the_link_is_down_survive_a_gateway_crash() {
    cut_link(Cut::Down, KilledProcess::Gateway);
}

#[test]
#[ignore = "extended: gateways"]
fn requests_sent_while_packets_are_dropped_survive_a_leader_crash() {
    cut_link(Cut::Silent, KilledProcess::Leader);
}

fn cut_link(cut: Cut, killed: KilledProcess) {
    let lasts = Duration::from_secs(value_of("BANYAN_CUT_SECONDS", 20));
    waiting(lasts + Duration::from_secs(420), || async move {
        match Namespace::new() {
            Ok(place) => run(place, cut, killed, lasts).await,
            Err(why) => banyan_testkit::skip::report("namespaces", why),
        }
    });
}

async fn run(mut place: Namespace, cut: Cut, killed: KilledProcess, lasts: Duration) {
    let config = Config {
        keys: true,
        mid_address: place.wan_address(),
        log: "info,banyan::delivery=debug".to_owned(),
        ..Config::default()
    };
    let mut nscl = cluster(config).await;
    import_node(&nscl, ID, root_key()).await;
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut gateway = Gateway::start(dir.path(), &place, &nscl);
    wait_online(&gateway.process, ID, &nscl).await;
    prepare(&gateway, &nscl).await;

    place.cut(cut);
    let start = Instant::now();
    let mut senders = senders(&gateway, &nscl);
    let mut accepted = 0;
    for number in 0..REQUESTS {
        let due = start + lasts * number / REQUESTS;
        tokio::time::sleep_until(due.into()).await;
        if number == REQUESTS / 2 {
            match killed {
                KilledProcess::Nobody => {}
                KilledProcess::Gateway => {
                    gateway.process.kill().expect("a child can be killed");
                    gateway = Gateway::start(dir.path(), &place, &nscl);
                }
                KilledProcess::Leader => {
                    let entity = Entity(format!("/m2m/applications/{}", READERS[0]));
                    let leader = nscl.leader(&deferred::home(&entity).path().to_string()).await;
                    nscl.kill_node(leader);
                    nscl.start_node(leader);
                }
            }
        }
        for sender in &mut senders {
            sender.is_accepted(number, &gateway).await;
            accepted += 1;
        }
    }
    tokio::time::sleep_until((start + lasts).into()).await;
    for sender in &mut senders {
        let reply = sender.send(0).await.expect("a response");
        assert_eq!(reply.status, 202, "{} has an answer during the cut: {}", sender.name, reply.text());
    }
    assert_ctl_lists_stored_requests(&nscl);
    let before = arrived(&gateway, &nscl).await.values().map(Vec::len).sum::<usize>();
    assert_eq!(before, 0, "nothing crosses a link that is cut");
    place.repair();
    let mended = Instant::now();

    let mut last = [Duration::ZERO; 2];
    loop {
        let arrived = arrived(&gateway, &nscl).await;
        for (side, names) in [METERS, READERS].iter().enumerate() {
            let count: usize = names.iter().filter_map(|name| arrived.get(*name)).map(Vec::len).sum();
            if last[side].is_zero() && count >= names.len() * REQUESTS as usize {
                last[side] = mended.elapsed();
            }
        }
        if last.iter().all(|last| !last.is_zero()) {
            break;
        }
        let counts: BTreeMap<_, _> = arrived.iter().map(|(name, all)| (name, all.len())).collect();
        assert!(mended.elapsed() < ARRIVED_WITHIN, "arrived so far: {counts:?}\n{}", gateway.process.log());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    eprintln!(
        "cut {cut:?}, killed {killed:?}: at the NSCL after {:?}, at the gateway after {:?}",
        last[0], last[1]
    );
    for sender in &mut senders {
        for number in 0..REQUESTS {
            sender.is_done(number, mended).await;
        }
    }
    // Wait for duplicates: an unacknowledged message is redelivered after ten seconds.
    tokio::time::sleep(Duration::from_secs(12)).await;
    let arrived = arrived(&gateway, &nscl).await;
    let expected = |name: &str| (0..REQUESTS).map(|number| said(name, number)).collect::<Vec<_>>();
    let all = METERS.iter().chain(&READERS).map(|name| ((*name).to_owned(), expected(name)));
    assert_eq!(arrived, all.collect(), "exactly once, in order per sender\n{}", gateway.process.log());
    let count: usize = arrived.values().map(Vec::len).sum();
    eprintln!(
        "cut {cut:?} for {} s, killed {killed:?}: accepted {accepted}, arrived {count}; last at the NSCL {:.1} s after the \
         end of the cut, last at the gateway {:.1} s",
        lasts.as_secs(),
        last[0].as_secs_f64(),
        last[1].as_secs_f64(),
    );
}

/// Checks that `banyan ctl` shows the stored requests, whichever node it uses.
fn assert_ctl_lists_stored_requests(nscl: &Cluster) {
    let mut ctl = binaries::banyan();
    let output = ctl.args(["ctl", "saf", "--node", &nscl.node_rpcs()[0]]).output().expect("ctl runs");
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{stdout}{}", String::from_utf8_lossy(&output.stderr));
    for name in READERS {
        let expected = [format!("/{ID}"), application(name), "3".to_owned(), REQUESTS.to_string()];
        let is_it = |line: &&str| line.split_whitespace().take(4).eq(expected.iter().map(String::as_str));
        assert_eq!(stdout.lines().filter(is_it).count(), 1, "{expected:?} in\n{stdout}");
    }
    eprintln!("{stdout}");
}

/// Returns the contents that have arrived, by sender, in stored order.
async fn arrived(gateway: &Gateway, nscl: &Cluster) -> BTreeMap<String, Vec<String>> {
    let mut all: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (mut owner, container) in [
        (nscl.device(&application(READERS[0])), inbox(READERS[0])),
        (gateway.device(&application(METERS[0])), inbox(METERS[0])),
    ] {
        let read = expect("read", 200, owner.retrieve(&container).await);
        for content in contents(read.text()) {
            let name = content.split(' ').next().unwrap_or_default().to_owned();
            all.entry(name).or_default().push(content);
        }
    }
    all
}

fn application(name: &str) -> String {
    format!("/m2m/applications/{name}")
}

/// Returns the container of the first application on each side, which receives the requests from the other side.
fn inbox(name: &str) -> String {
    format!("/m2m/applications/{name}/containers/inbox/contentInstances")
}

fn said(name: &str, number: u32) -> String {
    format!("{name} says {number}")
}

/// An application that sends requests to the other side.
struct Sender {
    name: &'static str,
    device: Device,
    target: String,
}

fn senders(gateway: &Gateway, nscl: &Cluster) -> Vec<Sender> {
    let at_nscl = format!("http://{}{}", nscl.edges()[0], inbox(READERS[0]));
    let at_gateway = format!("/{ID}{}", inbox(METERS[0]).trim_start_matches("/m2m"));
    let meters = METERS.map(|name| Sender {
        name,
        device: gateway.device(&application(name)),
        target: at_nscl.clone(),
    });
    let readers = READERS.map(|name| Sender {
        name,
        device: nscl.device(&application(name)),
        target: at_gateway.clone(),
    });
    meters.into_iter().chain(readers).collect()
}

impl Sender {
    async fn send(&mut self, number: u32) -> Result<Reply, cluster_tests::http::Error> {
        let instance = body::content_instance(None, &said(self.name, number));
        let id = format!("{}-{number}", self.name);
        let headers = [
            ("content-type", "application/xml"),
            ("X-etsi-correlationID", id.as_str()),
            ("X-etsi-rcat", "3"),
            ("X-etsi-trpdt", "PT1H"),
        ];
        self.device.request("POST", &self.target, &headers, instance.as_bytes()).await
    }

    /// Retries a request until it is accepted, as a device would if its gateway or edge did not respond.
    async fn is_accepted(&mut self, number: u32, gateway: &Gateway) {
        let start = Instant::now();
        loop {
            let reply = self.send(number).await;
            if reply.as_ref().is_ok_and(|reply| reply.status == 202) {
                return;
            }
            let last = reply.map(|reply| (reply.status, String::from_utf8_lossy(&reply.body).into_owned()));
            assert!(start.elapsed() < WITHIN, "{} {number}: {last:?}\n{}", self.name, gateway.process.log());
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Repeats a request until its response is available.
    async fn is_done(&mut self, number: u32, mended: Instant) {
        loop {
            match self.send(number).await {
                Ok(reply) if reply.status == 201 => return,
                Ok(reply) if reply.status != 202 => {
                    panic!("{} {number}: {} {}", self.name, reply.status, reply.text())
                }
                // An idle connection may have been closed.
                _ => assert!(mended.elapsed() < ARRIVED_WITHIN, "{} {number} has no answer", self.name),
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Creates applications on both sides. The first application on each side has a container in which the other side's
/// applications may create instances.
async fn prepare(gateway: &Gateway, nscl: &Cluster) {
    let nscl_uri = format!("http://{}", nscl.edges()[0]);
    let sides: [(_, [&str; 2], [&str; 2], &str); 2] = [
        (
            Box::new(|from: &str| gateway.device(from)) as Box<dyn Fn(&str) -> Device>,
            METERS,
            READERS,
            &nscl_uri,
        ),
        (Box::new(|from: &str| nscl.device(from)), READERS, METERS, URI),
    ];
    for (device, own, others, at) in sides {
        for name in own {
            register(device(&application(name))).await;
        }
        let holders = others.map(|name| format!("{at}{}", application(name)));
        let mut owner = device(&application(own[0]));
        share_container(&mut owner, "inbox", &["CREATE"], &[&holders[0], &holders[1]]).await;
    }
}

struct Gateway {
    dia: String,
    process: Process,
}

impl Gateway {
    fn start(dir: &Path, place: &Namespace, nscl: &Cluster) -> Gateway {
        let dia = format!("{}:{PORT}", place.lan_address());
        let settings = secure_settings(ID, dir, &dia, nscl) + &key_settings(dir);
        Gateway { dia, process: start_process(place.command(&binaries::build().node), dir, &settings) }
    }

    fn device(&self, from: &str) -> Device {
        Device::new([self.dia.clone()], from).with_timeout(Duration::from_secs(12))
    }
}
