//! Writes the readings of many containers.

use super::{
    Cell, Format, READING, SUMMARY, Writer, prometheus::Exposition, reading_cells, summary_cells, totals_cell,
};
use crate::readings::{Column, Combined, Deletion, Number, Reading, TimeZone, Totals, combine};
use banyan_model::Timestamp;
use std::ops::Range;

/// The kind of rows in a response.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum FleetLayout {
    /// [`FleetRows::Readings`].
    Readings,
    /// [`FleetRows::Totals`], with these additional columns.
    Totals(Vec<Column>),
    /// [`FleetRows::Combined`], with these additional columns.
    Combined(Vec<Column>),
    /// [`FleetRows::Arrived`], [`FleetRows::Gap`] and [`FleetRows::Removed`].
    Feed,
    /// [`FleetRows::Gauges`], in the text format of Prometheus.
    Prometheus,
}

/// Rows of a response.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum FleetRows {
    Readings {
        container: String,
        readings: Vec<Reading>,
    },
    Totals {
        container: String,
        totals: Vec<Totals>,
    },
    Combined(Vec<Combined>),
    /// The content of one instance: readings, or a deletion.
    Arrived {
        container: String,
        instance: String,
        arrived: Timestamp,
        readings: Vec<Reading>,
        deletion: Option<Deletion>,
    },
    /// Instances that arrived within this period may have been evicted, or deleted with their container.
    Gap {
        container: String,
        period: Range<Timestamp>,
    },
    /// The container was deleted.
    Removed {
        container: String,
        time: Timestamp,
    },
    /// A live stream has sent everything that arrived before this time.
    Position(Timestamp),
    /// The newest reading of each name, each with the recent minimum and maximum if they were requested.
    Gauges {
        container: String,
        gauges: Vec<(Reading, Option<[Number; 2]>)>,
    },
    /// Internal: what a node has aggregated for an InfluxQL statement.
    #[doc(hidden)]
    Aggregated(Vec<u8>),
}

/// Writes one document in chunks.
#[derive(Debug)]
pub struct FleetWriter {
    table: Writer,
    /// The columns that a query has added to its summaries.
    added: Vec<&'static str>,
    exposition: Option<Exposition>,
}

/// Like [`writer_in`](super::writer_in).
pub fn fleet_writer_in(writer: FleetWriter, zone: TimeZone) -> FleetWriter {
    FleetWriter { table: super::writer_in(writer.table, zone), ..writer }
}

impl FleetRows {
    /// Returns the number of rows, counting a deletion once.
    pub fn count(&self) -> usize {
        match self {
            FleetRows::Readings { readings, .. } => readings.len(),
            FleetRows::Totals { totals, .. } => totals.len(),
            FleetRows::Combined(combined) => combined.len(),
            FleetRows::Arrived { readings, deletion, .. } => readings.len() + usize::from(deletion.is_some()),
            FleetRows::Gap { .. } | FleetRows::Removed { .. } => 1,
            FleetRows::Position(_) | FleetRows::Aggregated(_) => 0,
            FleetRows::Gauges { gauges, .. } => gauges.len(),
        }
    }
}

impl FleetWriter {
    /// Creates a writer. The format must not be SenML, whose records cannot name their container.
    pub fn new(format: Format, layout: &FleetLayout) -> FleetWriter {
        let added: Vec<&str> = match layout {
            FleetLayout::Totals(columns) | FleetLayout::Combined(columns) => {
                columns.iter().flat_map(|column| column.names()).copied().collect()
            }
            _ => Vec::new(),
        };
        let columns = match layout {
            FleetLayout::Readings | FleetLayout::Prometheus => [&["container"][..], &READING].concat(),
            FleetLayout::Totals(_) => [&["container"][..], &SUMMARY, &added].concat(),
            FleetLayout::Combined(_) => [&SUMMARY[..], &added, &["containers"]].concat(),
            FleetLayout::Feed => {
                [&["container"][..], &READING, &["instance", "arrived", "event", "until"]].concat()
            }
        };
        let exposition = (*layout == FleetLayout::Prometheus).then(Exposition::default);
        FleetWriter { table: Writer::with_columns(format, columns), added, exposition }
    }

