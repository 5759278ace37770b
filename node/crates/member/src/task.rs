//! Starts the node's tasks. Futures are boxed here; otherwise the compiler would generate tokio's task code for each
//! type of future.

use futures_util::FutureExt;
use tokio::task::{AbortHandle, JoinHandle, JoinSet};

/// Starts a task on this runtime.
pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(work.boxed())
}

/// Starts a task that ends with the others in a set.
pub fn spawn_in<T: Send + 'static>(
    set: &mut JoinSet<T>,
    work: impl Future<Output = T> + Send + 'static,
) -> AbortHandle {
    set.spawn(work.boxed())
}
