//! Gateway settings, in TOML. docs/configuration.md lists all keys, and a test checks that list. An example:
//!
//! ```toml
//! data = "/var/lib/banyan-gateway"
//! listen = "127.0.0.1:8080"                     # dIa, for device applications
//! scl_id = "gw-42"
//! public_uri = "http://gw-42.example.com"       # this SCL's address; need not resolve if it polls
//! open = true                                   # or [[credentials]], as for an edge
//!
//! [nscl]
//! base = "http://nscl.example.com/m2m"
//! edges = ["edge-1.example.com:8445", "edge-2.example.com:8445"]
//!
//! [key]                                         # or [device] with nscl.bootstrap, or nscl.plaintext = true
//! node_id = "000102030405060708090a0b0c0d0e0f"
//! index = 1
//! kmr_file = "/etc/banyan/kmr.hex"
//!
//! [reach]
//! polling = true                                # or: poc = "http://10.0.0.7:8080"
//!
//! [mqtt]                                        # any other setting of an edge
//! listen = "127.0.0.1:1883"
//! ```

mod edge_settings;

pub use crate::renamed::config::gateway::*;

use crate::gateway::{
    self, Reach,
    bootstrapped::Msbf,
    connection::RootKey,
    root_key::{self, RootKeyError},
};
use banyan_member::config::{ConfigError, Delivery, PolicySettings, Storage, setting_error};
use banyan_model::{Uri, security::M2mNodeId, uri::is_http_origin};
use banyan_net::tls::{self, KeyFiles};
use banyan_program::{
    error_chain::with_causes,
    settings,
    settings_sample::{self, SampleTable},
};
use documented::DocumentedFields;
use serde::{Deserialize, Serialize};
use std::{
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// The settings of a gateway.
#[derive(Clone, Debug, Serialize, DocumentedFields)]
pub struct Config {
    /// Data directory of the gateway; created if it does not exist. Required.
    pub data: Option<PathBuf>,
    /// Address for device applications (dIa) over plain HTTP. Must be loopback or the address of a single interface,
    /// unless `plaintext_anywhere` is set. A gateway needs `listen`, `listen_tls`, or an MQTT or CoAP listener.
    pub listen: Option<SocketAddr>,
    /// Address for liveness, readiness and metrics over HTTP. Default: none.
    pub admin: Option<SocketAddr>,
    /// Gives `banyan_build_info` the label `program="banyan"` instead of `"banyan-member"`. Default: none, which keeps
    /// the latter and logs a warning.
    pub metrics_name_binary: Option<bool>,
    /// SCL-ID. Required.
    pub scl_id: String,
    /// Path of sclBase. Default `/m2m`. Only used when the data directory is initialized.
    pub scl_base: String,
    /// `http://host[:port]` at which others address this SCL. Required.
    pub public_uri: String,
    /// Additional `host[:port]` values that address this SCL, besides those in `public_uri`, `listen` and
    /// `listen_tls`.
    pub authorities: Vec<String>,
    /// Edition of TS 102 921 for the representations sent to devices; both editions are accepted. Default 2.1.1.
    pub edition: banyan_edge::config::Edition,
    /// Trust `From` without authentication. Default false: `credentials` are required.
    pub open: bool,
    /// Also accept passwords and tokens on listeners without TLS, where they can be intercepted. Default true.
    pub plaintext_credentials: bool,
    /// Announce application resources to the NSCL even if they have no announceTo. Default false.
    pub announce_all: bool,
    /// Executable that runs this gateway's management commands. Default: none, so the gateway offers no commands.
    pub management_program: Option<PathBuf>,
    /// Number of runtime threads. Default 0: one.
    pub worker_threads: usize,
    /// The NSCL.
    pub nscl: Nscl,
    /// The root key, provisioned by an operator.
    pub key: Option<RootKeySettings>,
    /// The device certificate that authenticates the bootstrap of a root key.
    pub device: Option<Device>,
    /// How the NSCL reaches this SCL.
    pub reach: ReachSettings,
    /// The registration at the NSCL.
    pub registration: Registration,
    /// Credentials of local entities, as for an edge.
    pub credentials: Vec<banyan_edge::config::CredentialEntry>,
    /// CoAP listeners for dIa, as for an edge.
    pub coap: banyan_edge::config::Coap,
    /// Limits and defaults for resources, as for a node.
    pub policy: PolicySettings,
    /// Storage settings, as for a node; a gateway has smaller defaults.
    pub storage: Storage,
    /// Notification delivery settings, as for a node. Deliveries to the NSCL are never given up.
    pub delivery: Delivery,
    /// All other settings of the embedded edge, which are at the top level of the file. A field above takes precedence
    /// over the edge's field of the same name.
    #[serde(flatten, serialize_with = "edge_settings::serialize")]
    pub edge: banyan_edge::Config,
}

/// The NSCL and its edges.
#[derive(Clone, Debug, Default, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Nscl {
    /// URL of the NSCL's sclBase. Required.
    pub base: String,
    /// The NSCL's SCL-ID, which names the local scl that represents the NSCL. Default: the host in `base`.
    pub scl_id: String,
    /// `host:port` of the NSCL's edges in order of preference: their `mid.listen_psk`, or with `plaintext` their
    /// `mid.listen_plain`. Required.
    pub edges: Vec<String>,
    /// `host:port` of an edge's `mid.listen_bootstrap`; the edge's certificate must be valid for this host. Requires
    /// `[device]`.
    pub bootstrap: Option<String>,
    /// Connect to the edges without TLS, on a trusted access network. Default false.
    pub plaintext: bool,
}

