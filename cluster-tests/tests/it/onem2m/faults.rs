//! Leaders are killed between a change and its notification, and during a create that reserves a name.

use std::time::{Duration, Instant};

use banyan_model::{Operation, Path, StatusCode, onem2m::claim};
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::onem2m::{Application, Response};
use cluster_tests::subscriber::Subscriber;
use futures_util::future::join_all;
use serde_json::{Value as Json, json};
use tokio::time::sleep;

use crate::support::{beside, cluster, waiting};

/// Registers an AE, with a container `data`.
async fn register(cluster: &Cluster, id: &str, name: &str) -> Application {
    let mut application = Application::new(&cluster.edges()[0], id);
    application.create("cse-in", 2, &ae(name)).await.expect("a response").expect(2001);
    let container = json!({ "m2m:cnt": { "rn": "data" } });
    application.create(id, 3, &container).await.expect("a response").expect(2001);
    application
}

fn ae(name: &str) -> Json {
    json!({ "m2m:ae": { "rn": name, "api": "Ntest", "rr": false, "srv": ["3"] } })
}

#[test]
#[ignore = "gate"]
fn every_event_is_notified_in_order_across_leader_kills() {
    beside(Duration::from_secs(180), || async {
        let mut cluster = cluster(Config { onem2m: true, ..Config::default() }).await;
        let receiver = Subscriber::start().await;
        let mut application = register(&cluster, "Cwatched", "watched").await;
        let subscription = json!({ "m2m:sub": { "enc": { "net": [3] }, "nu": [receiver.contact("/all")] } });
        application.create("cse-in/watched/data", 23, &subscription).await.expect("a response").expect(2001);
        // Slower than the writer, so that events queue up and one is in flight during each kill.
        receiver.respond_after(Duration::from_millis(40));
        let mut acknowledged = Vec::new();
        for round in 0..3 {
            for number in round * 20..(round + 1) * 20 {
                let instance = json!({ "m2m:cin": { "con": number } });
                let response =
                    application.create("cse-in/watched/data", 4, &instance).await.expect("a response");
                acknowledged.extend((response.code == 2001).then_some(number));
            }
            let leader = cluster.leader("/m2m/applications/Cwatched").await;
            cluster.kill_node(leader);
            cluster.start_node(leader);
            cluster.wait_node(leader).await;
        }
        assert!(acknowledged.len() > 50, "{acknowledged:?}");
        let content = |body: &str| {
            serde_json::from_str::<Json>(body).ok()?["m2m:sgn"]["nev"]["rep"]["m2m:cin"]["con"].as_i64()
        };
        let last = acknowledged.last().copied();
        let received = receiver
            .wait("/all", Duration::from_secs(60), |all| all.iter().any(|one| content(&one.body) == last))
            .await;
        let mut first_arrivals = Vec::new();
        for number in received.expect("the last event").iter().filter_map(|one| content(&one.body)) {
            if acknowledged.contains(&number) && !first_arrivals.contains(&number) {
                first_arrivals.push(number);
            }
        }
        assert_eq!(first_arrivals, acknowledged);
    });
}

/// Retries a registration until the outcome is definite. An attempt that times out can leave a reservation behind, which
/// blocks the next attempts until it expires, so the timeout spans several reservations.
async fn register_with_retries(edge: &str, id: &str, name: &str) -> Response {
    let timeout = 3 * Duration::from_millis(claim::LAPSE_MS.unsigned_abs());
    let start = Instant::now();
    let mut application = Application::new(edge, id);
    loop {
        let response = application.create("cse-in", 2, &ae(name)).await.expect("a response");
        if response.status < 500 && !response.text.contains("is reserved by another create") {
            return response;
        }
        let failure = format!(
            "registering {id} as {name}, after {:?}: {} {}",
            start.elapsed(),
            response.code,
            response.text
        );
        assert!(start.elapsed() < timeout, "{failure}");
        eprintln!("{failure}");
        sleep(Duration::from_millis(200)).await;
    }
}

#[test]
#[ignore = "gate"]
fn a_name_has_one_holder_and_an_orphaned_reservation_expires() {
    waiting(Duration::from_secs(240), || async {
        let mut cluster = cluster(Config { onem2m: true, ..Config::default() }).await;
        let edges = cluster.edges();
        // Simulate a leader that dies between the name reservation and the create.
        let holder = Path::parse("applications/Cnever").expect("a path");
        let claim = Operation::ClaimName { name: "orphan".to_owned(), holder, token: 7 };
        let config = banyan_client::Config { nodes: cluster.node_rpcs(), ..banyan_client::Config::default() };
        let client = banyan_client::Client::new(config).expect("sound settings");
        let deadline = tokio::time::Instant::now() + Duration::from_secs(20);
        let claimed =
            client.operate(&claim::place("orphan").subtree(), &claim, deadline).await.expect("a response");
        assert_eq!(claimed.status, StatusCode::Ok);
        let claimed_at = Instant::now();

        // Two applications compete for each name, through different edges, while nodes are killed.
        let mut winners = Vec::new();
        for node in 0..cluster.len() {
            let names: Vec<String> = (0..12).map(|number| format!("name{node}-{number}")).collect();
            let contests = names.iter().zip(0..).map(async |(name, number)| {
                sleep(Duration::from_millis(10 * number)).await;
                let ids = [format!("Ca{name}"), format!("Cb{name}")];
                let (a, b) = tokio::join!(
                    register_with_retries(&edges[0], &ids[0], name),
                    register_with_retries(&edges[1], &ids[1], name)
                );
                let is_registered = |response: &Response| matches!(response.code, 2001 | 4117);
                let codes = [a.code, b.code];
                let winner = match (is_registered(&a), is_registered(&b)) {
                    (true, false) if b.code == 4105 => ids[0].clone(),
                    (false, true) if a.code == 4105 => ids[1].clone(),
                    // The winner's retry probably conflicted with its own first attempt. One of the two must still hold
                    // the name.
                    _ if codes == [4105, 4105] => {
                        let mut administrator = Application::new(&edges[0], "CAdmin");
                        let shown = administrator
                            .retrieve(&format!("cse-in/{name}"))
                            .await
                            .expect("a response")
                            .expect(2000);
                        ids.into_iter()
                            .find(|id| shown["m2m:ae"]["aei"] == **id)
                            .expect("one of the two has the name")
                    }
                    _ => panic!("{name}: {a:?} and {b:?}"),
                };
                (name.clone(), winner)
            });
            let kill = async {
                sleep(Duration::from_millis(60)).await;
                cluster.kill_node(node);
            };
            winners.extend(tokio::join!(join_all(contests), kill).0);
            cluster.start_node(node);
            cluster.wait_node(node).await;
        }
        let mut administrator = Application::new(&edges[0], "CAdmin");
        for (name, id) in &winners {
            let shown =
                administrator.retrieve(&format!("cse-in/{name}")).await.expect("a response").expect(2000);
            assert_eq!(shown["m2m:ae"]["aei"], **id);
            administrator.send("DELETE", id, "", "").await.expect("a response").expect(2002);
            register_with_retries(&edges[1], &format!("Cnext{name}"), name).await.expect(2001);
            let shown =
                administrator.retrieve(&format!("cse-in/{name}")).await.expect("a response").expect(2000);
            assert_eq!(shown["m2m:ae"]["aei"], format!("Cnext{name}"), "the edge cached the old holder");
        }
        register_with_retries(&edges[0], "Cheir", "orphan").await.expect(2001);
        assert!(claimed_at.elapsed() > Duration::from_secs(25), "a name reservation lasts 30 s");
    });
}
