//! Exports spans to a collector, in batches, on a dedicated thread. Spans that the collector cannot accept in time are
//! dropped; no request ever waits for it.

use opentelemetry_otlp::{ExporterBuildError, SpanExporter, WithExportConfig};
use opentelemetry_sdk::{
    Resource,
    trace::{BatchSpanProcessor, SpanData, SpanProcessor},
};
use std::{env, sync::OnceLock, time::Duration};

/// Environment variables defined by OpenTelemetry.
const ENDPOINT: [&str; 2] = ["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT"];
const PROTOCOL: [&str; 2] = ["OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL"];
const EXPORTER: &str = "OTEL_TRACES_EXPORTER";
const SAMPLER: &str = "OTEL_TRACES_SAMPLER";
const SHARE: &str = "OTEL_TRACES_SAMPLER_ARG";
/// Timeout for flushing the last spans to the collector.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// The exporter is process-wide, like the logger.
static EXPORT: OnceLock<Export> = OnceLock::new();

struct Export {
    processor: BatchSpanProcessor,
    /// Traces are exported if the random half of their id is below this value.
    below: u64,
}

/// The reason why tracing did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The sampling ratio for external requests is invalid.
    #[error("{SHARE} is {0:?}, not a ratio between 0 and 1")]
    Share(String),
    /// The collector address is invalid. Only plaintext gRPC is supported, because the collector is expected to run
    /// next to the traced processes.
    #[error("{0} is not a valid collector address (expected http://HOST:PORT)")]
    Endpoint(String),
    /// The exporter could not be created.
    #[error("failed to set up the trace exporter")]
    Exporter(#[from] ExporterBuildError),
}

/// Spans are exported while this guard exists. [`ExportGuard::end`] flushes the last ones.
#[derive(Debug)]
#[must_use]
pub struct ExportGuard(());

/// Exports traces if the environment names a collector. Must be called in a tokio runtime, once per process.
/// Unsupported settings are only logged, because a platform may set them for all its processes.
///
/// # Errors
/// [`StartError::Exporter`].
pub fn start(program: &'static str) -> Result<Option<ExportGuard>, StartError> {
    let variable = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
    let ExportSettings { endpoint, share, ignored } = read_settings(&variable);
    for why in ignored {
        tracing::warn!(why, "ignoring an OpenTelemetry environment variable");
    }
    let Some(endpoint) = endpoint else { return Ok(None) };
    // The exporter reads other variables itself.
    let exporter = SpanExporter::builder().with_tonic().with_endpoint(endpoint).build()?;
    let mut processor = BatchSpanProcessor::builder(exporter).build();
    // OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES take precedence over the binary's name as the service name.
    let mut resource = Resource::builder();
    if variable("OTEL_SERVICE_NAME").is_none() {
        resource = resource.with_service_name(program);
    }
    processor.set_resource(&resource.build());
    let _ = EXPORT.set(Export { processor, below: below(share) });
    Ok(Some(ExportGuard(())))
}

/// The settings from the environment variables.
#[derive(Debug, Default, PartialEq)]
struct ExportSettings {
    /// The address of the collector; `None` if nothing is exported.
    endpoint: Option<String>,
    /// The fraction of requests to trace.
    share: f64,
    /// The reasons why variables are ignored.
    ignored: Vec<String>,
}

