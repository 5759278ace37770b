//! The credentials that expire, and their renewal as docs/access.md describes it.

use std::fs;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use banyan_testkit::certificates::{Factory, alt_names};
use serde_json::Value;

use super::site::{Site, set};
use super::{DAY_S, Options};
use crate::fault::Signal;
use crate::reference::Installation;

/// The file with the exporter's token.
pub(super) const EXPORT_TOKEN: &str = "export.token";

#[derive(Clone, Copy, Debug)]
pub(super) enum Credential {
    Certificates,
    ExportToken,
    RootKey,
}

impl Credential {
    pub(super) const ALL: [Credential; 3] =
        [Credential::Certificates, Credential::ExportToken, Credential::RootKey];

    /// The lifetimes differ, so that each credential must trigger its own alert.
    pub(super) fn lifetime_days(self, options: &Options) -> u32 {
        (options.days / 4).max(20) + 4 * self as u32
    }

    pub(super) fn alert(self) -> &'static str {
        match self {
            Credential::Certificates => "BanyanCertificateExpires",
            Credential::ExportToken | Credential::RootKey => "BanyanCredentialExpires",
        }
    }

    pub(super) async fn renew(self, site: &mut Site) {
        match self {
            Credential::Certificates => issue_certificates(site),
            Credential::ExportToken => {
                site.installation.ctl("token revoke export");
                fs::remove_file(site.installation.path(EXPORT_TOKEN)).expect("the file exists");
                create_export_token(site);
            }
            Credential::RootKey => rotate_root_key(&mut site.installation).await,
        }
    }
}

/// Replaces the CAs of `banyan init`, which cannot issue further certificates.
pub(super) fn install_ca(installation: &Installation) -> Factory {
    let ca = Factory::with_name("operator");
    for node in &installation.nodes {
        for file in ["cluster-ca.pem", "https-ca.pem"] {
            install(&ca.path("ca.pem"), &node.file(file));
        }
    }
    ca
}

pub(super) fn issue_certificates(site: &Site) {
    let nodes = &site.installation.nodes;
    let hosts = nodes.iter().map(|node| node.host.as_str()).collect();
    let expiry_s = site.now_s() + u64::from(Credential::Certificates.lifetime_days(&site.options) * DAY_S);
    for (file, names) in [("node", vec!["banyan-node"]), ("edge", vec!["banyan-edge"]), ("https", hosts)] {
        site.ca.issue(file, rand::random(), |certificate| {
            certificate.subject_alt_names = alt_names(&names);
            certificate.not_after = (UNIX_EPOCH + Duration::from_secs(expiry_s)).into();
        });
        for node in nodes {
            for name in [format!("{file}.key"), format!("{file}.pem")] {
                install(&site.ca.path(&name), &node.file(&name));
            }
        }
    }
}

pub(super) fn create_export_token(site: &Site) {
    let days = Credential::ExportToken.lifetime_days(&site.options);
    site.installation
        .ctl(&format!("token create --for /m2m --label export --expires {days}d --out {EXPORT_TOKEN}"));
}

/// Gives the nodes a new key-encryption key for their next start, and discards all others except the current one.
pub(super) fn rotate_kek(installation: &Installation) {
    let key = data_encoding::HEXLOWER.encode(&rand::random::<[u8; 32]>());
    for node in &installation.nodes {
        install(&node.file("kek"), &node.file("kek.old"));
        fs::write(node.file("kek"), &key).expect("the file is writable");
        set(node, "keys", "kek_old", vec![node.file("kek.old").display().to_string()]);
    }
}

async fn rotate_root_key(installation: &mut Installation) {
    let ctl = |command: &str| serde_json::from_str::<Value>(&installation.ctl(command)).expect("JSON");
    let nodes = ctl("keys list -o json");
    let mut nodes = nodes.as_array().expect("a list").iter();
    let node = nodes.find(|node| node["scl"] == crate::reference::GATEWAY).expect("the gateway has a key");
    let key = ctl(&format!("keys rotate {} --out -", node["node"].as_str().expect("an ID")));
    let gateway = &mut installation.gateway;
    fs::write(gateway.file("gateway.kmr"), key["kmr"].as_str().expect("a key"))
        .expect("the file is writable");
    set(gateway, "key", "index", key["index"].as_i64().expect("an index"));
    gateway.restart(Signal::Terminate).await;
}

/// Replaces a file atomically.
fn install(from: &Path, to: &Path) {
    let new = to.with_extension("new");
    fs::copy(from, &new).and_then(|_| fs::rename(new, to)).expect("the directory is writable");
}
