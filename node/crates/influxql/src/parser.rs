//! Parses the statements of a query.

mod expression;
mod filter;
mod scanner;

use crate::{
    Error,
    condition::Matcher,
    syntax::{Fill, Filter, Kind, NANOS_PER_MILLI, Page, Select, Show, Statement, Subject, Windows},
};
use banyan_codec::readings::TimeZone;
use banyan_model::Timestamp;
use scanner::{Quantity, Scanner};

const QUERY_KIB_MAX: usize = 64;
const STATEMENTS_MAX: usize = 64;
const LIST_ITEMS_MAX: usize = 256;
/// Maximum depth of parentheses in a condition, and number of operands in a column.
const DEPTH_MAX: usize = 32;

struct Parser<'t> {
    scanner: Scanner<'t>,
    now: Timestamp,
}

/// Parses statements that semicolons separate.
///
/// # Errors
/// The query is invalid, or has syntax that is not supported.
pub fn parse(query: &str, now: Timestamp) -> Result<Vec<Statement>, Error> {
    if query.len() > QUERY_KIB_MAX << 10 {
        return Err(Error::invalid(format!("the query is longer than {QUERY_KIB_MAX} KiB")));
    }
    let mut parser = Parser { scanner: Scanner::new(query), now };
    let mut statements = Vec::new();
    loop {
        while parser.scanner.eat(";") {}
        if parser.scanner.is_at_end() && !statements.is_empty() {
            return Ok(statements);
        }
        if statements.len() == STATEMENTS_MAX {
            return Err(Error::invalid(format!("the query has more than {STATEMENTS_MAX} statements")));
        }
        let start = parser.scanner.rest();
        let (kind, database) = parser.statement()?;
        let text = start[..start.len() - parser.scanner.rest().len()].to_owned();
        statements.push(Statement { kind, database, text, now });
        if !parser.scanner.is_at_end() && !parser.scanner.is_at(";") {
            return Err(parser.scanner.unexpected("; or the end"));
        }
    }
}

fn too_deep() -> Error {
    Error::invalid(format!("an expression has more than {DEPTH_MAX} operands or nested parentheses"))
}

