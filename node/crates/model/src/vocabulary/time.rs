//! Timestamps and durations as numbers. This module never reads a clock.
//!
//! Dates use the proleptic Gregorian calendar in UTC, from year 1 to year 9999, which is the range of a dateTime with a
//! four-digit year. A valid dateTime outside this range is clamped, so a very late one means "forever".

use std::fmt;

/// A point in time, milliseconds since 1970-01-01T00:00:00Z; xsd:dateTime on the wire.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Timestamp(pub i64);

/// The time that a leader stamped on a log entry; never decreases within a shard.
pub type LogTime = Timestamp;

/// xsd:duration as defined by the schema: months and milliseconds are separate, because they cannot be converted.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[allow(missing_docs)]
pub struct XsdDuration {
    pub negative: bool,
    pub months: u32,
    pub millis: u64,
}

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

impl Timestamp {
    /// 0001-01-01T00:00:00Z, the earliest time that can be serialized.
    pub const FIRST: Timestamp = Timestamp(-62_135_596_800_000);
    /// 9999-12-31T23:59:59Z, the latest time that can be serialized.
    pub const LAST: Timestamp = Timestamp(253_402_300_799_000);

    /// Parses an xsd:dateTime, `YYYY-MM-DDThh:mm:ss(.s+)?(Z|+hh:mm|-hh:mm)?`. A time without a zone is interpreted as
    /// UTC. The result is truncated to milliseconds and clamped to the range from `FIRST` to `LAST`.
    pub fn parse(text: &str) -> Option<Timestamp> {
        if let Some(time) = in_utc(text.as_bytes()) {
            return Some(time);
        }
        let (date, time) = text.trim().split_once('T')?;
        let (clock, zone) = time.split_at(time.find(['Z', '+', '-']).unwrap_or(time.len()));
        let clock = clock_millis(clock)?;
        let offset = zone_millis(zone)?;
        Some(match date_days(date)? {
            Day::Before => Timestamp::FIRST,
            Day::After => Timestamp::LAST,
            Day::Of(days) => Timestamp(days * DAY + clock - offset).clamp(Timestamp::FIRST, Timestamp::LAST),
        })
    }

    /// Adds a duration, which may be negative; months follow the calendar in UTC, as in XML Schema. `None` if out of
    /// range.
    pub fn checked_add(self, span: XsdDuration) -> Option<Timestamp> {
        let signed = |amount: i64| if span.negative { -amount } else { amount };
        let millis = signed(i64::try_from(span.millis).ok()?);
        let days = self.0.div_euclid(DAY);
        let of_day = self.0.rem_euclid(DAY);
        let (year, month, day) = civil(days);
        let months = year * 12 + (month - 1) + signed(span.months.into());
        let year = months.div_euclid(12);
        let month = months.rem_euclid(12) + 1;
        let days = days_of(year, month, day.min(last_day(year, month)));
        let at = days.checked_mul(DAY)?.checked_add(of_day)?.checked_add(millis).map(Timestamp)?;
        (Timestamp::FIRST..=Timestamp::LAST).contains(&at).then_some(at)
    }
}

/// Parses the usual form of a time, with or without milliseconds. A batch of readings has thousands of them.
fn in_utc(text: &[u8]) -> Option<Timestamp> {
    let (start, end) = text.split_first_chunk::<19>()?;
    let [_, _, _, _, b'-', _, _, b'-', _, _, b'T', _, _, b':', _, _, b':', _, _] = start else { return None };
    let number = |digits: &[u8]| {
        digits
            .iter()
            .try_fold(0, |sum, digit| digit.is_ascii_digit().then(|| 10 * sum + i64::from(digit - b'0')))
    };
    let millis = match end {
        [b'Z'] => 0,
        [b'.', _, _, _, b'Z'] => number(&end[1..4])?,
        _ => return None,
    };
    let pair = |at: usize| number(&start[at..at + 2]);
    let (year, month, day) = (number(&start[..4])?, pair(5)?, pair(8)?);
    let (hour, minute, second) = (pair(11)?, pair(14)?, pair(17)?);
    let is_date =
        (1..9999).contains(&year) && (1..=12).contains(&month) && (1..=last_day(year, month)).contains(&day);
    let clock = hour * HOUR + minute * MINUTE + second * 1_000 + millis;
    (is_date && hour < 24 && minute < 60 && second < 60)
        .then(|| Timestamp(days_of(year, month, day) * DAY + clock))
}

