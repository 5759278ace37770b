//! Turns the instances of one container after another into the rows of a response.

use crate::{
    Container, PageSource,
    counters::Counters,
    merge::Run,
    newest::Newest,
    series::{Bases, Series},
    wire,
};
use banyan_codec::internal::{Consumption, FleetTotals, Footprint};
use banyan_codec::readings::{
    Column, Combined, Deletion, FleetRows, Interval, Reading, Totalizer, Totals, stored_for_writer,
};
use banyan_http::handler::{RowSelection, Selection};
use banyan_model::{
    Refusal, ResponsePrimitive, Scl, StatusCode, Timestamp, query::fleet, readings::MeasuredInstance,
};
use banyan_proto::v1;
use std::{mem, ops::Range, sync::Arc, vec};

/// Number of rows at which a part of the response is sent.
pub const PART_ROWS: usize = 256;
/// Maximum number of rows that are held in memory until their container or the whole query is complete.
const BUFFERED_ROWS_MAX: usize = 200_000;
pub(crate) const FEWER_INTERVALS: &str = "select names, a shorter period or longer intervals";

/// The rows of a query for many containers.
pub struct Rows {
    source: Arc<dyn PageSource>,
    scl: Scl,
    selection: Selection,
    aggregate: Aggregate,
    /// The interval, if the query has the column `consumption`.
    consumption: Option<Interval>,
    /// The name and the unread part of the current container.
    open: Option<(String, Unread)>,
    /// The unsent result of the combiner.
    combined: vec::IntoIter<Combined>,
}

enum Aggregate {
    None,
    Newest(Newest),
    Gauges(Newest),
    Totals(Totalizer),
    Combined(FleetTotals),
    Arrived(Range<Timestamp>),
}

enum Unread {
    Measured(Box<(Series, Option<Bases>)>),
    /// With the totals that wait for their consumption.
    Counters(Box<Counters>, Vec<Totals>),
    /// The unsent totals of a container that was read to its end, and their size in bytes.
    Totals(vec::IntoIter<Totals>, usize),
    Arrived {
        events: vec::IntoIter<FleetRows>,
        instances: vec::IntoIter<MeasuredInstance>,
    },
}

impl Rows {
    /// Starts a query for these rows of the selected readings.
    pub fn new(source: Arc<dyn PageSource>, scl: Scl, readings: Selection, rows: RowSelection) -> Rows {
        // With an interval, a series prefers samples, which only the combiner adds without converting them.
        let every = match rows {
            RowSelection::Combined { interval, .. } => Some(interval),
            _ => None,
        };
        let consumption = match &rows {
            RowSelection::Summaries { interval, columns }
            | RowSelection::Combined { interval, columns, .. } => {
                columns.contains(&Column::Consumption).then_some(*interval)
            }
            _ => None,
        };
        let aggregate = match rows {
            RowSelection::All | RowSelection::Live(_) => Aggregate::None,
            RowSelection::Newest { count, .. } => Aggregate::Newest(Newest::new(count, None)),
            RowSelection::Gauges { extremes_ms, .. } => Aggregate::Gauges(Newest::new(1, extremes_ms)),
            RowSelection::Summaries { interval, .. } => Aggregate::Totals(Totalizer::new(interval)),
            RowSelection::Combined { interval, combination, .. } => {
                Aggregate::Combined(FleetTotals::new(combination, interval))
            }
            RowSelection::Arrived(window) => Aggregate::Arrived(window),
        };
        Rows {
            source,
            scl,
            selection: Selection { every, ..readings },
            aggregate,
            consumption,
            open: None,
            combined: vec::IntoIter::default(),
        }
    }

    /// Returns true until the current container is read to its end.
    pub fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Starts the next container.
    pub fn open(&mut self, container: Container) {
        let Container {
            path,
            page,
            since,
            preceding,
            has_gap,
            is_disjoint,
            name_times,
            lost,
            removed,
            totals,
        } = container;
        let label = fleet::label(&self.scl, &path);
        let unread = if !totals.is_empty() {
            let bytes = totals.footprint();
            Unread::Totals(totals.into_iter(), bytes)
        } else if let Aggregate::Arrived(window) = &self.aggregate {
            let end = page.instances.first().map_or(window.end, |first| first.creation_time);
            let gap = |period| FleetRows::Gap { container: label.clone(), period };
            let removed = removed.map(|time| FleetRows::Removed { container: label.clone(), time });
            let events = [lost.map(gap), removed, has_gap.then(|| gap(window.start..end))];
            Unread::Arrived {
                events: events.into_iter().flatten().collect::<Vec<_>>().into_iter(),
                instances: page.instances.into_iter(),
            }
        } else {
            let series = |since, until, is_reverse: bool, page| {
                let selection = Selection {
                    since,
                    until,
                    newest: is_reverse.then_some(u64::MAX),
                    ..self.selection.clone()
                };
                Series::new(&self.source, &path, selection, page)
            };
            let is_reverse = matches!(self.aggregate, Aggregate::Newest(_) | Aggregate::Gauges(_));
            let preceding = preceding.map(|page| series(None, since, true, page));
            let until = self.selection.until;
            let mut series = series(since, until.filter(|_| self.consumption.is_none()), is_reverse, page);
            series.is_disjoint = is_disjoint;
            series.name_times = name_times.unwrap_or_default();
            match self.consumption {
                Some(interval) => {
                    let consumption = Consumption::new(interval, since, until, BUFFERED_ROWS_MAX);
                    Unread::Counters(
                        Box::new(Counters::new(consumption, series, preceding, until)),
                        Vec::new(),
                    )
                }
                None => Unread::Measured(Box::new((series, preceding.map(Bases::new)))),
            }
        };
        self.open = Some((label, unread));
    }

