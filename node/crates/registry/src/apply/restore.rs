//! Brings back the record of a deleted device from a backup (docs/decisions/0135).

use super::{Applied, Context, closing, is, rejection, result};
use crate::{Protocol, device, records, values};
use banyan_model::TreeView;
use banyan_proto::v1::{self, DeviceRecord, LoginKind, RegistryStatus};

impl<V: TreeView> Context<'_, V> {
    /// Changes nothing if the device was not deleted since, because its credentials may have been revoked on purpose.
    pub(super) fn restore(&mut self, name: &str, earlier: DeviceRecord) -> Applied<V> {
        let before = self.stored(name)?;
        let added = before.as_ref().filter(|record| !record.is_deleted);
        let life = |record: &DeviceRecord| (record.created_ms, record.deleted_ms);
        if added.is_some_and(|added| life(added) == life(&earlier)) {
            return Ok(result(RegistryStatus::Unchanged));
        }
        if let Some(added) = added.filter(|added| device::path(added) != device::path(&earlier)) {
            return Ok(rejection(format!("another device with this name uses {}", added.protocol)));
        }
        if earlier.current.is_some()
            && let Some(holder) = records::login(self.tree.view(), LoginKind::User, name)?
        {
            return Ok(v1::RegistryResult { holder: Some(holder), ..result(RegistryStatus::Taken) });
        }
        let version = before.as_ref().map_or(0, |before| before.version);
        let mut after = DeviceRecord { name: name.to_owned(), version, ..earlier };
        let reason = added.map_or("", |added| merge(&mut after, added.clone())).to_owned();
        let notice = v1::DeviceNotice { accepts: !after.is_blocked, ..closing() };
        Ok(v1::RegistryResult { reason, ..self.store(before.as_ref(), after, Some(notice))? })
    }
}

/// Adds what was set since the device was added again. Returns a note for the operator.
fn merge(record: &mut DeviceRecord, added: DeviceRecord) -> &'static str {
    if device::has_credentials(&added) {
        record.protocol = added.protocol;
        record.enrollment = None;
        // The earlier bootstrap key would fetch the secret with which the device was added again.
        record.bootstrap = added.bootstrap;
        record.logins.iter_mut().for_each(|logins| logins.bootstrap.clear());
    }
    record.is_blocked |= added.is_blocked;
    record.contact_ms = record.contact_ms.max(added.contact_ms);
    (record.published, record.applied) = (added.published, added.applied);
    record.reported_texts.retain(|key| values::get(&added.reported, key).is_none());
    record.reported_texts.extend(added.reported_texts);
    added.facts.iter().for_each(|fact| record.imported_facts &= !values::fact_bit(&fact.key));
    record.imported_facts |= added.imported_facts;
    for (all, newer) in [
        (&mut record.labels, added.labels),
        (&mut record.facts, added.facts),
        (&mut record.overrides, added.overrides),
        (&mut record.secrets, added.secrets),
        (&mut record.reported, added.reported),
    ] {
        newer.into_iter().for_each(|value| values::set(all, value));
    }
    if let Some(v1::DeviceLogins { user, certificate, token, bootstrap, .. }) = added.logins {
        let logins = record.logins.get_or_insert_default();
        for (login, newer) in [
            (&mut logins.user, user),
            (&mut logins.certificate, certificate),
            (&mut logins.token, token),
            (&mut logins.bootstrap, bootstrap),
        ] {
            if !newer.is_empty() {
                *login = newer;
            }
        }
    }
    let Some(secret) = added.current else { return "" };
    if is(record.current.as_ref(), &secret.digest) && added.next.is_none() {
        return "";
    }
    // A record has room for two secrets, and the server chooses a DTLS key before the device has authenticated.
    if record.current.is_none() || added.next.is_some() || Protocol::stored(&record.protocol).uses_key() {
        (record.current, record.next, record.factory) = (Some(secret), added.next, added.factory);
        (record.sends_next, record.imported) = (added.sends_next, added.imported);
        return "the device keeps the secret with which it was added again";
    }
    (record.next, record.sends_next) = (Some(secret), false);
    "the earlier secret is valid until the device uses the one with which it was added again"
}
