//! Encodes and parses large data without delaying other tasks (docs/decisions/0126).

use std::{
    hash::{BuildHasher, Hash, RandomState},
    sync::{Arc, LazyLock, Mutex, PoisonError},
    thread::available_parallelism,
    time::Duration,
};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::{Semaphore, SemaphorePermit, oneshot},
    task::block_in_place,
    time::sleep,
};

/// Data of this size takes about a millisecond.
const SMALL_BYTES_MAX: usize = 128 << 10;
/// How long a thread stays reserved for a waiter that is not polled, for example because its client does not read.
const OFFER_TIMEOUT: Duration = Duration::from_millis(20);

static THREADS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(spare_cores()));
/// Owners are hashed into lanes. Only the first waiter of a lane queues for a thread, so the owners take turns.
static LANES: [Semaphore; 1_024] = [const { Semaphore::const_new(1) }; 1_024];
static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

/// A permit for a thread, until its waiter or the timeout takes it.
struct Offer(Mutex<Option<SemaphorePermit<'static>>>);

impl Offer {
    fn take(&self) -> Option<SemaphorePermit<'static>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

/// Returns true if data of this size would delay the other tasks of its thread.
pub fn is_large(bytes: usize) -> bool {
    bytes > SMALL_BYTES_MAX
}

/// Processes data of this size for an owner, such as a tenant. Large data waits for a [`SpareCore`].
pub async fn process_in_turn<T>(owner: impl Hash, bytes: usize, work: impl FnOnce() -> T) -> T {
    if is_large(bytes) { SpareCore::acquire(owner).await.run(work) } else { work() }
}

/// The permission to process large data once. A single-threaded runtime needs no permit.
#[derive(Debug)]
pub struct SpareCore(Option<SemaphorePermit<'static>>);

impl SpareCore {
    /// Waits for a core. The caller must use it without another wait.
    pub async fn acquire(owner: impl Hash) -> SpareCore {
        SpareCore(if is_multi_threaded() { Some(acquire_thread(lane_of(owner)).await) } else { None })
    }

    /// Runs the work, while another thread runs this thread's other tasks.
    pub fn run<T>(self, work: impl FnOnce() -> T) -> T {
        if self.0.is_some() { block_in_place(work) } else { work() }
    }
}

fn lane_of(owner: impl Hash) -> usize {
    HASHER.hash_one(owner) as usize % LANES.len()
}

/// Waits for a thread. A separate task queues for it, because the semaphore would keep it for a caller that is no longer polled.
async fn acquire_thread(lane: usize) -> SemaphorePermit<'static> {
    loop {
        if let Ok(thread) = THREADS.try_acquire() {
            return thread;
        }
        let (waiter, offer) = oneshot::channel();
        tokio::spawn(offer_thread(lane, waiter));
        if let Some(thread) = offer.await.ok().and_then(|offer| offer.take()) {
            return thread;
        }
    }
}

async fn offer_thread(lane: usize, mut waiter: oneshot::Sender<Arc<Offer>>) {
    let acquisition = async {
        let _lane = LANES[lane].acquire().await?;
        THREADS.acquire().await
    };
    let thread = tokio::select! {
        thread = acquisition => thread.expect("the semaphores are never closed"),
        () = waiter.closed() => return,
    };
    let offer = Arc::new(Offer(Mutex::new(Some(thread))));
    // A cancelled waiter drops the only strong reference, which frees the thread immediately.
    let unclaimed = Arc::downgrade(&offer);
    if waiter.send(offer).is_ok() {
        sleep(OFFER_TIMEOUT).await;
        drop(unclaimed.upgrade().and_then(|offer| offer.take()));
    }
}

pub(crate) fn is_multi_threaded() -> bool {
    Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread
}

/// Returns the number of threads for long computations. One core remains for the other requests.
pub(crate) fn spare_cores() -> usize {
    available_parallelism().map_or(1, |cores| (cores.get() - 1).max(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;
    use tokio::{task::yield_now, time::timeout};

    /// The queue is shared by all tests of this process.
    static QUEUE: Semaphore = Semaphore::const_new(1);

    #[tokio::test(start_paused = true)]
    async fn a_backlog_of_one_owner_is_not_ahead_of_another_owner() {
        let _queue = QUEUE.acquire().await.unwrap();
        let mut busy = THREADS.acquire_many(spare_cores().try_into().unwrap()).await.unwrap();
        let (sender, order) = mpsc::channel();
        let waiters = [0, 0, 0, 0, 1].map(|lane| {
            let sender = sender.clone();
            tokio::spawn(async move {
                let _thread = acquire_thread(lane).await;
                yield_now().await;
                sender.send(lane).unwrap();
            })
        });
        sleep(Duration::from_secs(1)).await;
        drop(busy.split(1));
        for waiter in waiters {
            waiter.await.unwrap();
        }
        assert_eq!(order.try_iter().collect::<Vec<_>>(), [0, 1, 0, 0, 0]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn waiters_that_are_not_polled_block_no_other_and_get_a_later_turn() {
        let _queue = QUEUE.acquire().await.unwrap();
        let busy = THREADS.acquire_many(spare_cores().try_into().unwrap()).await.unwrap();
        let mut stalled: Vec<_> =
            (0..spare_cores()).map(|_| Box::pin(process_in_turn(0, 1 << 20, || ()))).collect();
        for waiter in &mut stalled {
            assert!(timeout(Duration::from_millis(1), waiter).await.is_err());
        }
        drop(busy);
        timeout(Duration::from_secs(30), process_in_turn(0, 1 << 20, || ())).await.unwrap();
        for waiter in stalled {
            timeout(Duration::from_secs(30), waiter).await.unwrap();
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn large_work_does_not_block_the_other_tasks_of_its_thread() {
        let _queue = QUEUE.acquire().await.unwrap();
        let task = tokio::spawn(async {
            let (release, released) = mpsc::channel();
            tokio::spawn(async move { release.send(()) });
            process_in_turn(0, 1 << 20, move || released.recv_timeout(Duration::from_secs(30))).await
        });
        assert_eq!(task.await.unwrap(), Ok(()));
    }
}
