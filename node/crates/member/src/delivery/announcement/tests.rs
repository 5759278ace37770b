//! Tests of a dispatcher with an in-memory tree and mock SCLs.

#![allow(clippy::unwrap_used)]

use super::super::{
    Config,
    dispatcher::{Dispatcher, DispatcherContext},
    source::{LeaderState, NotifyTiming, Source, SourceError},
};
use crate::{
    request::{CheckedPage, ForwardOutcome},
    subtree::Due,
};
use banyan_model::{
    Command, Entity, Method, Operation, Path, Representation, RequestId, RequestPrimitive, ResourceType,
    ResponsePrimitive, Scl, StatusCode, Timestamp, TreeView, Value,
    announce::{self, AnnouncementPlan},
    apply,
    deferred::DeferredRequest,
    dependent::Dependent,
    key::Range,
    memory::Memory,
    outbox::OutboxEntry,
    placement::ShardId,
    primitive::{Conditions, NotifyMedia},
    record::Record,
    saf::ForwardingTerms,
    tree::Tree,
    value::Struct,
};
use banyan_testkit::wait::eventually;
use parking_lot::Mutex;
use std::{
    collections::{HashMap, VecDeque},
    ops::ControlFlow,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::watch;

const TIMEOUT: Duration = Duration::from_secs(20);

/// A shard in memory, and a log of requests to other SCLs.
struct Shard {
    memory: Mutex<Memory>,
    scl: Scl,
    age: Duration,
    asked: Mutex<Vec<String>>,
    /// Responses to the next requests to an SCL; 200 once the list is empty.
    answers: Mutex<HashMap<String, VecDeque<StatusCode>>>,
    /// Number of requests to which a proxy responds with 404 before the SCLs become reachable.
    proxied: Mutex<usize>,
    told: Mutex<Vec<Path>>,
}

impl Shard {
    fn new(age: Duration, responses: &[(&str, &[StatusCode])]) -> Shard {
        let responses = responses.iter().map(|(scl, all)| ((*scl).to_owned(), all.iter().copied().collect()));
        Shard {
            memory: Mutex::default(),
            scl: Scl {
                id: "nscl".to_owned(),
                base: "/m2m".to_owned(),
                authorities: vec!["nscl.example.org".to_owned()],
                founded_at: Timestamp(0),
            },
            age,
            asked: Mutex::default(),
            answers: Mutex::new(responses.collect()),
            proxied: Mutex::default(),
            told: Mutex::default(),
        }
    }

    fn apply(&self, operation: Operation) -> StatusCode {
        let mut memory = self.memory.lock();
        let entity = Entity("/m2m/applications/a".to_owned());
        let command = Command {
            id: RequestId::default(),
            at: Timestamp(1_000),
            entity,
            operation,
            hops: 0,
            trace: None,
        };
        let outcome = apply::apply(&*memory, &self.scl, Timestamp(1_000), &command).unwrap();
        memory.write(outcome.changes);
        for effect in outcome.effects {
            if let apply::Effect::Deliver { queue, .. } = effect {
                self.told.lock().push(queue);
            }
        }
        outcome.response.status
    }

    fn listed(&self, at: &Path) -> Vec<String> {
        let memory = self.memory.lock();
        let resource = Tree::new(&*memory, &self.scl).resource(at).unwrap().unwrap();
        announce::wish(&self.scl, &resource.representation)
    }

    fn queue(&self, queue: &Path) -> Vec<OutboxEntry> {
        let mut entries = Vec::new();
        let visit = &mut |_: &[u8], record| {
            let Record::Outbox(entry) = record else { panic!("an outbox entry") };
            entries.push(entry);
            ControlFlow::Continue(())
        };
        self.memory.lock().scan(&Range::outbox(queue), false, visit).unwrap();
        entries
    }
}

impl Source for Shard {
    fn shard(&self) -> ShardId {
        ShardId(7)
    }

    fn shards(&self) -> usize {
        1
    }

    fn scl(&self) -> &Scl {
        &self.scl
    }

    fn leading(&self) -> LeaderState {
        LeaderState::Ready
    }

    /// Returns only announcement queues; these tests deliver nothing else.
    fn take_queues(&self) -> Vec<(Path, Due)> {
        let mut told = std::mem::take(&mut *self.told.lock());
        told.retain(|queue| queue.root_collection().is_none());
        told.into_iter().map(|queue| (queue, Due::default())).collect()
    }

    fn entries_within(
        &self,
        queue: &Path,
        _max: usize,
        _bytes_max: usize,
    ) -> Result<Option<Vec<OutboxEntry>>, SourceError> {
        Ok(Some(self.queue(queue)))
    }

    fn final_notify(&self, queue: &Path) -> Result<Option<u64>, SourceError> {
        panic!("no subscription: {queue}");
    }

    fn since(&self, _at: Timestamp) -> Duration {
        self.age
    }

    fn until(&self, at: Timestamp) -> Duration {
        panic!("nothing waits here: {}", at.0);
    }

    fn notify_timing(&self, subscription: &Path) -> Result<NotifyTiming, SourceError> {
        panic!("no subscription: {subscription}");
    }

    fn collects(&self, at: &Path, _: &OutboxEntry, _: Duration) -> Result<Duration, SourceError> {
        panic!("nothing is collected here: {at}");
    }

    async fn may_notify(&self, subscription: &Path) -> Result<bool, SourceError> {
        panic!("no subscription: {subscription}");
    }

    async fn check(&self, _right: Option<&Path>, _after: Option<&[u8]>) -> Result<CheckedPage, SourceError> {
        panic!("no subscriptions here")
    }

    async fn check_one(&self, subscription: &Path) -> Result<bool, SourceError> {
        panic!("no subscription: {subscription}");
    }

    fn rights_lease(&self) -> Duration {
        Duration::ZERO
    }

    async fn tell(&self, dependent: &Dependent) -> Result<(), SourceError> {
        panic!("no dependent: {dependent:?}");
    }

    fn deferred(&self, place: &Path) -> Result<Option<(DeferredRequest, u64)>, SourceError> {
        panic!("no request: {place}");
    }

    async fn carry_out(
        &self,
        _id: RequestId,
        request: RequestPrimitive,
        _deadline: Instant,
    ) -> Result<ResponsePrimitive, ResponsePrimitive> {
        panic!("no request: {request:?}");
    }

    fn announcements(&self, original: &Path, origin: &str) -> Result<AnnouncementPlan, SourceError> {
        Ok(announce::plan(&Tree::new(&*self.memory.lock(), &self.scl), original, origin).unwrap())
    }

    /// `gone` is not registered.
    async fn link(&self, scl: &Path) -> Result<Option<String>, SourceError> {
        let name = scl.name().unwrap();
        Ok((name != "gone").then(|| format!("http://{name}/base")))
    }

    async fn call_as(
        &self,
        uri: &str,
        _id: RequestId,
        request: RequestPrimitive,
        _deadline: Instant,
    ) -> ResponsePrimitive {
        let entity = request.requesting_entity.0.trim_start_matches("http://").to_owned();
        self.asked.lock().push(format!("{:?} {uri} by {entity}", request.method));
        // Simulates the SCL's latency, during which the dispatcher processes other queues.
        tokio::time::sleep(Duration::from_millis(2)).await;
        let left = self.proxied.lock().checked_sub(1);
        if let Some(left) = left {
            *self.proxied.lock() = left;
            return ResponsePrimitive::status(StatusCode::NotFound);
        }
        let scl = uri.split('/').nth(2).unwrap();
        let response = self.answers.lock().get_mut(scl).and_then(VecDeque::pop_front);
        let status = response.unwrap_or(match request.method {
            Method::Create => StatusCode::Created,
            Method::Retrieve => StatusCode::NotFound,
            _ => StatusCode::Ok,
        });
        ResponsePrimitive { info: "the SCL's own answer".to_owned(), ..ResponsePrimitive::status(status) }
    }

    fn is_first(&self, place: &Path, _target: &str) -> Result<bool, SourceError> {
        panic!("nothing is stored here: {place}");
    }

    async fn forward(
        &self,
        id: String,
        _request: RequestPrimitive,
        _forwarding: &ForwardingTerms,
        _forced: bool,
        _deadline: Instant,
    ) -> ForwardOutcome {
        panic!("nothing is stored here: {id}");
    }

    async fn operate(&self, operation: Operation) -> Result<(), SourceError> {
        assert_eq!(self.apply(operation), StatusCode::Ok);
        Ok(())
    }

    async fn operate_at(&self, path: &Path, operation: Operation) -> Result<(), SourceError> {
        panic!("not for {path}: {operation:?}");
    }
}

fn original() -> Path {
    Path::parse("containers/c").unwrap()
}

fn announced_to(of: ResourceType, scls: &[&str]) -> Representation {
    let list = scls.iter().map(|scl| format!("/m2m/scls/{scl}")).collect();
    let fields = vec![("sclList", Value::List(list))];
    let mut original = Representation::new(of);
    original.set("announceTo", Value::Struct(Struct { name: "AnnounceTo", fields }));
    original
}

fn create(scls: &[&str]) -> Operation {
    create_at(&original(), ResourceType::Container, scls)
}

fn create_at(at: &Path, of: ResourceType, scls: &[&str]) -> Operation {
    let representation = announced_to(of, scls);
    Operation::Create { path: at.clone(), representation, notify_media: NotifyMedia::Xml }
}

fn delete() -> Operation {
    Operation::Delete { path: original(), conditions: Conditions::default() }
}

/// Runs a dispatcher until the queue is empty. Returns the requests sorted, because SCLs are contacted concurrently.
async fn settle(shard: &Arc<Shard>, config: Config) -> (Vec<String>, Arc<DispatcherContext>) {
    let config =
        Config { retry_min: Duration::from_millis(5), retry_max: Duration::from_millis(20), ..config };
    let context = Arc::new(DispatcherContext::new(config));
    let _edge = context.edges.attach("edge", 1);
    let (_ring, deliveries) = watch::channel(0);
    let (stop, stopping) = watch::channel(false);
    let dispatcher = tokio::spawn(Dispatcher::new(shard.clone(), context.clone()).run(deliveries, stopping));
    eventually(TIMEOUT, async || {
        let done = shard.queue(&original()).is_empty();
        done.then_some(()).ok_or_else(|| format!("not done: {:?}", shard.asked.lock()))
    })
    .await;
    stop.send_replace(true);
    dispatcher.await.unwrap();
    let mut asked = std::mem::take(&mut *shard.asked.lock());
    asked.sort();
    (asked, context)
}

const CREATED: &str = "Create http://gw1/base/scls/nscl/containers by nscl.example.org/m2m/applications/a";
const FOUND: &str =
    "Retrieve http://gw1/base/scls/nscl/containers/cAnnc by nscl.example.org/m2m/applications/a";

#[tokio::test]
async fn an_announcement_is_created_and_deleted_on_every_target_scl() {
    let shard = Arc::new(Shard::new(Duration::ZERO, &[]));
    shard.apply(create(&["gw1", "gw2"]));
    let (asked, context) = settle(&shard, Config::default()).await;
    assert_eq!(asked, [CREATED, &CREATED.replace("gw1", "gw2")]);
    assert_eq!(context.counters.all()[0], ("confirmed", 2));
    shard.apply(delete());
    let (asked, _) = settle(&shard, Config::default()).await;
    let deleted = FOUND.replace("Retrieve", "Delete");
    assert_eq!(asked, [deleted.clone(), deleted.replace("gw1", "gw2")]);
}

#[tokio::test]
async fn a_failure_is_retried_without_delaying_other_scls() {
    let busy = [StatusCode::ServiceUnavailable, StatusCode::GatewayTimeout, StatusCode::BadGateway];
    let shard = Arc::new(Shard::new(Duration::ZERO, &[("gw1", &busy)]));
    shard.apply(create(&["gw1", "gw2"]));
    let (asked, context) = settle(&shard, Config::default()).await;
    assert_eq!(asked, [CREATED, CREATED, CREATED, CREATED, &CREATED.replace("gw1", "gw2")]);
    assert_eq!(shard.listed(&original()), ["gw1", "gw2"]);
    assert_eq!(context.counters.all()[2], ("failed", 3));
}

/// Starts a dispatcher whose backoff is longer than any test. The first returned sender signals applied changes.
fn dispatcher_without_retries(
    shard: &Arc<Shard>,
) -> (watch::Sender<u32>, watch::Sender<bool>, super::super::Edges) {
    let hour = Duration::from_secs(3600);
    let context =
        Arc::new(DispatcherContext::new(Config { retry_min: hour, retry_max: hour, ..Config::default() }));
    let edges = context.edges.clone();
    let (ring, deliveries) = watch::channel(0);
    let (stop, stopping) = watch::channel(false);
    tokio::spawn(Dispatcher::new(shard.clone(), context).run(deliveries, stopping));
    (ring, stop, edges)
}

async fn until_asked(shard: &Shard, request: &str) {
    eventually(TIMEOUT, async || {
        let asked = shard.asked.lock();
        let found = asked.iter().any(|asked| asked == request);
        found.then_some(()).ok_or_else(|| format!("{request} is not among {asked:?}"))
    })
    .await;
}

#[tokio::test]
async fn a_new_target_does_not_wait_for_an_unreachable_scl() {
    let away = [StatusCode::BadGateway; 9];
    let shard = Arc::new(Shard::new(Duration::ZERO, &[("gw1", &away)]));
    shard.apply(create(&["gw1"]));
    let (ring, _stop, edges) = dispatcher_without_retries(&shard);
    let _edge = edges.attach("edge", 1);
    until_asked(&shard, CREATED).await;
    let representation = announced_to(ResourceType::Container, &["gw1", "gw2"]);
    let path = original();
    let conditions = Conditions::default();
    shard.apply(Operation::Update { path, representation, conditions });
    ring.send_modify(|rung| *rung += 1);
    until_asked(&shard, &CREATED.replace("gw1", "gw2")).await;
}

#[tokio::test]
async fn children_are_announced_immediately_after_their_application() {
    let shard = Arc::new(Shard::new(Duration::ZERO, &[]));
    let application = Path::parse("applications/a").unwrap();
    let child = application.child("containers").child("c");
    // Both queues are processed concurrently, so the child finds that its parent is not announced yet.
    shard.apply(create_at(&application, ResourceType::Application, &["gw1"]));
    shard.apply(create_at(&child, ResourceType::Container, &["gw1"]));
    let (_ring, _stop, edges) = dispatcher_without_retries(&shard);
    let _edge = edges.attach("edge", 2);
    let created = CREATED.replace("scls/nscl/containers", "scls/nscl/applications/aAnnc/containers");
    until_asked(&shard, &created).await;
}

#[tokio::test]
async fn an_scl_that_rejects_the_announcement_is_removed_from_the_list() {
    let shard = Arc::new(Shard::new(Duration::ZERO, &[("gw1", &[StatusCode::PermissionDenied])]));
    shard.apply(create(&["gw1", "gw2"]));
    let (asked, context) = settle(&shard, Config::default()).await;
    assert_eq!(asked, [CREATED, &CREATED.replace("gw1", "gw2"), FOUND]);
    assert_eq!(shard.listed(&original()), ["gw2"]);
    assert_eq!(context.counters.all()[1], ("refused", 1));
}

#[tokio::test]
async fn a_404_from_a_proxy_does_not_end_an_announcement() {
    let shard = Arc::new(Shard::new(Duration::ZERO, &[]));
    *shard.proxied.lock() = 2;
    shard.apply(create(&["gw1"]));
    let (asked, _) = settle(&shard, Config::default()).await;
    assert_eq!(asked, [CREATED, CREATED, CREATED]);
    assert_eq!(shard.listed(&original()), ["gw1"]);

    *shard.proxied.lock() = 2;
    shard.apply(delete());
    let (asked, _) = settle(&shard, Config::default()).await;
    let deleted = FOUND.replace("Retrieve", "Delete");
    assert_eq!(asked, vec![deleted; 3], "it is still there after the first 404");
}

#[tokio::test(start_paused = true)]
async fn a_persistent_404_eventually_counts_as_final() {
    let shard = Arc::new(Shard::new(Duration::ZERO, &[]));
    *shard.proxied.lock() = usize::MAX;
    shard.apply(create(&["gw1"]));
    let config = Config { refused_give_up_after: Duration::from_millis(30), ..Config::default() };
    let (asked, _) = settle(&shard, config).await;
    assert!(asked.len() > 2, "{asked:?}");
    assert!(shard.listed(&original()).is_empty());
}

#[tokio::test]
async fn a_deregistered_scl_is_removed_from_the_list_without_a_request() {
    let shard = Arc::new(Shard::new(Duration::ZERO, &[]));
    shard.apply(create(&["gone", "gw1"]));
    let (asked, _) = settle(&shard, Config::default()).await;
    assert_eq!(asked, [CREATED]);
    assert_eq!(shard.listed(&original()), ["gw1"]);
}

#[tokio::test]
async fn an_announcement_that_keeps_failing_is_abandoned_and_counted() {
    let shard =
        Arc::new(Shard::new(Duration::from_secs(25 * 3600), &[("gw1", &[StatusCode::GatewayTimeout; 20])]));
    shard.apply(create(&["gw1"]));
    let (asked, context) = settle(&shard, Config::default()).await;
    assert_eq!(asked, [CREATED, CREATED, CREATED, FOUND, FOUND, FOUND]);
    assert!(shard.listed(&original()).is_empty());
    assert_eq!(context.counters.all()[3], ("given_up", 2));
}

#[tokio::test]
async fn announce_all_uses_this_scl_as_the_requesting_entity() {
    let shard = Arc::new(Shard::new(Duration::ZERO, &[]));
    shard.apply(create(&["gw1"]));
    let config = Config {
        announce_all: true,
        public_uri: Some("https://public.example.org".to_owned()),
        ..Config::default()
    };
    let (asked, _) = settle(&shard, config).await;
    let expected = "Create http://gw1/base/scls/nscl/containers by https://public.example.org/m2m";
    assert_eq!(asked, [expected]);
}
