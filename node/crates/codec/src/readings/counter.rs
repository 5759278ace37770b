//! Turns the values of a counter into steps of growth, without its dropouts, spikes and jitter (docs/decisions/0138).

use super::decimal::Decimal;
use banyan_model::Timestamp;
use std::{iter, mem};

/// Number of changes within which a counter must return to its level. Otherwise it was reset.
pub(super) const RETURN_WITHIN: usize = 100;
/// A value that is lower than the level by less than this fraction is near it.
const NEAR: f64 = 0.1;
/// Growth across a reset counts if it is at most this many times as fast as the fastest step around it.
const RATE_FACTOR: f64 = 2.0;

/// Consecutive readings with the same value.
#[derive(Clone, Copy)]
pub(super) struct Plateau {
    pub(super) value: Decimal,
    pub(super) first: Timestamp,
    pub(super) last: Timestamp,
}

/// The growth between two times. Each step starts where the previous one ends.
#[derive(Clone, Copy)]
pub(super) struct Step {
    pub(super) start: Timestamp,
    pub(super) end: Timestamp,
    pub(super) growth: Decimal,
    pub(super) is_estimated: bool,
}

/// Takes values that are sorted by time.
#[derive(Default)]
pub(super) struct Counter {
    /// The value at which the steps so far end, unless they end with a reset.
    confirmed: Option<Plateau>,
    /// The highest value since then. It is a spike if the counter falls back to the confirmed value.
    level: Option<Plateau>,
    follows_spike: bool,
    /// The values since the level, all of which are lower.
    lower: Vec<Plateau>,
}

impl Plateau {
    pub(super) fn new(time: Timestamp, value: Decimal) -> Plateau {
        Plateau { value, first: time, last: time }
    }

    /// Extends the last plateau if it has the same value, and otherwise appends this one.
    pub(super) fn append_to(self, plateaus: &mut Vec<Plateau>) {
        match plateaus.last_mut() {
            Some(known) if known.value.compare(self.value).is_eq() => {
                (known.first, known.last) = (known.first.min(self.first), known.last.max(self.last));
            }
            _ => plateaus.push(self),
        }
    }

    fn size(self) -> f64 {
        self.value.to_f64()
    }

    fn is_near(self, level: Plateau) -> bool {
        level.size() - self.size() < NEAR * level.size().abs()
    }

    fn millis_until(self, next: Plateau) -> f64 {
        (next.first.0 - self.last.0).max(1) as f64
    }

    fn rate_until(self, next: Plateau) -> f64 {
        (next.size() - self.size()) / self.millis_until(next)
    }
}

impl Counter {
    /// Returns the number of values that wait for a decision.
    pub(super) fn undecided(&self) -> usize {
        self.lower.len()
    }

    /// Adds the next value, and appends the steps that no later value can change.
    pub(super) fn add(&mut self, next: Plateau, steps: &mut Vec<Step>) {
        let Some(level) = self.level else {
            self.level = Some(next);
            return;
        };
        if next.value.compare(level.value).is_ge() {
            if !self.lower.iter().all(|lower| lower.is_near(level)) && !self.jumps_to(next) {
                // The counter has counted up to its level again, as a daily one does.
                self.reset(steps);
                return self.add(next, steps);
            }
            self.lower.clear();
            if next.value.compare(level.value).is_eq() {
                self.level = Some(Plateau { last: next.last, ..level });
            } else {
                self.confirm(steps);
                self.level = Some(next);
            }
        } else if self.continues_confirmed(next) && self.jumps_to(next) {
            self.lower.clear();
            self.follows_spike |= !next.is_near(level);
            self.level = Some(next);
        } else {
            let is_dropout = self.lower.first().is_some_and(|lower| !lower.is_near(level));
            if is_dropout && next.is_near(level) && self.jumps_to(next) {
                self.lower.clear();
            }
            next.append_to(&mut self.lower);
            if self.lower.len() > RETURN_WITHIN {
                self.reset(steps);
            }
        }
    }

