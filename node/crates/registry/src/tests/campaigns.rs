//! The stored results of campaigns.

use super::{Kind, PutMode, RegistryStatus, Shard, Slot, v1};
use crate::{
    Protocol,
    campaign::{CampaignId, results},
    device,
};
use v1::{CampaignState, campaign_change::Kind as Change};

const CAMPAIGN: CampaignId = CampaignId(7);
const ALL: results::Slots = (Slot(0), Slot(u64::MAX));

impl Shard {
    fn change(&mut self, name: &str, first_slot: u64, kind: Change) -> RegistryStatus {
        self.run(
            name,
            Kind::Campaign(Box::new(v1::CampaignChange {
                campaign: CAMPAIGN.0,
                first_slot,
                kind: Some(kind),
            })),
        )
        .status()
    }

    fn set_state(&mut self, name: &str, first_slot: u64, state: CampaignState) {
        let expected = results::stored(&self.memory, CAMPAIGN, name).unwrap();
        let new = Some(v1::CampaignResult { state: state.into(), ..Default::default() });
        assert_eq!(
            self.change(name, first_slot, Change::Replace(v1::ReplaceResult { expected, new })),
            RegistryStatus::Changed
        );
    }

    fn tally(&self, slots: results::Slots) -> [i64; 3] {
        let tally = results::tally(&self.memory, CAMPAIGN, slots).unwrap();
        [tally.running, tally.succeeded, tally.failed]
    }
}

#[test]
fn only_one_of_two_sessions_starts_an_attempt() {
    let mut shard = Shard::default();
    let new = Some(v1::CampaignResult { state: CampaignState::Running.into(), ..Default::default() });
    let start = Change::Replace(v1::ReplaceResult { expected: None, new });
    assert_eq!(
        [0, 1].map(|_| shard.change("a", 0, start.clone())),
        [RegistryStatus::Changed, RegistryStatus::Unchanged]
    );
    assert_eq!(shard.tally(ALL), [1, 0, 0]);
    assert_eq!(results::running(&shard.memory, CAMPAIGN, ALL, None, 9).unwrap(), ["a"]);
    assert!(results::running(&shard.memory, CAMPAIGN, ALL, Some("a"), 9).unwrap().is_empty());
}

#[test]
fn the_tallies_add_up_after_a_split_has_separated_them_from_their_results() {
    let mut shard = Shard::default();
    shard.set_state("a", 0, CampaignState::Running);
    let middle = device::slot("a").0;
    shard.set_state("a", middle, CampaignState::Failed);
    assert_eq!(
        [shard.tally((Slot(0), Slot(middle - 1))), shard.tally((Slot(middle), ALL.1))],
        [[1, 0, 0], [-1, 0, 1]]
    );
    assert_eq!(shard.tally(ALL), [0, 0, 1]);
    assert!(results::running_campaigns(&shard.memory).unwrap().is_empty());
}

#[test]
fn a_repeated_retry_leaves_alone_a_device_that_has_failed_again() {
    let mut shard = Shard::default();
    shard.set_state("a", 0, CampaignState::Failed);
    assert_eq!(
        (shard.change("a", 0, Change::Retry(1)), shard.tally(ALL)),
        (RegistryStatus::Changed, [0, 0, 0])
    );
    let expected = results::stored(&shard.memory, CAMPAIGN, "a").unwrap();
    let new =
        Some(v1::CampaignResult { state: CampaignState::Failed.into(), round: 1, ..Default::default() });
    shard.change("a", 0, Change::Replace(v1::ReplaceResult { expected, new }));
    assert_eq!(
        (shard.change("a", 0, Change::Retry(1)), shard.tally(ALL)),
        (RegistryStatus::Unchanged, [0, 0, 1])
    );
}

#[test]
fn the_results_of_a_deleted_campaign_are_removed_in_steps() {
    let mut shard = Shard::default();
    (0..600).for_each(|number| shard.set_state(&format!("box-{number}"), 0, CampaignState::Failed));
    assert_eq!(results::campaigns(&shard.memory).unwrap(), [CAMPAIGN]);
    let steps = [0; 3].map(|_| shard.change("", 0, Change::Forget(true)));
    assert_eq!(steps, [RegistryStatus::Changed, RegistryStatus::Changed, RegistryStatus::Unchanged]);
    assert!(results::campaigns(&shard.memory).unwrap().is_empty());
}

#[test]
fn a_device_counts_as_rarely_connected_from_its_second_contact() {
    let mut shard = Shard::default();
    shard.put("a", Protocol::Tr069, "secret", PutMode::Import);
    for (hours, expected) in [(1, false), (25, true), (26, false)] {
        shard.run(
            "a",
            Kind::Contact(v1::DeviceContact {
                protocol: "tr069".to_owned(),
                at_ms: hours * 3_600_000,
                online_ms: None,
            }),
        );
        assert_eq!(shard.record("a").connects_rarely, expected, "{hours}");
    }
}
