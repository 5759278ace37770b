//! A query for the readings of many containers, or for those that arrived within a window.

use super::{
    criteria::{invalid, once, pairs, refuse},
    readings::container_of,
    selection::{Presentation, Selection, time_in, zone},
};
use banyan_codec::readings::{Column, Combination, FleetLayout, Interval, duration};
use banyan_influxql::{Scan, ScanKind, StatementSource};
use banyan_model::{Path, Refusal, Timestamp, internal::Reason, query::fleet, readings::READINGS};
use std::ops::Range;

/// The parameters that a query of one container does not have.
const OWN_NAMES: [&str; 7] =
    ["container", "searchString", "combine", "within", "unreachable", "arrivedSince", "arrivedUntil"];
/// The parameters of a live stream, apart from `name`.
const LIVE_NAMES: [&str; 4] = ["container", "searchString", "arrivedSince", "zone"];
/// How far the clock of the edge that gave a client its position may be ahead, in milliseconds.
const CLOCK_DIFFERENCE_MAX_MS: i64 = 60_000;
const PROMETHEUS: &str = "prometheus";
/// Default of `within`: one week, in milliseconds.
const WITHIN_MS: u64 = 7 * 86_400_000;
/// Maximum value of `newest`.
const NEWEST_MAX: u64 = 10_000;

/// The readings that a client requests from many containers.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct FleetSelection {
    /// Only containers whose names match this pattern.
    pub pattern: Option<String>,
    /// Only containers that have these searchStrings, or are below resources that have them.
    pub search_strings: Vec<String>,
    /// The period of measurement, and the names.
    pub readings: Selection,
    /// The rows of the response.
    pub rows: RowSelection,
    skips_unreachable: bool,
    statement: Option<StatementSource>,
}

/// Returns the InfluxQL statement for which the nodes may aggregate the rows.
pub fn statement_of(selection: &FleetSelection) -> Option<&StatementSource> {
    selection.statement.as_ref()
}

/// Selects what an InfluxQL statement needs.
pub fn selection_of(Scan { pattern, names, since, until, kind, statement }: Scan) -> FleetSelection {
    let rows = match kind {
        ScanKind::Readings => RowSelection::All,
        ScanKind::Newest => {
            RowSelection::Newest { count: 1, within_ms: since.is_none().then_some(WITHIN_MS) }
        }
        ScanKind::Consumption(interval) => {
            RowSelection::Summaries { interval, columns: vec![Column::Consumption] }
        }
    };
    let readings = Selection { since, until, names, ..Selection::default() };
    FleetSelection { pattern: Some(pattern), statement, ..FleetSelection::new(readings, rows) }
}

/// Returns true if the client accepts a result without the containers whose accessRights are unreachable.
pub fn skips_unreachable(selection: &FleetSelection) -> bool {
    selection.skips_unreachable
}

/// The rows that a client requests.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs)]
pub enum RowSelection {
    All,
    /// The newest readings of each name. They are at most `within_ms` older than the container's newest reading.
    Newest {
        count: u64,
        within_ms: Option<u64>,
    },
    /// The newest reading of each name, with the extremes of the preceding `extremes_ms`.
    Gauges {
        extremes_ms: Option<u64>,
        within_ms: Option<u64>,
    },
    Summaries {
        interval: Interval,
        columns: Vec<Column>,
    },
    Combined {
        interval: Interval,
        columns: Vec<Column>,
        combination: Combination,
    },
    /// The instances that arrived within this window.
    Arrived(Range<Timestamp>),
    /// The instances that arrive from this time on, in windows without end.
    Live(Timestamp),
}

/// The values of [`OWN_NAMES`], and the length of `every` if it is fixed.
#[derive(Default)]
struct OwnParameters {
    pattern: Option<String>,
    search_strings: Vec<String>,
    combination: Option<Combination>,
    within_ms: Option<u64>,
    arrived_since: Option<Timestamp>,
    arrived_until: Option<Timestamp>,
    every_ms: Option<u64>,
    skips_unreachable: bool,
}

/// Returns true if a RETRIEVE is a query that a container's ordinary readings cannot serve.
pub(crate) fn is_requested(target: &Path, query: &str) -> bool {
    let [above @ .., last] = target.segments() else { return false };
    let is_own = |(name, value): (String, String)| {
        OWN_NAMES.contains(&&*name) || name == "format" && value == PROMETHEUS
    };
    last == READINGS
        && match above {
            _ if container_of(target).is_some() => pairs(query).flatten().any(is_own),
            [] => true,
            [collection, _] => matches!(collection.as_str(), "applications" | "scls" | "groups"),
            [root, _, collection, _] if root == "applications" => collection == "groups",
            [root, .., collection, _] => {
                root == "scls"
                    && above.len().is_multiple_of(2)
                    && matches!(collection.as_str(), "applications" | "groups")
            }
            _ => false,
        }
}

