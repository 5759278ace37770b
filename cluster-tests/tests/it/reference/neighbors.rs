//! One customer's gateway, webhook or subscription does not affect the other customers (docs/decisions/0117).

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicUsize, Ordering};
use std::time::Duration;

use banyan_testkit::mqtt::{connect_packet, publish_packet};
use banyan_testkit::wait::eventually;
use bytes::Bytes;
use cluster_tests::body;
use cluster_tests::fake::Server;
use cluster_tests::fault::Signal;
use cluster_tests::mqtt::{Connection, QoS};
use cluster_tests::reference::{Client, GATEWAY_BASE, Installation, Options, TIMEOUT};
use futures_util::{StreamExt, stream};
use http::Response;
use http_body_util::Full;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::forwarding::create_container;
use crate::support::{alone, beside, busy};

pub(super) const LIMIT: Duration = Duration::from_secs(400);
pub(super) const ALICE: &str = "/m2m/applications/alice";
pub(super) const BOB: &str = "/m2m/applications/bob";
/// The status of a [`Remote`] that never responds.
pub(super) const HANGING: u16 = 0;

#[test]
#[ignore = "extended: gateways"]
fn a_hanging_webhook_leaves_slots_to_other_subscribers() {
    /// The slots of both edges.
    const SLOTS: usize = 512;
    // An unoptimized leader is slow to queue so many notifications. Beside other tests, it would lose its lease.
    alone(LIMIT, || async {
        let site = start().await;
        let alice = customer(&site, "alice", &["own"]).await;
        let bob = customer(&site, "bob", &[]).await;
        // Both containers are in one subtree, so one node delivers all notifications.
        create_container(&alice, ALICE, "shared", &[ALICE, BOB]).await;
        let webhook = Remote::start(HANGING, String::new()).await;
        let contacts: Vec<String> =
            (0..SLOTS + 50).map(|number| webhook.uri(&format!("/s{number}"))).collect();
        stream::iter(&contacts).for_each_concurrent(16, |contact| subscribe(&bob, "shared", contact)).await;
        subscribe(&alice, "own", &site.contact.uri("/alice")).await;
        store(&alice, ALICE, "shared", "1").await;
        eventually(TIMEOUT, async || {
            (webhook.open_requests() >= SLOTS / 2).then_some(()).ok_or("too few requests")
        })
        .await;

        store(&alice, ALICE, "own", "2").await;
        wait_for(&site, "/alice", "2").await;
        let open = webhook.open_requests();
        assert!(open < SLOTS * 3 / 4, "the hanging webhook holds {open} slots");
    });
}

#[test]
#[ignore = "extended: gateways"]
fn a_large_value_is_stored_once_for_all_subscribers_and_outlasts_its_deletion_and_a_crash() {
    const SUBSCRIBERS: usize = 40;
    alone(LIMIT, || async {
        let mut site = start().await;
        let alice = customer(&site, "alice", &["firmware"]).await;
        site.contact.subscriber.respond_with(503);
        let paths: Vec<String> = (0..SUBSCRIBERS).map(|number| format!("/s{number}")).collect();
        for path in &paths {
            subscribe(&alice, "firmware", &site.contact.uri(path)).await;
        }
        let usage = |site: &Installation| {
            let report: serde_json::Value = serde_json::from_str(&site.ctl("usage -o json")).unwrap();
            report["bytes"].as_u64().unwrap_or_else(|| panic!("{report}"))
        };
        let value = "f".repeat(200_000);
        store(&alice, ALICE, "firmware", &value).await;
        alice.delete(&format!("{ALICE}/containers/firmware")).await.expect(204);
        let bytes = usage(&site);
        assert!((200_000..400_000).contains(&bytes), "{bytes} bytes are stored");

        site.stop_cluster(Signal::Kill).await;
        site.contact.subscriber.respond_with(200);
        site.start_cluster().await;
        for path in &paths {
            wait_for(&site, path, &value).await;
        }
        eventually(TIMEOUT, async || {
            (usage(&site) < 100_000).then_some(()).ok_or("the value is still stored")
        })
        .await;
    });
}

