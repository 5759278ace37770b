//! Drives a campaign that is decided at each contact: opens its stages, paces the devices that can be woken, and ends it.
//!
//! Invariant: a step reads one tally from each shard. Only a census reads all devices of the campaign, and it is repeated rarely enough
//! to take a fixed small share of the time, so the cost does not grow with the number of waiting devices.

use super::{
    Driver, Status, census,
    document::FAILURES_MAX,
    waking::{Turns, Waking},
};
use crate::clock;
use banyan_client::{internal::campaign_tally, registry::RegistryError};
use banyan_proto::v1::{self, campaign_change, registry_operation::Kind};
use banyan_registry::{
    Protocol,
    campaign::{
        CampaignId, Progress, Rollout, Span, State,
        stages::{Census, Counts, End},
    },
};
use std::time::{Duration, Instant};

/// Minimum time between two censuses of a campaign whose stage is not about to end.
const CENSUS_INTERVAL: Duration = Duration::from_secs(10);
/// That time as a multiple of the duration of a census.
const CENSUS_FACTOR: u32 = 200;
/// Time without a change after which steps are skipped, and the interval of the remaining ones.
const QUIET_AFTER: Duration = Duration::from_secs(60);
const QUIET_INTERVAL: Duration = Duration::from_secs(5);
/// Time for which an ended campaign stays open, because a device's leader may start a command before it learns of the end.
const CLOSE_AFTER_MS: i64 = 3_000;
/// Number of failed devices that are found and retried together.
const RETRY_PAGE: usize = 1_000;
const LOST: &str = "results of devices are missing since a restore, so they would get the command again; resume the campaign to accept that";

/// What the driver remembers between steps. Losing it only repeats work.
#[derive(Default)]
pub(super) struct Memory {
    campaign: Option<CampaignId>,
    census: Option<LastCensus>,
    waking: Waking,
    /// When the progress last changed, and when the last step ran.
    times: Option<(Instant, Instant)>,
}

#[derive(Clone, Copy)]
struct LastCensus {
    result: Census,
    /// The number of changes to results at that time.
    changes: u64,
    ended_at: Instant,
    duration: Duration,
    /// The duration of the census before, or zero.
    previous_duration: Duration,
}

impl LastCensus {
    /// Returns the time until the next regular census. One census that an election or an overload has slowed down does not extend it.
    fn interval(&self) -> Duration {
        CENSUS_INTERVAL.max(self.duration.min(self.previous_duration) * CENSUS_FACTOR)
    }
}

/// Runs one step. `before` is the stored progress.
pub(super) async fn step(driver: &Driver, before: Option<Progress>, memory: &mut Memory) -> Status {
    let mut progress = before.clone().unwrap_or_default();
    let name = driver.path.name().unwrap_or_default();
    let stored = &driver.stored.representation;
    let created_ms = stored.datetime("creationTime").unwrap_or_default().0;
    let rollout = Rollout::try_from(Rollout::message(name, created_ms, stored.elements(), &progress));
    let is_continued = rollout.as_ref().is_ok_and(|rollout| rollout.settings.round > progress.round);
    if progress.is_closed && !is_continued {
        return progress.stages.end.map_or(Status::Inactive, Status::after);
    }
    let campaign = Some(CampaignId::new(name, created_ms));
    if memory.campaign != campaign || is_continued {
        *memory = Memory { campaign, ..Memory::default() };
    }
    driver.router.add_open_campaign(&driver.shard, name);
    let (changed_at, stepped_at) = memory.times.get_or_insert((Instant::now(), Instant::now()));
    if changed_at.elapsed() >= QUIET_AFTER && stepped_at.elapsed() < QUIET_INTERVAL {
        return status(&progress);
    }
    *stepped_at = Instant::now();
    let mut turns = Turns::default();
    match &rollout {
        // A search can name the campaign only once it has a progress.
        Ok(_) if before.is_none() => {}
        Ok(rollout) => match (Step { driver, rollout, memory, progress: &mut progress }).run().await {
            Ok(next) => turns = next,
            Err(error) if progress.stages.end.is_none() => {
                progress.why = format!("failed to read the registry: {error}")
            }
            Err(error) => {
                tracing::warn!(campaign = %driver.path, %error, "failed to read the results of an ended campaign")
            }
        },
        Err(why) => progress.why.clone_from(why),
    }
    if before.as_ref() != Some(&progress) {
        driver.shard.group().wake().await;
        if !driver.store_progress(progress.to_representation()).await {
            memory.census = None;
            return status(&progress);
        }
        memory.times = Some((Instant::now(), Instant::now()));
        driver.router.add_open_campaign(&driver.shard, name);
    }
    if let Ok(rollout) = &rollout {
        memory.waking.start(driver, rollout, turns);
    }
    status(&progress)
}

