//! Register, Update and De-register. The management object `registration` stores a device's registration and expires
//! with it.

use super::{LwM2m, session::PendingWork};
use crate::common::{
    login::is_device,
    stored::{PARAMETERS, check_status},
};
use banyan_coap::protocol::{Answer, Code, Link, Message, mapping::entity_tag, option};
use banyan_management::{common::DeviceId, lwm2m::Registration};
use banyan_model::{
    Body, Entity, Method, Path, Representation, ResourceType, StatusCode, Timestamp, Value, value::Element,
};
use banyan_program::clock;
use banyan_registry::Protocol;
use data_encoding::HEXLOWER;
use std::time::Duration;
use tracing::info;

const NAME: &str = "registration";
const NAMESPACE: &str = "urn:banyan:lwm2m";
/// Maximum length of a registration id that Zephyr accepts.
const ID_CHARACTERS_MAX: usize = 32;
/// Grace period after a registration's lifetime, which covers the retransmissions of an update.
const GRACE_SECONDS: u64 = 93;
/// Replaces a lifetime of 0, which means unlimited.
const LIFETIME_MAX: u32 = 365 * 86_400;

impl LwM2m {
    pub(super) async fn register(
        self: &std::sync::Arc<Self>,
        request: &Message,
        link: &Link,
        entity: Option<Entity>,
    ) -> Result<Answer, String> {
        let mut registration = Registration::default();
        if let Err(error) = registration.update(&request.texts(option::URI_QUERY), &request.payload) {
            return Ok(self.refuse(&registration.endpoint, link, Code::BAD_REQUEST, &error.to_string()));
        }
        let path = match self.device_of(&short_name(&registration.endpoint), entity) {
            Ok(path) => path,
            Err(why) => return Ok(self.refuse(&registration.endpoint, link, Code::FORBIDDEN, why)),
        };
        if self.permits.available_permits() == 0 || self.writer.is_full() {
            self.metrics.sessions.full.inc();
            return Err("too many concurrent device sessions".to_owned());
        }
        if !self.store_registration(&path, &registration, link).await? {
            if path.segments().len() > 2 {
                return Ok(self.refuse(
                    &registration.endpoint,
                    link,
                    Code::FORBIDDEN,
                    "the device's attachedDevice does not exist",
                ));
            }
            self.create_scl(&path).await?;
            self.store_registration(&path, &registration, link).await?;
        }
        info!(device = %path, endpoint = registration.endpoint, source = %link.address(), "LwM2M device registered");
        self.metrics.lwm2m.registered.inc();
        self.metrics.strangers.remove(&stranger(&registration.endpoint), link.address());
        let mut response = Message::new(Code::CREATED);
        response.add(option::LOCATION_PATH, "rd");
        response.add(option::LOCATION_PATH, short_name(path.name().unwrap_or_default()));
        let device = self.record_contact(path, link, registration);
        device.contact.lock().needs = PendingWork::ALL;
        Ok(self.then_session(response, device))
    }

    pub(super) async fn update(
        self: &std::sync::Arc<Self>,
        id: &str,
        request: &Message,
        link: &Link,
        entity: Option<Entity>,
    ) -> Result<Answer, String> {
        let Ok(path) = self.device_of(id, entity) else { return Ok(not_registered()) };
        let Some(mut registration) = self.stored_registration(&path).await? else {
            return Ok(not_registered());
        };
        if let Err(error) = registration.update(&request.texts(option::URI_QUERY), &request.payload) {
            return Ok(self.refuse(&registration.endpoint, link, Code::BAD_REQUEST, &error.to_string()));
        }
        if !self.store_registration(&path, &registration, link).await? {
            return Ok(not_registered());
        }
        self.metrics.lwm2m.updated.inc();
        Ok(self.then_session(Message::new(Code::CHANGED), self.record_contact(path, link, registration)))
    }

    pub(super) async fn deregister(
        &self,
        id: &str,
        link: &Link,
        entity: Option<Entity>,
    ) -> Result<Answer, String> {
        let Ok(path) = self.device_of(id, entity) else { return Ok(not_registered()) };
        let response = self.tree().send_request(Method::Delete, &resource(&path), Body::None).await?;
        if response.status == StatusCode::NotFound {
            return Ok(not_registered());
        }
        check_status(&response)?;
        info!(device = %path, source = %link.address(), "LwM2M device deregistered");
        self.metrics.lwm2m.deregistered.inc();
        self.guard.presence().contact(&path, Protocol::Lwm2m, Duration::ZERO);
        self.memory.lock().devices.pop(&path);
        Ok(Message::new(Code::DELETED).into())
    }

