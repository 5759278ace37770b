//! Filter criteria (docs/standard/onem2m/requests.md 6): conditions on a resource, its parent or one of its children.

mod labels;
mod named;

use super::{
    generic,
    shown::{self, ShownResource},
    types::{Shape, TYPES},
};
use crate::{Refusal, StatusCode, Timestamp, Value};
use labels::LabelTest;

/// Maximum number of values in all conditions.
const VALUES_MAX: usize = 64;
/// Attributes that every resource has.
const UNIVERSAL: [&str; 5] = ["rn", "ri", "pi", "ty", "aei"];
/// Range conditions: the parameter, the attribute, and whether the value is an inclusive lower bound (true) or an
/// exclusive upper bound (false).
const BOUNDS: [(&str, &str, bool); 10] = [
    ("cra", "ct", true),
    ("crb", "ct", false),
    ("ms", "lt", true),
    ("us", "lt", false),
    ("exa", "et", true),
    ("exb", "et", false),
    ("stb", "st", true),
    ("sts", "st", false),
    ("sza", "cs", true),
    ("szb", "cs", false),
];
/// Conditions on a parent or child that have their own parameter name.
const RELATIVES: [(&str, Subject, &str); 4] = [
    ("clbl", Subject::Child, "lbl"),
    ("chty", Subject::Child, "ty"),
    ("palb", Subject::Parent, "lbl"),
    ("pty", Subject::Parent, "ty"),
];
/// Parameters that name no attribute.
const OPTIONS: [&str; 8] = ["fu", "fo", "lvl", "lim", "ofst", "la", "lbq", "cty"];
/// Conditions of the standard that are not implemented.
const UNSUPPORTED: [&str; 6] = ["cfs", "cfq", "smf", "gmty", "geom", "gsf"];

/// Selects resources.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Filter {
    parameters: Vec<(String, String)>,
    conditions: Vec<Condition>,
    /// True if one condition is enough (`fo=2`).
    is_any: bool,
    /// True if DISCOVER permission is required (`fu=1`); otherwise READ is required.
    pub is_discovery: bool,
    /// `lvl`: maximum depth below the target.
    pub levels_max: Option<usize>,
    /// `lim`
    pub results_max: Option<usize>,
    /// Number of results to skip: `ofst` minus one.
    pub skipped: usize,
    /// `la`: only this many of the newest instances of each container are considered.
    pub newest: Option<u64>,
}

/// The resource that a condition is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Subject {
    /// The resource itself.
    Own,
    /// Its parent.
    Parent,
    /// Any of its children.
    Child,
}

#[derive(Clone, PartialEq, Debug)]
struct Condition {
    subject: Subject,
    attribute: String,
    test: Test,
}

#[derive(Clone, PartialEq, Debug)]
enum Test {
    /// One of these values, in which `*` matches any characters. Labels are compared literally.
    AnyOf(Vec<String>),
    From(i64),
    Below(i64),
    Labels(LabelTest),
}

impl Filter {
    /// Parses the parameters of a request. A parameter with several values appears once for each value.
    ///
    /// # Errors
    /// The error names the invalid parameter.
    pub fn new(parameters: Vec<(String, String)>) -> Result<Filter, Refusal> {
        if parameters.len() > VALUES_MAX {
            return Err(Refusal::attribute("fc", format_args!("more than {VALUES_MAX} conditions")));
        }
        let mut filter = Filter::default();
        for (name, value) in &parameters {
            filter.read(name, value)?;
        }
        Ok(Filter { parameters, ..filter })
    }

    /// Returns true for a filter criterion of the standard, and for a condition on an attribute of the storage layout.
    pub fn is_parameter(name: &str) -> bool {
        OPTIONS.contains(&name)
            || UNSUPPORTED.contains(&name)
            || BOUNDS.iter().any(|(known, ..)| *known == name)
            || subject_of(name).is_ok()
    }

    /// Returns the parameters from which the filter was built.
    pub fn parameters(&self) -> &[(String, String)] {
        &self.parameters
    }

    /// Returns the values that the filter allows for an attribute in every result; `None` if the attribute is
    /// unconstrained.
    pub fn demanded(&self, attribute: &str) -> Option<&[String]> {
        match self.demanded_test(attribute, |test| matches!(test, Test::AnyOf(_)))? {
            Test::AnyOf(values) => Some(values),
            _ => None,
        }
    }

    /// Returns true if a condition is about this attribute.
    pub(crate) fn tests(&self, attribute: &str) -> bool {
        self.conditions.iter().any(|condition| condition.attribute == attribute)
    }

