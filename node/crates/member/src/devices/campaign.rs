//! Campaigns: the staged rollout of a command, which stops on too many failures (docs/campaigns.md).
//!
//! A campaign is a management object with the searchString [`SEARCH_STRING`]. Its elements hold the operator's settings. The leader of its
//! shard drives it, and writes its `progress`, a child resource of type parameters. A campaign has its creator's permissions.
//!
//! | kind | devices | modules |
//! | --- | --- | --- |
//! | decided at each contact | a selector | `rollout` opens the stages, with `census` and `waking`; `sweep` runs at the devices' leaders |
//! | listed | a group, or a selector from before the feature `fleet-operations` | `listed`, with `plan`, `turn`, `document`, `membership`, `roster` and `selection` |

mod census;
mod document;
mod listed;
mod membership;
mod plan;
mod rollout;
mod roster;
mod selection;
mod sweep;
mod turn;
mod waking;

pub(super) use sweep::{forget_deleted, observe_attempts};

use crate::{delivery::Edges, request::RequestRouter, subtree::ShardHandle};
use banyan_client::{internal::check_selector, registry::RegistryError};
use banyan_model::{
    Body, Entity, Method, Path, Representation, RequestId, RequestPrimitive, ResponsePrimitive, StatusCode,
    Value, index::Term, placement::ShardId, primitive::Listing, record::Resource,
};
use banyan_proto::release::LaterFeature;
use banyan_registry::campaign::{self, PROGRESS, Progress, SEARCH_STRING, Settings, stages::End};
use futures_util::{StreamExt, stream};
use std::{
    collections::{BTreeMap, HashMap},
    sync::atomic::Ordering,
    time::{Duration, Instant},
};
use tokio::sync::watch;

/// Delay between two steps of a campaign.
const STEP: Duration = Duration::from_secs(1);
/// Number of a shard's stored campaigns that each step scans, in addition to those already known to be active or stopped.
const SCAN_PAGE: usize = 100;
/// Maximum number of concurrent requests per campaign.
const CONCURRENCY_MAX: usize = 32;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The state of a campaign after a step.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Status {
    Active,
    Stopped,
    /// The campaign has finished, is invalid or was deleted, or another node leads its shard.
    Inactive,
}

impl Status {
    fn after(end: End) -> Status {
        if end == End::Stopped { Status::Stopped } else { Status::Inactive }
    }
}

/// Drives the campaigns of the shards that this node leads, until the node stops.
pub(crate) async fn run(router: RequestRouter, edges: Edges, mut stopping: watch::Receiver<bool>) {
    let mut due: BTreeMap<Path, (ShardHandle, rollout::Memory)> = BTreeMap::new();
    let mut cursors: HashMap<ShardId, Vec<u8>> = HashMap::new();
    loop {
        for shard in router.shards().all() {
            let cursor = cursors.remove(&shard.id());
            // An error means that another node leads the shard.
            let (page, next) = shard
                .indexed(Term::SearchString(SEARCH_STRING), cursor.as_deref(), SCAN_PAGE)
                .unwrap_or_default();
            cursors.extend(next.map(|next| (shard.id(), next)));
            for path in page {
                due.entry(path).or_insert_with(|| (shard.clone(), rollout::Memory::default())).0 =
                    shard.clone();
            }
        }
        let steps = stream::iter(std::mem::take(&mut due)).map(|(path, (shard, mut memory))| {
            let router = router.clone();
            let edges = edges.clone();
            async move { (step(router, edges, &shard, &path, &mut memory).await, path, (shard, memory)) }
        });
        let round = async {
            let steps: Vec<_> = steps.buffer_unordered(CONCURRENCY_MAX).collect().await;
            let stopped = steps.iter().filter(|(status, ..)| *status == Status::Stopped).count();
            router.stopped_campaigns().store(stopped, Ordering::Relaxed);
            tokio::time::sleep(STEP).await;
            steps
                .into_iter()
                .filter(|(status, ..)| *status != Status::Inactive)
                .map(|(_, path, known)| (path, known))
                .collect()
        };
        due = tokio::select! {
            due = round => due,
            _ = stopping.wait_for(|stopping| *stopping) => return router.stopped_campaigns().store(0, Ordering::Relaxed),
        };
    }
}

