//! Reads for MQTT subscribers and for the broker's timers.
//!
//! They need no confirmed leadership, so they do not wake a sleeping shard: a subscriber reads only up to an order that the
//! shard has reached, and gets everything later from its feed.

use super::scan_permission::ScanPermission;
use crate::subtree::{
    ShardError, ShardHandle,
    state::view::{View, ViewError},
};
use banyan_broker::{
    Slots, address, listing,
    records::{self, Connection},
    search::{self, Merge, Query, Source, Walk},
};
use banyan_model::{Entity, Path, Timestamp, envelope, record::Instance, tree::Tree};
use banyan_proto::v1;
use banyan_storage::planted::{self, BrokerBug};
use std::{ops::ControlFlow, time::Instant};

/// Interval at which timers are checked again while the clock is in doubt.
const POSTPONED_MS: i64 = 5_000;

/// The due timers of a shard, each with the will to publish first, and the time of the next timer.
#[derive(Default)]
pub(crate) struct DueTimers {
    pub(crate) timers: Vec<(v1::MqttTimer, Option<v1::MqttPublish>)>,
    pub(crate) next: Option<Timestamp>,
}

/// The kind of filter with which a subscriber has selected a container.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TopicFilter {
    Literal,
    Wildcard,
}

impl TopicFilter {
    pub(crate) fn of(pattern: &str) -> TopicFilter {
        let has_wildcard = address::names(pattern).any(|name| matches!(name, address::ONE | address::REST));
        if has_wildcard { TopicFilter::Wildcard } else { TopicFilter::Literal }
    }
}

impl ShardHandle {
    /// Reads the state if this replica leads these slots, as far as it knows.
    pub(in crate::subtree) fn read_slots<T>(
        &self,
        slots: Slots,
        work: impl FnOnce(&View<'_>) -> Result<T, ViewError>,
    ) -> Result<T, ShardError> {
        let work = |view: &View<'_>| {
            let is_owner = view.answers_for(slots.first) && view.answers_for(slots.last);
            if is_owner { work(view).map(Some) } else { Ok(None) }
        };
        if !self.group().is_asleep() {
            self.group().check_lease()?;
        }
        self.inner.report(work)?.ok_or(ShardError::NotLeader { leader: None })
    }

    /// Returns true if this replica leads these slots, as far as it knows.
    pub(crate) fn leads(&self, slots: Slots) -> bool {
        self.read_slots(slots, |_| Ok(())).is_ok()
    }

    /// Returns the slots of the shard.
    pub(crate) fn slots(&self) -> Slots {
        let owned = self.inner.owned_slots.now();
        Slots { first: owned.first, last: owned.last }
    }

    /// Returns the shard's time, which is never before that of an applied entry.
    pub(crate) fn now(&self) -> Timestamp {
        self.inner.signals.stamp()
    }

    /// Returns the order up to which the shard's instances are in this replica's state.
    pub(crate) fn order(&self) -> u64 {
        self.inner.signals.feeds().order()
    }

    /// Returns true if an entity may read the instances of a container. While that cannot be decided, the result is `None`
    /// for a subscriber that names the container or is a known reader, so that its messages wait.
    pub(crate) async fn try_receive_permission(
        &self,
        entity: &Entity,
        container: &Path,
        filter: TopicFilter,
        deadline: Instant,
    ) -> Result<Option<bool>, ShardError> {
        Ok(match self.instances_permission(entity, container, deadline).await? {
            ScanPermission::Undecided { is_known_reader }
                if is_known_reader || filter == TopicFilter::Literal =>
            {
                None
            }
            permission => Some(permission == ScanPermission::Granted),
        })
    }

    /// Continues a search for containers.
    pub(crate) fn walk(&self, walk: &mut Walk, query: &Query) -> Result<Vec<Source>, ShardError> {
        self.read_slots(query.slots, |view| walk.step(view, view.summaries(), &self.inner.scl, query))
    }

    /// Returns the next messages of a search.
    pub(crate) fn next_page(
        &self,
        merge: &mut Merge,
        query: &Query,
    ) -> Result<Vec<(Source, v1::TopicMessage)>, ShardError> {
        let scl = &self.inner.scl;
        let page = self.read_slots(query.slots, |view| {
            let mut page = merge.page(view, scl, query)?;
            if query.is_retained && planted::has_broker_bug(BrokerBug::ClearsRetained) {
                let state =
                    |source: &Source| Tree::new(view, scl).instances(&source.container).ok().flatten();
                page.retain(|(source, kept)| {
                    state(source).is_some_and(|state| state.latest == kept.sequence)
                });
            }
            Ok(page)
        })?;
        let now = self.now();
        let messages = page.into_iter().filter_map(|(source, instance)| {
            let message = search::message(address::of(&source.container)?, instance, now);
            Some((source, message))
        });
        Ok(messages.collect())
    }

