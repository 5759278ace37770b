//! Command output: a table for people, or JSON for scripts.

use crate::CtlError;
use banyan_program::output;
use serde::Serialize;
use std::io;

/// Output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Output {
    /// Human-readable tables
    #[default]
    Table,
    /// One JSON document on standard output, with member and cluster IDs as 16 hexadecimal digits and times in the ETSI
    /// M2M format
    Json,
}

impl Output {
    /// Prints the result in the selected format.
    pub(crate) fn print(self, json: impl Serialize, table: impl FnOnce() -> String) -> Result<(), CtlError> {
        let text = match self {
            Output::Table => table(),
            Output::Json => {
                let json = serde_json::to_string_pretty(&json).map_err(io::Error::from);
                json.map_err(CtlError::Print)? + "\n"
            }
        };
        output::print(text).map_err(CtlError::Print)
    }
}
