//! Searches for devices and audit records in all shards. A shard that does not respond is an error, never a shorter list.

use super::{Query, Registry, RegistryError, Response, changes::find_preset, unexpected};
use crate::RequestError;
use banyan_model::path::Slot;
use banyan_proto::v1::{self, keys_answer, keys_question};
use banyan_registry::{Protocol, Selector, audit};
use data_encoding::BASE64URL_NOPAD;
use futures_util::{StreamExt, TryStreamExt, future::try_join, stream};
use prost::Message;
use std::{cmp::Reverse, collections::BTreeMap};

/// Maximum number of shards that one search reads concurrently.
pub(super) const SHARDS_MAX: usize = 16;
/// Number of devices that the status of a preset names.
const REJECTIONS_SHOWN: usize = 10;

/// The devices to find.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Search {
    /// The conditions of a [`Selector`].
    pub conditions: Vec<String>,
    /// If set, selects devices that were last seen at least this long ago.
    pub inactive_ms: Option<u64>,
}

/// The result of a search.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct DeviceList {
    /// The devices, in the order of their slots.
    pub devices: Vec<v1::DeviceView>,
    /// The number of devices for each value of each key, the most frequent first.
    pub counts: Vec<v1::DeviceCount>,
    /// The cursor for the next page, if there may be one.
    pub next: Option<String>,
    /// True if a shard's leader is new, so that devices may be online although they are shown as offline.
    pub is_incomplete: bool,
}

/// The audit records to find.
pub type AuditFilter = v1::AuditSearch;

impl Search {
    /// Returns the search for the devices that meet these conditions.
    pub fn new(conditions: Vec<String>) -> Search {
        Search { conditions, inactive_ms: None }
    }

    /// Like [`Search::new`], for only the devices that can execute a command.
    pub fn for_campaign(conditions: &[String]) -> Search {
        let unmanaged = Protocol::ALL.into_iter().filter(|protocol| !protocol.is_managed());
        let usable =
            unmanaged.map(|protocol| format!("protocol!={protocol}")).chain(["state!=blocked".to_owned()]);
        Search::new(conditions.iter().cloned().chain(usable).collect())
    }

    fn message(&self) -> Result<v1::DeviceSearch, RegistryError> {
        Selector::parse(&self.conditions).map_err(RegistryError::Rejected)?;
        let Search { conditions, inactive_ms } = self.clone();
        Ok(v1::DeviceSearch { conditions, inactive_ms, last_slot: u64::MAX, ..v1::DeviceSearch::default() })
    }
}

impl Registry {
    /// Returns at most `limit` devices, from the start or after a cursor.
    ///
    /// # Errors
    /// [`RegistryError`].
    pub async fn list(
        &self,
        search: &Search,
        after: Option<&str>,
        limit: usize,
    ) -> Result<DeviceList, RegistryError> {
        self.list_until(search, position(after)?, Slot(u64::MAX), limit).await
    }

    pub(super) async fn list_until(
        &self,
        search: &Search,
        start: v1::DevicePosition,
        end: Slot,
        limit: usize,
    ) -> Result<DeviceList, RegistryError> {
        self.check_in_use()?;
        let message = v1::DeviceSearch { last_slot: end.0, ..search.message()? };
        let mut list = DeviceList::default();
        let mut next = Some(start);
        while let Some(from) = next.take_if(|from| from.slot <= end.0 && list.devices.len() < limit) {
            let limit = u32::try_from(limit - list.devices.len()).unwrap_or(u32::MAX);
            let page = self.page(v1::DeviceSearch { limit, ..message.clone() }, from).await?;
            list.devices.extend(page.devices);
            list.is_incomplete |= page.is_incomplete;
            next = page.next;
        }
        list.next = next.map(|next| BASE64URL_NOPAD.encode(&next.encode_to_vec()));
        Ok(list)
    }

    /// Counts the devices, from the start or after a cursor, by their values of each of these keys.
    ///
    /// # Errors
    /// [`RegistryError`].
    pub async fn count(
        &self,
        search: &Search,
        after: Option<&str>,
        keys: &[String],
    ) -> Result<DeviceList, RegistryError> {
        self.count_until(search, position(after)?, Slot(u64::MAX), keys).await
    }

    pub(super) async fn count_until(
        &self,
        search: &Search,
        start: v1::DevicePosition,
        end: Slot,
        keys: &[String],
    ) -> Result<DeviceList, RegistryError> {
        self.check_in_use()?;
        let key = |key: &String| {
            Selector::key(key).map_err(|why| RegistryError::Rejected(format!("{key:?}: {why}")))
        };
        let message = v1::DeviceSearch {
            count_by: keys.iter().map(key).collect::<Result<_, _>>()?,
            ..search.message()?
        };
        let count = |(first, last): (Slot, Slot)| {
            let last = last.min(end);
            let message = v1::DeviceSearch { last_slot: last.0, ..message.clone() };
            let first = v1::DevicePosition { slot: first.0, name: String::new() };
            let mut next = Some(if first.slot > start.slot { first } else { start.clone() });
            async move {
                let mut pages = Vec::new();
                while let Some(from) = next.take().filter(|from| from.slot <= last.0) {
                    let mut page = self.page(message.clone(), from).await?;
                    next = page.next.take();
                    pages.push(page);
                }
                Ok::<_, RequestError>(pages)
            }
        };
        let pages: Vec<_> =
            stream::iter(self.ranges()).map(count).buffer_unordered(SHARDS_MAX).try_collect().await?;
        let mut list = DeviceList::default();
        let mut sums: BTreeMap<(String, String), u64> = BTreeMap::new();
        for page in pages.into_iter().flatten() {
            list.is_incomplete |= page.is_incomplete;
            for v1::DeviceCount { key, value, count } in page.counts {
                *sums.entry((key, value)).or_default() += count;
            }
        }
        list.counts =
            sums.into_iter().map(|((key, value), count)| v1::DeviceCount { key, value, count }).collect();
        list.counts
            .sort_by_key(|one| (message.count_by.iter().position(|key| *key == one.key), Reverse(one.count)));
        Ok(list)
    }

