//! The oneM2M API of an edge (docs/onem2m.md).
//!
//! [`config`] is the section `[onem2m]`, `server` handles requests and notifications, and `metrics` counts them. The JSON format is
//! in `banyan_codec::onem2m`, and the rules that nodes replicate are in `banyan-model`.
//!
//! This crate is internal: only the paths that `banyan-edge` re-exports are covered by the compatibility promise.

pub mod config;
mod metrics;
mod server;

pub use server::OneM2mApi;
