//! Handlers for key requests from edges.

use super::{
    Inner, Keys, KeysError,
    audit::Event,
    changes,
    closures::NONE_YET,
    kek::Secret,
    ledger,
    seal::{fingerprint, owner, seal},
    storage_keys,
};
use crate::clock;
use aws_lc_rs::key_wrap::{AES_256, AesKek, KeyWrap};
use banyan_model::security::{KEY_OCTETS, KeyRef, M2mNodeId, PskIdentity};
use banyan_proto::{
    convert::{self, ConversionError, node_id},
    v1::{self, KmrState, keys_answer::Kind as Answer, keys_command, keys_outcome, keys_question},
};
use data_encoding::HEXLOWER;
use std::time::{Duration, Instant};
use tokio::time::timeout_at;

/// Maximum number of attempts to pick an unused number.
const ATTEMPTS_MAX: usize = 8;
/// Time after which an unused bootstrapped key is deleted (docs/standard/security.md 3.1; our own limit).
pub(super) const PENDING_MS: i64 = 24 * 3_600_000;
/// Maximum duration of a long poll.
const HOLD_MAX: Duration = Duration::from_secs(60);

impl Keys {
    /// Returns true if an edge may send this request.
    pub fn is_for_edges(question: &v1::KeysQuestion) -> bool {
        use keys_question::Kind;
        matches!(
            question.kind,
            Some(
                Kind::ResolveKey(_)
                    | Kind::Bootstrap(_)
                    | Kind::OpenConnection(_)
                    | Kind::AwaitClosures(_)
                    | Kind::Audit(_)
                    | Kind::ResolveToken(_)
                    | Kind::ResolveDevice(_)
                    | Kind::ConfirmKey(_)
                    | Kind::DeviceStatus(_)
                    | Kind::SearchAudit(_)
            )
        )
    }

    /// Handles a request if this node leads the group.
    ///
    /// # Errors
    /// [`KeysError`].
    pub async fn answer(
        &self,
        question: v1::KeysQuestion,
        deadline: Instant,
    ) -> Result<v1::KeysAnswer, KeysError> {
        self.answer_for(question, None, deadline).await
    }

    /// Like [`Keys::answer`], and records a change under the name of its actor.
    pub(crate) async fn answer_for(
        &self,
        question: v1::KeysQuestion,
        actor: Option<v1::Actor>,
        deadline: Instant,
    ) -> Result<v1::KeysAnswer, KeysError> {
        changes::RECORD.scope(changes::record(&question, actor), self.execute(question, deadline)).await
    }

    async fn execute(
        &self,
        question: v1::KeysQuestion,
        deadline: Instant,
    ) -> Result<v1::KeysAnswer, KeysError> {
        use keys_question::Kind;
        let inner = &*self.inner;
        inner.leading()?;
        let kind = match question.kind.ok_or(ConversionError::Missing("question"))? {
            Kind::ResolveKey(question) => inner.resolve_key(question).await?.map(Answer::Resolved),
            Kind::Bootstrap(question) => Some(Answer::Bootstrapped(inner.bootstrap(question).await?)),
            Kind::OpenConnection(question) => Some(Answer::Opened(inner.open_connection(question).await?)),
            Kind::AwaitClosures(question) => {
                let closures = inner.await_closures(question, deadline).await?;
                Some(Answer::Closures(inner.with_device_closures(closures)?))
            }
            Kind::Audit(event) => {
                inner.audit.record(&audit_event(event)?).await?;
                None
            }
            Kind::ResolveToken(question) => inner.resolve_token(&question)?.map(Answer::Token),
            Kind::ResolveDevice(question) => Some(Answer::DeviceKeys(inner.resolve_device(question).await?)),
            Kind::ConfirmKey(confirm) => {
                inner.confirm_key(confirm).await?;
                None
            }
            Kind::DeviceStatus(scl) => Some(Answer::DeviceStatus(inner.device_status(&scl)?)),
            Kind::AddDevice(add) => {
                inner.add_device(add).await?;
                None
            }
            Kind::RemoveDevice(remove) => {
                inner.remove_device(remove).await?;
                None
            }
            Kind::Import(keys) => Some(Answer::Imported(inner.import(keys).await?)),
            Kind::List(list) => Some(Answer::Listed(inner.list(&list)?)),
            Kind::Rotate(rotate) => Some(Answer::Rotated(inner.rotate(rotate).await?)),
            Kind::Revoke(revoke) => {
                inner.revoke(revoke).await?;
                None
            }
            Kind::CreateToken(create) => Some(Answer::TokenMade(inner.create_token(create).await?)),
            Kind::ListTokens(list) => Some(Answer::TokensListed(inner.list_tokens(&list)?)),
            Kind::RevokeToken(revoke) => Some(Answer::TokenRevoked(inner.revoke_token(revoke).await?)),
            Kind::DataKey(_) => Some(Answer::DataKey(inner.wrapped_data_key()?)),
            Kind::SearchAudit(search) => Some(Answer::AuditPage(inner.search_audit(&search)?)),
            Kind::DeviceNotices(notices) => {
                inner.propose(keys_command::Kind::DeviceNotices(notices)).await?;
                None
            }
            Kind::RecordAudit(_) => {
                inner.propose(keys_command::Kind::RecordAudit(true)).await?;
                None
            }
        };
        Ok(v1::KeysAnswer { kind })
    }
}

