//! Live streams and subscriptions terminate soon after their reader loses READ permission, even if their shard is
//! sleeping, the accessRight is in another shard or on other nodes, or the leader that should report the change is
//! killed.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use banyan_http::{AnswerBody, Client, ClientConfig};
use banyan_testkit::wait::eventually;
use bytes::Bytes;
use cluster_tests::body;
use cluster_tests::cluster::{Cluster, Config};
use cluster_tests::device::Device;
use cluster_tests::fault::Signal;
use cluster_tests::process::POLL;
use cluster_tests::subscriber::Subscriber;
use http::{Request, StatusCode};
use tokio::time::{sleep, timeout};

use crate::support::{beside, cluster, expect};

const WITHIN: Duration = Duration::from_secs(20);
/// Longer than the lease of an accessRight and the wait for a sleeping shard together.
const STALL: Duration = Duration::from_secs(4);
const REPLICAS: usize = 3;
const OWNER: &str = "/m2m/applications/owner";
const READER: &str = "/m2m/applications/reader";

/// Returns an accessRight for the owner that also lets `readers` read.
fn right(id: Option<&str>, readers: &[&str]) -> String {
    let all = ["READ", "WRITE", "CREATE", "DELETE", "DISCOVER"];
    let own = body::permission("own", &all, &[OWNER]);
    let read = body::permission("reader", &["READ", "DISCOVER"], readers);
    let permissions = if readers.is_empty() { vec![own.clone()] } else { vec![own.clone(), read] };
    body::access_right(id, &permissions, &[own])
}

/// Creates an accessRight for the owner that also lets `holder` read, and returns its URI.
async fn grant(cluster: &Cluster, name: &str, holder: &str) -> String {
    let rights = format!("{OWNER}/accessRights");
    let mut owner = cluster.device(OWNER).with_timeout(WITHIN);
    expect("right", 201, owner.create(&rights, &right(Some(name), &[holder])).await);
    format!("{rights}/{name}")
}

/// Creates an application governed by `right` in a different shard, and returns its path. If there are more nodes than
/// replicas, the two shards share only one node, which leads neither.
async fn application_apart(cluster: &Cluster, name: &str, right: &str) -> String {
    let shard = cluster.shard(OWNER).await;
    let owner_nodes = replica_nodes(cluster, OWNER).await;
    for number in 0..100 {
        let id = format!("{name}{number}");
        let path = format!("/m2m/applications/{id}");
        if cluster.shard(&path).await == shard {
            continue;
        }
        if cluster.len() > REPLICAS {
            let nodes = replica_nodes(cluster, &path).await;
            if nodes.intersection(&owner_nodes).count() > 1 {
                continue;
            }
            for (path, unshared) in [(OWNER, &owner_nodes - &nodes), (&path, &nodes - &owner_nodes)] {
                if !unshared.contains(&cluster.leader(path).await) {
                    cluster.transfer(path, *unshared.first().expect("two nodes")).await;
                }
            }
        }
        let mut owner = cluster.device(OWNER).with_timeout(WITHIN);
        expect("data", 201, owner.create("/m2m/applications", &body::application(&id, Some(right))).await);
        return path;
    }
    panic!("no shard is apart from shard {shard}");
}

/// Returns the nodes with a replica of the shard that owns `path`.
async fn replica_nodes(cluster: &Cluster, path: &str) -> BTreeSet<usize> {
    let shard = cluster.shard(path).await;
    let mut nodes = BTreeSet::new();
    for node in 0..cluster.len() {
        let status = cluster.status(node).await.expect("a response");
        nodes.extend(status.groups.iter().any(|group| group.group == shard).then_some(node));
    }
    nodes
}

/// Creates an application governed by a new accessRight, and subscribes to it as the reader. Returns the accessRight's
/// URI.
async fn subscribe(cluster: &Cluster, subscriber: &Subscriber, name: &str, holder: &str) -> String {
    let uri = grant(cluster, name, holder).await;
    let subscriptions = format!("{}/subscriptions", application_apart(cluster, name, &uri).await);
    let subscription = body::subscription("s", &subscriber.contact(&format!("/{name}")));
    expect("subscribe", 201, cluster.device(READER).create(&subscriptions, &subscription).await);
    let first = subscriber.wait(&format!("/{name}"), WITHIN, |all| !all.is_empty()).await;
    assert!(first.is_ok(), "{name}: the first notify");
    uri
}

