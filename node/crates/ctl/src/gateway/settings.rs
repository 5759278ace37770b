//! Generates a gateway's files from the template `gateway.toml`. The gateway reads only those named `gateway.*`, which
//! `systemd-tmpfiles` makes accessible to its service.

use super::Site;
use crate::{
    CtlError, device_ca, keys,
    new_files::{NewFile, PUBLIC, SECRET},
    sealed::{self, Secret},
    secrets::{
        certificates::{CA, CERTIFICATE, KEY, of_hosts},
        generate_key,
    },
    template::{
        self, BOOTSTRAP_PORT, HTTPS_PORT, Interfaces, MID_PORT, SERVICE_SETTINGS, address, array, escaped,
        read_ca,
    },
    token,
};
use banyan_model::{Scl, Uri, entity::normal, security::M2mNodeId};
use std::{collections::BTreeSet, path::Path};

pub(super) const SETTINGS_FILE: &str = "gateway.toml";
/// The index of an M2M node's first root key.
pub(super) const KEY_INDEX: u32 = 1;
const ROOT_KEY_FILE: &str = "gateway.kmr";
const CONTACT_CA_FILE: &str = "gateway.contact-ca.pem";
/// The gateway service's data directory.
const SERVICE_DATA: &str = "/var/lib/banyan-gateway";
/// A password is also a pre-shared key, which small DTLS libraries limit to 32 bytes.
const PASSWORD_DIGITS: usize = 32;

/// The options with their defaults.
pub(super) struct Settings<'a> {
    site: &'a Site,
    scl: &'a Scl,
    directory: &'a Path,
    /// The directory from which the gateway reads the files, escaped for TOML.
    home: String,
    public_uri: String,
    nscl: String,
    edges: Vec<String>,
}

