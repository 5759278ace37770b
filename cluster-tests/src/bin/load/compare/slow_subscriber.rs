//! `load compare slow-subscriber`: the effect of a subscriber that takes 500 ms to respond.

use std::rc::Rc;
use std::time::{Duration, Instant};

use super::{Options, ROUNDS, all_of, text};
use crate::report::{Row, row, table};
use crate::work::{Container, HttpWorker, Work, limited};
use cluster_tests::body;
use cluster_tests::cluster::Cluster;
use cluster_tests::device::Device;
use cluster_tests::subscriber::Subscriber;

/// Response time of the slow subscriber.
const RESPONSE_DELAY: Duration = Duration::from_millis(500);

/// Compares the producer's median latency on two identical containers, one of which has a subscriber that takes 500 ms
/// to respond. The subscriber then responds immediately and receives the backlog.
pub(super) async fn run(options: &Options, cluster: &Cluster) -> Result<Vec<Row>, String> {
    let edges = cluster.edges();
    let subscriber = Subscriber::start().await;
    subscriber.respond_after(RESPONSE_DELAY);
    let plain = limited(&edges[0], "unwatched", 10_000, options.bytes).await?;
    let watched = limited(&edges[0], "watched", 10_000, options.bytes).await?;
    let owner = watched.path.split("/containers/").next().unwrap_or_default().to_owned();
    let mut device = Device::new([&edges[0]], &owner);
    let collection = format!("{}/contentInstances/subscriptions", watched.path);
    let reply = device
        .create(&collection, &body::subscription("slow", &subscriber.contact("/slow")))
        .await
        .map_err(text)?;
    if reply.status != 201 {
        return Err(format!("POST {collection}: {} {}", reply.status, String::from_utf8_lossy(&reply.body)));
    }
    let containers: [Rc<[Container]>; 2] = [Rc::from([plain]), Rc::from([watched])];
    let banyan = all_of(cluster);
    let mut rows = Vec::new();
    let mut medians = [0.0; 2];
    for round in 0..ROUNDS {
        for which in if round % 2 == 0 { [0, 1] } else { [1, 0] } {
            let mut workers = HttpWorker::many(&edges, &containers[which], Work::Create, 16, round as u64);
            let what = ["create, no subscriber", "create, slow subscriber"][which];
            let (row, measurement) = row(what, &mut workers, &banyan, options.duration()).await?;
            medians[which] += measurement.quantile_ms(0.5) / ROUNDS as f64;
            rows.push(row);
        }
    }
    let notified = subscriber.received("/slow").len();
    println!(
        "\n{}\n\nproducer's p50 with / without the slow subscriber = {:.2}; {notified} notifications delivered",
        table(&rows),
        medians[1] / medians[0]
    );
    if notified == 0 {
        return Err("the slow subscriber received no notification, so the results are invalid".to_owned());
    }
    subscriber.respond_after(Duration::ZERO);
    let start = Instant::now();
    let mut late_notifies = 0;
    let mut newest = start;
    while newest.elapsed() < RESPONSE_DELAY * 4 {
        tokio::time::sleep(Duration::from_millis(10)).await;
        let received = subscriber.received("/slow").len() - notified;
        if received > late_notifies {
            (late_notifies, newest) = (received, Instant::now());
        }
    }
    println!(
        "{late_notifies} queued notifications were delivered in {:.2} s once the subscriber responded immediately",
        (newest - start).as_secs_f64()
    );
    Ok(rows)
}
