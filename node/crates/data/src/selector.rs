//! The argument that selects containers: one resource, or a pattern such as `+/energy`.

use crate::{address::Address, edge::Edge};
use banyan_model::query::fleet;

#[derive(Clone, Debug)]
pub(crate) enum Selector {
    Resource(Address),
    Pattern(String),
}

impl Selector {
    /// Parses a command-line argument.
    pub(crate) fn parse(typed: &str) -> Result<Selector, &'static str> {
        if !typed.split('/').any(|level| matches!(level, "+" | "#")) {
            return Address::parse(typed).map(Selector::Resource);
        }
        if fleet::is_pattern(typed) {
            Ok(Selector::Pattern(typed.to_owned()))
        } else {
            Err("must be a pattern in which + and # are whole levels and # is the last one, such as +/energy")
        }
    }

    /// Returns the path of the selected readings, with the given criteria as the query.
    pub(crate) fn readings<'c>(
        &self,
        edge: &Edge,
        criteria: impl IntoIterator<Item = (&'c str, Option<String>)>,
    ) -> String {
        match self {
            Selector::Resource(address) => edge.readings(address, criteria),
            Selector::Pattern(pattern) => edge.readings(
                &Address::of(&[]),
                [("container", Some(pattern.clone()))].into_iter().chain(criteria),
            ),
        }
    }
}