impl Inner {
    pub(super) async fn resolve_key(
        &self,
        question: v1::ResolveKey,
    ) -> Result<Option<v1::ResolvedKey>, KeysError> {
        let v1::ResolveKey { identity, source } = question;
        let resolved = match self.named(&identity)? {
            Some(key) => self.usable(&key)?,
            None => None,
        };
        // Writing the audit log may take a while; the response reflects the state at the time of the request.
        let identity_text = String::from_utf8_lossy(&identity).into_owned();
        match &resolved {
            Some(found) => self.record_export(found, source).await?,
            None => {
                if let Some(without) = self.failures.line(clock::now()) {
                    let detail = match without {
                        0 => identity_text,
                        more => format!("{identity_text} (and {more} more failures that were not logged)"),
                    };
                    let what = "resolve".to_owned();
                    let result = "refused".to_owned();
                    self.audit.record(&Event { what, result, source, detail, ..Event::default() }).await?;
                }
            }
        }
        // Check again: a deposed leader must not return a key that was revoked in the meantime.
        self.leading()?;
        Ok(resolved)
    }

    /// Writes the audit line for a key that is sent to an edge.
    pub(super) async fn record_export(&self, key: &v1::ResolvedKey, source: String) -> Result<(), KeysError> {
        let event = Event {
            what: "export".to_owned(),
            result: "accepted".to_owned(),
            node: shown_node(&key.node),
            key: convert::key_ref(key.key.clone())?.to_string(),
            source,
            detail: String::new(),
        };
        Ok(self.audit.record(&event).await?)
    }

    /// Returns the key that a PSK identity refers to. The forms are tried in the order of docs/standard/security.md
    /// 4.2: our own, the raw bytes of the node id, its hexadecimal digits, an alias.
    fn named(&self, identity: &[u8]) -> Result<Option<KeyRef>, KeysError> {
        let text = std::str::from_utf8(identity).ok();
        if let Some(identity) = text.and_then(PskIdentity::parse) {
            return Ok(Some(identity.key));
        }
        let raw = <[u8; 16]>::try_from(identity).ok().map(M2mNodeId);
        for node in raw.into_iter().chain(text.and_then(M2mNodeId::parse)) {
            if self.find::<v1::NodeRecord>(&storage_keys::node(node))?.is_some() {
                return self.newest(node);
            }
        }
        let aliased =
            self.state.view().get(&storage_keys::alias(identity)).map_err(super::replica::unreadable)?;
        match aliased {
            Some(node) => self.newest(node_id(&node)?),
            None => Ok(None),
        }
    }