fn read_settings(variable: &dyn Fn(&str) -> Option<String>) -> ExportSettings {
    let mut settings = ExportSettings { share: 1.0, ..ExportSettings::default() };
    let is_off = variable("OTEL_SDK_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let exporter = variable(EXPORTER).unwrap_or_else(|| "otlp".to_owned());
    let Some(endpoint) = ENDPOINT.into_iter().find_map(variable).filter(|_| !is_off && exporter != "none")
    else {
        return settings;
    };
    if !exporter.split(',').any(|one| one.trim() == "otlp") {
        settings
            .ignored
            .push(format!("{EXPORTER} is {exporter:?}, but only otlp is supported; tracing is disabled"));
        return settings;
    }
    if !endpoint.starts_with("http://") {
        settings.ignored.push(format!("{}; tracing is disabled", StartError::Endpoint(endpoint)));
        return settings;
    }
    let protocol = PROTOCOL.into_iter().find_map(variable).unwrap_or_else(|| "grpc".to_owned());
    if protocol != "grpc" {
        settings
            .ignored
            .push(format!("{} is {protocol:?}, but only grpc is supported; using grpc", PROTOCOL[1]));
    }
    // Collectors accept OTLP over HTTP on port 4318, and over gRPC on port 4317.
    let by_http = endpoint.trim_end_matches('/').strip_suffix(":4318");
    settings.endpoint = Some(match by_http.filter(|_| protocol != "grpc") {
        Some(host) => format!("{host}:4317"),
        None => endpoint,
    });
    let sampler = variable(SAMPLER).unwrap_or_else(|| "traceidratio".to_owned());
    match sampler.trim_start_matches("parentbased_") {
        "always_off" => settings.share = 0.0,
        "always_on" => {}
        kind => {
            if kind != "traceidratio" {
                settings.ignored.push(format!(
                    "{SAMPLER} is {sampler:?}, which is not supported; sampling by the ratio in {SHARE}"
                ));
            }
            let share = variable(SHARE);
            let read = share.as_deref().map(|text| text.trim().parse().ok());
            match read.map(|share| share.filter(|share| (0.0..=1.0).contains(share))) {
                Some(Some(share)) => settings.share = share,
                Some(None) => {
                    let error = StartError::Share(share.unwrap_or_default());
                    settings.ignored.push(format!("{error}; tracing all requests"));
                }
                None => {}
            }
        }
    }
    settings
}

impl ExportGuard {
    /// Flushes the remaining spans, waiting at most two seconds for the collector.
    pub async fn end(self) {
        let ended = tokio::task::spawn_blocking(|| {
            EXPORT.get().map(|export| export.processor.shutdown_with_timeout(FLUSH_TIMEOUT))
        });
        // Only traces can be lost here, and the collector reports the reason.
        let _ = ended.await;
    }
}

pub(crate) fn is_on() -> bool {
    EXPORT.get().is_some()
}

pub(crate) fn write(span: SpanData) {
    if let Some(export) = EXPORT.get() {
        export.processor.on_end(span);
    }
}

/// Returns the id of a trace to export: the one given in the request, or a new one. `None`: the request is not traced.
pub(crate) fn sampled_id(trace_id: Option<u128>) -> Option<u128> {
    let export = EXPORT.get()?;
    let id = trace_id.unwrap_or_else(|| rand::random_range(1..=u128::MAX));
    is_below(id, export.below).then_some(id)
}

/// Returns the threshold below which this fraction of all ids lies. OpenTelemetry's TraceIdRatioBased samples the same
/// traces in Go and Rust, but different ones in Java.
fn below(share: f64) -> u64 {
    (share * (1_u64 << 63) as f64) as u64
}

fn is_below(id: u128, below: u64) -> bool {
    (id as u64) >> 1 < below
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_variables_do_not_prevent_startup() {
        let collector = "OTEL_EXPORTER_OTLP_ENDPOINT=http://c:4317";
        for (variables, endpoint, share, ignored) in [
            ("", None, 1.0, 0),
            (collector, Some("http://c:4317"), 1.0, 0),
            ("OTEL_EXPORTER_OTLP_ENDPOINT=https://c:4317", None, 1.0, 1),
            ("OTEL_EXPORTER_OTLP_ENDPOINT=http://c:4317 OTEL_SDK_DISABLED=True", None, 1.0, 0),
            ("OTEL_EXPORTER_OTLP_ENDPOINT=http://c:4317 OTEL_TRACES_EXPORTER=none", None, 1.0, 0),
            ("OTEL_EXPORTER_OTLP_ENDPOINT=http://c:4317 OTEL_TRACES_EXPORTER=zipkin", None, 1.0, 1),
            (
                "OTEL_EXPORTER_OTLP_ENDPOINT=http://c:4318/ OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf",
                Some("http://c:4317"),
                1.0,
                1,
            ),
            (
                "OTEL_EXPORTER_OTLP_ENDPOINT=http://c:4317 OTEL_TRACES_SAMPLER=parentbased_always_on \
                 OTEL_TRACES_SAMPLER_ARG=0.5",
                Some("http://c:4317"),
                1.0,
                0,
            ),
            (
                "OTEL_EXPORTER_OTLP_ENDPOINT=http://c:4317 OTEL_TRACES_SAMPLER=always_off",
                Some("http://c:4317"),
                0.0,
                0,
            ),
            (
                "OTEL_EXPORTER_OTLP_ENDPOINT=http://c:4317 OTEL_TRACES_SAMPLER=parentbased_traceidratio \
                 OTEL_TRACES_SAMPLER_ARG=0.25",
                Some("http://c:4317"),
                0.25,
                0,
            ),
            (
                "OTEL_EXPORTER_OTLP_ENDPOINT=http://c:4317 OTEL_TRACES_SAMPLER_ARG=half",
                Some("http://c:4317"),
                1.0,
                1,
            ),
        ] {
            let value = |name: &str| {
                let mut set = variables.split_whitespace().filter_map(|pair| pair.split_once('='));
                set.find(|(known, _)| *known == name).map(|(_, value)| value.to_owned())
            };
            let found = read_settings(&value);
            let seen = (found.endpoint.as_deref(), found.share, found.ignored.len());
            assert_eq!(seen, (endpoint, share, ignored), "{variables}: {:?}", found.ignored);
        }
    }

    #[test]
    fn the_configured_fraction_of_traces_is_sampled() {
        use rand::{RngExt, SeedableRng, rngs::StdRng};
        let mut rng = StdRng::seed_from_u64(1);
        let mut ids = |share| (0..10_000).filter(|_| is_below(rng.random(), below(share))).count();
        assert_eq!((ids(0.0), ids(1.0)), (0, 10_000));
        assert!((50..200).contains(&ids(0.01)));
    }
}
