//! The threads that decode and aggregate readings (docs/decisions/0118).
//!
//! A page takes milliseconds of CPU time. On the edge's main runtime, a few queries would delay every other request.

use crate::large_message::spare_cores;
use banyan_model::{Refusal, ResponsePrimitive, StatusCode};
use std::{future::poll_fn, io, sync::LazyLock};
use tokio::{
    runtime::{Builder, Handle, Runtime},
    task::JoinSet,
};

static RUNTIME: LazyLock<io::Result<Runtime>> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(spare_cores()).thread_name("query").build());

/// Polls a step of a query on the query threads. Dropping the future cancels the step.
pub(super) async fn run<T: Send + 'static>(
    step: impl Future<Output = Result<T, ResponsePrimitive>> + Send + 'static,
) -> Result<T, ResponsePrimitive> {
    let failure = |why: String| Refusal::new(StatusCode::InternalServerError, why);
    let runtime =
        RUNTIME.as_ref().map_err(|error| failure(format!("cannot start the query threads: {error}")))?;
    let caller = Handle::current();
    let mut step = Box::pin(step);
    let step = poll_fn(move |context| {
        // The step's timers and connections belong to the caller's runtime.
        let _caller = caller.enter();
        step.as_mut().poll(context)
    });
    let mut task = JoinSet::new();
    task.spawn_on(step, runtime.handle());
    let outcome = task.join_next().await.expect("the set has one task");
    outcome.map_err(|error| failure(format!("the query failed: {error}")))?
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, time::Duration};

    #[tokio::test]
    async fn a_busy_step_does_not_block_the_runtime_of_its_caller() {
        let (release, released) = mpsc::channel();
        let step = super::run(async move { Ok(released.recv_timeout(Duration::from_secs(30))) });
        let (outcome, ()) = tokio::join!(biased; step, async { release.send(()).unwrap() });
        assert_eq!(outcome.unwrap(), Ok(()));
    }
}
