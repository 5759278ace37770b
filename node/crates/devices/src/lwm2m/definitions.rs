//! An edge's cache of the object definitions that are stored in the cluster (docs/decisions/0098).
//!
//! Messages trigger the revalidation, so an idle edge sends no requests and the shard can hibernate. Until the first
//! read succeeds there are no definitions, because values that are decoded without them would be stored as bytes.

use crate::common::stored::TreeClient;
use banyan_management::lwm2m::{Resources, stored_definitions};
use banyan_model::{Body, Entity, Method, Path, RequestPrimitive, StatusCode};
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::Semaphore,
    task::spawn_blocking,
    time::{Instant, timeout_at},
};

/// Age at which one message revalidates the definitions.
const REVALIDATE_AFTER: Duration = Duration::from_secs(1);
/// Timeout of a revalidation, after which the cached definitions remain in use.
const REVALIDATE_TIMEOUT: Duration = Duration::from_secs(2);
/// Age at which all other messages wait for the revalidation. Only an edge that was idle reaches it.
const AGE_MAX: Duration = Duration::from_secs(4);

pub(super) struct DefinitionCache {
    /// The built-in definitions and the rows of `coap.resources`.
    local: Arc<Resources>,
    cached: Mutex<Option<Snapshot>>,
    /// Allows one read at a time.
    reads: Semaphore,
}

#[derive(Clone)]
struct Snapshot {
    resources: Arc<Resources>,
    etag: Option<String>,
    checked_at: Instant,
}

impl DefinitionCache {
    pub(super) fn new(local: Arc<Resources>) -> DefinitionCache {
        DefinitionCache { local, cached: Mutex::new(None), reads: Semaphore::new(1) }
    }

    /// Returns all definitions. Fails only if the cluster's definitions have never been read.
    pub(super) async fn get(&self, tree: TreeClient<'_>) -> Result<Arc<Resources>, String> {
        let is_reading = self.reads.available_permits() == 0;
        if let Some(resources) = self.younger_than(if is_reading { AGE_MAX } else { REVALIDATE_AFTER }) {
            return Ok(resources);
        }
        // Boxed, so that the rare read does not enlarge the future of every message.
        Box::pin(self.revalidate(tree))
            .await
            .map_err(|why| format!("failed to read the object definitions: {why}"))
    }

    fn younger_than(&self, age: Duration) -> Option<Arc<Resources>> {
        let cached = self.cached.lock();
        cached
            .as_ref()
            .filter(|cached| cached.checked_at.elapsed() < age)
            .map(|cached| Arc::clone(&cached.resources))
    }

    async fn revalidate(&self, mut tree: TreeClient<'_>) -> Result<Arc<Resources>, String> {
        let _permit =
            timeout_at(tree.deadline, self.reads.acquire()).await.map_err(|error| error.to_string())?;
        if let Some(resources) = self.younger_than(REVALIDATE_AFTER) {
            return Ok(resources);
        }
        let cached = self.cached.lock().clone();
        let mut snapshot = match cached {
            None => self.read(&tree, None).await?,
            Some(cached) => {
                tree.deadline = tree.deadline.min(Instant::now() + REVALIDATE_TIMEOUT);
                self.read(&tree, Some(&cached)).await.unwrap_or_else(|why| {
                    tracing::warn!(
                        why,
                        "failed to refresh the LwM2M object definitions; using the previous ones"
                    );
                    cached
                })
            }
        };
        snapshot.checked_at = Instant::now();
        Ok(Arc::clone(&self.cached.lock().insert(snapshot).resources))
    }

    async fn read(&self, tree: &TreeClient<'_>, cached: Option<&Snapshot>) -> Result<Snapshot, String> {
        let path = stored_definitions::PATH.into_iter().fold(Path::scl_base(), |path, name| path.child(name));
        let mut request = RequestPrimitive::new(Method::Retrieve, path, Entity(tree.scl.base.clone()));
        request.conditions.if_none_match.extend(cached.and_then(|cached| cached.etag.clone()));
        let response = tree.send(request).await?;
        let local = Arc::clone(&self.local);
        let resources = match (response.status, response.body, cached) {
            (StatusCode::NotModified, _, Some(cached)) => return Ok(cached.clone()),
            (StatusCode::NotFound, ..) => local,
            (StatusCode::Ok, Body::Representation(stored), _) => {
                let merge = move || {
                    stored_definitions::read(
                        stored.elements().iter().map(|element| (&element.name, &element.text)),
                    )
                    .map(|objects| Arc::new(Resources::clone(&local).with_objects(&objects)))
                };
                spawn_blocking(merge).await.map_err(|error| error.to_string())??
            }
            (status, ..) => return Err(format!("{status:?} {}", response.info)),
        };
        Ok(Snapshot { resources, etag: response.etag, checked_at: Instant::now() })
    }
}
