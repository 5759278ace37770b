//! Reads and publishes messages on the topics of a device, which are the containers of its resource.

use crate::{
    request::RequestRouter,
    subtree::{ShardError, ShardHandle},
};
use banyan_broker::address;
use banyan_model::{
    Body, Entity, Method, Path, Representation, RequestPrimitive, StatusCode, Timestamp, Value,
    primitive::FilterCriteria,
};
use banyan_proto::v1::{self, BrokerStatus, broker_operation};
use banyan_registry::history::is_application;
use bytes::Bytes;
use prost::Message;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const TIMEOUT: Duration = Duration::from_secs(5);
const SILENT: &str = "the device's resource did not respond";

pub(super) struct DeviceTopics<'a> {
    pub(super) router: &'a RequestRouter,
    pub(super) shard: &'a ShardHandle,
    /// The device's application or scl.
    pub(super) path: Path,
}

/// A message with the time at which it was stored.
pub(super) type StoredMessage = (Timestamp, Bytes);

impl DeviceTopics<'_> {
    /// An application acts for itself. The SCL acts for a managed device, so that the device's accessRight applies.
    fn entity(&self) -> String {
        let scl = self.shard.scl();
        if is_application(&self.path) { scl.address(&self.path) } else { scl.base.clone() }
    }

    /// Returns the newest message on a topic.
    pub(super) async fn latest(&self, topic: &str) -> Result<Option<StoredMessage>, ShardError> {
        let instance =
            self.retrieve(self.instances(topic).child("latest"), FilterCriteria::default()).await?;
        Ok(instance.as_ref().and_then(message))
    }

    /// Returns the messages on a topic after a time, the oldest first; none if they exceed the limits of a response.
    pub(super) async fn after(&self, topic: &str, time: Timestamp) -> Result<Vec<StoredMessage>, ShardError> {
        let filter = FilterCriteria { created_after: Some(time), ..FilterCriteria::default() };
        let collection = self.retrieve(self.instances(topic), filter).await?;
        let Some(Value::Struct(list)) =
            collection.as_ref().and_then(|all| all.get("contentInstanceCollection"))
        else {
            return Ok(Vec::new());
        };
        let of_value =
            |value: &Value| if let Value::Resource(instance) = value { message(instance) } else { None };
        Ok(list.all("contentInstance").filter_map(of_value).collect())
    }

    fn instances(&self, topic: &str) -> Path {
        self.path.child("containers").child(topic).child("contentInstances")
    }

    async fn retrieve(
        &self,
        target: Path,
        filter: FilterCriteria,
    ) -> Result<Option<Representation>, ShardError> {
        let request = RequestPrimitive::new(Method::Retrieve, target, Entity(self.entity()));
        let request = RequestPrimitive { filter: Ok(filter), ..request };
        let response = self.router.client().submit(request, Instant::now() + TIMEOUT).await;
        let response = response.ok().filter(|response| response.status != StatusCode::ServiceUnavailable);
        Ok(match response.ok_or(ShardError::busy(SILENT))?.body {
            Body::Representation(resource) => Some(resource),
            _ => None,
        })
    }

    /// Stores JSON documents as retained messages. A new container keeps `instances_max` of them. Returns false if one is rejected.
    pub(super) async fn publish(
        &self,
        topic: &str,
        documents: Vec<String>,
        instances_max: u64,
    ) -> Result<bool, ShardError> {
        let operation = |document: String| {
            broker_operation::Kind::Publish(Box::new(v1::MqttPublish {
                address: address::join(self.path.segments().iter().map(String::as_str).chain([topic])),
                entity: self.entity(),
                payload: document.into(),
                content_type: "application/json".to_owned(),
                is_retained: true,
                envelope: v1::MqttEnvelope { qos: 1, ..v1::MqttEnvelope::default() }.encode_to_vec().into(),
                creation: Some(v1::MqttCreation {
                    instances_max,
                    with_application: is_application(&self.path),
                    ..Default::default()
                }),
                ..v1::MqttPublish::default()
            }))
        };
        let operations = documents.into_iter().map(operation).collect();
        let written =
            timeout(TIMEOUT, self.router.client().write_batch(&self.path, operations, |_| ())).await;
        let results = written.ok().and_then(Result::ok).ok_or(ShardError::busy(SILENT))?;
        let rejected = results.iter().find(|result| result.status() != BrokerStatus::Done);
        if let Some(result) = rejected {
            tracing::warn!(device = %self.path, topic, reason = result.reason, "failed to publish on a device's topic");
        }
        Ok(rejected.is_none())
    }
}

fn message(instance: &Representation) -> Option<StoredMessage> {
    let Some(Value::Content(content)) = instance.get("content") else { return None };
    Some((instance.datetime("creationTime")?, content.bytes.clone()))
}
