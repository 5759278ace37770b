//! Questions of an edge to the group that keeps keys and tokens (TS 102 690 clause 8).

pub use crate::renamed::keys::*;

use crate::{Client, RequestError, client::unexpected, target::QuestionTarget};
use banyan_model::{
    Timestamp,
    security::{KEY_OCTETS, KeyRef, M2mNodeId},
};
use banyan_proto::{
    convert::{self, ConversionError},
    v1::{self, answer::What, keys_answer, keys_question},
};
use std::time::Duration;
use tokio::time::Instant;
use zeroize::Zeroizing;

/// A secret, wiped when it is dropped.
pub type Secret = Zeroizing<[u8; KEY_OCTETS]>;

/// A key and its owner.
#[derive(Clone)]
pub struct ResolvedKey {
    /// The key itself.
    pub secret: Secret,
    /// Reference to the key.
    pub key: KeyRef,
    /// The node that owns it.
    pub node: M2mNodeId,
    /// sclId that the key's record allows.
    pub scl: Option<String>,
    /// Time when it expires.
    pub expires: Timestamp,
}

/// Status of a managed device in the keys' group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DeviceStatus {
    /// The node in the [`Closure::Node`] that reports the removal of the device.
    pub node: M2mNodeId,
    /// True if the device must be rejected, whichever credential it presents.
    pub is_removed: bool,
    /// True if the device has keys, had keys, or is removed.
    pub is_known: bool,
}

/// Result of a bootstrap.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BootstrapResult {
    /// securityKmrIndex.
    pub index: u32,
    /// securityLifetime of Kmr.
    pub expires: Timestamp,
    /// securityMasFqdn.
    pub mas_fqdn: String,
    /// sclId with which the node must register.
    pub scl: Option<String>,
}

/// A service connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OpenedConnection {
    /// securityConnectionId.
    pub connection: u64,
    /// securityKmcIndex.
    pub index: u32,
    /// securityLifetime of Kmc.
    pub expires: Timestamp,
    /// The sclId of the node.
    pub scl: String,
    /// securityEncryptedM2MKey, 40 octets.
    pub wrapped_kmc: Vec<u8>,
    /// FQDN of the NSCL, for the PSK identity of later channels.
    pub nscl_fqdn: String,
}

/// Keys, nodes and tokens that were closed since the last question.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Closures {
    /// Number to pass as `after` in the next question.
    pub number: u64,
    /// The closed keys, nodes and tokens.
    pub closed: Vec<Closure>,
    /// True if earlier closures are missing: then every session and token must be checked again.
    pub everything: bool,
}

/// A key, node or token that must not be used any more.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Closure {
    /// Sessions made with this key.
    Key(KeyRef),
    /// All sessions of this node.
    Node(M2mNodeId),
    /// The token with this SHA-256.
    Token([u8; 32]),
}

/// Owner of a token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Token {
    /// The requestingEntity.
    pub entity: String,
    /// Time when it expires; `None` if never.
    pub expires: Option<Timestamp>,
}

