//! An edge's cache of the flexContainer definitions that the operator has stored in the cluster (docs/decisions/0103).
//!
//! Requests trigger the revalidation, so an idle edge sends nothing and the shard can hibernate.

use super::{
    Cse,
    answer::{Code, OneM2mResponse},
};
use banyan_codec::onem2m::{Definition, Specializations};
use banyan_http::Handler;
use banyan_model::{Body, Entity, Method, Path, RequestPrimitive, StatusCode};
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout},
};

/// Age at which a request revalidates the definitions.
const REVALIDATE_AFTER: Duration = Duration::from_secs(1);
/// Timeout of a revalidation, after which the cached definitions remain in use.
const REVALIDATE_TIMEOUT: Duration = Duration::from_secs(2);
/// Age at which other requests wait for the revalidation. Only an edge that was idle reaches it.
const AGE_MAX: Duration = Duration::from_secs(4);

pub(super) struct SpecializationCache {
    cached: Mutex<Option<Snapshot>>,
    /// Allows one read at a time.
    reads: Semaphore,
}

#[derive(Clone)]
struct Snapshot {
    added: Arc<Specializations>,
    etag: Option<String>,
    checked_at: Instant,
}

impl Default for SpecializationCache {
    fn default() -> SpecializationCache {
        SpecializationCache { cached: Mutex::new(None), reads: Semaphore::new(1) }
    }
}

impl SpecializationCache {
    fn younger_than(&self, age: Duration) -> Option<Arc<Specializations>> {
        let cached = self.cached.lock();
        cached
            .as_ref()
            .filter(|cached| cached.checked_at.elapsed() < age)
            .map(|cached| Arc::clone(&cached.added))
    }
}

impl Cse {
    /// Returns the operator's definitions. Fails only if they have never been read.
    pub(super) async fn added_specializations(&self) -> Result<Arc<Specializations>, OneM2mResponse> {
        let cache = &self.specializations;
        let is_reading = cache.reads.available_permits() == 0;
        match cache.younger_than(if is_reading { AGE_MAX } else { REVALIDATE_AFTER }) {
            Some(added) => Ok(added),
            // Boxed, so that the rare read does not enlarge the future of every request.
            None => Box::pin(self.revalidate_specializations()).await,
        }
    }

    /// Returns true if any type satisfies `is_wanted`.
    pub(super) async fn has_definition(
        &self,
        is_wanted: impl Fn(&Definition) -> bool,
    ) -> Result<bool, OneM2mResponse> {
        Ok(Definition::built_in().iter().any(&is_wanted)
            || Specializations::built_in().iter().any(&is_wanted)
            || self.added_specializations().await?.iter().any(&is_wanted))
    }

    async fn revalidate_specializations(&self) -> Result<Arc<Specializations>, OneM2mResponse> {
        let cache = &self.specializations;
        let permit = timeout(self.forwarder.timeout, cache.reads.acquire()).await;
        let _permit =
            permit.map_err(|_| OneM2mResponse::busy("timed out reading the flexContainer definitions"))?;
        if let Some(added) = cache.younger_than(REVALIDATE_AFTER) {
            return Ok(added);
        }
        let cached = cache.cached.lock().clone();
        let mut snapshot = match cached {
            None => self.read_specializations(None).await?,
            Some(cached) => match timeout(REVALIDATE_TIMEOUT, self.read_specializations(Some(&cached))).await
            {
                Ok(Ok(snapshot)) => snapshot,
                failure => {
                    let why = failure.ok().and_then(Result::err);
                    let why = why.as_ref().map_or("timed out", OneM2mResponse::reason);
                    tracing::warn!(
                        why,
                        "failed to refresh the flexContainer definitions; using the previous ones"
                    );
                    cached
                }
            },
        };
        snapshot.checked_at = Instant::now();
        Ok(Arc::clone(&cache.cached.lock().insert(snapshot).added))
    }

    async fn read_specializations(&self, cached: Option<&Snapshot>) -> Result<Snapshot, OneM2mResponse> {
        let path = Path::from_segments(Specializations::PATH.map(str::to_owned).into());
        let mut request = RequestPrimitive::new(Method::Retrieve, path, Entity(self.scl.base.clone()));
        request.conditions.if_none_match.extend(cached.and_then(|cached| cached.etag.clone()));
        let response = self.forwarder.handle(request).await;
        let added = match (response.status, &response.body, cached) {
            (StatusCode::NotModified, _, Some(cached)) => return Ok(cached.clone()),
            (StatusCode::NotFound, ..) => Specializations::default(),
            (StatusCode::Ok, Body::Representation(stored), _) => Specializations::stored_in(stored)
                .map_err(|error| OneM2mResponse::refusal(Code::INTERNAL_ERROR, error.to_string()))?,
            _ => return Err(response.into()),
        };
        Ok(Snapshot { added: Arc::new(added), etag: response.etag, checked_at: Instant::now() })
    }
}
