//! Watches: which instances they deliver, in which order, and where they resume.

use super::*;
use banyan_model::readings::ReadingsRequest;
use banyan_proto::release::Feature;
use futures_util::{FutureExt, StreamExt, stream::BoxStream};
use std::collections::HashMap;

/// The messages of one watch, as a client sees them.
struct Seen {
    arrivals: BoxStream<'static, v1::Arrivals>,
    contents: HashMap<String, Vec<String>>,
    complete_before: Option<i64>,
}

impl Node {
    async fn observe(&self, scope: &str, since_ms: Option<i64>) -> Seen {
        self.observe_from(scope, since_ms, 0, false).await
    }

    async fn observe_from(
        &self,
        scope: &str,
        since_ms: Option<i64>,
        newest: u64,
        with_retained: bool,
    ) -> Seen {
        let shard = u64::from(path_of(scope).holds_subtrees());
        let request = v1::ObserveRequest {
            scope: Some((&path_of(scope)).into()),
            shard,
            last_slot: if shard == 1 { u64::MAX } else { 0 },
            requesting_entity: "/m2m".to_owned(),
            since_ms,
            newest,
            with_retained,
        };
        let arrivals = self.router.observe(request).await.unwrap().boxed();
        Seen { arrivals, contents: HashMap::new(), complete_before: None }
    }

