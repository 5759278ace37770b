//! Register, Update and De-register (LwM2M 1.2 Core 6.2), and the expiry of registrations.

use super::{
    Dropped, LwM2m,
    device::Device,
    identity::{Clue, rejected_id, scl_of},
    record::{ATTEMPTS_MAX, CONTENDED, Record},
};
use banyan_coap::protocol::{Answer, Code, Link, Message, option};
use banyan_edge_core::presence::Cause;
use banyan_management::lwm2m::Registration;
use banyan_model::{Entity, Path};
use banyan_program::clock;
use banyan_registry::Protocol;
use data_encoding::BASE64URL_NOPAD;
use futures_util::{StreamExt, stream};
use std::{sync::Arc, time::Duration};
use tracing::{info, warn};
use xxhash_rust::xxh3::xxh3_64_with_seed;

const VERSIONS: [&str; 3] = ["1.0", "1.1", "1.2"];
const EXPIRE_EVERY: Duration = Duration::from_secs(10);
/// Maximum number of registrations that are expired concurrently.
const EXPIRIES_MAX: usize = 16;

impl LwM2m {
    pub(super) async fn register(
        self: &Arc<Self>,
        request: &Message,
        link: &Link,
        entity: Option<Entity>,
    ) -> Result<Answer, Dropped> {
        let received_ms = clock::now_ms();
        let mut registration = Registration::default();
        let query = request.texts(option::URI_QUERY);
        let parsed = registration.update(&query, &request.payload);
        let endpoint = &registration.endpoint;
        if let Err(error) = parsed {
            return Ok(self.refuse(endpoint, link, Code::BAD_REQUEST, &error.to_string()));
        }
        if !is_supported(&registration.version) {
            return Ok(self.refuse(
                endpoint,
                link,
                Code::PRECONDITION_FAILED,
                "lwm2m: expected version 1.0, 1.1 or 1.2",
            ));
        }
        if request.payload.is_empty() && query.iter().any(|parameter| parameter.starts_with("pid=")) {
            return Ok(Message::diagnostic(Code::new(4, 9), "pid: unknown profile; list the objects").into());
        }
        if self.permits.available_permits() == 0 || self.writer.is_full() {
            self.metrics.sessions.full.inc();
            return Err("too many concurrent device sessions".to_owned().into());
        }
        let path = match self.named_device(endpoint, link, entity.as_ref()).await? {
            Ok(path) => path,
            Err(why) => return Ok(self.refuse(endpoint, link, Code::FORBIDDEN, why)),
        };
        for _ in 0..ATTEMPTS_MAX {
            let mut record = self.load_record(&path).await?.unwrap_or_default();
            // The device may have given up on this Register and sent another. A time in the future is from a clock that is ahead.
            let is_overtaken = record.registered_ms > received_ms && record.registered_ms <= clock::now_ms();
            if is_overtaken && record.id != location(record.tag, request) {
                return Err("a later Register of the device is already stored".to_owned().into());
            }
            record.set_registration(registration.clone());
            record.generation = record.revision;
            Arc::make_mut(&mut record.setup).restart();
            record.address = None;
            record.registered_ms = received_ms;
            record.contact_ms = clock::now_ms();
            self.adopt(&mut record, link, entity.is_none());
            record.id = location(record.tag, request);
            if !self.save_record(&path, &mut record).await? {
                continue;
            }
            info!(device = %path, endpoint, source = %link.address(), "LwM2M device registered");
            self.metrics.lwm2m.registered.inc();
            self.guard.presence().record(&path, Cause::Connected, "LwM2M registration", Some(link.address()));
            self.metrics.strangers.remove(&rejected_id(endpoint), link.address());
            let mut response = Message::new(Code::CREATED);
            response.add(option::LOCATION_PATH, "rd");
            response.add(option::LOCATION_PATH, record.id.to_string());
            let device = self.record_contact(path, link, record).await?;
            return Ok(self.then_session(response, device));
        }
        Err(CONTENDED.to_owned().into())
    }

