//! The grammar of dates, times of day and zones.

use super::{DAY, Date, HOUR, MINUTE, Stamp, days, fraction_millis, is_clock, is_digits};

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

/// The text that remains to be parsed.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'a>(pub(super) &'a str);

impl<'a> Cursor<'a> {
    /// Parses what follows the date.
    pub(super) fn rest(&mut self, mut stamp: Stamp) -> Option<Stamp> {
        // A spreadsheet adds midnight to a date, which the clock of another column then follows.
        for _ in 0..2 {
            if stamp.clock.is_none_or(|clock| clock == 0) && !self.0.is_empty() {
                stamp.clock =
                    self.attempt(|cursor| cursor.clock_after_date(stamp.clock.is_none())).or(stamp.clock);
            }
        }
        stamp.offset = stamp.offset.or_else(|| self.attempt(Cursor::zone));
        self.skip(" ");
        // A dash before an earlier time of day starts an unknown offset, and not the end of an interval.
        let end = self.0.strip_prefix('-').and_then(|end| Cursor(end).clock(false));
        if end.zip(stamp.clock).is_some_and(|(end, start)| (end - start).rem_euclid(DAY) > DAY / 2) {
            return None;
        }
        if ["-", "–", "to ", "bis ", "~", "/"].iter().any(|separator| self.eat(separator)) {
            let end = Stamp::parse(self.0);
            let is_utc = end.is_some_and(|end| end.offset == Some(0));
            stamp.offset = stamp.offset.or(is_utc.then_some(0));
            return (end.is_some() || stamp.clock.is_some() && is_clock(self.0)).then_some(stamp);
        }
        // JavaScript and Java append the name of the zone.
        let is_comment = self.0.starts_with(['(', '[']) && self.0.ends_with([')', ']']);
        (self.0.is_empty() || self.0 == "Uhr" || is_comment).then_some(stamp)
    }

    /// Skips a weekday, and returns a time of day that precedes the date.
    pub(super) fn before_date(&mut self) -> Option<i64> {
        let clock = self.attempt(|cursor| cursor.clock(false).filter(|_| cursor.skip(" ,")));
        let is_weekday = |word: &str| {
            WEEKDAYS.split(' ').any(|day| word == day || day.len() == 3 && word.starts_with(day))
        };
        self.attempt(|cursor| cursor.word().filter(|word| is_weekday(word) && cursor.skip(" ,.")));
        clock
    }

