//! Four meters send batches of readings to one container and retry each until it is acknowledged, while the shard
//! leader is killed repeatedly. Every batch is stored exactly once and read in measurement order.

use std::time::Duration;

use banyan_client::Client;
use banyan_model::readings::{MeasuredSpan, ReadingsQuery, ReadingsRequest};
use banyan_model::{Body, Entity, Method, Path, RequestPrimitive, StatusCode, Timestamp};
use cluster_tests::cluster::Config;
use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::support::{application, busy, cluster};

const METERS: u64 = 4;
const KILLS: usize = 3;
/// Time span of one batch, in milliseconds.
const BATCH_MS: i64 = 1_000;

/// Sends one application's requests to a container's readings.
#[derive(Clone)]
struct Readings {
    client: Client,
    address: Path,
    issuer: Entity,
}

impl Readings {
    fn request(&self, method: Method, readings: ReadingsRequest) -> RequestPrimitive {
        let mut request = RequestPrimitive::new(method, self.address.clone(), self.issuer.clone());
        request.readings = Some(readings);
        request
    }

    /// Retries a batch until it is acknowledged. Each attempt is a separate request, as it would be from a device.
    async fn store(&self, first: Timestamp, content: &str) {
        let span = MeasuredSpan { first, last: Timestamp(first.0 + BATCH_MS - 1) };
        loop {
            let store = ReadingsRequest::Store { span: Some(span), once: true, is_retained: false };
            let mut request = self.request(Method::Create, store);
            request.body =
                Body::Raw { content_type: "text/csv".to_owned(), bytes: content.to_owned().into() };
            // The deadline is shorter than a failover, so that many outcomes are unknown.
            let response = self.client.submit(request, Instant::now() + Duration::from_millis(300)).await;
            match response {
                Ok(response) if matches!(response.status, StatusCode::Created | StatusCode::Ok) => return,
                Ok(response) => {
                    assert_eq!(response.status, StatusCode::ServiceUnavailable, "{}", response.info)
                }
                Err(_) => {}
            }
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Sends batches until `end` is set, every fifth one twice. Returns the number of batches.
    async fn measure(self, meter: u64, end: watch::Receiver<bool>) -> u64 {
        let mut number = 0;
        while !*end.borrow() {
            let first = Timestamp(number as i64 * BATCH_MS);
            let content = format!("{meter}/{number}");
            for _ in 0..=u64::from(number % 5 == 0) {
                self.store(first, &content).await;
            }
            number += 1;
        }
        number
    }

    /// Reads all batches page by page, each with the time of its first reading.
    async fn all(&self) -> Vec<(Timestamp, String)> {
        let mut query = ReadingsQuery { instances_max: 50, ..ReadingsQuery::default() };
        let mut batches = Vec::new();
        loop {
            let request = self.request(Method::Retrieve, ReadingsRequest::Read(query.clone()));
            let response = self.client.submit(request, Instant::now() + Duration::from_secs(20)).await;
            let Body::Readings(page) = response.expect("a response").body else { panic!("no page") };
            batches.extend(page.instances.iter().map(|instance| {
                let content = String::from_utf8(instance.content.bytes.to_vec()).expect("as it was sent");
                (instance.first(), content)
            }));
            query.after = page.next;
            if query.after.is_none() {
                return batches;
            }
        }
    }
}

#[test]
#[ignore = "gate"]
fn batches_are_stored_once_while_leaders_are_killed() {
    busy(Duration::from_secs(180), || async {
        let mut cluster = cluster(Config::default()).await;
        let (device, collection) = application(&cluster, "meters").await;
        let nodes = cluster.node_rpcs();
        let config = banyan_client::Config { nodes, ..banyan_client::Config::default() };
        let container = collection.strip_prefix("/m2m").expect("of this SCL");
        let container = Path::parse(container).and_then(|collection| collection.parent());
        let readings = Readings {
            client: Client::new(config).expect("a sound configuration"),
            address: container.expect("a container").child("readings"),
            issuer: Entity(device.from().to_owned()),
        };
        let (end, ended) = watch::channel(false);
        let meters: Vec<_> =
            (0..METERS).map(|meter| tokio::spawn(readings.clone().measure(meter, ended.clone()))).collect();

        for _ in 0..KILLS {
            let leader = cluster.leader(&collection).await;
            sleep(Duration::from_millis(700)).await;
            cluster.kill_node(leader);
            let others: Vec<usize> = (0..cluster.len()).filter(|&node| node != leader).collect();
            cluster.leader_among(&collection, &others).await;
            sleep(Duration::from_millis(700)).await;
            cluster.start_node(leader);
            cluster.wait_node(leader).await;
        }
        end.send(true).expect("the meters listen");
        let counts = join_all(meters).await.into_iter().map(|count| count.expect("no meter panics"));
        let mut sent: Vec<(Timestamp, String)> = Vec::new();
        for (meter, count) in counts.enumerate() {
            assert!(count > 10, "meter {meter} stored {count} batches");
            sent.extend(
                (0..count).map(|number| (Timestamp(number as i64 * BATCH_MS), format!("{meter}/{number}"))),
            );
        }
        let mut stored = readings.all().await;
        assert!(stored.is_sorted_by_key(|(first, _)| *first), "not in the order of measurement");
        eprintln!("{} batches, each stored once", stored.len());
        stored.sort();
        sent.sort();
        assert_eq!(stored, sent);
    });
}
