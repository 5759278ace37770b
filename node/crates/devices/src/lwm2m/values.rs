//! Stores the values that devices report with notifications or Send, as readings in containers of the device's scl.

use super::{
    LwM2m,
    commands::update,
    session::{Lwm2mSession, SessionError},
};
use crate::common::stored::check_status;
use banyan_coap::protocol::{Answer, Code, Link, Message, option};
use banyan_http::request::readings::store_senml;
use banyan_management::lwm2m::{self, Container, Entry, ResourcePath, Value as DeviceValue, objects};
use banyan_model::{Body, Entity, Method, Path, Representation, ResourceType, StatusCode, Value};
use serde_json::{Map, Value as Json};
use std::{collections::BTreeMap, sync::Arc};
use tokio::time::Instant;
use tracing::warn;

/// Maximum number of observed resources per device.
const OBSERVED_MAX: usize = 64;
/// Maximum number of containers that one message writes to.
const CONTAINERS_MAX: usize = 64;
/// Resource ids of a sensor's value and unit.
const SENSOR_VALUE: u16 = 5_700;
const SENSOR_UNIT: u16 = 5_701;

/// An observed resource of a device.
#[derive(Clone)]
pub(super) struct Observation {
    device: Path,
    path: ResourcePath,
    /// The unit that the device reported.
    unit: Option<String>,
}

impl Lwm2mSession<'_> {
    /// Observes the resources that are mapped to containers, and the state of a running firmware update.
    pub(super) async fn observe_all(&mut self) -> Result<(), SessionError> {
        let tokens = std::mem::take(&mut self.device.contact.lock().tokens);
        tokens.iter().for_each(|token| drop(self.server.memory.lock().observations.pop(token)));
        let instances = self.registration.objects.iter().filter(|path| path.ids().len() == 2);
        let paths: Vec<_> = instances
            .flat_map(|instance| self.server.resources.observed(instance))
            .take(OBSERVED_MAX)
            .collect();
        for path in paths {
            let mut unit = None;
            if let [object, instance, SENSOR_VALUE] = *path.ids() {
                let entries =
                    self.read(&ResourcePath::of(&[object, instance, SENSOR_UNIT])).await?.unwrap_or_default();
                unit = objects::text(&entries, SENSOR_UNIT).filter(|unit| (1..=32).contains(&unit.len()));
            }
            self.observe(&path, unit).await?;
        }
        if self.state.commands.iter().any(|command| command.cmd_type == "DOWNLOAD") {
            self.observe(&update(&[3]), None).await?;
        }
        Ok(())
    }

    /// Observes a resource, if the device has it.
    pub(super) async fn observe(
        &mut self,
        path: &ResourcePath,
        unit: Option<String>,
    ) -> Result<(), SessionError> {
        let token: [u8; 8] = rand::random();
        let observation = Observation { device: self.device.path.clone(), path: path.clone(), unit };
        // Register the token first, because a notification may overtake the response.
        self.device.contact.lock().tokens.push(token);
        self.server.memory.lock().observations.put(token, observation.clone());
        let mut request = Message::new(Code::GET);
        request.token = token.to_vec().into();
        request.set_number(option::OBSERVE, 0);
        match self.request(request, path).await? {
            Ok(response) => {
                self.server.store_notification(&observation, &response).await.map_err(SessionError::Tree)
            }
            Err(_) => {
                self.server.memory.lock().observations.pop(&token);
                Ok(())
            }
        }
    }
}

impl LwM2m {
    /// Handles a notification. Returns false if its token is unknown, it exceeds a rate limit, or it could not be
    /// stored.
    pub(crate) async fn notified(
        self: &Arc<Self>,
        mut notification: Message,
        link: &Link,
        entity: Option<Entity>,
    ) -> bool {
        let look_up = || {
            let mut memory = self.memory.lock();
            let observation =
                memory.observations.get(&<[u8; 8]>::try_from(&notification.token[..]).ok()?)?.clone();
            let device = Arc::clone(memory.devices.get(&observation.device)?);
            // The device's address may have changed, but its key must not.
            let sender = self.device_of(device.path.name()?, entity).ok()?;
            (sender == device.path).then_some((observation, device))
        };
        let Some((observation, device)) = look_up() else { return false };
        if !self.admits(link, Some(&Entity(self.scl.address(&device.path)))) {
            return false;
        }
        let is_update = observation.path == update(&[3]);
        let (has_tasks, root) = {
            let mut contact = device.contact.lock();
            contact.link = link.clone();
            contact.last_heard = Instant::now();
            contact.has_tasks |= is_update || contact.needs.objects;
            (contact.has_tasks, contact.registration.root.clone())
        };
        if has_tasks {
            self.begin_session(device);
        }
        let mut request = Message::new(Code::GET);
        let target = format!("{root}{}", observation.path);
        target.split('/').skip(1).for_each(|segment| request.add(option::URI_PATH, segment.to_owned()));
        let result = async {
            notification = link
                .download(&request, notification.clone(), self.limits)
                .await
                .map_err(|error| error.to_string())?;
            self.store_notification(&observation, &notification).await
        };
        result
            .await
            .inspect_err(|why| warn!(device = %observation.device, why, "failed to store an LwM2M value"))
            .is_ok()
    }

