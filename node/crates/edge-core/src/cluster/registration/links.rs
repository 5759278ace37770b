//! Cache of the `link` addresses that SCLs with sessions have registered.

use banyan_client::Client;
use banyan_model::{Body, Entity, Method, Path, Refusal, RequestPrimitive, Scl, StatusCode, Uri, route};
use banyan_proto::release::LaterFeature;
use lru::LruCache;
use parking_lot::Mutex;
use std::{num::NonZeroUsize, time::Duration};
use tokio::time::Instant;

const CACHE_TTL: Duration = Duration::from_secs(10);
const ENTRIES_MAX: NonZeroUsize = NonZeroUsize::new(10_000).expect("not zero");

/// Links by sclId, each with its expiry time.
#[derive(Debug)]
pub struct Links(Mutex<LruCache<String, (String, Instant)>>);

impl Default for Links {
    fn default() -> Links {
        Links(Mutex::new(LruCache::sparse(ENTRIES_MAX)))
    }
}

impl Links {
    /// Returns the link that [`Links::load`] has found for the current request, even if it has expired since.
    pub fn get(&self, scl: &str) -> Option<String> {
        self.0.lock().get(scl).map(|(link, _)| link.clone())
    }

    /// Evicts a link when its SCL registers or changes its registration.
    pub(crate) fn forget(&self, scl: &str) {
        self.0.lock().pop(scl);
    }

    /// Fetches a link from the cluster unless it is cached. A missing registration is not cached, because the SCL may
    /// register through another edge.
    ///
    /// # Errors
    /// SERVICE_UNAVAILABLE if the link cannot be used yet. Any other status would make the SCL drop its stored requests.
    pub async fn load(&self, client: &Client, own: &Scl, scl: &str, limit: Duration) -> Result<(), Refusal> {
        if self.0.lock().get(scl).is_some_and(|(_, until)| *until > Instant::now()) {
            return Ok(());
        }
        let unavailable = |why: String| Refusal::new(StatusCode::ServiceUnavailable, why);
        let path = Path::scl_base().child("scls").child(scl);
        // Sent on behalf of this SCL, which may read its own tree.
        let request = RequestPrimitive::new(Method::Retrieve, path, Entity(own.base.clone()));
        let response = client.submit(request, Instant::now() + limit).await;
        let response = response
            .map_err(|error| unavailable(format!("failed to read the SCL's registration: {error}")))?;
        if !matches!(response.status, StatusCode::Ok | StatusCode::NotFound) {
            return Err(unavailable(format!("failed to read the SCL's registration: {:?}", response.status)));
        }
        let link = match &response.body {
            Body::Representation(representation) => representation.text("link"),
            _ => None,
        };
        let Some(link) = link else {
            self.forget(scl);
            return Ok(());
        };
        let feature = LaterFeature::RemoteEntities;
        let is_enabled = client.map().borrow().as_ref().is_some_and(|map| feature.is_in(&map.features));
        if own.authorities.is_empty() && !is_enabled && overlaps_base(own, link) {
            return Err(unavailable(format!(
                "without `authorities`, the applications of other SCLs need the feature {0}; upgrade all nodes, then wait or run `banyan ctl feature enable {0}`",
                feature.name()
            )));
        }
        self.0.lock().put(scl.to_owned(), (link.to_owned(), Instant::now() + CACHE_TTL));
        Ok(())
    }
}

/// Returns true if an address below a link can have a path of this SCL.
fn overlaps_base(own: &Scl, link: &str) -> bool {
    let path = Uri::parse(link).map_or("", |link| link.path.trim_end_matches('/'));
    own.below_base(path).is_some() || route::is_at_or_below(&own.base, path)
}
