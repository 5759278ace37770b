//! The parsed form of a statement.

use crate::condition::{Condition, Matcher};
use banyan_codec::readings::TimeZone;
use banyan_model::Timestamp;

pub(crate) const NANOS_PER_MILLI: i128 = 1_000_000;

/// One statement of a query.
#[derive(Debug)]
pub struct Statement {
    pub(crate) kind: Kind,
    /// The database in an `ON` clause, or the one to create.
    pub(crate) database: Option<String>,
    /// The arguments with which [`parse`](crate::parse) returns only this statement.
    pub(crate) text: String,
    pub(crate) now: Timestamp,
}

#[derive(Debug)]
pub(crate) enum Kind {
    Select(Box<Select>),
    Show(Box<Show>),
    CreateDatabase,
}

#[derive(Debug)]
pub(crate) struct Select {
    /// Each with its alias.
    pub(crate) columns: Vec<(Expression, Option<String>)>,
    pub(crate) filter: Filter,
    pub(crate) windows: Option<Windows>,
    pub(crate) group_by: Vec<Matcher>,
    pub(crate) fill: Fill,
    pub(crate) is_descending: bool,
    pub(crate) rows: Page,
    pub(crate) series: Page,
    pub(crate) zone: TimeZone,
}

#[derive(Debug)]
pub(crate) struct Show {
    pub(crate) subject: Subject,
    pub(crate) filter: Filter,
    pub(crate) rows: Page,
}

#[derive(Debug)]
pub(crate) enum Subject {
    Databases,
    RetentionPolicies,
    Measurements,
    FieldKeys,
    TagKeys,
    /// With the keys, and true if all other keys are meant.
    TagValues(Matcher, bool),
}

/// The clauses `FROM` and `WHERE`.
#[derive(Debug, Default)]
pub(crate) struct Filter {
    /// Empty for all measurements.
    pub(crate) measurements: Vec<Matcher>,
    pub(crate) condition: Option<Condition>,
    pub(crate) period: Period,
}

/// Inclusive bounds, in nanoseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Period {
    pub(crate) first: Option<i128>,
    pub(crate) last: Option<i128>,
}

/// `GROUP BY time()`, in milliseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Windows {
    pub(crate) length: i64,
    pub(crate) offset: i64,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Fill {
    Null,
    None,
    Previous,
    Linear,
    Number(f64),
}

/// A limit and an offset. The limit 0 means none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Page {
    pub(crate) limit: usize,
    pub(crate) offset: usize,
}

#[derive(Debug)]
pub(crate) enum Expression {
    Number(f64),
    /// In nanoseconds.
    Duration(i128),
    Key(Key),
    Wildcard,
    /// The name is in lowercase.
    Call(String, Vec<Expression>),
    Binary(Box<Expression>, Operator, Box<Expression>),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Operator {
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
}

/// The name of a tag or a field. Without `::tag` or `::field`, it may be either.
#[derive(Clone, Debug)]
pub(crate) struct Key {
    pub(crate) name: String,
    pub(crate) may_be_tag: bool,
    pub(crate) may_be_field: bool,
}

impl Statement {
    /// Returns the database that the statement names itself.
    pub fn database(&self) -> Option<&str> {
        self.database.as_deref()
    }

    /// Returns true for `CREATE DATABASE`, which the caller carries out.
    pub fn creates_database(&self) -> bool {
        matches!(self.kind, Kind::CreateDatabase)
    }
}

impl Filter {
    pub(crate) fn has_measurement(&self, name: &str) -> bool {
        self.measurements.is_empty() || self.measurements.iter().any(|matcher| matcher.matches(name))
    }
}

impl Period {
    /// Returns the first millisecond in the period.
    pub(crate) fn since(self) -> Option<Timestamp> {
        self.first.map(|first| clamped((first + NANOS_PER_MILLI - 1).div_euclid(NANOS_PER_MILLI)))
    }

    /// Returns the first millisecond after the period.
    pub(crate) fn until(self) -> Option<Timestamp> {
        self.last.map(|last| clamped(last.div_euclid(NANOS_PER_MILLI) + 1))
    }
}

/// Returns the valid time that is nearest to a number of milliseconds.
pub(crate) fn clamped(millis: i128) -> Timestamp {
    Timestamp(millis.clamp(Timestamp::FIRST.0.into(), Timestamp::LAST.0.into()) as i64)
}

impl Page {
    /// Returns the number of leading items that decide the page.
    pub(crate) fn end(self) -> usize {
        if self.limit == 0 { usize::MAX } else { self.limit.saturating_add(self.offset) }
    }

    pub(crate) fn of<T>(self, items: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
        items.into_iter().take(self.end()).skip(self.offset)
    }
}

impl Operator {
    /// As in InfluxDB, a division by zero gives 0.
    pub(crate) fn apply(self, left: f64, right: f64) -> f64 {
        match self {
            Operator::Add => left + right,
            Operator::Subtract => left - right,
            Operator::Multiply => left * right,
            Operator::Divide if right == 0.0 => 0.0,
            Operator::Divide => left / right,
            Operator::Modulo => left % right,
        }
    }
}
