//! Metrics of an edge (docs/metrics.md).

mod history;
mod listener;
mod rate_limited_log;
mod recording;
mod requests;
mod strangers;

pub use history::{History, Totals};
pub use rate_limited_log::RateLimitedLog;
pub use requests::{CountingService, OneM2mOutcome};
pub use strangers::RejectedDevices;

use banyan_client::{Client, RequestError};
use banyan_console::Recorder;
use banyan_metrics::{Counter, Gauge, Page, by, counters};
use banyan_net::{Channel, RefusalCounters, tls::Certificates};
use banyan_proto::v1::EdgeReport;
use listener::{ConnectionLimit, CountingChannel, Listener};
use parking_lot::Mutex;
use requests::RequestCounters;
use std::{
    borrow::Borrow,
    fmt,
    sync::{Arc, OnceLock},
    time::Instant,
};

/// Counters and gauges of an edge.
#[derive(Debug, Default)]
pub struct Metrics {
    /// One entry for each reference point and listener; locked only to add one, and for a scrape.
    request_counters: Mutex<Vec<Arc<RequestCounters>>>,
    listeners: Mutex<Vec<Arc<Listener>>>,
    connection_limits: Mutex<Vec<ConnectionLimit>>,
    in_flight: Gauge,
    /// Counts rejections caused by the limits of the listeners and of the edge itself.
    pub refused: Arc<RefusalCounters>,
    pub(crate) full: LimitCounters,
    unanswered: FailureCounters,
    deliveries: Deliveries,
    pub(crate) streams: Gauge,
    /// Open live streams.
    pub live_streams: Gauge,
    /// Rejected devices, for the report to the nodes.
    pub strangers: Arc<RejectedDevices>,
    protocols: Mutex<Vec<Arc<dyn ProtocolMetrics>>>,
    /// Bootstraps on mId.
    pub bootstraps: CreationCounters,
    /// Service connections on mId.
    pub connections: CreationCounters,
    pub(crate) closures: Counter,
    closures_updated_at: Mutex<Option<Instant>>,
    pub(crate) audit_lost: Counter,
    certificates: Certificates,
    client_refusals: OnceLock<Arc<banyan_client::AdmissionRefusals>>,
}

/// The metrics that a protocol adds to those of the edge.
pub trait ProtocolMetrics: fmt::Debug + Send + Sync {
    /// Writes the protocol's metrics to the metrics page.
    ///
    /// # Errors
    /// Writing to the page failed.
    fn write(&self, page: &mut Page<'_>) -> fmt::Result;

    /// Adds the requests that no [`CountingService`] has counted.
    fn add_totals(&self, _totals: &mut Totals) {}

    /// Returns the number of open sessions that have no TCP connection.
    fn sessions(&self) -> i64 {
        0
    }

    /// Adds details to the edge's report to the nodes.
    fn add_to_report(&self, _report: &mut EdgeReport) {}
}

counters! {
    /// Requests above a limit, by the name of its setting.
    pub(crate) struct LimitCounters {
        polls = "polls_max",
        listings = "listings_max",
        streams = "streams_max",
        watches = "identity_watches_max",
    }
}

counters! {
    /// Requests that got no response from the cluster, by reason.
    pub(crate) struct FailureCounters {
        /// Too many requests in flight, here or at the node.
        busy = "busy",
        /// There is no leader, no node or no shard map.
        unavailable = "unavailable",
        /// The request was sent, and its result is unknown.
        unknown = "unknown",
        /// Incompatible releases.
        misunderstood = "misunderstood",
    }
}

counters! {
    /// Deliveries by result.
    pub(crate) struct Deliveries {
        confirmed = "confirmed",
        refused = "refused",
        failed = "failed",
        unanswered = "unanswered",
        undeliverable = "undeliverable",
    }
}

counters! {
    /// Requests to create a key or connection, by result.
    pub struct CreationCounters {
        /// The key or connection was created.
        done = "done",
        /// The request was rejected.
        refused = "refused",
    }
}

impl CreationCounters {
    /// Counts a request.
    pub fn count(&self, is_done: bool) {
        let counter = if is_done { &self.done } else { &self.refused };
        counter.inc();
    }
}

/// Increments a gauge, and decrements it when dropped.
#[derive(Debug)]
pub struct GaugeGuard<G: Borrow<Gauge>>(G);

impl<G: Borrow<Gauge>> GaugeGuard<G> {
    /// Increments the gauge.
    pub fn of(gauge: G) -> GaugeGuard<G> {
        gauge.borrow().inc();
        GaugeGuard(gauge)
    }
}

impl<G: Borrow<Gauge>> Drop for GaugeGuard<G> {
    fn drop(&mut self) {
        self.0.borrow().dec();
    }
}

impl Metrics {
    /// Creates the metrics, which include the expiry of these certificates.
    pub fn new(certificates: Certificates) -> Metrics {
        Metrics { certificates, ..Metrics::default() }
    }

