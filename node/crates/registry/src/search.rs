//! Finds the devices of a shard that match a selector, in the order of their slots and names.
//!
//! All conditions of the form `KEY=VALUE` are looked up in the index together: each list skips ahead to the next device of
//! the others, so the cost follows the shortest list. A selector without such a condition reads every record.

use crate::{
    Selector,
    campaign::{self, Rollout},
    device,
    history::{self, EventKind, PROBLEM},
    presets::{self, Presets},
    records::{self, DEVICES, TERMS},
    selector::{PRESET, STATE, stored_value},
};
use banyan_model::{
    TreeView,
    key::{Key, Range},
    path::Slot,
};
use banyan_proto::v1;
use std::{borrow::Cow, collections::VecDeque, ops::ControlFlow};

/// Age at which a stored contact time is replaced, so that it is never more than an hour behind.
pub const CONTACT_PRECISION_MS: i64 = 55 * 60_000;
/// Number of candidates in one step. No log entry is applied during a step.
const STEP: usize = 256;
/// Number of index entries that are read together.
const READ_AHEAD: usize = 32;

/// A place in the order of devices.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Position {
    slot: Slot,
    name: String,
}

impl Position {
    /// Returns the position of a name in a slot.
    pub fn new(slot: Slot, name: String) -> Position {
        Position { slot, name }
    }

    /// Returns the position that follows a device.
    pub fn after(name: &str) -> Position {
        Position { slot: device::slot(name), name: format!("{name}\0") }
    }

    /// Returns the slot.
    pub fn slot(&self) -> Slot {
        self.slot
    }

    fn range(&self, table: u8, rank: u64) -> Range {
        let from = Key::registry(table, rank, self.slot, self.name.as_bytes()).bytes;
        Range { from, ..Range::registry(table, Some(rank)) }
    }
}

impl From<Position> for v1::DevicePosition {
    fn from(Position { slot, name }: Position) -> v1::DevicePosition {
        v1::DevicePosition { slot: slot.0, name }
    }
}

/// Returns the next records that may match, and the position of the next step; `None` at the end of the shard. `campaigns` are
/// those that the selector names.
///
/// # Errors
/// The state cannot be read.
pub fn step<V: TreeView>(
    view: &V,
    selector: &Selector,
    campaigns: &[Rollout],
    from: Position,
) -> Result<(Vec<v1::DeviceRecord>, Option<Position>), V::Error> {
    if let Some((_, name)) = selector.equalities().find(|(key, _)| *key == "name") {
        let is_ahead = Position::new(device::slot(name), name.to_owned()) >= from;
        return Ok((records::device(view, name)?.into_iter().filter(|_| is_ahead).collect(), None));
    }
    let list = |(key, value): (&str, &str)| {
        let (table, rank) = match key.strip_prefix(campaign::KEY_PREFIX) {
            Some(name) => (
                campaign::results::index_of(campaign::parse_state(value).ok()?)?,
                campaigns.iter().find(|rollout| rollout.name() == name)?.id().0,
            ),
            None if key.contains(':') || key == STATE && value != "blocked" => return None,
            None => (TERMS, records::term(key, value)),
        };
        Some(IndexList { table, rank, ahead: VecDeque::new(), is_done: false })
    };
    let mut lists: Vec<IndexList> = selector.equalities().filter_map(list).collect();
    if lists.is_empty() {
        let found: Vec<v1::DeviceRecord> = records::first(view, &from.range(DEVICES, 0), STEP)?;
        let next = found.last().filter(|_| found.len() == STEP).map(|last| Position::after(&last.name));
        return Ok((found, next));
    }
    let mut found = Vec::new();
    let mut candidate = from;
    for _ in 0..STEP {
        let mut is_in_all = true;
        for (at, list) in lists.iter_mut().enumerate() {
            let Some(next) = list.seek(view, &candidate)? else { return Ok((found, None)) };
            if *next != candidate {
                is_in_all = at == 0;
                candidate = next.clone();
            }
        }
        if is_in_all {
            found.extend(records::device(view, &candidate.name)?);
            candidate.name.push('\0');
        }
    }
    Ok((found, Some(candidate)))
}

/// The devices that have one value.
struct IndexList {
    table: u8,
    rank: u64,
    ahead: VecDeque<Position>,
    is_done: bool,
}

