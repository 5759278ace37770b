//! Campaigns: the staged rollout of a command to every device of a group or a selector, which stops on too many failures
//! (docs/device-management.md).
//!
//! A campaign is a management object with the searchString [`SEARCH_STRING`]. Its elements hold the operator's
//! settings. The SCL writes its `progress`, a child resource of type parameters. The shard leader drives the campaign:
//! it executes the mgmtCmd of the next devices and polls the running commands.
//!
//! Invariants: a campaign has its creator's permissions; a device is recorded in `progress` before its command is
//! executed, and a retry by the next leader uses the same request id, so no device receives a command twice in one
//! attempt; the cost of a step depends on the number of running commands, not on the group size; the turn of a device
//! that never responds also ends.

mod document;
mod plan;
mod roster;
mod selection;
mod turn;

use crate::{
    clock,
    request::RequestRouter,
    subtree::{ShardHandle, Shards},
};
use banyan_client::{internal::check_selector, registry::RegistryError};
use banyan_model::{
    Body, Entity, Method, Path, Representation, RequestId, RequestPrimitive, ResourceType, ResponsePrimitive,
    StatusCode, Value, group, index::Term, placement::ShardId, primitive::Listing, record::Resource,
};
use document::{Campaign, Failure, State};
use futures_util::{StreamExt, TryStreamExt, future::ready, stream};
use plan::{Run, TurnEnd};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    time::{Duration, Instant},
};
use tokio::sync::watch;
use turn::{Turn, TurnState};

/// The searchString of campaigns.
pub(crate) const SEARCH_STRING: &str = "banyan:campaign";
/// Name of the child resource that stores a campaign's progress.
const PROGRESS: &str = "progress";
/// Delay between two steps of a campaign.
const STEP: Duration = Duration::from_secs(1);
/// Number of a shard's stored campaigns that each step scans, in addition to those already known to be active.
const SCAN_PAGE: usize = 100;
/// Maximum number of concurrent requests per campaign.
const CONCURRENCY_MAX: usize = 32;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Drives the campaigns of the shards that this node leads, until the node stops.
pub(crate) async fn run(shards: Shards, router: RequestRouter, mut stopping: watch::Receiver<bool>) {
    let mut active: Vec<(ShardHandle, Path)> = Vec::new();
    let mut cursors: HashMap<ShardId, Vec<u8>> = HashMap::new();
    loop {
        let mut due: BTreeMap<Path, ShardHandle> =
            active.into_iter().map(|(shard, path)| (path, shard)).collect();
        for shard in shards.all() {
            let cursor = cursors.remove(&shard.id());
            // An error means that another node leads the shard.
            let (page, next) = shard
                .indexed(Term::SearchString(SEARCH_STRING), cursor.as_deref(), SCAN_PAGE)
                .unwrap_or_default();
            cursors.extend(next.map(|next| (shard.id(), next)));
            due.extend(page.into_iter().map(|path| (path, shard.clone())));
        }
        let steps = stream::iter(due).map(|(path, shard)| {
            let router = router.clone();
            async move { step(router, &shard, &path).await.then_some((shard, path)) }
        });
        let round = async {
            let active = steps.buffer_unordered(CONCURRENCY_MAX).filter_map(ready).collect().await;
            tokio::time::sleep(STEP).await;
            active
        };
        active = tokio::select! {
            active = round => active,
            _ = stopping.wait_for(|stopping| *stopping) => return,
        };
    }
}

/// Runs one step of a campaign. Returns true if the campaign is still active.
async fn step(router: RequestRouter, shard: &ShardHandle, path: &Path) -> bool {
    let Ok(known) = shard.resource(&path.child(PROGRESS)) else { return false };
    let before = known.as_ref().map(|known| document::progress(&known.representation));
    if before.as_ref().is_some_and(|before| before.plan.end.is_some() && before.plan.running.is_empty()) {
        return false;
    }
    let Ok(Some(stored)) = shard.resource(path) else { return false };
    shard.group().wake().await;
    let driver = Driver { router, shard: shard.clone(), path: path.clone(), stored };
    let mut after = before.clone().unwrap_or_default();
    let advanced = driver.advance(&mut after).await;
    let is_active = advanced.is_ok();
    after.why = advanced.err().unwrap_or_else(|| after.remark());
    // A device is recorded in the progress first, and receives its command only in a later step.
    if before.as_ref() != Some(&after)
        && let Err(why) = driver.store(PROGRESS, after.to_representation()).await
    {
        tracing::warn!(campaign = %path, why, "failed to store the campaign's progress");
    }
    is_active
}

struct Driver {
    router: RequestRouter,
    shard: ShardHandle,
    path: Path,
    stored: Resource,
}

