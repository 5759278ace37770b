//! Per-minute request statistics for the last hour, for operators.

use banyan_metrics::{Histogram, time_within};
use banyan_proto::v1::EdgeMinute;
use std::{collections::VecDeque, mem, time::Duration};

const MINUTE_MS: u64 = 60_000;
/// Number of minutes in the history.
const MINUTES: usize = 60;

/// Requests since the edge started.
#[derive(Clone, Debug, Default)]
pub struct Totals {
    /// All requests.
    pub requests: u64,
    /// Requests with a 4xx response.
    pub refused: u64,
    /// Requests with a 5xx response.
    pub failed: u64,
    /// Request counts per duration bucket.
    pub(crate) times: Vec<u64>,
}

impl Totals {
    /// Adds the durations in a histogram.
    pub fn add_times(&mut self, times: &Histogram) {
        let counts = times.counts();
        self.times.resize(counts.len(), 0);
        self.times.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
    }
}

/// The minutes up to the latest totals.
#[derive(Debug, Default)]
pub struct History {
    minutes: VecDeque<EdgeMinute>,
    /// Time and totals at the start of the newest minute.
    begin: (u64, Totals),
    latest: (u64, Totals),
}

impl History {
    /// Adds the totals at `now_ms`, in milliseconds since the Unix epoch. Requests since the previous totals count
    /// toward the current minute.
    pub(crate) fn add(&mut self, now_ms: u64, totals: Totals) {
        let at_ms = now_ms - now_ms % MINUTE_MS;
        if self.minutes.back().is_none_or(|newest| newest.at_ms != at_ms) {
            if self.minutes.len() == MINUTES {
                self.minutes.pop_front();
            }
            self.begin = if self.minutes.is_empty() {
                (now_ms, Totals::default())
            } else {
                mem::take(&mut self.latest)
            };
            self.minutes.push_back(EdgeMinute { at_ms, ..EdgeMinute::default() });
        }
        let (begin_ms, begin) = &self.begin;
        let times = totals.times.iter().enumerate();
        let times = times.map(|(bucket, count)| count - begin.times.get(bucket).copied().unwrap_or_default());
        let times: Vec<u64> = times.collect();
        let within = |share| time_within(&times, share).map(microseconds);
        let minute = EdgeMinute {
            at_ms,
            counted_ms: u32::try_from(now_ms.saturating_sub(*begin_ms)).unwrap_or(u32::MAX),
            requests: totals.requests - begin.requests,
            refused: totals.refused - begin.refused,
            failed: totals.failed - begin.failed,
            median_us: within(0.5),
            p99_us: within(0.99),
        };
        if let Some(newest) = self.minutes.back_mut() {
            *newest = minute;
        }
        self.latest = (now_ms, totals);
    }

    /// Returns the minutes in chronological order; the newest one may be incomplete.
    pub(crate) fn minutes(&self) -> Vec<EdgeMinute> {
        self.minutes.iter().copied().collect()
    }
}

fn microseconds(time: Duration) -> u32 {
    u32::try_from(time.as_micros()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_minute_has_its_own_requests() {
        let mut history = History::default();
        let totals = |requests| Totals { requests, refused: requests / 10, failed: 0, times: vec![requests] };
        for (second, requests) in [(50, 0), (55, 100), (65, 150), (115, 400), (125, 460)] {
            history.add(second * 1_000, totals(requests));
        }
        let shown: Vec<_> = history
            .minutes()
            .iter()
            .map(|minute| (minute.at_ms / 1_000, minute.counted_ms, minute.requests, minute.refused))
            .collect();
        assert_eq!(shown, [(0, 5_000, 100, 10), (60, 60_000, 300, 30), (120, 10_000, 60, 6)]);
        assert_eq!(history.minutes()[1].median_us, Some(50));
    }

    #[test]
    fn an_hour_is_kept() {
        let mut history = History::default();
        for minute in 0..100 {
            history.add(minute * MINUTE_MS, Totals::default());
        }
        let minutes = history.minutes();
        assert_eq!((minutes.len(), minutes[0].at_ms), (MINUTES, 40 * MINUTE_MS));
        assert_eq!(minutes[0].median_us, None);
    }
}
