//! The command line of `banyan edge` and `banyan-edge`.

use std::{net::SocketAddr, path::PathBuf};

use clap::Parser;

use crate::config::Config;
use banyan_edge_core::config::{ConfigError, FurtherCredentials};

/// Edge of a Banyan cluster: serves HTTP, MQTT, CoAP and the device management protocols, and forwards requests to
/// the nodes
#[derive(Debug, Parser)]
#[command(name = "banyan-edge", version)]
pub struct Arguments {
    /// TOML settings file (docs/configuration.md); the options below override it
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Separate TOML file with additional `[[credentials]]` and `[[coap.keys]]`
    #[arg(long, value_name = "FILE")]
    pub credentials: Option<PathBuf>,
    /// Address of the plain HTTP listener
    #[arg(long, value_name = "ADDRESS:PORT")]
    pub listen: Option<SocketAddr>,
    /// Address of the listener for health, readiness and metrics
    #[arg(long, value_name = "ADDRESS:PORT")]
    pub admin: Option<SocketAddr>,
    /// Address of a node; can be repeated
    #[arg(long = "node", value_name = "HOST:PORT")]
    pub nodes: Vec<String>,
    /// Scheme and authority at which subscribers reach this SCL
    #[arg(long, value_name = "URI")]
    pub public_uri: Option<String>,
    /// Connect to nodes without TLS
    #[arg(long)]
    pub plaintext: bool,
    /// Open mode: trust the identity that each client claims, without authentication
    #[arg(long)]
    pub open: bool,
    /// Check the settings and exit
    #[arg(long)]
    pub check: bool,
    /// Print the effective settings as a settings file, with all defaults as comments, and exit
    #[arg(long)]
    pub print_config: bool,
    /// Check whether the running edge with these settings is ready, and exit
    #[arg(long)]
    pub ready: bool,
    /// Write log lines as JSON. RUST_LOG sets the log filter, default `info`
    #[arg(long)]
    pub log_json: bool,
}

impl Arguments {
    /// Returns the settings from the file, overridden by the options.
    ///
    /// # Errors
    /// The file cannot be read, or a setting is invalid.
    pub fn settings(self) -> Result<Config, ConfigError> {
        let mut config = Config::load(self.config.as_deref())?;
        config.listen = self.listen.or(config.listen);
        config.admin = self.admin.or(config.admin);
        config.public_uri = self.public_uri.or(config.public_uri);
        config.plaintext |= self.plaintext;
        config.open |= self.open;
        if let Some(file) = &self.credentials {
            config.further = Some(FurtherCredentials::read(file)?);
        }
        if !self.nodes.is_empty() {
            config.nodes = self.nodes;
        }
        Ok(config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn every_option_is_documented() {
        let page = include_str!("../../../../docs/configuration.md");
        let command = Arguments::command();
        command.clone().debug_assert();
        for argument in command.get_arguments() {
            let option = format!("| `--{}`", argument.get_long().expect("all have a long name"));
            assert!(page.contains(&option), "{option} is not in docs/configuration.md");
        }
    }
}
