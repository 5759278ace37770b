//! Cache of the `link` addresses that SCLs with sessions have registered.

use banyan_client::Client;
use banyan_model::{Body, Entity, Method, Path, RequestPrimitive, Scl};
use lru::LruCache;
use parking_lot::Mutex;
use std::{num::NonZeroUsize, time::Duration};
use tokio::time::Instant;

const CACHE_TTL: Duration = Duration::from_secs(10);
const ENTRIES_MAX: NonZeroUsize = NonZeroUsize::new(10_000).expect("not zero");

/// Links by sclId, each with its expiry time.
#[derive(Debug)]
pub struct Links(Mutex<LruCache<String, (Option<String>, Instant)>>);

impl Default for Links {
    fn default() -> Links {
        Links(Mutex::new(LruCache::sparse(ENTRIES_MAX)))
    }
}

impl Links {
    pub fn get(&self, scl: &str) -> Option<String> {
        let mut links = self.0.lock();
        links.get(scl).filter(|(_, until)| *until > Instant::now()).and_then(|(link, _)| link.clone())
    }

    /// Evicts a link when its SCL registers or changes its registration.
    pub(crate) fn forget(&self, scl: &str) {
        self.0.lock().pop(scl);
    }

    /// Fetches a link from the cluster unless it is cached. If the link cannot be read, the SCL is treated as having
    /// none.
    pub async fn load(&self, client: &Client, own: &Scl, scl: &str, limit: Duration) {
        if self.0.lock().get(scl).is_some_and(|(_, until)| *until > Instant::now()) {
            return;
        }
        let path = Path::scl_base().child("scls").child(scl);
        // Sent on behalf of this SCL, which may read its own tree.
        let request = RequestPrimitive::new(Method::Retrieve, path, Entity(own.base.clone()));
        let Ok(response) = client.submit(request, Instant::now() + limit).await else { return };
        let link = match &response.body {
            Body::Representation(representation) => representation.text("link").map(str::to_owned),
            _ => None,
        };
        self.0.lock().put(scl.to_owned(), (link, Instant::now() + CACHE_TTL));
    }
}
