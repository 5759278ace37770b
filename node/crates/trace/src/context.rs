//! The current span of a task or call, available without being passed explicitly.

use banyan_model::Trace;

tokio::task_local! {
    static CURRENT: Option<Trace>;
}

/// Returns the current span's context; `None` if the request is not traced.
pub fn current() -> Option<Trace> {
    CURRENT.try_with(|trace| *trace).ok().flatten()
}

/// Runs a future inside a span.
pub fn within<F: Future>(trace: Option<Trace>, work: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(trace, work)
}

/// Runs a function inside a span. Tasks that it spawns do not inherit the span.
pub fn during<T>(trace: Option<Trace>, work: impl FnOnce() -> T) -> T {
    match trace {
        None => work(),
        trace => CURRENT.sync_scope(trace, work),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_current_span_is_visible_only_inside_its_scope() {
        let trace = Some(Trace { id: 1, step: 2 });
        assert_eq!(current(), None);
        let seen = within(trace, async {
            tokio::task::yield_now().await;
            (current(), during(None, current), tokio::spawn(async { current() }).await.unwrap())
        });
        assert_eq!(seen.await, (trace, trace, None));
        assert_eq!(during(trace, current), trace);
        assert_eq!(current(), None);
    }
}
