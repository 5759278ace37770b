//! The subscriptions of a connection.
//!
//! A SUBSCRIBE is acknowledged once the leaders have confirmed its filters and, if they must outlive this edge, once they
//! are stored. Nothing is delivered in the meantime, so that SUBACK precedes the retained messages.

use super::{Ending, Session, requests::Continuation};
use crate::{
    metrics::printable,
    protocol::{
        DisconnectReason, MessageRefusal, QoS, RefusalCause, RetainedWanted, Subscription, SubscriptionAnswer,
    },
    server::{
        feed::{Handle, Start},
        message::{ActiveSubscription, scopes, slots_of},
        system,
    },
    topics::ClientTopics,
};
use banyan_broker::Position;
use banyan_edge_core::metrics::GaugeGuard;
use banyan_metrics::Gauge;
use banyan_model::Path;
use banyan_net::FairPermit;
use banyan_proto::v1;
use futures_util::FutureExt;
use std::{
    collections::BTreeMap,
    num::{NonZeroU16, NonZeroU32},
    sync::Arc,
    task::{Context, Poll},
    time::Instant,
};
use tokio::sync::oneshot;

#[derive(Default)]
pub(super) struct Subscriptions {
    /// By the filter as sent. The entries are boxed, because a node of the map has room for eleven.
    entries: BTreeMap<Box<str>, Box<Entry>>,
    /// Identifies the client in the envelopes of its messages, and the number of subscriptions that need that.
    pub(super) sender: u64,
    no_local_count: usize,
    /// Resolves when the subscriptions of a resumed session are active.
    restoring: Option<oneshot::Receiver<Position>>,
    /// True from the start of a SUBSCRIBE until its SUBACK.
    pub(super) is_subscribing: bool,
    /// When the values of `$SYS` are sent next.
    pub(super) system_at: Option<Instant>,
}

struct Entry {
    subscription: Arc<ActiveSubscription>,
    /// `None` until the feeds know the subscription.
    handle: Option<Handle>,
    /// Counts the subscription against the limit of its entity.
    _permit: FairPermit,
    _counted: GaugeGuard<Gauge>,
}

/// A SUBSCRIBE in progress.
pub(super) struct Subscribing {
    id: NonZeroU16,
    results: Vec<SubscriptionAnswer>,
    /// The reason for the first rejected filter.
    why: String,
    granted: Vec<String>,
    /// The granted filters that are being stored.
    stored: Vec<String>,
}

impl Subscriptions {
    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<ActiveSubscription>> {
        self.entries.values().map(|entry| &entry.subscription)
    }

    pub(super) fn count(&self) -> usize {
        self.entries.len()
    }

    /// Returns the subscriptions that have a position of their own.
    pub(super) fn positioned(&self) -> impl Iterator<Item = Handle> {
        let entries = self.entries.values();
        let own = entries.filter(|entry| {
            entry.subscription.since.is_some() && entry.subscription.filter.share().is_none()
        });
        own.filter_map(|entry| entry.handle)
    }

    pub(super) fn get(&self, filter: &str) -> Option<&Arc<ActiveSubscription>> {
        self.entries.get(filter).map(|entry| &entry.subscription)
    }

    pub(super) fn sender_if_needed(&self) -> u64 {
        if self.no_local_count > 0 { self.sender } else { 0 }
    }

    /// Is ready once the subscriptions of a resumed session are active.
    pub(super) fn poll_restored(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.restoring.take_if(|restoring| restoring.poll_unpin(context).is_ready());
        if self.restoring.is_none() { Poll::Ready(()) } else { Poll::Pending }
    }

    fn remove(&mut self, filter: &str) -> Option<Box<Entry>> {
        let entry = self.entries.remove(filter)?;
        self.no_local_count -= usize::from(entry.subscription.options.leaves_out_own);
        Some(entry)
    }
}

