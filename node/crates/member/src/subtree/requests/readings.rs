//! Leader-side decisions that depend on the readings in an instance's content. `apply` never parses content, so the log
//! entry carries the result.
//!
//! A *batch* is the set of readings in one instance. Its *span* is the times of its first and last reading.

use crate::subtree::{
    handle::Inner,
    state::view::{View, ViewError},
};
use banyan_codec::internal::{LONG_NAMES, read_message, set_origin, split_origin};
use banyan_codec::readings::{Arrival, Deletion, FORECAST_MAX_MS, Reading, stored};
use banyan_model::{
    Body, Command, Content, Method, Operation, Refusal, Representation, RequestPrimitive, ResponsePrimitive,
    StatusCode, Timestamp, Value, envelope, forwarded,
    internal::mark_readings_type,
    query,
    readings::{ANY_OVERLAP, MeasuredSpan, READINGS, ReadingsQuery, ReadingsRequest},
    record::Instance,
    repetition, represent,
    tree::Tree,
};
use banyan_proto::release::LaterFeature;
use std::{collections::BTreeMap, sync::Arc};

/// Bytes of later batches that are parsed per byte of a duplicate batch, and the bounds on the total. A duplicate that
/// overlaps more data than that is stored again, which yields the same readings.
const COMPARED_PER_BYTE: u64 = 32;
const COMPARED_BYTES_MIN: u64 = 64 << 10;
const COMPARED_BYTES_MAX: u64 = 4 << 20;

/// Returns the response to a duplicate batch whose readings are still current; it needs no log entry. If a later batch
/// has replaced one of its readings, the operation is changed to store the batch again. `apply` detects a duplicate
/// whose original is still in flight.
pub(super) fn repeated(
    shard: &Inner,
    view: &View<'_>,
    operation: &mut Operation,
) -> Result<Option<ResponsePrimitive>, ViewError> {
    let Operation::CreateInstance { container, representation, readings: Some(readings), .. } = operation
    else {
        return Ok(None);
    };
    let (Some(Value::Content(content)), Some(span), true) =
        (representation.get("content"), readings.span, readings.once)
    else {
        return Ok(None);
    };
    let tree = Tree::new(view, &shard.scl);
    let Some(original) = repetition::newest(&tree, container, span, content)? else { return Ok(None) };
    let bytes_max = original.content_size.saturating_mul(COMPARED_PER_BYTE);
    let bytes_max = bytes_max.clamp(COMPARED_BYTES_MIN, COMPARED_BYTES_MAX);
    let later = repetition::overlapping(&tree, container, &original, bytes_max)?;
    // The container's options may have changed since then.
    let has_other_type = forwarded::readings_type(representation)
        .is_some_and(|own| Some(own) != envelope::readings_type(&original));
    if has_other_type || later.is_none_or(|later| is_replaced(&original, &later)) {
        readings.once = false;
        return Ok(None);
    }
    Ok(Some(represent::stored_instance(&shard.scl, container, &original, StatusCode::Ok, false)))
}

/// Returns true if one of the later instances has different readings from `original` for the same time and name,
/// or if a deletion is involved.
fn is_replaced(original: &Instance, later: &[Instance]) -> bool {
    if later.is_empty() {
        return false;
    }
    let is_deletion =
        |instance: &Instance| instance.content.content_type.as_deref() == Some(Deletion::MEDIA_TYPE);
    if is_deletion(original) || later.iter().any(is_deletion) {
        return true;
    }
    let own = by_time_and_name(original);
    let mut others = later.iter().flat_map(by_time_and_name);
    others.any(|(key, other)| own.get(&key).is_some_and(|own| *own != other))
}

fn by_time_and_name(instance: &Instance) -> BTreeMap<(Timestamp, Option<Arc<str>>), Vec<Reading>> {
    let readings_type = envelope::readings_type(instance);
    let (media_type, bytes) = decodable(&instance.content, &instance.content_types, readings_type);
    let mut groups: BTreeMap<_, Vec<Reading>> = BTreeMap::new();
    for reading in stored(media_type, bytes, instance.creation_time, instance.span) {
        groups.entry((reading.time, reading.name.clone())).or_default().push(reading);
    }
    groups
}

/// Returns true if a request stores readings only into an empty time span, and its span is not empty.
pub(super) fn has_excluded_overlap(
    shard: &Inner,
    view: &View<'_>,
    request: &RequestPrimitive,
) -> Result<bool, ViewError> {
    let Some(ReadingsRequest::Store { span: Some(span), .. }) = request.readings else { return Ok(false) };
    if !request.conditions.if_none_match.iter().any(|tag| tag == ANY_OVERLAP) {
        return Ok(false);
    }
    let period = ReadingsQuery {
        since: Some(span.first),
        until: Some(Timestamp(span.last.0.saturating_add(1))),
        instances_max: 1,
        ..ReadingsQuery::default()
    };
    let container = request.target.parent().unwrap_or_default();
    Ok(!query::readings_page(&Tree::new(view, &shard.scl), &container, &period)?.instances.is_empty())
}

/// Converts an authorized DELETE of readings to the CREATE of the instance that hides them.
pub(super) fn as_create(shard: &Inner, request: &mut RequestPrimitive) -> Result<(), Refusal> {
    let is_store = matches!(request.readings, Some(ReadingsRequest::Store { .. }));
    if request.method != Method::Delete || !is_store || request.target.name() != Some(READINGS) {
        return Ok(());
    }
    require(shard, LaterFeature::DeletedReadings, "deleting readings")?;
    request.method = Method::Create;
    Ok(())
}

