//! Reads the words, symbols and literals of a query. A slash may be a division, so the parser decides what comes next.

use crate::{Error, condition::Matcher, syntax::NANOS_PER_MILLI};

const SECOND: i128 = 1_000 * NANOS_PER_MILLI;
/// The units of durations in nanoseconds. A unit that starts with another one comes first.
const UNITS: [(&str, i128); 9] = [
    ("ns", 1),
    ("u", 1_000),
    ("µ", 1_000),
    ("ms", NANOS_PER_MILLI),
    ("s", SECOND),
    ("m", 60 * SECOND),
    ("h", 3_600 * SECOND),
    ("d", 86_400 * SECOND),
    ("w", 7 * 86_400 * SECOND),
];
/// Maximum number of regular expressions that a query compiles.
const REGEXES_MAX: usize = 64;
/// The words that can follow a missing name.
const KEYWORDS: [&str; 12] =
    ["from", "where", "group", "order", "limit", "offset", "slimit", "soffset", "and", "or", "as", "into"];

pub(super) struct Scanner<'t> {
    text: &'t str,
    /// Never starts with a space or a comment.
    rest: &'t str,
    regexes: usize,
}

pub(super) enum Quantity {
    Integer(i128),
    Float(f64),
    /// In nanoseconds.
    Duration(i128),
}

impl<'t> Scanner<'t> {
    pub(super) fn new(text: &'t str) -> Scanner<'t> {
        let mut scanner = Scanner { text, rest: text, regexes: 0 };
        scanner.advance(0);
        scanner
    }

    pub(super) fn rest(&self) -> &'t str {
        self.rest
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.rest.is_empty()
    }

    pub(super) fn is_at(&self, symbol: &str) -> bool {
        self.rest.starts_with(symbol)
    }

