//! Reads stored messages page by page, as fast as the subscriber takes them.

use super::Broker;
use crate::subtree::{ShardError, ShardHandle, TopicFilter};
use banyan_broker::{
    Slots, address,
    search::{Merge, Query, Source, Walk},
};
use banyan_model::{Entity, placement::ShardId};
use banyan_proto::v1;
use futures_util::{Stream, stream};
use prost::Message;
use std::{
    collections::{BTreeSet, HashMap},
    time::{Duration, Instant},
};

/// Timeout for an accessRight from another shard.
const RIGHTS_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of undecided slots after which a search ends.
const UNDECIDED_MAX: usize = 256;

/// Maximum number of overflowed queues that a read reports.
const OVERFLOWED_MAX: usize = 100;

/// A search in progress.
pub(super) struct Reader {
    shard: ShardHandle,
    query: Query,
    /// The entity of each pattern.
    entities: Vec<Entity>,
    /// `None` until the containers have been found.
    merge: Option<Merge>,
    /// As in [`v1::TopicRead`].
    reports_undecided: bool,
    skips_at_most_once: bool,
}

impl Broker {
    /// Returns the pages of a read. The stream ends after the last page or an error.
    pub(crate) fn read(
        &self,
        mut read: v1::TopicRead,
    ) -> Result<impl Stream<Item = Result<v1::TopicPage, ShardError>> + Send + use<>, ShardError> {
        let shard = self.router.shards().get(ShardId(read.shard)).filter(|shard| shard.order() >= read.until);
        let shard = shard.ok_or(ShardError::NotLeader { leader: None })?;
        let entity = read
            .selectors
            .first()
            .map(|selector| Entity(selector.entity.clone()))
            .unwrap_or(Entity(String::new()));
        let permit = self.router.take_watch(&entity)?;
        let mut instances = std::mem::take(&mut read.instances).into_iter().enumerate();
        let is_search = instances.len() == 0;
        let reader = Reader {
            reports_undecided: read.reports_undecided,
            skips_at_most_once: read.skips_at_most_once,
            ..Reader::new(shard, Slots::from(read.slots), read.selectors, read.until, read.is_retained)
        };
        let next = instances.next();
        Ok(stream::try_unfold(Some((reader, instances, next, permit)), move |state| async move {
            let Some((mut reader, mut instances, current, permit)) = state else { return Ok(None) };
            let next = instances.next();
            let page = match current {
                Some((index, instance)) if !is_search => {
                    let messages = reader.instance(index, instance).await?.into_iter().collect();
                    v1::TopicPage { messages, is_last: next.is_none(), ..Default::default() }
                }
                _ => reader.page().await?,
            };
            let state = (!page.is_last).then_some((reader, instances, next, permit));
            Ok(Some((page, state)))
        }))
    }
}

impl Reader {
    pub(super) fn new(
        shard: ShardHandle,
        slots: Slots,
        selectors: Vec<v1::TopicSelector>,
        until: u64,
        is_retained: bool,
    ) -> Reader {
        let split = |one: v1::TopicSelector| ((one.pattern, one.after.as_ref().into()), Entity(one.entity));
        let (patterns, entities) = selectors.into_iter().map(split).unzip();
        let query = Query { slots, patterns, until, is_retained, ahead_until: None };
        Reader { shard, query, entities, merge: None, reports_undecided: true, skips_at_most_once: false }
    }

    /// Returns the next messages that the entities may read.
    pub(super) async fn page(&mut self) -> Result<v1::TopicPage, ShardError> {
        let mut overflowed = Vec::new();
        let mut merge = match self.merge.take() {
            Some(merge) => merge,
            None => {
                self.query.ahead_until = self.shard.orders_ahead_until()?;
                let (sources, undecided) = self.find_containers().await?;
                if !undecided.is_empty() {
                    let undecided_slots = undecided.into_iter().collect();
                    return Ok(v1::TopicPage { undecided_slots, is_last: true, ..Default::default() });
                }
                let incomplete = sources.iter().filter(|source| source.has_overflowed).take(OVERFLOWED_MAX);
                overflowed.extend(incomplete.filter_map(|source| address::of(&source.container)));
                Merge::new(sources)
            }
        };
        let mut permissions = HashMap::new();
        let mut messages = Vec::new();
        // Checked again, because a slow subscriber may have lost its permission since the search.
        for (source, message) in self.shard.next_page(&mut merge, &self.query)? {
            if self.skips_at_most_once && is_at_most_once(&message) {
                continue;
            }
            let is_allowed = match permissions.get(&source.container) {
                Some(is_allowed) => *is_allowed,
                None => self.permission(&source).await?.ok_or_else(ShardError::undecided)?,
            };
            permissions.insert(source.container, is_allowed);
            messages.extend(is_allowed.then_some(message));
        }
        let is_last = merge.is_done();
        self.merge = Some(merge);
        Ok(v1::TopicPage { messages, is_last, overflowed, ..Default::default() })
    }

    /// Returns the containers that the entities may read, and the slots of those whose messages must wait.
    async fn find_containers(&self) -> Result<(Vec<Source>, BTreeSet<u64>), ShardError> {
        let mut walk = Walk::new(&self.query);
        let mut sources = Vec::new();
        let mut undecided = BTreeSet::new();
        loop {
            for source in self.shard.walk(&mut walk, &self.query)? {
                let slot = source.container.slot().0;
                if undecided.contains(&slot) {
                    continue;
                }
                match self.permission(&source).await? {
                    Some(is_allowed) => sources.extend(is_allowed.then_some(source)),
                    None if self.reports_undecided => undecided.extend([slot]),
                    None => return Err(ShardError::undecided()),
                }
            }
            if walk.is_done() || undecided.len() >= UNDECIDED_MAX {
                return Ok((sources, undecided));
            }
            tokio::task::yield_now().await;
        }
    }

    async fn permission(&self, source: &Source) -> Result<Option<bool>, ShardError> {
        let deadline = Instant::now() + RIGHTS_TIMEOUT;
        let filter = TopicFilter::of(&self.query.patterns[source.pattern].0);
        self.shard
            .try_receive_permission(&self.entities[source.pattern], &source.container, filter, deadline)
            .await
    }

    /// Returns one message, if it still exists and the entity with this index may read it.
    pub(super) async fn instance(
        &self,
        index: usize,
        instance: v1::InstanceRef,
    ) -> Result<Option<v1::TopicMessage>, ShardError> {
        let Some(entity) = self.entities.get(index) else { return Ok(None) };
        let container = address::path(&instance.address);
        // The subscriber may already have received the message, so its delivery must be completed.
        let filter = TopicFilter::Literal;
        let deadline = Instant::now() + RIGHTS_TIMEOUT;
        let permission = self.shard.try_receive_permission(entity, &container, filter, deadline).await?;
        if permission.ok_or_else(ShardError::undecided)? { self.shard.message(instance) } else { Ok(None) }
    }
}

fn is_at_most_once(message: &v1::TopicMessage) -> bool {
    message
        .envelope
        .clone()
        .is_some_and(|bytes| v1::MqttEnvelope::decode(bytes).is_ok_and(|envelope| envelope.qos == 0))
}
