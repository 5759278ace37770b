//! Validation of node settings.

use super::{Config, ConfigError, Raft, Request, SectionKey, Storage, Subtree, Tls, memory, setting_error};
use crate::{backup, delivery, directory, handover, request, security, subtree};
use banyan_model::{Timestamp, uri::is_http_origin};
use banyan_net::tls::{ClientFiles, KeyFiles};
use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, Once},
    time::Duration,
};

/// Validated settings, in the form that the modules use.
#[derive(Debug, Clone)]
#[allow(missing_docs)]
pub struct ValidConfig {
    pub data: PathBuf,
    pub listen: SocketAddr,
    pub admin: Option<SocketAddr>,
    pub tls: Option<Tls>,
    pub step_down_timeout: Duration,
    pub majority_wait: Duration,
    pub metrics_groups_max: Option<usize>,
    pub metrics_name_binary: Option<bool>,
    pub directory: directory::Config,
    pub raft: banyan_raft::Config,
    pub storage: banyan_storage::Config,
    pub memory_bytes: u64,
    pub subtree: subtree::Config,
    pub subtree_bytes_max: Option<u64>,
    pub imports_messages: bool,
    pub request: request::Config,
    pub delivery: delivery::Config,
    pub keys: security::Config,
    pub handover: Option<handover::Config>,
    pub client: banyan_client::Config,
    pub backup: Option<backup::Config>,
    pub restore_until: Option<Timestamp>,
    pub restore_read_only: bool,
    pub restore_lost_key: Option<String>,
}

impl Config {
    /// Validates all settings, including certificates and addresses.
    ///
    /// # Errors
    /// [`ConfigError`] names the setting and its requirement.
    pub fn check(&self) -> Result<ValidConfig, ConfigError> {
        let missing = |setting: &str| setting_error(setting, "must be set");
        let data = self.data.clone().ok_or_else(|| missing("data"))?;
        let listen = self.listen.ok_or_else(|| missing("listen"))?;
        if self.advertise.is_none() && listen.ip().is_unspecified() {
            let why = format!("must be set because listen ({listen}) is a wildcard address");
            return Err(setting_error("advertise", &why));
        }
        if self.plaintext == self.tls.is_some() {
            let why =
                "set exactly one of [tls] and plaintext = true; `banyan certs` generates the files for [tls]";
            return Err(setting_error("tls", why));
        }
        if self.worker_threads > 1_024 {
            let why = format!("must be at most 1024, but is {}", self.worker_threads);
            return Err(setting_error("worker_threads", &why));
        }
        if self.step_down_timeout_ms > 60_000 {
            let why = format!("must be at most 60000, but is {}", self.step_down_timeout_ms);
            return Err(setting_error("step_down_timeout_ms", &why));
        }
        if self.majority_wait_ms > 3_600_000 {
            let why = format!("must be at most 3600000, but is {}", self.majority_wait_ms);
            return Err(setting_error("majority_wait_ms", &why));
        }
        if let Some(files) = &self.tls {
            let keys = KeyFiles { certificate: files.certificate.clone(), key: files.key.clone() };
            banyan_net::tls::server(&keys, Some(&ClientFiles { roots: files.ca.clone(), revoked: None }))?;
        }
        let directory = self.directory(listen);
        directory.validate()?;
        let raft = self.raft.over(banyan_raft::Config::default());
        raft.validate().map_err(|error| section_error("raft", Raft::KEYS, error.setting, &error.reason))?;
        let memory_bytes =
            self.storage.memory_bytes.filter(|bytes| *bytes > 0).unwrap_or_else(memory::default_budget);
        if memory_bytes < memory::BYTES_MIN {
            let why = format!("must be 0 or at least {}, but is {memory_bytes}", memory::BYTES_MIN);
            return Err(setting_error("storage.memory_bytes", &why));
        }
        let storage = self.storage.over(memory::storage_defaults(memory_bytes));
        storage
            .validate()
            .map_err(|error| section_error("storage", Storage::KEYS, error.setting, &error.reason))?;
        let mut subtree = self.subtree.over(subtree::Config::default());
        subtree.policy = self.policy.over(subtree.policy);
        let mut request = self.request.over(request::Config::default());
        request.public_uri.clone_from(&self.public_uri);
        let mut delivery = self.delivery.over(delivery::Config::default());
        delivery.announce_all = subtree.policy.announce_all;
        delivery.public_uri.clone_from(&self.public_uri);
        let public_uri = self.public_uri.as_deref().map(|uri| uri.trim_end_matches('/'));
        subtree.policy.public_uri = public_uri.map(Arc::from);
        if self.public_uri.as_deref().is_some_and(|uri| !is_http_origin(uri)) {
            return Err(setting_error("public_uri", "must be http(s)://host[:port] with no path"));
        }
        let keys = self.keys.checked(&data)?;
        let handover = self.keys.handover()?;
        check_counts(&subtree, &request)?;
        warn_of_ranges(&subtree, &request);
        check_delivery(&delivery)?;
        let client = self.client(&directory);
        client.validate()?;
        for (setting, is_set) in [
            ("restore_read_only", self.restore_read_only),
            ("restore_lost_key", self.restore_lost_key.is_some()),
        ] {
            if is_set && self.restore.is_none() {
                return Err(setting_error(setting, "needs `restore`; set both or neither"));
            }
        }
        Ok(ValidConfig {
            data,
            listen,
            admin: self.admin,
            tls: self.tls.clone(),
            step_down_timeout: Duration::from_millis(self.step_down_timeout_ms),
            majority_wait: Duration::from_millis(self.majority_wait_ms),
            metrics_groups_max: self.metrics_groups_max,
            metrics_name_binary: self.metrics_name_binary,
            directory,
            raft,
            storage,
            memory_bytes,
            subtree,
            subtree_bytes_max: self.policy.subtree_bytes_max.filter(|bytes| *bytes > 0),
            imports_messages: self.policy.import_messages.unwrap_or(false),
            request,
            delivery,
            keys,
            handover,
            client,
            backup: self.backup.checked()?,
            restore_until: self.restore_time()?,
            restore_read_only: self.restore_read_only,
            restore_lost_key: self.restore_lost_key.clone(),
        })
    }

