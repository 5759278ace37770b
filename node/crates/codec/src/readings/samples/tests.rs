use super::*;
use crate::readings::{Combination, Combiner, Interval, Summarizer, Summary, TimeZone, duration, stored};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

const CSV: Option<&str> = Some("text/csv");
const SPAN: Option<MeasuredSpan> = Some(MeasuredSpan { first: Timestamp(0), last: Timestamp(0) });
/// 2026-10-24T20:00:00Z, a few hours before the clocks are set back in Europe.
const START_MS: i64 = 1_792_872_000_000;

fn samples(text: &str) -> Option<Samples> {
    Samples::stored(CSV, text.as_bytes(), SPAN)
}

fn readings(text: &str) -> Vec<Reading> {
    let mut readings = stored(CSV, text.as_bytes(), Timestamp(START_MS), SPAN);
    readings
        .sort_by(|one, other| (one.time, &one.name, &one.unit).cmp(&(other.time, &other.name, &other.unit)));
    readings
}

/// Returns consecutive tables of one container.
fn tables(random: &mut StdRng) -> Vec<String> {
    let mut time = START_MS;
    let mut table = || {
        let header = *["value", "b,a", "name,value,unit"].choose(random).expect("there are headers");
        let mut text = format!("time,{header}\n");
        for row in 0..random.random_range(1..40) {
            time += [0, 1, 1_000, 900_000, 4_000_000][random.random_range(usize::from(row == 0)..5)];
            let number = Number::from_digits(random.random_range(-300..3_000), random.random_range(0..4));
            let cells = match (header, random.random_range(0..3)) {
                ("value", _) => number.to_string(),
                ("b,a", kind) => format!("{},{number}", ["", "7", "7.0"][kind]),
                (_, kind) => format!("{},{number},{}", ["", "a", "a"][kind], ["", "", "kW"][kind]),
            };
            text += &format!("{},{cells}\n", Timestamp(time));
        }
        text
    };
    (0..4).map(|_| table()).collect()
}

fn interval(random: &mut StdRng) -> Interval {
    let length = ["15m", "1h", "90m", "6h", "1d", "P1M"].choose(random).and_then(|length| duration(length));
    let zone = ["Z", "+05:45", "Europe/Berlin"].choose(random).and_then(|zone| TimeZone::parse(zone));
    length.and_then(Interval::new).expect("the length is valid").in_zone(zone.expect("the zone exists"))
}

#[test]
fn samples_have_the_same_readings_summaries_and_combinations() {
    let mut random = StdRng::seed_from_u64(54);
    for _ in 0..300 {
        let interval = interval(&mut random);
        let combination =
            *[Combination::Sum, Combination::Mean, Combination::Min].choose(&mut random).unwrap();
        let mut combiners = [(); 2].map(|()| Combiner::new(combination, interval));
        for _ in 0..2 {
            let mut summarizers = [(); 2].map(|()| Summarizer::new(interval));
            let mut summaries = [Vec::new(), Vec::new()];
            for text in tables(&mut random) {
                let (samples, readings) = (samples(&text).expect(&text), readings(&text));
                assert_eq!(samples.readings(), readings, "{text}");
                summaries[0].extend(summarizers[0].add_all(&readings));
                readings.iter().for_each(|reading| combiners[0].add(reading));
                // A container can have both forms.
                if random.random_bool(0.7) {
                    summaries[1].extend(summarizers[1].add_samples(&samples));
                    combiners[1].add_samples(&samples);
                } else {
                    summaries[1].extend(summarizers[1].add_all(&readings));
                    readings.iter().for_each(|reading| combiners[1].add(reading));
                }
            }
            for index in 0..2 {
                summaries[index].extend(summarizers[index].end());
                combiners[index].end_container();
            }
            let [expected, actual] = summaries;
            assert_eq!(actual.len(), expected.len());
            for (actual, expected) in actual.into_iter().zip(expected) {
                let mean = |summary: &Summary| summary.mean.as_ref().unwrap().to_f64();
                assert!((mean(&actual) - mean(&expected)).abs() < 1e-9, "{actual:?} {expected:?}");
                assert_eq!(Summary { mean: None, ..actual }, Summary { mean: None, ..expected });
            }
        }
        let [expected, actual] = combiners.map(Combiner::finish);
        assert_eq!(actual, expected);
    }
}

#[test]
fn a_table_that_samples_cannot_restore_is_left_to_the_other_parser() {
    let table = |header: &str, cells: &str| format!("time,{header}\n2026-01-05T10:00:00Z,{cells}\n");
    for cell in ["0", "-0.5", "0.000", "123456789012345", "-1.234567890123"] {
        assert_eq!(samples(&table("a", cell)).unwrap().readings(), readings(&table("a", cell)), "{cell}");
    }
    for cell in ["-0", "-0.0", "007", "1.", ".5", "1e3", "1234567890123456", "12345678901234.5", "on", "-"] {
        assert!(samples(&table("a", cell)).is_none(), "{cell}");
    }
    assert!(samples(&table("a,a", "1,2")).is_none());
}

#[test]
fn a_period_and_names_select_samples() {
    let text = "time,a,b\n2026-10-24T20:00:00Z,1,4\n2026-10-24T20:00:01Z,2,5\n2026-10-24T20:00:02Z,3,6\n";
    let mut samples = samples(text).unwrap();
    samples.retain(Some(Timestamp(START_MS + 1_000)), Some(Timestamp(START_MS + 2_000)), |name| {
        name == Some("b")
    });
    assert_eq!(samples.readings(), readings("time,b\n2026-10-24T20:00:01Z,5\n"));
    assert_eq!(samples.firsts().collect::<Vec<_>>(), samples.readings());
}
