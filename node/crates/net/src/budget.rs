//! A memory budget that the request bodies of all protocols share.

use banyan_model::{Refusal, StatusCode};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Memory budget for request bodies, with one permit per KiB.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Semaphore>);

/// Memory that is reserved for a body until the share is dropped.
#[derive(Debug, Default)]
pub struct Share(Option<OwnedSemaphorePermit>);

const KIB: usize = 1024;

impl Budget {
    /// Creates a budget of `bytes_max` bytes.
    pub fn new(bytes_max: usize) -> Budget {
        Budget(Arc::new(Semaphore::new((bytes_max / KIB).min(Semaphore::MAX_PERMITS))))
    }

    /// Grows a share to `length` bytes.
    ///
    /// # Errors
    /// `ServiceUnavailable` if the budget is exhausted.
    pub fn grow(&self, share: &mut Share, length: usize) -> Result<(), Refusal> {
        let permits = share.0.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let more = u32::try_from(length.div_ceil(KIB).saturating_sub(permits)).unwrap_or(u32::MAX);
        let granted = Arc::clone(&self.0).try_acquire_many_owned(more).map_err(|_| {
            Refusal::new(StatusCode::ServiceUnavailable, "too many concurrent request bodies")
        })?;
        match &mut share.0 {
            Some(share) => share.merge(granted),
            None => share.0 = Some(granted),
        }
        Ok(())
    }
}
