//! MQTT 3.1.1 and 5 for an edge (docs/mqtt.md).
//!
//! [`config`] is the section `[mqtt]`. [`protocol`] is a connection as a state machine without I/O. `server` has the listeners and
//! sessions, and `metrics` their counters.
//!
//! This crate is internal: only the paths that `banyan-edge` and `banyan-binding` re-export are covered by the compatibility promise.

pub mod config;
mod metrics;
pub mod protocol;
mod server;

pub use server::MqttListeners;
