//! Rules for key records: how each command changes them. These are pure functions with the same result on every
//! replica.
//!
//! Invariants: an sclId belongs to one node; a revoked, retired or expired key never becomes active again, and only its
//! name remains; a connection closes with its root key or at its own expiry, whichever comes first; the records per
//! node and the number of tokens are limited; a repeated command changes nothing and has the same outcome.

use super::storage_keys;
use banyan_model::{
    internal::Reason,
    security::{IDENTITY_OCTETS_MAX, KeyRef, M2mNodeId},
};
use banyan_proto::{
    convert::{ConversionError, node_id, whole},
    v1::{self, KmrState, keys_command::Kind, keys_outcome},
};
use bytes::Bytes;
use prost::Message;

/// Maximum number of root keys per node, including those that are no longer valid.
const KMRS_MAX: usize = 8;
/// Maximum number of service connections per node; a new one closes the oldest.
const CONNECTIONS_MAX: usize = 16;
/// Maximum number of aliases per node; a new one replaces the oldest.
const ALIASES_MAX: usize = 8;
/// Maximum length of an sclId in bytes.
const SCL_ID_OCTETS_MAX: usize = 128;
/// Maximum number of records that one sweep removes.
pub(super) const SWEEP_MAX: usize = 256;

/// Returns true if this is a valid sclId.
pub fn names_an_scl(id: &str) -> bool {
    (1..=SCL_ID_OCTETS_MAX).contains(&id.len()) && !id.contains(['/', '?', '#'])
}

/// The state after all previous commands.
pub(super) trait Records {
    /// Returns the value of a key.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ConversionError>;
    /// Returns the keys in a range (end excluded) in order, at most `limit`.
    fn keys(&self, range: (Vec<u8>, Vec<u8>), limit: usize) -> Result<Vec<Vec<u8>>, ConversionError>;
    /// Sets the value of a key.
    fn put(&mut self, key: Vec<u8>, value: Bytes);
    /// Removes a key.
    fn delete(&mut self, key: Vec<u8>);
}

/// Result of a command.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Outcome {
    pub(super) said: v1::KeysOutcome,
    /// The resulting revocations, in order.
    pub(super) closed: Vec<v1::Closed>,
}

/// Reads a message from the records.
pub(super) fn find<R: Records + ?Sized, M: Message + Default>(
    records: &R,
    key: &[u8],
) -> Result<Option<M>, ConversionError> {
    records.get(key)?.map(M::decode).transpose().map_err(ConversionError::from)
}

/// Applies a command.
///
/// # Errors
/// The command or a record cannot be read: this replica must stop.
pub(super) fn apply<R: Records>(records: &mut R, command: Bytes) -> Result<Outcome, ConversionError> {
    let v1::KeysCommand { at_ms, kind, audit } = whole::<v1::KeysCommand>("keys command", command)?;
    let mut ledger = Ledger { records, now: at_ms, closed: Vec::new() };
    let outcome = match kind.ok_or(ConversionError::Missing("keys command"))? {
        Kind::PutDataKey(key) => ledger.put_data_key(&key)?,
        Kind::RewrapDataKey(rewrap) => ledger.rewrap(rewrap)?,
        Kind::AddKmr(add) => ledger.add_kmr(add)?,
        Kind::AddConnection(add) => ledger.add_connection(add)?,
        Kind::Revoke(revoke) => ledger.revoke(&revoke)?,
        Kind::Sweep(v1::Sweep {}) => ledger.sweep()?,
        Kind::BindNode(bind) => ledger.bind(&bind)?,
        Kind::AddToken(add) => ledger.add_token(add)?,
        Kind::RevokeToken(digest) => ledger.revoke_token(digest)?,
        Kind::DeviceNotices(notices) => ledger.device_notices(notices)?,
        Kind::RecordAudit(_) => OutcomeKind::Done(0),
    };
    if let Some(record) =
        audit.filter(|_| !matches!(outcome, OutcomeKind::Refused(_) | OutcomeKind::Taken(_)))
    {
        ledger.record_audit(&record)?;
    }
    let Ledger { closed, .. } = ledger;
    Ok(Outcome { said: v1::KeysOutcome { kind: Some(outcome) }, closed })
}

struct Ledger<'a, R> {
    records: &'a mut R,
    now: i64,
    closed: Vec<v1::Closed>,
}

