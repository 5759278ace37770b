//! Prints Markdown tables row by row, and collects the failures that their cells contain.

use super::failure::Failure;
use super::turns::Cost;

/// The failures of a run.
#[derive(Debug, Default)]
pub(super) struct Report {
    failures: Vec<String>,
}

impl Report {
    /// Returns the cell for a failure, and records the failure. `subject` names the server and the load.
    pub(super) fn failure(&mut self, subject: &str, failure: &Failure) -> String {
        let line = format!("{subject}: {failure}");
        // A server that has failed appears in every remaining row of its load.
        if !self.failures.contains(&line) {
            self.failures.push(line);
        }
        match failure {
            Failure::TimedOut { .. } => "timed out".to_owned(),
            Failure::Failed(_) => "failed".to_owned(),
        }
    }

    /// Returns the cell for a cost or for the failure to measure it.
    pub(super) fn cost(&mut self, subject: &str, cost: &Result<Cost, Failure>) -> String {
        match cost {
            Ok(Cost { median, min, max }) => format!("{median:.1} µs ({min:.1} to {max:.1})"),
            Err(failure) => self.failure(subject, failure),
        }
    }

    /// Returns an error that lists the failures, if there are any.
    pub(super) fn into_result(self) -> Result<(), String> {
        if self.failures.is_empty() {
            return Ok(());
        }
        Err(format!("some servers did not complete their loads:\n{}", self.failures.join("\n")))
    }
}

/// Returns the cell for the ratio of two medians, with the goal if one applies.
pub(super) fn ratio(cost: &Result<Cost, Failure>, base: &Result<Cost, Failure>, goal: Option<f64>) -> String {
    let ratio = match (cost, base) {
        (Ok(cost), Ok(base)) if base.median > 0.0 => cost.median / base.median,
        _ => return "-".to_owned(),
    };
    match goal {
        Some(goal) => {
            format!("{ratio:.2} (goal {goal:.1}: {})", if ratio <= goal { "met" } else { "missed" })
        }
        None => format!("{ratio:.2}"),
    }
}

/// Starts a table.
pub(super) fn print_header(titles: &[String]) {
    println!();
    print_row(titles);
    println!("|{}", " --- |".repeat(titles.len()));
}

/// Prints a row of the current table.
pub(super) fn print_row(cells: &[String]) {
    println!("| {} |", cells.join(" | "));
}