/// Rejects a batch with long names while a node may be unable to read it.
pub(super) fn check_long_names(shard: &Inner, request: &RequestPrimitive) -> Result<(), Refusal> {
    let (Some(ReadingsRequest::Store { .. }), Body::Representation(instance)) =
        (&request.readings, &request.body)
    else {
        return Ok(());
    };
    match typed_content(instance) {
        Some((Some(media_type), _)) if media_type.starts_with(LONG_NAMES) => {
            require(shard, LaterFeature::LongNames, "a name above 256 bytes")
        }
        _ => Ok(()),
    }
}

pub(super) fn require(shard: &Inner, feature: LaterFeature, what: &str) -> Result<(), Refusal> {
    if feature.is_in(&shard.group.features()) {
        return Ok(());
    }
    let info = format!(
        "{what} needs the feature {0}; upgrade all nodes and edges, then wait or run `banyan ctl feature enable {0}`",
        feature.name()
    );
    Err(Refusal::new(StatusCode::ServiceUnavailable, info))
}

/// Moves the origin that an edge has added to a content type into the readings type, which clients do not see. Until the log
/// can carry that type, the origin stays in the content type, where readers also find it.
pub(super) fn mark_origin(shard: &Inner, operation: &mut Operation) {
    let Operation::CreateInstance { representation, readings: Some(readings), .. } = operation else {
        return;
    };
    let Some((Some(media_type), _)) = typed_content(representation) else { return };
    if split_origin(media_type).1.is_none() || !shard.group.uses_later(LaterFeature::MqttBroker) {
        return;
    }
    let readings_type = media_type.to_owned();
    for attribute in &mut representation.attributes {
        let types = match attribute {
            ("content", Value::Content(content)) => content.content_type.as_mut_slice(),
            ("contentTypes", Value::List(types)) => types.as_mut_slice(),
            _ => continue,
        };
        types.iter_mut().for_each(|media_type| set_origin(media_type, None));
    }
    mark_readings_type(representation, readings_type);
    // An instance with the same content and span can have another origin.
    readings.once = false;
}

/// Gives the instances in a notification the times that their readings have at the source.
///
/// Until the feature `ForwardedTimes` is enabled, the notification is stored as release 0.3.0 stores it, and the
/// searchString with these times is kept. Rejecting the notification would stop all forwarding during an upgrade, and
/// end subscriptions whose queues fill up.
pub(super) fn mark_forwarded(shard: &Inner, command: &mut Command) {
    let Operation::StoreNotify { instances, .. } = &mut command.operation else { return };
    let has_times = shard.group.uses_later(LaterFeature::ForwardedTimes);
    let has_types = has_times && shard.group.uses_later(LaterFeature::MqttBroker);
    if !has_types {
        instances.iter_mut().for_each(forwarded::unmark_readings_type);
    }
    if !has_times {
        return;
    }
    for instance in instances {
        let claimed = forwarded::take_span(instance);
        let (span, readings_type) = forwarded_span(instance, claimed, command.at).unzip();
        forwarded::mark(instance, span);
        if let Some(readings_type) = readings_type.flatten().filter(|_| has_types) {
            mark_readings_type(instance, readings_type);
        }
    }
}

/// Returns the span that the sender claims if it matches the content. Otherwise derives the span from the content and
/// the creationTime, as for senders that do not support spans, and also returns the readings type if it has an origin.
fn forwarded_span(
    instance: &Representation,
    claimed: Option<MeasuredSpan>,
    now: Timestamp,
) -> Option<(MeasuredSpan, Option<String>)> {
    let (media_type, bytes) = typed_content(instance)?;
    let created = instance.datetime("creationTime").map(|created| created.min(now));
    let at = created.unwrap_or(now);
    let matches_content = |span: &MeasuredSpan| {
        let readings = stored(media_type, bytes, at, Some(*span));
        let ends = readings.first().zip(readings.last());
        ends.is_some_and(|(first, last)| (first.time, last.time) == (span.first, span.last))
    };
    let claimed = claimed.filter(|span| span.last.0 <= now.0.saturating_add(FORECAST_MAX_MS));
    if let Some(span) = claimed.filter(matches_content) {
        return Some((span, None));
    }
    let batch = read_message(media_type, bytes, Arrival { at, time: None, zone: None }).ok()?;
    // This SCL may adjust the instance's creationTime, but readings without a time of their own keep the original one.
    let span = batch.span.or(created.filter(|_| batch.count > 0).map(MeasuredSpan::at))?;
    Some((span, Some(batch.media_type).filter(|name| split_origin(name).1.is_some())))
}

/// Returns the media type and the bytes from which the readings of a new instance are decoded.
pub(super) fn typed_content(instance: &Representation) -> Option<(Option<&str>, &[u8])> {
    let Some(Value::Content(content)) = instance.get("content") else { return None };
    let content_types = match instance.get("contentTypes") {
        Some(Value::List(content_types)) => content_types.as_slice(),
        _ => &[],
    };
    Some(decodable(content, content_types, forwarded::readings_type(instance)))
}

fn decodable<'a>(
    content: &'a Content,
    content_types: &'a [String],
    readings_type: Option<&'a str>,
) -> (Option<&'a str>, &'a [u8]) {
    match readings_type {
        Some("") => (None, &[]),
        Some(_) => (readings_type, &content.bytes),
        None => (content.content_type.as_ref().or(content_types.first()).map(String::as_str), &content.bytes),
    }
}
