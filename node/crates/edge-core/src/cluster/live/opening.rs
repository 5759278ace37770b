//! Paces the opening of each tenant's live streams (docs/decisions/0128).
//!
//! A burst then waits at the edge, and not in the queues that the requests of all tenants share.

use banyan_net::TenantId;
use lru::LruCache;
use parking_lot::Mutex;
use std::{num::NonZeroUsize, sync::Arc, time::Duration};
use tokio::{sync::Semaphore, time::sleep};
use tokio_util::sync::CancellationToken;

/// The minimum time between two streams of a tenant.
const INTERVAL: Duration = Duration::from_millis(2);
/// A stream that has waited this long opens out of turn, before its client times out.
const WAIT_MAX: Duration = Duration::from_secs(20);
/// The number of recent tenants that have a queue. An evicted tenant starts a second one.
const TENANTS_MAX: NonZeroUsize = NonZeroUsize::new(1_024).unwrap();

/// The streams that wait to be opened. Clones share the queues.
#[derive(Clone)]
pub(super) struct OpeningQueues(Arc<Mutex<LruCache<TenantId, Arc<Semaphore>>>>);

impl OpeningQueues {
    pub(super) fn new() -> OpeningQueues {
        OpeningQueues(Arc::new(Mutex::new(LruCache::new(TENANTS_MAX))))
    }

    /// Waits until the tenant may open a stream, or `stop` is cancelled. A dropped call leaves the queue.
    pub(super) async fn wait(&self, tenant: TenantId, stop: &CancellationToken) {
        let queue = Arc::clone(self.0.lock().get_or_insert(tenant, || Arc::new(Semaphore::new(1))));
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            () = sleep(WAIT_MAX) => {}
            Ok(_turn) = queue.acquire() => sleep(INTERVAL).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::future::join_all;
    use tokio::time::{Instant, timeout};

    /// Queues a stream for each of the tenants at once, and returns how many milliseconds each has waited.
    async fn waits(queues: &OpeningQueues, stop: &CancellationToken, tenants: &[&str]) -> Vec<u128> {
        let start = Instant::now();
        let waits = tenants.iter().map(async |tenant| {
            queues.wait(TenantId::named(tenant), stop).await;
            start.elapsed().as_millis()
        });
        join_all(waits).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_waits_only_for_those_of_its_tenant() {
        let (queues, stop) = (OpeningQueues::new(), CancellationToken::new());
        assert_eq!(waits(&queues, &stop, &["a", "a", "a", "b"]).await, [2, 4, 6, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_is_limited() {
        let (queues, stop) = (OpeningQueues::new(), CancellationToken::new());
        let waits = waits(&queues, &stop, &vec!["a"; 10_010]).await;
        assert_eq!(waits.into_iter().max(), Some(WAIT_MAX.as_millis()));
    }

    #[tokio::test(start_paused = true)]
    async fn clients_that_give_up_delay_nobody() {
        let (queues, stop) = (OpeningQueues::new(), CancellationToken::new());
        timeout(5 * INTERVAL, waits(&queues, &stop, &["a"; 100])).await.unwrap_err();
        assert_eq!(waits(&queues, &stop, &["a"]).await, [2]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_empties_the_queue() {
        let (queues, stop) = (OpeningQueues::new(), CancellationToken::new());
        let (waits, ()) = tokio::join!(waits(&queues, &stop, &["a"; 4]), async {
            sleep(Duration::from_millis(3)).await;
            stop.cancel();
        });
        assert_eq!(waits, [2, 4, 3, 3]);
    }
}
