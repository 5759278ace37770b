//! Spawns the node's tasks. Futures are boxed here; otherwise the compiler would generate tokio's task code for each
//! type of future.

use futures_util::FutureExt;
use tokio::task::{AbortHandle, JoinHandle, JoinSet};

/// Spawns a task on this runtime.
pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(work.boxed())
}

/// Spawns a task in a set, which aborts the task when it is dropped.
pub fn spawn_in<T: Send + 'static>(
    set: &mut JoinSet<T>,
    work: impl Future<Output = T> + Send + 'static,
) -> AbortHandle {
    set.spawn(work.boxed())
}
