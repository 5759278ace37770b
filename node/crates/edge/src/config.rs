//! Edge settings: TOML with these keys (a test checks that docs/configuration.md lists all of them); some are also
//! command-line options. Unknown keys are rejected, and everything is validated before the first port is bound. The
//! SCL's names (the path of sclBase and its authorities) are not settings: all edges get them from the cluster
//! metadata.
//!
//! ```toml
//! listen = "10.0.0.7:8080"           # plain HTTP, and/or:
//! listen_tls = "0.0.0.0:8443"        # HTTPS, with [tls]
//! admin = "127.0.0.1:9090"           # /healthz, /readyz, /metrics; default: none
//! nodes = ["node-0:7000", "node-1:7000"]
//! public_uri = "http://nscl.example.com:8080"     # address at which subscribers reach this SCL
//!
//! [tls]
//! certificate = "edge.pem"
//! key = "edge.key"
//! client_ca = "devices-ca.pem"       # optional: require client certificates
//!
//! [node_tls]                         # mutual TLS to the nodes; `plaintext = true` instead for a closed network
//! ca = "cluster-ca.pem"
//! certificate = "edge-role.pem"
//! key = "edge-role.key"
//!
//! [[credentials]]                    # or `open = true`: accept the entity in From without authentication
//! user = "meter"                     # accepted over TLS only, unless `plaintext_credentials = true`
//! password = "..."
//! entity = "/m2m/applications/meterReader"
//!
//! [[credentials]]
//! token = "..."
//! entity = "/m2m/scls/gw-42"
//!
//! [console]                          # a page for operators at `admin`; default: none
//! people = "people.toml"             # people who may sign in
//! ```

mod mid;
pub(crate) mod sample;

pub(crate) use mid::ValidatedMid;

use banyan_devices::config::read_resources;
use banyan_edge_core::config::{SharedConfig, is_origin};
use banyan_management::mapping::Mapping;
use banyan_model::{Scl, uri::is_http_origin};
use banyan_net::tls::{self, Certificates, KeyFiles, TlsError};
use banyan_program::{settings, settings_sample};
use documented::DocumentedFields;
use serde::{Deserialize, Serialize};
use std::{net::SocketAddr, path::Path, sync::Arc};

pub use banyan_client::Tls as NodeTls;
pub use banyan_coap::config::{Coap, EntityOfAddress};
pub use banyan_console::Config as Console;
pub use banyan_devices::config::Devices;
pub use banyan_edge_core::config::{
    ConfigError, Cors, CredentialEntry, Edition, Egress, FurtherCredentials, Issuer, KeyEntry, Limits,
    ReachSetting, ServerTls,
};
pub use banyan_mqtt::config::{Mqtt, RenamedTopic, RetentionRule, TopicSpace};
pub use banyan_onem2m::config::OneM2m;
pub use mid::{Ival, LinkSetting, Mid, NodeOfCertificate, SclOfAddress};

/// The listeners that `limits.proxied_listeners` cannot affect.
const UNPROXIABLE_LISTENERS: [&str; 4] = ["admin", "coap.listen", "coap.listen_dtls", "devices.listen_udp"];

