//! Tests of a replica that this node released and later received again.

use crate::delivery::{Config, Delivery};
use crate::request::tests::{ME, Node, PATIENCE, create_instance, request, until};
use banyan_client::Client;
use banyan_model::{Body, Method, Representation, ResourceType, StatusCode, Value, placement::ShardMap};
use banyan_proto::v1::DeliveryResult;
use futures_util::StreamExt;
use std::collections::BTreeSet;
use tokio::sync::watch;

/// Creates a container with a subscription and an instance in it.
async fn notify(node: &Node) {
    node.create_container("c").await;
    let mut subscription = Representation::new(ResourceType::Subscription);
    subscription.set("contact", Value::Text("http://subscriber.example/".to_owned()));
    let subscriptions = "/containers/c/contentInstances/subscriptions";
    let subscribe = request(Method::Create, subscriptions, Body::Representation(subscription));
    assert_eq!(node.ask(&subscribe).await.status, StatusCode::Created);
    assert_eq!(node.ask(&create_instance("c", "1")).await.status, StatusCode::Created);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_returns_delivers_its_notifications() {
    let node = Node::leading(1, |_, _| {}).await;
    let nowhere = banyan_client::Config { nodes: vec!["127.0.0.1:9".to_owned()], ..Default::default() };
    let client = Client::new(nowhere).unwrap();
    let delivery = Delivery::new(Config::default(), node.shards.clone(), node.router.clone(), client);
    let (mut jobs, results) = delivery.edges().attach("edge", 8);
    let (_stop, stopping) = watch::channel(false);
    let delivering = tokio::spawn(async move { delivery.run(stopping).await });
    for _ in 0..2 {
        notify(&node).await;
        let job = tokio::time::timeout(PATIENCE, jobs.next()).await.expect("a notification in time").unwrap();
        results.received(DeliveryResult { job: job.job, http_status: 200, ..DeliveryResult::default() });

        let shard = ShardMap::found(1, &[ME], 1).shards.remove(0);
        let scl = node.shards.all()[0].scl().clone();
        let ranges = node.shards.end(&shard).await;
        node.groups.forget(banyan_storage::GroupId(shard.id.0), ranges).await.unwrap();
        node.shards.start(&shard, scl).await.unwrap().found(BTreeSet::from([ME])).await.unwrap();
        let again = node.shards.get(shard.id).unwrap();
        until("the shard is led again", || again.is_open() && again.group().serves_reads().is_ok()).await;
    }
    delivering.abort();
}