    /// Returns the newest usable root key of a node.
    fn newest(&self, node: M2mNodeId) -> Result<Option<KeyRef>, KeysError> {
        let now = clock::now().0;
        let in_use = |record: &v1::KmrRecord| !ledger::has_ended(record, now);
        let newest = self.kmrs(node)?.into_iter().filter(in_use).max_by_key(|record| {
            // Prefer an active key: a legacy device does not refer to a key that it has never used.
            (record.state() == KmrState::Active, record.index)
        });
        Ok(newest.map(|record| KeyRef::Kmr { node, index: record.index }))
    }

    /// Returns all root keys of a node.
    pub(super) fn kmrs(&self, node: M2mNodeId) -> Result<Vec<v1::KmrRecord>, KeysError> {
        let (from, to) = storage_keys::kmrs(node);
        let keys = super::replica::scan(&self.state.view(), &from, &to, usize::MAX)?;
        let mut records = Vec::with_capacity(keys.len());
        for key in keys {
            records.extend(self.find::<v1::KmrRecord>(&key)?);
        }
        Ok(records)
    }

    /// Returns the named key if it may be used.
    pub(super) fn usable(&self, key: &KeyRef) -> Result<Option<v1::ResolvedKey>, KeysError> {
        let now = clock::now().0;
        let (node, sealed, expires_ms) = match key {
            KeyRef::Kmr { node, index } => {
                match self.find::<v1::KmrRecord>(&storage_keys::kmr(*node, *index))? {
                    Some(record) if !ledger::has_ended(&record, now) => {
                        (*node, record.sealed, record.expires_ms)
                    }
                    _ => return Ok(None),
                }
            }
            KeyRef::Kmc { connection, index } => {
                match self.find::<v1::ConnectionRecord>(&storage_keys::connection(*connection))? {
                    Some(record) if record.index == *index && record.expires_ms > now => {
                        (node_id(&record.node)?, record.sealed, record.expires_ms)
                    }
                    _ => return Ok(None),
                }
            }
            KeyRef::Certificate(_) => return Ok(None),
        };
        let of_node: v1::NodeRecord = self.find(&storage_keys::node(node))?.unwrap_or_default();
        if of_node.barred || self.is_blocked(&of_node.scl_id)? {
            return Ok(None);
        }
        let secret = self.open(key, &sealed)?;
        Ok(Some(v1::ResolvedKey {
            secret: secret.to_vec().into(),
            key: Some(key.into()),
            node: node.0.to_vec().into(),
            scl_id: Some(of_node.scl_id).filter(|scl| !scl.is_empty()),
            expires_ms,
        }))
    }

    fn check_not_blocked(&self, node: M2mNodeId) -> Result<(), KeysError> {
        let of_node: v1::NodeRecord = self.find(&storage_keys::node(node))?.unwrap_or_default();
        if self.is_blocked(&of_node.scl_id)? {
            return Err(KeysError::Refused("the device is blocked".to_owned()));
        }
        Ok(())
    }

    async fn bootstrap(&self, question: v1::Bootstrap) -> Result<v1::Bootstrapped, KeysError> {
        let v1::Bootstrap { node, kmr, certificate, source } = question;
        let node = node_id(&node)?;
        let kmr = secret(&kmr)?;
        let certificate = HEXLOWER.encode(&certificate);
        let event = Event {
            what: "bootstrap".to_owned(),
            node: node.to_string(),
            source,
            detail: format!("certificate {certificate}"),
            ..Event::default()
        };
        let new = NewKmr {
            node,
            key: &kmr,
            index: None,
            state: KmrState::Pending,
            expires_ms: 0,
            created_by: format!("{}{certificate}", super::expiring::BOOTSTRAP),
            bind: None,
        };
        let add = async {
            self.check_not_blocked(node)?;
            self.add_kmr(new).await
        };
        let record = self.audited(event, add).await?;
        let of_node: v1::NodeRecord = self.find(&storage_keys::node(node))?.unwrap_or_default();
        Ok(v1::Bootstrapped {
            index: record.index,
            expires_ms: record.expires_ms,
            mas_fqdn: self.config.mas_fqdn.clone(),
            scl_id: Some(of_node.scl_id),
        })
    }

