//! A container whose accessRight is unreachable affects only its own readers, who miss nothing (docs/decisions/0117).

use std::sync::atomic::Ordering;

use banyan_client::observe::{Observation, Observer};
use banyan_model::{Entity, Path, Timestamp};
use banyan_program::clock;
use banyan_testkit::mqtt::connect_packet;
use banyan_testkit::wait::eventually;
use cluster_tests::body::{self, permission};
use cluster_tests::cluster::Config;
use cluster_tests::device::Device;
use cluster_tests::fault::Signal;
use cluster_tests::mqtt::{Connection, QoS};
use cluster_tests::reference::{Installation, TIMEOUT};
use tokio::{
    net::TcpStream,
    time::{Instant, timeout},
};

use super::neighbors::{ALICE, BOB, HANGING, LIMIT, Remote, customer, mqtt_address, start, store};
use crate::support::{beside, cluster};

const CAROL: &str = "/m2m/applications/carol";

#[test]
#[ignore = "extended: gateways"]
fn an_unreachable_access_right_affects_only_its_container() {
    beside(LIMIT, || async {
        let site = start().await;
        let alice = customer(&site, "alice", &["c"]).await;
        let bob = customer(&site, "bob", &[]).await;
        let carol = customer(&site, "carol", &["c"]).await;
        let holders = [BOB, CAROL].map(|holder| format!("{}{holder}", site.base().trim_end_matches("/m2m")));
        let all = [permission("all", &["READ", "CREATE"], &[&holders[0], &holders[1]])];
        let gateway = Remote::start(200, body::access_right(Some("a"), &all, &all)).await;
        let right = gateway.uri("/gw/accessRights/a");
        bob.post(&format!("{BOB}/containers"), body::container("c", Some(&right), None)).await.expect(201);
        let since = Timestamp(clock::now_ms());
        store(&site.administrator(), BOB, "c", "1").await;
        store(&carol, CAROL, "c", "2").await;
        assert!(carol.get("/m2m/readings").await.expect(200).text().contains("bob/c"));
        let wildcard_subscriber = async |name: &str| {
            let password = std::fs::read_to_string(site.path(format!("{name}.password"))).unwrap();
            let mut mqtt = Connection::log_in(&mqtt_address(&site), name, password.trim()).await.unwrap();
            mqtt.subscribe("$apps/+/c", QoS::AtLeastOnce).await.unwrap();
            mqtt
        };
        let mut mqtt = wildcard_subscriber("alice").await;
        let mut known_reader = wildcard_subscriber("carol").await;

        // A registered gateway that is offline results in 503, which also rejects writes to the container.
        for status in [503, HANGING] {
            gateway.status.store(status, Ordering::Relaxed);
            let requests = gateway.requests();
            let incomplete = eventually(TIMEOUT, async || {
                let reply = carol.get("/m2m/readings").await;
                (reply.status == 503 && gateway.requests() > requests)
                    .then_some(reply)
                    .ok_or("the lease is valid")
            })
            .await;
            let value = status.to_string();
            if status == HANGING {
                store(&site.administrator(), BOB, "c", "3").await;
            }
            store(&alice, ALICE, "c", &value).await;
            let rows = alice.get("/m2m/readings").await.expect(200);
            assert!(rows.text().contains("alice/c") && !rows.text().contains("bob"), "{rows:?}");
            assert!(alice.get("/m2m/discovery").await.expect(200).text().contains("alice/containers/c"));
            let message = timeout(TIMEOUT, mqtt.receive()).await.unwrap().unwrap();
            assert_eq!(message.payload, value);
            mqtt.acknowledge(&message).await.unwrap();

            for reply in [incomplete, alice.get("/m2m/readings?container=bob/c").await.expect(503)] {
                assert!(reply.text().contains("bob/containers/c"), "{reply:?}");
            }
            let window =
                format!("/m2m/readings?arrivedSince={since}&arrivedUntil={}", Timestamp(clock::now_ms()));
            assert!(!alice.get(&window).await.expect(200).text().contains("bob"));
            let feed = carol.get(&window).await.expect(200);
            assert!(feed.text().contains("carol/c") && feed.text().contains("gap"), "{feed:?}");
            assert_eq!(feed.text().matches("bob/c").count(), 1, "only the gap is reported: {feed:?}");
        }
        assert!(sum(&site, "banyan_permissions_undecided_total").await > 0.0);
        assert!(site.nodes.iter().any(|node| node.log().contains(&right)));

        gateway.status.store(200, Ordering::Relaxed);
        while timeout(TIMEOUT, known_reader.receive()).await.unwrap().unwrap().payload != "3" {}
        eventually(TIMEOUT, async || {
            let reply = carol.get("/m2m/readings").await;
            (reply.status == 200 && reply.text().contains("bob/c")).then_some(()).ok_or("bob/c is missing")
        })
        .await;
    });
}

