//! Visits the metrics of a payload, including the members of templates, and matches them with their definitions.

use super::{
    compression::{self, Oversized},
    definitions::{Definition, Definitions},
    measurement_time,
    metric::{Datatype, Metric, WireValue},
    wire::{Field, Malformed, Reader},
};
use crate::readings::{Value, builder::NAME_MAX};
use banyan_model::Timestamp;
use std::borrow::Cow;

// The field numbers of a payload. `METRICS` is also the field number of a template's members.
const TIMESTAMP: u64 = 1;
const METRICS: u64 = 2;
const SEQ: u64 = 3;
const UUID: u64 = 4;
const BODY: u64 = 5;

/// The field that distinguishes the definition of a template from an instance.
const TEMPLATE_IS_DEFINITION: u64 = 5;

/// Maximum nesting depth of templates whose members are visited.
pub(super) const DEPTH_MAX: usize = 16;

/// A metric with what its payload, its enclosing templates and its definition add to it.
pub(super) struct ResolvedMetric<'a, 'd> {
    pub(super) sent: &'a Metric<'a>,
    pub(super) definition: Option<&'d Definition>,
    /// The full name, such as `motor/speed` for a member of a template, or `alias 7` if the name is unknown.
    pub(super) name: &'a str,
    pub(super) time: Option<Timestamp>,
}

impl ResolvedMetric<'_, '_> {
    /// Returns the value of the metric's reading, if it has one.
    pub(super) fn value(&self) -> Option<Value> {
        let datatype = match self.definition {
            Some(definition) if self.sent.datatype == Datatype::UNKNOWN => definition.datatype,
            _ => self.sent.datatype,
        };
        self.sent.value?.with_datatype(datatype)
    }

    pub(super) fn unit(&self) -> Option<&str> {
        self.sent.unit.as_deref().or_else(|| self.definition?.unit.as_deref())
    }

    /// Returns true if the readings would be different without the definition.
    pub(super) fn needs_definition(&self) -> bool {
        let Metric { name, datatype, unit, value, .. } = self.sent;
        let Some(value) = value else { return false };
        name.is_none()
            || (matches!(value, WireValue::Integer(_)) && *datatype == Datatype::UNKNOWN)
            || (unit.is_none() && self.unit().is_some())
    }
}

/// Calls `visitor` for each metric in order, and for a template before its members. Skips definitions of templates,
/// and metrics that have neither a name nor an alias or whose full name is too long for a reading.
pub(super) fn visit<'d, E: From<Malformed> + From<Oversized>>(
    payload: &[u8],
    definitions: &'d Definitions,
    visitor: &mut impl FnMut(&ResolvedMetric<'_, 'd>) -> Result<(), E>,
) -> Result<(), E> {
    let root = |timestamp| Parent { name: None, time: measurement_time(timestamp), depth: 0 };
    let Header { timestamp, compressed_body } = header(payload)?;
    let Some(body) = compressed_body else {
        return visit_members(payload, &root(timestamp), definitions, visitor);
    };
    let inner = compression::decompress::<E>(body)?;
    let mut metrics_left = compression::metrics_max(body);
    visit_members(&inner, &root(header(&inner)?.timestamp.or(timestamp)), definitions, &mut |metric| {
        metrics_left = metrics_left.checked_sub(1).ok_or(Oversized)?;
        visitor(metric)
    })
}

/// Returns true if a payload is the envelope of a compressed one.
pub(crate) fn is_compressed(payload: &[u8]) -> bool {
    header(payload).is_ok_and(|header| header.compressed_body.is_some())
}

/// The fields of a payload that apply to all its metrics.
struct Header<'a> {
    timestamp: Option<u64>,
    compressed_body: Option<&'a [u8]>,
}

/// The payload or template that contains a metric.
struct Parent<'a> {
    name: Option<&'a str>,
    time: Option<Timestamp>,
    depth: usize,
}

fn visit_members<'d, E: From<Malformed>>(
    message: &[u8],
    parent: &Parent<'_>,
    definitions: &'d Definitions,
    visitor: &mut impl FnMut(&ResolvedMetric<'_, 'd>) -> Result<(), E>,
) -> Result<(), E> {
    let mut fields = Reader(message);
    while let Some(bytes) = fields.repeated(METRICS)? {
        let sent = Metric::decode(bytes)?;
        let Some((name, definition)) = identify(&sent, parent, definitions) else { continue };
        if name.len() > NAME_MAX {
            continue;
        }
        let time = measurement_time(sent.timestamp).or(parent.time);
        visitor(&ResolvedMetric { sent: &sent, definition, name: &name, time })?;
        if let Some(WireValue::Template(template)) = sent.value
            && parent.depth < DEPTH_MAX
            && !is_template_definition(template)?
        {
            let parent = Parent { name: Some(&name), time, depth: parent.depth + 1 };
            visit_members(template, &parent, definitions, visitor)?;
        }
    }
    Ok(())
}

/// Returns the full name and the definition of a metric. A name takes precedence over an alias, because some devices
/// that do not use aliases send the alias 0 with every metric.
fn identify<'a, 'd: 'a>(
    metric: &'a Metric<'_>,
    parent: &Parent<'_>,
    definitions: &'d Definitions,
) -> Option<(Cow<'a, str>, Option<&'d Definition>)> {
    let full_name = |name: Cow<'a, str>| match parent.name {
        Some(template) => Cow::Owned([template, "/", &name].concat()),
        None => name,
    };
    if let Some(name) = metric.name.as_deref() {
        let name = full_name(name.into());
        let definition = definitions.by_name(&name);
        return Some((name, definition));
    }
    let alias = metric.alias?;
    Some(match definitions.by_alias(alias) {
        Some(definition) => (Cow::Borrowed(&*definition.name), Some(definition)),
        None => (full_name(format!("alias {alias}").into()), None),
    })
}

/// Returns the header of a payload, whose fields may follow its metrics.
fn header(payload: &[u8]) -> Result<Header<'_>, Malformed> {
    let mut timestamp = None;
    let mut is_compressed = false;
    let mut body = None;
    // Short text such as `85` is a valid message that consists of unknown fields.
    let mut is_sparkplug = payload.is_empty();
    let mut fields = Reader(payload);
    while let Some(field) = fields.field()? {
        match field {
            (TIMESTAMP, Field::Varint(millis)) => timestamp = Some(millis),
            (UUID, Field::Bytes(uuid)) => is_compressed = uuid == compression::UUID,
            (BODY, Field::Bytes(bytes)) => body = Some(bytes),
            (SEQ, Field::Varint(_)) | (METRICS, Field::Bytes(_)) => {}
            (TIMESTAMP..=BODY, _) => return Err(Malformed),
            _ => continue,
        }
        is_sparkplug = true;
    }
    if is_sparkplug {
        Ok(Header { timestamp, compressed_body: body.filter(|_| is_compressed) })
    } else {
        Err(Malformed)
    }
}

fn is_template_definition(template: &[u8]) -> Result<bool, Malformed> {
    let mut is_definition = false;
    let mut fields = Reader(template);
    while let Some(field) = fields.field()? {
        if let (TEMPLATE_IS_DEFINITION, Field::Varint(flag)) = field {
            is_definition = flag != 0;
        }
    }
    Ok(is_definition)
}
