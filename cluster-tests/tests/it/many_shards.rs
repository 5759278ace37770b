//! A cluster may have more shards than an edge may have requests in flight.

use std::process::Command;
use std::time::{Duration, Instant};

use cluster_tests::body;
use cluster_tests::cluster::{Config, free_ports};
use cluster_tests::process::Process;

use crate::support::{beside, cluster, expect, wait_for_listener};

#[test]
fn an_edge_with_an_in_flight_limit_below_the_shard_count_reaches_other_scls() {
    beside(Duration::from_secs(150), || async {
        let environment = vec![("BANYAN_EDGE_LIMITS__IN_FLIGHT_MAX", "8".to_owned())];
        let cluster = cluster(Config { edges: 1, shards: 12, environment, ..Config::default() }).await;
        let mut device = cluster.device("/m2m/scls/gw");
        // The edge must query every shard to establish that an SCL does not exist.
        expect("an unknown SCL", 404, device.retrieve("/gw/applications").await);

        let address = format!("127.0.0.1:{}", free_ports(1)[0]);
        let mut command = Command::new(env!("CARGO_BIN_EXE_load"));
        command.args(["do-nothing", "--listen", &address]);
        let gateway = Process::start("gateway", command, cluster.folder()).expect("the process starts");
        wait_for_listener(&gateway, &address).await;
        let base = format!("http://{address}/m2m");
        expect("register", 201, device.create("/m2m/scls", &body::scl("gw", &base)).await);
        let start = Instant::now();
        for round in 0..3 {
            for target in ["/gw/applications", &format!("{base}/applications")] {
                expect(&format!("{target}, {round}"), 200, device.retrieve(target).await);
            }
        }
        println!("six requests to another SCL took {:?}", start.elapsed());
    });
}