#[test]
#[ignore = "extended: gateways"]
fn the_readers_of_a_public_container_miss_nothing_and_get_the_rest() {
    read_beside_a_public_container("$apps/+/c");
}

#[test]
#[ignore = "extended: gateways"]
fn a_shared_subscription_misses_nothing_and_gets_the_rest() {
    read_beside_a_public_container("$share/workers/$apps/+/c");
}

fn read_beside_a_public_container(filter: &'static str) {
    beside(LIMIT, move || async move {
        let mut site = start().await;
        let shard =
            |name: &str| Path::parse(&format!("/applications/{name}")).expect("a path").slot().0 >> 56;
        let name = (0..).map(|number| format!("alice{number}")).find(|name| shard(name) == shard("bob"));
        let name = name.expect("a neighbor in the same shard");
        let own = format!("/m2m/applications/{name}");
        let alice = customer(&site, &name, &["c"]).await;
        let bob = customer(&site, "bob", &[]).await;
        let gateway = public_right().await;
        let right = gateway.uri("/gw/accessRights/a");
        bob.post(&format!("{BOB}/containers"), body::container("c", Some(&right), None)).await.expect(201);
        let password = std::fs::read_to_string(site.path(format!("{name}.password"))).expect("a password");
        let address = mqtt_address(&site);
        let connect = async || {
            let persistent = connect_packet(&[4, 0xc0, 0, 0], &[&name, &name, password.trim()]);
            Connection::start(TcpStream::connect(&address).await.expect("a listener"), &persistent)
                .await
                .expect("a session")
        };
        let next = async |mqtt: &mut Connection| {
            let message = timeout(TIMEOUT, mqtt.receive()).await.expect("no timeout").expect("a message");
            mqtt.acknowledge(&message).await.expect("an open connection");
            message.payload
        };
        let mut mqtt = connect().await;
        mqtt.subscribe(filter, QoS::AtLeastOnce).await.expect("an open connection");
        store(&site.administrator(), BOB, "c", "1").await;
        assert_eq!(next(&mut mqtt).await, "1");

        gateway.status.store(HANGING, Ordering::Relaxed);
        eventually(TIMEOUT, async || {
            let reply = alice.get("/m2m/readings").await;
            assert!(reply.status != 200 || reply.text().contains("bob/c"), "the response is incomplete");
            reply.text().contains("unreachable=skip").then_some(()).ok_or(format!("{reply:?}"))
        })
        .await;
        for (waiting, delivered) in [("2", "20"), ("3", "30")] {
            store(&site.administrator(), BOB, "c", waiting).await;
            store(&alice, &own, "c", delivered).await;
            assert_eq!(next(&mut mqtt).await, delivered);
        }
        let rest = alice.get("/m2m/readings?unreachable=skip").await.expect(200);
        assert!(rest.text().contains(&name) && !rest.text().contains("bob"), "{rest:?}");
        alice.get("/m2m/readings?until=2020-01-01T00:00:00Z").await.expect(200);

        assert!(site.banyan("get +/c --skip-unreachable").contains(&name));
        let single = site.try_banyan("get bob/c --skip-unreachable");
        assert!(String::from_utf8_lossy(&single.stderr).contains("only to many containers"), "{single:?}");

        // The position, which is stored once per second, must not pass the waiting messages.
        tokio::time::sleep(std::time::Duration::from_secs(2)).await;
        drop(mqtt);
        site.stop_cluster(Signal::Kill).await;
        site.start_cluster().await;
        store(&alice, &own, "c", "40").await;
        let mut mqtt = connect().await;
        // QoS 1 allows duplicates after a reconnection.
        while next(&mut mqtt).await != "40" {}
        gateway.status.store(200, Ordering::Relaxed);
        for value in ["2", "3"] {
            assert_eq!(next(&mut mqtt).await, value);
        }
        store(&site.administrator(), BOB, "c", "4").await;
        assert_eq!(next(&mut mqtt).await, "4");
    });
}

