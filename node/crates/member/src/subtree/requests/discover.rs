//! Discovery in one shard: the resources that match the criteria and that the entity may see.
//!
//! A step reads a bounded part of the index and then yields, so it can run on the caller's thread. The accessRights
//! that a step needs from other shards are deduplicated and fetched concurrently.

use super::{
    authorise::{self, Leases, Visibility},
    scan_permission::FailingScl,
};
use crate::{
    clock,
    subtree::{
        ShardError, ShardHandle, Source,
        state::view::{View, ViewError},
    },
};
use banyan_model::{
    Entity,
    access::{Flag, GoverningRight},
    internal::{HiddenRange, RangeKind, ReaderId, Viewer, discover_as, discover_paged_as},
    onem2m::policy::Circumstances,
    path::Slot,
    query::{Candidate, Cursor, Position, Search},
};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::{collections::HashSet, time::Instant};

/// Maximum number of index entries in one step.
const VISITS_MAX: usize = 256;
/// Maximum number of steps per response. The caller has a deadline and continues from the returned cursor.
const STEPS_MAX: usize = 32;
/// Maximum number of accessRights fetched concurrently.
const RIGHTS_MAX: usize = 16;

/// The entity that searches, the properties of its request, and the flag that it needs, or `None` for any.
type Requester<'a> = (&'a Entity, Circumstances, Option<Flag>);

/// Finds what an entity may not see, as far as this shard's own state and its leases show it.
struct LocalViewer<'a> {
    shard: &'a ShardHandle,
    view: &'a View<'a>,
    requester: Requester<'a>,
    /// `None` if the entity may see everything.
    id: Option<ReaderId>,
}

impl<'a> LocalViewer<'a> {
    fn new(shard: &'a ShardHandle, view: &'a View<'a>, requester: Requester<'a>) -> Self {
        let (entity, ..) = requester;
        let id = shard.needs_right(entity).then(|| ReaderId::of(shard.scl(), entity));
        LocalViewer { shard, view, requester, id }
    }
}

impl Viewer<ViewError> for LocalViewer<'_> {
    fn is_hidden(&mut self, governing: &GoverningRight) -> Result<bool, ViewError> {
        let sight = self.shard.sight(self.view, governing, self.requester, &Leases::new())?;
        Ok(matches!(sight, Visibility::Hidden))
    }

    fn hidden_range(
        &mut self,
        kind: RangeKind,
        from: Option<&Position>,
    ) -> Result<Option<HiddenRange>, ViewError> {
        let slots = self.shard.slots();
        let start = Position::start(slots.first);
        let from = from.unwrap_or(&start);
        let is_owned =
            from.slot <= slots.last && self.view.answers_for(from.slot) && self.view.answers_for(slots.last);
        let Some(id) = self.id.filter(|_| is_owned) else { return Ok(None) };
        let (range, visits) = self.shard.reader_range(self.view, kind, from, slots.last)?;
        let Some(rights) = range.readers.rights_for(id) else { return Ok(None) };
        for right in rights {
            if !self.is_hidden(right)? {
                return Ok(None);
            }
        }
        Ok(Some(HiddenRange { end: range.end.position(Slot(u64::MAX)), visits }))
    }

    fn count_examined(&mut self) {
        self.shard.inner.examined_resources.inc();
    }
}