    /// Returns the inclusive lower bound and the exclusive upper bound on the creation time of results.
    pub fn creation_times(&self) -> (Option<Timestamp>, Option<Timestamp>) {
        let bound = |is_it: fn(&Test) -> bool| match self.demanded_test("ct", is_it)? {
            Test::From(at) | Test::Below(at) => Some(Timestamp(*at)),
            _ => None,
        };
        (bound(|test| matches!(test, Test::From(_))), bound(|test| matches!(test, Test::Below(_))))
    }

    /// Returns true if a resource matches. `relatives` is called only for conditions on them.
    ///
    /// # Errors
    /// Propagates errors from `relatives`.
    pub fn matches<E>(
        &self,
        resource: &ShownResource,
        mut relatives: impl FnMut(Subject) -> Result<Vec<ShownResource>, E>,
    ) -> Result<bool, E> {
        for condition in &self.conditions {
            let holds = match condition.subject {
                Subject::Own => condition.holds(resource),
                subject => relatives(subject)?.iter().any(|relative| condition.holds(relative)),
            };
            if holds == self.is_any {
                return Ok(holds);
            }
        }
        Ok(!self.is_any || self.conditions.is_empty())
    }

    /// Returns true if a resource matches; conditions on its relatives evaluate to false.
    pub fn matches_alone(&self, resource: &ShownResource) -> bool {
        let Ok(matches) = self.matches::<std::convert::Infallible>(resource, |_| Ok(Vec::new()));
        matches
    }

    fn demanded_test(&self, attribute: &str, is_it: impl Fn(&Test) -> bool) -> Option<&Test> {
        let mut own = self.conditions.iter().filter(|condition| condition.subject == Subject::Own);
        let condition = own.find(|condition| condition.attribute == attribute && is_it(&condition.test))?;
        (!self.is_any || self.conditions.len() == 1).then_some(&condition.test)
    }

    fn read(&mut self, name: &str, value: &str) -> Result<(), Refusal> {
        let wrong = |expected: &str| {
            Refusal::attribute(name, format_args!("invalid value {value:?}; expected {expected}"))
        };
        let count = || value.parse::<u32>().map_err(|_| wrong("a non-negative integer"));
        match (name, value) {
            ("fu", "1" | "2") => self.is_discovery = value == "1",
            ("fo", "1" | "2") => self.is_any = value == "2",
            ("fu" | "fo", _) => return Err(wrong("1 or 2")),
            ("lvl", _) => self.levels_max = Some(count()? as usize),
            ("lim", _) => self.results_max = Some(count()? as usize),
            ("ofst", _) => self.skipped = count()?.saturating_sub(1) as usize,
            ("la", _) => self.newest = Some(count()?.into()),
            ("lbq", _) => {
                let test =
                    LabelTest::parse(value).ok_or_else(|| wrong("an expression such as `color EQ red`"))?;
                self.add(Subject::Own, "lbl", Test::Labels(test));
            }
            ("cty", _) => self.add_value(Subject::Own, "cty", value),
            _ if UNSUPPORTED.contains(&name) => {
                return Err(Refusal::new(StatusCode::NotImplemented, format!("{name}: not implemented")));
            }
            _ => match BOUNDS.iter().find(|(known, ..)| *known == name) {
                Some((_, attribute, is_least)) => {
                    let bound = match *attribute {
                        "st" | "cs" => count()?.into(),
                        _ => parse_time(value).ok_or_else(|| wrong("a time such as 20261223T130122"))?.0,
                    };
                    self.add(
                        Subject::Own,
                        attribute,
                        if *is_least { Test::From(bound) } else { Test::Below(bound) },
                    );
                }
                None => {
                    let (subject, attribute) = subject_of(name)?;
                    if attribute == "ty" {
                        count()?;
                    }
                    self.add_value(subject, attribute, value);
                }
            },
        }
        Ok(())
    }

    fn add(&mut self, subject: Subject, attribute: &str, test: Test) {
        self.conditions.push(Condition { subject, attribute: attribute.to_owned(), test });
    }

    /// Values for the same attribute are one condition.
    fn add_value(&mut self, subject: Subject, attribute: &str, value: &str) {
        for condition in &mut self.conditions {
            if let Test::AnyOf(values) = &mut condition.test
                && (condition.subject, condition.attribute.as_str()) == (subject, attribute)
            {
                return values.push(value.to_owned());
            }
        }
        self.add(subject, attribute, Test::AnyOf(vec![value.to_owned()]));
    }
}

