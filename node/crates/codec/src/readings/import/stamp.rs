//! Parses the text of one timestamp. What the text leaves open, such as the order of day and month, `timeline` decides
//! from the whole column.

mod cursor;

use crate::readings::{TimeZone, time::SECONDS_MIN};
use banyan_model::Timestamp;
use cursor::Cursor;
use jiff::{civil, fmt::strtime::BrokenDownTime};

pub(super) const DAY: i64 = 86_400_000;
const HOUR: i64 = 3_600_000;
const MINUTE: i64 = 60_000;

/// Maximum length of a timestamp, in bytes.
const TEXT_MAX: usize = 100;
/// Days from the origin of Excel's serial dates, 1899-12-30, to 1970.
const EXCEL_EPOCH: f64 = 25_569.0;

/// A timestamp as it is written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Stamp {
    pub(super) date: Date,
    /// Milliseconds since midnight.
    pub(super) clock: Option<i64>,
    /// Milliseconds ahead of UTC.
    pub(super) offset: Option<i64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Date {
    /// Days since 1970.
    Known(i64),
    /// Three numbers in an order that the text does not show. Only the last can have four digits.
    Numbers { numbers: [i16; 3], has_dots: bool },
}

/// Returns the days since 1970 of a date, whose year may have two digits.
pub(super) fn days(year: i16, month: i16, day: i16) -> Option<i64> {
    let year = match year {
        0..69 => year + 2000,
        69..100 => year + 1900,
        1800.. => year,
        _ => return None,
    };
    let date = civil::Date::new(year, month.try_into().ok()?, day.try_into().ok()?).ok()?;
    Some(date.duration_since(civil::date(1970, 1, 1)).as_hours() / 24)
}

impl Stamp {
    /// Parses a date with an optional time of day and zone. For an interval, returns its start.
    pub(super) fn parse(text: &str) -> Option<Stamp> {
        let text = text.trim();
        if !(6..=TEXT_MAX).contains(&text.len()) {
            return None;
        }
        if text.contains('\u{a0}') {
            return Stamp::parse(&text.replace('\u{a0}', " "));
        }
        if text.contains(['年', '년']) {
            return Stamp::parse(&without_unit_characters(text));
        }
        if let Some(millis) = text.strip_prefix("/Date(").and_then(|rest| rest.strip_suffix(")/")) {
            // In this form of .NET, an offset after the number does not change the time.
            let millis = Some(Cursor(millis).digits()).filter(|digits| digits.len() <= 13)?;
            return Some(Stamp::at(millis.parse().ok()?, Some(0)));
        }
        let mut cursor = Cursor(text);
        let early_clock = cursor.before_date();
        if let Some(stamp) = cursor.attempt(Cursor::compact_stamp).or_else(|| cursor.attempt(Cursor::ctime)) {
            return early_clock.is_none().then(|| cursor.rest(stamp))?;
        }
        let date = cursor.date()?;
        cursor.rest(Stamp { date, clock: early_clock, offset: None })
    }

    /// Parses text with a strftime pattern, or an Excel serial date. The pattern need not cover a weekday, the time of day
    /// or a zone.
    pub(super) fn parse_with(pattern: &str, text: &str) -> Option<Stamp> {
        let text = text.trim();
        if text.len() <= TEXT_MAX && text.contains('\u{a0}') && !pattern.contains('\u{a0}') {
            return Stamp::parse_with(pattern, &text.replace('\u{a0}', " "));
        }
        if pattern == "excel" {
            let serial =
                text.replace(',', ".").parse::<f64>().ok().filter(|days| (61.0..1e6).contains(days))?;
            // Serial dates are saved with too few digits for milliseconds.
            let seconds = ((serial - EXCEL_EPOCH) * 86_400.0).round() as i64;
            return Some(Stamp::at(seconds * 1_000, None));
        }
        Stamp::parse_prefix(pattern, text, None).or_else(|| {
            let mut cursor = Cursor(text);
            let early_clock = cursor.before_date();
            (cursor.0.len() < text.len()).then(|| Stamp::parse_prefix(pattern, cursor.0, early_clock))?
        })
    }

    /// Parses the start of a text with a pattern, and the rest without one.
    fn parse_prefix(pattern: &str, text: &str, early_clock: Option<i64>) -> Option<Stamp> {
        let (parsed, length) =
            BrokenDownTime::parse_prefix(pattern, text.get(..TEXT_MAX).unwrap_or(text)).ok()?;
        let mut cursor = Cursor(text.get(length..)?);
        if let Some(time) = parsed.timestamp() {
            return cursor.0.is_empty().then(|| Stamp::at(time.as_millisecond(), Some(0)));
        }
        // A pattern without a day, such as `%Y%m`, means the first of the month.
        let first =
            || civil::Date::new(parsed.year()?, parsed.month()?, 1).ok().filter(|_| parsed.day().is_none());
        let date = parsed.to_date().ok().or_else(first)?;
        let clock = match parsed.hour() {
            Some(_) => {
                Some(parsed.to_time().ok()?.duration_since(civil::Time::midnight()).as_millis() as i64)
            }
            None => early_clock,
        };
        let date = Date::Known(
            days(date.year(), date.month().into(), date.day().into()).filter(|_| date.year() >= 100)?,
        );
        let offset = parsed.offset().map(|offset| i64::from(offset.seconds()) * 1_000);
        cursor.rest(Stamp { date, clock, offset })
    }

