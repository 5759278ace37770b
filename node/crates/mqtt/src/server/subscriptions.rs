//! The subscriptions of one connection.
//!
//! A subscription has a [`Source`] for each subtree that may contain its containers. A source is polled only after its
//! previous message was sent, so a slow client holds one message per source.

use super::{
    Cluster,
    kept::KeptSubscription,
    own_messages::OwnMessages,
    progress::Progress,
    source::{Source, StartPoint, WhenFull},
    writer::Sender,
};
use crate::protocol::{
    MessageRefusal, QoS, RefusalCause, RetainedWanted, Subscription, SubscriptionAnswer, TopicFilter,
    TopicRules,
};
use banyan_client::{Client, observe::Arrival};
use banyan_model::{Entity, Path};
use banyan_net::FairPermit;
use bytes::Bytes;
use futures_util::{
    StreamExt,
    future::{BoxFuture, FutureExt, join_all, try_join_all},
    stream::FuturesUnordered,
};
use std::{
    collections::{HashMap, HashSet, VecDeque, hash_map::Entry},
    num::NonZeroU16,
    sync::Arc,
};
use tokio_util::sync::{CancellationToken, DropGuard};

pub(super) struct Subscriptions {
    /// Keyed by the filter as sent.
    active: HashMap<String, ActiveSubscription>,
    /// True for a persistent session.
    are_kept: bool,
    /// The number of subscriptions created so far.
    count: u64,
    opening: FuturesUnordered<BoxFuture<'static, Opened>>,
    arriving: FuturesUnordered<BoxFuture<'static, Option<Box<Arrived>>>>,
    /// Messages that wait for capacity in the client's in-flight window.
    waiting: VecDeque<Box<Arrived>>,
}

struct ActiveSubscription {
    subscription: Subscription,
    filter: TopicFilter,
    own_messages: OwnMessages,
    /// Keyed by the path of each source.
    progress: HashMap<Path, Progress>,
    /// Stops the subscription's sources.
    end: CancellationToken,
    _guard: DropGuard,
    number: u64,
}

/// The subscription to which a source belongs.
#[derive(Clone)]
struct SourceKey {
    filter: String,
    number: u64,
    end: CancellationToken,
    /// True for a source that ends after the retained messages, because the subscription has another one for new messages.
    is_extra: bool,
    /// The permits that count these watches against the entity's limit. They are released when the last source with
    /// this key ends.
    _permits: Arc<[FairPermit]>,
}

/// Sources that a subscription needs.
struct NewSources {
    key: SourceKey,
    scopes: Vec<(Path, StartPoint)>,
}

/// A requested filter.
struct Request {
    filter: String,
    qos: QoS,
    sources: Result<NewSources, MessageRefusal>,
}

/// An event of the subscriptions.
pub(super) enum SubscriptionEvent {
    Opened(Opened),
    Arrived(Box<Arrived>),
}

/// The result of opening the subscriptions of one SUBSCRIBE.
#[derive(Default)]
pub(super) struct Opened {
    /// The packet id, or `None` for subscriptions that were restored from a persistent session.
    pub(super) id: Option<NonZeroU16>,
    /// Filters whose subscriptions were added, changed or removed.
    pub(super) filters: Vec<String>,
    pub(super) answers: Vec<SubscriptionAnswer>,
    /// The rejected filters, with their reasons.
    pub(super) refusals: Vec<(String, MessageRefusal)>,
    sources: Vec<(SourceKey, Source)>,
    /// Filter and number of the new subscriptions whose sources could not be opened.
    failed: Vec<(String, u64)>,
}

/// A message with its source, which is paused until the message is sent.
pub(super) struct Arrived {
    key: SourceKey,
    source: Source,
    /// `None` if only the source's position has advanced.
    arrival: Option<Arrival>,
}

/// A message for the client.
pub(super) struct DueMessage<'a> {
    pub(super) topic: String,
    /// True if an earlier connection of the client may have received the message.
    pub(super) is_again: bool,
    pub(super) arrival: &'a Arrival,
    pub(super) subscription: &'a Subscription,
}

impl Subscriptions {
    pub(super) fn new(are_kept: bool) -> Subscriptions {
        Subscriptions {
            active: HashMap::new(),
            are_kept,
            count: 0,
            opening: FuturesUnordered::new(),
            arriving: FuturesUnordered::new(),
            waiting: VecDeque::new(),
        }
    }

