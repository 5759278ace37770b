//! One round of requests to a device. It reads the description, applies pending changes, sets up observations, reads
//! the objects that applications requested, and runs commands.

use super::{Device, LwM2m};
use crate::common::{trace::Trace, writer::DeviceReport};
use banyan_coap::protocol::{Code, LinkError, Message, OCTETS, TEXT, option};
use banyan_management::{
    common::Fault,
    cwmp::ObjectReport,
    edit::Outcome,
    lwm2m::{self, Entry, Registration, ResourcePath, TLV, Value, objects, tlv},
    mapping::Object,
};
use banyan_model::{
    Timestamp,
    contact::LWM2M_SCHEME,
    query::{DeviceState, NewObject, ParameterChange},
};
use std::time::Duration;
use tokio::time::Instant;
use tracing::{debug, warn};

/// A device that sent a message within this time is assumed to be awake.
const ASSUME_AWAKE_FOR: Duration = Duration::from_secs(2);

/// Name and type of the command that executes an arbitrary resource. The type is the least harmful one, which triggers
/// a registration update.
const EXECUTE: (&str, &str) = ("execute", "SCHEDULEINFORM");

/// Pending work for a device that has no corresponding task in the tree.
#[derive(Clone, Copy, Default)]
pub(super) struct PendingWork {
    /// The device has registered, so its description must be read.
    pub(super) description: bool,
    pub(super) observations: bool,
    /// Objects that already have parameters must be read again.
    pub(super) objects: bool,
}

impl PendingWork {
    pub(super) const ALL: PendingWork = PendingWork { description: true, observations: true, objects: true };
}

/// Error that aborts a session. The next session does the remaining work.
#[derive(Debug, thiserror::Error)]
pub(super) enum SessionError {
    #[error(transparent)]
    Device(#[from] LinkError),
    #[error("{0}")]
    Tree(String),
}

/// The device's response to a request: its content or a fault.
pub(super) type Reply<T> = Result<Result<T, Fault>, SessionError>;

pub(super) struct Lwm2mSession<'a> {
    pub(super) server: &'a LwM2m,
    pub(super) device: &'a Device,
    pub(super) registration: Registration,
    pub(super) needs: PendingWork,
    pub(super) state: DeviceState,
    trace: Trace,
}

