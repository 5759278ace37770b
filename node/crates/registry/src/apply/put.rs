//! Adds a device with its scl, and claims its login names.

use super::{
    Applied, Context,
    access::{UNUSED_SECRET, replace_secret},
    bootstrap::{check_bootstrap_key, set_bootstrap_key},
    enroll::enroll,
    is, rejection, result, sealed,
};
use crate::{Protocol, device, records, secret_values, values};
use banyan_model::{TreeView, announce::scl_path, key::Key};
use banyan_proto::v1::{self, LoginKind, PutMode, RegistryStatus};

impl<V: TreeView> Context<'_, V> {
    pub(super) fn put(&mut self, name: &str, put: v1::PutDevice) -> Applied<V> {
        // A device's name is also one of its user names.
        if (put.secret.is_some() || put.bootstrap.is_some())
            && let Some(holder) = records::login(self.tree.view(), LoginKind::User, name)?
        {
            return Ok(v1::RegistryResult { holder: Some(holder), ..result(RegistryStatus::Taken) });
        }
        let before = self.stored(name)?;
        let existing = before.as_ref().filter(|record| !record.is_deleted);
        let mut after = existing.cloned().unwrap_or_else(|| v1::DeviceRecord {
            name: name.to_owned(),
            created_ms: self.now(),
            version: before.as_ref().map_or(0, |deleted| deleted.version),
            ..v1::DeviceRecord::default()
        });
        let needs_scl = put.needs_scl && !self.tree.view().has(&Key::resource(&scl_path(name)))?;
        let created_scl = put.created_scl || needs_scl;
        let is_new = existing.is_none() || created_scl;
        let imported_facts = put.facts.clone();
        let mut notice = match update(&mut after, put, is_new, self.has_fleet_operations) {
            Ok(notice) => notice,
            Err(why) => return Ok(rejection(why)),
        };
        if needs_scl && let Err(why) = self.create_scl(&after)? {
            return Ok(rejection(format!("cannot create the scl: {why}")));
        }
        if let Some(before) = before.as_ref().filter(|before| device::path(before) == device::path(&after)) {
            after.deleted_ms = before.deleted_ms;
        }
        notice.accepts |= before.as_ref().is_some_and(|record| record.is_deleted);
        let had_credentials = existing.is_some_and(device::has_credentials);
        notice.closes &= had_credentials;
        let is_added = is_new || !had_credentials && device::has_credentials(&after);
        let notice = (notice != v1::DeviceNotice::default()).then_some(notice);
        let reason = ignored_facts(&after, &imported_facts);
        let mut result = self.store(before.as_ref(), after, notice)?;
        if is_added {
            result.set_status(RegistryStatus::Created);
        }
        Ok(v1::RegistryResult { created_scl, reason, ..result })
    }

    fn create_scl(&mut self, record: &v1::DeviceRecord) -> Result<Result<(), String>, V::Error> {
        let Some(scls) = &mut self.scls else { return Ok(Err("the batch has no valid template".to_owned())) };
        let own = device::scl_of(Protocol::stored(&record.protocol));
        let created = scls.create(&mut self.tree, &scl_path(&record.name), &own)?;
        Ok(created.map_err(|rejection| rejection.info))
    }

    /// Points a login name to a device, unless it belongs to another one.
    pub(super) fn claim(&mut self, login: &str, claim: v1::ClaimLogin) -> Applied<V> {
        let key = records::login_key(claim.kind(), login);
        let is_user = claim.kind() == LoginKind::User;
        let has_password = |record: v1::DeviceRecord| record.current.is_some() || record.next.is_some();
        if is_user && login != claim.device && self.stored(login)?.is_some_and(has_password) {
            return Ok(rejection(format!("the user is the name of the device {login}")));
        }
        match records::get::<v1::LoginPointer, _>(self.tree.view(), &key)? {
            Some(holder) if holder.device == claim.device => return Ok(result(RegistryStatus::Unchanged)),
            Some(holder) if holder.device != claim.replaces => {
                return Ok(v1::RegistryResult { holder: Some(holder), ..result(RegistryStatus::Taken) });
            }
            _ if is_user && login == claim.device => self.tree.delete(key),
            _ => {
                let pointer = v1::LoginPointer { device: claim.device, at_ms: self.now() };
                self.tree.put(key, records::encode(&pointer));
            }
        }
        Ok(result(RegistryStatus::Changed))
    }
}

