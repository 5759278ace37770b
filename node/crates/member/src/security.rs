//! The MAS of this cluster: the keys of D/G M2M Nodes and the operations on them (TS 102 690 clause 8).
//!
//! The keys are the state of a separate Raft group, the key group. They are sealed with a data key, which is wrapped by
//! a key-encryption key that the cluster does not store. Only the leader responds, and only while its lease is valid,
//! so that a deposed leader never returns a revoked key. Every key operation is written to the audit log before the
//! response is sent.
//!
//! Invariants: keys are only stored sealed, and never appear in a log line, an error or a `Debug` output; the state
//! alone, or a backup of it, reveals no key; an operation that cannot be logged is not executed.

mod answer;
mod audit;
mod changes;
mod closures;
mod device_secrets;
mod devices;
mod expiring;
mod kek;
mod ledger;
mod operator;
mod reconcile;
mod replica;
mod restored;
mod seal;
mod storage_keys;
mod tokens;

#[cfg(test)]
mod tests;

pub(crate) use device_secrets::DeviceSecrets;
pub use kek::{FileKeys, KekError, KeyEncryption};
pub use ledger::names_an_scl;

use crate::{
    clock,
    directory::KEYS_GROUP,
    write_gate::{WriteGate, WriteKind},
};
use audit::{Audit, AuditError, Event};
use banyan_model::{
    Timestamp,
    placement::{NodeId, Shard},
};
use banyan_proto::{
    convert::ConversionError,
    release::LaterFeature,
    v1::{self, keys_command::Kind, keys_outcome},
};
use banyan_raft::{Group, Groups, ProposeError, Replay, StartError};
use banyan_storage::{GroupId, GroupState, KeyRange, Store};
use closures::RevocationHistory;
use kek::Secret;
use parking_lot::{Mutex, RwLock};
use prost::Message;
use replica::KeysReplica;
use std::{io, path::PathBuf, sync::Arc, time::Duration};
use tokio::sync::oneshot;

/// Settings of the key group; the same on every node.
#[derive(Clone)]
pub struct Config {
    /// Key-encryption key that wraps the data key. Without it, no key can be used and every request is rejected.
    pub kek: Option<Arc<dyn KeyEncryption>>,
    /// Path of this node's audit log.
    pub audit: PathBuf,
    /// FQDN of the MAS, in bootstrapParamSet and PSK identities with Kmr.
    pub mas_fqdn: String,
    /// FQDN of the NSCL, in PSK identities with Kmc.
    pub nscl_fqdn: String,
    /// securityLifetime of a Kmr that is imported without one. Default 3,650 days.
    pub kmr_lifetime: Duration,
    /// securityLifetime of a Kmc. Default 24 h.
    pub connection_lifetime: Duration,
}

impl Config {
    /// Returns the default settings with this audit log.
    pub fn new(audit: PathBuf) -> Config {
        Config {
            kek: None,
            audit,
            mas_fqdn: "mas.example.com".to_owned(),
            nscl_fqdn: "nscl.example.com".to_owned(),
            kmr_lifetime: Duration::from_secs(3_650 * 86_400),
            connection_lifetime: Duration::from_secs(86_400),
        }
    }
}

impl std::fmt::Debug for Config {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Config").field("audit", &self.audit).finish_non_exhaustive()
    }
}

/// This node's handle to the key group; cheap to clone.
#[derive(Clone)]
pub struct Keys {
    inner: Arc<Inner>,
}

struct Inner {
    config: Config,
    groups: Arc<Groups>,
    gate: Arc<WriteGate>,
    state: GroupState,
    ring: Arc<RevocationHistory>,
    audit: Audit,
    failures: audit::Failures,
    /// The unwrapped data key, with its wrapped form.
    data_key: Mutex<Option<(Vec<u8>, Secret)>>,
    group: RwLock<Option<Group>>,
}

/// Reason why a key request failed.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    /// Another node leads the key group.
    #[error("this node is not the leader of the key group")]
    NotLeader {
        /// ID of the leader, if known.
        leader: Option<NodeId>,
    },
    /// Too many requests, or not ready yet: try again.
    #[error("{0}")]
    Busy(&'static str),
    /// The outcome is unknown: the change may still happen.
    #[error("the outcome is unknown: the change may still be applied")]
    Unknown,
    /// The request was well-formed, but is rejected.
    #[error("{0}")]
    Refused(String),
    /// Requests of this kind fail until an operator intervenes.
    #[error("{0}")]
    Unable(String),
}

impl From<ConversionError> for KeysError {
    fn from(error: ConversionError) -> KeysError {
        KeysError::Refused(error.to_string())
    }
}

impl From<AuditError> for KeysError {
    fn from(error: AuditError) -> KeysError {
        KeysError::Unable(error.to_string())
    }
}

