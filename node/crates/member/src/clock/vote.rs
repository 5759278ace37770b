//! Chooses the time from the clocks of several members.

use banyan_program::internal::ClockReading;

/// Two clocks that are this close are badly synchronized, but neither is wrong enough to keep a node from starting.
const SKEW_MS_MAX: i64 = 60_000;

/// Returns the first clock with which most of the clocks agree, and at least one other.
pub(crate) fn majority(clocks: &[ClockReading]) -> Option<ClockReading> {
    let votes = |clock: ClockReading| clocks.iter().filter(|other| other.agrees_with(clock)).count();
    clocks.iter().copied().find(|clock| votes(*clock) > clocks.len().max(2) / 2)
}

/// Returns a time for members that start with unsynchronized clocks. One wrong clock cannot move the median of three or
/// more beyond the correct ones.
pub(crate) fn compromise(mut clocks: Vec<ClockReading>) -> Option<ClockReading> {
    clocks.sort_unstable();
    match clocks[..] {
        [] | [_] => None,
        [earlier, later] => (later.ahead_of(earlier) <= SKEW_MS_MAX).then_some(earlier),
        _ => Some(clocks[(clocks.len() - 1) / 2]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clocks with the same number of seconds are equal.
    fn chosen(choose: fn(Vec<ClockReading>) -> Option<ClockReading>, seconds: &[i64]) -> Option<i64> {
        let by_second: std::collections::BTreeMap<_, _> =
            seconds.iter().map(|second| (*second, ClockReading::showing(second * 1_000))).collect();
        let clock = choose(seconds.iter().map(|second| by_second[second]).collect())?;
        seconds.iter().copied().find(|second| by_second[second] == clock)
    }

    #[test]
    fn a_wrong_clock_is_outvoted_or_ignored() {
        for (seconds, expected) in [
            (&[900, 500, 500][..], Some(500)),
            (&[100, 500, 500], Some(500)),
            (&[900, 900, 500, 500, 500], Some(500)),
            (&[500, 500], Some(500)),
            (&[900, 900, 500, 500], None),
            (&[900, 500], None),
            (&[900], None),
        ] {
            assert_eq!(chosen(|clocks| majority(&clocks), seconds), expected, "{seconds:?}");
        }
    }

    #[test]
    fn unsynchronized_members_start_unless_one_clock_would_decide() {
        for (seconds, expected) in [
            (&[90_000, 500, 530][..], Some(530)),
            (&[530, 500], Some(500)),
            (&[900, 500], None),
            (&[900], None),
        ] {
            assert_eq!(chosen(compromise, seconds), expected, "{seconds:?}");
        }
    }
}
