use super::*;
use banyan_codec::readings::{Arrival, Interval, NewBatch, duration};
use banyan_model::{
    Content,
    readings::{MeasuredInstance, MeasuredSpan},
    value::ContentForm,
};

const DAY: &str = "2026-12-23T";

fn time(clock: &str) -> Timestamp {
    Timestamp::parse(&format!("{DAY}{clock}:00Z")).unwrap()
}

/// Returns an instance with readings such as `12:00 power=5`; it arrived at midnight.
fn instance(sequence: u64, readings: &str) -> MeasuredInstance {
    let records = readings.split(", ").map(|reading| {
        let (clock, reading) = reading.split_once(' ').unwrap();
        let (name, value) = reading.split_once('=').unwrap_or(("", reading));
        format!(r#"{{"time":"{DAY}{clock}:00Z","name":"{name}","value":{value}}}"#)
    });
    let content = format!("[{}]", records.collect::<Vec<_>>().join(","));
    let created = Timestamp(time("23:59").0 + 60_000);
    let arrival = Arrival { at: created, time: None, zone: None };
    let batch = NewBatch::read(None, content.as_bytes(), arrival).unwrap();
    let content =
        Content { content_type: Some(batch.media_type), bytes: content.into(), form: ContentForm::Text };
    MeasuredInstance { id: sequence.to_string(), sequence, creation_time: created, span: batch.span, content }
}

/// Evaluates a selection over instances, in pages of two as a node would return them.
fn answer(instances: &[MeasuredInstance], selection: &Selection) -> (Vec<String>, Option<NextLines>) {
    answer_of(Selected::new(selection.clone()), instances)
}

fn answer_of(mut selected: Selected, instances: &[MeasuredInstance]) -> (Vec<String>, Option<NextLines>) {
    let mut lines = Vec::new();
    while !selected.is_complete() {
        let query = selected.query();
        let place = |instance: &MeasuredInstance| match query.order {
            ReadingsOrder::OldestFirst => (instance.first().0, instance.sequence),
            ReadingsOrder::NewestFirst => (!instance.last().0, !instance.sequence),
        };
        let after = query.after.map(|after| match query.order {
            ReadingsOrder::OldestFirst => (after.time.0, after.sequence),
            ReadingsOrder::NewestFirst => (!after.time.0, !after.sequence),
        });
        let touches = |span: MeasuredSpan| {
            query.since.is_none_or(|since| span.last >= since)
                && query.until.is_none_or(|until| span.first < until)
        };
        let mut page: Vec<MeasuredInstance> = instances
            .iter()
            .filter(|instance| {
                touches(MeasuredSpan { first: instance.first(), last: instance.last() })
                    && after.is_none_or(|after| place(instance) > after)
            })
            .cloned()
            .collect();
        page.sort_by_key(place);
        let next = (page.len() > 2).then(|| {
            let last = &page[1];
            let time = match query.order {
                ReadingsOrder::OldestFirst => last.first(),
                ReadingsOrder::NewestFirst => last.last(),
            };
            ReadingsPlace { time, sequence: last.sequence }
        });
        page.truncate(2);
        lines.extend(shown(selected.add(ReadingsPage { instances: page, next })));
    }
    (lines, selected.next())
}

fn shown(lines: Lines) -> Vec<String> {
    let clock = |time: Timestamp| time.to_string()[11..16].to_owned();
    let name =
        |name: &Option<std::sync::Arc<str>>| name.as_ref().map(|name| format!("{name}=")).unwrap_or_default();
    let value = |value: &banyan_codec::readings::Value| match value {
        banyan_codec::readings::Value::Number(number) => number.to_string(),
        other => format!("{other:?}"),
    };
    match lines {
        Lines::Readings(readings) => {
            let lines = readings.iter();
            lines.map(|one| format!("{} {}{}", clock(one.time), name(&one.name), value(&one.value))).collect()
        }
        Lines::Summaries(summaries) => {
            let lines = summaries.iter();
            lines
                .map(|one| {
                    format!("{} {}{} of {}", clock(one.time), name(&one.name), value(&one.last), one.count)
                })
                .collect()
        }
    }
}

/// Three batches that overlap, a later version of one, and single values.
fn instances() -> Vec<MeasuredInstance> {
    vec![
        instance(1, "10:00 a=1, 10:15 a=2, 10:30 a=3"),
        instance(2, "10:10 b=1, 10:40 b=2"),
        instance(3, "10:45 a=4"),
        instance(4, "10:00 a=1, 10:15 a=2.5, 10:30 a=3, 10:45 a=4, 11:00 a=5"),
        instance(5, "09:00 a=0"),
        instance(6, "11:00 b=3"),
    ]
}

#[test]
fn overlapping_batches_merge_into_one_series_and_the_last_arrival_wins() {
    let all = [
        "09:00 a=0",
        "10:00 a=1",
        "10:10 b=1",
        "10:15 a=2.5",
        "10:30 a=3",
        "10:40 b=2",
        "10:45 a=4",
        "11:00 a=5",
        "11:00 b=3",
    ];
    assert_eq!(answer(&instances(), &Selection::default()), (all.map(str::to_owned).to_vec(), None));

    let part = Selection {
        since: Some(time("10:10")),
        until: Some(time("10:45")),
        names: vec!["a".to_owned()],
        ..Selection::default()
    };
    assert_eq!(answer(&instances(), &part).0, ["10:15 a=2.5", "10:30 a=3"]);

    let newest = Selection { newest: Some(3), ..Selection::default() };
    assert_eq!(
        answer(&instances(), &newest),
        (vec!["11:00 a=5".into(), "11:00 b=3".into(), "10:45 a=4".into()], None)
    );
}

#[test]
fn summaries_are_selected_like_readings() {
    let every = duration("1h").and_then(Interval::new);
    let hours = Selection { every, ..Selection::default() };
    let expected = ["09:00 a=0 of 1", "10:00 a=4 of 4", "10:00 b=2 of 2", "11:00 a=5 of 1", "11:00 b=3 of 1"];
    assert_eq!(answer(&instances(), &hours).0, expected);
    let newest = Selection { newest: Some(3), ..hours };
    assert_eq!(answer(&instances(), &newest).0, ["11:00 a=5 of 1", "11:00 b=3 of 1", "10:00 a=4 of 4"]);
}

#[test]
fn limited_responses_add_up_to_the_whole_result() {
    let every = duration("1h").and_then(Interval::new);
    for every in [None, every] {
        for newest in [None, Some(100), Some(4)] {
            let whole = Selection {
                every,
                newest,
                since: Some(time("09:00")),
                until: Some(time("11:01")),
                ..Selection::default()
            };
            let (expected, _) = answer(&instances(), &whole);
            for limit in 1..=expected.len() as u64 + 1 {
                let mut selection = Selection { limit: Some(limit), ..whole.clone() };
                let mut lines = Vec::new();
                loop {
                    let (part, next) = answer(&instances(), &selection);
                    assert!(part.len() as u64 <= limit);
                    lines.extend(part);
                    let Some(NextLines { since, until, newest, skip }) = next else { break };
                    selection = Selection { since, until, newest, skip, ..selection };
                }
                assert_eq!(lines, expected, "{every:?}, newest {newest:?}, limit {limit}");
            }
        }
    }
}

#[test]
fn a_few_readings_need_a_short_page() {
    let size = |selection: Selection| {
        let query = Selected::new(selection).query();
        (query.instances_max, query.octets_max)
    };
    assert_eq!(size(Selection { newest: Some(1), ..Selection::default() }), (3, 8 << 10));
    assert_eq!(
        size(Selection { newest: Some(900), limit: Some(100), ..Selection::default() }),
        (102, 10_000)
    );
    assert_eq!(size(Selection { newest: Some(u64::MAX), ..Selection::default() }), (1_000, 128 << 10));
    let named = Selection { names: vec!["a".to_owned()], ..Selection::default() };
    assert_eq!(size(Selection { newest: Some(1), ..named.clone() }), (3, 8 << 10));
    assert_eq!(size(Selection { limit: Some(1), ..named }), (1_000, 128 << 10));
    let mut selected = Selected::new(Selection { newest: Some(1), ..Selection::default() });
    selected.add(ReadingsPage::default());
    assert_eq!(selected.query().octets_max, 64 << 10);
}

#[test]
fn the_result_does_not_depend_on_how_many_readings_are_buffered() {
    let mut instances = instances();
    instances.push(instance(7, "10:15 c=1, 10:15 d=1, 10:15 d=2, 10:15 e=1, 10:50 c=2"));
    instances.push(instance(8, "09:30 c=0, 10:15 e=9, 11:00 a=6"));
    for every in [None, duration("1h").and_then(Interval::new)] {
        for (newest, limit) in [(None, None), (Some(100), None), (Some(5), None), (None, Some(6))] {
            let selection = Selection { every, newest, limit, ..Selection::default() };
            let expected = answer(&instances, &selection);
            for held_max in 1..12 {
                let mut selected = Selected::new(selection.clone());
                selected.merge = Merge::new(&selection, selected.order, held_max);
                assert_eq!(answer_of(selected, &instances), expected, "{selection:?}, {held_max} held");
            }
        }
    }
}

#[test]
fn a_year_of_hours_for_24_quantities_can_be_read() {
    let created = time("00:00");
    let year = |number: u64| {
        let rows = (0..8_760).map(|hour| format!("{},{number}\n", 1_735_689_600 + 3_600 * hour));
        let table = format!("time,q{number:02}\n{}", rows.collect::<String>());
        let arrival = Arrival { at: created, time: None, zone: None };
        let NewBatch { media_type, span, .. } = NewBatch::read(None, table.as_bytes(), arrival).unwrap();
        let content =
            Content { content_type: Some(media_type), bytes: table.into(), form: ContentForm::Text };
        MeasuredInstance { id: number.to_string(), sequence: number, creation_time: created, span, content }
    };
    let instances: Vec<MeasuredInstance> = (1..=24).map(year).collect();
    let (lines, _) = answer(&instances, &Selection::default());
    assert_eq!(lines.len(), 24 * 8_760);
    for (index, line) in lines.iter().enumerate() {
        let (hour, number) = (index / 24 % 24, index % 24 + 1);
        assert_eq!(*line, format!("{hour:02}:00 q{number:02}={number}"));
    }
    let newest = Selection { newest: Some(1), ..Selection::default() };
    assert_eq!(answer(&instances, &newest).0, ["23:00 q01=1"]);
}
