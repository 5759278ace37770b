//! The data commands: `banyan ls`, `get`, `put`, `tail`, `rm`, `limits` and `export` call an edge over HTTP, like any application.
//!
//! In reading order: `address` parses resource addresses; `edge` sends requests; `answer` reads long responses and
//! `events` reads live streams; `print` writes the output. Each command has its own file.

mod address;
mod answer;
mod edge;
mod error;
mod events;
mod print;
mod selector;

mod export;
mod get;
mod import;
mod limits;
mod ls;
mod put;
mod rm;
mod tail;

pub use error::DataError;
pub use export::{Export, ExportError};

/// Items for the other crates of this workspace. The compatibility promise does not cover them.
#[doc(hidden)]
pub mod internal {
    pub use crate::limits::Limits;
}

use clap::Subcommand;
use futures_util::future::LocalBoxFuture;

/// The commands.
#[derive(Subcommand, Debug)]
pub enum Command {
    /// List applications, containers and their newest values
    ///
    /// Example: banyan ls meter
    Ls(ls::Ls),
    /// Print readings, or any other resource
    ///
    /// Example: banyan get meter/power --since 7d --every 1h -o csv
    ///
    /// Example: banyan get '+/energy' --every 1d --columns consumption --combine sum
    Get(get::Get),
    /// Store a value, or import a file from standard input
    ///
    /// Example: banyan put meter/power 21.5 --unit kW
    ///
    /// Example: banyan put meter/energy --zone Europe/Berlin < export.csv
    Put(put::Put),
    /// Print readings as they arrive, until Ctrl-C
    ///
    /// Example: banyan tail meter/power
    Tail(tail::Tail),
    /// Delete a resource and everything below it, or some readings of a container
    ///
    /// Example: banyan rm meter/power
    Rm(rm::Rm),
}

impl Command {
    /// Returns true if the output, including errors, is JSON.
    pub fn prints_json(&self) -> bool {
        let options = match self {
            Command::Ls(command) => &command.options,
            Command::Get(command) => &command.options,
            Command::Put(command) => &command.options,
            Command::Tail(command) => &command.options,
            Command::Rm(command) => &command.options,
        };
        matches!(options.output, print::Output::Json | print::Output::Jsonl)
    }
}

/// Runs a command and prints the result.
///
/// # Errors
/// [`DataError`].
pub fn run(command: Command) -> LocalBoxFuture<'static, Result<(), DataError>> {
    Box::pin(async move {
        let outcome = match command {
            Command::Ls(command) => command.run().await,
            Command::Get(command) => command.run().await,
            Command::Put(command) => command.run().await,
            Command::Tail(command) => command.run().await,
            Command::Rm(command) => command.run().await,
        };
        match outcome {
            // For example, after `| head -3`.
            Err(DataError::ReaderGone) => Ok(()),
            outcome => outcome,
        }
    })
}
