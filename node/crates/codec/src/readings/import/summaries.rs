//! Recognizes Banyan's own summaries, which are imported as readings such as `power.mean`.

use crate::readings::writer::SUMMARY;

/// The columns that a query can add.
const ADDED: [&str; 7] = ["first", "sum", "increase", "resets", "consumption", "estimated", "containers"];

/// Returns true if the columns, apart from the time, are those of a summary.
pub(super) fn has_columns<'a>(names: impl Iterator<Item = &'a str> + Clone) -> bool {
    ["mean", "last", "count"].iter().all(|required| names.clone().any(|name| name == *required))
        && names.into_iter().all(|name| SUMMARY.contains(&name) || ADDED.contains(&name))
}

/// Returns true if the values of a column have the unit of the readings.
pub(super) fn has_unit(column: &str) -> bool {
    !matches!(column, "count" | "resets" | "estimated" | "containers")
}
