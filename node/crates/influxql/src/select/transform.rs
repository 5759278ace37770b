//! Functions that turn a sequence of points into another one.

use crate::{syntax::Fill, value::Value};

/// A time in milliseconds and a number.
pub(super) type Point = (i64, f64);

#[derive(Clone, Copy, Debug)]
pub(super) enum Transform {
    /// A difference, or with a unit, a derivative.
    Change {
        unit_ms: Option<f64>,
        is_non_negative: bool,
    },
    CumulativeSum,
    MovingAverage(u32),
}

impl Transform {
    /// Returns the number of windows that it reads before the period. As in InfluxDB, a moving average gets only one.
    pub(super) fn lead(self) -> i128 {
        i128::from(!matches!(self, Transform::CumulativeSum))
    }

    /// The points are in the order of the result, which may be descending.
    pub(super) fn apply(self, mut points: Vec<Point>) -> Vec<Point> {
        let mut sum = 0.0;
        match self {
            Transform::Change { unit_ms, is_non_negative } => {
                points.dedup_by_key(|(time, _)| *time);
                let change = |pair: &[Point]| {
                    let ((before, previous), (time, value)) = (pair[0], pair[1]);
                    let units = unit_ms.map_or(1.0, |unit| time.abs_diff(before) as f64 / unit);
                    (!is_non_negative || value >= previous).then(|| (time, (value - previous) / units))
                };
                points.windows(2).filter_map(change).collect()
            }
            Transform::CumulativeSum => {
                for (_, value) in &mut points {
                    sum += *value;
                    *value = sum;
                }
                points
            }
            Transform::MovingAverage(count) => {
                let count = count as usize;
                let average = |(at, (time, value)): (usize, &Point)| {
                    sum -= at.checked_sub(count).map_or(0.0, |oldest| points[oldest].1);
                    sum += value;
                    (at + 1 >= count).then(|| (*time, sum / count as f64))
                };
                points.iter().enumerate().filter_map(average).collect()
            }
        }
    }
}

/// Gives values to the windows that have none.
pub(super) fn fill(windows: &mut [(i64, Option<Value>)], fill: Fill) {
    let mut previous: Option<usize> = None;
    for at in 0..windows.len() {
        match (fill, previous, &windows[at].1) {
            (Fill::Number(number), _, None) => windows[at].1 = Some(Value::Computed(number)),
            (Fill::Previous, Some(previous), None) => windows[at].1 = windows[previous].1.clone(),
            (Fill::Linear, Some(previous), Some(value)) => {
                let ends = windows[previous].1.as_ref().and_then(Value::number).zip(value.number());
                for (step, (_, value)) in (1..).zip(&mut windows[previous + 1..at]) {
                    let part = f64::from(step) / (at - previous) as f64;
                    *value = ends.map(|(from, to)| Value::Computed(from + (to - from) * part));
                }
            }
            _ => {}
        }
        previous = windows[at].1.is_some().then_some(at).or(previous);
    }
}
