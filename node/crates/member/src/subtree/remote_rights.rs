//! Remembers the lookups of accessRights and holders on other SCLs beyond their leases (docs/decisions/0117).
//!
//! An expired copy never grants anything. It only shows who must learn that a container was left out.

use super::{Lease, LeaseFuture, Rights, RightsError, Source};
use banyan_metrics::Counter;
use banyan_model::{Path, Representation};
use banyan_proto::v1;
use lru::LruCache;
use parking_lot::Mutex;
use prost::Message;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::broadcast;

/// Maximum encoded size of the history, and the size of an entry without its URI and its copy.
const HISTORY_BYTES_MAX: usize = 4 << 20;
const ENTRY_BYTES: usize = 128;
/// Minimum time between a failure and the next lookup for a scan.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Duration of a failed lookup from which its SCL counts as hanging, and the time for which scans then do not wait for it.
const HANG_MIN: Duration = Duration::from_millis(250);
const HANG_MEMORY: Duration = Duration::from_secs(90);

/// The node's source of accessRights, with the history of its lookups; cheap to clone.
#[derive(Clone)]
pub(super) struct RemoteRights {
    rights: Arc<dyn Rights>,
    history: Arc<Mutex<History>>,
    undecided: Arc<Counter>,
}

struct History {
    by_uri: LruCache<String, LastLookup>,
    bytes: usize,
}

#[derive(Default)]
struct LastLookup {
    /// The resource in the SCL's last response.
    copy: Option<Arc<Representation>>,
    failure: Option<Failure>,
    bytes: usize,
}

struct Failure {
    at: Instant,
    has_hung: bool,
    is_retrying: bool,
}

impl RemoteRights {
    pub(super) fn new(rights: Arc<dyn Rights>) -> RemoteRights {
        let history = Arc::new(Mutex::new(History { by_uri: LruCache::unbounded(), bytes: 0 }));
        RemoteRights { rights, history, undecided: Arc::default() }
    }

    /// Returns the counter of permissions that could not be decided.
    pub(super) fn undecided(&self) -> &Counter {
        &self.undecided
    }

    /// Returns a resource as its SCL last returned it to this node.
    pub(super) fn last_copy(&self, uri: &str) -> Option<Arc<Representation>> {
        self.history.lock().by_uri.get(uri)?.copy.clone()
    }

    /// Returns true if a lookup is not worth waiting for. One that has hung is then repeated in the background.
    pub(super) fn is_failing(&self, uri: &str) -> bool {
        let mut history = self.history.lock();
        let Some(failure) = history.by_uri.get_mut(uri).and_then(|last| last.failure.as_mut()) else {
            return false;
        };
        let age = failure.at.elapsed();
        let hangs = failure.has_hung && age < HANG_MEMORY;
        if hangs && age >= RETRY_DELAY && !std::mem::replace(&mut failure.is_retrying, true) {
            drop(history);
            drop(self.fetch(&Source::Elsewhere(uri.to_owned())));
        }
        hangs || age < RETRY_DELAY
    }

    fn record(&self, uri: String, start: Instant, result: &Result<Lease, RightsError>) {
        let mut history = self.history.lock();
        let mut last = history.by_uri.pop(&uri).unwrap_or_default();
        history.bytes -= last.bytes;
        if let Ok(Lease { representation, is_unsure: false, .. }) = result {
            last.copy.clone_from(representation);
            last.failure = None;
        } else {
            if last.failure.is_none() {
                tracing::warn!(
                    uri,
                    "cannot fetch permissions from another SCL; they grant nothing until it responds"
                );
            }
            // A caller that has joined a running lookup has seen only the end of it.
            let has_hung = start.elapsed() >= HANG_MIN
                || last.failure.is_some_and(|failure| failure.has_hung && failure.at >= start);
            last.failure = Some(Failure { at: Instant::now(), has_hung, is_retrying: false });
        }
        let copy_bytes = last.copy.as_deref().map_or(0, |copy| v1::Representation::from(copy).encoded_len());
        last.bytes = ENTRY_BYTES + uri.len() + copy_bytes;
        history.bytes += last.bytes;
        history.by_uri.put(uri, last);
        while history.bytes > HISTORY_BYTES_MAX
            && let Some((_, oldest)) = history.by_uri.pop_lru()
        {
            history.bytes -= oldest.bytes;
        }
    }
}

impl Rights for RemoteRights {
    fn cached(&self, source: &Source) -> Option<Lease> {
        self.rights.cached(source)
    }

    fn fetch(&self, source: &Source) -> LeaseFuture {
        let lookup = self.rights.fetch(source);
        let Source::Elsewhere(uri) = source else { return lookup };
        let this = self.clone();
        let uri = uri.clone();
        let start = Instant::now();
        // The outcome is recorded even if the caller stops waiting.
        let task = crate::task::spawn(async move {
            let result = lookup.await;
            this.record(uri, start, &result);
            result
        });
        let of = source.clone();
        Box::pin(async move { task.await.map_err(|error| RightsError { of, why: error.to_string() })? })
    }

    fn changed(&self, path: &Path) {
        self.rights.changed(path);
    }

    fn changes(&self) -> broadcast::Receiver<Path> {
        self.rights.changes()
    }
}