impl From<seal::SealError> for KeysError {
    fn from(error: seal::SealError) -> KeysError {
        KeysError::Unable(error.to_string())
    }
}

impl Keys {
    /// Creates the handle without starting the replica. Must be called in a tokio runtime.
    ///
    /// # Errors
    /// The thread for the audit log could not be started.
    pub fn new(config: Config, store: &Store, groups: Arc<Groups>) -> io::Result<Keys> {
        Keys::with_gate(config, store, groups, Arc::default())
    }

    /// Like [`Keys::new`], with the gate that the cluster's mode controls.
    pub(crate) fn with_gate(
        config: Config,
        store: &Store,
        groups: Arc<Groups>,
        gate: Arc<WriteGate>,
    ) -> io::Result<Keys> {
        let audit = Audit::open(&config.audit)?;
        let inner = Inner {
            groups,
            gate,
            state: store.state(GroupId(KEYS_GROUP)),
            ring: Arc::default(),
            audit,
            failures: audit::Failures::default(),
            data_key: Mutex::default(),
            group: RwLock::default(),
            config,
        };
        Ok(Keys { inner: Arc::new(inner) })
    }

    /// Loads the initial state of this node's replica from a backup file, before it is started. Sealed data can only be
    /// opened with the same key-encryption key.
    ///
    /// # Errors
    /// [`StartError`].
    pub async fn load(&self, keys: &Shard, file: PathBuf) -> Result<(), StartError> {
        let voters = keys.replicas.iter().copied().collect();
        self.inner.groups.load(GroupId(KEYS_GROUP), vec![storage_keys::everything()], file, voters).await
    }

    /// Starts or resumes the replay of an archived log onto the loaded snapshot. The secrets in it stay sealed.
    pub(crate) fn replay(&self, snapshot_index: u64) -> io::Result<Replay> {
        let state = &self.inner.state;
        let replica = Box::new(KeysReplica::new(state.clone(), Arc::default()));
        Replay::new(GroupId(KEYS_GROUP), state.clone(), replica, snapshot_index)
    }

    /// Returns the time of a command; `None` if `apply` will reject it.
    pub(crate) fn time_of(command: &bytes::Bytes) -> Option<Timestamp> {
        v1::KeysCommand::decode(command.clone()).ok().map(|command| Timestamp(command.at_ms))
    }

    /// Starts this node's replica.
    ///
    /// # Errors
    /// [`StartError`].
    pub async fn start(&self) -> Result<Group, StartError> {
        let Inner { groups, state, ring, group, .. } = &*self.inner;
        let replica = Arc::new(KeysReplica::new(state.clone(), ring.clone()));
        let started = groups.start(GroupId(KEYS_GROUP), replica).await?;
        *group.write() = Some(started.clone());
        tokio::spawn(reconcile::run(
            Arc::downgrade(&self.inner),
            self.inner.gate.clone(),
            started.leadership(),
        ));
        Ok(started)
    }
}

impl Keys {
    /// Returns the Raft group of this node's replica while it runs.
    pub fn group(&self) -> Option<Group> {
        self.inner.group.read().clone()
    }

    /// Releases the replica if it runs. Its Raft group keeps running; stop it next. Returns the key ranges of its
    /// records.
    pub fn end(&self) -> Vec<KeyRange> {
        *self.inner.group.write() = None;
        *self.inner.data_key.lock() = None;
        self.inner.ring.forget();
        vec![storage_keys::everything()]
    }
}

impl Inner {
    /// Returns the group if this node leads it and may read its state now.
    fn leading(&self) -> Result<Group, KeysError> {
        let group = self.group.read().clone().ok_or(KeysError::NotLeader { leader: None })?;
        match group.serves_reads() {
            Ok(()) if !clock::is_confirmed() => Err(KeysError::NotLeader { leader: None }),
            Ok(()) => Ok(group),
            Err(not) => Err(KeysError::NotLeader { leader: not.leader }),
        }
    }

    /// Reads a message from the state.
    fn find<M: Message + Default>(&self, key: &[u8]) -> Result<Option<M>, KeysError> {
        let value = self.state.view().get(key).map_err(replica::unreadable)?;
        Ok(value.map(M::decode).transpose().map_err(ConversionError::from)?)
    }

