//! Combines containers on the node that stores them, so that only one row per interval and quantity travels to the edge.

use crate::{Container, PageSource, Rows};
use banyan_codec::{
    internal::{Amounts, FleetTotals, Footprint, PartialRow, PartialSeries, interval_parts},
    readings::{Column, Combination, Interval, TimeZone},
};
use banyan_http::handler::{RowSelection, Selection};
use banyan_model::{Scl, Timestamp, time::XsdDuration};
use banyan_proto::v1;
use std::sync::Arc;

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

/// Returns what a node needs to combine containers, or `None` if the rows are not combined.
pub fn combining_query(readings: &Selection, rows: &RowSelection) -> Option<v1::Combining> {
    let RowSelection::Combined { interval, columns, combination } = rows else { return None };
    let (length, zone) = interval_parts(*interval)?;
    Some(v1::Combining {
        combination: COMBINATIONS.iter().find(|(known, _)| known == combination)?.1.to_owned(),
        every_ms: length.millis,
        every_months: length.months,
        zone: zone.to_string(),
        since_ms: readings.since.map(|since| since.0),
        until_ms: readings.until.map(|until| until.0),
        has_consumption: columns.contains(&Column::Consumption),
    })
}

/// The combined containers of one page.
pub struct PartialCombiner {
    /// Has the rows of only one container at a time, so that the container can be abandoned.
    rows: Rows,
    totals: FleetTotals,
    count: u64,
}

impl PartialCombiner {
    /// Returns `None` if this release cannot evaluate the query. The edge then does.
    pub fn new(query: &v1::FleetQuery, source: Arc<dyn PageSource>, scl: Scl) -> Option<PartialCombiner> {
        let combining = query.combining.as_ref()?;
        let combination = Combination::parse(&combining.combination)?;
        let length =
            XsdDuration { negative: false, months: combining.every_months, millis: combining.every_ms };
        let interval = Interval::new(length)?.in_zone(TimeZone::parse(&combining.zone)?);
        let readings = Selection {
            since: combining.since_ms.map(Timestamp),
            until: combining.until_ms.map(Timestamp),
            names: query.names.clone(),
            ..Selection::default()
        };
        let columns = combining.has_consumption.then_some(Column::Consumption).into_iter().collect();
        let rows =
            Rows::new(source, scl, readings, RowSelection::Combined { interval, columns, combination });
        Some(PartialCombiner { rows, totals: FleetTotals::new(combination, interval), count: 0 })
    }

    /// Adds a container. Returns false, and adds nothing, if it is too large, if it cannot be read, or once `is_late`. The edge
    /// must then read it, and reports any error.
    pub async fn add(&mut self, container: Container, is_late: impl Fn() -> bool) -> bool {
        self.rows.open(container);
        let mut is_complete = true;
        while is_complete && self.rows.is_open() {
            is_complete = self.rows.advance(&mut Vec::new()).await.is_ok()
                && self.rows.footprint() <= CONTAINER_BYTES_MAX
                && !(self.rows.is_open() && is_late());
        }
        let own = self.rows.take_totals().filter(|own| is_complete && own.footprint() <= ROWS_BYTES_MAX);
        let Some(own) = own else { return false };
        own.into_series().for_each(|series| self.totals.add(series));
        self.count += 1;
        true
    }

    /// Returns true if the page should be sent.
    pub fn is_full(&self) -> bool {
        self.totals.footprint() >= ROWS_BYTES_MAX
    }

    /// Returns the result, or `None` if no container was added.
    pub fn finish(self) -> Option<v1::PartialResult> {
        let encode = |rows: Vec<PartialRow>| rows.into_iter().map(encode_row).collect();
        let series = self.totals.into_series().map(|series| v1::PartialSeries {
            name: series.name.as_deref().map(str::to_owned),
            unit: series.unit.as_deref().map(str::to_owned),
            summaries: encode(series.summaries),
            consumption: encode(series.consumption),
        });
        (self.count > 0).then(|| v1::PartialResult { series: series.collect() })
    }
}

fn encode_row(row: PartialRow) -> v1::PartialRow {
    let PartialRow { time, amounts, count, resets, containers, is_estimated } = row;
    v1::PartialRow {
        time_ms: time.0,
        amounts: amounts.encode().into(),
        count,
        resets,
        containers,
        is_estimated,
    }
}

/// Returns `None` if a number is malformed.
pub(crate) fn decode(series: v1::PartialSeries) -> Option<PartialSeries> {
    let decode_row = |v1::PartialRow { time_ms, amounts, count, resets, containers, is_estimated }| {
        let (time, amounts) = (Timestamp(time_ms), Amounts::decode(&amounts)?);
        Some(PartialRow { time, amounts, count, resets, containers, is_estimated })
    };
    Some(PartialSeries {
        name: series.name.map(Into::into),
        unit: series.unit.map(Into::into),
        summaries: series.summaries.into_iter().map(decode_row).collect::<Option<_>>()?,
        consumption: series.consumption.into_iter().map(decode_row).collect::<Option<_>>()?,
    })
}

#[cfg(test)]
mod tests;
