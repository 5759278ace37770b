//! A stored message on its way to subscribers, and the subscriptions that select it.

use crate::{
    protocol::{QoS, Subscription},
    topics::Filter,
};
use banyan_broker::{Position, Slots, address};
use banyan_model::{Entity, path::Slot};
use banyan_net::Share;
use banyan_proto::v1;
use bytes::Bytes;
use prost::Message as _;
use std::{
    num::NonZeroU32,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

/// Size up to which a payload is copied, so that it does not keep a whole frame in memory.
const COPIED_BYTES_MAX: usize = 16 << 10;

/// A message. All its subscribers at this edge share it.
pub(super) struct Message {
    pub(super) instance: v1::InstanceRef,
    /// The slots of the shard that has sent it.
    pub(super) slots: Slots,
    pub(super) payload: Bytes,
    pub(super) is_retained: bool,
    pub(super) envelope: v1::MqttEnvelope,
    /// Set only for a value that another protocol has stored.
    pub(super) content_type: Option<String>,
    /// When the message arrived at this edge, and its age at that time.
    pub(super) age: (Instant, Duration),
    share: OnceLock<Share>,
}

impl Message {
    pub(super) fn new(message: v1::TopicMessage, slots: Slots) -> Arc<Message> {
        let v1::TopicMessage {
            address,
            sequence,
            order,
            payload,
            is_retained,
            envelope,
            content_type,
            age_ms,
        } = message;
        // Other protocols acknowledge a value once it is stored, so it can be delivered with any QoS.
        let without_envelope =
            || v1::MqttEnvelope { qos: QoS::ExactlyOnce as u32, ..v1::MqttEnvelope::default() };
        let envelope = envelope.and_then(|bytes| {
            let envelope = v1::MqttEnvelope::decode(&bytes[..]);
            envelope
                .inspect_err(|error| tracing::warn!(%error, "MQTT envelope is malformed; omitting it"))
                .ok()
        });
        Arc::new(Message {
            instance: v1::InstanceRef { address, sequence, order },
            slots,
            payload: if payload.len() <= COPIED_BYTES_MAX {
                Bytes::copy_from_slice(&payload)
            } else {
                payload
            },
            is_retained,
            envelope: envelope.unwrap_or_else(without_envelope),
            content_type,
            age: (Instant::now(), Duration::from_millis(age_ms)),
            share: OnceLock::new(),
        })
    }

    /// Returns a copy for one subscriber, with another payload.
    pub(super) fn with_payload(&self, payload: Bytes) -> Arc<Message> {
        Arc::new(Message {
            instance: self.instance.clone(),
            payload,
            envelope: self.envelope.clone(),
            content_type: self.content_type.clone(),
            share: OnceLock::new(),
            ..*self
        })
    }

    /// Returns the slot of the message's container.
    pub(super) fn slot(&self) -> Slot {
        address::slot(&self.instance.address).unwrap_or(self.slots.first)
    }

    /// Returns the topic under which a filter delivers the message, or `None` if it does not match.
    pub(super) fn topic(&self, filter: &Filter) -> Option<Arc<str>> {
        filter.topic(&self.instance.address, self.envelope.full_topic.as_deref()).map(Arc::from)
    }

    /// Returns the remaining Message Expiry Interval if the message has one, and whether it has expired.
    pub(super) fn expiry(&self) -> (Option<u32>, bool) {
        let Some(interval) = self.envelope.expiry_seconds else { return (None, false) };
        let age = u32::try_from((self.age.0.elapsed() + self.age.1).as_secs()).unwrap_or(u32::MAX);
        (Some(interval.saturating_sub(age)), age >= interval.max(1))
    }

    /// Charges the message to a subscriber in whose inbox it waits, unless another subscriber already pays for it. Returns
    /// false if the subscriber has no memory for it.
    pub(super) fn charge(&self, reserve: impl FnOnce(usize) -> Option<Share>) -> bool {
        let reserve = || reserve(self.bytes()).map(|share| self.share.get_or_init(|| share));
        self.share.get().or_else(reserve).is_some()
    }

    /// Returns the approximate size in memory.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Message>()
            + self.instance.address.len()
            + self.payload.len()
            + self.envelope.properties.len()
    }
}

