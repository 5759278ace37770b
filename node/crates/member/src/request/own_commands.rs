//! Commands for this SCL itself, which a gateway carries out (docs/gateway.md).

use super::Desk;
use banyan_model::{Operation, Path, ResponsePrimitive, query::DeviceState};

impl Desk {
    /// Returns the commands in a collection of management objects that this node leads; `None` if it does not lead it now.
    pub fn own_commands(&self, mgmt_objs: &Path) -> Option<DeviceState> {
        let responsible = self.responsible_for(&mgmt_objs.subtree())?;
        self.inner.shards.get(responsible.shard)?.device(mgmt_objs).ok()
    }

    /// Applies an operation on such a command; `None` if its outcome is not known.
    pub async fn operate_own(&self, path: &Path, operation: Operation) -> Option<ResponsePrimitive> {
        let responsible = self.responsible_for(&path.subtree())?;
        self.inner.shards.get(responsible.shard)?.operate(operation).await.ok()
    }
}
