//! Prints the limits of containers page by page.

use super::NONE;
use crate::{
    DataError,
    print::{self, Output},
};
use banyan_codec::readings::csv_name;
use banyan_program::{output::note, table};
use serde::Serialize;

const HEADER: [&str; 6] = ["PATH", "KEEP", "COUNT", "COUNT_MAX", "SIZE", "SIZE_MAX"];

/// The limits of a container, and how much of them it uses.
#[derive(Clone, Serialize)]
pub(super) struct ContainerLimits {
    pub(super) path: String,
    pub(super) keep: Option<String>,
    pub(super) count: u64,
    pub(super) count_max: Option<u64>,
    pub(super) size: u64,
    pub(super) size_max: Option<u64>,
}

pub(super) struct Report {
    output: Output,
    is_empty: bool,
}

impl Report {
    pub(super) fn new(output: Output) -> Report {
        Report { output, is_empty: true }
    }

    pub(super) fn page(&mut self, rows: &[ContainerLimits]) -> Result<(), DataError> {
        if rows.is_empty() {
            return Ok(());
        }
        let is_first = std::mem::take(&mut self.is_empty);
        let json =
            rows.iter().map(|row| serde_json::to_string(row).expect("strings and numbers always serialize"));
        let text: String = match self.output {
            Output::Table => {
                let header = is_first.then(|| HEADER.map(str::to_owned).to_vec());
                table::columns(&header.into_iter().chain(rows.iter().map(cells)).collect::<Vec<_>>())
            }
            Output::Json => {
                format!("{}\n  {}", if is_first { "[" } else { "," }, json.collect::<Vec<_>>().join(",\n  "))
            }
            Output::Jsonl => json.map(|line| line + "\n").collect(),
            Output::Raw => rows.iter().map(|row| row.path.clone() + "\n").collect(),
            Output::Csv => return print::write(&csv(rows, is_first).map_err(DataError::Print)?),
        };
        print::write(text.as_bytes())
    }

    pub(super) fn finish(self) -> Result<(), DataError> {
        if self.output == Output::Json {
            return print::write(if self.is_empty { b"[]\n" } else { b"\n]\n" });
        }
        if self.is_empty {
            note("no container matches");
        }
        Ok(())
    }
}

fn cells(row: &ContainerLimits) -> Vec<String> {
    let or_none = |cell: Option<String>| cell.unwrap_or_else(|| NONE.to_owned());
    vec![
        print::plain(&row.path),
        or_none(row.keep.clone()),
        row.count.to_string(),
        or_none(row.count_max.map(|max| max.to_string())),
        table::bytes(row.size),
        or_none(row.size_max.map(table::bytes)),
    ]
}

fn csv(rows: &[ContainerLimits], has_header: bool) -> std::io::Result<Vec<u8>> {
    let mut table = csv::WriterBuilder::new().has_headers(has_header).from_writer(Vec::new());
    for row in rows {
        table.serialize(ContainerLimits { path: csv_name(&row.path), ..row.clone() })?;
    }
    table.into_inner().map_err(csv::IntoInnerError::into_error)
}
