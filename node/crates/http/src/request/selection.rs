//! The part of a container's readings that a query selects. A parameter that does not exist is refused, because the answer
//! would not be what the client asked for.

use super::criteria::{once, pairs, refuse};
use banyan_codec::readings::{Interval, duration, point_in_time};
use banyan_model::{Refusal, Timestamp};

/// Most lines in an answer with a limit, which is put together before it is sent.
const LIMIT_MAX: u64 = 10_000;

/// Parameters of a RETRIEVE of readings. `skip` stands in addresses that an answer gave.
const NAMES: &str = "since, until, newest, name, every, limit and format";

/// Readings that a client asks for. A line is a reading, or a summary with [`Selection::every`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Selection {
    /// Measured at this time or later.
    pub since: Option<Timestamp>,
    /// Measured before this time.
    pub until: Option<Timestamp>,
    /// With one of these names; empty: all.
    pub names: Vec<String>,
    /// Summaries of spans instead of readings.
    pub every: Option<Interval>,
    /// Most lines, the newest first. Otherwise all lines come, the oldest first.
    pub newest: Option<u64>,
    /// Number of lines at the beginning that are left out, because another answer had them.
    pub skip: u64,
    /// Most lines in this answer.
    pub limit: Option<u64>,
}

impl Selection {
    /// Reads a query, and the name of the format that it asks for.
    pub(crate) fn read(query: &str, now: Timestamp) -> Result<(Selection, Option<String>), Refusal> {
        let mut selection = Selection::default();
        let mut skip = None;
        let mut format = None;
        for pair in pairs(query) {
            let (name, value) = pair?;
            match &*name {
                "since" => once(&mut selection.since, &name, time(&name, &value, now)?)?,
                "until" => once(&mut selection.until, &name, time(&name, &value, now)?)?,
                "newest" => once(&mut selection.newest, &name, number(&name, &value, u64::MAX)?)?,
                "limit" => once(&mut selection.limit, &name, number(&name, &value, LIMIT_MAX)?)?,
                "skip" => once(&mut skip, &name, number(&name, &value, u64::MAX)?)?,
                "every" => {
                    let interval = duration(&value).and_then(Interval::new);
                    let interval =
                        interval.ok_or_else(|| refuse(&name, "no span, such as 15m, 1h, 1d or P1M"));
                    once(&mut selection.every, &name, interval?)?;
                }
                "format" => once(&mut format, &name, value)?,
                "name" => selection.names.push(value),
                _ => return Err(refuse(&name, &format!("no parameter; there are {NAMES}"))),
            }
        }
        selection.skip = skip.unwrap_or_default();
        Ok((selection, format))
    }
}

/// Reads a point in time.
pub(super) fn time(name: &str, text: &str, now: Timestamp) -> Result<Timestamp, Refusal> {
    // After a clock, a space can only come from an unescaped `+` in the zone.
    let text = match text.rsplit_once(' ') {
        Some((time, zone)) if time.contains(':') => format!("{time}+{zone}"),
        _ => text.to_owned(),
    };
    point_in_time(&text, now)
        .ok_or_else(|| refuse(name, "no time, such as 2026-12-23T12:00:00Z, 2026-12-23 or 7d for a week ago"))
}

pub(super) fn number(name: &str, text: &str, max: u64) -> Result<u64, Refusal> {
    let number = text.parse().ok().filter(|number| (1..=max).contains(number));
    number.ok_or_else(|| match max {
        u64::MAX => refuse(name, "no number from 1"),
        _ => refuse(name, &format!("no number from 1 to {max}")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: Timestamp = Timestamp(1_798_027_200_000);

    #[test]
    fn every_parameter_is_read() {
        let query = "since=7d&until=2026-12-23T13:00:00+01:00&newest=5&name=power&name=a%20b&every=PT1H&limit=2&skip=3\
                     &format=csv";
        let (selection, format) = Selection::read(query, NOON).unwrap();
        let expected = Selection {
            since: Some(Timestamp(NOON.0 - 7 * 86_400_000)),
            until: Some(NOON),
            names: vec!["power".to_owned(), "a b".to_owned()],
            every: duration("1h").and_then(Interval::new),
            newest: Some(5),
            skip: 3,
            limit: Some(2),
        };
        assert_eq!((selection, format.as_deref()), (expected, Some("csv")));
        assert_eq!(Selection::read("", NOON), Ok((Selection::default(), None)));
        let (selection, _) = Selection::read("since=2026-12-23%2012:00", NOON).unwrap();
        assert_eq!(selection.since, Some(NOON));
    }

    #[test]
    fn a_refusal_names_the_parameter() {
        for (query, info) in [
            (
                "createdAfter=2026-12-23T12:00:00Z",
                "createdAfter: no parameter; there are since, until, newest",
            ),
            ("since=yesterday", "since: no time, such as"),
            ("newest=0", "newest: no number from 1"),
            ("newest=5&newest=6", "newest: given twice"),
            ("limit=10001", "limit: no number from 1 to 10000"),
            ("every=hour", "every: no span, such as"),
            ("every=0s", "every: no span, such as"),
            ("name=%ff", "name: broken escape"),
        ] {
            let refusal = Selection::read(query, NOON).unwrap_err();
            assert!(refusal.info.starts_with(info), "{query}: {}", refusal.info);
        }
    }
}
