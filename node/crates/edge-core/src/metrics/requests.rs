//! Completed requests by reference point, method and status, and their duration.

use super::{GaugeGuard, recording::Recording};
use banyan_console::Recorder;
use banyan_http::{Response, Service};
use banyan_metrics::{Gauge, Histogram};
use banyan_model::{Path, channel, onem2m::id::resource_id};
use banyan_net::Peer;
use banyan_trace::{Kind, Step, Trace};
use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use std::{
    array,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

/// Log target of the request log, for `RUST_LOG`.
const LOG: &str = "requests";

/// Labels come from fixed lists, because peers can send any method, and another SCL can return any status for a
/// forwarded request.
const METHODS: [&str; 5] = ["GET", "POST", "PUT", "DELETE", "other"];
const STATUSES: [&str; 25] = [
    "200", "201", "202", "204", "304", "400", "401", "402", "403", "404", "405", "406", "408", "409", "410",
    "412", "413", "415", "429", "500", "501", "502", "503", "504", "other",
];

/// Response counts at one reference point.
#[derive(Debug)]
pub(super) struct RequestCounters {
    pub(super) point: &'static str,
    counts: [[AtomicU64; STATUSES.len()]; METHODS.len()],
    times: [Histogram; METHODS.len()],
}

impl RequestCounters {
    pub(super) fn new(point: &'static str) -> RequestCounters {
        let counts = array::from_fn(|_| array::from_fn(|_| AtomicU64::new(0)));
        RequestCounters { point, counts, times: array::from_fn(|_| Histogram::of_times()) }
    }

    fn add(&self, method: usize, status: Option<StatusCode>) {
        let other = STATUSES.len() - 1;
        let status = status.as_ref().map_or("", StatusCode::as_str);
        let status = STATUSES[..other].binary_search(&status).unwrap_or(other);
        self.counts[method][status].fetch_add(1, Ordering::Relaxed);
    }

    /// Returns method, status and count where the count is not zero.
    pub(super) fn counts(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
        let of_method = |(method, counts): (&'static str, &[AtomicU64; STATUSES.len()])| {
            let counts = counts.each_ref().map(|count| count.load(Ordering::Relaxed));
            STATUSES.into_iter().zip(counts).map(move |(status, count)| (method, status, count))
        };
        METHODS.into_iter().zip(&self.counts).flat_map(of_method).filter(|(.., count)| *count > 0)
    }

    /// Returns the durations by method, where there are any.
    pub(super) fn times(&self) -> impl Iterator<Item = (&'static str, &Histogram)> {
        METHODS.into_iter().zip(&self.times).filter(|(_, times)| times.total().0 > 0)
    }
}

/// A request in progress. It is counted whatever its outcome, since abandoned requests are the slowest.
struct Exchange<'a> {
    counters: &'a RequestCounters,
    method: usize,
    is_poll: bool,
    start: Instant,
    /// `None` if the client disconnected before the response.
    status: Option<StatusCode>,
    /// `None` if requests are not logged.
    line: Option<Line>,
}

/// Response extension for oneM2M requests, so that traces and log lines can show the names of both standards.
#[derive(Clone, Debug)]
pub struct OneM2mOutcome {
    /// The resource that was retrieved or created.
    pub resource: Option<Path>,
    /// The response status code.
    pub code: u16,
}

/// Additional details of a request for its log line.
struct Line {
    path: String,
    peer: SocketAddr,
    trace: Option<Trace>,
    onem2m: Option<OneM2mOutcome>,
}

impl Line {
    fn new<B>(request: &Request<B>, peer: &Peer, trace: Option<Trace>) -> Option<Line> {
        let is_wanted = tracing::enabled!(target: LOG, tracing::Level::DEBUG);
        is_wanted.then(|| Line {
            path: request.uri().path().to_owned(),
            peer: peer.address,
            trace,
            onem2m: None,
        })
    }
}

