//! Evaluates containers on the node that stores them, so that only summaries and aggregates travel to the edge.

use crate::{Container, PageSource, Rows, wire};
use banyan_codec::{
    internal::{FleetTotals, Footprint, interval_parts, with_offset},
    readings::{Column, Combination, FleetRows, Interval, TimeZone, Totals},
};
use banyan_http::{
    handler::{FleetSelection, RowSelection, Selection},
    internal::{selection_of, statement_of},
};
use banyan_influxql::{PartialExecution, StatementSource};
use banyan_model::{Scl, Timestamp, time::XsdDuration};
use banyan_proto::v1;
use std::{mem, sync::Arc};

/// Size in bytes of the rows at which a page is full, and above which a container is left to the edge.
const ROWS_BYTES_MAX: usize = 8 << 20;
/// Size in bytes of the overlapping readings and the rows of one container, above which it is left to the edge.
const CONTAINER_BYTES_MAX: usize = 16 << 20;

const COMBINATIONS: [(Combination, &str); 4] = [
    (Combination::Sum, "sum"),
    (Combination::Mean, "mean"),
    (Combination::Min, "min"),
    (Combination::Max, "max"),
];

/// Adds to a query what the nodes need to evaluate its containers. Returns false if the result has the readings themselves.
pub fn delegate(selection: &FleetSelection, query: &mut v1::FleetQuery) -> bool {
    query.statement = statement_of(selection).map(|StatementSource { text, database, now }| {
        v1::InfluxStatement { text: text.clone(), database: database.clone(), now_ms: now.0 }
    });
    if query.statement.is_none() {
        query.summarizing = summarizing(&selection.readings, &selection.rows);
    }
    query.statement.is_some() || query.summarizing.is_some()
}

fn summarizing(readings: &Selection, rows: &RowSelection) -> Option<v1::Summarizing> {
    let (interval, columns, combination) = match rows {
        RowSelection::Summaries { interval, columns } => (interval, columns, None),
        RowSelection::Combined { interval, columns, combination } => {
            (interval, columns, Some(COMBINATIONS.iter().find(|(known, _)| known == combination)?.1))
        }
        _ => return None,
    };
    let (length, zone, offset_ms) = interval_parts(*interval)?;
    Some(v1::Summarizing {
        combination: combination.map(str::to_owned),
        every_ms: length.millis,
        every_months: length.months,
        zone: zone.to_string(),
        offset_ms,
        since_ms: readings.since.map(|since| since.0),
        until_ms: readings.until.map(|until| until.0),
        has_consumption: columns.contains(&Column::Consumption),
    })
}

/// Evaluates the containers of one page.
pub struct Evaluator {
    /// Has the rows of only one container at a time, so that the container can be abandoned.
    rows: Rows,
    collected: Collected,
    /// True once a container is part of the partial result.
    has_result: bool,
}

enum Collected {
    /// The rows of the current container.
    Totals(Vec<Totals>, usize),
    Combined(Box<FleetTotals>),
    Statement(Box<PartialExecution>),
}

/// What a node has done with a container.
#[derive(PartialEq, Eq, Debug)]
pub enum Evaluated {
    /// The container is part of the partial result.
    Added,
    /// These are all its rows.
    Totals(Vec<Totals>),
    /// It is too large, cannot be read, or has taken too long. The edge must read it, and reports any error.
    Abandoned,
}

impl Evaluator {
    /// Returns `None` if the query does not ask for an evaluation that this release can do. The edge then does it.
    pub fn new(query: &v1::FleetQuery, source: Arc<dyn PageSource>, scl: Scl) -> Option<Evaluator> {
        let (readings, rows, collected) = match &query.statement {
            Some(v1::InfluxStatement { text, database, now_ms }) => {
                let statement = StatementSource {
                    text: text.clone(),
                    database: database.clone(),
                    now: Timestamp(*now_ms),
                };
                let execution = PartialExecution::new(&statement)?;
                let selection = selection_of(execution.scan().clone());
                (selection.readings, selection.rows, Collected::Statement(execution.into()))
            }
            None => summaries(query.summarizing.as_ref()?, &query.names)?,
        };
        Some(Evaluator { rows: Rows::new(source, scl, readings, rows), collected, has_result: false })
    }

