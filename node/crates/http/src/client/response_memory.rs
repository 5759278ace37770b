//! Charges the response to a forwarded request to the requester's tenant while it arrives (docs/decisions/0118).

use banyan_net::{Share, TenantMemory};
use std::time::Duration;

/// Delay before a response checks again for memory.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// An extension of a request, which names the memory for its response.
#[derive(Clone, Debug)]
pub struct ResponseMemory(pub TenantMemory);

impl ResponseMemory {
    /// Waits for the memory of a whole body. Bodies that each held a part of theirs could wait for each other.
    pub(super) async fn reserve(&self, bytes: usize) -> Share {
        loop {
            if let Some(share) = self.0.reserve_incoming(bytes) {
                return share;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}