    /// Adds the metrics of a protocol to the page and to the reports.
    pub fn register<P: ProtocolMetrics + 'static>(&self, protocol: P) -> Arc<P> {
        let protocol = Arc::new(protocol);
        self.protocols.lock().push(Arc::clone(&protocol) as _);
        protocol
    }

    pub(crate) fn protocols(&self) -> Vec<Arc<dyn ProtocolMetrics>> {
        self.protocols.lock().clone()
    }

    /// Adds the client's counters of rejected requests to the page.
    pub fn watch(&self, client: &Client) {
        // Errors are ignored: an edge has one client.
        let _ = self.client_refusals.set(Arc::clone(client.refused()));
    }

    /// Counts the responses of services at a reference point, and passes them to the console's recorder, if any.
    pub(crate) fn with_request_counters<S, const N: usize>(
        &self,
        point: &'static str,
        recorder: Option<&Arc<Recorder>>,
        services: [S; N],
    ) -> [Arc<CountingService<S>>; N] {
        let counters = Arc::new(RequestCounters::new(point));
        self.request_counters.lock().push(Arc::clone(&counters));
        services.map(|service| {
            Arc::new(CountingService {
                service,
                counters: Arc::clone(&counters),
                in_flight: self.in_flight.clone(),
                recorder: recorder.cloned(),
            })
        })
    }

    /// Counts the connections that a listener's channel accepts. `listener` is the address's name in the settings.
    pub fn with_connection_counters(
        &self,
        listener: &'static str,
        channel: Arc<dyn Channel>,
    ) -> Arc<dyn Channel> {
        let (connections, handshakes, log) = Default::default();
        let listener = Arc::new(Listener { name: listener, connections, handshakes, log });
        self.listeners.lock().push(Arc::clone(&listener));
        Arc::new(CountingChannel { channel, listener })
    }

    /// Adds a listener's connection limit to the page, and returns the counter of the connections that reach it.
    pub(crate) fn add_connection_limit(&self, listener: &'static str, max: usize) -> Counter {
        let reached = Counter::default();
        self.connection_limits.lock().push(ConnectionLimit { listener, max, reached: reached.clone() });
        reached
    }

    pub(crate) fn count_unanswered(&self, why: &RequestError) {
        let FailureCounters { busy, unavailable, unknown, misunderstood } = &self.unanswered;
        match why {
            RequestError::Busy { .. } => busy,
            RequestError::Unavailable { .. } => unavailable,
            RequestError::OutcomeUnknown { .. } => unknown,
            RequestError::Refused(_) | RequestError::Answer(_) => misunderstood,
        }
        .inc();
    }

    /// Counts a delivery. `result` is one of [`Deliveries`].
    pub(crate) fn count_delivery(&self, result: &str) {
        let counter = self.deliveries.all().find(|(name, _)| *name == result);
        counter.expect("every result has a counter").1.inc();
    }

    pub(crate) fn record_revocation_update(&self) {
        *self.closures_updated_at.lock() = Some(Instant::now());
    }

