//! Converts a message to a request.

use super::Message;
use banyan_codec::readings::{Arrival, NewBatch, READINGS_MAX};
use banyan_http::request::readings;
use banyan_model::{
    Body, Entity, Method, Path, Refusal, RequestPrimitive, StatusCode, readings::ReadingsRequest,
};
use bytes::Bytes;

/// Returns the request that stores a message in a container, as a contentInstance. Readings in the message keep their
/// own timestamps. If they have timestamps, a resent message is deduplicated.
///
/// If the message has more readings than a batch may have, the request has a malformed body, and the cluster rejects it.
pub fn store(container: &Path, message: &Message, requesting_entity: Entity) -> RequestPrimitive {
    let Message { payload, media_type, is_retained, .. } = message;
    let media_type = media_type.as_deref().unwrap_or_else(|| readings::guess_media_type(payload));
    let mut request = instance(container, media_type, payload, requesting_entity);
    readings::add_span(&mut request);
    let span = match request.readings {
        Some(ReadingsRequest::Store { span, .. }) => span,
        _ => None,
    };
    if span.is_none()
        && let Some(refusal) = too_many_readings(media_type, payload)
    {
        request.body = Body::Malformed(refusal);
    }
    request.readings = Some(ReadingsRequest::Store { span, once: true, is_retained: *is_retained });
    request
}

/// Returns the error for a payload that exceeds the limit of a batch. Once stored, none of its readings could be queried.
fn too_many_readings(media_type: &str, payload: &[u8]) -> Option<Refusal> {
    // A reading takes at least one byte, so ordinary messages are not parsed again.
    if payload.len() <= READINGS_MAX {
        return None;
    }
    let arrival = Arrival { at: readings::now(), time: None, zone: None };
    let refusal = NewBatch::read(Some(media_type), payload, arrival).err()?;
    (refusal.status == StatusCode::PayloadTooLarge).then_some(refusal)
}

/// Returns the request that stores bytes in a container, as a contentInstance.
pub fn instance(
    container: &Path,
    media_type: &str,
    bytes: &Bytes,
    requesting_entity: Entity,
) -> RequestPrimitive {
    let instance = readings::instance(media_type, bytes);
    let target = container.child("contentInstances");
    RequestPrimitive {
        body: Body::Representation(instance),
        ..RequestPrimitive::new(Method::Create, target, requesting_entity)
    }
}