    /// Handles a Send request, in which a device pushes values.
    pub(super) async fn handle_send(
        self: &Arc<Self>,
        request: &Message,
        link: &Link,
        entity: Option<Entity>,
    ) -> Result<Answer, String> {
        let refuse = |why: &str| Ok(Message::diagnostic(Code::BAD_REQUEST, why).into());
        let path = match entity {
            Some(entity) => self.device_of("", Some(entity)).ok(),
            None => self.memory.lock().addresses.get(&link.address()).cloned(),
        };
        let registration = match &path {
            Some(path) => self.stored_registration(path).await?,
            None => None,
        };
        let Some((path, registration)) = path.zip(registration) else {
            return refuse("the device is not registered; send Register or Update first");
        };
        let format = request.number(option::CONTENT_FORMAT);
        let entries = match lwm2m::read(format, &ResourcePath::default(), &request.payload, &self.resources) {
            Ok(entries) => entries,
            Err(error) => return refuse(&error.to_string()),
        };
        if let Err(why) = self.store_values(&path, entries).await? {
            return refuse(&why);
        }
        Ok(self.then_session(Message::new(Code::CHANGED), self.record_contact(path, link, registration)))
    }

    async fn store_notification(
        &self,
        observation: &Observation,
        notification: &Message,
    ) -> Result<(), String> {
        let Observation { device, path, unit } = observation;
        if !notification.code.is_success() || *path == update(&[3]) {
            return Ok(());
        }
        let entries = lwm2m::read(
            notification.number(option::CONTENT_FORMAT),
            path,
            &notification.payload,
            &self.resources,
        );
        let result = match entries {
            Ok(mut entries) => {
                entries.iter_mut().for_each(|entry| entry.unit = entry.unit.take().or_else(|| unit.clone()));
                self.store_values(device, entries).await?
            }
            Err(error) => Err(error.to_string()),
        };
        // Acknowledge the notification anyway, because a retransmission would be rejected again.
        result.unwrap_or_else(|why| warn!(%device, %path, why, "rejected an LwM2M value"));
        Ok(())
    }

    /// Stores values. The inner error is a permanent rejection; after the outer error, the device may retry.
    async fn store_values(&self, device: &Path, entries: Vec<Entry>) -> Result<Result<(), String>, String> {
        let mut containers = BTreeMap::<String, Vec<Json>>::new();
        for entry in entries {
            let Some(container) = self.resources.container(&entry.path) else { continue };
            containers.entry(container.name.clone()).or_default().push(senml(container, entry));
        }
        if containers.len() > CONTAINERS_MAX {
            return Ok(Err(format!("the message has values for more than {CONTAINERS_MAX} containers")));
        }
        // An attached device has no containers, so it uses its gateway's, prefixed with its name.
        let scl = Path::from_segments(device.segments()[..2].to_vec());
        let prefix = device.segments().get(3).map(|name| format!("{name}-")).unwrap_or_default();
        let tree = self.tree();
        for (name, records) in containers {
            let container = scl.child("containers").child(prefix.clone() + &name);
            let request = match store_senml(
                &container,
                Entity(self.scl.base.clone()),
                &Json::from(records).to_string().into(),
            ) {
                Ok(request) => request,
                Err(refusal) => return Ok(Err(refusal.info)),
            };
            let mut response = tree.send(request.clone()).await?;
            if response.status == StatusCode::NotFound {
                self.create_container(device, &scl, &container).await?;
                response = tree.send(request).await?;
            }
            if let Err(why) = check_status(&response) {
                return Ok(Err(why));
            }
        }
        self.metrics.lwm2m.values.inc();
        Ok(Ok(()))
    }

    /// Creates a container for the values of a device. Without an accessRightID, it inherits that of the device's scl.
    /// The gateway of an attached device need not be a managed device, so its accessRightID is copied.
    async fn create_container(&self, device: &Path, scl: &Path, path: &Path) -> Result<(), String> {
        let tree = self.tree();
        let mut container = Representation::new(ResourceType::Container);
        container.set("id", Value::Text(path.name().unwrap_or_default().to_owned()));
        if device != scl
            && let Body::Representation(scl) =
                tree.send_request(Method::Retrieve, scl, Body::None).await?.body
            && let Some(right) = scl.get("accessRightID")
        {
            container.set("accessRightID", right.clone());
        }
        let response = tree
            .send_request(Method::Create, &scl.child("containers"), Body::Representation(container))
            .await?;
        if response.status == StatusCode::Conflict { Ok(()) } else { check_status(&response) }
    }
}

/// Converts a value to a SenML record.
fn senml(container: Container, entry: Entry) -> Json {
    let value = match entry.value {
        DeviceValue::Integer(number) => ("v", number.into()),
        DeviceValue::Float(number) => ("v", number.into()),
        DeviceValue::Boolean(value) => ("vb", value.into()),
        value => ("vs", value.to_string().into()),
    };
    let unit = entry.unit.or(container.unit).map(|unit| ("u", unit.into()));
    let fields =
        [Some(("n", container.reading.into())), Some(value), unit, entry.time.map(|time| ("t", time.into()))];
    fields
        .into_iter()
        .flatten()
        .map(|(label, value): (&str, Json)| (label.to_owned(), value))
        .collect::<Map<_, _>>()
        .into()
}
