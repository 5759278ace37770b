//! Queries device positions for the locationContainers that the SCL fills (docs/device-management.md).
//!
//! An edge queries the operator's location server and writes the position to every container that tracks the device.
//! One query per device is therefore enough, regardless of the number of containers.

use crate::{delivery::Edges, request::RequestRouter, subtree::ShardHandle};
use banyan_model::{Body, Entity, Method, Path, RequestPrimitive, ResourceType, Value, primitive::Listing};
use banyan_proto::v1::{DeliveryJob, EdgeAbility, delivery_job::What};
use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};
use tokio::time::Instant;

/// Interval between checks for new containers.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Number of containers read per page.
const PAGE: usize = 256;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Queries each device's position at the interval `every` until the future is dropped. Zero disables the queries.
pub(super) async fn run(shard: ShardHandle, router: RequestRouter, edges: Edges, every: Duration) {
    if every.is_zero() {
        return std::future::pending().await;
    }
    let mut due: HashMap<Path, Instant> = HashMap::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL.min(every)).await;
        if !edges.have(EdgeAbility::Positions) {
            continue;
        }
        for scl in due_scls(&shard, &mut due, every) {
            locate(&shard, &router, &edges, &scl).await;
        }
    }
}

/// Returns the scls whose positions are due.
fn due_scls(shard: &ShardHandle, due: &mut HashMap<Path, Instant>, every: Duration) -> BTreeSet<Path> {
    let mut scls = BTreeSet::new();
    let mut after = None;
    let now = Instant::now();
    // An entry that is due is equivalent to a missing one, so the map holds only the containers queried in the last
    // interval.
    due.retain(|_, due| *due > now);
    loop {
        let page = shard.resources_of(ResourceType::LocationContainer, after.as_deref(), PAGE);
        // Another node leads the shard.
        let Ok((containers, next)) = page else { return BTreeSet::new() };
        for path in containers {
            if due.contains_key(&path) {
                continue;
            }
            let Ok(Some(container)) = shard.resource(&path) else { continue };
            due.insert(path, now + every);
            let container = container.representation;
            if container.text("locationContainerType") != Some("LOCATION_SERVER_BASED") {
                continue;
            }
            if let Some(Value::List(strings)) = container.get("searchStrings") {
                let is_scl = |path: &Path| matches!(path.segments(), [scls, _] if scls == "scls");
                let paths = strings.iter().filter_map(|string| shard.scl().local_path(string));
                scls.extend(paths.filter(is_scl));
            }
        }
        after = next;
        if after.is_none() {
            return scls;
        }
    }
}

async fn locate(shard: &ShardHandle, router: &RequestRouter, edges: &Edges, scl: &Path) {
    let address = shard.scl().address(scl);
    let entity = Entity(shard.scl().base.clone());
    let retrieve = RequestPrimitive {
        listing: Listing::Whole,
        ..RequestPrimitive::new(Method::Retrieve, scl.clone(), entity)
    };
    let until = std::time::Instant::now() + RESPONSE_TIMEOUT;
    let Body::Representation(known) = router.call(&address, retrieve, until).await.body else {
        return tracing::debug!(%scl, "cannot read the scl that a locationContainer tracks");
    };
    let device = known.text("locTargetDevice").or(scl.name()).unwrap_or_default();
    let job = DeliveryJob {
        contact: device.to_owned(),
        timeout_ms: u32::try_from(RESPONSE_TIMEOUT.as_millis()).unwrap_or(u32::MAX),
        what: Some(What::Locate(address)),
        needs: EdgeAbility::Positions.into(),
        ..DeliveryJob::default()
    };
    // The edge logs and counts failures.
    if edges.deliver(&job, 2 * RESPONSE_TIMEOUT).await.is_none() {
        tracing::debug!(%scl, "no edge queried the device's position");
    }
}
