//! Discovery over the cluster: every shard returns its matches, filtered by the rights of the requestingEntity.

use super::Desk;
use crate::subtree::ShardError;
use banyan_client::RequestError;
use banyan_model::{
    Entity, Path, Refusal, RequestPrimitive, ResponsePrimitive, StatusCode,
    placement::Extent,
    query::{self, Cursor, Search},
};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::{
    collections::{BTreeSet, HashSet},
    time::Instant,
};

/// Number of addresses requested from all shards at once, about a megabyte, and the least from one of them.
const PAGE: usize = 8_000;
const PAGE_MIN: usize = 16;
/// Maximum number of matches before the first one of an answer; all of them are found again for it.
const SKIPPED_MAX: usize = 10_000;

impl Desk {
    /// Completes sclBase's own response with the matches of all shards. Memory holds a page for each shard that is
    /// being queried, and the response with one address more than it may contain, which shows that there are more.
    pub(super) async fn with_discovered(
        &self,
        response: ResponsePrimitive,
        request: &RequestPrimitive,
        deadline: Instant,
    ) -> ResponsePrimitive {
        let view = self.inner.views.borrow().clone();
        let (Some(view), Ok(criteria), StatusCode::Ok) = (view, &request.filter, response.status) else {
            return response;
        };
        let search = match Search::new(&view.map.scl, criteria) {
            Ok(search) => search,
            Err(refusal) => return refusal.into(),
        };
        let size_max = criteria.max_size.and_then(|size| usize::try_from(size).ok()).unwrap_or(usize::MAX);
        let addresses_max = size_max.min(self.inner.config.discovered_max);
        let entity = &request.requesting_entity;
        let search = &search;
        let in_all =
            |shards| self.discover(entity, search, concerned(shards, search), addresses_max, deadline);
        match self.of_all(in_all).await {
            Ok(mut found) => {
                let truncated = found.len() > addresses_max;
                while found.len() > addresses_max {
                    found.pop_last();
                }
                query::discovered(found.into_iter().collect(), truncated)
            }
            Err(error) => error.response(),
        }
    }

    /// Answers a search by the filter of oneM2M. The matches keep their order, so that a client can ask for the next ones.
    pub(super) async fn searched(
        &self,
        entity: &Entity,
        search: &Search,
        deadline: Instant,
    ) -> ResponsePrimitive {
        let (skipped, wanted) =
            search.filter.as_ref().map_or((0, None), |filter| (filter.skipped, filter.results_max));
        if skipped > SKIPPED_MAX {
            let why = format_args!("at most {SKIPPED_MAX}; go on by time, with cra");
            return Refusal::attribute("ofst", why).into();
        }
        let wanted = wanted.unwrap_or(usize::MAX).min(self.inner.config.discovered_max);
        let most = skipped + wanted;
        let in_all = |shards| async move {
            let mut parts = stream::iter(concerned(shards, search))
                .map(|shard| self.discovered_in(shard, entity, search, most, deadline))
                .buffered(self.asked_at_once());
            let mut matches = Vec::new();
            while matches.len() <= most
                && let Some(part) = parts.try_next().await?
            {
                matches.extend(part);
            }
            Ok(matches)
        };
        match self.of_all(in_all).await {
            Ok(matches) => {
                let truncated = matches.len() > most;
                query::discovered(matches.into_iter().skip(skipped).take(wanted).collect(), truncated)
            }
            Err(error) => error.response(),
        }
    }

    /// Returns the response to a `discovery` request whose searchPrefix is in another SCL; `None` if it is in this one.
    pub(super) async fn discovered_elsewhere(
        &self,
        request: &RequestPrimitive,
        deadline: Instant,
    ) -> Option<ResponsePrimitive> {
        let scl = self.scl()?;
        let criteria = request.filter.as_ref().ok()?;
        let prefix = Search::elsewhere(&scl, criteria)?;
        Some(match self.inner.client.route(prefix, deadline.into()).await {
            Ok(Some(routed)) => {
                let retarget = Path::scl_base().child(routed.scl).child("discovery").to_string();
                ResponsePrimitive { retarget: Some(retarget), ..ResponsePrimitive::status(StatusCode::Ok) }
            }
            Ok(None) => {
                let why = "searchPrefix: neither below this sclBase nor of a registered SCL";
                Refusal::new(StatusCode::NotFound, why).into()
            }
            Err(error) => error.response(),
        })
    }

    /// Returns at least one match more than `most` if there are so many. Each original appears once, even if it has
    /// several announcements.
    async fn discover(
        &self,
        entity: &Entity,
        search: &Search,
        shards: Vec<Extent>,
        addresses_max: usize,
        deadline: Instant,
    ) -> Result<BTreeSet<String>, RequestError> {
        let mut parts = stream::iter(shards)
            .map(|shard| self.discovered_in(shard, entity, search, addresses_max, deadline))
            .buffer_unordered(self.asked_at_once());
        let mut addresses = BTreeSet::new();
        while addresses.len() <= addresses_max
            && let Some(part) = parts.try_next().await?
        {
            addresses.extend(part);
        }
        Ok(addresses)
    }

    /// Returns the matches of one shard in the order in which they are found, each once.
    async fn discovered_in(
        &self,
        shard: Extent,
        entity: &Entity,
        search: &Search,
        addresses_max: usize,
        deadline: Instant,
    ) -> Result<Vec<String>, RequestError> {
        let mut addresses = Vec::new();
        let mut known = HashSet::new();
        let mut from = None;
        loop {
            let share = (PAGE / self.asked_at_once()).max(PAGE_MIN);
            let limit = (addresses_max + 1 - addresses.len()).min(share);
            let (uris, next) = self.discover_page(shard, entity, search, from, limit, deadline).await?;
            addresses.extend(uris.into_iter().filter(|uri| known.insert(uri.clone())));
            from = next;
            if from.is_none() || addresses.len() > addresses_max {
                return Ok(addresses);
            }
        }
    }

    async fn discover_page(
        &self,
        shard: Extent,
        entity: &Entity,
        search: &Search,
        from: Option<Cursor>,
        limit: usize,
        deadline: Instant,
    ) -> Result<(Vec<String>, Option<Cursor>), RequestError> {
        if let Some(here) = self.inner.shards.get(shard.id).filter(|_| !self.inner.config.majority_reads) {
            match here.discover(entity, search, from.clone(), limit, deadline).await {
                Ok(page) if here.reaches(shard.last) => return Ok(page),
                // After a split, another shard has a part of it; this node's map does not show that yet.
                Ok(_) => {}
                // Another node leads the shard.
                Err(ShardError::NotLeader { .. }) => {}
                Err(error) => {
                    let error = &error as &dyn std::error::Error;
                    tracing::debug!(shard = shard.id.0, error, "the leader is asked what is discovered");
                }
            }
        }
        let limit = u32::try_from(limit).unwrap_or(u32::MAX);
        self.inner.client.discover(shard, entity, search, from.as_ref(), limit, deadline.into()).await
    }
}

/// Returns those of all shards that a search concerns. The resources of a subtree are in one shard, which may have changed since.
fn concerned(shards: Vec<Extent>, search: &Search) -> Vec<Extent> {
    if search.prefix.holds_subtrees() {
        return shards;
    }
    let slot = search.prefix.slot();
    shards.into_iter().find(|shard| shard.last >= slot).into_iter().collect()
}
