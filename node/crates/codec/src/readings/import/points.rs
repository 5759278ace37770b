//! Collects the readings of an import, and rejects series that would overwrite each other.

use super::{Options, Report, listed, quoted, words};
use crate::readings::{READINGS_MAX, Reading, Value, builder::NAME_MAX, place::ErrorLocation};
use banyan_model::{Refusal, StatusCode, Timestamp, readings::MeasuredSpan};
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

#[derive(Debug)]
pub(super) struct Points {
    points: Vec<Point>,
    series: Vec<Series>,
    numbers: HashMap<Arc<str>, SeriesId>,
    units: Vec<Option<Arc<str>>>,
    unit_numbers: HashMap<Arc<str>, UnitId>,
    count_max: usize,
    /// What a position in the file counts: lines or records.
    pub(super) position_name: &'static str,
    pub(super) repeats: Repeats,
    /// Maximum length of a name, in bytes.
    pub(super) name_max: usize,
}

/// How readings with the same name and time are treated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Repeats {
    /// They are rejected if they may belong to different series.
    Check,
    /// They are all kept, as in Banyan's own exports.
    Keep,
    /// The last one is kept, as in InfluxDB.
    Replace,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct SeriesId(u32);

/// The default is no unit.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct UnitId(u32);

#[derive(Debug)]
struct Series {
    name: Option<Arc<str>>,
    /// The column that the values come from.
    column: Box<str>,
    count: usize,
    last_time: Option<Timestamp>,
}

#[derive(Debug)]
struct Point {
    time: Timestamp,
    series: SeriesId,
    unit: UnitId,
    position: u32,
    /// True if the previous reading of the series has the same time.
    is_consecutive: bool,
    value: Value,
}

impl Points {
    pub(super) fn new(count_max: usize) -> Points {
        Points {
            points: Vec::new(),
            series: Vec::new(),
            numbers: HashMap::new(),
            units: vec![None],
            unit_numbers: HashMap::new(),
            count_max: count_max.min(u32::MAX as usize / 2),
            position_name: "line",
            repeats: Repeats::Check,
            name_max: NAME_MAX,
        }
    }

    pub(super) fn reserve(&mut self, count: usize) {
        self.points.reserve(count);
    }

    /// Returns the series with this name, whose values come from `column`.
    pub(super) fn series_id(&mut self, name: &str, column: &str) -> Result<SeriesId, Refusal> {
        let name = checked(name, self.name_max)?;
        if let Some(id) = self.numbers.get(name) {
            return Ok(*id);
        }
        let id = SeriesId(self.series.len() as u32);
        let name: Arc<str> = name.into();
        self.numbers.insert(Arc::clone(&name), id);
        let name = Some(name).filter(|name| !name.is_empty());
        self.series.push(Series { name, column: column.into(), count: 0, last_time: None });
        Ok(id)
    }

    /// Returns the column of the series with this name, if there is one.
    pub(super) fn column_of(&self, name: &str) -> Option<&str> {
        self.numbers.get(name.trim()).map(|id| &*self.series[id.0 as usize].column)
    }

    pub(super) fn unit_id(&mut self, unit: &str) -> Result<UnitId, Refusal> {
        let unit = checked(unit, NAME_MAX)?;
        if unit.is_empty() {
            return Ok(UnitId::default());
        }
        if let Some(id) = self.unit_numbers.get(unit) {
            return Ok(*id);
        }
        let id = UnitId(self.units.len() as u32);
        self.units.push(Some(unit.into()));
        self.unit_numbers.insert(unit.into(), id);
        Ok(id)
    }

    /// Adds a reading from the line or record at `position`.
    pub(super) fn add(
        &mut self,
        position: u64,
        time: Timestamp,
        series: SeriesId,
        value: Value,
        unit: UnitId,
    ) -> Result<(), Refusal> {
        if self.points.len() == self.count_max {
            let reason =
                format!("more than {} readings in one request; split it, or use banyan put", self.count_max);
            return Err(Refusal { status: StatusCode::PayloadTooLarge, ..ErrorLocation::Top.reject(reason) });
        }
        let is_consecutive = self.series[series.0 as usize].last_time.replace(time) == Some(time);
        let position = u32::try_from(position).unwrap_or(u32::MAX);
        self.points.push(Point { time, series, unit, position, is_consecutive, value });
        Ok(())
    }

