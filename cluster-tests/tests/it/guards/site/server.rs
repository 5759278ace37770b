//! An edge or a gateway with all its listeners, and the operator's requests to it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::{Arc, OnceLock};

use banyan_net::tls::{self, ClientConfig};
use cluster_tests::binaries;
use cluster_tests::cluster::free_ports;
use cluster_tests::device::Device;
use cluster_tests::metrics::Metrics;
use serde_json::Value as Json;
use tokio::sync::Semaphore;

use super::accounts::KEYLESS_NETWORK;
use super::listed::OPERATOR_TOKEN;
use super::{Account, Site};
use crate::guards::client::{Endpoint, Target};
use crate::guards::columns::{LISTENERS, Role};
use crate::guards::wait::{event_timeout, eventually};

/// Settings of every edge and gateway. No timeout may close a connection that a guard should close.
const EDGE_DEFAULTS: [(&str, &str); 4] = [
    ("request_timeout_ms", "60000"),
    ("poll_timeout_ms", "3600000"),
    ("limits.idle_timeout_ms", "3600000"),
    ("limits.header_timeout_ms", "3600000"),
];

pub(crate) struct Server {
    /// The address of each listener, by the name of its setting.
    addresses: BTreeMap<&'static str, SocketAddr>,
    host: String,
    tls: Arc<ClientConfig>,
    is_open: bool,
    /// Limits the operator's concurrent requests.
    requests: Semaphore,
}

impl Site {
    /// Starts another edge with additional settings, as TOML with dotted keys.
    pub(crate) async fn start_edge(&self, further: &str) -> Server {
        let server = self.new_server(Role::Edge);
        let [certificate, key] = self.factory.pair("edge");
        let mut settings = format!(
            "{}nodes = ['{}']\nplaintext = true\nmid.certificate = {certificate:?}\nmid.key = {key:?}\n\
             mid.device_ca = {:?}\nmid.i_trust_this_network = true\nplaintext_credentials = true\n",
            self.common_settings(&server, further),
            self.advertised,
            self.factory.path("ca.pem"),
        );
        settings += &format!("coap.lwm2m_networks = ['{KEYLESS_NETWORK}']\n");
        if self.options.has_client_ca {
            settings += &format!("tls.client_ca = {:?}\n", self.factory.path("ca.pem"));
            settings += &format!("coap.certificate = {certificate:?}\ncoap.key = {key:?}\n");
            settings += &format!("coap.client_ca = {:?}\n", self.factory.path("ca.pem"));
            settings +=
                "tls.client_certificate_optional = ['listen_tls', 'mqtt.listen_tls', 'devices.listen_tls']\n";
        }
        settings += &(self.listed.coap_addresses() + &self.listed.mid_addresses());
        let mut command = Command::new(&binaries::build().edge);
        if !server.is_open {
            command.arg("--credentials").arg(&self.listed.file);
        }
        let admin = server.addresses["admin"];
        self.run(&format!("edge-{}", admin.port()), command, &settings, admin).await;
        server
    }

    /// Kills the gateway if it is running, and starts it with additional settings. Its addresses and data stay.
    pub(crate) async fn restart_gateway(&self, further: &str) {
        self.processes.borrow_mut().retain(|process| process.name() != "gateway");
        let server = self.gateway.as_ref().expect("the site has a gateway");
        let mut settings = format!(
            "{}{}\ndata = {:?}\nscl_id = 'gateway'\npublic_uri = 'http://gateway.invalid'\nreach.polling = true\n\
             nscl.base = 'http://nscl/m2m'\nnscl.edges = ['{}']\nnscl.plaintext = true\n{}",
            self.common_settings(server, further),
            self.options.gateway_settings,
            self.directory.path().join("gateway"),
            self.edge().addresses["mid.listen_plain"],
            self.listed.coap_addresses(),
        );
        if !server.is_open {
            settings += &self.listed.credentials();
        }
        let mut command = binaries::banyan();
        command.arg("gateway");
        self.run("gateway", command, &settings, server.addresses["admin"]).await;
    }

    /// Returns the settings that edges and gateways share.
    fn common_settings(&self, server: &Server, further: &str) -> String {
        let [certificate, key] = self.factory.pair("edge");
        let mut settings = format!(
            "{}{further}\nworker_threads = 1\nonem2m.enabled = true\ntls.certificate = {certificate:?}\n\
             tls.key = {key:?}\nopen = {}\n",
            server.listener_settings(),
            server.is_open,
        );
        for (name, value) in EDGE_DEFAULTS.into_iter().filter(|(name, _)| !further.contains(name)) {
            settings += &format!("{name} = {value}\n");
        }
        settings
    }

    pub(super) fn new_server(&self, role: Role) -> Server {
        let listeners = LISTENERS.iter().filter(|listener| listener.0 == role).map(|listener| listener.1);
        let ports = free_ports(listeners.clone().count()).into_iter();
        let addresses: BTreeMap<_, SocketAddr> =
            listeners.zip(ports.map(|port| (self.address, port).into())).collect();
        let is_open = self.options.is_open;
        let host = if role == Role::Gateway || is_open {
            addresses["listen"].to_string()
        } else {
            "nscl".to_owned()
        };
        let tls = tls::client(&self.factory.path("ca.pem"), None).expect("the CA is valid");
        Server { addresses, host, tls, is_open, requests: Semaphore::new(8) }
    }
}