    /// Reads a container to its end, or until `is_late`.
    pub async fn add(&mut self, container: Container, is_late: impl Fn() -> bool) -> Evaluated {
        self.rows.open(container);
        let mut is_complete = true;
        while is_complete && self.rows.is_open() {
            let mut part = Vec::new();
            is_complete = self.rows.advance(&mut part).await.is_ok()
                && part.into_iter().all(|rows| self.collected.add(rows))
                && self.rows.footprint() <= CONTAINER_BYTES_MAX
                && !(self.rows.is_open() && is_late());
        }
        let combined = self.rows.reset().filter(|own| own.footprint() <= ROWS_BYTES_MAX);
        let outcome = match (&mut self.collected, combined) {
            (Collected::Totals(totals, bytes), _) => {
                *bytes = 0;
                Some(mem::take(totals))
                    .filter(|_| is_complete)
                    .map_or(Evaluated::Abandoned, Evaluated::Totals)
            }
            (Collected::Combined(totals), Some(own)) if is_complete => {
                own.into_series().for_each(|series| totals.add(series));
                Evaluated::Added
            }
            (Collected::Combined(_), _) => Evaluated::Abandoned,
            (Collected::Statement(execution), _) if is_complete => {
                if execution.end_container(ROWS_BYTES_MAX) { Evaluated::Added } else { Evaluated::Abandoned }
            }
            (Collected::Statement(execution), _) => {
                execution.abandon_container();
                Evaluated::Abandoned
            }
        };
        self.has_result |= outcome == Evaluated::Added;
        outcome
    }

    /// Returns true if the page should be sent.
    pub fn is_full(&self) -> bool {
        let bytes = match &self.collected {
            Collected::Totals(..) => 0,
            Collected::Combined(totals) => totals.footprint(),
            Collected::Statement(execution) => execution.bytes()[1],
        };
        bytes >= ROWS_BYTES_MAX
    }

    /// Returns the partial result, or `None` if no container was added to it.
    pub fn finish(self) -> Option<v1::PartialResult> {
        match Some(self.collected).filter(|_| self.has_result)? {
            Collected::Totals(..) => None,
            Collected::Combined(totals) => Some(v1::PartialResult {
                series: totals.into_series().map(wire::encode_series).collect(),
                statement: None,
            }),
            Collected::Statement(execution) => {
                Some(v1::PartialResult { series: Vec::new(), statement: Some(execution.finish().into()) })
            }
        }
    }
}

impl Collected {
    /// Adds rows of the current container. Returns false if it must be abandoned.
    fn add(&mut self, rows: FleetRows) -> bool {
        match (self, rows) {
            (Collected::Statement(execution), rows) => {
                execution.add(&rows).is_ok() && execution.bytes()[0] <= ROWS_BYTES_MAX
            }
            (Collected::Totals(all, bytes), FleetRows::Totals { totals, .. }) => {
                *bytes += totals.footprint();
                all.extend(totals);
                *bytes <= ROWS_BYTES_MAX
            }
            _ => false,
        }
    }
}

/// Reverses [`summarizing`].
fn summaries(query: &v1::Summarizing, names: &[String]) -> Option<(Selection, RowSelection, Collected)> {
    let length = XsdDuration { negative: false, months: query.every_months, millis: query.every_ms };
    let interval =
        with_offset(Interval::new(length)?.in_zone(TimeZone::parse(&query.zone)?), query.offset_ms);
    let readings = Selection {
        since: query.since_ms.map(Timestamp),
        until: query.until_ms.map(Timestamp),
        names: names.to_vec(),
        ..Selection::default()
    };
    let columns = query.has_consumption.then_some(Column::Consumption).into_iter().collect();
    let Some(combination) = &query.combination else {
        return Some((
            readings,
            RowSelection::Summaries { interval, columns },
            Collected::Totals(Vec::new(), 0),
        ));
    };
    let combination = Combination::parse(combination)?;
    let totals = FleetTotals::new(combination, interval);
    Some((
        readings,
        RowSelection::Combined { interval, columns, combination },
        Collected::Combined(totals.into()),
    ))
}

#[cfg(test)]
mod tests;