    /// Returns the position, the name, the column, the time and the value of each reading.
    pub(super) fn cells(&self) -> impl Iterator<Item = (u32, &str, &str, Timestamp, &Value)> {
        self.points.iter().map(|point| {
            let Series { name, column, .. } = &self.series[point.series.0 as usize];
            (point.position, name.as_deref().unwrap_or_default(), &**column, point.time, &point.value)
        })
    }

    /// Gives each reading the name and time that `place` returns for its position, name, column and time, or removes it.
    pub(super) fn relocate(
        &mut self,
        place: impl Fn(u32, &str, &str, Timestamp) -> Result<Option<(String, Timestamp)>, Refusal>,
    ) -> Result<(), Refusal> {
        let (points, series) = (std::mem::take(&mut self.points), std::mem::take(&mut self.series));
        self.numbers.clear();
        for point in points {
            let Series { name, column, .. } = &series[point.series.0 as usize];
            let name = name.as_deref().unwrap_or_default();
            if let Some((name, time)) = place(point.position, name, column, point.time)? {
                let series = self.series_id(&name, column)?;
                self.add(point.position.into(), time, series, point.value, point.unit)?;
            }
        }
        Ok(())
    }

    /// Makes all times earlier.
    pub(super) fn move_back(&mut self, millis: i64) {
        self.points.iter_mut().for_each(|point| point.time.0 -= millis);
    }

    /// Sorts the readings by time, and removes or rejects those with the same name and time.
    pub(super) fn finish(&mut self, options: &Options, report: &mut Report) -> Result<(), Refusal> {
        self.points.sort_by_key(Point::key);
        let count = self.points.len();
        let repeats = self.repeats;
        self.points.dedup_by(|later, earlier| {
            let is_same = later.key() == earlier.key();
            if is_same && repeats == Repeats::Replace {
                std::mem::swap(later, earlier);
                return true;
            }
            is_same
                && repeats == Repeats::Check
                && (&later.value, later.unit) == (&earlier.value, earlier.unit)
        });
        if self.points.len() < count {
            report.note(format!(
                "skipped {} values that occur again with the same name and time",
                count - self.points.len()
            ));
        }
        self.points.iter().for_each(|point| self.series[point.series.0 as usize].count += 1);
        let conflicts: Vec<&[Point]> = self.chunks().filter(|chunk| chunk.len() > 1).collect();
        let is_too_long = conflicts.iter().any(|chunk| chunk.len() > READINGS_MAX);
        if repeats == Repeats::Check && !conflicts.is_empty() || is_too_long {
            self.check(&conflicts, is_too_long, options)?;
            report.note(format!(
                "{} times have several values of the same name, first at {} {}; all are stored",
                conflicts.len(),
                self.position_name,
                conflicts[0][1].position,
            ));
        }
        Ok(())
    }

