//! The state machine for a batch: the same changes and results on every replica.
//!
//! Each operation succeeds or fails by itself, and a failed one changes nothing. An operation that is repeated changes
//! nothing either, so the leader can skip the log for it.

mod access;
mod bootstrap;
mod campaign;
mod details;
mod enroll;
mod preset;
mod put;
mod restore;

use crate::{Protocol, audit, bootstrap::has_pending_key, device, dtls, records, secret_values, wildcards};
use banyan_model::{
    Body, Path, RequestId, ResponsePrimitive, Scl, StatusCode, Timestamp, TreeView,
    apply::{Journal, Outcome, Transaction, repeated},
    internal::SclBatch,
    key::Key,
    path::Slot,
    record::Record,
};
use banyan_proto::v1::{self, RegistryStatus, registry_operation::Kind};
use prost::Message;

/// The shard and the time of a log entry.
#[derive(Clone, Copy)]
pub struct Place<'a> {
    /// The names of the SCL.
    pub scl: &'a Scl,
    /// The time of the entry.
    pub at: Timestamp,
    /// Returns true for the slots of the shard.
    pub owns: &'a dyn Fn(Slot) -> bool,
}

/// Returns the slot that an operation changes.
pub fn slot(operation: &v1::RegistryOperation) -> Slot {
    match &operation.kind {
        _ if is_for_preset(operation) => records::presets_slot(),
        Some(Kind::Adopted(slots)) => Slot(slots.first),
        Some(Kind::Campaign(change)) if operation.name.is_empty() => Slot(change.first_slot),
        Some(Kind::Dtls(change)) => dtls::slot_of(change),
        _ => device::slot(&operation.name),
    }
}

fn is_for_preset(operation: &v1::RegistryOperation) -> bool {
    matches!(operation.kind, Some(Kind::PutPreset(_) | Kind::EditPreset(_) | Kind::DeletePreset(_)))
}

/// Returns true if an operation needs the feature `fleet-operations` for its effect.
pub fn needs_fleet_operations(operation: &v1::RegistryOperation) -> bool {
    let is_new = |value: &v1::DeviceValue| {
        wildcards::table(&value.key).is_some() || secret_values::needs_feature(value)
    };
    match &operation.kind {
        Some(Kind::Put(put)) => {
            put.keeps_block
                || !put.removed_logins.is_empty()
                || !put.secrets.is_empty()
                || put.enrollment.is_some()
                || put.bootstrap.is_some()
        }
        Some(Kind::Claim(claim)) => claim.kind() == v1::LoginKind::Enrollment,
        Some(Kind::PutPreset(preset)) => preset.values.iter().any(is_new),
        Some(Kind::Set(edit)) => edit.set.iter().any(is_new),
        kind => {
            matches!(kind, Some(Kind::EditPreset(_) | Kind::History(_) | Kind::Campaign(_)))
        }
    }
}

/// Applies a batch.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn apply<V: TreeView>(
    view: &V,
    place: Place<'_>,
    id: RequestId,
    batch: v1::RegistryBatch,
    journal: &mut Journal,
) -> Result<Outcome, V::Error> {
    if let Some(outcome) = repeated(view, id)? {
        return Ok(outcome);
    }
    let mut context = Context::new(view, place, journal);
    let results = context.run_all(batch)?;
    context.tree.finish(id, response(results), journal)
}

/// Returns the results that a batch would have.
///
/// # Errors
/// The state cannot be read.
pub fn dry_run<V: TreeView>(
    view: &V,
    place: Place<'_>,
    batch: v1::RegistryBatch,
) -> Result<Vec<v1::RegistryResult>, V::Error> {
    Context::new(view, place, &Journal::default()).run_all(batch)
}

/// Returns the changes that accompany a command which has changed the resource at `subtree`, or has failed to: its audit
/// record, and the record of an scl that was created or deleted. `view` includes the command's changes.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn follow<V: TreeView>(
    view: &V,
    place: Place<'_>,
    (slot, changed_subtree): (Slot, Option<&Path>),
    audit: Option<v1::AuditRecord>,
    journal: &mut Journal,
) -> Result<Outcome, V::Error> {
    let mut context = Context::new(view, place, journal);
    if let Some([collection, name]) = changed_subtree.map(Path::segments)
        && collection == "scls"
    {
        context.follow_scl(name)?;
    }
    if let Some(record) = audit {
        audit::store(&mut context.tree, slot, record)?;
    }
    context.tree.finish(RequestId::default(), ResponsePrimitive::status(StatusCode::Ok), journal)
}

/// Returns the response that carries the results of a batch.
pub fn response(results: Vec<v1::RegistryResult>) -> ResponsePrimitive {
    raw(&v1::RegistryResults { results })
}