/// Changes a record as the operation asks, and returns what the key group must learn.
fn update(
    record: &mut v1::DeviceRecord,
    put: v1::PutDevice,
    is_new: bool,
    has_fleet_operations: bool,
) -> Result<v1::DeviceNotice, String> {
    let mode = put.mode();
    let removed_logins: Vec<LoginKind> = put.removed_logins().collect();
    let protocol = protocol(record, &put.protocol, mode)?;
    protocol.name().clone_into(&mut record.protocol);
    for label in put.labels {
        values::set(&mut record.labels, values::label(label)?);
    }
    super::details::check_labels(record)?;
    for fact in put.facts.into_iter().filter(|fact| values::FACTS.contains(&fact.key.as_str())) {
        import_fact(record, values::value(fact.key, values::printable(&fact.value)), has_fleet_operations);
    }
    secret_values::set_own(record, put.secrets)?;
    let mut notice = v1::DeviceNotice::default();
    if let Some(common) = sealed(put.enrollment)? {
        notice = enroll(record, common, sealed(put.secret)?, mode)?;
    } else if let Some(secret) = sealed(put.secret)? {
        let was_blocked = record.is_blocked;
        if has_fleet_operations && mode == PutMode::ImportRotating && !is_in_use(record, &secret) {
            // The file's secret is wanted even if an earlier import had it, and a rotation has replaced it since.
            record.imported.clear();
        }
        notice = add_secret(record, secret, mode, is_new, put.bootstrap.is_some())?;
        if put.keeps_block && was_blocked {
            (record.is_blocked, notice.accepts) = (true, false);
        }
    }
    if let Some(key) = put.bootstrap {
        notice.closes |= set_bootstrap_key(record, key, mode)?;
    }
    notice.closes |= set_logins(record, put.logins.unwrap_or_default(), mode)?;
    notice.closes |= remove_logins(record, &removed_logins)?;
    check_bootstrap_key(record)?;
    Ok(notice)
}

/// Sets a fact, unless the device has reported it.
fn import_fact(record: &mut v1::DeviceRecord, fact: v1::DeviceValue, has_fleet_operations: bool) {
    let bit = values::fact_bit(&fact.key);
    // Release 0.4.0 did not record which facts were imported. An application reports its facts only on `reported`.
    let has_had_session = record.contact_ms != 0 && Protocol::stored(&record.protocol).is_managed();
    let is_unreported = !has_had_session && record.reported.is_empty();
    let is_replaceable = has_fleet_operations && (is_unreported || record.imported_facts & bit != 0);
    if values::get(&record.facts, &fact.key).is_none_or(|known| is_replaceable && known != fact.value) {
        record.imported_facts |= if has_fleet_operations { bit } else { 0 };
        values::set(&mut record.facts, fact);
    }
}

/// Returns the facts that a record keeps although the import has others, as `KEY=VALUE` words.
fn ignored_facts(record: &v1::DeviceRecord, imported: &[v1::DeviceValue]) -> String {
    let is_kept = |known: &&v1::DeviceValue| {
        values::get(imported, &known.key).is_some_and(|text| values::printable(text) != known.value)
    };
    values::words(&record.facts.iter().filter(is_kept).cloned().collect::<Vec<_>>())
}

fn is_in_use(record: &v1::DeviceRecord, secret: &v1::SealedSecret) -> bool {
    is(record.current.as_ref(), &secret.digest) || is(record.next.as_ref(), &secret.digest)
}

