//! Reads the stored results of campaigns. A shard may still have the records of slots that it has lost in a split, so every scan is
//! limited to a range of slots.

use super::CampaignId;
use crate::{
    device,
    records::{self, FAILED, RESULTS, RUNNING, TALLIES},
};
use banyan_model::{
    TreeView,
    key::{Key, Range},
    path::Slot,
};
use banyan_proto::v1::{self, CampaignState};
use std::ops::ControlFlow;

/// The first and the last slot of a scan.
pub type Slots = (Slot, Slot);

pub(crate) fn key(table: u8, campaign: CampaignId, name: &str) -> Key {
    Key::registry(table, campaign.0, device::slot(name), name.as_bytes())
}

/// Returns the table that lists the devices with a state, if there is one.
pub(crate) fn index_of(state: CampaignState) -> Option<u8> {
    match state {
        CampaignState::Running => Some(RUNNING),
        CampaignState::Failed => Some(FAILED),
        _ => None,
    }
}

/// Returns the result that is stored under a device's name.
///
/// # Errors
/// The state cannot be read.
pub fn stored<V: TreeView>(
    view: &V,
    campaign: CampaignId,
    name: &str,
) -> Result<Option<v1::CampaignResult>, V::Error> {
    records::get(view, &key(RESULTS, campaign, name))
}

/// Returns true if a result belongs to this device, and not to a deleted one with the same name.
pub fn belongs_to(result: &v1::CampaignResult, record: &v1::DeviceRecord) -> bool {
    !record.is_deleted && result.device_created_ms == record.created_ms
}

/// Returns a device's own result.
///
/// # Errors
/// The state cannot be read.
pub fn of_device<V: TreeView>(
    view: &V,
    campaign: CampaignId,
    record: &v1::DeviceRecord,
) -> Result<Option<v1::CampaignResult>, V::Error> {
    Ok(stored(view, campaign, &record.name)?.filter(|result| belongs_to(result, record)))
}

/// Returns the first keys of a campaign in a table.
pub(crate) fn keys<V: TreeView>(
    view: &V,
    (table, campaign): (u8, CampaignId),
    (from, last): (Key, Slot),
    limit: usize,
) -> Result<Vec<Key>, V::Error> {
    let range = Range { from: from.bytes, ..Range::registry(table, Some(campaign.0)) };
    let mut keys = Vec::new();
    view.scan(&range, false, &mut |bytes, _| {
        if keys.len() == limit || Key::registry_parts(bytes).is_none_or(|(_, slot, _)| slot > last) {
            return ControlFlow::Break(());
        }
        keys.push(Key { space: range.space, bytes: bytes.to_vec() });
        ControlFlow::Continue(())
    })?;
    Ok(keys)
}

/// Returns the names of the devices that are running a campaign's command, from the start or after a name.
///
/// # Errors
/// The state cannot be read.
pub fn running<V: TreeView>(
    view: &V,
    campaign: CampaignId,
    (first, last): Slots,
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<String>, V::Error> {
    let from = match after {
        Some(name) => Key::registry(RUNNING, campaign.0, device::slot(name), format!("{name}\0").as_bytes()),
        None => Key::registry(RUNNING, campaign.0, first, &[]),
    };
    let name = |key: Key| {
        let name = Key::registry_parts(&key.bytes).and_then(|(_, _, name)| str::from_utf8(name).ok());
        name.map(str::to_owned).ok_or_else(|| view.corrupt(&key.bytes))
    };
    keys(view, (RUNNING, campaign), (from, last), limit)?.into_iter().map(name).collect()
}

/// Returns the sum of a campaign's tallies in these slots.
///
/// # Errors
/// The state cannot be read.
pub fn tally<V: TreeView>(
    view: &V,
    campaign: CampaignId,
    (first, last): Slots,
) -> Result<v1::CampaignTally, V::Error> {
    let mut sum = v1::CampaignTally::default();
    records::scan(view, &Range::registry(TALLIES, Some(campaign.0)), false, |key, tally| {
        if Key::registry_parts(key).is_some_and(|(_, slot, _)| (first..=last).contains(&slot)) {
            add(&mut sum, &tally);
        }
        ControlFlow::Continue(())
    })?;
    Ok(sum)
}

/// Adds a tally to a sum.
pub fn add(sum: &mut v1::CampaignTally, tally: &v1::CampaignTally) {
    sum.running += tally.running;
    sum.succeeded += tally.succeeded;
    sum.failed += tally.failed;
    sum.skipped += tally.skipped;
    sum.changes += tally.changes;
}

/// Returns the campaigns of which the shard has records. It reads one key for each of them in each table.
///
/// # Errors
/// The state cannot be read.
pub fn campaigns<V: TreeView>(view: &V) -> Result<Vec<CampaignId>, V::Error> {
    let mut all = [ranks(view, RESULTS)?, ranks(view, TALLIES)?].concat();
    all.sort_by_key(|campaign| campaign.0);
    all.dedup();
    Ok(all)
}

/// Returns the campaigns that have running devices in the shard.
///
/// # Errors
/// The state cannot be read.
pub fn running_campaigns<V: TreeView>(view: &V) -> Result<Vec<CampaignId>, V::Error> {
    ranks(view, RUNNING)
}

fn ranks<V: TreeView>(view: &V, table: u8) -> Result<Vec<CampaignId>, V::Error> {
    let mut ranks = Vec::new();
    let mut next = Some(0);
    while let Some(rank) = next.take() {
        let range =
            Range { from: Key::registry(table, rank, Slot(0), &[]).bytes, ..Range::registry(table, None) };
        view.scan(&range, false, &mut |key, _| {
            if let Some((rank, ..)) = Key::registry_parts(key) {
                ranks.push(CampaignId(rank));
                next = rank.checked_add(1);
            }
            ControlFlow::Break(())
        })?;
    }
    Ok(ranks)
}
