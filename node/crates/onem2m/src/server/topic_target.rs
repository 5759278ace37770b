//! Notification targets whose URL names an MQTT topic, as in TS-0010 6.6 (docs/decisions/0104).
//!
//! The notification is an ordinary message of the subscriber, so the broker's permissions and retention apply to it. It is
//! delivered once the broker has stored it.

use super::{
    Call, Cse,
    answer::{Code, OneM2mResponse},
    head::NOTIFICATION,
    mqtt,
    notify::Notification,
    serialization,
};
use banyan_codec::onem2m::Serialization;
use banyan_edge_core::{outbound::Delivery, topics::TopicBroker};
use banyan_model::{
    Body, Representation, RequestPrimitive, ResourceType, StatusCode, Value,
    onem2m::{
        event::{Event, EventResource, MQTT_TARGET},
        extra, id,
    },
    onem2m_request::Purpose,
};
use banyan_net::percent;
use bytes::Bytes;
use http::StatusCode as HttpStatus;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, timeout_at};

/// Precedes the encoded topic in a resolved target. The name of a receiver has no slash.
const TOPIC: &str = "topic/";
/// Maximum time for which a stored notification waits for a client that listens under the receiver's name.
const RECEIVER_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the topic of a resolved target; `None` for any other target.
pub(super) fn topic_of(target: &str) -> Option<String> {
    let encoded = serialization::split_target(target).0.strip_prefix(MQTT_TARGET)?.strip_prefix(TOPIC)?;
    percent::decode(encoded, false)
}

impl Call {
    /// Resolves an `mqtt:` URL whose path is a topic; `None` if the path is the name of a receiver. One level is such a name
    /// unless `onem2m.single_level_topics` is set. Even then it is one if it is the ID of an AE, or if the client follows the
    /// convention of Mobius, which includes the parameter `ct`.
    pub(super) async fn topic_target(
        &self,
        attribute: &str,
        url: &str,
        has_ct: bool,
    ) -> Result<Option<String>, OneM2mResponse> {
        let cse = &self.cse;
        let path = url.splitn(4, '/').nth(3).filter(|path| !path.contains(['?', '#'])).unwrap_or_default();
        let topic = percent::decode(path, false).unwrap_or_else(|| path.to_owned());
        if topic.trim_matches('/').is_empty() || mqtt::is_binding_topic(&topic) || !cse.has_topics_and_sizes()
        {
            return Ok(None);
        }
        let is_name = mqtt::is_receiver(topic.trim_matches('/'));
        if is_name
            && (!cse.has_single_level_topics
                || self.parameters.is_old
                || has_ct
                || path != topic.trim_matches('/')
                || self.names_application(path).await?)
        {
            return Ok(None);
        }
        let checked =
            cse.broker().map(|broker| broker.check(&cse.mqtt_entity(&self.originator.entity), &topic));
        match checked {
            Some(Err(_)) if is_name || self.parameters.is_old => Ok(None),
            Some(Err(error)) => {
                let code = if error.status == StatusCode::PermissionDenied {
                    Code::NO_PRIVILEGE
                } else {
                    Code::BAD_REQUEST
                };
                Err(OneM2mResponse::refusal(
                    code,
                    format!("{attribute}: cannot publish to {topic}: {}", error.info),
                ))
            }
            _ => Ok(Some(format!("{MQTT_TARGET}{TOPIC}{}", percent::encode(&topic)))),
        }
    }

    /// Returns true if a topic level is the ID of the originator, or of a resource that the originator can see.
    async fn names_application(&self, level: &str) -> Result<bool, OneM2mResponse> {
        let Cse { scl, names, .. } = &*self.cse;
        if level == mqtt::level_of(&self.originator.id) {
            return Ok(true);
        }
        let named = id::entity(scl, names, &mqtt::id_in(level)).and_then(|named| scl.local_path(&named.0));
        let Some(named) = named else { return Ok(false) };
        match self.locate(&named.into()).await {
            Err(error) if error.code == Code::NOT_FOUND => Ok(false),
            location => location.map(|_| true),
        }
    }
}