impl ShardHandle {
    /// Continues a search from a cursor. Returns the matching addresses, which may exceed `limit` by up to one step's
    /// results, and the next cursor if there may be more.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub async fn discover(
        &self,
        entity: &Entity,
        search: &Search,
        from: Option<Cursor>,
        limit: usize,
        deadline: Instant,
    ) -> Result<(Vec<String>, Option<Cursor>), ShardError> {
        self.discover_for((entity, Circumstances::default()), search, from, limit, deadline).await
    }

    /// Like [`ShardHandle::discover`], with the properties of the request that the conditions of oneM2M rules test.
    pub(crate) async fn discover_for(
        &self,
        (entity, client): (&Entity, Circumstances),
        search: &Search,
        from: Option<Cursor>,
        limit: usize,
        deadline: Instant,
    ) -> Result<(Vec<String>, Option<Cursor>), ShardError> {
        let mut uris = Vec::new();
        let mut next = from;
        let needed = search
            .filter
            .as_ref()
            .map(|filter| if filter.is_discovery { Flag::Discover } else { Flag::Read });
        for _ in 0..STEPS_MAX {
            let scl = &self.inner.scl;
            let page = self.read(|view| {
                let mut viewer = LocalViewer::new(self, view, (entity, client, needed));
                discover_as(view, scl, search, next.take(), VISITS_MAX, &mut viewer)
            })?;
            let candidates = page.candidates.into_iter().map(|Candidate { uri, governing }| (uri, governing));
            uris.extend(self.visible((entity, client, needed), candidates.collect(), deadline).await?);
            next = page.next;
            if next.is_none() || uris.len() >= limit {
                break;
            }
            tokio::task::yield_now().await;
        }
        Ok((uris, next))
    }

    /// Returns at most `limit` addresses from a position on and up to the slot `last`, and the position of the rest.
    /// The position after a full page is that of its last match, so it reveals no hidden resource.
    pub(crate) async fn discover_page(
        &self,
        entity: &Entity,
        search: &Search,
        (mut from, last): (Position, Slot),
        limit: usize,
        deadline: Instant,
    ) -> Result<(Vec<String>, Option<Position>), ShardError> {
        let requester = (entity, Circumstances::default(), None);
        let own_last = self.slots().last.min(last);
        let mut uris = Vec::new();
        for _ in 0..STEPS_MAX {
            let step = self.read_owned(from.slot, own_last, |view| {
                let mut viewer = LocalViewer::new(self, view, requester);
                discover_paged_as(view, &self.inner.scl, search, (&from, own_last), &mut viewer)
            })?;
            let candidates = step.matches.into_iter().enumerate();
            let candidates =
                candidates.map(|(index, (found, after))| ((index, found.uri, after), found.governing));
            let mut matches = self.visible(requester, candidates.collect(), deadline).await?;
            matches.sort_unstable_by_key(|(index, ..)| *index);
            for (_, uri, after) in matches {
                uris.push(uri);
                if uris.len() >= limit {
                    return Ok((uris, Some(after)));
                }
            }
            let Some(next) = step.next else {
                return Ok((uris, (own_last < last).then(|| Position::start(Slot(own_last.0 + 1)))));
            };
            from = next;
            tokio::task::yield_now().await;
        }
        Ok((uris, Some(from)))
    }

    fn sight(
        &self,
        view: &View<'_>,
        governing: &GoverningRight,
        (entity, client, needed): Requester<'_>,
        leases: &Leases,
    ) -> Result<Visibility, ViewError> {
        let circumstances = Circumstances { now: Some(clock::now()), ..client };
        authorise::sight_in(&self.inner, view, governing, (entity, &circumstances), needed, leases)
    }

    /// Returns the candidates that the entity may see, in any order.
    async fn visible<T>(
        &self,
        requester: Requester<'_>,
        mut candidates: Vec<(T, GoverningRight)>,
        deadline: Instant,
    ) -> Result<Vec<T>, ShardError> {
        let mut visible = Vec::new();
        let mut leases = Leases::new();
        while !candidates.is_empty() {
            let mut undecided = Vec::new();
            let mut missing = HashSet::<Source>::new();
            self.read(|view| {
                for (candidate, governing) in candidates.drain(..) {
                    match self.sight(view, &governing, requester, &leases)? {
                        Visibility::Visible => visible.push(candidate),
                        Visibility::Hidden => {}
                        Visibility::Missing(source) => {
                            missing.insert(source);
                            undecided.push((candidate, governing));
                        }
                    }
                }
                Ok(())
            })?;
            let fetched = missing.into_iter().map(|source| async move {
                let lease = self.fetch_for_scan(&source, FailingScl::Skip, deadline).await?;
                Ok::<_, ShardError>((source, lease))
            });
            let fetched: Leases = stream::iter(fetched).buffer_unordered(RIGHTS_MAX).try_collect().await?;
            leases.extend(fetched);
            candidates = undecided;
        }
        Ok(visible)
    }
}