/// Waits until the subscriber is notified that it has lost READ permission.
async fn wait_for_end(subscriber: &Subscriber, name: &str, lost: Instant) {
    let ended = subscriber.wait(&format!("/{name}"), WITHIN, |all| all.len() > 1).await;
    let ended = ended.unwrap_or_else(|_| panic!("{name}: the subscription has not ended"));
    assert_eq!(ended[1].status_code, "STATUS_PERMISSION_DENIED", "{name}: {}", ended[1].body);
    eprintln!("{name}: the subscription ended {:?} after the loss", lost.elapsed());
}

/// Opens the live stream of a new container, which the reader may read. Also returns the path of its application.
async fn watch(cluster: &Cluster, name: &str, right: &str) -> (AnswerBody, String) {
    let mut owner = cluster.device(OWNER).with_timeout(WITHIN);
    let path = application_apart(cluster, name, right).await;
    let containers = format!("{path}/containers");
    expect("container", 201, owner.create(&containers, &body::container("data", Some(right), None)).await);
    let client = Client::new(ClientConfig::default());
    loop {
        let request = Request::get(format!("http://{}{containers}/data/readings", cluster.edges()[0]))
            .header("From", READER)
            .header("Accept", "text/event-stream")
            .body(Bytes::new())
            .expect("a request");
        let response = client.open(request, WITHIN).await.expect("a response");
        match response.status() {
            StatusCode::OK => return (response.into_body(), path),
            // The shard is not ready yet.
            StatusCode::SERVICE_UNAVAILABLE => sleep(POLL).await,
            status => panic!("{status}"),
        }
    }
}

/// Reads a live stream until it closes because the permission was revoked.
async fn wait_for_end_of_stream(mut stream: AnswerBody, lost: Instant) {
    let mut text = Vec::new();
    let reading = async {
        while let Some(part) = stream.next().await.expect("the edge lives") {
            text.extend_from_slice(&part);
        }
    };
    timeout(WITHIN, reading).await.expect("the stream ends");
    let text = String::from_utf8(text).expect("text");
    // A client without DISCOVER permission must not learn that the resource exists.
    let end = "event: end\ndata: {\"reason\":\"no such resource\",\"status\":404}\n\n";
    assert!(text.ends_with(end), "{text}");
    eprintln!("the live stream ended {:?} after the loss", lost.elapsed());
}

async fn revoke(owner: &mut Device, uri: &str) -> Instant {
    expect("revoke", 200, owner.update(uri, &right(None, &[])).await);
    Instant::now()
}

