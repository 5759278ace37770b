//! The part of a container's readings that a query selects. Unknown parameters are rejected, because the response would
//! not be what the client requested.

use super::criteria::{invalid, once, pairs, refuse};
use banyan_codec::{
    internal::with_offset,
    readings::{Column, Interval, TimeZone, duration, point_in_time_in},
};
use banyan_model::{Refusal, Timestamp};

/// Maximum value of `limit`. A response with a limit is assembled in memory before it is sent.
const LIMIT_MAX: u64 = 10_000;

/// Parameters of a RETRIEVE of readings. `skip` is not listed, because it appears only in next-page links.
const NAMES: &str = "since, until, newest, name, every, zone, offset, columns, limit, format or times";
/// Every month is longer than an offset.
const OFFSET_DAYS_MAX: u64 = 27;

/// Readings that a client requests. A line is a reading, or a summary with [`Selection::every`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Selection {
    /// Measured at this time or later.
    pub since: Option<Timestamp>,
    /// Measured before this time.
    pub until: Option<Timestamp>,
    /// With one of these names; empty: all.
    pub names: Vec<String>,
    /// Interval for which to return summaries instead of readings.
    pub every: Option<Interval>,
    /// Maximum number of lines, newest first. If unset, all lines are returned, oldest first.
    pub newest: Option<u64>,
    /// Number of leading lines to skip, because a previous response contained them.
    pub skip: u64,
    /// Maximum number of lines in this response.
    pub limit: Option<u64>,
}

/// The form of the lines that a client requests.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Presentation {
    /// The name of the format.
    pub(crate) format: Option<String>,
    /// The additional columns of summaries.
    pub(crate) columns: Vec<Column>,
}

impl Selection {
    /// Parses a query.
    pub(crate) fn read(query: &str, now: Timestamp) -> Result<(Selection, Presentation), Refusal> {
        Selection::read_except(query, now, &[])
    }

    /// Parses a query, except for the parameters that the caller reads.
    pub(super) fn read_except(
        query: &str,
        now: Timestamp,
        others: &[&str],
    ) -> Result<(Selection, Presentation), Refusal> {
        let zone = zone(query)?;
        let mut columns = None;
        let mut selection = Selection::default();
        let mut skip = None;
        let mut format = None;
        let mut offset = None;
        let mut has_local_times = false;
        for pair in pairs(query) {
            let (name, value) = pair?;
            match &*name {
                "since" => once(&mut selection.since, &name, time_in(&name, &value, now, zone)?)?,
                "until" => once(&mut selection.until, &name, time_in(&name, &value, now, zone)?)?,
                "newest" => once(&mut selection.newest, &name, number(&name, &value, u64::MAX)?)?,
                "limit" => once(&mut selection.limit, &name, number(&name, &value, LIMIT_MAX)?)?,
                "skip" => once(&mut skip, &name, number(&name, &value, u64::MAX)?)?,
                "every" => {
                    let interval = duration(&value).and_then(Interval::new);
                    let interval = interval.ok_or_else(|| {
                        invalid(&name, "interval", &value, "a duration such as 15m, 1h, 1d or P1M")
                    });
                    once(&mut selection.every, &name, interval?.in_zone(zone))?;
                }
                "zone" => {}
                "offset" => {
                    let span = duration(&value).filter(|span| span.months == 0 && !span.negative);
                    let millis =
                        span.map(|span| span.millis).filter(|millis| *millis <= OFFSET_DAYS_MAX * 86_400_000);
                    let expected = format!("a duration such as 6h, up to {OFFSET_DAYS_MAX}d");
                    let millis = millis.and_then(|millis| u32::try_from(millis).ok());
                    once(
                        &mut offset,
                        &name,
                        millis.ok_or_else(|| invalid(&name, "duration", &value, &expected))?,
                    )?;
                }
                "times" if value == "local" => has_local_times = true,
                "times" => return Err(invalid(&name, "value", &value, "local")),
                "columns" => {
                    let list = value.split(',').map(Column::parse).collect::<Option<Vec<_>>>();
                    let list = list
                        .filter(|list| (1..list.len()).all(|index| !list[..index].contains(&list[index])));
                    let expected = "some of first, sum, consumption and increase, separated by commas";
                    once(&mut columns, &name, list.ok_or_else(|| invalid(&name, "list", &value, expected))?)?;
                }
                "format" => once(&mut format, &name, value)?,
                "name" => selection.names.push(value),
                name if others.contains(&name) => {}
                _ => {
                    let others: String = others.iter().flat_map(|other| [other, ", "]).collect();
                    return Err(refuse(&name, &format!("unknown parameter; expected {others}{NAMES}")));
                }
            }
        }
        selection.skip = skip.unwrap_or_default();
        if let Some(offset) = offset {
            let every = selection
                .every
                .ok_or_else(|| refuse("offset", "applies only to summaries; add every, as in every=1d"))?;
            selection.every = Some(with_offset(every, offset));
        }
        if has_local_times && format.as_deref() != Some("excel") {
            return Err(refuse("times", "applies only to format=excel"));
        }
        if columns.is_some() && selection.every.is_none() {
            return Err(refuse("columns", "applies only to summaries; add every, as in every=1d"));
        }
        if columns.is_some() && selection.newest.or(selection.limit).or(skip).is_some() {
            return Err(refuse(
                "columns",
                "cannot be combined with newest or limit; select a period with since and until",
            ));
        }
        Ok((selection, Presentation { format, columns: columns.unwrap_or_default() }))
    }
}

