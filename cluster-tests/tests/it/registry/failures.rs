//! Leaders and edges are killed during an import, a block, a preset and a campaign. No device is skipped, updated twice
//! or accepted after its block, and every change has its audit record.

use std::process::Stdio;
use std::time::Duration;

use banyan_testkit::wait::eventually;
use cluster_tests::binaries;
use cluster_tests::cluster::Cluster;
use cluster_tests::cwmp_box::{CwmpBox, Effect};
use cluster_tests::file_server::FileServer;
use futures_util::future::join_all;
use serde_json::Value;
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use super::{
    LIMIT, TIMEOUT, column, config, connect, ctl, import, import_command, log_entries, numbered, tr069,
    try_ctl, until_listed, until_preset,
};
use crate::support::{beside, busy, cluster};

#[test]
#[ignore = "extended: large-clusters"]
fn an_import_and_blocks_survive_kills() {
    beside(LIMIT, || async {
        let mut cluster = cluster(config(3)).await;
        let names = numbered("plug", 10_000);
        let command = import_command(&cluster, "mqtt", &names);
        let before = log_entries(&cluster).await;
        let mut importing = spawn_ctl(&cluster, &command, 0);
        while log_entries(&cluster).await < before + 10.0 {
            sleep(Duration::from_millis(5)).await;
        }
        let leader = cluster.leader("/m2m/scls/plug-09999").await;
        assert!(importing.try_wait().unwrap().is_none(), "the import is still running");
        restart(&mut cluster, leader).await;
        if !importing.wait().await.unwrap().success() {
            until_done(&cluster, &command).await;
        }
        assert_eq!(until_done(&cluster, &command).await["unchanged"], names.len());
        let audit = &ctl(&cluster, "audit").await["records"];
        let audited = audit.as_array().unwrap().iter().map(|record| record["device_count"].as_u64().unwrap());
        assert_eq!(audited.sum::<u64>(), 10_000, "each device is added once: {audit}");

        // The first victim stores the block, and the second distributes it to the edges.
        for (round, name) in names[..2].iter().enumerate() {
            let mut connection = eventually(TIMEOUT, async || connect(&cluster, 0, name).await).await;
            let victim = if round == 0 {
                cluster.leader(&format!("/m2m/scls/{name}")).await
            } else {
                cluster.leader_of_keys().await
            };
            let block = format!("device block {name}");
            let mut blocking = spawn_ctl(&cluster, &block, (victim + 1) % 3);
            sleep(Duration::from_millis((banyan_testkit::form::seed() >> round) % 100)).await;
            cluster.kill_edge(1);
            restart(&mut cluster, victim).await;
            if !blocking.wait().await.unwrap().success() {
                until_done(&cluster, &block).await;
            }
            timeout(TIMEOUT, connection.receive()).await.expect("the connection closes").unwrap_err();
            for edge in 0..2 {
                eventually(TIMEOUT, async || connect(&cluster, edge, &names[2]).await).await;
                connect(&cluster, edge, name).await.unwrap_err();
            }
            let audit = ctl(&cluster, &format!("audit --device {name}")).await;
            assert_eq!(column(&audit["records"], "action"), ["device block", "device import"]);
        }
    });
}

#[test]
#[ignore = "extended: large-clusters"]
fn a_preset_and_a_campaign_survive_kills() {
    const COUNT: usize = 40;
    busy(LIMIT, || async {
        let mut cluster = cluster(config(3)).await;
        let names = numbered("box", COUNT);
        import(&cluster, "tr069", &names).await;
        let device = |(number, name): (usize, &String)| CwmpBox::new(tr069(&cluster, number % 2, name));
        let devices: Vec<CwmpBox> = names.iter().enumerate().map(device).collect();
        let files = FileServer::start().await;
        files.put("/firmware", "2.0\n");
        let interval = "Device.ManagementServer.PeriodicInformInterval";
        ctl(&cluster, &format!("preset put often --where protocol=tr069 {interval}=5")).await;
        ctl(&cluster, &format!("device label {} pilot=no", names[0])).await;
        tokio::select! {
            _ = join_all(devices.iter().map(CwmpBox::run)) => {}
            () = async {
                eventually(TIMEOUT, async || {
                    devices.iter().find(|device| device.value(interval).unwrap() == "5").ok_or("no device has the value")
                })
                .await;
                let leader = cluster.leader("/m2m/scls/box-00001").await;
                cluster.kill_edge(0);
                restart(&mut cluster, leader).await;
                until_preset(&cluster, "often", "in_sync", COUNT).await;

                let start = format!(
                    "campaign start fw-2 --where firmware=1.0 --where pilot!=no --expect firmware=2.0 --at-once 8 \
                     --stages 10,100 --command download url={}",
                    files.url("/firmware")
                );
                ctl(&cluster, &start).await;
                until_campaign(&cluster, |progress| progress["succeeded"].as_u64() >= Some(4)).await;
                let leader = cluster.leader("/m2m/scls/mgmtObjs/fw-2").await;
                cluster.kill_edge(1);
                restart(&mut cluster, leader).await;
                let progress = until_campaign(&cluster, |progress| progress["state"] != "running").await;
                assert!(progress["state"] == "finished" && progress["succeeded"] == COUNT - 1, "{progress}");
            } => {}
        }
        let downloads = |device: &CwmpBox| {
            device.effects().iter().filter(|effect| matches!(effect, Effect::Downloaded(_))).count()
        };
        assert_eq!(devices.iter().map(downloads).collect::<Vec<_>>(), [&[0][..], &[1; COUNT - 1]].concat());
        assert!(devices.iter().all(|device| device.value(interval).unwrap() == "5"));
        until_listed(&cluster, "--where firmware!=2.0", &[&names[0]]).await;
        let audit = &ctl(&cluster, "audit").await["records"];
        assert_eq!(
            column(audit, "action"),
            ["create", "device label", "preset put", "device import"],
            "{audit}"
        );
    });
}

fn spawn_ctl(cluster: &Cluster, command: &str, node: usize) -> Child {
    let mut process = Command::from(binaries::banyan());
    process.arg("ctl").args(command.split_whitespace()).args(["--node", cluster.node_rpc(node)]);
    process.stdout(Stdio::null()).kill_on_drop(true).spawn().expect("the binary can be run")
}

/// Kills a node, and starts everything that is not running.
async fn restart(cluster: &mut Cluster, node: usize) {
    cluster.kill_node(node);
    sleep(Duration::from_secs(2)).await;
    cluster.start_all();
    cluster.wait_ready().await;
}

/// Repeats a command until it succeeds, as an operator would.
async fn until_done(cluster: &Cluster, command: &str) -> Value {
    eventually(TIMEOUT, async || try_ctl(cluster, command).await).await
}

async fn until_campaign(cluster: &Cluster, is_wanted: impl Fn(&Value) -> bool) -> Value {
    eventually(2 * TIMEOUT, async || match try_ctl(cluster, "campaign show fw-2").await? {
        progress if is_wanted(&progress) => Ok(progress),
        progress => Err(progress.to_string()),
    })
    .await
}
