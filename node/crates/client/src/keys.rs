//! An edge's queries to the key group, which stores keys and tokens (TS 102 690 clause 8).

pub use crate::renamed::keys::*;

use crate::{Client, RequestError, client::unexpected, target::RequestTarget};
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

/// A secret that is zeroized on drop.
pub type Secret = Zeroizing<[u8; KEY_OCTETS]>;

/// A key and its owner.
#[derive(Clone)]
pub struct ResolvedKey {
    /// The key itself.
    pub secret: Secret,
    /// Reference to the key.
    pub key: KeyRef,
    /// The M2M node that owns the key.
    pub node: M2mNodeId,
    /// The sclId that the key record allows.
    pub scl: Option<String>,
    /// Expiration time.
    pub expires: Timestamp,
}

/// Status of a managed device in the key group.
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
    /// securityEncryptedM2MKey, 40 bytes.
    pub wrapped_kmc: Vec<u8>,
    /// FQDN of the NSCL, for the PSK identity of later channels.
    pub nscl_fqdn: String,
}

/// Keys, nodes and tokens that were revoked since the last query.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Closures {
    /// Sequence number to pass as `after` in the next query.
    pub number: u64,
    /// The revoked keys, nodes and tokens.
    pub closed: Vec<Closure>,
    /// True if earlier revocations were missed, so that every session and token must be checked again.
    pub everything: bool,
}

/// A revoked key, node or token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Closure {
    /// All sessions established with this key.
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
    /// Expiration time; `None` if the token never expires.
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

    /// Returns the keys with which the named managed device may authenticate, oldest first. There are several during a
    /// password rotation. `source` is the device's address.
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

    /// Records the Kmr of a certificate-based bootstrap. The key is pending until a service connection uses it.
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

    /// Records the Kmc of a service connection. `kmr_index` identifies the Kmr that authenticated the connection, and
    /// is `None` if a certificate did.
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

    /// Returns the revocations after sequence number `after`, waiting up to `hold` for one.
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

    /// Writes an edge's event to the audit log, and returns once it is recorded.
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
        Ok(self.resolve_labeled_token(digest, deadline).await?.map(|(token, _)| token))
    }

    /// Like [`Client::resolve_token`], with the token's label.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn resolve_labeled_token(
        &self,
        digest: [u8; 32],
        deadline: Instant,
    ) -> Result<Option<(Token, String)>, RequestError> {
        let question = v1::ResolveToken { digest: digest.to_vec().into() };
        match self.ask_keys(keys_question::Kind::ResolveToken(question), deadline).await? {
            None => Ok(None),
            Some(keys_answer::Kind::Token(v1::Token { entity, expires_ms, label })) => {
                let expires = (expires_ms != 0).then_some(Timestamp(expires_ms));
                Ok(Some((Token { entity, expires }, label)))
            }
            Some(other) => Err(unexpected_kind(&other)),
        }
    }

    /// Forwards an operator's request to the key group, which rejects it if it comes from an edge.
    ///
    /// # Errors
    /// [`RequestError`].
    pub async fn operate_keys(
        &self,
        kind: keys_question::Kind,
        deadline: Instant,
    ) -> Result<v1::KeysAnswer, RequestError> {
        let question = v1::internal::Kind::Keys(v1::KeysQuestion { kind: Some(kind) });
        let response = self.internal_as_actor(RequestTarget::Keys, question, deadline).await?;
        Ok(v1::KeysAnswer { kind: read_answer(response)? })
    }

    async fn ask_keys(
        &self,
        kind: keys_question::Kind,
        deadline: Instant,
    ) -> Result<Option<keys_answer::Kind>, RequestError> {
        let question = v1::internal::Kind::Keys(v1::KeysQuestion { kind: Some(kind) });
        read_answer(self.internal(RequestTarget::Keys, question, deadline).await?)
    }

    async fn hold_keys(
        &self,
        kind: keys_question::Kind,
        hold: Duration,
        deadline: Instant,
    ) -> Result<Option<keys_answer::Kind>, RequestError> {
        let question = v1::internal::Kind::Keys(v1::KeysQuestion { kind: Some(kind) });
        read_answer(self.internal_held(RequestTarget::Keys, question, 0, hold, deadline).await?)
    }
}

fn read_answer(response: What) -> Result<Option<keys_answer::Kind>, RequestError> {
    match response {
        What::Keys(response) => match response.kind {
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

fn secret(bytes: &[u8]) -> Result<Secret, ConversionError> {
    let mut secret = Secret::default();
    if bytes.len() != KEY_OCTETS {
        return Err(ConversionError::Missing("secret"));
    }
    secret.copy_from_slice(bytes);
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

fn unexpected_reply(response: Option<keys_answer::Kind>) -> RequestError {
    response.as_ref().map_or(RequestError::Answer(ConversionError::Missing("response")), unexpected_kind)
}

/// Returns an error that names only the response's kind, because the response may contain a secret.
fn unexpected_kind(response: &keys_answer::Kind) -> RequestError {
    let what = match response {
        keys_answer::Kind::Resolved(_) => "resolved",
        keys_answer::Kind::Bootstrapped(_) => "bootstrapped",
        keys_answer::Kind::Opened(_) => "opened",
        keys_answer::Kind::Closures(_) => "revocations",
        keys_answer::Kind::Token(_) => "token",
        keys_answer::Kind::DeviceKeys(_) => "device keys",
        keys_answer::Kind::DeviceStatus(_) => "device status",
        keys_answer::Kind::Imported(_) => "imported",
        keys_answer::Kind::Listed(_) => "listed",
        keys_answer::Kind::Rotated(_) => "rotated",
        keys_answer::Kind::TokenMade(_) => "token created",
        keys_answer::Kind::TokensListed(_) => "tokens listed",
        keys_answer::Kind::TokenRevoked(_) => "token revoked",
        keys_answer::Kind::DataKey(_) => "data key",
        keys_answer::Kind::AuditPage(_) => "audit records",
        keys_answer::Kind::Refused(_) => "rejected",
    };
    RequestError::Answer(ConversionError::Unknown { what, value: "unexpected response".to_owned() })
}