impl IndexList {
    /// Returns the first device at or after a position.
    fn seek<V: TreeView>(&mut self, view: &V, from: &Position) -> Result<Option<&Position>, V::Error> {
        while self.ahead.front().is_some_and(|next| next < from) {
            self.ahead.pop_front();
        }
        if self.ahead.is_empty() && !self.is_done {
            let mut result = Ok(());
            view.scan(&from.range(self.table, self.rank), false, &mut |key, _| {
                let position = Key::registry_parts(key).and_then(|(_, slot, name)| {
                    Some(Position::new(slot, str::from_utf8(name).ok()?.to_owned()))
                });
                match position {
                    Some(position) => self.ahead.push_back(position),
                    None => result = Err(view.corrupt(key)),
                }
                if self.ahead.len() < READ_AHEAD { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            result?;
            self.is_done = self.ahead.len() < READ_AHEAD;
        }
        Ok(self.ahead.front())
    }
}

/// A device with what its shard's leader knows about it.
pub struct Subject<'a> {
    /// The stored record.
    pub record: &'a v1::DeviceRecord,
    /// True if the device is connected, or has had a session recently.
    pub is_online: bool,
    /// The time of the last contact; 0 if there was none.
    pub contact_ms: i64,
    /// All presets.
    pub presets: &'a Presets,
    /// The device's history, if it is needed.
    pub history: &'a [v1::DeviceEvent],
    /// The device's state in the campaigns that are needed.
    pub campaigns: &'a [v1::CampaignResult],
    /// The current time.
    pub now_ms: i64,
}

impl<'a> Subject<'a> {
    /// Returns true if the device matches a selector and, if `inactive_since_ms` is given, was last seen before then.
    pub fn matches(&self, selector: &Selector, inactive_since_ms: Option<i64>) -> bool {
        let is_inactive = |since| self.contact_ms != 0 && self.contact_ms <= since;
        !self.record.is_deleted
            && inactive_since_ms.is_none_or(is_inactive)
            && selector.matches(|key| self.value(key))
    }

    /// Returns the value of a selector's key; empty if the device has none.
    pub fn value(&self, key: &str) -> Cow<'a, str> {
        let value = match key.strip_prefix(PRESET) {
            Some(preset) => {
                let desired = self.presets.desired(self.record);
                desired
                    .iter()
                    .find(|source| source.preset == preset)
                    .map(|source| presets::state_name(source.state()))
            }
            None if let Some(name) = key.strip_prefix(campaign::KEY_PREFIX) => {
                let result = self.campaigns.iter().find(|result| result.campaign == name);
                result.map(|result| campaign::state_name(result.state()))
            }
            None if key == PROBLEM => history::problem(self.history, self.contact_ms, self.now_ms)
                .map(|event| EventKind::of(event).name()),
            None if key == STATE => Some(state(self.record, self.is_online, self.contact_ms)),
            None => stored_value(self.record, key),
        };
        value.unwrap_or_default().into()
    }

    /// Returns the device as a response shows it.
    pub fn view(&self) -> v1::DeviceView {
        let mut record = self.record.clone();
        for secret in [
            &mut record.current,
            &mut record.next,
            &mut record.factory,
            &mut record.enrollment,
            &mut record.bootstrap,
        ]
        .into_iter()
        .flatten()
        {
            *secret = v1::SealedSecret::default();
        }
        record.overrides.iter_mut().chain(&mut record.secrets).for_each(|value| value.sealed = None);
        record.imported.clear();
        let desired = self.presets.desired(self.record);
        v1::DeviceView {
            record: Some(record),
            is_online: self.is_online,
            contact_ms: self.contact_ms,
            desired,
            history: self.history.to_vec(),
            campaigns: self.campaigns.to_vec(),
        }
    }
}

/// Returns true if the value of a key depends on the presets.
pub fn needs_presets(key: &str) -> bool {
    key.starts_with(PRESET)
}

/// Returns the key under which a search finds the status of a preset.
pub fn preset_key(preset: &str) -> String {
    format!("{PRESET}{preset}")
}

pub(crate) fn state(record: &v1::DeviceRecord, is_online: bool, contact_ms: i64) -> &'static str {
    match (record.is_blocked, is_online, contact_ms) {
        (true, ..) => "blocked",
        (_, true, _) => "online",
        (.., 0) => "never-seen",
        _ => "offline",
    }
}
