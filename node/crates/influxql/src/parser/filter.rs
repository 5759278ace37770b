//! Parses the clauses `FROM` and `WHERE`.

use super::{DEPTH_MAX, Parser, scanner::Quantity, too_deep};
use crate::{
    Error,
    condition::{Condition, Matcher, Test},
    syntax::{NANOS_PER_MILLI, Period},
};
use banyan_codec::readings::{TimeZone, point_in_time_in};
use banyan_model::Timestamp;
use std::cmp::Ordering::{self, Equal, Greater, Less};

/// An operator that starts with another one comes first.
const COMPARISONS: [(&str, &[Ordering]); 7] = [
    ("!=", &[Less, Greater]),
    ("<>", &[Less, Greater]),
    ("<=", &[Less, Equal]),
    (">=", &[Equal, Greater]),
    ("=", &[Equal]),
    ("<", &[Less]),
    (">", &[Greater]),
];

/// A comparison of the time. A date depends on the zone, which the statement names later.
pub(super) struct TimeBound {
    orders: &'static [Ordering],
    date: Option<String>,
    nanos: i128,
}

impl Parser<'_> {
    pub(super) fn measurements(&mut self) -> Result<Vec<Matcher>, Error> {
        self.list(|parser| {
            if parser.scanner.is_at("(") {
                return Err(Error::unsupported("a subquery"));
            }
            let mut matcher = parser.matcher()?;
            // As in a write, the retention policy has no effect.
            if parser.scanner.eat(".") && !parser.scanner.is_at(".") {
                matcher = parser.matcher()?;
            }
            if parser.scanner.is_at(".") {
                return Err(Error::unsupported("a database in FROM"));
            }
            Ok(matcher)
        })
    }

    pub(super) fn matcher(&mut self) -> Result<Matcher, Error> {
        if self.scanner.is_at("/") { self.scanner.regex() } else { self.scanner.name().map(Matcher::name) }
    }

    /// Parses `WHERE` if it follows. Returns the comparisons of the time separately.
    pub(super) fn condition(&mut self) -> Result<(Option<Condition>, Vec<TimeBound>), Error> {
        let mut bounds = Vec::new();
        let condition =
            if self.scanner.eat_words("WHERE") { self.alternatives(&mut bounds, 0)? } else { None };
        Ok((condition, bounds))
    }

    pub(super) fn period(&self, bounds: Vec<TimeBound>, zone: TimeZone) -> Result<Period, Error> {
        let mut period = Period::default();
        for TimeBound { orders, date, mut nanos } in bounds {
            if let Some(date) = date {
                let time = point_in_time_in(&date, self.now, zone).filter(|_| date.get(4..5) == Some("-"));
                let invalid = || Error::invalid("invalid time; expected one such as '2026-01-05T10:00:00Z'");
                nanos += in_nanos(time.ok_or_else(invalid)?);
            }
            let gap = i128::from(!orders.contains(&Equal));
            if !orders.contains(&Less) {
                period.first = period.first.max(Some(nanos + gap));
            }
            if !orders.contains(&Greater) {
                period.last = Some(period.last.map_or(nanos - gap, |last| last.min(nanos - gap)));
            }
        }
        Ok(period)
    }

    /// As in InfluxDB, a comparison of the time applies to all alternatives. Grafana's menus rely on that.
    fn alternatives(
        &mut self,
        bounds: &mut Vec<TimeBound>,
        depth: usize,
    ) -> Result<Option<Condition>, Error> {
        let mut any = Vec::new();
        while any.is_empty() || self.scanner.eat_words("OR") {
            let mut all = Vec::from_iter(self.comparison(bounds, depth)?);
            while self.scanner.eat_words("AND") {
                all.extend(self.comparison(bounds, depth)?);
            }
            any.push(if all.len() > 1 { Some(Condition::All(all)) } else { all.pop() });
        }
        if any.len() == 1 {
            return Ok(any.pop().flatten());
        }
        let any = any.into_iter().collect::<Option<_>>();
        any.map(|any| Some(Condition::Any(any)))
            .ok_or_else(|| Error::unsupported("OR with a condition on the time"))
    }

    fn comparison(&mut self, bounds: &mut Vec<TimeBound>, depth: usize) -> Result<Option<Condition>, Error> {
        if depth > DEPTH_MAX {
            return Err(too_deep());
        }
        if self.scanner.eat("(") {
            let inner = self.alternatives(bounds, depth + 1)?;
            return self.scanner.expect(")").map(|()| inner);
        }
        let name = self.scanner.name()?;
        let key = self.key(name)?;
        let is_time = key.name.eq_ignore_ascii_case("time");
        if let Some((_, is_match)) =
            [("=~", true), ("!~", false)].into_iter().find(|(symbol, _)| !is_time && self.scanner.eat(symbol))
        {
            return Ok(Some(Condition::Test(key, Test::Text(self.scanner.regex()?, is_match))));
        }
        let comparison = COMPARISONS.into_iter().find(|(symbol, _)| self.scanner.eat(symbol));
        let (symbol, orders) =
            comparison.ok_or_else(|| self.scanner.unexpected("a comparison such as = or =~"))?;
        let is_equal = || match orders {
            [Equal] => Ok(true),
            [Less, Greater] => Ok(false),
            _ => Err(Error::unsupported(format_args!("{symbol} with anything but a number"))),
        };
        if is_time {
            if orders == [Less, Greater] {
                return Err(Error::unsupported(format_args!("{symbol} with the time")));
            }
            bounds.push(self.time_bound(orders)?);
            return Ok(None);
        }
        let test = if self.scanner.is_at("'") {
            Test::Text(Matcher::name(self.scanner.string()?), is_equal()?)
        } else if self.scanner.eat_words("true") {
            Test::Bool(is_equal()?)
        } else if self.scanner.eat_words("false") {
            Test::Bool(!is_equal()?)
        } else {
            Test::Number(orders, self.number("a number, or text in single quotes")?)
        };
        Ok(Some(Condition::Test(key, test)))
    }

    fn time_bound(&mut self, orders: &'static [Ordering]) -> Result<TimeBound, Error> {
        let mut bound = TimeBound { orders, date: None, nanos: 0 };
        if self.scanner.is_at("'") {
            bound.date = Some(self.scanner.string()?);
        } else if self.scanner.eat_words("now") {
            self.scanner.expect("(")?;
            self.scanner.expect(")")?;
            bound.nanos = in_nanos(self.now);
        } else {
            bound.nanos = self.nanos()?;
        }
        while let Some((_, sign)) =
            [("+", 1), ("-", -1)].into_iter().find(|(symbol, _)| self.scanner.eat(symbol))
        {
            bound.nanos += sign * self.nanos()?;
        }
        Ok(bound)
    }

    fn nanos(&mut self) -> Result<i128, Error> {
        match self.scanner.quantity()? {
            Some(Quantity::Integer(nanos) | Quantity::Duration(nanos)) => Ok(nanos),
            _ => Err(self.scanner.unexpected("a time such as now() - 1h, 1767607200000ms or '2026-01-05'")),
        }
    }
}

pub(super) fn in_nanos(time: Timestamp) -> i128 {
    i128::from(time.0) * NANOS_PER_MILLI
}
