//! The edge's report to the nodes: its identity and its request statistics for the last hour.

use crate::metrics::{History, Metrics};
use banyan_program::{clock, machine};
use banyan_proto::v1::EdgeReport;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::watch,
    time::{Interval, interval},
};

/// Interval between two reports.
const EVERY: Duration = Duration::from_secs(10);

/// Builds the reports.
pub(super) struct Reporter {
    metrics: Arc<Metrics>,
    listen: String,
    host: String,
    started: Instant,
    history: History,
    ticks: Interval,
    newest: watch::Sender<EdgeReport>,
}

impl Reporter {
    /// Creates a reporter. `listen` is the address of the first listener.
    pub(super) fn new(metrics: Arc<Metrics>, listen: String) -> Reporter {
        Reporter {
            metrics,
            listen,
            host: machine::host_name(),
            started: Instant::now(),
            history: History::default(),
            ticks: interval(EVERY),
            newest: watch::Sender::default(),
        }
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<EdgeReport> {
        self.newest.subscribe()
    }

    /// Waits until the next report is due, and publishes it.
    pub(super) async fn next(&mut self) {
        self.ticks.tick().await;
        self.history.add(milliseconds(clock::since_1970()), self.metrics.totals());
        let mut report = EdgeReport {
            host: self.host.clone(),
            listen: self.listen.clone(),
            release: env!("CARGO_PKG_VERSION").to_owned(),
            up_ms: milliseconds(self.started.elapsed()),
            connections: self.metrics.connections(),
            minutes: self.history.minutes(),
            refused_devices: self.metrics.strangers.list(),
            ..EdgeReport::default()
        };
        self.metrics.protocols().iter().for_each(|protocol| protocol.add_to_report(&mut report));
        self.newest.send_replace(report);
    }
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
