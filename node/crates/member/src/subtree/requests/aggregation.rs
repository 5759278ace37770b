//! Access to a group's aggregations for the request router.

use crate::subtree::{ShardError, ShardHandle};
use banyan_model::{Path, RequestPrimitive, ResponsePrimitive, aggregation, key::Key, tree::Tree, validate};

impl ShardHandle {
    /// Returns the aggregations of a group in this shard.
    ///
    /// # Errors
    /// [`ShardError`], for example if this replica is not the leader.
    pub fn aggregations(&self, group: &Path) -> Result<Vec<Path>, ShardError> {
        self.inner.read(|view| aggregation::listed(view, group))
    }

    /// Starts the aggregation for a request that creates subscriptions on a group's members. The call is idempotent.
    /// Any status other than STATUS_OK is a rejection.
    ///
    /// # Errors
    /// [`ShardError`].
    pub async fn aggregate(
        &self,
        group: &Path,
        path: &Path,
        request: &RequestPrimitive,
    ) -> Result<ResponsePrimitive, ShardError> {
        let scl = &self.inner.scl;
        let policy = &self.inner.config.policy;
        let at = self.inner.signals.stamp();
        let operation = self.inner.read(|view| {
            let mut others = aggregation::listed(view, group)?;
            others.retain(|other| other != path);
            let resources = Tree::new(view, scl).pointer(&Key::resources(&group.subtree()))?.unwrap_or(0);
            Ok(validate::aggregation(scl, policy, at, path, request, (others.len(), resources)))
        })?;
        match operation {
            Ok(operation) => self.operate(operation).await,
            Err(refusal) => Ok(refusal.into()),
        }
    }
}
