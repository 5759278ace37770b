//! Device management for an edge: TR-069, OMA DM and LwM2M (docs/device-management.md).
//!
//! [`config`] defines the `[devices]` section. `server` has the HTTP listeners that `tr069` and `oma_dm` share; `lwm2m`
//! uses the CoAP listeners. `common` authenticates devices and connects their sessions to the resource tree, and
//! `metrics` counts them. The message formats, without I/O, are in `banyan-management`.
//!
//! This crate is internal: only the paths that `banyan-edge` re-exports are covered by the compatibility promise.

mod common;
pub mod config;
mod lwm2m;
mod metrics;
mod oma_dm;
mod server;
mod tr069;

pub use server::DeviceListeners;
