//! The newest readings in the text format 0.0.4 of Prometheus.

use super::Cell;
use crate::readings::{Number, Reading, Value};

/// The name and the help text of each metric.
const METRICS: [(&str, &str); 4] = [
    ("banyan_reading", "The newest value."),
    ("banyan_reading_timestamp_seconds", "The time at which the newest value was measured."),
    ("banyan_reading_min", "The lowest value within the interval that ends with the newest one."),
    ("banyan_reading_max", "The highest value within the interval that ends with the newest one."),
];

/// The samples of each metric. They are buffered, because the format does not allow metrics to alternate.
#[derive(Debug, Default)]
pub(super) struct Exposition([String; METRICS.len()]);

impl Exposition {
    pub(super) const MEDIA_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

    pub(super) fn add(&mut self, container: &str, gauges: &[(Reading, Option<[Number; 2]>)]) {
        for (reading, extremes) in gauges {
            let mut labels = format!("{{container=\"{}\"", escaped(container));
            for (label, cell) in [("name", Cell::name(&reading.name)), ("unit", Cell::unit(&reading.unit))] {
                if let Cell::Name(text) = cell {
                    labels.extend([",", label, "=\"", &escaped(text), "\""]);
                }
            }
            let value = match &reading.value {
                Value::Number(number) => Some(number.as_str()),
                Value::Bool(value) => Some(if *value { "1" } else { "0" }),
                Value::Text(text) => Some(&**text).filter(|_| reading.value.number().is_some()),
            };
            let seconds = Number::from_millis(reading.time.0);
            let [min, max] = [0, 1].map(|index| extremes.as_ref().map(|extremes| extremes[index].as_str()));
            for ((samples, (metric, _)), value) in
                self.0.iter_mut().zip(METRICS).zip([value, Some(seconds.as_str()), min, max])
            {
                samples.extend(value.into_iter().flat_map(|value| [metric, &labels, "} ", value, "\n"]));
            }
        }
    }

    pub(super) fn end(self) -> Vec<u8> {
        let metrics = METRICS.into_iter().zip(self.0).filter(|(_, samples)| !samples.is_empty());
        let metrics = metrics.map(|((metric, help), samples)| {
            format!("# HELP {metric} {help}\n# TYPE {metric} gauge\n{samples}")
        });
        metrics.collect::<Vec<_>>().concat().into_bytes()
    }
}

fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}