    /// Parses a Unix time in any unit from seconds to nanoseconds, or a date such as `20260105` or `202601051000`.
    /// Returns `None` for ten digits that could be either.
    pub(super) fn parse_number(text: &str) -> Option<Stamp> {
        let text = text.trim();
        if let Some((date, clock)) = text.split_once(' ') {
            let date = Stamp::parse_number(date).filter(|stamp| stamp.clock.is_none())?;
            return Cursor(&text[text.len() - clock.len() - 1..]).rest(date);
        }
        let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
        if !is_digits(whole) || !(fraction.is_empty() || is_digits(fraction)) {
            return None;
        }
        let mut cursor = Cursor(whole);
        let compact = cursor.compact_date().filter(|_| whole.starts_with("19") || whole.starts_with("20"));
        match (compact, cursor.0.len()) {
            (Some(date), 0) => return Some(Stamp { date, clock: None, offset: None }),
            (Some(_), 2) if cursor.0 <= "24" => return None,
            (Some(date), 4 | 6) => {
                return Some(Stamp { date, clock: Some(cursor.compact_clock()?), offset: None });
            }
            _ => {}
        }
        let number: i64 = whole.parse().ok().filter(|number| *number as f64 >= SECONDS_MIN)?;
        let millis = match number {
            100_000_000_000_000_000.. => (number / 100_000 + 5) / 10,
            100_000_000_000_000.. => (number + 500) / 1_000,
            100_000_000_000.. => number,
            _ => number * 1_000 + fraction_millis(fraction),
        };
        Some(Stamp::at(millis, Some(0)))
    }

    /// Parses the joined cells of a year and a month, and optionally of a day, an hour, a minute and a second.
    pub(super) fn parse_parts(text: &str) -> Option<Stamp> {
        let mut cursor = Cursor(text);
        let year = cursor.number(&[4])?;
        let mut part = || cursor.attempt(Cursor::part);
        let month = part()?;
        let day = if text.matches(' ').count() == 1 { 1 } else { part()? };
        let date = Date::Known(days(year, month, day)?);
        let mut clock = None;
        for (unit, limit) in [(HOUR, 25), (MINUTE, 60), (1_000, 60)] {
            let Some(count) = part() else { break };
            clock = Some(clock.unwrap_or(0) + i64::from(Some(count).filter(|count| *count < limit)?) * unit);
        }
        cursor.rest(Stamp { date, clock, offset: None }).filter(|stamp| stamp.clock <= Some(DAY))
    }

    /// Returns a date with the hour that another column has. Hour 24 is the end of the day.
    pub(super) fn with_hour(self, hour: &str) -> Option<Stamp> {
        let hour = Some(hour).filter(|hour| hour.len() <= 2 && is_digits(hour))?.parse::<i64>().ok()?;
        (self.clock.is_none() && hour <= 24).then_some(Stamp { clock: Some(hour * HOUR), ..self })
    }

    /// Returns true if the UTC offset contradicts the zone, and can be the end of an interval such as `10:00-11:00`.
    pub(super) fn has_end(self, text: &str, zone: Option<TimeZone>) -> bool {
        let (Stamp { clock: Some(clock), offset: Some(offset @ ..0), .. }, Some(zone)) = (self, zone) else {
            return false;
        };
        let is_of_zone = |day: i64| zone.local(Timestamp(day * DAY + clock - offset)) == day * DAY + clock;
        (1..=HOUR).contains(&(-offset - clock))
            && text.matches(':').count() == 2
            && !text.contains('T')
            && !matches!(self.date, Date::Known(day) if is_of_zone(day))
    }

    fn at(millis: i64, offset: Option<i64>) -> Stamp {
        Stamp { date: Date::Known(millis.div_euclid(DAY)), clock: Some(millis.rem_euclid(DAY)), offset }
    }
}

/// Returns true for a time of day, or for an interval between two.
pub(super) fn is_clock(text: &str) -> bool {
    let mut cursor = Cursor(text.trim());
    let Some(clock) = cursor.clock(false) else { return false };
    cursor.rest(Stamp { date: Date::Known(0), clock: Some(clock), offset: None }).is_some()
}

/// Returns true for `AM` and `PM`.
pub(super) fn is_half_day(text: &str) -> bool {
    let mut cursor = Cursor(text);
    cursor.is_afternoon(false).is_some() && cursor.0.is_empty()
}

/// Returns true for a UTC offset, or for the abbreviation of a zone that has only one meaning.
pub(super) fn is_zone(text: &str) -> bool {
    let mut cursor = Cursor(text);
    cursor.zone().is_some() && cursor.0.is_empty()
}

/// Returns the UTC offset that a column name specifies, as in `Time (UTC)` or `Date Time, GMT-05:00`.
pub(super) fn offset_in_name(name: &str) -> Option<i64> {
    let name = name.to_ascii_lowercase();
    let starts = ["utc", "gmt"].into_iter().flat_map(|zone| name.match_indices(zone));
    let is_word_end = |rest: &str| !rest.starts_with(|c: char| c.is_ascii_alphabetic());
    let (start, _) = starts.into_iter().find(|(start, _)| is_word_end(&name[start + 3..]))?;
    Cursor(&name[start..]).zone()
}

/// Rewrites a Chinese, Japanese or Korean timestamp such as `2026年1月5日 10時00分` with dashes and colons.
fn without_unit_characters(text: &str) -> String {
    let dashes = text.replace(['年', '년', '月', '월'], "-").replace(['日', '일'], " ");
    let colons = dashes.replace(['時', '时', '시', '分', '분'], ":").replace(['秒', '초'], "");
    let minutes = if text.ends_with(['時', '时', '시']) { ":00" } else { "" };
    [colons.replace("- ", "-").replace(": ", ":").trim_end_matches(['-', ':']), minutes].concat()
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns the milliseconds in the digits of a fraction of a second.
fn fraction_millis(digits: &str) -> i64 {
    digits.bytes().chain([b'0'; 3]).take(3).fold(0, |millis, digit| millis * 10 + i64::from(digit - b'0'))
}
