//! `[mid]`: listeners for other SCLs, and the requirements for them.

use banyan_edge_core::{cluster::IvalPolicy, config::ConfigError};
use banyan_model::security::M2mNodeId;
use banyan_net::tls::{Certificates, ClientFiles, KeyFiles, ReloadingTls};
use documented::DocumentedFields;
use serde::{Deserialize, Serialize};
use std::{
    collections::HashMap,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};

/// Settings for sessions with other SCLs (TS 102 690 clause 8). Only configured listeners are opened.
#[derive(Clone, Debug, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Mid {
    /// Listener for TLS with pre-shared keys (Kmr or Kmc); usually port 8445.
    pub listen_psk: Option<SocketAddr>,
    /// Listener for bootstrapping with device certificates; usually port 8444. Needs the certificate files.
    pub listen_bootstrap: Option<SocketAddr>,
    /// Listener for service connections with device certificates, an extension to ETSI M2M. Needs the certificate
    /// files.
    pub listen_tls: Option<SocketAddr>,
    /// Listener without any protection, for a network that is already secure. Needs a specific address and
    /// `i_trust_this_network`.
    pub listen_plain: Option<SocketAddr>,
    /// Confirms that anyone who can send from an address in `plain` is trusted as that address's SCL. Default false.
    pub i_trust_this_network: bool,
    /// Offers the weakest cipher suite to peers that support nothing better. Default false.
    pub legacy_psk: bool,
    /// Certificate chain of this edge on `listen_bootstrap` and `listen_tls`, in PEM format.
    pub certificate: Option<PathBuf>,
    /// Private key for the certificate.
    pub key: Option<PathBuf>,
    /// CA certificates for device certificates.
    pub device_ca: Option<PathBuf>,
    /// Revocation lists for device certificates.
    pub device_crl: Option<PathBuf>,
    /// Maximum lifetime of a session. Default 86,400.
    pub max_session_age_s: u64,
    /// securitymIdFlags (16 bits), which specify how mId is protected. Default 2: channel security with TLS.
    pub flags: u16,
    /// Whether registrations must include integrityValResults: `ignore` or `require`. Default `ignore`.
    pub ival: Ival,
    /// Maximum difference between secureTimeStamp in integrityValResults and the current time. Default: unlimited.
    /// Needs `ival = "require"`.
    pub ival_fresh_s: Option<u32>,
    /// Mask of the bits in ivalResults that must be 0. Default 0. Needs `ival = "require"`.
    pub ival_mask: u64,
    /// Which `link` an SCL may register. Requests below that address are routed to that SCL, and permissions are read
    /// from there. Default `any`: any link that no other SCL has registered.
    pub links: LinkSetting,
    /// M2M nodes whose certificates do not contain their id.
    pub nodes: Vec<NodeOfCertificate>,
    /// The SCLs behind `listen_plain`.
    pub plain: Vec<SclOfAddress>,
}

/// See [`Mid::ival`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs)]
pub enum Ival {
    #[default]
    Ignore,
    Require,
}

/// See [`Mid::links`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum LinkSetting {
    /// Any address that no other SCL has registered.
    #[default]
    Any,
    /// An address whose host is one of: the sclId, alone or followed by a domain; the SCL's source address; a name in
    /// its certificate.
    Own,
}

/// Owner of a certificate.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct NodeOfCertificate {
    /// Serial number of the certificate, hexadecimal.
    pub serial: String,
    /// M2M-Node-ID, 32 hexadecimal digits.
    pub node: String,
}

/// SCL behind an address.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct SclOfAddress {
    /// Address from which the SCL connects.
    pub source: IpAddr,
    /// The sclId.
    pub scl: String,
}

impl Default for Mid {
    fn default() -> Mid {
        Mid {
            listen_psk: None,
            listen_bootstrap: None,
            listen_tls: None,
            listen_plain: None,
            i_trust_this_network: false,
            legacy_psk: false,
            certificate: None,
            key: None,
            device_ca: None,
            device_crl: None,
            max_session_age_s: 86_400,
            flags: 2,
            ival: Ival::Ignore,
            ival_fresh_s: None,
            ival_mask: 0,
            links: LinkSetting::Any,
            nodes: Vec::new(),
            plain: Vec::new(),
        }
    }
}

/// The validated mId settings.
#[derive(Default)]
pub(crate) struct ValidatedMid {
    /// TLS for `listen_bootstrap` and for `listen_tls`.
    pub(crate) bootstrap: Option<ReloadingTls>,
    pub(crate) tls: Option<ReloadingTls>,
    pub(crate) nodes: Arc<HashMap<String, M2mNodeId>>,
    pub(crate) sources: Arc<HashMap<IpAddr, String>>,
}

