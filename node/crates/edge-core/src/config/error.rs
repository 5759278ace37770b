//! Errors in the edge settings.

use banyan_http::identity::CredentialError;
use banyan_net::tls::TlsError;
use banyan_program::settings::SettingsError;
use std::{io, path::PathBuf};

/// An error in the edge settings.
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
        /// The line and the reason.
        why: String,
    },
    #[error("{setting}: {why}")]
    Setting { setting: &'static str, why: &'static str },
    #[error("credentials")]
    Credentials(#[from] CredentialError),
    #[error("{}, line {line}: invalid syntax or key; expected [[credentials]] or [[coap.keys]] entries as in the settings", file.display())]
    Listed { file: PathBuf, line: usize },
    #[error("{}", file.display())]
    Further {
        file: PathBuf,
        #[source]
        source: Box<ConfigError>,
    },
    #[error("{setting}")]
    Tls {
        setting: &'static str,
        #[source]
        source: Box<TlsError>,
    },
    #[error(transparent)]
    Nodes(#[from] banyan_client::ConfigError),
    #[error("mqtt.topics")]
    Topics(#[from] TopicRulesError),
    #[error("console.people")]
    Console(#[from] banyan_console::ConfigError),
}

/// A topic in the settings that cannot be used. It is defined here because [`ConfigError`] contains it.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{topic:?}: {why}")]
pub struct TopicRulesError {
    /// The topic.
    pub topic: String,
    /// The reason.
    pub why: &'static str,
}

impl From<SettingsError> for ConfigError {
    fn from(error: SettingsError) -> ConfigError {
        match error {
            SettingsError::Read { file, source } => ConfigError::Read { file, source },
            SettingsError::Parse { file, why } => ConfigError::Parse { file, why },
        }
    }
}
