//! The admin HTTP port: `/livez` (the process is running), `/readyz` (the node is ready) and `/metrics`.
//!
//! Liveness never depends on the cluster: a node must not be restarted because a quorum is missing.

use banyan_http::{Response, Server, ServerConfig, Service};
use banyan_metrics::{Page, Program, RenderedPage};
use banyan_net::Peer;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, StatusCode, header};
use hyper::body::Incoming;
use std::{fmt, sync::Arc};
use tokio::{net::TcpListener, sync::watch, task::spawn_blocking};

/// Access to the node's health and metrics, implemented by the composition root.
pub trait Probe: Send + Sync + 'static {
    /// Returns the reason why this node is not ready, if there is one.
    fn not_ready(&self) -> Option<String>;

    /// Writes all metrics. May read from disk. An implementation must override this method or its deprecated alias.
    ///
    /// # Errors
    /// Fails if writing to the page fails.
    fn write_metrics(&self, page: &mut Page<'_>) -> fmt::Result {
        #[allow(deprecated, reason = "implementations for release 0.1.0 override the deprecated method")]
        self.tell(page)
    }

    /// Does the same as [`Probe::write_metrics`].
    ///
    /// # Errors
    /// Fails if writing to the page fails.
    #[doc(hidden)]
    #[deprecated(since = "0.2.0", note = "renamed to `write_metrics`")]
    fn tell(&self, page: &mut Page<'_>) -> fmt::Result {
        self.write_metrics(page)
    }
}

/// Serves until `ending` becomes true.
pub async fn serve(listener: TcpListener, probe: Arc<dyn Probe>, ending: watch::Receiver<bool>) {
    serve_as(Some(false), listener, probe, ending).await;
}

/// Like [`serve`], with the setting `metrics_name_binary`.
pub async fn serve_as(
    names_binary: Option<bool>,
    listener: TcpListener,
    probe: Arc<dyn Probe>,
    mut ending: watch::Receiver<bool>,
) {
    if names_binary.is_none() {
        tracing::warn!(
            "banyan_build_info has program=\"banyan-member\" as in release 0.4.0; set metrics_name_binary = true for \"banyan\" as \
             in earlier releases, or false to keep it"
        );
    }
    let stop = async move {
        // A dropped sender counts as a stop, too.
        let _ = ending.wait_for(|ending| *ending).await;
    };
    let program = Program::new(if names_binary == Some(true) { "banyan" } else { "banyan-member" });
    let server = Server { config: ServerConfig::for_operators(), ..Server::default() };
    server.serve(listener, Admin { probe, program }, stop).await;
}

struct Admin {
    probe: Arc<dyn Probe>,
    program: Program,
}

impl Service for Admin {
    async fn call(&self, request: Request<Incoming>, _peer: &Peer) -> Response {
        if !matches!(*request.method(), http::Method::GET | http::Method::HEAD) {
            let mut response = page(StatusCode::METHOD_NOT_ALLOWED, "method not allowed; use GET or HEAD\n");
            response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, HEAD"));
            return response;
        }
        match request.uri().path() {
            "/livez" | "/healthz" => page(StatusCode::OK, "ok\n"),
            "/readyz" => match self.probe.not_ready() {
                None => page(StatusCode::OK, "ready\n"),
                Some(why) => page(StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
            },
            "/metrics" => self.metrics(request.headers()).await,
            _ => page(StatusCode::NOT_FOUND, "not found; use /livez, /readyz or /metrics\n"),
        }
    }
}

impl Admin {
    async fn metrics(&self, headers: &HeaderMap) -> Response {
        let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or_default();
        let accept = accept.to_owned();
        let probe = Arc::clone(&self.probe);
        let program = self.program;
        let tell = move |page: &mut Page<'_>| {
            probe.write_metrics(page)?;
            program.tell(page)
        };
        match spawn_blocking(move || banyan_metrics::write(&accept, tell)).await {
            Ok(RenderedPage { content_type, text }) => {
                let mut response = page(StatusCode::OK, text);
                let content_type = HeaderValue::from_static(content_type);
                response.headers_mut().insert(header::CONTENT_TYPE, content_type);
                response
            }
            Err(panic) => {
                tracing::error!(%panic, "failed to collect metrics");
                page(StatusCode::INTERNAL_SERVER_ERROR, "failed to collect metrics; see the log\n")
            }
        }
    }
}

fn page(status: StatusCode, text: impl Into<Bytes>) -> Response {
    let mut response = Response::new(text.into().into());
    *response.status_mut() = status;
    let content_type = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, content_type);
    response
}
