//! The time with which a node dates what it ships. A wrong clock would make the archive claim times that it does not
//! have, so a node follows the majority of the nodes with which it shares groups.

use crate::clock;
use std::time::Instant;

/// Clocks that differ by no more than this agree.
const TOLERANCE_MS: u64 = 1_000;

/// A reading of a wall clock, which the monotonic clock continues.
#[derive(Clone, Copy)]
pub(super) struct AgreedTime {
    read_at: Instant,
    reading_ms: i64,
    /// False until the other nodes have confirmed a reading.
    pub(super) is_agreed: bool,
}

impl Default for AgreedTime {
    fn default() -> AgreedTime {
        AgreedTime::read(clock::now().0)
    }
}

impl AgreedTime {
    pub(super) fn read(reading_ms: i64) -> AgreedTime {
        AgreedTime { read_at: Instant::now(), reading_ms, is_agreed: false }
    }

    pub(super) fn now_ms(self) -> i64 {
        self.reading_ms.saturating_add(self.read_at.elapsed().as_millis() as i64)
    }

    /// Adopts the first reading with which most others agree. A single one counts only if `nodes` is 1. If there is none, the
    /// last agreed time continues.
    pub(super) fn update(&mut self, readings: &[AgreedTime], nodes: usize) {
        let times: Vec<i64> = readings.iter().map(|reading| reading.now_ms()).collect();
        let votes = |time: &i64| times.iter().filter(|other| other.abs_diff(*time) <= TOLERANCE_MS).count();
        if let Some(position) = times.iter().position(|time| votes(time) > times.len().max(nodes.min(2)) / 2)
        {
            *self = AgreedTime { is_agreed: true, ..readings[position] };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_clock_is_outvoted_or_ignored() {
        const HOUR: i64 = 3_600_000;
        for (hours, nodes, expected) in
            [(&[9, 5, 5][..], 3, 5), (&[9, 5], 3, 1), (&[9], 3, 1), (&[5, 5], 4, 5), (&[9], 1, 9)]
        {
            let mut time = AgreedTime::read(HOUR);
            let readings = hours.iter().map(|hour| AgreedTime { reading_ms: hour * HOUR, ..time });
            let readings: Vec<_> = readings.collect();
            time.update(&readings, nodes);
            assert_eq!(time.is_agreed, expected != 1);
            assert_eq!(time.now_ms() / HOUR, expected, "{hours:?} of {nodes}");
        }
    }
}
