//! The user's profile file: `banyan/profiles.toml` in the configuration directory.

use super::Profile;
use banyan_program::settings::{self, SettingsError};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, env, fs, io, path::PathBuf};

/// First line of the file.
const HEAD: &str = "# Written by `banyan profile`.\n\n";

/// Failure to read, write or select a profile.
#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    /// The environment specifies no configuration directory.
    #[error("cannot locate the profile file; set HOME")]
    NoHome,
    /// The file cannot be read.
    #[error(transparent)]
    Read(#[from] SettingsError),
    /// The file cannot be written.
    #[error("failed to write {}", file.display())]
    Write {
        /// The file.
        file: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// No profile has this name.
    #[error("profile {0} not found; `banyan profile ls` lists the profiles")]
    Unknown(String),
}

/// Returns the path of the file, if the environment specifies a configuration directory.
pub(super) fn path() -> Option<PathBuf> {
    let settings = env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|dir| dir.is_absolute());
    let settings = settings.or_else(|| Some(env::home_dir()?.join(".config")))?;
    Some(settings.join("banyan/profiles.toml"))
}

/// All profiles in the file.
pub(super) struct Profiles {
    file: PathBuf,
    content: Content,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
struct Content {
    /// Name of the default profile.
    current: Option<String>,
    profiles: BTreeMap<String, Profile>,
}

impl Profiles {
    /// Reads the file; there are no profiles if it does not exist.
    pub(super) fn read() -> Result<Profiles, ProfileError> {
        let file = path().ok_or(ProfileError::NoHome)?;
        let content = match settings::read(&file) {
            Err(SettingsError::Read { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                Content::default()
            }
            content => content?,
        };
        Ok(Profiles { file, content })
    }

    /// Replaces the file.
    pub(super) fn write(&self) -> Result<(), ProfileError> {
        // The file may be a symlink, for example into a dotfiles directory.
        let file = fs::canonicalize(&self.file).unwrap_or_else(|_| self.file.clone());
        let new = file.with_extension(format!("{}.new", std::process::id()));
        let text = toml::to_string(&self.content).map_err(io::Error::other);
        let written = text.and_then(|text| {
            fs::create_dir_all(file.parent().unwrap_or(&file))?;
            fs::write(&new, format!("{HEAD}{text}"))?;
            fs::rename(&new, &file)
        });
        written.map_err(|source| ProfileError::Write { file, source })
    }

    pub(super) fn get(&self, name: &str) -> Option<&Profile> {
        self.content.profiles.get(name)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&String, &Profile)> {
        self.content.profiles.iter()
    }

    /// Returns the name of the default profile.
    pub(super) fn current(&self) -> Option<&str> {
        self.content.current.as_deref()
    }

    /// Saves a profile. The first profile becomes the default.
    pub(super) fn put(&mut self, name: &str, profile: Profile) {
        self.content.profiles.insert(name.to_owned(), profile);
        if self.current().is_none_or(|current| self.get(current).is_none()) {
            self.content.current = Some(name.to_owned());
        }
    }

    /// Sets the default profile.
    pub(super) fn choose(&mut self, name: &str) -> Result<(), ProfileError> {
        if self.get(name).is_none() {
            return Err(ProfileError::Unknown(name.to_owned()));
        }
        self.content.current = Some(name.to_owned());
        Ok(())
    }
}
