//! `banyan init`: writes the settings, certificates and credentials for a single machine, or for each initial member of
//! a cluster.
//!
//! The settings templates are `init/node.toml` and `init/edge.toml`. This module fills in the placeholders in braces.

mod guide;

use crate::{
    CtlError,
    certs::{CertsError, Files},
    new_files::{self, NewFile, NewFilesError, PRIVATE_DIRECTORY_MODE, SECRET},
    profile::{self, Profile},
    secrets::generate_key,
    token,
};
use banyan_program::{exit_reason, machine, output};
use clap::Args;
use serde_json::Value;
use std::{
    io,
    net::IpAddr,
    path::{Path, PathBuf},
};

/// The nodes' gRPC port and the edges' HTTPS port.
const NODE_PORT: u16 = 7000;
const HTTPS_PORT: u16 = 8443;
/// Address of the edge for local clients.
const LOCAL_EDGE: &str = "127.0.0.1:8080";
/// The settings directory of the systemd services, and the node service's data directory.
const SERVICE_SETTINGS: &str = "/etc/banyan";
const SERVICE_DATA: &str = "/var/lib/banyan/node";
/// CA certificates that Debian trusts.
const PUBLIC_ROOTS: &str = "/etc/ssl/certs/ca-certificates.crt";
/// A cluster of two members cannot survive the loss of one.
const INITIAL_MEMBERS_MIN: usize = 3;
/// The console user's name and password length.
const CONSOLE_USER: &str = "operator";
const PASSWORD_DIGITS: usize = 20;

/// Options of `banyan init`.
#[derive(Args, Debug)]
pub struct Arguments {
    /// Output directory; created if missing
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// Host name or IP address at which devices reach the SCL; can be repeated. The hosts in --initial-members, or else
    /// this machine's name, are always included
    #[arg(long = "host", value_name = "HOST", value_parser = host)]
    hosts: Vec<String>,
    /// Host names or IP addresses of three or more initial members. Each gets a directory to copy to /etc/banyan on
    /// that machine
    #[arg(long, alias = "founders", value_name = "HOST,HOST,HOST", value_delimiter = ',', value_parser = host)]
    initial_members: Vec<String>,
}

/// Parses a host name or IP address without a port. The value is also used as a directory name.
fn host(text: &str) -> Result<String, &'static str> {
    let is_name = text.split('.').all(|label| {
        let takes = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        !label.is_empty() && label.bytes().all(takes)
    });
    if is_name || text.parse::<IpAddr>().is_ok() {
        Ok(text.to_owned())
    } else {
        Err("must be a host name or IP address, without a port")
    }
}

