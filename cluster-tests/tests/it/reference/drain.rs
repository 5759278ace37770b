//! A stopping edge closes its MQTT connections one after another, and its devices move to the other edge (docs/operations.md).

use std::fs;
use std::time::Duration;

use banyan_testkit::wait::eventually;
use cluster_tests::fault::{self, Signal};
use cluster_tests::mqtt::{Connection, QoS};
use cluster_tests::reference::{Installation, Options, TIMEOUT, Tunnel};
use serde_json::Value;
use tokio::time::{Instant, sleep_until};

use super::failover::ctl_json;
use super::histories::LEADERS_SETTLED_AFTER;
use crate::support::beside;

const DEVICES: usize = 400;
const LOGIN: &str = "sixteen-byte-key";

async fn until_all_are_online(site: &Installation) {
    eventually(TIMEOUT, async || match ctl_json(site, "device list --online")["devices"].as_array() {
        Some(online) if online.len() == DEVICES => Ok(()),
        online => Err(format!("{:?} devices are online", online.map(Vec::len))),
    })
    .await;
}

#[test]
#[ignore = "extended: large-clusters"]
fn the_devices_of_a_stopping_edge_move_gradually_and_are_online_afterward() {
    beside(Duration::from_secs(300), || async {
        let mut site = Installation::init(Options::default()).await;
        site.start_cluster().await;
        let settled_at = Instant::now() + LEADERS_SETTLED_AFTER;
        let names: Vec<String> = (0..DEVICES).map(|number| format!("plug-{number}")).collect();
        let lines: String = names.iter().flat_map(|name| [name, ",", LOGIN, "\n"]).collect();
        fs::write(site.path("devices.csv"), format!("name,password\n{lines}")).unwrap();
        site.ctl("device import devices.csv --protocol mqtt");
        let tunnels = [Tunnel::open(&site.edges[0], 8883).await, Tunnel::open(&site.edges[1], 8883).await];
        let [stopping, staying] = tunnels.each_ref().map(|tunnel| tunnel.address.to_string());
        let mut connections = Vec::new();
        for name in &names {
            connections.push(Connection::log_in(&stopping, name, LOGIN).await.unwrap());
        }
        sleep_until(settled_at).await;
        until_all_are_online(&site).await;

        fault::send(site.edges[0].pid().unwrap(), Signal::Terminate).unwrap();
        connections[0].receive().await.expect_err("the oldest connection is closed");
        connections[DEVICES - 1]
            .publish("power", "21.5", QoS::AtLeastOnce)
            .await
            .expect("the newest is served");
        assert!(site.edges[0].readiness().await.is_err_and(|why| why.contains("stopping")));
        Connection::log_in(&stopping, &names[0], LOGIN).await.expect_err("the port is closed");
        for (name, connection) in names.iter().zip(&mut connections) {
            connection.receive().await.expect_err("each connection is closed");
            *connection = Connection::log_in(&staying, name, LOGIN).await.unwrap();
        }
        assert_eq!(site.edges[0].wait_for_exit().await, Some(0));

        until_all_are_online(&site).await;
        let stops = |name: &String| -> u64 {
            let shown = ctl_json(&site, &format!("device show {name}"));
            let is_stop = |event: &&Value| event.to_string().contains("the edge has stopped");
            let stops = shown["history"].as_array().unwrap().iter().filter(is_stop);
            stops.map(|event| event["count"].as_u64().unwrap()).sum()
        };
        assert_eq!([0, DEVICES / 2].map(|index| stops(&names[index])), [1, 1]);
        // These are in the edge's last report, which a busy node can miss.
        assert!(names[DEVICES - 3..].iter().all(|name| stops(name) <= 1));
    });
}