    /// Starts the subscriptions of one SUBSCRIBE; [`SubscriptionEvent::Opened`] reports the result. `subscriptions_max` is the limit
    /// for the whole connection.
    pub(super) fn add(
        &mut self,
        id: NonZeroU16,
        subscriptions: Vec<Subscription>,
        cluster: &Cluster,
        sender: &Arc<Sender>,
        subscriptions_max: usize,
    ) {
        let entity = &sender.client.entity;
        let requests = subscriptions.into_iter().map(|subscription| Request {
            filter: subscription.filter.clone(),
            qos: subscription.qos,
            sources: self.begin(subscription, cluster, entity, subscriptions_max),
        });
        let requests = requests.collect();
        self.open(Some(id), requests, cluster, sender);
    }

    /// Restores the subscriptions of an earlier connection. If the settings no longer allow one of them, restores none
    /// and returns false.
    ///
    /// # Errors
    /// The entity has too many watches to resume all of them now.
    pub(super) fn restore(
        &mut self,
        kept: &[KeptSubscription],
        cluster: &Cluster,
        sender: &Arc<Sender>,
    ) -> Result<bool, MessageRefusal> {
        let mut requests = Vec::new();
        for kept in kept {
            let subscription = kept.subscription();
            let text = subscription.filter.clone();
            let qos = subscription.qos;
            let mut sources = match self.begin(subscription, cluster, &sender.client.entity, usize::MAX) {
                Ok(sources) => sources,
                Err(refusal) => {
                    self.active.clear();
                    return if refusal.cause == RefusalCause::Quota { Err(refusal) } else { Ok(false) };
                }
            };
            for (scope, beginning) in &mut sources.scopes {
                *beginning = kept.beginning(scope);
                if let (StartPoint::After(checkpoint), Some(active)) =
                    (&*beginning, self.active.get_mut(&text))
                {
                    // The client may disconnect before its sources are open.
                    active.progress.insert(scope.clone(), Progress::new(checkpoint.clone()));
                }
            }
            requests.push(Request { filter: text, qos, sources: Ok(sources) });
        }
        self.open(None, requests, cluster, sender);
        Ok(true)
    }

    /// Adds a subscription, or changes the one with the same filter. After an error, nothing has changed.
    fn begin(
        &mut self,
        subscription: Subscription,
        cluster: &Cluster,
        entity: &Entity,
        subscriptions_max: usize,
    ) -> Result<NewSources, MessageRefusal> {
        let filter = cluster.rules.filter(cluster.writer.scl(), entity, &subscription.filter)?;
        let is_full = self.active.len() >= subscriptions_max;
        let retained = subscription.retained;
        match self.active.entry(subscription.filter.clone()) {
            Entry::Occupied(mut active) => {
                let active = active.get_mut();
                let scopes = if retained == RetainedWanted::Always { filter.scopes() } else { &[] };
                let key = SourceKey {
                    filter: subscription.filter.clone(),
                    number: active.number,
                    end: active.end.clone(),
                    is_extra: true,
                    _permits: take_permits(cluster, entity, scopes)?,
                };
                active.subscription = subscription;
                Ok(NewSources::new(key, scopes, &StartPoint::Retained))
            }
            Entry::Vacant(_) if is_full => {
                let why = format!("more than {subscriptions_max} subscriptions (mqtt.subscriptions_max)");
                Err(MessageRefusal::new(RefusalCause::Quota, why))
            }
            Entry::Vacant(entry) => {
                self.count += 1;
                let end = CancellationToken::new();
                let key = SourceKey {
                    filter: entry.key().clone(),
                    number: self.count,
                    end: end.clone(),
                    is_extra: false,
                    _permits: take_permits(cluster, entity, filter.scopes())?,
                };
                let wants_retained = retained != RetainedWanted::Never;
                let beginning = if wants_retained { StartPoint::Retained } else { StartPoint::Next };
                let sources = NewSources::new(key, filter.scopes(), &beginning);
                entry.insert(ActiveSubscription {
                    subscription,
                    filter,
                    own_messages: OwnMessages::default(),
                    progress: HashMap::new(),
                    end: end.clone(),
                    _guard: end.drop_guard(),
                    number: self.count,
                });
                Ok(sources)
            }
        }
    }