impl Cse {
    /// Publishes a notification on a topic. `contact` is as for [`Cse::deliver`]. A topic of one level may also be the name of a
    /// receiver, which gets the notification if it is connected.
    pub(super) async fn notify_topic(
        &self,
        topic: &str,
        wanted: Serialization,
        contact: RequestPrimitive,
        notification: &Notification,
    ) -> Delivery {
        if notification.needs_response {
            return self.notify_receiver(topic, wanted, contact, notification).await;
        }
        let Some(broker) = self.broker() else {
            return notification.elsewhere("the edge has no MQTT listener".to_owned());
        };
        // In hexadecimal text, `without_published_notifications` would not find the request identifier.
        let of_message = if wanted == Serialization::HexCbor { Serialization::Cbor } else { wanted };
        let payload = self.message(topic, topic, of_message, notification).payload;
        let stored = broker.publish(&self.mqtt_entity(&contact.requesting_entity), topic, payload);
        let why = match timeout_at(notification.deadline, stored).await {
            Ok(Ok(())) => {
                if mqtt::is_receiver(topic) {
                    let deadline = Instant::now() + RECEIVER_TIMEOUT;
                    let unqueued =
                        Notification { job: 0, is_for_holder: false, deadline, ..notification.clone() };
                    self.notify_receiver(topic, wanted, contact, &unqueued).await;
                }
                return Delivery::answered(notification.job, HttpStatus::OK);
            }
            Ok(Err(error)) if error.status == StatusCode::PermissionDenied => {
                return Delivery::answered(notification.job, HttpStatus::FORBIDDEN);
            }
            Ok(Err(error)) => error.info,
            Err(_) => "the broker has not stored the message in time".to_owned(),
        };
        Delivery::failed(notification.job, format!("cannot publish to {topic}: {why}"), "unanswered")
    }

    /// Removes the events about instances in which the broker has stored a notification of this CSE. Publishing such an event
    /// could cause the next one, without end.
    pub(super) async fn without_published_notifications(
        &self,
        events: Vec<Event>,
    ) -> Result<Vec<Event>, String> {
        let marker = [self.names.id.as_str(), NOTIFICATION].concat();
        let mut others = Vec::with_capacity(events.len());
        for event in events {
            let content = self.content_of(&event).await?;
            if !content.windows(marker.len()).any(|window| window == marker.as_bytes()) {
                others.push(event);
            }
        }
        Ok(others)
    }

    /// Returns the content of an event's instance, which the event lacks with `nct` 3. If the instance no longer exists, the latest
    /// one of its container takes its place.
    async fn content_of(&self, event: &Event) -> Result<Bytes, String> {
        let content = |view: &Representation| match view.get("content") {
            Some(Value::Content(content)) => Some(content.bytes.clone()),
            _ => None,
        };
        let EventResource::View(view) = &event.resource else { return Ok(Bytes::new()) };
        let path = view.text(extra::ADDRESS).and_then(|address| self.scl.local_path(address));
        let is_missing = view.resource_type == ResourceType::ContentInstance && content(view).is_none();
        let Some(path) = path.filter(|_| is_missing) else { return Ok(content(view).unwrap_or_default()) };
        let latest = path.parent().unwrap_or_default().child("latest");
        for instance in [path, latest] {
            let response = self.send(&instance.into(), self.question(Purpose::Operation)).await;
            match (&response.body, response.status) {
                (Body::Representation(view), _) => return Ok(content(view).unwrap_or_default()),
                // A container with `disr` rejects the read.
                (_, StatusCode::NotFound | StatusCode::MethodNotAllowed) => {}
                _ => return Err(response.info),
            }
        }
        Ok(Bytes::new())
    }

    fn broker(&self) -> Option<Arc<dyn TopicBroker>> {
        self.broker.get()?.upgrade()
    }
}
