//! Parses the text of one timestamp. What the text leaves open, such as the order of day and month, `timeline` decides
//! from the whole column.

use crate::readings::time::SECONDS_MIN;
use jiff::{civil, fmt::strtime::BrokenDownTime};

pub(super) const DAY: i64 = 86_400_000;
const HOUR: i64 = 3_600_000;
const MINUTE: i64 = 60_000;

/// Maximum length of a timestamp, in bytes.
const TEXT_MAX: usize = 100;
/// Days from the origin of Excel's serial dates, 1899-12-30, to 1970.
const EXCEL_EPOCH: f64 = 25_569.0;

/// The first letters of each month in English, German, French, Spanish, Italian and Dutch.
const MONTHS: [&str; 12] = [
    "jan jän ene gen",
    "feb fév fev",
    "mar mär mrz mrt maa",
    "apr avr abr",
    "may mai mei mag",
    "jun juin giu",
    "jul juil lug",
    "aug aoû aou ago",
    "sep set",
    "oct okt ott",
    "nov",
    "dec dez déc dic",
];
const WEEKDAYS: &str = "mon tue wed thu fri sat sun mo di mi do fr sa so";
/// Abbreviations with their offsets in hours. `CST`, `IST` and `BST` are missing because each names several zones.
const ZONES: [(&str, i64); 19] = [
    ("z", 0),
    ("utc", 0),
    ("gmt", 0),
    ("wet", 0),
    ("west", 1),
    ("cet", 1),
    ("mez", 1),
    ("cest", 2),
    ("mesz", 2),
    ("eet", 2),
    ("eest", 3),
    ("edt", -4),
    ("est", -5),
    ("cdt", -5),
    ("mdt", -6),
    ("mst", -7),
    ("pdt", -7),
    ("pst", -8),
    ("aest", 10),
];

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
        let mut cursor = Cursor(text);
        let early_clock = cursor.attempt(|cursor| cursor.clock(false).filter(|_| cursor.skip(" ,")));
        let date = cursor.date()?;
        cursor.rest(Stamp { date, clock: early_clock, offset: None })
    }

    /// Parses text with a strftime pattern, or an Excel serial date. A time of day and a zone may follow the pattern.
    pub(super) fn parse_with(pattern: &str, text: &str) -> Option<Stamp> {
        let text = text.trim();
        if pattern == "excel" {
            let serial =
                text.replace(',', ".").parse::<f64>().ok().filter(|days| (61.0..1e6).contains(days))?;
            // Serial dates are saved with too few digits for milliseconds.
            let seconds = ((serial - EXCEL_EPOCH) * 86_400.0).round() as i64;
            return Some(Stamp::at(seconds * 1_000, None));
        }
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
            None => None,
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

/// Returns the UTC offset that a column name specifies, as in `Time (UTC)` or `Date Time, GMT-05:00`.
pub(super) fn offset_in_name(name: &str) -> Option<i64> {
    let name = name.to_ascii_lowercase();
    let starts = ["utc", "gmt"].into_iter().flat_map(|zone| name.match_indices(zone));
    let is_word_end = |rest: &str| !rest.starts_with(|c: char| c.is_ascii_alphabetic());
    let (start, _) = starts.into_iter().find(|(start, _)| is_word_end(&name[start + 3..]))?;
    Cursor(&name[start..]).zone()
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns the milliseconds in the digits of a fraction of a second.
fn fraction_millis(digits: &str) -> i64 {
    digits.bytes().chain([b'0'; 3]).take(3).fold(0, |millis, digit| millis * 10 + i64::from(digit - b'0'))
}

/// The text that remains to be parsed.
#[derive(Clone, Copy)]
struct Cursor<'a>(&'a str);

impl<'a> Cursor<'a> {
    /// Parses what follows the date.
    fn rest(&mut self, mut stamp: Stamp) -> Option<Stamp> {
        // A spreadsheet adds midnight to a date, which the clock of another column then follows.
        for _ in 0..2 {
            if stamp.clock.is_none_or(|clock| clock == 0) && !self.0.is_empty() {
                stamp.clock =
                    self.attempt(|cursor| cursor.clock_after_date(stamp.clock.is_none())).or(stamp.clock);
            }
        }
        stamp.offset = stamp.offset.or_else(|| self.attempt(Cursor::zone));
        self.skip(" ");
        if ["- ", "– ", "to ", "bis ", "~", "/"].iter().any(|separator| self.eat(separator)) {
            let end = Stamp::parse(self.0);
            let is_utc = end.is_some_and(|end| end.offset == Some(0));
            stamp.offset = stamp.offset.or(is_utc.then_some(0));
            return (end.is_some() || is_clock(self.0)).then_some(stamp);
        }
        // JavaScript and Java append the name of the zone.
        let is_comment = self.0.starts_with(['(', '[']) && self.0.ends_with([')', ']']);
        (self.0.is_empty() || self.0 == "Uhr" || is_comment).then_some(stamp)
    }

    fn date(&mut self) -> Option<Date> {
        let is_weekday = |word: &str| {
            WEEKDAYS.split(' ').any(|day| word == day || day.len() == 3 && word.starts_with(day))
        };
        self.attempt(|cursor| cursor.word().filter(|word| is_weekday(word) && cursor.skip(" ,.")));
        if let Some(month) = self.attempt(Cursor::month) {
            self.skip(" .-/");
            let day = self.attempt(|cursor| cursor.day().filter(|_| cursor.skip(" ,-/")));
            let year = self.number(if day.is_some() { &[2, 4] } else { &[4] })?;
            return days(year, month, day.unwrap_or(1)).map(Date::Known);
        }
        if let Some(date) =
            self.attempt(|cursor| cursor.compact_date().filter(|_| cursor.0.starts_with(['T', '_'])))
        {
            return Some(date);
        }
        if let Some(year) = self.attempt(|cursor| cursor.number(&[4])) {
            let separator = self.separator("-/.")?;
            let month = self.attempt(Cursor::month).or_else(|| self.number(&[1, 2]))?;
            let is_month = self.0.is_empty() && separator == '-' && year < 2200;
            let day = if is_month { 1 } else { self.separator("-/.").and_then(|_| self.number(&[1, 2]))? };
            return days(year, month, day).filter(|_| year >= 100).map(Date::Known);
        }
        let first = self.day()?;
        if let Some(month) = self.attempt(|cursor| cursor.skip(" .-/").then(|| cursor.month()).flatten()) {
            self.skip(" .,-/");
            return days(self.number(&[2, 4])?, month, first).map(Date::Known);
        }
        let separator = self.separator("-/.")?;
        let second = self.number(&[1, 2])?;
        self.separator("-/.").filter(|other| *other == separator)?;
        let year = self
            .attempt(|cursor| cursor.number(&[2]))
            .or_else(|| self.number(&[4]).filter(|year| *year >= 1800))?;
        let is_valid = first > 0 && (1..=31).contains(&second) && (first <= 12 || second <= 12);
        is_valid.then_some(Date::Numbers { numbers: [first, second, year], has_dots: separator == '.' })
    }

    fn compact_date(&mut self) -> Option<Date> {
        let year = self.fixed(4).filter(|year| *year >= 100)?;
        days(year, self.fixed(2)?, self.fixed(2)?).map(Date::Known)
    }

    fn day(&mut self) -> Option<i16> {
        let day = self.number(&[1, 2])?;
        ["st", "nd", "rd", "th"].iter().any(|suffix| self.eat(suffix));
        Some(day)
    }

    fn month(&mut self) -> Option<i16> {
        let word = self.word()?;
        let is_month = |starts: &&str| starts.split(' ').any(|start| word.starts_with(start));
        (1..).zip(MONTHS).find(|(_, starts)| is_month(starts)).map(|(month, _)| month)
    }

    fn clock_after_date(&mut self, is_first: bool) -> Option<i64> {
        if self.eat("T") || self.eat("t") || self.eat("_") {
            return self.attempt(|cursor| cursor.clock(true)).or_else(|| self.compact_clock());
        }
        // A dash may also introduce the end of an interval, whose date would look like a clock with dots.
        let has_dash = is_first && self.eat(" - ");
        (has_dash || self.eat(" at ") || self.skip(" ,")).then(|| self.clock(!has_dash)).flatten()
    }

    fn clock(&mut self, allows_dots: bool) -> Option<i64> {
        let hour = self.number(&[1, 2])?;
        let separator = self.attempt(|cursor| cursor.separator(if allows_dots { ":h." } else { ":h" }));
        let mut rest = 0;
        if let Some(separator) = separator {
            rest = i64::from(self.number(&[1, 2]).filter(|minute| *minute < 60)?) * MINUTE;
            if self.attempt(|cursor| cursor.separator(":.").filter(|other| *other == separator)).is_some() {
                rest += i64::from(self.number(&[1, 2]).filter(|second| *second < 60)?) * 1_000;
                let fraction = |cursor: &mut Self| cursor.separator(".,").map(|_| cursor.digits());
                rest += self
                    .attempt(|cursor| fraction(cursor).filter(|digits| !digits.is_empty()))
                    .map_or(0, fraction_millis);
            }
        }
        let hour = match self.attempt(Cursor::is_afternoon) {
            Some(is_afternoon) if hour <= 12 => hour % 12 + if is_afternoon { 12 } else { 0 },
            None if separator.is_some() => hour,
            _ => return None,
        };
        Some(i64::from(hour) * HOUR + rest).filter(|clock| *clock <= DAY)
    }

    fn compact_clock(&mut self) -> Option<i64> {
        let mut clock = i64::from(self.fixed(2)?) * HOUR;
        for unit in [MINUTE, 1_000] {
            clock +=
                i64::from(self.attempt(|cursor| cursor.fixed(2).filter(|count| *count < 60)).unwrap_or(0))
                    * unit;
        }
        Some(clock).filter(|clock| *clock <= DAY && self.digits().is_empty())
    }

    fn is_afternoon(&mut self) -> Option<bool> {
        self.skip(" \u{a0}\u{202f}");
        let forms = [("am", false), ("a.m.", false), ("pm", true), ("p.m.", true)];
        let has_form =
            |form: &str| self.0.get(..form.len()).is_some_and(|start| start.eq_ignore_ascii_case(form));
        let (form, is_afternoon) = forms.into_iter().find(|(form, _)| has_form(form))?;
        self.0 = &self.0[form.len()..];
        Some(is_afternoon)
    }

    fn zone(&mut self) -> Option<i64> {
        self.skip(" ");
        let is_enclosed = self.eat("(");
        let named = self.attempt(|cursor| {
            let word = cursor.word()?;
            ZONES.iter().find(|(name, _)| *name == word).map(|(_, hours)| hours * HOUR)
        });
        let offset = match named {
            None | Some(0) => self.attempt(|cursor| cursor.offset(named.is_some())).or(named),
            named => named,
        };
        offset.filter(|_| !is_enclosed || self.eat(")"))
    }

    fn offset(&mut self, is_after_name: bool) -> Option<i64> {
        self.skip(" ");
        let sign = if self.separator("+-")? == '-' { -1 } else { 1 };
        let hours =
            self.attempt(|cursor| cursor.fixed(2)).or_else(|| self.fixed(1).filter(|_| is_after_name))?;
        self.eat(":");
        let minutes = self.attempt(|cursor| cursor.fixed(2)).unwrap_or(0);
        (hours <= 14 && minutes < 60).then(|| sign * (i64::from(hours) * HOUR + i64::from(minutes) * MINUTE))
    }

    /// Runs a parser, and consumes its text only if it succeeds.
    fn attempt<T>(&mut self, parse: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let mut cursor = *self;
        parse(&mut cursor).inspect(|_| *self = cursor)
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.0.strip_prefix(prefix).map(|rest| self.0 = rest).is_some()
    }

    /// Skips any of these characters. Returns true if there was one.
    fn skip(&mut self, characters: &str) -> bool {
        !self.take_while(|c| characters.contains(c)).is_empty()
    }

    fn separator(&mut self, characters: &str) -> Option<char> {
        let separator = self.0.chars().next().filter(|c| characters.contains(*c))?;
        self.0 = &self.0[separator.len_utf8()..];
        Some(separator)
    }

    fn digits(&mut self) -> &'a str {
        self.take_while(|c| c.is_ascii_digit())
    }

    /// Parses all following digits, if their number is one of `lengths`.
    fn number(&mut self, lengths: &[usize]) -> Option<i16> {
        Some(self.digits()).filter(|digits| lengths.contains(&digits.len()))?.parse().ok()
    }

    /// Parses exactly this many digits.
    fn fixed(&mut self, length: usize) -> Option<i16> {
        let (digits, rest) = self.0.split_at_checked(length).filter(|(digits, _)| is_digits(digits))?;
        self.0 = rest;
        digits.parse().ok()
    }

    /// Returns the next word in lower case.
    fn word(&mut self) -> Option<String> {
        Some(self.take_while(char::is_alphabetic))
            .filter(|word| (1..=10).contains(&word.len()))
            .map(str::to_lowercase)
    }

    fn take_while(&mut self, matches: impl Fn(char) -> bool) -> &'a str {
        let (taken, rest) = self.0.split_at(self.0.find(|c| !matches(c)).unwrap_or(self.0.len()));
        self.0 = rest;
        taken
    }
}
