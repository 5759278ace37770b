//! Blocks and deletes devices, and rotates their secrets.

use super::{Applied, Context, closing, is, result, sealed};
use crate::{Protocol, device};
use banyan_model::TreeView;
use banyan_proto::v1::{self, RegistryStatus};
use std::mem;

/// The device may already have received that secret, and would be locked out without it.
pub(super) const UNUSED_SECRET: &str =
    "the device has not used its last new password yet; wait for its next session, or use --now";

impl<V: TreeView> Context<'_, V> {
    pub(super) fn block(&mut self, name: &str, block: v1::BlockDevice) -> Applied<V> {
        // The scl may be older than the registry.
        self.adopt(name, false)?;
        self.change(name, |record| {
            let was_blocked = mem::replace(&mut record.is_blocked, true);
            let notice = v1::DeviceNotice { revokes_all: block.revokes_keys, ..closing() };
            Ok((!was_blocked || block.revokes_keys).then_some(notice))
        })
    }

    pub(super) fn unblock(&mut self, name: &str) -> Applied<V> {
        let Some(before) = self.stored(name)? else { return Ok(result(RegistryStatus::NotFound)) };
        let notice = before.is_blocked.then(|| v1::DeviceNotice { accepts: true, ..closing() });
        // A deleted device returns without credentials, for those in the settings of an edge.
        let after = v1::DeviceRecord { is_blocked: false, is_deleted: false, ..before.clone() };
        self.store(Some(&before), after, notice)
    }

    pub(super) fn rotate(&mut self, name: &str, rotate: v1::RotateSecret) -> Applied<V> {
        self.change(name, |record| {
            let secret = sealed(rotate.secret)?.ok_or("the secret is missing")?;
            let protocol = Protocol::stored(&record.protocol);
            if rotate.is_immediate || protocol.uses_key() && record.bootstrap.is_none() {
                let before = record.clone();
                let is_same = is(before.current.as_ref(), &secret.digest);
                replace_secret(record, before.current.clone().filter(|_| is_same).unwrap_or(secret));
                return Ok(
                    (*record != before).then(|| v1::DeviceNotice { revokes_added_keys: true, ..closing() })
                );
            }
            if record.logins.as_ref().is_some_and(|logins| !logins.token.is_empty()) {
                return Err("the device has a token; replace it with --now, or import another with --rotate"
                    .to_owned());
            }
            if is(record.current.as_ref(), &secret.digest) || is(record.next.as_ref(), &secret.digest) {
                return Ok(None);
            }
            if record.sends_next {
                return Err(UNUSED_SECRET.to_owned());
            }
            (record.next, record.sends_next) =
                (Some(secret), protocol == Protocol::Tr069 || record.bootstrap.is_some());
            Ok(Some(closing()))
        })
    }

    /// Records that a device has authenticated with a secret other than its current one.
    pub(super) fn confirm(&mut self, name: &str, digest: &[u8]) -> Applied<V> {
        self.change(name, |record| {
            if is(record.next.as_ref(), digest) {
                let replaced = mem::replace(&mut record.current, record.next.take());
                let notice = v1::DeviceNotice { revokes_added_keys: replaced.is_none(), ..closing() };
                if Protocol::stored(&record.protocol) == Protocol::Tr069
                    && is(replaced.as_ref(), &record.imported)
                {
                    record.factory = replaced;
                }
                record.sends_next = false;
                record.enrollment = None;
                Ok(Some(notice))
            } else if is(record.factory.as_ref(), digest) {
                // After a factory reset, the rotation starts again. The device may need several sessions for it.
                let replaced = mem::replace(&mut record.current, record.factory.take());
                (record.next, record.sends_next) = (record.next.take().or(replaced), true);
                Ok(Some(closing()))
            } else if is(record.current.as_ref(), digest) {
                Ok(None)
            } else {
                Err("the secret is no longer valid".to_owned())
            }
        })
    }

    pub(super) fn delete(&mut self, name: &str, delete: v1::DeleteDevice) -> Applied<V> {
        if delete.entity.is_none() {
            self.adopt(name, false)?;
        }
        let is_meant = |record: &v1::DeviceRecord| {
            delete
                .entity
                .as_ref()
                .is_none_or(|entity| *entity == self.place.scl.address(&device::path(record)))
        };
        let Some(before) = self.stored(name)?.filter(is_meant) else {
            return Ok(result(RegistryStatus::NotFound));
        };
        if before.is_deleted {
            return self.store(Some(&before), before.clone(), None);
        }
        self.delete_history(name)?;
        let emptied = v1::DeviceRecord {
            name: before.name.clone(),
            protocol: before.protocol.clone(),
            version: before.version,
            created_ms: before.created_ms,
            deleted_ms: before.deleted_ms,
            ..v1::DeviceRecord::default()
        };
        if delete.entity.is_some() && !device::has_credentials(&before) && !before.is_blocked {
            if before.deleted_ms == 0 {
                self.remove(&before)?;
            } else {
                // Otherwise the next device would inherit the sessions and subscriptions of an earlier one.
                self.store(Some(&before), emptied, None)?;
            }
            return Ok(result(RegistryStatus::Changed));
        }
        let deleted_ms = if delete.records_time { self.now() } else { 0 };
        let after = v1::DeviceRecord { is_blocked: true, is_deleted: true, deleted_ms, ..emptied };
        self.store(Some(&before), after, Some(v1::DeviceNotice { revokes_all: true, ..closing() }))
    }
}

/// Makes a secret the only one of a device. A certificate stays valid.
pub(super) fn replace_secret(record: &mut v1::DeviceRecord, secret: v1::SealedSecret) {
    (record.current, record.next, record.factory) = (Some(secret), None, None);
    record.sends_next = false;
    record.enrollment = None;
    record.logins.iter_mut().for_each(|logins| logins.token.clear());
}
