//! The command line of `banyan node`.

use super::{Config, ConfigError};
use clap::Args;
use std::{net::SocketAddr, path::PathBuf};

/// The main settings as options; they override the file.
#[derive(Args, Debug, Default)]
pub struct Arguments {
    /// Settings file in TOML (docs/configuration.md); the options below override it.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Data directory.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Listen address for gRPC.
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<SocketAddr>,
    /// host:port at which the other nodes reach this node (default: --listen).
    #[arg(long, value_name = "HOST:PORT")]
    advertise: Option<String>,
    /// Address for liveness, readiness and metrics over HTTP.
    #[arg(long, value_name = "HOST:PORT")]
    admin: Option<SocketAddr>,
    /// Failure zone of this node; free text, may be empty.
    #[arg(long, value_name = "ZONE")]
    zone: Option<String>,
    /// host:port of an initial member; repeat the option for each one.
    #[arg(long = "initial-member", alias = "founder", value_name = "HOST:PORT")]
    founders: Vec<String>,
    /// host:port of a member of the cluster to join, if that cluster exists; may be repeated.
    #[arg(long, value_name = "HOST:PORT")]
    join: Vec<String>,
    /// Do not encrypt connections to nodes and from edges.
    #[arg(long)]
    plaintext: bool,
    /// Validate the settings and exit.
    #[arg(long)]
    pub check: bool,
    /// Print the effective settings as a settings file, with all defaults as comments, and exit.
    #[arg(long)]
    pub print_config: bool,
    /// Check whether the running node with these settings is ready, and exit.
    #[arg(long)]
    pub ready: bool,
}

impl Arguments {
    /// Returns the number of runtime threads for this node.
    ///
    /// # Errors
    /// [`ConfigError::Read`], [`ConfigError::Parse`].
    pub fn workers(&self) -> Result<usize, ConfigError> {
        Ok(Config::load(self.config.as_deref())?.workers())
    }

    /// Returns the settings of the file, overridden by the options.
    ///
    /// # Errors
    /// [`ConfigError::Read`], [`ConfigError::Parse`].
    pub fn settings(self) -> Result<Config, ConfigError> {
        let mut config = Config::load(self.config.as_deref())?;
        config.data = self.data.or(config.data);
        config.listen = self.listen.or(config.listen);
        config.advertise = self.advertise.or(config.advertise);
        config.admin = self.admin.or(config.admin);
        config.zone = self.zone.unwrap_or(config.zone);
        config.plaintext |= self.plaintext;
        if !self.founders.is_empty() {
            config.founders = self.founders;
        }
        if !self.join.is_empty() {
            config.join = self.join;
        }
        Ok(config)
    }
}
