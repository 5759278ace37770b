//! Checks that a request goes to the resource to which a reference is bound (docs/decisions/0132).

use super::RequestRouter;
use crate::subtree::{ShardError, ShardHandle};
use banyan_model::{
    Path, ResponsePrimitive, Scl,
    internal::binding::{self, Binding},
};
use std::time::Instant;

impl RequestRouter {
    /// Returns true if another resource has reused the address of a reference. A deleted target does not count, because its
    /// shard may have the response to an earlier attempt of the request.
    pub(super) async fn is_replaced(
        &self,
        scl: &Scl,
        (uri, binding): (&str, &Binding),
        deadline: Instant,
    ) -> Result<bool, ResponsePrimitive> {
        let Some(path) = binding::target_path(scl, uri) else { return Ok(false) };
        Ok(self.stored(&path, deadline).await?.is_some_and(|target| !binding.accepts(scl, uri, &target)))
    }

    /// Returns true if a subscription forwards to a container whose address a third party has reused.
    pub(crate) async fn is_contact_replaced(
        &self,
        shard: &ShardHandle,
        subscription: &Path,
    ) -> Result<bool, ShardError> {
        let Some(resource) = shard.resource(subscription)? else { return Ok(false) };
        let contact = resource.representation.text("contact");
        let bound = binding::bindings(&resource.representation).find(|(uri, _)| Some(*uri) == contact);
        let Some((uri, binding)) = bound else { return Ok(false) };
        let deadline = Instant::now() + self.inner.config.rights_timeout;
        let is_replaced = self.is_replaced(shard.scl(), (uri, &binding), deadline).await;
        is_replaced
            .map_err(|_| ShardError::busy("cannot look up the container that is the subscription's contact"))
    }
}
