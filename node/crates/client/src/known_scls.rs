//! A cache of SCL addresses, so that a request to a known SCL queries one shard instead of all.
//!
//! The cache records only which shard to query: the scl's shard, which returns the current points of contact. That
//! response is as good as a query of all shards, because a link takes priority over every point of contact, and no SCL
//! can register a link above or below another SCL's link (`banyan_model::route`).

use banyan_model::{Path, announce::scl_path, entity::normal, route};
use banyan_proto::v1::Routed;
use lru::LruCache;
use parking_lot::Mutex;
use std::num::NonZeroUsize;

/// Maximum number of cached SCLs. The least recently used entry is evicted first.
const KNOWN_MAX: NonZeroUsize = NonZeroUsize::new(16_384).expect("the capacity is not zero");
/// Maximum number of slashes in a link that can be registered.
const SLASHES_MAX: usize = 18;

/// SCL ids, keyed by link.
pub(crate) struct KnownScls {
    ids: Mutex<LruCache<String, String>>,
}

impl Default for KnownScls {
    fn default() -> KnownScls {
        KnownScls { ids: Mutex::new(LruCache::sparse(KNOWN_MAX)) }
    }
}

impl KnownScls {
    /// Returns the path of the scl to which a URI belongs, if it is known.
    pub(crate) fn find(&self, uri: &str) -> Option<Path> {
        if let Some(id) = route::id(uri) {
            return Some(scl_path(&id));
        }
        let uri = normal(uri);
        let mut ends = uri.match_indices('/').map(|(at, _)| at).take(SLASHES_MAX + 1).chain([uri.len()]);
        let mut ids = self.ids.lock();
        ends.find_map(|end| ids.get(&uri[..end]).map(|id| scl_path(id)))
    }

    /// Caches the SCL that owns a URI, if the URI matched the SCL's link.
    pub(crate) fn learn(&self, uri: &str, routed: &Routed) {
        let uri = normal(uri);
        let link = usize::try_from(routed.matched).ok().and_then(|matched| uri.get(..matched));
        let Some(link) = link.filter(|_| routed.by_link && route::id(&uri).is_none()) else { return };
        let mut ids = self.ids.lock();
        if ids.get(link) == Some(&routed.scl) {
            return;
        }
        ids.put(link.to_owned(), routed.scl.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn routed(by_link: bool, matched: &str, scl: &str) -> Routed {
        Routed { by_link, matched: matched.len() as u64, scl: scl.to_owned(), ..Routed::default() }
    }

    #[test]
    fn an_scl_is_found_by_every_uri_below_its_link() {
        let known = KnownScls::default();
        known.learn("http://gw.example/m2m/applications/a", &routed(true, "http://gw.example/m2m", "gw"));
        known.learn("http://other.example/x", &routed(false, "http://other.example", "by-contact"));
        known.learn("http://none.example/x", &Routed::default());
        for (uri, found) in [
            ("http://gw.example/m2m", Some("gw")),
            ("http://GW.example:80/m2m/containers/c", Some("gw")),
            ("http://gw.example/m2monitor", None),
            ("http://gw.example/", None),
            // Another SCL may have the same point of contact.
            ("http://other.example/x", None),
            ("http://none.example/x", None),
            // A path already contains the SCL id.
            ("/gw-2/applications", Some("gw-2")),
        ] {
            assert_eq!(known.find(uri), found.map(scl_path), "{uri}");
        }
    }

    #[test]
    fn a_full_cache_evicts_only_the_oldest_scl() {
        let known = KnownScls::default();
        let link = |number| format!("http://gw-{number}.example/m2m");
        for link in (0..=KNOWN_MAX.get()).map(link) {
            known.learn(&link, &routed(true, &link, "gw"));
        }
        assert_eq!(known.ids.lock().len(), KNOWN_MAX.get());
        assert_eq!([0, 1].map(|number| known.find(&link(number)).is_some()), [false, true]);
    }
}