#[test]
#[ignore = "extended: gateways"]
fn a_block_pauses_the_subscriptions_of_a_device_and_a_deletion_ends_them() {
    beside(LIMIT, || async {
        let site = start().await;
        let alice = customer(&site, "alice", &[]).await;
        let bob = customer(&site, "bob", &[]).await;
        for container in ["busy", "idle"] {
            create_container(&alice, ALICE, container, &[ALICE, BOB]).await;
            subscribe(&bob, container, &site.contact.uri(&format!("/{container}"))).await;
        }
        subscribe(&alice, "busy", &site.contact.uri("/alice")).await;
        let change = async |command: &str| {
            site.ctl(command);
            // A change takes effect within `request.rights_lease_ms`.
            tokio::time::sleep(Duration::from_secs(1)).await;
        };
        let store_and_end = async |container: &str| {
            store(&alice, ALICE, container, "secret").await;
            let subscription = format!("{}/{container}", subscriptions(container));
            eventually(TIMEOUT, async || {
                let status = site.administrator().get(&subscription).await.status;
                assert!(!received(&site, &format!("/{container}")).contains(&"secret".to_owned()));
                (status == 404).then_some(()).ok_or("the subscription exists")
            })
            .await;
        };

        change("device block bob").await;
        for value in ["1", "2", "3"] {
            store(&alice, ALICE, "busy", value).await;
            wait_for(&site, "/alice", value).await;
        }
        assert_eq!(received(&site, "/busy"), [""; 0]);
        site.ctl("device unblock bob");
        wait_for(&site, "/busy", "3").await;
        assert_eq!(received(&site, "/busy"), ["1", "2", "3"]);

        change("device delete bob").await;
        store_and_end("busy").await;

        // The next owner of the name does not revive the subscription that had nothing to notify in the meantime.
        std::fs::remove_file(site.path("bob.password")).unwrap();
        change("device add bob --protocol http --out bob.password").await;
        subscribe(&customer(&site, "bob", &[]).await, "idle", &site.contact.uri("/successor")).await;
        store_and_end("idle").await;
        wait_for(&site, "/successor", "secret").await;
    });
}

#[test]
#[ignore = "extended: gateways"]
fn a_block_pauses_the_subscriptions_of_the_applications_at_a_gateway() {
    beside(LIMIT, || async {
        let site = Installation::start().await;
        let alice = customer(&site, "alice", &[]).await;
        create_container(&alice, ALICE, "data", &[ALICE, &format!("{GATEWAY_BASE}/applications/meter")])
            .await;
        subscribe(&alice, "data", &site.contact.uri("/alice")).await;
        let meter = site.gateway_application("meter");
        meter.register("meter", &[]).await;
        let target = subscriptions("data").replacen("/m2m", &site.base(), 1);
        meter.post(&target, body::subscription("meter", &site.contact.uri("/meter"))).await.expect(201);

        site.ctl("device block gw-1");
        tokio::time::sleep(Duration::from_secs(1)).await;
        for value in ["1", "2", "3"] {
            store(&alice, ALICE, "data", value).await;
            wait_for(&site, "/alice", value).await;
        }
        assert_eq!(received(&site, "/meter"), [""; 0]);
        site.ctl("device unblock gw-1");
        wait_for(&site, "/meter", "3").await;
        assert_eq!(received(&site, "/meter"), ["1", "2", "3"]);
    });
}