impl Server {
    /// Returns the endpoint through which an account reaches its column's listener on this server.
    pub(crate) fn endpoint(&self, account: &Account) -> Endpoint {
        Endpoint {
            column: account.column,
            address: self.addresses[account.column.listener],
            source: account.source,
            tls: Arc::clone(&self.tls),
            login: account.login.clone(),
            entity: account.container.owner.clone(),
            host: self.host.clone(),
            origin: None,
            is_open: self.is_open,
            has_small_buffers: false,
            session: None,
        }
    }

    /// Creates a resource as the operator, unless it exists.
    pub(crate) async fn create(&self, collection: &str, resource: &Json) -> Result<(), String> {
        self.request("POST", collection, "application/json", &resource.to_string(), &[201, 409])
            .await
            .map(drop)
    }

    /// Stores a text as the operator.
    pub(crate) async fn store(&self, container: &Target, text: &str) -> Result<(), String> {
        self.request("POST", &(container.path() + "/contentInstances"), "text/plain", text, &[201])
            .await
            .map(drop)
    }

    /// Reads a resource as the operator.
    pub(crate) async fn get(&self, path: &str) -> Result<Vec<u8>, String> {
        self.request("GET", path, "text/plain", "", &[200]).await
    }

    /// Deletes a resource as the operator, if it exists.
    pub(crate) async fn delete(&self, path: &str) -> Result<(), String> {
        self.request("DELETE", path, "text/plain", "", &[200, 204, 404]).await.map(drop)
    }

    /// Posts a JSON document as the operator.
    pub(crate) async fn post(&self, path: &str, document: &Json) -> Result<(), String> {
        self.request("POST", path, "application/json", &document.to_string(), &[200]).await.map(drop)
    }

    /// Sends a request as the operator, and returns the body of a response with an expected status.
    pub(crate) async fn request(
        &self,
        method: &str,
        path: &str,
        media_type: &str,
        body: &str,
        expected: &[u16],
    ) -> Result<Vec<u8>, String> {
        let identity = if self.is_open {
            "From: /m2m".to_owned()
        } else {
            format!("Authorization: Bearer {OPERATOR_TOKEN}")
        };
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: {}\r\n{identity}\r\nAccept: application/json, */*\r\n\
             Content-Type: {media_type}\r\nContent-Length: {}\r\n\r\n{body}",
            self.host,
            body.len()
        );
        let failure = |why: String| format!("the operator's {method} {path} failed: {why}");
        let reply = eventually(async || {
            let _permit = self.requests.acquire().await;
            let mut device =
                Device::new([self.addresses["listen"].to_string()], "").with_timeout(event_timeout());
            let reply =
                device.raw(request.as_bytes(), false).await.map_err(|error| failure(error.to_string()))?;
            if reply.status > 500 { Err(failure(reply.text().to_owned())) } else { Ok(reply) }
        })
        .await?;
        if !expected.contains(&reply.status) {
            return Err(failure(format!("{} {}", reply.status, reply.text())));
        }
        Ok(reply.body)
    }

    pub(crate) async fn metrics(&self) -> Metrics {
        let admin = self.addresses["admin"].to_string();
        eventually(async || Metrics::read(&admin).await).await.expect("the server has metrics")
    }

    fn listener_settings(&self) -> String {
        self.addresses.iter().map(|(setting, address)| format!("{setting} = '{address}'\n")).collect()
    }
}

/// Returns the dotted names of all settings that the binary under test prints with `--print-config`.
pub(crate) fn settings_of(role: Role) -> &'static [String] {
    static SETTINGS: [OnceLock<Vec<String>>; 2] = [OnceLock::new(), OnceLock::new()];
    SETTINGS[role as usize].get_or_init(|| {
        let binaries = binaries::build();
        let (program, arguments): (_, &[&str]) = match role {
            Role::Edge => (&binaries.edge, &[]),
            Role::Gateway => (&binaries.node, &["gateway"]),
        };
        let empty = tempfile::NamedTempFile::new().expect("a temporary file");
        let mut command = Command::new(program);
        let output = command
            .args(arguments)
            .args(["--print-config", "--config"])
            .arg(empty.path())
            .output()
            .expect("the binary can be run");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let mut table = String::new();
        let mut settings = Vec::new();
        // A commented-out default has no space after the `#`; a comment has one.
        for line in str::from_utf8(&output.stdout)
            .expect("the settings are UTF-8")
            .lines()
            .filter(|line| !line.starts_with("# "))
        {
            let line = line.trim_start_matches('#');
            if line.starts_with('[') {
                table = format!("{}.", line.trim_matches(['[', ']']));
            } else if let Some((name, _)) = line.split_once(" =") {
                settings.push(format!("{table}{name}"));
            }
        }
        settings
    })
}
