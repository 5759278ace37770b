//! `[coap]`: listeners for CoAP and LwM2M.

use crate::protocol::PskOwner;
use banyan_edge_core::config::{ConfigError, KeyEntry, SharedConfig};
use banyan_net::tls::{Certificates, ClientFiles, ClientPolicy, DtlsFiles, KeyFiles};
use data_encoding::HEXLOWER_PERMISSIVE;
use documented::DocumentedFields;
use ipnet::IpNet;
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
    /// Listener for CoAP over DTLS; usually port 5684. Default: none.
    pub listen_dtls: Option<SocketAddr>,
    /// The DTLS listener's ECDSA certificate chain (PEM), for devices that have certificates. Default: none.
    pub certificate: Option<PathBuf>,
    /// The private key of `certificate` (PEM). Default: none.
    pub key: Option<PathBuf>,
    /// The CAs that issue the certificates of DTLS clients (PEM). Default: none.
    pub client_ca: Option<PathBuf>,
    /// Revocation lists for `client_ca` (PEM). Default: none.
    pub client_crl: Option<PathBuf>,
    /// The host at which devices reach these listeners, which LwM2M bootstrap sends to them. Default: the host of
    /// `public_uri`.
    pub public_host: Option<String>,
    /// The largest block that is sent over UDP: a power of two from 16 to 1,024. Default 512.
    pub block_bytes: usize,
    /// Maximum number of DTLS sessions in memory. Beyond it, the longest idle one remains only in the cluster. Default 20,000.
    pub sessions_max: usize,
    /// How long a device in queue mode stays awake after its last message. Default 93 s.
    pub awake_ms: u64,
    /// How long the UDP ports stay open when the edge stops, so that a load balancer can redirect devices. Default 0.
    pub linger_ms: u64,
    /// A CSV file of additional LwM2M resources, with their types and the containers that store their values. Default:
    /// none.
    pub resources: Option<PathBuf>,
    /// Networks such as "10.64.0.0/12" whose LwM2M devices the plain listeners identify by endpoint name. Anyone who can
    /// send from such a network can use any name. Default: none.
    pub lwm2m_networks: Vec<String>,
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
            certificate: None,
            key: None,
            client_ca: None,
            client_crl: None,
            public_host: None,
            block_bytes: 512,
            sessions_max: 20_000,
            awake_ms: 93_000,
            linger_ms: 0,
            resources: None,
            lwm2m_networks: Vec::new(),
            plain: Vec::new(),
            keys: Vec::new(),
        }
    }
}

impl Coap {
    /// Returns true if peers are authenticated by key or by address, so that they need no other credentials.
    pub fn knows_peers(&self) -> bool {
        self.listen_dtls.is_some() || self.trusts_addresses()
    }

    /// Returns true if a plaintext LwM2M device at this address is the scl that its endpoint name specifies.
    pub fn trusts_endpoint_names(&self, ip: IpAddr) -> bool {
        let mut networks = self.lwm2m_networks.iter().filter_map(|text| network(text));
        networks.any(|network| network.contains(&ip.to_canonical()))
    }

    fn trusts_addresses(&self) -> bool {
        !self.plain.is_empty() || !self.lwm2m_networks.is_empty()
    }

    /// Checks the certificate files, and adds them to those that the metrics describe.
    pub fn check_certificates(&self, certificates: &mut Certificates) -> Result<(), ConfigError> {
        if let Some((keys, clients)) = self.certificate_files()? {
            certificates.add("coap", keys, Some(clients));
        }
        self.read_certificates(ClientPolicy::default()).map(drop)
    }

    pub(crate) fn read_certificates(&self, policy: ClientPolicy) -> Result<Option<DtlsFiles>, ConfigError> {
        let files = self.certificate_files()?.map(|(keys, clients)| DtlsFiles::read(keys, clients, policy));
        files.transpose().map_err(|source| ConfigError::Tls { setting: "coap", source: source.into() })
    }

