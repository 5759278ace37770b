//! Requests that wait for one customer's server leave an edge's pools to the other customers (docs/decisions/0117).

use banyan_testkit::mqtt::{connect_packet, publish_packet};
use banyan_testkit::wait::eventually;
use cluster_tests::mqtt::{Connection, QoS};
use cluster_tests::reference::{Installation, Options, TIMEOUT};
use futures_util::future::join_all;
use serde_json::json;
use tokio::{io::AsyncWriteExt, net::TcpStream, task::JoinSet};

use super::forwarding::wait_for_status;
use super::neighbors::{ALICE, BOB, HANGING, LIMIT, Remote, customer, mqtt_address, start};
use crate::support::{alone, beside};

#[test]
#[ignore = "extended: gateways"]
fn requests_for_a_hanging_application_leave_the_relay_to_others() {
    const SHARE: usize = 1_024;
    alone(LIMIT, || async {
        banyan_program::open_files::raise();
        let mut site = Installation::init(Options::default()).await;
        // The first requests must still hang when an unoptimized edge has accepted the last.
        site.edges[0]
            .edit_settings(|settings| drop(settings.insert("request_timeout_ms".into(), 60_000.into())));
        site.start_cluster().await;
        let alice = customer(&site, "alice", &[]).await;
        let bob = customer(&site, "bob", &[]).await;
        let healthy = Remote::start(200, String::new()).await;
        let hanging = Remote::start(HANGING, String::new()).await;
        for (client, path, server) in [(&alice, ALICE, &healthy), (&bob, BOB, &hanging)] {
            let contact = json!({"aPoC": server.uri(""), "aPoCPaths": {"aPoCPath": [{"path": "commands/"}]}});
            assert!(client.put(path, json!({"application": contact})).await.status < 300);
        }
        let mut pending = JoinSet::new();
        while pending.len() < SHARE {
            for bob in vec![bob.clone(); 64] {
                pending.spawn(async move { bob.get(&format!("{BOB}/commands/on")).await });
            }
            eventually(TIMEOUT, async || match hanging.open_requests() {
                open if open == pending.len() => Ok(()),
                open => Err(format!("{open} of {} requests were forwarded", pending.len())),
            })
            .await;
        }
        bob.get(&format!("{BOB}/commands/on")).await.expect(503);
        alice.get(&format!("{ALICE}/commands/on")).await.expect(200);
    });
}

#[test]
#[ignore = "extended: gateways"]
fn subscribers_that_wait_for_remote_access_rights_delay_no_other_subscriber() {
    beside(LIMIT, || async {
        let site = start().await;
        customer(&site, "alice", &[]).await;
        customer(&site, "bob", &[]).await;
        retain(&site, "alice", "state").await;
        // Each of bob's searches waits three seconds for one server after the other.
        let servers = join_all((0..20).map(|_| Remote::start(HANGING, String::new()))).await;
        for (number, server) in servers.iter().enumerate() {
            retain(&site, "bob", &format!("c{number}")).await;
            let change = json!({"container": {"accessRightID": server.uri("/gw/accessRights/a")}});
            assert!(
                site.administrator().put(&format!("{BOB}/containers/c{number}"), change).await.status < 300
            );
        }
        let contacted = || servers.iter().filter(|server| server.requests() > 0).count();
        let mut waiting = Vec::new();
        for number in 0..140 {
            waiting.push(subscribe(&site, "bob", &format!("bob{number}")).await);
        }
        eventually(TIMEOUT, async || (contacted() > 0).then_some(()).ok_or("no search waits")).await;

        let mut alice = subscribe(&site, "alice", "alice").await;
        assert_eq!(alice.receive().await.unwrap().payload, "on");
        assert!(contacted() < servers.len(), "alice has waited for bob's searches");
    });
}

/// Returns a socket, and the CONNECT packet of a clean session.
async fn open(site: &Installation, user: &str, id: &str) -> (TcpStream, Vec<u8>) {
    let password = std::fs::read_to_string(site.path(format!("{user}.password"))).expect("a password");
    let socket = TcpStream::connect(mqtt_address(site)).await.expect("a listener");
    (socket, connect_packet(&[4, 0xc2, 0, 0], &[id, user, password.trim()]))
}

async fn retain(site: &Installation, user: &str, topic: &str) {
    let (mut socket, connect) = open(site, user, topic).await;
    let mut publish = publish_packet(1, topic, &[0, 1], b"on");
    publish[0] |= 1;
    socket.write_all(&[connect, publish].concat()).await.expect("the edge reads");
    let latest = format!("/m2m/applications/{user}/containers/{topic}/contentInstances/latest");
    wait_for_status(&site.administrator(), &latest, 200).await;
}

async fn subscribe(site: &Installation, user: &str, id: &str) -> Connection {
    let (socket, connect) = open(site, user, id).await;
    let mut connection = Connection::start(socket, &connect).await.expect("a session");
    connection.subscribe("#", QoS::AtLeastOnce).await.expect("a subscription");
    connection
}
