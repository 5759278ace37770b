//! The containers of unused topics and sessions are removed, and no message is lost to a removal.

use std::cell::Cell;

use banyan_testkit::wait::{TIMEOUT, eventually};
use cluster_tests::body;
use cluster_tests::cluster::Config;

use super::connect::Connect;
use super::setup::{LIMIT, container, start, two_edges};
use crate::support::{beside, expect};

#[test]
#[ignore = "gate"]
fn unused_topics_and_sessions_are_removed() {
    beside(LIMIT, || async {
        let cluster = start(Config { disks: true, edges: 1, ..Config::default() }, "age_days_max = 1").await;
        let mut operator = cluster.device("/m2m");
        let mut client = Connect::new("random").persistent().open(cluster.mqtt(0)).await;
        for topic in ["d/rpc/response/1", "d/rpc/response/2", "d/configured", "single"] {
            client.publish(topic, "1").await;
        }
        client.retain("d/retained", "1").await;
        client.disconnect().await;
        let limit = container("d/configured") + "/maxNrOfInstances";
        let json = [("content-type", "application/json")];
        expect("a limit", 200, operator.request("PUT", &limit, &json, br#"{"maxNrOfInstances":5}"#).await);
        expect(
            "a container",
            201,
            operator.create("/m2m/applications/d/containers", &body::container("own", None, None)).await,
        );

        let mut days = 0;
        let unused =
            [&container("d/rpc"), "/m2m/containers/single", "/m2m/containers/$mqtt/subcontainers/random"];
        eventually(TIMEOUT, async || {
            days += 1;
            (0..cluster.len()).for_each(|node| cluster.disk(node).set_clock_ahead(days * 86_400));
            // The nodes follow a clock only once a quorum has confirmed it.
            tokio::time::sleep(std::time::Duration::from_millis(500)).await;
            for path in unused {
                if !operator.retrieve(path).await.is_ok_and(|reply| reply.status == 404) {
                    return Err(format!("{path} exists after {days} days"));
                }
            }
            Ok(())
        })
        .await;
        for topic in ["d/configured", "d/retained", "d/own"] {
            expect(topic, 200, operator.retrieve(&container(topic)).await);
        }
        Connect::new("later").open(cluster.mqtt(0)).await.publish("d/rpc/response/1", "2").await;
    });
}

#[test]
#[ignore = "gate"]
fn a_message_is_stored_although_its_container_is_removed_concurrently() {
    beside(LIMIT, || async {
        let cluster = start(two_edges(), "").await;
        let mut client = Connect::new("racing").open(cluster.mqtt(0)).await;
        let is_done = Cell::new(false);
        let published = Cell::new(0);
        let publishing = async {
            while !is_done.get() {
                client.publish("d/reply", "1").await;
                published.set(published.get() + 1);
            }
        };
        let deleting = async {
            let mut operator = cluster.device("/m2m");
            for _ in 0..20 {
                // The second message has certainly created the container again.
                let awaited = published.get() + 2;
                eventually(TIMEOUT, async || {
                    if published.get() >= awaited { Ok(()) } else { Err("no message was stored".to_owned()) }
                })
                .await;
                expect("the deletion", 204, operator.delete(&container("d/reply")).await);
            }
            is_done.set(true);
        };
        tokio::join!(publishing, deleting);
    });
}
