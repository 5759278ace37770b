//! Reads a binary's settings from a TOML file and from environment variables that override it.

use crate::{setting_variables, settings_file};
use serde::de::DeserializeOwned;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// Failure to read settings.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// The file cannot be read.
    #[error("failed to read {}", file.display())]
    Read {
        /// The file.
        file: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The file or a variable is invalid.
    #[error("{}:{why}", file.display())]
    Parse {
        /// The file, or `environment`.
        file: PathBuf,
        /// The line or the variable, and the reason.
        why: String,
    },
}

/// Returns the settings in a TOML file; checks only their names and types.
///
/// # Errors
/// [`SettingsError`].
pub fn read<T: DeserializeOwned>(file: &Path) -> Result<T, SettingsError> {
    parse(file, &text(file)?)
}

/// Returns the settings in an optional TOML file, overridden by the environment variables that start with `prefix`.
///
/// # Errors
/// [`SettingsError`].
pub fn load<T: DeserializeOwned + Default>(file: Option<&Path>, prefix: &str) -> Result<T, SettingsError> {
    let (settings, text) = match file {
        Some(file) => {
            let text = text(file)?;
            (parse(file, &text)?, text)
        }
        None => (T::default(), String::new()),
    };
    match setting_variables::override_file(&text, prefix) {
        Ok(overridden) => Ok(overridden.unwrap_or(settings)),
        Err(why) => Err(SettingsError::Parse { file: "environment".into(), why: format!(" {why}") }),
    }
}

fn text(file: &Path) -> Result<String, SettingsError> {
    fs::read_to_string(file).map_err(|source| SettingsError::Read { file: file.to_owned(), source })
}

fn parse<T: DeserializeOwned>(file: &Path, text: &str) -> Result<T, SettingsError> {
    settings_file::parse(text).map_err(|why| SettingsError::Parse { file: file.to_owned(), why })
}
