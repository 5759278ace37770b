//! The consumption of counters per interval.

use banyan_codec::{
    internal::{Consumption, TooManyRows},
    readings::{Column, Format, Interval, Reading, TimeZone, Totalizer, Value, Writer, duration},
};
use banyan_model::Timestamp;
use rand::{RngExt, SeedableRng, rngs::StdRng};

const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;
/// 2026-01-01T00:00:00Z.
const START: i64 = 1_767_225_600_000;

type Period = (Option<Timestamp>, Option<Timestamp>);

fn reading(time: i64, value: &str) -> Reading {
    let value = Value::Text(value.into());
    Reading { time: Timestamp(time), name: None, value, unit: None }
}

fn interval(every: &str, zone: &str) -> Interval {
    duration(every)
        .and_then(Interval::new)
        .expect("an interval")
        .in_zone(TimeZone::parse(zone).expect("a zone"))
}

/// Returns the time, count, consumption and flag of each row. Reads only what the computation asks for.
fn rows(readings: &[Reading], interval: Interval, (since, until): Period) -> Vec<[String; 4]> {
    let (before, after) = readings.split_at(readings.partition_point(|one| Some(one.time) < since));
    let mut before = before.chunks(1).rev();
    let mut consumption = Consumption::new(interval, since, until, 100_000);
    let mut totalizer = Totalizer::new(interval);
    let mut totals = Vec::new();
    for next in after.chunks(1) {
        while consumption.needs_earlier(next)
            && let Some(earlier) = before.next()
        {
            consumption.add_earlier(earlier);
        }
        consumption.add(next).expect("few rows");
        if until.is_none_or(|until| next[0].time < until) {
            totals.extend(totalizer.add(next[0].clone()));
        }
        if !consumption.needs_later() {
            break;
        }
    }
    totals.extend(totalizer.end());
    consumption.finish().expect("few rows").join_totals(&mut totals);
    let written = Writer::for_totals(Format::Csv, &[Column::Consumption]).totals(&totals);
    let cells = |line: &str| [0, 7, 8, 9].map(|at| line.split(',').nth(at).expect("a cell").to_owned());
    String::from_utf8(written).expect("text").lines().map(cells).collect()
}

fn at(time: &str, value: &str) -> Reading {
    reading(Timestamp::parse(time).expect("a time").0, value)
}

fn shown(readings: &[Reading], every: &str, period: Period) -> Vec<String> {
    rows(readings, interval(every, "UTC"), period).iter().map(|row| row.join(" ")).collect()
}

/// Returns the consumption from the first to the last of hourly values, with `~` if it is estimated.
fn total(values: &str) -> String {
    let readings: Vec<_> =
        (0..).zip(values.split(' ')).map(|(hour, value)| reading(START + hour * HOUR, value)).collect();
    let rows = rows(&readings, interval("P1Y", "UTC"), (None, readings.last().map(|last| last.time)));
    let [[_, _, amount, estimated]] = &rows[..] else { panic!("{rows:?}") };
    format!("{}{amount}", if estimated == "true" { "~" } else { "" })
}

#[test]
fn a_reading_on_a_boundary_ends_the_earlier_interval() {
    let readings = [
        at("2026-01-01T00:00:00Z", "1000"),
        at("2026-02-01T00:00:00Z", "1400"),
        at("2026-03-01T00:00:00Z", "1700"),
    ];
    assert_eq!(
        shown(&readings, "P1M", (None, None)),
        ["2026-01-01T00:00:00Z 1 400 false", "2026-02-01T00:00:00Z 1 300 false", "2026-03-01T00:00:00Z 1  "]
    );
}

#[test]
fn a_gap_is_interpolated_and_marked() {
    let readings =
        [reading(START, "10.0"), reading(START + 3 * DAY, "11.0"), reading(START + 5 * DAY, "11.0")];
    let expected = [
        "2026-01-01T00:00:00Z 1 0.3333 true",
        "2026-01-02T00:00:00Z 0 0.3334 true",
        "2026-01-03T00:00:00Z 0 0.3333 true",
        "2026-01-04T00:00:00Z 1 0.0 false",
        "2026-01-05T00:00:00Z 0 0.0 false",
        "2026-01-06T00:00:00Z 1  ",
    ];
    assert_eq!(shown(&readings, "1d", (None, None)), expected);
    let second_day = (Some(Timestamp(START + DAY)), Some(Timestamp(START + 2 * DAY)));
    assert_eq!(shown(&readings, "1d", second_day), expected[1..2]);
}

#[test]
fn an_interval_that_the_readings_cover_partly_is_marked() {
    let readings = [reading(START + HOUR, "1"), reading(START + DAY, "3"), reading(START + DAY + HOUR, "7")];
    assert_eq!(
        shown(&readings, "1d", (None, None)),
        ["2026-01-01T00:00:00Z 1 2 true", "2026-01-02T00:00:00Z 2 4 true"]
    );
}