    /// Adds a root key, with the next index if none is given. If the same key exists already, that one is returned.
    pub(super) async fn add_kmr(&self, new: NewKmr<'_>) -> Result<v1::KmrRecord, KeysError> {
        let NewKmr { node, key, index, state, expires_ms, created_by, bind } = new;
        let data_key = self.data_key()?;
        let now = clock::now().0;
        let expires_ms = match expires_ms {
            0 => now.saturating_add(millis(self.config.kmr_lifetime)),
            named if named <= now => {
                return Err(KeysError::Refused("the key has already expired".to_owned()));
            }
            named => named,
        };
        for _ in 0..ATTEMPTS_MAX {
            let of_node: v1::NodeRecord = self.find(&storage_keys::node(node))?.unwrap_or_default();
            let next = of_node.last_index.checked_add(1);
            let new_index = index
                .or(next)
                .ok_or(KeysError::Refused("the node has used up all key indexes".to_owned()))?;
            let name = KeyRef::Kmr { node, index: new_index };
            let record = v1::KmrRecord {
                node: node.0.to_vec().into(),
                index: new_index,
                sealed: seal(&data_key, &owner(&name), key)?.into(),
                expires_ms,
                state: state.into(),
                pending_until_ms: if state == KmrState::Pending { now + PENDING_MS } else { 0 },
                created_by: created_by.clone(),
                created_ms: now,
                fingerprint: fingerprint(&data_key, key).into(),
            };
            let add = v1::AddKmr { record: Some(record), bind: bind.clone(), is_atomic: false };
            match self.propose(keys_command::Kind::AddKmr(add)).await? {
                keys_outcome::Kind::Kmr(stands) if index.is_none_or(|index| index == stands) => {
                    let stored: Option<v1::KmrRecord> = self.find(&storage_keys::kmr(node, stands))?;
                    return stored.ok_or(KeysError::Unknown);
                }
                keys_outcome::Kind::Kmr(stands) => {
                    return Err(KeysError::Refused(format!("this key already exists with index {stands}")));
                }
                keys_outcome::Kind::Taken(_) if index.is_some() => {
                    return Err(KeysError::Refused("another key has this index".to_owned()));
                }
                _ => {}
            }
        }
        Err(KeysError::Busy("too many keys are being created concurrently for this node"))
    }

    async fn open_connection(&self, question: v1::OpenConnection) -> Result<v1::OpenedConnection, KeysError> {
        let v1::OpenConnection { node, kmr_index, kmc, source } = question;
        let node = node_id(&node)?;
        let kmc = secret(&kmc)?;
        let by = kmr_index.map(|index| KeyRef::Kmr { node, index });
        let event = Event {
            what: "connection".to_owned(),
            node: node.to_string(),
            key: by.as_ref().map(ToString::to_string).unwrap_or_default(),
            source,
            ..Event::default()
        };
        self.audited(event, self.connect(node, kmr_index, by, &kmc)).await
    }

    async fn connect(
        &self,
        node: M2mNodeId,
        kmr_index: Option<u32>,
        by: Option<KeyRef>,
        kmc: &Secret,
    ) -> Result<v1::OpenedConnection, KeysError> {
        self.check_not_blocked(node)?;
        let wraps = match &by {
            Some(key) => {
                let resolved = self.usable(key)?;
                let used = resolved
                    .ok_or(KeysError::Refused("the root key is unknown or no longer valid".to_owned()))?;
                secret(&used.secret)?
            }
            None => kmc.clone(),
        };
        let data_key = self.data_key()?;
        let now = clock::now().0;
        for _ in 0..ATTEMPTS_MAX {
            let connection = rand::random::<u64>();
            let index = 1;
            let name = KeyRef::Kmc { connection, index };
            let record = v1::ConnectionRecord {
                connection,
                index,
                node: node.0.to_vec().into(),
                sealed: seal(&data_key, &owner(&name), kmc)?.into(),
                expires_ms: now.saturating_add(millis(self.config.connection_lifetime)),
                kmr_index,
                created_ms: now,
                fingerprint: fingerprint(&data_key, kmc).into(),
            };
            let add = v1::AddConnection { record: Some(record) };
            match self.propose(keys_command::Kind::AddConnection(add)).await? {
                keys_outcome::Kind::Connection(stands) => {
                    let of_node: v1::NodeRecord = self.find(&storage_keys::node(node))?.unwrap_or_default();
                    return Ok(v1::OpenedConnection {
                        connection: stands.connection,
                        index: stands.index,
                        expires_ms: stands.expires_ms,
                        scl_id: of_node.scl_id,
                        wrapped_kmc: wrapped(&wraps, kmc)?.into(),
                        nscl_fqdn: self.config.nscl_fqdn.clone(),
                    });
                }
                keys_outcome::Kind::Taken(_) => {}
                _ => return Err(KeysError::Unknown),
            }
        }
        Err(KeysError::Busy("cannot allocate an unused connection number"))
    }

