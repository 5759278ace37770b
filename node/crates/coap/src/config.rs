//! `[coap]`: listeners for CoAP and LwM2M.

use crate::protocol::PskOwner;
use banyan_edge_core::config::{ConfigError, KeyEntry, SharedConfig};
use data_encoding::HEXLOWER_PERMISSIVE;
use documented::DocumentedFields;
use serde::{Deserialize, Serialize};
use std::{
    collections::HashMap,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};

/// Limits for a pre-shared key and its identity (RFC 4279 5.3).
const KEY_BYTES_MAX: usize = 64;
const IDENTITY_BYTES_MAX: usize = 128;

/// Listeners for CoAP, which also serve LwM2M devices. `[limits]` applies to them too.
#[derive(Clone, Debug, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Coap {
    /// Listener for plain CoAP over UDP; usually port 5683. Default: none.
    pub listen: Option<SocketAddr>,
    /// Listener for plain CoAP over TCP; usually port 5683. Default: none.
    pub listen_tcp: Option<SocketAddr>,
    /// Listener for CoAP over DTLS with pre-shared keys; usually port 5684. Default: none.
    pub listen_dtls: Option<SocketAddr>,
    /// The host at which devices reach these listeners, which LwM2M bootstrap sends to them. Default: the host of
    /// `public_uri`.
    pub public_host: Option<String>,
    /// The largest block that is sent over UDP: a power of two from 16 to 1,024. Default 512.
    pub block_bytes: usize,
    /// Maximum number of DTLS sessions. A new session beyond it closes the longest idle one. Default 20,000.
    pub sessions_max: usize,
    /// How long a device in queue mode stays awake after its last message. Default 93 s.
    pub awake_ms: u64,
    /// How long the UDP ports stay open when the edge stops, so that a load balancer can redirect devices. Default 0.
    pub linger_ms: u64,
    /// A CSV file of additional LwM2M resources, with their types and the containers that store their values. Default:
    /// none.
    pub resources: Option<PathBuf>,
    /// Entities that the plain listeners identify by source address. Anyone who can send from that address acts as the
    /// entity.
    pub plain: Vec<EntityOfAddress>,
    /// Pre-shared keys for DTLS, in addition to the keys stored in the cluster.
    pub keys: Vec<KeyEntry>,
}

/// An entity that the plain listeners identify by its source address.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct EntityOfAddress {
    /// The entity's source address.
    pub source: IpAddr,
    /// The entity: a URI or a local path.
    pub entity: String,
}

impl Default for Coap {
    fn default() -> Coap {
        Coap {
            listen: None,
            listen_tcp: None,
            listen_dtls: None,
            public_host: None,
            block_bytes: 512,
            sessions_max: 20_000,
            awake_ms: 93_000,
            linger_ms: 0,
            resources: None,
            plain: Vec::new(),
            keys: Vec::new(),
        }
    }
}

impl Coap {
    /// Returns true if peers are authenticated by key or by address, so that they need no other credentials.
    pub fn knows_peers(&self) -> bool {
        self.listen_dtls.is_some() || !self.plain.is_empty()
    }

    /// Returns true if any listener is set.
    pub fn listens(&self) -> bool {
        self.listen.or(self.listen_tcp).or(self.listen_dtls).is_some()
    }

    /// Returns the owners of the keys in the settings and in the credentials file, by identity.
    pub(crate) fn pre_shared_keys(
        &self,
        shared: &SharedConfig,
    ) -> Result<HashMap<Vec<u8>, PskOwner>, ConfigError> {
        let wrong = |why| ConfigError::Setting { setting: "coap.keys", why };
        let further = shared.further.iter().flat_map(|further| &further.keys);
        let mut owners = HashMap::new();
        for entry in self.keys.iter().chain(further) {
            let owner = owner(entry).map_err(wrong)?;
            if owners.insert(owner.identity.clone(), owner).is_some() {
                return Err(wrong("duplicate identity; each identity can have only one key"));
            }
        }
        Ok(owners)
    }

    /// Checks the section, and its consistency with the shared settings.
    pub fn check(&self, config: &SharedConfig) -> Result<(), ConfigError> {
        let wrong = |setting, why| Err(ConfigError::Setting { setting, why });
        for (setting, address) in [("coap.listen", self.listen), ("coap.listen_tcp", self.listen_tcp)] {
            if address.is_some_and(|address| address.ip().is_unspecified()) && !config.plaintext_anywhere {
                return wrong(
                    setting,
                    "plain CoAP would listen on all interfaces; specify one address, or set plaintext_anywhere = true",
                );
            }
            if address.is_some() && !config.open && !config.plaintext_credentials && self.plain.is_empty() {
                let why = "plain CoAP does not authenticate peers; use coap.listen_dtls, add [[coap.plain]], or set plaintext_credentials = true";
                return wrong(setting, why);
            }
        }
        if !self.block_bytes.is_power_of_two() || !(16..=1_024).contains(&self.block_bytes) {
            return wrong("coap.block_bytes", "must be 16, 32, 64, 128, 256, 512 or 1024");
        }
        if self.sessions_max == 0 {
            return wrong("coap.sessions_max", "must be greater than 0");
        }
        self.pre_shared_keys(config).map(drop)
    }
}

fn owner(entry: &KeyEntry) -> Result<PskOwner, &'static str> {
    let key = match (&entry.key, &entry.key_hex) {
        (Some(text), None) => text.clone().into_bytes(),
        (None, Some(digits)) => HEXLOWER_PERMISSIVE
            .decode(digits.trim().as_bytes())
            .map_err(|_| "key_hex must consist of pairs of hexadecimal digits")?,
        _ => return Err("each entry must have either key or key_hex"),
    };
    let identity = entry.identity.clone().into_bytes();
    if !(1..=KEY_BYTES_MAX).contains(&key.len()) || !(1..=IDENTITY_BYTES_MAX).contains(&identity.len()) {
        return Err("a key must be 1 to 64 bytes long, and its identity 1 to 128 bytes");
    }
    Ok(PskOwner { identity, key: key.into(), entity: entry.entity.clone(), origin: None })
}