    pub(super) fn date(&mut self) -> Option<Date> {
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
            let separator = self.date_separator()?;
            let month = self.attempt(Cursor::month).or_else(|| self.number(&[1, 2]))?;
            let is_month = self.0.is_empty() && separator == '-' && year < 2200;
            let day = if is_month { 1 } else { self.date_separator().and_then(|_| self.number(&[1, 2]))? };
            // Hungarian and Korean dates end with a dot.
            self.attempt(|cursor| (separator == '.' && cursor.eat(".") && !cursor.has_digit()).then_some(()));
            return days(year, month, day).filter(|_| year >= 100).map(Date::Known);
        }
        let first = self.day()?;
        if let Some(month) = self.attempt(|cursor| cursor.skip(" .-/").then(|| cursor.month()).flatten()) {
            self.skip(" .,-/");
            return days(self.number(&[2, 4])?, month, first).map(Date::Known);
        }
        let separator = self.date_separator()?;
        if let Some(year) = self.attempt(|cursor| cursor.number(&[4]).filter(|_| cursor.0.is_empty())) {
            return days(year, first, 1)
                .filter(|_| separator == '/' && (1900..2200).contains(&year))
                .map(Date::Known);
        }
        let second = self.number(&[1, 2])?;
        self.date_separator().filter(|other| *other == separator)?;
        let year = self
            .attempt(|cursor| cursor.number(&[2]))
            .or_else(|| self.number(&[4]).filter(|year| *year >= 1800))?;
        let is_valid = first > 0 && (1..=31).contains(&second) && (first <= 12 || second <= 12);
        is_valid.then_some(Date::Numbers { numbers: [first, second, year], has_dots: separator == '.' })
    }

    fn date_separator(&mut self) -> Option<char> {
        self.separator("-/.").inspect(|separator| _ = *separator == '.' && self.eat(" "))
    }

    /// Parses a space and a number that does not start a time of day such as `10:15`.
    pub(super) fn part(&mut self) -> Option<i16> {
        self.separator(" ")?;
        self.number(&[1, 2]).filter(|_| self.0.is_empty() || self.0.starts_with(' '))
    }

    /// Parses `Jan 5 10:00:00 2026`, which may have a zone before the year.
    pub(super) fn ctime(&mut self) -> Option<Stamp> {
        let month = self.month().filter(|_| self.skip(" "))?;
        let day = self.day().filter(|_| self.skip(" "))?;
        let clock = Some(self.clock(false)?);
        let offset = self.attempt(Cursor::zone);
        let year = self.skip(" ").then(|| self.number(&[4]))??;
        Some(Stamp { date: Date::Known(days(year, month, day)?), clock, offset })
    }

    /// Parses `20260105:1000` or `20260105 100000`. With a dash, such text is more often an order number.
    pub(super) fn compact_stamp(&mut self) -> Option<Stamp> {
        let is_recent = self.0.starts_with("19") || self.0.starts_with("20");
        let date = is_recent.then(|| self.compact_date())??;
        self.separator(": ")?;
        let has_minutes = matches!(Cursor(self.0).digits().len(), 4 | 6);
        Some(Stamp { date, clock: Some(self.compact_clock().filter(|_| has_minutes)?), offset: None })
    }

    pub(super) fn compact_date(&mut self) -> Option<Date> {
        let year = self.fixed(4).filter(|year| *year >= 100)?;
        days(year, self.fixed(2)?, self.fixed(2)?).map(Date::Known)
    }

    pub(super) fn day(&mut self) -> Option<i16> {
        let day = self.number(&[1, 2])?;
        ["st", "nd", "rd", "th"].iter().any(|suffix| self.eat(suffix));
        Some(day)
    }

    pub(super) fn month(&mut self) -> Option<i16> {
        let word = self.word()?;
        let is_month = |starts: &&str| starts.split(' ').any(|start| word.starts_with(start));
        (1..).zip(MONTHS).find(|(_, starts)| is_month(starts)).map(|(month, _)| month)
    }

    fn clock_after_date(&mut self, is_first: bool) -> Option<i64> {
        if self.eat("T") || self.eat("t") || self.eat("_") {
            let clock =
                self.attempt(|cursor| cursor.clock(true)).or_else(|| self.attempt(Cursor::dashed_clock));
            return clock.or_else(|| self.compact_clock());
        }
        // As in the access logs of web servers.
        if is_first && self.eat(":") {
            return self.clock(false);
        }
        // A dash may also introduce the end of an interval, whose date would look like a clock with dots.
        let has_dash = is_first && self.eat(" - ");
        (has_dash || self.eat(" at ") || self.skip(" ,")).then(|| self.clock(!has_dash)).flatten()
    }

    pub(super) fn clock(&mut self, allows_dots: bool) -> Option<i64> {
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
        let hour = match self.attempt(|cursor| cursor.is_afternoon(separator.is_some())) {
            Some(is_afternoon) if hour <= 12 => hour % 12 + if is_afternoon { 12 } else { 0 },
            None if separator.is_some() => hour,
            _ => return None,
        };
        Some(i64::from(hour) * HOUR + rest).filter(|clock| *clock <= DAY)
    }

    /// Parses `10-15-00`, as in the names of files.
    fn dashed_clock(&mut self) -> Option<i64> {
        let (clock, rest) =
            self.0.split_at_checked(8).filter(|(clock, _)| clock.matches('-').count() == 2)?;
        self.0 = rest;
        let colons = clock.replace('-', ":");
        let mut cursor = Cursor(&colons);
        cursor.clock(false).filter(|_| cursor.0.is_empty())
    }

    pub(super) fn compact_clock(&mut self) -> Option<i64> {
        let mut clock = i64::from(self.fixed(2)?) * HOUR;
        for unit in [MINUTE, 1_000] {
            clock +=
                i64::from(self.attempt(|cursor| cursor.fixed(2).filter(|count| *count < 60)).unwrap_or(0))
                    * unit;
        }
        Some(clock).filter(|clock| *clock <= DAY && self.digits().is_empty())
    }

    /// Parses `pm` or `am`. After minutes, their first letter is enough.
    pub(super) fn is_afternoon(&mut self, has_minutes: bool) -> Option<bool> {
        if has_minutes && matches!(self.0, "a" | "p") {
            return Some(std::mem::take(&mut self.0) == "p");
        }
        self.skip(" \u{a0}\u{202f}");
        let forms = [("am", false), ("a.m.", false), ("pm", true), ("p.m.", true)];
        let has_form =
            |form: &str| self.0.get(..form.len()).is_some_and(|start| start.eq_ignore_ascii_case(form));
        let (form, is_afternoon) = forms.into_iter().find(|(form, _)| has_form(form))?;
        self.0 = &self.0[form.len()..];
        Some(is_afternoon)
    }

    pub(super) fn zone(&mut self) -> Option<i64> {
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

    pub(super) fn offset(&mut self, is_after_name: bool) -> Option<i64> {
        self.skip(" ");
        let sign = if self.separator("+-")? == '-' { -1 } else { 1 };
        let hours =
            self.attempt(|cursor| cursor.fixed(2)).or_else(|| self.fixed(1).filter(|_| is_after_name))?;
        self.eat(":");
        let minutes = self.attempt(|cursor| cursor.fixed(2)).unwrap_or(0);
        // Anything else after a dash is the end of an interval.
        let is_offset = hours <= 14 && (sign > 0 || minutes % 30 == 0 && !self.0.starts_with(':'));
        (is_offset && minutes < 60).then(|| sign * (i64::from(hours) * HOUR + i64::from(minutes) * MINUTE))
    }

    /// Runs a parser, and consumes its text only if it succeeds.
    pub(super) fn attempt<T>(&mut self, parse: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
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

    fn has_digit(&self) -> bool {
        self.0.starts_with(|c: char| c.is_ascii_digit())
    }

    pub(super) fn digits(&mut self) -> &'a str {
        self.take_while(|c| c.is_ascii_digit())
    }

    /// Parses all following digits, if their number is one of `lengths`.
    pub(super) fn number(&mut self, lengths: &[usize]) -> Option<i16> {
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
