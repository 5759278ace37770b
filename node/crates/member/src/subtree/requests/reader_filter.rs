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
    Entity, Path,
    access::{self, DefaultRight, Flag, GoverningRight},
    admit,
    internal::{ReaderId, Readers, visits_everything},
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
    /// All containers and tombstones, because the ranges are shared by all queries.
    everything: Scope,
    /// For each right, whether it may let the entity read.
    verdicts: Vec<(GoverningRight, bool)>,
    deadline: Instant,
}

impl<'a> ReaderFilter<'a> {
    /// Returns `None` if a query would not gain from a filter.
    pub(super) fn new(
        shard: &'a ShardHandle,
        entity: &Entity,
        scope: &Scope,
        deadline: Instant,
    ) -> Option<Self> {
        let of_nobody = GoverningRight::Default(DefaultRight::nobody());
        let needs_right = access::decide(shard.scl(), &of_nobody, None, entity, Flag::Read).is_err();
        (needs_right && visits_everything(scope)).then(|| {
            let mut everything = Scope::new(vec![Path::scl_base()], None, Vec::new());
            everything.visits_tombstones = true;
            let id = ReaderId::of(shard.scl(), entity);
            ReaderFilter { shard, entity: entity.clone(), id, everything, verdicts: Vec::new(), deadline }
        })
    }

    /// Returns the end of a range after `from` in which the entity may read nothing, if there is one.
    pub(super) async fn skip(&mut self, from: &Position, last: Slot) -> Result<Option<Rank>, ShardError> {
        let range = self.shard.read_owned(from.slot, last, |view| self.range(view, from, last))?;
        let Some(rights) = range.readers.rights_for(self.id) else { return Ok(None) };
        for right in rights {
            if self.may_allow(right).await? {
                return Ok(None);
            }
        }
        Ok(Some(range.end.clone()))
    }

    /// Returns the range that has the next container after `from`.
    fn range(&self, view: &View<'_>, from: &Position, last: Slot) -> Result<Arc<ReaderRange>, ViewError> {
        let (cache, start) = (&self.shard.inner.read_cache, Rank::of(from));
        let next_start = match cache.next_readers(&start) {
            Some(range) if range.start <= start => return Ok(range),
            next => next.map(|range| range.start.clone()),
        };
        view.show_deleted(true);
        let tree = Tree::new(view, self.shard.scl());
        let (paths, next) = self.everything.step(&tree, from, last)?;
        let end = next.as_ref().map_or_else(|| Rank::after_slot(last), Rank::of);
        let end = next_start.into_iter().fold(end, Ord::min);
        let mut readers = Readers::default();
        for path in paths.iter().take_while(|path| Rank::of_path(path) <= end) {
            self.shard.inner.examined_containers.inc();
            if tree.resource(path)?.is_some() {
                readers.add(tree.scl, admit::governing(&tree, path)?);
            }
            if let Some((_, governing)) = self.everything.tombstone(&tree, path)? {
                readers.add(tree.scl, governing);
            }
        }
        let range = Arc::new(ReaderRange { start, end, readers });
        cache.learn_readers(&range);
        Ok(range)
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