/// A root key provisioned on both sides.
#[derive(Clone, Debug, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields)]
pub struct RootKeySettings {
    /// M2M-Node-ID, 32 hexadecimal digits. Required.
    pub node_id: String,
    /// securityKmrIndex. Required.
    pub index: u32,
    /// File that contains Kmr as 64 hexadecimal digits. Required.
    pub kmr_file: PathBuf,
    /// FQDN of the MAS that stores the key. Default: the host in `nscl.base`.
    pub mas: Option<String>,
}

/// PEM files with which the device authenticates before it has a root key.
#[derive(Clone, Debug, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields)]
pub struct Device {
    /// Certificate chain, leaf first. Required.
    pub certificate: PathBuf,
    /// Private key. Required.
    pub key: PathBuf,
    /// CAs that are trusted to issue the MSBF's certificate. Required.
    pub trusted: PathBuf,
}

/// How the NSCL reaches this SCL. Set exactly one option.
#[derive(Clone, Debug, Default, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct ReachSettings {
    /// `http(s)://host[:port]` at which the NSCL connects to this SCL. Requires `open`, because requests to that
    /// address are not authenticated.
    pub poc: Option<String>,
    /// Poll a communicationChannel at the NSCL, because the NSCL cannot connect to this SCL. Default false.
    pub polling: bool,
}

/// The registration at the NSCL.
#[derive(Clone, Debug, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Registration {
    /// Requested lease of the gateway's m2mPoc, which is renewed at half of the granted time. The scl resource does not
    /// expire. Default 3,600,000 (an hour).
    pub lifetime_ms: u64,
    /// searchStrings of this SCL at the NSCL. Default: none.
    pub search_strings: Vec<String>,
    /// Delete the gateway's scl resource at the NSCL, with everything below it, on every stop. Default false.
    pub deregister_on_stop: bool,
}

impl Default for Registration {
    fn default() -> Registration {
        Registration { lifetime_ms: 3_600_000, search_strings: Vec::new(), deregister_on_stop: false }
    }
}

impl Default for Config {
    fn default() -> Config {
        Config {
            data: None,
            listen: None,
            admin: None,
            metrics_name_binary: None,
            scl_id: String::new(),
            scl_base: "/m2m".to_owned(),
            public_uri: String::new(),
            authorities: Vec::new(),
            edition: banyan_edge::config::Edition::default(),
            open: false,
            plaintext_credentials: true,
            announce_all: false,
            management_program: None,
            worker_threads: 0,
            nscl: Nscl::default(),
            key: None,
            device: None,
            reach: ReachSettings::default(),
            registration: Registration::default(),
            credentials: Vec::new(),
            coap: banyan_edge::config::Coap::default(),
            policy: PolicySettings::default(),
            storage: Storage::default(),
            delivery: Delivery::default(),
            edge: banyan_edge::Config::default(),
        }
    }
}

/// Validated settings.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct ValidConfig {
    pub data: PathBuf,
    /// `listen`, or else `listen_tls`; `0.0.0.0:0` if the gateway has no HTTP listener.
    pub listen: SocketAddr,
    pub admin: Option<SocketAddr>,
    pub gateway: gateway::Config,
    /// Scheme of `nscl.base`.
    pub nscl_scheme: String,
    pub nscl_authority: String,
    pub edges: Vec<String>,
    pub protection: Protection,
}

