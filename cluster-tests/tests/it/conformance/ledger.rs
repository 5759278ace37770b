//! Cases that are known to fail: `not_yet.txt`, with one line for each case and its reason.
//!
//! Such a case runs like any other and may fail; when it passes, its line must be removed, so that the list only
//! shrinks.

use std::collections::BTreeMap;
use std::path::Path;

/// Returns the cases with their reasons.
///
/// # Panics
/// A line does not have the form `<case>: <reason>`.
pub(crate) fn not_yet() -> BTreeMap<String, String> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/conformance/not_yet.txt");
    let text = std::fs::read_to_string(file).expect("not_yet.txt exists");
    text.lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(|line| {
            let (case, reason) = line.split_once(" -- ").unwrap_or_else(|| panic!("no reason: {line}"));
            (case.trim().to_owned(), reason.trim().to_owned())
        })
        .collect()
}