/// Parses an xsd:time as milliseconds after midnight, UTC; 24:00:00 is midnight.
pub fn time_of_day(text: &str) -> Option<u32> {
    let (clock, zone) = text.split_at(text.find(['Z', '+', '-']).unwrap_or(text.len()));
    u32::try_from((clock_millis(clock)? - zone_millis(zone)?).rem_euclid(DAY)).ok()
}

/// A timestamp in the format of [`Timestamp::in_full`].
#[derive(Clone, Copy, Debug)]
pub struct FixedWidthTime(Timestamp);

impl fmt::Display for FixedWidthTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.0.digits();
        write!(f, "{}Z", std::str::from_utf8(&text).map_err(|_| fmt::Error)?)
    }
}

impl fmt::Display for Timestamp {
    /// Writes the time in UTC with `Z`, with milliseconds only if they are not zero.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.digits();
        let text = std::str::from_utf8(&text).map_err(|_| fmt::Error)?;
        let text = text.strip_suffix(".000").unwrap_or_else(|| text.trim_end_matches('0'));
        write!(f, "{text}Z")
    }
}

impl Timestamp {
    /// Formats the time in UTC with `Z` and exactly three decimals. The results have a fixed length and sort
    /// chronologically.
    pub fn in_full(self) -> FixedWidthTime {
        FixedWidthTime(self)
    }

    /// Returns true if the time has no fraction of a second.
    pub fn is_whole_second(self) -> bool {
        self.clamp(Timestamp::FIRST, Timestamp::LAST).0.rem_euclid(1_000) == 0
    }

    /// Returns the time in UTC in the basic format of ISO 8601, as in `20261223T130122,153`.
    pub fn basic_digits(self) -> [u8; 19] {
        let extended = self.digits();
        let mut basic =
            [0, 1, 2, 3, 5, 6, 8, 9, 10, 11, 12, 14, 15, 17, 18, 19, 20, 21, 22].map(|at| extended[at]);
        basic[15] = b',';
        basic
    }

    fn digits(self) -> [u8; 23] {
        let Timestamp(at) = self.clamp(Timestamp::FIRST, Timestamp::LAST);
        let days = at.div_euclid(DAY);
        let millis = at.rem_euclid(DAY);
        let (year, month, day) = civil(days);
        // Formatted in one pass, because a response can contain two timestamps for each of thousands of instances.
        let mut text = *b"0000-00-00T00:00:00.000";
        let fields = [
            (0, 4, year),
            (5, 2, month),
            (8, 2, day),
            (11, 2, millis / HOUR),
            (14, 2, millis / MINUTE % 60),
            (17, 2, millis / 1000 % 60),
            (20, 3, millis % 1000),
        ];
        for (at, digits, mut number) in fields {
            for digit in text[at..at + digits].iter_mut().rev() {
                *digit = b'0' + (number % 10) as u8;
                number /= 10;
            }
        }
        text
    }
}

/// A day within the supported range, or a marker for a day before or after that range.
enum Day {
    Before,
    /// Days since 1970-01-01.
    Of(i64),
    After,
}

/// Parses `YYYY-MM-DD`; the year may have more digits and a sign.
fn date_days(text: &str) -> Option<Day> {
    let (negative, text) = match text.strip_prefix('-') {
        Some(text) => (true, text),
        None => (false, text),
    };
    let mut parts = text.split('-');
    let year = parts.next()?;
    let month = pair(parts.next()?, 12)?;
    let day = pair(parts.next()?, 31)?;
    let leads = year.len().checked_sub(4)?;
    let is_year = is_digits(year) && (leads == 0 || !year.starts_with('0'));
    if !is_year || parts.next().is_some() {
        return None;
    }
    // Leap years repeat every 400 years, so the last four digits are enough to compute the length of the month.
    let in_cycle: i64 = year[leads..].parse().ok()?;
    if month == 0 || day == 0 || day > last_day(in_cycle, month) {
        return None;
    }
    Some(match (negative, leads) {
        (true, _) => Day::Before,
        (false, 0) => Day::Of(days_of(in_cycle, month, day)),
        (false, _) => Day::After,
    })
}