impl Parser<'_> {
    /// Returns a statement, and the database that it names.
    fn statement(&mut self) -> Result<(Kind, Option<String>), Error> {
        if self.scanner.eat_words("SELECT") {
            Ok((Kind::Select(self.select()?.into()), None))
        } else if self.scanner.eat_words("SHOW") {
            self.show()
        } else if self.scanner.eat_words("CREATE DATABASE") {
            let database = Some(self.scanner.name()?);
            if self.scanner.eat_words("WITH") {
                return Err(Error::unsupported("a retention policy in CREATE DATABASE"));
            }
            Ok((Kind::CreateDatabase, database))
        } else {
            Err(self
                .scanner
                .unexpected("SELECT, SHOW or CREATE DATABASE, which are the supported statements,"))
        }
    }

    fn select(&mut self) -> Result<Select, Error> {
        let columns = self.list(Parser::column)?;
        if self.scanner.eat_words("INTO") {
            return Err(Error::unsupported("INTO"));
        }
        self.scanner.expect_words("FROM")?;
        let measurements = self.measurements()?;
        let (condition, bounds) = self.condition()?;
        let (windows, group_by) = self.group_by()?;
        let fill = self.fill()?;
        let is_descending = self.is_descending()?;
        let (rows, series) = (self.page("LIMIT", "OFFSET")?, self.page("SLIMIT", "SOFFSET")?);
        let zone = self.zone()?;
        let mut period = self.period(bounds, zone)?;
        if windows.is_some() {
            period.last.get_or_insert(filter::in_nanos(self.now));
        }
        let filter = Filter { measurements, condition, period };
        Ok(Select { columns, filter, windows, group_by, fill, is_descending, rows, series, zone })
    }

    fn group_by(&mut self) -> Result<(Option<Windows>, Vec<Matcher>), Error> {
        let mut windows = None;
        if !self.scanner.eat_words("GROUP BY") {
            return Ok((None, Vec::new()));
        }
        let tags = self.list(|parser| {
            if parser.scanner.eat_words("time") {
                let is_repeated = windows.replace(parser.windows()?).is_some();
                return if is_repeated { Err(Error::invalid("GROUP BY has time() twice")) } else { Ok(None) };
            }
            let matcher = if parser.scanner.eat("*") { Matcher::Everything } else { parser.matcher()? };
            if parser.scanner.eat("::") {
                parser.scanner.expect_words("tag")?;
            }
            Ok(Some(matcher))
        })?;
        Ok((windows, tags.into_iter().flatten().collect()))
    }

    fn windows(&mut self) -> Result<Windows, Error> {
        self.scanner.expect("(")?;
        let durations = self.list(|parser| match parser.scanner.quantity()? {
            Some(Quantity::Duration(nanos)) if nanos % NANOS_PER_MILLI == 0 => {
                Ok((nanos / NANOS_PER_MILLI) as i64)
            }
            Some(Quantity::Duration(_)) => {
                Err(Error::unsupported("an interval with a fraction of a millisecond"))
            }
            _ => Err(parser.scanner.unexpected("a duration")),
        })?;
        self.scanner.expect(")")?;
        match durations[..] {
            [length] if length > 0 => Ok(Windows { length, offset: 0 }),
            [length, offset] if length > 0 => Ok(Windows { length, offset }),
            _ => Err(Error::invalid("time() takes a positive interval and an optional offset")),
        }
    }

    fn fill(&mut self) -> Result<Fill, Error> {
        if !self.scanner.eat_words("fill") {
            return Ok(Fill::Null);
        }
        self.scanner.expect("(")?;
        let named = [
            ("null", Fill::Null),
            ("none", Fill::None),
            ("previous", Fill::Previous),
            ("linear", Fill::Linear),
        ];
        let fill = match named.into_iter().find(|(name, _)| self.scanner.eat_words(name)) {
            Some((_, fill)) => fill,
            None => Fill::Number(self.number("null, none, previous, linear or a number")?),
        };
        self.scanner.expect(")").map(|()| fill)
    }

    fn is_descending(&mut self) -> Result<bool, Error> {
        if !self.scanner.eat_words("ORDER BY") {
            return Ok(false);
        }
        let has_time = self.scanner.eat_words("time") || self.scanner.eat("\"time\"");
        let is_descending = self.scanner.eat_words("DESC");
        if is_descending || self.scanner.eat_words("ASC") || has_time {
            Ok(is_descending)
        } else {
            Err(Error::unsupported("ORDER BY anything but the time"))
        }
    }

    fn zone(&mut self) -> Result<TimeZone, Error> {
        if !self.scanner.eat_words("tz") {
            return Ok(TimeZone::UTC);
        }
        self.scanner.expect("(")?;
        let zone = TimeZone::parse(&self.scanner.string()?);
        self.scanner.expect(")")?;
        zone.ok_or_else(|| Error::invalid("unknown time zone; expected a name such as 'Europe/Berlin'"))
    }

    fn show(&mut self) -> Result<(Kind, Option<String>), Error> {
        let subjects = [
            ("DATABASES", Subject::Databases),
            ("RETENTION POLICIES", Subject::RetentionPolicies),
            ("MEASUREMENTS", Subject::Measurements),
            ("FIELD KEYS", Subject::FieldKeys),
            ("TAG KEYS", Subject::TagKeys),
            ("TAG VALUES", Subject::TagValues(Matcher::Everything, false)),
        ];
        let expected = subjects.each_ref().map(|(words, _)| *words).join(", ");
        let found = subjects.into_iter().find(|(words, _)| self.scanner.eat_words(words));
        let (_, mut subject) = found
            .ok_or_else(|| self.scanner.unexpected(&format!("one of the supported subjects {expected}")))?;
        let database = self.scanner.eat_words("ON").then(|| self.scanner.name()).transpose()?;
        let mut filter = Filter::default();
        if matches!(subject, Subject::Measurements) && self.scanner.eat_words("WITH MEASUREMENT") {
            if !self.scanner.eat("=~") {
                self.scanner.expect("=")?;
            }
            filter.measurements = vec![self.matcher()?];
        } else if self.scanner.eat_words("FROM") {
            filter.measurements = self.measurements()?;
        }
        if let Subject::TagValues(..) = subject {
            subject = self.tag_values()?;
        }
        let (condition, bounds) = self.condition()?;
        (filter.condition, filter.period) = (condition, self.period(bounds, TimeZone::UTC)?);
        let rows = self.page("LIMIT", "OFFSET")?;
        Ok((Kind::Show(Show { subject, filter, rows }.into()), database))
    }

    fn tag_values(&mut self) -> Result<Subject, Error> {
        self.scanner.expect_words("WITH KEY")?;
        if self.scanner.eat_words("IN") {
            self.scanner.expect("(")?;
            let keys = Matcher::OneOf(self.list(|parser| parser.scanner.name())?.into_iter().collect());
            return self.scanner.expect(")").map(|()| Subject::TagValues(keys, false));
        }
        let operator = ["=~", "!~", "=", "!=", "<>"].into_iter().find(|symbol| self.scanner.eat(symbol));
        let operator = operator.ok_or_else(|| self.scanner.unexpected("=, !=, =~, !~ or IN"))?;
        Ok(Subject::TagValues(self.matcher()?, !operator.starts_with('=')))
    }

    fn page(&mut self, limit: &str, offset: &str) -> Result<Page, Error> {
        let mut count = |word: &str| {
            if !self.scanner.eat_words(word) {
                return Ok(0);
            }
            match self.scanner.quantity()? {
                Some(Quantity::Integer(count)) if let Ok(count) = usize::try_from(count) => Ok(count),
                _ => Err(Error::invalid(format!("{word} takes an integer that is not negative"))),
            }
        };
        Ok(Page { limit: count(limit)?, offset: count(offset)? })
    }

    fn number(&mut self, expected: &str) -> Result<f64, Error> {
        match self.scanner.quantity()? {
            Some(Quantity::Integer(number)) => Ok(number as f64),
            Some(Quantity::Float(number)) => Ok(number),
            _ => Err(self.scanner.unexpected(expected)),
        }
    }

    /// Parses items that commas separate.
    fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T, Error>) -> Result<Vec<T>, Error> {
        let mut items = vec![item(self)?];
        while self.scanner.eat(",") {
            if items.len() == LIST_ITEMS_MAX {
                return Err(Error::invalid(format!("a list has more than {LIST_ITEMS_MAX} items")));
            }
            items.push(item(self)?);
        }
        Ok(items)
    }
}
