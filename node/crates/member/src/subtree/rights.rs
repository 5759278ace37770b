//! The interface through which subtrees fetch accessRights from other shards and SCLs, and the groups and SCLs that
//! hold the permissions.

use banyan_model::{Path, Representation, Scl, access::HolderLookup};
use std::{fmt, future::Future, pin::Pin, sync::Arc, time::Instant};
use tokio::sync::broadcast;

/// Location of a resource that a decision needs.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Source {
    /// In this cluster.
    Here(Path),
    /// At another SCL, by its URI.
    Elsewhere(String),
    /// The SCLs that are registered here with this `link`, in the form of `announce::registered`. If all of them have
    /// deregistered, the empty list has the attribute `link`.
    Linked(String),
    /// The SCLs whose `link` is this URI or is above or below it, in the same form.
    Overlapping(String),
    /// All registered SCLs, in the same form.
    Registered,
    /// An SCL's entry in the link index. Fetching the entry creates it.
    LinkEntry {
        /// The `link`.
        link: String,
        /// The id of the SCL.
        scl: String,
    },
}

impl Source {
    /// Returns the source for a permission holder lookup.
    pub fn asked(scl: &Scl, asked: HolderLookup<'_>) -> Source {
        match asked {
            HolderLookup::At(uri) => Source::of(scl, uri),
            HolderLookup::Linked(link) => Source::Linked(link.to_owned()),
        }
    }

    /// Returns the source for an address.
    pub fn of(scl: &Scl, uri: &str) -> Source {
        match scl.local_path(uri) {
            Some(path) => Source::Here(path),
            None => Source::Elsewhere(uri.trim().to_owned()),
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Here(path) => path.fmt(f),
            Source::Elsewhere(uri) => uri.fmt(f),
            Source::Linked(link) => write!(f, "the SCL with link {link}"),
            Source::Overlapping(uri) => write!(f, "the SCLs above or below {uri}"),
            Source::Registered => f.write_str("the registered SCLs"),
            Source::LinkEntry { link, .. } => write!(f, "the link index entry for {link}"),
        }
    }
}

/// A copy of a remote resource, valid until the lease expires.
#[derive(Debug, Clone)]
pub struct Lease {
    /// `None` if the resource does not exist.
    pub representation: Option<Arc<Representation>>,
    /// Time of the query to the owner.
    pub asked: Instant,
    /// Expiry of the lease, counted from `asked`, so that a revocation takes effect everywhere within the lease
    /// duration.
    pub until: Instant,
    /// True if the remote SCL itself did not respond, so nothing is known about the resource.
    pub is_unsure: bool,
}

impl Lease {
    /// Returns true while the lease may be used.
    pub fn is_fresh(&self) -> bool {
        Instant::now() < self.until
    }
}

/// The owner of an accessRight did not respond. The request can be neither allowed nor rejected as not found.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("no response from the owner of {of}: {why}")]
pub struct RightsError {
    /// The missing source.
    pub of: Source,
    /// The reason, for the log.
    pub why: String,
}

/// An in-flight query to the owner of an accessRight.
pub type LeaseFuture = Pin<Box<dyn Future<Output = Result<Lease, RightsError>> + Send>>;

/// Fetches accessRights, their holders and root collections from their owners.
pub trait Rights: Send + Sync + 'static {
    /// Returns a valid lease, if there is one. Does not wait.
    fn cached(&self, source: &Source) -> Option<Lease>;

    /// Queries the owner. The returned lease may have expired already.
    fn fetch(&self, source: &Source) -> LeaseFuture;

    /// Invalidates a cached accessRight that has changed on this node.
    fn changed(&self, path: &Path);

    /// Returns a stream of changed accessRights. Each is sent after it was invalidated.
    fn changes(&self) -> broadcast::Receiver<Path>;
}
