//! A trace collector that receives OTLP exports, like the OpenTelemetry Collector.

use std::sync::Arc;
use std::time::Duration;

use data_encoding::HEXLOWER;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};

/// Maximum number of stored spans; further spans are only counted.
const STEPS_MAX: usize = 100_000;

/// An exported span.
#[derive(Clone, Debug)]
pub struct Span {
    /// `service.name` of the exporting process.
    pub program: String,
    /// Name of the span.
    pub name: String,
    /// Trace id, in hexadecimal.
    pub trace: String,
    /// Span id, in hexadecimal.
    pub id: String,
    /// Id of the parent span; empty for a root span.
    pub parent: String,
}

#[derive(Default)]
struct ReceivedSteps {
    steps: Vec<Span>,
    count: u64,
}

/// The running collector; it stops when this value is dropped.
pub struct Collector {
    /// Value for `OTEL_EXPORTER_OTLP_ENDPOINT`.
    pub endpoint: String,
    received_steps: Arc<Mutex<ReceivedSteps>>,
    serving: JoinHandle<()>,
}

impl Drop for Collector {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

impl Collector {
    /// Listens on a free port of the loopback interface.
    ///
    /// # Panics
    /// The loopback has no free port.
    pub async fn start() -> Collector {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("the loopback has a free port");
        let address = listener.local_addr().expect("a bound listener has an address");
        let received_steps = Arc::new(Mutex::new(ReceivedSteps::default()));
        let service = TraceServiceServer::new(Service(Arc::clone(&received_steps)));
        let serving = tokio::spawn(async move {
            let server = tonic::transport::Server::builder().add_service(service);
            // The server runs until it is aborted.
            let _ = server.serve_with_incoming(TcpListenerStream::new(listener)).await;
        });
        Collector { endpoint: format!("http://{address}"), received_steps, serving }
    }

    /// Returns the number of received spans.
    pub fn count(&self) -> u64 {
        self.received_steps.lock().count
    }

    /// Waits until the spans of a trace satisfy `enough`.
    ///
    /// # Errors
    /// The wait times out. The error contains the spans received so far.
    pub async fn wait(
        &self,
        trace: &str,
        within: Duration,
        enough: impl Fn(&[Span]) -> bool,
    ) -> Result<Vec<Span>, Vec<Span>> {
        let until = tokio::time::Instant::now() + within;
        loop {
            let all: Vec<Span> =
                self.received_steps.lock().steps.iter().filter(|step| step.trace == trace).cloned().collect();
            match (enough(&all), tokio::time::Instant::now() > until) {
                (true, _) => return Ok(all),
                (false, true) => return Err(all),
                (false, false) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    }
}

struct Service(Arc<Mutex<ReceivedSteps>>);

#[tonic::async_trait]
impl TraceService for Service {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let mut received_steps = self.0.lock();
        for exported in request.into_inner().resource_spans {
            let resource = exported.resource.unwrap_or_default();
            let service_name =
                resource.attributes.into_iter().find(|attribute| attribute.key == "service.name");
            let program = match service_name.and_then(|attribute| attribute.value?.value) {
                Some(Value::StringValue(name)) => name,
                _ => String::new(),
            };
            for span in exported.scope_spans.into_iter().flat_map(|scope| scope.spans) {
                received_steps.count += 1;
                if received_steps.steps.len() < STEPS_MAX {
                    received_steps.steps.push(Span {
                        program: program.clone(),
                        name: span.name,
                        trace: HEXLOWER.encode(&span.trace_id),
                        id: HEXLOWER.encode(&span.span_id),
                        parent: HEXLOWER.encode(&span.parent_span_id),
                    });
                }
            }
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}