impl<'a> Settings<'a> {
    pub(super) fn new(site: &'a Site, scl: &'a Scl, directory: &'a Path) -> Result<Settings<'a>, CtlError> {
        let name = &site.name;
        if *name == scl.id || name == "m2m" || scl.base.split('/').nth(1) == Some(name) {
            return Err(CtlError::NotPlaced(format!(
                "paths that start with /{name} address an sclBase; choose another name"
            )));
        }
        let first_authority = || scl.authorities.first().map(|authority| format!("https://{authority}"));
        let Some(nscl) = site.nscl.clone().or_else(first_authority) else {
            let why = "the cluster has no `authorities`; pass the edges' `public_uri` with --nscl";
            return Err(CtlError::NotPlaced(why.to_owned()));
        };
        let Some(uri) = Uri::parse(&nscl).filter(|uri| scl.is_ours(uri.scheme, uri.authority)) else {
            let authorities = scl.authorities.join(", ");
            return Err(CtlError::NotPlaced(format!(
                "--nscl {nscl} has none of the cluster's authorities: {authorities}"
            )));
        };
        let edges =
            if site.mid.is_empty() { vec![with_port(uri.authority, MID_PORT)] } else { site.mid.clone() };
        let home = if site.local.is_some() { absolute(directory)? } else { SERVICE_SETTINGS.to_owned() };
        let public_uri = site.public_uri.clone().unwrap_or_else(|| format!("https://{name}.invalid"));
        if normal(&public_uri) == normal(&nscl) {
            return Err(CtlError::NotPlaced(format!(
                "--public-uri {public_uri} is the cluster's URI; the gateway needs its own"
            )));
        }
        Ok(Settings { site, scl, directory, home: escaped(&home), public_uri, nscl, edges })
    }

    /// Returns the URI of the gateway's sclBase.
    pub(super) fn link(&self) -> String {
        format!("{}/m2m", self.public_uri)
    }

    /// Reads the root key from the written files; `None` for a gateway that bootstraps.
    pub(super) fn root_key(&self) -> Result<Option<Secret>, CtlError> {
        if self.site.device_ca.is_some() {
            return Ok(None);
        }
        let file = self.directory.join(ROOT_KEY_FILE);
        let damaged =
            || CtlError::NotPlaced(format!("{} is damaged; choose another directory", file.display()));
        sealed::from_hex(keys::read(&file)?.trim()).map(Some).ok_or_else(damaged)
    }

    /// Returns all files, with new secrets.
    pub(super) fn files(&self, node: M2mNodeId) -> Result<Vec<NewFile>, CtlError> {
        let Settings { site, home, .. } = self;
        let own = site.local.as_deref().map_or(vec!["localhost", "127.0.0.1"], |local| vec![local]);
        let hosts: Vec<String> =
            site.hosts.iter().cloned().chain(own.into_iter().map(str::to_owned)).collect();
        let tls = of_hosts(&hosts).map_err(|error| {
            CtlError::NotPlaced(format!("failed to create a certificate for --host: {error}"))
        })?;
        let token = token::draw()?;
        let mut files = vec![
            self.file("gateway-ca.pem", PUBLIC, &tls[CA]),
            self.file("gateway.pem", PUBLIC, &tls[CERTIFICATE]),
            self.file("gateway.key", SECRET, &tls[KEY]),
            self.file("gateway.token", SECRET, &token),
        ];
        if let Some(ca) = &site.contact_ca {
            files.push(self.file(CONTACT_CA_FILE, PUBLIC, &read_ca(ca)?));
        }
        let interfaces = Interfaces::new(site.local.as_deref());
        let settings = format!(
            include_str!("gateway.toml"),
            home = home,
            data = if site.local.is_some() { format!("{home}/data") } else { SERVICE_DATA.to_owned() },
            name = site.name,
            public_uri = escaped(&self.public_uri),
            public = interfaces.public,
            admin = interfaces.admin,
            authorities = array(hosts.iter().map(|host| address(host, HTTPS_PORT))),
            nscl_base = escaped(&format!("{}{}", self.nscl, self.scl.base)),
            nscl_id = escaped(&self.scl.id),
            edges = array(self.edges.clone()),
            mid_credential = self.mid_credential(node, &mut files)?,
            trusted = template::trusted(home, site.contact_ca.as_ref().map(|_| CONTACT_CA_FILE)),
            token = *token,
            applications = self.applications(&mut files)?,
        );
        files.push(self.file(SETTINGS_FILE, SECRET, &settings));
        Ok(files)
    }

    /// Adds the root key or the device certificate to `files`, and returns its settings, which continue `[nscl]`.
    fn mid_credential(&self, node: M2mNodeId, files: &mut Vec<NewFile>) -> Result<String, CtlError> {
        let Settings { site, home, .. } = self;
        let Some(ca) = &site.device_ca else {
            files.push(self.file(ROOT_KEY_FILE, SECRET, &generate_key()?));
            return Ok(format!(
                "\n# The root key.\n[key]\nnode_id = \"{node}\"\nindex = {KEY_INDEX}\nkmr_file = \"{home}/{ROOT_KEY_FILE}\""
            ));
        };
        let Some(edge_ca) = &site.edge_ca else {
            return Err(CtlError::NotPlaced(
                "--device-ca needs --edge-ca, or a profile that has it".to_owned(),
            ));
        };
        let (certificate, key) = device_ca::issue_for(ca, &site.name, node)?;
        let server = site.bootstrap.clone().unwrap_or_else(|| with_port(&self.edges[0], BOOTSTRAP_PORT));
        let mut text = format!(
            "bootstrap = \"{server}\"\n\n# The certificate with which the gateway obtains its root key.\n[device]"
        );
        for (setting, name, mode, content) in [
            ("certificate", "gateway.device.pem", PUBLIC, certificate),
            ("key", "gateway.device.key", SECRET, key),
            ("trusted", "gateway.nscl-ca.pem", PUBLIC, read_ca(edge_ca)?),
        ] {
            files.push(self.file(name, mode, &content));
            text += &format!("\n{setting} = \"{home}/{name}\"");
        }
        Ok(text)
    }

    /// Adds the passwords of the device applications to `files`, and returns their settings.
    fn applications(&self, files: &mut Vec<NewFile>) -> Result<String, CtlError> {
        let mut text = String::new();
        for name in BTreeSet::from_iter(&self.site.applications) {
            let password = &generate_key()?[..PASSWORD_DIGITS];
            files.push(self.file(&format!("passwords/{name}"), SECRET, password));
            text += &format!(include_str!("application.toml"), name = name, password = password);
        }
        Ok(text)
    }

    fn file(&self, name: &str, mode: u32, content: &str) -> NewFile {
        NewFile { path: self.directory.join(name), mode, content: format!("{}\n", content.trim_end()) }
    }
}

/// Replaces or adds the port of `host[:port]`.
fn with_port(authority: &str, port: u16) -> String {
    let host =
        authority.rsplit_once(':').filter(|_| !authority.ends_with(']')).map_or(authority, |(host, _)| host);
    format!("{host}:{port}")
}

fn absolute(directory: &Path) -> Result<String, CtlError> {
    let path = std::path::absolute(directory)
        .map_err(|source| CtlError::File { file: directory.to_owned(), source })?;
    let invalid = || {
        CtlError::NotPlaced(format!(
            "the path {} is not valid UTF-8; choose another directory",
            path.display()
        ))
    };
    path.to_str().map(str::to_owned).ok_or_else(invalid)
}
