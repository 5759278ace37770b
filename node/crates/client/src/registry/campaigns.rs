//! The queries with which nodes drive and follow campaigns, and their commands for edges (docs/decisions/0146).

use super::{DeviceList, Query, Registry, RegistryError, Response, Search, search::SHARDS_MAX, unexpected};
use crate::RequestError;
use banyan_model::{
    path::Slot,
    query::{DeviceState, OpenCommand},
};
use banyan_proto::{convert::ConversionError, v1};
use banyan_registry::{
    campaign::{self, CampaignId, results},
    records,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use prost::Message;

/// Returns the command of a campaign that the response to a session's report contains.
///
/// # Errors
/// The response cannot be decoded.
pub fn campaign_command(result: &v1::RegistryResult) -> Result<Option<OpenCommand>, RequestError> {
    let state = v1::DeviceState::decode(result.campaign_command.clone()).map_err(ConversionError::from)?;
    Ok(DeviceState::try_from(state)?.commands.pop())
}

/// Returns the campaign with this name, if it is decided at each contact.
///
/// # Errors
/// [`RequestError`].
pub async fn campaign_rollout(registry: &Registry, name: &str) -> Result<Option<v1::Rollout>, RequestError> {
    match registry.query(records::presets_slot(), Query::Rollout(name.to_owned())).await? {
        None => Ok(None),
        Some(Response::Rollout(rollout)) => Ok(Some(rollout)),
        Some(_) => Err(unexpected()),
    }
}

/// Returns IDs that include those of all existing campaigns.
///
/// # Errors
/// [`RequestError`].
pub async fn campaign_ids(registry: &Registry) -> Result<Vec<CampaignId>, RequestError> {
    match registry.query(records::presets_slot(), Query::CampaignIds(true)).await? {
        Some(Response::CampaignIds(all)) => Ok(all.ids.into_iter().map(CampaignId).collect()),
        _ => Err(unexpected()),
    }
}

/// Returns the numbers of a campaign's results in all shards.
///
/// # Errors
/// [`RequestError`].
pub async fn campaign_tally(
    registry: &Registry,
    campaign: CampaignId,
) -> Result<v1::CampaignTally, RequestError> {
    // The shards may have been split or merged since the map was read, so a range can take several pages.
    let pages = |(first, last): (Slot, Slot)| async move {
        let mut pages = Vec::new();
        let mut next = Some(first.0);
        while let Some(slot) = next.filter(|slot| *slot <= last.0) {
            let query = v1::TallyQuery { campaign: campaign.0, last_slot: last.0 };
            let Some(Response::Tally(page)) = registry.query(Slot(slot), Query::Tally(query)).await? else {
                return Err(unexpected());
            };
            next = page.last_slot.checked_add(1);
            pages.extend(page.tally);
        }
        Ok(pages)
    };
    let ranges = registry.ranges();
    if ranges.is_empty() {
        return Err(unexpected());
    }
    let tallies: Vec<_> = stream::iter(ranges).map(pages).buffer_unordered(SHARDS_MAX).try_concat().await?;
    let mut sum = v1::CampaignTally::default();
    tallies.iter().for_each(|tally| results::add(&mut sum, tally));
    Ok(sum)
}

/// Returns the first devices in a range of slots.
///
/// # Errors
/// [`RegistryError`].
pub async fn list_in_slots(
    registry: &Registry,
    search: &Search,
    (first, last): (Slot, Slot),
    limit: usize,
) -> Result<DeviceList, RegistryError> {
    registry.list_until(search, start(first), last, limit).await
}

/// Counts the devices in a range of slots by their values of a key.
///
/// # Errors
/// [`RegistryError`].
pub async fn count_in_slots(
    registry: &Registry,
    search: &Search,
    (first, last): (Slot, Slot),
    key: String,
) -> Result<DeviceList, RegistryError> {
    registry.count_until(search, start(first), last, &[key]).await
}

fn start(slot: Slot) -> v1::DevicePosition {
    v1::DevicePosition { slot: slot.0, name: String::new() }
}

impl Registry {
    /// Returns the addresses of the campaigns that have tried to send a device their command.
    pub(super) async fn campaigns_of(&self, device: &str) -> Result<Vec<String>, RequestError> {
        let results = self.stored(device).await?.map(|view| view.campaigns).unwrap_or_default();
        let scl = self.scl().ok_or_else(unexpected)?;
        let tried = results.into_iter().filter(|result| result.attempt > 0);
        Ok(tried.map(|result| scl.address(&campaign::collection().child(result.campaign))).collect())
    }
}
