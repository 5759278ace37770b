//! The memory budget of the edge, in which each tenant has a share (docs/decisions/0118).

use super::Guard;
use banyan_model::ResponsePrimitive;
use banyan_net::{Budget, TenantId, TenantMemory};

impl Guard {
    /// Returns the budget, for a binding that charges its own requests.
    pub fn budget(&self) -> Budget {
        self.budget.clone()
    }

    /// Returns the memory that a tenant may use.
    pub fn memory(&self, tenant: TenantId) -> TenantMemory {
        TenantMemory::new(&self.budget, tenant)
    }

    /// Counts a request that is rejected for lack of memory, and returns its response.
    pub fn reject_for_memory(&self) -> ResponsePrimitive {
        self.metrics.refused.bodies.inc();
        banyan_http::memory::exhausted()
    }
}