#[test]
#[ignore = "extended: gateways"]
fn messages_with_many_subscribers_are_stored_in_order_and_in_small_log_entries() {
    const SUBSCRIBERS: usize = 100;
    const MESSAGES: usize = 60;
    alone(LIMIT, || async {
        let site = start().await;
        let alice = customer(&site, "alice", &["news"]).await;
        let paths: Vec<String> = (0..SUBSCRIBERS).map(|number| format!("/s{number}")).collect();
        for path in &paths {
            subscribe(&alice, "news", &site.contact.uri(path)).await;
        }
        let password = std::fs::read_to_string(site.path("alice.password")).unwrap();
        let values: Vec<String> = (0..MESSAGES).map(|number| number.to_string()).collect();
        let mut packets = connect_packet(&[4, 0xc2, 0, 0], &["sender", "alice", password.trim()]);
        packets.extend(values.iter().flat_map(|value| publish_packet(0, "news", &[], value.as_bytes())));
        let mut socket = TcpStream::connect(mqtt_address(&site)).await.unwrap();
        socket.write_all(&packets).await.unwrap();
        for path in &paths {
            wait_for(&site, path, &values[MESSAGES - 1]).await;
        }

        let stored = alice.get(&format!("{ALICE}/containers/news/contentInstances")).await.expect(200).json();
        let stored =
            stored["contentInstances"]["contentInstanceCollection"]["contentInstance"].as_array().unwrap();
        let contents = stored.iter().map(|instance| instance["content"]["textContent"].as_str().unwrap());
        assert_eq!(contents.collect::<Vec<_>>(), values);
        // The messages of one log entry get consecutive milliseconds, and an unoptimized node takes far longer to apply them.
        let time = |instance: &serde_json::Value| {
            banyan_model::Timestamp::parse(instance["creationTime"].as_str().unwrap()).unwrap().0
        };
        let longest = stored.chunk_by(|one, next| time(one) + 1 == time(next)).map(<[_]>::len).max();
        assert_eq!(longest, Some(1_024 / SUBSCRIBERS));
    });
}

#[test]
#[ignore = "extended: gateways"]
fn a_message_to_a_deleted_tree_delays_only_its_own_client() {
    busy(LIMIT, || async {
        let site = start().await;
        let alice = customer(&site, "alice", &["tree", "log"]).await;
        let password = std::fs::read_to_string(site.path("alice.password")).unwrap();
        let connect = |id| connect_packet(&[4, 0xc2, 0, 0], &[id, "alice", password.trim()]);
        let socket = async || TcpStream::connect(mqtt_address(&site)).await.unwrap();
        let mut other = Connection::start(socket().await, &connect("other")).await.unwrap();
        other.subscribe("log", QoS::AtLeastOnce).await.unwrap();
        let publish = |topic: &str, payload: &str| publish_packet(1, topic, &[0, 1], payload.as_bytes());
        let topics: Vec<u8> = (0..4_000).flat_map(|number| publish(&format!("tree/{number}"), "1")).collect();
        let (mut responses, mut delayed) = socket().await.into_split();
        let mut next = async |other: &mut Connection| {
            let mut received = Vec::new();
            tokio::select! {
                message = other.receive() => message.unwrap().payload,
                end = responses.read_to_end(&mut received) => panic!("the edge closed the delayed connection: {end:?}"),
            }
        };
        delayed.write_all(&[connect("delayed"), topics, publish("log", "filled")].concat()).await.unwrap();
        assert_eq!(next(&mut other).await, "filled");

        alice.delete(&format!("{ALICE}/containers/tree")).await.expect(204);
        delayed.write_all(&[publish("tree/1", "new"), publish("log", "delayed")].concat()).await.unwrap();
        // The second message is certain to reach the edge after those of the delayed client.
        for payload in ["first", "second"] {
            other.publish("log", payload, QoS::AtLeastOnce).await.unwrap();
        }
        for payload in ["first", "second", "delayed"] {
            assert_eq!(next(&mut other).await, payload);
        }
        let topic =
            alice.get(&format!("{ALICE}/containers/tree/subcontainers/1/contentInstances")).await.expect(200);
        assert_eq!(topic.json()["contentInstances"]["currentNrOfInstances"], 1);
    });
}

