//! The registration of a GSCL at its NSCL (docs/standard/procedures.md 2), as a state machine without a clock or a
//! socket: it returns the next step and receives the outcome.
//!
//! ```text
//! Register --ok--> Mirror --> Copy --> Reach --> (half the lifetime) --> Refresh --ok--> Mirror ...
//!    |409                                                                   |404
//!    v                                                                      v
//!  Adopt --ok--> Mirror                                                  Forget --> Register
//! ```
//!
//! A failed step is retried with increasing backoff. Every step is idempotent: a restarted gateway starts over and
//! finds the resources that already exist.

pub use crate::renamed::gateway::registration::*;

use super::backoff::Backoff;
use banyan_model::Timestamp;
use std::time::Duration;

/// A step of the registration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// CREATE this SCL's scl at the NSCL, unless it exists.
    Register,
    /// The scl exists already (409): like `Refresh`.
    Adopt,
    /// CREATE or UPDATE the local scl that represents the NSCL. It outlives the granted expirationTime.
    Mirror(Option<Timestamp>),
    /// RETRIEVE the NSCL's sclBase, and copy its searchStrings and accessRightID.
    Copy,
    /// Set m2mPocs at the NSCL, and create the channel if one is needed.
    Reach,
    /// RETRIEVE this SCL's scl at the NSCL, and UPDATE it if the gateway's own attributes differ.
    Refresh,
    /// Stop polling: the NSCL has lost this SCL's registration.
    Forget,
}

/// Outcome of a step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// Success, with the expirationTime that the NSCL granted, if it reported one.
    Done(Option<Timestamp>),
    /// Status 409.
    Conflict,
    /// Status 404: the resource does not exist (any more).
    Gone,
    /// Any other response, or none.
    Failed,
}

/// Next action.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NextAction {
    /// Execute this step.
    Do(Step),
    /// Wait until this time.
    Wait(Timestamp),
}

/// The state machine.
#[derive(Debug)]
pub struct Registration {
    lifetime: Duration,
    backoff: Backoff,
    step: Step,
    not_before: Timestamp,
    /// Expiry of the registration at the NSCL; `None` if there is none.
    registered: Option<Timestamp>,
    /// True if the NSCL can also reach this SCL.
    reached: bool,
}

impl Registration {
    /// Starts unregistered. `lifetime` is the lifetime to request; the registration is refreshed at half of the granted
    /// lifetime.
    pub fn new(lifetime: Duration, backoff: Backoff) -> Registration {
        let not_before = Timestamp(0);
        Registration { lifetime, backoff, step: Step::Register, not_before, registered: None, reached: false }
    }

    /// Returns the next action.
    pub fn next(&self, now: Timestamp) -> NextAction {
        if now < self.not_before { NextAction::Wait(self.not_before) } else { NextAction::Do(self.step) }
    }

    /// Returns the expirationTime to request.
    pub fn expires(&self, now: Timestamp) -> Timestamp {
        after(now, self.lifetime)
    }

    /// Returns the time until which the NSCL has registered this SCL and can reach it; `None` if that is not the case.
    pub fn until(&self) -> Option<Timestamp> {
        self.registered.filter(|_| self.reached)
    }

    /// Returns true if the NSCL has registered this SCL and can reach it.
    pub fn is_whole(&self, now: Timestamp) -> bool {
        self.until().is_some_and(|until| now < until)
    }

    /// Makes the next refresh due immediately, because the NSCL may have lost the registration.
    pub fn doubted(&mut self) {
        if self.step == Step::Refresh {
            self.not_before = Timestamp(0);
        }
    }

    /// Records the outcome of the current step. `luck` is a random number for the backoff jitter.
    pub fn did(&mut self, outcome: &Outcome, now: Timestamp, luck: u32) {
        let (step, at_once) = match (self.step, outcome) {
            (Step::Register | Step::Adopt | Step::Refresh, Outcome::Done(granted)) => {
                self.registered = Some(granted.unwrap_or_else(|| self.expires(now)));
                (Step::Mirror(*granted), true)
            }
            (Step::Register, Outcome::Conflict) => (Step::Adopt, true),
            // The scl belongs to another node, or has disappeared meanwhile.
            (Step::Adopt, _) => (Step::Register, false),
            (Step::Mirror(_), Outcome::Done(_)) => (Step::Copy, true),
            // A failure is harmless, because every refresh copies the attributes again.
            (Step::Copy, _) => (Step::Reach, true),
            (Step::Reach, Outcome::Done(_)) => {
                self.reached = true;
                self.backoff.succeeded();
                self.step = Step::Refresh;
                self.not_before = self.half_way(now);
                return;
            }
            (Step::Refresh | Step::Reach, Outcome::Gone) => {
                (self.registered, self.reached) = (None, false);
                (Step::Forget, true)
            }
            (Step::Forget, Outcome::Done(_) | Outcome::Gone) => (Step::Register, true),
            (step, _) => (step, false),
        };
        self.step = step;
        self.not_before = if at_once { now } else { after(now, self.backoff.failed(luck)) };
    }