impl<'a> Lwm2mSession<'a> {
    pub(super) fn new(server: &'a LwM2m, device: &'a Device, needs: PendingWork) -> Lwm2mSession<'a> {
        let registration = device.contact.lock().registration.clone();
        Lwm2mSession {
            server,
            device,
            registration,
            needs,
            state: DeviceState::default(),
            trace: Trace::default(),
        }
    }

    pub(super) async fn run(mut self) {
        let device = self.device;
        match self.work().await {
            Ok(()) => self.server.results.report_trace(&device.path, self.trace).await,
            Err(error) => {
                match error {
                    SessionError::Device(_) => {
                        self.server.metrics.lwm2m.silent.inc();
                        debug!(device = %device.path, %error, "deferred the tasks of a device until its next message");
                    }
                    SessionError::Tree(_) => {
                        self.server.metrics.sessions.unstored.inc();
                        warn!(device = %device.path, %error, "aborted a device session: the cluster did not respond");
                    }
                }
                let needs = &mut device.contact.lock().needs;
                needs.description |= self.needs.description;
                needs.observations |= self.needs.observations;
                // This makes the device's next message start another session.
                needs.objects = true;
            }
        }
    }

    async fn work(&mut self) -> Result<(), SessionError> {
        let server = self.server;
        let state =
            server.client.device(&self.device.path.child("mgmtObjs"), server.results.deadline()).await;
        self.state = state.map_err(|error| SessionError::Tree(error.to_string()))?;
        self.trace = Trace::take(&mut self.state.changes);
        let has_registered = self.needs.description;
        // An empty change only wakes the device, and its requester waits for a response from the device. A device
        // without a trigger address has not been described yet.
        let is_woken = !self.trace.change_numbers.is_empty() || self.state.changes.iter().any(is_empty);
        let lacks_address = self.state.trigger_address.is_none() && self.device.path.segments().len() == 2;
        let description =
            if has_registered || is_woken || lacks_address { self.describe().await? } else { Vec::new() };
        for change in self.state.changes.clone() {
            let result = self.change(&change).await?;
            self.store(Outcome::Changed(change.number, result)).await?;
        }
        self.apply_presets(&description).await?;
        self.needs.description = false;
        for addition in self.state.additions.clone() {
            self.add(&addition).await?;
        }
        if self.needs.observations {
            self.observe_all().await?;
            self.needs.observations = false;
        }
        self.read_objects().await?;
        // Last, because the device may restart.
        self.run_commands(has_registered).await
    }

    /// Reads, stores and returns the description of the device.
    async fn describe(&mut self) -> Result<Vec<Object>, SessionError> {
        let entries = self.read_device().await?;
        let mut location = Vec::new();
        if self.registration.has(&[6, 0]) {
            location = self.read(&ResourcePath::of(&[6, 0])).await?.unwrap_or_default();
        }
        let path = &self.device.path;
        let address =
            path.name().filter(|_| path.segments().len() == 2).map(|name| format!("{LWM2M_SCHEME}:{name}"));
        let statement = DeviceReport {
            device: path.clone(),
            trigger_address: address.filter(|address| Some(address) != self.state.trigger_address.as_ref()),
            objects: objects::of_device(
                &entries,
                &self.registration.endpoint,
                self.registration.has(&[5, 0]),
            ),
            position: objects::position(&location, |seconds| {
                Timestamp(seconds.saturating_mul(1_000)).to_string()
            }),
            parameters: Vec::new(),
            described_software: None,
        };
        let description = statement.objects.clone();
        self.server.writer.write(self.server.scl.clone(), statement, self.server.results.timeout).await;
        self.server.tree().add_command(path, EXECUTE).await.map_err(SessionError::Tree)?;
        Ok(description)
    }

    /// Reads the Device object, falling back to single resources if the device supports only plain text.
    async fn read_device(&mut self) -> Result<Vec<Entry>, SessionError> {
        let instance = ResourcePath::of(&[3, 0]);
        if !self.registration.objects.iter().any(|path| path.ids()[0] == 3) {
            return Ok(Vec::new());
        }
        if let Ok(Ok(entries)) = self.read(&instance).await {
            return Ok(entries);
        }
        let mut entries = Vec::new();
        for resource in objects::DEVICE_RESOURCES {
            entries.extend(self.read(&instance.child(resource)).await?.unwrap_or_default());
        }
        Ok(entries)
    }

    pub(super) async fn change(&mut self, change: &ParameterChange) -> Reply<()> {
        for (name, text) in &change.parameters {
            let path = ResourcePath::parse(name).filter(|path| path.ids().len() >= 3);
            let Some((value, path)) = path.and_then(|path| Some((self.value(&path, text)?, path))) else {
                return Ok(Err(invalid(format!(
                    "{name}: not a valid resource path, or {text:?} does not match the resource's type"
                ))));
            };
            if let Err(fault) = self.write(&path, &value).await? {
                return Ok(Err(fault));
            }
            // The device sends no Update for a lifetime that the server wrote.
            if let ([1, _, 1], Some(lifetime)) = (path.ids(), text.trim().parse().ok()) {
                self.registration.lifetime = lifetime;
                self.device.contact.lock().registration.lifetime = lifetime;
                let link = self.device.contact.lock().link.clone();
                self.server
                    .store_registration(&self.device.path, &self.registration, &link)
                    .await
                    .map_err(SessionError::Tree)?;
            }
        }
        match change.deleted.as_deref().and_then(ResourcePath::parse) {
            Some(path) => match self.request(Message::new(Code::DELETE), &path).await? {
                Err(fault) if fault.code != Code::NOT_FOUND.to_string() => Ok(Err(fault)),
                _ => Ok(Ok(())),
            },
            None => Ok(Ok(())),
        }
    }

    async fn add(&mut self, addition: &NewObject) -> Result<(), SessionError> {
        let key = addition.path.to_string();
        let object = ResourcePath::parse(&addition.place).filter(|object| object.ids().len() == 1);
        let resource = |(name, text): &(String, String)| {
            let id = name.trim_start_matches('r').parse().ok()?;
            Some((id, self.value(&object.as_ref()?.child(0).child(id), text)?))
        };
        let resources: Option<Vec<_>> = addition.parameters.iter().map(resource).collect();
        if !self.record_start(&key, "").await? {
            return Ok(());
        }
        let result = match object.zip(resources) {
            Some((object, resources)) => {
                let mut request = Message::new(Code::POST);
                request.set_number(option::CONTENT_FORMAT, TLV);
                request.payload = tlv::write(&resources).into();
                self.request(request, &object).await?
            }
            None => Err(invalid(
                "a new instance needs an object path and correctly typed resources such as r5750".to_owned(),
            )),
        };
        let location = result.as_ref().ok().and_then(|response| response.texts(option::LOCATION_PATH).pop());
        let object = location.map(|instance| format!("{}/{instance}", addition.place.trim_end_matches('/')));
        self.store(Outcome::Added { key, object: object.unwrap_or_default(), fault: result.err() }).await
    }

    async fn read_objects(&mut self) -> Result<(), SessionError> {
        let is_changed = |original: &str| {
            self.state
                .changes
                .iter()
                .flat_map(|change| &change.parameters)
                .any(|(name, _)| name.starts_with(original))
        };
        // Skip objects that an application has changed, because its request writes them to the tree.
        let mut wanted = self.state.objects.clone();
        wanted.retain(|object| (self.needs.objects || !object.is_filled) && !is_changed(&object.original));
        for object in wanted {
            let Some(path) = ResourcePath::parse(&object.original).filter(|path| path.ids().len() >= 2)
            else {
                continue;
            };
            let parameter = |entry: &Entry| Some((entry.path.parameter()?, printable(&entry.value)));
            let report = match self.read(&path).await? {
                Ok(entries) => {
                    ObjectReport { parameters: entries.iter().filter_map(parameter).collect(), fault: None }
                }
                Err(fault) => ObjectReport { parameters: Vec::new(), fault: Some(fault) },
            };
            self.server.tree().write_parameters(&object, &report).await.map_err(SessionError::Tree)?;
        }
        Ok(())
    }

    /// Checks that the device is awake, then records that it is about to receive an at-most-once operation. Returns
    /// false if the operation must not be sent.
    pub(super) async fn record_start(&mut self, key: &str, software: &str) -> Result<bool, SessionError> {
        if self.device.contact.lock().last_heard.elapsed() > ASSUME_AWAKE_FOR {
            // Any response shows that the device is awake.
            drop(self.read(&ResourcePath::of(&[3, 0, 0])).await?);
        }
        let server = self.server;
        Ok(server.results.record_start(&server.scl, &self.device.path, &mut self.state, software, key).await)
    }

    pub(super) async fn store(&mut self, outcome: Outcome) -> Result<(), SessionError> {
        let server = self.server;
        server
            .results
            .store_outcomes(&server.scl, &self.device.path, &mut self.state, vec![outcome])
            .await
            .map_err(SessionError::Tree)
    }

    pub(super) async fn read(&mut self, path: &ResourcePath) -> Reply<Vec<Entry>> {
        let mut request = Message::new(Code::GET);
        // Every LwM2M 1.0 device supports TLV. Later versions choose their own format.
        if self.registration.version == "1.0" && path.ids().len() < 3 {
            request.set_number(option::ACCEPT, TLV);
        }
        Ok(self.request(request, path).await?.and_then(|response| {
            let format = response.number(option::CONTENT_FORMAT);
            lwm2m::read(format, path, &response.payload, &self.server.resources)
                .map_err(|error| invalid(format!("{path}: {error}")))
        }))
    }

    pub(super) async fn write(&mut self, path: &ResourcePath, value: &Value) -> Reply<Message> {
        let mut request = Message::new(Code::PUT);
        let (format, payload) = match value {
            Value::Opaque(bytes) => (OCTETS, bytes.clone()),
            Value::Boolean(value) => (TEXT, u8::from(*value).to_string().into_bytes()),
            value => (TEXT, value.to_string().into_bytes()),
        };
        request.set_number(option::CONTENT_FORMAT, format);
        request.payload = payload.into();
        self.request(request, path).await
    }

    /// Sends a request for a path to the device, over the link that it used last.
    pub(super) async fn request(&mut self, mut request: Message, path: &ResourcePath) -> Reply<Message> {
        let target = format!("{}{path}", self.registration.root);
        target
            .split('/')
            .filter(|segment| !segment.is_empty())
            .for_each(|segment| request.add(option::URI_PATH, segment.to_owned()));
        let method = ["GET", "POST", "PUT", "DELETE"][usize::from(request.code.0 - 1)];
        self.trace.add_sent(&format!("{method} {target}, {} bytes", request.payload.len()));
        let link = self.device.contact.lock().link.clone();
        let response = match link.exchange(request, self.server.limits).await {
            Err(LinkError::Blocks(why)) => return Ok(Err(invalid(format!("{path}: {why}")))),
            response => response?,
        };
        self.device.contact.lock().last_heard = Instant::now();
        self.trace.add_received(&format!("{}, {} bytes", response.code, response.payload.len()));
        if response.code.is_success() {
            return Ok(Ok(response));
        }
        Ok(Err(Fault {
            code: response.code.to_string(),
            text: format!("the device rejected {method} {path}"),
        }))
    }

    pub(super) fn value(&self, path: &ResourcePath, text: &str) -> Option<Value> {
        Value::parse(text, self.server.resources.kind(path))
    }
}

/// Returns the fault for a request that was not sent, or for a response that cannot be parsed.
pub(super) fn invalid(text: String) -> Fault {
    Fault { code: Code::BAD_REQUEST.to_string(), text }
}

fn is_empty(change: &ParameterChange) -> bool {
    change.parameters.is_empty() && change.deleted.is_none()
}

/// Formats a value without the control characters that XML does not allow.
fn printable(value: &Value) -> String {
    value.to_string().chars().filter(|c| !c.is_control() || c.is_whitespace()).collect()
}
