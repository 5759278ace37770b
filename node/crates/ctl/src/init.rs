//! `banyan init`: writes the settings, certificates and credentials for a single machine, or for each initial member of
//! a cluster.

mod guide;
mod settings;

use crate::{
    CtlError,
    certs::{CertsError, Files},
    device_ca,
    new_files::{self, NewFile, NewFilesError, PRIVATE_DIRECTORY_MODE, PUBLIC, SECRET},
    profile::{self, Profile},
    template::{HTTPS_PORT, Interfaces, SERVICE_SETTINGS, address, host, loopback},
};
use banyan_program::{exit_reason, machine, output};
use clap::{Args, ValueEnum};
use settings::Settings;
use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
};

/// The nodes' gRPC port.
const NODE_PORT: u16 = 7000;
/// Address of the edge for local clients.
const LOCAL_EDGE: &str = "127.0.0.1:8080";
/// A cluster of two members cannot survive the loss of one.
const INITIAL_MEMBERS_MIN: usize = 3;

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
    /// Run all initial members on this machine, each from its own directory and on its own loopback address
    #[arg(long, requires = "initial_members")]
    local: bool,
    /// Protocols to serve in addition to HTTPS, all encrypted and authenticated
    #[arg(long, value_name = "PROTOCOL,PROTOCOL", value_delimiter = ',')]
    enable: Vec<Protocol>,
    /// Back up continuously to s3://bucket/prefix, or to a directory that all nodes share
    #[arg(long, value_name = "LOCATION", value_parser = backup_location)]
    backup: Option<String>,
    /// CA certificates to trust for https contacts and webhooks instead of the public CAs, PEM
    #[arg(long, value_name = "FILE")]
    contact_ca: Option<PathBuf>,
    /// URL of the webhook that returns the positions of devices and gateways
    #[arg(long, value_name = "URL", value_parser = http_url)]
    location_hook: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Protocol {
    /// mId on ports 8444 and 8445. Clients must then use one of the hosts in --host and --initial-members
    Gateways,
    /// MQTT over TLS on port 8883
    Mqtt,
    /// CoAP and LwM2M over DTLS on port 5684
    Coap,
    /// TR-069 and OMA DM over HTTPS on port 7547
    Devices,
    /// oneM2M on the HTTP and MQTT ports
    Onem2m,
}

fn backup_location(text: &str) -> Result<String, &'static str> {
    match text.split_once("://") {
        Some(("s3", bucket)) if !bucket.is_empty() && !bucket.starts_with('/') => Ok(text.to_owned()),
        None if !text.is_empty() => Ok(text.to_owned()),
        _ => Err("must be a directory or s3://bucket/prefix"),
    }
}

fn http_url(text: &str) -> Result<String, &'static str> {
    let is_valid =
        text.parse::<http::Uri>().is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
    is_valid.then(|| text.to_owned()).ok_or("must be an http or https URL")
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
    /// An option cannot be used, or token generation or printing failed.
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
    interfaces: Interfaces,
}

/// Writes the files, saves a profile for `banyan ctl`, and prints the next steps.
///
/// # Errors
/// [`InitError`]. Existing files are never replaced.
pub fn run(arguments: &Arguments) -> Result<(), InitError> {
    if arguments.enables(Protocol::Gateways) && arguments.public_host().is_none() {
        let why = "--enable gateways needs --host, the name at which gateways reach this machine";
        return Err(CtlError::NotPlaced(why.to_owned()).into());
    }
    let dir = std::path::absolute(&arguments.folder).map_err(InitError::Path)?;
    let machines = arguments.machines(&dir)?;
    let own = if arguments.initial_members.is_empty() {
        let name = host(&machine::host_name()).ok();
        name.into_iter().chain(["localhost", "127.0.0.1"].map(str::to_owned)).collect()
    } else {
        arguments.initial_members.clone()
    };
    let hosts: Vec<String> = arguments.hosts.iter().chain(&own).cloned().collect();
    let certificates = Files::new(&hosts)?;
    let settings = Settings::new(arguments, &machines, &hosts)?;
    let mut files = Vec::new();
    for machine in &machines {
        files.extend(certificates.at(&machine.folder));
        files.extend(settings.files(machine)?);
    }
    if arguments.enables(Protocol::Gateways) {
        files.extend(device_ca_files(&dir, &machines)?);
    }
    new_files::write(&files, PRIVATE_DIRECTORY_MODE)?;
    let profile = save_profile(&dir, &machines[0], arguments.initial_members.first());
    let guide = guide::text(arguments, &machines, &profile);
    output::print(guide).map_err(|error| CtlError::Print(error).into())
}

/// Returns a new device CA. Each machine gets the certificate, and the key stays in the top directory.
fn device_ca_files(dir: &Path, machines: &[Machine]) -> Result<Vec<NewFile>, CertsError> {
    let (certificate, key) = device_ca::generate()?;
    let directories: BTreeSet<&Path> = machines.iter().map(|machine| &*machine.folder).chain([dir]).collect();
    let copy =
        |dir: &Path| NewFile { path: dir.join("device-ca.pem"), mode: PUBLIC, content: certificate.clone() };
    let key = NewFile { path: dir.join("device-ca.key"), mode: SECRET, content: key };
    Ok(directories.into_iter().map(copy).chain([key]).collect())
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
    fn enables(&self, protocol: Protocol) -> bool {
        self.enable.contains(&protocol)
    }

    /// Returns the host of the SCL's public URI.
    fn public_host(&self) -> Option<&String> {
        self.hosts.first().or(self.initial_members.first())
    }

    fn machines(&self, dir: &Path) -> Result<Vec<Machine>, InitError> {
        if self.initial_members.is_empty() {
            let local = format!("127.0.0.1:{NODE_PORT}");
            let home = dir.to_owned();
            return Ok(vec![Machine {
                folder: home.clone(),
                home,
                listen: local.clone(),
                advertise: local,
                interfaces: Interfaces::new(None),
            }]);
        }
        let is_repeated = |(at, member)| self.initial_members[..at].contains(member);
        if self.initial_members.len() < INITIAL_MEMBERS_MIN
            || self.initial_members.iter().enumerate().any(is_repeated)
        {
            return Err(InitError::Founders);
        }
        if self.local {
            for member in &self.initial_members {
                loopback(member)
                    .map_err(|why| CtlError::NotPlaced(format!("with --local, {member} {why}")))?;
            }
        }
        let machine = |member: &String| {
            let interfaces = Interfaces::new(self.local.then_some(member));
            Machine {
                folder: dir.join(member),
                home: if self.local { dir.join(member) } else { SERVICE_SETTINGS.into() },
                listen: address(&interfaces.public, NODE_PORT),
                advertise: address(member, NODE_PORT),
                interfaces,
            }
        };
        Ok(self.initial_members.iter().map(machine).collect())
    }
}