/// The settings of an edge.
#[derive(Clone, Debug, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
    /// Plain HTTP listener. An edge needs `listen`, `listen_tls`, or an mId, MQTT or CoAP listener.
    pub listen: Option<SocketAddr>,
    /// Allows `listen` on a wildcard address (`0.0.0.0`, `[::]`). Anyone on the network path to any address of the
    /// machine can then read and modify the traffic. Default false.
    pub plaintext_anywhere: bool,
    /// HTTPS listener; needs `tls`.
    pub listen_tls: Option<SocketAddr>,
    /// Listener for health, readiness and metrics. Default: none.
    pub admin: Option<SocketAddr>,
    /// Addresses (`host:port`) of some nodes; the others are discovered from the cluster metadata.
    pub nodes: Vec<String>,
    /// Connects to nodes without TLS. Default false: `node_tls` is required.
    pub plaintext: bool,
    /// Accepts the entity in `From` (or the HTTP Basic user) without authentication. Default false: `credentials`,
    /// `tokens` or client certificates are required.
    pub open: bool,
    /// Accepts the bearer tokens stored in the cluster. Default true; has no effect if `open` is set.
    pub tokens: bool,
    /// Also accepts passwords and tokens over `listen`, where they can be intercepted. Default false.
    pub plaintext_credentials: bool,
    /// Also accepts client certificates of X.509 version 1, which OpenSSL creates if it gets no extensions. Applies to
    /// `tls.client_ca` and `coap.client_ca`. Default false.
    pub version_1_certificates: bool,
    /// Scheme and authority at which subscribers reach this SCL; used as the prefix of addresses in notifications.
    /// Default: `http://` and the cluster's first authority, or else the first listener's address.
    pub public_uri: Option<String>,
    /// Edition of TS 102 921 in which representations are written; both are accepted. Default 2.1.1.
    pub edition: Edition,
    /// Shows UTF-8 content of a text type as `textContent`, even if it was sent as `text/plain` and not in a document.
    /// Default false: such content is shown as `binaryContent`.
    pub text_content: bool,
    /// Treats a body that `curl -d` or a similar client sends without an explicit media type as a document, or as a
    /// text value. Default false: such a value is stored as form data.
    pub plain_forms: bool,
    /// Number of worker threads. Edges scale by adding processes, so one thread each is enough if several share a
    /// machine. Default 0: one per core.
    pub worker_threads: usize,
    /// Overall timeout for a request. Default 10,000.
    pub request_timeout_ms: u64,
    /// How long a long poll waits for a message before it returns 408; `request_timeout_ms` does not apply. Proxies
    /// need a longer timeout. Default 30,000.
    pub poll_timeout_ms: u64,
    /// Maximum time over which a stopping edge closes its connections, one after another, before `drain_timeout_ms` starts.
    /// Default 0: all at the same time.
    pub drain_period_ms: u64,
    /// Timeout for requests and deliveries in flight when the edge stops. Default 10,000.
    pub drain_timeout_ms: u64,
    /// Certificate and key for `listen_tls`.
    pub tls: Option<ServerTls>,
    /// Mutual TLS to the nodes.
    pub node_tls: Option<NodeTls>,
    /// Credentials of entities.
    pub credentials: Vec<CredentialEntry>,
    /// Identity providers whose JSON Web Tokens are accepted.
    pub issuers: Vec<Issuer>,
    /// Additional credentials, from a separate file.
    #[serde(skip)]
    pub further: Option<FurtherCredentials>,
    /// Limits for requests.
    pub limits: Limits,
    /// Settings for outgoing notifications.
    pub egress: Egress,
    /// Settings for mId sessions with other SCLs.
    pub mid: Mid,
    /// Listeners for managed devices.
    pub devices: Devices,
    /// Listeners for CoAP and LwM2M.
    pub coap: Coap,
    /// Listeners for MQTT.
    pub mqtt: Mqtt,
    /// The oneM2M API for the same tree.
    pub onem2m: OneM2m,
    /// Settings for the operators' console at `admin`.
    pub console: Console,
    /// Settings for requests from scripts on web pages (CORS).
    pub cors: Cors,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            listen: None,
            plaintext_anywhere: false,
            listen_tls: None,
            admin: None,
            nodes: Vec::new(),
            plaintext: false,
            open: false,
            tokens: true,
            plaintext_credentials: false,
            version_1_certificates: false,
            public_uri: None,
            edition: Edition::default(),
            text_content: false,
            plain_forms: false,
            worker_threads: 0,
            request_timeout_ms: 10_000,
            poll_timeout_ms: 30_000,
            drain_period_ms: 0,
            drain_timeout_ms: 10_000,
            tls: None,
            node_tls: None,
            credentials: Vec::new(),
            issuers: Vec::new(),
            further: None,
            limits: Limits::default(),
            egress: Egress::default(),
            mid: Mid::default(),
            devices: Devices::default(),
            coap: Coap::default(),
            mqtt: Mqtt::default(),
            onem2m: OneM2m::default(),
            console: Console::default(),
            cors: Cors::default(),
        }
    }
}

