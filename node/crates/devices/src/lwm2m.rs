//! The LwM2M server, which runs on the CoAP listeners (docs/lwm2m.md).
//!
//! Registrations are stored in the tree, so every edge knows them (`registrations`). Only the edge that a device
//! contacted last can reach it, and that edge sends it the tasks queued in the tree (`session`, `commands`). Reported
//! values are stored in containers (`values`). A missing response is not a failure: the device is asleep, and its tasks
//! wait for its next message.

mod bootstrap;
mod commands;
mod management;
mod presets;
mod registrations;
mod session;
mod values;

pub(crate) use management::LwM2mSetup;

use crate::{
    common::{results::ResultRecorder, sessions::Sessions, stored::TreeClient, writer::ReportWriter},
    metrics::DeviceMetrics,
};
use banyan_client::Client;
use banyan_coap::protocol::{Answer, Code, Link, Message, TransferLimits, option};
use banyan_edge_core::{
    config::millis,
    guard::Guard,
    inbound::{ClusterContext, EdgeContext},
    outbound::Delivery,
};
use banyan_http::Client as HttpClient;
use banyan_management::lwm2m::{Registration, Resources};
use banyan_model::{Entity, Path, Scl, Uri};
use banyan_net::Budget;
use banyan_registry::Protocol;
use lru::LruCache;
use parking_lot::Mutex;
use registrations::short_name;
use session::{Lwm2mSession, PendingWork};
use std::{net::SocketAddr, num::NonZeroUsize, sync::Arc, time::Duration};
use tokio::{sync::Semaphore, time::Instant};
use tokio_util::sync::CancellationToken;
use values::Observation;

/// Maximum number of devices that this edge tracks. The least recently active device is evicted first.
const DEVICES_MAX: NonZeroUsize = NonZeroUsize::new(200_000).expect("more than 0");
const OBSERVATIONS_MAX: NonZeroUsize = NonZeroUsize::new(5 * DEVICES_MAX.get()).expect("more than 0");
/// Maximum number of concurrent sessions. Further sessions wait, and new devices must retransmit their registration.
const SESSIONS_MAX: usize = 2_000;
/// Maximum size of a device's response.
const RESPONSE_BYTES_MAX: usize = 256 << 10;
/// Response timeout, which allows for three transmissions and for a radio to wake up.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// The LwM2M management server.
pub(crate) struct LwM2m {
    client: Client,
    guard: Arc<Guard>,
    scl: Scl,
    results: ResultRecorder,
    writer: Arc<ReportWriter>,
    resources: Arc<Resources>,
    metrics: Arc<DeviceMetrics>,
    /// Downloads firmware for devices that cannot download it themselves.
    files: HttpClient,
    budget: Budget,
    limits: TransferLimits,
    /// Time for which a device in queue mode listens after its last message.
    awake: Duration,
    /// True if devices need no key.
    is_open: bool,
    /// The URIs at which devices reach the plain UDP listener and the DTLS listener.
    plain_uri: Option<String>,
    secure_uri: Option<String>,
    permits: Semaphore,
    memory: Mutex<DeviceCache>,
    stop: CancellationToken,
}

struct DeviceCache {
    devices: LruCache<Path, Arc<Device>>,
    /// Devices without a key, keyed by their last address.
    addresses: LruCache<SocketAddr, Path>,
    /// Observations, keyed by token.
    observations: LruCache<[u8; 8], Observation>,
}

/// A device that has contacted this edge.
struct Device {
    /// The device's scl or attachedDevice.
    path: Path,
    contact: Mutex<Contact>,
}

