//! Watches get every instance, in order, while leaders are killed and shards are split or merged. One watch covers a
//! container, and another the whole tree. A third resumes from the position of the second.

use std::collections::HashMap;
use std::time::Duration;

use banyan_client::observe::{Observation, Observer, Position};
use banyan_client::{Client, RequestError};
use banyan_model::{Body, Entity, Method, Path, RequestPrimitive, StatusCode};
use banyan_testkit::wait::eventually;
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::metrics::Metrics;
use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::support::{application, beside, busy, cluster, expect};

const WRITERS: usize = 6;
const TIMEOUT: Duration = Duration::from_secs(20);

/// The numbers that a watch received, by container.
type Seen = HashMap<Path, Vec<u64>>;

/// Stores ascending numbers until `end` is set, and returns how many were stored.
async fn write(client: Client, container: Path, issuer: Entity, end: watch::Receiver<bool>) -> u64 {
    let mut number = 0;
    while !*end.borrow() {
        let target = container.child("contentInstances");
        let mut request = RequestPrimitive::new(Method::Create, target, issuer.clone());
        request.body = Body::Raw { content_type: "text/plain".to_owned(), bytes: number.to_string().into() };
        let response =
            client.submit(request, Instant::now() + TIMEOUT).await.expect("a leader is found in time");
        assert_eq!(response.status, StatusCode::Created, "{}", response.info);
        number += 1;
        sleep(Duration::from_millis(5)).await;
    }
    number
}

/// Reads until each container's last instance, according to `counts`, has arrived.
async fn read(observer: &mut Observer, seen: &mut Seen, counts: &HashMap<Path, u64>) {
    let is_missing = |seen: &Seen| {
        counts
            .iter()
            .any(|(container, count)| seen.get(container).and_then(|all| all.last()) != Some(&(count - 1)))
    };
    while is_missing(seen) {
        let arrival =
            timeout(TIMEOUT, observer.next()).await.expect("in time").expect("the observer goes on");
        let text = std::str::from_utf8(&arrival.instance.content.bytes).expect("a number");
        seen.entry(arrival.container).or_default().push(text.parse().expect("a number"));
    }
}

#[test]
#[ignore = "gate"]
fn unread_watches_share_the_memory_of_their_node_and_miss_nothing() {
    const WATCHES: usize = 100;
    const VALUE_BYTES: usize = 500_000;
    busy(Duration::from_secs(240), || async {
        let cluster = cluster(Config { storage: "memory_bytes = '64 MiB'", ..Config::single() }).await;
        let client = client_of(&cluster);
        let watch_and_store = async |name: &str, count: usize| {
            let (device, collection) = application(&cluster, name).await;
            let collection = collection.strip_prefix("/m2m").and_then(Path::parse).unwrap();
            let entity = Entity(device.from().to_owned());
            let mut watches = Vec::new();
            for _ in 0..count {
                let observation =
                    Observation { scope: collection.parent().unwrap(), entity: entity.clone(), since: None };
                watches.push(client.observe(observation, Instant::now() + TIMEOUT).await.unwrap());
            }
            for size in [VALUE_BYTES, 1] {
                let mut request = RequestPrimitive::new(Method::Create, collection.clone(), entity.clone());
                request.body =
                    Body::Raw { content_type: "text/plain".to_owned(), bytes: vec![b'a'; size].into() };
                let response = client.submit(request, Instant::now() + TIMEOUT).await.unwrap();
                assert_eq!(response.status, StatusCode::Created, "{}", response.info);
            }
            watches
        };
        let read_all = async |watches: &mut [Observer]| {
            join_all(watches.iter_mut().map(async |watch| {
                for size in [VALUE_BYTES, 1] {
                    assert_eq!(watch.next().await.unwrap().instance.content.bytes.len(), size);
                }
            }))
            .await
        };
        let used = async || {
            let metrics = Metrics::read(&cluster.node_admins()[0]).await.unwrap();
            metrics.by_label("banyan_memory_used_bytes", "part")["watches"]
        };

        let mut unread = watch_and_store("bob", WATCHES).await;
        read_all(&mut watch_and_store("alice", 1).await).await;
        let bytes = used().await;
        assert!((1e6..4e6).contains(&bytes), "the watches use {bytes} bytes");
        read_all(&mut unread).await;
        eventually(TIMEOUT, async || (used().await < 1.0).then_some(()).ok_or("idle watches keep memory"))
            .await;
    });
}

