//! A node-wide cache of leases on accessRights from other shards and SCLs, and on the groups and SCLs that are their
//! holders.
//!
//! A lease starts when the query to the owner is sent, so a revocation takes effect here within the lease duration,
//! whatever the network does. Concurrent queries for the same path are coalesced. The absence of a resource is also
//! cached.
//!
//! Leases on accessRights of other SCLs are longer, because each query leaves the cluster. If the SCL rejects the query
//! or is unreachable, the accessRight is treated as missing (docs/standard/procedures.md 4.1) for the same duration.
//! The default accessRight admits only the resource's owner, so a timeout grants nothing. The request fails only if no
//! edge can send the query. A subscription is not deleted because its accessRight is unavailable; its notifications
//! wait.

use super::{Config, OutboundClient, RequestRouter};
use crate::subtree::{Lease, LeaseFuture, Rights, RightsError, Shards, Source, WeakShards};
use banyan_client::{Client, RequestError};
use banyan_metrics::counters;
use banyan_model::{
    Body, Entity, Method, Path, Representation, RequestPrimitive, StatusCode, Uri, Value, announce,
    entity::normal,
    internal::{binding::with_creator, qualify_holders},
    links,
    value::NamedReference,
};
use banyan_proto::release::Feature;
use futures_util::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    mem,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};
use tokio::sync::{broadcast, watch};

/// Maximum number of registered SCLs that receive an announcement addressed to all.
const REGISTERED_MAX: usize = 1_000;
/// Number of accessRight changes by which a listener may lag; beyond that, the listener rechecks everything.
const CHANGES_MAX: usize = 1_024;
/// Maximum number of concurrent queries for the links of registered SCLs.
const LINK_QUERY_CONCURRENCY: usize = 8;

/// The accessRight cache; cheap to clone. It is created before the shards that use it, and sends no queries until it is
/// connected.
#[derive(Clone)]
pub struct RightsCache {
    inner: Arc<Inner>,
}

struct Inner {
    lease: Duration,
    lease_elsewhere: Duration,
    timeout: Duration,
    /// Half of the maximum number of entries: see `LeaseCache`.
    generation_max: usize,
    sources: OnceLock<(WeakShards, Client)>,
    outside: OnceLock<OutboundClientCell>,
    leases: Mutex<LeaseCache>,
    looked_up: LookupCounters,
    changes: broadcast::Sender<Path>,
}

counters! {
    /// Lookups of accessRights from other shards and SCLs.
    pub struct LookupCounters {
        /// The accessRight was cached.
        hits = "hit",
        /// The owner had to be queried.
        misses = "miss",
    }
}

/// The client for outbound requests; set once edges can send requests out of the cluster.
pub(super) type OutboundClientCell = Arc<OnceLock<Arc<dyn OutboundClient>>>;

/// Two generations: when `young` is full, it replaces `old`. Entries that are used in time move back to `young`.
#[derive(Default)]
struct LeaseCache {
    young: HashMap<Source, Lease>,
    old: HashMap<Source, Lease>,
    asking: HashMap<Source, LeaseQuery>,
}

type LeaseQuery = watch::Receiver<Option<Result<Lease, RightsError>>>;

impl RightsCache {
    /// Creates an empty cache.
    pub fn new(config: &Config) -> RightsCache {
        RightsCache {
            inner: Arc::new(Inner {
                lease: config.rights_lease,
                lease_elsewhere: config.rights_elsewhere_lease,
                timeout: config.rights_timeout,
                generation_max: (config.rights_max / 2).max(1),
                sources: OnceLock::new(),
                outside: OnceLock::new(),
                leases: Mutex::default(),
                looked_up: LookupCounters::default(),
                changes: broadcast::Sender::new(CHANGES_MAX),
            }),
        }
    }

    /// Enables queries to owners: this node's shards directly, others through the client. Only the first call has an
    /// effect.
    pub fn connect(&self, shards: &Shards, client: Client) {
        let _ = self.inner.sources.set((shards.downgrade(), client));
    }

    /// Returns the counters of hits and misses.
    pub fn looked_up(&self) -> &LookupCounters {
        &self.inner.looked_up
    }

    /// Enables queries to other SCLs through the router's outbound client. Only the first call has an effect.
    pub fn reach_out(&self, router: &RequestRouter) {
        let _ = self.inner.outside.set(router.outbound_client());
    }
}

impl Rights for RightsCache {
    fn cached(&self, source: &Source) -> Option<Lease> {
        let lease = self.inner.leases.lock().find(source, self.inner.generation_max);
        let LookupCounters { hits, misses } = &self.inner.looked_up;
        if lease.is_some() {
            hits.inc()
        } else {
            misses.inc()
        };
        lease
    }

