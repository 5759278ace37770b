//! Changes that do not affect a device's access: labels, values, facts, contacts and its history.

use super::{Applied, Context, rejection, result};
use crate::{
    Protocol,
    campaign::RARE_CONTACT_MS,
    device, presets, records,
    search::CONTACT_PRECISION_MS,
    secret_values,
    values::{self, LABELS_MAX},
};
use banyan_model::{TreeView, query::DEVICE_INFO, tree::Tree};
use banyan_proto::v1::{self, RegistryStatus};

impl<V: TreeView> Context<'_, V> {
    pub(super) fn label(&mut self, name: &str, edit: v1::EditValues) -> Applied<V> {
        self.change(name, |record| {
            record.labels.retain(|label| !edit.removed.iter().any(|key| key.to_lowercase() == label.key));
            for label in edit.set {
                values::set(&mut record.labels, values::label(label)?);
            }
            check_labels(record).map(|()| None)
        })
    }

    pub(super) fn set(&mut self, name: &str, edit: v1::EditValues) -> Applied<V> {
        self.change(name, |record| {
            let is_own =
                |value: &v1::DeviceValue| value.is_secret && value.key.starts_with(secret_values::PREFIX);
            let (secrets, mut overrides): (Vec<_>, Vec<_>) = edit.set.into_iter().partition(is_own);
            record.secrets.retain(|secret| !edit.removed.contains(&secret.key));
            secret_values::set_own(record, secrets)?;
            presets::check_values(&overrides, Some(Protocol::stored(&record.protocol)))?;
            secret_values::keep_unchanged(&mut overrides, &record.overrides)?;
            record.overrides.retain(|value| !edit.removed.contains(&value.key));
            overrides.into_iter().for_each(|value| values::set(&mut record.overrides, value));
            presets::check_values(&record.overrides, None).map(|()| None)
        })
    }

    pub(super) fn report(&mut self, name: &str, report: v1::DeviceReport) -> Applied<V> {
        let now = self.now();
        let has_fleet_operations = self.has_fleet_operations;
        self.change_by_device(name, &report.protocol, |record| {
            let firmware = values::get(&record.facts, "firmware").map(str::to_owned);
            for fact in report.facts.iter().filter(|fact| values::FACTS.contains(&fact.key.as_str())) {
                values::set_reported_fact(record, values::value(&fact.key, values::printable(&fact.value)));
            }
            if has_fleet_operations {
                // Other firmware may accept the values that the earlier one has rejected.
                let is_updated = values::get(&record.facts, "firmware") != firmware.as_deref();
                record.applied.retain(|applied| {
                    !report.outdated.contains(&applied.preset) && (applied.fault.is_empty() || !is_updated)
                });
            }
            if report.is_reset {
                record.applied.clear();
            }
            if !report.applied.is_empty() {
                record.applied.retain(|applied| report.presets.contains(&applied.preset));
            }
            for new in &report.applied {
                let is_same = |known: &v1::AppliedPreset| {
                    (&known.preset, known.digest) == (&new.preset, new.digest) && known.fault.is_empty()
                };
                if !new.fault.is_empty() || !record.applied.iter().any(is_same) {
                    record.applied.retain(|known| known.preset != new.preset);
                    let fault = values::printable(&new.fault);
                    record.applied.push(v1::AppliedPreset { fault, at_ms: now, ..new.clone() });
                }
            }
            if let Some(reported) = &report.reported {
                record.reported.clone_from(&reported.values);
                if has_fleet_operations {
                    record.reported_texts.clone_from(&reported.texts);
                }
            }
            record.published = report.published.unwrap_or(record.published);
        })
    }

    pub(super) fn contact(&mut self, name: &str, contact: &v1::DeviceContact) -> Applied<V> {
        let has_fleet_operations = self.has_fleet_operations;
        self.change_by_device(name, &contact.protocol, |record| {
            if record.contact_ms == 0 || contact.at_ms - record.contact_ms >= CONTACT_PRECISION_MS {
                record.connects_rarely = has_fleet_operations
                    && record.contact_ms != 0
                    && contact.at_ms - record.contact_ms >= RARE_CONTACT_MS;
                record.contact_ms = contact.at_ms;
            }
            // The exact time tells which reports of other edges are outdated.
            if let Some(online_ms) = contact.online_ms.filter(|online_ms| *online_ms != record.online_ms) {
                (record.online_ms, record.contact_ms) = (online_ms, record.contact_ms.max(contact.at_ms));
            }
        })
    }

    /// Replaces a device's history, unless the device was deleted after the leader had read it.
    pub(super) fn store_history(&mut self, name: &str, history: &v1::DeviceHistory) -> Applied<V> {
        let is_meant =
            |record: v1::DeviceRecord| !record.is_deleted && record.created_ms == history.created_ms;
        if !self.stored(name)?.is_some_and(is_meant) {
            return Ok(result(RegistryStatus::NotFound));
        }
        self.tree.put(records::history_key(name), records::encode(history));
        Ok(result(RegistryStatus::Changed))
    }

    /// Changes the record of a device that has authenticated. One with a credential from elsewhere gets a record first.
    fn change_by_device(
        &mut self,
        name: &str,
        protocol: &str,
        edit: impl FnOnce(&mut v1::DeviceRecord),
    ) -> Applied<V> {
        let protocol: Protocol = match protocol.parse() {
            Ok(protocol) => protocol,
            Err(why) => return Ok(rejection(why)),
        };
        let before = self.stored(name)?;
        let record = match &before {
            Some(record) => Some(record.clone()),
            None if protocol.is_managed() => self.record_of_scl(name)?,
            None => Some(self.new_record(name, protocol)),
        };
        let is_meant = |record: &v1::DeviceRecord| {
            !record.is_deleted && Protocol::stored(&record.protocol).is_managed() == protocol.is_managed()
        };
        let Some(mut after) = record.filter(is_meant) else { return Ok(result(RegistryStatus::NotFound)) };
        // An scl does not tell LwM2M from OMA DM, and `device add` has a default.
        if protocol.is_managed() {
            protocol.name().clone_into(&mut after.protocol);
        }
        edit(&mut after);
        self.store(before.as_ref(), after, None)
    }

    /// Creates the record of an existing scl.
    pub(super) fn adopt(&mut self, name: &str, is_removed: bool) -> Applied<V> {
        if self.stored(name)?.is_some() {
            return Ok(result(RegistryStatus::Unchanged));
        }
        match self.record_of_scl(name)? {
            Some(record) => self.store(None, v1::DeviceRecord { is_blocked: is_removed, ..record }, None),
            None => Ok(result(RegistryStatus::NotFound)),
        }
    }

    /// Creates the record of a new scl, or removes that of a deleted one if it holds nothing from an operator.
    pub(super) fn follow_scl(&mut self, name: &str) -> Result<(), V::Error> {
        let Some(record) = self.stored(name)? else { return self.adopt(name, false).map(drop) };
        let is_disposable = Protocol::stored(&record.protocol).is_managed()
            && !device::has_credentials(&record)
            && !record.is_blocked
            && record.labels.is_empty()
            && record.overrides.is_empty()
            && record.secrets.is_empty();
        if is_disposable && self.record_of_scl(name)?.is_none() {
            self.remove(&record)?;
        }
        Ok(())
    }

    /// Returns a record with what the tree knows about an scl; `None` if there is no such managed scl.
    fn record_of_scl(&self, name: &str) -> Result<Option<v1::DeviceRecord>, V::Error> {
        let tree = Tree::new(self.tree.view(), self.place.scl);
        let path = Protocol::Tr069.path(name);
        if !path.is_sound() || path.holds_subtrees() || path.slot() != device::slot(name) {
            return Ok(None);
        }
        let Some(scl) = tree.resource(&path)? else { return Ok(None) };
        let protocol = match scl.representation.text("mgmtProtocolType") {
            Some(name) if name.contains("OMA") => Protocol::OmaDm,
            Some(_) => Protocol::Tr069,
            None => return Ok(None),
        };
        let mut record = self.new_record(name, protocol);
        if let Some(info) = tree.resource(&path.child("mgmtObjs").child(DEVICE_INFO))? {
            let facts = values::facts_of(|attribute| info.representation.text(attribute));
            facts.into_iter().for_each(|fact| values::set(&mut record.facts, fact));
            record.contact_ms = info.representation.datetime("lastModifiedTime").unwrap_or_default().0;
        }
        Ok(Some(record))
    }

    fn new_record(&self, name: &str, protocol: Protocol) -> v1::DeviceRecord {
        let protocol = protocol.name().to_owned();
        v1::DeviceRecord {
            name: name.to_owned(),
            protocol,
            created_ms: self.now(),
            ..v1::DeviceRecord::default()
        }
    }
}

pub(super) fn check_labels(record: &v1::DeviceRecord) -> Result<(), String> {
    if record.labels.len() > LABELS_MAX {
        return Err(format!("a device can have at most {LABELS_MAX} labels"));
    }
    Ok(())
}
