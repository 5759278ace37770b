//! A campaign over devices that connect once in each simulated day, and cannot be woken (docs/campaigns.md).

use std::cell::Cell;
use std::fmt::Write as _;
use std::fs;
use std::time::{Duration, Instant};

use banyan_testkit::wait::eventually;
use cluster_tests::cwmp_box::{self, CwmpBox, Effect, Event, Quirks};
use cluster_tests::fault::Signal;
use cluster_tests::file_server::FileServer;
use cluster_tests::reference::{Installation, Options, TIMEOUT, Tunnel};
use cluster_tests::repeat::value_of;
use futures_util::{StreamExt, stream};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::failover::ctl_json;
use crate::support::busy;

const LOGIN: &str = "sixteen-byte-key";
/// Number of concurrent sessions: one for every 20 devices, up to this limit.
const SESSIONS_MAX: usize = 128;
/// Number of shards that are split while they have running devices.
const SPLITS: usize = 3;

/// Repeats a session until it succeeds, as a device does when its edge fails or is overloaded.
async fn session(device: &CwmpBox, mut events: Vec<Event>) {
    let until = Instant::now() + 2 * TIMEOUT;
    while let Err(error) = device.session(events.drain(..)).await {
        assert!(Instant::now() < until, "{error}");
        sleep(Duration::from_millis(500)).await;
    }
}

/// Executes the commands that a device has received, and reports their results.
async fn execute(device: &CwmpBox) {
    let events = device.act().await;
    if !events.is_empty() {
        session(device, events).await;
    }
}

fn downloads(device: &CwmpBox) -> usize {
    device.effects().iter().filter(|effect| matches!(effect, Effect::Downloaded(_))).count()
}

/// Runs `act` for each device, and counts the finished devices in `done`.
async fn for_each(devices: &[CwmpBox], what: &str, done: &Cell<usize>, act: impl AsyncFn(&CwmpBox)) {
    let start = Instant::now();
    let run = async |device| {
        act(device).await;
        done.set(done.get() + 1);
        if done.get().is_multiple_of(devices.len().div_ceil(20)) {
            eprintln!("{what}: {} devices after {:.0?}", done.get(), start.elapsed());
        }
    };
    stream::iter(devices).for_each_concurrent((devices.len() / 20).clamp(1, SESSIONS_MAX), run).await;
}

async fn until_campaign(site: &Installation, expected: Value) {
    eventually(5 * TIMEOUT, async || {
        let shown = ctl_json(site, "campaign show update");
        let mut values = expected.as_object().expect("an object").iter();
        if values.all(|(key, value)| shown[key] == *value) {
            Ok(())
        } else {
            Err(format!("{expected}: {shown}"))
        }
    })
    .await;
    // Each node fetches the campaigns once a second.
    sleep(Duration::from_secs(2)).await;
}

#[test]
#[ignore = "extended: large-clusters"]
fn a_campaign_reaches_each_sleeping_device_at_its_first_contact_while_leaders_and_edges_are_killed() {
    let count = usize::try_from(value_of("BANYAN_CAMPAIGN_DEVICES", 300)).expect("a number of devices");
    busy(Duration::from_secs(400 + count as u64 / 2), || async {
        let mut site = Installation::init(Options::default()).await;
        site.start_cluster().await;
        let names: Vec<String> = (0..count).map(|number| format!("box-{number:06}")).collect();
        let mut file = "name,password\n".to_owned();
        names.iter().for_each(|name| writeln!(file, "{name},{LOGIN}").unwrap());
        fs::write(site.path("devices.csv"), file).unwrap();
        assert_eq!(ctl_json(&site, "device import devices.csv --protocol tr069")["added"], count);
        let tunnels = [Tunnel::open(&site.edges[0], 7547).await, Tunnel::open(&site.edges[1], 7547).await];
        let device = |(name, tunnel): (&String, &Tunnel)| {
            CwmpBox::new(cwmp_box::Config {
                edge: tunnel.address.to_string(),
                serial: name.clone(),
                user: name.clone(),
                password: LOGIN.to_owned(),
                // Digest would be a quarter of the simulator's CPU time.
                habits: Quirks { basic: true, ..Quirks::default() },
                ..cwmp_box::Config::default()
            })
        };
        let devices: Vec<CwmpBox> = names.iter().zip(tunnels.iter().cycle()).map(device).collect();
        let files = FileServer::start().await;
        files.put("/firmware", "2.0\n");
        site.ctl(&format!(
            "campaign start update --where protocol=tr069 --stages 10,100 --minutes 1500 --expect firmware=2.0 \
             --command download url={}",
            files.url("/firmware")
        ));
        until_campaign(&site, json!({ "devices": count, "stage": 10 })).await;

        let entries = async || site.nodes[0].metrics().await.sum("banyan_log_batch_entries_sum").unwrap();
        let before = entries().await;
        sleep(Duration::from_secs(5)).await;
        let written = entries().await - before;
        assert!(written < 50.0, "{written} log entries while all devices wait");

        // Only the first stage is open during the first day, because its results arrive at the end of that day.
        let boot = async |device: &CwmpBox| session(device, vec!["1 BOOT".into()]).await;
        for_each(&devices, "first day", &Cell::new(0), boot).await;
        // A split separates running devices from their tally.
        let status = ctl_json(&site, "status");
        let shards =
            status["groups"].as_array().unwrap().iter().filter(|group| group["first_slot"].is_string());
        for shard in shards.take(SPLITS) {
            site.ctl(&format!("shard split {} --wait-s 300", shard["group"]));
        }
        for_each(&devices, "first stage", &Cell::new(0), execute).await;
        let first_stage: usize = devices.iter().map(downloads).sum();
        assert!(first_stage.abs_diff(count / 10) <= count / 100, "{first_stage} devices in the first stage");
        until_campaign(&site, json!({ "succeeded": first_stage, "stage": 100 })).await;

        let contact = async |device: &CwmpBox| {
            session(device, vec!["2 PERIODIC".into()]).await;
            execute(device).await;
        };
        let done = Cell::new(0);
        let kills = async {
            let nodes = site.nodes.len();
            for (kill, node) in site.nodes.iter_mut().enumerate() {
                while done.get() < count * (kill + 1) / (nodes + 2) {
                    sleep(Duration::from_millis(50)).await;
                }
                let leaders = node.metrics().await.by_label("banyan_groups", "role")["Leader"];
                assert!(leaders > 0.0, "the node leads no shard");
                eprintln!("killing an edge and the leader of {leaders} groups after {} devices", done.get());
                tokio::join!(node.restart(Signal::Kill), site.edges[kill % 2].restart(Signal::Kill));
            }
        };
        tokio::join!(for_each(&devices, "second day", &done, contact), kills);

        let counts = names.iter().zip(devices.iter().map(downloads));
        assert_eq!(counts.filter(|(_, downloads)| *downloads != 1).collect::<Vec<_>>(), []);
        until_campaign(&site, json!({ "state": "finished", "succeeded": count, "failed": 0 })).await;
    });
}
