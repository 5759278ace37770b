//! Tests of dispatchers with a mock shard and mock edges.

#![allow(clippy::unwrap_used)]

mod bursts;
mod returned_replica;
mod revocation;

use super::{
    Config,
    attempt::{Failure, Verdict, judge},
    dispatcher::{Dispatcher, DispatcherContext},
    source::{LeaderState, NotifyTiming, Source, SourceError},
};
use crate::{
    request::{CheckedPage, ForwardOutcome},
    subtree::Due,
};
use banyan_model::{
    Body, Content, Entity, Method, Operation, Path, RequestId, RequestPrimitive, ResponsePrimitive, Scl,
    StatusCode, Timestamp, Value,
    announce::AnnouncementPlan,
    deferred::{self, DeferredRequest},
    dependent::Dependent,
    outbox::{Message, Notification, OutboxEntry, delivery_id},
    placement::ShardId,
    primitive::NotifyMedia,
    record::{Instance, instance_id},
    saf::{self, ForwardingTerms, Rcat},
    value::{ContentForm, Struct},
};
use banyan_proto::{
    convert,
    v1::{DeliveryJob, DeliveryOutcome, DeliveryResult, EdgeAbility, EgressReady, delivery_job},
};
use futures_util::StreamExt;
use parking_lot::Mutex;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{sync::watch, task::JoinSet};

const SOON: Due = Due { soon: true, by: None };
const PATIENCE: Duration = Duration::from_secs(20);
/// Number of subscriptions checked per page.
const PAGE: usize = 64;

/// Content of the mock shard, and a log of events.
#[derive(Default)]
struct State {
    queues: BTreeMap<Path, Vec<OutboxEntry>>,
    told: Vec<(Path, Due)>,
    log: Vec<String>,
    forbidden: BTreeSet<Path>,
    /// Subscriptions without entries, each with the accessRight that governs its resource.
    watching: Vec<(Path, Path)>,
    /// Number of subscription pages that were checked.
    checked_pages: usize,
    /// Number of upcoming checks that fail and must be repeated.
    failing_checks: usize,
    /// Responses of contacts inside the SCL; they accept everything once the list is empty.
    answers: BTreeMap<String, VecDeque<StatusCode>>,
    /// Ids of the requests to those contacts, in order.
    ids: Vec<RequestId>,
    deferred: BTreeMap<Path, DeferredRequest>,
    /// Outcomes of asynchronous requests; GATEWAY_TIMEOUT means unknown. They succeed once the list is empty.
    outcomes: VecDeque<StatusCode>,
    /// correlationIDs with which a request was forwarded.
    onward: BTreeMap<String, BTreeSet<String>>,
}

struct List {
    state: Arc<Mutex<State>>,
    ring: watch::Sender<u64>,
    scl: Scl,
    age: Duration,
    pause: Duration,
    tolerance: Option<Timestamp>,
    began: tokio::time::Instant,
}

impl List {
    fn new(state: Arc<Mutex<State>>) -> List {
        List {
            state,
            ring: watch::channel(0).0,
            scl: Scl {
                id: "nscl".into(),
                base: "/m2m".into(),
                authorities: Vec::new(),
                founded_at: Timestamp(0),
            },
            age: Duration::ZERO,
            pause: Duration::ZERO,
            tolerance: None,
            began: tokio::time::Instant::now(),
        }
    }
}

impl Source for List {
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

    fn take_queues(&self) -> Vec<(Path, Due)> {
        std::mem::take(&mut self.state.lock().told)
    }

    fn entries_within(
        &self,
        queue: &Path,
        max: usize,
        _bytes_max: usize,
    ) -> Result<Option<Vec<OutboxEntry>>, SourceError> {
        let state = self.state.lock();
        Ok(Some(state.queues.get(queue).into_iter().flatten().take(max).cloned().collect()))
    }

    fn final_notify(&self, queue: &Path) -> Result<Option<u64>, SourceError> {
        let state = self.state.lock();
        let last = state.queues.get(queue).and_then(|entries| entries.last());
        Ok(last.filter(|last| is_final(last)).map(|last| last.sequence))
    }

    fn since(&self, _at: Timestamp) -> Duration {
        self.age
    }

    /// Times count from the start of the test.
    fn until(&self, at: Timestamp) -> Duration {
        Duration::from_millis(u64::try_from(at.0).unwrap()).saturating_sub(self.began.elapsed())
    }

    fn notify_timing(&self, _subscription: &Path) -> Result<NotifyTiming, SourceError> {
        Ok(NotifyTiming { least: self.pause, tolerance: self.tolerance })
    }

    fn collects(&self, _: &Path, _: &OutboxEntry, window: Duration) -> Result<Duration, SourceError> {
        Ok(window.saturating_sub(self.began.elapsed()))
    }

    async fn may_notify(&self, subscription: &Path) -> Result<bool, SourceError> {
        Ok(!self.state.lock().forbidden.contains(subscription))
    }

    async fn check(&self, right: Option<&Path>, after: Option<&[u8]>) -> Result<CheckedPage, SourceError> {
        let (page, next) = {
            let state = self.state.lock();
            let from = after.map_or(0, |after| usize::from(after[0]));
            let watching = state.watching.iter().filter(|(of, _)| right.is_none_or(|right| right == of));
            let mut page: Vec<Path> = watching.map(|(_, path)| path.clone()).skip(from).collect();
            let next = (page.len() > PAGE).then(|| vec![u8::try_from(from + PAGE).unwrap()]);
            page.truncate(PAGE);
            (page, next)
        };
        self.state.lock().checked_pages += 1;
        let mut is_complete = true;
        for subscription in page {
            is_complete &= self.check_one(&subscription).await?;
        }
        Ok(CheckedPage { next, is_complete })
    }

    async fn check_one(&self, subscription: &Path) -> Result<bool, SourceError> {
        {
            let mut state = self.state.lock();
            if state.failing_checks > 0 {
                state.failing_checks -= 1;
                return Ok(false);
            }
        }
        if !self.may_notify(subscription).await? {
            let path = subscription.clone();
            let final_status = Some(StatusCode::PermissionDenied);
            self.operate(Operation::EndSubscription { path, final_status }).await?;
        }
        Ok(true)
    }

