//! Reads that prepare a oneM2M request or find a resource's location.

use super::authorise::{self, Leases, Visibility};
use crate::{
    clock,
    subtree::{ShardError, ShardHandle},
};
use banyan_model::{
    Path, Refusal, Representation, RequestPrimitive,
    access::{DefaultRight, GoverningRight},
    internal::Reason,
    onem2m::{address, claim, expiry::InheritedExpiry, policy::Circumstances, view},
    record::NameClaim,
    tree::Tree,
};
use std::time::Instant;

impl ShardHandle {
    /// Resolves the names in a request to its target ([`address::resolve`]).
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn resolve(&self, request: &mut RequestPrimitive) -> Result<Result<(), Refusal>, ShardError> {
        let target = request.target.clone();
        self.inner.read_at(&target, |view| address::resolve(&Tree::new(view, &self.inner.scl), request))
    }

    /// Returns the expiration limits of the resources above a target.
    pub(crate) fn inherited_expiry(&self, target: &Path) -> Result<Option<InheritedExpiry>, ShardError> {
        self.inner.read_at(target, |view| InheritedExpiry::above(&Tree::new(view, &self.inner.scl), target))
    }

    /// Returns the location of a resource ([`view::location`]).
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn location(&self, path: &Path) -> Result<Option<Representation>, ShardError> {
        self.inner.read_at(path, |view| view::location(&Tree::new(view, &self.inner.scl), path))
    }

    /// Returns true if the originator of a RETRIEVE may know that its target exists: it holds any permission on the target, or
    /// the target is CSEBase, the originator itself, or a policy that grants it something.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub(crate) async fn is_visible(
        &self,
        request: &RequestPrimitive,
        deadline: Instant,
    ) -> Result<bool, ShardError> {
        // An empty container has no `latest` whose permissions could be checked.
        let target = address::in_container(&request.target)
            .map_or_else(|| request.target.clone(), |(container, _)| container);
        let uri = self.inner.scl.address(&target);
        if target.segments().is_empty() || uri == request.requesting_entity.0 {
            return Ok(true);
        }
        let request = RequestPrimitive { target, ..request.clone() };
        let rejection = self.admit(&request, deadline).await?.err();
        if rejection.is_none_or(|refusal| Reason::LacksOperation.matches(&refusal.info)) {
            return Ok(true);
        }
        // A resource that is not an accessRight grants nothing here.
        let as_policy = GoverningRight::AccessRight { uri, otherwise: DefaultRight::nobody() };
        let requester = (&request.requesting_entity, &Circumstances::of(&request, clock::now()));
        let mut leases = Leases::new();
        loop {
            let sight = self.inner.read_at(&request.target, |view| {
                authorise::sight_in(&self.inner, view, &as_policy, requester, None, &leases)
            })?;
            match sight {
                Visibility::Visible => return Ok(true),
                Visibility::Hidden => return Ok(false),
                Visibility::Missing(source) => self.lease(source, &mut leases, deadline).await?,
            }
        }
    }

    /// Returns the reservation of a name that maps to this shard.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn claim(&self, name: &str) -> Result<Option<NameClaim>, ShardError> {
        self.inner.read_at(&claim::place(name), |view| claim::find(view, name))
    }
}