impl FleetSelection {
    /// Selects the summaries of the container that the request addresses.
    pub(crate) fn summaries(
        selection: Selection,
        interval: Interval,
        columns: Vec<Column>,
    ) -> FleetSelection {
        FleetSelection::new(
            Selection { every: None, ..selection },
            RowSelection::Summaries { interval, columns },
        )
    }

    fn new(readings: Selection, rows: RowSelection) -> FleetSelection {
        FleetSelection {
            pattern: None,
            search_strings: Vec::new(),
            readings,
            rows,
            skips_unreachable: false,
            statement: None,
        }
    }

    /// Parses a query. Also returns the name of the requested table format, if any.
    pub(crate) fn read(query: &str, now: Timestamp) -> Result<(FleetSelection, Option<String>), Refusal> {
        let own = OwnParameters::read(query, now)?;
        let (readings, Presentation { format, columns }) = Selection::read_except(query, now, &OWN_NAMES)?;
        if readings.limit.is_some() || readings.skip > 0 {
            return Err(refuse(
                "limit",
                "applies only to one container; this response is streamed and has no pages",
            ));
        }
        let is_prometheus = format.as_deref() == Some(PROMETHEUS);
        let rows = own.rows(&readings, columns, is_prometheus, now)?;
        let readings = Selection {
            since: readings.since,
            until: readings.until,
            names: readings.names,
            ..Selection::default()
        };
        let OwnParameters { pattern, search_strings, skips_unreachable, .. } = own;
        let selection =
            FleetSelection { pattern, search_strings, readings, rows, skips_unreachable, statement: None };
        Ok((selection, format.filter(|_| !is_prometheus)))
    }

    /// Parses the query of a live stream. `last_id` is the Last-Event-ID header, which takes precedence over `arrivedSince`.
    pub(crate) fn read_live(
        query: &str,
        last_id: Option<&str>,
        now: Timestamp,
    ) -> Result<FleetSelection, Refusal> {
        let mut names = Vec::new();
        for pair in pairs(query) {
            match pair? {
                (parameter, name) if parameter == "name" => names.push(name),
                (parameter, _) if LIVE_NAMES.contains(&&*parameter) => {}
                (parameter, _) => {
                    let expected = LIVE_NAMES.join(", ");
                    return Err(refuse(
                        &parameter,
                        &format!("unknown parameter for a live stream; expected {expected} or name"),
                    ));
                }
            }
        }
        let OwnParameters { pattern, search_strings, arrived_since, .. } = OwnParameters::read(query, now)?;
        let why = "not a valid event id for this stream; omit it to start with the next value";
        let resumed = last_id
            .filter(|id| !id.is_empty())
            .map(|id| Timestamp::parse(id).ok_or_else(|| refuse("Last-Event-ID", why)));
        let since = resumed.transpose()?.or(arrived_since).unwrap_or(now);
        if since.0 > now.0 + CLOCK_DIFFERENCE_MAX_MS {
            return Err(refuse("arrivedSince", &format!("must not be after the current time, {now}")));
        }
        let readings = Selection { names, ..Selection::default() };
        Ok(FleetSelection {
            pattern,
            search_strings,
            ..FleetSelection::new(readings, RowSelection::Live(since))
        })
    }

    pub(crate) fn layout(&self) -> FleetLayout {
        match &self.rows {
            RowSelection::All | RowSelection::Newest { .. } => FleetLayout::Readings,
            RowSelection::Gauges { .. } => FleetLayout::Prometheus,
            RowSelection::Summaries { columns, .. } => FleetLayout::Totals(columns.clone()),
            RowSelection::Combined { columns, .. } => FleetLayout::Combined(columns.clone()),
            RowSelection::Arrived(_) | RowSelection::Live(_) => FleetLayout::Feed,
        }
    }
}

