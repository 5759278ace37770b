//! The metrics of an export, in the text format of Prometheus.

use super::Counts;
use banyan_http::{Response, Server, ServerConfig, Service};
use banyan_model::Timestamp;
use banyan_net::Peer;
use bytes::Bytes;
use http::{HeaderValue, Request, header};
use hyper::body::Incoming;
use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicU64, Ordering::Relaxed},
    },
};
use tokio::net::TcpListener;

#[derive(Default)]
pub(super) struct Metrics {
    position_ms: AtomicI64,
    rows: AtomicU64,
    gaps: AtomicU64,
    failures: AtomicU64,
}

/// Returns the metrics for any request, including a liveness probe.
struct Endpoint(Arc<Metrics>);

impl Metrics {
    pub(super) fn new(position: Timestamp) -> Metrics {
        Metrics { position_ms: position.0.into(), ..Metrics::default() }
    }

    pub(super) fn count_window(&self, end: Timestamp, counts: Counts) {
        self.position_ms.store(end.0, Relaxed);
        self.rows.fetch_add(counts.rows, Relaxed);
        self.gaps.fetch_add(counts.gaps, Relaxed);
    }

    pub(super) fn count_failure(&self) {
        self.failures.fetch_add(1, Relaxed);
    }

    fn text(&self) -> String {
        let count = |counter: &AtomicU64| counter.load(Relaxed).to_string();
        let seconds = self.position_ms.load(Relaxed).div_euclid(1_000).to_string();
        let metrics = [
            (
                "position_timestamp_seconds",
                "gauge",
                "Everything that arrived before this time is exported.",
                seconds,
            ),
            ("rows_total", "counter", "Exported rows.", count(&self.rows)),
            (
                "gaps_total",
                "counter",
                "Containers that may have lost readings to eviction or deletion before the export.",
                count(&self.gaps),
            ),
            ("failures_total", "counter", "Failed attempts to export a window.", count(&self.failures)),
        ];
        let metrics = metrics.map(|(name, kind, help, value)| {
            format!("# HELP banyan_export_{name} {help}\n# TYPE banyan_export_{name} {kind}\nbanyan_export_{name} {value}\n")
        });
        metrics.concat()
    }
}

/// Starts serving the metrics, until the process ends.
pub(super) async fn serve(address: SocketAddr, metrics: Arc<Metrics>) -> io::Result<()> {
    let listener = TcpListener::bind(address).await?;
    let server = Server { config: ServerConfig::for_operators(), ..Server::default() };
    tokio::spawn(server.serve(listener, Endpoint(metrics), std::future::pending()));
    Ok(())
}

impl Service for Endpoint {
    async fn call(&self, _: Request<Incoming>, _: &Peer) -> Response {
        let mut response = Response::new(Bytes::from(self.0.text()).into());
        response
            .headers_mut()
            .insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; version=0.0.4"));
        response
    }
}
