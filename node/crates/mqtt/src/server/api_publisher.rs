//! Publishes the messages of an API, such as oneM2M notifications, for an entity that may have no connection.

use super::{Cluster, batcher::Origin, content::Classifier};
use crate::{
    protocol::{MessageRefusal, QoS, RefusalCause},
    topics::{ClientTopics, Destination},
};
use banyan_broker::address;
use banyan_edge_core::topics::TopicBroker;
use banyan_model::{Entity, Path, Refusal, StatusCode};
use banyan_proto::{
    convert,
    v1::{self, BrokerStatus, broker_operation::Kind},
};
use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use std::{future::ready, net::Ipv4Addr, sync::Arc};
use xxhash_rust::xxh3::xxh3_64;

impl TopicBroker for Cluster {
    fn check(&self, entity: &Entity, topic: &str) -> Result<(), Refusal> {
        destination(&self.topics_of(entity), topic).map(drop)
    }

    fn publish(
        &self,
        entity: &Entity,
        topic: &str,
        payload: Bytes,
    ) -> BoxFuture<'static, Result<(), Refusal>> {
        let topics = self.topics_of(entity);
        let destination = match destination(&topics, topic) {
            Ok(destination) => destination,
            Err(error) => return ready(Err(error)).boxed(),
        };
        let subtree =
            Path::from_segments(address::names(&destination.address).take(2).map(str::to_owned).collect());
        let content = Classifier::default().classify(topic, None, &payload, false);
        let envelope = v1::MqttEnvelope { qos: QoS::AtLeastOnce as u32, ..Default::default() };
        let mut publish = self.publish_operation((&topics, destination), envelope, payload, content);
        if let Some(creation) = &mut publish.creation {
            // A message must not undo the deletion of the entity's own application.
            creation.with_application = topics.recreates_application();
        }
        let origin = Arc::new(Origin {
            client: xxh3_64(entity.0.as_bytes()),
            entity: entity.0.clone(),
            client_id: String::new(),
            address: (Ipv4Addr::UNSPECIFIED, 0).into(),
        });
        self.batcher.write(&subtree, Kind::Publish(publish), &origin).map(outcome).boxed()
    }
}

impl Cluster {
    fn topics_of(&self, entity: &Entity) -> ClientTopics {
        self.topics.for_client(&self.scl, entity, None, "")
    }
}

fn destination(topics: &ClientTopics, topic: &str) -> Result<Destination, Refusal> {
    let rejection = |error: MessageRefusal| {
        let status = if error.cause == RefusalCause::Right {
            StatusCode::PermissionDenied
        } else {
            StatusCode::BadRequest
        };
        Refusal::new(status, error.why)
    };
    let destination = topics.place(topic).map_err(rejection)?;
    destination.ok_or_else(|| Refusal::attribute("topic", "messages to $SYS are ignored"))
}

fn outcome(result: v1::BrokerResult) -> Result<(), Refusal> {
    match (result.status(), convert::status(result.status_code)) {
        (BrokerStatus::Done, _) => Ok(()),
        (_, Ok(status)) if status != StatusCode::NotFound => Err(Refusal::new(status, result.reason)),
        _ => Err(Refusal::new(
            StatusCode::PermissionDenied,
            "container not found, or no permission to write to it",
        )),
    }
}
