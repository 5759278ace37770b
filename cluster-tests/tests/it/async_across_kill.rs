//! Asynchronous requests are executed exactly once and get a response, even if the leader that accepted them is killed
//! first. Each request creates one instance, and its response names that instance.

use std::time::Duration;

use banyan_model::{Entity, deferred};
use cluster_tests::body::{self, element};
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::fault::Signal;
use cluster_tests::subscriber::{Subscriber, contents};

use crate::support::{application, beside, cluster, expect};

const REQUESTS: usize = 24;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

#[test]
fn an_accepted_request_is_executed_once_and_gets_a_response_after_the_leader_is_killed() {
    beside(Duration::from_secs(90), || async {
        let mut cluster = cluster(Config::default()).await;
        let subscriber = Subscriber::start().await;
        let (name, leader, decides) = apart(&cluster).await;
        let (mut device, collection) = application(&cluster, &name).await;

        // No request can be executed while the leader of the target's shard is frozen.
        cluster.signal_node(decides, Signal::Stop);
        for number in 0..REQUESTS {
            let contact = subscriber.contact(&format!("/answer/{number}"));
            let instance = body::content_instance(None, &format!("value {number}"));
            let id = format!("later-{number}");
            let headers = [
                ("content-type", "application/xml"),
                ("X-etsi-correlationID", id.as_str()),
                ("X-etsi-contactURI", contact.as_str()),
            ];
            let reply = device.request("POST", &collection, &headers, instance.as_bytes()).await;
            let accepted = expect("accepted", 202, reply);
            assert!(accepted.body.is_empty(), "{}", accepted.text());
        }
        let answered = (0..REQUESTS)
            .filter(|number| !subscriber.received(&format!("/answer/{number}")).is_empty())
            .count();
        cluster.kill_node(leader);
        cluster.signal_node(decides, Signal::Continue);
        eprintln!("{answered} of {REQUESTS} had been answered when node-{leader} was killed");
        assert!(answered < REQUESTS, "the kill must happen between acceptance and response");

        let mut locations = Vec::new();
        for number in 0..REQUESTS {
            let received = subscriber
                .wait(&format!("/answer/{number}"), RESPONSE_TIMEOUT, |responses| !responses.is_empty())
                .await
                .unwrap_or_else(|_| panic!("request {number} was never answered"));
            for response in &received {
                assert_eq!(response.status_code, "STATUS_OK", "{}", response.body);
                assert_eq!(contents(&response.representation), [format!("value {number}")]);
            }
            let location = |body: &str| element(body, "locationHeader").expect("a location").to_owned();
            let own = location(&received[0].body);
            assert!(
                received.iter().all(|response| location(&response.body) == own),
                "duplicate responses agree"
            );
            locations.push(own);
        }
        let stored = expect("instances", 200, device.retrieve(&collection).await);
        let mut stored = contents(stored.text());
        let mut expected: Vec<String> = (0..REQUESTS).map(|number| format!("value {number}")).collect();
        stored.sort();
        expected.sort();
        assert_eq!(stored, expected, "each request has one effect");
        locations.sort();
        locations.dedup();
        assert_eq!(locations.len(), REQUESTS);

        // A repeated request gets the stored response.
        let headers = [("content-type", "application/xml"), ("X-etsi-correlationID", "later-0")];
        let instance = body::content_instance(None, "value 0");
        let repetition =
            expect("again", 201, device.request("POST", &collection, &headers, instance.as_bytes()).await);
        assert_eq!(contents(repetition.text()), ["value 0"]);
    });
}

/// Finds an application whose asynchronous requests and containers are in shards with different leaders. Returns its
/// name, the node that accepts the requests, and the node that executes them.
async fn apart(cluster: &Cluster) -> (String, usize, usize) {
    for number in 0..100 {
        let name = format!("later{number}");
        let path = format!("/m2m/applications/{name}");
        // An accepted request belongs to the subtree of its requestingEntity, not to that of its target.
        let accepted_at = deferred::home(&Entity(path.clone())).path().to_string();
        if cluster.shard(&accepted_at).await != cluster.shard(&path).await {
            cluster.transfer(&accepted_at, 1).await;
            cluster.transfer(&path, 2).await;
            return (name, 1, 2);
        }
    }
    panic!("all 100 applications share a shard with their asynchronous request queue");
}