const WORKER_THREADS_MAX: usize = 1_024;

/// The validated settings, in the form that the parts of the edge need.
pub(crate) struct ValidatedConfig {
    pub(crate) server_tls: Option<Arc<tls::ReloadingTls>>,
    /// Like `server_tls`, for the listeners in `tls.client_certificate_optional`.
    pub(crate) optional_tls: Option<Arc<tls::ReloadingTls>>,
    pub(crate) contact_tls: Option<Arc<tls::ClientConfig>>,
    pub(crate) client: banyan_client::Config,
    pub(crate) mid: ValidatedMid,
    /// The certificates from all configured files.
    pub(crate) certificates: Certificates,
    /// People who may sign in to the console; `None` if there is no console.
    pub(crate) people: Option<banyan_console::People>,
    /// Parameters of managed devices.
    pub(crate) device_mapping: Arc<Mapping>,
    pub(crate) lwm2m_resources: Arc<banyan_management::lwm2m::Resources>,
}

impl Config {
    /// Reads a TOML file; checks only its keys and types.
    pub fn read(file: &Path) -> Result<Config, ConfigError> {
        Ok(settings::read(file)?)
    }

    /// Reads a TOML file, if there is one, and the environment variables that start with `BANYAN_EDGE_`. A variable
    /// overrides the file.
    ///
    /// # Errors
    /// [`ConfigError::Read`], [`ConfigError::Parse`].
    pub fn load(file: Option<&Path>) -> Result<Config, ConfigError> {
        Ok(settings::load(file, "BANYAN_EDGE_")?)
    }

    /// Returns the settings as a commented settings file. Defaults are commented out, and secrets are hidden.
    ///
    /// # Errors
    /// A number is too large for TOML.
    pub fn to_file(&self) -> Result<String, toml::ser::Error> {
        settings_sample::write(self, &Config::default(), &sample::sample_tables(|_| true))
    }

    /// Returns the settings that open a listener, such as `listen` and `mqtt.listen_tls`: all whose name starts with
    /// `listen`, and `admin`.
    pub fn listener_settings() -> Vec<String> {
        fn collect(prefix: &str, table: &serde_json::Value, settings: &mut Vec<String>) {
            for (key, value) in table.as_object().into_iter().flatten() {
                if key.starts_with("listen") || key == "admin" {
                    settings.push(format!("{prefix}{key}"));
                }
                collect(&format!("{prefix}{key}."), value, settings);
            }
        }
        let defaults = serde_json::to_value(Config::default()).expect("all setting keys are strings");
        let mut settings = Vec::new();
        collect("", &defaults, &mut settings);
        settings.sort_unstable();
        settings
    }