impl Client {
    /// Returns the key of a PSK identity that a peer sent; `None` if there is no valid one. `source` is the peer's
    /// address.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn resolve_key(
        &self,
        identity: &[u8],
        source: &str,
        deadline: Instant,
    ) -> Result<Option<ResolvedKey>, RequestError> {
        let question = v1::ResolveKey { identity: identity.to_vec().into(), source: source.to_owned() };
        match self.ask_keys(keys_question::Kind::ResolveKey(question), deadline).await? {
            None => Ok(None),
            Some(keys_answer::Kind::Resolved(key)) => Ok(Some(resolved_key(key)?)),
            Some(other) => Err(unexpected_kind(&other)),
        }
    }

    /// Returns the keys that the managed device with this name may authenticate with, oldest first. There are several while
    /// its password is being replaced. `source` is the device's address.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn resolve_device(
        &self,
        name: &str,
        source: &str,
        deadline: Instant,
    ) -> Result<Vec<ResolvedKey>, RequestError> {
        let question = v1::ResolveKey { identity: name.to_owned().into(), source: source.to_owned() };
        match self.ask_keys(keys_question::Kind::ResolveDevice(question), deadline).await? {
            Some(keys_answer::Kind::DeviceKeys(device)) => {
                Ok(device.keys.into_iter().map(resolved_key).collect::<Result<_, _>>()?)
            }
            other => Err(unexpected_reply(other)),
        }
    }

    /// Reports that a managed device has authenticated with this key, which revokes the keys that it replaces.
    ///
    /// # Errors
    /// [`RequestError`]; `Refused` if the key is no longer valid.
    pub async fn confirm_key(
        &self,
        key: &KeyRef,
        source: &str,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let question = v1::ConfirmKey { key: Some(key.into()), source: source.to_owned() };
        match self.ask_keys(keys_question::Kind::ConfirmKey(question), deadline).await? {
            None => Ok(()),
            Some(other) => Err(unexpected_kind(&other)),
        }
    }

    /// Returns the status of the managed device with this sclId.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn device_status(&self, scl: &str, deadline: Instant) -> Result<DeviceStatus, RequestError> {
        match self.ask_keys(keys_question::Kind::DeviceStatus(scl.to_owned()), deadline).await? {
            Some(keys_answer::Kind::DeviceStatus(status)) => Ok(DeviceStatus {
                node: convert::node_id(&status.node)?,
                is_removed: status.is_removed,
                is_known: status.is_known,
            }),
            other => Err(unexpected_reply(other)),
        }
    }

    /// Records the Kmr of a bootstrap by certificate; it is pending until a service connection uses it.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn bootstrap(
        &self,
        node: M2mNodeId,
        kmr: &[u8; KEY_OCTETS],
        certificate: [u8; 32],
        source: &str,
        deadline: Instant,
    ) -> Result<BootstrapResult, RequestError> {
        let question = v1::Bootstrap {
            node: node.0.to_vec().into(),
            kmr: kmr.to_vec().into(),
            certificate: certificate.to_vec().into(),
            source: source.to_owned(),
        };
        match self.ask_keys(keys_question::Kind::Bootstrap(question), deadline).await? {
            Some(keys_answer::Kind::Bootstrapped(result)) => Ok(BootstrapResult {
                index: result.index,
                expires: Timestamp(result.expires_ms),
                mas_fqdn: result.mas_fqdn,
                scl: result.scl_id,
            }),
            other => Err(unexpected_reply(other)),
        }
    }

    /// Records the Kmc of a service connection. `kmr_index` is that of its Kmr; `None` if it was made by a certificate.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn open_connection(
        &self,
        node: M2mNodeId,
        kmr_index: Option<u32>,
        kmc: &[u8; KEY_OCTETS],
        source: &str,
        deadline: Instant,
    ) -> Result<OpenedConnection, RequestError> {
        let question = v1::OpenConnection {
            node: node.0.to_vec().into(),
            kmr_index,
            kmc: kmc.to_vec().into(),
            source: source.to_owned(),
        };
        match self.ask_keys(keys_question::Kind::OpenConnection(question), deadline).await? {
            Some(keys_answer::Kind::Opened(connection)) => Ok(OpenedConnection {
                connection: connection.connection,
                index: connection.index,
                expires: Timestamp(connection.expires_ms),
                scl: connection.scl_id,
                wrapped_kmc: connection.wrapped_kmc.to_vec(),
                nscl_fqdn: connection.nscl_fqdn,
            }),
            other => Err(unexpected_reply(other)),
        }
    }

    /// Returns the closures after number `after`; waits for one for at most `hold`.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn closures(
        &self,
        after: u64,
        hold: Duration,
        deadline: Instant,
    ) -> Result<Closures, RequestError> {
        let hold_ms = u32::try_from(hold.as_millis()).unwrap_or(u32::MAX);
        let question = v1::AwaitClosures { after, hold_ms };
        match self.hold_keys(keys_question::Kind::AwaitClosures(question), hold, deadline).await? {
            Some(keys_answer::Kind::Closures(closures)) => Ok(Closures {
                number: closures.number,
                closed: closures.closed.into_iter().map(closure).collect::<Result<_, _>>()?,
                everything: closures.everything,
            }),
            other => Err(unexpected_reply(other)),
        }
    }

    /// Writes an event of an edge to the audit log; returns when it is recorded.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn audit(&self, event: v1::AuditEvent, deadline: Instant) -> Result<(), RequestError> {
        match self.ask_keys(keys_question::Kind::Audit(event), deadline).await? {
            None => Ok(()),
            Some(other) => Err(unexpected_kind(&other)),
        }
    }

    /// Returns the owner of the token with this SHA-256; `None` if there is no valid one.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn resolve_token(
        &self,
        digest: [u8; 32],
        deadline: Instant,
    ) -> Result<Option<Token>, RequestError> {
        let question = v1::ResolveToken { digest: digest.to_vec().into() };
        match self.ask_keys(keys_question::Kind::ResolveToken(question), deadline).await? {
            None => Ok(None),
            Some(keys_answer::Kind::Token(token)) => Ok(Some(Token {
                entity: token.entity,
                expires: (token.expires_ms != 0).then_some(Timestamp(token.expires_ms)),
            })),
            Some(other) => Err(unexpected_kind(&other)),
        }
    }

    /// Passes a question of an operator to the keys' group, which refuses it from an edge.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn operate_keys(
        &self,
        kind: keys_question::Kind,
        deadline: Instant,
    ) -> Result<v1::KeysAnswer, RequestError> {
        Ok(v1::KeysAnswer { kind: self.ask_keys(kind, deadline).await? })
    }

    async fn ask_keys(
        &self,
        kind: keys_question::Kind,
        deadline: Instant,
    ) -> Result<Option<keys_answer::Kind>, RequestError> {
        let question = v1::internal::Kind::Keys(v1::KeysQuestion { kind: Some(kind) });
        read_answer(self.internal(QuestionTarget::Keys, question, deadline).await?)
    }

    async fn hold_keys(
        &self,
        kind: keys_question::Kind,
        hold: Duration,
        deadline: Instant,
    ) -> Result<Option<keys_answer::Kind>, RequestError> {
        let question = v1::internal::Kind::Keys(v1::KeysQuestion { kind: Some(kind) });
        read_answer(self.internal_held(QuestionTarget::Keys, question, 0, hold, deadline).await?)
    }
}

