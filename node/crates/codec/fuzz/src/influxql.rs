//! No query causes a panic, and every response is JSON.

use banyan_codec::readings::{FleetRows, Reading, Value};
use banyan_influxql::{Budget, Database, Epoch, Execution, Response, parse};
use banyan_model::Timestamp;

const NOW: Timestamp = Timestamp(1_798_027_200_000);
/// A small limit keeps each run short.
const MEMORY_BYTES_MAX: usize = 256 << 10;

/// Parses the input as a query, and runs its statements on a few readings.
pub fn run(bytes: &[u8]) {
    let Ok(Ok(statements)) = str::from_utf8(bytes).map(|text| parse(text, NOW)) else { return };
    let reading = |(minute, (name, value)): (i64, (&str, Value))| Reading {
        time: Timestamp(NOW.0 - 3_600_000 + minute / 2 * 60_000),
        name: Some(name.into()),
        value,
        unit: None,
    };
    let values = [
        ("m.f{k=a}", Value::Number(1.into())),
        ("m.s{k=a}", Value::Text("x".into())),
        ("m.f{k=a}", Value::Text("2.5".into())),
        ("m.f", Value::Number(7.into())),
        ("n.b", Value::Bool(true)),
    ];
    let rows = FleetRows::Readings { container: "a/b".to_owned(), readings: (0..).zip(values).map(reading).collect() };
    let mut response = Response::new(Epoch::default());
    let mut budget = Budget::new(|bytes| bytes <= MEMORY_BYTES_MAX);
    for statement in statements {
        let outcome = Execution::new(statement, Database::parse("a/{t}").ok()).and_then(|mut execution| {
            if !execution.scans().is_empty() {
                execution.add(&rows, &mut budget)?;
            }
            execution.finish(&mut response, &mut budget)
        });
        if let Err(error) = outcome {
            response.add_error(&error.to_string());
            break;
        }
    }
    let json = response.finish();
    assert!(serde_json::from_str::<serde_json::Value>(&json).is_ok(), "{json}");
}
