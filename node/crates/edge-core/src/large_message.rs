//! Encodes and parses large messages without delaying other tasks (docs/decisions/0126).

use std::{sync::LazyLock, thread::available_parallelism};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::Semaphore,
    task::block_in_place,
};

/// A message of this size takes about a millisecond.
const SMALL_BYTES_MAX: usize = 128 << 10;

static THREADS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(spare_cores()));

/// Processes a message of this size. While a large one occupies this thread, another thread runs its other tasks.
#[expect(clippy::missing_panics_doc, reason = "the semaphore is never closed")]
pub async fn process<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes <= SMALL_BYTES_MAX || Handle::current().runtime_flavor() != RuntimeFlavor::MultiThread {
        return work();
    }
    let _thread = THREADS.acquire().await.expect("the semaphore is never closed");
    block_in_place(work)
}

/// Returns the number of threads for long computations. One core remains for the other requests.
pub(crate) fn spare_cores() -> usize {
    available_parallelism().map_or(1, |cores| (cores.get() - 1).max(1))
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, time::Duration};

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_while_a_large_message_is_processed() {
        let task = tokio::spawn(async {
            let (release, released) = mpsc::channel();
            tokio::spawn(async move { release.send(()) });
            super::process(1 << 20, move || released.recv_timeout(Duration::from_secs(30))).await
        });
        assert_eq!(task.await.unwrap(), Ok(()));
    }
}
