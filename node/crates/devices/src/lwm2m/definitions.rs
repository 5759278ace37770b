//! An edge's cache of the object definitions that are stored in the cluster (docs/decisions/0098).
//!
//! Until the first read succeeds there are no definitions, because values that are decoded without them would be stored
//! as bytes.

use crate::common::stored::TreeClient;
use banyan_edge_core::cluster::definitions::{DefinitionCache, Snapshot};
use banyan_management::lwm2m::{Resources, stored_definitions};
use banyan_model::{Body, Entity, Method, Path, RequestPrimitive, StatusCode};
use std::sync::Arc;
use tokio::task::spawn_blocking;

pub(super) struct ObjectDefinitions {
    /// The built-in definitions and the rows of `coap.resources`.
    local: Arc<Resources>,
    cache: DefinitionCache<Resources>,
}

impl ObjectDefinitions {
    pub(super) fn new(local: Arc<Resources>) -> ObjectDefinitions {
        ObjectDefinitions { local, cache: DefinitionCache::default() }
    }

    /// Returns all definitions. Fails only if the cluster's definitions have never been read.
    pub(super) async fn get(&self, tree: TreeClient<'_>) -> Result<Arc<Resources>, String> {
        let report = |why: String| {
            tracing::warn!(why, "failed to refresh the LwM2M object definitions; using the previous ones");
        };
        self.cache
            .get(tree.deadline, |cached| self.read(&tree, cached), || "timed out".to_owned(), report)
            .await
            .map_err(|why| format!("failed to read the object definitions: {why}"))
    }

    async fn read(
        &self,
        tree: &TreeClient<'_>,
        cached: Option<Snapshot<Resources>>,
    ) -> Result<Snapshot<Resources>, String> {
        let path = stored_definitions::PATH.into_iter().fold(Path::scl_base(), |path, name| path.child(name));
        let mut request = RequestPrimitive::new(Method::Retrieve, path, Entity(tree.scl.base.clone()));
        request.conditions.if_none_match.extend(cached.as_ref().and_then(|cached| cached.etag.clone()));
        let response = tree.send(request).await?;
        let local = Arc::clone(&self.local);
        let resources = match (response.status, response.body, cached) {
            (StatusCode::NotModified, _, Some(cached)) => return Ok(cached),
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
        Ok(Snapshot { definitions: resources, etag: response.etag })
    }
}
