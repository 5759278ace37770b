//! Notices from the device registry, and the records of the audit log.
//!
//! A shard may send a notice several times, and after a later one, so only a newer version counts.

use super::{KMRS_MAX, Ledger, OutcomeKind, Records, find, storage_keys, tokens::TOKENS_OF_ENTITY_MAX};
use crate::security::devices::DEVICE_ADD;
use banyan_model::security::M2mNodeId;
use banyan_proto::{
    convert::{ConversionError, node_id},
    v1,
};
use banyan_registry::{audit, device};
use bytes::Bytes;

impl<R: Records> Ledger<'_, R> {
    pub(super) fn device_notices(
        &mut self,
        notices: v1::DeviceNotices,
    ) -> Result<OutcomeKind, ConversionError> {
        for notice in notices.notices {
            let key = storage_keys::access(&notice.id);
            let before: v1::DeviceAccess = find(self.records, &key)?.unwrap_or_default();
            if notice.version <= before.version {
                continue;
            }
            let v1::DeviceNotice { version, is_blocked, .. } = notice;
            self.put(key, &v1::DeviceAccess { version, is_blocked, entity: notice.entity.clone() });
            let node = device::node(&notice.id);
            let mut closes = notice.closes || is_blocked != before.is_blocked;
            if let Some(owner) = self.records.get(&storage_keys::scl(&notice.id))? {
                closes |= self.apply_to_keys(&notice, node_id(&owner)?, node)?;
            }
            self.apply_to_tokens(&notice)?;
            if closes {
                self.close_node(node);
            }
        }
        Ok(OutcomeKind::Done(0))
    }

    /// Applies a notice to the M2M node that owns the device's sclId. Returns true if a removal has ended.
    fn apply_to_keys(
        &mut self,
        notice: &v1::DeviceNotice,
        owner: M2mNodeId,
        own: M2mNodeId,
    ) -> Result<bool, ConversionError> {
        let node = Bytes::copy_from_slice(&owner.0);
        if notice.revokes_all {
            self.revoke(&v1::Revoke { node, index: None })?;
        } else if notice.revokes_added_keys {
            for key in self.records.keys(storage_keys::kmrs(owner), KMRS_MAX + 1)? {
                let record: Option<v1::KmrRecord> = find(self.records, &key)?;
                if let Some(record) = record.filter(|record| owner == own || record.created_by == DEVICE_ADD)
                {
                    self.revoke(&v1::Revoke { node: node.clone(), index: Some(record.index) })?;
                }
            }
        }
        if notice.is_blocked && owner != own {
            self.close_node(owner);
        }
        let mut record: v1::NodeRecord = find(self.records, &storage_keys::node(owner))?.unwrap_or_default();
        let is_accepted = record.barred && notice.accepts && !notice.is_blocked;
        if is_accepted {
            record.barred = false;
            self.put(storage_keys::node(owner), &record);
        }
        Ok(is_accepted)
    }

    fn apply_to_tokens(&mut self, notice: &v1::DeviceNotice) -> Result<(), ConversionError> {
        if !notice.revokes_all && !notice.is_blocked {
            return Ok(());
        }
        for entity in [notice.entity.clone(), format!("{}/", notice.entity)] {
            for key in self.records.keys(storage_keys::tokens_of(&entity), TOKENS_OF_ENTITY_MAX)? {
                let digest = key.last_chunk::<32>().ok_or(ConversionError::Missing("digest"))?;
                let token = Bytes::copy_from_slice(digest);
                if notice.revokes_all {
                    self.revoke_token(token)?;
                } else {
                    self.closed.push(v1::Closed { token, ..v1::Closed::default() });
                }
            }
        }
        Ok(())
    }

    pub(super) fn record_audit(&mut self, record: &v1::AuditRecord) -> Result<(), ConversionError> {
        let expired = storage_keys::audit_between(0, self.now.saturating_sub(audit::RETENTION_MS));
        for key in self.records.keys(expired, audit::DELETIONS_MAX)? {
            self.records.delete(key);
        }
        self.put(storage_keys::audit(record.at_ms, record.id), record);
        Ok(())
    }
}
