//! Finds and counts the pending devices of a campaign in the registry.

use banyan_client::{
    internal::{count_in_slots, list_in_slots},
    registry::{Registry, RegistryError, Search},
};
use banyan_proto::v1::{self, CampaignState};
use banyan_registry::campaign::{self, Rollout, Span};

/// Maximum number of devices that are listed to find the end of a stage. The end of a larger stage is calculated.
const LISTED_MAX: usize = 1_000;

/// The devices in a span that the campaign selects and that have no final result.
#[derive(Clone, Copy, Default)]
pub(super) struct Unfinished {
    pub(super) pending: usize,
    pub(super) up_to_date: usize,
}

/// The campaign's own conditions let the search use their index.
fn search(rollout: &Rollout, further: Option<String>) -> Search {
    Search::new(rollout.settings.conditions.iter().flatten().cloned().chain(further).collect())
}

pub(super) async fn count(
    registry: &Registry,
    rollout: &Rollout,
    span: Span,
) -> Result<Unfinished, RegistryError> {
    let mut found = Unfinished::default();
    for slots in rollout.slots(span) {
        let key = format!("{}{}", campaign::KEY_PREFIX, rollout.name());
        let counts = count_in_slots(registry, &search(rollout, None), slots, key).await?.counts;
        let of = |state| {
            let count = counts.iter().find(|count| count.value == campaign::state_name(state));
            count.map_or(0, |count| usize::try_from(count.count).unwrap_or(usize::MAX))
        };
        found.pending += of(CampaignState::Pending);
        found.up_to_date += of(CampaignState::UpToDate);
    }
    Ok(found)
}

/// Returns the names of the first `limit` pending devices in a span, and the position up to which they are all.
pub(super) async fn pending(
    registry: &Registry,
    rollout: &Rollout,
    span: Span,
    limit: usize,
) -> Result<(Vec<String>, Option<u64>), RegistryError> {
    let search = search(rollout, Some(campaign::condition(rollout.name(), CampaignState::Pending)));
    let mut names: Vec<String> = Vec::new();
    for slots in rollout.slots(span) {
        let found = list_in_slots(registry, &search, slots, limit - names.len()).await?.devices;
        names.extend(found.into_iter().filter_map(|view| Some(view.record?.name)));
        if names.len() == limit {
            let end = names.last().map(|name| rollout.position(name)).or(span.after);
            return Ok((names, end));
        }
    }
    Ok((names, span.last))
}

/// Returns the position that adds `wanted` devices to the stages that end at `end`. There are `later` pending devices after that.
pub(super) async fn extend(
    registry: &Registry,
    rollout: &Rollout,
    end: Option<u64>,
    wanted: usize,
    later: usize,
) -> Result<Option<u64>, RegistryError> {
    if wanted <= LISTED_MAX {
        return Ok(pending(registry, rollout, Span { after: end, last: Some(u64::MAX) }, wanted).await?.1);
    }
    // Slots are hashes, so the devices are spread evenly.
    let end = end.unwrap_or_default();
    let added = u128::from(u64::MAX - end) * wanted as u128 / later.max(wanted) as u128;
    Ok(Some(end + u64::try_from(added).unwrap_or_default()))
}

/// Returns a page of the devices that have failed and meet further conditions.
pub(super) async fn failed(
    registry: &Registry,
    rollout: &Rollout,
    conditions: &[String],
    after: Option<&str>,
    limit: usize,
) -> Result<(Vec<(String, v1::CampaignResult)>, Option<String>), RegistryError> {
    let failed = campaign::condition(rollout.name(), CampaignState::Failed);
    let page = registry
        .list(&Search::new(conditions.iter().cloned().chain([failed]).collect()), after, limit)
        .await?;
    let result = |view: v1::DeviceView| {
        Some((
            view.record?.name,
            view.campaigns.into_iter().find(|result| result.campaign == rollout.name())?,
        ))
    };
    Ok((page.devices.into_iter().filter_map(result).collect(), page.next))
}
