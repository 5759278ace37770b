//! Encodes and parses large data without delaying other tasks (docs/decisions/0126).

use std::{sync::LazyLock, thread::available_parallelism};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::Semaphore,
    task::block_in_place,
};

/// Data of this size takes about a millisecond.
const SMALL_BYTES_MAX: usize = 128 << 10;

static THREADS: LazyLock<[Semaphore; 2]> = LazyLock::new(|| [spare_cores(); 2].map(Semaphore::new));

/// A kind of work. Each kind has its own threads, so that messages do not wait for queries.
#[derive(Clone, Copy, Debug)]
pub enum LargeWork {
    /// A request or a notification.
    Message,
    /// The rows of a query's response.
    Rows,
}

impl LargeWork {
    /// Processes data of this size. While large data occupies this thread, another thread runs its other tasks.
    #[expect(clippy::missing_panics_doc, reason = "the semaphore is never closed")]
    pub async fn process<T>(self, bytes: usize, work: impl FnOnce() -> T) -> T {
        if bytes <= SMALL_BYTES_MAX || !is_multi_threaded() {
            return work();
        }
        let _thread = THREADS[self as usize].acquire().await.expect("the semaphore is never closed");
        block_in_place(work)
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
    use super::LargeWork;
    use std::{sync::mpsc, time::Duration};

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_large_message_is_processed_while_rows_are() {
        let task = tokio::spawn(async {
            let (release, released) = mpsc::channel();
            tokio::spawn(LargeWork::Message.process(1 << 20, move || release.send(())));
            LargeWork::Rows.process(1 << 20, move || released.recv_timeout(Duration::from_secs(30))).await
        });
        assert_eq!(task.await.unwrap(), Ok(()));
    }
}
