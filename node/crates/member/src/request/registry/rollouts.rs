//! Reads the campaigns that are decided at each contact, and the states of their devices (docs/decisions/0146).
//!
//! The campaigns are resources in the shard that has the presets, and nodes receive the open ones together with the presets.

use super::Failure;
use crate::{
    request::RequestRouter,
    subtree::{ShardError, ShardHandle},
};
use banyan_client::internal::campaign_rollout;
use banyan_model::{
    Path, ResourceType, TreeView,
    index::Term,
    key::{Key, Range},
    path::Slot,
    record::Resource,
    tree::Tree,
};
use banyan_proto::{release::LaterFeature, v1};
use banyan_registry::{
    campaign::{self, CampaignId, PROGRESS, Progress, Rollout, results},
    device, records,
};
use std::{
    collections::BTreeSet,
    ops::ControlFlow,
    sync::Arc,
    time::{Duration, Instant},
};

/// Time for which a node keeps starting commands while the campaigns' shard does not respond. It outlasts a failover. After that, a
/// campaign could neither be paused nor stop itself.
const STALE_MAX: Duration = Duration::from_secs(30);

/// Returns the campaign with this name, and true if it is open.
pub(super) fn read(shard: &ShardHandle, name: &str) -> Result<Option<(v1::Rollout, bool)>, ShardError> {
    let path = campaign::collection().child(name);
    if !path.is_sound() {
        return Ok(None);
    }
    let progress =
        resource(shard, &path.child(PROGRESS))?.and_then(|stored| Progress::read(&stored.representation));
    let Some((stored, progress)) = resource(shard, &path)?.zip(progress) else { return Ok(None) };
    if !campaign::is_campaign(&stored.representation) || stored.creator != shard.scl().base {
        return Ok(None);
    }
    let rollout = Rollout::message(name, created_ms(&stored), stored.representation.elements(), &progress);
    Ok(Some((rollout, !progress.is_closed)))
}

/// Reads a resource next to the presets, without waking the shard.
fn resource(shard: &ShardHandle, path: &Path) -> Result<Option<Resource>, ShardError> {
    shard.read_records(records::presets_slot(), |view| Tree::new(view, shard.scl()).resource(path))
}

fn created_ms(campaign: &Resource) -> i64 {
    campaign.representation.datetime("creationTime").unwrap_or_default().0
}

/// Returns the names of all management objects that can be campaigns.
fn names(shard: &ShardHandle) -> Result<BTreeSet<String>, ShardError> {
    let range = Range::index(Term::Type(ResourceType::MgmtObj), &campaign::collection(), None);
    shard.read_records(records::presets_slot(), |view| {
        let mut keys = Vec::new();
        view.scan(&range, false, &mut |key, _| {
            keys.push(key.to_vec());
            ControlFlow::Continue(())
        })?;
        let paths: Vec<Path> = keys
            .iter()
            .map(|key| Key::indexed_path(key).ok_or_else(|| view.corrupt(key)))
            .collect::<Result<_, _>>()?;
        Ok(paths.iter().filter_map(campaign::name_at).map(str::to_owned).collect())
    })
}

pub(super) fn ids(shard: &ShardHandle) -> Result<v1::CampaignIds, ShardError> {
    let mut ids = Vec::new();
    for name in names(shard)? {
        let stored = resource(shard, &campaign::collection().child(name.as_str()))?;
        ids.extend(stored.map(|stored| CampaignId::new(&name, created_ms(&stored)).0));
    }
    Ok(v1::CampaignIds { ids })
}

pub(super) fn tally(
    shard: &ShardHandle,
    first: Slot,
    query: v1::TallyQuery,
) -> Result<v1::TallyPage, ShardError> {
    let last = shard.slots().last.min(Slot(query.last_slot));
    let tally =
        shard.read_records(first, |view| results::tally(view, CampaignId(query.campaign), (first, last)))?;
    if !shard.reaches(last) {
        return Err(ShardError::NotLeader { leader: None });
    }
    Ok(v1::TallyPage { tally: Some(tally), last_slot: last.0 })
}