use keys_outcome::Kind as OutcomeKind;

fn refused(why: impl Into<String>) -> OutcomeKind {
    OutcomeKind::Refused(why.into())
}

impl<R: Records> Ledger<'_, R> {
    fn put<M: Message>(&mut self, key: Vec<u8>, message: &M) {
        self.records.put(key, message.encode_to_vec().into());
    }

    fn put_data_key(&mut self, key: &v1::DataKey) -> Result<OutcomeKind, ConversionError> {
        if self.records.get(&storage_keys::data_key())?.is_none() {
            self.put(storage_keys::data_key(), key);
        }
        Ok(OutcomeKind::Done(0))
    }

    fn rewrap(&mut self, rewrap: v1::RewrapDataKey) -> Result<OutcomeKind, ConversionError> {
        let stored: Option<v1::DataKey> = find(self.records, &storage_keys::data_key())?;
        match (stored, rewrap.to) {
            // The previous leader may have rewrapped the data key already.
            (Some(stored), Some(to)) if stored.kek == rewrap.from_kek => {
                self.put(storage_keys::data_key(), &to)
            }
            _ => {}
        }
        Ok(OutcomeKind::Done(0))
    }

    /// Sets the names of a node: its sclId and aliases.
    fn bind(&mut self, bind: &v1::BindNode) -> Result<OutcomeKind, ConversionError> {
        let node = node_id(&bind.node)?;
        let record: v1::NodeRecord = find(self.records, &storage_keys::node(node))?.unwrap_or_default();
        Ok(match self.named(node, record, Some(bind))? {
            Ok(mut record) => {
                record.barred = false;
                self.put(storage_keys::node(node), &record);
                OutcomeKind::Done(0)
            }
            Err(why) => refused(why),
        })
    }

    /// Returns the record with the names in `bind`, or with the default name, the node's id. Writes the index entries
    /// of the names.
    fn named(
        &mut self,
        node: M2mNodeId,
        mut record: v1::NodeRecord,
        bind: Option<&v1::BindNode>,
    ) -> Result<Result<v1::NodeRecord, String>, ConversionError> {
        let scl_id = bind.and_then(|bind| bind.scl_id.clone());
        let scl = match scl_id {
            Some(scl) => scl,
            None if record.scl_id.is_empty() => node.to_string(),
            None => record.scl_id.clone(),
        };
        let aliases = bind.map_or(&[][..], |bind| &bind.alias);
        if !names_an_scl(&scl) {
            let detail = format!("must be 1 to {SCL_ID_OCTETS_MAX} bytes long and not contain /, ? or #");
            return Ok(Err(Reason::UnusableSclId.with(detail).info));
        }
        if M2mNodeId::parse(&scl).is_some_and(|other| other != node) {
            let detail = format!("{scl} is the id of another node");
            return Ok(Err(Reason::UnusableSclId.with(detail).info));
        }
        let owner = |key: &[u8], records: &R| -> Result<bool, ConversionError> {
            Ok(records.get(key)?.is_none_or(|owner| owner.as_ref() == node.0))
        };
        if !owner(&storage_keys::scl(&scl), self.records)? {
            let detail = format!("{scl} belongs to another node");
            return Ok(Err(Reason::UnusableSclId.with(detail).info));
        }
        for alias in aliases {
            if alias.is_empty() || alias.len() > IDENTITY_OCTETS_MAX {
                let detail = format!("must be 1 to {IDENTITY_OCTETS_MAX} bytes long");
                return Ok(Err(Reason::UnusableAlias.with(detail).info));
            }
            if !owner(&storage_keys::alias(alias.as_bytes()), self.records)? {
                let detail = format!("{alias} belongs to another node");
                return Ok(Err(Reason::UnusableAlias.with(detail).info));
            }
        }
        if aliases.len() > ALIASES_MAX {
            let detail = format!("a node can have at most {ALIASES_MAX} aliases");
            return Ok(Err(Reason::UnusableAlias.with(detail).info));
        }
        // A repeated alias becomes the newest again.
        let mut all = record.alias.clone();
        all.retain(|alias| !aliases.contains(alias));
        all.extend_from_slice(aliases);
        for gone in all.drain(..all.len().saturating_sub(ALIASES_MAX)) {
            self.records.delete(storage_keys::alias(gone.as_bytes()));
        }
        if !record.scl_id.is_empty() && record.scl_id != scl {
            self.records.delete(storage_keys::scl(&record.scl_id));
            // Existing sessions still use the old sclId, so they must be closed.
            self.close_node(node);
        }
        let owner = Bytes::copy_from_slice(&node.0);
        self.records.put(storage_keys::scl(&scl), owner.clone());
        for alias in &all {
            self.records.put(storage_keys::alias(alias.as_bytes()), owner.clone());
        }
        (record.scl_id, record.alias) = (scl, all);
        Ok(Ok(record))
    }

    fn add_kmr(&mut self, add: v1::AddKmr) -> Result<OutcomeKind, ConversionError> {
        let record = add.record.ok_or(ConversionError::Missing("record"))?;
        let node = node_id(&record.node)?;
        let mut of_node: v1::NodeRecord = find(self.records, &storage_keys::node(node))?.unwrap_or_default();
        if of_node.barred && add.bind.is_none() {
            return Ok(refused("all keys of this node were revoked"));
        }
        if let Some(key) = self.records.get(&storage_keys::fingerprint(&record.fingerprint))? {
            let stored_record = find::<_, v1::KmrRecord>(self.records, &key)?;
            let is_same = |stored_record: &v1::KmrRecord| {
                stored_record.node == record.node && !has_ended(stored_record, self.now)
            };
            let Some(stored_record) = stored_record.filter(is_same) else {
                return Ok(refused("this key already belongs to another key record"));
            };
            return Ok(match add.bind {
                Some(bind) => match self.bind(&bind)? {
                    OutcomeKind::Done(_) => OutcomeKind::Kmr(stored_record.index),
                    refused => refused,
                },
                None => OutcomeKind::Kmr(stored_record.index),
            });
        }
        // An index always refers to the same key, even after its record has been deleted.
        if record.index <= of_node.last_index {
            return Ok(OutcomeKind::Taken(true));
        }
        let keys = self.records.keys(storage_keys::kmrs(node), KMRS_MAX + 1)?;
        let is_full = keys.len() >= KMRS_MAX;
        let mut evictable = if is_full { self.evictable(keys)? } else { None };
        if is_full && evictable.is_none() {
            return Ok(refused(format!(
                "the node already has the maximum of {KMRS_MAX} active root keys: revoke one"
            )));
        }
        // Releases before 0.5.0 evict the key even if they then reject the names.
        self.evict(node, evictable.take_if(|_| !add.is_atomic))?;
        of_node = match self.named(node, of_node, add.bind.as_ref())? {
            Ok(named) => named,
            Err(why) => return Ok(refused(why)),
        };
        self.evict(node, evictable)?;
        (of_node.last_index, of_node.barred) = (of_node.last_index.max(record.index), false);
        self.put(storage_keys::node(node), &of_node);
        self.store_kmr(node, &record);
        Ok(OutcomeKind::Kmr(record.index))
    }

    fn store_kmr(&mut self, node: M2mNodeId, record: &v1::KmrRecord) {
        let key = storage_keys::kmr(node, record.index);
        self.records.put(storage_keys::fingerprint(&record.fingerprint), key.clone().into());
        self.records.put(storage_keys::due(deletable_at(record), &key), Bytes::new());
        self.put(key, record);
    }

    fn remove_kmr(&mut self, key: Vec<u8>, record: &v1::KmrRecord) {
        self.records.delete(storage_keys::fingerprint(&record.fingerprint));
        self.records.delete(storage_keys::due(deletable_at(record), &key));
        self.records.delete(key);
    }

    /// Returns a root key that is no longer valid, or else one that has never been used.
    fn evictable(&self, keys: Vec<Vec<u8>>) -> Result<Option<(Vec<u8>, v1::KmrRecord)>, ConversionError> {
        let mut stored = Vec::with_capacity(keys.len());
        for key in keys {
            let record: v1::KmrRecord =
                find(self.records, &key)?.ok_or(ConversionError::Missing("root key of the index"))?;
            stored.push((key, record));
        }
        let over = |record: &v1::KmrRecord| has_ended(record, self.now);
        let goes = stored.iter().position(|(_, record)| over(record));
        let goes = goes.or_else(|| stored.iter().position(|(_, record)| record.state() == KmrState::Pending));
        Ok(goes.map(|goes| stored.swap_remove(goes)))
    }

    fn evict(
        &mut self,
        node: M2mNodeId,
        kmr: Option<(Vec<u8>, v1::KmrRecord)>,
    ) -> Result<(), ConversionError> {
        if let Some((key, record)) = kmr {
            self.remove_kmr(key, &record);
            self.close_kmr(node, record.index)?;
        }
        Ok(())
    }

    fn add_connection(&mut self, add: v1::AddConnection) -> Result<OutcomeKind, ConversionError> {
        let mut record = add.record.ok_or(ConversionError::Missing("record"))?;
        let node = node_id(&record.node)?;
        let of_node: v1::NodeRecord = find(self.records, &storage_keys::node(node))?.unwrap_or_default();
        if of_node.barred || of_node.scl_id.is_empty() {
            return Ok(refused("the M2M node is unknown, or its keys were revoked"));
        }
        if let Some(key) = self.records.get(&storage_keys::fingerprint(&record.fingerprint))? {
            return Ok(match find::<_, v1::ConnectionRecord>(self.records, &key)? {
                Some(known) if known.node == record.node && known.expires_ms > self.now => {
                    OutcomeKind::Connection(known)
                }
                _ => refused("this key already belongs to another record"),
            });
        }
        if self.records.get(&storage_keys::connection(record.connection))?.is_some() {
            return Ok(OutcomeKind::Taken(true));
        }
        if let Some(index) = record.kmr_index {
            let kmr: Option<v1::KmrRecord> = find(self.records, &storage_keys::kmr(node, index))?;
            let Some(kmr) = kmr.filter(|kmr| !has_ended(kmr, self.now)) else {
                return Ok(refused("the root key is unknown or no longer valid"));
            };
            record.expires_ms = record.expires_ms.min(kmr.expires_ms);
            if kmr.state() == KmrState::Pending {
                self.first_use(node, kmr)?;
            }
        }
        let others = self.records.keys(storage_keys::connections_of(node), CONNECTIONS_MAX + 1)?;
        if others.len() >= CONNECTIONS_MAX
            && let Some(oldest) = others.first().and_then(|key| storage_keys::number_of(key))
        {
            self.end_connection(oldest)?;
        }
        let key = storage_keys::connection(record.connection);
        self.records.put(storage_keys::fingerprint(&record.fingerprint), key.clone().into());
        self.records.put(storage_keys::due(record.expires_ms, &key), Bytes::new());
        let of_its_node = storage_keys::connection_of(node, record.created_ms, record.connection);
        self.records.put(of_its_node, Bytes::new());
        self.put(key, &record);
        Ok(OutcomeKind::Connection(record))
    }

    /// Activates a pending root key at its first use, and retires the earlier ones.
    fn first_use(&mut self, node: M2mNodeId, used: v1::KmrRecord) -> Result<(), ConversionError> {
        for key in self.records.keys(storage_keys::kmrs(node), KMRS_MAX + 1)? {
            let Some(mut other) = find::<_, v1::KmrRecord>(self.records, &key)? else { continue };
            if other.index < used.index && !has_ended(&other, self.now) {
                other.set_state(KmrState::Retired);
                other.sealed = Bytes::new();
                self.put(key, &other);
            }
        }
        let key = storage_keys::kmr(node, used.index);
        self.records.delete(storage_keys::due(deletable_at(&used), &key));
        let active = v1::KmrRecord { state: KmrState::Active.into(), pending_until_ms: 0, ..used };
        self.records.put(storage_keys::due(deletable_at(&active), &key), Bytes::new());
        self.put(key, &active);
        Ok(())
    }

    fn revoke(&mut self, revoke: &v1::Revoke) -> Result<OutcomeKind, ConversionError> {
        let node = node_id(&revoke.node)?;
        let Some(mut of_node) = find::<_, v1::NodeRecord>(self.records, &storage_keys::node(node))? else {
            return Ok(refused("the M2M node is unknown"));
        };
        let mut revoked = 0;
        for key in self.records.keys(storage_keys::kmrs(node), KMRS_MAX + 1)? {
            let Some(mut record) = find::<_, v1::KmrRecord>(self.records, &key)? else { continue };
            let is_meant = revoke.index.is_none_or(|index| index == record.index);
            if !is_meant {
                continue;
            }
            revoked += 1;
            if record.state() != KmrState::Revoked {
                record.set_state(KmrState::Revoked);
                record.sealed = Bytes::new();
                let index = record.index;
                self.put(key, &record);
                self.close_kmr(node, index)?;
            }
        }
        match revoke.index {
            Some(index) if revoked == 0 => return Ok(refused(format!("the node has no root key {index}"))),
            Some(_) => {}
            None => {
                for key in self.records.keys(storage_keys::connections_of(node), CONNECTIONS_MAX + 1)? {
                    if let Some(number) = storage_keys::number_of(&key) {
                        self.end_connection(number)?;
                    }
                }
                of_node.barred = true;
                self.put(storage_keys::node(node), &of_node);
                self.close_node(node);
            }
        }
        Ok(OutcomeKind::Done(revoked))
    }

    fn sweep(&mut self) -> Result<OutcomeKind, ConversionError> {
        let mut swept = 0;
        for due in self.records.keys(storage_keys::due_by(self.now), SWEEP_MAX)? {
            let key = storage_keys::record_of(&due).to_vec();
            if storage_keys::is_token(&key) {
                match find::<_, v1::TokenRecord>(self.records, &key)? {
                    Some(record) => self.remove_token(storage_keys::digest_of(&key), &record)?,
                    None => self.records.delete(due),
                }
            } else if storage_keys::is_connection(&key) {
                match find::<_, v1::ConnectionRecord>(self.records, &key)? {
                    Some(record) => self.end_connection(record.connection)?,
                    None => self.records.delete(due),
                }
            } else if let Some(record) = find::<_, v1::KmrRecord>(self.records, &key)? {
                let node = node_id(&record.node)?;
                let index = record.index;
                self.remove_kmr(key, &record);
                self.close_kmr(node, index)?;
            } else {
                self.records.delete(due);
            }
            swept += 1;
        }
        Ok(OutcomeKind::Done(swept))
    }

    /// Closes everything that depends on a root key that is no longer valid.
    fn close_kmr(&mut self, node: M2mNodeId, index: u32) -> Result<(), ConversionError> {
        self.closed.push(v1::Closed {
            node: node.0.to_vec().into(),
            key: Some((&KeyRef::Kmr { node, index }).into()),
            ..Default::default()
        });
        for key in self.records.keys(storage_keys::connections_of(node), CONNECTIONS_MAX + 1)? {
            let Some(number) = storage_keys::number_of(&key) else { continue };
            let record: Option<v1::ConnectionRecord> = find(self.records, &storage_keys::connection(number))?;
            if record.is_some_and(|record| record.kmr_index == Some(index)) {
                self.end_connection(number)?;
            }
        }
        Ok(())
    }

    fn close_node(&mut self, node: M2mNodeId) {
        self.closed.push(v1::Closed { node: node.0.to_vec().into(), ..Default::default() });
    }

    fn end_connection(&mut self, number: u64) -> Result<(), ConversionError> {
        let key = storage_keys::connection(number);
        let Some(record) = find::<_, v1::ConnectionRecord>(self.records, &key)? else { return Ok(()) };
        let node = node_id(&record.node)?;
        self.records.delete(storage_keys::fingerprint(&record.fingerprint));
        self.records.delete(storage_keys::due(record.expires_ms, &key));
        self.records.delete(storage_keys::connection_of(node, record.created_ms, number));
        self.records.delete(key);
        self.closed.push(v1::Closed {
            node: record.node,
            key: Some((&KeyRef::Kmc { connection: number, index: record.index }).into()),
            ..Default::default()
        });
        Ok(())
    }
}

/// Returns the time at which a root key's record may be deleted: at its expiry, or earlier if a pending key was never
/// used.
fn deletable_at(record: &v1::KmrRecord) -> i64 {
    match record.pending_until_ms {
        0 => record.expires_ms,
        pending => pending.min(record.expires_ms),
    }
}

/// Returns true if a root key is revoked, retired or expired.
pub(super) fn has_ended(record: &v1::KmrRecord, now: i64) -> bool {
    !matches!(record.state(), KmrState::Pending | KmrState::Active) || deletable_at(record) <= now
}

mod devices;
mod tokens;

#[cfg(test)]
mod tests;
