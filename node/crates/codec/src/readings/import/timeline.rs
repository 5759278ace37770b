//! Converts the timestamps of a file to points in time. Decides the order of day and month for the whole file, and tells
//! the two passes through a repeated hour apart by the order of the rows within each series.

use super::{
    Context, Options, quoted,
    stamp::{DAY, Date, Stamp, days},
    words,
};
use crate::readings::{TimeZone, builder::ahead_limit, time::is_unset, zone::Occurrence};
use banyan_model::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// A time in a repeated hour that is this close to the arrival time was measured just now.
const LIVE_WITHIN: i64 = 15 * 60_000;
/// Maximum number of different UTC offsets in a file. More of them are the ends of irregular intervals.
const OFFSETS_MAX: usize = 4;

/// The reason why a timestamp has no point in time. It is an error only if its row has a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Problem {
    Invalid,
    AmbiguousDate,
    ManyOffsets,
    NoZone,
    Skipped,
    Repeated,
    Future,
    Unset,
}

/// The position of the year, the month and the day among the numbers of a date.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Order([usize; 3]);

const DAY_FIRST: Order = Order([2, 1, 0]);
const MONTH_FIRST: Order = Order([2, 0, 1]);
const YEAR_FIRST: Order = Order([0, 1, 2]);

impl Problem {
    /// Returns true if a live message with this problem gets its time of arrival, because its clock is not set.
    pub(super) fn allows_arrival_time(self) -> bool {
        matches!(self, Problem::Invalid | Problem::NoZone | Problem::Unset)
    }

    /// Returns the error message, with the remedy, for the text of the timestamp.
    pub(super) fn explain(self, text: &str, options: &Options) -> String {
        let patterns = if self == Problem::AmbiguousDate { date_patterns(text) } else { Vec::new() };
        let is_number = text.trim().replace(',', ".").parse::<f64>().is_ok();
        let text = quoted(text);
        match self {
            Problem::Invalid if text == "\"\"" => "must not be empty".to_owned(),
            Problem::Invalid => match &options.time_format {
                Some(pattern) => {
                    format!("invalid time {text}; it does not match the pattern {}", quoted(pattern))
                }
                None if is_number => format!(
                    "the number {text} is not clearly a time; describe it, as in {}, {} or {}",
                    options.spelled("time-format", "%Y%m%d%H"),
                    options.spelled("time-format", "%s"),
                    options.spelled("time-format", "excel"),
                ),
                None => format!(
                    "invalid time {text}; expected a time such as 2026-12-23T12:00:00Z, or a pattern such as {}",
                    options.spelled("time-format", "%d/%m/%Y %H:%M")
                ),
            },
            Problem::AmbiguousDate => {
                let remedies: Vec<String> =
                    patterns.iter().map(|pattern| options.spelled("time-format", pattern)).collect();
                format!(
                    "ambiguous date {text}: no row shows the order of day, month and year; add {}",
                    remedies.join(" or ")
                )
            }
            Problem::ManyOffsets => format!(
                "{text} could end in a UTC offset or in the end of an interval; write intervals as \"10:00 - 11:00\", or \
                 name the start with {}",
                options.spelled("time-column", "NAME")
            ),
            Problem::NoZone => format!(
                "has no time zone: {text}; name the zone of the file, as in {} or {}",
                options.spelled("zone", "Europe/Berlin"),
                options.spelled("zone", "UTC"),
            ),
            Problem::Skipped => format!(
                "{text} does not exist in this time zone, because the clocks were set forward; if the device ignores \
                 daylight saving time, give its offset, as in {}",
                options.spelled("zone", "+01:00")
            ),
            Problem::Repeated => format!(
                "{text} occurs twice in this time zone, and the file has this hour only once; choose with {} or {}, or \
                 separate several series with {}",
                options.spelled("repeated-hour", "first"),
                options.spelled("repeated-hour", "second"),
                options.spelled("name-column", "NAME"),
            ),
            Problem::Future => format!(
                "more than {} ahead of the server clock: {text}; for prices or forecasts, allow enough time, as in {}",
                ahead_limit(options.ahead_ms()),
                options.spelled("ahead", "7d"),
            ),
            Problem::Unset => {
                format!("{text} is in 1970, so the clock was not set; remove or correct these rows")
            }
        }
    }
}

/// Returns a pattern for each order in which the numbers of a date are valid. A time of day and a zone may follow a pattern,
/// so the patterns fit every row, however these are written.
fn date_patterns(text: &str) -> Vec<String> {
    let orders = ["%d/%m/%Y", "%m/%d/%Y", "%d/%m/%y", "%m/%d/%y", "%y/%m/%d"];
    let spellings = ["/", "-", "."].into_iter().flat_map(|sign| orders.map(|order| order.replace('/', sign)));
    let matching: Vec<String> =
        spellings.filter(|pattern| Stamp::parse_with(pattern, text).is_some()).collect();
    if matching.is_empty() { vec![orders[0].to_owned(), orders[1].to_owned()] } else { matching }
}