    /// Accepts different values at the same time only if they come from a clock that is coarser than the measurements.
    fn check(&self, conflicts: &[&[Point]], is_too_long: bool, options: &Options) -> Result<(), Refusal> {
        let column = |chunk: &[Point]| &*self.series[chunk[0].series.0 as usize].column;
        let is_label = |chunk: &&&[Point]| {
            chunk.iter().all(|point| matches!(point.value, Value::Text(_)))
                || words::is_identifier(column(chunk))
        };
        let has_columns = self.series.iter().any(|series| series.column != self.series[0].column);
        let labels: Vec<&&[Point]> = conflicts.iter().filter(is_label).filter(|_| has_columns).collect();
        let scattered = conflicts.iter().find(|chunk| chunk[1..].iter().any(|point| !point.is_consecutive));
        let is_common =
            has_columns && conflicts.iter().map(|chunk| chunk.len()).sum::<usize>() * 4 > self.points.len();
        let Some(example) =
            labels.first().copied().or(scattered).or(conflicts.first().filter(|_| is_common || is_too_long))
        else {
            return Ok(());
        };
        // An identifier names a series better than a flag does, and text better than a number.
        let rank = |chunk: &[Point]| {
            (!words::is_identifier(column(chunk)), !matches!(chunk[0].value, Value::Text(_)))
        };
        let mut columns: Vec<((bool, bool), &str)> = labels
            .iter()
            .map(|chunk| (rank(chunk), column(chunk)))
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect();
        columns.dedup_by_key(|(_, column)| *column);
        let remedy = match columns.first() {
            Some((_, first)) => format!(
                "they differ in {}. Name the column that separates the series, as in {}",
                listed(columns.iter().map(|(_, column)| column)),
                options.spelled("name-column", first)
            ),
            None => format!(
                "they differ in {}. If they belong to different series, name the column that separates them with {}. If \
                 another column completes the time, list both with {}",
                quoted(column(example)),
                options.spelled("name-column", "NAME"),
                options.spelled("time-column", "NAME"),
            ),
        };
        Err(ErrorLocation::Top.reject(format_args!(
            "{}s {} and {} both have the time {}, and {remedy}",
            self.position_name, example[0].position, example[1].position, example[0].time,
        )))
    }

    pub(super) fn len(&self) -> usize {
        self.points.len()
    }

    pub(super) fn span(&self) -> Option<MeasuredSpan> {
        Some(MeasuredSpan { first: self.points.first()?.time, last: self.points.last()?.time })
    }

    pub(super) fn series(&self) -> impl Iterator<Item = (&str, usize)> {
        let series = self.series.iter().filter(|series| series.count > 0);
        series.map(|series| (series.name.as_deref().unwrap_or_default(), series.count))
    }

    pub(super) fn readings(&self) -> impl Iterator<Item = Reading> {
        self.points.iter().map(|point| self.reading(point))
    }

    /// Returns the readings with long names, or the others, in groups with the same name and time.
    pub(super) fn groups(&self, are_long: bool) -> impl Iterator<Item = Vec<Reading>> {
        let is_long = |point: &Point| {
            self.series[point.series.0 as usize].name.as_ref().is_some_and(|name| name.len() > NAME_MAX)
        };
        self.chunks()
            .filter(move |chunk| is_long(&chunk[0]) == are_long)
            .map(|chunk| chunk.iter().map(|point| self.reading(point)).collect())
    }

    pub(super) fn replaces(&self, stored: &Reading) -> bool {
        let Some(series) = self.numbers.get(stored.name.as_deref().unwrap_or_default()) else { return false };
        let key = (stored.time, *series);
        let start = self.points.partition_point(|point| point.key() < key);
        let mut own = self.points[start..].iter().take_while(|point| point.key() == key).peekable();
        let differs =
            |point: &Point| point.value != stored.value || self.units[point.unit.0 as usize] != stored.unit;
        own.peek().is_some() && own.all(differs)
    }

    fn chunks(&self) -> impl Iterator<Item = &[Point]> {
        self.points.chunk_by(|one, other| one.key() == other.key())
    }

    fn reading(&self, point: &Point) -> Reading {
        Reading {
            time: point.time,
            name: self.series[point.series.0 as usize].name.clone(),
            value: point.value.clone(),
            unit: self.units[point.unit.0 as usize].clone(),
        }
    }
}

impl Point {
    fn key(&self) -> (Timestamp, SeriesId) {
        (self.time, self.series)
    }
}

fn checked(name: &str, length_max: usize) -> Result<&str, Refusal> {
    let name = name.trim();
    if name.len() > length_max {
        let reason = format!("the name or unit {} is longer than {length_max} bytes", quoted(name));
        return Err(ErrorLocation::Top.reject(reason));
    }
    Ok(name)
}