/// Returns a response whose body is a message of the registry.
pub fn raw(message: &impl Message) -> ResponsePrimitive {
    let body = Body::Raw { content_type: String::new(), bytes: message.encode_to_vec().into() };
    ResponsePrimitive { body, ..ResponsePrimitive::status(StatusCode::Ok) }
}

/// Returns a result that consists of a status.
pub fn result(status: RegistryStatus) -> v1::RegistryResult {
    v1::RegistryResult { status: status.into(), ..v1::RegistryResult::default() }
}

/// Returns the result of a rejected operation.
pub fn rejection(reason: impl Into<String>) -> v1::RegistryResult {
    v1::RegistryResult { reason: reason.into(), ..result(RegistryStatus::Rejected) }
}

/// Returns true if an operation has changed something.
pub fn is_change(result: &v1::RegistryResult) -> bool {
    matches!(result.status(), RegistryStatus::Created | RegistryStatus::Changed)
}

/// The result of an operation, unless the state cannot be read.
type Applied<V> = Result<v1::RegistryResult, <V as TreeView>::Error>;

struct Context<'a, V> {
    tree: Transaction<'a, V>,
    place: Place<'a>,
    /// Without the feature, a batch must have the same effect as on a replica of release 0.4.0.
    has_fleet_operations: bool,
    scls: Option<SclBatch>,
}

