//! Cluster-wide discovery: every shard returns its matches, filtered by the requestingEntity's permissions.

use super::{RequestRouter, all_shards::unexpected_response};
use banyan_client::{RequestError, ShardPlace};
use banyan_model::{
    Entity, Path, Refusal, RequestPrimitive, ResponsePrimitive, StatusCode,
    path::Slot,
    placement::Extent,
    primitive::{ListPlace, Listing},
    query::{self, Position, Search},
};
use banyan_proto::{
    convert,
    v1::{self, answer::What, internal::Kind},
};
use std::{collections::HashSet, time::Instant};

/// Number of addresses requested from all nodes in one round (about a megabyte), and the minimum from one node.
const PAGE: usize = 8_000;
const PAGE_MIN: usize = 16;
/// Maximum offset of a search. Each request has to find all skipped matches again.
const SKIPPED_MAX: usize = 10_000;

impl RequestRouter {
    /// Completes sclBase's own response with the matches of all shards. Memory holds one page per node and the
    /// response, plus one extra address that shows whether the response is truncated.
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
        if let Listing::From(place) = &request.listing {
            let page = self.discovery_page(entity, &search, place, addresses_max, deadline).await;
            return page.unwrap_or_else(|error| match error {
                RequestError::Refused(why) => {
                    let info = format!("limit: a node has rejected the query ({why}); all nodes must run release 0.4.0 or later");
                    Refusal::new(StatusCode::ServiceUnavailable, info).into()
                }
                error => error.response(),
            });
        }
        match self.of_all(|shards| self.discover(request, &search, shards, addresses_max, deadline)).await {
            Ok(mut addresses) => {
                let truncated = addresses.len() > addresses_max;
                addresses.sort_unstable();
                addresses.truncate(addresses_max);
                query::discovered(addresses, truncated)
            }
            Err(error) => error.response(),
        }
    }

    /// Returns the page at a client's cursor. The shards are queried one after another, until the page is full.
    async fn discovery_page(
        &self,
        entity: &Entity,
        search: &Search,
        place: &ListPlace,
        size: usize,
        deadline: Instant,
    ) -> Result<ResponsePrimitive, RequestError> {
        let (first, last) = match search.prefix.slot() {
            _ if search.prefix.holds_subtrees() => (Slot(0), Slot(u64::MAX)),
            slot => (slot, slot),
        };
        let mut next = place.after.as_deref().map_or(Some(Position::start(first)), Position::parse);
        if next.as_ref().is_none_or(|from| !(first..=last).contains(&from.slot)) {
            let why =
                "does not belong to this search; use the address in the Link header of the previous page";
            return Ok(Refusal::attribute("cursor", why).into());
        }
        let mut addresses = Vec::new();
        while let Some(from) = next.take_if(|_| addresses.len() < size) {
            let limit = u32::try_from(size - addresses.len()).unwrap_or(u32::MAX);
            let query = Some(convert::discover_to_wire(entity, search, None, limit));
            let query = v1::PagedDiscovery { query, from: Some(from.into()), last_slot: last.0 };
            let page = self.inner.client.discovery_page(query, deadline.into()).await?;
            addresses.extend(page.uris);
            next = page.next.map(Position::from);
        }
        addresses.sort_unstable();
        addresses.dedup();
        let next = next.map(|next| ListPlace { after: next.cursor(), ..place.clone() });
        let response = query::discovered(addresses, next.is_some());
        Ok(ResponsePrimitive { next, ..response })
    }

    /// Executes a search with a oneM2M filter. The matches keep their order so that a client can page through them.
    pub(super) async fn searched(
        &self,
        request: &RequestPrimitive,
        search: &Search,
        deadline: Instant,
    ) -> ResponsePrimitive {
        let (skipped, wanted) =
            search.filter.as_ref().map_or((0, None), |filter| (filter.skipped, filter.results_max));
        if skipped > SKIPPED_MAX {
            let why =
                format_args!("must be at most {SKIPPED_MAX}, but is {skipped}; use cra to page by time");
            return Refusal::attribute("ofst", why).into();
        }
        let wanted = wanted.unwrap_or(usize::MAX).min(self.inner.config.discovered_max);
        let most = skipped + wanted;
        match self.of_all(|shards| self.discover(request, search, shards, most, deadline)).await {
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
                let why = "searchPrefix: must be below this sclBase or belong to a registered SCL";
                Refusal::new(StatusCode::NotFound, why).into()
            }
            Err(error) => error.response(),
        })
    }

    /// Returns up to `addresses_max + 1` matches in shard order; for a oneM2M search, these are the first matches. Each
    /// original resource appears once, even if it has several announcements.
    async fn discover(
        &self,
        request: &RequestPrimitive,
        search: &Search,
        shards: Vec<Extent>,
        addresses_max: usize,
        deadline: Instant,
    ) -> Result<Vec<String>, RequestError> {
        let nodes = self.inner.views.borrow().as_ref().map_or(1, |view| view.map.members.len());
        let mut searches: Vec<ShardSearch> =
            concerned(shards, search).into_iter().map(ShardSearch::new).collect();
        loop {
            let is_enough = cut(&mut searches, addresses_max + 1);
            let places: Vec<ShardPlace> = searches.iter().filter_map(|search| search.next.clone()).collect();
            if places.is_empty() || (is_enough && search.filter.is_none()) {
                let mut distinct_addresses = HashSet::new();
                let addresses = searches.into_iter().flat_map(|search| search.addresses);
                return Ok(addresses.filter(|address| distinct_addresses.insert(address.clone())).collect());
            }
            let share = (PAGE / nodes.clamp(1, places.len())).max(PAGE_MIN).min(addresses_max + 1);
            let share = u32::try_from(share).unwrap_or(u32::MAX);
            let onem2m = request.onem2m.as_deref();
            let question = Kind::Discover(v1::Discover {
                source: onem2m
                    .and_then(|own| own.source)
                    .map(|source| source.to_string())
                    .unwrap_or_default(),
                is_proved: onem2m.is_some_and(|own| own.is_proved),
                ..convert::discover_to_wire(&request.requesting_entity, search, None, share)
            });
            for (shard, answer) in self.ask_shards(&question, places, deadline).await? {
                let position = searches.binary_search_by_key(&shard.last, |search| search.shard.last);
                let (Ok(position), What::Discovered(page)) = (position, answer) else {
                    return Err(unexpected_response());
                };
                searches[position].addresses.extend(page.uris);
                searches[position].next = page.next.map(|from| ShardPlace { shard, from: Some(from) });
            }
        }
    }
}