    fn rights_lease(&self) -> Duration {
        Duration::from_secs(1)
    }

    async fn tell(&self, dependent: &Dependent) -> Result<(), SourceError> {
        let Dependent { right, shard, .. } = dependent;
        self.state.lock().log.push(format!("tell shard {} of {right}", shard.0));
        Ok(())
    }

    fn announcements(&self, original: &Path, _origin: &str) -> Result<AnnouncementPlan, SourceError> {
        panic!("nothing is announced here: {original}");
    }

    async fn link(&self, scl: &Path) -> Result<Option<String>, SourceError> {
        panic!("nothing is announced here: {scl}");
    }

    async fn call_as(
        &self,
        uri: &str,
        id: RequestId,
        request: RequestPrimitive,
        _deadline: Instant,
    ) -> ResponsePrimitive {
        let Body::Message(notify) = &request.body else { panic!("no notify: {request:?}") };
        let notify = match notify.get("notify") {
            Some(Value::Struct(one)) if notify.name == "NotifyCollection" => one,
            _ => notify,
        };
        let text = |name: &str| match notify.get(name) {
            Some(Value::Text(text)) => text.clone(),
            other => panic!("{name}: {other:?}"),
        };
        assert!(text("subscriptionReference").starts_with("/m2m/applications/a/subscriptions/"));
        let mut state = self.state.lock();
        state.ids.push(id);
        let method = request.method;
        let entity = request.requesting_entity.0;
        state.log.push(format!("{method:?} {uri} as {entity}: {}", text("statusCode")));
        let response = state.answers.get_mut(uri).and_then(VecDeque::pop_front).unwrap_or(StatusCode::Ok);
        ResponsePrimitive::status(response)
    }

    fn deferred(&self, place: &Path) -> Result<Option<(DeferredRequest, u64)>, SourceError> {
        Ok(self.state.lock().deferred.get(place).cloned().map(|deferred| (deferred, 1_000)))
    }

    async fn carry_out(
        &self,
        id: RequestId,
        request: RequestPrimitive,
        _deadline: Instant,
    ) -> Result<ResponsePrimitive, ResponsePrimitive> {
        let mut state = self.state.lock();
        assert_eq!(request.correlation, None);
        state.log.push(format!("carry out {:?} {} as {}", request.method, request.target, id.sequence));
        match state.outcomes.pop_front() {
            Some(StatusCode::GatewayTimeout) => Err(ResponsePrimitive::status(StatusCode::GatewayTimeout)),
            outcome => Ok(ResponsePrimitive::status(outcome.unwrap_or(StatusCode::Ok))),
        }
    }

    fn is_first(&self, place: &Path, target: &str) -> Result<bool, SourceError> {
        let state = self.state.lock();
        let waits = |deferred: &DeferredRequest| {
            let forwarding = deferred.forwarding.as_ref()?;
            let waits = deferred.answer.is_none() && forwarding.target == target;
            waits.then_some((Reverse(forwarding.rcat), deferred.number))
        };
        let first =
            state.deferred.iter().filter_map(|(place, deferred)| Some((waits(deferred)?, place))).min();
        Ok(first.is_none_or(|(_, first)| first == place))
    }

    async fn forward(
        &self,
        id: String,
        request: RequestPrimitive,
        _forwarding: &ForwardingTerms,
        forced: bool,
        _deadline: Instant,
    ) -> ForwardOutcome {
        let mut state = self.state.lock();
        let uri = saf::outward_uri(&request.target).unwrap();
        state.onward.entry(uri.to_owned()).or_default().insert(id);
        state.log.push(format!("{} {uri}", if forced { "force" } else { "forward" }));
        match state.outcomes.pop_front().unwrap_or(StatusCode::Ok) {
            StatusCode::NotAcceptable => ForwardOutcome::Wait(Duration::from_secs(3600)),
            failed @ (StatusCode::GatewayTimeout | StatusCode::BadGateway) => {
                ForwardOutcome::Failed(ResponsePrimitive::status(failed))
            }
            answer => ForwardOutcome::Answer(ResponsePrimitive::status(answer)),
        }
    }

    async fn operate(&self, operation: Operation) -> Result<(), SourceError> {
        let mut state = self.state.lock();
        match operation {
            Operation::Acknowledge { queue, up_to } => {
                state.queues.entry(queue.clone()).or_default().retain(|entry| entry.sequence > up_to);
                state.log.push(format!("acknowledge {} {up_to}", short(&queue)));
            }
            Operation::EndSubscription { path, final_status } => {
                let queue = state.queues.entry(path.clone()).or_default();
                match (queue.last().cloned(), final_status) {
                    // The subscription has already ended.
                    (Some(last), _) if is_final(&last) => {}
                    (Some(last), Some(status)) => {
                        if status == StatusCode::PermissionDenied {
                            queue.clear();
                        }
                        let sequence = last.sequence + 1;
                        let Message::Notify { contact, creator, media, hops, .. } = last.message else {
                            panic!("no subscription: {path}");
                        };
                        let notification = Notification::Final(status);
                        let message = Message::Notify { contact, creator, media, hops, notification };
                        queue.push(OutboxEntry { sequence, message, ..last });
                    }
                    _ => queue.clear(),
                }
                let told = final_status.map_or(String::new(), |status| format!(" {status:?}"));
                state.log.push(format!("end {}{told}", short(&path)));
            }
            Operation::Answered { place, sequence, answer } => {
                state.queues.entry(place.clone()).or_default().retain(|entry| entry.sequence != sequence);
                let status = convert::response_from_bytes(answer.clone()).unwrap().status;
                state.log.push(format!("answered {} {status:?}", short(&place)));
                let deferred = state.deferred.get_mut(&place).unwrap();
                deferred.answer = Some(answer);
                let lane = deferred.forwarding.as_ref().map(|forwarding| forwarding.target.clone());
                if deferred.contact.is_some() {
                    let queue = deferred::answers(&place).unwrap();
                    let entry = OutboxEntry {
                        queue: queue.clone(),
                        sequence,
                        at: Timestamp(0),
                        trace: None,
                        message: Message::Answer,
                    };
                    state.queues.insert(queue.clone(), vec![entry]);
                    state.told.push((queue, SOON));
                    self.ring.send_modify(|rung| *rung += 1);
                } else if let Some(lane) = lane {
                    let waits = |known: &DeferredRequest| {
                        let forwarding = known.forwarding.as_ref();
                        known.answer.is_none() && forwarding.is_some_and(|waits| waits.target == lane)
                    };
                    let waiting = state.deferred.iter().filter(|(_, known)| waits(known));
                    let waiting: Vec<_> = waiting.map(|(place, _)| (place.clone(), SOON)).collect();
                    state.told.extend(waiting);
                    self.ring.send_modify(|rung| *rung += 1);
                }
            }
            other => panic!("not for a courier: {other:?}"),
        }
        Ok(())
    }

