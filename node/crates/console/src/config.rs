//! Settings of the console.

use crate::People;
use documented::DocumentedFields;
use serde::{Deserialize, Serialize};
use std::{io, path::PathBuf};

/// The settings of the console.
#[derive(Clone, Debug, Default, Deserialize, Serialize, DocumentedFields)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
    /// TOML file that lists the console's users as `[[people]]`. Default: none, which disables the console.
    pub people: Option<PathBuf>,
    /// Makes the console read-only for all users. Default false.
    pub read_only: bool,
    /// Also accepts non-loopback connections without TLS, which sends passwords over the network unencrypted. Default
    /// false.
    pub plaintext: bool,
}

/// An error in the console's settings.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum ConfigError {
    #[error("failed to read {}", file.display())]
    Read {
        file: PathBuf,
        #[source]
        source: io::Error,
    },
    /// Omits the parser's message, which quotes the line and could reveal a password.
    #[error("{}, line {line}: expected [[people]] with name, password and read_only, or [proxy] (docs/console.md)", file.display())]
    Parse { file: PathBuf, line: usize },
    #[error("{}: {why}", file.display())]
    Person { file: PathBuf, why: String },
}

impl Config {
    /// Loads the users who may sign in. Returns `None` if the console is disabled.
    ///
    /// # Errors
    /// [`ConfigError`].
    pub fn people(&self) -> Result<Option<People>, ConfigError> {
        self.people.as_deref().map(|file| People::read(file, self.read_only)).transpose()
    }
}
