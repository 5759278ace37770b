//! Counters for CoAP.

use crate::protocol::{DtlsCounters, MessageCounters};
use banyan_edge_core::metrics::{ProtocolMetrics, RejectedDevices};
use banyan_metrics::{Counter, Gauge, Page};
use std::{fmt, sync::Arc};

#[derive(Debug, Default)]
pub(crate) struct CoapMetrics {
    pub(crate) messages: Arc<MessageCounters>,
    pub(crate) sessions: Gauge,
    pub(crate) dtls: Arc<DtlsCounters>,
    pub(crate) handshakes_refused: Counter,
    /// The edge's list of rejected devices.
    pub(crate) strangers: Arc<RejectedDevices>,
}

impl ProtocolMetrics for CoapMetrics {
    fn write(&self, page: &mut Page<'_>) -> fmt::Result {
        page.counts("edge_coap_messages", "CoAP messages, by result.", "result", self.messages.all())?;
        page.counts(
            "edge_coap_dtls_events",
            "DTLS handshakes, address changes and stored sessions.",
            "event",
            self.dtls.all(),
        )?;
        page.gauge("edge_coap_sessions", "Open DTLS sessions.", self.sessions.get())?;
        page.counter("edge_coap_handshakes_refused", "Failed DTLS handshakes.", self.handshakes_refused.get())
    }

    fn sessions(&self) -> i64 {
        self.sessions.get()
    }
}
