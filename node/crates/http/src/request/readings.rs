//! Content with readings, and the request that stores it in a container as one contentInstance.

use super::{
    criteria::{once, pairs, refuse},
    selection::time,
};
use banyan_codec::readings::{Arrival, NewBatch, Zone};
use banyan_model::{
    Body, Content, Entity, Method, Path, Refusal, Representation, RequestPrimitive, ResourceType, Scl,
    StatusCode, Timestamp, Value,
    readings::{READINGS, ReadingsRequest},
    value::ContentForm,
};
use banyan_program::clock;
use bytes::Bytes;

/// Encodings of SenML (RFC 8428, 12.3) that contain readings which cannot be read here.
const UNSUPPORTED: [&str; 6] = [
    "application/senml+cbor",
    "application/sensml+cbor",
    "application/senml+xml",
    "application/sensml+xml",
    "application/senml-exi",
    "application/sensml-exi",
];

/// Returns the request that stores content at a container's readings, and what is known about them.
///
/// `media_type` is the one that came with the content, if any.
///
/// # Errors
/// The content is nearly a batch of readings; the refusal names the place of the mistake. Or its media type promises readings in
/// an encoding that is not supported.
pub(crate) fn store(
    container: &Path,
    requesting_entity: Entity,
    media_type: Option<&str>,
    octets: &Bytes,
    arrival: Arrival,
) -> Result<(RequestPrimitive, NewBatch), Refusal> {
    let essence = media_type.unwrap_or_default().split(';').next().unwrap_or_default().trim();
    if UNSUPPORTED.iter().any(|unsupported| essence.eq_ignore_ascii_case(unsupported)) {
        let info = format!(
            "Content-Type: readings in {essence} are not supported; send application/senml+json, or store the content \
             without readings at contentInstances"
        );
        return Err(Refusal::new(StatusCode::UnsupportedMediaType, info));
    }
    let batch = NewBatch::read(media_type, octets, arrival)?;
    let request = RequestPrimitive {
        body: Body::Representation(instance(&batch.media_type, octets)),
        readings: Some(ReadingsRequest::Store { span: batch.span, once: true, is_retained: false }),
        ..RequestPrimitive::new(Method::Create, container.child(READINGS), requesting_entity)
    };
    Ok((request, batch))
}

/// Returns the request that stores readings of a device, as SenML JSON, in a container.
///
/// # Errors
/// The body is not valid SenML.
pub fn store_senml(container: &Path, entity: Entity, senml: &Bytes) -> Result<RequestPrimitive, Refusal> {
    let arrival = Arrival { at: now(), time: None, zone: None };
    Ok(store(container, entity, Some("application/senml+json"), senml, arrival)?.0)
}

/// Returns the media type of octets whose sender names none.
pub fn guess_media_type(octets: &[u8]) -> &'static str {
    let is_text = std::str::from_utf8(octets).is_ok();
    match octets.trim_ascii() {
        [b'{', .., b'}'] | [b'[', .., b']'] if is_text => "application/json",
        _ if is_text => "text/plain",
        _ => "application/octet-stream",
    }
}

/// Returns the contentInstance with this content. Text is shown as text in documents.
pub fn instance(media_type: &str, octets: &Bytes) -> Representation {
    let is_text = std::str::from_utf8(octets).is_ok();
    let content = Content {
        content_type: Some(media_type.to_owned()),
        bytes: octets.clone(),
        form: if is_text { ContentForm::Text } else { ContentForm::Binary },
    };
    let mut instance = Representation::new(ResourceType::ContentInstance);
    instance.set("content", Value::Content(content));
    instance
}

/// Adds the times of the readings to a request that creates a contentInstance in any other way. Content that is only nearly
/// a batch has none.
pub fn add_span(request: &mut RequestPrimitive) {
    let (media_type, octets) = match &request.body {
        Body::Raw { content_type, bytes } => (content_type, bytes),
        Body::Representation(instance) if instance.resource_type == ResourceType::ContentInstance => {
            match instance.get("content") {
                Some(Value::Content(Content { content_type: Some(media_type), bytes, .. })) => {
                    (media_type, bytes)
                }
                _ => return,
            }
        }
        _ => return,
    };
    // Nearly all others are single values.
    if !["json", "csv"].iter().any(|form| media_type.contains(form)) {
        return;
    }
    let batch = NewBatch::read(Some(media_type), octets, Arrival { at: now(), time: None, zone: None });
    if let Ok(NewBatch { span: Some(span), .. }) = batch {
        request.readings = Some(ReadingsRequest::Store { span: Some(span), once: false, is_retained: false });
    }
}

/// Keeps an instance that an application stores in a container of its own for later subscribers of MQTT. What others store there
/// are orders, which must not be carried out again.
pub(crate) fn retain_own(scl: &Scl, request: &mut RequestPrimitive) {
    let [collection, application, .., last] = request.target.segments() else { return };
    let issuer = request.requesting_entity.0.strip_prefix(&scl.base);
    let is_own = collection == "applications"
        && issuer.and_then(|path| path.strip_prefix("/applications/")) == Some(application);
    if !is_own || request.method != Method::Create || !matches!(last.as_str(), READINGS | "contentInstances")
    {
        return;
    }
    match &mut request.readings {
        Some(ReadingsRequest::Store { is_retained, .. }) => *is_retained = true,
        Some(ReadingsRequest::Read(_)) => {}
        // The address of readings is for edges that know them.
        readings @ None => {
            *readings = Some(ReadingsRequest::Store { span: None, once: false, is_retained: true });
        }
    }
}

/// Reads the query of a request that brings readings: their time and the zone of their clock, if they do not tell.
pub(crate) fn arrival(query: &str) -> Result<Arrival, Refusal> {
    let now = now();
    let mut arrival = Arrival { at: now, time: None, zone: None };
    for pair in pairs(query) {
        let (name, value) = pair?;
        match &*name {
            "time" => once(&mut arrival.time, &name, time(&name, &value, now)?)?,
            "zone" => {
                // A space can only come from an unescaped `+`.
                let zone = Zone::parse(&value.replace(' ', "+"));
                let zone = zone.ok_or_else(|| refuse(&name, "no zone, such as +01:00 or Z"))?;
                once(&mut arrival.zone, &name, zone)?;
            }
            _ => return Err(refuse(&name, "no parameter; there are time and zone")),
        }
    }
    Ok(arrival)
}

/// Returns the time by the clock of this machine.
pub fn now() -> Timestamp {
    Timestamp(clock::now_ms())
}

/// Returns the container whose readings a path addresses.
pub(crate) fn container_of(path: &Path) -> Option<Path> {
    if path.name() != Some(READINGS) {
        return None;
    }
    path.parent().filter(is_container)
}

/// Returns the container whose new instances a path can give as they arrive: at its readings, or at its contentInstances.
pub(crate) fn watched_container(path: &Path) -> Option<Path> {
    let has_instances = matches!(path.name(), Some(READINGS | "contentInstances"));
    path.parent().filter(|container| has_instances && is_container(container))
}

/// Returns true if the path of an existing resource is that of a container.
pub(crate) fn is_container(path: &Path) -> bool {
    match path.segments() {
        // An application serves everything below its other names itself.
        [first, _, below, ..] if first == "applications" && below != "containers" => false,
        [.., collection, _] => collection == "containers" || collection == "subcontainers",
        _ => false,
    }
}
