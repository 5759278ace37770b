//! The LwM2M server, which runs on the CoAP listeners (docs/lwm2m.md, decision 96).
//!
//! - State: the tree has a `record` of each registration with its observations, so every edge understands every
//!   message. `device` is what one edge remembers, with `shared` parts, and `identity` finds the device that has sent a message.
//! - From devices: `registrations`, `bootstrap`, and `notifications`, whose `values` are stored in their `order`.
//! - To devices: only the edge that a device contacted last can reach it. Its `session` applies `presets`, sets up
//!   `observations`, updates the `mirrors` of objects in the tree, and runs `commands`: `operations` and `firmware`
//!   updates. `requester` sends the requests, and `negotiation` chooses their formats. `rotation` makes a device fetch a new key.
//!
//! A missing response is not a failure: the device is asleep, and its tasks wait for its next message.

mod management;

mod definitions;
mod device;
mod identity;
mod record;
mod shared;

mod bootstrap;
mod notifications;
mod order;
mod registrations;
mod traced;
mod values;

mod commands;
mod firmware;
mod mirrors;
mod negotiation;
mod observations;
mod operations;
mod presets;
mod requester;
mod rotation;
mod session;

pub(crate) use management::LwM2mSetup;

use crate::{
    common::{results::ResultRecorder, sessions::Sessions, stored::TreeClient, writer::ReportWriter},
    metrics::DeviceMetrics,
};
use banyan_client::Client;
use banyan_coap::{
    IdleSessions,
    config::Coap,
    protocol::{Answer, Code, Link, Message, option},
};
use banyan_edge_core::{
    config::millis,
    guard::Guard,
    inbound::{ClusterContext, EdgeContext},
    outbound::Delivery,
};
use banyan_http::Client as HttpClient;
use banyan_management::lwm2m::Resources;
use banyan_model::{Entity, Path, Scl, Uri};
use banyan_net::{FairPool, TenantId, TenantMemory};
use definitions::ObjectDefinitions;
use device::{Device, DeviceCache};
use parking_lot::Mutex;
use rotation::BootstrapTriggers;
use session::Lwm2mSession;
use shared::SharedValues;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tracing::warn;

/// Maximum number of concurrent sessions. Further sessions wait, and new devices must retransmit their registration.
const SESSIONS_MAX: usize = 10_000;
/// Maximum number of one device's sessions that bootstrap it. One that a reboot has interrupted lasts until its timeout.
const DEVICE_BOOTSTRAPS_MAX: usize = 8;
/// Maximum number of concurrent searches for devices without a key. Each one queries every node.
const SEARCHES_MAX: usize = 256;

/// The LwM2M management server.
pub(crate) struct LwM2m {
    /// Identifies this process in the registrations that it must expire.
    edge: u64,
    client: Client,
    guard: Arc<Guard>,
    scl: Scl,
    settings: Coap,
    results: ResultRecorder,
    writer: Arc<ReportWriter>,
    definitions: ObjectDefinitions,
    shared: SharedValues,
    metrics: Arc<DeviceMetrics>,
    /// Downloads firmware for devices that cannot download it themselves.
    files: HttpClient,
    packages: firmware::Packages,
    budget: TenantMemory,
    /// True if devices need no key.
    is_open: bool,
    /// The URIs at which devices reach the plain UDP listener and the DTLS listener.
    plain_uri: Option<String>,
    secure_uri: Option<String>,
    permits: Arc<Semaphore>,
    bootstraps: FairPool,
    searches: FairPool,
    triggers: BootstrapTriggers,
    memory: Mutex<DeviceCache>,
    stop: CancellationToken,
}

/// The reason why a message gets no response. Many devices give up after an error response, but all of them retransmit.
enum Dropped {
    /// The message exceeds a rate limit.
    Limited,
    /// The cluster or this edge cannot handle the message now.
    Unavailable(String),
}

impl From<String> for Dropped {
    fn from(why: String) -> Dropped {
        Dropped::Unavailable(why)
    }
}

impl Dropped {
    fn log(&self, link: &Link) {
        if let Dropped::Unavailable(why) = self {
            warn!(source = %link.address(), why, "dropped an LwM2M message; the device must retransmit it");
        }
    }
}

impl LwM2m {
    /// Creates the server for the given plain UDP and DTLS ports.
    fn new(
        setup: &LwM2mSetup,
        edge: &EdgeContext,
        cluster: &ClusterContext,
        plain_port: Option<u16>,
        secure_port: Option<u16>,
    ) -> Arc<LwM2m> {
        let EdgeContext { config, client, .. } = edge;
        let LwM2mSetup { settings, resources, metrics } = setup;
        let authority = Uri::parse(&cluster.public_uri).map_or("", |uri| uri.authority);
        let public_host = authority
            .rsplit_once(':')
            .filter(|_| !authority.ends_with(']'))
            .map_or(authority, |(host, _)| host);
        let host = settings.public_host.as_deref().unwrap_or(public_host);
        let server = Arc::new(LwM2m {
            edge: rand::random(),
            client: client.clone(),
            guard: Arc::clone(&edge.guard),
            scl: cluster.scl().clone(),
            settings: settings.clone(),
            results: ResultRecorder::new(edge, Arc::clone(metrics)),
            writer: ReportWriter::new(client.clone(), Arc::new(Sessions::new(false)), Arc::clone(metrics)),
            definitions: ObjectDefinitions::new(Arc::clone(resources)),
            shared: SharedValues::default(),
            metrics: Arc::clone(metrics),
            files: cluster.contacts.clone(),
            packages: firmware::Packages::default(),
            budget: cluster.forwarder().guard.memory(TenantId::named("firmware packages")),
            is_open: config.open,
            plain_uri: plain_port.map(|port| format!("coap://{host}:{port}")),
            secure_uri: secure_port.map(|port| format!("coaps://{host}:{port}")),
            permits: Arc::new(Semaphore::new(SESSIONS_MAX)),
            bootstraps: FairPool::per_owner(DEVICE_BOOTSTRAPS_MAX),
            searches: FairPool::new(SEARCHES_MAX),
            triggers: BootstrapTriggers::new(),
            memory: Mutex::new(DeviceCache::new()),
            stop: edge.stop.clone(),
        });
        server.spawn(Arc::clone(&server).expire_registrations());
        server
    }

