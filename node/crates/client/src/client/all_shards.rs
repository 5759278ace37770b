//! Queries that fan out to all shards: SCLs and the routes to them.

use super::{Client, unexpected};
use crate::{RequestError, target::RequestTarget, timeouts};
use banyan_model::{
    Operation, Path, Timestamp,
    announce::scl_path,
    links,
    path::Slot,
    placement::Extent,
    route::{self, Claim},
    value::NamedReference,
};
use banyan_proto::{
    convert,
    v1::{self, answer, internal::Kind},
};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeSet;
use tokio::time::Instant;

/// Maximum number of nodes or shards that one request queries concurrently.
const FAN_OUT_CONCURRENCY_MAX: usize = 256;

impl Client {
    /// Calls `ask` with all current shards. Calls it again if the shards changed in the meantime, for example by a
    /// split, because the result would be incomplete.
    ///
    /// # Errors
    /// The errors of `ask`.
    pub async fn of_all<T, A>(&self, ask: impl Fn(Vec<Extent>) -> A) -> Result<T, RequestError>
    where
        A: Future<Output = Result<T, RequestError>>,
    {
        let shards = || self.map().borrow().as_ref().map_or_else(Vec::new, |map| map.shards.extents());
        loop {
            let extents = shards();
            let response = ask(extents.clone()).await;
            if shards() == extents {
                return response;
            }
        }
    }

    /// Returns the responses of all shards to a query other than a discovery.
    async fn ask_all_shards(
        &self,
        question: &Kind,
        deadline: Instant,
    ) -> Result<Vec<answer::What>, RequestError> {
        let ask = |shards: Vec<Extent>| {
            self.ask_shards(
                question,
                shards.into_iter().map(Into::into).collect(),
                FAN_OUT_CONCURRENCY_MAX,
                deadline,
            )
        };
        Ok(self.of_all(ask).await?.into_iter().map(|(_, answer)| answer).collect())
    }

