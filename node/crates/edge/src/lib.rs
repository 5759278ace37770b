//! The edge: the tier that faces devices, applications and other SCLs. It identifies clients, forwards their requests to the
//! cluster and delivers notifications. It holds no state that could be lost, so any edge can serve any request.
//!
//! This crate assembles an edge from `banyan-edge-core` and the protocol crates. [`config`] has the settings, and
//! [`run`] starts and stops the parts. The ETSI M2M listeners are here: `web` for applications, `mid` for other SCLs,
//! `operator` for operators.
//!
//! The edge makes no decision about the tree, and does not link Raft, actors or storage.

pub mod config;
pub mod open_files;
pub mod program;

mod arguments;
mod cluster_time;
mod mid;
mod operator;
mod polled;
mod run;
mod web;

pub use arguments::Arguments;
pub use banyan_edge_core::{inbound::StartError, metrics::Metrics};
pub use config::{Config, ConfigError};
pub use run::{Addresses, Edge, run};

/// Items for Banyan's other crates, which may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::{config::sample::sample_tables, polled::PolledHandler};
}

// Released paths of modules that are now in other crates.
pub use banyan_http::ready;
#[doc(hidden)]
pub use banyan_program::{core_dumps as dumps, log_filter, log_lines as lines, setting_hint as misspelt};