/// How mId is secured.
#[derive(Clone, Debug)]
pub enum Protection {
    /// The access network is trusted.
    Network,
    /// TLS with keys derived from this root key.
    Key(RootKey),
    /// TLS with keys derived from a bootstrapped root key.
    Bootstrap(Msbf),
}

/// The shortest lifetime that can be refreshed in time over a slow link.
const LIFETIME_MS_MIN: u64 = 1_000;
const MIB: u64 = 1 << 20;
const MAS_BYTES_MAX: usize = 64;

impl Config {
    /// Reads a TOML file; checks only its keys and types.
    ///
    /// # Errors
    /// [`ConfigError::Read`], [`ConfigError::Parse`].
    pub fn read(file: &Path) -> Result<Config, ConfigError> {
        Ok(settings::read(file)?)
    }

    /// Reads a TOML file and the environment variables that start with `BANYAN_GATEWAY_`, which override it.
    ///
    /// # Errors
    /// [`ConfigError::Read`], [`ConfigError::Parse`].
    pub fn load(file: &Path) -> Result<Config, ConfigError> {
        Ok(settings::load(Some(file), "BANYAN_GATEWAY_")?)
    }

    /// Formats the settings as a commented settings file. Defaults are commented out, and secrets are redacted.
    ///
    /// # Errors
    /// [`ConfigError::Setting`]: a number is too large for TOML.
    pub fn to_file(&self) -> Result<String, ConfigError> {
        let mut tables = vec![SampleTable::of::<Config>("").without("edge")];
        tables.extend(banyan_edge::internal::sample_tables(edge_settings::is_passed_on));
        tables.extend([
            SampleTable::of::<banyan_edge::config::Coap>("coap"),
            SampleTable::of::<Nscl>("nscl"),
            SampleTable::of::<RootKeySettings>("key"),
            SampleTable::of::<Device>("device"),
            SampleTable::of::<ReachSettings>("reach"),
            SampleTable::of::<Registration>("registration"),
            SampleTable::of::<PolicySettings>("policy"),
            SampleTable::of::<Storage>("storage").without_defaults(),
            SampleTable::of::<Delivery>("delivery"),
        ]);
        let complete = |config: &Config| Config { storage: config.storage(), ..config.clone() };
        let file = settings_sample::write(&complete(self), &complete(&Config::default()), &tables);
        file.map_err(|error| setting_error("a setting", &error.to_string()))
    }

    /// Returns the storage settings, with the gateway's defaults where they differ from a node's.
    fn storage(&self) -> Storage {
        Storage {
            overlay_bytes_max: self.storage.overlay_bytes_max.or(Some(32 * MIB)),
            log_queue_bytes_max: self.storage.log_queue_bytes_max.or(Some(16 * MIB)),
            log_bytes_max: self.storage.log_bytes_max.or(Some(128 * MIB)),
            free_bytes_min: self.storage.free_bytes_min.or(Some(32 * MIB)),
            state_cache_bytes: self.storage.state_cache_bytes.or(Some(16 * MIB)),
            ..self.storage.clone()
        }
    }

    /// Returns the number of runtime threads; a gateway runs on a small machine.
    pub fn workers(&self) -> usize {
        self.worker_threads.clamp(1, 1_024)
    }

