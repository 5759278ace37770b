//! The location of an error in a batch: `[3].t` or `line 4: time`.

use banyan_model::Refusal;
use std::fmt;

/// A location in a batch, formatted only when an error occurs.
#[derive(Clone, Copy)]
pub(super) enum Place<'a> {
    Top,
    Line(u64),
    Item(&'a Place<'a>, usize),
    Member(&'a Place<'a>, &'a str),
}

impl Place<'_> {
    /// Creates an error for the value at this location.
    pub(super) fn refuse(&self, reason: impl fmt::Display) -> Refusal {
        match self {
            Place::Top => Refusal::attribute("readings", reason),
            place => Refusal::attribute(&place.to_string(), reason),
        }
    }
}

impl fmt::Display for Place<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::Top => Ok(()),
            Place::Line(line) => write!(f, "line {line}"),
            Place::Item(list, at) => write!(f, "{list}[{at}]"),
            Place::Member(Place::Top, name) => f.write_str(name),
            Place::Member(line @ Place::Line(_), name) => write!(f, "{line}: {name}"),
            Place::Member(object, name) => write!(f, "{object}.{name}"),
        }
    }
}
