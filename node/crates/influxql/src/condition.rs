//! Conditions on the tags and fields of a point.

use crate::{Error, database::Tags, syntax::Key, value::Value};
use regex_lite::{Regex, RegexBuilder};
use std::{cmp::Ordering, collections::BTreeSet};

/// Maximum size of a compiled regular expression, in bytes.
const REGEX_BYTES_MAX: usize = 64 << 10;

#[derive(Debug)]
pub(crate) enum Condition {
    All(Vec<Condition>),
    Any(Vec<Condition>),
    Test(Key, Test),
}

#[derive(Debug)]
pub(crate) enum Test {
    /// The value is text, and matches or else does not match.
    Text(Matcher, bool),
    Bool(bool),
    /// The value compares to the number in one of these ways.
    Number(&'static [Ordering], f64),
}

#[derive(Debug)]
pub(crate) enum Matcher {
    OneOf(BTreeSet<String>),
    Regex(Regex),
    Everything,
}

impl Condition {
    /// Returns the result for a point. `field` returns the value of one of its fields.
    pub(crate) fn holds<'v>(&self, tags: &Tags, field: &impl Fn(&str) -> Option<&'v Value>) -> bool {
        match self {
            Condition::All(all) => all.iter().all(|condition| condition.holds(tags, field)),
            Condition::Any(any) => any.iter().any(|condition| condition.holds(tags, field)),
            Condition::Test(key, test) => match tags.get(&key.name).filter(|_| key.may_be_tag) {
                Some(tag) => test.holds_for_text(tag),
                None => match field(&key.name).filter(|_| key.may_be_field) {
                    Some(value) => test.holds_for(value),
                    // A missing tag is empty.
                    None => key.may_be_tag && test.holds_for_text(""),
                },
            },
        }
    }

    /// Returns the result for all points of a series, or `None` if it may depend on their fields.
    pub(crate) fn holds_for_series(&self, tags: &Tags) -> Option<bool> {
        let (parts, decisive) = match self {
            Condition::All(all) => (all, false),
            Condition::Any(any) => (any, true),
            Condition::Test(key, _) => {
                let is_tag = key.may_be_tag && (!key.may_be_field || tags.contains_key(&key.name));
                return is_tag.then(|| self.holds(tags, &|_| None));
            }
        };
        let mut result = Some(!decisive);
        for part in parts {
            match part.holds_for_series(tags) {
                Some(own) if own == decisive => return Some(decisive),
                Some(_) => {}
                None => result = None,
            }
        }
        result
    }

    /// Calls `visit` with the key and the test of each comparison.
    pub(crate) fn visit<'c>(&'c self, visit: &mut impl FnMut(&'c Key, &'c Test)) {
        match self {
            Condition::All(parts) | Condition::Any(parts) => parts.iter().for_each(|part| part.visit(visit)),
            Condition::Test(key, test) => visit(key, test),
        }
    }

    /// Returns the values of a tag without which the condition cannot hold, if it has such a list.
    pub(crate) fn required_values(&self, tag: &str) -> Option<BTreeSet<&str>> {
        match self {
            Condition::All(all) => all.iter().find_map(|part| part.required_values(tag)),
            Condition::Any(any) => {
                let lists = any.iter().map(|part| part.required_values(tag)).collect::<Option<Vec<_>>>()?;
                Some(lists.into_iter().flatten().collect())
            }
            Condition::Test(key, Test::Text(matcher, true)) if key.may_be_tag && key.name == tag => {
                Some(matcher.names()?.collect())
            }
            Condition::Test(..) => None,
        }
    }
}

impl Test {
    pub(crate) fn holds_for_text(&self, text: &str) -> bool {
        matches!(self, Test::Text(matcher, expected) if matcher.matches(text) == *expected)
    }

    fn holds_for(&self, value: &Value) -> bool {
        match (self, value) {
            (Test::Number(orders, bound), value) => value
                .number()
                .and_then(|number| number.partial_cmp(bound))
                .is_some_and(|order| orders.contains(&order)),
            (Test::Bool(expected), Value::Bool(value)) => expected == value,
            (_, Value::Text(text)) => self.holds_for_text(text),
            _ => false,
        }
    }
}

impl Matcher {
    pub(crate) fn name(name: String) -> Matcher {
        Matcher::OneOf([name].into())
    }

    /// Compiles a regular expression. Grafana sends the values of a variable as `^(a|b)$`, which becomes a list.
    pub(crate) fn regex(pattern: &str) -> Result<Matcher, Error> {
        if let Some(names) = alternatives(pattern) {
            return Ok(Matcher::OneOf(names));
        }
        let regex = RegexBuilder::new(pattern).size_limit(REGEX_BYTES_MAX).build();
        regex
            .map(Matcher::Regex)
            .map_err(|error| Error::invalid(format!("invalid regular expression: {error}")))
    }

    pub(crate) fn matches(&self, text: &str) -> bool {
        match self {
            Matcher::OneOf(names) => names.contains(text),
            Matcher::Regex(regex) => regex.is_match(text),
            Matcher::Everything => true,
        }
    }

    /// Returns all texts that match, if they are known.
    pub(crate) fn names(&self) -> Option<impl Iterator<Item = &str>> {
        let Matcher::OneOf(names) = self else { return None };
        Some(names.iter().map(String::as_str))
    }
}

fn alternatives(pattern: &str) -> Option<BTreeSet<String>> {
    let inner = pattern.strip_prefix('^')?.strip_suffix('$')?;
    let list = inner.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
    let mut characters = list.unwrap_or(inner).chars();
    let (mut names, mut name) = (BTreeSet::new(), String::new());
    while let Some(character) = characters.next() {
        match character {
            '\\' => name.push(characters.next().filter(char::is_ascii_punctuation)?),
            '|' if list.is_some() => _ = names.insert(std::mem::take(&mut name)),
            special if r".+*?()|[]{}^$".contains(special) => return None,
            literal => name.push(literal),
        }
    }
    names.insert(name);
    Some(names)
}