/// Returns true if what looks like UTC offsets are the ends of intervals such as `10:00-11:00`. These follow their starts
/// by the same time, whereas an offset stays the same.
fn has_intervals(stamps: &[Option<Stamp>]) -> bool {
    let mut offsets = stamps.iter().flatten().map(|stamp| stamp.offset);
    if offsets.next().is_none_or(|first| offsets.all(|offset| offset == first)) {
        return false;
    }
    let mut ends_by_length: BTreeMap<i64, (usize, BTreeSet<i64>)> = BTreeMap::new();
    let (mut with_offset, mut without_offset) = (0, 0);
    for stamp in stamps.iter().flatten() {
        match (stamp.clock, stamp.offset) {
            (_, Some(1..)) => return false,
            (Some(clock), Some(offset)) => {
                with_offset += 1;
                let (count, ends) = ends_by_length.entry((-offset - clock).rem_euclid(DAY)).or_default();
                *count += 1;
                ends.insert(offset);
            }
            _ => without_offset += 1,
        }
    }
    ends_by_length.range(1..=DAY / 2).any(|(length, (count, ends))| {
        // When the clocks change, two offsets can follow their times by the same few hours.
        let is_short = *length <= DAY / 24;
        count * 2 > with_offset && (ends.len() > 2 || is_short && (ends.len() > 1 || without_offset > 0))
    })
}

/// Returns the point in time of each timestamp in the column `name`. `series` returns the number of a row's series, and
/// `zone` applies to timestamps without an offset.
pub(super) fn resolve(
    name: &str,
    stamps: &[Option<Stamp>],
    series: impl Fn(usize) -> usize,
    zone: Option<TimeZone>,
    context: &mut Context<'_>,
) -> Vec<Result<Timestamp, Problem>> {
    let without_ends = |stamp: &Option<Stamp>| stamp.map(|stamp| Stamp { offset: None, ..stamp });
    let has_ends = context.options.time_format.as_ref().is_none_or(|pattern| !pattern.contains('z'))
        && has_intervals(stamps);
    let starts: Option<Vec<_>> = has_ends.then(|| stamps.iter().map(without_ends).collect());
    let stamps = starts.as_deref().unwrap_or(stamps);
    let order = order(name, stamps, context);
    let offsets: BTreeSet<i64> = stamps.iter().filter_map(|stamp| stamp.as_ref()?.offset).collect();
    let has_many_offsets = offsets.len() > OFFSETS_MAX && context.options.time_format.is_none();
    let occurrence = |stamp: &Option<Stamp>| {
        let Stamp { date, clock, offset } = stamp.ok_or(Problem::Invalid)?;
        let day = match date {
            Date::Known(day) => day,
            Date::Numbers { numbers, .. } => order?.days(numbers).ok_or(Problem::Invalid)?,
        };
        if has_many_offsets {
            return Err(Problem::ManyOffsets);
        }
        let zone = offset.map(TimeZone::fixed).or(zone).ok_or(Problem::NoZone)?;
        Ok(zone.occurrence(day * DAY + clock.unwrap_or(0)))
    };
    let mut occurrences: Vec<Result<Occurrence, Problem>> = stamps.iter().map(occurrence).collect();
    if stamps.iter().flatten().any(|stamp| stamp.offset.is_none()) {
        context.zone = zone;
    }
    if occurrences.iter().any(|occurrence| matches!(occurrence, Ok(Occurrence::Twice(..)))) {
        let mut rows: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        (0..stamps.len()).for_each(|row| rows.entry(series(row)).or_default().push(row));
        rows.into_values().for_each(|rows| resolve_repeated_hours(rows, &mut occurrences, context));
    }
    let time = |(occurrence, stamp): (Result<Occurrence, Problem>, &Option<Stamp>)| {
        // A day starts when its first hour does, also where clocks change at midnight.
        let is_date = stamp.is_some_and(|stamp| stamp.clock.is_none());
        let time = match occurrence? {
            Occurrence::Once(time) => time,
            Occurrence::Twice(time, _) | Occurrence::Never(time) if is_date => time,
            Occurrence::Twice(..) => return Err(Problem::Repeated),
            Occurrence::Never(_) => return Err(Problem::Skipped),
        };
        check(time, context)
    };
    occurrences.into_iter().zip(stamps).map(time).collect()
}

/// Rejects a time that a stored reading cannot have.
pub(super) fn check(time: Timestamp, context: &Context<'_>) -> Result<Timestamp, Problem> {
    check_at(time, context.options, context.now)
}

/// Like [`check`], without an import.
pub(super) fn check_at(time: Timestamp, options: &Options, now: Timestamp) -> Result<Timestamp, Problem> {
    match time {
        _ if time.0 > now.0.saturating_add(options.ahead_ms()) => Err(Problem::Future),
        _ if time < Timestamp::FIRST => Err(Problem::Invalid),
        _ if is_unset(time) => Err(Problem::Unset),
        _ => Ok(time),
    }
}