struct Contact {
    link: Link,
    last_heard: Instant,
    registration: Registration,
    /// Pending work other than the tasks in the tree.
    needs: PendingWork,
    /// The tokens of the device's observations.
    tokens: Vec<[u8; 8]>,
    /// True if the tree may have tasks that the device has not received.
    has_tasks: bool,
    is_in_session: bool,
    /// When the values of its presets were last read.
    checked_at: Instant,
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
        let memory = DeviceCache {
            devices: LruCache::sparse(DEVICES_MAX),
            addresses: LruCache::sparse(DEVICES_MAX),
            observations: LruCache::sparse(OBSERVATIONS_MAX),
        };
        Arc::new(LwM2m {
            client: client.clone(),
            guard: Arc::clone(&edge.guard),
            scl: cluster.scl().clone(),
            results: ResultRecorder::new(edge, Arc::clone(metrics)),
            writer: ReportWriter::new(client.clone(), Arc::new(Sessions::new(false)), Arc::clone(metrics)),
            resources: Arc::clone(resources),
            metrics: Arc::clone(metrics),
            files: cluster.contacts.clone(),
            budget: cluster.budget(),
            limits: TransferLimits {
                block_bytes: settings.block_bytes,
                answer_bytes_max: RESPONSE_BYTES_MAX,
                timeout: RESPONSE_TIMEOUT,
            },
            awake: millis(settings.awake_ms),
            is_open: config.open,
            plain_uri: plain_port.map(|port| format!("coap://{host}:{port}")),
            secure_uri: secure_port.map(|port| format!("coaps://{host}:{port}")),
            permits: Semaphore::new(SESSIONS_MAX),
            memory: Mutex::new(memory),
            stop: edge.stop.clone(),
        })
    }

    /// Responds to a request. `entity` is the identity that the device's key or address authenticated.
    pub(crate) async fn answer(
        self: &Arc<Self>,
        request: Message,
        link: &Link,
        entity: Option<Entity>,
    ) -> Option<Answer> {
        let path = request.texts(option::URI_PATH);
        let path: Vec<&str> = path.iter().map(String::as_str).collect();
        let payer = entity.clone().or_else(|| self.claimed_entity(&path, &request, link));
        if !self.admits(link, payer.as_ref()) {
            return None;
        }
        let result = match (request.code, &path[..]) {
            (Code::POST, ["rd"]) => self.register(&request, link, entity).await,
            // The LwM2M drafts used PUT.
            (Code::POST | Code::PUT, ["rd", id]) => self.update(id, &request, link, entity).await,
            (Code::DELETE, ["rd", id]) => self.deregister(id, link, entity).await,
            (Code::POST, ["bs"]) => Ok(self.bootstrap(&request, link, entity)),
            (Code::POST, ["dp"]) => self.handle_send(&request, link, entity).await,
            _ => Ok(Message::diagnostic(
                Code::METHOD_NOT_ALLOWED,
                "method not allowed; use POST on /rd, /bs or /dp",
            )
            .into()),
        };
        // Drop the request on failure: many devices give up after an error response, but all of them retransmit.
        result
            .inspect_err(
                |why| tracing::warn!(source = %link.address(), why, "dropped an LwM2M request; the device must retransmit it"),
            )
            .ok()
    }

    /// Returns the device that a request without a key claims to be, in open mode.
    fn claimed_entity(&self, path: &[&str], request: &Message, link: &Link) -> Option<Entity> {
        let device = match path {
            ["rd", id] => self.device_of(id, None).ok()?,
            ["dp"] => self.memory.lock().addresses.peek(&link.address())?.clone(),
            _ => {
                let query = request.texts(option::URI_QUERY);
                let endpoint = query.iter().rev().find_map(|parameter| parameter.strip_prefix("ep="))?;
                self.device_of(&short_name(endpoint), None).ok()?
            }
        };
        Some(Entity(self.scl.address(&device)))
    }

    /// Counts a message against the rate limits. A device above a limit gets no response, so that it retransmits the message.
    fn admits(&self, link: &Link, entity: Option<&Entity>) -> bool {
        self.guard.count_source(link.address()).is_ok()
            && entity.is_none_or(|entity| self.guard.count_entity(&self.scl, entity).is_ok())
    }

    /// Sends a device its pending tasks, if this edge can reach it and it is awake.
    pub(crate) fn wake(self: &Arc<Self>, job: u64, scl: &str) -> Delivery {
        let device = Path::parse(scl).and_then(|path| self.memory.lock().devices.peek(&path).cloned());
        let Some(device) = device.filter(|device| !device.contact.lock().link.is_closed()) else {
            return Delivery::elsewhere(job);
        };
        let sleeps = {
            let mut contact = device.contact.lock();
            contact.has_tasks = true;
            contact.needs.objects = true;
            contact.registration.is_queued && contact.last_heard.elapsed() > self.awake
        };
        if sleeps {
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

    /// Records a message from a device, and returns the device.
    fn record_contact(&self, path: Path, link: &Link, registration: Registration) -> Arc<Device> {
        self.guard.presence().contact(&path, Protocol::Lwm2m, registrations::valid_for(&registration));
        let mut memory = self.memory.lock();
        if link.owner().is_none() {
            memory.addresses.put(link.address(), path.clone());
        }
        let new = || {
            let contact = Contact {
                link: link.clone(),
                last_heard: Instant::now(),
                registration: Registration::default(),
                needs: PendingWork::default(),
                tokens: Vec::new(),
                has_tasks: true,
                is_in_session: false,
                checked_at: Instant::now(),
            };
            Arc::new(Device { path: path.clone(), contact: Mutex::new(contact) })
        };
        let device = Arc::clone(memory.devices.get_or_insert(path.clone(), new));
        drop(memory);
        let mut contact = device.contact.lock();
        // Observations do not carry over to a new DTLS session or to another edge.
        let is_new_session = contact.link.session() != link.session();
        contact.needs.observations |= is_new_session || contact.registration.objects != registration.objects;
        let older = std::mem::replace(&mut contact.link, link.clone());
        contact.last_heard = Instant::now();
        contact.registration = registration;
        contact.has_tasks = true;
        drop(contact);
        if is_new_session {
            older.close();
        }
        device
    }

    /// Returns a response that starts a session once it has been sent.
    fn then_session(self: &Arc<Self>, message: Message, device: Arc<Device>) -> Answer {
        let server = Arc::clone(self);
        Answer { message, on_sent: Some(Box::new(move || server.begin_session(device))) }
    }

    fn begin_session(self: &Arc<Self>, device: Arc<Device>) {
        if std::mem::replace(&mut device.contact.lock().is_in_session, true) {
            return;
        }
        let server = Arc::clone(self);
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(async move {
            let _permit = server.permits.acquire().await;
            while let Some(needs) = device.next_session() {
                Lwm2mSession::new(&server, &device, needs).run().await;
            }
        }));
    }

    fn tree(&self) -> TreeClient<'_> {
        TreeClient { client: &self.client, scl: &self.scl, deadline: self.results.deadline() }
    }
}

impl Device {
    /// Returns the work for another session, if anything has happened since the last one started.
    fn next_session(&self) -> Option<PendingWork> {
        let mut contact = self.contact.lock();
        contact.is_in_session = std::mem::take(&mut contact.has_tasks);
        contact.is_in_session.then(|| std::mem::take(&mut contact.needs))
    }
}
