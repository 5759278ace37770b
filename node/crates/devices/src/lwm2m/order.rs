//! Detects notifications that a newer one has overtaken (RFC 7641 3.4).

/// Sequence numbers have 24 bits.
const MODULUS: u32 = 1 << 24;
/// A notification that arrives this long after the newest one is newer, whatever its number.
const REORDERING_MS: i64 = 128_000;

/// The newest notification of each observation of a device.
#[derive(Default)]
pub(super) struct Sequences(Vec<Newest>);

struct Newest {
    observation: u16,
    arrival: Arrival,
    /// The last notification that skipped a number.
    after_gap: Arrival,
}

#[derive(Clone, Copy)]
struct Arrival {
    sequence: u32,
    at_ms: i64,
}

impl Arrival {
    /// Returns by how many numbers this notification is newer than another one.
    fn lead_over(self, sequence: u32) -> Option<u32> {
        Some(self.sequence.wrapping_sub(sequence) % MODULUS).filter(|lead| (1..MODULUS / 2).contains(lead))
    }
}

impl Sequences {
    /// Records a notification. For an overtaken one, returns a time that puts it before those that overtook it.
    pub(super) fn add(&mut self, observation: u16, sequence: u32, now_ms: i64) -> Option<i64> {
        let arrival = Arrival { sequence, at_ms: now_ms };
        self.forget_old(now_ms);
        let Some(newest) = self.0.iter_mut().find(|newest| newest.observation == observation) else {
            self.0.reserve_exact(1);
            self.0.push(Newest { observation, arrival, after_gap: arrival });
            return None;
        };
        let before =
            |newer: Arrival| newer.lead_over(sequence).map(|lead| newer.at_ms - i64::from(lead.min(1_000)));
        if let Some(time) = before(newest.arrival) {
            return before(newest.after_gap).or(Some(time));
        }
        if arrival.lead_over(newest.arrival.sequence) > Some(1) {
            newest.after_gap = arrival;
        }
        newest.arrival = arrival;
        None
    }

    /// Frees the notifications that can no longer have overtaken another.
    pub(super) fn forget_old(&mut self, now_ms: i64) {
        self.0.retain(|newest| now_ms - newest.arrival.at_ms <= REORDERING_MS);
        self.0.shrink_to_fit();
    }

    /// Forgets an observation that has been requested again, because some devices then restart its numbers.
    pub(super) fn restart(&mut self, observation: u16) {
        self.0.retain(|newest| newest.observation != observation);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(notifications: &[(u32, i64, Option<i64>)]) {
        let mut sequences = Sequences::default();
        for (sequence, at_ms, expected) in notifications {
            assert_eq!(sequences.add(1, *sequence, *at_ms), *expected, "{sequence}");
        }
    }

    #[test]
    fn an_overtaken_notification_is_put_into_its_gap() {
        check(&[(1, 100, None), (4, 400, None), (5, 500, None), (3, 600, Some(399)), (2, 700, Some(398))]);
    }

    #[test]
    fn numbers_may_wrap_repeat_and_restart_after_a_silence() {
        check(&[(MODULUS - 2, 100, None), (0, 200, None), (MODULUS - 1, 300, Some(199))]);
        check(&[(7, 100, None), (7, 200, None), (1, 128_201, None)]);
    }
}
