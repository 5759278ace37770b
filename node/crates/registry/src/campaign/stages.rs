//! When the stages of a campaign open, and when the campaign ends.

use super::Order;

/// Minimum number of results before failures can stop a campaign, unless a stage is smaller.
pub const RESULTS_MIN: usize = 10;
/// A stage whose devices do not connect grows by its own size, or by this number if that is larger.
const ADDED_MIN: usize = 10;

/// The outcome of a campaign.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// Every device has a result.
    Finished,
    /// Too many devices failed.
    Stopped,
}

/// The numbers of devices that have had the command.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[allow(missing_docs)]
pub struct Counts {
    pub running: usize,
    pub succeeded: usize,
    pub failed: usize,
    pub skipped: usize,
}

/// The result of counting the devices in the registry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Census {
    /// All devices of the campaign.
    pub devices: usize,
    /// Pending devices in the open stages.
    pub in_stage: usize,
    /// Pending devices in later stages.
    pub later: usize,
    /// True if no device was running or changed its state during the count, and none is waiting for its turn.
    pub is_settled: bool,
}

/// The state of the stages.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Stages {
    /// The percentage of the newest open stage; 0 before the first.
    pub percent: usize,
    /// Number of devices that were added to that stage, because too few of its own had connected.
    pub added: usize,
    /// When the stage last grew or the campaign ended, in milliseconds since 1970; 0 while no command may be sent.
    pub since_ms: i64,
    /// The successes when the operator last continued the campaign. The failure rate leaves them out.
    pub earlier_succeeded: usize,
    /// Likewise the failures, which the operator has accepted.
    pub earlier_failed: usize,
    /// The outcome, once the campaign has ended.
    pub end: Option<End>,
}

impl End {
    /// Returns the text of the element `end`.
    pub fn name(self) -> &'static str {
        match self {
            End::Finished => "finished",
            End::Stopped => "stopped",
        }
    }

    /// Parses the text of the element `end`.
    pub fn parse(text: &str) -> Option<End> {
        [End::Finished, End::Stopped].into_iter().find(|end| end.name() == text)
    }
}

impl Stages {
    /// Continues a campaign, whose failures so far no longer count.
    pub fn resume(&mut self, counts: Counts) {
        (self.earlier_succeeded, self.earlier_failed) = (counts.succeeded, counts.failed);
        (self.end, self.since_ms) = (None, 0);
    }

    /// Ends the campaign.
    pub fn finish(&mut self, end: End, now_ms: i64) {
        (self.end, self.since_ms) = (Some(end), now_ms);
    }

    /// Stops the campaign if it has enough results to tell that too many devices fail.
    pub fn check_failures(&mut self, order: &Order, counts: Counts, now_ms: i64) {
        if self.end.is_none()
            && self.recent_results(counts) >= RESULTS_MIN
            && self.fails_too_often(order, counts)
        {
            self.finish(End::Stopped, now_ms);
        }
    }

    /// Returns the number of results that the current stage lacks, among this many devices.
    pub fn missing_results(&self, counts: Counts, devices: usize) -> usize {
        size(self.percent, devices).div_ceil(2).saturating_sub(self.results(counts))
    }

    /// Returns true if the stage cannot grow any further to get its results.
    pub fn is_exhausted(&self, devices: usize) -> bool {
        self.added >= size(self.percent, devices).max(ADDED_MIN)
    }

    /// Ends the campaign or opens its next stage, if that is due. Returns the number of devices that must be added to the open stages.
    pub fn advance(&mut self, order: &Order, counts: Counts, census: Census, now_ms: i64) -> usize {
        let Census { devices, in_stage, later, is_settled } = census;
        let missing = self.missing_results(counts, devices);
        let is_over = is_settled && in_stage + later == 0;
        let is_stage_over = is_settled && self.percent > 0 && missing == 0;
        let has_no_success = is_stage_over && counts.succeeded == 0 && later > 0;
        if (is_over || is_stage_over) && self.fails_too_often(order, counts) || has_no_success {
            self.finish(End::Stopped, now_ms);
            return 0;
        }
        if is_over {
            self.finish(End::Finished, now_ms);
            return 0;
        }
        if self.percent == 0 || is_stage_over && self.percent < 100 {
            let covered = size(self.percent, devices).max(self.results(counts));
            let next = order.stages.iter().copied().filter(|percent| size(*percent, devices) > covered).min();
            (self.percent, self.added, self.since_ms) = (next.unwrap_or(100), 0, now_ms);
        } else if is_settled
            && later > 0
            && self.since_ms != 0
            && now_ms - self.since_ms >= order.timeout_ms()
        {
            // The earlier devices stay in the stage, so without a limit a long outage would end with an unstaged rollout.
            self.added = (self.added + missing).min(size(self.percent, devices).max(ADDED_MIN));
            self.since_ms = if self.is_exhausted(devices) { self.since_ms } else { now_ms };
        }
        // Devices that have left the campaign or are up to date give no result, so others replace them.
        let exposed = self.results(counts) + counts.running + in_stage;
        (size(self.percent, devices) + self.added).saturating_sub(exposed).min(later)
    }

    fn failures(&self, counts: Counts) -> usize {
        counts.failed.saturating_sub(self.earlier_failed)
    }

    fn results(&self, counts: Counts) -> usize {
        counts.succeeded + self.failures(counts)
    }

    fn recent_results(&self, counts: Counts) -> usize {
        self.results(counts).saturating_sub(self.earlier_succeeded)
    }

    fn fails_too_often(&self, order: &Order, counts: Counts) -> bool {
        self.failures(counts) * 100 > order.stop_above * self.recent_results(counts)
    }
}

fn size(percent: usize, devices: usize) -> usize {
    (devices * percent).div_ceil(100)
}