/// Parses `hh:mm:ss(.s+)?`. 24:00:00 is the end of the day; a leap second counts as the second before it.
fn clock_millis(text: &str) -> Option<i64> {
    let (clock, fraction) = match text.split_once('.') {
        Some((clock, fraction)) if !fraction.is_empty() && is_digits(fraction) => (clock, fraction),
        Some(_) => return None,
        None => (text, ""),
    };
    let mut parts = clock.split(':');
    let hour = pair(parts.next()?, 24)?;
    let minute = pair(parts.next()?, 59)?;
    let second = pair(parts.next()?, 60)?.min(59);
    if parts.next().is_some() {
        return None;
    }
    let millis = fraction.bytes().chain(*b"000").take(3).fold(0, |n, digit| n * 10 + i64::from(digit - b'0'));
    let clock = hour * HOUR + minute * MINUTE + second * 1000 + millis;
    (clock <= DAY && (clock < DAY || fraction.bytes().all(|digit| digit == b'0'))).then_some(clock)
}

/// Parses `Z`, `+hh:mm`, `-hh:mm` up to 14:00, or an empty zone.
fn zone_millis(text: &str) -> Option<i64> {
    if matches!(text, "" | "Z") {
        return Some(0);
    }
    let (hour, minute) = text.strip_prefix(['+', '-'])?.split_once(':')?;
    let offset = pair(hour, 14)? * HOUR + pair(minute, 59)? * MINUTE;
    let offset = (offset <= 14 * HOUR).then_some(offset)?;
    Some(if text.starts_with('-') { -offset } else { offset })
}

fn pair(text: &str, max: i64) -> Option<i64> {
    if text.len() != 2 || !is_digits(text) {
        return None;
    }
    text.parse().ok().filter(|number| *number <= max)
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|b| b.is_ascii_digit())
}

fn last_day(year: i64, month: i64) -> i64 {
    let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    match month {
        4 | 6 | 9 | 11 => 30,
        2 if is_leap => 29,
        2 => 28,
        _ => 31,
    }
}

/// Returns the number of days from 1970-01-01 to a date, using Howard Hinnant's algorithm. Years start in March, so
/// that the leap day comes last.
fn days_of(year: i64, month: i64, day: i64) -> i64 {
    let (year, month_from_march) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let era = year.div_euclid(400);
    let year_of_era = year.rem_euclid(400);
    let day_of_year = (153 * month_from_march + 2) / 5 + day - 1;
    let day_of_era = year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year;
    era * 146_097 + day_of_era - 719_468
}

