//! The admin listener: `/healthz` (the process is running), `/readyz` (it can serve requests), `/metrics`, and the
//! console, if there is one.

mod console;

use crate::Config;
use banyan_client::{Client, internal::is_fenced};
use banyan_console::{Console, People, Recorder};
use banyan_edge_core::{
    inbound::{ClusterContext, EdgeContext, Inbound, Port, StartError},
    metrics::Metrics,
    outbound::Outbound,
    web::DevicesApi,
};
use banyan_http::{Response, Server, ServerConfig, Service, identity::OpenMode};
use banyan_metrics::{Program, RenderedPage};
use banyan_net::{Drain, Peer};
use bytes::Bytes;
use console::{OperatorBinding, OperatorHandler};
use http::{HeaderMap, HeaderValue, Request, StatusCode, header};
use hyper::body::Incoming;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// The `admin` listener. It stops after all others, so that operators can observe the shutdown.
pub(crate) struct Operator {
    settings: banyan_console::Config,
    port: Option<Port>,
    /// People who may sign in to the console; `None` if there is no console.
    people: Option<People>,
    handler: Arc<OperatorHandler>,
    recorder: Arc<Recorder>,
    stopped: CancellationToken,
}

impl Operator {
    /// Binds the admin port. `stopped` is cancelled when all other listeners have stopped.
    pub(crate) fn bind(
        config: &Config,
        people: Option<People>,
        stopped: CancellationToken,
    ) -> Result<Operator, StartError> {
        let port = Port::bind("admin", config.admin)?;
        Ok(Operator {
            settings: config.console.clone(),
            port,
            people,
            handler: Arc::default(),
            recorder: Arc::default(),
            stopped,
        })
    }

    /// Returns the console's record of requests, if there is a console.
    pub(crate) fn recorder(&self) -> Option<Arc<Recorder>> {
        self.people.is_some().then(|| Arc::clone(&self.recorder))
    }
}

impl Inbound for Operator {
    fn ports(&self) -> Vec<&Port> {
        self.port.iter().collect()
    }

    fn serve(&mut self, edge: &EdgeContext, tasks: &mut JoinSet<()>) -> Result<(), StartError> {
        let Some(port) = self.port.take() else { return Ok(()) };
        let console = self.people.take().map(|people| {
            let handler = Arc::clone(&self.handler);
            Console::new(&self.settings, people, handler, edge.client.clone(), Arc::clone(&self.recorder))
        });
        let service = Admin {
            client: edge.client.clone(),
            metrics: Arc::clone(&edge.metrics),
            program: Program::new(env!("CARGO_PKG_NAME")),
            drain: edge.drain.clone(),
            stop: edge.stop.clone(),
            is_open: Arc::clone(&edge.is_open),
            console,
        };
        let server = Server { config: ServerConfig::for_operators(), ..Server::default() };
        port.serve(server, Arc::new(service), self.stopped.clone(), tasks);
        Ok(())
    }

    fn open(&mut self, edge: &EdgeContext, cluster: &ClusterContext) -> Vec<Box<dyn Outbound>> {
        let binding = cluster.operator_binding(Arc::new(OpenMode { scl: cluster.scl().clone() }));
        let uri = cluster.public_uri.clone();
        let devices =
            DevicesApi::new(cluster.scl().clone(), edge.client.clone(), cluster.forwarder().timeout);
        self.handler.open(OperatorBinding { binding, devices, uri, open: edge.config.open });
        Vec::new()
    }
}

struct Admin {
    client: Client,
    metrics: Arc<Metrics>,
    program: Program,
    drain: Drain,
    stop: CancellationToken,
    /// True once the edge accepts requests.
    is_open: Arc<AtomicBool>,
    console: Option<Console<Arc<OperatorHandler>>>,
}

impl Admin {
    /// Returns the reason why the edge cannot serve requests at the moment; `None` if it can.
    fn not_ready(&self) -> Option<String> {
        if self.drain.has_started() || self.stop.is_cancelled() {
            return Some("stopping".to_owned());
        }
        if !self.client.ready() {
            let why = self.client.failure().borrow().clone();
            let what = "no shard map yet, or no stream to any node";
            return Some(if why.is_empty() { what.to_owned() } else { format!("{what}: {why}") });
        }
        if is_fenced(&self.client) {
            return Some("another cluster has replaced this one".to_owned());
        }
        (!self.is_open.load(Ordering::Acquire)).then(|| "not accepting requests; see the log".to_owned())
    }

    fn metrics(&self, headers: &HeaderMap) -> Response {
        let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or_default();
        let metrics = Arc::clone(&self.metrics);
        let program = self.program;
        let ready = self.not_ready().is_none();
        let RenderedPage { content_type, text } = banyan_metrics::write(accept, move |page| {
            page.gauge(
                "edge_ready",
                "Whether the edge accepts requests and can reach a node.",
                u64::from(ready),
            )?;
            metrics.tell(page)?;
            program.tell(page)
        });
        let mut response = page(StatusCode::OK, text);
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
        response
    }
}

impl Service for Admin {
    async fn call(&self, request: Request<Incoming>, peer: &Peer) -> Response {
        if banyan_console::is_at(request.uri().path()) {
            return match &self.console {
                Some(console) => console.call(request, peer).await,
                None => {
                    page(StatusCode::NOT_FOUND, "the console is disabled; set console.people to enable it\n")
                }
            };
        }
        if !matches!(*request.method(), http::Method::GET | http::Method::HEAD) {
            let mut response = page(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD are allowed\n");
            response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, HEAD"));
            return response;
        }
        match request.uri().path() {
            "/healthz" => page(StatusCode::OK, "ok\n"),
            "/readyz" => match self.not_ready() {
                None => page(StatusCode::OK, "ready\n"),
                Some(why) => page(StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
            },
            "/metrics" => self.metrics(request.headers()),
            _ => page(StatusCode::NOT_FOUND, "not found; use /healthz, /readyz or /metrics\n"),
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