    /// Returns the scl or attachedDevice that a key or address authenticated. In open mode, falls back to the scl with
    /// this name.
    pub(super) fn device_of(&self, name: &str, entity: Option<Entity>) -> Result<Path, &'static str> {
        match entity {
            Some(entity) => self
                .scl
                .local_path(&entity.0)
                .filter(is_device)
                .ok_or("the device's key does not belong to an scl"),
            None if !self.is_open => Err("the device has no key, and its address is not in [[coap.plain]]"),
            None if name.is_empty() || short_name(name) != name => {
                Err("ep: a device without a key needs an endpoint name")
            }
            None => Ok(Path::scl_base().child("scls").child(name)),
        }
    }

    /// Rejects a device with an error response, and adds it to the list of rejected devices.
    pub(crate) fn refuse(&self, endpoint: &str, link: &Link, code: Code, why: &str) -> Answer {
        self.metrics.lwm2m.refused.inc();
        self.metrics.strangers.add(&stranger(endpoint), endpoint, link.address(), &format!("LwM2M: {why}"));
        Message::diagnostic(code, why).into()
    }

    pub(super) async fn stored_registration(&self, device: &Path) -> Result<Option<Registration>, String> {
        let response = self.tree().send_request(Method::Retrieve, &resource(device), Body::None).await?;
        match &response.body {
            Body::Representation(stored) => Ok(Some(Registration::of_parameters(|name| {
                stored
                    .elements()
                    .iter()
                    .find(|element| element.name == name)
                    .map_or("", |element| &element.text)
            }))),
            _ if response.status == StatusCode::NotFound => Ok(None),
            _ => check_status(&response).map(|()| None),
        }
    }

    /// Stores a registration with the current contact details. It has no accessRightID, so it inherits that of the
    /// device. Returns false if the device is not in the tree.
    pub(super) async fn store_registration(
        &self,
        device: &Path,
        registration: &Registration,
        link: &Link,
    ) -> Result<bool, String> {
        let tree = self.tree();
        let now = clock::now_ms();
        let contact = [("address", link.address().to_string()), ("lastContact", Timestamp(now).to_string())];
        let element = |(name, text): (&str, String)| Element {
            namespace: NAMESPACE.to_owned(),
            name: name.to_owned(),
            text,
            ..Element::default()
        };
        let children = registration.parameters().into_iter().chain(contact).map(element).collect();
        let expires = Timestamp(now.saturating_add_unsigned(1_000 * valid_for(registration).as_secs()));
        let mut object = Representation::new(ResourceType::MgmtObj);
        object.set("expirationTime", Value::Datetime(expires));
        object.set(PARAMETERS, Value::Any(Element { children, ..Element::default() }));
        let update = tree
            .send_request(Method::Update, &resource(device), Body::Representation(object.clone()))
            .await?;
        if update.status != StatusCode::NotFound {
            return check_status(&update).map(|()| true);
        }
        if !matches!(
            tree.send_request(Method::Retrieve, device, Body::None).await?.body,
            Body::Representation(_)
        ) {
            return Ok(false);
        }
        for (name, text) in [("id", NAME), ("moID", NAMESPACE), ("originalMO", "/rd")] {
            object.set(name, Value::Text(text.to_owned()));
        }
        check_status(
            &tree
                .send_request(Method::Create, &device.child("mgmtObjs"), Body::Representation(object))
                .await?,
        )
        .map(|()| true)
    }

    async fn create_scl(&self, path: &Path) -> Result<(), String> {
        let id = path.name().unwrap_or_default();
        let mut scl = Representation::new(ResourceType::Scl);
        // The link and protocol type are placeholders: the device hosts no resources, and ETSI M2M does not define
        // LwM2M.
        let link = format!("http://{}.invalid/m2m", hash(id));
        for (name, text) in
            [("sclId", id), ("link", &link), ("mgmtProtocolType", "OMA_DM"), ("sclType", "GSCL")]
        {
            scl.set(name, Value::Text(text.to_owned()));
        }
        let response = self
            .tree()
            .send_request(Method::Create, &Path::scl_base().child("scls"), Body::Representation(scl))
            .await?;
        if response.status == StatusCode::Conflict { Ok(()) } else { check_status(&response) }
    }
}

/// Returns the time for which a registration lasts without an update.
pub(super) fn valid_for(registration: &Registration) -> Duration {
    let lifetime =
        if registration.lifetime == 0 { LIFETIME_MAX } else { registration.lifetime.min(LIFETIME_MAX) };
    Duration::from_secs(u64::from(lifetime) + GRACE_SECONDS)
}

/// Returns a name that is valid both for an scl and as a registration id: the text itself if possible, or else a hash.
pub(super) fn short_name(text: &str) -> String {
    let is_plain = text.len() <= ID_CHARACTERS_MAX
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._:".contains(c))
        && !banyan_model::holds::is_reserved(ResourceType::Scls, text);
    if is_plain || text.is_empty() { text.to_owned() } else { format!("lwm2m-{}", hash(text)) }
}

fn hash(text: &str) -> String {
    HEXLOWER.encode(&entity_tag(text.as_bytes()))
}

fn resource(device: &Path) -> Path {
    device.child("mgmtObjs").child(NAME)
}

fn stranger(endpoint: &str) -> DeviceId {
    DeviceId { serial_number: endpoint.to_owned(), ..DeviceId::default() }
}

fn not_registered() -> Answer {
    Message::diagnostic(Code::NOT_FOUND, "no such registration").into()
}
