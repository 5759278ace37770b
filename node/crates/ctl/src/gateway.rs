//! `banyan ctl gateway add`: writes a gateway's settings and credentials, and enrolls the gateway in the cluster.
//!
//! The files are on disk before the key is stored, so no key exists only in the cluster. One of the files records the
//! unfinished enrollment, which a repeated command completes.

mod enrollment;
mod settings;

use crate::{
    CtlError, NodeArguments,
    new_files::{self, NewFilesError, PRIVATE_DIRECTORY_MODE},
    output::Output,
    registry,
    template::{SERVICE_SETTINGS, host, loopback, shell_word},
};
use banyan_model::uri::is_http_origin;
use banyan_registry::device::check_name;
use clap::{Args, Subcommand};
use enrollment::Enrollment;
use http::uri::Authority;
use serde_json::json;
use settings::{SETTINGS_FILE, Settings};
use std::path::PathBuf;

/// The longest label of a host name.
const NAME_BYTES_MAX: usize = 63;

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Create a gateway's key, and write its settings, certificates and passwords to a directory
    ///
    /// If the command is interrupted, run it again. `banyan ctl device delete` removes a gateway with its data.
    ///
    /// Example: banyan ctl gateway add gw-1 --out gw-1 --host 192.168.1.2 --applications meter,valve
    Add(Box<Add>),
}

#[derive(Args, Debug)]
pub(crate) struct Add {
    /// Output directory, to copy to /etc/banyan on the gateway; created if missing
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    #[command(flatten)]
    site: Site,
    #[command(flatten)]
    node: NodeArguments,
}

/// The options that determine a gateway's files.
#[derive(Args, Debug)]
struct Site {
    /// SCL-ID of the gateway
    #[arg(value_parser = gateway_name)]
    name: String,
    /// Host name or IP address at which devices reach the gateway; can be repeated
    #[arg(long = "host", value_name = "HOST", value_parser = host, required_unless_present = "local")]
    hosts: Vec<String>,
    /// Run the gateway on this machine: it uses the files in DIR, and listens only on this loopback address
    #[arg(long, value_name = "ADDRESS", value_parser = loopback)]
    local: Option<String>,
    /// Device applications, each of which gets a password for HTTPS, MQTT and CoAP
    #[arg(long, value_name = "NAME,NAME", value_delimiter = ',', value_parser = application_name)]
    applications: Vec<String>,
    /// CA certificates to trust for https contacts instead of the public CAs, PEM
    #[arg(long, value_name = "FILE")]
    contact_ca: Option<PathBuf>,
    /// URI that identifies the gateway, for example in accessRights; need not resolve. Default: `https://NAME.invalid`
    #[arg(long, value_name = "URI", value_parser = origin)]
    public_uri: Option<String>,
    /// The `public_uri` of the edges. Default: https and the first of the cluster's authorities
    #[arg(long, value_name = "URI", value_parser = origin)]
    nscl: Option<String>,
    /// Addresses of the edges' `mid.listen_psk`, in order of preference. Default: the host of --nscl, port 8445
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = host_and_port)]
    mid: Vec<String>,
    /// Issue a device certificate, with which the gateway bootstraps its root key. FILE is the device-ca.pem from
    /// `banyan init`, with device-ca.key next to it
    #[arg(long, value_name = "FILE")]
    device_ca: Option<PathBuf>,
    /// Address of an edge's `mid.listen_bootstrap`. Default: the first host of --mid, port 8444
    #[arg(long, value_name = "HOST:PORT", value_parser = host_and_port, requires = "device_ca")]
    bootstrap: Option<String>,
    /// CA certificates with which the gateway verifies the edge during bootstrap, PEM
    #[arg(long, value_name = "FILE")]
    edge_ca: Option<PathBuf>,
}

/// Parses an SCL-ID that is also a label of a host name, as `mid.links = "own"` requires.
fn gateway_name(text: &str) -> Result<String, String> {
    check_name(text)?;
    let is_label = text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    if !is_label || text.len() > NAME_BYTES_MAX || text.trim_matches('-') != text {
        return Err(format!("must be at most {NAME_BYTES_MAX} lowercase letters, digits and inner hyphens"));
    }
    Ok(text.to_owned())
}

fn application_name(text: &str) -> Result<String, String> {
    check_name(text)?;
    if !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)) {
        return Err("must consist of letters, digits, `-`, `_` and `.`".to_owned());
    }
    Ok(text.to_owned())
}

fn origin(text: &str) -> Result<String, &'static str> {
    let is_valid = is_http_origin(text) && text.parse::<http::Uri>().is_ok();
    is_valid.then(|| text.to_owned()).ok_or("must be http(s)://host[:port] with no path")
}

fn host_and_port(text: &str) -> Result<String, &'static str> {
    match text.parse::<Authority>() {
        Ok(address) if address.port().is_some() && !address.host().is_empty() && !text.contains('@') => {
            Ok(text.to_owned())
        }
        _ => Err("must be host:port"),
    }
}

pub(crate) async fn run(Command::Add(add): Command, output: Output) -> Result<(), CtlError> {
    let Add { out, site, node } = &*add;
    let (tree, registry) = registry::open(node).await?;
    let settings = Settings::new(site, &tree.scl, out)?;
    let cluster = enrollment::Cluster { node, tree: &tree, registry: &registry };
    let options = format!("{site:?} {}", tree.scl.founded_at);
    let enrollment = match Enrollment::resume(out, &options, &cluster).await? {
        Some(unfinished) => unfinished,
        None => {
            let enrollment = Enrollment::plan(&site.name, &settings.link(), options, &cluster).await?;
            let mut files = settings.files(enrollment.node()?)?;
            files.push(enrollment.file(out));
            new_files::write(&files, PRIVATE_DIRECTORY_MODE).map_err(|error| match error {
                NewFilesError::Write { file, source } => CtlError::File { file, source },
                exists @ NewFilesError::Exists(_) => CtlError::NotPlaced(exists.to_string()),
            })?;
            enrollment
        }
    };
    let completed = enrollment.complete(out, &settings.link(), settings.root_key()?, &cluster).await;
    completed.inspect_err(|_| {
        tracing::warn!(directory = %out.display(), "the gateway's files are written; run the same command again to enroll it");
    })?;
    let m2m_node = enrollment.node()?.to_string();
    let link = settings.link();
    let result = json!({
        "gateway": site.name, "node": m2m_node, "link": link, "settings": out.join(SETTINGS_FILE).to_string_lossy(),
    });
    output.print(result, || {
        format!("added {} as {link}, M2M node {m2m_node}\n\n{}", site.name, add.next_steps())
    })
}

impl Add {
    fn next_steps(&self) -> String {
        let directory = shell_word(&self.out);
        let start = match (&self.site.local, self.site.hosts.first()) {
            (None, Some(host)) => format!(
                "Copy the settings to the gateway:\n\n    scp {directory}/gateway.* root@{host}:{SERVICE_SETTINGS}\n\n\
                Start the service there:\n\n    \
                systemd-tmpfiles --create banyan.conf\n    systemctl enable --now banyan-gateway"
            ),
            _ => format!("Start the gateway:\n\n    banyan gateway --config {directory}/{SETTINGS_FILE}"),
        };
        let mut text = format!("{start}\n\nDevices verify the gateway with {directory}/gateway-ca.pem.\n");
        if !self.site.applications.is_empty() {
            text += &format!("Their passwords are in {directory}/passwords.\n");
        }
        text
    }
}
