//! The failure state of a store.
//!
//! After a failed write or sync, the contents of the disk are unknown: the kernel may have dropped the pages, and a
//! second fsync would then succeed although data is missing. The first failure is therefore final: every later call
//! fails, and the process is signaled to exit.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch;

use crate::Fatal;
use crate::engine::EngineError;

/// Shared by all parts of one store.
#[derive(Clone)]
pub(crate) struct FailureLatch {
    is_set: Arc<AtomicBool>,
    fatal: Arc<watch::Sender<Option<Fatal>>>,
}

impl FailureLatch {
    pub(crate) fn new() -> FailureLatch {
        FailureLatch { is_set: Arc::default(), fatal: Arc::new(watch::Sender::new(None)) }
    }

    /// Returns an error if storage has failed. Cheap enough for every call.
    pub(crate) fn check(&self) -> Result<(), Fatal> {
        if !self.is_set() {
            return Ok(());
        }
        Err(self.fatal.borrow().clone().unwrap_or_else(|| {
            Fatal::new("continue", "the store was stopped by an earlier fatal error; see the log")
        }))
    }

    pub(crate) fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Acquire)
    }

    /// Records a failure; the first reason is kept.
    pub(crate) fn record(&self, action: &'static str, source: EngineError) -> Fatal {
        let fatal = Fatal::new(action, source);
        let first = self.fatal.send_if_modified(|recorded| match recorded {
            Some(_) => false,
            None => {
                *recorded = Some(fatal.clone());
                true
            }
        });
        self.is_set.store(true, Ordering::Release);
        if first {
            let advice = fatal.advice();
            tracing::error!(action, error = %fatal.source, advice, "fatal storage error, the process must exit");
        }
        fatal
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Option<Fatal>> {
        self.fatal.subscribe()
    }
}
