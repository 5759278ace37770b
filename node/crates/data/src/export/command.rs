//! Passes a window to a shell command. The rows are first written to a temporary file, so that the command never reads an
//! incomplete window.

use super::{Counts, ExportError, failed};
use crate::{answer::Answer, print::Output};
use std::{
    error::Error,
    fs::File,
    io::{BufRead, BufReader, Seek, Write},
};
use tokio::process::Command;

/// Runs the command, unless the window has no rows.
pub(super) async fn run(command: &str, format: Output, mut rows: Answer<'_>) -> Result<Counts, ExportError> {
    let buffering = "buffer the window in a temporary file";
    let mut file = tempfile::tempfile().map_err(|error| failed(buffering, error))?;
    while let Some(part) = rows.next().await? {
        file.write_all(&part).map_err(|error| failed(buffering, error))?;
    }
    let counts = count(&file, format).map_err(|error| failed(buffering, error))?;
    if counts.rows == 0 {
        return Ok(counts);
    }
    let running = || format!("run `{command}`");
    let status = Command::new("/bin/sh").args(["-c", command]).stdin(file).kill_on_drop(true).status().await;
    let status = status.map_err(|error| failed(running(), error))?;
    if status.success() { Ok(counts) } else { Err(failed(running(), status.to_string())) }
}

/// Counts the rows of a file, and rewinds it.
fn count(mut file: &File, format: Output) -> Result<Counts, Box<dyn Error + Send + Sync>> {
    let mut counts = Counts::default();
    let mut add =
        |is_gap: bool| counts = Counts { rows: counts.rows + 1, gaps: counts.gaps + u64::from(is_gap) };
    file.rewind()?;
    if format == Output::Csv {
        let mut table = csv::Reader::from_reader(file);
        let event = table.headers()?.iter().position(|column| column == "event");
        for row in table.records() {
            let row = row?;
            add(event.and_then(|event| row.get(event)) == Some("gap"));
        }
    } else {
        // Each row has its own line, and quotes within a JSON string are escaped.
        for line in BufReader::new(file).lines() {
            if let Some(row) = line?.strip_prefix('{') {
                add(row.contains(r#","event":"gap""#));
            }
        }
    }
    file.rewind()?;
    Ok(counts)
}