#[test]
#[ignore = "extended: gateways"]
fn a_watch_of_all_containers_misses_nothing_and_gets_the_rest() {
    beside(LIMIT, || async {
        let cluster = cluster(Config { shards: 1, ..Config::single() }).await;
        let remotes = [("a", public_right().await), ("b", public_right().await)];
        let create = async |path: &str, body: &str| {
            assert_eq!(Device::new(cluster.edges(), "/m2m").create(path, body).await.unwrap().status, 201);
        };
        for (name, remote) in &remotes {
            create("/m2m/containers", &body::container(name, Some(&remote.uri("/gw/accessRights/a")), None))
                .await;
        }
        let store = async |name: &str, value: &str| {
            create(&format!("/m2m/containers/{name}/contentInstances"), &body::content_instance(None, value))
                .await;
        };
        let next = async |watch: &mut Observer| {
            timeout(TIMEOUT, watch.next()).await.unwrap().unwrap().instance.content.bytes
        };
        let everything =
            Observation { scope: Path::scl_base(), entity: Entity(ALICE.to_owned()), since: None };
        let client = crate::observers::client_of(&cluster);
        let mut watch = client.observe(everything, Instant::now() + TIMEOUT).await.unwrap();
        // The unreachable container comes first in one of the two turns.
        for ((far, remote), (near, _)) in remotes.iter().zip(remotes.iter().rev()) {
            store(far, "1").await;
            assert_eq!(next(&mut watch).await, "1");

            remote.status.store(HANGING, Ordering::Relaxed);
            eventually(TIMEOUT, async || {
                let reply =
                    Device::new(cluster.edges(), ALICE).retrieve(&format!("/m2m/containers/{far}")).await;
                (!reply.is_ok_and(|reply| reply.status == 200)).then_some(()).ok_or("the lease is valid")
            })
            .await;
            for (waiting, delivered) in [("2", "20"), ("3", "30")] {
                store(far, waiting).await;
                store(near, delivered).await;
                assert_eq!(next(&mut watch).await, delivered);
            }
            remote.status.store(200, Ordering::Relaxed);
            for value in ["2", "3"] {
                assert_eq!(next(&mut watch).await, value);
            }
        }
    });
}

/// Starts an SCL whose accessRight admits everybody.
async fn public_right() -> Remote {
    let public = permission("public", &["READ", "CREATE"], &[]);
    let public = [public.replace("<m2m:holderRefs></m2m:holderRefs>", "<m2m:all/>")];
    Remote::start(200, body::access_right(Some("a"), &public, &public)).await
}

#[test]
#[ignore = "extended: gateways"]
fn the_readers_of_an_unreachable_access_right_are_known_after_a_restart_of_all_nodes() {
    beside(LIMIT, || async {
        let mut site = start().await;
        let alice = customer(&site, "alice", &["c"]).await;
        let bob = customer(&site, "bob", &[]).await;
        let carol = customer(&site, "carol", &["c"]).await;
        let holders = [BOB, CAROL].map(|holder| format!("{}{holder}", site.base().trim_end_matches("/m2m")));
        let all = [permission("all", &["READ", "CREATE"], &[&holders[0], &holders[1]])];
        let gateway = Remote::start(200, body::access_right(Some("a"), &all, &all)).await;
        let right = gateway.uri("/gw/accessRights/a");
        let since = Timestamp(clock::now_ms());
        // Nobody reads the containers before the outage.
        for name in ["c", "deleted"] {
            let container = body::container(name, Some(&right), None);
            bob.post(&format!("{BOB}/containers"), container).await.expect(201);
            store(&site.administrator(), BOB, name, "1").await;
        }
        site.administrator().delete(&format!("{BOB}/containers/deleted")).await.expect(204);

        gateway.status.store(HANGING, Ordering::Relaxed);
        site.stop_cluster(Signal::Kill).await;
        site.start_cluster().await;
        eventually(TIMEOUT, async || {
            let reply = carol.get("/m2m/readings").await;
            assert_ne!(reply.status, 200, "the response is incomplete: {reply:?}");
            reply.text().contains("bob/containers/c").then_some(()).ok_or(format!("{reply:?}"))
        })
        .await;
        let window =
            format!("/m2m/readings?arrivedSince={since}&arrivedUntil={}", Timestamp(clock::now_ms()));
        assert!(!alice.get("/m2m/readings").await.expect(200).text().contains("bob"));
        assert!(!alice.get(&window).await.expect(200).text().contains("bob"));
        let feed = carol.get(&window).await.expect(200);
        assert!(["gap", "bob/c", "bob/deleted"].iter().all(|text| feed.text().contains(*text)), "{feed:?}");

        let password = std::fs::read_to_string(site.path("carol.password")).unwrap();
        let mut mqtt = Connection::log_in(&mqtt_address(&site), "carol", password.trim()).await.unwrap();
        mqtt.subscribe("$apps/+/c", QoS::AtLeastOnce).await.unwrap();
        let undecided = "banyan_permissions_undecided_total";
        let before = sum(&site, undecided).await;
        store(&site.administrator(), BOB, "c", "2").await;
        eventually(TIMEOUT, async || {
            (sum(&site, undecided).await > before).then_some(()).ok_or("no check has failed")
        })
        .await;
        gateway.status.store(200, Ordering::Relaxed);
        while timeout(TIMEOUT, mqtt.receive()).await.unwrap().unwrap().payload != "2" {}
    });
}

async fn sum(site: &Installation, metric: &str) -> f64 {
    let mut sum = 0.0;
    for node in &site.nodes {
        sum += node.metrics().await.sum(metric).expect("the node exports the metric");
    }
    sum
}
