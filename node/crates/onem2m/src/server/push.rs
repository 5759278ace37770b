//! Sends notifications over the MQTT and WebSocket connections at this edge (docs/decisions/0104).
//!
//! A notification is delivered once a receiver has responded or has sent PUBACK.

use super::{Cse, connections, head, mqtt, notify::Notification, primitive::REQUEST};
use banyan_codec::onem2m::{Serialization, verbatim};
use banyan_edge_core::{
    outbound::Delivery,
    topics::{Receipt, TopicMessage},
};
use banyan_model::{Entity, RequestPrimitive, StatusCode, onem2m::id};
use bytes::Bytes;
use futures_util::{StreamExt, stream::FuturesUnordered};
use http::StatusCode as HttpStatus;
use serde_json::json;
use tokio::{sync::mpsc::Sender, time::timeout_at};

/// A notification as a request primitive.
pub(super) struct Message {
    topic: String,
    request_id: String,
    pub(super) payload: Bytes,
}

impl Cse {
    /// Sends a notification to the MQTT receiver with this name. `contact` is as for [`Cse::deliver`]. Fails if the receiver
    /// has no connection at this edge.
    ///
    /// Applications make up these names, so a name proves nothing. The notification goes to the subscriber's own
    /// connections, and to those of the AE with this name if the subscriber may notify it.
    pub(super) async fn publish(
        &self,
        receiver: &str,
        wanted: Serialization,
        contact: RequestPrimitive,
        notification: &Notification,
    ) -> Result<Delivery, String> {
        let message = self.message(receiver, receiver, wanted, notification);
        let topic = &message.topic;
        let creator = contact.requesting_entity.clone();
        let subscriber = self.mqtt_entity(&creator);
        let mut listeners = self.connections.subscribers(&subscriber, topic);
        if let Some(named) = id::entity(&self.scl, &self.names, &mqtt::id_in(receiver))
            && self.mqtt_entity(&named) != subscriber
            && let Some(application) = self.scl.local_path(&named.0)
        {
            let of_named = self.connections.subscribers(&named, topic);
            let is_permitted =
                async { self.send(&application.into(), contact).await.status == StatusCode::Ok };
            if !of_named.is_empty() && is_permitted.await {
                listeners.extend(of_named);
            }
        }
        let delivery = if listeners.is_empty() {
            Err(format!("no MQTT client has subscribed to {topic}"))
        } else {
            Ok(self.push(&listeners, &message, notification).await)
        };
        if !delivery.as_ref().is_ok_and(|delivery| delivery.result.http_status != 0) {
            self.connections.miss(receiver, &creator);
        }
        delivery
    }

    /// Sends a notification over a connection of an AE; `None` if it has none at this edge. `over_mqtt` is set if its `poa` is an
    /// MQTT URL.
    pub(super) async fn push_to_application(
        &self,
        application: &Entity,
        over_mqtt: Option<Serialization>,
        notification: &Notification,
    ) -> Option<Delivery> {
        let receiver = id::originator(&self.scl, &application.0);
        let websocket = self.connections.websocket(application);
        // A WebSocket converts the message to its own serialization.
        let wanted = if websocket.is_some() { Serialization::Json } else { over_mqtt? };
        let message = self.message(&self.receiver_of(application), &receiver, wanted, notification);
        let listeners = match websocket {
            Some(websocket) => vec![websocket],
            None => self.connections.subscribers(&self.mqtt_entity(application), &message.topic),
        };
        if listeners.is_empty() {
            return None;
        }
        Some(self.push(&listeners, &message, notification).await)
    }

    /// Returns the name under which an AE receives notifications.
    pub(super) fn receiver_of(&self, application: &Entity) -> String {
        mqtt::level_of(&id::originator(&self.scl, &application.0))
    }

    /// Makes the nodes retry the notifications that wait for a receiver, which has connected.
    pub(super) fn resume_notifications(&self, receiver: &str) {
        for subscriber in self.connections.take_missed(receiver) {
            self.forwarder.unreached.report_request(&subscriber);
        }
    }

    /// Returns true if an AE may be listening at this edge.
    pub(super) fn may_hold(&self, application: &Entity) -> bool {
        self.connections.has(application) || self.connections.has(&self.mqtt_entity(application))
    }

    /// Returns the entity that the MQTT connections of a client have. In open mode, all of them are the operator's.
    pub(super) fn mqtt_entity(&self, client: &Entity) -> Entity {
        if self.demands_proof { client.clone() } else { Entity(self.scl.base.clone()) }
    }

    pub(super) fn message(
        &self,
        receiver: &str,
        to: &str,
        wanted: Serialization,
        notification: &Notification,
    ) -> Message {
        let request_id = head::notification_id(&self.names);
        let mut primitive = notification.primitive(to, &request_id);
        if let Some(category) = notification.category {
            primitive["ec"] = json!(category);
        }
        if wanted == Serialization::HexCbor {
            // nCube Thyme crashes on a request without this member.
            primitive = json!({ "m2m:rqp": primitive });
        }
        let (serialization, payload) = wanted.from_json(verbatim::to_text(&primitive), REQUEST);
        Message { topic: self.notification_topic(receiver, serialization), request_id, payload }
    }

    async fn push(
        &self,
        listeners: &[Sender<TopicMessage>],
        message: &Message,
        notification: &Notification,
    ) -> Delivery {
        let mut responses = self.connections.await_responses(&message.request_id);
        let mut receipts: FuturesUnordered<_> = listeners
            .iter()
            .map(|listener| connections::send(listener, &message.topic, &message.payload))
            .collect();
        let outcome = async {
            let mut is_sent = false;
            loop {
                tokio::select! {
                    Some(code) = responses.codes.recv() => return Ok(code),
                    receipt = receipts.next(), if !receipts.is_empty() => match receipt.flatten() {
                        Some(Receipt::Acknowledged) if !notification.needs_response => return Ok(2_000),
                        Some(Receipt::Sent) if notification.may_be_ignored() => return Ok(2_000),
                        Some(_) => is_sent = true,
                        None if is_sent || !receipts.is_empty() => {}
                        None => return Err("the connection has closed, or does not accept the message"),
                    },
                }
            }
        };
        let unconfirmed =
            "the receiver sent neither a response nor a PUBACK; respond, or subscribe with QoS 1";
        match timeout_at(notification.deadline, outcome).await.unwrap_or(Err(unconfirmed)) {
            Ok(code) => Delivery::answered(notification.job, http_status(code)),
            Err(why) => notification.unconfirmed_here(why),
        }
    }
}

/// Returns the HTTP status that has the same effect on a delivery as a response status code.
fn http_status(code: u16) -> HttpStatus {
    match code {
        1_000..3_000 => HttpStatus::OK,
        4_008 => HttpStatus::GATEWAY_TIMEOUT,
        4_000..5_000 => HttpStatus::BAD_REQUEST,
        _ => HttpStatus::INTERNAL_SERVER_ERROR,
    }
}
