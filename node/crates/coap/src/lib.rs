//! CoAP over UDP, DTLS and TCP for an edge (docs/coap.md).
//!
//! [`config`] is the section `[coap]`. [`protocol`] has the messages, their transports and the mapping to HTTP. `server` has the
//! listeners and Observe, and `metrics` their counters. LwM2M shares the listeners as a [`Management`] protocol.
//!
//! This crate is internal: only the paths that `banyan-edge` and `banyan-binding` re-export are covered by the compatibility promise.

pub mod config;
mod metrics;
pub mod protocol;
mod server;

pub use server::{CoapListeners, IdleSessions, Management, ManagementServer, is_bootstrap_login};
