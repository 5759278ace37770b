//! The query parameters of a request. One that no step has taken is rejected, so that a typing error selects nothing.

use super::{Failure, bad};
use std::fmt::Display;

pub(super) struct Query(Vec<(String, String)>);

impl Query {
    pub(super) fn parse(text: &str) -> Query {
        Query(form_urlencoded::parse(text.as_bytes()).into_owned().collect())
    }

    /// Takes all values of a parameter.
    pub(super) fn all(&mut self, name: &str) -> Vec<String> {
        self.0.extract_if(.., |(known, _)| known == name).map(|(_, value)| value).collect()
    }

    /// Takes all values of a parameter, and parses them.
    pub(super) fn parsed<T, E: Display>(
        &mut self,
        name: &str,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> Result<Vec<T>, Failure> {
        self.all(name).iter().map(|text| parse(text).map_err(|why| bad(format!("{name}: {why}")))).collect()
    }

    /// Takes a parameter that may be given once.
    pub(super) fn one<T, E: Display>(
        &mut self,
        name: &str,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Failure> {
        let mut values = self.parsed(name, parse)?;
        if values.len() > 1 { Err(bad(format!("{name}: given twice"))) } else { Ok(values.pop()) }
    }

    pub(super) fn text(&mut self, name: &str) -> Result<Option<String>, Failure> {
        self.one(name, str::parse::<String>)
    }

    pub(super) fn flag(&mut self, name: &str) -> Result<bool, Failure> {
        Ok(self.one(name, |text| if text.is_empty() { Ok(true) } else { text.parse() })?.unwrap_or_default())
    }

    pub(super) fn finish(self) -> Result<(), Failure> {
        self.0
            .first()
            .map_or(Ok(()), |(name, _)| Err(bad(format!("{name}: unknown parameter (docs/fleet-api.md)"))))
    }
}
