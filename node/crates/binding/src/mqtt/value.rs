//! Makes a request of a value.

use super::Message;
use crate::request::readings;
use banyan_model::{Body, Entity, Method, Path, RequestPrimitive, readings::ReadingsRequest};
use bytes::Bytes;

/// Returns the request that stores a message in a container, as a contentInstance. Readings in it count at their own times, and if
/// they have any, a message that is sent again is stored once.
pub fn store(container: &Path, message: &Message, requesting_entity: Entity) -> RequestPrimitive {
    let Message { payload, media_type, is_retained, .. } = message;
    let media_type = media_type.as_deref().unwrap_or_else(|| guess(payload));
    let mut request = instance(container, media_type, payload, requesting_entity);
    readings::add_span(&mut request);
    let span = match request.readings {
        Some(ReadingsRequest::Store { span, .. }) => span,
        _ => None,
    };
    request.readings = Some(ReadingsRequest::Store { span, once: true, is_retained: *is_retained });
    request
}

/// Returns the request that stores octets in a container, as a contentInstance.
pub fn instance(
    container: &Path,
    media_type: &str,
    octets: &Bytes,
    requesting_entity: Entity,
) -> RequestPrimitive {
    let instance = readings::instance(media_type, octets);
    let target = container.child("contentInstances");
    RequestPrimitive {
        body: Body::Representation(instance),
        ..RequestPrimitive::new(Method::Create, target, requesting_entity)
    }
}

/// Returns the media type of octets whose sender names none.
pub(crate) fn guess(octets: &[u8]) -> &'static str {
    let is_text = std::str::from_utf8(octets).is_ok();
    match octets.trim_ascii() {
        [b'{', .., b'}'] | [b'[', .., b']'] if is_text => "application/json",
        _ if is_text => "text/plain",
        _ => "application/octet-stream",
    }
}