    fn certificate_files(&self) -> Result<Option<(KeyFiles, ClientFiles)>, ConfigError> {
        let revoked = self.client_crl.clone();
        match (self.certificate.clone(), self.key.clone(), self.client_ca.clone()) {
            (None, None, None) if revoked.is_none() => Ok(None),
            (Some(certificate), Some(key), Some(roots)) if self.listen_dtls.is_some() => {
                Ok(Some((KeyFiles { certificate, key }, ClientFiles { roots, revoked })))
            }
            _ => Err(ConfigError::Setting {
                setting: "coap.certificate",
                why: "DTLS with certificates needs all of coap.listen_dtls, coap.certificate, coap.key and coap.client_ca",
            }),
        }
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
            if address.is_some() && !config.open && !config.plaintext_credentials && !self.trusts_addresses()
            {
                let why = "plain CoAP does not authenticate peers; use coap.listen_dtls, add [[coap.plain]] or coap.lwm2m_networks, or set plaintext_credentials = true";
                return wrong(setting, why);
            }
        }
        if !self.block_bytes.is_power_of_two() || !(16..=1_024).contains(&self.block_bytes) {
            return wrong("coap.block_bytes", "must be 16, 32, 64, 128, 256, 512 or 1024");
        }
        if self.sessions_max == 0 {
            return wrong("coap.sessions_max", "must be greater than 0");
        }
        if self.lwm2m_networks.iter().any(|text| network(text).is_none()) {
            return wrong(
                "coap.lwm2m_networks",
                "each entry must be the first address of a network with its prefix length, such as 10.64.0.0/12",
            );
        }
        self.pre_shared_keys(config).map(drop)
    }
}

/// Rejects an address with host bits, because a mistyped prefix length would trust too many addresses.
fn network(text: &str) -> Option<IpNet> {
    text.parse::<IpNet>().ok().filter(|network| network.trunc() == *network)
}

fn owner(entry: &KeyEntry) -> Result<PskOwner, &'static str> {
    let key = match (&entry.key, &entry.key_hex) {
        (Some(text), None) => text.clone().into_bytes(),
        (None, Some(digits)) => HEXLOWER_PERMISSIVE
            .decode(digits.trim().as_bytes())
            .map_err(|_| "key_hex must consist of pairs of hexadecimal digits")?,
        _ => return Err("each entry must have either key or key_hex"),
    };
    let identity = match (entry.identity.as_str(), &entry.identity_hex) {
        ("", Some(digits)) => HEXLOWER_PERMISSIVE
            .decode(digits.trim().as_bytes())
            .map_err(|_| "identity_hex must consist of pairs of hexadecimal digits")?,
        (text, None) if !text.is_empty() => text.as_bytes().to_vec(),
        _ => return Err("each entry must have either identity or identity_hex"),
    };
    if !(1..=KEY_BYTES_MAX).contains(&key.len()) || !(1..=IDENTITY_BYTES_MAX).contains(&identity.len()) {
        return Err("a key must be 1 to 64 bytes long, and its identity 1 to 128 bytes");
    }
    Ok(PskOwner { identity, key: key.into(), entity: entry.entity.clone(), origin: None })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_names_are_trusted_only_inside_a_network() {
        for (network, ip, is_trusted) in [
            ("10.64.0.0/12", "10.79.255.255", true),
            ("10.64.0.0/12", "::ffff:10.64.0.1", true),
            ("10.64.0.0/12", "10.80.0.0", false),
            ("fd00::/8", "fd12::1", true),
            ("::/0", "::ffff:10.64.0.1", false),
        ] {
            let settings = Coap { lwm2m_networks: vec![network.to_owned()], ..Coap::default() };
            assert_eq!(settings.trusts_endpoint_names(ip.parse().unwrap()), is_trusted, "{ip} in {network}");
        }
    }

    #[test]
    fn invalid_networks_and_incomplete_certificate_settings_are_rejected() {
        for text in ["10.64.0.0", "10.64.0.0/1", "10.0.0.0/33", "apn"] {
            assert_eq!(network(text), None, "{text}");
        }
        assert!(
            Coap { client_crl: Some("crl.pem".into()), ..Coap::default() }
                .read_certificates(ClientPolicy::default())
                .is_err()
        );
    }
}
