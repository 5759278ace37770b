//! MQTT 3.1, 3.1.1 and 5 for an edge (docs/mqtt.md).
//!
//! [`config`] is the section `[mqtt]`. [`protocol`] decodes and encodes packets without I/O, and [`topics`] maps topics to
//! containers. `server` has the listeners and sessions, and `metrics` their counters.
//!
//! This crate is internal: only the paths that `banyan-edge` and `banyan-binding` re-export are covered by the compatibility promise.

pub mod config;
mod metrics;
pub mod protocol;
mod server;
pub mod topics;

pub use server::MqttListeners;
