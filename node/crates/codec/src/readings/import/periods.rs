//! Moves readings to the start of their period, in files that number the periods of a day or that give only their ends.

use super::{
    Context, Options, listed, quoted,
    stamp::{self, DAY, Stamp},
    timeline::{self, Problem},
};
use crate::readings::{TimeZone, Value, place::ErrorLocation, zone::Occurrence};
use banyan_model::{Refusal, Timestamp};
use std::collections::{BTreeSet, HashMap};

/// Fewer numbered columns than this are channels, not the periods of a day.
pub(super) const PERIODS_MIN: usize = 23;

/// The position of a period within its day, in milliseconds.
#[derive(Clone, Copy)]
enum Start {
    /// The time since midnight. Such periods continue through a change of the clocks.
    Elapsed(i64),
    /// The time that clocks show.
    Clock(i64),
}

/// Rejects dates with a column for each period, because all their values would be stored at midnight.
pub(super) fn check_absent<'n>(
    names: impl Iterator<Item = &'n str> + Clone,
    options: &Options,
) -> Result<(), Refusal> {
    let has_periods = names.clone().filter(|name| clock_in(name).is_some()).count() >= 3
        || numbered(names).len() >= PERIODS_MIN;
    if !has_periods || options.period_ms.is_some() {
        return Ok(());
    }
    Err(ErrorLocation::Top.reject(format_args!(
        "the table has one row per day and one column per time of day; give the length of a period, as in {}",
        options.spelled("period", "30m")
    )))
}

/// Applies the options `period` and `interval-end`.
pub(super) fn apply(context: &mut Context<'_>) -> Result<(), Refusal> {
    if let Some(length) = context.options.period_ms {
        spread(length, context)?;
    }
    if let Some(length) = context.options.interval_end_ms {
        context.points.move_back(length);
    }
    Ok(())
}

fn spread(length: i64, context: &mut Context<'_>) -> Result<(), Refusal> {
    let Context { options, now, zone, columns, points, .. } = context;
    let zone = zone.or(options.zone).unwrap_or(TimeZone::UTC);
    let of_columns = column_starts(columns, length);
    let (number_column, of_rows) = if of_columns.is_empty() {
        let (column, numbers) = period_numbers(points, columns, length)?;
        (Some(column), numbers)
    } else {
        (None, HashMap::new())
    };
    let position_name = points.position_name;
    points.relocate(|position, name, column, day| {
        let (name, start) = match (of_columns.get(column), of_rows.get(&position)) {
            _ if number_column.as_deref() == Some(column) => return Ok(None),
            (Some((stem, start)), _) => {
                let prefix = name.strip_suffix(column).unwrap_or_default();
                ([prefix, stem].concat().trim_end_matches('.').to_owned(), *start)
            }
            (None, Some(number)) => (name.to_owned(), Start::Elapsed((number - 1) * length)),
            (None, None) if number_column.is_some() => {
                let why = format!("{position_name} {position} has no number of a period");
                return Err(ErrorLocation::Top.reject(why));
            }
            // Other columns describe the whole day.
            (None, None) => return Ok(Some((name.to_owned(), day))),
        };
        let time = start.on(day, zone, options).and_then(|time| {
            timeline::check_at(time, options, *now).map_err(|problem| problem.explain(column, options))
        });
        let reject = |why| ErrorLocation::Top.reject(format_args!("{position_name} {position}: {why}"));
        Ok(Some((name, time.map_err(reject)?)))
    })
}

impl Start {
    fn on(self, day: Timestamp, zone: TimeZone, options: &Options) -> Result<Timestamp, String> {
        let midnight = zone.local(day).div_euclid(DAY) * DAY;
        if zone.earliest(midnight) != day {
            return Err(format!("periods need a date without a time of day, but the time is {day}"));
        }
        let clock = match self {
            Start::Elapsed(millis) => {
                // The end of the last period is the next midnight.
                let end = zone.earliest(midnight + DAY).0;
                return Some(Timestamp(day.0 + millis)).filter(|time| time.0 < end).ok_or_else(|| {
                    format!(
                        "a period is after the end of its day; check {}",
                        options.spelled("period", "LENGTH")
                    )
                });
            }
            Start::Clock(clock) => clock,
        };
        let text = format!("{:02}:{:02}", clock / 3_600_000, clock / 60_000 % 60);
        match (zone.occurrence(midnight + clock), options.is_second_pass) {
            (Occurrence::Once(time) | Occurrence::Twice(time, _), Some(false))
            | (Occurrence::Once(time) | Occurrence::Twice(_, time), Some(true))
            | (Occurrence::Once(time), None) => Ok(time),
            (Occurrence::Twice(..), None) => Err(Problem::Repeated.explain(&text, options)),
            (Occurrence::Never(_), _) => Err(Problem::Skipped.explain(&text, options)),
        }
    }
}

