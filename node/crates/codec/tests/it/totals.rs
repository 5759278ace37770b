//! Summaries in local time, with sums and the increase of counters.

use banyan_codec::readings::{
    Arrival, Column, Format, Interval, NewBatch, TimeZone, Totalizer, Writer, duration, stored,
};
use banyan_model::Timestamp;

/// Returns the time and the columns after `last` of each summary. The first `preceding` rows are before the period.
fn totals(every: &str, zone: &str, preceding: usize, rows: &[&str]) -> Vec<String> {
    let csv = format!("time,a\n{}\n", rows.join("\n"));
    let arrival = Arrival { at: Timestamp::LAST, time: None, zone: None };
    let span = NewBatch::read(None, csv.as_bytes(), arrival).expect("a batch").span;
    let mut readings = stored(None, csv.as_bytes(), arrival.at, span);
    let interval = duration(every).and_then(Interval::new).expect("an interval");
    let interval = interval.in_zone(TimeZone::parse(zone).expect("a zone"));
    let mut totalizer = Totalizer::new(interval);
    readings.drain(..preceding).rev().for_each(|reading| totalizer.precede(reading));
    let mut totals: Vec<_> = readings.into_iter().flat_map(|reading| totalizer.add(reading)).collect();
    totals.extend(totalizer.end());
    let written =
        Writer::for_totals(Format::Csv, &[Column::First, Column::Sum, Column::Increase]).totals(&totals);
    let shown = |line: &str| {
        let cells: Vec<&str> = line.split(',').collect();
        format!("{} {}", cells[0], cells[7..].join(" "))
    };
    String::from_utf8(written).expect("text").lines().map(shown).collect()
}

#[test]
fn an_increase_starts_at_the_last_value_before_the_interval() {
    let rows = [
        "2025-01-01T00:00Z,5",
        "2025-01-02T00:00Z,17320.3",
        "2025-03-01T00:00Z,17321.1",
        "2025-03-01T01:00Z,17321.15",
        "2025-03-02T00:00Z,2",
        "2025-03-02T01:00Z,error",
        "2025-03-02T02:00Z,3",
        "2025-03-03T00:00Z,off",
    ];
    let expected = [
        "2025-03-01T00:00:00Z 2 17321.1 34642.25 0.85 0",
        "2025-03-02T00:00:00Z 2 2 5 1 1",
        "2025-03-03T00:00:00Z 1 off   ",
    ];
    assert_eq!(totals("1d", "UTC", 2, &rows), expected);
    let large = ["2025-03-01T00:00Z,36893488147419103232", "2025-03-01T01:00Z,36893488147419103233"];
    assert!(totals("1d", "UTC", 0, &large)[0].ends_with(" 73786976294838206465 1 0"));
}

#[test]
fn intervals_follow_the_local_clock() {
    let rows: Vec<String> =
        (0..26).map(|hour| format!("{},1", Timestamp(1_761_429_600_000 + hour * 3_600_000))).collect();
    let rows: Vec<&str> = rows.iter().map(String::as_str).collect();
    let counts = |every| {
        totals(every, "Europe/Berlin", 0, &rows)
            .iter()
            .map(|line| line[..23].trim_end_matches(" 1").trim().to_owned())
            .collect::<Vec<_>>()
    };
    assert_eq!(counts("1d"), ["2025-10-25T22:00:00Z 25", "2025-10-26T23:00:00Z 1"]);
    assert_eq!(counts("12h")[..2], ["2025-10-25T22:00:00Z 13", "2025-10-26T11:00:00Z 12"]);
    assert_eq!(counts("1h").len(), 26);
    assert_eq!(counts("P1M"), ["2025-09-30T22:00:00Z 26"]);
    assert!(totals("1h", "Asia/Kolkata", 0, &rows)[0].starts_with("2025-10-25T21:30:00Z"));
}

#[test]
fn intervals_stay_in_order_when_the_clocks_change() {
    let zone = TimeZone::parse("America/New_York").expect("a zone");
    for (every, day) in
        ["25m", "45m", "90m", "150m"].into_iter().flat_map(|every| [(every, "03-10"), (every, "11-03")])
    {
        let interval = duration(every).and_then(Interval::new).expect("an interval").in_zone(zone);
        let midnight = Timestamp::parse(&format!("2024-{day}T00:00:00Z")).expect("a time");
        let times = (0..24 * 12).map(|step| Timestamp(midnight.0 + step * 300_000));
        let starts: Vec<_> = times.map(|time| (time, interval.begin(time))).collect();
        // An interval starts at the first time that belongs to it.
        let is_consistent = |pair: &[(Timestamp, Timestamp)]| [pair[0].1, pair[1].0].contains(&pair[1].1);
        assert!(starts.windows(2).all(is_consistent), "{every} on {day}");
    }
}
