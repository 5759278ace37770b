//! The library of the `banyan` binary, which assembles cluster members, edges and gateways.
//!
//! [`roles`] starts a node, a gateway, or everything in one process for development. [`gateway`] has the parts that only a GSCL
//! needs, [`config`] the settings, and [`manual`] writes man pages. A node's own code is in the crate `banyan-member`.

pub mod config;
pub mod gateway;
pub mod manual;
mod renamed;
pub mod roles;

// Released paths of modules that are now in `banyan-member`.
pub use banyan_member::{
    admin, clock, delivery, directory, handover, request, rpc, security, subtree, telemetry,
};
