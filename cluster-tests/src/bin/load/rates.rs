//! `load compare rates`: creates and reads of `latest`, compared with etcd puts and with requests to a no-op HTTP
//! server. The measurements alternate, because the machine's speed changes within a minute.

use std::path::Path;
use std::process::Command;
use std::rc::Rc;
use std::time::{Duration, Instant};

use crate::compare::Options;
use crate::etcd::EtcdCluster;
use crate::observe::ObservedProcesses;
use crate::report::{Row, table};
use crate::turns::{TURN, Turns};
use crate::work::{Container, HttpWorker, Work, set_up};
use cluster_tests::cluster::Cluster;
use cluster_tests::process::{POLL, Process};

/// Measures each connection count and prints the table. Without a cluster, measures only etcd and the no-op server.
pub(super) async fn run(
    options: &Options,
    cluster: Option<&Cluster>,
    dir: &Path,
) -> Result<Vec<Row>, String> {
    let containers: Rc<[Container]> = match cluster {
        Some(cluster) => {
            set_up(&cluster.edges()[0], "rates", options.containers, options.bytes).await?.into()
        }
        None => Rc::from([Container::new("localhost", "/m2m/idle", "/m2m/idle", options.bytes)]),
    };
    let etcd = if options.no_etcd {
        None
    } else {
        let dir = dir.join("etcd");
        std::fs::create_dir_all(&dir).map_err(|error| error.to_string())?;
        Some(EtcdCluster::start(&dir, &[]).await.map_err(|error| error.to_string())?)
    };
    let (idle, address) = do_nothing(dir).await?;
    let observe = |pids, admins| ObservedProcesses { pids, admins };
    let of_idle = observe(vec![idle.id()], Vec::new());
    let of_etcd = observe(etcd.as_ref().map(EtcdCluster::pids).unwrap_or_default(), Vec::new());
    let of_cluster = cluster.map(|cluster| observe(cluster.pids(), cluster.node_admins()));

    let turns = (options.seconds / TURN.as_secs_f64()).ceil().max(1.0);
    let duration = Duration::from_secs_f64(options.seconds / turns);
    let mut rows = Vec::new();
    let mut ratios = Vec::new();
    for (seed, &count) in options.connections.iter().enumerate() {
        let seed = seed as u64 * 1_000;
        let http = |to: &[String], work| HttpWorker::many(to, &containers, work, count, seed);
        let to_idle = |work| http(std::slice::from_ref(&address), work);
        let mut post = Turns::new("do-nothing POST", to_idle(Work::Create), &of_idle);
        let mut get = Turns::new("do-nothing GET", to_idle(Work::Latest), &of_idle);
        let mut put = None;
        if let Some(etcd) = &etcd {
            let workers = etcd.workers(count, options.etcd_channels, options.bytes, seed);
            put = Some(Turns::new("etcd put", workers.map_err(|error| error.to_string())?, &of_etcd));
        }
        let mut banyan = Vec::new();
        if let (Some(cluster), Some(of_cluster)) = (cluster, &of_cluster) {
            let works = [
                ("banyan latest", Work::Latest),
                ("banyan 80% latest", Work::Mix { reads_percent: 80 }),
                ("banyan create", Work::Create),
            ];
            banyan
                .extend(works.map(|(what, work)| Turns::new(what, http(&cluster.edges(), work), of_cluster)));
        }
        for turn in 1..=turns as u64 {
            for idle in [&mut post, &mut get] {
                idle.run_turn(duration).await?;
            }
            if let Some(put) = &mut put {
                put.run_turn(duration).await?;
            }
            for work in &mut banyan {
                work.run_turn(duration).await?;
            }
            eprintln!("{count} connections: turn {turn} of {turns}");
        }
        let get = get.row();
        let put = put.as_ref().map(Turns::row);
        let banyan: Vec<Row> = banyan.iter().map(Turns::row).collect();
        if let [latest, _, create] = &banyan[..] {
            ratios.push(comparison(create, latest, put.as_ref(), &get));
        }
        rows.extend([post.row(), get].into_iter().chain(put).chain(banyan));
    }
    println!("\n{}\n\n{}", table(&rows), ratios.join("\n"));
    Ok(rows)
}

/// Returns the ratios of the cluster's rows to the baselines.
fn comparison(create: &Row, latest: &Row, put: Option<&Row>, get: &Row) -> String {
    let mut line = format!("c={}:", create.connections);
    if let Some(put) = put {
        let cpu = create.cpu_us_per_request.unwrap_or_default() / put.cpu_us_per_request.unwrap_or_default();
        line.push_str(&format!(
            " creates / etcd puts {:.2} (CPU of each {cpu:.2}, p99 {:.2}),",
            create.per_second / put.per_second,
            create.p99_ms / put.p99_ms,
        ));
    }
    line + &format!(" latest / do-nothing GET {:.2}", latest.per_second / get.per_second)
}

/// Starts the no-op server as a separate process, which prints its address on the first line.
async fn do_nothing(dir: &Path) -> Result<(Process, String), String> {
    let mut command = Command::new(std::env::current_exe().map_err(|error| error.to_string())?);
    command.args(["do-nothing", "--listen", "127.0.0.1:0"]);
    let process = Process::start("do-nothing", command, dir).map_err(|error| error.to_string())?;
    let until = Instant::now() + Duration::from_secs(5);
    loop {
        if let Some(address) = process.log().lines().last() {
            return Ok((process, address.to_owned()));
        }
        if Instant::now() > until {
            return Err("the do-nothing server did not start listening within 5 s".to_owned());
        }
        tokio::time::sleep(POLL).await;
    }
}