/// Returns the time zone of a query, which applies to all its other parameters.
pub(super) fn zone(query: &str) -> Result<TimeZone, Refusal> {
    let mut zone = None;
    for (name, value) in pairs(query).flatten().filter(|(name, _)| name == "zone") {
        // A space can only come from an unescaped `+`.
        let parsed = TimeZone::parse(&value.replace(' ', "+"));
        let expected = "a name such as Europe/Berlin, or an offset such as +01:00";
        once(&mut zone, &name, parsed.ok_or_else(|| invalid(&name, "time zone", &value, expected))?)?;
    }
    Ok(zone.unwrap_or(TimeZone::UTC))
}

/// Returns the zone in which the response to a valid query shows its times.
pub(crate) fn shown_zone(query: &str) -> TimeZone {
    let is_local = pairs(query).flatten().any(|(name, _)| name == "times");
    zone(query).ok().filter(|_| is_local).unwrap_or(TimeZone::UTC)
}

/// Reads a point in time, which is in `zone` unless it has an offset.
pub(super) fn time_in(name: &str, text: &str, now: Timestamp, zone: TimeZone) -> Result<Timestamp, Refusal> {
    // After a time of day, a space can only come from an unescaped `+` in the zone.
    let text = match text.rsplit_once(' ') {
        Some((time, zone)) if time.contains(':') => format!("{time}+{zone}"),
        _ => text.to_owned(),
    };
    point_in_time_in(&text, now, zone).ok_or_else(|| {
        invalid(name, "time", &text, "a time such as 2026-12-23T12:00:00Z, 2026-12-23 or 7d for a week ago")
    })
}

pub(super) fn number(name: &str, text: &str, max: u64) -> Result<u64, Refusal> {
    let number = text.parse().ok().filter(|number| (1..=max).contains(number));
    number.ok_or_else(|| match max {
        u64::MAX => invalid(name, "number", text, "a positive integer"),
        _ => invalid(name, "number", text, &format!("an integer from 1 to {max}")),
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
        let (selection, Presentation { format, .. }) = Selection::read(query, NOON).unwrap();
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
        assert_eq!(Selection::read("", NOON), Ok(Default::default()));
        let (selection, _) = Selection::read("since=2026-12-23%2012:00", NOON).unwrap();
        assert_eq!(selection.since, Some(NOON));
    }

    #[test]
    fn an_error_names_the_parameter() {
        for (query, info) in [
            (
                "createdAfter=2026-12-23T12:00:00Z",
                "createdAfter: unknown parameter; expected since, until, newest",
            ),
            ("since=yesterday", "since: invalid time \"yesterday\"; expected a time such as"),
            ("newest=0", "newest: invalid number \"0\"; expected a positive integer"),
            ("newest=5&newest=6", "newest: given twice"),
            ("limit=10001", "limit: invalid number \"10001\"; expected an integer from 1 to 10000"),
            ("every=hour", "every: invalid interval \"hour\"; expected a duration such as"),
            ("every=0s", "every: invalid interval \"0s\"; expected a duration such as"),
            ("zone=Mars", "zone: invalid time zone \"Mars\"; expected a name such as"),
            ("columns=sum", "columns: applies only to summaries"),
            ("every=1d&columns=sum,sum", "columns: invalid list"),
            ("every=1d&columns=sum&newest=1", "columns: cannot be combined with newest"),
            ("offset=6h", "offset: applies only to summaries"),
            ("every=P1M&offset=28d", "offset: invalid duration"),
            ("times=local&format=csv", "times: applies only to format=excel"),
            ("name=%ff", "name: invalid percent-encoding"),
        ] {
            let refusal = Selection::read(query, NOON).unwrap_err();
            assert!(refusal.info.starts_with(info), "{query}: {}", refusal.info);
        }
    }
}