#[test]
#[ignore = "gate"]
fn watches_get_everything_while_leaders_are_killed_and_shards_are_split() {
    busy(Duration::from_secs(240), || async {
        let mut cluster = cluster(Config { shards: 1, ..Config::default() }).await;
        let client = client_of(&cluster);
        let mut containers = Vec::new();
        for number in 0..WRITERS {
            let (device, collection) = application(&cluster, &format!("observed{number}")).await;
            let path = collection.strip_prefix("/m2m").and_then(Path::parse).and_then(|path| path.parent());
            containers.push((path.expect("a container"), Entity(device.from().to_owned()), collection));
        }
        let observe = async |scope: &Path, entity: &Entity, since: Option<Position>| {
            let observation = Observation { scope: scope.clone(), entity: entity.clone(), since };
            client.observe(observation, Instant::now() + TIMEOUT).await.expect("a leader is found in time")
        };
        let operator = Entity("/m2m".to_owned());
        let (first, owner, collection) = &containers[0];
        let mut of_one = observe(first, owner, None).await;
        let mut of_all = observe(&Path::scl_base(), &operator, None).await;

        let (end, ended) = watch::channel(false);
        let writers: Vec<_> = containers
            .iter()
            .map(|(path, issuer, _)| {
                tokio::spawn(write(client.clone(), path.clone(), issuer.clone(), ended.clone()))
            })
            .collect();
        for round in 0..3 {
            sleep(Duration::from_millis(700)).await;
            if round == 1 {
                cluster.ctl(&["shard", "split", "1", "--wait-s", "60"], 0).await.expect("the shard is split");
                continue;
            }
            let leader = cluster.leader(collection).await;
            cluster.kill_node(leader);
            let others: Vec<usize> = (0..cluster.len()).filter(|&node| node != leader).collect();
            cluster.leader_among(collection, &others).await;
            sleep(Duration::from_millis(700)).await;
            cluster.start_node(leader);
            cluster.wait_node(leader).await;
        }
        end.send(true).expect("the writers listen");
        let mut counts = HashMap::new();
        for ((path, ..), writer) in containers.iter().zip(writers) {
            counts.insert(path.clone(), writer.await.expect("no writer panics"));
        }
        assert!(counts.values().all(|count| *count > 50), "{counts:?}");

        let (mut by_one, mut by_all) = (Seen::new(), Seen::new());
        read(&mut of_one, &mut by_one, &HashMap::from([(first.clone(), counts[first])])).await;
        read(&mut of_all, &mut by_all, &counts).await;
        for (container, numbers) in by_one.iter().chain(&by_all) {
            let expected: Vec<u64> = (0..counts[container]).collect();
            assert_eq!(*numbers, expected, "{container}: each once, in order");
        }
        eprintln!("{} instances, each seen once", counts.values().sum::<u64>());

        // A new watch, as at another edge, resumes from this position.
        let more = timeout(Duration::from_millis(500), of_all.next()).await;
        assert!(more.is_err(), "everything was read: {more:?}");
        let position = of_all.position().clone();
        assert_eq!(position.times().count(), 2, "one for each shard");
        drop(of_all);
        let target = first.child("contentInstances");
        let mut request = RequestPrimitive::new(Method::Create, target, owner.clone());
        request.body = Body::Raw { content_type: "text/plain".to_owned(), bytes: "1000000".into() };
        client.submit(request, Instant::now() + TIMEOUT).await.expect("stored");
        let mut next = observe(&Path::scl_base(), &operator, Some(position)).await;
        let mut seen = Seen::new();
        read(&mut next, &mut seen, &HashMap::from([(first.clone(), 1_000_001)])).await;
        let again = seen.values().map(Vec::len).sum::<usize>() - 1;
        eprintln!("{again} instances seen again");
        assert!(again <= 2 * WRITERS, "only the last ones: {seen:?}");
    });
}

