//! The device registry, presets and the audit log, for edges, nodes and `banyan ctl` (docs/decisions/0095).
//!
//! This file has the lookups of single devices, and the writes that everything else is made of. `changes` has what an
//! operator does to a device or a preset, `import` adds devices, `search` reads all shards, and `wide` previews and applies changes
//! by selector. `campaigns` has the queries of the nodes about campaigns, and `secrets` reads secret values for their device.
//! `dtls` has the stored sessions.

pub(crate) mod access;
pub(crate) mod campaigns;
pub(crate) mod changes;
pub(crate) mod dtls;
pub(crate) mod import;
mod search;
pub(crate) mod secrets;
pub(crate) mod wide;

pub use changes::PRESETS_LEASE;
pub use search::{AuditFilter, DeviceList, Search};

use crate::{Actor, Client, RequestError};
use banyan_model::{Scl, path::Slot, placement::ShardId};
use banyan_proto::{
    convert::ConversionError,
    release::LaterFeature,
    v1::{
        self, RegistryStatus, registry_operation, registry_query::Kind as Query,
        registry_response::Kind as Response,
    },
};
use banyan_registry::{OPERATIONS_MAX, apply, device, records};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, sleep};

/// Maximum number of batches in flight for one call.
const BATCHES_MAX: usize = 4;
/// Delay before operations are sent again whose slots have just moved to another shard.
const MOVED_DELAY: Duration = Duration::from_millis(50);

/// Access to the registry; cheap to clone.
#[derive(Clone)]
pub struct Registry {
    client: Client,
    /// Timeout for one query or one batch, including its retries.
    timeout: Duration,
}

/// Failure of an operation on the registry.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RegistryError {
    /// The operation is invalid, for the reason given.
    #[error("{0}")]
    Rejected(String),
    /// The device or the preset does not exist.
    #[error("{0} not found")]
    NotFound(String),
    /// The cluster did not respond. Every operation can be repeated safely.
    #[error(transparent)]
    Request(#[from] RequestError),
}

impl Registry {
    /// Creates the handle.
    pub fn new(client: Client, timeout: Duration) -> Registry {
        Registry { client, timeout }
    }

    /// Returns true if the cluster uses the registry. A gateway has none, and a cluster has none during its upgrade.
    pub fn is_in_use(&self) -> bool {
        let map = self.client.state().map();
        map.is_some_and(|map| map.keys.is_some() && LaterFeature::DeviceRegistry.is_in(&map.features))
    }

    /// Returns the reason why the cluster has no registry.
    ///
    /// # Errors
    /// The cluster has no registry.
    pub fn check_in_use(&self) -> Result<(), RegistryError> {
        let name = LaterFeature::DeviceRegistry.name();
        let why = match self.client.state().map() {
            _ if self.is_in_use() => return Ok(()),
            Some(map) if map.keys.is_none() => {
                "this SCL has no key group, so it has no device registry".to_owned()
            }
            _ => format!(
                "the device registry is not active until the upgrade of the cluster is finished: upgrade all nodes, then \
                 wait or run `banyan ctl feature enable {name}`"
            ),
        };
        Err(RegistryError::Rejected(why))
    }

    fn uses(&self, feature: LaterFeature) -> bool {
        self.client.state().map().is_some_and(|map| feature.is_in(&map.features))
    }

    /// Rejects an operation that a leader of release 0.4.0 would apply only in part.
    fn check_supported(&self, operation: &v1::RegistryOperation) -> Result<(), RegistryError> {
        let feature = LaterFeature::FleetOperations;
        if apply::needs_fleet_operations(operation) && !self.uses(feature) {
            let why = format!(
                "this change needs the feature {}; finish the upgrade of the cluster",
                feature.name()
            );
            return Err(RegistryError::Rejected(why));
        }
        Ok(())
    }

    /// Returns the names of the SCL, once the cluster is known.
    pub fn scl(&self) -> Option<Scl> {
        self.client.state().map().map(|map| map.scl.clone())
    }