impl Driver {
    /// Advances the progress by one step, or returns why the campaign cannot continue.
    async fn advance(&self, progress: &mut document::Progress) -> Result<(), String> {
        let campaign = Campaign::read(&self.stored.representation)?;
        let registry = self.router.registry();
        let conditions = campaign.conditions.as_deref();
        if conditions.is_some() && self.router.scl().is_none_or(|scl| scl.base != self.stored.creator) {
            return Err("where: only the SCL itself may select devices from the registry".to_owned());
        }
        if let Some(conditions) = conditions.filter(|_| !progress.has_roster) {
            if !campaign.is_forced
                && let Err(error) =
                    check_selector(&registry, conditions, "set the element force to true").await
            {
                if matches!(error, RegistryError::Rejected(_)) && registry.is_in_use() {
                    progress.plan.end = Some(plan::End::Stopped);
                }
                return Err(format!("where: {error}"));
            }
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
    async fn members(&self, campaign: &Campaign) -> Result<Vec<String>, String> {
        match self.retrieve(&campaign.group).await {
            Ok(group) if group.resource_type == ResourceType::Group => Ok(group::members(&group).to_vec()),
            _ => Err(format!("{} is not a group that the campaign's creator may read", campaign.group)),
        }
    }

    /// Executes the command for devices that have not received it yet, and records the results of the others. Returns
    /// the offline devices.
    async fn take_turns(
        &self,
        campaign: &Campaign,
        progress: &mut document::Progress,
    ) -> Result<BTreeSet<usize>, String> {
        let running = progress.plan.running.clone();
        let (roster, excluded) = &self.members_of_turns(campaign, progress).await?;
        let is_closed =
            progress.plan.is_closed(&campaign.order, campaign.state == State::Paused, clock::now().0);
        let turns = stream::iter(running).map(|run| async move {
            let member = roster.get(&run.device).map_or("", String::as_str);
            let turn = Turn { driver: self, campaign, member, run: &run };
            let state = if member.is_empty() || excluded.contains(&run.device) {
                let is_group = campaign.conditions.is_none();
                TurnState::Skipped(if is_group {
                    "no longer a member of the group"
                } else {
                    "blocked, or no longer selected"
                })
            } else if run.instance.is_empty() {
                turn.execute().await
            } else {
                turn.observe(is_closed).await
            };
            (run, state)
        });
        let turns: Vec<(Run, TurnState)> = turns.buffer_unordered(CONCURRENCY_MAX).collect().await;
        let mut offline = BTreeSet::new();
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
                TurnState::Ended(end) => progress.plan.ended(device, end, &campaign.order),
                TurnState::Failed(why) => {
                    progress.add_failure(report(why));
                    progress.plan.ended(device, TurnEnd::Failed, &campaign.order);
                }
                TurnState::Skipped(why) => {
                    progress.add_skip(report(why.to_owned()));
                    progress.plan.ended(device, TurnEnd::Skipped, &campaign.order);
                }
            }
        }
        Ok(offline)
    }

    /// Returns the address of each device that has its turn, and the devices that must not receive the command after all.
    async fn members_of_turns(
        &self,
        campaign: &Campaign,
        progress: &document::Progress,
    ) -> Result<(BTreeMap<usize, String>, BTreeSet<usize>), String> {
        let running = progress.plan.running.iter();
        let waiting: Vec<usize> =
            running.clone().filter(|run| run.instance.is_empty()).map(|run| run.device).collect();
        let Some(conditions) = &campaign.conditions else {
            let roster = roster::members(&self.shard, &self.path, running.map(|run| run.device))
                .map_err(|error| format!("failed to read the campaign's device list: {error}"))?;
            let in_group: HashSet<String> = if waiting.is_empty() {
                HashSet::new()
            } else {
                self.members(campaign).await?.into_iter().collect()
            };
            let has_left =
                |device: &usize| roster.get(device).is_none_or(|member| !in_group.contains(member));
            let excluded = waiting.into_iter().filter(has_left).collect();
            return Ok((roster, excluded));
        };
        let names = &progress.selection.names;
        let registry = &self.router.registry();
        let check = |device: usize| async move {
            let name = names.get(&device).map_or("", String::as_str);
            selection::matches(registry, conditions, name).await.map(|matches| (!matches).then_some(device))
        };
        let excluded: Vec<Option<usize>> = stream::iter(waiting)
            .map(check)
            .buffer_unordered(CONCURRENCY_MAX)
            .try_collect()
            .await
            .map_err(|error| format!("failed to read a device's record: {error}"))?;
        let address = |name: &str| self.shard.scl().address(&Path::scl_base().child("scls").child(name));
        let roster = running.filter_map(|run| Some((run.device, address(names.get(&run.device)?)))).collect();
        Ok((roster, excluded.into_iter().flatten().collect()))
    }

    /// Creates or replaces a child resource of the campaign on behalf of the SCL.
    async fn store(&self, name: &str, mut representation: Representation) -> Result<(), String> {
        let at = self.path.child(name);
        let (method, target) = if self.shard.resource(&at).map_err(|error| error.to_string())?.is_some() {
            (Method::Update, at)
        } else {
            representation.set("id", Value::Text(name.to_owned()));
            (Method::Create, self.path.clone())
        };
        let scl = self.router.scl().ok_or("the node is starting")?;
        let request = RequestPrimitive {
            body: Body::Representation(representation),
            ..RequestPrimitive::new(method, target.clone(), Entity(scl.base.clone()))
        };
        let response =
            self.router.call(&scl.address(&target), request, Instant::now() + REQUEST_TIMEOUT).await;
        match response.status {
            StatusCode::Ok | StatusCode::Created => Ok(()),
            status => Err(format!("{status:?} {}", response.info)),
        }
    }

    /// Reads a resource on behalf of the campaign's creator.
    async fn retrieve(&self, uri: &str) -> Result<Representation, Box<ResponsePrimitive>> {
        match self.ask(Method::Retrieve, uri, RequestId::default(), Body::None).await {
            ResponsePrimitive { status: StatusCode::Ok, body: Body::Representation(resource), .. } => {
                Ok(resource)
            }
            error => Err(Box::new(error)),
        }
    }

    /// Sends a request on behalf of the campaign's creator.
    async fn ask(&self, method: Method, uri: &str, id: RequestId, body: Body) -> ResponsePrimitive {
        let entity = Entity(self.stored.creator.clone());
        let request = RequestPrimitive {
            body,
            listing: Listing::Whole,
            ..RequestPrimitive::new(method, Path::default(), entity)
        };
        self.router.call_as(uri, id, request, Instant::now() + REQUEST_TIMEOUT).await
    }
}
