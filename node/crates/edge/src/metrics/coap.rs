//! Counters for CoAP and LwM2M.

use banyan_binding::coap::MessageCounters;
use banyan_metrics::{Counter, Gauge, Page, counters};
use std::{fmt, sync::Arc};

#[derive(Debug, Default)]
pub(crate) struct CoapMetrics {
    pub(crate) messages: Arc<MessageCounters>,
    pub(crate) sessions: Gauge,
    pub(crate) handshakes_refused: Counter,
    pub(crate) lwm2m: LwM2mCounters,
}

counters! {
    /// Events of devices.
    pub(crate) struct LwM2mCounters {
        registered = "registered",
        updated = "updated",
        deregistered = "deregistered",
        bootstrapped = "bootstrapped",
        refused = "refused",
        /// A message with values was stored.
        values = "values",
        /// A device did not answer; its tasks wait.
        silent = "silent",
    }
}

impl CoapMetrics {
    pub(super) fn tell(&self, page: &mut Page<'_>) -> fmt::Result {
        page.counts("edge_coap_messages", "Messages of CoAP, by result.", "result", self.messages.all())?;
        page.gauge("edge_coap_sessions", "Sessions of DTLS.", self.sessions.get())?;
        page.counter(
            "edge_coap_handshakes_refused",
            "Handshakes of DTLS that failed.",
            self.handshakes_refused.get(),
        )?;
        page.counts("edge_lwm2m_events", "Events of LwM2M devices, by kind.", "event", self.lwm2m.all())
    }
}