impl Session {
    pub(super) fn subscribe(&mut self, id: NonZeroU16, subscriptions: Vec<Subscription>) {
        let mut subscribing = Box::new(Subscribing {
            id,
            results: Vec::new(),
            why: String::new(),
            granted: Vec::new(),
            stored: Vec::new(),
        });
        let mut retained = Vec::new();
        for options in subscriptions {
            let text = options.filter.clone();
            let is_new = self.subscriptions.get(&text).is_none();
            let is_full = is_new && self.subscriptions.entries.len() >= self.service.subscriptions_max;
            let added = if is_full {
                let why = format!(
                    "more than {} subscriptions (mqtt.subscriptions_max)",
                    self.service.subscriptions_max
                );
                Err(MessageRefusal::new(RefusalCause::Quota, why))
            } else {
                self.add(options, None)
            };
            match added {
                Ok(subscription) => {
                    subscribing.results.push(SubscriptionAnswer::Granted(subscription.options.qos));
                    subscribing.granted.push(text);
                    let wanted = subscription.options.retained;
                    let wants_retained =
                        wanted == RetainedWanted::Always || wanted == RetainedWanted::IfNew && is_new;
                    retained.extend(
                        (wants_retained && subscription.filter.share().is_none()).then_some(subscription),
                    );
                }
                Err(refusal) => {
                    self.report(&text, &refusal.why);
                    subscribing.results.push(SubscriptionAnswer::Refused(refusal.cause));
                    if subscribing.why.is_empty() {
                        subscribing.why = refusal.why;
                    }
                }
            }
        }
        self.subscriptions.is_subscribing = true;
        retained.sort_by(|one, other| one.options.filter.cmp(&other.options.filter));
        retained.dedup_by(|one, other| one.options.filter == other.options.filter);
        subscribing.granted.sort_unstable();
        subscribing.granted.dedup();
        self.send_system_values(&retained, true);
        let since = self.register(&subscribing.granted, Start::Retained(retained));
        // The feeds drop the sender only if the subscriptions are removed.
        self.requests
            .wait_for(since.map(|since| Continuation::Confirmed(subscribing, since.unwrap_or_default())));
    }

    /// Adds a subscription, or changes the options of the one with the same filter. After an error, nothing has changed.
    fn add(
        &mut self,
        mut options: Subscription,
        since: Option<Position>,
    ) -> Result<Arc<ActiveSubscription>, MessageRefusal> {
        let filter = self.topics.filter(&options.filter)?;
        if filter.share().is_some() {
            if !self.store.is_recorded() {
                let why =
                    "shared subscriptions need the feature mqtt-broker; finish the upgrade of the cluster";
                return Err(MessageRefusal::new(RefusalCause::Shared, why));
            }
            // A message whose member is lost goes to another one, which QoS 2 does not allow (MQTT 5, 4.8.2).
            options.qos = options.qos.min(QoS::AtLeastOnce);
            // A bridge of version 3 requests this for every subscription.
            options.leaves_out_own = false;
        }
        let (since, handle, permit) = match self.subscriptions.remove(&options.filter) {
            Some(known) => (known.subscription.since.clone(), known.handle, known._permit),
            None => {
                let is_wide = scopes(&filter).first() == Some(&None);
                let scope = if is_wide { Path::scl_base() } else { self.topics.session().clone() };
                let permit = self.service.guard.take_watch(&self.entity, &scope);
                (since, None, permit.map_err(|full| MessageRefusal::new(RefusalCause::Quota, full.info))?)
            }
        };
        let Subscriptions { entries, sender, no_local_count, system_at, .. } = &mut self.subscriptions;
        if filter.patterns().is_empty() {
            system_at.get_or_insert_with(|| Instant::now() + system::INTERVAL);
        }
        *no_local_count += usize::from(options.leaves_out_own);
        let subscription =
            Arc::new(ActiveSubscription { options, filter: Arc::new(filter), sender: *sender, since });
        let counted = GaugeGuard::of(self.service.metrics.subscriptions.clone());
        let entry =
            Entry { subscription: Arc::clone(&subscription), handle, _permit: permit, _counted: counted };
        entries.insert(subscription.options.filter.as_str().into(), Box::new(entry));
        Ok(subscription)
    }

