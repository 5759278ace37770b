//! Generates points, and the statements that Grafana's query builder can produce for them.

use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};

/// Tuesday, 2025-06-10, in milliseconds. InfluxDB keeps the following two days in one shard.
const START: i64 = 1_749_513_600_000;
const MINUTE: i64 = 60_000;
const MINUTES: i64 = 2 * 24 * 60;
const SERIES: [&str; 5] = [
    "meter=m1,room=hall",
    r"meter=m2,room=first\ floor",
    "meter=m3",
    r"meter=m1,room=a\,b",
    "meter=m4,room=hall",
];

const TAG_CONDITIONS: &[&str] = &[
    r#""meter"::tag = 'm1'"#,
    r#""meter" = 'm3'"#,
    r#""meter" = 'none'"#,
    r#""meter"::tag != 'm2'"#,
    r#""meter" =~ /^m4$/"#,
    r#""meter"::tag =~ /^(m1|m2)$/"#,
    r#""meter" !~ /[13]/"#,
    r#""room" <> 'hall'"#,
    r#""room"::tag = ''"#,
    r#""room" = 'a,b'"#,
    r#""room" =~ /(?i)FLOOR|^$/"#,
    r#""room"::tag !~ /^(hall|first floor)$/"#,
    r#""missing"::tag = 'x'"#,
];
const FIELD_CONDITIONS: &[&str] = &[
    r#""t" > 0"#,
    r#""t"::field <= -2.5"#,
    r#""n" >= 50"#,
    r#""n" != 7"#,
    r#""on" = true"#,
    r#""s" = 'open'"#,
    r#""s"::field =~ /^c/"#,
];

fn pick<'a>(rng: &mut StdRng, all: &[&'a str]) -> &'a str {
    all.choose(rng).expect("not empty")
}

/// Returns `text` with this probability, and otherwise nothing.
fn maybe(rng: &mut StdRng, probability: f64, text: impl FnOnce(&mut StdRng) -> String) -> String {
    if rng.random_bool(probability) { text(rng) } else { String::new() }
}