    fn fetch(&self, source: &Source) -> LeaseFuture {
        let asking = self.inner.ask(source);
        let of = source.clone();
        Box::pin(async move {
            let mut asking = asking;
            let answered = asking.wait_for(Option::is_some).await;
            match answered.ok().and_then(|response| response.clone()) {
                Some(response) => response,
                None => {
                    Err(RightsError { of, why: "the lookup was canceled before it completed".to_owned() })
                }
            }
        })
    }

    fn changed(&self, path: &Path) {
        let source = Source::Here(path.clone());
        let mut leases = self.inner.leases.lock();
        leases.young.remove(&source);
        leases.old.remove(&source);
        drop(leases);
        // There may be no listener.
        let _ = self.inner.changes.send(path.clone());
    }

    fn changes(&self) -> broadcast::Receiver<Path> {
        self.inner.changes.subscribe()
    }
}

impl Inner {
    /// Joins the running query for this source, or starts one.
    fn ask(self: &Arc<Self>, source: &Source) -> LeaseQuery {
        let mut leases = self.leases.lock();
        if let Some(asking) = leases.asking.get(source) {
            return asking.clone();
        }
        let (response, asking) = watch::channel(None);
        leases.asking.insert(source.clone(), asking.clone());
        drop(leases);
        let this = self.clone();
        let source = source.clone();
        crate::task::spawn(async move {
            let start = Instant::now();
            let result = match &source {
                Source::Elsewhere(uri) => this.ask_elsewhere(uri, start).await,
                _ => this.ask_owner(&source, start).await,
            };
            {
                let mut leases = this.leases.lock();
                leases.asking.remove(&source);
                if let Ok(lease) = &result
                    && lease.is_fresh()
                {
                    leases.remember(source, lease.clone(), this.generation_max);
                }
            }
            response.send_replace(Some(result));
        });
        asking
    }

    async fn ask_owner(&self, source: &Source, start: Instant) -> Result<Lease, RightsError> {
        let failed = |why: String| RightsError { of: source.clone(), why };
        let Some((shards, client)) = self.sources.get() else {
            return Err(failed("the node is starting".to_owned()));
        };
        let deadline = Instant::now() + self.timeout;
        let resource = match source {
            Source::Here(path) => resource(shards, client, path, deadline).await,
            Source::Linked(link) => linked(shards, client, link, deadline).await,
            Source::Overlapping(uri) => client.overlapping(uri, deadline.into()).await.map(some),
            Source::Registered => registered(shards, client, deadline).await.map(Some),
            Source::LinkEntry { link, scl } => {
                client.enter_link(link, scl, deadline.into()).await.map(|()| None)
            }
            Source::Elsewhere(_) => Ok(None),
        };
        let representation = resource.map_err(|error| failed(error.to_string()))?.map(Arc::new);
        Ok(Lease { representation, asked: start, until: start + self.lease, is_unsure: false })
    }

    /// Retrieves an accessRight from another SCL, with this SCL as the requestingEntity.
    async fn ask_elsewhere(&self, uri: &str, start: Instant) -> Result<Lease, RightsError> {
        let until = start + self.lease_elsewhere;
        let failed = |why: &str| RightsError { of: Source::Elsewhere(uri.to_owned()), why: why.to_owned() };
        let outside = self.outside.get().and_then(|outside| outside.get().cloned());
        let shards = self.sources.get().and_then(|(shards, _)| shards.upgrade());
        let scl = shards.and_then(|shards| shards.all().first().map(|shard| shard.scl().clone()));
        let (Some(outside), Some(scl)) = (outside, scl) else { return Err(failed("the node is starting")) };
        if Uri::parse(uri).is_none() {
            // An invalid address: no resource can exist there.
            return Ok(Lease { representation: None, asked: start, until, is_unsure: false });
        }
        let request = RequestPrimitive::new(Method::Retrieve, Path::scl_base(), Entity(scl.base.clone()));
        let response = outside.exchange(uri.to_owned(), request, Instant::now() + self.timeout).await;
        // Only the SCL's own rejection counts: a proxy's error page has no reason, and a connection failure has another
        // status.
        let is_own_refusal = !response.info.is_empty()
            && matches!(
                response.status,
                StatusCode::NotFound
                    | StatusCode::PermissionDenied
                    | StatusCode::Forbidden
                    | StatusCode::Deleted
            );
        let representation = match (response.status, response.body) {
            (StatusCode::Ok, Body::Representation(mut representation)) => {
                qualify_holders(&mut representation, uri);
                Some(Arc::new(representation))
            }
            (StatusCode::ServiceUnavailable, _) => return Err(failed("no edge can send the request")),
            (status, _) => {
                tracing::debug!(uri, ?status, "failed to retrieve an accessRight from another SCL");
                None
            }
        };
        let is_unsure = representation.is_none() && !is_own_refusal;
        Ok(Lease { representation, asked: start, until, is_unsure })
    }
}

