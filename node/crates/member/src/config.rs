//! Node settings, read from a TOML file. The main settings are also command-line options. Unknown keys are rejected,
//! and all settings are validated before the first port is bound.
//!
//! ```toml
//! data = "/var/lib/banyan"
//! listen = "0.0.0.0:7000"            # gRPC for nodes and edges
//! advertise = "node-0:7000"          # address that peers connect to; default: listen
//! admin = "0.0.0.0:9090"             # /livez, /readyz, /metrics; default: none
//! initial_members = ["node-0:7000", "node-1:7000", "node-2:7000"]
//! # join = ["node-0:7000"]           # to join a running cluster; with both, all nodes may have the same settings
//!
//! [tls]                              # mutual TLS; `plaintext = true` instead for a closed network
//! ca = "cluster-ca.pem"
//! certificate = "node.pem"
//! key = "node.key"
//! ```

mod arguments;
mod backup;
mod keys;
pub(crate) mod memory;
mod sections;
mod valid;

pub use crate::renamed::config::*;
pub use arguments::Arguments;
pub use backup::BackupSettings;
pub use banyan_client::Tls;
pub use keys::KeySettings;
pub use sections::{
    Delivery, Placement, PolicySettings, Raft, Request, SectionKey, Storage, Subtree, ValueType,
};
pub use valid::ValidConfig;

use crate::{directory, security};
use banyan_net::tls::TlsError;
use banyan_program::{
    settings::{self, SettingsError},
    settings_sample::{self, SampleTable},
};
use documented::DocumentedFields;
use serde::{Deserialize, Serialize};
use std::{
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
};

/// Node settings.
#[derive(Clone, Debug, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
    /// Data directory; created if it does not exist. Required.
    pub data: Option<PathBuf>,
    /// Address for gRPC from other nodes, edges and `banyan ctl`. Required.
    pub listen: Option<SocketAddr>,
    /// `host:port` at which other nodes and edges reach `listen`. Default: `listen` itself.
    pub advertise: Option<String>,
    /// Address for liveness, readiness and metrics over HTTP. Default: none.
    pub admin: Option<SocketAddr>,
    /// Failure zone of this node; free text. Default: empty.
    pub zone: String,
    /// `advertise` addresses of all initial members; use the same list on each. Ignored once the node belongs to a
    /// cluster. The setting has two names: `initial_members`, and `founders`, which releases before 0.4.0 also accept.
    #[serde(rename(deserialize = "initial_members"), alias = "founders")]
    pub founders: Vec<String>,
    /// `host:port` of members of the cluster to join; a host may resolve to several addresses. Initial members also
    /// join if the cluster is already running. Ignored unless the node has no cluster or has left it.
    pub join: Vec<String>,
    /// Directory or `s3://bucket/prefix` of a backup to initialize the cluster from; use the same backup on all initial
    /// members. Ignored by nodes that join. Default: initialize an empty cluster.
    pub restore: Option<PathBuf>,
    /// Time to which `restore` restores a continuous backup, such as `"2026-12-01T09:41:00Z"`. Default: the latest time that
    /// all shards have.
    pub restore_until: Option<String>,
    /// Starts the restored cluster read-only, until `banyan ctl promote`. Default false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub restore_read_only: bool,
    /// ID of a lost key-encryption key that the backup needs. The restored keys and device secrets are then unusable. Default:
    /// such a restore fails.
    pub restore_lost_key: Option<String>,
    /// Number of shards in a new cluster. Default 16.
    pub shards: u64,
    /// Replicas per shard in a new cluster. Default 3.
    pub replication_factor: u32,
    /// SCL-ID of a new cluster. Default `nscl`.
    pub scl_id: String,
    /// Path of sclBase in a new cluster. Default `/m2m`.
    pub scl_base: String,
    /// `host[:port]` values that address this SCL; the same on every node. Those of the first start stay valid.
    /// Default: every authority.
    pub authorities: Vec<String>,
    /// `http(s)://host[:port]` at which other SCLs reach this one; announcements link to it. Default: `http://` and the
    /// first authority.
    pub public_uri: Option<String>,
    /// Do not encrypt `listen` and connections to other nodes. Default false: `tls` is required.
    pub plaintext: bool,
    /// Mutual TLS for `listen` and for connections to other nodes.
    pub tls: Option<Tls>,
    /// Number of runtime worker threads. Default 0: one on a machine with up to two cores, otherwise half of the cores,
    /// at most 8.
    pub worker_threads: usize,
    /// Timeout for leadership transfers during shutdown. Default 4,000.
    pub step_down_timeout_ms: u64,
    /// Maximum time that a stopping node keeps serving while a shard would lose its quorum without it because another
    /// member is down. Default 0: stop immediately.
    pub majority_wait_ms: u64,
    /// Maximum number of replicas with per-group metrics. Replicas that need attention are reported first, then active
    /// ones. Default: all in a cluster of up to 1,024 shards, 16 in a larger one.
    pub metrics_groups_max: Option<usize>,
    /// Gives `banyan_build_info` the label `program="banyan"` instead of `"banyan-member"`. Default: none, which keeps
    /// the latter and logs a warning.
    pub metrics_name_binary: Option<bool>,
    /// Raft settings.
    pub raft: Raft,
    /// Shard placement settings.
    pub placement: Placement,
    /// Storage settings.
    pub storage: Storage,
    /// Subtree actor settings.
    pub subtree: Subtree,
    /// Limits and defaults for resources.
    pub policy: PolicySettings,
    /// Request admission settings.
    pub request: Request,
    /// Notification delivery settings.
    pub delivery: Delivery,
    /// Settings for M2M node keys.
    pub keys: KeySettings,
    /// Continuous backup settings.
    pub backup: BackupSettings,
}

