//! Changes the results of campaigns, together with their indexes and the shard's tally.

use super::{Applied, Context, rejection, result};
use crate::{
    campaign::{
        CampaignId,
        results::{self, index_of},
    },
    device,
    records::{self, FAILED, RESULTS, RUNNING, TALLIES},
};
use banyan_model::{TreeView, key::Key, path::Slot, record::Record};
use banyan_proto::v1::{self, CampaignState, RegistryStatus, campaign_change::Kind};

/// Maximum number of keys that one operation deletes from each table.
const DELETIONS_MAX: usize = 512;

impl<V: TreeView> Context<'_, V> {
    pub(super) fn change_campaign(&mut self, name: &str, change: v1::CampaignChange) -> Applied<V> {
        let campaign = CampaignId(change.campaign);
        let first = Slot(change.first_slot);
        let before = results::stored(self.tree.view(), campaign, name)?;
        let after = match change.kind {
            Some(Kind::Forget(_)) => return self.forget_campaign(campaign, first),
            Some(Kind::Replace(replace)) => replace.new.filter(|_| replace.expected == before),
            Some(Kind::Retry(round)) => before
                .clone()
                .filter(|result| result.state() == CampaignState::Failed && result.round < round)
                .map(|failed| v1::CampaignResult {
                    state: CampaignState::Pending.into(),
                    failures: 0,
                    undelivered: 0,
                    ..failed
                }),
            None => return Ok(rejection("unknown change to a campaign")),
        };
        let Some(after) = after else { return Ok(result(RegistryStatus::Unchanged)) };
        let slot = if (self.place.owns)(first) { first } else { device::slot(name) };
        let tally_key = Key::registry(TALLIES, campaign.0, slot, &[]);
        let mut tally: v1::CampaignTally = records::get(self.tree.view(), &tally_key)?.unwrap_or_default();
        tally.changes += 1;
        if let Some(before) = before {
            count(&mut tally, before.state(), -1);
            index_of(before.state())
                .into_iter()
                .for_each(|table| self.tree.delete(results::key(table, campaign, name)));
        }
        count(&mut tally, after.state(), 1);
        if let Some(table) = index_of(after.state()) {
            self.tree.put(results::key(table, campaign, name), Record::Pointer(0));
        }
        self.tree.put(tally_key, records::encode(&tally));
        let after = v1::CampaignResult { at_ms: self.now(), ..after };
        self.tree.put(results::key(RESULTS, campaign, name), records::encode(&after));
        Ok(result(RegistryStatus::Changed))
    }

    fn forget_campaign(&mut self, campaign: CampaignId, first: Slot) -> Applied<V> {
        let mut status = RegistryStatus::Unchanged;
        for table in [RUNNING, FAILED, RESULTS, TALLIES] {
            let from = Key::registry(table, campaign.0, first, &[]);
            let keys =
                results::keys(self.tree.view(), (table, campaign), (from, Slot(u64::MAX)), DELETIONS_MAX)?;
            for key in keys {
                if Key::registry_parts(&key.bytes).is_some_and(|(_, slot, _)| (self.place.owns)(slot)) {
                    self.tree.delete(key);
                    status = RegistryStatus::Changed;
                }
            }
        }
        Ok(result(status))
    }
}

fn count(tally: &mut v1::CampaignTally, state: CampaignState, change: i64) {
    match state {
        CampaignState::Running => tally.running += change,
        CampaignState::Succeeded => tally.succeeded += change,
        CampaignState::Failed => tally.failed += change,
        CampaignState::Skipped => tally.skipped += change,
        CampaignState::Pending | CampaignState::UpToDate => {}
    }
}
