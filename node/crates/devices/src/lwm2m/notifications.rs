//! Notifications and Send requests (LwM2M 1.2 Core 6.4). A message is acknowledged only once all its values are stored.

use super::{
    Dropped, LwM2m,
    device::Device,
    firmware,
    identity::Clue,
    negotiation::read_request,
    record::{Observation, Origin, Record, split_token},
    requester::limits,
    values::{Rejection, has_own_time},
};
use banyan_coap::protocol::{Answer, Code, Kind, Link, LinkError, Message, option};
use banyan_edge_core::{guard::REMOVED, presence::Cause};
use banyan_management::lwm2m::{self, Format, ResourcePath};
use banyan_model::Entity;
use banyan_program::clock;
use std::sync::Arc;
use tracing::{debug, warn};
use xxhash_rust::xxh3::Xxh3;

/// Maximum length of the reason in a response or a log line.
const REASON_CHARACTERS_MAX: usize = 200;

impl LwM2m {
    /// Handles a notification. Returns true if it may be acknowledged.
    pub(crate) async fn notified(
        self: &Arc<Self>,
        notification: Message,
        link: &Link,
        entity: Option<Entity>,
    ) -> bool {
        let result = self.handle_notification(notification, link, entity.as_ref()).await;
        result.inspect_err(|dropped| dropped.log(link)).unwrap_or(false)
    }

    async fn handle_notification(
        self: &Arc<Self>,
        notification: Message,
        link: &Link,
        entity: Option<&Entity>,
    ) -> Result<bool, Dropped> {
        self.count_sender(link, entity)?;
        let Some((device, record)) = self.notifier(&notification, link, entity).await? else {
            // No Reset is sent, because some modems stop updating their registration after one.
            self.metrics.lwm2m.unknown.inc();
            debug!(source = %link.address(), "ignored a notification of an unregistered LwM2M device");
            return Ok(false);
        };
        self.record_notification(&device, link);
        let continues = notification.code.is_success() && notification.value(option::OBSERVE).is_some();
        let mut is_stored = false;
        if let Some(observation) = record.observation(&notification.token) {
            is_stored = !notification.code.is_success()
                || self.receive_notification(&device, &record, observation, &notification, link).await?;
            // The Reset stops the retransmissions, and also ends the observation.
            let needs_reset = !is_stored && notification.kind == Kind::Confirmable && !link.is_reliable();
            if needs_reset {
                link.reset(&notification);
            }
            let mut contact = device.contact.lock();
            if needs_reset || !continues {
                contact.renew(observation);
            } else {
                contact.has_tasks |= firmware::OBSERVED.contains(&observation.paths.as_str());
            }
        } else if continues || notification.kind == Kind::Confirmable {
            self.metrics.lwm2m.unknown.inc();
            debug!(device = %device.path, "rejected an LwM2M response with an unknown token");
            link.reset(&notification);
        }
        self.begin_session(device);
        Ok(is_stored)
    }

    /// Returns the sender of a notification. Reads its registration only if its link or the token is new to this edge.
    async fn notifier(
        &self,
        notification: &Message,
        link: &Link,
        entity: Option<&Entity>,
    ) -> Result<Option<(Arc<Device>, Arc<Record>)>, Dropped> {
        let clue = split_token(&notification.token).map(|(tag, _)| Clue::Tag(tag));
        if let Some(device) =
            self.cached_device(link, entity, clue).filter(|device| device.contact.lock().is_on(link))
        {
            let record = device.record();
            if record.observation(&notification.token).is_some() {
                let is_admitted = entity.is_some() || self.admits_keyless(&device.path).await?;
                return Ok(is_admitted.then_some((device, record)));
            }
        }
        Box::pin(async {
            let Some((path, record)) = self.registered_device(link, entity, clue).await? else {
                return Ok(None);
            };
            let is_observed = record.observation(&notification.token).is_some();
            let has_moved = record.is_keyless && record.address != Some(link.address());
            let device = self.record_contact(path, link, record).await?;
            // The notification shows that the observations have outlived the device's earlier DTLS session.
            device.contact.lock().needs.observations &= !is_observed;
            if has_moved {
                // Only the address identifies the device in its next Send request.
                let set_address = |record: &mut Record| {
                    record.address = Some(link.address());
                    record.contact_ms = clock::now_ms();
                    record.is_keyless
                };
                self.edit_record(&device, set_address).await?;
            }
            let record = device.record();
            Ok(Some((device, record)))
        })
        .await
    }

    /// Fetches the remaining blocks of a notification, and stores it. Returns false if its values are rejected.
    async fn receive_notification(
        &self,
        device: &Device,
        record: &Record,
        observation: &Observation,
        notification: &Message,
        link: &Link,
    ) -> Result<bool, String> {
        if notification.value(option::BLOCK2).is_none() {
            return Ok(self.store_message(device, Some(observation), notification, link).await?.is_ok());
        }
        let format = notification.number(option::CONTENT_FORMAT).and_then(Format::of);
        let request = read_request(&record.registration.root, &observation.paths(), format)
            .map_err(|fault| fault.text)?;
        let (patient_link, limits) = {
            let contact = device.contact.lock();
            (contact.traits.tune(link, &contact.profile), limits(&self.settings, &contact.profile))
        };
        match Box::pin(patient_link.download(&request, notification.clone(), limits)).await {
            Ok(whole) if whole.code.is_success() => {
                Ok(self.store_message(device, Some(observation), &whole, link).await?.is_ok())
            }
            Ok(error) => Err(format!("the device responded with {} to the request for a block", error.code)),
            Err(LinkError::Blocks(why)) => {
                self.report_rejection(device, link, why);
                Ok(false)
            }
            Err(error) => Err(format!("failed to fetch the blocks of a notification: {error}")),
        }
    }

