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

/// Returns true if data of this size would delay the other tasks of its thread.
pub fn is_large(bytes: usize) -> bool {
    bytes > SMALL_BYTES_MAX
}

/// Processes data of this size. Large data waits for a spare core, and another thread then runs this thread's other tasks.
/// A waiter that is no longer polled blocks the others, so a response body must not call this.
#[expect(clippy::missing_panics_doc, reason = "the semaphore is never closed")]
pub async fn process_in_turn<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if !is_large(bytes) || !is_multi_threaded() {
        return work();
    }
    let _thread = THREADS.acquire().await.expect("the semaphore is never closed");
    block_in_place(work)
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
    use super::process_in_turn;
    use std::{sync::mpsc, time::Duration};

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn large_work_does_not_block_the_other_tasks_of_its_thread() {
        let task = tokio::spawn(async {
            let (release, released) = mpsc::channel();
            tokio::spawn(async move { release.send(()) });
            process_in_turn(1 << 20, move || released.recv_timeout(Duration::from_secs(30))).await
        });
        assert_eq!(task.await.unwrap(), Ok(()));
    }
}
