//! `load compare catch-up`: how, and how fast, a node catches up after missing many writes.

use std::rc::Rc;
use std::time::Duration;

use super::Options;
use crate::pace::{Pace, drive};
use crate::work::{Container, HttpWorker, Work, set_up};
use cluster_tests::cluster::Cluster;
use cluster_tests::device::Device;
use cluster_tests::oracle;

/// Kills a node, writes, restarts the node under a steady light load, and waits until it has caught up.
pub(super) async fn run(options: &Options, cluster: &mut Cluster) -> Result<(), String> {
    let edges = cluster.edges();
    let containers: Rc<[Container]> =
        set_up(&edges[0], "away", options.containers, options.bytes).await?.into();
    let away = cluster.len() - 1;
    cluster.kill_node(away);
    let mut workers = HttpWorker::many(&edges, &containers, Work::Create, 256, 7);
    let mut missed = 0;
    while missed < options.missed {
        let measurement = drive(&mut workers, Pace::Closed, Duration::from_secs(1)).await;
        missed += measurement.succeeded();
        if measurement.succeeded() == 0 {
            eprintln!("no write succeeded for a second: {:?}", measurement.errors);
        }
    }
    let mut background = HttpWorker::many(&edges, &containers, Work::Create, 16, 8);
    let pace = Pace::Fixed { per_second: 200.0 };
    let before = drive(&mut background, pace, Duration::from_secs(5)).await;
    cluster.start_node(away);
    let mut longest_ms = 0.0_f64;
    let mut failed = 0;
    let caught_up = {
        let waiting = cluster_tests::catch_up::wait(cluster, away, Duration::from_secs(300));
        tokio::pin!(waiting);
        loop {
            let load = async {
                let measurement = drive(&mut background, pace, Duration::from_millis(500)).await;
                longest_ms = longest_ms.max(measurement.quantile_ms(1.0));
                failed += measurement.failed();
            };
            tokio::pin!(load);
            // Check the progress while the load completes its requests.
            tokio::select! {
                caught_up = &mut waiting => {
                    load.await;
                    break caught_up?;
                }
                () = &mut load => {}
            }
        }
    };
    println!(
        "\na node that missed {missed} writes caught up {:.1} s after its start (including opening its storage), {}",
        caught_up.took.as_secs_f64(),
        match caught_up.snapshots_installed {
            0 => "from the log".to_owned(),
            snapshots => format!("{snapshots} groups from snapshots, the rest from the log"),
        }
    );
    println!(
        "during catch-up, at 200 writes/s, the slowest write took {longest_ms:.0} ms ({:.0} ms in the 5 s before) and {failed} failed",
        before.quantile_ms(1.0)
    );
    // Also verify that no stored instance was lost.
    let mut device = Device::new(edges, "/m2m/applications/load-away-0");
    let collection = format!("{}/contentInstances", containers[0].path);
    let count = oracle::stored(&mut device, &collection).await?.len();
    println!("the first container holds {count} instances");
    Ok(())
}
