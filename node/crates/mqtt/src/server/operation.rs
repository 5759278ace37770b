//! Builds the operation that stores a message, so that the same retention and queue limits apply to every publisher.

use super::{Cluster, content::Classification};
use crate::{
    protocol::QoS,
    topics::{ClientTopics, Destination},
};
use banyan_proto::v1;
use bytes::Bytes;
use prost::Message as _;

impl Cluster {
    /// Returns the operation that stores a message that is not retained. The destination completes the envelope.
    pub(super) fn publish_operation(
        &self,
        (topics, destination): (&ClientTopics, Destination),
        envelope: v1::MqttEnvelope,
        payload: Bytes,
        content: Classification,
    ) -> Box<v1::MqttPublish> {
        let Destination { address, entity, may_create, full_topic, retention, import_options } = destination;
        let creation = v1::MqttCreation {
            instances_max: retention.instances_max,
            age_seconds_max: retention.age_seconds_max,
            bytes_max: retention.bytes_max,
            member: topics.member(),
            is_partition: topics.is_partition(&entity),
            ..self.creation
        };
        Box::new(v1::MqttPublish {
            address,
            entity: entity.0,
            payload,
            content_type: content.content_type,
            readings_type: content.readings_type,
            span: content.span.map(Into::into),
            queue: self.queue.filter(|_| envelope.qos > QoS::AtMostOnce as u32),
            envelope: v1::MqttEnvelope { full_topic, ..envelope }.encode_to_vec().into(),
            import_options,
            creation: may_create.then_some(creation),
            ..Default::default()
        })
    }
}
