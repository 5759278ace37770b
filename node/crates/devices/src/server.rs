//! The listeners of `[devices]`.

pub(crate) mod intake;
mod limits;
mod old_devices;
pub(crate) mod service;

use crate::{
    common::{
        hooks::Hooks, located::Locator, login::Logins, registry::Registry, results::ResultRecorder,
        sessions::Sessions, wake::ConnectionRequests, writer::ReportWriter,
    },
    config,
    lwm2m::LwM2mSetup,
    metrics::DeviceMetrics,
    tr069::datagrams::DatagramPort,
};
use banyan_coap::{Management, config::Coap};
use banyan_edge_core::{
    cluster::Revocable,
    config::{ConfigError, SharedConfig, millis},
    inbound::{ClusterContext, EdgeContext, Inbound, Port, StartError},
    metrics::Metrics,
    outbound::Outbound,
};
use banyan_http::{Client as HttpClient, ClientConfig};
use banyan_management::{lwm2m::Resources, mapping::Mapping};
use banyan_net::{
    Channel, Plain,
    tls::{KeyFiles, old_suites_server},
};
use old_devices::DeviceTls;
use service::Devices;
use std::{net::SocketAddr, sync::Arc};
use tokio::task::JoinSet;
use tracing::info;

const TLS_SETTING: &str = "devices.listen_tls";

/// The listeners for managed devices.
pub struct DeviceListeners {
    settings: config::Devices,
    metrics: Arc<DeviceMetrics>,
    mapping: Arc<Mapping>,
    plain: Option<Port>,
    tls: Option<Port>,
    /// `None` if no device listener is configured.
    datagrams: Option<Arc<DatagramPort>>,
    hooks: Option<Arc<Hooks>>,
    accounts: Option<Accounts>,
}

/// The accounts of the devices that this edge accepts.
struct Accounts {
    registry: Arc<Registry>,
    logins: Arc<Logins>,
}

impl DeviceListeners {
    /// Binds the ports and registers the metrics.
    pub async fn bind(
        settings: &config::Devices,
        mapping: Arc<Mapping>,
        metrics: &Metrics,
    ) -> Result<DeviceListeners, StartError> {
        let plain = Port::bind("devices.listen", settings.listen)?;
        let tls = Port::bind(TLS_SETTING, settings.listen_tls)?;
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
        let strangers = Arc::clone(&metrics.strangers);
        let metrics = metrics.register(DeviceMetrics { strangers, ..DeviceMetrics::default() });
        Ok(DeviceListeners {
            settings: settings.clone(),
            metrics,
            mapping,
            plain,
            tls,
            datagrams,
            hooks: None,
            accounts: None,
        })
    }

    /// Returns the LwM2M server for the CoAP listeners with these settings.
    pub fn lwm2m(&self, settings: &Coap, resources: Arc<Resources>) -> Arc<dyn Management> {
        Arc::new(LwM2mSetup { settings: settings.clone(), resources, metrics: Arc::clone(&self.metrics) })
    }
}

impl Inbound for DeviceListeners {
    fn ports(&self) -> Vec<&Port> {
        self.plain.iter().chain(&self.tls).collect()
    }

    fn datagram_addresses(&self) -> Vec<(&'static str, SocketAddr)> {
        let address = self.datagrams.as_ref().and_then(|port| port.address());
        address.map(|address| ("devices.listen_udp", address)).into_iter().collect()
    }

    fn serve(&mut self, edge: &EdgeContext, tasks: &mut JoinSet<()>) -> Result<(), StartError> {
        let EdgeContext { config, client, .. } = edge;
        let (settings, metrics) = (&self.settings, &self.metrics);
        let tls = edge.contact_tls.clone();
        let hook_client = HttpClient::new(ClientConfig { tls, ..ClientConfig::default() });
        self.hooks = Some(Arc::new(Hooks { client: hook_client, addresses: settings.hooks()? }));
        let Some(datagrams) = self.datagrams.clone() else { return Ok(()) };
        let registry = Arc::new(Registry::new(client.clone()));
        let logins = Arc::new(Logins::new(
            edge.guard.credentials(),
            Arc::clone(&edge.guard),
            Arc::clone(&registry),
            Arc::clone(metrics),
        ));
        let sessions = Arc::new(Sessions::new(settings.direct));
        let manager = Arc::new(Devices {
            client: client.clone(),
            timeout: millis(config.request_timeout_ms),
            guard: Arc::clone(&edge.guard),
            plain_address: settings.listen,
            logins: Arc::clone(&logins),
            mapping: Arc::clone(&self.mapping),
            takes_datagrams: settings.listen_udp.is_some(),
            writer: ReportWriter::new(client.clone(), Arc::clone(&sessions), Arc::clone(metrics)),
            sessions,
            dm: settings.into(),
            results: ResultRecorder::new(edge, Arc::clone(metrics)),
            metrics: Arc::clone(metrics),
        });
        tasks.spawn(datagrams.serve(edge.stop.clone()));
        let is_old = settings.old_suites;
        let with_tls = old_suites(config, is_old)?.or(edge.tls_of(TLS_SETTING));
        let with_tls = with_tls.map(|channel| Arc::new(DeviceTls::new(channel, is_old)) as Arc<dyn Channel>);
        let without_tls: Arc<dyn Channel> = Arc::new(Plain);
        for (port, channel) in [(self.plain.take(), Some(without_tls)), (self.tls.take(), with_tls)] {
            let (Some(port), Some(channel)) = (port, channel) else { continue };
            info!(address = %port.address, "listening for managed devices on {}", port.setting);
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
                metrics: Arc::clone(&self.metrics),
            }));
        }
        if let (Some(Accounts { logins, .. }), Some(datagrams)) = (&self.accounts, &self.datagrams) {
            outbounds.push(Box::new(ConnectionRequests {
                client: cluster.contacts.clone(),
                logins: Arc::clone(logins),
                datagrams: Arc::clone(datagrams),
                hooks: Arc::clone(hooks),
                presence: Arc::clone(edge.guard.presence()),
                metrics: Arc::clone(&self.metrics),
            }));
        }
        outbounds
    }
}

/// Returns the TLS channel with legacy cipher suites, if they are enabled.
fn old_suites(config: &SharedConfig, is_wanted: bool) -> Result<Option<Arc<dyn Channel>>, ConfigError> {
    let Some(files) = config.tls.as_ref().filter(|_| is_wanted) else { return Ok(None) };
    let keys = KeyFiles { certificate: files.certificate.clone(), key: files.key.clone() };
    let channel = old_suites_server(keys, files.clients()?, config.client_policy(Some(TLS_SETTING)))
        .map_err(|source| ConfigError::Tls { setting: "devices.old_suites", source: source.into() })?;
    Ok(Some(Arc::new(channel)))
}
