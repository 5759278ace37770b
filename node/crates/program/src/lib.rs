//! Utilities that all Banyan binaries share, one per module.
//!
//! In reading order:
//!
//! - [`core_dumps`] and [`open_files`] set process limits, and [`signals`] handles shutdown signals.
//! - [`log_filter`] selects log events, and [`log_lines`] writes them.
//! - [`output`] and [`table`] format the output of interactive commands.
//! - [`error_chain`] and [`setting_hint`] format error messages, and [`exit_reason`] prints the fatal error.
//! - [`backoff`] computes retry delays, and [`clock`] reads the wall clock.
//! - [`settings`] reads a file and the environment, [`settings_sample`] writes such a file, and [`tls_files`] has
//!   settings that several binaries share.
//! - [`machine`] describes the host, and [`version!`] identifies the build.
//!
//! This crate depends on no other crate of the project, so any of them may use it. It does not know any binary's
//! settings.

pub mod core_dumps;
pub mod open_files;

pub mod signals;

pub mod log_filter;
pub mod log_lines;
pub mod output;
pub mod table;

pub mod error_chain;
pub mod exit_reason;
pub mod setting_hint;
mod setting_units;
#[doc(hidden)]
pub mod setting_variables;
pub mod settings;
pub mod settings_file;
pub mod settings_sample;
pub mod tls_files;

pub mod backoff;
#[doc(hidden)]
pub mod batching;
pub mod clock;
mod confirmed_clock;
#[doc(hidden)]
pub mod internal;
mod large_work;
pub mod machine;
mod query_threads;
#[doc(hidden)]
pub mod rarely;

mod renamed;
mod version;