impl Order {
    fn days(self, numbers: [i16; 3]) -> Option<i64> {
        let [year, month, day] = self.0.map(|position| numbers[position]);
        days(year, month, day)
    }
}

/// Returns the only order in which the most dates are valid, or else the one that the column's name states.
fn order(name: &str, stamps: &[Option<Stamp>], context: &mut Context<'_>) -> Result<Order, Problem> {
    let mut dates = BTreeSet::new();
    let mut has_dots = true;
    for stamp in stamps.iter().flatten() {
        if let Date::Numbers { numbers, has_dots: is_dotted } = stamp.date {
            dates.insert(numbers);
            has_dots &= is_dotted;
        }
    }
    let read = |order: Order| dates.iter().map(|numbers| order.days(*numbers)).collect::<Vec<_>>();
    let valid = |order: Order| read(order).into_iter().flatten().count();
    let is_day_first = words::is_day_first(name);
    let order = match valid(MONTH_FIRST).cmp(&valid(DAY_FIRST)) {
        _ if dates.is_empty() => return Ok(DAY_FIRST),
        std::cmp::Ordering::Equal | std::cmp::Ordering::Greater if is_day_first == Some(false) => MONTH_FIRST,
        std::cmp::Ordering::Equal if is_day_first == Some(true) => DAY_FIRST,
        std::cmp::Ordering::Greater if !has_dots => MONTH_FIRST,
        std::cmp::Ordering::Equal
            if !has_dots && valid(DAY_FIRST) > 0 && read(DAY_FIRST) != read(MONTH_FIRST) =>
        {
            return Err(Problem::AmbiguousDate);
        }
        _ => DAY_FIRST,
    };
    // With two digits, the year could also come first. That is plausible if it gives a shorter or a more recent period.
    let period = |order: Order| {
        let days: Vec<i64> = read(order).into_iter().collect::<Option<_>>()?;
        let last = *days.iter().max().filter(|last| **last <= context.now.0 / DAY + 1)?;
        Some((last - days.iter().min()?, -last))
    };
    if is_day_first.is_none()
        && period(YEAR_FIRST).is_some_and(|other| period(order).is_none_or(|chosen| other < chosen))
    {
        return Err(Problem::AmbiguousDate);
    }
    context.understood("dates", if order == DAY_FIRST { "day first" } else { "month first" });
    Ok(order)
}

/// Decides the times in repeated hours among the rows of one series. The second pass starts where the clock goes back.
fn resolve_repeated_hours(
    mut rows: Vec<usize>,
    occurrences: &mut [Result<Occurrence, Problem>],
    context: &Context<'_>,
) {
    let earliest = |row: usize, occurrences: &[Result<Occurrence, Problem>]| match occurrences[row] {
        Ok(Occurrence::Once(time) | Occurrence::Twice(time, _) | Occurrence::Never(time)) => Some(time),
        Err(_) => None,
    };
    rows.retain(|row| occurrences[*row].is_ok());
    let steps =
        rows.windows(2).map(|pair| earliest(pair[1], occurrences).cmp(&earliest(pair[0], occurrences)));
    if steps.map(|step| step as i64).sum::<i64>() < 0 {
        rows.reverse();
    }
    // The rows of each night, by day. They need not be adjacent: some exports are sorted by their local time.
    let mut nights: BTreeMap<i64, Vec<(usize, Timestamp, Timestamp)>> = BTreeMap::new();
    for row in rows {
        if let Ok(Occurrence::Twice(first, second)) = occurrences[row] {
            let night =
                nights.range(first.0 - DAY..first.0 + DAY).next().map_or(first.0, |(night, _)| *night);
            nights.entry(night).or_default().push((row, first, second));
        }
    }
    for night in nights.into_values() {
        let returns: Vec<usize> =
            (1..night.len()).filter(|index| night[*index].1 <= night[index - 1].1).collect();
        let is_live = |time: Timestamp| time.0.abs_diff(context.now.0) <= LIVE_WITHIN.unsigned_abs();
        // 02:00, 02:00, 02:15, 02:15: sorted by local time, with both passes at each time.
        let is_paired = night.chunks(2).all(|pair| matches!(pair, [one, other] if one.1 == other.1))
            && returns.len() == night.len() / 2;
        for (index, (row, first, second)) in night.iter().copied().enumerate() {
            let is_second = match returns[..] {
                [start] => Some(index >= start),
                _ if is_paired => Some(index % 2 == 1),
                [] if is_live(first) || is_live(second) => Some(is_live(second)),
                _ => context.options.is_second_pass,
            };
            if let Some(is_second) = is_second {
                occurrences[row] = Ok(Occurrence::Once(if is_second { second } else { first }));
            }
        }
    }
}
