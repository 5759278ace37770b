//! Detects the counters of several meters in one series by their values, whatever the column of the meter is called.

use super::{Options, Points, quoted};
use crate::readings::{Value, place::ErrorLocation};
use banyan_model::{Refusal, Timestamp};
use std::collections::{BTreeMap, HashMap};

/// Number of the oldest readings, and of columns of each kind, that are examined.
const READINGS_MAX: usize = 4_096;
const COLUMNS_MAX: usize = 16;

/// The values of one series by time.
type Column<'p> = BTreeMap<Timestamp, &'p Value>;

/// Rejects a series that falls repeatedly, although it only rises among the rows of each value in another column.
pub(super) fn check(points: &Points, options: &Options) -> Result<(), Refusal> {
    let mut series: BTreeMap<(&str, &str), Column<'_>> = BTreeMap::new();
    for (_, name, column, time, value) in points.cells().take(READINGS_MAX) {
        series.entry((name, column)).or_default().insert(time, value);
    }
    let labels: Vec<_> = series.iter().filter(|(_, values)| is_label(values)).take(COLUMNS_MAX).collect();
    if labels.is_empty() {
        return Ok(());
    }
    let counters = series.iter().filter(|(_, values)| !is_label(values) && falls(values) >= 2);
    for ((counter, _), values) in counters.take(COLUMNS_MAX) {
        if let Some(((_, column), _)) = labels.iter().find(|(_, labels)| separates(labels, values)) {
            return Err(ErrorLocation::Top.reject(format_args!(
                "{} is a different counter for each value of {}; separate them with {}",
                quoted(counter),
                quoted(column),
                options.spelled("name-column", column),
            )));
        }
    }
    Ok(())
}

/// Returns the text of a value that can identify a meter.
fn label(value: &Value) -> Option<&str> {
    match value {
        Value::Text(text) => Some(text),
        Value::Number(number) => {
            Some(number.as_str()).filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()))
        }
        Value::Bool(_) => None,
    }
}

/// Returns true if the values are labels, most of which return after other ones.
fn is_label(values: &Column<'_>) -> bool {
    let Some(mut labels) = values.values().map(|value| label(value)).collect::<Option<Vec<_>>>() else {
        return false;
    };
    labels.dedup();
    let runs = labels.len();
    labels.sort_unstable();
    labels.dedup();
    labels.len() > 1 && runs >= 2 * labels.len()
}

fn numbers<'c>(values: &'c Column<'_>) -> impl Iterator<Item = (&'c Timestamp, f64)> {
    values.iter().filter_map(|(time, value)| Some((time, value.number()?.to_f64())))
}

fn falls(values: &Column<'_>) -> usize {
    numbers(values).zip(numbers(values).skip(1)).filter(|((_, before), (_, after))| after < before).count()
}

/// Returns true if no label has a falling value, and at least two have rising ones.
fn separates(labels: &Column<'_>, values: &Column<'_>) -> bool {
    let mut ranges: HashMap<&str, (f64, f64)> = HashMap::new();
    for (time, number) in numbers(values) {
        let Some(label) = labels.get(time).and_then(|value| label(value)) else { return false };
        let (_, last) = ranges.entry(label).or_insert((number, number));
        if number < *last {
            return false;
        }
        *last = number;
    }
    ranges.values().filter(|(first, last)| last > first).count() >= 2
}

#[cfg(test)]
mod tests {
    use crate::readings::import::{Import, OptionSyntax, Options};
    use banyan_model::Timestamp;

    fn error(labels: [&str; 2], value: impl Fn(usize) -> f64) -> Option<String> {
        let row =
            |index: usize| format!("2026-01-21T{index:02}:00:00Z,{},{}\n", labels[index % 2], value(index));
        let text = (0..8).map(row).fold("time,x,m3\n".to_owned(), |text, row| text + &row);
        let options = Options::new(OptionSyntax::CommandLine);
        Import::read(None, text.as_bytes(), &options, Timestamp(1_800_000_000_000))
            .err()
            .map(|refusal| refusal.info)
    }

    #[test]
    fn two_counters_are_recognized_whatever_their_column_is_called() {
        let two_meters = |index: usize| [41.5, 930.1][index % 2] + index as f64;
        for labels in [["W-17", "W-52"], ["871687120052", "871687120099"]] {
            assert!(error(labels, two_meters).unwrap().contains("--name-column x"));
        }
    }

    #[test]
    fn a_state_or_a_tariff_does_not_separate_series() {
        assert_eq!(error(["off", "on"], |index| [0.0, 99.5][index % 2]), None);
        assert_eq!(error(["low", "high"], |index| index as f64 + 0.5), None);
        assert_eq!(error(["off", "on"], |index| [0.5, 99.5, 0.7, 80.5][index % 4]), None);
    }
}