    /// Handles a Send request, in which a device pushes values.
    pub(super) async fn handle_send(
        self: &Arc<Self>,
        request: &Message,
        link: &Link,
        entity: Option<Entity>,
    ) -> Result<Answer, Dropped> {
        let clue = Some(Clue::Address(link.address()));
        let Some((path, record)) = self.registered_device(link, entity.as_ref(), clue).await? else {
            if entity.is_none()
                && let Some(device) = self.cached_device(link, None, clue)
                && !self.admits_keyless(&device.path).await?
            {
                return Ok(Message::diagnostic(Code::FORBIDDEN, REMOVED).into());
            }
            let why = "the device is not registered; send Register or Update first";
            return Ok(Message::diagnostic(Code::BAD_REQUEST, why).into());
        };
        let device = self.record_contact(path, link, record).await?;
        let response = match self.store_message(&device, None, request, link).await? {
            Ok(()) => Message::new(Code::CHANGED),
            Err(why) => Message::diagnostic(Code::BAD_REQUEST, why),
        };
        Ok(self.then_session(response, device))
    }

    /// Stores the values of a Send request, of a notification or of the response to an Observe request. Valid values are
    /// stored even if others are rejected.
    pub(super) async fn store_message(
        &self,
        device: &Device,
        observation: Option<&Observation>,
        message: &Message,
        link: &Link,
    ) -> Result<Result<(), Rejection>, String> {
        if observation.is_some_and(|observation| observation.origin == Origin::Firmware) {
            return Ok(Ok(()));
        }
        let _turn = device.turn.acquire().await;
        let record = device.record();
        let resources = self.resources().await?;
        // The values of Send and of a composite observation may have any path.
        let path =
            observation.and_then(|observation| ResourcePath::parse(&observation.paths)).unwrap_or_default();
        let format = message.number(option::CONTENT_FORMAT);
        let mut decoded =
            match lwm2m::decode(format, &record.registration.root, &path, &message.payload, &resources) {
                Ok(decoded) => decoded,
                Err(error) => return Ok(Err(self.report_rejection(device, link, &error.to_string()))),
            };
        let is_confirmable = message.kind == Kind::Confirmable && !link.is_reliable();
        // The container itself recognizes repeated values with their own times.
        let needs_number = is_confirmable && !decoded.entries.iter().all(has_own_time);
        if let Some((observation, sequence)) =
            observation.zip(message.number(option::OBSERVE)).filter(|_| !link.is_reliable())
            && let Some(time_ms) =
                device.contact.lock().sequences.add(observation.number, sequence, clock::now_ms())
        {
            if message.kind == Kind::NonConfirmable
                && decoded.entries.iter().all(|entry| entry.time.is_none())
            {
                self.metrics.lwm2m.outdated.inc();
                return Ok(Ok(()));
            }
            decoded
                .entries
                .iter_mut()
                .for_each(|entry| entry.time = entry.time.or(Some(time_ms as f64 / 1e3)));
        }
        let number = needs_number.then(|| message_number(&record, message));
        decoded.rejected.extend(self.store_values(device, &resources, decoded.entries, number).await?);
        Ok(match &decoded.rejected[..] {
            [] => Ok(()),
            [why] => Err(self.report_rejection(device, link, why)),
            [why, others @ ..] => {
                Err(self.report_rejection(device, link, &format!("{why} (and {} more)", others.len())))
            }
        })
    }

    /// Tells the operator about values that cannot be stored, and returns the reason for the device.
    fn report_rejection(&self, device: &Device, link: &Link, why: &str) -> Rejection {
        let why: String = why.chars().filter(|c| !c.is_control()).take(REASON_CHARACTERS_MAX).collect();
        warn!(device = %device.path, why, "rejected an LwM2M value");
        self.metrics.lwm2m.invalid.inc();
        let detail = format!("value not stored: {why}");
        self.list_rejected(&device.record().endpoint, link, &detail);
        self.guard.presence().record(&device.path, Cause::InvalidMessage, &detail, Some(link.address()));
        why
    }
}

/// Returns a number that all transmissions of a message have, from any address and at any edge.
fn message_number(record: &Record, message: &Message) -> u64 {
    let mut hasher = Xxh3::new();
    // A device without a clock repeats its message ids after a restart, but registers first.
    hasher.update(&record.tag.to_be_bytes());
    hasher.update(&record.generation.to_be_bytes());
    hasher.update(&message.id.to_be_bytes());
    hasher.update(&message.token);
    hasher.update(&message.payload);
    hasher.digest()
}