    pub(super) async fn update(
        self: &Arc<Self>,
        id: &str,
        request: &Message,
        link: &Link,
        entity: Option<Entity>,
    ) -> Result<Answer, Dropped> {
        for _ in 0..ATTEMPTS_MAX {
            let Some((path, stored)) = self.at_location(id, link, entity.as_ref()).await? else {
                return Ok(not_registered());
            };
            let mut record = stored.clone();
            let mut registration = record.whole_registration();
            if let Err(error) = registration.update(&request.texts(option::URI_QUERY), &request.payload) {
                return Ok(self.refuse(&registration.endpoint, link, Code::BAD_REQUEST, &error.to_string()));
            }
            record.set_registration(registration);
            self.adopt(&mut record, link, entity.is_none());
            let needs_write = record != stored || record.needs_extension();
            record.contact_ms = clock::now_ms();
            if needs_write && !Box::pin(self.save_record(&path, &mut record)).await? {
                continue;
            }
            self.metrics.lwm2m.updated.inc();
            let device = self.record_contact(path, link, record).await?;
            return Ok(self.then_session(Message::new(Code::CHANGED), device));
        }
        Err(CONTENDED.to_owned().into())
    }

    pub(super) async fn deregister(
        &self,
        id: &str,
        link: &Link,
        entity: Option<Entity>,
    ) -> Result<Answer, Dropped> {
        for _ in 0..ATTEMPTS_MAX {
            let Some((path, record)) = self.at_location(id, link, entity.as_ref()).await? else {
                return Ok(not_registered());
            };
            if self.delete_record(&path, &record).await? {
                info!(device = %path, source = %link.address(), "LwM2M device deregistered");
                self.metrics.lwm2m.deregistered.inc();
                self.guard.presence().record(&path, Cause::Disconnected, "", Some(link.address()));
                self.guard.presence().contact(&path, Protocol::Lwm2m, Duration::ZERO);
                let device = self.memory.lock().devices.pop(&path);
                device.inspect(|device| device.contact.lock().interrupt_session());
                return Ok(Message::new(Code::DELETED).into());
            }
        }
        Err(CONTENDED.to_owned().into())
    }

    /// Makes this edge responsible for a registration.
    fn adopt(&self, record: &mut Record, link: &Link, is_keyless: bool) {
        record.ensure_tag();
        record.is_keyless = is_keyless;
        // Behind a NAT, a device has a new port after every sleep. That is worth a write only if the port identifies it.
        if is_keyless || record.address.map(|address| address.ip()) != Some(link.address().ip()) {
            record.address = Some(link.address());
        }
        record.edge = self.edge;
    }

    /// Reads the sender's registration, if it has this location.
    async fn at_location(
        &self,
        id: &str,
        link: &Link,
        entity: Option<&Entity>,
    ) -> Result<Option<(Path, Record)>, Dropped> {
        let mut found = self.registered_device(link, entity, tag_in(id).map(Clue::Tag)).await?;
        // Release 0.3.0 stored no location, and used the name of the scl.
        if found.is_none() && entity.is_none() && self.is_open {
            let path = scl_of(id);
            if self.admits_keyless(&path).await? {
                found = Box::pin(self.load_record(&path)).await?.map(|record| (path, record));
            }
        }
        Ok(found.filter(|(_, record)| *record.id == *id || record.id.is_empty()))
    }

