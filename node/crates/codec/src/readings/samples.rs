//! The numbers of a [regular](super::regular) table, in the form that is quickest to aggregate.
//!
//! A [`Reading`] has the text of its number and shares its name, which costs more than adding it to a summary. A sample has
//! only a time and an integer.

use super::{
    Number, Reading, Value,
    decimal::Decimal,
    origin::split_origin,
    reading::Quantity,
    regular::{Label, Table, listed},
    shape::Shape,
};
use banyan_model::{Timestamp, readings::MeasuredSpan};

/// Maximum number of quantities in a list, each row of which is compared with them.
const LISTED_MAX: usize = 64;
/// Maximum number of characters in a sample's number. An `f64` holds its digits exactly.
const NUMBER_BYTES_MAX: usize = 15;

/// The readings of a stored batch, by quantity.
pub struct Samples {
    /// Each quantity appears once, with its samples sorted by time.
    pub(super) series: Vec<(Quantity, Vec<Sample>)>,
}

/// A number with the time of its measurement.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    pub(super) time: Timestamp,
    /// The number without its point.
    digits: i64,
    decimals: u32,
}

impl Samples {
    /// Returns the same readings as [`stored`](super::stored), or `None` unless the content is a regular table of short
    /// numbers.
    pub fn stored(media_type: Option<&str>, bytes: &[u8], span: Option<MeasuredSpan>) -> Option<Samples> {
        let is_csv =
            span.is_some() && Shape::of(media_type?) == Shape::Csv && split_origin(media_type?).1.is_none();
        let table = is_csv.then(|| Table::open(bytes)).flatten()?;
        let capacity = table.rows_max() / table.names.len();
        let mut series: Vec<(Quantity, Vec<Sample>)> =
            table.names.iter().map(|name| ((name.clone(), None), Vec::with_capacity(capacity))).collect();
        table.visit(short_number, |time, label, number| {
            let index = match label {
                Label::Column(index) => index,
                Label::Listed { name, unit } => listed_index(&mut series, name, unit)?,
            };
            if let Some((digits, decimals)) = number {
                series[index].1.push(Sample { time, digits, decimals });
            }
            Some(())
        })?;
        series.sort_by(|one, other| one.0.cmp(&other.0));
        series.is_sorted_by(|one, other| one.0 < other.0).then_some(Samples { series })
    }

    /// Keeps the readings from `since` and before `until` whose names are selected.
    pub fn retain(
        &mut self,
        since: Option<Timestamp>,
        until: Option<Timestamp>,
        is_selected: impl Fn(Option<&str>) -> bool,
    ) {
        self.series.retain_mut(|((name, _), samples)| {
            samples.truncate(samples.partition_point(|one| until.is_none_or(|until| one.time < until)));
            samples.drain(..samples.partition_point(|one| since.is_some_and(|since| one.time < since)));
            is_selected(name.as_deref())
        });
    }

    /// Returns the first reading of each quantity.
    pub fn firsts(&self) -> impl Iterator<Item = Reading> {
        self.series.iter().filter_map(|(quantity, samples)| Some(samples.first()?.reading(quantity)))
    }

    /// Returns all readings, sorted by time, name and unit.
    pub fn readings(&self) -> Vec<Reading> {
        let series = self.series.iter();
        let mut readings: Vec<Reading> =
            series.flat_map(|(quantity, samples)| samples.iter().map(|one| one.reading(quantity))).collect();
        readings.sort_by_key(|reading| reading.time);
        readings
    }
}

impl Sample {
    #[inline]
    pub(super) fn value(self) -> Decimal {
        Decimal::of_short(self.digits, self.decimals)
    }

    /// Returns the number as it was written.
    pub(super) fn number(self) -> Number {
        Number::from_digits(self.digits.into(), self.decimals)
    }

    fn reading(self, (name, unit): &Quantity) -> Reading {
        Reading {
            time: self.time,
            name: name.clone(),
            value: Value::Number(self.number()),
            unit: unit.clone(),
        }
    }
}

/// Returns the index of a list's quantity, and adds the quantity if it is new.
fn listed_index(series: &mut Vec<(Quantity, Vec<Sample>)>, name: &str, unit: &str) -> Option<usize> {
    let known = series.iter().position(|((own_name, own_unit), _)| {
        own_name.as_deref().unwrap_or_default() == name && own_unit.as_deref().unwrap_or_default() == unit
    });
    if known.is_none() {
        series.push(((listed(name)?, listed(unit)?), Vec::new()));
    }
    known.or(Some(series.len() - 1)).filter(|index| *index < LISTED_MAX)
}

/// Returns the length, the digits and the decimals of the short JSON number that a text starts with. A negative zero is not
/// accepted, because the digits could not restore it.
#[inline]
fn short_number(text: &str) -> Option<(usize, (i64, u32))> {
    let bytes = &text.as_bytes()[..text.len().min(NUMBER_BYTES_MAX)];
    let mut digits = 0;
    let mut read_digits = |mut index: usize| {
        while let Some(digit @ b'0'..=b'9') = bytes.get(index) {
            digits = 10 * digits + i64::from(digit - b'0');
            index += 1;
        }
        index
    };
    let is_negative = bytes.first() == Some(&b'-');
    let start = usize::from(is_negative);
    let point = read_digits(start);
    let end = if let [b'.', b'0'..=b'9', ..] = bytes[point..] { read_digits(point + 1) } else { point };
    let is_valid = matches!(bytes[start..point], [_] | [b'1'..=b'9', ..]) && (digits != 0 || !is_negative);
    let decimals = end.saturating_sub(point + 1) as u32;
    is_valid.then_some((end, (if is_negative { -digits } else { digits }, decimals)))
}

#[cfg(test)]
mod tests;
