//! `banyan profile`: named sets of options for other commands.
//!
//! A profile supplies defaults: command-line options and environment variables take precedence. The file stores the
//! paths of keys and tokens, never their content.

mod file;

pub use file::ProfileError;

use crate::{CtlError, output::Output, table};
use banyan_program::output::print;
use clap::{Args, Command as ClapCommand, Subcommand};
use file::Profiles;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::{collections::BTreeMap, env, ffi::OsString, path::PathBuf};

/// Subcommands to which a profile applies: the data commands, which share their options, and `ctl`.
const FOR_DATA: [&str; 7] = ["ls", "get", "put", "tail", "rm", "limits", "export"];
const FOR_OPERATORS: &str = "ctl";
/// Environment variable that selects a profile.
const VARIABLE: &str = "BANYAN_PROFILE";

/// Options of `banyan profile`.
#[derive(Args, Debug)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Create or replace a profile; the first profile becomes the default
    ///
    /// Example: banyan profile add home --edge https://nscl.example.com:8443 --token-file token
    Add {
        /// Name of the profile
        #[arg(value_parser = name)]
        name: String,
        #[command(flatten)]
        profile: Box<Profile>,
    },
    /// Set the default profile, which applies unless --profile or BANYAN_PROFILE selects another
    Use {
        /// Name of the profile
        name: String,
    },
    /// List the profiles
    Ls {
        /// Output format
        #[arg(long, short, value_enum, default_value_t, value_name = "FORMAT")]
        output: Output,
    },
}

/// Returns true if a character is allowed in a profile name, which appears unquoted in commands.
pub(crate) fn is_in_name(letter: char) -> bool {
    letter.is_alphanumeric() || "-_.".contains(letter)
}

fn name(text: &str) -> Result<String, &'static str> {
    if !text.is_empty() && !text.starts_with('-') && text.chars().all(is_in_name) {
        Ok(text.to_owned())
    } else {
        Err("must consist of letters, digits, `-`, `_` and `.`, and must not start with `-`")
    }
}

/// The options of a profile, named as in the profile file and in `banyan profile add`.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Profile {
    /// URL of the edge, including the sclBase path if it is not /m2m
    #[arg(long, value_name = "URL")]
    pub(crate) edge: Option<String>,
    /// CA certificates of the edge, PEM
    #[arg(long, value_name = "FILE")]
    pub(crate) edge_ca: Option<PathBuf>,
    /// Requesting entity, for an edge in open mode
    #[arg(long, value_name = "ENTITY")]
    pub(crate) from: Option<String>,
    /// File with a bearer token
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// Client certificate, PEM
    #[arg(long, value_name = "FILE", requires = "key")]
    pub(crate) certificate: Option<PathBuf>,
    /// Private key of the client certificate, PEM
    #[arg(long, value_name = "FILE", requires = "certificate")]
    pub(crate) key: Option<PathBuf>,
    /// Output format of the data commands
    #[arg(long, short, value_name = "FORMAT", value_parser = ["table", "json", "jsonl", "csv", "raw"])]
    pub(crate) output: Option<String>,
    /// Address of a node's gRPC port, for `banyan ctl`
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) node: Option<String>,
    /// CA certificates of the cluster, PEM
    #[arg(long, value_name = "FILE", requires_all = ["node_certificate", "node_key"])]
    pub(crate) node_ca: Option<PathBuf>,
    /// Certificate of a node or an edge, PEM
    #[arg(long, value_name = "FILE", requires_all = ["node_ca", "node_key"])]
    pub(crate) node_certificate: Option<PathBuf>,
    /// Private key of the node or edge certificate, PEM
    #[arg(long, value_name = "FILE", requires_all = ["node_ca", "node_certificate"])]
    pub(crate) node_key: Option<PathBuf>,
}

impl Profile {
    /// Returns the profile for a command line: the one from `--profile`, else from the environment, else the default.
    ///
    /// # Errors
    /// [`ProfileError`]: the named profile does not exist, or the file cannot be read.
    pub fn of(command_line: impl IntoIterator<Item = OsString>) -> Result<Option<Profile>, ProfileError> {
        Ok(Profile::with_name(command_line)?.map(|(_, profile)| profile))
    }

    /// Like [`Profile::of`], and also returns the name of the profile.
    ///
    /// # Errors
    /// As for [`Profile::of`].
    pub fn with_name(
        command_line: impl IntoIterator<Item = OsString>,
    ) -> Result<Option<(String, Profile)>, ProfileError> {
        let words: Vec<String> =
            command_line.into_iter().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
        let takes_profile = |word: &String| word == FOR_OPERATORS || FOR_DATA.contains(&word.as_str());
        if !words.iter().find(|word| !word.starts_with('-')).is_some_and(takes_profile) {
            return Ok(None);
        }
        let mut options = words.iter().take_while(|word| *word != "--");
        let mut named = None;
        while let Some(word) = options.next() {
            if word == "--profile" {
                named = options.next().cloned();
            } else if let Some(name) = word.strip_prefix("--profile=") {
                named = Some(name.to_owned());
            }
        }
        let named = named.or_else(|| env::var(VARIABLE).ok());
        // An empty name disables saved options.
        if named.as_deref() == Some("") || named.is_none() && file::path().is_none() {
            return Ok(None);
        }
        let profiles = Profiles::read()?;
        match named.as_deref().or(profiles.current()) {
            Some(name) => match profiles.get(name) {
                Some(profile) => Ok(Some((name.to_owned(), profile.clone()))),
                None => Err(ProfileError::Unknown(name.to_owned())),
            },
            None => Ok(None),
        }
    }