/// Returns the subject and the attribute that a parameter refers to.
fn subject_of(name: &str) -> Result<(Subject, &str), Refusal> {
    if let Some((_, subject, attribute)) = RELATIVES.iter().find(|(known, ..)| *known == name) {
        return Ok((*subject, attribute));
    }
    let (subject, attribute) = match name.split_once('.') {
        Some(("p", attribute)) => (Subject::Parent, attribute),
        Some(("c", attribute)) => (Subject::Child, attribute),
        _ => (Subject::Own, name),
    };
    let mut attributes = TYPES.iter().filter_map(|of| of.attribute(attribute));
    let is_comparable = attributes.any(|attribute| !matches!(attribute.shape, Shape::Json | Shape::Time));
    let is_generic = attribute == generic::SPECIALIZATION || attribute.starts_with(generic::FILTER_PREFIX);
    if is_comparable || is_generic || UNIVERSAL.contains(&attribute) {
        Ok((subject, attribute))
    } else {
        Err(Refusal::attribute(name, "is not a known parameter or a filterable attribute"))
    }
}

impl Condition {
    fn holds(&self, resource: &ShownResource) -> bool {
        let name = self.attribute.strip_prefix(generic::FILTER_PREFIX).unwrap_or(&self.attribute);
        let is_media_type = self.attribute == "cty";
        let value = resource.get(if is_media_type { "con" } else { name });
        match (&self.test, value) {
            (Test::Labels(test), Some(Value::List(labels))) => test.holds(labels),
            (Test::Labels(test), _) => test.holds(&[]),
            (Test::From(least), Some(Value::Long(own) | Value::Datetime(Timestamp(own)))) => own >= least,
            (Test::Below(limit), Some(Value::Long(own) | Value::Datetime(Timestamp(own)))) => own < limit,
            (Test::AnyOf(labels), Some(Value::List(own))) if self.attribute == "lbl" => {
                labels.iter().any(|label| own.contains(label))
            }
            (Test::AnyOf(types), Some(Value::Content(content))) if is_media_type => {
                let bare =
                    |media_type: &str| media_type.split([';', ':']).next().map(|bare| bare.trim().to_owned());
                let own = content.content_type.as_deref().and_then(bare);
                types.iter().any(|media_type| bare(media_type) == own)
            }
            (Test::AnyOf(patterns), Some(own)) => patterns.iter().any(|pattern| is_like(pattern, own)),
            (Test::AnyOf(patterns), None) => derived_texts(name, resource)
                .iter()
                .any(|text| patterns.iter().any(|pattern| fits(pattern, text))),
            _ => false,
        }
    }
}

/// Returns the values of an attribute that has no entry of its own in a resource.
fn derived_texts(name: &str, resource: &ShownResource) -> Vec<String> {
    match (resource.get("con"), resource.get(generic::NAMED)) {
        (Some(Value::Content(content)), _) if name == "cnf" => vec![shown::content_info(content)],
        (_, Some(Value::List(entries))) => generic::entries(entries)
            .filter(|(own, _)| *own == name)
            .flat_map(|(_, json)| named::texts(json))
            .collect(),
        _ => Vec::new(),
    }
}

fn is_like(pattern: &str, value: &Value) -> bool {
    match value {
        Value::Text(text) => fits(pattern, text),
        Value::Long(number) => fits(pattern, &number.to_string()),
        Value::Datetime(time) => parse_time(pattern) == Some(*time),
        Value::Bool(truth) => fits(pattern, &truth.to_string()),
        Value::List(texts) => texts.iter().any(|text| fits(pattern, text)),
        Value::Content(content) => std::str::from_utf8(&content.bytes).is_ok_and(|text| fits(pattern, text)),
        _ => false,
    }
}

/// Returns true if a text matches a pattern in which `*` matches any characters.
pub fn fits(pattern: &str, text: &str) -> bool {
    let Some((first, others)) = pattern.split_once('*') else { return pattern == text };
    let (inner, last) = others.rsplit_once('*').unwrap_or(("", others));
    let between = text.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    let rest =
        |between| inner.split('*').try_fold(between, |rest: &str, part| Some(rest.split_once(part)?.1));
    between.and_then(rest).is_some()
}

/// Parses a time such as `20261223T130122`, with or without a fraction.
pub fn parse_time(text: &str) -> Option<Timestamp> {
    let (date, clock) = text.split_once('T')?;
    if date.len() != 8 || clock.len() < 6 || !text.is_ascii() {
        return None;
    }
    let (year, month_and_day) = date.split_at(4);
    let (month, day) = month_and_day.split_at(2);
    let (hour, rest) = clock.split_at(2);
    let (minute, second) = rest.split_at(2);
    Timestamp::parse(&format!("{year}-{month}-{day}T{hour}:{minute}:{}", second.replace(',', ".")))
}

#[cfg(test)]
mod tests;