    /// Returns a message, if it is still stored as an instance or as a retained message.
    pub(crate) fn message(&self, wanted: v1::InstanceRef) -> Result<Option<v1::TopicMessage>, ShardError> {
        let container = address::path(&wanted.address);
        let instance = self.read_slots(Slots::only(container.slot()), |view| {
            let tree = Tree::new(view, &self.inner.scl);
            let is_wanted = |instance: &Instance| envelope::order(instance) == wanted.order;
            let stored = match tree.instance(&container, wanted.sequence)? {
                None => banyan_broker::queue::message(view, &container, wanted.sequence)?,
                instance => instance,
            };
            if let Some(found) = stored.filter(is_wanted) {
                return Ok(Some(found));
            }
            // A restore may have moved the instance to a higher sequence.
            let next = tree.instances(&container)?.map_or(0, |state| state.next);
            let is_before = |instance: &Instance| envelope::order(instance) < wanted.order;
            let moved = tree.first_instance_not(&container, (wanted.sequence, next), is_before)?;
            let is_moved = |instance: &Instance| is_wanted(instance) && envelope::is_exact(wanted.order);
            Ok(tree
                .instance(&container, moved)?
                .filter(is_moved)
                .or(envelope::retained(view, &container, 0)?.filter(is_wanted)))
        })?;
        Ok(instance.map(|instance| search::message(wanted.address, instance, self.now())))
    }

    /// Returns a page of an edge's connections.
    pub(crate) fn connections(
        &self,
        edge: u64,
        after: Option<&Connection>,
        count: usize,
    ) -> Result<Vec<Connection>, ShardError> {
        self.read_slots(self.slots(), |view| records::connections(view, edge, after, count))
    }

    /// Continues a search for offline sessions after a key, and returns the key from which to continue.
    pub(crate) fn offline_sessions(
        &self,
        query: &v1::OfflineSessionQuery,
        after: &[u8],
    ) -> Result<listing::SessionsStep, ShardError> {
        self.read_slots(self.slots(), |view| listing::offline_sessions(view, &self.inner.scl, query, after))
    }

    /// Returns the edges that have connections.
    pub(crate) fn connected_edges(&self) -> Result<Vec<u64>, ShardError> {
        self.read_slots(self.slots(), |view| records::edges(view))
    }

    /// Returns at most `count` due timers that `is_wanted` selects.
    pub(crate) fn due_timers(
        &self,
        count: usize,
        is_wanted: impl Fn(&v1::MqttTimer) -> bool,
    ) -> Result<DueTimers, ShardError> {
        // Taken first, so that any later signal is newer than the read.
        self.inner.signals.feeds().take_due();
        let now = self.now();
        self.read_slots(self.slots(), |view| {
            let mut due = DueTimers::default();
            let mut timers = Vec::new();
            let mut is_postponed = false;
            records::timers(view, |timer| {
                if timer.at_ms > now.0 || timers.len() >= count {
                    due.next = Some(Timestamp(timer.at_ms));
                    return ControlFlow::Break(());
                }
                if !is_wanted(&timer) {
                    return ControlFlow::Continue(());
                }
                match records::due_will(view, &timer) {
                    // A will deletes nothing, and its client cannot connect before it is published.
                    Ok(None) if self.inner.signals.time().is_deadline_suspect(timer.at_ms) => {
                        is_postponed = true
                    }
                    will => timers.push((timer, will)),
                }
                ControlFlow::Continue(())
            })?;
            for (mut timer, will) in timers {
                let (connection, will) = will?.unzip();
                timer.published_will = connection.unwrap_or(0);
                due.timers.push((timer, will));
            }
            let retry = is_postponed.then_some(Timestamp(now.0 + POSTPONED_MS));
            due.next = due.next.into_iter().chain(retry).min();
            Ok(due)
        })
    }

    /// Waits until a batch adds a timer or a connection, and returns when that needs attention.
    pub(crate) async fn timer_added(&self) -> Option<Timestamp> {
        self.inner.signals.feeds().due_sooner().await
    }
}