fn read_answer(answer: What) -> Result<Option<keys_answer::Kind>, RequestError> {
    match answer {
        What::Keys(answer) => match answer.kind {
            Some(keys_answer::Kind::Refused(refused)) => Err(RequestError::Refused(refused.why)),
            kind => Ok(kind),
        },
        other => Err(unexpected(&other)),
    }
}

fn resolved_key(key: v1::ResolvedKey) -> Result<ResolvedKey, ConversionError> {
    Ok(ResolvedKey {
        secret: secret(&key.secret)?,
        key: convert::key_ref(key.key)?,
        node: convert::node_id(&key.node)?,
        scl: key.scl_id,
        expires: Timestamp(key.expires_ms),
    })
}

fn secret(octets: &[u8]) -> Result<Secret, ConversionError> {
    let mut secret = Secret::default();
    if octets.len() != KEY_OCTETS {
        return Err(ConversionError::Missing("secret"));
    }
    secret.copy_from_slice(octets);
    Ok(secret)
}

fn closure(closed: v1::Closed) -> Result<Closure, ConversionError> {
    if closed.key.is_some() {
        return Ok(Closure::Key(convert::key_ref(closed.key)?));
    }
    match <[u8; 32]>::try_from(closed.token.as_ref()) {
        Ok(digest) => Ok(Closure::Token(digest)),
        Err(_) => Ok(Closure::Node(convert::node_id(&closed.node)?)),
    }
}

fn unexpected_reply(answer: Option<keys_answer::Kind>) -> RequestError {
    answer.as_ref().map_or(RequestError::Answer(ConversionError::Missing("answer")), unexpected_kind)
}

/// Names only the kind of the answer, which may contain a secret.
fn unexpected_kind(answer: &keys_answer::Kind) -> RequestError {
    let what = match answer {
        keys_answer::Kind::Resolved(_) => "resolved",
        keys_answer::Kind::Bootstrapped(_) => "bootstrapped",
        keys_answer::Kind::Opened(_) => "opened",
        keys_answer::Kind::Closures(_) => "closures",
        keys_answer::Kind::Token(_) => "token",
        keys_answer::Kind::DeviceKeys(_) => "device keys",
        keys_answer::Kind::DeviceStatus(_) => "device status",
        keys_answer::Kind::Imported(_) => "imported",
        keys_answer::Kind::Listed(_) => "listed",
        keys_answer::Kind::Rotated(_) => "rotated",
        keys_answer::Kind::TokenMade(_) => "token made",
        keys_answer::Kind::TokensListed(_) => "tokens listed",
        keys_answer::Kind::TokenRevoked(_) => "token revoked",
        keys_answer::Kind::Refused(_) => "refused",
    };
    RequestError::Answer(ConversionError::Unknown { what, value: "not asked for".to_owned() })
}