impl Default for Config {
    fn default() -> Config {
        let founding = directory::FoundingSettings::default();
        Config {
            data: None,
            listen: None,
            advertise: None,
            admin: None,
            zone: String::new(),
            founders: Vec::new(),
            join: Vec::new(),
            restore: None,
            restore_until: None,
            restore_read_only: false,
            restore_lost_key: None,
            shards: founding.shards,
            replication_factor: founding.replication_factor,
            scl_id: founding.scl_id,
            scl_base: founding.scl_base,
            authorities: founding.authorities,
            public_uri: None,
            plaintext: false,
            tls: None,
            worker_threads: 0,
            step_down_timeout_ms: 4_000,
            majority_wait_ms: 0,
            metrics_groups_max: None,
            metrics_name_binary: None,
            raft: Raft::default(),
            placement: Placement::default(),
            storage: Storage::default(),
            subtree: Subtree::default(),
            policy: PolicySettings::default(),
            request: Request::default(),
            delivery: Delivery::default(),
            keys: KeySettings::default(),
            backup: BackupSettings::default(),
        }
    }
}

/// Reason why a node cannot start with these settings.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum ConfigError {
    #[error("failed to read {}", file.display())]
    Read {
        file: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("{}:{why}", file.display())]
    Parse {
        file: PathBuf,
        /// The line number and the reason.
        why: String,
    },
    #[error("{setting}: {why}")]
    Setting { setting: String, why: String },
    #[error("tls")]
    Tls(#[from] TlsError),
    #[error("keys.handover_listen")]
    Handover(#[source] TlsError),
    #[error("keys.kek")]
    Kek(#[from] security::KekError),
    #[error("invalid node addresses")]
    Client(#[from] banyan_client::ConfigError),
    #[error(transparent)]
    Directory(#[from] directory::DirectoryError),
}

impl From<SettingsError> for ConfigError {
    fn from(error: SettingsError) -> ConfigError {
        match error {
            SettingsError::Read { file, source } => ConfigError::Read { file, source },
            SettingsError::Parse { file, why } => ConfigError::Parse { file, why },
        }
    }
}

impl Config {
    /// Reads a TOML file; checks only its keys and types.
    ///
    /// # Errors
    /// [`ConfigError::Read`], [`ConfigError::Parse`].
    pub fn read(file: &Path) -> Result<Config, ConfigError> {
        Ok(settings::read(file)?)
    }

    /// Reads an optional TOML file and applies overrides from environment variables that start with `BANYAN_NODE_`.
    ///
    /// # Errors
    /// [`ConfigError::Read`], [`ConfigError::Parse`].
    pub fn load(file: Option<&Path>) -> Result<Config, ConfigError> {
        Ok(settings::load(file, "BANYAN_NODE_")?)
    }

    /// Renders the settings as a commented settings file, in which defaults are commented out.
    ///
    /// # Errors
    /// [`ConfigError::Setting`]: a number is too large for TOML.
    pub fn to_file(&self) -> Result<String, ConfigError> {
        let tables = [
            SampleTable::of::<Config>(""),
            SampleTable::of::<Tls>("tls"),
            SampleTable::of::<Raft>("raft"),
            SampleTable::of::<Placement>("placement"),
            SampleTable::of::<Storage>("storage"),
            SampleTable::of::<Subtree>("subtree"),
            SampleTable::of::<PolicySettings>("policy"),
            SampleTable::of::<Request>("request"),
            SampleTable::of::<Delivery>("delivery"),
            SampleTable::of::<KeySettings>("keys"),
            SampleTable::of::<BackupSettings>("backup"),
        ];
        let file = settings_sample::write(self, &Config::default(), &tables);
        file.map_err(|error| setting_error("failed to serialize the settings", &error.to_string()))
    }

    /// Returns the number of runtime threads.
    pub fn workers(&self) -> usize {
        if self.worker_threads > 0 {
            return self.worker_threads;
        }
        match std::thread::available_parallelism().map_or(1, usize::from) {
            // A second worker would slow such a machine down: the disk threads need the other core.
            0..=2 => 1,
            cores => (cores / 2).min(8),
        }
    }
}

/// Returns the error for an invalid setting.
pub fn setting_error(setting: &str, why: &str) -> ConfigError {
    ConfigError::Setting { setting: setting.to_owned(), why: why.to_owned() }
}

#[cfg(test)]
mod tests;
