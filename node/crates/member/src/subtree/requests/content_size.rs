//! The size of the content in a write. The leader parses that content for the names of its readings.

use banyan_model::{Body, Value};
use banyan_proto::v1::{self, broker_operation::Kind};

/// Returns the bytes of content in the body of a request, including the instances that a notification carries.
pub(super) fn of_body(body: &Body) -> usize {
    match body {
        Body::Representation(representation) => of_fields(&representation.attributes),
        Body::Message(message) => of_fields(&message.fields),
        Body::Raw { bytes, .. } => bytes.len(),
        _ => 0,
    }
}

/// Returns the bytes of the payloads in a batch of the MQTT broker.
pub(super) fn of_batch(batch: &v1::BrokerBatch) -> usize {
    let payload_bytes = |operation: &v1::BrokerOperation| match &operation.kind {
        Some(Kind::Publish(publish)) => publish.payload.len(),
        _ => 0,
    };
    batch.operations.iter().map(payload_bytes).sum()
}

fn of_fields(fields: &[(&str, Value)]) -> usize {
    let bytes = |(_, value): &(&str, Value)| match value {
        Value::Content(content) => content.bytes.len(),
        Value::Binary { bytes, .. } => bytes.len(),
        Value::Struct(nested) => of_fields(&nested.fields),
        Value::Resource(nested) => of_fields(&nested.attributes),
        _ => 0,
    };
    fields.iter().map(bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use banyan_model::{
        Representation, ResourceType,
        value::{Content, ContentForm, Struct},
    };

    #[test]
    fn the_instances_in_a_collection_of_notifications_are_counted() {
        let content = Content { content_type: None, bytes: vec![0; 700].into(), form: ContentForm::Binary };
        let mut instance = Representation::new(ResourceType::ContentInstance);
        instance.set("content", Value::Content(content));
        let notify = |carried| {
            ("notify", Value::Struct(Struct { name: "Notify", fields: vec![("representation", carried)] }))
        };
        let fields = vec![
            notify(Value::Resource(Box::new(instance.clone()))),
            notify(Value::Binary { content_type: None, bytes: vec![0; 30].into() }),
        ];
        assert_eq!(of_body(&Body::Message(Struct { name: "NotifyCollection", fields })), 730);
        assert_eq!(of_body(&Body::Representation(instance)), 700);
    }
}