/// The progress of a search in one shard.
struct ShardSearch {
    shard: Extent,
    addresses: Vec<String>,
    /// `None` when no more matches are needed from the shard.
    next: Option<ShardPlace>,
}

impl ShardSearch {
    fn new(shard: Extent) -> ShardSearch {
        ShardSearch { shard, addresses: Vec::new(), next: Some(shard.into()) }
    }
}

/// Discards everything after the first `count` distinct addresses. Returns false if there are fewer so far.
fn cut(searches: &mut Vec<ShardSearch>, count: usize) -> bool {
    let mut distinct_addresses = HashSet::new();
    let end = searches.iter().enumerate().find_map(|(position, search)| {
        let is_last = |address| distinct_addresses.insert(address) && distinct_addresses.len() == count;
        search.addresses.iter().position(is_last).map(|last| (position, last))
    });
    let Some((position, last)) = end else { return false };
    searches.truncate(position + 1);
    searches[position].addresses.truncate(last + 1);
    searches[position].next = None;
    true
}

/// Returns the shards that a search must query. A subtree's resources are all in one shard, although that shard may
/// have changed in the meantime.
fn concerned(shards: Vec<Extent>, search: &Search) -> Vec<Extent> {
    if search.prefix.holds_subtrees() {
        return shards;
    }
    let slot = search.prefix.slot();
    shards.into_iter().find(|shard| shard.last >= slot).into_iter().collect()
}
