//! Makes a watch wait while its tenant has no memory for a large page (docs/decisions/0125).

use super::Observer;
use crate::subtree::ShardError;
use banyan_model::{Path, query::ArrivalsPage};
use banyan_net::TenantMemory;
use banyan_program::backoff::Backoff;
use parking_lot::Mutex;
use std::{collections::VecDeque, sync::atomic::Ordering, time::Duration};

/// The range of the intervals at which a watch checks whether its tenant has memory again.
const DELAY_MIN: Duration = Duration::from_millis(20);
const DELAY_MAX: Duration = Duration::from_secs(2);
/// Number of pages whose size a shard remembers.
const SIZES_MAX: usize = 16;

/// The sizes of the last pages that did not fit, by container and first sequence. Other watches need not read and decompress
/// such a page to learn that they must wait too.
#[derive(Default)]
pub(super) struct PageSizes(Mutex<VecDeque<(Path, u64, usize)>>);

impl PageSizes {
    fn get(&self, container: &Path, sequence: u64) -> Option<usize> {
        let sizes = self.0.lock();
        sizes
            .iter()
            .find(|(path, first, _)| *first == sequence && path == container)
            .map(|(.., bytes)| *bytes)
    }

    fn insert(&self, container: &Path, sequence: u64, bytes: usize) {
        let mut sizes = self.0.lock();
        sizes.truncate(SIZES_MAX - 1);
        sizes.push_front((container.clone(), sequence, bytes));
    }
}

impl Observer {
    /// Like [`Observer::peek`], but first waits until the page fits. The watch holds no page while it waits.
    pub(super) async fn peek_within_budget(
        &mut self,
        container: &Path,
        mut sequence: u64,
    ) -> Result<Option<ArrivalsPage>, ShardError> {
        loop {
            if let Some(bytes) = self.page_sizes().get(container, sequence) {
                self.wait_for_memory(bytes).await?;
                // A container that was recreated meanwhile starts at a lower sequence.
                let announced = self.news.containers.lock().sequences.get(container).copied();
                sequence = announced.map_or(sequence, |first| first.min(sequence));
            }
            let Some(page) = self.peek(container, sequence).await? else { return Ok(None) };
            let bytes = page.instances.iter().map(|instance| instance.content.bytes.len()).sum();
            if bytes <= TenantMemory::UNCHARGED_BYTES_MAX || self.memory.fits_output(bytes) {
                return Ok(Some(page));
            }
            self.page_sizes().insert(container, sequence, bytes);
        }
    }

    fn page_sizes(&self) -> &PageSizes {
        &self.shard.inner.signals.observers().page_sizes
    }

    async fn wait_for_memory(&self, bytes: usize) -> Result<(), ShardError> {
        let mut backoff = Backoff::new(DELAY_MIN, DELAY_MAX);
        while !self.memory.fits_output(bytes) {
            if self.news.is_released.load(Ordering::Acquire) {
                return Err(ShardError::NotLeader { leader: None });
            }
            tokio::time::sleep(backoff.failed(rand::random())).await;
        }
        // The shard may have fallen asleep meanwhile.
        self.shard.group().wake().await;
        Ok(())
    }
}
