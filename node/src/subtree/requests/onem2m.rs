//! Reads that prepare a request of oneM2M, or answer one that needs no right.

use crate::subtree::{ShardError, ShardHandle};
use banyan_model::{
    Path, Refusal, Representation, RequestPrimitive,
    onem2m::{address, claim, view},
    record::NameClaim,
    tree::Tree,
};

impl ShardHandle {
    /// Turns the names of a request into its target ([`address::resolve`]).
    ///
    /// # Errors
    /// [`ShardError`]; only the leader answers.
    pub fn resolve(&self, request: &mut RequestPrimitive) -> Result<Result<(), Refusal>, ShardError> {
        let target = request.target.clone();
        self.inner.read_at(&target, |view| address::resolve(&Tree::new(view, &self.inner.scl), request))
    }

    /// Returns the place of a resource ([`view::location`]).
    ///
    /// # Errors
    /// [`ShardError`]; only the leader answers.
    pub fn location(&self, path: &Path) -> Result<Option<Representation>, ShardError> {
        self.inner.read_at(path, |view| view::location(&Tree::new(view, &self.inner.scl), path))
    }

    /// Returns the claim on a name whose place is in this shard.
    ///
    /// # Errors
    /// [`ShardError`]; only the leader answers.
    pub fn claim(&self, name: &str) -> Result<Option<NameClaim>, ShardError> {
        self.inner.read_at(&claim::place(name), |view| claim::find(view, name))
    }
}