#[test]
#[ignore = "gate"]
fn a_revoked_permission_terminates_a_subscription_in_a_sleeping_shard() {
    beside(Duration::from_secs(180), || async {
        let config = Config { shards: 8, hibernate_after_ms: Some(600), ..Config::default() };
        let mut cluster = cluster(config).await;
        let mut owner = cluster.device(OWNER).with_timeout(WITHIN);
        for name in ["owner", "reader"] {
            let application = body::application(name, None);
            expect("register", 201, owner.create("/m2m/applications", &application).await);
        }
        // An accessRight and a group that it references can be in different shards.
        let groups = format!("{READER}/groups");
        let readers = body::group("readers", "APPLICATION", &[READER.to_owned()]);
        let mut reader = cluster.device(READER).with_timeout(WITHIN);
        expect("group", 201, reader.create(&groups, &readers).await);
        let subscriber = Subscriber::start().await;

        let stream_right = grant(&cluster, "watched", READER).await;
        let (stream, _) = watch(&cluster, "watched", &stream_right).await;
        let lost = revoke(&mut owner, &stream_right).await;
        wait_for_end_of_stream(stream, lost).await;

        let changed = subscribe(&cluster, &subscriber, "changed", READER).await;
        let deleted = subscribe(&cluster, &subscriber, "deleted", READER).await;
        subscribe(&cluster, &subscriber, "group", &format!("{groups}/readers")).await;
        let killed = subscribe(&cluster, &subscriber, "killed", READER).await;
        let regranted = grant(&cluster, "regranted", READER).await;
        let (stream, _) = watch(&cluster, "regranted", &regranted).await;
        cluster.wait_asleep(WITHIN).await;

        // This group becomes the holder only after the stream has opened.
        let watchers = body::group("watchers", "APPLICATION", &[READER.to_owned()]);
        expect("group", 201, reader.create(&groups, &watchers).await);
        let watchers = format!("{groups}/watchers");
        expect("regrant", 200, owner.update(&regranted, &right(None, &[&watchers])).await);

        let lost = revoke(&mut owner, &changed).await;
        wait_for_end(&subscriber, "changed", lost).await;

        cluster.wait_asleep(WITHIN).await;
        expect("delete the right", 204, owner.delete(&deleted).await);
        wait_for_end(&subscriber, "deleted", Instant::now()).await;

        cluster.wait_asleep(WITHIN).await;
        expect("delete the group", 204, reader.delete(&format!("{groups}/readers")).await);
        wait_for_end(&subscriber, "group", Instant::now()).await;

        cluster.wait_asleep(WITHIN).await;
        expect("delete the new holder", 204, reader.delete(&watchers).await);
        wait_for_end_of_stream(stream, Instant::now()).await;

        cluster.wait_asleep(WITHIN).await;
        let leader = cluster.leader(OWNER).await;
        let lost = revoke(&mut owner, &killed).await;
        cluster.kill_node(leader);
        wait_for_end(&subscriber, "killed", lost).await;
    });
}

/// Waits until all replicas of all shards sleep, in a cluster of any size.
async fn wait_asleep(cluster: &Cluster) {
    let attempt = async || match cluster.asleep().await {
        asleep if asleep == cluster.shards() * REPLICAS as u64 => Ok(()),
        asleep => Err(format!("only {asleep} replicas sleep")),
    };
    eventually(WITHIN, attempt).await;
}

/// The leaders that serve the subscription and the stream have no local replica of the accessRight, so they learn of
/// the change only from the message to dependent shards.
#[test]
#[ignore = "gate"]
fn a_revoked_permission_reaches_nodes_without_a_replica_of_the_access_right() {
    beside(Duration::from_secs(120), || async {
        let config =
            Config { nodes: 5, edges: 1, shards: 10, hibernate_after_ms: Some(600), ..Config::default() };
        let mut cluster = cluster(config).await;
        let mut owner = cluster.device(OWNER).with_timeout(WITHIN);
        for name in ["owner", "reader"] {
            let application = body::application(name, None);
            expect("register", 201, owner.create("/m2m/applications", &application).await);
        }
        let subscriber = Subscriber::start().await;
        let changed = subscribe(&cluster, &subscriber, "changed", READER).await;
        wait_asleep(&cluster).await;
        let lost = revoke(&mut owner, &changed).await;
        wait_for_end(&subscriber, "changed", lost).await;

        let stream_right = grant(&cluster, "watched", READER).await;
        let (stream, _) = watch(&cluster, "watched", &stream_right).await;
        wait_asleep(&cluster).await;
        let lost = revoke(&mut owner, &stream_right).await;
        wait_for_end_of_stream(stream, lost).await;

        // The message arrives while the leader has no quorum, and therefore cannot read.
        let stream_right = grant(&cluster, "stalled", READER).await;
        let (stream, path) = watch(&cluster, "stalled", &stream_right).await;
        wait_asleep(&cluster).await;
        let mut followers = replica_nodes(&cluster, &path).await;
        followers.remove(&cluster.leader(&path).await);
        let lost = revoke(&mut owner, &stream_right).await;
        followers.iter().for_each(|node| cluster.signal_node(*node, Signal::Stop));
        sleep(STALL).await;
        followers.iter().for_each(|node| cluster.signal_node(*node, Signal::Continue));
        wait_for_end_of_stream(stream, lost).await;
    });
}
