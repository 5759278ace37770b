//! Accounts of managed devices from before the device registry: password rotation and removal (decisions 55 and 86).
//!
//! Both are composed of commands that every release can apply. A new password is an additional root key, and its first
//! use revokes the earlier ones. A removed device is represented by an M2M node that is blocked (`barred`) and owns the
//! device's sclId, with or without keys.

use super::{
    Inner, KeysError,
    answer::{NewKmr, secret},
    audit::Event,
    ledger,
    replica::unreadable,
    seal::fingerprint,
    storage_keys,
};
use crate::clock;
use banyan_model::{
    Path,
    security::{KeyRef, M2mNodeId},
};
use banyan_proto::{
    convert::{self, ConversionError, node_id},
    v1::{self, KmrState, keys_command},
};
use banyan_registry::device::{id_at, node as device_node};

/// The `created_by` value of a key that leaves the previous key valid until the new one is first used. Any other key
/// supersedes the previous one immediately, so passwords that were replaced before release 0.4.0 stay invalid.
pub(super) const DEVICE_ADD: &str = "device add";

impl Inner {
    /// Returns the keys that a device may authenticate with, oldest first.
    pub(super) async fn resolve_device(&self, question: v1::ResolveKey) -> Result<v1::DeviceKeys, KeysError> {
        let source = question.source.clone();
        let Some(newest) = self.resolve_key(question).await? else { return Ok(v1::DeviceKeys::default()) };
        let mut keys = Vec::new();
        if let KeyRef::Kmr { node, index: newest_index } = convert::key_ref(newest.key.clone())? {
            let active = self.active_keys(node)?;
            for record in accepted(&active).iter().filter(|record| record.index < newest_index) {
                let Some(key) = self.usable(&KeyRef::Kmr { node, index: record.index })? else { continue };
                self.record_export(&key, source.clone()).await?;
                keys.push(key);
            }
        }
        // A deposed leader must not return a key that was revoked in the meantime.
        self.leading()?;
        keys.push(newest);
        Ok(v1::DeviceKeys { keys })
    }

    /// Revokes the keys that a device's key replaces.
    pub(super) async fn confirm_key(&self, confirm: v1::ConfirmKey) -> Result<(), KeysError> {
        let key = convert::key_ref(confirm.key)?;
        let KeyRef::Kmr { node, index } = key else { return Ok(()) };
        if self.usable(&key)?.is_none() {
            return Err(KeysError::Refused("the root key is unknown or no longer valid".to_owned()));
        }
        let active = self.active_keys(node)?;
        if !active.iter().any(|record| record.index == index && record.created_by == DEVICE_ADD) {
            return Ok(());
        }
        for replaced in active.iter().filter(|record| record.index < index) {
            self.revoke_key(node, replaced.index, &confirm.source).await?;
        }
        Ok(())
    }

    pub(super) fn device_status(&self, scl: &str) -> Result<v1::DeviceStatus, KeysError> {
        let owner = self.owner_of(scl)?;
        Ok(v1::DeviceStatus {
            node: device_node(scl).0.to_vec().into(),
            is_known: owner.is_some(),
            is_removed: owner.is_some_and(|(_, record)| record.barred) || self.is_blocked(scl)?,
        })
    }

    /// Returns true if the registry has blocked the device with this ID.
    pub(super) fn is_blocked(&self, id: &str) -> Result<bool, KeysError> {
        Ok(self.find::<v1::DeviceAccess>(&storage_keys::access(id))?.is_some_and(|access| access.is_blocked))
    }

    /// Returns true if the registry has blocked the device with this address.
    pub(super) fn is_entity_blocked(&self, entity: &str) -> Result<bool, KeysError> {
        let entity = entity.trim_end_matches('/');
        // The key group does not know the path of sclBase, so it tries the last two segments.
        let below_base = entity.rmatch_indices('/').nth(1).and_then(|(at, _)| Path::parse(&entity[at..]));
        let Some(id) = below_base.as_ref().and_then(id_at) else { return Ok(false) };
        let access: Option<v1::DeviceAccess> = self.find(&storage_keys::access(&id))?;
        Ok(access.is_some_and(|access| access.is_blocked && access.entity == entity))
    }