    /// Returns the account of the device that authenticates with a login name. It takes one read for a device's own name,
    /// and two for another.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn login(
        &self,
        kind: v1::LoginKind,
        login: &str,
    ) -> Result<Option<v1::DeviceAccount>, RequestError> {
        let name = v1::LoginName { kind: kind.into(), name: login.to_owned() };
        match self.query(device::slot(login), Query::Login(name)).await? {
            None => Ok(None),
            Some(Response::Account(account)) => Ok(Some(*account)),
            Some(Response::Holder(holder)) => {
                let has_login = |account: &v1::DeviceAccount| {
                    device::logins(&account.name, account.logins.as_ref()).any(|own| own == (kind, login))
                };
                Ok(self.account(&holder).await?.filter(has_login))
            }
            Some(_) => Err(unexpected()),
        }
    }

    /// Returns the account of the device with this name. That of a deleted device is blocked.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn account(&self, name: &str) -> Result<Option<v1::DeviceAccount>, RequestError> {
        match self.query(device::slot(name), Query::Account(name.to_owned())).await? {
            None => Ok(None),
            Some(Response::Account(account)) => Ok(Some(*account)),
            Some(_) => Err(unexpected()),
        }
    }

    /// Returns a device, unless it is deleted.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn device(&self, name: &str) -> Result<Option<v1::DeviceView>, RequestError> {
        Ok(self
            .stored(name)
            .await?
            .filter(|view| view.record.as_ref().is_some_and(|record| !record.is_deleted)))
    }

    async fn stored(&self, name: &str) -> Result<Option<v1::DeviceView>, RequestError> {
        match self.query(device::slot(name), Query::Device(name.to_owned())).await? {
            None => Ok(None),
            Some(Response::Device(view)) => Ok(Some(*view)),
            Some(_) => Err(unexpected()),
        }
    }

    /// Returns all presets, or only their version if it is `known_version`.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn presets(&self, known_version: i64) -> Result<v1::Presets, RequestError> {
        match self.query(records::presets_slot(), Query::Presets(known_version)).await? {
            Some(Response::Presets(presets)) => Ok(presets),
            _ => Err(unexpected()),
        }
    }

    /// Tells the shard that starts at `first` about an edge's contacts, and returns the epoch of the edge's reports.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn report_presence(
        &self,
        first: Slot,
        report: v1::PresenceReport,
    ) -> Result<u64, RequestError> {
        match self.query(first, Query::Presence(report)).await? {
            Some(Response::Presence(epoch)) => Ok(epoch),
            _ => Err(unexpected()),
        }
    }

    /// Applies one operation that is not audited, and returns its result.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn apply(
        &self,
        name: &str,
        kind: registry_operation::Kind,
    ) -> Result<v1::RegistryResult, RequestError> {
        let operation = v1::RegistryOperation { name: name.to_owned(), kind: Some(kind) };
        let mut results = self.write(vec![operation], &v1::RegistryBatch::default()).await?;
        results.pop().ok_or_else(unexpected)
    }

    /// Applies operations in batches like `template`, and returns their results in order.
    ///
    /// # Errors
    /// [`RequestError`]; some operations may have been applied.
    pub async fn write(
        &self,
        operations: Vec<v1::RegistryOperation>,
        template: &v1::RegistryBatch,
    ) -> Result<Vec<v1::RegistryResult>, RequestError> {
        let mut results = vec![apply::result(RegistryStatus::Elsewhere); operations.len()];
        let mut pending: Vec<usize> = (0..operations.len()).collect();
        let mut moved_since = None;
        while !pending.is_empty() {
            let write = |indexes: Vec<usize>| {
                let operations = indexes.iter().map(|index| operations[*index].clone()).collect();
                let batch = v1::RegistryBatch { operations, ..template.clone() };
                async move {
                    let slot = apply::slot(&batch.operations[0]);
                    let results = self.client.write_registry(slot, &batch, self.deadline()).await?;
                    Ok::<_, RequestError>(indexes.into_iter().zip(results))
                }
            };
            let batches = stream::iter(self.batches(&operations, &pending)).map(write);
            let written: Vec<_> = batches.buffer_unordered(BATCHES_MAX).try_collect().await?;
            written.into_iter().flatten().for_each(|(index, result)| results[index] = result);
            pending.retain(|index| results[*index].status() == RegistryStatus::Elsewhere);
            if !pending.is_empty() {
                if moved_since.get_or_insert_with(Instant::now).elapsed() >= self.timeout {
                    return Err(RequestError::Unavailable {
                        why: "the shard was split",
                        retry_after: MOVED_DELAY,
                    });
                }
                sleep(MOVED_DELAY).await;
            }
        }
        Ok(results)
    }

    /// Groups operations by their shards.
    fn batches(&self, operations: &[v1::RegistryOperation], indexes: &[usize]) -> Vec<Vec<usize>> {
        let map = self.client.state().map();
        let mut by_shard: BTreeMap<Option<ShardId>, Vec<usize>> = BTreeMap::new();
        for index in indexes {
            let shard = map.as_ref().and_then(|map| map.shards.shard_of(apply::slot(&operations[*index])));
            by_shard.entry(shard.map(|shard| shard.id)).or_default().push(*index);
        }
        let mut batches: Vec<(usize, Vec<usize>)> = by_shard
            .values()
            .flat_map(|all| all.chunks(OPERATIONS_MAX).map(<[usize]>::to_vec).enumerate())
            .collect();
        // Batches that are sent together go to different shards.
        batches.sort_by_key(|(turn, _)| *turn);
        batches.into_iter().map(|(_, batch)| batch).collect()
    }

    /// Returns the template of the batches that make up one change by the current task's actor.
    fn audited(&self, action: &str, target: &str, detail: String) -> v1::RegistryBatch {
        let entity = self.scl().map(|scl| scl.base).unwrap_or_default();
        let record = v1::AuditRecord {
            actor: Some(Actor::current(&entity).unwrap_or(v1::Actor { name: entity, source: String::new() })),
            action: action.to_owned(),
            target: target.to_owned(),
            detail,
            id: rand::random(),
            ..v1::AuditRecord::default()
        };
        v1::RegistryBatch { audit: Some(record), ..v1::RegistryBatch::default() }
    }

    async fn query(&self, slot: Slot, query: Query) -> Result<Option<Response>, RequestError> {
        self.client.query_registry(slot, query, self.deadline()).await
    }

    fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }
}

/// Returns an error that does not quote the response, which may contain a secret.
fn unexpected() -> RequestError {
    ConversionError::Missing("response of the device registry").into()
}