impl OwnParameters {
    fn read(query: &str, now: Timestamp) -> Result<OwnParameters, Refusal> {
        let zone = zone(query)?;
        let mut own = OwnParameters::default();
        for pair in pairs(query) {
            let (name, value) = pair?;
            let millis =
                || duration(&value).filter(|span| span.months == 0 && !span.negative).map(|span| span.millis);
            match &*name {
                "container" => {
                    // A level that is one space can only come from an unescaped `+`.
                    let levels: Vec<&str> =
                        value.split('/').map(|level| if level == " " { "+" } else { level }).collect();
                    let pattern = Some(levels.join("/")).filter(|pattern| fleet::is_pattern(pattern));
                    let expected = "a pattern such as +/energy or meter/%23";
                    once(
                        &mut own.pattern,
                        &name,
                        pattern.ok_or_else(|| invalid(&name, "pattern", &value, expected))?,
                    )?;
                }
                "searchString" => own.search_strings.push(value),
                "combine" => {
                    let combination = Combination::parse(&value)
                        .ok_or_else(|| invalid(&name, "function", &value, "sum, mean, min or max"));
                    once(&mut own.combination, &name, combination?)?;
                }
                "within" => {
                    let within = millis()
                        .ok_or_else(|| invalid(&name, "duration", &value, "a duration such as 1h or 30d"));
                    once(&mut own.within_ms, &name, within?)?;
                }
                "arrivedSince" => once(&mut own.arrived_since, &name, time_in(&name, &value, now, zone)?)?,
                "arrivedUntil" => once(&mut own.arrived_until, &name, time_in(&name, &value, now, zone)?)?,
                "unreachable" if value == "skip" => own.skips_unreachable = true,
                "unreachable" => return Err(invalid(&name, "value", &value, "skip")),
                "every" => own.every_ms = millis(),
                _ => {}
            }
        }
        Ok(own)
    }

    fn rows(
        &self,
        readings: &Selection,
        columns: Vec<Column>,
        is_prometheus: bool,
        now: Timestamp,
    ) -> Result<RowSelection, Refusal> {
        let Selection { since, until, every, newest, .. } = *readings;
        if self.within_ms.is_some() && newest.is_none() && !is_prometheus {
            return Err(refuse("within", "applies only to newest; select a period with since and until"));
        }
        if self.combination.is_some() && (every.is_none() || newest.is_some() || is_prometheus) {
            return Err(refuse(
                "combine",
                "applies only to summaries; add every, and remove newest and format=prometheus",
            ));
        }
        if self.arrived_since.or(self.arrived_until).is_some() {
            if since.or(until).is_some() || every.is_some() || newest.is_some() || is_prometheus {
                return Err(refuse(
                    "arrivedSince",
                    "cannot be combined with since, until, every, newest or format=prometheus",
                ));
            }
            return self.window(now).map(RowSelection::Arrived);
        }
        let within_ms = self.within_ms.or(since.is_none().then_some(WITHIN_MS));
        Ok(match (every, newest, self.combination) {
            _ if is_prometheus => {
                if newest.is_some_and(|count| count > 1)
                    || !columns.is_empty()
                    || every.is_some() && self.every_ms.is_none()
                {
                    return Err(refuse(
                        "format",
                        "prometheus allows only newest=1, no columns, and no months in every",
                    ));
                }
                RowSelection::Gauges { extremes_ms: self.every_ms, within_ms }
            }
            (Some(_), Some(_), _) => {
                return Err(refuse(
                    "newest",
                    "cannot be combined with every here; use since, as in since=1d",
                ));
            }
            (_, Some(count), _) if count > NEWEST_MAX => {
                return Err(refuse("newest", &format!("must be at most {NEWEST_MAX} here")));
            }
            (None, Some(count), _) => RowSelection::Newest { count, within_ms },
            (Some(interval), None, Some(combination)) => {
                RowSelection::Combined { interval, columns, combination }
            }
            (Some(interval), None, None) => RowSelection::Summaries { interval, columns },
            (None, None, _) => RowSelection::All,
        })
    }

    fn window(&self, now: Timestamp) -> Result<Range<Timestamp>, Refusal> {
        match (self.arrived_since.unwrap_or(Timestamp::FIRST), self.arrived_until) {
            (_, None) => Err(refuse(
                "arrivedUntil",
                "is required with arrivedSince; use it as the start of the next window",
            )),
            (_, Some(until)) if until > now => {
                Err(Reason::WindowInFuture.with(format_args!("the current time, {now}")))
            }
            (since, Some(until)) if since > until => {
                Err(refuse("arrivedUntil", "must not be before arrivedSince"))
            }
            (since, Some(until)) => Ok(since..until),
        }
    }
}