    /// Opens the sources. `id` is the packet id of the SUBSCRIBE; the subscriptions of a resumed session have none.
    fn open(
        &mut self,
        id: Option<NonZeroU16>,
        requests: Vec<Request>,
        cluster: &Cluster,
        sender: &Arc<Sender>,
    ) {
        let client = cluster.client.clone();
        let writer = Arc::clone(&cluster.writer);
        let sender = Arc::clone(sender);
        let opening = async move {
            if id.is_some() {
                // Each accepted filter searches for retained messages, so each counts as one request against the rate
                // limits. The packet counts at least once.
                let accepted = requests.iter().filter(|request| request.sources.is_ok()).count();
                for _ in 0..accepted.max(1) {
                    writer.wait_for_rate_limits(&sender).await;
                }
            }
            let when_full = if id.is_some() { WhenFull::Fail } else { WhenFull::Wait };
            let client = &client;
            let entity = &sender.client.entity;
            let opening = requests.into_iter().map(|Request { filter, qos, sources }| async move {
                let created = sources.as_ref().ok().filter(|new| !new.key.is_extra).map(|new| new.key.number);
                let opened = match sources {
                    Ok(sources) => open_sources(client, entity, sources, when_full).await,
                    Err(refusal) => Err(refusal),
                };
                (filter, qos, created, opened)
            });
            let mut opened = Opened { id, ..Opened::default() };
            for (filter, qos, created, sources) in join_all(opening).await {
                match sources {
                    Ok(sources) => {
                        opened.sources.extend(sources);
                        opened.answers.push(SubscriptionAnswer::Granted(qos));
                        opened.filters.push(filter);
                    }
                    Err(refusal) => {
                        opened.answers.push(SubscriptionAnswer::Refused(refusal.cause));
                        opened.failed.extend(created.map(|number| (filter.clone(), number)));
                        opened.refusals.push((filter, refusal));
                    }
                }
            }
            opened
        };
        self.opening.push(opening.boxed());
    }

    /// Removes a subscription. Returns false if it does not exist.
    pub(super) fn remove(&mut self, filter: &str) -> bool {
        self.active.remove(filter).is_some()
    }

    /// Waits for the next event, or returns `None` if there is nothing to wait for. Messages are returned only if
    /// `has_room`.
    pub(super) async fn next(&mut self, has_room: bool) -> Option<SubscriptionEvent> {
        loop {
            tokio::select! {
                Some(opened) = self.opening.next() => return Some(SubscriptionEvent::Opened(self.start(opened))),
                Some(arrived) = self.arriving.next(), if has_room => {
                    // `None` means that the source has stopped.
                    if let Some(arrived) = arrived {
                        return Some(SubscriptionEvent::Arrived(arrived));
                    }
                }
                else => return None,
            }
        }
    }

    fn start(&mut self, mut opened: Opened) -> Opened {
        for (filter, number) in std::mem::take(&mut opened.failed) {
            if self.active.get(&filter).is_some_and(|active| active.number == number) {
                self.active.remove(&filter);
                opened.filters.push(filter);
            }
        }
        for (key, source) in std::mem::take(&mut opened.sources) {
            let Some(active) = self.of(&key) else { continue };
            if !key.is_extra {
                let progress = active.progress.entry(source.scope.clone());
                progress.or_insert_with(|| Progress::new(source.beginning.clone()));
            }
            self.await_next(key, source);
        }
        opened
    }

    fn await_next(&mut self, key: SourceKey, mut source: Source) {
        let are_kept = self.are_kept;
        let next = async move {
            let end = key.end.clone();
            let arrival = if key.is_extra {
                Some(end.run_until_cancelled_owned(source.next_retained()).await??)
            } else if are_kept {
                end.run_until_cancelled_owned(source.next_or_position()).await?
            } else {
                Some(end.run_until_cancelled_owned(source.next()).await?)
            };
            Some(Box::new(Arrived { key, source, arrival }))
        };
        self.arriving.push(next.boxed());
    }

    fn of(&mut self, key: &SourceKey) -> Option<&mut ActiveSubscription> {
        self.active.get_mut(&key.filter).filter(|active| active.number == key.number)
    }