/// A subscription of a client.
#[derive(Clone)]
pub(super) struct ActiveSubscription {
    pub(super) options: Subscription,
    pub(super) filter: Arc<Filter>,
    /// The client's value of [`v1::MqttEnvelope::sender`].
    pub(super) sender: u64,
    /// Only later messages belong to the subscription. `None` until the nodes have confirmed it.
    pub(super) since: Option<Position>,
}

impl ActiveSubscription {
    /// Returns the delivery of a new message, unless the client has published it and has chosen No Local.
    pub(super) fn delivery(&self, message: &Arc<Message>, topic: &Arc<str>) -> Option<Delivery> {
        let is_own = self.options.leaves_out_own && message.envelope.sender == self.sender;
        (!is_own).then(|| self.retained_delivery(message, topic)).map(|delivery| Delivery {
            is_retained: message.is_retained && self.options.keeps_retain_flag,
            ..delivery
        })
    }

    /// Returns the delivery of a retained message to a new subscription.
    pub(super) fn retained_delivery(&self, message: &Arc<Message>, topic: &Arc<str>) -> Delivery {
        Delivery {
            message: Arc::clone(message),
            topic: Arc::clone(topic),
            filter: Some(Arc::clone(&self.filter)),
            qos: self.options.qos.min(QoS::from_number(message.envelope.qos)),
            is_retained: true,
            subscription_ids: self.options.identifier.into_iter().collect(),
            shared: None,
        }
    }
}

/// Returns the subtrees in which a filter can match, in ascending order; `None` stands for all of them.
pub(super) fn scopes(filter: &Filter) -> Vec<Option<Slot>> {
    let mut scopes: Vec<_> = filter.patterns().iter().map(|(_, pattern)| address::slot(pattern)).collect();
    scopes.sort_unstable();
    scopes.dedup();
    if scopes.first() == Some(&None) { vec![None] } else { scopes }
}

/// Returns the slots of a scope.
pub(super) fn slots_of(scope: Option<Slot>) -> Slots {
    scope.map_or(Slots::ALL, Slots::only)
}

/// Returns the selectors of a filter that can match in these slots.
pub(super) fn selectors(filter: &Filter, slots: Slots) -> impl Iterator<Item = v1::TopicSelector> {
    let patterns = filter.patterns().iter();
    let here =
        patterns.filter(move |(_, pattern)| address::slot(pattern).is_none_or(|slot| slots.contains(slot)));
    here.map(|(entity, pattern)| v1::TopicSelector {
        pattern: pattern.clone(),
        entity: entity.0.clone(),
        after: None,
    })
}

/// A message for one client.
pub(super) struct Delivery {
    pub(super) message: Arc<Message>,
    pub(super) topic: Arc<str>,
    /// A filter that matches. `None` for a message that is resent, or that is not stored.
    pub(super) filter: Option<Arc<Filter>>,
    pub(super) qos: QoS,
    pub(super) is_retained: bool,
    pub(super) subscription_ids: Vec<NonZeroU32>,
    pub(super) shared: Option<SharedTicket>,
}

/// Identifies a message of a shared subscription in its acknowledgement.
#[derive(Clone, Copy)]
pub(super) struct SharedTicket {
    pub(super) attachment: u64,
    pub(super) ack: v1::FeedAck,
}

impl Delivery {
    /// Adds a delivery to those of the same message and client. Overlapping subscriptions get one copy of a topic, with
    /// the highest QoS and all identifiers (MQTT 5, 3.3.4).
    pub(super) fn add_to(self, deliveries: &mut Vec<Delivery>) {
        let Some(known) = deliveries.iter_mut().find(|known| known.topic == self.topic) else {
            return deliveries.push(self);
        };
        known.qos = known.qos.max(self.qos);
        known.is_retained |= self.is_retained;
        known.subscription_ids.extend(self.subscription_ids);
    }

    /// Returns the entity that reads the message for the client.
    pub(super) fn entity(&self) -> Option<&Entity> {
        let mut patterns = self.filter.as_ref()?.patterns().iter();
        let matching =
            patterns.find(|(_, pattern)| address::matches(pattern, &self.message.instance.address));
        matching.map(|(entity, _)| entity)
    }
}