/// Failure of `banyan init`.
#[derive(Debug, thiserror::Error)]
pub enum InitError {
    /// The certificates cannot be generated.
    #[error(transparent)]
    Certificates(#[from] CertsError),
    /// The files cannot be written.
    #[error(transparent)]
    Files(#[from] NewFilesError),
    /// There are too few initial members, or duplicates.
    #[error(
        "--initial-members needs at least {INITIAL_MEMBERS_MIN} distinct hosts; omit it for a single machine"
    )]
    Founders,
    /// The directory path is not valid UTF-8, so it cannot appear in the settings.
    #[error("the path {} is not valid UTF-8; choose another directory", .0.display())]
    Name(PathBuf),
    /// The current directory no longer exists.
    #[error("failed to resolve the absolute path of the directory")]
    Path(#[source] io::Error),
    /// Token generation or printing failed.
    #[error(transparent)]
    Ctl(#[from] CtlError),
}

/// A machine with a node and an edge.
struct Machine {
    /// The directory into which the files are written, and the one from which the processes read them.
    folder: PathBuf,
    home: PathBuf,
    /// The node's listen address and advertised address.
    listen: String,
    advertise: String,
}

/// Values that are the same on all machines.
struct Shared {
    /// Addresses of all nodes, as a TOML array.
    nodes: String,
    public_uri: String,
    token: String,
    password: String,
}

/// Writes the files, saves a profile for `banyan ctl`, and prints the next steps.
///
/// # Errors
/// [`InitError`]. Existing files are never replaced.
pub fn run(arguments: &Arguments) -> Result<(), InitError> {
    let dir = std::path::absolute(&arguments.folder).map_err(InitError::Path)?;
    let machines = arguments.machines(&dir)?;
    let own = if arguments.initial_members.is_empty() {
        let name = host(&machine::host_name()).ok();
        name.into_iter().chain(["localhost", "127.0.0.1"].map(str::to_owned)).collect()
    } else {
        arguments.initial_members.clone()
    };
    // The first host becomes the SCL's public URI. Without one, use the loopback address, because a single machine may
    // have no name that devices can resolve.
    let public_uri = match arguments.hosts.first().or(arguments.initial_members.first()) {
        Some(host) => format!("https://{}", address(host, HTTPS_PORT)),
        None => format!("http://{LOCAL_EDGE}"),
    };
    let nodes: Vec<String> = machines.iter().map(|machine| format!("\"{}\"", machine.advertise)).collect();
    let shared = Shared {
        nodes: format!("[{}]", nodes.join(", ")),
        public_uri,
        token: token::draw()?.to_string(),
        password: generate_key()?[..PASSWORD_DIGITS].to_owned(),
    };
    let hosts: Vec<String> = arguments.hosts.iter().chain(&own).cloned().collect();
    let certificates = Files::new(&hosts)?;
    let mut files = Vec::new();
    for machine in &machines {
        files.extend(certificates.at(&machine.folder));
        files.extend(machine.files(&shared)?);
    }
    new_files::write(&files, PRIVATE_DIRECTORY_MODE)?;
    let profile = save_profile(&dir, &machines[0], arguments.initial_members.first());
    let guide = guide::text(&arguments.folder, &machines, &profile);
    output::print(guide).map_err(|error| CtlError::Print(error).into())
}

/// Saves a profile for `banyan ctl` and the data commands. Returns the `--profile` option that those commands need, if
/// any.
fn save_profile(dir: &Path, first: &Machine, member: Option<&String>) -> String {
    let at = |name: &str| Some(first.folder.join(name));
    let profile = Profile {
        edge: Some(match member {
            Some(member) => format!("https://{}", address(member, HTTPS_PORT)),
            None => format!("http://{LOCAL_EDGE}"),
        }),
        edge_ca: at("https-ca.pem"),
        token_file: at("token"),
        node: Some(first.advertise.clone()),
        node_ca: at("cluster-ca.pem"),
        node_certificate: at("node.pem"),
        node_key: at("node.key"),
        ..Profile::default()
    };
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let name = name.replace(|letter| !profile::is_in_name(letter), "-");
    match profile::add(&name, profile) {
        Ok((_, true)) => String::new(),
        Ok((name, false)) => format!(" --profile {name}"),
        Err(error) => {
            let why = exit_reason::sentence(&error);
            output::note(format_args!(
                "failed to save a profile, so the next commands need connection options: {why}"
            ));
            String::new()
        }
    }
}

impl Arguments {
    fn machines(&self, dir: &Path) -> Result<Vec<Machine>, InitError> {
        if self.initial_members.is_empty() {
            let local = format!("127.0.0.1:{NODE_PORT}");
            let home = dir.to_owned();
            return Ok(vec![Machine { folder: home.clone(), home, listen: local.clone(), advertise: local }]);
        }
        let is_repeated = |(at, member)| self.initial_members[..at].contains(member);
        if self.initial_members.len() < INITIAL_MEMBERS_MIN
            || self.initial_members.iter().enumerate().any(is_repeated)
        {
            return Err(InitError::Founders);
        }
        let machine = |member: &String| Machine {
            folder: dir.join(member),
            home: SERVICE_SETTINGS.into(),
            listen: format!("0.0.0.0:{NODE_PORT}"),
            advertise: address(member, NODE_PORT),
        };
        Ok(self.initial_members.iter().map(machine).collect())
    }
}

impl Machine {
    /// Returns the node and edge settings, the console's user file, and the administrator token.
    fn files(&self, shared: &Shared) -> Result<Vec<NewFile>, InitError> {
        let data = if self.home == Path::new(SERVICE_SETTINGS) {
            SERVICE_DATA.into()
        } else {
            self.home.join("data")
        };
        let data = quoted(&data)?;
        let folder = quoted(&self.home)?;
        let node = format!(
            include_str!("init/node.toml"),
            folder = folder,
            data = data,
            listen = self.listen,
            advertise = self.advertise,
            initial_members = shared.nodes,
        );
        // Where the systemd services are installed, their package provides `PUBLIC_ROOTS`.
        let has_roots = self.home == Path::new(SERVICE_SETTINGS) || Path::new(PUBLIC_ROOTS).exists();
        let trusted = format!("{}trusted = \"{PUBLIC_ROOTS}\"", if has_roots { "" } else { "#" });
        let edge = format!(
            include_str!("init/edge.toml"),
            folder = folder,
            nodes = shared.nodes,
            public_uri = shared.public_uri,
            token = shared.token,
            trusted = trusted,
        );
        let people = format!("[[people]]\nname = \"{CONSOLE_USER}\"\npassword = \"{}\"\n", shared.password);
        let files = [
            ("node.toml", node),
            ("edge.toml", edge),
            ("edge.people.toml", people),
            ("token", format!("{}\n", shared.token)),
        ];
        let file = |(name, content)| NewFile { path: self.folder.join(name), mode: SECRET, content };
        Ok(files.into_iter().map(file).collect())
    }
}

/// Returns `host:port`.
fn address(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Escapes a path for a quoted TOML string, which accepts JSON escapes.
fn quoted(path: &Path) -> Result<String, InitError> {
    let text = path.to_str().ok_or_else(|| InitError::Name(path.to_owned()))?;
    let string = Value::from(text).to_string();
    Ok(string[1..string.len() - 1].to_owned())
}