    /// Returns the unquoted word at the position, which may be empty.
    pub(super) fn word(&self) -> &'t str {
        let is_part = |character: char| character.is_ascii_alphanumeric() || character == '_';
        &self.rest[..self.rest.find(|character| !is_part(character)).unwrap_or(self.rest.len())]
    }

    /// Returns the error for something other than `expected` at the position.
    pub(super) fn unexpected(&self, expected: &str) -> Error {
        let found: String =
            self.rest.chars().take_while(|character| !character.is_whitespace()).take(32).collect();
        let found = if found.is_empty() { "the end" } else { &found };
        let position = self.text[..self.text.len() - self.rest.len()].chars().count() + 1;
        Error::invalid(format!("found {found}, expected {expected} at character {position}"))
    }

    pub(super) fn eat(&mut self, symbol: &str) -> bool {
        self.is_at(symbol).then(|| self.advance(symbol.len())).is_some()
    }

    pub(super) fn expect(&mut self, symbol: &str) -> Result<(), Error> {
        if self.eat(symbol) { Ok(()) } else { Err(self.unexpected(symbol)) }
    }

    /// Consumes all of these words, which spaces separate, or none.
    pub(super) fn eat_words(&mut self, words: &str) -> bool {
        let start = self.rest;
        for word in words.split(' ') {
            if !self.word().eq_ignore_ascii_case(word) {
                self.rest = start;
                return false;
            }
            self.advance(word.len());
        }
        true
    }

    pub(super) fn expect_words(&mut self, words: &str) -> Result<(), Error> {
        if self.eat_words(words) { Ok(()) } else { Err(self.unexpected(words)) }
    }

    pub(super) fn name(&mut self) -> Result<String, Error> {
        if self.is_at("\"") {
            return self.quoted('"');
        }
        if self.is_at("$") {
            return Err(Error::unsupported("a bound parameter or an undefined variable"));
        }
        let word = self.word();
        if word.is_empty()
            || word.starts_with(|first: char| first.is_ascii_digit())
            || KEYWORDS.iter().any(|keyword| keyword.eq_ignore_ascii_case(word))
        {
            return Err(self.unexpected("a name"));
        }
        self.advance(word.len());
        Ok(word.to_owned())
    }

    pub(super) fn string(&mut self) -> Result<String, Error> {
        if self.is_at("'") { self.quoted('\'') } else { Err(self.unexpected("text in single quotes")) }
    }

    pub(super) fn regex(&mut self) -> Result<Matcher, Error> {
        let body = self.rest.strip_prefix('/').ok_or_else(|| self.unexpected("a regular expression"))?;
        let end = body.match_indices('/').find(|(at, _)| !body[..*at].ends_with('\\'));
        let (length, _) = end.ok_or_else(|| self.unexpected("a regular expression that ends with /"))?;
        let matcher = Matcher::regex(&body[..length].replace("\\/", "/"))?;
        self.regexes += usize::from(matcher.names().is_none());
        if self.regexes > REGEXES_MAX {
            return Err(Error::invalid(format!("the query has more than {REGEXES_MAX} regular expressions")));
        }
        self.advance(length + 2);
        Ok(matcher)
    }

    /// Reads a number or a duration with its sign, if one follows.
    pub(super) fn quantity(&mut self) -> Result<Option<Quantity>, Error> {
        let unsigned = self.rest.strip_prefix(['-', '+']).unwrap_or(self.rest);
        let is_part = |character: char| character.is_ascii_digit() || character == '.';
        let mut rest = unsigned.trim_start_matches(is_part);
        if rest.len() == unsigned.len() {
            return Ok(None);
        }
        let number = &self.rest[..self.rest.len() - rest.len()];
        let quantity = if UNITS.iter().any(|(unit, _)| rest.starts_with(unit)) {
            rest = unsigned;
            duration(&mut rest).map(|nanos| Quantity::Duration(if self.is_at("-") { -nanos } else { nanos }))
        } else {
            let integer = number.parse::<i64>().map(|integer| Quantity::Integer(integer.into()));
            integer.ok().or_else(|| number.parse().ok().map(Quantity::Float))
        };
        let quantity = quantity.filter(|_| !rest.starts_with(char::is_alphanumeric));
        let quantity =
            quantity.ok_or_else(|| self.unexpected("a number, or a duration such as 90s, 1h or 7d"))?;
        self.advance(self.rest.len() - rest.len());
        Ok(Some(quantity))
    }

    fn quoted(&mut self, quote: char) -> Result<String, Error> {
        let mut text = String::new();
        let mut characters = self.rest.char_indices().skip(1);
        while let Some((at, character)) = characters.next() {
            match character {
                '\\' => text.push(match characters.next() {
                    Some((_, 'n')) => '\n',
                    Some((_, escaped @ ('\\' | '"' | '\''))) => escaped,
                    _ => return Err(self.unexpected("only the escapes \\\\, \\\", \\' and \\n")),
                }),
                end if end == quote => {
                    self.advance(at + 1);
                    return Ok(text);
                }
                literal => text.push(literal),
            }
        }
        Err(self.unexpected("a closing quote"))
    }

    fn advance(&mut self, length: usize) {
        self.rest = self.rest[length..].trim_start();
        loop {
            let after = match (self.rest.strip_prefix("--"), self.rest.strip_prefix("/*")) {
                (Some(comment), _) => comment.split_once('\n').map_or("", |(_, after)| after),
                (_, Some(comment)) if let Some((_, after)) = comment.split_once("*/") => after,
                _ => return,
            };
            self.rest = after.trim_start();
        }
    }
}

/// Reads a duration such as `1h30m`. Like InfluxDB's, it has at most 63 bits.
fn duration(rest: &mut &str) -> Option<i128> {
    let mut total: i64 = 0;
    while rest.starts_with(|first: char| first.is_ascii_digit()) {
        let (digits, after) = rest.split_at(rest.find(|character: char| !character.is_ascii_digit())?);
        let (unit, nanos) = UNITS.into_iter().find(|(unit, _)| after.starts_with(unit))?;
        total = total.checked_add((i128::from(digits.parse::<i64>().ok()?) * nanos).try_into().ok()?)?;
        *rest = &after[unit.len()..];
    }
    (!rest.starts_with('.')).then_some(total.into())
}
