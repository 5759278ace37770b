//! Fills in the placeholders in braces of the templates `node.toml` and `edge.toml`.

use super::{Arguments, InitError, LOCAL_EDGE, Machine, Protocol};
use crate::{
    new_files::{NewFile, SECRET},
    secrets::generate_key,
    template::{self, BOOTSTRAP_PORT, HTTPS_PORT, MID_PORT, SERVICE_SETTINGS, address, array, escaped},
    token,
};
use std::path::Path;

/// The node service's data directory.
const SERVICE_DATA: &str = "/var/lib/banyan/node";
/// The copy of `--contact-ca`.
const CONTACT_CA: &str = "edge.contact-ca.pem";
/// The console user's name and password length.
const CONSOLE_USER: &str = "operator";
const PASSWORD_DIGITS: usize = 20;

/// Values that are the same on all machines.
pub(super) struct Settings<'a> {
    arguments: &'a Arguments,
    /// Addresses of all nodes, as a TOML array.
    nodes: String,
    /// The names in the edges' certificate.
    hosts: &'a [String],
    public_uri: String,
    token: String,
    password: String,
    contact_ca: Option<String>,
}

impl<'a> Settings<'a> {
    pub(super) fn new(
        arguments: &'a Arguments,
        machines: &[Machine],
        hosts: &'a [String],
    ) -> Result<Settings<'a>, InitError> {
        // Without a host, use the loopback address, because a single machine may have no name that devices can resolve.
        let public_uri = match arguments.public_host() {
            Some(host) => format!("https://{}", address(host, HTTPS_PORT)),
            None => format!("http://{LOCAL_EDGE}"),
        };
        Ok(Settings {
            arguments,
            nodes: array(machines.iter().map(|machine| machine.advertise.clone())),
            hosts,
            public_uri,
            token: token::draw()?.to_string(),
            password: generate_key()?[..PASSWORD_DIGITS].to_owned(),
            contact_ca: arguments.contact_ca.as_deref().map(template::read_ca).transpose()?,
        })
    }

    /// Returns the node and edge settings, the console's user file, the administrator token and the contacts' CA.
    pub(super) fn files(&self, machine: &Machine) -> Result<Vec<NewFile>, InitError> {
        let home = escaped_path(&machine.home)?;
        let people = format!("[[people]]\nname = \"{CONSOLE_USER}\"\npassword = \"{}\"\n", self.password);
        let files = [
            ("node.toml", self.node(machine, &home)?),
            ("edge.toml", self.edge(machine, &home)),
            ("edge.people.toml", people),
            ("token", format!("{}\n", self.token)),
        ];
        let file = |(name, content)| NewFile { path: machine.folder.join(name), mode: SECRET, content };
        Ok(files.into_iter().chain(self.contact_ca.clone().map(|ca| (CONTACT_CA, ca))).map(file).collect())
    }

    fn node(&self, machine: &Machine, home: &str) -> Result<String, InitError> {
        let backup = match &self.arguments.backup {
            Some(bucket) if bucket.starts_with("s3://") => escaped(bucket),
            Some(directory) => escaped_path(&std::path::absolute(directory).map_err(InitError::Path)?)?,
            None => "s3://bucket/prefix".to_owned(),
        };
        let secure = self.hosts.iter().map(|host| address(host, HTTPS_PORT));
        let plain = [LOCAL_EDGE, "localhost:8080"].into_iter().filter(|_| !self.arguments.local);
        Ok(format!(
            include_str!("node.toml"),
            home = home,
            data = if home == SERVICE_SETTINGS { SERVICE_DATA.to_owned() } else { format!("{home}/data") },
            listen = machine.listen,
            advertise = machine.advertise,
            admin = machine.interfaces.admin,
            initial_members = self.nodes,
            if_gateways = self.prefix_for(Protocol::Gateways),
            authorities = array(secure.chain(plain.map(str::to_owned))),
            public_uri = self.public_uri,
            if_backup = prefix(self.arguments.backup.is_some()),
            backup = backup,
        ))
    }

    fn edge(&self, machine: &Machine, home: &str) -> String {
        let hook = self.arguments.location_hook.as_deref();
        format!(
            include_str!("edge.toml"),
            home = home,
            public = machine.interfaces.public,
            admin = machine.interfaces.admin,
            if_plain = prefix(!self.arguments.local),
            nodes = self.nodes,
            public_uri = self.public_uri,
            if_mqtt = self.prefix_for(Protocol::Mqtt),
            if_coap = self.prefix_for(Protocol::Coap),
            if_device_table = prefix(self.arguments.enables(Protocol::Devices) || hook.is_some()),
            if_devices = self.prefix_for(Protocol::Devices),
            if_hook = prefix(hook.is_some()),
            location_hook = escaped(hook.unwrap_or("https://location.example.com/position")),
            if_gateways = self.prefix_for(Protocol::Gateways),
            bootstrap_port = BOOTSTRAP_PORT,
            mid_port = MID_PORT,
            onem2m = self.arguments.enables(Protocol::Onem2m),
            token = self.token,
            trusted = template::trusted(home, self.contact_ca.as_ref().map(|_| CONTACT_CA)),
        )
    }

    fn prefix_for(&self, protocol: Protocol) -> &'static str {
        prefix(self.arguments.enables(protocol))
    }
}

/// Returns the start of an optional line, which is a comment unless it is enabled.
fn prefix(is_enabled: bool) -> &'static str {
    if is_enabled { "" } else { "#" }
}

fn escaped_path(path: &Path) -> Result<String, InitError> {
    path.to_str().map(escaped).ok_or_else(|| InitError::Name(path.to_owned()))
}
