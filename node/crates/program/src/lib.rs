//! Jobs that all programs of Banyan share, one in each module.
//!
//! In reading order: [`core_dumps`] and [`open_files`] set limits of the process, and [`signals`] end it;
//! [`log_filter`] chooses the events of the log, and [`log_lines`] writes them; [`output`] and [`table`] are for
//! commands that somebody has typed; [`error_chain`] and [`setting_hint`] complete the texts of errors, and [`exit_reason`] prints the last one;
//! [`backoff`] has the pauses between attempts, and [`clock`] the time of day; [`settings`] reads a file and the environment, [`settings_sample`] writes such
//! a file, and [`tls_files`] are settings that several programs have; [`machine`] knows the machine, and [`version!`] says
//! which build a program is.
//!
//! The crate uses no other crate of the project, so any of them may use it, and it knows the settings of no program.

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
pub mod clock;
pub mod machine;

mod renamed;
mod version;
