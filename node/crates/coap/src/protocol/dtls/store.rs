//! The sessions in the cluster, as one listener reads and writes them.

use super::{
    channel::Channel,
    cipher::{Cipher, RecordKeys},
    login::{CertificateLogin, Chain},
};
use crate::protocol::{DatagramPath, PskOwner};
use aws_lc_rs::digest::{Context, SHA256};
use banyan_client::{
    Client, RequestError,
    internal::{DtlsResult, change_dtls_sessions, find_dtls_sessions, stores_dtls_sessions},
    registry::Registry,
};
use banyan_net::tls::CertificateDer;
use banyan_program::machine;
use banyan_proto::v1::{self, DtlsCipher};
use bytes::Bytes;
use std::{
    net::{IpAddr, Ipv6Addr, SocketAddr},
    time::Duration,
};

/// Timeout for one request, which outlasts the loss of a leader.
const TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct SessionStore {
    client: Client,
    registry: Registry,
    /// The same after a restart of this edge.
    pub(super) listener: u64,
}

/// A session that the cluster has returned.
pub(super) struct StoredSession {
    pub(super) number: u64,
    pub(super) record: v1::DtlsSession,
    pub(super) secrets: v1::DtlsSecrets,
    pub(super) keys: RecordKeys,
}

impl SessionStore {
    pub(crate) fn new(client: Client, address: SocketAddr) -> SessionStore {
        let listener = short_digest(&format!("{} {address}", machine::host_name()));
        SessionStore { registry: Registry::new(client.clone(), TIMEOUT), client, listener }
    }

    pub(super) fn is_in_use(&self) -> bool {
        stores_dtls_sessions(&self.registry)
    }

    /// Returns a page of sessions, and its last key if more may follow.
    pub(super) async fn find(
        &self,
        query: v1::DtlsQuery,
    ) -> Result<(Vec<StoredSession>, Option<v1::DtlsSessionKey>), RequestError> {
        let v1::DtlsPage { sessions, last } = find_dtls_sessions(&self.registry, query).await?;
        Ok((sessions.into_iter().filter_map(StoredSession::new).collect(), last))
    }

    pub(super) async fn change(&self, change: v1::DtlsChange) -> DtlsResult {
        self.change_all(vec![change]).await.pop().expect("each change has a result")
    }

    pub(super) async fn change_all(&self, changes: Vec<v1::DtlsChange>) -> Vec<DtlsResult> {
        change_dtls_sessions(&self.registry, changes).await
    }

    /// Returns the digest of an entity, which is the same for its URI and its local path.
    pub(super) fn entity_digest(&self, entity: &str) -> u64 {
        let map = self.client.map();
        let path = map.borrow().as_ref().and_then(|map| map.scl.local_path(&map.scl.entity(entity).0));
        short_digest(&path.map_or_else(|| entity.to_owned(), |path| path.to_string()))
    }

    /// Returns what names a session, and where its peer is.
    pub(super) fn describe(&self, id: u64, entity: &str, ip: IpAddr, path: DatagramPath) -> v1::DtlsSession {
        v1::DtlsSession {
            key: Some(v1::DtlsSessionKey { ip: ip_bytes(ip), entity: self.entity_digest(entity), id }),
            port: path.peer.port().into(),
            listener: self.listener,
            local_ip: path.local.map(ip_bytes).unwrap_or_default(),
            ..v1::DtlsSession::default()
        }
    }
}

impl StoredSession {
    /// Returns `None` for a session that only a later release can continue.
    fn new(mut record: v1::DtlsSession) -> Option<StoredSession> {
        let secrets = record.secrets.take()?;
        let cipher = match secrets.cipher() {
            DtlsCipher::Aes128Ccm8 => Cipher::Ccm8,
            DtlsCipher::Aes128Ccm => Cipher::Ccm,
            DtlsCipher::Aes128Gcm => Cipher::Gcm,
            DtlsCipher::Unspecified => return None,
        };
        Some(StoredSession {
            number: record.key.as_ref()?.id,
            keys: RecordKeys::new(cipher, &secrets.key_block)?,
            record,
            secrets,
        })
    }

    /// Returns the client's certificates, unless it has used a pre-shared key.
    pub(super) fn chain(&self) -> Option<Chain> {
        let chain: Chain =
            self.secrets.certificates.iter().map(|der| CertificateDer::from(der.to_vec())).collect();
        (!chain.is_empty()).then_some(chain)
    }

    /// Returns true if an owner has the key and the entity with which the session was established.
    pub(super) fn belongs_to(&self, owner: &PskOwner) -> bool {
        login_digest(&self.keys, owner) == self.secrets.login
    }

    pub(super) fn channel(&self, next_sent: u64) -> Channel {
        let fragment_bytes_max = Some(self.secrets.fragment_bytes_max as usize).filter(|bytes| *bytes > 0);
        Channel::with_keys(self.keys.clone(), next_sent, fragment_bytes_max)
    }

    /// Returns the path on which the peer at this IP address was last heard.
    pub(super) fn path(&self, ip: IpAddr) -> Option<DatagramPath> {
        let local = <[u8; 16]>::try_from(&self.record.local_ip[..])
            .ok()
            .map(|bytes| IpAddr::from(Ipv6Addr::from(bytes)));
        let local = local.map(|local| if ip.is_ipv4() { local.to_canonical() } else { local });
        Some(DatagramPath { peer: SocketAddr::new(ip, self.record.port.try_into().ok()?), local })
    }
}

/// Returns what another edge needs to continue a session.
pub(super) fn secrets(
    channel: &Channel,
    established_ms: i64,
    owner: &PskOwner,
    certificate: Option<&CertificateLogin>,
) -> Option<v1::DtlsSecrets> {
    let (keys, _) = channel.exported()?;
    let cipher = match keys.cipher {
        Cipher::Ccm8 => DtlsCipher::Aes128Ccm8,
        Cipher::Ccm => DtlsCipher::Aes128Ccm,
        Cipher::Gcm => DtlsCipher::Aes128Gcm,
    };
    let chain = certificate.into_iter().flat_map(|login| login.chain.iter());
    Some(v1::DtlsSecrets {
        cipher: cipher.into(),
        key_block: keys.block.to_vec().into(),
        fragment_bytes_max: channel.fragment_bytes_max.unwrap_or_default().try_into().ok()?,
        established_ms,
        identity: if certificate.is_some() { Bytes::new() } else { owner.identity.clone().into() },
        certificates: chain.map(|der| der.to_vec().into()).collect(),
        login: login_digest(keys, owner),
    })
}

pub(super) fn ip_bytes(ip: IpAddr) -> Bytes {
    let ip = match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    ip.octets().to_vec().into()
}

fn login_digest(keys: &RecordKeys, owner: &PskOwner) -> Bytes {
    let mut digest = Context::new(&SHA256);
    for part in
        [&keys.block[..], &(owner.key.len() as u64).to_be_bytes(), &owner.key, owner.entity.as_bytes()]
    {
        digest.update(part);
    }
    Bytes::copy_from_slice(&digest.finish().as_ref()[..16])
}

fn short_digest(text: &str) -> u64 {
    let digest = aws_lc_rs::digest::digest(&SHA256, text.as_bytes());
    u64::from_be_bytes(*digest.as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
}
