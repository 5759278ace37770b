//! Memory that the bodies of all requests share, whatever protocol they come by.

use banyan_model::{Refusal, StatusCode};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Memory for bodies: one permit for each KiB.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Semaphore>);

/// Memory that a body takes until this is dropped.
#[derive(Debug, Default)]
pub struct Share(Option<OwnedSemaphorePermit>);

const KIB: usize = 1024;

impl Budget {
    /// Creates a budget of so many octets.
    pub fn new(bytes_max: usize) -> Budget {
        Budget(Arc::new(Semaphore::new((bytes_max / KIB).min(Semaphore::MAX_PERMITS))))
    }

    /// Enlarges a share to this number of octets.
    ///
    /// # Errors
    /// `ServiceUnavailable`: the memory is used up.
    pub fn grow(&self, share: &mut Share, length: usize) -> Result<(), Refusal> {
        let permits = share.0.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let more = u32::try_from(length.div_ceil(KIB).saturating_sub(permits)).unwrap_or(u32::MAX);
        let granted = Arc::clone(&self.0)
            .try_acquire_many_owned(more)
            .map_err(|_| Refusal::new(StatusCode::ServiceUnavailable, "too many request bodies at once"))?;
        match &mut share.0 {
            Some(share) => share.merge(granted),
            None => share.0 = Some(granted),
        }
        Ok(())
    }
}
