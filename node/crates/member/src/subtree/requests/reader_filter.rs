//! Finds the ranges of containers that a query can skip, because its entity may read none of them (docs/decisions/0142).

use super::authorise::{self, Leases, Visibility};
use crate::subtree::{
    ShardError, ShardHandle,
    state::{
        reader_cache::{Rank, ReaderRange},
        view::{View, ViewError},
    },
};
use banyan_model::{
    Entity,
    access::{self, DefaultRight, Flag, GoverningRight},
    internal::{RangeKind, ReaderId, visits_following},
    path::Slot,
    query::{Position, fleet::Scope},
    tree::Tree,
};
use std::{sync::Arc, time::Instant};

/// Maximum number of rights whose verdicts a page remembers.
const VERDICTS_MAX: usize = 256;

/// The state of one page.
pub(super) struct ReaderFilter<'a> {
    shard: &'a ShardHandle,
    entity: Entity,
    id: ReaderId,
    /// For each right, whether it may let the entity read.
    verdicts: Vec<(GoverningRight, bool)>,
    deadline: Instant,
}

impl<'a> ReaderFilter<'a> {
    /// Returns `None` if the entity may read everything.
    pub(super) fn new(shard: &'a ShardHandle, entity: &Entity, deadline: Instant) -> Option<Self> {
        shard.needs_right(entity).then(|| {
            let id = ReaderId::of(shard.scl(), entity);
            ReaderFilter { shard, entity: entity.clone(), id, verdicts: Vec::new(), deadline }
        })
    }

    /// Returns the end of a range after `from` in which the entity may read nothing, if there is one.
    pub(super) async fn skip(
        &mut self,
        scope: &Scope,
        from: &Position,
        last: Slot,
    ) -> Result<Option<Rank>, ShardError> {
        let range = self.shard.read_owned(from.slot, last, |view| {
            let range = || self.shard.reader_range(view, RangeKind::Containers, from, last);
            visits_following(scope, view, from)?.then(range).transpose()
        })?;
        let Some((range, _)) = range else { return Ok(None) };
        let Some(rights) = range.readers.rights_for(self.id) else { return Ok(None) };
        for right in rights {
            if self.may_allow(right).await? {
                return Ok(None);
            }
        }
        Ok(Some(range.end.clone()))
    }

    async fn may_allow(&mut self, right: &GoverningRight) -> Result<bool, ShardError> {
        if let Some((_, verdict)) = self.verdicts.iter().find(|(known, _)| known == right) {
            return Ok(*verdict);
        }
        let mut leases = Leases::new();
        let verdict = loop {
            let check = |view: &View<'_>| {
                authorise::possible_read(&self.shard.inner, view, right, &self.entity, &leases)
            };
            let source = match self.shard.read(check)? {
                Visibility::Visible => break true,
                Visibility::Hidden => break false,
                Visibility::Missing(source) => source,
            };
            let lease = self.shard.fetch(&source, self.deadline).await?;
            leases.retain(|(known, _)| *known != source);
            leases.push((source, lease));
        };
        if self.verdicts.len() < VERDICTS_MAX {
            self.verdicts.push((right.clone(), verdict));
        }
        Ok(verdict)
    }
}

impl ShardHandle {
    /// Returns the range that has the next resource of a kind after `from`, and the number of resources that were read for it.
    pub(super) fn reader_range(
        &self,
        view: &View<'_>,
        kind: RangeKind,
        from: &Position,
        last: Slot,
    ) -> Result<(Arc<ReaderRange>, usize), ViewError> {
        let (cache, start) = (&self.inner.read_cache, Rank::of(kind, from));
        let next_start = match cache.next_readers(&start) {
            Some(range) if range.start <= start => return Ok((range, 0)),
            next => next.map(|range| range.start.clone()),
        };
        view.show_deleted(true);
        let (mut paths, next) = kind.step(view, from, last)?;
        let end = next.map_or_else(|| Rank::after_slot(kind, last), |next| Rank::of(kind, &next));
        let end = next_start.into_iter().fold(end, Ord::min);
        paths.retain(|path| Rank::of_path(kind, path) <= end);
        let readers = kind.readers(&Tree::new(view, self.scl()), &paths)?;
        view.show_deleted(false);
        self.inner.examined_resources.inc_by(paths.len() as u64);
        let range = Arc::new(ReaderRange { start, end, readers });
        cache.learn_readers(&range);
        Ok((range, paths.len()))
    }

    /// Returns false if the entity has access to everything.
    pub(super) fn needs_right(&self, entity: &Entity) -> bool {
        let of_nobody = GoverningRight::Default(DefaultRight::nobody());
        access::decide(self.scl(), &of_nobody, None, entity, Flag::Read).is_err()
    }
}