    async fn await_closures(
        &self,
        question: v1::AwaitClosures,
        deadline: Instant,
    ) -> Result<v1::Closures, KeysError> {
        let v1::AwaitClosures { after, hold_ms } = question;
        let hold = Duration::from_millis(hold_ms.into()).min(HOLD_MAX);
        let until = tokio::time::Instant::from_std(deadline.min(Instant::now() + hold));
        let mut newest = self.ring.newest();
        loop {
            let mut leadership = self.leading()?.leadership();
            leadership.mark_unchanged();
            newest.mark_unchanged();
            let count: Option<v1::ClosureCount> = self.find(&storage_keys::closures())?;
            let count = count.map_or(NONE_YET, |count| count.number);
            if let Some(closures) = self.ring.after(after, count) {
                return Ok(closures);
            }
            let changed = async {
                tokio::select! {
                    _ = newest.changed() => {}
                    _ = leadership.changed() => {}
                }
            };
            if timeout_at(until, changed).await.is_err() {
                return Ok(v1::Closures { number: after, ..Default::default() });
            }
        }
    }
}

/// A new root key.
pub(super) struct NewKmr<'a> {
    pub(super) node: M2mNodeId,
    pub(super) key: &'a Secret,
    /// Key index; `None` selects the next one.
    pub(super) index: Option<u32>,
    pub(super) state: KmrState,
    /// Expiry time; 0 selects the lifetime from the settings.
    pub(super) expires_ms: i64,
    pub(super) created_by: String,
    pub(super) bind: Option<v1::BindNode>,
}

pub(super) fn secret(bytes: &[u8]) -> Result<Secret, KeysError> {
    let mut secret = Secret::default();
    if bytes.len() != KEY_OCTETS {
        return Err(KeysError::Refused(format!(
            "a key must be {KEY_OCTETS} bytes long, not {}",
            bytes.len()
        )));
    }
    secret.copy_from_slice(bytes);
    Ok(secret)
}

/// Wraps a key (RFC 3394).
fn wrapped(kek: &Secret, key: &Secret) -> Result<Vec<u8>, KeysError> {
    let failed = |_| KeysError::Refused("cannot wrap the key".to_owned());
    let kek = AesKek::new(&AES_256, kek.as_ref()).map_err(failed)?;
    let mut output = [0; KEY_OCTETS + 8];
    Ok(kek.wrap(key.as_ref(), &mut output).map_err(failed)?.to_vec())
}

fn millis(span: Duration) -> i64 {
    i64::try_from(span.as_millis()).unwrap_or(i64::MAX)
}

fn shown_node(bytes: &[u8]) -> String {
    node_id(bytes).map(|node| node.to_string()).unwrap_or_default()
}

/// Decodes an event that an edge reports.
fn audit_event(event: v1::AuditEvent) -> Result<Event, KeysError> {
    let v1::AuditEvent { what, node, key, source, result, detail } = event;
    let key = match key {
        Some(key) => convert::key_ref(Some(key))?.to_string(),
        None => String::new(),
    };
    Ok(Event { what, result, node: shown_node(&node), key, source, detail })
}
