//! Decides whether a device gets the command of a campaign.
//!
//! A campaign orders the devices by their slots, starting at a slot that depends on the campaign. A slot is a hash, so the first
//! devices are a sample that differs between campaigns. Two positions in that order describe the whole rollout: the end of the open
//! stages, and the end of the devices whose turn has come.

use super::{Progress, Settings, elements};
use crate::{Protocol, Selector, device, presets::digest, values};
use banyan_model::{path::Slot, value::Element};
use banyan_proto::v1::{self, CampaignState};

/// Time between two contacts from which a device does not wait for its turn.
pub const RARE_CONTACT_MS: i64 = 2 * 3_600_000;

/// Tells a campaign from an earlier one with the same name.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct CampaignId(pub u64);

/// A campaign that is decided at each contact.
#[derive(Clone, Debug)]
pub struct Rollout {
    id: CampaignId,
    name: String,
    /// The operator's settings.
    pub settings: Settings,
    selector: Selector,
    has_ended: bool,
    stage_end: Option<u64>,
    turn_end: Option<u64>,
}

/// Consecutive positions in a campaign's order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Span {
    /// The position before the first; `None` for the start.
    pub after: Option<u64>,
    /// The last position; `None` if there is none.
    pub last: Option<u64>,
}

impl TryFrom<v1::Rollout> for Rollout {
    type Error = String;

    fn try_from(message: v1::Rollout) -> Result<Rollout, String> {
        let v1::Rollout { name, created_ms, settings, has_ended, stage_end, turn_end } = message;
        let element = |setting: v1::CampaignSetting| elements::element((&setting.name, setting.text));
        let settings = Settings::read(&settings.into_iter().map(element).collect::<Vec<_>>())?;
        let conditions = settings.conditions.as_deref().ok_or("where: cannot be replaced by a group")?;
        let selector = Selector::parse_stored(conditions)?;
        let id = CampaignId::new(&name, created_ms);
        Ok(Rollout { id, name, settings, selector, has_ended, stage_end, turn_end })
    }
}

impl CampaignId {
    /// Returns the ID of the campaign with this name and creationTime.
    pub fn new(name: &str, created_ms: i64) -> CampaignId {
        CampaignId(digest([name, &created_ms.to_string()]))
    }
}

impl Rollout {
    /// Returns the message for a campaign with these elements.
    pub fn message(name: &str, created_ms: i64, elements: &[Element], progress: &Progress) -> v1::Rollout {
        let setting = |element: &Element| v1::CampaignSetting {
            name: element.name.clone(),
            text: element.text.clone(),
        };
        v1::Rollout {
            name: name.to_owned(),
            created_ms,
            settings: elements.iter().map(setting).collect(),
            has_ended: progress.stages.end.is_some(),
            stage_end: progress.stage_end,
            turn_end: progress.turn_end,
        }
    }

    /// Returns the campaign's ID.
    pub fn id(&self) -> CampaignId {
        self.id
    }

    /// Returns the campaign's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the position of a device.
    pub fn position(&self, device: &str) -> u64 {
        device::slot(device).0.wrapping_sub(self.id.0)
    }

    /// Returns the first and last slots of the one or two ranges that have these positions, in the campaign's order.
    pub fn slots(&self, Span { after, last }: Span) -> Vec<(Slot, Slot)> {
        let Some(last) = last.filter(|_| after < last) else { return Vec::new() };
        let [first, last] =
            [after.map_or(0, |after| after + 1), last].map(|at| Slot(at.wrapping_add(self.id.0)));
        if first <= last { vec![(first, last)] } else { vec![(first, Slot(u64::MAX)), (Slot(0), last)] }
    }

    /// Returns a device's state; `None` if the campaign does not concern the device. `stored` is its own result.
    pub fn state(
        &self,
        record: &v1::DeviceRecord,
        stored: Option<v1::CampaignResult>,
    ) -> Option<v1::CampaignResult> {
        let mut result = stored
            .unwrap_or_else(|| v1::CampaignResult { campaign: self.name.clone(), ..Default::default() });
        if result.state() != CampaignState::Pending {
            return Some(result);
        }
        if self.is_up_to_date(record) {
            result.set_state(CampaignState::UpToDate);
        }
        self.selects(record).then_some(result)
    }

    fn selects(&self, record: &v1::DeviceRecord) -> bool {
        Protocol::stored(&record.protocol).is_managed()
            && !record.is_blocked
            && self.selector.matches_record(record)
    }

    /// Returns true if a device has reported the target version.
    pub fn is_up_to_date(&self, record: &v1::DeviceRecord) -> bool {
        let is_reported = record.imported_facts & values::fact_bit("firmware") == 0;
        let version = self.settings.version.as_deref();
        is_reported && version.is_some() && values::get(&record.facts, "firmware") == version
    }

    /// Returns true if the campaign and the device allow that a command is sent now.
    pub fn may_send(&self, record: &v1::DeviceRecord, now_ms: i64) -> bool {
        !self.has_ended
            && self.settings.allows_sending(now_ms)
            && self.selects(record)
            && !self.is_up_to_date(record)
    }

    /// Returns true if a pending device gets the command in its current session. A device waits for its turn only if the campaign can
    /// reach it soon afterward.
    pub fn is_due(&self, record: &v1::DeviceRecord, can_be_woken: bool, now_ms: i64) -> bool {
        let position = Some(self.position(&record.name));
        let connects_rarely =
            record.connects_rarely || record.contact_ms != 0 && now_ms - record.contact_ms >= RARE_CONTACT_MS;
        self.may_send(record, now_ms)
            && position <= self.stage_end
            && (position <= self.turn_end || !can_be_woken || connects_rarely)
    }
}
