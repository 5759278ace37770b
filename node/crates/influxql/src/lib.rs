//! The InfluxQL that Grafana's query builder sends, without I/O (docs/decisions/0139). This crate is internal.
//!
//! [`parse`] returns the statements of a query. An [`Execution`] names the fleet queries that a statement needs, takes their
//! rows, and writes its result into a [`Response`]. On a node, a [`PartialExecution`] aggregates containers for it.

mod budget;
mod condition;
mod database;
mod execution;
mod parser;
mod partial;
mod response;
mod select;
mod show;
mod syntax;
mod value;

pub use budget::Budget;
pub use database::{CONTAINER_DEFAULT, Database};
pub use execution::{Execution, Scan, ScanKind};
pub use parser::parse;
pub use partial::{PartialExecution, StatementSource};
pub use response::{Epoch, Response};
pub use syntax::Statement;

/// Why a query or one of its statements has no result.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// The text names the cause.
    #[error("{0}")]
    Invalid(String),
    /// The server cannot spare the memory now.
    #[error("out of memory")]
    Exhausted,
}

impl Error {
    fn invalid(reason: impl Into<String>) -> Error {
        Error::Invalid(reason.into())
    }

    fn unsupported(what: impl std::fmt::Display) -> Error {
        Error::Invalid(format!("{what} is not supported"))
    }
}