    /// Reads the next part of the current container. Returns the number of rows that it has added.
    ///
    /// # Errors
    /// A page cannot be read, or the result has too many rows.
    pub async fn advance(&mut self, part: &mut Vec<FleetRows>) -> Result<usize, ResponsePrimitive> {
        let Some((container, mut unread)) = self.open.take() else { return Ok(0) };
        let (rows, is_done) = match &mut unread {
            Unread::Arrived { events, instances } => {
                let rows = events
                    .next()
                    .or_else(|| Some(arrived(container.clone(), instances.next()?, &self.selection.names)));
                (rows, events.len() + instances.len() == 0)
            }
            Unread::Measured(measured) => {
                let (series, bases) = &mut **measured;
                let runs = match bases.as_mut().and_then(|bases| bases.waiting.take()) {
                    Some(runs) => runs,
                    None => series.next().await?,
                };
                // The search may be long, so the caller gets a turn after each page.
                if let Some(bases) = bases
                    && !bases.search(&runs).await?
                {
                    bases.waiting = Some(runs);
                    self.open = Some((container, unread));
                    return Ok(0);
                }
                let bases = bases.as_mut().map(|bases| bases.of(&runs)).unwrap_or_default();
                let added = self.aggregate.add(container.clone(), bases, runs, series, &self.selection.names);
                self.aggregate.check_size()?;
                added
            }
            Unread::Counters(counters, totals) => {
                let (bases, readings) = counters.next().await?;
                let usages = counters.finish()?;
                let is_last = usages.is_some();
                totals.extend(self.aggregate.summarize(bases, vec![Run::Readings(readings)], is_last));
                match (usages, &mut self.aggregate) {
                    (None, _) => {}
                    (Some(own), Aggregate::Combined(combined)) => combined.add_usages(own),
                    (Some(own), _) => own.join_totals(totals),
                }
                check_rows(totals.len(), FEWER_INTERVALS)?;
                self.aggregate.check_size()?;
                if is_last {
                    let bytes = totals.footprint();
                    unread = Unread::Totals(mem::take(totals).into_iter(), bytes);
                }
                (None, false)
            }
            Unread::Totals(unsent, _) => {
                let totals = unsent.by_ref().take(PART_ROWS).collect();
                (Some(FleetRows::Totals { container: container.clone(), totals }), unsent.len() == 0)
            }
        };
        self.open = (!is_done).then_some((container, unread));
        let count = rows.as_ref().map_or(0, FleetRows::count);
        part.extend(rows.filter(|_| count > 0));
        Ok(count)
    }

    /// Adds the containers that a node has combined or aggregated. No container may be open.
    ///
    /// # Errors
    /// The result is malformed, or the query has too many rows.
    pub fn add_partial(
        &mut self,
        result: v1::PartialResult,
        part: &mut Vec<FleetRows>,
    ) -> Result<(), Refusal> {
        if let Some(aggregates) = result.statement {
            part.push(FleetRows::Aggregated(aggregates.into()));
            return Ok(());
        }
        let malformed =
            || Refusal::new(StatusCode::InternalServerError, "a node has sent a malformed partial result");
        let Aggregate::Combined(totals) = &mut self.aggregate else { return Err(malformed()) };
        for series in result.series {
            totals.add(wire::decode_series(series).ok_or_else(malformed)?);
        }
        self.aggregate.check_size()
    }

    /// Abandons the current container, and removes the combined rows so far.
    pub(crate) fn reset(&mut self) -> Option<FleetTotals> {
        self.open = None;
        match &mut self.aggregate {
            Aggregate::Combined(totals) => return Some(totals.take()),
            Aggregate::Totals(totalizer) => drop(totalizer.end_container()),
            _ => {}
        }
        None
    }

    /// Returns the next `count` rows that depend on all containers, and `None` after the last one.
    pub fn next_combined(&mut self, count: usize) -> Option<FleetRows> {
        if let Aggregate::Combined(totals) = mem::replace(&mut self.aggregate, Aggregate::None) {
            self.combined = totals.finish().into_iter();
        }
        (self.combined.len() > 0).then(|| FleetRows::Combined(self.combined.by_ref().take(count).collect()))
    }
}

