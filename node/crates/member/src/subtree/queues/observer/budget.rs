//! Makes a watch wait until its tenant has memory and bandwidth for a large page (docs/decisions/0125, docs/decisions/0126).

use super::Observer;
use crate::{pacer::cost_of_bytes, subtree::ShardError};
use banyan_model::{Path, query::ArrivalsPage, readings::MeasuredInstance};
use banyan_net::TenantMemory;
use banyan_program::backoff::Backoff;
use parking_lot::Mutex;
use std::{collections::VecDeque, sync::atomic::Ordering, time::Duration};

/// The range of the intervals at which a watch checks whether its tenant has memory again.
const DELAY_MIN: Duration = Duration::from_millis(20);
const DELAY_MAX: Duration = Duration::from_secs(2);
/// Number of pages whose size a shard remembers.
const SIZES_MAX: usize = 16;
/// An upper bound for the encoded numbers and field tags of an instance.
const INSTANCE_BYTES: usize = 64;

/// The sizes of the last pages that had to wait, by container and first sequence. Other watches need not read and decompress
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
        sizes.retain(|(path, first, _)| *first != sequence || path != container);
        sizes.truncate(SIZES_MAX - 1);
        sizes.push_front((container.clone(), sequence, bytes));
    }
}

impl Observer {
    /// Like [`Observer::peek`], but first waits until the page may be sent. The watch holds no page while it waits.
    pub(super) async fn peek_within_budget(
        &mut self,
        container: &Path,
        mut sequence: u64,
    ) -> Result<Option<ArrivalsPage>, ShardError> {
        let mut expected_bytes = self.page_sizes().get(container, sequence);
        let mut paid_bytes = 0;
        loop {
            if let Some(bytes) = expected_bytes {
                // Boxed, because most watches never wait.
                Box::pin(self.wait_for_budget(bytes, paid_bytes)).await?;
                paid_bytes = bytes.max(paid_bytes);
                // A container that was recreated meanwhile starts at a lower sequence.
                let announced = self.news.containers.lock().sequences.get(container).copied();
                sequence = announced.map_or(sequence, |first| first.min(sequence));
            }
            let Some(page) = self.peek(container, sequence).await? else { return Ok(None) };
            let bytes = page.instances.iter().map(size).sum();
            if bytes <= TenantMemory::UNCHARGED_BYTES_MAX || self.try_admit(bytes, paid_bytes) {
                return Ok(Some(page));
            }
            self.page_sizes().insert(container, sequence, bytes);
            expected_bytes = Some(bytes);
        }
    }

    fn page_sizes(&self) -> &PageSizes {
        &self.shard.inner.signals.observers().page_sizes
    }

    /// Returns true if a page may be sent now. A watch that has had its turn needs no second one for a page that has grown.
    fn try_admit(&self, bytes: usize, paid_bytes: usize) -> bool {
        let pacer = &self.shard.inner.watch_pacer;
        if !self.memory.fits_output(bytes) {
            return false;
        }
        if paid_bytes == 0 {
            return pacer.try_start(&self.memory.tenant(), cost_of_bytes(bytes));
        }
        pacer.add_cost(&self.memory.tenant(), cost_of_bytes(bytes.saturating_sub(paid_bytes)));
        true
    }

    async fn wait_for_budget(&self, bytes: usize, paid_bytes: usize) -> Result<(), ShardError> {
        let admitted = async {
            if bytes > paid_bytes {
                self.shard
                    .inner
                    .watch_pacer
                    .start(&self.memory.tenant(), cost_of_bytes(bytes - paid_bytes))
                    .await;
            }
            let mut backoff = Backoff::new(DELAY_MIN, DELAY_MAX);
            while !self.memory.fits_output(bytes) {
                tokio::time::sleep(backoff.failed(rand::random())).await;
            }
        };
        tokio::select! {
            () = admitted => {}
            () = self.released() => return Err(ShardError::NotLeader { leader: None }),
        }
        // The shard may have fallen asleep meanwhile.
        self.shard.group().wake().await;
        Ok(())
    }

    async fn released(&self) {
        loop {
            let changed = self.news.changed.notified();
            if self.news.is_released.load(Ordering::Acquire) {
                return;
            }
            changed.await;
        }
    }
}

fn size(MeasuredInstance { id, content, .. }: &MeasuredInstance) -> usize {
    INSTANCE_BYTES + id.len() + content.content_type.as_ref().map_or(0, String::len) + content.bytes.len()
}
