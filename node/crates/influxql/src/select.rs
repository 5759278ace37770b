//! Evaluates a `SELECT`.
//!
//! `plan` splits its columns into inputs, `points` joins readings into points, `groups` collects these for each series of the
//! result, and `result` fills, transforms and writes the series. `partial` carries the groups from a node to an edge.

mod aggregate;
mod groups;
pub(crate) mod partial;
mod plan;
mod points;
mod result;
mod transform;

use crate::{
    Database, Error, Scan, ScanKind,
    condition::Test,
    syntax::{Select, Windows, clamped},
};
use aggregate::Aggregate;
use banyan_codec::{
    internal::aligned_interval,
    readings::{Interval, TimeZone},
};
use banyan_model::Timestamp;
use groups::Groups;
use plan::{Input, Plan};
use points::{Points, UntypedKey};
use std::{collections::HashMap, ops::Range};

pub(crate) struct Selection {
    query: Query,
    /// The fields that the statement needs, each with its index.
    fields: HashMap<String, usize>,
    untyped: Vec<UntypedKey>,
    points: Points,
    groups: Groups,
}

/// A statement with what follows from it.
struct Query {
    select: Select,
    plan: Plan,
    /// For each input, the index of its field, and the period whose points it takes, in milliseconds.
    input_fields: Vec<usize>,
    periods: Vec<Range<i64>>,
    /// Without `GROUP BY time()`, one window has all times.
    interval: Interval,
}

impl Selection {
    pub(crate) fn new(select: Select) -> Result<Selection, Error> {
        let plan = Plan::new(&select)?;
        let mut fields = HashMap::new();
        let mut index_of = |name: &str| {
            let next = fields.len();
            *fields.entry(name.to_owned()).or_insert(next)
        };
        let input_fields = plan
            .inputs
            .iter()
            .map(|input| if input.key.may_be_field { index_of(&input.key.name) } else { usize::MAX })
            .collect();
        let mut compares_fields = false;
        let mut untyped = Vec::new();
        if let Some(condition) = &select.filter.condition {
            condition.visit(&mut |key, test| {
                compares_fields |= !key.may_be_tag || !matches!(test, Test::Text(..));
                if key.may_be_tag && key.may_be_field {
                    untyped.push(UntypedKey::new(&key.name, test.holds_for_text("")));
                }
                if key.may_be_field && !plan.has_wildcard {
                    index_of(&key.name);
                }
            });
        }
        let interval = match select.windows {
            Some(Windows { length, offset }) => aligned_interval(length, offset, select.zone),
            None => aligned_interval(
                Timestamp::LAST.0 - Timestamp::FIRST.0 + 1,
                Timestamp::FIRST.0,
                TimeZone::UTC,
            ),
        };
        let periods = plan.inputs.iter().map(|input| period(&select, input)).collect();
        let query = Query { select, plan, input_fields, periods, interval };
        if query.has_consumption() {
            let is_alike = |(input, period): (&Input, &Range<i64>)| {
                input.aggregate == Some(Aggregate::Consumption) && *period == query.periods[0]
            };
            if !query.plan.inputs.iter().zip(&query.periods).all(is_alike) {
                return Err(Error::unsupported("consumption() beside other functions"));
            }
            if compares_fields {
                return Err(Error::unsupported("consumption() with a condition on a field"));
            }
        }
        Ok(Selection { query, fields, untyped, points: Points::default(), groups: Groups::default() })
    }

    pub(crate) fn has_aggregates(&self) -> bool {
        self.query.plan.has_aggregates()
    }

    pub(crate) fn scans(&self, database: &Database) -> Vec<Scan> {
        let Query { select, plan, periods, interval, .. } = &self.query;
        let period = select.filter.period;
        let since =
            period.since().map(|since| periods.iter().map(|own| Timestamp(own.start)).fold(since, Ord::min));
        let until =
            period.until().map(|until| periods.iter().map(|own| Timestamp(own.end)).fold(until, Ord::max));
        if since.zip(until).is_some_and(|(since, until)| since >= until) {
            return Vec::new();
        }
        let fields: Vec<String> = self.fields.keys().cloned().collect();
        let names = if plan.has_wildcard { Vec::new() } else { database.names(&fields) };
        let kind =
            if self.query.has_consumption() { ScanKind::Consumption(*interval) } else { ScanKind::Readings };
        let scan = |pattern| Scan { pattern, names: names.clone(), since, until, kind, statement: None };
        database.patterns(&select.filter).into_iter().map(scan).collect()
    }
}

impl Query {
    fn has_consumption(&self) -> bool {
        self.plan.inputs.iter().any(|input| input.aggregate == Some(Aggregate::Consumption))
    }

    fn is_grouped_by(&self, tag: &str) -> bool {
        self.select.group_by.iter().any(|matcher| matcher.matches(tag))
    }
}

/// Returns the period of an input. A transform needs further windows for its first result.
fn period(select: &Select, input: &Input) -> Range<i64> {
    let windows: i128 = input.transforms.iter().map(|transform| transform.lead()).sum();
    let lead = windows * select.windows.map_or(0, |windows| i128::from(windows.length));
    let (before, after) = if select.is_descending { (0, lead) } else { (lead, 0) };
    let moved = |time: Timestamp, by: i128| clamped(i128::from(time.0) + by).0;
    let period = select.filter.period;
    moved(period.since().unwrap_or(Timestamp::FIRST), -before)
        ..moved(period.until().unwrap_or(Timestamp::LAST), after)
}