    /// Passes subscriptions to the feeds.
    fn register(&mut self, filters: &[String], start: Start) -> oneshot::Receiver<Position> {
        let subscriptions: Vec<_> =
            filters.iter().filter_map(|filter| self.subscriptions.get(filter).cloned()).collect();
        let (handles, since) = self.feed.subscribe(&subscriptions, start);
        for (subscription, handle) in subscriptions.iter().zip(handles) {
            if let Some(entry) = self.subscriptions.entries.get_mut(subscription.options.filter.as_str()) {
                entry.handle = Some(handle);
            }
        }
        since
    }

    /// Continues a SUBSCRIBE whose new subscriptions start after `since`.
    pub(super) fn confirmed(&mut self, mut subscribing: Box<Subscribing>, since: &Position) {
        let mut stored = Vec::new();
        for filter in &subscribing.granted {
            let Some(entry) = self.subscriptions.entries.get_mut(filter.as_str()) else { continue };
            if entry.subscription.since.is_none() {
                let own = scopes(&entry.subscription.filter)
                    .into_iter()
                    .flat_map(|scope| since.pieces(slots_of(scope)));
                Arc::make_mut(&mut entry.subscription).since = Some(own.collect());
            }
            if self.store.is_persistent || entry.subscription.filter.share().is_some() {
                subscribing.stored.push(filter.clone());
                stored.push(stored_form(&entry.subscription, &self.topics));
            }
        }
        if stored.is_empty() {
            return self.subscribed(*subscribing, &[]);
        }
        let saved = self.write_subscriptions(stored, Vec::new());
        self.requests.wait_for(saved.map(|groups| Continuation::Subscribed(subscribing, groups)));
    }

    pub(super) fn subscribed(&mut self, subscribing: Subscribing, groups: &[u64]) {
        for (filter, number) in subscribing.stored.iter().zip(groups) {
            self.join(filter, *number);
        }
        self.link.wire.suback(subscribing.id, &subscribing.results, &subscribing.why);
        self.subscriptions.is_subscribing = false;
        self.update_api_filters();
    }

    /// Joins the group with this number, if the subscription is shared.
    fn join(&self, filter: &str, number: u64) {
        let Some(handle) = self.subscriptions.entries.get(filter).and_then(|entry| entry.handle) else {
            return;
        };
        if number != 0 {
            let sessions = self.topics.session().parent().and_then(|collection| collection.parent());
            let name = group_name(&self.topics.owner().0, filter);
            let group = v1::MqttGroupId { sessions: sessions.map(Into::into), name, number };
            let join = v1::FeedJoin {
                group: Some(group),
                credit: self.outgoing.window.size().into(),
                client_id: printable(&self.live.names.client_id),
                ..v1::FeedJoin::default()
            };
            self.feed.join(handle, join);
        }
    }

    pub(super) fn unsubscribe(&mut self, id: NonZeroU16, filters: Vec<String>) {
        let mut existed = Vec::with_capacity(filters.len());
        let mut stored = Vec::new();
        for filter in filters {
            let entry = self.subscriptions.remove(&filter);
            existed.push(entry.is_some());
            let Some(entry) = entry else { continue };
            entry.handle.into_iter().for_each(|handle| self.feed.unsubscribe(handle));
            if self.store.is_persistent || entry.subscription.filter.share().is_some() {
                stored.push(filter);
            }
        }
        self.update_api_filters();
        if stored.is_empty() {
            return self.link.wire.unsuback(id, &existed);
        }
        let saved = self.write_subscriptions(Vec::new(), stored);
        self.requests.wait_for(saved.map(move |saved| Continuation::Unsubscribed(id, existed, saved)));
    }