    async fn store(&self, container: &str, contents: &[&'static str]) {
        for content in contents {
            let created = self.ask(&create_instance(container, content)).await;
            assert_eq!(created.status, StatusCode::Created, "{}", created.info);
        }
    }
}

impl Seen {
    /// Receives until at least `count` instances have arrived and the watch reports that it has caught up.
    async fn receive(&mut self, count: usize) -> HashMap<String, Vec<String>> {
        loop {
            let message = tokio::time::timeout(PATIENCE, self.arrivals.next()).await;
            let v1::Arrivals { container, instances, complete_before_ms, not_leader, unreadable, .. } =
                message.expect("in time").expect("the stream is open");
            assert_eq!(not_leader, None);
            assert!(!unreadable);
            let container = container.map(Path::from).unwrap_or_default().to_string();
            let contents = instances.into_iter().map(|instance| instance.content.unwrap().bytes);
            let contents = contents.map(|bytes| String::from_utf8(bytes.to_vec()).unwrap());
            self.contents.entry(container).or_default().extend(contents);
            self.complete_before = complete_before_ms.or(self.complete_before);
            if complete_before_ms.is_some() && self.contents.values().map(Vec::len).sum::<usize>() >= count {
                self.contents.retain(|_, contents| !contents.is_empty());
                return std::mem::take(&mut self.contents);
            }
        }
    }
}

fn seen(expected: &[(&str, &[&str])]) -> HashMap<String, Vec<String>> {
    let owned = |contents: &[&str]| contents.iter().map(|content| (*content).to_owned()).collect();
    expected
        .iter()
        .map(|(container, contents)| (format!("/containers/{container}"), owned(contents)))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_delivers_the_new_instances_of_its_containers() {
    let node = Node::leading(1, |_, _| {}).await;
    for container in ["a", "b"] {
        node.create_container(container).await;
    }
    node.store("a", &["old"]).await;
    let mut of_one = node.observe("/containers/a", None).await;
    let mut of_all = node.observe("/", None).await;
    assert_eq!(of_one.receive(0).await, seen(&[]), "nothing is new");
    assert_eq!(of_all.receive(0).await, seen(&[]));
    node.store("a", &["1", "2"]).await;
    node.store("b", &["3"]).await;
    assert_eq!(of_one.receive(2).await, seen(&[("a", &["1", "2"])]));
    assert_eq!(of_all.receive(3).await, seen(&[("a", &["1", "2"]), ("b", &["3"])]));

    // Another edge resumes from this watch's position.
    let since = of_all.complete_before;
    drop(of_all);
    node.store("b", &["4"]).await;
    node.create_container("c").await;
    node.store("c", &["5"]).await;
    let mut next = node.observe("/", since).await;
    let got = next.receive(2).await;
    let newest = |container: &str| got[&format!("/containers/{container}")].last().cloned();
    assert_eq!((newest("b"), newest("c")), (Some("4".to_owned()), Some("5".to_owned())));
    assert!(!got.contains_key("/containers/a"), "already delivered: {got:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_delivers_a_whole_backlog_in_order() {
    let node = Node::leading(1, |_, _| {}).await;
    node.create_container("a").await;
    let numbers: Vec<&'static str> = (0..250).map(|n| &*n.to_string().leak()).collect();
    node.store("a", &numbers).await;
    let mut observer = node.observe("/containers/a", Some(0)).await;
    assert_eq!(observer.receive(250).await, seen(&[("a", &numbers)]));
    node.store("a", &["new"]).await;
    assert_eq!(observer.receive(1).await, seen(&[("a", &["new"])]), "each once");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_container_watch_starts_with_the_newest_instances_and_reports_deletion() {
    let node = Node::leading(1, |_, _| {}).await;
    node.create_container("a").await;
    node.store("a", &["1"]).await;
    // Instances created in the same millisecond are returned together.
    tokio::time::sleep(Duration::from_millis(2)).await;
    node.store("a", &["2", "3"]).await;
    let mut observer = node.observe_from("/containers/a", None, 2, false).await;
    let first = observer.arrivals.next().await.unwrap();
    assert!(
        first.complete_before_ms.is_some() && first.instances.is_empty(),
        "the position at which a new leader resumes"
    );
    assert_eq!(observer.receive(2).await, seen(&[("a", &["2", "3"])]));
    let deleted = node
        .ask(&RequestPrimitive::new(Method::Delete, path_of("/containers/a"), Entity("/m2m".to_owned())))
        .await;
    assert_eq!(deleted.status, StatusCode::Ok, "{}", deleted.info);
    let last = tokio::time::timeout(PATIENCE, observer.arrivals.next()).await.unwrap().unwrap();
    assert!(last.unreadable, "{last:?}");
    let mut late = node.observe("/containers/a", None).await;
    assert!(late.arrivals.next().await.unwrap().unreadable);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_tenant_cannot_use_up_the_watches_of_a_node() {
    let node = Node::leading(1, |_, router| router.observers_max = 4).await;
    node.create_container("a").await;
    let mut open = Vec::new();
    for (entity, is_accepted) in [
        ("/m2m/scls/gw", true),
        ("/m2m/scls/gw/applications/1", true),
        ("/m2m/scls/gw/applications/2", true),
        ("/m2m/scls/gw/applications/3", false),
        ("/m2m/applications/other", true),
    ] {
        let request = v1::ObserveRequest {
            scope: Some((&path_of("/containers/a")).into()),
            requesting_entity: entity.to_owned(),
            ..Default::default()
        };
        let watch = node.router.observe(request).await;
        assert_eq!(watch.is_ok(), is_accepted, "{entity}");
        open.push(watch);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_requires_read_permission_and_closes_when_leadership_is_lost() {
    let node = Node::leading(1, |_, router| router.observers_max = 1).await;
    node.create_container("a").await;
    let request = v1::ObserveRequest {
        scope: Some((&path_of("/containers/a")).into()),
        requesting_entity: "/m2m/applications/stranger".to_owned(),
        ..Default::default()
    };
    let mut strange = node.router.observe(request.clone()).await.unwrap().boxed();
    assert!(node.router.observe(request).await.is_err(), "more than the limit");
    assert!(strange.next().await.unwrap().complete_before_ms.is_some());
    node.store("a", &["1"]).await;
    let refusal = tokio::time::timeout(PATIENCE, strange.next()).await.unwrap().unwrap();
    assert!(refusal.unreadable && refusal.instances.is_empty(), "{refusal:?}");
    assert!(strange.next().now_or_never().is_none());
    let group = node.shard_of("/containers/a").id().0;
    node.groups.stop(GroupId(group)).await;
    let last = tokio::time::timeout(PATIENCE, strange.next()).await.unwrap().unwrap();
    assert!(last.not_leader.is_some(), "{last:?}");
    assert!(strange.next().await.is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_starts_with_the_newest_instance_if_it_is_retained() {
    let node = Node::leading(1, |_, _| {}).await;
    let store = async |container: &str, content: &'static str, is_retained: bool| {
        let readings = Some(ReadingsRequest::Store { span: None, once: true, is_retained });
        let created = node.ask(&RequestPrimitive { readings, ..create_instance(container, content) }).await;
        assert_eq!(created.status, StatusCode::Created, "{}", created.info);
    };
    for container in ["value", "order", "cleared", "deleted"] {
        node.create_container(container).await;
        node.shard_of(&format!("/containers/{container}"))
            .group()
            .enable(vec![Feature::Readings.into()])
            .await
            .unwrap();
        store(container, "1", true).await;
        store(container, "2", true).await;
    }
    store("order", "reboot", false).await;
    store("cleared", "", true).await;
    let newest = retrieve("/containers/deleted/contentInstances/ci-0000000000000002");
    let deleted = node.ask(&RequestPrimitive { method: Method::Delete, ..newest }).await;
    assert_eq!(deleted.status, StatusCode::Ok, "{}", deleted.info);
    let mut observer = node.observe_from("/", None, 0, true).await;
    assert_eq!(observer.receive(1).await, seen(&[("value", &["2"])]));
    store("order", "3", false).await;
    assert_eq!(observer.receive(1).await, seen(&[("order", &["3"])]), "live");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_reports_its_position_during_continuous_writes() {
    let node = Node::leading(1, |_, _| {}).await;
    for container in ["a", "b", "c"] {
        node.create_container(container).await;
    }
    let mut observer = node.observe("/", None).await;
    let write = async |container| {
        for _ in 0..200 {
            node.store(container, &["1"]).await;
        }
    };
    let read = async {
        let (mut instances, mut times) = (0, 0);
        while instances < 600 {
            let next = tokio::time::timeout(PATIENCE, observer.arrivals.next()).await.unwrap().unwrap();
            instances += next.instances.len();
            times += usize::from(next.complete_before_ms.is_some() && instances > 0);
        }
        times
    };
    let (times, ..) = tokio::join!(read, write("a"), write("b"), write("c"));
    assert!(times > 20, "only {times} times");
}

/// Returns a watch that waits for the memory for a large second instance, and the share that occupies the memory.
async fn waiting_watch(node: &Node) -> (Seen, banyan_net::Share) {
    node.create_container("a").await;
    node.store("a", &["old"]).await;
    let mut observer = node.observe("/containers/a", None).await;
    observer.receive(0).await;
    let share = node.router.watch_memory(&Entity("/m2m".to_owned())).charge_output(1 << 30);
    node.store("a", &["a".repeat(100_000).leak()]).await;
    assert!(observer.arrivals.next().now_or_never().is_none());
    (observer, share)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_watch_misses_nothing_of_a_recreated_container() {
    let node = Node::leading(1, |_, _| {}).await;
    let (mut observer, share) = waiting_watch(&node).await;
    let deleted = node.ask(&RequestPrimitive { method: Method::Delete, ..retrieve("/containers/a") }).await;
    assert_eq!(deleted.status, StatusCode::Ok, "{}", deleted.info);
    node.create_container("a").await;
    node.store("a", &["1", "2"]).await;
    drop(share);
    assert_eq!(observer.receive(2).await, seen(&[("a", &["1", "2"])]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_watch_ends_with_the_leadership() {
    let node = Node::leading(1, |_, _| {}).await;
    let (mut observer, _share) = waiting_watch(&node).await;
    node.groups.stop(GroupId(node.shard_of("/containers/a").id().0)).await;
    let last = tokio::time::timeout(PATIENCE, observer.arrivals.next()).await.unwrap().unwrap();
    assert!(last.not_leader.is_some() && last.instances.is_empty());
}

/// The router's client is not connected, so the shard cannot register for changes of the accessRight.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_checks_its_permission_again_while_its_registration_fails() {
    let (node, right) = node_with_a_right(&["READ"]).await;
    let watch = v1::ObserveRequest {
        scope: Some((&path_of("/containers/c")).into()),
        requesting_entity: DEVICE.to_owned(),
        ..Default::default()
    };
    let lookups = || node.rights.looked_up().hits.get() + node.rights.looked_up().misses.get();
    let before = lookups();
    let arrivals = node.router.observe(watch).await.unwrap();
    let unreadable = tokio::spawn(arrivals.any(|message| std::future::ready(message.unreadable)));
    until("the first check has passed", || {
        lookups() > before && node.rights.cached(&Source::Here(path_of(&right))).is_some()
    })
    .await;
    assert!(!unreadable.is_finished());
    let deleted = node.ask(&request(Method::Delete, &right, Body::None)).await;
    assert_eq!(deleted.status, StatusCode::Ok, "{}", deleted.info);
    assert!(tokio::time::timeout(PATIENCE, unreadable).await.unwrap().unwrap());
}