    /// Forgets the devices that have been silent for their lifetime, and ends their registrations.
    pub(super) async fn expire_registrations(self: Arc<Self>) {
        loop {
            tokio::time::sleep(EXPIRE_EVERY).await;
            let mut devices: Vec<_> =
                self.memory.lock().devices.iter().map(|(_, device)| Arc::clone(device)).collect();
            let now_ms = clock::now_ms();
            for device in &devices {
                let has_closed_session = {
                    let mut contact = device.contact.lock();
                    contact.sequences.forget_old(now_ms);
                    contact.has_closed_session()
                };
                if has_closed_session {
                    self.memory.lock().shrink(device);
                }
                tokio::task::consume_budget().await;
            }
            devices.retain(|device| is_silent(device) && self.memory.lock().devices.contains(&device.path));
            let server = &self;
            let expire = |device: Arc<Device>| async move {
                if let Err(why) = server.expire(&device).await {
                    warn!(device = %device.path, why, "failed to end an expired LwM2M registration; retrying");
                }
            };
            stream::iter(devices).for_each_concurrent(EXPIRIES_MAX, expire).await;
            let overdue: Vec<Path> = {
                let memory = self.memory.lock();
                let overdue = memory
                    .absent
                    .iter()
                    .filter(|(_, absence)| absence.last_heard.elapsed() > absence.valid_for);
                overdue.map(|(path, _)| path.clone()).collect()
            };
            let expire = |path: Path| async move {
                if let Err(why) = server.expire_absent(&path).await {
                    warn!(device = %path, why, "failed to end an expired LwM2M registration; retrying");
                }
            };
            stream::iter(overdue).for_each_concurrent(EXPIRIES_MAX, expire).await;
        }
    }

    async fn expire(&self, device: &Device) -> Result<(), String> {
        if let Some(record) = self.load_record(&device.path).await?.filter(|record| record.edge == self.edge)
        {
            // Another edge may have written a longer lifetime.
            let record = self.share(record);
            device.contact.lock().cache(&record);
            if !is_silent(device) || !self.end_registration(&device.path, &record).await? {
                return Ok(());
            }
        }
        if is_silent(device) {
            self.memory.lock().devices.pop(&device.path);
        }
        Ok(())
    }

    async fn expire_absent(&self, path: &Path) -> Result<(), String> {
        if let Some(record) = self.load_record(path).await?.filter(|record| record.edge == self.edge) {
            // The device may have returned, and another edge may have written a longer lifetime.
            let is_silent = self.memory.lock().absent.peek_mut(path).is_some_and(|absence| {
                absence.valid_for = record.valid_for();
                absence.last_heard.elapsed() > absence.valid_for
            });
            if !is_silent || !self.end_registration(path, &record).await? {
                return Ok(());
            }
        }
        self.memory.lock().absent.pop(path);
        Ok(())
    }

    /// Returns false if the registration has changed since it was read.
    async fn end_registration(&self, path: &Path, record: &Record) -> Result<bool, String> {
        let is_deleted = self.delete_record(path, record).await?;
        if is_deleted {
            info!(device = %path, "LwM2M registration expired");
            self.metrics.lwm2m.expired.inc();
            self.guard.presence().record(path, Cause::RegistrationExpired, "", None);
        }
        Ok(is_deleted)
    }
}

/// Returns the id of a new registration. It has 12 characters, because some builds of Wakaama misread longer ones.
fn location(tag: u64, register: &Message) -> Box<str> {
    // A retransmission gets the same id at every edge, so it does not matter which response arrives.
    let message = xxh3_64_with_seed(&register.token, register.id.into());
    BASE64URL_NOPAD.encode(&[&tag.to_be_bytes()[2..], &message.to_be_bytes()[..3]].concat()).into()
}

fn tag_in(location: &str) -> Option<u64> {
    let bytes = BASE64URL_NOPAD.decode(location.as_bytes()).ok()?;
    Some(u64::from_be_bytes(*bytes.first_chunk()?) >> 16)
}

fn is_silent(device: &Device) -> bool {
    let contact = device.contact.lock();
    !contact.is_in_session && contact.last_heard.elapsed() > contact.record.valid_for()
}

/// Some devices add the revision of the specification, as in 1.0.2.
fn is_supported(version: &str) -> bool {
    VERSIONS
        .iter()
        .filter_map(|known| version.strip_prefix(known))
        .any(|rest| rest.is_empty() || rest.starts_with('.'))
}

fn not_registered() -> Answer {
    Message::diagnostic(Code::NOT_FOUND, "no such registration").into()
}