pub(crate) fn client_of(cluster: &Cluster) -> Client {
    let config = banyan_client::Config { nodes: cluster.node_rpcs(), ..banyan_client::Config::default() };
    Client::new(config).expect("a sound configuration")
}

fn everything(since: Option<Position>) -> Observation {
    Observation { scope: Path::scl_base(), entity: Entity("/m2m".to_owned()), since }
}

#[test]
#[ignore = "gate"]
fn a_watch_on_all_shards_gets_each_instance_once_across_merges_and_splits() {
    beside(Duration::from_secs(240), || async {
        let cluster = cluster(Config::default()).await;
        let client = client_of(&cluster);
        let mut containers = Vec::new();
        for number in 0..16 {
            let (device, collection) = application(&cluster, &format!("merged{number}")).await;
            let path = collection.strip_prefix("/m2m").and_then(Path::parse).and_then(|path| path.parent());
            containers.push((path.expect("a container"), Entity(device.from().to_owned())));
        }
        let mut live = client.observe(everything(None), Instant::now() + TIMEOUT).await.expect("leaders");
        let beginning = live.position().clone();

        let (end, ended) = watch::channel(false);
        let start = |(path, issuer): &(Path, Entity)| {
            tokio::spawn(write(client.clone(), path.clone(), issuer.clone(), ended.clone()))
        };
        let writers: Vec<_> = containers.iter().map(start).collect();
        let mut seen = Seen::new();
        let reshape = async {
            for (change, shard) in [("merge", "2"), ("split", "1"), ("merge", "4")] {
                cluster.ctl(&["shard", change, shard, "--wait-s", "60"], 0).await.expect("the map changes");
                sleep(Duration::from_millis(300)).await;
            }
        };
        let follow = async {
            loop {
                let arrival = live.next().await.expect("the observer goes on");
                let text = std::str::from_utf8(&arrival.instance.content.bytes).expect("a number");
                seen.entry(arrival.container).or_default().push(text.parse().expect("a number"));
            }
        };
        tokio::select! {
            () = reshape => {}
            () = follow => {}
        }
        end.send(true).expect("the writers listen");
        let mut counts = HashMap::new();
        for ((path, _), writer) in containers.iter().zip(writers) {
            counts.insert(path.clone(), writer.await.expect("no writer panics"));
        }
        read(&mut live, &mut seen, &counts).await;

        // A position from before the changes applies to the new shards.
        let deadline = Instant::now() + TIMEOUT;
        let mut resumed = client.observe(everything(Some(beginning)), deadline).await.expect("leaders");
        let mut replayed = Seen::new();
        read(&mut resumed, &mut replayed, &counts).await;
        for (container, numbers) in seen.iter().chain(&replayed) {
            let expected: Vec<u64> = (0..counts[container]).collect();
            assert_eq!(*numbers, expected, "{container}: each once, in order");
        }
    });
}

#[test]
#[ignore = "gate"]
fn the_position_of_a_new_watch_covers_every_shard_while_retained_instances_wait() {
    beside(Duration::from_secs(120), || async {
        let cluster = cluster(Config { edges: 1, ..Config::default() }).await;
        for number in 0..16 {
            let (mut device, collection) = application(&cluster, &format!("retained{number}")).await;
            expect("an instance", 201, device.create(&collection, &body::content_instance(None, "1")).await);
        }
        let client = client_of(&cluster);
        for _ in 0..20 {
            let observer = client.observe_with_retained(everything(None), Instant::now() + TIMEOUT).await;
            let slots = observer.expect("leaders").position().times().count();
            assert_eq!(slots as u64, cluster.shards());
        }
    });
}

#[test]
fn a_new_watch_is_rejected_promptly_at_the_node_limit() {
    beside(Duration::from_secs(120), || async {
        let config = Config { shards: 1, edges: 1, request: "observers_max = 1", ..Config::default() };
        let cluster = cluster(config).await;
        let client = client_of(&cluster);
        let _first = client.observe(everything(None), Instant::now() + TIMEOUT).await.expect("a leader");
        let second = client.observe(everything(None), Instant::now() + TIMEOUT).await.err();
        assert!(matches!(second, Some(RequestError::Busy { .. })), "{second:?}");
    });
}