#[test]
fn wrong_values_and_resets_add_only_what_was_consumed() {
    for (case, values, expected) in [
        ("dropout", "14000 14001 0 14002", "2"),
        ("dropout with other values", "14000 14001 0 0 -1 9000 14002", "2"),
        ("dropout at the end", "14000 14001 0", "~1"),
        ("dropout before jitter", "14000 14001 0 13999.5", "~1"),
        ("jitter", "100.0 100.2 99.9 99.95 99.99 100.3", "0.30"),
        ("spike", "14000 14001 99999999 14002 14003", "~3"),
        ("repeated spike", "14000 65535 65535 14001 65535 14002 14003", "~3"),
        ("spike before a dropout", "14000 99999 0 14001 14002", "~2"),
        ("reset", "100 110 0 5 12", "~22"),
        ("reset between readings", "100 110 3 8", "~18"),
        ("daily counter", "0 3 6 9 0 3 6 9 12", "~21"),
        ("decimal rollover", "99994.5 99998.5 2.5 6.5", "~12.0"),
        ("binary rollover", "65520 65530 4 14", "~30"),
        ("binary rollover in kWh", "4294967.290 4294967.294 0.002", "~0.008"),
        ("new meter", "95000 95001 312 313", "~2"),
        ("new meter after a dropout", "14000 14001 0 5000 5001", "~2"),
        ("new meter that starts near the old one", "14000 14001 13500 13501", "~2"),
        ("large values", "36893488147419103232 36893488147419103233", "1"),
        ("floating-point noise", "0.30000000000000004 1.3", "1"),
    ] {
        let actual = total(values);
        let split =
            |text: &str| (text.starts_with('~'), text.trim_start_matches('~').parse::<f64>().unwrap());
        assert_eq!(split(&actual), split(expected), "{case}: {actual}");
    }
    assert_eq!(total(&format!("14000 14001 {}14002", "0 ".repeat(5_000))), "2");
}

/// Returns 100 days of a counter with every kind of fault.
fn faulty_counter(random: &mut StdRng) -> Vec<Reading> {
    let (mut time, mut value) = (START + 50 * DAY, random.random_range(0..10_000_000));
    let mut readings = Vec::new();
    while time < START + 150 * DAY {
        let sent = match random.random_range(0..600) {
            0..3 => 0,
            3 => 999_999_999,
            4..8 => value - 3,
            _ => value,
        };
        readings.push(reading(time, &format!("{}.{:02}", sent.max(0) / 100, sent.max(0) % 100)));
        time += if random.random_bool(0.005) { 3 * DAY } else { random.random_range(1..3) * HOUR / 4 };
        value = if random.random_bool(0.001) { 0 } else { value + random.random_range(0..40) };
    }
    readings
}

#[test]
fn days_add_up_to_their_month_in_one_query_and_in_separate_ones() {
    let sum = |rows: &[[String; 4]]| -> i64 {
        rows.iter().map(|row| (row[2].parse::<f64>().unwrap_or_default() * 1e5).round() as i64).sum()
    };
    for (seed, zone) in (0..).zip(["UTC", "Europe/Berlin", "America/New_York", "Australia/Lord_Howe"]) {
        let readings = faulty_counter(&mut StdRng::seed_from_u64(seed));
        let [days, months] = ["1d", "P1M"].map(|every| rows(&readings, interval(every, zone), (None, None)));
        let start = |row: &[String; 4]| Timestamp::parse(&row[0]);
        for pair in months.windows(2) {
            let within = days.iter().filter(|day| (start(&pair[0])..start(&pair[1])).contains(&start(day)));
            assert_eq!(sum(&within.cloned().collect::<Vec<_>>()), sum(&pair[..1]), "{zone} {}", pair[0][0]);
        }
        for pair in days.windows(2) {
            assert_eq!(rows(&readings, interval("1d", zone), (start(&pair[0]), start(&pair[1]))), pair[..1]);
        }
        for every in ["90m", "1h", "2h", "1w"] {
            assert_eq!(
                sum(&rows(&readings, interval(every, zone), (None, None))),
                sum(&months),
                "{zone} {every}"
            );
        }
    }
}

#[test]
fn a_gap_cannot_produce_more_rows_than_the_limit() {
    let mut consumption = Consumption::new(interval("1ms", "UTC"), None, None, 1_000);
    let readings = [reading(START, "1"), reading(START + 365 * DAY, "2"), reading(START + 366 * DAY, "3")];
    assert_eq!(consumption.add(&readings), Err(TooManyRows));
}