/// Returns year, month and day from days since 1970-01-01; reverses `days_of`.
pub fn civil(days: i64) -> (i64, i64, i64) {
    let shifted = days + 719_468;
    let era = shifted.div_euclid(146_097);
    let day_of_era = shifted.rem_euclid(146_097);
    let year_of_era = (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month_from_march + 2) / 5 + 1;
    let month = if month_from_march < 10 { month_from_march + 3 } else { month_from_march - 9 };
    (year_of_era + era * 400 + i64::from(month <= 2), month, day)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_date_times_are_parsed() {
        let read = |text: &str| Timestamp::parse(text).map(|at| at.to_string());
        for (text, expected) in [
            ("2013-06-02T02:00:00+02:00", "2013-06-02T00:00:00Z"),
            ("2013-06-02T00:00:00", "2013-06-02T00:00:00Z"),
            ("9999-12-30T22:00:01Z", "9999-12-30T22:00:01Z"),
            ("9999-12-31T23:59:59Z", "9999-12-31T23:59:59Z"),
            ("9999-12-31T23:59:59.999Z", "9999-12-31T23:59:59Z"),
            ("9999-12-31T24:00:00Z", "9999-12-31T23:59:59Z"),
            ("9999-12-31T23:59:59-14:00", "9999-12-31T23:59:59Z"),
            ("10000-01-01T00:00:00Z", "9999-12-31T23:59:59Z"),
            ("123456789012345678901234567890-02-28T00:00:00Z", "9999-12-31T23:59:59Z"),
            ("0001-01-01T00:00:00+14:00", "0001-01-01T00:00:00Z"),
            ("-0044-03-15T12:00:00Z", "0001-01-01T00:00:00Z"),
            ("2012-02-28T24:00:00Z", "2012-02-29T00:00:00Z"),
            ("2013-12-31T24:00:00.000", "2014-01-01T00:00:00Z"),
            ("2000-02-29T00:00:00.1Z", "2000-02-29T00:00:00.1Z"),
            ("1969-12-31T23:59:59.0019999999999999999999999Z", "1969-12-31T23:59:59.001Z"),
        ] {
            assert_eq!(read(text).as_deref(), Some(expected), "{text}");
        }
    }

    #[test]
    fn invalid_date_times_are_rejected() {
        for text in [
            "",
            "T",
            "2013-06-02",
            "2013-06-02 00:00:00Z",
            "2013-06-02T00:00Z",
            "2013-02-29T00:00:00Z",
            "1900-02-29T00:00:00Z",
            "2013-13-01T00:00:00Z",
            "2013-00-01T00:00:00Z",
            "2013-01-00T00:00:00Z",
            "2013-06-02T24:00:01Z",
            "2013-06-02T24:00:00.0001Z",
            "2013-06-02T25:00:00Z",
            "2013-06-02T00:00:00.Z",
            "2013-06-02T00:00:00+14:01",
            "2013-06-02T00:00:00+2",
            "02013-06-02T00:00:00Z",
            "213-06-02T00:00:00Z",
            "+2013-06-02T00:00:00Z",
            "10001-02-29T00:00:00Z",
            "2013-06-02T00:00:00é",
            "é013-06-02T00:00:00Z",
        ] {
            assert_eq!(Timestamp::parse(text), None, "{text}");
        }
    }

    #[test]
    fn timestamps_round_trip_through_text() {
        let day_by_day = (Timestamp::FIRST.0..=Timestamp::LAST.0).step_by(86_399_923 * 13);
        for at in day_by_day.chain([Timestamp::LAST.0, -1, 0, 1]).map(Timestamp) {
            assert_eq!(Timestamp::parse(&at.to_string()), Some(at), "{at}");
        }
        assert_eq!(Timestamp(i64::MAX).to_string(), Timestamp::LAST.to_string());
        assert_eq!(Timestamp(i64::MIN).to_string(), Timestamp::FIRST.to_string());
    }

    #[test]
    fn months_are_added_by_the_calendar() {
        let add = |text: &str, negative, months, millis| {
            let at = Timestamp::parse(text).unwrap();
            at.checked_add(XsdDuration { negative, months, millis }).map(|at| at.to_string())
        };
        for (text, negative, months, millis, expected) in [
            ("2013-01-31T10:00:00Z", false, 1, 1, Some("2013-02-28T10:00:00.001Z")),
            ("2012-03-31T00:00:00Z", true, 1, 0, Some("2012-02-29T00:00:00Z")),
            ("2013-11-30T00:00:00Z", false, 14, 0, Some("2015-01-30T00:00:00Z")),
            ("1970-01-01T00:00:00Z", true, 0, 1, Some("1969-12-31T23:59:59.999Z")),
            ("9999-12-31T23:59:59Z", false, 0, 1, None),
            ("2013-01-01T00:00:00Z", false, u32::MAX, 0, None),
            ("2013-01-01T00:00:00Z", false, 0, u64::MAX, None),
            ("0001-01-01T00:00:00Z", true, 1, 0, None),
        ] {
            assert_eq!(add(text, negative, months, millis).as_deref(), expected, "{text} {months} {millis}");
        }
    }
}