/// Returns the status of an open campaign.
fn status(progress: &Progress) -> Status {
    if progress.stages.end == Some(End::Stopped) { Status::Stopped } else { Status::Active }
}

struct Step<'a> {
    driver: &'a Driver,
    rollout: &'a Rollout,
    memory: &'a mut Memory,
    progress: &'a mut Progress,
}

impl Step<'_> {
    async fn run(mut self) -> Result<Turns, RegistryError> {
        let settings = &self.rollout.settings;
        if settings.round > self.progress.round {
            self.start_round().await?;
        }
        // Before the tally, so that a device which has got its command is in one of the two.
        self.memory.waking.remove_finished();
        self.read_results().await?;
        let now_ms = clock::now().0;
        let Progress { stages, counts, why, is_closed, .. } = &mut *self.progress;
        if stages.end.is_some() {
            *is_closed =
                counts.running == 0 && now_ms.abs_diff(stages.since_ms) >= CLOSE_AFTER_MS.unsigned_abs();
            return Ok(Turns::default());
        }
        why.clear();
        if stages.percent == 0
            && let Err(error) = self.driver.check_selector(settings, &mut stages.end).await
        {
            *why = error;
            return Ok(Turns::default());
        }
        let may_send = settings.allows_sending(now_ms);
        stages.since_ms = match (may_send, stages.since_ms) {
            (false, _) => 0,
            (true, 0) => now_ms,
            (true, since_ms) => since_ms.min(now_ms),
        };
        if settings.state == State::Running || stages.percent == 0 {
            stages.check_failures(&settings.order, *counts, now_ms);
            if stages.end.is_none() && self.is_census_due() {
                self.advance_stages().await?;
            }
        }
        if !may_send || self.progress.stages.end.is_some() {
            self.memory.waking.interrupt();
            return Ok(Turns::default());
        }
        self.explain_stall();
        self.memory.waking.next(self.driver, self.rollout, self.progress).await
    }

    /// Makes the failed devices that the operator has selected pending again, and continues the campaign.
    async fn start_round(&mut self) -> Result<(), RegistryError> {
        let registry = self.driver.router.registry();
        let settings = &self.rollout.settings;
        let retry = v1::CampaignChange {
            campaign: self.rollout.id().0,
            first_slot: 0,
            kind: Some(campaign_change::Kind::Retry(settings.round)),
        };
        let mut cursor = (!settings.retry.is_empty()).then(String::new);
        while let Some(after) = cursor {
            let failed;
            (failed, cursor) =
                census::failed(&registry, self.rollout, &settings.retry, Some(&after), RETRY_PAGE).await?;
            let operation = |(name, _)| v1::RegistryOperation {
                name,
                kind: Some(Kind::Campaign(Box::new(retry.clone()))),
            };
            registry
                .write(failed.into_iter().map(operation).collect(), &v1::RegistryBatch::default())
                .await?;
        }
        let tally = campaign_tally(&registry, self.rollout.id()).await?;
        let progress = &mut *self.progress;
        progress.stages.resume(counts(&tally));
        (progress.round, progress.changes) = (settings.round, tally.changes);
        (progress.turn_end, progress.is_closed) = (None, false);
        Ok(())
    }

    async fn read_results(&mut self) -> Result<(), RegistryError> {
        let registry = self.driver.router.registry();
        let tally = campaign_tally(&registry, self.rollout.id()).await?;
        let progress = &mut *self.progress;
        let counts = counts(&tally);
        if counts.failed != progress.counts.failed {
            let (failed, _) = census::failed(&registry, self.rollout, &[], None, FAILURES_MAX).await?;
            let address = |name: &str| self.driver.shard.scl().address(&Protocol::Tr069.path(name));
            progress.failures =
                failed.iter().map(|(name, result)| format!("{}: {}", address(name), result.fault)).collect();
        }
        if tally.changes < progress.changes && progress.stages.end.is_none() {
            progress.stages.finish(End::Stopped, clock::now().0);
            LOST.clone_into(&mut progress.why);
        }
        (progress.counts, progress.changes) = (counts, tally.changes);
        progress.devices = progress.devices.max(progress.begun());
        Ok(())
    }

    fn is_census_due(&self) -> bool {
        let Some(last) = self.memory.census else { return true };
        let progress = &*self.progress;
        let Progress { stages, counts, .. } = progress;
        let has_its_results = stages.percent < 100 && stages.missing_results(*counts, progress.devices) == 0;
        let may_be_over = counts.running == 0
            && (progress.pending() == 0 || has_its_results && self.memory.waking.is_done(progress));
        if may_be_over && (last.changes != progress.changes || !last.result.is_settled) {
            last.ended_at.elapsed() >= last.duration
        } else {
            last.ended_at.elapsed() >= last.interval()
        }
    }

    /// Counts the pending devices, and then ends the campaign or adds devices to its stages.
    async fn advance_stages(&mut self) -> Result<(), RegistryError> {
        let registry = &self.driver.router.registry();
        let started_at = Instant::now();
        let stage_end = self.progress.stage_end;
        let changes = self.progress.changes;
        let in_stage = census::count(registry, self.rollout, Span { after: None, last: stage_end }).await?;
        let later =
            census::count(registry, self.rollout, Span { after: stage_end, last: Some(u64::MAX) }).await?;
        self.read_results().await?;
        let progress = &mut *self.progress;
        if progress.stages.end.is_some() {
            return Ok(());
        }
        // A device that has got its command during the count may be in both numbers.
        let is_exact = progress.changes == changes;
        progress.up_to_date = in_stage.up_to_date + later.up_to_date;
        let devices = progress.begun() + in_stage.pending + later.pending;
        progress.devices = if is_exact || progress.devices == 0 {
            devices
        } else {
            devices.min(progress.devices).max(progress.begun())
        };
        let mut result = Census {
            devices: progress.devices,
            in_stage: in_stage.pending,
            later: later.pending,
            is_settled: is_exact
                && progress.counts.running == 0
                && (in_stage.pending == 0 || self.memory.waking.is_done(progress)),
        };
        let mut stages = progress.stages.clone();
        let wanted = stages.advance(&self.rollout.settings.order, progress.counts, result, clock::now().0);
        if stages.percent == 100 {
            progress.stage_end = Some(u64::MAX);
        } else if wanted > 0 {
            progress.stage_end =
                census::extend(registry, self.rollout, stage_end, wanted, later.pending).await?;
        }
        result.is_settled &= progress.stage_end == stage_end;
        progress.stages = stages;
        self.memory.census = Some(LastCensus {
            result,
            changes,
            ended_at: Instant::now(),
            duration: started_at.elapsed(),
            previous_duration: self.memory.census.map_or(Duration::ZERO, |last| last.duration),
        });
        Ok(())
    }

    /// Tells the operator if the stage has grown as far as it may, and its devices still do not connect.
    fn explain_stall(&mut self) {
        let Progress { stages, counts, devices, why, .. } = &mut *self.progress;
        let missing = stages.missing_results(*counts, *devices);
        let has_later_stages = self.memory.census.is_some_and(|last| last.result.later > 0);
        if missing > 0 && counts.running == 0 && has_later_stages && stages.is_exhausted(*devices) {
            *why = format!(
                "the current stage needs results from {missing} more of its devices, which have not connected; wait for them, or block \
                 the devices that are gone"
            );
        }
    }
}

fn counts(tally: &v1::CampaignTally) -> Counts {
    let [running, succeeded, failed, skipped] = [tally.running, tally.succeeded, tally.failed, tally.skipped]
        .map(|count| usize::try_from(count).unwrap_or_default());
    Counts { running, succeeded, failed, skipped }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeatedly_slow_censuses_extend_the_interval() {
        let interval = |previous_ms, ms| {
            let last = LastCensus {
                result: Census { devices: 1, in_stage: 1, later: 0, is_settled: false },
                changes: 0,
                ended_at: Instant::now(),
                duration: Duration::from_millis(ms),
                previous_duration: Duration::from_millis(previous_ms),
            };
            last.interval().as_secs()
        };
        assert_eq!([interval(0, 3_000), interval(5, 3_000), interval(3_000, 5)], [10; 3]);
        assert_eq!(interval(2_000, 3_000), 400);
    }
}
