//! Command output: a table for people, or JSON for scripts.

use crate::{
    CtlError,
    table::{or_dash, table},
};
use banyan_program::output;
use banyan_registry::show::csv_line;
use serde::Serialize;
use std::io;

/// Output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Output {
    /// Human-readable tables
    #[default]
    Table,
    /// One JSON document on standard output, with member and cluster IDs as 16 hexadecimal digits and times in the ETSI
    /// M2M format. `token create` prints only the token, unless `--out` names a file
    Json,
    /// CSV, for `device list` and `audit`
    Csv,
}

impl Output {
    /// Prints the result in the selected format.
    pub(crate) fn print(self, json: impl Serialize, table: impl FnOnce() -> String) -> Result<(), CtlError> {
        let text = match self {
            Output::Table | Output::Csv => table(),
            Output::Json => {
                let json = serde_json::to_string_pretty(&json).map_err(io::Error::from);
                json.map_err(CtlError::Print)? + "\n"
            }
        };
        output::print(text).map_err(CtlError::Print)
    }

    /// Like [`Output::print`], for a result that can also be CSV.
    pub(crate) fn print_rows(
        self,
        json: impl Serialize,
        header: &[&str],
        rows: Vec<Vec<String>>,
    ) -> Result<(), CtlError> {
        self.print(json, || {
            if self != Output::Csv {
                return table(
                    header,
                    rows.iter().map(|row| row.iter().map(|cell| or_dash(cell)).collect()).collect(),
                );
            }
            let header: Vec<String> = header.iter().map(|name| name.to_lowercase()).collect();
            [header].iter().chain(&rows).map(|row| csv_line(row.iter().map(String::as_str))).collect()
        })
    }
}