/// Runs one step of a campaign.
async fn step(
    router: RequestRouter,
    edges: Edges,
    shard: &ShardHandle,
    path: &Path,
    memory: &mut rollout::Memory,
) -> Status {
    let Ok(known) = shard.resource(&path.child(PROGRESS)) else { return Status::Inactive };
    let Ok(Some(stored)) = shard.resource(path) else { return Status::Inactive };
    let driver = Driver { router, edges, shard: shard.clone(), path: path.clone(), stored };
    let known = known.as_ref().map(|known| &known.representation);
    if let Some(progress) = known.and_then(Progress::read) {
        return rollout::step(&driver, Some(progress), memory).await;
    }
    let before = known.map(document::progress);
    let is_new =
        before.as_ref().is_none_or(|before| !before.has_roster && before.plan == plan::Progress::default());
    if is_new && driver.can_decide_at_contact() {
        rollout::step(&driver, None, memory).await
    } else {
        listed::step(&driver, before).await
    }
}

struct Driver {
    router: RequestRouter,
    edges: Edges,
    shard: ShardHandle,
    path: Path,
    stored: Resource,
}

impl Driver {
    fn can_decide_at_contact(&self) -> bool {
        self.shard.group().uses_later(LaterFeature::FleetOperations)
            && self.router.has_registry()
            && campaign::name_at(&self.path).is_some()
            && self.stored.creator == self.shard.scl().base
            && Settings::read(self.stored.representation.elements())
                .is_ok_and(|settings| settings.conditions.is_some())
    }

    /// Stops a campaign whose selector looks mistyped.
    async fn check_selector(&self, settings: &Settings, end: &mut Option<End>) -> Result<(), String> {
        let Some(conditions) = settings.conditions.as_deref().filter(|_| !settings.is_forced) else {
            return Ok(());
        };
        let registry = self.router.registry();
        check_selector(&registry, conditions, "set the element force to true").await.map(drop).map_err(
            |error| {
                if matches!(error, RegistryError::Rejected(_)) && registry.is_in_use() {
                    *end = Some(End::Stopped);
                }
                format!("where: {error}")
            },
        )
    }

    /// Returns true if the progress is stored.
    async fn store_progress(&self, progress: Representation) -> bool {
        let stored = self.store(PROGRESS, progress).await;
        stored
            .inspect_err(
                |why| tracing::warn!(campaign = %self.path, why, "failed to store the campaign's progress"),
            )
            .is_ok()
    }

    /// Creates or replaces a child resource of the campaign on behalf of the SCL.
    async fn store(&self, name: &str, mut representation: Representation) -> Result<(), String> {
        let at = self.path.child(name);
        let (method, target) = if self.shard.resource(&at).map_err(|error| error.to_string())?.is_some() {
            (Method::Update, at)
        } else {
            representation.set("id", Value::Text(name.to_owned()));
            (Method::Create, self.path.clone())
        };
        let scl = self.router.scl().ok_or("the node is starting")?;
        let request = RequestPrimitive {
            body: Body::Representation(representation),
            ..RequestPrimitive::new(method, target.clone(), Entity(scl.base.clone()))
        };
        let response =
            self.router.call(&scl.address(&target), request, Instant::now() + REQUEST_TIMEOUT).await;
        match response.status {
            StatusCode::Ok | StatusCode::Created => Ok(()),
            status => Err(format!("{status:?} {}", response.info)),
        }
    }

    /// Reads a resource on behalf of the campaign's creator.
    async fn retrieve(&self, uri: &str) -> Result<Representation, Box<ResponsePrimitive>> {
        match self.ask(Method::Retrieve, uri, RequestId::default(), Body::None).await {
            ResponsePrimitive { status: StatusCode::Ok, body: Body::Representation(resource), .. } => {
                Ok(resource)
            }
            error => Err(Box::new(error)),
        }
    }

    /// Sends a request on behalf of the campaign's creator.
    async fn ask(&self, method: Method, uri: &str, id: RequestId, body: Body) -> ResponsePrimitive {
        let entity = Entity(self.stored.creator.clone());
        let request = RequestPrimitive {
            body,
            listing: Listing::Whole,
            ..RequestPrimitive::new(method, Path::default(), entity)
        };
        self.router.call_as(uri, id, request, Instant::now() + REQUEST_TIMEOUT).await
    }
}
