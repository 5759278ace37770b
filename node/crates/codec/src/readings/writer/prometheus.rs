//! The newest readings in the text format 0.0.4 of Prometheus.

use super::Cell;
use crate::readings::{Number, Reading, Value};
use std::mem;

/// The name and the help text of each metric.
const METRICS: [(&str, &str); 4] = [
    ("banyan_reading", "The newest value."),
    ("banyan_reading_timestamp_seconds", "The time at which the newest value was measured."),
    ("banyan_reading_min", "The lowest value within the interval that ends with the newest one."),
    ("banyan_reading_max", "The highest value within the interval that ends with the newest one."),
];

/// Maximum number of series whose samples are grouped by metric, as the format asks. Beyond it, the metrics alternate, which
/// Prometheus accepts.
pub const GROUPED_SERIES_MAX: usize = 200_000;

#[derive(Debug, Default)]
pub(super) struct Exposition {
    /// The unsent samples of each metric.
    samples: [String; METRICS.len()],
    /// True for the metrics whose comments were sent. They must not be repeated.
    is_introduced: [bool; METRICS.len()],
    series: usize,
}

impl Exposition {
    pub(super) const MEDIA_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

    pub(super) fn add(&mut self, container: &str, gauges: &[(Reading, Option<[Number; 2]>)]) {
        self.series += gauges.len();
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
                self.samples.iter_mut().zip(METRICS).zip([value, Some(seconds.as_str()), min, max])
            {
                samples.extend(value.into_iter().flat_map(|value| [metric, &labels, "} ", value, "\n"]));
            }
        }
    }

    /// Returns the unsent samples once there are too many series to group them.
    pub(super) fn take_excess(&mut self) -> Vec<u8> {
        if self.series > GROUPED_SERIES_MAX { self.take() } else { Vec::new() }
    }

    /// Returns the unsent samples.
    pub(super) fn take(&mut self) -> Vec<u8> {
        let mut text = String::new();
        let metrics = METRICS.into_iter().zip(mem::take(&mut self.samples)).zip(&mut self.is_introduced);
        for (((metric, help), samples), is_introduced) in metrics {
            if !samples.is_empty() && !mem::replace(is_introduced, true) {
                text += &format!("# HELP {metric} {help}\n# TYPE {metric} gauge\n");
            }
            text += &samples;
        }
        text.into_bytes()
    }
}

fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}