    async fn operate_at(&self, _: &Path, operation: Operation) -> Result<(), SourceError> {
        let Operation::CollectionChanged { collection, shard, sequence, .. } = operation else {
            panic!("not for sclBase: {operation:?}");
        };
        self.state.lock().log.push(format!("tell {collection} {} {sequence}", shard.0));
        Ok(())
    }
}

fn is_final(entry: &OutboxEntry) -> bool {
    matches!(&entry.message, Message::Notify { notification, .. } if notification.is_last())
}

fn short(queue: &Path) -> String {
    queue.name().unwrap_or_default().to_owned()
}

fn subscription(name: &str) -> Path {
    Path::parse(&format!("/applications/a/subscriptions/{name}")).unwrap()
}

/// Parses an outbox. In `s 1 2/ 3!`, subscription `s` has three notifications: the second goes to a local contact, and
/// the third is final. Each has its own contact, so that none are batched. `applications 1 2` are messages to sclBase.
fn outbox(text: &str, creator: Option<&str>) -> BTreeMap<Path, Vec<OutboxEntry>> {
    let mut queues = BTreeMap::new();
    for line in text.lines() {
        let mut words = line.split_whitespace();
        let name = words.next().unwrap();
        let messages = name == "applications";
        let queue = if messages { Path::parse(name).unwrap() } else { subscription(name) };
        let entry = |word: &str| {
            let number = word.trim_end_matches(['!', '/']);
            let notification = if word.contains('!') {
                Notification::Final(StatusCode::Deleted)
            } else {
                Notification::Bare
            };
            let contact = if word.ends_with('/') {
                format!("/m2m/{name}/{number}")
            } else {
                format!("http://{name}/{number}")
            };
            let message = if messages {
                Message::CollectionChanged { collection: "applications" }
            } else {
                Message::Notify {
                    contact,
                    creator: creator.map(str::to_owned),
                    media: NotifyMedia::Xml,
                    hops: 0,
                    notification,
                }
            };
            OutboxEntry {
                queue: queue.clone(),
                sequence: number.parse().unwrap(),
                at: Timestamp(0),
                trace: None,
                message,
            }
        };
        queues.insert(queue.clone(), words.map(entry).collect());
    }
    queues
}

struct Scene {
    config: Config,
    age: Duration,
    pause: Duration,
    /// In milliseconds from the start.
    tolerance: Option<i64>,
    /// Entries added after the first delivery, and their due time.
    later: Option<(&'static str, Due)>,
    forbidden: BTreeSet<Path>,
    inside: BTreeMap<String, VecDeque<StatusCode>>,
    creator: Option<&'static str>,
    slots: u32,
    /// True if the subscriber sends requests continuously.
    is_heard_of: bool,
    deferred: BTreeMap<Path, DeferredRequest>,
    outcomes: VecDeque<StatusCode>,
}

impl Default for Scene {
    fn default() -> Scene {
        let config = Config {
            retry_min: Duration::from_millis(5),
            retry_max: Duration::from_millis(20),
            ..Config::default()
        };
        Scene {
            config,
            age: Duration::ZERO,
            pause: Duration::ZERO,
            tolerance: None,
            later: None,
            forbidden: BTreeSet::new(),
            inside: BTreeMap::new(),
            creator: Some("/m2m/applications/na"),
            slots: 4,
            is_heard_of: false,
            deferred: BTreeMap::new(),
            outcomes: VecDeque::new(),
        }
    }
}

impl Scene {
    /// Runs until the outbox is empty and returns the events in order. Each line of `responses` has a contact and its
    /// responses, one word per attempt: a status, `-` for no response, or `lost` for an edge whose stream closes. The
    /// default is 200.
    async fn play(self, text: &str, responses: &str) -> Vec<String> {
        let queues = outbox(text, self.creator);
        let state = self.deliver(queues, responses).await;
        std::mem::take(&mut state.lock().log)
    }

