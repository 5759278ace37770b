//! Content with readings, and the request that stores it in a container as one contentInstance.

use super::{
    criteria::{invalid, once, pairs, refuse},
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

/// Unsupported encodings of SenML (RFC 8428, 12.3).
const UNSUPPORTED: [&str; 6] = [
    "application/senml+cbor",
    "application/sensml+cbor",
    "application/senml+xml",
    "application/sensml+xml",
    "application/senml-exi",
    "application/sensml-exi",
];

/// Returns the request that stores content in a container's readings, and a summary of the batch.
///
/// `media_type` is the media type that was sent with the content, if any.
///
/// # Errors
/// The content looks like a batch of readings but is invalid, and the error gives the position of the mistake. Or the
/// media type is an unsupported encoding of readings.
pub(crate) fn store(
    container: &Path,
    requesting_entity: Entity,
    media_type: Option<&str>,
    bytes: &Bytes,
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
    let batch = NewBatch::read(media_type, bytes, arrival)?;
    let request = RequestPrimitive {
        body: Body::Representation(instance(&batch.media_type, bytes)),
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

/// Guesses the media type of content whose sender specified none.
pub fn guess_media_type(bytes: &[u8]) -> &'static str {
    let is_text = std::str::from_utf8(bytes).is_ok();
    match bytes.trim_ascii() {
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

/// Adds the time span of the readings to a request that creates a contentInstance in any other way. Content that is not
/// a valid batch has no span.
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
    // Content of other media types is almost always a single value.
    if !["json", "csv"].iter().any(|form| media_type.contains(form)) {
        return;
    }
    let batch = NewBatch::read(Some(media_type), octets, Arrival { at: now(), time: None, zone: None });
    if let Ok(NewBatch { span: Some(span), .. }) = batch {
        request.readings = Some(ReadingsRequest::Store { span: Some(span), once: false, is_retained: false });
    }
}

/// Retains an instance that an application stores in its own container for later MQTT subscribers. Instances that other
/// entities store there are commands, which must not be executed again.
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
        // Set only the retained flag. The target is not changed to the container's readings, an address that only edges
        // with support for readings use.
        readings @ None => {
            *readings = Some(ReadingsRequest::Store { span: None, once: false, is_retained: true });
        }
    }
}

/// Parses the query of a request that stores readings: the time and time zone for readings that specify none.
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
                let zone =
                    zone.ok_or_else(|| invalid(&name, "time zone", &value, "an offset such as +01:00 or Z"))?;
                once(&mut arrival.zone, &name, zone)?;
            }
            _ => return Err(refuse(&name, "unknown parameter; expected time or zone")),
        }
    }
    Ok(arrival)
}

/// Returns the current wall-clock time.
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

/// Returns the container for a path that offers a live stream: a container's readings or contentInstances.
pub(crate) fn watched_container(path: &Path) -> Option<Path> {
    let has_instances = matches!(path.name(), Some(READINGS | "contentInstances"));
    path.parent().filter(|container| has_instances && is_container(container))
}

/// Returns true if the path of an existing resource is that of a container.
pub(crate) fn is_container(path: &Path) -> bool {
    match path.segments() {
        // Below an application, paths outside `containers` may be resources that the application itself serves.
        [first, _, below, ..] if first == "applications" && below != "containers" => false,
        [.., collection, _] => collection == "containers" || collection == "subcontainers",
        _ => false,
    }
}
