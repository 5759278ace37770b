//! The listeners of `[devices]`.

use super::{
    ConnectionRequests, DatagramPort, Devices, Hooks, Locator, Logins, Registry, Results, Sessions, Writer,
    follow_logins, old_devices::DeviceTls,
};
use crate::{
    Config, ConfigError,
    cluster::Revocable,
    config::{LoginFile, millis},
    inbound::{ClusterContext, EdgeContext, Inbound, Port, StartError},
    outbound::Outbound,
};
use banyan_binding::{
    http::{Channel, Client as HttpClient, ClientConfig, Plain},
    tls::{KeyFiles, OldSuites},
};
use banyan_management::mapping::Mapping;
use std::sync::Arc;
use tokio::task::JoinSet;
use tracing::info;

/// The listeners for managed devices.
pub(crate) struct DeviceListeners {
    mapping: Arc<Mapping>,
    plain: Option<Port>,
    tls: Option<Port>,
    /// `None` if no devices are managed.
    datagrams: Option<Arc<DatagramPort>>,
    hooks: Option<Arc<Hooks>>,
    accounts: Option<Accounts>,
}

/// Accounts of the devices that this edge takes.
struct Accounts {
    registry: Arc<Registry>,
    logins: Arc<Logins>,
}

impl DeviceListeners {
    pub(crate) async fn bind(config: &Config, mapping: Arc<Mapping>) -> Result<DeviceListeners, StartError> {
        let settings = &config.devices;
        let plain = Port::bind("devices.listen", settings.listen)?;
        let tls = Port::bind("devices.listen_tls", settings.listen_tls)?;
        let login = settings.wake_user.clone().zip(settings.wake_password.clone());
        let datagrams = match (settings.listens(), settings.listen_udp) {
            (false, _) => None,
            (true, None) => Some(DatagramPort::closed(login)),
            (true, Some(address)) => {
                let port = DatagramPort::bind(address, login).await;
                Some(port.map_err(|source| StartError::Listen { address, source })?)
            }
        };
        let datagrams = datagrams.map(Arc::new);
        Ok(DeviceListeners { mapping, plain, tls, datagrams, hooks: None, accounts: None })
    }
}

impl Inbound for DeviceListeners {
    fn ports(&self) -> Vec<&Port> {
        self.plain.iter().chain(&self.tls).collect()
    }

    fn serve(&mut self, edge: &EdgeContext, tasks: &mut JoinSet<()>) -> Result<(), StartError> {
        let EdgeContext { config, client, metrics, .. } = edge;
        let tls = edge.contact_tls.clone();
        let hook_client = HttpClient::new(ClientConfig { tls, ..ClientConfig::default() });
        self.hooks = Some(Arc::new(Hooks { client: hook_client, addresses: config.devices.hooks()? }));
        let Some(datagrams) = self.datagrams.clone() else { return Ok(()) };
        let registry = Arc::new(Registry::new(client.clone()));
        let logins = Arc::new(Logins::new(
            config.device_logins(),
            Arc::clone(&registry),
            config.open,
            config.plaintext_credentials,
            Arc::clone(metrics),
        ));
        if let Some(file) = LoginFile::new(config) {
            tasks.spawn(follow_logins(file, Arc::clone(&logins), edge.stop.clone()));
        }
        let sessions = Arc::new(Sessions::new(config.devices.direct));
        let manager = Arc::new(Devices {
            client: client.clone(),
            timeout: millis(config.request_timeout_ms),
            logins: Arc::clone(&logins),
            mapping: Arc::clone(&self.mapping),
            takes_datagrams: config.devices.listen_udp.is_some(),
            writer: Writer::new(client.clone(), Arc::clone(&sessions), Arc::clone(metrics)),
            sessions,
            dm: (&config.devices).into(),
            results: Results::new(edge),
            metrics: Arc::clone(metrics),
        });
        tasks.spawn(datagrams.serve(edge.stop.clone()));
        let is_old = config.devices.old_suites;
        let with_tls = old_suites(config)?.or(edge.tls.clone());
        let with_tls = with_tls.map(|channel| Arc::new(DeviceTls::new(channel, is_old)) as Arc<dyn Channel>);
        let without_tls: Arc<dyn Channel> = Arc::new(Plain);
        for (port, channel) in [(self.plain.take(), Some(without_tls)), (self.tls.take(), with_tls)] {
            let (Some(port), Some(channel)) = (port, channel) else { continue };
            info!(address = %port.address, "{} takes managed devices", port.setting);
            edge.serve(port, channel, Arc::clone(&manager), tasks);
        }
        self.accounts = Some(Accounts { registry, logins });
        Ok(())
    }

    fn revocable(&self) -> Option<Arc<dyn Revocable>> {
        let registry = Arc::clone(&self.accounts.as_ref()?.registry);
        Some(registry)
    }

    fn open(&mut self, edge: &EdgeContext, cluster: &ClusterContext) -> Vec<Box<dyn Outbound>> {
        let mut outbounds: Vec<Box<dyn Outbound>> = Vec::new();
        let Some(hooks) = &self.hooks else { return outbounds };
        if hooks.addresses.position.is_some() {
            outbounds.push(Box::new(Locator {
                client: edge.client.clone(),
                scl: cluster.scl().clone(),
                hooks: Arc::clone(hooks),
                metrics: Arc::clone(&edge.metrics),
            }));
        }
        if let (Some(Accounts { logins, .. }), Some(datagrams)) = (&self.accounts, &self.datagrams) {
            outbounds.push(Box::new(ConnectionRequests {
                client: cluster.contacts.clone(),
                logins: Arc::clone(logins),
                datagrams: Arc::clone(datagrams),
                hooks: Arc::clone(hooks),
                metrics: Arc::clone(&edge.metrics),
            }));
        }
        outbounds
    }
}

/// Returns the channel for devices with old cipher suites, if it is wanted.
fn old_suites(config: &Config) -> Result<Option<Arc<dyn Channel>>, ConfigError> {
    let Some(files) = config.tls.as_ref().filter(|_| config.devices.old_suites) else { return Ok(None) };
    let keys = KeyFiles { certificate: files.certificate.clone(), key: files.key.clone() };
    let channel = OldSuites::read(keys, files.clients()?)
        .map_err(|source| ConfigError::Tls { setting: "devices.old_suites", source: source.into() })?;
    Ok(Some(Arc::new(channel)))
}
