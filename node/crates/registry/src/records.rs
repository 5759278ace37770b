//! The registry's tables in a shard: their keys, and the reads that a leader needs.
//!
//! | table | rank | slot of | suffix | record |
//! | --- | --- | --- | --- | --- |
//! | `d` | 0 | the device | name | `DeviceRecord` |
//! | `h` | 0 | the device | name | `DeviceHistory` |
//! | `l` | kind of login | the login name | login name | `LoginPointer` |
//! | `t` | digest of key and value | the device | name | none; the index for selectors |
//! | `n` | 1 for an scl, else 0 | the device | name | `DeviceNotice`, until the key group has it |
//! | `p` | 0 | sclBase | name | `Preset` |
//! | `v` | 0 | sclBase | | `Presets`, with only the version |
//! | `a` | time | the first change | ID | `AuditRecord` |
//! | `b` | 0 | the shard's first slot | | `AdoptedSlots` |
//! | `c` | ID of a campaign | the device | name | `CampaignResult` |
//! | `r`, `f` | ID of a campaign | the device | name | none; the indexes of running and of failed devices |
//! | `y` | ID of a campaign | the shard's first slot | | `CampaignTally` |
//!
//! [`crate::dtls`] has the tables `s`, `o` and `e`. The records are not resources, so no request to the tree can read or change them.

use crate::{device, presets::digest, selector::STATE};
use banyan_model::{
    SubtreeRoot, TreeView,
    key::{Key, Range},
    path::Slot,
};
use banyan_proto::v1;
use prost::Message;
use std::{collections::BTreeSet, ops::ControlFlow};

pub(crate) use banyan_proto::internal::records::{encode, get, scan};

pub(crate) const DEVICES: u8 = b'd';
const HISTORIES: u8 = b'h';
const LOGINS: u8 = b'l';
pub(crate) const TERMS: u8 = b't';
const NOTICES: u8 = b'n';
const PRESETS: u8 = b'p';
const PRESETS_VERSION: u8 = b'v';
pub(crate) const AUDIT: u8 = b'a';
const ADOPTED: u8 = b'b';
pub(crate) const RESULTS: u8 = b'c';
pub(crate) const RUNNING: u8 = b'r';
pub(crate) const FAILED: u8 = b'f';
pub(crate) const TALLIES: u8 = b'y';

pub(crate) fn device_key(name: &str) -> Key {
    Key::registry(DEVICES, 0, device::slot(name), name.as_bytes())
}

pub(crate) fn history_key(name: &str) -> Key {
    Key::registry(HISTORIES, 0, device::slot(name), name.as_bytes())
}

pub(crate) fn login_key(kind: v1::LoginKind, login: &str) -> Key {
    Key::registry(LOGINS, kind as u64, device::slot(login), login.as_bytes())
}

pub(crate) fn notice_key(name: &str, is_managed: bool) -> Key {
    Key::registry(NOTICES, is_managed.into(), device::slot(name), name.as_bytes())
}

pub(crate) fn preset_key(name: &str) -> Key {
    Key::registry(PRESETS, 0, presets_slot(), name.as_bytes())
}

pub(crate) fn presets_version_key() -> Key {
    Key::registry(PRESETS_VERSION, 0, presets_slot(), &[])
}

pub(crate) fn adopted_key(first: Slot) -> Key {
    Key::registry(ADOPTED, 0, first, &[])
}

/// Returns the slot that holds the presets.
pub fn presets_slot() -> Slot {
    SubtreeRoot::SclBase.slot()
}

/// Returns the rank of the index entries for a key with a value.
pub(crate) fn term(key: &str, value: &str) -> u64 {
    digest([key, value])
}

/// Returns the ranks of a device's index entries.
pub(crate) fn terms(record: &v1::DeviceRecord) -> BTreeSet<u64> {
    if record.is_deleted {
        return BTreeSet::new();
    }
    let values = record.labels.iter().chain(&record.facts).map(|value| term(&value.key, &value.value));
    let blocked = record.is_blocked.then(|| term(STATE, "blocked"));
    values.chain([term("protocol", &record.protocol)]).chain(blocked).collect()
}

/// Returns the first records of a range.
pub(crate) fn first<M: Message + Default, V: TreeView>(
    view: &V,
    range: &Range,
    limit: usize,
) -> Result<Vec<M>, V::Error> {
    let mut found = Vec::new();
    scan(view, range, false, |_, message| {
        found.push(message);
        if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(found)
}

/// Returns the record of a device, which may be deleted.
///
/// # Errors
/// The state cannot be read.
pub fn device<V: TreeView>(view: &V, name: &str) -> Result<Option<v1::DeviceRecord>, V::Error> {
    get(view, &device_key(name))
}

/// Returns the stored history of a device.
///
/// # Errors
/// The state cannot be read.
pub fn history<V: TreeView>(view: &V, record: &v1::DeviceRecord) -> Result<v1::DeviceHistory, V::Error> {
    let stored: Option<v1::DeviceHistory> = get(view, &history_key(&record.name))?;
    let empty = v1::DeviceHistory { created_ms: record.created_ms, events: Vec::new() };
    Ok(stored.filter(|history| history.created_ms == record.created_ms).unwrap_or(empty))
}

/// Returns the pointer of a login name.
///
/// # Errors
/// The state cannot be read.
pub fn login<V: TreeView>(
    view: &V,
    kind: v1::LoginKind,
    login: &str,
) -> Result<Option<v1::LoginPointer>, V::Error> {
    get(view, &login_key(kind, login))
}

/// Returns the first notices that the key group may not have received.
///
/// # Errors
/// The state cannot be read.
pub fn notices<V: TreeView>(view: &V, limit: usize) -> Result<Vec<v1::DeviceNotice>, V::Error> {
    first(view, &Range::registry(NOTICES, None), limit)
}

/// Returns the notices about one device that the key group may not have received.
///
/// # Errors
/// The state cannot be read.
pub fn notices_of<V: TreeView>(view: &V, name: &str) -> Result<Vec<v1::DeviceNotice>, V::Error> {
    [false, true]
        .into_iter()
        .filter_map(|is_managed| get(view, &notice_key(name, is_managed)).transpose())
        .collect()
}

/// Returns all presets, or only their version if it is `known_version`.
///
/// # Errors
/// The state cannot be read.
pub fn presets<V: TreeView>(view: &V, known_version: i64) -> Result<v1::Presets, V::Error> {
    let mut presets: v1::Presets = get(view, &presets_version_key())?.unwrap_or_default();
    if presets.version != known_version {
        presets.presets = first(view, &Range::registry(PRESETS, None), usize::MAX)?;
    }
    Ok(presets)
}

/// Returns true if every scl in these slots has a record.
///
/// # Errors
/// The state cannot be read.
pub fn are_adopted<V: TreeView>(view: &V, first: Slot, last: Slot) -> Result<bool, V::Error> {
    Ok(get::<v1::AdoptedSlots, V>(view, &adopted_key(first))?.is_some_and(|slots| slots.last >= last.0))
}
