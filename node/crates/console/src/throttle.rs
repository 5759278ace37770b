//! Slows down password guessing: after several consecutive wrong passwords, a source must wait, with exponential
//! backoff.

use parking_lot::Mutex;
use std::{collections::HashMap, net::IpAddr, time::Duration};
use tokio::time::Instant;

/// Number of consecutive wrong passwords that cause no delay, to allow for typos.
const FREE_ATTEMPTS: u32 = 4;
const WAIT_MAX: Duration = Duration::from_secs(60);
/// Time without a wrong password after which a source is forgotten.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(3600);
/// Maximum number of tracked sources. When the table is full, new sources are rejected: legitimate users do not come
/// from that many addresses.
const SOURCES_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct Throttle(Mutex<HashMap<IpAddr, (u32, Instant)>>);

impl Throttle {
    /// Counts an attempt as failed until `take_back` is called. `Err` holds the time until the next attempt is allowed.
    pub(crate) fn count_attempt(&self, source: IpAddr) -> Result<(), Duration> {
        let now = Instant::now();
        let mut sources = self.0.lock();
        if sources.len() >= SOURCES_MAX {
            sources.retain(|_, (_, last)| now.duration_since(*last) < FORGOTTEN_AFTER);
            if sources.len() >= SOURCES_MAX && !sources.contains_key(&source) {
                return Err(WAIT_MAX);
            }
        }
        let (failures, last) = sources.entry(source).or_insert((0, now));
        if now.duration_since(*last) >= FORGOTTEN_AFTER {
            *failures = 0;
        }
        let wait = pause(*failures).saturating_sub(now.duration_since(*last));
        if !wait.is_zero() {
            return Err(wait);
        }
        (*failures, *last) = (failures.saturating_add(1), now);
        Ok(())
    }

    /// Removes the last attempt from the count. Earlier failures still count, because a user with one valid password
    /// may be guessing another.
    pub(crate) fn take_back(&self, source: IpAddr) {
        if let Some((wrong, _)) = self.0.lock().get_mut(&source) {
            *wrong = wrong.saturating_sub(1);
        }
    }
}

/// Returns the delay after this many wrong passwords.
fn pause(wrong: u32) -> Duration {
    match wrong.checked_sub(FREE_ATTEMPTS + 1) {
        None => Duration::ZERO,
        Some(more) => Duration::from_secs(1 << more.min(6)).min(WAIT_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    const ADA: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
    const EVE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));

    #[tokio::test(start_paused = true)]
    async fn the_delay_grows_only_for_the_source_that_guesses() {
        let throttle = Throttle::default();
        for _ in 0..=FREE_ATTEMPTS {
            assert_eq!(throttle.count_attempt(EVE), Ok(()));
        }
        for seconds in [1, 2, 4, 8, 16, 32, 60, 60] {
            let wait = Duration::from_secs(seconds);
            assert_eq!(throttle.count_attempt(EVE), Err(wait));
            advance(wait).await;
            assert_eq!(throttle.count_attempt(EVE), Ok(()));
        }
        assert_eq!(throttle.count_attempt(ADA), Ok(()));
        throttle.take_back(EVE);
        assert_eq!(throttle.count_attempt(EVE), Err(WAIT_MAX), "one password does not buy further guesses");
        throttle.take_back(ADA);
        for _ in 0..=FREE_ATTEMPTS {
            assert_eq!(throttle.count_attempt(ADA), Ok(()));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn sources_are_bounded_and_forgotten() {
        let throttle = Throttle::default();
        for number in 0..SOURCES_MAX as u32 {
            assert_eq!(throttle.count_attempt(IpAddr::from(number.to_be_bytes())), Ok(()));
        }
        assert_eq!(throttle.count_attempt(EVE), Err(WAIT_MAX));
        advance(FORGOTTEN_AFTER).await;
        assert_eq!(throttle.count_attempt(EVE), Ok(()));
        assert_eq!(throttle.0.lock().len(), 1);
    }
}