    /// Returns the message to deliver, if the subscription matches it.
    pub(super) fn due<'a>(&'a mut self, rules: &TopicRules, arrived: &'a Arrived) -> Option<DueMessage<'a>> {
        let Arrived { key, source, arrival } = arrived;
        let arrival = arrival.as_ref()?;
        let active = self.of(key)?;
        let topic = rules.topic(&active.filter, &arrival.container)?;
        let is_own = active.subscription.leaves_out_own
            && active.own_messages.remove(&arrival.container, &arrival.instance.content.bytes);
        let is_again = source.is_again(arrival);
        (!is_own).then_some(DueMessage { topic, is_again, arrival, subscription: &active.subscription })
    }

    /// Resumes the source of a message. `sent` and `settled` count the messages to the client.
    pub(super) fn finish(&mut self, arrived: Box<Arrived>, sent: u64, settled: u64) {
        let Arrived { key, mut source, arrival } = *arrived;
        let is_recorded = self.are_kept && !key.is_extra;
        let Some(active) = self.of(&key) else { return };
        if let Some(progress) = active.progress.get_mut(&source.scope).filter(|_| is_recorded) {
            match arrival {
                Some(arrival) => progress.pass(&arrival, sent),
                None => progress.reach(source.position(), sent),
            }
            progress.settle(settled);
        }
        self.await_next(key, source);
    }

    /// Returns the subscriptions in the form that is stored for the next connection.
    pub(super) fn kept(&mut self, settled: u64) -> Vec<KeptSubscription> {
        self.active.values_mut().map(|active| active.kept(settled)).collect()
    }

    /// Like [`Subscriptions::kept`], but only for these filters.
    pub(super) fn kept_for(&mut self, filters: &HashSet<String>, settled: u64) -> Vec<KeptSubscription> {
        filters.iter().filter_map(|filter| Some(self.active.get_mut(filter)?.kept(settled))).collect()
    }

    /// Queues a message until the client has capacity for it.
    pub(super) fn wait(&mut self, arrived: Box<Arrived>) {
        self.waiting.push_back(arrived);
    }

    /// Returns the message that has waited longest.
    pub(super) fn waiting(&mut self) -> Option<Box<Arrived>> {
        self.waiting.pop_front()
    }

    /// Records a message from the client, so that No Local subscriptions do not deliver it back.
    pub(super) fn leave_out(&mut self, container: &Path, payload: &Bytes) {
        for active in self.active.values_mut().filter(|active| active.subscription.leaves_out_own) {
            if active.filter.scopes().iter().any(|scope| container.is_below_or_at(scope)) {
                active.own_messages.add(container, payload);
            }
        }
    }

    /// Removes a recorded message that was not stored, and that no watch will therefore return.
    pub(super) fn forget_own_message(&mut self, container: &Path, payload: &Bytes) {
        for active in self.active.values_mut().filter(|active| active.subscription.leaves_out_own) {
            active.own_messages.remove(container, payload);
        }
    }
}

impl ActiveSubscription {
    fn kept(&mut self, settled: u64) -> KeptSubscription {
        self.progress.values_mut().for_each(|progress| progress.settle(settled));
        let sources = self.progress.iter().map(|(scope, progress)| (scope, progress.checkpoint()));
        KeptSubscription::new(&self.subscription, sources)
    }
}

impl NewSources {
    fn new(key: SourceKey, scopes: &[Path], beginning: &StartPoint) -> NewSources {
        NewSources { key, scopes: scopes.iter().map(|scope| (scope.clone(), beginning.clone())).collect() }
    }
}

/// Counts the watches on these scopes against the limit of the entity.
fn take_permits(
    cluster: &Cluster,
    entity: &Entity,
    scopes: &[Path],
) -> Result<Arc<[FairPermit]>, MessageRefusal> {
    let permits: Result<_, _> = scopes.iter().map(|scope| cluster.guard.take_watch(entity, scope)).collect();
    permits.map_err(|full| MessageRefusal::new(RefusalCause::Quota, full.info))
}

async fn open_sources(
    client: &Client,
    entity: &Entity,
    NewSources { key, scopes }: NewSources,
    when_full: WhenFull,
) -> Result<Vec<(SourceKey, Source)>, MessageRefusal> {
    let opening = scopes
        .into_iter()
        .map(|(scope, beginning)| Source::open(client.clone(), scope, entity.clone(), beginning, when_full));
    let sources = try_join_all(opening).await?;
    Ok(sources.into_iter().map(|source| (key.clone(), source)).collect())
}
