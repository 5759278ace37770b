//! Downloads a firmware package for a device that cannot download it itself.

use crate::lwm2m::{
    LwM2m,
    requester::{Reply, SessionError, invalid},
};
use banyan_net::Share;
use banyan_program::error_chain::with_causes;
use bytes::Bytes;
use parking_lot::Mutex;
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use xxhash_rust::xxh3::xxh3_64;

/// Maximum size of a package that the edge relays.
const PACKAGE_BYTES_MAX: usize = 16 << 20;
const FETCH_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Package {
    pub(super) bytes: Bytes,
    /// Detects a file that was replaced while its push was interrupted.
    pub(super) digest: u64,
    /// The package's reservation in the edge's memory budget.
    _share: Share,
}

/// The packages that are being pushed. A push can take an hour, so the devices of a campaign share one copy.
#[derive(Default)]
pub(in crate::lwm2m) struct Packages(Mutex<Vec<Weak<Package>>>);

impl Packages {
    fn share(&self, package: Package) -> Arc<Package> {
        let mut packages = self.0.lock();
        packages.retain(|other| other.strong_count() > 0);
        let same = packages
            .iter()
            .filter_map(Weak::upgrade)
            .find(|other| other.digest == package.digest && other.bytes == package.bytes);
        same.unwrap_or_else(|| {
            let package = Arc::new(package);
            packages.push(Arc::downgrade(&package));
            package
        })
    }
}

impl LwM2m {
    /// Downloads a package. The command stays pending while the edge's memory budget is exhausted.
    pub(super) async fn fetch_package(&self, url: &str) -> Reply<Arc<Package>> {
        let fetch = async {
            let request = http::Request::get(url).body(Bytes::new()).map_err(|error| error.to_string())?;
            let response =
                self.files.open(request, FETCH_TIMEOUT).await.map_err(|error| with_causes(&error))?;
            if !response.status().is_success() {
                return Err(format!("HTTP status {}", response.status()));
            }
            let mut body = response.into_body();
            let mut package = Vec::new();
            let mut share = Share::default();
            while let Some(part) = body.next().await.map_err(|error| with_causes(&error))? {
                if package.len() + part.len() > PACKAGE_BYTES_MAX {
                    return Err(format!("the package is larger than {PACKAGE_BYTES_MAX} bytes"));
                }
                // Reserve twice the size, because the buffer doubles as it grows.
                if let Err(refusal) = self.budget.grow(&mut share, 2 * (package.len() + part.len())) {
                    return Ok(Err(SessionError::Tree(refusal.info)));
                }
                package.extend_from_slice(&part);
            }
            // A device would take an empty package for a request to reset.
            if package.is_empty() {
                return Err("the package is empty".to_owned());
            }
            Ok(Ok(Package { digest: xxh3_64(&package), bytes: package.into(), _share: share }))
        };
        match tokio::time::timeout(FETCH_TIMEOUT, fetch).await.unwrap_or_else(|_| Err("timed out".to_owned()))
        {
            Ok(package) => Ok(Ok(self.packages.share(package?))),
            Err(why) => Ok(Err(invalid(format!("url: the edge failed to download the package: {why}")))),
        }
    }
}
