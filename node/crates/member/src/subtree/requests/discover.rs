//! Discovery in one shard: the resources that match the criteria and that the entity may see.
//!
//! A step reads a bounded part of the index and then yields, so it can run on the caller's thread. The accessRights
//! that a step needs from other shards are deduplicated and fetched concurrently.

use super::authorise::{self, Leases, Visibility};
use crate::subtree::{ShardError, ShardHandle, Source};
use banyan_model::{
    Entity,
    access::{Flag, GoverningRight},
    query::{self, Candidate, Cursor, Search},
};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::{collections::HashSet, time::Instant};

/// Maximum number of index entries in one step.
const VISITS_MAX: usize = 256;
/// Maximum number of steps per response. The caller has a deadline and continues from the returned cursor.
const STEPS_MAX: usize = 32;
/// Maximum number of accessRights fetched concurrently.
const RIGHTS_MAX: usize = 16;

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
        let mut uris = Vec::new();
        let mut next = from;
        let needed = search
            .filter
            .as_ref()
            .map(|filter| if filter.is_discovery { Flag::Discover } else { Flag::Read });
        for _ in 0..STEPS_MAX {
            let scl = &self.inner.scl;
            let page = self.read(|view| {
                let mut is_hidden = |governing: &GoverningRight| {
                    let sight =
                        authorise::sight(&self.inner, view, governing, (entity, needed), &Leases::new());
                    sight.map(|sight| matches!(sight, Visibility::Hidden))
                };
                query::discover_visible(view, scl, search, next.take(), VISITS_MAX, &mut is_hidden)
            })?;
            uris.extend(self.visible((entity, needed), page.candidates, deadline).await?);
            next = page.next;
            if next.is_none() || uris.len() >= limit {
                break;
            }
            tokio::task::yield_now().await;
        }
        Ok((uris, next))
    }

    /// Returns the candidates that the entity may see.
    async fn visible(
        &self,
        requester: (&Entity, Option<Flag>),
        mut candidates: Vec<Candidate>,
        deadline: Instant,
    ) -> Result<Vec<String>, ShardError> {
        let mut uris = Vec::new();
        let mut leases = Leases::new();
        while !candidates.is_empty() {
            let mut undecided = Vec::new();
            let mut missing = HashSet::<Source>::new();
            self.read(|view| {
                for candidate in candidates.drain(..) {
                    match authorise::sight(&self.inner, view, &candidate.governing, requester, &leases)? {
                        Visibility::Visible => uris.push(candidate.uri),
                        Visibility::Hidden => {}
                        Visibility::Missing(source) => {
                            missing.insert(source);
                            undecided.push(candidate);
                        }
                    }
                }
                Ok(())
            })?;
            let fetched = missing.into_iter().map(|source| async move {
                let lease = self.fetch(&source, deadline).await?;
                Ok::<_, ShardError>((source, lease))
            });
            let fetched: Leases = stream::iter(fetched).buffer_unordered(RIGHTS_MAX).try_collect().await?;
            leases.extend(fetched);
            candidates = undecided;
        }
        Ok(uris)
    }
}