    /// Returns the media type of the document.
    pub fn media_type(&self) -> &'static str {
        if self.exposition.is_some() { Exposition::MEDIA_TYPE } else { self.table.format.media_type() }
    }

    /// Returns the first chunk of the document.
    pub fn begin(&self) -> Vec<u8> {
        if self.exposition.is_some() { Vec::new() } else { self.table.begin() }
    }

    /// Returns the next chunk of the document.
    pub fn write(&mut self, parts: &[FleetRows]) -> Vec<u8> {
        let mut rows = Vec::new();
        for part in parts {
            match (part, &mut self.exposition) {
                (FleetRows::Gauges { container, gauges }, Some(exposition)) => {
                    exposition.add(container, gauges)
                }
                _ => add_rows(part, &self.added, &mut rows),
            }
        }
        if rows.is_empty() {
            self.exposition.as_mut().map(Exposition::take_excess).unwrap_or_default()
        } else {
            self.table.rows(&rows, |(time, cells)| (*time, cells.clone()))
        }
    }

    /// Returns the final chunk of the document.
    pub fn end(self) -> Vec<u8> {
        self.exposition.map_or_else(|| self.table.end().to_vec(), |mut exposition| exposition.take())
    }
}

fn add_rows<'a>(part: &'a FleetRows, added: &[&str], rows: &mut Vec<(Timestamp, Vec<Cell<'a>>)>) {
    match part {
        FleetRows::Readings { container, readings } => {
            rows.extend(readings.iter().map(|reading| {
                (reading.time, [&[Cell::Name(container)][..], &reading_cells(reading)].concat())
            }));
        }
        FleetRows::Totals { container, totals } => rows.extend(totals.iter().map(|totals| {
            let cells = [Cell::Name(container)].into_iter().chain(summary_cells(&totals.summary));
            (
                totals.summary.time,
                cells.chain(added.iter().map(|column| totals_cell(totals, column))).collect(),
            )
        })),
        FleetRows::Combined(combined) => rows.extend(combined.iter().map(|row| {
            let columns = SUMMARY.iter().chain(added).chain(&["containers"]);
            (row.time, columns.map(|column| combined_cell(row, column)).collect())
        })),
        FleetRows::Arrived { container, instance, arrived, readings, deletion } => {
            let row = |reading: [Cell<'a>; 3], event: [Cell<'a>; 2]| {
                [
                    &[Cell::Name(container)][..],
                    &reading,
                    &[Cell::Name(instance), Cell::Time(*arrived)],
                    &event,
                ]
                .concat()
            };
            rows.extend(
                readings
                    .iter()
                    .map(|reading| (reading.time, row(reading_cells(reading), [Cell::Missing; 2]))),
            );
            if let Some(Deletion { span, names }) = deletion {
                let event = [Cell::Name("deleted"), Cell::Time(Timestamp(span.last.0 + 1))];
                let all = names.is_empty().then_some(Cell::Missing);
                let names = names.iter().map(|name| Cell::Name(name)).chain(all);
                rows.extend(names.map(|name| (span.first, row([name, Cell::Missing, Cell::Missing], event))));
            }
        }
        FleetRows::Gap { container, period } => {
            rows.push((period.start, event_cells(container, "gap", Cell::Time(period.end))));
        }
        FleetRows::Removed { container, time } => {
            rows.push((*time, event_cells(container, "removed", Cell::Missing)))
        }
        FleetRows::Position(_) | FleetRows::Aggregated(_) => {}
        FleetRows::Gauges { container, gauges } => {
            rows.extend(gauges.iter().map(|(reading, _)| {
                (reading.time, [&[Cell::Name(container)][..], &reading_cells(reading)].concat())
            }));
        }
    }
}

/// Returns the cells of a row of the feed that belongs to no instance.
fn event_cells<'a>(container: &'a str, event: &'a str, until: Cell<'a>) -> Vec<Cell<'a>> {
    [&[Cell::Name(container)][..], &[Cell::Missing; 5], &[Cell::Name(event), until]].concat()
}

fn combined_cell<'a>(row: &'a Combined, column: &str) -> Cell<'a> {
    match (column, combine::COLUMNS.iter().position(|known| *known == column)) {
        (_, Some(index)) => Cell::number(&row.values[index]),
        ("name", _) => Cell::name(&row.quantity.0),
        ("unit", _) => Cell::unit(&row.quantity.1),
        ("count", _) => Cell::Count(row.count),
        ("resets", _) => Cell::Count(row.resets),
        ("consumption", _) => Cell::consumption(&row.consumed),
        ("estimated", _) => Cell::estimated(&row.consumed),
        _ => Cell::Count(row.containers),
    }
}
