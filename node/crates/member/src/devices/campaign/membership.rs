//! Checks whether a campaign with a list of devices still has a member, which can leave the group or stop matching at any time.

use super::Driver;
use banyan_proto::v1::DeviceRecord;
use banyan_registry::{Selector, campaign::Settings, device};
use std::collections::HashSet;
use tokio::sync::OnceCell;

/// The campaign's devices during one step.
pub(super) struct Membership<'a> {
    driver: &'a Driver,
    campaign: &'a Settings,
    selector: Option<Selector>,
    /// The first check that needs the group reads it.
    group: OnceCell<Result<HashSet<String>, String>>,
}

/// The result of a check.
pub(super) enum Member {
    InGroup,
    /// The selector matches this record.
    Selected(Box<DeviceRecord>),
    /// The campaign no longer has the member for this reason.
    Excluded(&'static str),
}

impl<'a> Membership<'a> {
    pub(super) fn new(driver: &'a Driver, campaign: &'a Settings) -> Result<Membership<'a>, String> {
        let selector = campaign.conditions.as_deref().map(Selector::parse_stored).transpose()?;
        Ok(Membership { driver, campaign, selector, group: OnceCell::new() })
    }

    /// Returns true if the selector has a condition on the firmware.
    pub(super) fn selects_by_firmware(&self) -> bool {
        self.selector.as_ref().is_some_and(|selector| selector.keys().any(|key| key == "firmware"))
    }

    /// Checks the member at this address, or returns why the group or the registry cannot be read.
    pub(super) async fn check(&self, member: &str) -> Result<Member, String> {
        let Some(selector) = &self.selector else {
            let read = || async { self.driver.members(self.campaign).await.map(HashSet::from_iter) };
            let is_member = self.group.get_or_init(read).await.as_ref()?.contains(member);
            return Ok(if is_member {
                Member::InGroup
            } else {
                Member::Excluded("no longer a member of the group")
            });
        };
        let path = self.driver.shard.scl().local_path(member);
        let name = path.as_ref().and_then(device::name_at).unwrap_or_default();
        let view = self.driver.router.registry().device(name).await;
        let view = view.map_err(|error| format!("failed to read a device's record: {error}"))?;
        Ok(match view.and_then(|view| view.record) {
            Some(record) if !record.is_blocked && selector.matches_record(&record) => {
                Member::Selected(Box::new(record))
            }
            _ => Member::Excluded("blocked, or no longer selected"),
        })
    }
}
