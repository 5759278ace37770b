//! Charges the large messages that a connection sends to the memory of its tenant (docs/decisions/0118).
//!
//! Invariant: a connection that waits for memory holds none, so connections cannot deadlock.

use banyan_net::{Share, TenantMemory};

#[derive(Default)]
pub(super) enum OutputMemory {
    #[default]
    Unused,
    Reserved {
        bytes: usize,
        _share: Share,
    },
    /// Deliveries are paused until this many bytes are available.
    Wanted(usize),
}

impl OutputMemory {
    /// Makes sure that `bytes` are reserved. Returns false if deliveries must pause.
    pub(super) fn reserve(&mut self, memory: &TenantMemory, bytes: usize) -> bool {
        let covered = match self {
            OutputMemory::Reserved { bytes, .. } => *bytes,
            OutputMemory::Unused | OutputMemory::Wanted(_) => TenantMemory::UNCHARGED_BYTES_MAX,
        };
        if bytes <= covered {
            return true;
        }
        *self = OutputMemory::Wanted(bytes);
        self.retry(memory)
    }

    /// Returns true if deliveries can continue.
    pub(super) fn retry(&mut self, memory: &TenantMemory) -> bool {
        if let OutputMemory::Wanted(bytes) = *self
            && let Some(share) = memory.reserve_output(bytes)
        {
            *self = OutputMemory::Reserved { bytes, _share: share };
        }
        !self.is_wanted()
    }

    pub(super) fn is_wanted(&self) -> bool {
        matches!(self, OutputMemory::Wanted(_))
    }

    pub(super) fn is_reserved(&self) -> bool {
        matches!(self, OutputMemory::Reserved { .. })
    }
}
