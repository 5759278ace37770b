//! Client settings.

use crate::transport::{Tls, TransportError};

/// Client settings.
#[derive(Debug, Clone)]
pub struct Config {
    /// `host:port` of at least one cluster node. The others are discovered from the cluster metadata.
    pub nodes: Vec<String>,
    /// Files for mutual TLS. `None` means plaintext, which the operator must enable explicitly.
    pub tls: Option<Tls>,
    /// Maximum number of in-flight requests, including queued ones. Further requests are rejected as busy. Default
    /// 4,096.
    pub in_flight_max: usize,
    /// Maximum encoded size of all in-flight requests in bytes. Further requests are rejected as busy. Default 64 MiB.
    pub in_flight_bytes_max: usize,
}

impl Default for Config {
    fn default() -> Config {
        Config { nodes: Vec::new(), tls: None, in_flight_max: 4_096, in_flight_bytes_max: 64 << 20 }
    }
}

/// An error in the client settings.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// A limit or list is invalid.
    #[error("{setting}: {why}")]
    Setting {
        /// The setting.
        setting: &'static str,
        /// The requirement.
        why: String,
    },
    /// An address or a TLS file cannot be used.
    #[error("cannot use node {address}")]
    Transport {
        /// The node.
        address: String,
        /// The cause.
        #[source]
        source: TransportError,
    },
}

impl Config {
    /// Rejects invalid settings. Reads the TLS files once.
    ///
    /// # Errors
    /// [`ConfigError`].
    pub fn validate(&self) -> Result<(), ConfigError> {
        let refuse = |setting, why: &str| Err(ConfigError::Setting { setting, why: why.to_owned() });
        if self.nodes.is_empty() {
            return refuse("nodes", "must list at least one node");
        }
        if self.in_flight_max == 0 || self.in_flight_max > 1 << 20 {
            let actual = self.in_flight_max;
            return refuse("in_flight_max", &format!("must be between 1 and 1048576, got {actual}"));
        }
        if self.in_flight_bytes_max < 1 << 20 || u32::try_from(self.in_flight_bytes_max).is_err() {
            let actual = self.in_flight_bytes_max;
            return refuse("in_flight_bytes_max", &format!("must be between 1 MiB and 4 GiB, got {actual}"));
        }
        for address in &self.nodes {
            crate::endpoint(address, self.tls.as_ref())
                .map_err(|source| ConfigError::Transport { address: address.clone(), source })?;
        }
        Ok(())
    }
}
