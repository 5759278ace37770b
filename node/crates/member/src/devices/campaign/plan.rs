//! Scheduling for a list of devices, without clocks or requests: which devices receive the command next, and when the campaign ends.

use banyan_registry::campaign::{
    Order, is_open,
    stages::{End, RESULTS_MIN},
};
use std::collections::BTreeSet;

/// The state of a campaign; it is stored after every step.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Progress {
    /// Number of devices in the group when the campaign started.
    pub(super) devices: usize,
    /// Number of devices that have had their turn.
    pub(super) begun: usize,
    pub(super) succeeded: usize,
    pub(super) failed: usize,
    /// Number of devices that did not fetch the command in time. They reveal nothing about the command, so they cannot
    /// stop the campaign.
    pub(super) unreached: usize,
    /// Number of members that were deleted, left the group or are not devices.
    pub(super) skipped: usize,
    /// Number of devices that already ran the target version.
    pub(super) up_to_date: usize,
    /// Devices that are executing the command.
    pub(super) running: Vec<Run>,
    /// Devices that await a retry, each with its number of earlier attempts.
    pub(super) retries: Vec<(usize, u32)>,
    pub(super) end: Option<End>,
}

/// A device that is executing the command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Run {
    /// Position of the device in the roster.
    pub(super) device: usize,
    /// Number of earlier attempts.
    pub(super) tries: u32,
    /// Start of the device's turn, in milliseconds since 1970.
    pub(super) since: i64,
    /// Name of the execInstance; empty until it is known.
    pub(super) instance: String,
}

/// The outcome of a device's turn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TurnEnd {
    Succeeded,
    Failed,
    /// The device did not fetch the command in time.
    Unreached,
    /// The command was withdrawn before the device fetched it. The device gets another turn later.
    TakenBack,
    /// The member was deleted, left the group or is not a device.
    Skipped,
    /// The device already runs the target version.
    UpToDate,
}

/// Maximum number of commands queued for offline devices. The limit exists because each step reads all of them.
const OFFLINE_MAX: usize = 1_000;

impl Progress {
    /// Records the result of a device.
    pub(super) fn ended(&mut self, device: usize, end: TurnEnd, order: &Order) {
        let Some(at) = self.running.iter().position(|run| run.device == device) else { return };
        let run = self.running.remove(at);
        match end {
            TurnEnd::Succeeded => self.succeeded += 1,
            TurnEnd::Skipped => self.skipped += 1,
            TurnEnd::UpToDate => self.up_to_date += 1,
            TurnEnd::TakenBack if self.end.is_none() => self.retries.push((device, run.tries)),
            _ if self.end.is_none() && run.tries + 1 < order.tries => {
                self.retries.push((device, run.tries + 1));
            }
            TurnEnd::Failed => self.failed += 1,
            TurnEnd::Unreached | TurnEnd::TakenBack => self.unreached += 1,
        }
    }

    /// Returns true if commands that have not been fetched yet must be withdrawn.
    pub(super) fn is_closed(&self, order: &Order, is_paused: bool, now: i64) -> bool {
        is_paused || self.end.is_some() || !is_open(order.window, now)
    }

    /// Adds the devices that receive the command now to `running`, and returns their number. `offline` contains the
    /// devices that have not fetched their command promptly; `now` is in milliseconds since 1970.
    pub(super) fn next(&mut self, order: &Order, offline: &BTreeSet<usize>, now: i64) -> usize {
        let mut active = self.running.iter().filter(|run| !offline.contains(&run.device)).count();
        let results = self.succeeded + self.failed;
        let stage = self.stage_end(order, self.exposed());
        let is_settled = active == 0 && self.retries.is_empty();
        let is_over = is_settled && self.running.is_empty() && self.begun >= self.devices;
        // Offline devices do not block a stage once half of its devices have reported.
        let is_stage_over = is_settled && self.exposed() >= stage && 2 * results >= stage;
        let is_significant = results >= RESULTS_MIN || is_stage_over || is_over;
        let fails_too_often = is_significant && self.failed * 100 > order.stop_above * results;
        let has_no_success = is_stage_over && self.succeeded == 0 && self.begun < self.devices;
        if self.end.is_none() && (fails_too_often || has_no_success) {
            self.end = Some(End::Stopped);
        } else if self.end.is_none() && is_over {
            self.end = Some(End::Finished);
        }
        if self.end.is_some() || !is_open(order.window, now) {
            return 0;
        }
        let stage = if is_stage_over { self.stage_end(order, stage + 1) } else { stage };
        let before = self.running.len();
        let at_once = order.at_once.max(1);
        while active < at_once && self.running.len() < at_once + OFFLINE_MAX {
            let (device, tries) = match self.retries.pop() {
                Some(retry) => retry,
                None if self.begun < self.devices && self.exposed() < stage => {
                    self.begun += 1;
                    (self.begun - 1, 0)
                }
                None => break,
            };
            self.running.push(Run { device, tries, since: now, instance: String::new() });
            active += 1;
        }
        self.running.len() - before
    }