    /// Checks everything that can be checked before a port is bound.
    ///
    /// # Errors
    /// [`ConfigError::Setting`] names the setting and the requirement.
    pub fn check(&self) -> Result<ValidConfig, ConfigError> {
        let wrong = |setting: &str, why: &str| Err(setting_error(setting, why));
        let Some(data) = self.data.clone() else { return wrong("data", "must be set") };
        let http = self.listen.or(self.edge.listen_tls);
        if self.scl_id.is_empty() || self.scl_id.contains('/') {
            return wrong("scl_id", "must be set, and must not contain a slash");
        }
        if self.management_program.as_ref().is_some_and(|program| !program.is_file()) {
            return wrong("management_program", "file not found");
        }
        if !self.scl_base.starts_with('/') || self.scl_base.len() < 2 || self.scl_base.ends_with('/') {
            return wrong("scl_base", "must be a path that starts with a slash and does not end with one");
        }
        if !is_http_origin(&self.public_uri) {
            return wrong("public_uri", "must be http(s)://host[:port] with no path");
        }
        let has_client_ca = self.edge.tls.as_ref().is_some_and(|tls| tls.client_ca.is_some());
        let knows_peers = has_client_ca || self.coap.knows_peers() || !self.edge.issuers.is_empty();
        if self.open != self.credentials.is_empty() && (self.open || !knows_peers) {
            return wrong("credentials", "set exactly one of [[credentials]] and open = true");
        }
        let base = Uri::parse(&self.nscl.base).filter(|base| {
            let has_path = !base.path.is_empty() && !base.path.ends_with('/');
            matches!(base.scheme, "http" | "https") && !base.authority.is_empty() && has_path
        });
        let Some(base) = base else {
            return wrong("nscl.base", "must be the absolute URL of an sclBase");
        };
        let nscl_scheme = base.scheme.to_owned();
        let nscl_authority = base.authority.to_owned();
        if self.nscl.edges.is_empty() || self.nscl.edges.iter().any(|edge| !edge.contains(':')) {
            return wrong("nscl.edges", "must list at least one edge, each as host:port");
        }
        let host = nscl_authority.split(':').next().unwrap_or_default();
        let protection = self.protection(host)?;
        let reach = match (&self.reach.poc, self.reach.polling) {
            (Some(poc), false) if !is_http_origin(poc) => {
                return wrong("reach.poc", "must be http(s)://host[:port] with no path");
            }
            (Some(_), false) if !self.open => {
                return wrong(
                    "reach.poc",
                    "requires open = true, because its callers are not authenticated; otherwise use polling = true",
                );
            }
            (Some(_), false) if http.is_none() => return wrong("reach.poc", "requires listen or listen_tls"),
            (Some(poc), false) => Reach::Poc(poc.clone()),
            (None, true) => Reach::Polling,
            _ => return wrong("reach", "set exactly one of poc and polling = true"),
        };
        if self.registration.lifetime_ms < LIFETIME_MS_MIN {
            return wrong("registration.lifetime_ms", "must be at least 1000");
        }
        if self.edge.egress.slots == 0 {
            return wrong(
                "egress.slots",
                "must be greater than 0, because a gateway has no other edge that delivers",
            );
        }
        let nscl_id = if self.nscl.scl_id.is_empty() { host } else { &self.nscl.scl_id };
        if nscl_id == self.scl_id {
            return wrong("nscl.scl_id", "must differ from scl_id");
        }
        let gateway = gateway::Config {
            scl_id: self.scl_id.clone(),
            public_uri: self.public_uri.clone(),
            scl_base: self.scl_base.clone(),
            nscl_base: self.nscl.base.clone(),
            nscl_id: nscl_id.to_owned(),
            lifetime: Duration::from_millis(self.registration.lifetime_ms),
            reach,
            search_strings: self.registration.search_strings.clone(),
            deregister_on_stop: self.registration.deregister_on_stop,
        };
        let edges = self.nscl.edges.clone();
        // The remaining settings belong to the embedded node and edge, which report their own errors.
        let rpc = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        self.node_behind(rpc, &[]).check()?;
        self.edge(&[rpc.to_string()]).validate().map_err(|error| {
            let text = with_causes(&error);
            let (setting, why) = text.split_once(": ").unwrap_or(("a setting", &text));
            setting_error(setting, why)
        })?;
        let listen = http.unwrap_or((Ipv4Addr::UNSPECIFIED, 0).into());
        let admin = self.admin;
        Ok(ValidConfig { data, listen, admin, gateway, nscl_scheme, nscl_authority, edges, protection })
    }

    /// Returns the configured mId protection. `nscl` is the host in the NSCL's address.
    fn protection(&self, nscl: &str) -> Result<Protection, ConfigError> {
        if self.device.is_some() != self.nscl.bootstrap.is_some() {
            return Err(setting_error("nscl.bootstrap", "nscl.bootstrap and [device] must be set together"));
        }
        match (&self.key, &self.device, self.nscl.plaintext) {
            (Some(key), None, false) => Ok(Protection::Key(key.read(nscl)?)),
            (None, Some(device), false) => {
                let address = self.nscl.bootstrap.clone().unwrap_or_default();
                if !address.contains(':') {
                    return Err(setting_error("nscl.bootstrap", "must be host:port"));
                }
                Ok(Protection::Bootstrap(Msbf { address, tls: device.read()? }))
            }
            (None, None, true) => Ok(Protection::Network),
            _ => {
                let why = "set exactly one of [key], [device] and nscl.plaintext = true";
                Err(setting_error("key", why))
            }
        }
    }