impl Drop for Exchange<'_> {
    fn drop(&mut self) {
        self.counters.add(self.method, self.status);
        if !self.is_poll {
            self.counters.times[self.method].took(self.start.elapsed());
        }
        let Some(Line { path, peer, trace, onem2m }) = self.line.take() else { return };
        let resource = onem2m.as_ref().and_then(|outcome| outcome.resource.as_ref());
        tracing::debug!(
            target: LOG,
            method = METHODS[self.method],
            path,
            status = self.status.map_or(0, |status| status.as_u16()),
            rsc = onem2m.as_ref().map(|outcome| outcome.code),
            resource = resource.map(tracing::field::display),
            ri = resource.map(resource_id),
            ms = self.start.elapsed().as_millis() as u64,
            %peer,
            trace = trace.map(|trace| format!("{:032x}", trace.id)),
            "request completed"
        );
    }
}

/// Counts a service's responses, and passes them to the console's recorder.
pub struct CountingService<S> {
    /// The service whose responses are counted.
    pub service: S,
    pub(super) counters: Arc<RequestCounters>,
    pub(super) in_flight: Gauge,
    pub(super) recorder: Option<Arc<Recorder>>,
}

impl<S: Service> Service for CountingService<S> {
    fn call(&self, request: Request<Incoming>, peer: &Peer) -> impl Future<Output = Response> + Send {
        self.count(request, peer, |request| self.service.call(request, peer))
    }
}

impl<S> CountingService<S> {
    /// Calls `respond` with the request, and counts the response.
    pub async fn count<B, F: Future<Output = Response>>(
        &self,
        mut request: Request<B>,
        peer: &Peer,
        respond: impl FnOnce(Request<B>) -> F,
    ) -> Response {
        let method = method(request.method());
        // A poll lasts until a message arrives.
        let is_poll = matches!(request.uri().path().rsplit('/').next(), Some(channel::POLL | "pcu"));
        let _in_flight = GaugeGuard::of(&self.in_flight);
        let start = Instant::now();
        let step = self.step(METHODS[method], &request);
        let trace = step.as_ref().map(Step::trace);
        let line = Line::new(&request, peer, trace);
        let mut exchange = Exchange { counters: &self.counters, method, is_poll, start, status: None, line };
        let recording =
            self.recorder.as_ref().and_then(|recorder| Recording::begin(recorder, &mut request, peer));
        let response = banyan_trace::within(trace, respond(request)).await;
        if let Some(step) = step {
            end(step, &response);
        }
        if let Some(recording) = recording {
            recording.end(&response);
        }
        if let Some(line) = &mut exchange.line {
            line.onem2m = response.extensions().get().cloned();
        }
        exchange.status = Some(response.status());
        response
    }

    /// Starts the trace of a request, if it is traced.
    fn step<B>(&self, method: &'static str, request: &Request<B>) -> Option<Step> {
        let traceparent = request.headers().get("traceparent").and_then(|header| header.to_str().ok());
        let mut step = Step::first(Kind::Server, method, traceparent)?;
        step.note("http.request.method", method);
        step.note("url.path", request.uri().path().to_owned());
        step.note("banyan.reference_point", self.counters.point);
        Some(step)
    }
}

fn end(mut step: Step, response: &Response) {
    if let Some(OneM2mOutcome { resource, code }) = response.extensions().get() {
        step.note("onem2m.rsc", i64::from(*code));
        if let Some(resource) = resource {
            step.note("banyan.resource", resource.to_string());
            step.note("onem2m.ri", resource_id(resource));
        }
    }
    let status = response.status();
    step.note("http.response.status_code", i64::from(status.as_u16()));
    if status.is_server_error() {
        step.fail(status.to_string());
    }
}

/// Returns the index of a method in [`METHODS`].
fn method(method: &Method) -> usize {
    let other = METHODS.len() - 1;
    METHODS[..other].iter().position(|name| *name == method.as_str()).unwrap_or(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_methods_and_statuses_are_labeled_other() {
        let counters = RequestCounters::new("mIa");
        for (name, status) in [("GET", 200), ("GET", 200), ("BREW", 503), ("POST", 418), ("PUT", 299)] {
            let name = Method::from_bytes(name.as_bytes()).expect("a method");
            counters.add(method(&name), StatusCode::from_u16(status).ok());
        }
        let counts: Vec<_> = counters.counts().collect();
        let expected = [("GET", "200", 2), ("POST", "other", 1), ("PUT", "other", 1), ("other", "503", 1)];
        assert_eq!(counts, expected);
    }
}
