//! The threads that read, decode, aggregate and encode the pages of queries (docs/decisions/0118).
//!
//! A page takes milliseconds of CPU time. On the main runtime, a few queries would delay every other request.

use crate::large_work::{is_multi_threaded, spare_cores};
use std::{future::poll_fn, io, sync::LazyLock, thread};
use tokio::{
    runtime::{Builder, Handle, Runtime},
    task::JoinSet,
};

const THREAD_NAME: &str = "query";

static RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread().worker_threads(spare_cores()).thread_name(THREAD_NAME).build()
});

/// Polls a step of a query on the query threads. Dropping the future cancels the step. A single-threaded runtime polls the
/// step itself, because its clock may be simulated. A step within another one does not queue again.
///
/// # Errors
/// The threads cannot be started, or the step has panicked.
#[expect(clippy::missing_panics_doc, reason = "the set has one task")]
pub async fn on_query_threads<T: Send + 'static>(
    step: impl Future<Output = T> + Send + 'static,
) -> Result<T, String> {
    let mut step = Box::pin(step);
    if !is_multi_threaded() || thread::current().name() == Some(THREAD_NAME) {
        return Ok(step.await);
    }
    let runtime = RUNTIME.as_ref().map_err(|error| format!("cannot start the query threads: {error}"))?;
    let caller = Handle::current();
    let step = poll_fn(move |context| {
        // The step's timers and connections belong to the caller's runtime.
        let _caller = caller.enter();
        step.as_mut().poll(context)
    });
    let mut task = JoinSet::new();
    task.spawn_on(step, runtime.handle());
    let outcome = task.join_next().await.expect("the set has one task");
    outcome.map_err(|error| format!("the query failed: {error}"))
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, time::Duration};

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_busy_step_does_not_block_its_caller() {
        let (release, released) = mpsc::channel();
        let step = super::on_query_threads(async move { released.recv_timeout(Duration::from_secs(30)) });
        let (outcome, ()) = tokio::join!(biased; step, async { release.send(()).unwrap() });
        assert_eq!(outcome.unwrap(), Ok(()));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_nested_step_runs_in_the_same_task() {
        let tasks = async { (tokio::task::id(), super::on_query_threads(async { tokio::task::id() }).await) };
        let (outer, inner) = super::on_query_threads(tasks).await.unwrap();
        assert_eq!(inner, Ok(outer));
    }
}
