//! The location of an error in a batch: `[3].t` or `line 4: time`.

use banyan_model::Refusal;
use std::fmt;

/// A location in a batch, formatted only when an error occurs.
#[derive(Clone, Copy)]
pub(super) enum ErrorLocation<'a> {
    Top,
    Line(u64),
    Item(&'a ErrorLocation<'a>, usize),
    Member(&'a ErrorLocation<'a>, &'a str),
}

impl ErrorLocation<'_> {
    /// Creates an error for the value at this location.
    pub(super) fn reject(&self, reason: impl fmt::Display) -> Refusal {
        match self {
            ErrorLocation::Top => Refusal::attribute("readings", reason),
            place => Refusal::attribute(&place.to_string(), reason),
        }
    }
}

impl fmt::Display for ErrorLocation<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ErrorLocation::Top => Ok(()),
            ErrorLocation::Line(line) => write!(f, "line {line}"),
            ErrorLocation::Item(list, at) => write!(f, "{list}[{at}]"),
            ErrorLocation::Member(ErrorLocation::Top, name) => f.write_str(name),
            ErrorLocation::Member(line @ ErrorLocation::Line(_), name) => write!(f, "{line}: {name}"),
            ErrorLocation::Member(object, name) => write!(f, "{object}.{name}"),
        }
    }
}