    /// Returns the number of devices that have executed the command or still may. Stages limit this number, so a device
    /// that was skipped or not reached is replaced by the next one.
    fn exposed(&self) -> usize {
        self.succeeded + self.failed + self.running.len() + self.retries.len()
    }

    /// Returns the number of devices up to the end of the first stage that covers `exposed` devices.
    fn stage_end(&self, order: &Order, exposed: usize) -> usize {
        let ends =
            order.stages.iter().map(|percent| (self.devices * percent).div_ceil(100).min(self.devices));
        ends.filter(|end| *end >= exposed && *end > 0).min().unwrap_or(self.devices)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order() -> Order {
        Order { at_once: 50, stages: vec![1, 10, 100], stop_above: 5, tries: 1, minutes: 60, window: None }
    }

    /// Runs a campaign in which some devices fail, and returns the number of devices started in each step.
    fn run(order: &Order, devices: usize, fails: impl Fn(usize, u32) -> bool) -> (Progress, Vec<usize>) {
        let mut progress = Progress { devices, ..Progress::default() };
        let mut steps = Vec::new();
        for _ in 0..10_000 {
            let started = progress.next(order, &BTreeSet::new(), 0);
            if started == 0 && progress.running.is_empty() {
                break;
            }
            steps.push(started);
            assert!(progress.running.len() <= order.at_once);
            for run in progress.running.clone() {
                let end = if fails(run.device, run.tries) { TurnEnd::Failed } else { TurnEnd::Succeeded };
                progress.ended(run.device, end, order);
            }
        }
        (progress, steps)
    }

    #[test]
    fn each_stage_waits_for_the_one_before() {
        let (progress, steps) = run(&order(), 1_000, |_, _| false);
        assert_eq!((progress.succeeded, progress.end), (1_000, Some(End::Finished)));
        assert_eq!(steps[..4], [10, 50, 40, 50]);
        assert_eq!(run(&order(), 0, |_, _| false).0.end, Some(End::Finished));
        assert_eq!(run(&order(), 1, |_, _| false).0.succeeded, 1);
    }

    #[test]
    fn too_many_failures_stop_a_campaign() {
        let (progress, _) = run(&order(), 1_000, |device, _| device % 10 == 9);
        assert_eq!(progress.end, Some(End::Stopped));
        assert_eq!((progress.succeeded, progress.failed), (9, 1), "after the first stage");
        let tolerant = Order { stop_above: 10, ..order() };
        let (progress, _) = run(&tolerant, 1_000, |device, _| device % 10 == 9);
        assert_eq!((progress.end, progress.failed), (Some(End::Finished), 100));
    }

    #[test]
    fn a_failed_device_is_retried() {
        let order = Order { tries: 3, ..order() };
        let (progress, _) = run(&order, 100, |_, tries| tries < 2);
        assert_eq!((progress.succeeded, progress.failed, progress.end), (100, 0, Some(End::Finished)));
    }

    #[test]
    fn unreached_devices_do_not_stop_a_campaign() {
        let order = order();
        let mut progress = Progress { devices: 100, ..Progress::default() };
        while progress.next(&order, &BTreeSet::new(), 0) > 0 {
            for run in progress.running.clone() {
                let end = if run.device < 90 { TurnEnd::Unreached } else { TurnEnd::Succeeded };
                progress.ended(run.device, end, &order);
            }
        }
        let Progress { succeeded, failed, unreached, end, .. } = progress;
        assert_eq!((succeeded, failed, unreached, end), (10, 0, 90, Some(End::Finished)));
    }

    /// Ends the turn of each running device for which `end` returns an outcome.
    fn end_turns(progress: &mut Progress, order: &Order, end: impl Fn(usize) -> Option<TurnEnd>) {
        for run in progress.running.clone() {
            end(run.device).into_iter().for_each(|end| progress.ended(run.device, end, order));
        }
    }

    #[test]
    fn devices_that_give_no_result_are_replaced_within_their_stage() {
        for no_result in [TurnEnd::Unreached, TurnEnd::Skipped, TurnEnd::UpToDate] {
            let order = Order { stages: vec![10, 100], ..order() };
            let mut progress = Progress { devices: 20, ..Progress::default() };
            assert_eq!(progress.next(&order, &BTreeSet::new(), 0), 2);
            assert_eq!(progress.next(&order, &BTreeSet::from([0, 1]), 0), 0, "they may still fetch it");
            end_turns(&mut progress, &order, |_| Some(no_result));
            assert_eq!(progress.next(&order, &BTreeSet::new(), 0), 2, "{no_result:?}");
            end_turns(&mut progress, &order, |_| Some(TurnEnd::Failed));
            assert_eq!(progress.next(&order, &BTreeSet::new(), 0), 0);
            assert_eq!((progress.end, progress.begun, progress.failed), (Some(End::Stopped), 4, 2));
        }
    }

    #[test]
    fn a_stage_without_a_success_stops_even_a_campaign_that_tolerates_all_failures() {
        let (progress, _) = run(&Order { stop_above: 100, ..order() }, 1_000, |_, _| true);
        assert_eq!((progress.end, progress.begun), (Some(End::Stopped), 10));
    }

    #[test]
    fn offline_devices_occupy_no_slot_and_block_no_stage() {
        for stages in [vec![100], vec![25, 50, 100]] {
            let order = Order { stages, at_once: 2, ..order() };
            let offline: BTreeSet<usize> = (3..40).step_by(10).collect();
            let mut progress = Progress { devices: 40, ..Progress::default() };
            while progress.next(&order, &offline, 0) > 0 {
                assert!(progress.running.iter().filter(|run| !offline.contains(&run.device)).count() <= 2);
                end_turns(&mut progress, &order, |device| {
                    (!offline.contains(&device)).then_some(TurnEnd::Succeeded)
                });
            }
            assert_eq!((progress.succeeded, progress.running.len(), progress.end), (36, 4, None));
            end_turns(&mut progress, &order, |_| Some(TurnEnd::Unreached));
            progress.next(&order, &offline, 0);
            assert_eq!((progress.unreached, progress.end), (4, Some(End::Finished)));
        }
    }

    #[test]
    fn the_number_of_commands_that_wait_for_offline_devices_is_limited() {
        let order = Order { stages: vec![100], ..order() };
        let offline: BTreeSet<usize> = (0..10_000).collect();
        let mut progress = Progress { devices: 10_000, ..Progress::default() };
        while progress.next(&order, &offline, 0) > 0 {}
        assert_eq!(progress.running.len(), order.at_once + OFFLINE_MAX);
    }

    #[test]
    fn a_withdrawn_command_is_retried_unless_the_campaign_has_ended() {
        let order = order();
        let mut progress = Progress { devices: 100, ..Progress::default() };
        assert_eq!(progress.next(&order, &BTreeSet::new(), 0), 1);
        assert!(!progress.is_closed(&order, false, 0) && progress.is_closed(&order, true, 0));
        progress.ended(0, TurnEnd::TakenBack, &order);
        assert_eq!((progress.next(&order, &BTreeSet::new(), 7), progress.running[0].since), (1, 7));
        progress.end = Some(End::Stopped);
        assert!(progress.is_closed(&order, false, 0));
        progress.ended(0, TurnEnd::TakenBack, &order);
        assert_eq!((progress.unreached, progress.retries.len()), (1, 0));
    }

    #[test]
    fn no_command_starts_outside_the_window() {
        for (window, open, closed) in
            [((60, 300), 60, 300), ((1_380, 60), 0, 60), ((1_380, 60), 1_380, 1_379)]
        {
            let order = Order { window: Some(window), ..order() };
            let mut progress = Progress { devices: 100, ..Progress::default() };
            assert_eq!(progress.next(&order, &BTreeSet::new(), closed * 60_000), 0, "{window:?}");
            assert_eq!(progress.next(&order, &BTreeSet::new(), open * 60_000), 1, "{window:?}");
        }
    }
}