    /// Responds to a request. `entity` is the identity that the device's key or address authenticated.
    pub(crate) async fn answer(
        self: &Arc<Self>,
        request: Message,
        link: &Link,
        entity: Option<Entity>,
    ) -> Option<Answer> {
        let path = request.texts(option::URI_PATH);
        let path: Vec<&str> = path.iter().map(String::as_str).filter(|segment| !segment.is_empty()).collect();
        self.count_sender(link, entity.as_ref()).ok()?;
        let result = match (request.code, &path[..]) {
            (Code::POST, ["rd"]) => Box::pin(self.register(&request, link, entity)).await,
            // The LwM2M drafts used PUT.
            (Code::POST | Code::PUT, ["rd", id]) => self.update(id, &request, link, entity).await,
            (Code::DELETE, ["rd", id]) => self.deregister(id, link, entity).await,
            (Code::POST, ["bs"]) => Box::pin(self.bootstrap(&request, link, entity)).await,
            (Code::POST, ["dp"]) => self.handle_send(&request, link, entity).await,
            (_, ["bspack"]) => Ok(Message::diagnostic(Code::new(5, 1), "use POST /bs").into()),
            _ => Ok(Message::diagnostic(
                Code::METHOD_NOT_ALLOWED,
                "method not allowed; use POST on /rd, /bs or /dp",
            )
            .into()),
        };
        result.inspect_err(|dropped| dropped.log(link)).ok()
    }

    /// Sends a device its pending tasks, if this edge can reach it and it is awake.
    pub(crate) async fn wake(self: &Arc<Self>, job: u64, scl: &str, idle: &IdleSessions) -> Delivery {
        let Some(path) = Path::parse(scl) else { return Delivery::elsewhere(job) };
        let device = self.reachable_device(path, idle).await.unwrap_or_else(|why| {
            warn!(scl, why, "failed to look for the session of an idle LwM2M device");
            None
        });
        let Some(device) = device else { return Delivery::elsewhere(job) };
        let is_asleep = self.is_asleep(&device);
        {
            let mut contact = device.contact.lock();
            contact.has_tasks = true;
            contact.needs.may_have_moved |= !is_asleep;
            contact.needs.objects = true;
        }
        if is_asleep {
            self.metrics.wakes.unanswered.inc();
            // The device may have woken up and contacted another edge.
            return Delivery::elsewhere(job);
        }
        self.metrics.wakes.confirmed.inc();
        self.begin_session(device);
        let mut delivery = Delivery::answered(job, http::StatusCode::OK);
        // Make the node try all edges again next time, because the device may have moved to another one.
        delivery.result.is_elsewhere = true;
        delivery
    }

    fn is_asleep(&self, device: &Device) -> bool {
        let contact = device.contact.lock();
        let awake = contact.profile.awake.unwrap_or(millis(self.settings.awake_ms));
        contact.record.registration.is_queued && contact.last_heard.elapsed() > awake
    }

    /// Returns a response that starts a session once it has been sent.
    fn then_session(self: &Arc<Self>, message: Message, device: Arc<Device>) -> Answer {
        let server = Arc::clone(self);
        let begin = move || {
            device.contact.lock().has_tasks = true;
            server.begin_session(device);
        };
        Answer { message, on_sent: Some(Box::new(begin)) }
    }

    /// Starts a session if the device may have tasks, unless one is running.
    fn begin_session(self: &Arc<Self>, device: Arc<Device>) {
        {
            let mut contact = device.contact.lock();
            if !contact.has_tasks || std::mem::replace(&mut contact.is_in_session, true) {
                return;
            }
        }
        let server = Arc::clone(self);
        self.spawn(async move {
            let _permit = server.permits.acquire().await;
            let mut is_reachable = true;
            while let Some(needs) = device.next_session(is_reachable) {
                let is_complete = Box::pin(Lwm2mSession::run(&server, &device, needs)).await;
                is_reachable = is_complete || !server.is_asleep(&device);
            }
        });
    }

    /// Runs a task until the edge stops.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(task));
    }

    /// Returns the definitions of all resources.
    async fn resources(&self) -> Result<Arc<Resources>, String> {
        self.definitions.get(self.tree()).await
    }

    fn tree(&self) -> TreeClient<'_> {
        TreeClient::new(&self.client, &self.scl, self.results.deadline())
    }
}
