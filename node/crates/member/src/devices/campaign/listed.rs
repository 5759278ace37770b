//! Drives a campaign that works through a list of devices: it executes the mgmtCmd of the next devices, and polls the running commands.
//!
//! Invariants: a device is recorded in `progress` before its command is executed, and a retry by the next leader uses the same request
//! id, so no device receives a command twice in one attempt; a step reads the running commands, and the group at most once;
//! the turn of a device that never responds also ends.

use super::{
    CONCURRENCY_MAX, Driver, Status,
    document::{self, Failure},
    membership::Membership,
    plan::{Run, TurnEnd},
    roster,
    turn::{Turn, TurnState},
};
use crate::clock;
use banyan_model::{Path, ResourceType, group};
use banyan_registry::campaign::{Settings, State};
use futures_util::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};

/// Runs one step. `before` is the stored progress.
pub(super) async fn step(driver: &Driver, before: Option<document::Progress>) -> Status {
    if let Some(plan) = before.as_ref().map(|before| &before.plan)
        && let Some(end) = plan.end.filter(|_| plan.running.is_empty())
    {
        return Status::after(end);
    }
    driver.shard.group().wake().await;
    let mut after = before.clone().unwrap_or_default();
    let advanced = driver.advance(&mut after).await;
    let status = if advanced.is_ok() { Status::Active } else { Status::Inactive };
    after.why = advanced.err().unwrap_or_else(|| after.remark());
    // A device is recorded in the progress first, and receives its command only in a later step.
    if before.as_ref() != Some(&after) {
        driver.store_progress(after.to_representation()).await;
    }
    status
}

impl Driver {
    /// Advances the progress by one step, or returns why the campaign cannot continue.
    async fn advance(&self, progress: &mut document::Progress) -> Result<(), String> {
        let campaign = Settings::read(self.stored.representation.elements())?;
        let registry = self.router.registry();
        let conditions = campaign.conditions.as_deref();
        if conditions.is_some() && self.router.scl().is_none_or(|scl| scl.base != self.stored.creator) {
            return Err("where: only the SCL itself may select devices from the registry".to_owned());
        }
        if let Some(conditions) = conditions.filter(|_| !progress.has_roster) {
            self.check_selector(&campaign, &mut progress.plan.end).await?;
            let devices = progress.selection.start(&registry, conditions).await;
            progress.plan.devices =
                devices.map_err(|error| format!("failed to count the devices: {error}"))?;
            progress.has_roster = true;
        }
        if !progress.has_roster {
            let members = self.members(&campaign).await?;
            for (name, page) in roster::pages(&members) {
                self.store(&name, page).await.map_err(|why| format!("failed to store {name}: {why}"))?;
            }
            // A campaign started by an earlier release may have progress but no roster.
            progress.plan.devices = members.len().max(progress.plan.begun);
            progress.has_roster = true;
        }
        let offline = self.take_turns(&campaign, progress).await?;
        if let Some(conditions) = conditions.filter(|_| progress.plan.end.is_none()) {
            // One more than a step can start, so that the plan never ends before the registry does.
            let wanted = campaign.order.at_once.max(1) + 1;
            let refilled = progress.selection.refill(&registry, conditions, &mut progress.plan, wanted).await;
            refilled.map_err(|error| format!("failed to find the next devices: {error}"))?;
        }
        if campaign.state == State::Running {
            let devices = progress.plan.next(&campaign.order, &offline, clock::now().0);
            if devices > 0 {
                tracing::info!(campaign = %self.path, devices, "campaign scheduled its command for more devices");
            }
        }
        Ok(())
    }

    /// Returns the current members of the campaign's group.
    pub(super) async fn members(&self, campaign: &Settings) -> Result<Vec<String>, String> {
        match self.retrieve(&campaign.group).await {
            Ok(group) if group.resource_type == ResourceType::Group => Ok(group::members(&group).to_vec()),
            _ => Err(format!("{} is not a group that the campaign's creator may read", campaign.group)),
        }
    }

    /// Executes the command for devices that have not received it yet, and records the results of the others. Returns
    /// the offline devices.
    async fn take_turns(
        &self,
        campaign: &Settings,
        progress: &mut document::Progress,
    ) -> Result<BTreeSet<usize>, String> {
        let running = progress.plan.running.clone();
        let roster = &self.members_of_turns(campaign, progress)?;
        let membership = &Membership::new(self, campaign)?;
        let is_closed =
            progress.plan.is_closed(&campaign.order, campaign.state == State::Paused, clock::now().0);
        let turns = stream::iter(running).map(|run| async move {
            let member = roster.get(&run.device).map_or("", String::as_str);
            let turn = Turn { driver: self, campaign, member, run: &run, membership };
            let state = if member.is_empty() {
                TurnState::Skipped("not in the campaign's list of devices".to_owned())
            } else if run.instance.is_empty() {
                turn.execute().await
            } else {
                turn.observe(is_closed).await
            };
            (run, state)
        });
        let turns: Vec<(Run, TurnState)> = turns.buffer_unordered(CONCURRENCY_MAX).collect().await;
        let mut offline = BTreeSet::new();
        let mut blocked = None;
        for (Run { device, .. }, state) in turns {
            let report = |why| Failure { device: roster.get(&device).cloned().unwrap_or_default(), why };
            match state {
                TurnState::Pending => {}
                TurnState::Offline => offline.extend([device]),
                TurnState::Started(instance) => {
                    if let Some(run) = progress.plan.running.iter_mut().find(|run| run.device == device) {
                        run.instance = instance;
                    }
                }
                TurnState::Ended(end) => {
                    let unreached = progress.plan.unreached;
                    progress.plan.ended(device, end, &campaign.order);
                    if progress.plan.unreached > unreached {
                        progress.add_unreached(roster.get(&device).cloned().unwrap_or_default());
                    }
                }
                TurnState::Blocked(why) => blocked = Some(why),
                TurnState::Failed(why) => {
                    progress.add_failure(report(why));
                    progress.plan.ended(device, TurnEnd::Failed, &campaign.order);
                }
                TurnState::Skipped(why) => {
                    progress.add_skip(report(why));
                    progress.plan.ended(device, TurnEnd::Skipped, &campaign.order);
                }
            }
        }
        blocked.map_or(Ok(offline), Err)
    }

    /// Returns the address of each device that has its turn.
    fn members_of_turns(
        &self,
        campaign: &Settings,
        progress: &document::Progress,
    ) -> Result<BTreeMap<usize, String>, String> {
        let running = progress.plan.running.iter().map(|run| run.device);
        if campaign.conditions.is_none() {
            return roster::members(&self.shard, &self.path, running)
                .map_err(|error| format!("failed to read the campaign's device list: {error}"));
        }
        let names = &progress.selection.names;
        let address = |name: &str| self.shard.scl().address(&Path::scl_base().child("scls").child(name));
        Ok(running.filter_map(|device| Some((device, address(names.get(&device)?)))).collect())
    }
}
