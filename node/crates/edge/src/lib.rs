//! The mId/mIa tier, which faces the outside. It terminates HTTP, identifies requesters, forwards primitives to the
//! cluster and delivers notifications. It holds no state that could be lost: any edge can answer any request, and more
//! edges carry more load.
//!
//! In reading order: [`config`] has the settings, [`run`] starts and stops the parts, `inbound` has a folder for each kind
//! of peer that comes in, `guard` has the checks that they share, `cluster` passes their requests on, and `outbound` does what nodes want to have done outside.
//!
//! The edge makes no decision about the tree, and does not link Raft, actors or storage.

pub mod config;
pub mod open_files;
pub mod program;
pub mod ready;

mod arguments;
mod cluster;
mod guard;
mod inbound;
mod metrics;
mod outbound;
mod run;

pub use arguments::Arguments;
/// Earlier paths of modules that all programs share.
#[doc(hidden)]
pub use banyan_program::{core_dumps as dumps, log_filter, log_lines as lines, setting_hint as misspelt};
pub use config::{Config, ConfigError};
pub use inbound::StartError;
pub use metrics::Metrics;
pub use run::{Addresses, Edge, run};
