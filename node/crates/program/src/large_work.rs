//! Encodes and parses large data without delaying other tasks (docs/decisions/0126).

use std::{sync::LazyLock, thread::available_parallelism};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::Semaphore,
    task::block_in_place,
};

/// Data of this size takes about a millisecond.
const SMALL_BYTES_MAX: usize = 128 << 10;

static THREADS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(spare_cores()));

/// Processes data of this size. While large data occupies this thread, another thread runs its other tasks.
pub fn process_now<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes > SMALL_BYTES_MAX && is_multi_threaded() { block_in_place(work) } else { work() }
}

/// Like [`process_now`], but large data waits for a spare core. A waiter that is no longer polled blocks the others, so a
/// response body must not call this.
pub async fn process_in_turn<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    let _thread = if bytes > SMALL_BYTES_MAX { Some(THREADS.acquire().await) } else { None };
    process_now(bytes, work)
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
    use super::{process_in_turn, process_now};
    use std::{sync::mpsc, time::Duration};

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn large_work_does_not_block_the_other_tasks_of_its_thread() {
        let task = tokio::spawn(async {
            let (release, released) = mpsc::channel();
            tokio::spawn(async move { process_now(1 << 20, || release.send(())) });
            process_in_turn(1 << 20, move || released.recv_timeout(Duration::from_secs(30))).await
        });
        assert_eq!(task.await.unwrap(), Ok(()));
    }
}
