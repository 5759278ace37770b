//! Applies the import options of a container to its new instances, whatever protocol they came by (docs/decisions/0140).
//!
//! An edge imports a POST to `readings` itself, so the leader only checks that it has used the right options. All other
//! messages are imported here, after the view is released.

use super::readings::{require, typed_content};
use crate::subtree::{
    handle::Inner,
    state::view::{View, ViewError},
};
use banyan_codec::{
    internal::{
        OWNTRACKS, ReadMessage, content_type_of, import_message, message_options, set_origin, unreadable_type,
    },
    readings::sparkplug,
};
use banyan_metrics::Counter;
use banyan_model::{
    Body, Command, Operation, Path, Refusal, Representation, RequestPrimitive, Timestamp, Value, forwarded,
    internal::{import_options, mark_readings_type},
    name_index::NameSet,
    onem2m::{extra, types::number},
    readings::{NewReadings, READINGS, ReadingsRequest},
    tree::Tree,
};
use banyan_proto::{release::LaterFeature, v1};
use std::sync::atomic::{AtomicBool, Ordering};

/// The searchString of a message whose readings cannot be read. A second one has the reason.
const UNREADABLE: &str = "unreadable";

/// What the shards of a node share.
#[derive(Debug, Default)]
pub(crate) struct Imports {
    /// The setting `policy.import_messages`.
    pub(crate) is_default: AtomicBool,
    /// Messages that were stored without their readings.
    pub(crate) unreadable: Counter,
}

/// Returns the options for the messages of a container, or `None` if they are not imported.
pub(super) fn options_of(
    shard: &Inner,
    view: &View<'_>,
    container: &Path,
    of_topic: Option<String>,
) -> Result<Option<String>, ViewError> {
    if !shard.group.uses_later(LaterFeature::ImportedMessages) {
        return Ok(None);
    }
    let own = import_options::inherited(&Tree::new(view, &shard.scl), container)?;
    Ok(own.or(of_topic).or_else(|| shard.imports.is_default.load(Ordering::Relaxed).then(String::new)))
}

/// Rejects a POST to readings that the edge has read with other options than those of its container.
pub(super) fn check_assumed(
    shard: &Inner,
    view: &View<'_>,
    request: &mut RequestPrimitive,
) -> Result<Result<(), Refusal>, ViewError> {
    let Some(assumed) = import_options::take_assumed(&mut request.conditions) else { return Ok(Ok(())) };
    let actual = options_of(shard, view, &request.target.parent().unwrap_or_default(), None)?;
    Ok(if assumed == actual { Ok(()) } else { Err(import_options::correction(actual.as_deref())) })
}

/// Removes the readings type that an edge has sent as the content type, which has a much lower limit.
pub(super) fn take_readings_type(
    shard: &Inner,
    request: &mut RequestPrimitive,
) -> Result<Option<String>, Refusal> {
    let (Some(ReadingsRequest::Store { .. }), Body::Representation(instance), Some(READINGS)) =
        (&request.readings, &mut request.body, request.target.name())
    else {
        return Ok(None);
    };
    let content_type = instance.attributes.iter_mut().find_map(|attribute| match attribute {
        ("content", Value::Content(content)) => content.content_type.as_mut(),
        _ => None,
    });
    let Some(media_type) = content_type.filter(|name| content_type_of(name).len() < name.len()) else {
        return Ok(None);
    };
    require(shard, LaterFeature::ImportedMessages, "this import option")?;
    let content_type = content_type_of(media_type).to_owned();
    Ok(Some(std::mem::replace(media_type, content_type)))
}

/// Rejects an operation that stores invalid options.
pub(super) fn check_new_options(shard: &Inner, operation: &Operation) -> Result<(), Refusal> {
    let search_strings = match operation {
        Operation::Create { representation, .. } | Operation::Update { representation, .. } => {
            representation.get("searchStrings")
        }
        Operation::UpdateAttribute { attribute: "searchStrings", value, .. } => Some(value),
        _ => None,
    };
    let Some(Value::List(search_strings)) = search_strings else { return Ok(()) };
    let mut all = search_strings.iter().filter_map(|text| import_options::of_search_string(text));
    let Some(options) = all.next() else { return Ok(()) };
    let reject = |why: String| Refusal::attribute("searchStrings", why);
    if all.next().is_some() {
        return Err(reject("only one can have import options; join them with &".to_owned()));
    }
    message_options(options).map_err(|refusal| reject(refusal.info))?;
    require(shard, LaterFeature::ImportedMessages, "a searchString with import options")
}