    /// Returns the command definition with this profile's options as defaults.
    #[must_use]
    pub fn fill(&self, program: ClapCommand) -> ClapCommand {
        let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.clone().into_os_string());
        let text = |text: &Option<String>| text.as_ref().map(OsString::from);
        let of_edge = [("edge", text(&self.edge)), ("edge-ca", path(&self.edge_ca))];
        let for_data = [
            ("from", text(&self.from)),
            ("token-file", path(&self.token_file)),
            ("certificate", path(&self.certificate)),
            ("key", path(&self.key)),
            ("output", text(&self.output)),
        ];
        let for_operators = [
            ("node", text(&self.node)),
            ("ca", path(&self.node_ca)),
            ("certificate", path(&self.node_certificate)),
            ("key", path(&self.node_key)),
        ];
        let for_data: Defaults = of_edge.iter().cloned().chain(for_data).collect();
        let for_operators: Defaults = of_edge.into_iter().chain(for_operators).collect();
        program.mut_subcommands(|command| match command.get_name() {
            FOR_OPERATORS => with_defaults(command, &for_operators),
            name if FOR_DATA.contains(&name) => with_defaults(command, &for_data),
            _ => command,
        })
    }

    /// Makes the paths absolute, because the profile is used from any working directory.
    fn with_absolute_paths(mut self) -> Result<Profile, CtlError> {
        let paths = [
            &mut self.edge_ca,
            &mut self.token_file,
            &mut self.certificate,
            &mut self.key,
            &mut self.node_ca,
            &mut self.node_certificate,
            &mut self.node_key,
        ];
        for path in paths.into_iter().flatten() {
            *path = std::path::absolute(&*path)
                .map_err(|source| CtlError::File { file: path.clone(), source })?;
        }
        Ok(self)
    }
}

/// A profile's values, keyed by long option name.
type Defaults = BTreeMap<&'static str, Option<OsString>>;

/// Overrides the option defaults of a command and all its subcommands.
fn with_defaults(command: ClapCommand, defaults: &Defaults) -> ClapCommand {
    let value = |name: Option<&str>| defaults.get(name?)?.clone();
    command
        // A hidden option only forwards a value given before the subcommand, and has no default of its own.
        .mut_args(|option| match value(option.get_long()).filter(|_| !option.is_hide_set()) {
            Some(value) => option.default_value(value).required(false),
            None => option,
        })
        .mut_subcommands(|command| with_defaults(command, defaults))
}

/// Changes or lists the profiles.
///
/// # Errors
/// [`CtlError`].
pub fn run(arguments: Arguments) -> Result<(), CtlError> {
    let mut profiles = Profiles::read()?;
    match arguments.command {
        Command::Add { name, profile } => {
            profiles.put(&name, profile.with_absolute_paths()?);
            profiles.write()?;
            if profiles.current() == Some(&name) {
                return Ok(());
            }
            print(format_args!("to make this profile the default, run: banyan profile use {name}\n"))
                .map_err(CtlError::Print)
        }
        Command::Use { name } => {
            profiles.choose(&name)?;
            Ok(profiles.write()?)
        }
        Command::Ls { output } => {
            let current = profiles.current();
            let json = profiles.iter().map(|(name, profile)| {
                json!({ "name": name, "in_use": current == Some(name), "options": profile })
            });
            output.print(json.collect::<Vec<_>>(), || {
                let row = |(name, profile): (&String, &Profile)| {
                    let mark = if current == Some(name) { "*" } else { "" };
                    let address = |address: &Option<String>| address.clone().unwrap_or("-".to_owned());
                    vec![mark.to_owned(), name.clone(), address(&profile.edge), address(&profile.node)]
                };
                table::table(&["", "PROFILE", "EDGE", "NODE"], profiles.iter().map(row).collect())
            })
        }
    }
}

/// Saves a profile under the name `wanted`, with a numeric suffix if a different profile has that name.
///
/// Returns the name, and whether the profile is now the default.
pub(crate) fn add(wanted: &str, profile: Profile) -> Result<(String, bool), ProfileError> {
    let mut profiles = Profiles::read()?;
    let mut name = wanted.to_owned();
    for number in 2.. {
        if profiles.get(&name).is_none_or(|known| *known == profile) {
            break;
        }
        name = format!("{wanted}-{number}");
    }
    profiles.put(&name, profile);
    profiles.write()?;
    let is_in_use = profiles.current() == Some(&name);
    Ok((name, is_in_use))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Arg;

    #[test]
    fn a_profile_gives_defaults_that_options_override() {
        let node = || Arg::new("node").long("node").default_value("127.0.0.1:7000");
        let status = ClapCommand::new("status").arg(node()).arg(Arg::new("certificate").long("certificate"));
        let ctl = ClapCommand::new("ctl").subcommand(status);
        let node_command = ClapCommand::new("node").arg(node());
        let get = ClapCommand::new("get").arg(Arg::new("certificate").long("certificate"));
        let profile = Profile {
            node: Some("node-0:7000".to_owned()),
            certificate: Some("meter.pem".into()),
            node_certificate: Some("node.pem".into()),
            ..Profile::default()
        };
        let program = profile.fill(ClapCommand::new("banyan").subcommands([ctl, node_command, get]));
        for (words, option, expected) in [
            ("banyan ctl status", "node", "node-0:7000"),
            ("banyan ctl status --node other:7000", "node", "other:7000"),
            ("banyan ctl status", "certificate", "node.pem"),
            ("banyan node", "node", "127.0.0.1:7000"),
            ("banyan get", "certificate", "meter.pem"),
        ] {
            let matches = program.clone().try_get_matches_from(words.split(' ')).unwrap();
            let mut last = &matches;
            while let Some((_, next)) = last.subcommand() {
                last = next;
            }
            assert_eq!(last.get_one::<String>(option).map(String::as_str), Some(expected), "{words}");
        }
    }
}