impl Mid {
    /// Returns true if any mId listener is configured.
    pub(crate) fn listens(&self) -> bool {
        self.has_sessions() || self.listen_plain.is_some()
    }

    pub(crate) fn has_sessions(&self) -> bool {
        [self.listen_psk, self.listen_bootstrap, self.listen_tls].iter().any(Option::is_some)
    }

    /// Checks the settings and adds mId's certificates to `certificates`.
    pub(crate) fn check(&self, certificates: &mut Certificates) -> Result<ValidatedMid, ConfigError> {
        let wrong = |setting, why| Err(ConfigError::Setting { setting, why });
        if let Some(address) = self.listen_plain {
            if address.ip().is_unspecified() {
                return wrong(
                    "mid.listen_plain",
                    "plaintext mId on a wildcard address is not allowed; use a specific address",
                );
            }
            if !self.i_trust_this_network {
                return wrong("mid.listen_plain", "plaintext mId needs mid.i_trust_this_network = true");
            }
        }
        if self.listen_plain.is_some() == self.plain.is_empty() {
            return wrong("mid.plain", "mid.listen_plain and [[mid.plain]] must be set together");
        }
        if self.max_session_age_s == 0 {
            return wrong("mid.max_session_age_s", "must be greater than 0");
        }
        if self.ival == Ival::Ignore && (self.ival_fresh_s.is_some() || self.ival_mask != 0) {
            return wrong("mid.ival", "must be \"require\" if mid.ival_fresh_s or mid.ival_mask is set");
        }
        let mut nodes = HashMap::new();
        for NodeOfCertificate { serial, node } in &self.nodes {
            let serial = serial.replace(':', "").to_ascii_lowercase();
            let serial = serial.trim_start_matches('0');
            let is_hex = !serial.is_empty() && serial.bytes().all(|digit| digit.is_ascii_hexdigit());
            let Some(node) = M2mNodeId::parse(node).filter(|_| is_hex) else {
                return wrong(
                    "mid.nodes",
                    "`serial` must be hexadecimal, and `node` must be 32 hexadecimal digits",
                );
            };
            if nodes.insert(serial.to_owned(), node).is_some() {
                return wrong("mid.nodes", "a serial number is listed twice");
            }
        }
        let mut sources = HashMap::new();
        for SclOfAddress { source, scl } in &self.plain {
            if scl.is_empty() || scl.contains('/') {
                return wrong("mid.plain", "`scl` must be an sclId: not empty, and without `/`");
            }
            if sources.insert(source.to_canonical(), scl.clone()).is_some() {
                return wrong("mid.plain", "a source address is listed twice");
            }
        }
        let certificate_listener = self.listen_bootstrap.or(self.listen_tls);
        let files = certificate_listener.map(|_| self.files()).transpose()?;
        if let Some((keys, devices)) = files.clone() {
            certificates.add("mid", keys, Some(devices));
        }
        let reloading_tls = |listens: Option<SocketAddr>| {
            let files = listens.and(files.clone());
            let tls = files.map(|(keys, devices)| ReloadingTls::exporting(keys, devices)).transpose();
            tls.map_err(|source| ConfigError::Tls { setting: "mid", source: source.into() })
        };
        Ok(ValidatedMid {
            bootstrap: reloading_tls(self.listen_bootstrap)?,
            tls: reloading_tls(self.listen_tls)?,
            nodes: Arc::new(nodes),
            sources: Arc::new(sources),
        })
    }

    /// Returns the requirements for registrations.
    pub(crate) fn ival_policy(&self) -> IvalPolicy {
        IvalPolicy {
            require: self.ival == Ival::Require,
            fresh_ms: self.ival_fresh_s.map(|seconds| i64::from(seconds) * 1_000),
            mask: self.ival_mask,
        }
    }

    fn files(&self) -> Result<(KeyFiles, ClientFiles), ConfigError> {
        let (Some(certificate), Some(key), Some(roots)) =
            (self.certificate.clone(), self.key.clone(), self.device_ca.clone())
        else {
            let why =
                "mid.listen_bootstrap and mid.listen_tls need mid.certificate, mid.key and mid.device_ca";
            return Err(ConfigError::Setting { setting: "mid.device_ca", why });
        };
        let devices = ClientFiles { roots, revoked: self.device_crl.clone() };
        Ok((KeyFiles { certificate, key }, devices))
    }
}