    fn restore_time(&self) -> Result<Option<Timestamp>, ConfigError> {
        let Some(text) = &self.restore_until else { return Ok(None) };
        if self.restore.is_none() {
            return Err(setting_error("restore_until", "needs `restore`; set both or neither"));
        }
        let has_zone = text.split_once('T').is_some_and(|(_, time)| time.contains(['Z', '+', '-']));
        let why = format!("must be a time with a zone, such as 2026-12-01T09:41:00Z, but is {text:?}");
        Timestamp::parse(text)
            .filter(|_| has_zone)
            .map(Some)
            .ok_or_else(|| setting_error("restore_until", &why))
    }

    fn directory(&self, listen: SocketAddr) -> directory::Config {
        directory::Config {
            address: self.advertise.clone().unwrap_or_else(|| listen.to_string()),
            zone: self.zone.clone(),
            founders: self.founders.clone(),
            join: self.join.clone(),
            placement: self.placement.over(directory::Placement::default()),
            restore: self.restore.clone(),
            founding: directory::FoundingSettings {
                shards: self.shards,
                replication_factor: self.replication_factor,
                scl_id: self.scl_id.clone(),
                scl_base: self.scl_base.clone(),
                authorities: self.authorities.clone(),
            },
        }
    }

    /// Returns the settings of the client for the other nodes: this node first, then the members known from the
    /// settings.
    fn client(&self, directory: &directory::Config) -> banyan_client::Config {
        let mut nodes = vec![directory.address.clone()];
        nodes.extend(
            self.founders.iter().chain(&self.join).filter(|node| **node != directory.address).cloned(),
        );
        banyan_client::Config { nodes, tls: self.tls.clone(), ..banyan_client::Config::default() }
    }
}

fn check_counts(subtree: &subtree::Config, request: &request::Config) -> Result<(), ConfigError> {
    let counts = [
        ("subtree.requests_max", subtree.requests_max),
        ("subtree.shard_requests_max", subtree.shard_requests_max),
        ("subtree.subtrees_max", subtree.subtrees_max),
        ("subtree.listings_max", subtree.listings_max),
        ("request.requests_max", request.requests_max),
        ("request.members_max", request.members_max),
        ("request.gather_per_node_max", request.gather_per_node_max),
        ("request.gather_max", request.gather_max),
        ("request.discovered_max", request.discovered_max),
    ];
    match counts.into_iter().find(|(_, count)| *count == 0) {
        Some((setting, _)) => Err(setting_error(setting, "must be greater than 0")),
        None => Ok(()),
    }
}

/// Logs the values that are out of range but do not keep a node from serving, such as a limit of 0 for long polls.
/// They are not errors, because released versions start with them.
fn warn_of_ranges(subtree: &subtree::Config, request: &request::Config) {
    // A gateway validates the same settings several times.
    static WARNING: Once = Once::new();
    let of_subtree = subtree.problems().into_iter().map(|error| {
        if error.setting.starts_with("policy") {
            setting_error(error.setting, error.why)
        } else {
            section_error("subtree", Subtree::KEYS, error.setting, error.why)
        }
    });
    let of_request = request
        .problems()
        .into_iter()
        .map(|error| section_error("request", Request::KEYS, error.setting, error.why));
    let problems: Vec<ConfigError> = of_subtree.chain(of_request).collect();
    if !problems.is_empty() {
        WARNING.call_once(|| {
            for problem in problems {
                tracing::warn!(%problem, "a setting is out of range; requests that depend on it may fail");
            }
        });
    }
}

fn check_delivery(delivery: &delivery::Config) -> Result<(), ConfigError> {
    let refuse = |key: &str, why: &str| Err(setting_error(&format!("delivery.{key}"), why));
    if delivery.deliveries_max == 0 {
        return refuse("deliveries_max", "must be greater than 0");
    }
    if delivery.timeout.is_zero() {
        return refuse("timeout_ms", "must be greater than 0");
    }
    if delivery.retry_min.is_zero() {
        return refuse("retry_min_ms", "must be greater than 0");
    }
    if delivery.retry_max < delivery.retry_min {
        return refuse("retry_max_ms", "must not be less than retry_min_ms");
    }
    Ok(())
}

/// Converts a module's error, which names a struct field, to one that names the key in the file. The key may have a
/// unit suffix.
fn section_error(section: &str, keys: &[SectionKey], field: &str, why: &str) -> ConfigError {
    let is_meant = |key: &&SectionKey| key.name.strip_suffix("_ms").unwrap_or(key.name) == field;
    let key = keys.iter().find(is_meant).map_or(field, |key| key.name);
    setting_error(&format!("{section}.{key}"), why)
}