    /// Gives a device a new root key. Of its other keys, only the one that the device uses stays valid.
    pub(super) async fn add_device(&self, add: v1::AddDevice) -> Result<(), KeysError> {
        let v1::AddDevice { key, revokes_previous, source } = add;
        let v1::ProvisionedKey { kmr, expires_ms, scl_id, alias, .. } =
            key.ok_or(ConversionError::Missing("key"))?;
        let scl = scl_id.ok_or(ConversionError::Missing("scl_id"))?;
        let node = match self.owner_of(&scl)? {
            Some((node, record)) if record.barred || self.was_added(&scl, node)? => node,
            // If an imported key owns the sclId, the new key is rejected with that reason.
            _ => device_node(&scl),
        };
        let key = secret(&kmr)?;
        let mut previous = self.active_keys(node)?;
        // A retried request finds its own key.
        let own_fingerprint = fingerprint(&*self.data_key()?, &key);
        previous.retain(|record| record.fingerprint != own_fingerprint);
        let (superseded, valid) = previous.split_at(previous.len() - accepted(&previous).len());
        // Revoke superseded keys first, because the number of keys per node is limited.
        for record in superseded {
            self.revoke_key(node, record.index, &source).await?;
        }
        let event = device_event("import", node, &scl, &source);
        let new = NewKmr {
            node,
            key: &key,
            index: None,
            state: KmrState::Active,
            expires_ms,
            created_by: DEVICE_ADD.to_owned(),
            bind: Some(v1::BindNode { node: node.0.to_vec().into(), scl_id: Some(scl), alias }),
        };
        self.audited(event, self.add_kmr(new)).await?;
        // The device uses the oldest key, since the first use of a newer one would have revoked it.
        for record in valid.iter().skip(usize::from(!revokes_previous)) {
            self.revoke_key(node, record.index, &source).await?;
        }
        Ok(())
    }

    /// Marks a device as removed, and revokes its keys and tokens.
    pub(super) async fn remove_device(&self, remove: v1::RemoveDevice) -> Result<(), KeysError> {
        let v1::RemoveDevice { scl_id: scl, entity, only_if_added, source } = remove;
        let owner = self.owner_of(&scl)?.map(|(node, _)| node);
        if only_if_added && !owner.map_or(Ok(false), |node| self.was_added(&scl, node))? {
            return Ok(());
        }
        let node = owner.unwrap_or_else(|| device_node(&scl));
        let event = device_event("revoke", node, &scl, &source);
        let removal = async {
            let node = bytes::Bytes::from(node.0.to_vec());
            if owner.is_none() {
                let bind = v1::BindNode { node: node.clone(), scl_id: Some(scl), alias: Vec::new() };
                self.propose(keys_command::Kind::BindNode(bind)).await?;
            }
            self.propose(keys_command::Kind::Revoke(v1::Revoke { node, index: None })).await
        };
        self.audited(event, removal).await?;
        self.revoke_tokens_of(&entity, &source).await
    }

    /// Adds the [`device_node`] of each revoked node that has a different id. An edge that authenticated a device with
    /// a credential from its settings knows only that id.
    pub(super) fn with_device_closures(&self, mut closures: v1::Closures) -> Result<v1::Closures, KeysError> {
        let mut devices = Vec::new();
        for closed in closures.closed.iter().filter(|closed| closed.key.is_none() && closed.token.is_empty())
        {
            let node = node_id(&closed.node)?;
            let record: Option<v1::NodeRecord> = self.find(&storage_keys::node(node))?;
            let device = record.filter(|record| record.barred).map(|record| device_node(&record.scl_id));
            devices.extend(device.filter(|device| *device != node));
        }
        let closed = |node: M2mNodeId| v1::Closed { node: node.0.to_vec().into(), ..Default::default() };
        closures.closed.extend(devices.into_iter().map(closed));
        Ok(closures)
    }

    /// Returns the node that owns an sclId.
    fn owner_of(&self, scl: &str) -> Result<Option<(M2mNodeId, v1::NodeRecord)>, KeysError> {
        let Some(node) = self.state.view().get(&storage_keys::scl(scl)).map_err(unreadable)? else {
            return Ok(None);
        };
        let node = node_id(&node)?;
        Ok(self.find(&storage_keys::node(node))?.map(|record| (node, record)))
    }

    /// Returns true if the node that owns an sclId got a key from `banyan ctl device add`.
    fn was_added(&self, scl: &str, node: M2mNodeId) -> Result<bool, KeysError> {
        Ok(node == device_node(scl) || self.kmrs(node)?.iter().any(|record| record.created_by == DEVICE_ADD))
    }

    /// Returns the active root keys of a node, oldest first.
    fn active_keys(&self, node: M2mNodeId) -> Result<Vec<v1::KmrRecord>, KeysError> {
        let now = clock::now().0;
        let mut records = self.kmrs(node)?;
        records.retain(|record| record.state() == KmrState::Active && !ledger::has_ended(record, now));
        Ok(records)
    }

    async fn revoke_key(&self, node: M2mNodeId, index: u32, source: &str) -> Result<(), KeysError> {
        let node = node.0.to_vec().into();
        self.revoke(v1::RevokeKeys { node, index: Some(index), source: source.to_owned() }).await
    }
}

/// Returns the active keys that no newer key has superseded, oldest first.
fn accepted(active: &[v1::KmrRecord]) -> &[v1::KmrRecord] {
    let oldest = active.iter().rposition(|record| record.created_by != DEVICE_ADD);
    &active[oldest.unwrap_or(0)..]
}

fn device_event(what: &str, node: M2mNodeId, scl: &str, source: &str) -> Event {
    Event {
        what: what.to_owned(),
        node: node.to_string(),
        source: source.to_owned(),
        detail: format!("device {scl:?}"),
        ..Event::default()
    }
}