    /// Applies a new version of the ACL. Ends the connection if it may no longer read all topics of a shared subscription,
    /// because its group would lose the others.
    pub(super) fn refresh_acl(&mut self) -> Result<(), Ending> {
        if !self.topics.refresh_acl() {
            return Ok(());
        }
        let mut shared = self.subscriptions.all().filter(|one| one.filter.share().is_some());
        let Some(denied) = shared.find(|one| self.topics.filter(&one.options.filter).is_err()) else {
            return Ok(());
        };
        let why = "the ACL no longer allows a shared subscription";
        self.report(&denied.options.filter, why);
        Err(Ending::Closed(DisconnectReason::NotAuthorized, why))
    }

    /// Removes the subscriptions from the feeds. The stored session keeps them.
    pub(super) fn unsubscribe_all(&mut self) {
        self.subscriptions.restoring = None;
        self.requests = super::requests::Requests::default();
        for entry in std::mem::take(&mut self.subscriptions.entries).into_values() {
            entry.handle.into_iter().for_each(|handle| self.feed.unsubscribe(handle));
        }
    }

    /// Restores the subscriptions of a session that has received everything up to `position`. Returns the filters that the
    /// settings no longer allow.
    ///
    /// # Errors
    /// The entity has too many subscriptions to restore all of them now.
    pub(super) fn restore(
        &mut self,
        stored: Vec<v1::MqttSubscription>,
        position: &Position,
    ) -> Result<Vec<String>, MessageRefusal> {
        let mut forbidden = Vec::new();
        let mut groups = Vec::new();
        for one in stored {
            let mut since = Position::from(one.since.as_ref());
            since.raise(position);
            let options = Subscription {
                filter: one.filter.clone(),
                qos: QoS::from_number(one.qos),
                leaves_out_own: one.no_local,
                keeps_retain_flag: one.retain_as_published,
                retained: RetainedWanted::Never,
                identifier: NonZeroU32::new(one.identifier),
            };
            let added = if self.topics.may_be_shared(&one.filter) == one.group.is_empty() {
                Err(MessageRefusal::new(RefusalCause::Topic, "mqtt.emqx_topics has changed its meaning"))
            } else {
                self.add(options, Some(since))
            };
            match added {
                Ok(_) => groups.push((one.filter, one.group_number)),
                Err(refusal) if refusal.cause == RefusalCause::Quota => return Err(refusal),
                Err(refusal) => {
                    self.report(&one.filter, &format!("subscription of a resumed session: {}", refusal.why));
                    forbidden.push(one.filter);
                }
            }
        }
        self.update_api_filters();
        if groups.is_empty() {
            return Ok(forbidden);
        }
        let queued: Arc<[_]> =
            self.subscriptions.all().filter(|one| one.filter.share().is_none()).cloned().collect();
        let filters: Vec<String> = groups.iter().map(|(filter, _)| filter.clone()).collect();
        self.subscriptions.restoring = Some(self.register(&filters, Start::Offline(queued)));
        for (filter, number) in groups {
            self.join(&filter, number);
        }
        Ok(forbidden)
    }
}

/// Returns the name of a shared subscription's group. Clients with different topic spaces never share one.
fn group_name(owner: &str, filter: &str) -> String {
    format!("{owner}\0{filter}")
}

fn stored_form(
    ActiveSubscription { options, filter, since, .. }: &ActiveSubscription,
    topics: &ClientTopics,
) -> v1::MqttSubscription {
    v1::MqttSubscription {
        filter: options.filter.clone(),
        qos: options.qos as u32,
        no_local: options.leaves_out_own,
        retain_as_published: options.keeps_retain_flag,
        identifier: options.identifier.map_or(0, NonZeroU32::get),
        since: since.as_ref().map(Into::into),
        group: filter.share().map(|_| group_name(&topics.owner().0, &options.filter)).unwrap_or_default(),
        group_number: 0,
        member: filter.share().map_or(0, |_| topics.member()),
        incarnation: filter.share().map_or(0, |_| topics.incarnation()),
    }
}