    /// Returns the settings of the embedded node, which has one replica and serves only this process. `rpc` is the
    /// node's address and `dia` the edge's.
    pub fn node(&self, rpc: SocketAddr, dia: SocketAddr) -> banyan_member::config::Config {
        self.node_behind(rpc, &[dia])
    }

    /// Returns the settings of the embedded node, whose edge serves HTTP at `listeners`.
    pub(crate) fn node_behind(
        &self,
        rpc: SocketAddr,
        listeners: &[SocketAddr],
    ) -> banyan_member::config::Config {
        let mut policy = self.policy.clone();
        policy.announce_all = Some(self.announce_all);
        banyan_member::config::Config {
            data: self.data.clone(),
            listen: Some(rpc),
            founders: vec![rpc.to_string()],
            shards: 1,
            replication_factor: 1,
            scl_id: self.scl_id.clone(),
            scl_base: self.scl_base.clone(),
            authorities: self.all_authorities(listeners),
            public_uri: Some(self.public_uri.clone()),
            plaintext: true,
            policy,
            storage: self.storage(),
            delivery: self.delivery.clone(),
            ..banyan_member::config::Config::default()
        }
    }

    /// Returns the `host[:port]` values that address this SCL, starting with that of `public_uri`.
    fn all_authorities(&self, listeners: &[SocketAddr]) -> Vec<String> {
        let public = Uri::parse(&self.public_uri).map(|uri| uri.authority);
        let public_host = public.and_then(|authority| authority.parse::<http::uri::Authority>().ok());
        let mut derived = Vec::new();
        for listener in listeners {
            let at = |host: &str| format!("{host}:{}", listener.port());
            if listener.ip().is_unspecified() {
                derived.extend(["127.0.0.1", "[::1]", "localhost"].map(at));
            } else {
                derived.push(listener.to_string());
                derived.extend(listener.ip().is_loopback().then(|| at("localhost")));
            }
            derived.extend(public_host.as_ref().map(|public| at(public.host())));
        }
        // `nscl.base` need not resolve, so it may look like the address of a listener.
        let nscl = Uri::parse(&self.nscl.base).map(|uri| uri.authority);
        derived.retain(|authority| Some(authority.as_str()) != nscl);
        let mut authorities = Vec::from_iter(public.map(str::to_owned));
        for authority in derived.iter().chain(&self.authorities) {
            if !authorities.contains(authority) {
                authorities.push(authority.clone());
            }
        }
        authorities
    }

    /// Returns the settings of the embedded edge, which serves dIa.
    pub fn edge(&self, nodes: &[String]) -> banyan_edge::Config {
        banyan_edge::Config {
            listen: self.listen,
            nodes: nodes.to_vec(),
            plaintext: true,
            open: self.open,
            plaintext_credentials: self.plaintext_credentials,
            admin: None,
            public_uri: Some(self.public_uri.clone()),
            credentials: self.credentials.clone(),
            coap: self.coap.clone(),
            edition: self.edition,
            ..self.edge.clone()
        }
    }
}

impl RootKeySettings {
    fn read(&self, nscl: &str) -> Result<RootKey, ConfigError> {
        let Some(node) = M2mNodeId::parse(&self.node_id) else {
            return Err(setting_error("key.node_id", "must be 32 hexadecimal digits"));
        };
        let mas = self.mas.clone().unwrap_or_else(|| nscl.to_owned());
        // The whole PSK identity, which includes this name, must fit in 128 bytes.
        if mas.is_empty() || mas.len() > MAS_BYTES_MAX || mas.contains('\0') {
            return Err(setting_error("key.mas", "must be a host name of at most 64 bytes"));
        }
        let key = root_key::read_key(&self.kmr_file).map_err(|error| {
            let text = match &error {
                RootKeyError::File { source, .. } => format!("{error}: {source}"),
                RootKeyError::Content { .. } => error.to_string(),
            };
            setting_error("key.kmr_file", &text)
        })?;
        Ok(RootKey { node, index: self.index, mas, expires: None, key })
    }
}

impl Device {
    fn read(&self) -> Result<Arc<tls::ClientConfig>, ConfigError> {
        let files = KeyFiles { certificate: self.certificate.clone(), key: self.key.clone() };
        tls::client(&self.trusted, Some(&files)).map_err(|error| {
            let why = std::error::Error::source(&error).map(|why| format!(": {why}"));
            setting_error("device", &format!("{error}{}", why.unwrap_or_default()))
        })
    }
}

#[cfg(test)]
mod tests;