impl Footprint for Rows {
    fn footprint(&self) -> usize {
        let aggregate = match &self.aggregate {
            Aggregate::None | Aggregate::Arrived(_) => 0,
            Aggregate::Newest(newest) | Aggregate::Gauges(newest) => newest.footprint(),
            Aggregate::Totals(totalizer) => totalizer.footprint(),
            Aggregate::Combined(totals) => totals.footprint(),
        };
        let unread = match self.open.as_ref().map(|(_, unread)| unread) {
            Some(Unread::Measured(measured)) => {
                let (series, bases) = &**measured;
                series.footprint() + bases.as_ref().map_or(0, Bases::footprint)
            }
            Some(Unread::Counters(counters, totals)) => counters.footprint() + totals.footprint(),
            Some(Unread::Totals(_, bytes)) => *bytes,
            Some(Unread::Arrived { .. }) | None => 0,
        };
        aggregate + unread
    }
}

impl Aggregate {
    /// Adds readings of the current container. Returns the rows that they complete, and true if the container is done.
    fn add(
        &mut self,
        container: String,
        bases: Vec<Reading>,
        runs: Vec<Run>,
        series: &mut Series,
        names: &[String],
    ) -> (Option<FleetRows>, bool) {
        let is_last = series.is_complete();
        match self {
            Aggregate::None | Aggregate::Arrived(_) => {
                (Some(FleetRows::Readings { container, readings: Run::concat(runs) }), is_last)
            }
            Aggregate::Newest(newest) | Aggregate::Gauges(newest) => {
                Run::concat(runs).into_iter().for_each(|reading| newest.add(reading));
                series.skip_to_missing(newest, names);
                if !series.is_complete() {
                    return (None, false);
                }
                let gauges: Vec<_> = newest.take().collect();
                if let Aggregate::Newest(_) = self {
                    let readings = gauges.into_iter().map(|(reading, _)| reading).collect();
                    return (Some(FleetRows::Readings { container, readings }), true);
                }
                (Some(FleetRows::Gauges { container, gauges }), true)
            }
            Aggregate::Totals(_) | Aggregate::Combined(_) => {
                (Some(FleetRows::Totals { container, totals: self.summarize(bases, runs, is_last) }), is_last)
            }
        }
    }

    /// Adds readings to the summaries. Returns the rows of the current container that they complete.
    fn summarize(&mut self, bases: Vec<Reading>, runs: Vec<Run>, is_last: bool) -> Vec<Totals> {
        match self {
            Aggregate::Totals(totalizer) => {
                bases.into_iter().for_each(|reading| totalizer.precede(reading));
                let mut totals: Vec<_> =
                    Run::concat(runs).into_iter().flat_map(|reading| totalizer.add(reading)).collect();
                if is_last {
                    totals.extend(totalizer.end_container());
                }
                totals
            }
            Aggregate::Combined(FleetTotals { combiner, .. }) => {
                bases.iter().for_each(|reading| combiner.precede(reading));
                for run in &runs {
                    match run {
                        Run::Readings(readings) => readings.iter().for_each(|reading| combiner.add(reading)),
                        Run::Samples(samples) => combiner.add_samples(samples),
                    }
                }
                if is_last {
                    combiner.end_container();
                }
                Vec::new()
            }
            _ => Vec::new(),
        }
    }

    fn check_size(&self) -> Result<(), Refusal> {
        let (count, remedy) = match self {
            Aggregate::Newest(newest) => (newest.len(), "select names, or fewer readings of each"),
            Aggregate::Gauges(newest) => (newest.len(), "select names"),
            Aggregate::Combined(totals) => (totals.row_count(), FEWER_INTERVALS),
            _ => return Ok(()),
        };
        check_rows(count, remedy)
    }
}

fn check_rows(count: usize, remedy: &str) -> Result<(), Refusal> {
    if count <= BUFFERED_ROWS_MAX { Ok(()) } else { Err(too_many_rows(remedy)) }
}

pub(crate) fn too_many_rows(remedy: &str) -> Refusal {
    Refusal::new(
        StatusCode::BadRequest,
        format!("the result has more than {BUFFERED_ROWS_MAX} rows; {remedy}"),
    )
}

/// Returns the rows of an instance in the feed. No names stand for all names.
fn arrived(container: String, instance: MeasuredInstance, names: &[String]) -> FleetRows {
    let MeasuredInstance { id, creation_time, span, content, .. } = instance;
    let is_selected = |name: &str| names.is_empty() || names.iter().any(|selected| selected == name);
    let deletion = Deletion::stored(content.content_type.as_deref(), &content.bytes, span);
    let mut readings =
        stored_for_writer(content.content_type.as_deref(), &content.bytes, creation_time, span);
    readings.retain(|reading| is_selected(reading.name.as_deref().unwrap_or_default()));
    let deletion = deletion
        .filter(|deletion| deletion.names.is_empty() || deletion.names.iter().any(|name| is_selected(name)));
    FleetRows::Arrived { container, instance: id, arrived: creation_time, readings, deletion }
}
