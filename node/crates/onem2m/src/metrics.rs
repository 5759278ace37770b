//! Counters for oneM2M.

use banyan_edge_core::metrics::ProtocolMetrics;
use banyan_metrics::{Page, counters};
use std::fmt;

counters! {
    /// Requests of oneM2M, by result.
    pub(crate) struct OneM2mCounters {
        done = "done",
        /// The originator is not proved, or lacks a right.
        denied = "denied",
        refused = "refused",
        failed = "failed",
    }
}

impl OneM2mCounters {
    /// Counts an answer by its response status code.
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
        page.counts("edge_onem2m_requests", "Requests of oneM2M, by result.", "result", self.all())
    }
}