/// Returns lines with times in milliseconds. The series of `air` never share a time, and those of `power` always do.
pub(super) fn lines(rng: &mut StdRng) -> String {
    let mut lines = String::new();
    for (number, tags) in (0..).zip(SERIES) {
        for minute in (0..MINUTES).step_by(30) {
            let time = START + minute * MINUTE;
            // Quarters add up exactly in any order.
            let mut fields = vec![format!("t={}", f64::from(rng.random_range(-40..40)) / 4.0)];
            if minute % 240 == 0 {
                lines += &format!("power,{tags} {},n={} {time}\n", fields[0], rng.random_range(0..4));
            }
            fields.push(format!("n={}", rng.random_range(0..100)));
            fields.push(format!("on={}", rng.random_bool(0.5)));
            fields.push(format!("s=\"{}\"", pick(rng, &["open", "closed", r#"a \"b\""#])));
            fields.retain(|_| rng.random_bool(0.8));
            if !fields.is_empty() && rng.random_bool(0.3) {
                lines += &format!("air,{tags} {} {}\n", fields.join(","), time + number * 61_250);
            }
        }
    }
    lines
}

pub(super) fn statement(rng: &mut StdRng) -> String {
    if rng.random_bool(0.1) { show(rng) } else { select(rng) }
}

fn conditions(rng: &mut StdRng, has_fields: bool) -> String {
    let one = |rng: &mut StdRng| {
        let all = if has_fields && rng.random_bool(0.3) { FIELD_CONDITIONS } else { TAG_CONDITIONS };
        pick(rng, all)
    };
    let mut text = one(rng).to_owned();
    while rng.random_bool(0.35) {
        text = format!("{text} {} {}", pick(rng, &["AND", "OR", "or"]), one(rng));
    }
    text
}

fn show(rng: &mut StdRng) -> String {
    let from = maybe(rng, 0.7, |rng| {
        format!(" FROM {}", pick(rng, &[r#""air""#, r#""autogen"."power""#, "/^[ap]/", "none"]))
    });
    let condition = maybe(rng, 0.5, |rng| format!(" WHERE {}", conditions(rng, false)));
    match rng.random_range(0..8) {
        0 => "SHOW RETENTION POLICIES".to_owned(),
        1 => format!("SHOW FIELD KEYS{from}"),
        2 => format!("SHOW TAG KEYS{from}{condition}"),
        3 => {
            let with = pick(rng, &["", " WITH MEASUREMENT =~ /(?i)AI/", " WITH MEASUREMENT = power"]);
            let condition = maybe(rng, 0.5, |rng| {
                format!(" WHERE \"meter\" {}", pick(rng, &["= 'm1'", "= 'none'", "=~ /m/"]))
            });
            format!("SHOW MEASUREMENTS{with}{condition} LIMIT {}", pick(rng, &["1", "100"]))
        }
        _ => {
            let key = pick(rng, &[r#"= "meter""#, r#"= "room""#, "IN (meter, room)", "=~ /o/", "!= room"]);
            format!("SHOW TAG VALUES{from} WITH KEY {key}{condition}")
        }
    }
}

fn period(rng: &mut StdRng) -> String {
    let step = *[1, MINUTE, 30 * MINUTE].choose(rng).expect("not empty");
    let since = START + rng.random_range(-120 * MINUTE..MINUTES * MINUTE) / step * step;
    let until = since + rng.random_range(0..MINUTES * MINUTE / 2) / step * step;
    let date = banyan_model::Timestamp;
    match rng.random_range(0..5) {
        0 => format!("time > {since}ms AND time < {until}000000"),
        1 => format!("time >= '{}' AND time < '{}' + 1h", date(since), date(until)),
        _ => format!("time >= {since}ms and time <= {until}ms"),
    }
}

fn transformed(rng: &mut StdRng, inner: &str) -> String {
    match rng.random_range(0..7) {
        0 => format!("difference({inner})"),
        1 => format!("non_negative_difference({inner})"),
        2 => format!("derivative({inner})"),
        3 => format!("derivative({inner}, {})", pick(rng, &["1s", "10m", "1d"])),
        4 => format!("non_negative_derivative({inner}, 1h)"),
        5 => format!("cumulative_sum({inner})"),
        _ => format!("moving_average({inner}, {})", rng.random_range(2..5)),
    }
}

fn select(rng: &mut StdRng) -> String {
    let has_aggregates = rng.random_bool(0.75);
    let has_windows = has_aggregates && rng.random_bool(0.8);
    let has_raw_transforms = !has_aggregates && rng.random_bool(0.4);
    let fill = maybe(rng, f64::from(has_windows) * 0.8, |rng| {
        format!(" fill({})", pick(rng, &["null", "none", "0", "-1.5", "previous", "linear"]))
    });
    // InfluxDB computes with integers after count(), and has no number to fill in for text.
    let is_plain = ["", " fill(null)", " fill(none)", " fill(previous)"].contains(&&*fill);
    let column = |rng: &mut StdRng| {
        if is_plain && !has_raw_transforms && rng.random_bool(0.15) {
            let field = pick(rng, &[r#""s""#, r#""on""#]);
            let function = pick(rng, &["first", "last", "count"]);
            return if has_aggregates { format!("{function}({field})") } else { field.to_owned() };
        }
        let mut text = pick(rng, &[r#""t""#, r#""n""#, r#""t"::field"#, "n"]).to_owned();
        if has_aggregates {
            let all = ["count", "mean", "MEAN", "min", "max", "first", "last", "sum", "spread"];
            text = format!("{}({text})", pick(rng, &all[usize::from(!is_plain)..]));
        }
        if has_raw_transforms || has_windows && rng.random_bool(0.3) {
            text = transformed(rng, &text);
        }
        text += &maybe(rng, 0.2, |rng| {
            pick(rng, &[" * 2", " / 4", " + 1.5", " *-1", " / 0", " - 1 * 3"]).to_owned()
        });
        text + &maybe(rng, 0.2, |rng| format!(" AS \"{}\"", pick(rng, &["x", "mean", "a b"])))
    };
    let count = *[1, 1, 1, 1, 2, 2, 3].choose(rng).expect("not empty");
    let mut columns = (0..count).map(|_| column(rng)).collect::<Vec<_>>().join(", ");
    if !has_aggregates && !has_raw_transforms {
        match rng.random_range(0..8) {
            0 => columns = "*".to_owned(),
            1 => columns += r#", "room"::tag"#,
            _ => {}
        }
    }
    let sources = [r#""air""#, r#""autogen"."air""#, "/^ai/", r#""power""#, "/./"];
    let may_have_ties =
        has_windows || has_aggregates && !columns.contains("first") && !columns.contains("last");
    let from = pick(rng, if may_have_ties { &sources } else { &sources[..3] });
    // The following restrictions are the differences that docs/grafana.md lists.
    let mut filter: Vec<String> = Vec::new();
    if columns != "*" {
        filter.extend(rng.random_bool(0.5).then(|| format!("({})", conditions(rng, true))));
        filter.extend((has_windows || rng.random_bool(0.7)).then(|| period(rng)));
    }
    let mut group_by: Vec<String> = Vec::new();
    group_by.extend(has_windows.then(|| {
        format!(
            "time({})",
            pick(rng, &["30m", "1h", "1h", "90m", "6h", "7h", "1d", "1d, 6h", "2h, -15m", "1w"])
        )
    }));
    let tags = [r#""meter"::tag"#, r#""room""#, r#""room", "meter""#, r#""missing""#, "*"];
    group_by.extend(
        rng.random_bool(0.5).then(|| pick(rng, &tags[..if filter.is_empty() { 5 } else { 4 }]).to_owned()),
    );
    let clause = |keyword: &str, parts: &[String], separator: &str| {
        if parts.is_empty() { String::new() } else { format!(" {keyword} {}", parts.join(separator)) }
    };
    let has_transforms =
        ["difference", "derivative", "cumulative", "moving"].iter().any(|name| columns.contains(name));
    let may_limit = !has_transforms || count == 1;
    let may_limit_series = filter.is_empty() && group_by == tags[..1];
    [
        format!("SELECT {columns} FROM {from}"),
        clause("WHERE", &filter, " AND "),
        clause("GROUP BY", &group_by, ", "),
        fill,
        maybe(rng, 0.2, |rng| format!(" ORDER BY time {}", pick(rng, &["DESC", "DESC", "ASC"]))),
        maybe(rng, f64::from(may_limit) * 0.2, |rng| {
            format!(" limit {}", pick(rng, &["1", "3", "10", "4 OFFSET 2"]))
        }),
        maybe(rng, f64::from(may_limit_series), |rng| {
            format!(" slimit {}", pick(rng, &["1", "2", "2 SOFFSET 1"]))
        }),
        maybe(rng, 0.2, |rng| {
            format!(" tz('{}')", pick(rng, &["Europe/Berlin", "America/New_York", "Asia/Kolkata"]))
        }),
    ]
    .concat()
}