/// Returns the columns that are periods, each with the rest of its name.
fn column_starts(columns: &[String], length: i64) -> HashMap<String, (String, Start)> {
    let with_clock = |name: &String| {
        let (stem, clock) = clock_in(name)?;
        Some((name.clone(), (stem, Start::Clock(clock))))
    };
    let clocks: HashMap<_, _> = columns.iter().filter_map(with_clock).collect();
    if !clocks.is_empty() {
        return clocks;
    }
    let numbered = numbered(columns.iter().map(String::as_str));
    // Numbers from 0 are those of a clock, which skips or repeats some.
    let is_clock = numbered.iter().any(|(.., number)| *number == 0);
    let start = |number: i64| {
        if is_clock { Start::Clock(number * length) } else { Start::Elapsed((number - 1) * length) }
    };
    let is_day = numbered.len() as i64 * length * 2 > DAY;
    let numbered = numbered.into_iter().filter(|_| is_day);
    numbered.map(|(name, stem, number)| (name.to_owned(), (stem, start(number)))).collect()
}

/// Returns the most numerous names that differ only in a number, each with the rest of its text and that number.
fn numbered<'n>(names: impl Iterator<Item = &'n str>) -> Vec<(&'n str, String, i64)> {
    let mut groups: HashMap<String, Vec<(&str, String, i64)>> = HashMap::new();
    for name in names {
        let is_digit = |c: char| c.is_ascii_digit();
        let Some(end) = name.rfind(is_digit).map(|last| last + 1) else { continue };
        let start = name[..end].trim_end_matches(is_digit).len();
        if let Ok(number @ 0..=1_500) = name[start..end].parse() {
            let stem = stem(name, start..end);
            groups.entry(stem.clone()).or_default().push((name, stem, number));
        }
    }
    groups.into_values().max_by_key(|group| (group.len(), group[0].0)).unwrap_or_default()
}

/// Returns the first time of day in a name, and the rest of the name.
fn clock_in(name: &str) -> Option<(String, i64)> {
    let mut clocks =
        name.split(|c: char| !c.is_ascii_digit() && c != ':').filter(|part| stamp::is_clock(part));
    let first = clocks.next()?;
    let last = clocks.next_back().unwrap_or(first);
    let clock = Stamp::parse(&format!("2000-01-01 {first}"))?.clock?;
    Some((stem(name, name.find(first)?..name.rfind(last)? + last.len()), clock))
}

fn stem(name: &str, removed: std::ops::Range<usize>) -> String {
    let rest = [&name[..removed.start], &name[removed.end..]].concat();
    rest.trim_matches([' ', '_', '-', '.']).to_owned()
}

/// Finds the column that numbers the rows of each day from 1. Returns its name, and the number in each row.
fn period_numbers(
    points: &super::Points,
    columns: &[String],
    length: i64,
) -> Result<(String, HashMap<u32, i64>), Refusal> {
    let numbers = 1..=(DAY + 3_600_000) / length;
    let mut found: HashMap<&str, Option<HashMap<u32, i64>>> = HashMap::new();
    let mut seen = BTreeSet::new();
    for (position, name, column, time, value) in points.cells() {
        let number = match value {
            Value::Number(number) => number.as_str().parse().ok(),
            Value::Text(text) => text.parse().ok(),
            Value::Bool(_) => None,
        };
        let rows = found.entry(column).or_insert_with(|| Some(HashMap::new()));
        match (rows.as_mut(), number.filter(|number| numbers.contains(number))) {
            (Some(rows), Some(number)) if seen.insert((name, time, number)) => {
                _ = rows.insert(position, number)
            }
            _ => *rows = None,
        }
    }
    let mut candidates: Vec<_> =
        found.into_iter().filter_map(|(column, rows)| Some((column.to_owned(), rows?))).collect();
    candidates.sort_by(|one, other| one.0.cmp(&other.0));
    let why = match &candidates[..] {
        [_] => return Ok(candidates.remove(0)),
        [] => format!("no column among {} numbers the periods of a day from 1", listed(columns)),
        [one, other, ..] => {
            format!("both {} and {} could number the periods; remove one", quoted(&one.0), quoted(&other.0))
        }
    };
    Err(Refusal::attribute("period", why))
}