impl<'a, V: TreeView> Context<'a, V> {
    fn new(view: &'a V, place: Place<'a>, journal: &Journal) -> Context<'a, V> {
        let tree = Transaction::unordered(view, place.scl, place.at, journal);
        Context { tree, place, has_fleet_operations: false, scls: None }
    }

    fn run_all(&mut self, batch: v1::RegistryBatch) -> Result<Vec<v1::RegistryResult>, V::Error> {
        self.has_fleet_operations = batch.has_fleet_operations;
        self.scls = batch.scl_template.and_then(|template| {
            Some(SclBatch::new(template.attributes?.try_into().ok()?, template.names_members))
        });
        let mut results = Vec::with_capacity(batch.operations.len());
        let mut first_change = None;
        let mut devices = Vec::new();
        for operation in batch.operations {
            let slot = slot(&operation);
            let is_preset = is_for_preset(&operation);
            let result = match operation.kind {
                _ if !(self.place.owns)(slot) => result(RegistryStatus::Elsewhere),
                Some(kind) => self.run(&operation.name, kind)?,
                None => rejection("unknown operation"),
            };
            if is_change(&result) {
                first_change.get_or_insert(slot);
                devices.extend((!is_preset).then_some(operation.name));
            }
            results.push(result);
        }
        if let Some((record, slot)) = batch.audit.zip(first_change) {
            audit::store(&mut self.tree, slot, v1::AuditRecord { devices, ..record })?;
        }
        Ok(results)
    }

    fn run(&mut self, name: &str, kind: Kind) -> Applied<V> {
        match kind {
            Kind::Put(put) => self.put(name, *put),
            Kind::Restore(earlier) => self.restore(name, *earlier),
            Kind::Claim(claim) => self.claim(name, claim),
            Kind::Block(block) => self.block(name, block),
            Kind::Unblock(_) => self.unblock(name),
            Kind::Rotate(rotate) => self.rotate(name, rotate),
            Kind::Confirm(digest) => self.confirm(name, &digest),
            Kind::Delete(delete) => self.delete(name, delete),
            Kind::Notified(version) => self.notified(name, version),
            Kind::Label(edit) => self.label(name, edit),
            Kind::Set(edit) => self.set(name, edit),
            Kind::Report(report) => self.report(name, report),
            Kind::Contact(contact) => self.contact(name, &contact),
            Kind::Adopt(is_removed) => self.adopt(name, is_removed),
            Kind::Adopted(slots) => {
                self.tree.put(records::adopted_key(Slot(slots.first)), records::encode(&slots));
                Ok(result(RegistryStatus::Changed))
            }
            Kind::PutPreset(preset) => self.put_preset(preset),
            Kind::EditPreset(edit) => self.edit_preset(name, edit),
            Kind::History(history) => self.store_history(name, &history),
            Kind::Campaign(change) => self.change_campaign(name, *change),
            Kind::DeletePreset(_) => self.replace_preset(name, None),
            Kind::Dtls(change) => dtls::apply(&mut self.tree, *change, self.place.at.0).map(result),
            Kind::Decided(result) => Ok(result),
        }
    }

    fn now(&self) -> i64 {
        self.place.at.0
    }

    /// Returns the record of a device, which may be deleted.
    fn stored(&self, name: &str) -> Result<Option<v1::DeviceRecord>, V::Error> {
        records::device(self.tree.view(), name)
    }

    /// Changes a device that is not deleted. `edit` returns what the key group must learn, or the reason for a rejection.
    fn change(
        &mut self,
        name: &str,
        edit: impl FnOnce(&mut v1::DeviceRecord) -> Result<Option<v1::DeviceNotice>, String>,
    ) -> Applied<V> {
        let Some(before) = self.stored(name)?.filter(|record| !record.is_deleted) else {
            return Ok(result(RegistryStatus::NotFound));
        };
        let mut after = before.clone();
        match edit(&mut after) {
            Ok(notice) => self.store(Some(&before), after, notice),
            Err(why) => Ok(rejection(why)),
        }
    }

    /// Writes a record with its index entries. Records must be written only here.
    fn store(
        &mut self,
        before: Option<&v1::DeviceRecord>,
        mut after: v1::DeviceRecord,
        notice: Option<v1::DeviceNotice>,
    ) -> Applied<V> {
        let status = match before {
            Some(before) if *before == after && notice.is_none() => RegistryStatus::Unchanged,
            Some(_) => RegistryStatus::Changed,
            None => RegistryStatus::Created,
        };
        if status != RegistryStatus::Unchanged {
            if let Some(notice) = notice {
                // A time, because a counter would restart when a record is removed and created again.
                after.version = self.now().max(after.version + 1);
                self.add_notice(&after, notice)?;
            }
            self.index(&after.name, before, Some(&after));
            self.tree.put(records::device_key(&after.name), records::encode(&after));
        }
        Ok(v1::RegistryResult {
            has_pending_key: has_pending_key(&after),
            protocol: after.protocol,
            is_blocked: after.is_blocked,
            ..result(status)
        })
    }

    fn remove(&mut self, record: &v1::DeviceRecord) -> Result<(), V::Error> {
        self.index(&record.name, Some(record), None);
        self.tree.delete(records::device_key(&record.name));
        self.delete_history(&record.name)
    }

    fn delete_history(&mut self, name: &str) -> Result<(), V::Error> {
        let key = records::history_key(name);
        if records::get::<v1::DeviceHistory, _>(self.tree.view(), &key)?.is_some() {
            self.tree.delete(key);
        }
        Ok(())
    }

    fn index(&mut self, name: &str, before: Option<&v1::DeviceRecord>, after: Option<&v1::DeviceRecord>) {
        let [before, after] = [before, after].map(|record| record.map(records::terms).unwrap_or_default());
        let slot = device::slot(name);
        let key = |term: &u64| Key::registry(records::TERMS, *term, slot, name.as_bytes());
        before.difference(&after).for_each(|term| self.tree.delete(key(term)));
        after.difference(&before).for_each(|term| self.tree.put(key(term), Record::Pointer(0)));
    }

    /// Stores a notice, together with the requests of an earlier one that the key group may not have received.
    fn add_notice(&mut self, record: &v1::DeviceRecord, new: v1::DeviceNotice) -> Result<(), V::Error> {
        let key = records::notice_key(&record.name, Protocol::stored(&record.protocol).is_managed());
        let earlier: v1::DeviceNotice = records::get(self.tree.view(), &key)?.unwrap_or_default();
        let path = device::path(record);
        let notice = v1::DeviceNotice {
            name: record.name.clone(),
            id: device::id_at(&path).unwrap_or_default(),
            entity: self.place.scl.address(&path),
            version: record.version,
            is_blocked: record.is_blocked,
            closes: new.closes || earlier.closes,
            revokes_added_keys: new.revokes_added_keys || earlier.revokes_added_keys,
            revokes_all: new.revokes_all || earlier.revokes_all,
            accepts: new.accepts || earlier.accepts,
        };
        self.tree.put(key, records::encode(&notice));
        Ok(())
    }

    fn notified(&mut self, name: &str, version: i64) -> Applied<V> {
        let mut status = RegistryStatus::Unchanged;
        for key in [false, true].map(|is_managed| records::notice_key(name, is_managed)) {
            let notice: Option<v1::DeviceNotice> = records::get(self.tree.view(), &key)?;
            if notice.is_some_and(|notice| notice.version == version) {
                self.tree.delete(key);
                status = RegistryStatus::Changed;
            }
        }
        Ok(result(status))
    }
}

/// Returns the notice that makes the edges check a device's credentials again.
fn closing() -> v1::DeviceNotice {
    v1::DeviceNotice { closes: true, ..v1::DeviceNotice::default() }
}

/// Returns the secret of an operation, which the leader has sealed.
fn sealed(secret: Option<v1::NewSecret>) -> Result<Option<v1::SealedSecret>, String> {
    match secret.and_then(|secret| secret.kind) {
        None => Ok(None),
        Some(v1::new_secret::Kind::Sealed(sealed)) => Ok(Some(sealed)),
        Some(v1::new_secret::Kind::Plain(_)) => Err("the secret is not encrypted".to_owned()),
    }
}

/// Returns true if this is the secret with the digest.
fn is(secret: Option<&v1::SealedSecret>, digest: &[u8]) -> bool {
    secret.is_some_and(|secret| secret.digest == digest)
}