    /// Returns the request totals since startup.
    pub(crate) fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        for counters in self.request_counters.lock().iter() {
            for (_, status, count) in counters.counts() {
                totals.requests += count;
                match status.as_bytes()[0] {
                    b'4' => totals.refused += count,
                    b'5' => totals.failed += count,
                    _ => {}
                }
            }
            counters.times().for_each(|(_, times)| totals.add_times(times));
        }
        self.protocols().iter().for_each(|protocol| protocol.add_totals(&mut totals));
        totals
    }

    /// Returns the number of open connections.
    pub(crate) fn connections(&self) -> u64 {
        let connections =
            self.listeners.lock().iter().map(|listener| listener.connections.get()).sum::<i64>();
        (connections + self.protocols().iter().map(|protocol| protocol.sessions()).sum::<i64>())
            .max(0)
            .unsigned_abs()
    }

    /// Writes all metrics except readiness.
    ///
    /// # Errors
    /// Writing to the page failed.
    pub fn tell(&self, page: &mut Page<'_>) -> fmt::Result {
        self.requests(page)?;
        self.refusals(page)?;
        let listeners = self.listeners.lock().clone();
        let connections = listeners.iter().map(|listener| (listener.name, listener.connections.get()));
        page.gauges("edge_connections", "Open connections, by listener.", by("listener", connections))?;
        let limits = self.connection_limits.lock().clone();
        let maximums = limits.iter().map(|limit| (limit.listener, limit.max as u64));
        page.gauges("edge_connections_max", "Connection limit, by listener.", by("listener", maximums))?;
        page.counters(
            "edge_listener_full",
            "Accepted connections that reached or exceeded the connection limit, by listener.",
            by("listener", limits.iter().map(|limit| (limit.listener, limit.reached.get()))),
        )?;
        let handshakes = listeners.iter().flat_map(|listener| {
            let labels = move |result| [("listener", listener.name), ("result", result)];
            listener.handshakes.all().map(move |(result, count)| (labels(result), count.get()))
        });
        page.counters("edge_handshakes", "Accepted connections, by handshake result.", handshakes)?;
        page.counts(
            "edge_deliveries",
            "Deliveries to contacts, by result.",
            "result",
            self.deliveries.all(),
        )?;
        page.gauge(
            "edge_egress_streams",
            "Nodes from which this edge receives deliveries.",
            self.streams.get(),
        )?;
        self.protocols().iter().try_for_each(|protocol| protocol.write(page))?;
        self.mid(page)?;
        // A gateway's node writes this metric on the same page.
        if !banyan_program::internal::has_node() {
            page.gauge(
                "system_clock_offset_seconds",
                "Seconds by which this machine's clock is ahead of the time that the process uses.",
                banyan_program::internal::system_offset_seconds() as f64,
            )?;
        }
        self.certificates.tell(page)
    }

    fn requests(&self, page: &mut Page<'_>) -> fmt::Result {
        let request_counters = self.request_counters.lock().clone();
        let counts = request_counters.iter().flat_map(|counters| {
            let labels = move |method, status| {
                [("reference_point", counters.point), ("method", method), ("status", status)]
            };
            counters.counts().map(move |(method, status, count)| (labels(method, status), count))
        });
        page.counters("edge_requests", "Completed requests.", counts)?;
        let times = request_counters.iter().flat_map(|counters| {
            let labels = move |method| [("reference_point", counters.point), ("method", method)];
            counters.times().map(move |(method, times)| (labels(method), times))
        });
        page.histograms("edge_request_seconds", "Request duration in seconds, excluding long polls.", times)?;
        page.gauge("edge_requests_in_flight", "Requests in flight.", self.in_flight.get())?;
        page.gauge("edge_live_streams", "Open live streams.", self.live_streams.get())
    }

    fn refusals(&self, page: &mut Page<'_>) -> fmt::Result {
        let edge_refusals = self.refused.all().chain(self.full.all());
        let edge_refusals = edge_refusals.map(|(limit, count)| (format!("limits.{limit}"), count.get()));
        let client_refusals = self.client_refusals.get().into_iter().flat_map(|refused| refused.all());
        let client_refusals = client_refusals.map(|(limit, count)| (limit.to_owned(), count.get()));
        page.counters(
            "edge_refused",
            "Connections and requests rejected for exceeding a limit, by the limit's setting.",
            by("limit", edge_refusals.chain(client_refusals)),
        )?;
        page.counts(
            "edge_unanswered",
            "Requests that got no response from the cluster, by reason.",
            "why",
            self.unanswered.all(),
        )
    }

    fn mid(&self, page: &mut Page<'_>) -> fmt::Result {
        let creations = [("bootstrap", &self.bootstraps), ("connection", &self.connections)];
        let creations = creations.into_iter().flat_map(|(what, counters)| {
            counters.all().map(move |(result, count)| ([("what", what), ("result", result)], count.get()))
        });
        page.counters("edge_mid_made", "Requests for bootstraps and service connections.", creations)?;
        // Without mId and tokens, the edge does not poll for revocations.
        if let Some(updated_at) = *self.closures_updated_at.lock() {
            page.counter("edge_mid_closures", "Revoked keys and tokens.", self.closures.get())?;
            let age = updated_at.elapsed().as_secs_f64();
            page.gauge("edge_mid_closures_age_seconds", "Seconds since the last revocation update.", age)?;
        }
        let audit_lost = self.audit_lost.get();
        page.counter(
            "edge_audit_lost",
            "mId rejections dropped because the audit queue was full.",
            audit_lost,
        )
    }
}
