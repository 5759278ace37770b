//! Metrics: counters, and the page that Prometheus scrapes.
//!
//! Each component owns its counters. They are atomics, so counting never makes one request wait for another. Names and
//! help texts are specified where a binary writes its [`Page`]; `docs/metrics.md` lists all metrics, and a test
//! compares it with the binaries.

pub use renamed::*;

mod counters;
mod histogram;
mod page;
mod program;
mod renamed;

pub use histogram::{Histogram, time_within};
pub use page::{Page, RenderedPage, by, write};
pub use program::{ProcessUsage, Program};
pub use prometheus_client::metrics::{counter::Counter, gauge::Gauge};
