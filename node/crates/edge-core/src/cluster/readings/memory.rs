//! Charges what a query for readings buffers to the memory of its tenant (docs/decisions/0118).

use super::Forwarder;
use crate::guard::Guard;
use banyan_model::{Entity, ResponsePrimitive};
use banyan_net::{Share, TenantId, TenantMemory};
use std::sync::Arc;

/// The most memory that a query has needed so far. Keeping it lets a response that has started run to its end.
pub(super) struct QueryMemory {
    guard: Arc<Guard>,
    memory: TenantMemory,
    share: Share,
}

impl QueryMemory {
    pub(super) fn new(forwarder: &Forwarder, entity: &Entity) -> QueryMemory {
        let memory = forwarder.guard.memory(TenantId::of(&forwarder.contacts.scl, entity));
        QueryMemory { guard: Arc::clone(&forwarder.guard), memory, share: Share::default() }
    }

    /// Records the current size of the query's buffers.
    #[allow(clippy::result_large_err, reason = "the response is passed on by value")]
    pub(super) fn charge(&mut self, bytes: usize) -> Result<(), ResponsePrimitive> {
        if bytes <= TenantMemory::UNCHARGED_BYTES_MAX {
            return Ok(());
        }
        self.memory.grow(&mut self.share, bytes).map_err(|_| self.guard.reject_for_memory())
    }

    pub(super) fn release(&mut self) {
        self.share = Share::default();
    }
}
