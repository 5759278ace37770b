//! Keeps Excel from converting text such as `007` or `12E3` to a number, or `1/2` to a date.
//!
//! These cells need no apostrophe in ordinary CSV, so the Excel format adds and removes it in a separate step.

use super::table::MARK;

/// Number of digits that Excel keeps.
const DIGITS_MAX: usize = 15;

/// Adds an apostrophe to a CSV cell if needed. `is_plain` returns true for text that ordinary CSV does not escape.
pub(super) fn escaped(cell: String, is_plain: impl Fn(&str) -> bool) -> String {
    if is_converted(&cell, is_plain) { format!("{MARK}{cell}") } else { cell }
}

/// Reverses [`escaped`].
pub(super) fn unescaped(cell: &str, is_plain: impl Fn(&str) -> bool) -> &str {
    cell.strip_prefix(MARK).filter(|rest| is_converted(rest, is_plain)).unwrap_or(cell)
}

/// Returns true for an integer whose last digits Excel would replace with zeros, such as the number of a meter.
pub(super) fn is_rounded(number: &str) -> bool {
    number.len() > DIGITS_MAX && number.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_converted(cell: &str, is_plain: impl Fn(&str) -> bool) -> bool {
    let text = cell.trim_start_matches(MARK);
    text.starts_with(|first: char| first.is_ascii_digit())
        && text.bytes().all(|byte| byte.is_ascii_digit() || b".,:/-+eE%".contains(&byte))
        && is_plain(text)
}