/// Returns the container of a new instance that no edge has imported.
pub(super) fn message_container(operation: &Operation, is_at_readings: bool) -> Option<&Path> {
    let Operation::CreateInstance { container, representation, .. } = operation else { return None };
    // The time of a timeSeriesInstance is an attribute.
    let is_timed = representation.long(extra::TYPE) == Some(number::TIME_SERIES_INSTANCE.into());
    (!is_at_readings && !is_timed).then_some(container)
}

/// Imports the instance that a command creates, and marks its names.
pub(super) fn import_instance(shard: &Inner, command: &mut Command, options: &str) {
    let Operation::CreateInstance { representation, readings, .. } = &mut command.operation else { return };
    let Some((media_type, bytes)) = typed_content(representation) else { return };
    let mut content_type = media_type.unwrap_or_default().to_owned();
    set_origin(&mut content_type, None);
    let result = read(shard, &content_type, bytes, options, command.at);
    let readings = readings.get_or_insert(NewReadings { span: None, once: false, is_retained: false });
    match result {
        // The edge has found the same times, and knows when a gateway accepted the message.
        Ok(message) if message.is_standard && readings.span.is_some() => message.names.mark(representation),
        Ok(ReadMessage { batch, names, .. }) => {
            readings.span = batch.span;
            forwarded::unmark_readings_type(representation);
            if batch.media_type != content_type {
                mark_readings_type(representation, batch.media_type);
            }
            names.mark(representation);
        }
        Err(labels) => {
            readings.span = None;
            mark_readings_type(representation, unreadable_type(&content_type));
            add_search_strings(shard, representation, labels);
            NameSet::from_iter([]).mark(representation);
        }
    }
}

/// Returns true unless the edge has decoded an MQTT message in a way that depends on its topic or on earlier messages.
pub(super) fn is_importable(publish: &v1::MqttPublish) -> bool {
    let is_special =
        |name: &str| name.is_empty() || name.starts_with(OWNTRACKS) || sparkplug::is_media_type(name);
    !is_special(publish.readings_type.as_deref().unwrap_or(&publish.content_type))
}

/// Imports an MQTT message, and returns its names.
pub(super) fn import_publish(
    shard: &Inner,
    publish: &mut v1::MqttPublish,
    options: &str,
    at: Timestamp,
) -> NameSet {
    match read(shard, &publish.content_type, &publish.payload, options, at) {
        Ok(message) if message.is_standard && publish.span.is_some() => message.names,
        Ok(ReadMessage { batch, names, .. }) => {
            publish.span = batch.span.map(Into::into);
            publish.readings_type = Some(batch.media_type).filter(|name| *name != publish.content_type);
            names
        }
        Err(labels) => {
            publish.span = None;
            publish.readings_type = Some(unreadable_type(&publish.content_type));
            publish.search_strings = labels;
            NameSet::from_iter([])
        }
    }
}

/// Returns the searchStrings of an unreadable message as the error.
fn read(
    shard: &Inner,
    content_type: &str,
    bytes: &[u8],
    options: &str,
    at: Timestamp,
) -> Result<ReadMessage, Vec<String>> {
    let media_type = Some(content_type).filter(|name| !name.is_empty());
    let message =
        message_options(options).and_then(|options| import_message(media_type, bytes, &options, at));
    message.map_err(|refusal| {
        shard.imports.unreadable.inc();
        labels(&refusal.info, shard.config.policy.search_string_bytes_max as usize)
    })
}

/// Returns the searchStrings for a reason, which quotes the message. They must be as valid as a client's, because an SCL
/// would otherwise reject the forwarded instance. A `bytes_max` of 0 is no limit.
fn labels(reason: &str, bytes_max: usize) -> Vec<String> {
    let is_noncharacter = |c: char| matches!(c, '\u{fdd0}'..='\u{fdef}') || u32::from(c) & 0xfffe == 0xfffe;
    let mut reason =
        format!("{UNREADABLE}: {}", reason.replace(|c: char| c.is_control() || is_noncharacter(c), " "));
    if bytes_max > 0 {
        reason.truncate(reason.floor_char_boundary(bytes_max));
    }
    vec![UNREADABLE.to_owned(), reason]
}

/// Adds as many searchStrings as the policy allows.
fn add_search_strings(shard: &Inner, instance: &mut Representation, mut added: Vec<String>) {
    if let Some(Value::List(own)) = instance.get("searchStrings") {
        added.splice(..0, own.iter().cloned());
    }
    if let count_max @ 1.. = shard.config.policy.search_strings_max {
        added.truncate(count_max as usize);
    }
    instance.set("searchStrings", Value::List(added));
}