async fn resource(
    shards: &WeakShards,
    client: &Client,
    path: &Path,
    deadline: Instant,
) -> Result<Option<Representation>, RequestError> {
    let here = shards.upgrade().and_then(|shards| shards.owner(path));
    if let Some(Ok(resource)) = here.map(|shard| shard.resource(path)) {
        return Ok(resource.map(with_creator));
    }
    client.access_right(path, deadline.into()).await
}

/// Returns the SCLs with this `link`; `None` if no SCL has ever registered it.
async fn linked(
    shards: &WeakShards,
    client: &Client,
    link: &str,
    deadline: Instant,
) -> Result<Option<Representation>, RequestError> {
    let is_being_built =
        client.map().borrow().as_ref().is_some_and(|map| !Feature::LinkIndexComplete.is_in(&map.features));
    let index =
        shards.upgrade().and_then(|shards| shards.owner(&links::place(link))).filter(|_| !is_being_built);
    let entries = match index.map(|shard| shard.links(link, REGISTERED_MAX)) {
        Some(Ok(entries)) => Some(entries),
        _ => client.links(link, deadline.into()).await?,
    };
    let Some(entries) = entries else { return client.linked(link, deadline.into()).await.map(some) };
    if !entries.iter().any(|entry| entry.uri == normal(link)) {
        return Ok(None);
    }
    let mut scls = announce::registered(client.linked(link, deadline.into()).await?);
    scls.set("link", Value::Text(link.to_owned()));
    Ok(Some(scls))
}

/// Returns registered SCLs in the form in which a lease stores them; `None` if the list is empty.
fn some(scls: Vec<NamedReference>) -> Option<Representation> {
    (!scls.is_empty()).then(|| announce::registered(scls))
}

/// Returns the registered SCLs with their `link`: at most [`REGISTERED_MAX`], the first of each shard in name order.
/// This queries every shard and every scl resource, so only announcements to all SCLs use it, at most once per lease.
async fn registered(
    shards: &WeakShards,
    client: &Client,
    deadline: Instant,
) -> Result<Representation, RequestError> {
    let limit = u32::try_from(REGISTERED_MAX).unwrap_or(u32::MAX);
    let mut members = client.registered(limit, deadline.into()).await?;
    members.truncate(REGISTERED_MAX);
    let linked = stream::iter(members).map(|member| async move {
        let scl = resource(shards, client, &announce::scl_path(&member.id), deadline).await?;
        let link = scl.and_then(|scl| scl.text("link").map(str::to_owned));
        // The SCL may have been deleted since.
        Ok::<_, RequestError>(link.map(|uri| NamedReference { id: member.id, uri }))
    });
    let linked: Vec<_> = linked.buffered(LINK_QUERY_CONCURRENCY).try_collect().await?;
    Ok(announce::registered(linked.into_iter().flatten().collect()))
}

impl LeaseCache {
    fn find(&mut self, source: &Source, generation_max: usize) -> Option<Lease> {
        let lease = match self.young.get(source) {
            Some(lease) => lease.clone(),
            None => {
                let lease = self.old.remove(source)?;
                self.remember(source.clone(), lease.clone(), generation_max);
                lease
            }
        };
        lease.is_fresh().then_some(lease)
    }

    fn remember(&mut self, source: Source, lease: Lease, generation_max: usize) {
        if self.young.len() >= generation_max && !self.young.contains_key(&source) {
            self.old = mem::take(&mut self.young);
        }
        self.young.insert(source, lease);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_is_bounded_and_keeps_the_newest_entries() {
        let mut known = LeaseCache::default();
        let now = Instant::now();
        let lease = Lease { representation: None, asked: now, until: now, is_unsure: false };
        let path = |n: u32| Source::Here(Path::scl_base().child(n.to_string()));
        for n in 0..100 {
            known.remember(path(n), lease.clone(), 4);
            assert!(known.young.len() + known.old.len() <= 8);
            assert!(known.young.contains_key(&path(n)));
        }
        assert!(known.old.contains_key(&path(95)), "the previous generation is retained");
    }
}