    /// Proposes a command and waits until it is applied.
    async fn propose(&self, mut kind: Kind) -> Result<keys_outcome::Kind, KeysError> {
        let group = self.leading()?;
        let write_kind = match kind {
            Kind::Revoke(_) | Kind::RevokeToken(_) | Kind::DeviceNotices(_) | Kind::RecordAudit(_) => {
                WriteKind::Correction
            }
            _ => WriteKind::Ordinary,
        };
        let _permit = self.gate.admit(write_kind).map_err(|closed| KeysError::Busy(closed.why))?;
        let has_registry = group.uses_later(LaterFeature::DeviceRegistry);
        if !has_registry && matches!(kind, Kind::DeviceNotices(_) | Kind::RecordAudit(_)) {
            return Err(KeysError::Busy("the key group does not use the device registry yet"));
        }
        if let Kind::AddKmr(add) = &mut kind {
            add.is_atomic = group.uses_later(LaterFeature::SubscriberAccess);
        }
        let may_evict = matches!(kind, Kind::AddKmr(v1::AddKmr { bind: Some(_), is_atomic: false, .. }));
        let audit = changes::RECORD.try_with(Clone::clone).ok().flatten().filter(|_| has_registry);
        let command = v1::KeysCommand { at_ms: clock::now().0, kind: Some(kind), audit }.encode_to_vec();
        // Replicas of release 0.4.0 evict a root key before they check the names of the new one, so a command that they would
        // reject stays out of the log.
        if may_evict {
            let outcome = replica::dry_run(&self.state.view(), command.clone().into())?;
            if let Some(keys_outcome::Kind::Refused(why)) = outcome.said.kind {
                return Err(KeysError::Refused(why));
            }
        }
        let (sender, receiver) = oneshot::channel();
        group.propose(command.into(), move |outcome| {
            // The receiver is gone if the request was canceled.
            let _ = sender.send(outcome);
        });
        let outcome = match receiver.await.unwrap_or(Err(ProposeError::Unknown)) {
            Ok(outcome) => outcome,
            Err(ProposeError::NotLeader { leader }) => {
                return Err(KeysError::NotLeader { leader });
            }
            Err(ProposeError::Busy) => return Err(KeysError::Busy("too many concurrent key changes")),
            Err(_) => return Err(KeysError::Unknown),
        };
        let outcome = v1::KeysOutcome::decode(outcome).map_err(ConversionError::from)?;
        match outcome.kind.ok_or(ConversionError::Missing("outcome"))? {
            keys_outcome::Kind::Refused(why) => Err(KeysError::Refused(why)),
            outcome => Ok(outcome),
        }
    }

    fn kek(&self) -> Result<&dyn KeyEncryption, KeysError> {
        let unset = || KeysError::Unable("keys.kek is not set: this cluster cannot store keys".to_owned());
        self.config.kek.as_deref().ok_or_else(unset)
    }

    fn wrapped_data_key(&self) -> Result<v1::DataKey, KeysError> {
        self.kek()?;
        self.find(&storage_keys::data_key())?.ok_or(KeysError::Busy("the data key has not been created yet"))
    }

    /// Returns the data key, which opens sealed keys.
    fn data_key(&self) -> Result<Secret, KeysError> {
        let stored = self.wrapped_data_key()?;
        let mut cached = self.data_key.lock();
        if let Some((wrapped, key)) = &*cached
            && *wrapped == stored.wrapped
        {
            return Ok(key.clone());
        }
        let key = unwrap_data_key(self.kek()?, &stored)?;
        *cached = Some((stored.wrapped.to_vec(), key.clone()));
        Ok(key)
    }

    /// Decrypts a sealed key. A failure means that the record was modified externally.
    fn open(&self, key: &banyan_model::security::KeyRef, sealed: &[u8]) -> Result<Secret, KeysError> {
        Ok(seal::open(&*self.data_key()?, &seal::owner(key), sealed).inspect_err(|_| {
            tracing::error!(%key, "cannot decrypt a stored key");
        })?)
    }

    /// Executes an operation with audit log entries before and after it. If the first entry cannot be written, the
    /// operation is not executed; if the second cannot, its result is not returned.
    async fn audited<T>(
        &self,
        event: Event,
        operation: impl Future<Output = Result<T, KeysError>>,
    ) -> Result<T, KeysError> {
        self.audit.record(&Event { result: "requested".to_owned(), ..event.clone() }).await?;
        let outcome = operation.await;
        let (result, detail) = match &outcome {
            Ok(_) => ("accepted", event.detail.clone()),
            Err(error @ KeysError::Refused(_)) => ("refused", error.to_string()),
            Err(error) => ("failed", error.to_string()),
        };
        self.audit.record(&Event { result: result.to_owned(), detail, ..event }).await?;
        outcome
    }
}

fn unwrap_data_key(kek: &dyn KeyEncryption, stored: &v1::DataKey) -> Result<Secret, KeysError> {
    kek.unwrap(&stored.kek, &stored.wrapped).map_err(|why| {
        tracing::error!(why, "cannot unwrap the data key");
        KeysError::Unable(format!("cannot unwrap the data key: {why}"))
    })
}
