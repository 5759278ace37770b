//! Owners of device certificates: by the URI `urn:...:<Node-ID>` in subjectAltName, or by the operator's list.

use super::sessions::{Owner, Sessions};
use banyan_edge_core::cluster::now;
use banyan_model::{
    Timestamp,
    security::{KeyRef, M2mNodeId},
};
use banyan_net::{
    session::KeyOwner,
    tls::{CertificateDer, Owners, certificate},
};
use data_encoding::HEXLOWER;
use std::{collections::HashMap, sync::Arc};

/// Looks up M2M nodes by their certificates.
pub(crate) struct DeviceCertificates {
    /// M2M nodes by serial number, in lowercase hexadecimal without leading zeros.
    pub(crate) nodes: Arc<HashMap<String, M2mNodeId>>,
    pub(crate) sessions: Arc<Sessions>,
}

impl Owners for DeviceCertificates {
    fn owner(&self, leaf: &CertificateDer<'_>) -> Result<KeyOwner, String> {
        let epoch = self.sessions.epoch();
        let node = node(&self.nodes, leaf)?;
        let key = KeyRef::Certificate(certificate::sha256(leaf));
        let not_after = certificate::expires(leaf).map_err(|failure| failure.to_string())?;
        // The maximum session age usually closes the session earlier.
        let expires = Timestamp(not_after.saturating_mul(1_000).min(now().0.saturating_add(YEAR_MS)));
        let owner = Owner { node, scl: None, key, expires, identity: None };
        self.sessions.open(owner, epoch).ok_or_else(|| "a revocation arrived during the handshake".to_owned())
    }
}

const YEAR_MS: i64 = 365 * 24 * 3_600_000;

fn node(nodes: &HashMap<String, M2mNodeId>, leaf: &CertificateDer<'_>) -> Result<M2mNodeId, String> {
    let serial = certificate::serial(leaf).map_err(|failure| failure.to_string())?;
    if let Some(node) = nodes.get(&serial_text(&serial)) {
        return Ok(*node);
    }
    let uris = certificate::uris(leaf).map_err(|failure| failure.to_string())?;
    let mut node_ids = uris.iter().filter_map(|uri| {
        let (urn, id) = uri.rsplit_once(':')?;
        urn.get(..4).filter(|scheme| scheme.eq_ignore_ascii_case("urn:"))?;
        M2mNodeId::parse(id)
    });
    match (node_ids.next(), node_ids.next()) {
        (Some(node), None) => Ok(node),
        (None, _) => Err("the certificate contains no M2M-Node-ID".to_owned()),
        (Some(_), Some(_)) => Err("the certificate contains more than one M2M-Node-ID".to_owned()),
    }
}

/// Formats a serial number as in the settings.
pub(crate) fn serial_text(serial: &[u8]) -> String {
    HEXLOWER.encode(serial).trim_start_matches('0').to_owned()
}