    async fn deliver(
        self,
        mut queues: BTreeMap<Path, Vec<OutboxEntry>>,
        responses: &str,
    ) -> Arc<Mutex<State>> {
        queues
            .extend(self.deferred.iter().map(|(place, known)| (place.clone(), vec![accepted(place, known)])));
        let told = queues.keys().map(|queue| (queue.clone(), SOON)).collect();
        let state = Arc::new(Mutex::new(State {
            queues,
            told,
            forbidden: self.forbidden,
            answers: self.inside,
            deferred: self.deferred,
            outcomes: self.outcomes,
            ..State::default()
        }));
        let context = Arc::new(DispatcherContext::new(self.config));
        let (ring, deliveries) = watch::channel(0);
        let list = List {
            ring: ring.clone(),
            age: self.age,
            pause: self.pause,
            tolerance: self.tolerance.map(Timestamp),
            ..List::new(state.clone())
        };
        let mut later = self.later;
        let mut responses: HashMap<String, VecDeque<String>> = responses
            .lines()
            .map(|line| {
                let mut words = line.split_whitespace().map(str::to_owned);
                (words.next().unwrap(), words.collect())
            })
            .collect();
        let (stop, stopping) = watch::channel(false);
        let edges = context.edges.clone();
        let counters = context.counters.clone();
        let counted = counters.clone();
        let dispatcher = tokio::spawn(Dispatcher::new(Arc::new(list), context).run(deliveries, stopping));

        let edge_state = state.clone();
        let slots = self.slots;
        let is_heard_of = self.is_heard_of;
        let failures = edges.failures();
        let edge = tokio::spawn(async move {
            loop {
                let (mut jobs, results) = edges.attach("edge", slots);
                while let Some(job) = jobs.next().await {
                    assert!(counted.queues() > 0, "a queue is counted until it is empty");
                    let contact = job.contact.trim_start_matches("http://").to_owned();
                    let what = match &job.what {
                        Some(delivery_job::What::Answer(_)) => format!(" answer {}", job.correlation),
                        _ => String::new(),
                    };
                    edge_state.lock().log.push(format!("deliver {contact}{what}"));
                    let response = responses.get_mut(&contact).and_then(VecDeque::pop_front);
                    let mut result = DeliveryResult { job: job.job, ..DeliveryResult::default() };
                    match response.as_deref().unwrap_or("200") {
                        "lost" => break,
                        "-" => result.transport_error = "refused".to_owned(),
                        status => result.http_status = status.parse().unwrap(),
                    }
                    results.received(result);
                }
            }
        });
        let begun = tokio::time::Instant::now();
        while later.is_some() || state.lock().queues.values().any(|queue| !queue.is_empty()) {
            if state.lock().log.iter().any(|line| line.starts_with("acknowledge"))
                && let Some((text, due)) = later.take()
            {
                let mut state = state.lock();
                for (queue, entries) in outbox(text, self.creator) {
                    state.told.push((queue.clone(), due));
                    state.queues.entry(queue).or_default().extend(entries);
                }
                ring.send_replace(1);
            }
            assert!(begun.elapsed() < PATIENCE, "not delivered: {:?}", state.lock().log);
            if is_heard_of && let Some(creator) = self.creator {
                failures.subscriber_is_back(creator);
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        stop.send_replace(true);
        dispatcher.await.unwrap();
        assert_eq!(counters.queues(), 0);
        edge.abort();
        state
    }
}

async fn check(text: &str, responses: &str, expected: &[&str]) {
    assert_eq!(Scene::default().play(text, responses).await, expected);
}

#[tokio::test]
async fn a_queue_is_delivered_in_order_one_at_a_time() {
    let expected = [
        "deliver s/1",
        "acknowledge s 1",
        "deliver s/2",
        "acknowledge s 2",
        "deliver s/3",
        "acknowledge s 3",
    ];
    check("s 1 2 3", "", &expected).await;
}

#[tokio::test]
async fn a_failed_delivery_is_retried_before_later_entries() {
    let expected =
        ["deliver s/1", "deliver s/1", "deliver s/1", "acknowledge s 1", "deliver s/2", "acknowledge s 2"];
    check("s 1 2", "s/1 503 -", &expected).await;
    check("s 1 2", "s/1 429 408", &expected).await;
    check("s 1 2", "s/1 400 415", &expected).await;
    check("s 1 2", "s/1 301 500", &expected).await;
}

#[tokio::test]
async fn activity_of_the_subscriber_cuts_the_backoff_short() {
    let hour = Duration::from_secs(3600);
    let scene = Scene::default();
    let config = Config { retry_min: Duration::from_millis(5), retry_max: hour, ..scene.config.clone() };
    // The tenth backoff would exceed the test's timeout.
    let refusals = "503 ".repeat(12);
    let log = Scene { config, is_heard_of: true, ..scene }.play("s 1", &format!("s/1 {refusals}")).await;
    assert_eq!(log.len(), 14, "{log:?}");
    assert_eq!(log.last().map(String::as_str), Some("acknowledge s 1"));
}

/// One application has two contacts. Successful deliveries to one must not shorten the backoff of the other.
#[tokio::test(start_paused = true)]
async fn a_dead_contact_keeps_its_backoff_while_another_contact_accepts_notifications() {
    let scene = Scene::default();
    let retry_min = Duration::from_millis(20);
    let config = Config { retry_min, retry_max: PATIENCE, ..scene.config.clone() };
    let many: String = (1..=100).map(|number| format!(" {number}")).collect();
    let scene = Scene { config, pause: Duration::from_millis(4), ..scene };
    let begun = tokio::time::Instant::now();
    let log = scene.play(&format!("dead 1\nalive{many}"), "dead/1 - - - - - - 200").await;
    assert_eq!(log.iter().filter(|line| *line == "deliver dead/1").count(), 7);
    // Six backoffs, each twice the previous one, less up to a quarter for jitter.
    let pauses = retry_min * 63;
    assert!(begun.elapsed() > pauses.mul_f64(0.7), "{:?}", begun.elapsed());
}

#[tokio::test]
async fn a_410_ends_the_subscription_without_a_final_notification() {
    check("s 1 2 3", "s/1 410", &["deliver s/1", "end s"]).await;
    check("s 1 2 3", "s/2 410", &["deliver s/1", "acknowledge s 1", "deliver s/2", "end s"]).await;
}

/// The contact is being redeployed, and its proxy responds in the meantime.
#[tokio::test]
async fn a_rejection_is_retried_like_any_failure_even_for_an_old_notification() {
    let expected = ["deliver s/1", "deliver s/1", "deliver s/1", "acknowledge s 1"];
    for statuses in ["404 404", "401 403", "403 404"] {
        let scene = Scene { age: Duration::from_secs(5 * 3600), ..Scene::default() };
        assert_eq!(scene.play("s 1", &format!("s/1 {statuses}")).await, expected, "{statuses}");
    }
}

/// Returns a scene in which a contact may reject notifications for this long.
fn patient(refused_give_up_after: Duration) -> Scene {
    let scene = Scene::default();
    Scene { config: Config { refused_give_up_after, ..scene.config.clone() }, ..scene }
}

#[tokio::test(start_paused = true)]
async fn a_persistent_rejection_ends_the_subscription_with_a_final_notification() {
    let refusals = "404 ".repeat(100);
    let log = patient(Duration::from_millis(50)).play("s 1 2", &format!("s/1 {refusals}\ns/2 404 404")).await;
    let tries = log.iter().take_while(|line| *line == "deliver s/1").count();
    assert!((3..100).contains(&tries), "{log:?}");
    let expected = [
        "end s Forbidden",
        "acknowledge s 2",
        "deliver s/2",
        "deliver s/2",
        "deliver s/2",
        "acknowledge s 3",
    ];
    assert_eq!(log[tries..], expected, "the final notification waits until the contact recovers");

    let log = patient(Duration::ZERO).play("s 1", "s/1 404").await;
    assert_eq!(log, ["deliver s/1", "end s Forbidden", "acknowledge s 1", "deliver s/1", "acknowledge s 2"]);
}

/// The resource was deleted while notifications were pending, so the subscription cannot be ended again.
#[tokio::test]
async fn pending_notifications_of_an_ended_subscription_are_dropped_too() {
    let expected = ["deliver s/1", "end s", "acknowledge s 3"];
    check("s 1 2 3!", "s/1 410", &expected).await;
    let log = patient(Duration::ZERO).play("s 1 2 3!", "s/1 404").await;
    let expected = ["deliver s/1", "end s Forbidden", "acknowledge s 2", "deliver s/3", "acknowledge s 3"];
    assert_eq!(log, expected);
}

#[tokio::test]
async fn a_final_notification_is_removed_once_delivered_or_rejected() {
    check("s 4!", "", &["deliver s/4", "acknowledge s 4"]).await;
    check("s 4!", "s/4 410", &["deliver s/4", "acknowledge s 4"]).await;
}

#[tokio::test]
async fn jobs_are_reassigned_when_the_stream_of_an_edge_closes() {
    let expected = ["deliver s/1", "deliver s/1", "acknowledge s 1", "deliver s/2", "acknowledge s 2"];
    check("s 1 2", "s/1 lost", &expected).await;
}

#[tokio::test]
async fn a_subscriber_without_read_permission_gets_only_the_final_notification() {
    let scene = Scene { forbidden: BTreeSet::from([subscription("s")]), ..Scene::default() };
    let expected = ["end s PermissionDenied", "deliver s/2", "acknowledge s 3"];
    assert_eq!(scene.play("s 1 2", "").await, expected);
}

#[tokio::test]
async fn a_subscription_ends_when_its_oldest_notification_is_too_old() {
    let scene = Scene { age: Duration::from_secs(25 * 3600), ..Scene::default() };
    let log = scene.play("s 1 2", "s/1 500 500 500 500 500 500").await;
    let given_up = ["end s GatewayTimeout", "acknowledge s 2", "deliver s/2", "acknowledge s 3"];
    assert_eq!(log, [vec!["deliver s/1"; 3], given_up.to_vec()].concat());
}

#[tokio::test]
async fn scl_base_receives_all_changes_in_one_message_without_an_edge() {
    let expected = ["tell applications 7 2", "acknowledge applications 2"];
    check("applications 1 2", "", &expected).await;
}

#[tokio::test]
async fn a_contact_inside_this_scl_is_notified_on_behalf_of_the_subscriber() {
    let call =
        |number: u32, status: &str| format!("Notify /m2m/s/{number} as /m2m/applications/na: {status}");
    let log = Scene::default().play("s 1/ 2!/", "").await;
    assert_eq!(
        log,
        [
            call(1, "STATUS_OK"),
            "acknowledge s 1".to_owned(),
            call(2, "STATUS_DELETED"),
            "acknowledge s 2".to_owned(),
        ]
    );
    let busy = BTreeMap::from([("/m2m/s/1".to_owned(), VecDeque::from([StatusCode::ServiceUnavailable]))]);
    let log = Scene { inside: busy, ..Scene::default() }.play("s 1/", "").await;
    assert_eq!(log, [call(1, "STATUS_OK"), call(1, "STATUS_OK"), "acknowledge s 1".to_owned()]);
    for status in [StatusCode::NotFound, StatusCode::Forbidden, StatusCode::PermissionDenied] {
        let refused = BTreeMap::from([("/m2m/s/1".to_owned(), VecDeque::from([status]))]);
        let log = Scene { inside: refused, ..Scene::default() }.play("s 1/", "").await;
        assert_eq!(
            log,
            [call(1, "STATUS_OK"), call(1, "STATUS_OK"), "acknowledge s 1".to_owned()],
            "{status:?}"
        );
    }
    let gone = BTreeMap::from([("/m2m/s/1".to_owned(), VecDeque::from([StatusCode::Deleted]))]);
    let log = Scene { inside: gone, ..Scene::default() }.play("s 1/ 2/", "").await;
    assert_eq!(log, [call(1, "STATUS_OK"), "end s".to_owned()]);
}

#[tokio::test]
async fn a_local_notification_is_retried_with_the_same_id() {
    let busy = [StatusCode::GatewayTimeout, StatusCode::ServiceUnavailable];
    let responses = BTreeMap::from([("/m2m/s/4".to_owned(), VecDeque::from(busy))]);
    let queues = outbox("s 4/ 5/", Some("/m2m/applications/na"));
    let state = Scene { inside: responses, ..Scene::default() }.deliver(queues, "").await;
    let id = |sequence| delivery_id(&subscription("s"), sequence, sequence);
    assert_eq!(state.lock().ids, [id(4), id(4), id(4), id(5)]);
}

/// Instances to be copied to a container, from `first` to `last`.
fn instances(first: u64, last: u64) -> BTreeMap<Path, Vec<OutboxEntry>> {
    let queue = Path::parse("/applications/a/subscriptions/s").unwrap();
    let entry = |sequence| {
        let content = Content { content_type: None, bytes: "1".into(), form: ContentForm::Text };
        let instance = Instance {
            extras: Vec::new(),
            id: instance_id(sequence),
            sequence,
            creation_time: Timestamp(0),
            last_modified_time: Timestamp(0),
            delay_tolerance: None,
            search_strings: Vec::new(),
            content_types: Vec::new(),
            content_size: 1,
            content,
            span: None,
            behind: None,
            is_retained: false,
        };
        let message = Message::Notify {
            hops: 0,
            contact: "/m2m/containers/copy/contentInstances".to_owned(),
            creator: Some("/m2m/applications/na".to_owned()),
            media: NotifyMedia::Xml,
            notification: Notification::Instance(instance),
        };
        OutboxEntry { queue: queue.clone(), sequence, at: Timestamp(0), trace: None, message }
    };
    BTreeMap::from([(queue.clone(), (first..=last).map(entry).collect())])
}

/// The batching of entries depends on when the dispatcher reads the queue, and must never cause an instance to be
/// copied twice.
#[tokio::test]
async fn a_container_gets_each_instance_with_its_own_id_and_all_are_acknowledged_together() {
    let contact = "/m2m/containers/copy/contentInstances".to_owned();
    let responses = VecDeque::from([StatusCode::Ok, StatusCode::ServiceUnavailable]);
    let scene = Scene { inside: BTreeMap::from([(contact.clone(), responses)]), ..Scene::default() };
    let state = scene.deliver(instances(1, 3), "").await;
    let id = |sequence| delivery_id(&subscription("s"), 1, sequence);
    let state = state.lock();
    assert_eq!(state.ids, [id(1), id(2), id(1), id(2), id(3)], "the reply table deduplicates the first");
    let call = format!("Notify {contact} as /m2m/applications/na: STATUS_OK");
    assert_eq!(state.log.iter().filter(|line| **line == call).count(), 5);
    assert_eq!(state.log.last().map(String::as_str), Some("acknowledge s 3"));
}

/// Returns member notifications in an aggregation whose receiver is `contact`.
fn members(count: u64, contact: &str) -> BTreeMap<Path, Vec<OutboxEntry>> {
    let queue = subscription("s");
    let entry = |sequence| {
        let reference = Value::Text(format!("/m2m/applications/a/subscriptions/{sequence}"));
        let notify = Struct {
            name: "Notify",
            fields: vec![
                ("statusCode", Value::Text("STATUS_OK".to_owned())),
                ("subscriptionReference", reference),
            ],
        };
        let message = Message::Notify {
            hops: 0,
            contact: contact.to_owned(),
            creator: Some("/m2m/applications/na".to_owned()),
            media: NotifyMedia::Xml,
            notification: Notification::Member { notify, octets_before: 0 },
        };
        OutboxEntry { queue: queue.clone(), sequence, at: Timestamp(0), trace: None, message }
    };
    BTreeMap::from([(queue.clone(), (1..=count).map(entry).collect())])
}

fn collecting(window: Duration) -> Scene {
    let scene = Scene::default();
    Scene { config: Config { aggregation_window: window, ..scene.config.clone() }, ..scene }
}

#[tokio::test]
async fn member_notifications_are_collected_for_a_window_and_sent_together() {
    let window = Duration::from_millis(120);
    let begun = tokio::time::Instant::now();
    let state = collecting(window).deliver(members(5, "http://s/all"), "s/all 503").await;
    assert!(begun.elapsed() >= window);
    assert_eq!(state.lock().log, ["deliver s/all", "deliver s/all", "acknowledge s 5"]);
}

#[tokio::test(start_paused = true)]
async fn a_full_collection_does_not_wait() {
    let window = Duration::from_secs(1);
    let begun = tokio::time::Instant::now();
    let state = collecting(window).deliver(members(70, "http://s/all"), "").await;
    let log = state.lock().log.clone();
    assert_eq!(log, ["deliver s/all", "acknowledge s 64", "deliver s/all", "acknowledge s 70"]);
    assert!(begun.elapsed() >= window, "the remainder waits for the window");
}

#[tokio::test]
async fn a_container_gets_each_collected_notification_with_its_own_id() {
    let contact = "/m2m/containers/c/contentInstances";
    let state = collecting(Duration::ZERO).deliver(members(3, contact), "").await;
    let id = |sequence| delivery_id(&subscription("s"), 1, sequence);
    assert_eq!(state.lock().ids, [id(1), id(2), id(3)]);
    assert_eq!(state.lock().log.last().map(String::as_str), Some("acknowledge s 3"));
}

#[tokio::test]
async fn without_a_creator_nothing_is_written_inside_this_scl() {
    let log = Scene { creator: None, ..Scene::default() }.play("s 1/", "").await;
    assert_eq!(log, ["end s"]);
    let log = Scene { creator: None, ..Scene::default() }.play("s 1!/", "").await;
    assert_eq!(log, ["acknowledge s 1"]);
}

/// Returns the entry of an accepted request that awaits execution.
fn accepted(place: &Path, known: &DeferredRequest) -> OutboxEntry {
    let target = match &known.forwarding {
        Some(ForwardingTerms { target, .. }) => saf::outward(&format!("{target}/{}", place.name().unwrap())),
        None => Path::parse("/containers/c").unwrap(),
    };
    let request = RequestPrimitive::new(Method::Delete, target, Entity("/m2m/applications/na".to_owned()));
    let request = convert::request_to_bytes(&request);
    OutboxEntry {
        queue: place.clone(),
        sequence: 1,
        at: Timestamp(0),
        trace: None,
        message: Message::CarryOut { request },
    }
}

/// One accepted request with the correlationID `9001`.
fn later(contact: Option<&str>, outcomes: &[StatusCode]) -> Scene {
    let entity = Entity("/m2m/applications/na".to_owned());
    let deferred = DeferredRequest {
        note: bytes::Bytes::new(),
        entity: entity.0.clone(),
        at: Timestamp(0),
        number: 7,
        digest: 0,
        contact: contact.map(str::to_owned),
        media: NotifyMedia::Xml,
        lifetime_ms: 1_000,
        keep_until: None,
        forwarding: None,
        octets: 10,
        answer: None,
        expires: None,
    };
    Scene {
        deferred: BTreeMap::from([(deferred::place(&entity, "9001"), deferred)]),
        outcomes: outcomes.iter().copied().collect(),
        ..Scene::default()
    }
}

const CARRY_OUT: &str = "carry out Delete /containers/c as 7";

#[tokio::test]
async fn an_accepted_request_needs_no_edge_and_is_retried_until_its_outcome_is_known() {
    let unsure = [StatusCode::GatewayTimeout, StatusCode::GatewayTimeout, StatusCode::NotFound];
    let scene = Scene { slots: 0, ..later(None, &unsure) };
    assert_eq!(scene.play("", "").await, [CARRY_OUT, CARRY_OUT, CARRY_OUT, "answered 9001 NotFound"]);
}

#[tokio::test]
async fn a_response_is_resent_until_its_contact_accepts_it_or_is_gone() {
    for last in ["200", "410"] {
        let log = later(Some("http://dash/async"), &[]).play("", &format!("dash/async 404 - {last}")).await;
        let delivered = "deliver dash/async answer 9001";
        assert_eq!(
            log,
            [CARRY_OUT, "answered 9001 Ok", delivered, delivered, delivered, "acknowledge 9001 1"],
            "{last}"
        );
    }
}

#[tokio::test]
async fn a_request_too_old_for_the_reply_table_is_not_executed() {
    let scene = Scene { age: Duration::from_secs(600), ..later(None, &[]) };
    assert_eq!(scene.play("", "").await, ["answered 9001 RequestTimeout"]);
}

/// Requests stored for other SCLs: correlationID, SCL, category, and the deadline in milliseconds after the start.
fn stored(requests: &[(&str, &str, usize, i64)], outcomes: &[StatusCode]) -> Scene {
    let mut scene = later(None, outcomes);
    let (place, known) = scene.deferred.pop_first().unwrap();
    for (number, (id, target, rcat, deadline)) in (1..).zip(requests) {
        let deadline = Timestamp(*deadline);
        let forwarding = ForwardingTerms { target: (*target).to_owned(), rcat: Rcat::ALL[*rcat], deadline };
        let known = DeferredRequest { number, forwarding: Some(forwarding), ..known.clone() };
        scene.deferred.insert(deferred::neighbour(&place, id), known);
    }
    Scene { slots: 0, ..scene }
}

const HOUR_MS: i64 = 3_600_000;

#[tokio::test]
async fn stored_requests_are_forwarded_sequentially_with_the_highest_category_first() {
    let requests =
        [("a", "http://gw", 3, HOUR_MS), ("b", "http://gw", 3, HOUR_MS), ("c", "http://gw", 7, HOUR_MS)];
    let failing = [StatusCode::BadGateway, StatusCode::GatewayTimeout];
    let log = stored(&requests, &failing).play("", "").await;
    let done = |id: &str| [format!("forward http://gw/{id}"), format!("answered {id} Ok")];
    let tried = vec!["forward http://gw/c".to_owned(); 2];
    assert_eq!(log, [tried, done("c").to_vec(), done("a").to_vec(), done("b").to_vec()].concat());
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_scl_does_not_delay_another_scl() {
    let requests = [("a", "http://away", 3, 400), ("b", "http://here", 3, HOUR_MS)];
    let log = stored(&requests, &[StatusCode::NotAcceptable]).play("", "").await;
    let expected = ["forward http://away/a", "forward http://here/b", "answered b Ok", "force http://away/a"];
    assert_eq!(log[..4], expected);
    assert_eq!(log[4], "answered a Ok", "at the deadline it is sent regardless of the policies");
}

#[tokio::test(start_paused = true)]
async fn at_the_deadline_there_is_one_attempt_and_then_gateway_timeout() {
    let failing = [StatusCode::BadGateway; 2];
    let log = stored(&[("a", "http://gw", 0, 0)], &failing).play("", "").await;
    assert_eq!(log, ["force http://gw/a", "answered a GatewayTimeout"]);

    let state = stored(&[("a", "http://gw", 0, 700)], &[StatusCode::BadGateway; 1_000])
        .deliver(BTreeMap::new(), "")
        .await;
    let mut log = std::mem::take(&mut state.lock().log);
    assert_eq!(log.split_off(log.len() - 2), ["force http://gw/a", "answered a GatewayTimeout"]);
    assert!(!log.is_empty() && log.iter().all(|tried| tried == "forward http://gw/a"), "{log:?}");
    let onward = std::mem::take(&mut state.lock().onward);
    assert_eq!(onward["http://gw/a"].len(), 1, "all attempts are the same request");
}

#[tokio::test(start_paused = true)]
async fn an_overdue_request_does_not_wait_for_its_turn() {
    let requests = [("a", "http://gw", 7, 600), ("b", "http://gw", 0, 200)];
    let log = stored(&requests, &[StatusCode::NotAcceptable]).play("", "").await;
    let expected =
        ["forward http://gw/a", "force http://gw/b", "answered b Ok", "forward http://gw/a", "answered a Ok"];
    assert_eq!(log, expected);
}

#[tokio::test]
async fn the_minimum_time_between_notifications_is_respected() {
    let pause = Duration::from_millis(80);
    let begun = tokio::time::Instant::now();
    Scene { pause, ..Scene::default() }.play("s 1 2 3", "").await;
    assert!(begun.elapsed() >= pause * 2, "{:?}", begun.elapsed());
}

#[tokio::test]
async fn many_queues_share_few_slots() {
    let text: String = (0..50).map(|queue| format!("q{queue} 1 2\n")).collect();
    let log = Scene { slots: 2, ..Scene::default() }.play(&text, "").await;
    for queue in 0..50 {
        let name = format!("q{queue}");
        let own: Vec<&String> = log
            .iter()
            .filter(|line| line.contains(&format!(" {name}/")) || line.contains(&format!(" {name} ")))
            .collect();
        let expected = [
            format!("deliver {name}/1"),
            format!("acknowledge {name} 1"),
            format!("deliver {name}/2"),
            format!("acknowledge {name} 2"),
        ];
        assert_eq!(own, expected.iter().collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn jobs_go_to_the_edge_with_the_largest_share_of_free_slots() {
    let edges = super::Edges::default();
    let (mut small, _small) = edges.attach("small", 2);
    let (mut large, _large) = edges.attach("large", 6);
    let mut waiting = JoinSet::new();
    for _ in 0..8 {
        let edges = edges.clone();
        waiting.spawn(async move { edges.deliver(&Default::default(), PATIENCE).await });
    }
    for _ in 0..2 {
        assert!(small.next().await.is_some());
    }
    for _ in 0..6 {
        assert!(large.next().await.is_some());
    }
    drop((small, large));
    while let Some(result) = waiting.join_next().await {
        assert_eq!(result.unwrap(), None, "no edge is left");
    }
}

/// A capability that this release does not know.
const LATER_ABILITY: i32 = 1_000;

#[tokio::test]
async fn a_job_goes_to_an_edge_with_the_required_capability() {
    let devices = EdgeAbility::ManagedDevices;
    let positions = EdgeAbility::Positions;
    let edge = |name: &str| EgressReady { edge: name.to_owned(), slots: 1, ..EgressReady::default() };
    for (ready, can) in [
        (edge("none"), vec![]),
        // Edges of earlier releases report capabilities only as booleans, which later releases may omit.
        (EgressReady { manages_devices: true, ..edge("earlier") }, vec![devices]),
        (EgressReady { knows_positions: true, ..edge("earlier") }, vec![positions]),
        (EgressReady { abilities: vec![devices.into()], ..edge("later") }, vec![devices]),
        (EgressReady { abilities: vec![LATER_ABILITY, positions.into()], ..edge("later") }, vec![positions]),
        (EgressReady { abilities: vec![LATER_ABILITY], ..edge("later") }, vec![]),
    ] {
        for ability in [EdgeAbility::Unspecified, devices, positions] {
            let edges = super::Edges::default();
            let (mut jobs, results) = edges.connect(&ready);
            let job = DeliveryJob { needs: ability.into(), ..DeliveryJob::default() };
            let response = async {
                let job = jobs.next().await.unwrap();
                results.received(DeliveryResult { job: job.job, ..DeliveryResult::default() });
                std::future::pending::<()>().await;
            };
            let result = tokio::select! {
                result = edges.deliver(&job, PATIENCE) => result,
                () = response => None,
            };
            let is_able = ability == EdgeAbility::Unspecified || can.contains(&ability);
            assert_eq!(result.is_some(), is_able, "{ready:?} {ability:?}");
        }
    }
}

#[test]
fn a_result_is_classified_by_its_outcome_or_else_by_its_http_status() {
    let verdict = |outcome: i32, http_status| {
        let transport_error = "no answer".to_owned();
        let result = DeliveryResult { outcome, http_status, transport_error, ..DeliveryResult::default() };
        match judge(result) {
            Verdict::Taken => "taken".to_owned(),
            Verdict::Gone(why) => format!("gone: {why}"),
            Verdict::Hopeless(why) => format!("hopeless: {why}"),
            Verdict::Failed(Failure { why, is_refusal: true, .. }) => format!("refused: {why}"),
            Verdict::Failed(Failure { why, .. }) => format!("failed: {why}"),
        }
    };
    let later = 1_000;
    for (outcome, http_status, expected) in [
        (DeliveryOutcome::Unspecified.into(), 204, "taken"),
        (DeliveryOutcome::Unspecified.into(), 410, "gone: HTTP status 410"),
        (DeliveryOutcome::Unspecified.into(), 404, "refused: HTTP status 404"),
        (DeliveryOutcome::Unspecified.into(), 503, "failed: HTTP status 503"),
        (DeliveryOutcome::Unspecified.into(), 0, "failed: no answer"),
        (later, 404, "refused: HTTP status 404"),
        (DeliveryOutcome::Accepted.into(), 0, "taken"),
        (DeliveryOutcome::Gone.into(), 0, "gone: no answer"),
        (DeliveryOutcome::RefusedForGood.into(), 0, "refused: no answer"),
        (DeliveryOutcome::RefusedForNow.into(), 404, "failed: HTTP status 404"),
        (DeliveryOutcome::NotReached.into(), 0, "failed: no answer"),
    ] {
        assert_eq!(verdict(outcome, http_status), expected, "{outcome} {http_status}");
    }
}

#[tokio::test]
async fn delay_tolerance_holds_back_notifications_except_the_final_one() {
    let begun = tokio::time::Instant::now();
    let scene = Scene { tolerance: Some(200), ..Scene::default() };
    scene.play("s 1", "").await;
    assert!(begun.elapsed() >= Duration::from_millis(200), "{:?}", begun.elapsed());

    let scene = Scene { tolerance: Some(3_600_000), ..Scene::default() };
    let expected = ["deliver s/1", "acknowledge s 1", "deliver s/2", "acknowledge s 2"];
    assert_eq!(scene.play("s 1 2!", "").await, expected);

    // A notification that may be delayed is sent together with one that may not.
    let scene = Scene {
        tolerance: Some(3_600_000),
        later: Some(("s 3!", Due { soon: false, by: Some(Timestamp(0)) })),
        ..Scene::default()
    };
    let told = scene.play("s 2\nt 1!", "").await;
    assert_eq!(told[2..], ["deliver s/2", "acknowledge s 2", "deliver s/3", "acknowledge s 3"]);
}

#[tokio::test]
async fn an_earlier_due_time_overrides_the_minimum_time_between_notifications() {
    let hour = Duration::from_secs(3600);
    let by = Due { soon: false, by: Some(Timestamp(200)) };
    let begun = tokio::time::Instant::now();
    let told = Scene { pause: hour, later: Some(("s 2", by)), ..Scene::default() }.play("s 1", "").await;
    assert_eq!(told, ["deliver s/1", "acknowledge s 1", "deliver s/2", "acknowledge s 2"]);
    assert!((200..PATIENCE.as_millis()).contains(&begun.elapsed().as_millis()), "{:?}", begun.elapsed());
}