    /// Appends the remaining steps. A counter that has not returned to its level was reset.
    pub(super) fn finish(&mut self, steps: &mut Vec<Step>) {
        while !self.lower.is_empty() {
            self.reset(steps);
        }
        self.confirm(steps);
    }

    /// Returns true if a value could follow the confirmed one. A zero after a zero is more likely a reset.
    fn continues_confirmed(&self, next: Plateau) -> bool {
        self.confirmed.is_some_and(|confirmed| next.value.compare(confirmed.value).is_ge())
            && next.size() != 0.0
    }

    /// Returns true if one step covers most of the way from the lower values to this one, or if there are none.
    fn jumps_to(&self, next: Plateau) -> bool {
        let sizes = || self.lower.iter().map(|lower| lower.size());
        let Some(lowest) = sizes().reduce(f64::min) else { return true };
        let following = sizes().skip(1).chain([next.size()]);
        sizes().zip(following).any(|(from, to)| 2.0 * (to - from) > next.size() - lowest)
    }

    /// Appends the steps up to the end of the level.
    fn confirm(&mut self, steps: &mut Vec<Step>) {
        let Some(level) = self.level.take() else { return };
        let is_estimated = mem::take(&mut self.follows_spike);
        if let Some(before) = self.confirmed.replace(level) {
            let growth = level.value.minus(before.value);
            steps.push(Step { start: before.last, end: level.first, growth, is_estimated });
        }
        if level.first < level.last {
            let growth = level.value.minus(level.value);
            steps.push(Step { start: level.first, end: level.last, growth, is_estimated: false });
        }
    }

    /// Continues from the lower values.
    fn reset(&mut self, steps: &mut Vec<Step>) {
        let lower = mem::take(&mut self.lower);
        let (Some(level), Some((&lowest, later))) = (self.level, lower.split_first()) else { return };
        let rate_before = self.confirmed.map_or(0.0, |before| before.rate_until(level));
        let counting = if lowest.size() == 0.0 { later } else { &lower };
        let rates_after = counting.windows(2).map(|pair| pair[0].rate_until(pair[1]));
        let rate_max = RATE_FACTOR * rates_after.fold(rate_before, f64::max);
        // A device may report 0 until it has read its new meter.
        let (first, rest) = match later {
            [next, rest @ ..]
                if lowest.size() == 0.0 && rate_max > 0.0 && lowest.rate_until(*next) > rate_max =>
            {
                (*next, rest)
            }
            _ => (lowest, later),
        };
        let growth_max = rate_max * level.millis_until(first);
        let growth = rollovers(level)
            .map(|range| range.minus(level.value).plus(first.value))
            .chain([first.value])
            .find(|growth| (0.0..=growth_max).contains(&growth.to_f64()));
        self.confirm(steps);
        let growth = growth.unwrap_or(Decimal::ZERO);
        steps.push(Step { start: level.last, end: first.first, growth, is_estimated: true });
        (self.confirmed, self.level) = (None, Some(first));
        rest.iter().for_each(|next| self.add(*next, steps));
    }
}

/// Returns the ends of the decimal and binary registers that a value is about to overflow.
fn rollovers(level: Plateau) -> impl Iterator<Item = Decimal> {
    let decimal = iter::successors(Some(1_000_i64), |end| end.checked_mul(10)).map(|end| (end, 0));
    // A register of watt-hours may be reported in kilowatt-hours.
    let binary =
        [16, 24, 31, 32].into_iter().flat_map(|bits| (0..=3).map(move |decimals| (1 << bits, decimals)));
    decimal.chain(binary).map(|(digits, decimals)| Decimal::of_short(digits, decimals)).filter(move |end| {
        let end = Plateau { value: *end, ..level };
        level.value.compare(end.value).is_lt() && level.is_near(end) && level.value.has_decimals_of(end.value)
    })
}