#[cfg(test)]
mod tests {
    use crate::readings::import::{Import, OptionSyntax, Options};
    use banyan_model::Timestamp;

    /// Returns the name and the time of each reading.
    fn import(options: &[(&str, &str)], text: &str) -> Result<Vec<String>, String> {
        let mut all = Options::new(OptionSyntax::CommandLine);
        for (name, value) in [("zone", "Europe/Berlin")].iter().chain(options) {
            all.set(name, value).unwrap();
        }
        let now = Timestamp::parse("2027-01-01T00:00:00Z").unwrap();
        let import = Import::read(None, text.as_bytes(), &all, now).map_err(|refusal| refusal.info)?.unwrap();
        Ok(import
            .readings()
            .map(|one| format!("{} {}", one.name.as_deref().unwrap_or_default(), one.time))
            .collect())
    }

    fn row(date: &str, names: impl Iterator<Item = String>) -> String {
        let names: Vec<String> = names.collect();
        format!("Date,{}\n{date}{}\n", names.join(","), ",0.5".repeat(names.len()))
    }

    #[test]
    fn the_25_numbered_hours_of_an_autumn_day_follow_each_other_in_columns_rows_and_records() {
        let start = Timestamp::parse("2026-10-24T22:00:00Z").unwrap().0;
        let expected: Vec<String> =
            (0..25).map(|hour| format!("kWh {}", Timestamp(start + hour * 3_600_000))).collect();
        let columns = row("2026-10-25", (1..=25).map(|number| format!("kWh {number}")));
        let rows = (1..=25)
            .fold("Date,Hour,kWh\n".to_owned(), |text, number| format!("{text}2026-10-25,{number},0.5\n"));
        let record = (1..=25).fold(String::new(), |text, number| format!("{text},\"kWh{number}\":0.5"));
        let record = format!(r#"{{"data":[{{"Date":"2026-10-25"{record}}}]}}"#);
        for text in [&columns, &rows, &record] {
            assert!(import(&[], text).unwrap_err().contains("--period"), "{text}");
            assert_eq!(import(&[("period", "1h")], text).as_ref(), Ok(&expected), "{text}");
            assert!(import(&[("period", "2h")], text).is_err(), "{text}");
        }
        let ordinary_day = columns.replace("10-25", "10-26");
        assert!(import(&[("period", "1h")], &ordinary_day).unwrap_err().contains("after the end of its day"));
    }

    #[test]
    fn columns_named_by_the_clock_follow_it() {
        let starts = row("2026-01-21", (0..24).map(|hour| format!("{hour:02}")));
        let ends = row("2026-01-21", (1..=24).map(|hour| format!("{hour:02}:00")));
        let expected = import(&[("period", "1h")], &starts).unwrap();
        assert_eq!([&expected[0], &expected[23]], [" 2026-01-20T23:00:00Z", " 2026-01-21T22:00:00Z"]);
        assert_eq!(import(&[("period", "1h"), ("interval-end", "1h")], &ends), Ok(expected));
        let spring = starts.replace("01-21", "03-29");
        assert!(import(&[("period", "1h")], &spring).unwrap_err().contains("02:00\" does not exist"));
    }

    #[test]
    fn lines_above_a_table_without_a_header_can_be_skipped() {
        let text = "Start,2026-01-01 00:00\nRows,2\n2026-01-21 10:00,1.5\n2026-01-21 11:00,2.5\n";
        let expected = ["column 2 2026-01-21T09:00:00Z", "column 2 2026-01-21T10:00:00Z"];
        assert_eq!(import(&[("skip-lines", "2")], text).unwrap(), expected);
    }
}
