//! One span of a trace.

use crate::export;
use banyan_model::Trace;
use opentelemetry::{
    KeyValue, SpanId, TraceFlags, TraceId, Value,
    trace::{SpanContext, SpanKind, Status, TraceState},
};
use opentelemetry_sdk::trace::SpanData;
use std::time::{Duration, Instant, SystemTime};

/// The span kind: how a span relates to other processes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Handles a request from another process.
    Server,
    /// Sends a request to another process.
    Client,
    /// Internal work.
    Own,
}

/// A span in progress; it is exported when dropped.
#[derive(Debug)]
pub struct Step {
    trace: Trace,
    parent: Option<u64>,
    kind: Kind,
    name: &'static str,
    began: SystemTime,
    notes: Vec<KeyValue>,
    failure: Option<String>,
}

impl Step {
    /// Starts the first span of an external request, continuing its `traceparent` header if there is one. Returns
    /// `None` if the request is not sampled.
    pub fn first(kind: Kind, name: &'static str, traceparent: Option<&str>) -> Option<Step> {
        if !export::is_on() {
            return None;
        }
        let parent = traceparent.and_then(|header| header.parse::<Trace>().ok());
        let id = export::sampled_id(parent.map(|trace| trace.id))?;
        Some(Step::new(id, parent.map(|trace| trace.step), kind, name))
    }

    /// Starts a child span. Returns `None` if there is no trace, or if this process exports no traces.
    pub fn of(trace: Option<Trace>, kind: Kind, name: &'static str) -> Option<Step> {
        let trace = trace.filter(|_| export::is_on())?;
        Some(Step::new(trace.id, Some(trace.step), kind, name))
    }

    /// Exports a finished span that started at `began`.
    pub fn since(trace: Option<Trace>, name: &'static str, began: Instant) {
        if let Some(mut step) = Step::of(trace, Kind::Own, name) {
            step.began = ago(began.elapsed());
        }
    }

    fn new(id: u128, parent: Option<u64>, kind: Kind, name: &'static str) -> Step {
        let trace = Trace { id, step: rand::random_range(1..=u64::MAX) };
        Step { trace, parent, kind, name, began: SystemTime::now(), notes: Vec::new(), failure: None }
    }

    /// Returns the trace context to propagate to everything that this span causes.
    pub fn trace(&self) -> Trace {
        self.trace
    }

    /// Adds an attribute, named after OpenTelemetry's conventions if they have one for it.
    pub fn note(&mut self, name: &'static str, value: impl Into<Value>) {
        self.notes.push(KeyValue::new(name, value));
    }

    /// Marks the span as failed.
    pub fn fail(&mut self, why: impl Into<String>) {
        self.failure = Some(why.into());
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        let Trace { id, step } = self.trace;
        let span = |step: u64| SpanId::from_bytes(step.to_be_bytes());
        let place = SpanContext::new(
            TraceId::from_bytes(id.to_be_bytes()),
            span(step),
            TraceFlags::SAMPLED,
            false,
            TraceState::default(),
        );
        export::write(SpanData {
            span_context: place,
            parent_span_id: self.parent.map_or(SpanId::INVALID, span),
            parent_span_is_remote: self.kind == Kind::Server,
            span_kind: match self.kind {
                Kind::Server => SpanKind::Server,
                Kind::Client => SpanKind::Client,
                Kind::Own => SpanKind::Internal,
            },
            name: self.name.into(),
            start_time: self.began,
            end_time: SystemTime::now(),
            attributes: std::mem::take(&mut self.notes),
            dropped_attributes_count: 0,
            events: Default::default(),
            links: Default::default(),
            status: self.failure.take().map_or(Status::Unset, Status::error),
            instrumentation_scope: Default::default(),
        });
    }
}

fn ago(elapsed: Duration) -> SystemTime {
    let now = SystemTime::now();
    now.checked_sub(elapsed).unwrap_or(now)
}