/// Returns a device's states in these campaigns.
pub(super) fn states(
    shard: &ShardHandle,
    rollouts: &[Rollout],
    record: &v1::DeviceRecord,
) -> Result<Vec<v1::CampaignResult>, ShardError> {
    let state = |rollout: &Rollout| {
        let stored = shard.peek_records(|view| results::of_device(view, rollout.id(), record));
        stored.map(|stored| rollout.state(record, stored)).transpose()
    };
    rollouts.iter().filter_map(state).collect()
}

impl RequestRouter {
    /// Makes sure that nodes learn of a campaign in this shard that has become open.
    pub(crate) fn add_open_campaign(&self, shard: &ShardHandle, name: &str) {
        if let Some(open) = &mut self.leader_state(shard).lock().open_campaigns {
            open.insert(name.to_owned());
        }
    }

    /// Returns the open campaigns, the oldest first. Only the first call in a term reads the others.
    pub(super) fn read_open_rollouts(&self, shard: &ShardHandle) -> Result<Vec<v1::Rollout>, ShardError> {
        let state = self.leader_state(shard);
        let known = state.lock().open_campaigns.clone();
        let mut names = known.map_or_else(|| names(shard), Ok)?;
        let mut rollouts = Vec::new();
        let mut closed = Vec::new();
        for name in &names {
            match read(shard, name)? {
                Some((rollout, true)) => rollouts.push(rollout),
                _ => closed.push(name.clone()),
            }
        }
        let mut state = state.lock();
        let open = state.open_campaigns.get_or_insert_with(|| std::mem::take(&mut names));
        closed.iter().for_each(|name| _ = open.remove(name));
        rollouts.sort_by_key(|rollout| rollout.created_ms);
        Ok(rollouts)
    }

    pub(super) fn keep_rollouts(&self, open: Vec<v1::Rollout>, requested_at: Instant) {
        // The progress of a campaign with invalid settings names the error.
        let valid = open.into_iter().filter_map(|rollout| Rollout::try_from(rollout).ok());
        *self.inner.registry.rollouts.lock() = Some((valid.collect(), requested_at));
    }

    /// Returns the open campaigns that came with the last presets.
    pub(crate) fn open_rollouts(&self) -> Arc<[Rollout]> {
        let known = self.inner.registry.rollouts.lock().clone();
        known.filter(|(_, at)| at.elapsed() < STALE_MAX).map(|(rollouts, _)| rollouts).unwrap_or_default()
    }

    /// Fetches a campaign, which need not be open.
    pub(crate) async fn fetch_rollout(&self, name: &str) -> Result<Option<Rollout>, Failure> {
        let fetched = campaign_rollout(&self.registry(), name).await;
        let fetched = fetched.map_err(|_| ShardError::busy("cannot fetch the campaign"))?;
        fetched
            .map(Rollout::try_from)
            .transpose()
            .map_err(|why| Failure::Rejected(format!("campaign {name}: {why}")))
    }

    /// Returns the campaigns that the keys of a search name.
    pub(super) async fn named_rollouts(&self, keys: BTreeSet<&str>) -> Result<Vec<Rollout>, Failure> {
        let mut rollouts = Vec::new();
        for key in keys {
            let Some(name) = key.strip_prefix(campaign::KEY_PREFIX) else { continue };
            rollouts.push(self.fetch_rollout(name).await?.ok_or_else(|| {
                Failure::Rejected(format!(
                    "{key}: no such campaign has results for each device; `banyan ctl campaign list` shows the names, and only \
                     campaigns with --where that have started after the feature {} was enabled have such results",
                    LaterFeature::FleetOperations.name()
                ))
            })?);
        }
        Ok(rollouts)
    }

    /// Returns a device's states in the open campaigns, and its results in the others.
    pub(super) fn campaigns_of(
        &self,
        shard: &ShardHandle,
        record: &v1::DeviceRecord,
    ) -> Result<Vec<v1::CampaignResult>, ShardError> {
        let open = self.open_rollouts();
        let mut all = shard.read_records(device::slot(&record.name), |view| {
            let mut others = results::campaigns(view)?;
            others.retain(|campaign| open.iter().all(|rollout| rollout.id() != *campaign));
            others
                .into_iter()
                .filter_map(|campaign| results::of_device(view, campaign, record).transpose())
                .collect::<Result<Vec<_>, _>>()
        })?;
        all.sort_by_key(|result| result.at_ms);
        all.extend(states(shard, &open, record)?);
        Ok(all)
    }
}
