//! Counters for oneM2M.

use banyan_edge_core::metrics::ProtocolMetrics;
use banyan_metrics::{Page, counters};
use std::fmt;

counters! {
    /// oneM2M requests, by result.
    pub(crate) struct OneM2mCounters {
        done = "done",
        /// The originator is not authenticated or lacks a permission.
        denied = "denied",
        refused = "refused",
        failed = "failed",
    }
}

impl OneM2mCounters {
    /// Counts a response by its response status code.
    pub(crate) fn count(&self, code: u16) {
        let counter = match code {
            ..4000 => &self.done,
            4101 | 4103 | 4106 => &self.denied,
            5000 | 5209 => &self.failed,
            _ => &self.refused,
        };
        counter.inc();
    }
}

impl ProtocolMetrics for OneM2mCounters {
    fn write(&self, page: &mut Page<'_>) -> fmt::Result {
        page.counts("edge_onem2m_requests", "oneM2M requests, by result.", "result", self.all())
    }
}
