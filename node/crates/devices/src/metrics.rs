//! Counters for managed devices.

use banyan_edge_core::metrics::{ProtocolMetrics, RejectedDevices};
use banyan_metrics::{Page, counters};
use std::{fmt, sync::Arc};

#[derive(Debug, Default)]
pub(crate) struct DeviceMetrics {
    pub(crate) sessions: DeviceSessions,
    pub(crate) wakes: Wakes,
    pub(crate) commands: CommandCounters,
    pub(crate) positions: Positions,
    pub(crate) lwm2m: LwM2mCounters,
    pub(crate) presets: PresetCounters,
    /// The edge's list of rejected devices.
    pub(crate) strangers: Arc<RejectedDevices>,
}

counters! {
    /// Events of LwM2M devices.
    pub(crate) struct LwM2mCounters {
        registered = "registered",
        updated = "updated",
        deregistered = "deregistered",
        bootstrapped = "bootstrapped",
        refused = "refused",
        /// A message with values was stored.
        values = "values",
        /// A message had values that cannot be stored, and was not acknowledged.
        invalid = "invalid",
        /// A non-confirmable notification without a time arrived after a newer one, and was discarded.
        outdated = "outdated",
        /// A notification belonged to no observation.
        unknown = "unknown",
        /// A registration ended because its device was silent for its lifetime.
        expired = "expired",
        /// A device did not respond, so its tasks stay queued.
        silent = "silent",
    }
}

counters! {
    /// Sessions of managed devices, by result.
    pub(crate) struct DeviceSessions {
        done = "done",
        refused = "refused",
        full = "full",
        unstored = "unstored",
        broken = "broken",
    }
}

counters! {
    /// Connection requests to managed devices, by result.
    pub(crate) struct Wakes {
        confirmed = "confirmed",
        refused = "refused",
        unanswered = "unanswered",
    }
}

counters! {
    /// Finished commands of managed devices, by result.
    pub(crate) struct CommandCounters {
        done = "done",
        failed = "failed",
    }
}

counters! {
    /// Queries to the operator's location server, by result.
    pub(crate) struct Positions {
        found = "found",
        unknown = "unknown",
        failed = "failed",
    }
}

counters! {
    /// Presets that sessions have given to managed devices, by result.
    pub(crate) struct PresetCounters {
        applied = "applied",
        rejected = "rejected",
        /// The cluster did not respond.
        failed = "failed",
    }
}

impl CommandCounters {
    pub(crate) fn count(&self, is_done: bool) {
        let counter = if is_done { &self.done } else { &self.failed };
        counter.inc();
    }
}

impl ProtocolMetrics for DeviceMetrics {
    fn write(&self, page: &mut Page<'_>) -> fmt::Result {
        page.counts(
            "edge_device_sessions",
            "Sessions of managed devices, by result.",
            "result",
            self.sessions.all(),
        )?;
        page.counts(
            "edge_device_wakes",
            "Connection requests to managed devices, by result.",
            "result",
            self.wakes.all(),
        )?;
        page.counts(
            "edge_device_commands",
            "Finished commands of managed devices, by result.",
            "result",
            self.commands.all(),
        )?;
        page.counts(
            "edge_device_positions",
            "Queries to the operator's location server, by result.",
            "result",
            self.positions.all(),
        )?;
        let help = "Presets that sessions have given to managed devices, by result.";
        page.counts("edge_device_presets", help, "result", self.presets.all())?;
        page.counts("edge_lwm2m_events", "Events of LwM2M devices, by kind.", "event", self.lwm2m.all())
    }
}