#[test]
#[ignore = "extended: gateways"]
fn a_failed_forward_does_not_reveal_the_point_of_contact() {
    beside(LIMIT, || async {
        let site = start().await;
        let alice = customer(&site, "alice", &[]).await;
        // The socket reserves a port on which nothing listens.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = socket.local_addr().unwrap().to_string();
        let operator = site.administrator();
        operator.post("/m2m/scls", body::scl("site", "http://site.invalid/m2m")).await.expect(201);
        let point = json!({"m2mPoc": {"contactInfo": {"contactURI": format!("http://{address}")}}});
        operator.post("/m2m/scls/site/m2mPocs", point).await.expect(201);

        let reply = alice.get("/site/applications").await.expect(502);
        assert!(reply.text().contains("failed to connect") && !reply.text().contains(&address), "{reply:?}");
    });
}

/// A customer's server.
pub(super) struct Remote {
    server: Server,
    pub(super) status: Arc<AtomicU16>,
    /// Each request holds a weak reference until it gets its response or the edge closes its connection.
    requests: Arc<AtomicUsize>,
}

impl Remote {
    pub(super) async fn start(status: u16, document: String) -> Remote {
        let status = Arc::new(AtomicU16::new(status));
        let requests = Arc::new(AtomicUsize::new(0));
        let current = Arc::clone(&status);
        let counter = Arc::clone(&requests);
        let server = Server::start(move |_| {
            counter.fetch_add(1, Ordering::Relaxed);
            let open = Arc::downgrade(&counter);
            let status = current.load(Ordering::Relaxed);
            let body = Bytes::from(if status == 200 { document.clone() } else { String::new() });
            async move {
                let _open = open;
                if status == HANGING {
                    std::future::pending::<()>().await;
                }
                Response::builder()
                    .status(status)
                    .header("content-type", "application/xml")
                    .body(Full::new(body))
                    .expect("the status is valid")
            }
        });
        Remote { server: server.await, status, requests }
    }

    pub(super) fn uri(&self, path: &str) -> String {
        format!("http://{}{path}", self.server.authority)
    }

    pub(super) fn requests(&self) -> usize {
        self.requests.load(Ordering::Relaxed)
    }

    pub(super) fn open_requests(&self) -> usize {
        Arc::weak_count(&self.requests)
    }
}

/// Starts the cluster with a plain MQTT listener, because the test's client has no TLS.
pub(super) async fn start() -> Installation {
    let mut site = Installation::init(Options::default()).await;
    site.edges[0].edit_settings(|settings| {
        settings.insert("plaintext_credentials".to_owned(), true.into());
        settings["mqtt"]
            .as_table_mut()
            .expect("MQTT is enabled")
            .insert("listen".to_owned(), mqtt_address(&site).into());
    });
    site.start_cluster().await;
    site
}

pub(super) fn mqtt_address(site: &Installation) -> String {
    format!("{}:1883", site.edges[0].host)
}

pub(super) async fn customer(site: &Installation, name: &str, containers: &[&str]) -> Client {
    let client = site.application(name);
    client.register(name, containers).await;
    client
}

pub(super) async fn store(client: &Client, application: &str, container: &str, value: &str) {
    client.post(&format!("{application}/containers/{container}/contentInstances"), value).await.expect(201);
}

fn subscriptions(container: &str) -> String {
    format!("{ALICE}/containers/{container}/contentInstances/subscriptions")
}

/// Subscribes to a container of alice. The subscription is named after the last segment of its contact.
async fn subscribe(client: &Client, container: &str, contact: &str) {
    let id = contact.rsplit('/').next().expect("the contact has a path");
    client.post(&subscriptions(container), body::subscription(id, contact)).await.expect(201);
}

fn received(site: &Installation, path: &str) -> Vec<String> {
    site.contact.subscriber.received(path).iter().flat_map(|notification| notification.contents()).collect()
}

async fn wait_for(site: &Installation, path: &str, value: &str) {
    eventually(TIMEOUT, async || {
        received(site, path).contains(&value.to_owned()).then_some(()).ok_or(format!("{path} lacks {value}"))
    })
    .await;
}