    /// Checks all settings, including files and addresses of nodes.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.check().map(drop)
    }

    /// Returns the settings that all listeners share.
    pub(crate) fn shared(&self) -> SharedConfig {
        SharedConfig {
            listen: self.listen,
            plaintext_anywhere: self.plaintext_anywhere,
            open: self.open,
            tokens: self.tokens,
            plaintext_credentials: self.plaintext_credentials,
            has_dtls_client_ca: self.coap.client_ca.is_some(),
            public_uri: self.public_uri.clone(),
            edition: self.edition,
            text_content: self.text_content,
            request_timeout_ms: self.request_timeout_ms,
            poll_timeout_ms: self.poll_timeout_ms,
            drain_timeout_ms: self.drain_timeout_ms,
            tls: self.tls.clone(),
            credentials: self.credentials.clone(),
            further: self.further.clone(),
            issuers: self.issuers.clone(),
            version_1_certificates: self.version_1_certificates,
            limits: self.limits.clone(),
            egress: self.egress.clone(),
            cors: self.cors.clone(),
        }
    }

    /// Runs the protocols' checks on new contents of the `--credentials` file.
    pub(crate) fn check_reloaded(&self, shared: &SharedConfig) -> Result<(), ConfigError> {
        self.devices.check(shared)?;
        self.coap.check(shared)
    }

    pub(crate) fn check(&self) -> Result<ValidatedConfig, ConfigError> {
        let shared = self.shared();
        let wrong = |setting, why| Err(ConfigError::Setting { setting, why });
        if self.listen.or(self.listen_tls).is_none()
            && !self.mid.listens()
            && !self.mqtt.listens()
            && !self.coap.listens()
        {
            return wrong(
                "listen",
                "no listener is configured; set listen, listen_tls, or a listener in [mid], [mqtt] or [coap]",
            );
        }
        if self.listen.is_some_and(|address| address.ip().is_unspecified()) && !self.plaintext_anywhere {
            let why = "plain HTTP on a wildcard address is insecure; use a specific address, or set plaintext_anywhere = true";
            return wrong("listen", why);
        }
        if self.worker_threads > WORKER_THREADS_MAX {
            return wrong("worker_threads", "must be at most 1024");
        }
        // The `[devices]` and `[mqtt]` checks report a missing `[tls]` themselves.
        let is_used = self.listen_tls.or(self.devices.listen_tls).or(self.mqtt.listen_tls).is_some();
        if self.listen_tls.is_some() && self.tls.is_none() || self.tls.is_some() && !is_used {
            return wrong(
                "tls",
                "listen_tls needs [tls], and [tls] needs listen_tls, devices.listen_tls or mqtt.listen_tls",
            );
        }
        if self.plaintext == self.node_tls.is_some() {
            return wrong(
                "node_tls",
                "set exactly one of [node_tls] and plaintext = true; `banyan certs` creates the files",
            );
        }
        shared.check_open_mode()?;
        shared.check_issuers()?;
        if !self.open
            && !self.tokens
            && self.issuers.is_empty()
            && !shared.lists_credentials()
            && !shared.certifies_clients()
            && !self.coap.knows_peers()
        {
            return wrong(
                "credentials",
                "no client can authenticate; set [[credentials]], tokens = true, tls.client_ca or open = true",
            );
        }
        // Any SCL's names will do for validating the lists; the real ones arrive with the shard map.
        let scl = Scl {
            id: String::new(),
            base: "/m2m".to_owned(),
            authorities: Vec::new(),
            founded_at: banyan_model::Timestamp(0),
        };
        if !self.open {
            shared.credentials(scl)?;
        }
        let is_plain_only = self.listen.is_some() && self.listen_tls.is_none();
        if !self.open && is_plain_only && !self.plaintext_credentials {
            return wrong(
                "plaintext_credentials",
                "no client can authenticate over listen without TLS; set listen_tls or plaintext_credentials = true",
            );
        }
        if self.public_uri.as_deref().is_some_and(|uri| !is_http_origin(uri)) {
            return wrong("public_uri", "must be http(s)://host[:port] with no path");
        }
        if !self.cors.origins.iter().all(|origin| is_origin(origin)) {
            return wrong(
                "cors.origins",
                "must be http(s)://host[:port] in lowercase, with `:*` for any port, or `*`",
            );
        }
        self.devices.check(&shared)?;
        self.coap.check(&shared)?;
        self.mqtt.check(&shared)?;
        self.onem2m.check(&shared)?;
        self.check_limits()?;

        let mut certificates = Certificates::default();
        if let Some(NodeTls { certificate, key, .. }) = self.node_tls.clone() {
            certificates.add("node_tls", KeyFiles { certificate, key }, None);
        }
        let server_tls = match &self.tls {
            None => None,
            Some(files) => {
                let keys = KeyFiles { certificate: files.certificate.clone(), key: files.key.clone() };
                let clients = files.clients()?;
                certificates.add("tls", keys.clone(), clients.clone());
                let server_tls = tls::reloading_server(keys, clients, shared.client_policy(None));
                let tls_error = |source: TlsError| ConfigError::Tls { setting: "tls", source: source.into() };
                Some(Arc::new(server_tls.map_err(tls_error)?))
            }
        };
        let optional_tls = shared.read_optional_tls()?;
        let contact_tls = match &self.egress.trusted {
            None => None,
            Some(file) => {
                let client_config = tls::client(file, None);
                Some(client_config.map_err(|source| ConfigError::Tls {
                    setting: "egress.trusted",
                    source: source.into(),
                })?)
            }
        };
        let client = self.client();
        client.validate()?;
        self.coap.check_certificates(&mut certificates)?;
        let mid = self.mid.check(&mut certificates)?;
        let people = self.console.people()?;
        if people.is_some() && self.admin.is_none() {
            return wrong("console.people", "admin must also be set");
        }
        let device_mapping = self.devices.read_mapping()?;
        let lwm2m_resources = read_resources(&self.coap)?;
        Ok(ValidatedConfig {
            server_tls,
            optional_tls,
            contact_tls,
            client,
            mid,
            certificates,
            people,
            device_mapping,
            lwm2m_resources,
        })
    }

    fn check_limits(&self) -> Result<(), ConfigError> {
        let limits = &self.limits;
        let positive = [
            ("request_timeout_ms", self.request_timeout_ms),
            ("poll_timeout_ms", self.poll_timeout_ms),
            ("drain_timeout_ms", self.drain_timeout_ms),
            ("limits.in_flight_max", limits.in_flight_max as u64),
            ("limits.polls_max", limits.polls_max as u64),
            ("limits.listings_max", limits.listings_max as u64),
            ("limits.streams_max", limits.streams_max as u64),
            ("limits.body_bytes_max", limits.body_bytes_max as u64),
            ("limits.body_timeout_ms", limits.body_timeout_ms),
            ("limits.connections_max", limits.connections_max as u64),
            ("limits.idle_timeout_ms", limits.idle_timeout_ms),
            ("limits.header_timeout_ms", limits.header_timeout_ms),
            ("egress.timeout_max_ms", self.egress.timeout_max_ms),
        ];
        if let Some((setting, _)) = positive.into_iter().find(|(_, value)| *value == 0) {
            return Err(ConfigError::Setting { setting, why: "must be greater than 0" });
        }
        if limits.bodies_bytes_max < limits.body_bytes_max.saturating_add(1024) {
            let why = "must be at least limits.body_bytes_max plus 1 KiB";
            return Err(ConfigError::Setting { setting: "limits.bodies_bytes_max", why });
        }
        let mut proxiable = Config::listener_settings();
        proxiable.retain(|listener| !UNPROXIABLE_LISTENERS.contains(&listener.as_str()));
        if !limits.proxied_listeners.iter().all(|listener| proxiable.contains(listener)) {
            let why = "must have the settings of TCP listeners other than admin, such as \"listen\" or \"mqtt.listen\"";
            return Err(ConfigError::Setting { setting: "limits.proxied_listeners", why });
        }
        if limits.header_bytes_max < 8_192 {
            return Err(ConfigError::Setting {
                setting: "limits.header_bytes_max",
                why: "must be at least 8192",
            });
        }
        Ok(())
    }

    fn client(&self) -> banyan_client::Config {
        banyan_client::Config {
            nodes: self.nodes.clone(),
            tls: self.node_tls.clone(),
            in_flight_max: self.limits.in_flight_max,
            ..banyan_client::Config::default()
        }
    }
}

#[cfg(test)]
mod tests;
