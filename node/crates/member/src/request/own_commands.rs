//! Commands for this SCL itself, which a gateway executes (docs/gateway-operations.md).

use super::RequestRouter;
use banyan_model::{Operation, Path, ResponsePrimitive, query::DeviceState};

impl RequestRouter {
    /// Returns the commands in a collection of management objects; `None` if this node does not currently lead the
    /// collection's shard.
    pub fn own_commands(&self, mgmt_objs: &Path) -> Option<DeviceState> {
        let responsible = self.responsible_for(&mgmt_objs.subtree())?;
        self.inner.shards.get(responsible.shard)?.device(mgmt_objs).ok()
    }

    /// Applies an operation on behalf of this SCL, in a shard that this node leads; `None` if the outcome is unknown.
    pub async fn operate_own(&self, path: &Path, operation: Operation) -> Option<ResponsePrimitive> {
        let responsible = self.responsible_for(&path.subtree())?;
        self.inner.shards.get(responsible.shard)?.operate(operation).await.ok()
    }
}