    /// Returns the time of the refresh: half of the granted lifetime, but no later than half of the requested one,
    /// because clocks differ.
    fn half_way(&self, now: Timestamp) -> Timestamp {
        let granted = self.registered.map_or(i64::MAX, |until| until.0.saturating_sub(now.0).max(0));
        let lifetime = i64::try_from(self.lifetime.as_millis()).unwrap_or(i64::MAX);
        Timestamp(now.0.saturating_add(granted.min(lifetime) / 2))
    }
}

fn after(now: Timestamp, pause: Duration) -> Timestamp {
    Timestamp(now.0.saturating_add(i64::try_from(pause.as_millis()).unwrap_or(i64::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use Outcome::{Conflict, Done, Failed, Gone};

    const LIFETIME: i64 = 60_000;

    fn machine() -> Registration {
        let backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(8));
        Registration::new(Duration::from_secs(60), backoff)
    }

    /// Feeds outcomes to the state machine. Each entry of `expected` is a time and a step.
    #[track_caller]
    fn check(machine: &mut Registration, mut now: i64, outcomes: &[Outcome], expected: &str) -> i64 {
        let mut seen = Vec::new();
        for outcome in outcomes {
            if let NextAction::Wait(until) = machine.next(Timestamp(now)) {
                now = until.0;
            }
            let NextAction::Do(step) = machine.next(Timestamp(now)) else {
                panic!("still waiting after the delay")
            };
            let name = format!("{step:?}");
            seen.push(format!("{now} {}", name.split('(').next().unwrap_or_default()));
            machine.did(outcome, Timestamp(now), u32::MAX);
        }
        assert_eq!(seen.join(", "), expected);
        now
    }

    #[test]
    fn a_registration_is_refreshed_at_half_of_the_granted_lifetime() {
        let mut machine = machine();
        let granted = Done(Some(Timestamp(40_000)));
        assert!(!machine.is_whole(Timestamp(0)));
        let expected = "0 Register, 0 Mirror, 0 Copy, 0 Reach, 20000 Refresh, 20000 Mirror";
        let outcomes = [granted.clone(), Done(None), Failed, Done(None), granted, Done(None)];
        check(&mut machine, 0, &outcomes, expected);
        assert!(machine.is_whole(Timestamp(39_999)));
        assert!(!machine.is_whole(Timestamp(40_000)), "the registration has expired");
        assert_eq!(machine.expires(Timestamp(1)), Timestamp(1 + LIFETIME));
    }

    #[test]
    fn a_registration_without_expiry_is_still_refreshed() {
        let mut machine = machine();
        let all = [Done(None), Done(None), Done(None), Done(None), Failed, Failed, Gone];
        let expected = "0 Register, 0 Mirror, 0 Copy, 0 Reach, 30000 Refresh, 31000 Refresh, 33000 Refresh";
        check(&mut machine, 0, &all, expected);
        assert_eq!(machine.next(Timestamp(33_000)), NextAction::Do(Step::Forget));
    }

    #[test]
    fn a_registration_that_the_nscl_lost_is_recreated() {
        let mut machine = machine();
        let all = [Done(None), Done(None), Done(None), Done(None), Gone, Failed, Done(None), Done(None)];
        let expected = "0 Register, 0 Mirror, 0 Copy, 0 Reach, 30000 Refresh, 30000 Forget, 31000 Forget, \
                        31000 Register";
        check(&mut machine, 0, &all, expected);
        assert_eq!(machine.next(Timestamp(31_000)), NextAction::Do(Step::Mirror(None)));
    }

    #[test]
    fn a_conflict_adopts_an_own_registration_and_otherwise_retries() {
        let expected = "0 Register, 0 Adopt, 0 Mirror";
        check(&mut machine(), 0, &[Conflict, Done(None), Done(None)], expected);
        let expected = "0 Register, 0 Adopt, 1000 Register, 1000 Adopt, 3000 Register";
        check(&mut machine(), 0, &[Conflict, Gone, Conflict, Failed, Failed], expected);
    }

    #[test]
    fn a_possibly_lost_registration_is_refreshed_immediately() {
        let mut machine = machine();
        check(
            &mut machine,
            0,
            &[Done(None), Done(None), Done(None), Done(None)],
            "0 Register, 0 Mirror, 0 Copy, 0 Reach",
        );
        assert_eq!(machine.next(Timestamp(1)), NextAction::Wait(Timestamp(30_000)));
        machine.doubted();
        assert_eq!(machine.next(Timestamp(1)), NextAction::Do(Step::Refresh));
    }

    #[test]
    fn failed_steps_are_retried_with_exponential_backoff() {
        let expected = "0 Register, 1000 Register, 3000 Register, 7000 Register, 15000 Register";
        let end = check(&mut machine(), 0, &[Failed, Gone, Failed, Failed, Failed], expected);
        assert_eq!(end, 15_000);
    }
}