/// Removes a certificate or a token. Returns true if the device had one.
fn remove_logins(record: &mut v1::DeviceRecord, kinds: &[LoginKind]) -> Result<bool, String> {
    let Some(logins) = &mut record.logins else { return Ok(false) };
    let before = logins.clone();
    for (kind, login) in
        [(LoginKind::Certificate, &mut logins.certificate), (LoginKind::Token, &mut logins.token)]
    {
        if kinds.contains(&kind) {
            login.clear();
        }
    }
    let has_changed = *logins != before;
    if has_changed && !device::has_credentials(record) {
        return Err("the device would have no credential left; give it another one, or block it".to_owned());
    }
    Ok(has_changed)
}

fn protocol(record: &v1::DeviceRecord, wanted: &str, mode: PutMode) -> Result<Protocol, String> {
    let known = (!record.protocol.is_empty()).then(|| Protocol::stored(&record.protocol));
    if known.is_none() {
        device::check_name(&record.name)?;
    }
    let protocol = match (wanted, known) {
        ("", Some(known)) => known,
        ("", None) if mode == PutMode::Add => Protocol::Tr069,
        ("", None) => return Err("the protocol is missing".to_owned()),
        _ => wanted.parse()?,
    };
    match known {
        Some(known) if known.is_managed() != protocol.is_managed() => {
            Err(format!("a device with this name uses {known}; delete it before it can use {protocol}"))
        }
        _ => Ok(protocol),
    }
}

fn add_secret(
    record: &mut v1::DeviceRecord,
    secret: v1::SealedSecret,
    mode: PutMode,
    is_new: bool,
    adds_bootstrap_key: bool,
) -> Result<v1::DeviceNotice, String> {
    let mut notice = v1::DeviceNotice::default();
    let is_import = mode != PutMode::Add;
    if is_in_use(record, &secret) || is_import && record.imported == secret.digest {
        return Ok(notice);
    }
    let protocol = Protocol::stored(&record.protocol);
    let has_secret = record.current.is_some() || record.next.is_some();
    if has_secret && mode == PutMode::Import {
        return Err("the device already has another secret; to replace it, import with --rotate".to_owned());
    }
    if is_import {
        record.imported = secret.digest.clone();
    }
    record.enrollment = None;
    notice.closes = true;
    notice.accepts = !is_import;
    // A managed device without a secret here may have one from before the registry, which stays valid like any other.
    let may_use_another = has_secret || !is_import && !is_new && protocol.is_managed();
    if !is_import && record.is_blocked {
        // Whatever the device had when it was blocked may be in the wrong hands.
        replace_secret(record, secret);
        record.bootstrap = None;
        record.logins.iter_mut().for_each(|logins| logins.bootstrap.clear());
        record.is_blocked = false;
        notice.revokes_all = true;
    } else if record.bootstrap.is_some() || adds_bootstrap_key && has_secret {
        if record.sends_next {
            return Err(UNUSED_SECRET.to_owned());
        }
        (record.next, record.sends_next) = (Some(secret), true);
    } else if may_use_another && !protocol.uses_key() {
        (record.next, record.sends_next) = (Some(secret), false);
    } else {
        (record.current, record.next) = (Some(secret), None);
        notice.revokes_added_keys = !is_import;
    }
    Ok(notice)
}

/// Sets the login names that are not empty. Returns true if one has changed.
fn set_logins(record: &mut v1::DeviceRecord, new: v1::DeviceLogins, mode: PutMode) -> Result<bool, String> {
    let before = record.logins.clone().unwrap_or_default();
    let mut after = before.clone();
    let user = if new.user == record.name && before.user.is_empty() { String::new() } else { new.user };
    for (what, known, new) in [
        ("user", &mut after.user, user),
        ("certificate", &mut after.certificate, new.certificate),
        ("token", &mut after.token, new.token),
        ("common login or serial number", &mut after.enrollment, new.enrollment),
        ("bootstrap identity", &mut after.bootstrap, new.bootstrap),
    ] {
        device::check_login(what, &new)?;
        if new.is_empty() || *known == new {
            continue;
        }
        if !known.is_empty() && mode == PutMode::Import {
            return Err(format!(
                "the device already has another {what}; to replace it, import with --rotate"
            ));
        }
        *known = new;
    }
    let has_changed = after != before;
    record.logins = (after != v1::DeviceLogins::default()).then_some(after);
    Ok(has_changed)
}
