//! Charges the response to a forwarded request to the requester's tenant while it arrives (docs/decisions/0118).

use banyan_model::{Refusal, StatusCode};
use banyan_net::{RefusalCounters, Share, TenantMemory};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// Delay before a response checks again for memory.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// An extension of a request, which names the memory for its response. The requester keeps a clone to explain a timeout.
#[derive(Clone, Debug)]
pub struct ResponseMemory {
    memory: TenantMemory,
    is_waiting: Arc<AtomicBool>,
}

impl ResponseMemory {
    /// Creates the extension for one request.
    pub fn new(memory: TenantMemory) -> ResponseMemory {
        ResponseMemory { memory, is_waiting: Arc::default() }
    }

    /// Counts and returns the rejection of a failed request, if its response was waiting for memory. The status is not 503,
    /// because the request has taken effect.
    pub fn rejection(&self, refused: &RefusalCounters) -> Option<Refusal> {
        self.is_waiting.load(Ordering::Relaxed).then(|| {
            refused.bodies.inc();
            let reason = format!("the next hop has responded, but {}", TenantMemory::EXHAUSTED);
            Refusal::new(StatusCode::GatewayTimeout, reason)
        })
    }

    /// Waits for the memory of a whole body. Bodies that each held a part of theirs could wait for each other.
    pub(super) async fn reserve(&self, bytes: usize) -> Share {
        loop {
            let share = self.memory.reserve_incoming(bytes);
            self.is_waiting.store(share.is_none(), Ordering::Relaxed);
            if let Some(share) = share {
                return share;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}
