//! `load compare flat`: shows whether the cost of creates and reads depends on the number of instances in a container.

use std::rc::Rc;
use std::time::{Duration, Instant};

use super::{Options, ROUNDS, all_of, text};
use crate::pace::{Pace, drive};
use crate::report::{Row, row, table};
use crate::work::{Container, HttpWorker, Work, limited};
use cluster_tests::body;
use cluster_tests::cluster::Cluster;
use cluster_tests::device::Device;

const CONNECTIONS: usize = 64;

/// Compares full containers: each create evicts an instance, so both keep their size while they are measured.
pub(super) async fn run(options: &Options, cluster: &Cluster) -> Result<Vec<Row>, String> {
    let [small, large] = options.instances[..] else {
        return Err("--instances requires two numbers, such as 1000,500000".to_owned());
    };
    let edges = cluster.edges();
    let mut containers: Vec<Rc<[Container]>> = Vec::new();
    for instances in [small, large] {
        containers.push(full(&edges, instances, options.bytes).await?);
    }
    let banyan = all_of(cluster);
    let mut rows = Vec::new();
    let mut ratios = Vec::new();
    for (name, work) in [("create", Work::Create), ("latest", Work::Latest)] {
        let mut rate = [0.0; 2];
        for round in 0..ROUNDS {
            // Alternate the order, so that drift in the host's speed favors neither container.
            for which in if round % 2 == 0 { [0, 1] } else { [1, 0] } {
                let mut workers =
                    HttpWorker::many(&edges, &containers[which], work, CONNECTIONS, round as u64);
                let what = format!("{name}, {} instances", [small, large][which]);
                let (row, _) = row(&what, &mut workers, &banyan, options.duration()).await?;
                rate[which] += row.per_second / ROUNDS as f64;
                rows.push(row);
            }
        }
        ratios.push(format!("{name}: {large} / {small} instances = {:.2}", rate[1] / rate[0]));
    }
    println!("\n{}\n\n{}", table(&rows), ratios.join("\n"));
    Ok(rows)
}

/// Returns a container that is filled to its maxNrOfInstances.
pub(super) async fn full(edges: &[String], instances: u64, bytes: usize) -> Result<Rc<[Container]>, String> {
    let container = limited(&edges[0], &format!("full-{instances}"), instances, bytes).await?;
    let path = container.path.clone();
    let container: Rc<[Container]> = Rc::from([container]);
    let mut workers = HttpWorker::many(edges, &container, Work::Create, 256, instances);
    let start = Instant::now();
    loop {
        let count = number_of_instances(&edges[0], &path).await?;
        if count >= instances {
            break;
        }
        if start.elapsed() > Duration::from_secs(900) {
            return Err(format!("{path} holds {count} of {instances} instances after 15 minutes"));
        }
        drive(&mut workers, Pace::Closed, Duration::from_secs(1)).await;
    }
    eprintln!("{path} holds {instances} instances after {:?}", start.elapsed());
    Ok(container)
}

/// Reads currentNrOfInstances of a container by partial addressing; the whole collection would include every instance.
async fn number_of_instances(edge: &str, container: &str) -> Result<u64, String> {
    let owner = container.split("/containers/").next().unwrap_or_default();
    let mut device = Device::new([edge], owner);
    let path = format!("{container}/contentInstances/currentNrOfInstances");
    let reply = device.retrieve(&path).await.map_err(text)?;
    body::element(&String::from_utf8_lossy(&reply.body), "currentNrOfInstances")
        .and_then(|number| number.trim().parse().ok())
        .ok_or_else(|| format!("GET {path}: {} {}", reply.status, String::from_utf8_lossy(&reply.body)))
}