    /// Returns the number of devices, from the start or after a cursor.
    ///
    /// # Errors
    /// [`RegistryError`].
    pub async fn total(&self, search: &Search, after: Option<&str>) -> Result<u64, RegistryError> {
        Ok(self
            .count(search, after, &["protocol".to_owned()])
            .await?
            .counts
            .iter()
            .map(|one| one.count)
            .sum())
    }

    /// Returns a preset, with the number of its devices in each state and some that have rejected it.
    ///
    /// # Errors
    /// [`RegistryError`].
    pub async fn preset_status(&self, name: &str) -> Result<(v1::Preset, DeviceList), RegistryError> {
        let preset = find_preset(self, name).await?;
        let preset = preset.ok_or_else(|| RegistryError::NotFound(format!("preset {name}")))?;
        let key = banyan_registry::search::preset_key(name);
        let mut search = Search::new(preset.conditions.clone());
        let mut status = self.count(&search, None, std::slice::from_ref(&key)).await?;
        if status.counts.iter().any(|count| count.value == "rejected") {
            search.conditions.push(format!("{key}=rejected"));
            status.devices = self.list(&search, None, REJECTIONS_SHOWN).await?.devices;
        }
        Ok((preset, status))
    }

    async fn page(
        &self,
        search: v1::DeviceSearch,
        from: v1::DevicePosition,
    ) -> Result<v1::DevicePage, RequestError> {
        let search = v1::DeviceSearch { from: from.name, ..search };
        match self.query(Slot(from.slot), Query::Search(search)).await? {
            Some(Response::Devices(page)) => Ok(page),
            _ => Err(unexpected()),
        }
    }

    /// Returns about `limit` changes, newest first, and the `until_ms` of the next page if there may be one.
    ///
    /// # Errors
    /// [`RegistryError`].
    pub async fn audit(
        &self,
        mut filter: AuditFilter,
    ) -> Result<(Vec<v1::AuditRecord>, Option<i64>), RegistryError> {
        self.check_in_use()?;
        if !filter.device.is_empty() {
            filter.campaigns = self.campaigns_of(&filter.device).await?;
        }
        let mut changes = Vec::new();
        loop {
            let shards = stream::iter(self.ranges()).map(|range| self.audit_pages(&filter, range));
            let shards = shards.buffer_unordered(SHARDS_MAX).try_concat();
            let (mut pages, of_keys) = try_join(shards, self.audit_page_of_keys(&filter)).await?;
            pages.push(of_keys);
            filter.until_ms = audit::merge(&mut changes, pages, filter.limit as usize);
            let is_done = filter.until_ms <= filter.since_ms;
            if is_done || changes.len() >= filter.limit as usize {
                return Ok((changes, (!is_done).then_some(filter.until_ms)));
            }
        }
    }

    /// Returns a page from each shard that has some of these slots now.
    async fn audit_pages(
        &self,
        filter: &AuditFilter,
        (first, last): (Slot, Slot),
    ) -> Result<Vec<v1::AuditPage>, RequestError> {
        let mut pages = Vec::new();
        let mut next = Some(first.0);
        while let Some(slot) = next.filter(|slot| *slot <= last.0) {
            let Some(Response::Audit(page)) = self.query(Slot(slot), Query::Audit(filter.clone())).await?
            else {
                return Err(unexpected());
            };
            next = page.last_slot.checked_add(1);
            pages.push(page);
        }
        Ok(pages)
    }

    async fn audit_page_of_keys(&self, filter: &AuditFilter) -> Result<v1::AuditPage, RequestError> {
        let search = keys_question::Kind::SearchAudit(filter.clone());
        match self.client.operate_keys(search, self.deadline()).await?.kind {
            Some(keys_answer::Kind::AuditPage(page)) => Ok(page),
            _ => Err(unexpected()),
        }
    }

    /// Returns the first and the last slot of each shard.
    pub(super) fn ranges(&self) -> Vec<(Slot, Slot)> {
        let map = self.client.state().map();
        map.iter().flat_map(|map| &map.shards.shards).map(|shard| (shard.first, shard.last)).collect()
    }
}

fn position(cursor: Option<&str>) -> Result<v1::DevicePosition, RegistryError> {
    let bytes = BASE64URL_NOPAD.decode(cursor.unwrap_or_default().as_bytes()).ok();
    let position = bytes.and_then(|bytes| v1::DevicePosition::decode(bytes.as_slice()).ok());
    position.ok_or_else(|| RegistryError::Rejected("after: not a cursor from an earlier search".to_owned()))
}
