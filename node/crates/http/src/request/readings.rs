//! Content with readings, and the request that stores it in a container as one contentInstance.

use banyan_codec::{
    internal::{may_have_times, read_message, set_origin, split_origin},
    readings::{Arrival, NewBatch},
};
use banyan_model::{
    Body, Content, Entity, Method, Path, Refusal, Representation, RequestPrimitive, ResourceType, Scl,
    Timestamp, Value,
    readings::{READINGS, ReadingsRequest},
    value::ContentForm,
};
use banyan_program::clock;
use bytes::Bytes;

/// Makes a request store this batch as one contentInstance, unless it is already stored.
pub(crate) fn set_batch(request: &mut RequestPrimitive, batch: &NewBatch, bytes: &Bytes) {
    let is_retained = matches!(request.readings, Some(ReadingsRequest::Store { is_retained: true, .. }));
    request.body = Body::Representation(instance(&batch.media_type, bytes));
    request.readings = Some(ReadingsRequest::Store { span: batch.span, once: true, is_retained });
}

/// Returns the request that stores readings of a device, as SenML JSON, in a container.
///
/// # Errors
/// The body is not valid SenML.
pub fn store_senml(container: &Path, entity: Entity, senml: &Bytes) -> Result<RequestPrimitive, Refusal> {
    let arrival = Arrival { at: now(), time: None, zone: None };
    let batch = NewBatch::read(Some("application/senml+json"), senml, arrival)?;
    let mut request = RequestPrimitive::new(Method::Create, container.child(READINGS), entity);
    set_batch(&mut request, &batch, senml);
    Ok(request)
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
    add_span_at(request, None);
}

/// Like [`add_span`]. Readings without a time get the time `accepted`, at which another SCL accepted the request.
pub(crate) fn add_span_at(request: &mut RequestPrimitive, accepted: Option<Timestamp>) {
    let (media_type, octets) = match &mut request.body {
        Body::Raw { content_type, bytes } => (content_type, bytes),
        Body::Representation(instance) if instance.resource_type == ResourceType::ContentInstance => {
            match instance.attributes.iter_mut().find(|(name, _)| *name == "content") {
                Some((_, Value::Content(Content { content_type: Some(media_type), bytes, .. }))) => {
                    (media_type, bytes)
                }
                _ => return,
            }
        }
        _ => return,
    };
    if accepted.is_none() && !may_have_times(media_type, octets) {
        return;
    }
    let arrival = Arrival { at: now(), time: None, zone: None };
    let batch = read_accepted(arrival, accepted, |arrival| read_message(Some(media_type), octets, arrival));
    if let Ok(NewBatch { span: Some(span), media_type: readings_type, .. }) = batch {
        if !super::target::is_for_apoc(&request.target) {
            set_origin(media_type, split_origin(&readings_type).1);
        }
        request.readings = Some(ReadingsRequest::Store { span: Some(span), once: false, is_retained: false });
    }
}

/// Parses a batch with `read`, and gives its readings without a time the time `accepted`, if there is one.
pub(super) fn read_accepted(
    arrival: Arrival,
    accepted: Option<Timestamp>,
    read: impl Fn(Arrival) -> Result<NewBatch, Refusal>,
) -> Result<NewBatch, Refusal> {
    let Some(at) = accepted else { return read(arrival) };
    // A batch in which only some readings have a time allows no default time, and uses the arrival time instead.
    read(Arrival { time: accepted, ..arrival }).or_else(|_| read(Arrival { at, time: None, ..arrival }))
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
pub fn is_container(path: &Path) -> bool {
    match path.segments() {
        // Below an application, paths outside `containers` may be resources that the application itself serves.
        [first, _, below, ..] if first == "applications" && below != "containers" => false,
        [.., collection, _] => collection == "containers" || collection == "subcontainers",
        _ => false,
    }
}