    /// Returns the route to a resource of another SCL, or `None` if no SCL matches. `uri` is either absolute and
    /// without a query, or a path that starts with an SCL id.
    ///
    /// The shard of a cached SCL is queried first, then the shards of the SCLs whose `link` is a prefix of the URI. If
    /// the URI belongs to none of those SCLs, all shards are queried and the best-matching scl is used.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn route(&self, uri: &str, deadline: Instant) -> Result<Option<v1::Routed>, RequestError> {
        let known_scls = &self.inner.shared.known_scls;
        if let Some(scl) = known_scls.find(uri) {
            let routed = self.route_by(&scl, uri, deadline).await?;
            if routed.is_some() {
                return Ok(routed);
            }
        }
        let mut best: Option<v1::Routed> = None;
        // A path already contains the SCL id.
        let entries = if route::id(uri).is_some() { None } else { self.links(uri, deadline).await? };
        for entry in entries.unwrap_or_default() {
            if let Some(routed) = self.route_by(&scl_path(&entry.id), uri, deadline).await?
                && best.as_ref().is_none_or(|best| claim(&routed) > claim(best))
            {
                best = Some(routed);
            }
        }
        let routed = match best {
            Some(best) => Some(best),
            None => self.route_of_any(uri, deadline).await?,
        };
        if let Some(routed) = &routed {
            known_scls.learn(uri, routed);
        }
        Ok(routed)
    }

    /// Returns the route through an SCL's `link`, if the URI belongs to that SCL.
    async fn route_by(
        &self,
        scl: &Path,
        uri: &str,
        deadline: Instant,
    ) -> Result<Option<v1::Routed>, RequestError> {
        let target = RequestTarget::Slot(scl.slot());
        match self.internal(target, Kind::Route(uri.to_owned()), deadline).await? {
            answer::What::Routed(routed) => {
                Ok(Some(routed).filter(|routed| routed.by_link && routed.matched > 0))
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Adds an SCL to the link index, if the cluster has one.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn enter_link(&self, link: &str, scl: &str, deadline: Instant) -> Result<(), RequestError> {
        let operation = Operation::EnterLink { link: link.to_owned(), scl: scl.to_owned() };
        match self.operate(&links::place(link).subtree(), &operation, deadline).await {
            Ok(_) | Err(RequestError::Refused(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns the indexed SCLs with a `link` at, above or below this URI; some may have deregistered since. Returns
    /// `None` if the index may be incomplete.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn links(
        &self,
        uri: &str,
        deadline: Instant,
    ) -> Result<Option<Vec<NamedReference>>, RequestError> {
        let target = RequestTarget::Slot(links::place(uri).slot());
        match self.internal(target, Kind::Links(uri.to_owned()), deadline).await {
            Ok(answer::What::Links(v1::Links { members, is_complete: true })) => {
                let members = convert::members(v1::Members { members })?;
                Ok(Some(members.into_iter().map(|(_, scl)| scl).collect()))
            }
            // A node of an older release rejects the query.
            Ok(answer::What::Links(_)) | Err(RequestError::Refused(_)) => Ok(None),
            Ok(other) => Err(unexpected(&other)),
            Err(error) => Err(error),
        }
    }

    async fn route_of_any(&self, uri: &str, deadline: Instant) -> Result<Option<v1::Routed>, RequestError> {
        let mut best: Option<v1::Routed> = None;
        for answer in self.ask_all_shards(&Kind::Route(uri.to_owned()), deadline).await? {
            match answer {
                answer::What::Routed(routed) => {
                    if routed.matched > 0 && best.as_ref().is_none_or(|best| claim(&routed) > claim(best)) {
                        best = Some(routed);
                    }
                }
                other => return Err(unexpected(&other)),
            }
        }
        Ok(best)
    }

    /// Returns the SCLs that are registered with this `link`.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn linked(&self, link: &str, deadline: Instant) -> Result<Vec<NamedReference>, RequestError> {
        self.scls(link, Kind::Linked(link.to_owned()), deadline).await
    }

    /// Returns the SCLs whose `link` is this URI or above or below it.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn overlapping(
        &self,
        uri: &str,
        deadline: Instant,
    ) -> Result<Vec<NamedReference>, RequestError> {
        self.scls(uri, Kind::Overlapping(uri.to_owned()), deadline).await
    }

    /// Queries the shards of the SCLs that the index lists for this URI, or all shards if the index may be incomplete.
    async fn scls(
        &self,
        uri: &str,
        question: Kind,
        deadline: Instant,
    ) -> Result<Vec<NamedReference>, RequestError> {
        // Without a map, no shard would be queried and the result would be empty.
        let why = RequestError::Unavailable { why: "no cluster map", retry_after: timeouts::RETRY_AFTER };
        if self.map().borrow().is_none() {
            return Err(why);
        }
        let Some(entries) = self.links(uri, deadline).await? else {
            return joined(self.ask_all_shards(&question, deadline).await?);
        };
        let places: BTreeSet<Slot> = entries.iter().map(|entry| scl_path(&entry.id).slot()).collect();
        let responses = stream::iter(places)
            .map(|place| self.internal(RequestTarget::Slot(place), question.clone(), deadline));
        joined(responses.buffer_unordered(FAN_OUT_CONCURRENCY_MAX).try_collect().await?)
    }

    /// Returns the first `limit` registered SCLs of each shard, sorted by id.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn registered(
        &self,
        limit: u32,
        deadline: Instant,
    ) -> Result<Vec<NamedReference>, RequestError> {
        let list = v1::ListMembers { collection: "scls".to_owned(), limit, ..v1::ListMembers::default() };
        joined(self.ask_all_shards(&Kind::ListMembers(list), deadline).await?)
    }
}

/// Merges the SCLs from all responses and removes duplicates.
fn joined(responses: Vec<answer::What>) -> Result<Vec<NamedReference>, RequestError> {
    let mut scls: Vec<NamedReference> = Vec::new();
    for answer in responses {
        match answer {
            answer::What::Members(members) => {
                scls.extend(convert::members(members)?.into_iter().map(|(_, scl)| scl));
            }
            other => return Err(unexpected(&other)),
        }
    }
    // Right after a split, the old and the new shard may both report the same SCL.
    scls.sort_by(|one, other| one.id.cmp(&other.id));
    scls.dedup_by(|one, other| one.id == other.id);
    Ok(scls)
}

fn claim(routed: &v1::Routed) -> Claim {
    let v1::Routed { matched, by_link, since_ms, ref scl, .. } = *routed;
    Claim { by_link, matched, since: Timestamp(since_ms), scl: scl.clone() }
}
