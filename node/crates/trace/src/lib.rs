//! Distributed request tracing: W3C Trace Context, exported with OTLP.
//!
//! The edge decides which requests are traced. A traced request carries a [`Trace`] from process to process, through
//! the Raft log and into the messages sent from the outbox; each component exports its own span ([`Step`]). For other
//! requests, nothing is created or sent.

pub use renamed::*;

mod context;
mod export;
mod renamed;
mod step;

pub use banyan_model::Trace;
pub use context::{current, during, within};
pub use export::{ExportGuard, StartError, start};
pub use step::{Kind, Step};
