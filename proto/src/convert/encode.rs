//! Fast path that encodes the messages for creates and reads directly from model types.
//!
//! The generated types need a copy of each string, and compute a nested message's length again for each enclosing
//! message. This encoder writes back to front, so a nested message's length is known when its prefix is written. That
//! takes less than half the instructions.
//!
//! Invariant: the output is identical to that of the generated types. For messages with rare fields, the functions
//! return `None` and the caller falls back to the generated types.

use super::{number, onem2m, outbox, primitive};
use crate::v1;
use banyan_model::{
    Body, Command, Content, Operation, Path, Representation, RequestId, RequestPrimitive, ResponsePrimitive,
    Timestamp, Value, envelope,
    filter::FilterCriteria,
    onem2m_request::OneM2mRequest,
    primitive::{Conditions, Listing},
    readings::{MeasuredSpan, NewReadings, ReadingsRequest},
    record::{Instance, InstancesState, Record},
    time::XsdDuration,
    value::{ContentForm, NamedReference, Struct},
};
use bytes::Bytes;
use prost::Message;
use std::{cell::Cell, net::IpAddr};

/// Initial buffer size for a message, excluding its content.
const USUAL_BYTES: usize = 768;
const SPARE_BYTES: usize = 4_096;

thread_local! {
    /// The buffer of the last short message, which is still in the CPU's cache.
    static SPARE: Cell<Option<Vec<u8>>> = const { Cell::new(None) };
}

/// Protobuf wire types.
pub(super) const VARINT: u32 = 0;
pub(super) const FIXED64: u32 = 1;
pub(super) const LENGTH: u32 = 2;

pub(super) fn command(command: &Command) -> Option<Bytes> {
    let Operation::CreateInstance { container, id, representation, readings } = &command.operation else {
        return None;
    };
    let mut to = Encoder::new(content_bytes(representation));
    if let Some(trace) = command.trace {
        to.text(v1::Command::TRACE, &trace.to_bytes());
    }
    to.nonzero(v1::Command::HOPS, command.hops.into());
    to.message(v1::Command::CREATE_INSTANCE, |to| {
        if let Some(NewReadings { span, once, is_retained }) = readings {
            to.message(v1::CreateInstance::READINGS, |to| {
                to.nonzero(v1::NewReadings::IS_RETAINED, (*is_retained).into());
                to.nonzero(v1::NewReadings::ONCE, (*once).into());
                if let Some(span) = span {
                    to.span(v1::NewReadings::SPAN, *span);
                }
            });
        }
        to.message(v1::CreateInstance::REPRESENTATION, |to| to.representation(representation));
        to.optional(v1::CreateInstance::ID, id.as_deref());
        to.message(v1::CreateInstance::CONTAINER, |to| to.path(container));
    });
    to.nonempty(v1::Command::ENTITY, command.entity.0.as_bytes());
    to.nonzero(v1::Command::AT_MS, zigzag(command.at.0));
    let RequestId { session, sequence, acked_below } = command.id;
    to.message(v1::Command::ID, |to| {
        to.nonzero(v1::RequestId::ACKED_BELOW, acked_below);
        to.nonzero(v1::RequestId::SEQUENCE, sequence);
        if session != 0 {
            to.octets(&session.to_le_bytes());
            to.key(v1::RequestId::SESSION, FIXED64);
        }
    });
    Some(to.finish())
}

pub(super) fn request(request: &RequestPrimitive) -> Option<Bytes> {
    let is_usual = request.correlation.is_none()
        && request.group_request.is_none()
        && request.rcat.is_none()
        && request.trpdt.is_none()
        && !matches!(request.listing, Listing::From(_))
        && !matches!(request.readings, Some(ReadingsRequest::Read(_)))
        && request.conditions == Conditions::default()
        && request.filter.as_ref().is_ok_and(|filter| *filter == FilterCriteria::default());
    if !is_usual {
        return None;
    }
    let mut to = Encoder::new(body_bytes(&request.body)?);
    if let Some(onem2m) = &request.onem2m {
        to.message(v1::RequestPrimitive::ONEM2M, |to| to.onem2m(onem2m));
    }
    if request.listing == Listing::First {
        to.message(v1::RequestPrimitive::LISTING, |_| ());
    }
    to.nonzero(v1::RequestPrimitive::HOPS, request.hops.into());
    to.optional(v1::RequestPrimitive::REACHED_AT, request.reached_at.as_deref());
    if let Some(ReadingsRequest::Store { span, once, is_retained }) = request.readings {
        to.message(v1::RequestPrimitive::READINGS, |to| {
            to.message(v1::ReadingsRequest::STORE, |to| {
                to.nonzero(v1::StoreReadings::IS_RETAINED, is_retained.into());
                to.nonzero(v1::StoreReadings::ONCE, once.into());
                if let Some(span) = span {
                    to.span(v1::StoreReadings::SPAN, span);
                }
            });
        });
    }
    request.via.iter().rev().for_each(|via| to.text(v1::RequestPrimitive::VIA, via.as_bytes()));
    to.nonzero(
        v1::RequestPrimitive::REFERENCE_POINT,
        primitive::reference_point_to_wire(request.reference_point) as u64,
    );
    to.nonzero(v1::RequestPrimitive::NOTIFY_MEDIA, outbox::media_to_wire(request.notify_media) as u64);
    to.message(v1::RequestPrimitive::CONDITIONS, |_| ());
    to.body(v1::RequestPrimitive::BODY, &request.body);
    to.nonempty(v1::RequestPrimitive::REQUESTING_ENTITY, request.requesting_entity.0.as_bytes());
    to.message(v1::RequestPrimitive::TARGET, |to| to.path(&request.target));
    to.nonzero(v1::RequestPrimitive::METHOD, primitive::method_to_wire(request.method) as u64);
    Some(to.finish())
}

pub(super) fn response(response: &ResponsePrimitive) -> Option<Bytes> {
    if !response.allow.is_empty() || response.next.is_some() {
        return None;
    }
    let mut to = Encoder::new(body_bytes(&response.body)?);
    to.optional(v1::ResponsePrimitive::RETARGET, response.retarget.as_deref());
    if let Some(delay) = response.retry_after_ms {
        to.number(v1::ResponsePrimitive::RETRY_AFTER_MS, delay.into());
    }
    to.nonempty(v1::ResponsePrimitive::INFO, response.info.as_bytes());
    if let Some(at) = response.last_modified {
        to.number(v1::ResponsePrimitive::LAST_MODIFIED_MS, zigzag(at.0));
    }
    to.optional(v1::ResponsePrimitive::ETAG, response.etag.as_deref());
    to.body(v1::ResponsePrimitive::BODY, &response.body);
    to.optional(v1::ResponsePrimitive::RESOURCE_URI, response.resource_uri.as_deref());
    to.nonzero(v1::ResponsePrimitive::STATUS, number(response.status).into());
    Some(to.finish())
}

pub(super) fn record(record: &Record) -> Option<Bytes> {
    let encode = |content: usize, write: &dyn Fn(&mut Encoder)| {
        let mut to = Encoder::new(content);
        write(&mut to);
        Some(to.finish())
    };
    match record {
        Record::Instance(instance) => encode(instance.content.bytes.len(), &|to| {
            to.message(v1::Record::INSTANCE, |to| to.instance(instance))
        }),
        Record::Instances(state) => {
            encode(0, &|to| to.message(v1::Record::INSTANCES, |to| to.instances(state)))
        }
        Record::Reply(bytes) => encode(bytes.len(), &|to| to.text(v1::Record::REPLY, bytes)),
        Record::Session { last_used, acked_below, highest } => encode(0, &|to| {
            to.message(v1::Record::SESSION, |to| {
                to.nonzero(v1::Session::HIGHEST, *highest);
                to.nonzero(v1::Session::ACKED_BELOW, *acked_below);
                to.nonzero(v1::Session::LAST_USED_MS, zigzag(last_used.0));
            });
        }),
        _ => None,
    }
}

fn body_bytes(body: &Body) -> Option<usize> {
    match body {
        Body::None => Some(0),
        Body::Representation(representation) => Some(content_bytes(representation)),
        _ => None,
    }
}

fn content_bytes(representation: &Representation) -> usize {
    match representation.get("content") {
        Some(Value::Content(content)) => content.bytes.len(),
        _ => 0,
    }
}

fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)) as u64
}

/// A buffer that is filled back to front: the last field is written first.
struct Encoder {
    buffer: Vec<u8>,
    start: usize,
}

impl Encoder {
    fn new(content: usize) -> Encoder {
        let room = USUAL_BYTES + content;
        let spare = if room <= SPARE_BYTES { SPARE.take() } else { None };
        let buffer = spare.unwrap_or_else(|| vec![0; room.max(SPARE_BYTES)]);
        Encoder { start: buffer.len(), buffer }
    }

    fn finish(self) -> Bytes {
        let message = &self.buffer[self.start..];
        // Copy a short message, which would otherwise keep the unused part of the buffer alive.
        if self.start <= message.len() / 16 {
            return Bytes::from(self.buffer).slice(self.start..);
        }
        let copy = Bytes::copy_from_slice(message);
        if self.buffer.len() == SPARE_BYTES {
            SPARE.set(Some(self.buffer));
        }
        copy
    }

    fn length(&self) -> usize {
        self.buffer.len() - self.start
    }

    fn octets(&mut self, bytes: &[u8]) {
        self.prepend(bytes.len()).copy_from_slice(bytes);
    }

    /// Returns room for the bytes that precede those already written.
    fn prepend(&mut self, length: usize) -> &mut [u8] {
        if length > self.start {
            self.grow(length);
        }
        let end = self.start;
        self.start -= length;
        &mut self.buffer[self.start..end]
    }

    #[cold]
    fn grow(&mut self, bytes: usize) {
        let length = self.length();
        let mut buffer = vec![0; 2 * (length + bytes)];
        let start = buffer.len() - length;
        buffer[start..].copy_from_slice(&self.buffer[self.start..]);
        *self = Encoder { buffer, start };
    }

    fn varint(&mut self, mut number: u64) {
        if number < 0x80 && self.start > 0 {
            self.start -= 1;
            self.buffer[self.start] = number as u8;
            return;
        }
        for byte in self.prepend(prost::encoding::encoded_len_varint(number)) {
            *byte = number as u8 | if number < 0x80 { 0 } else { 0x80 };
            number >>= 7;
        }
    }

    fn key(&mut self, field: u32, kind: u32) {
        self.varint((field << 3 | kind).into());
    }

    fn number(&mut self, field: u32, number: u64) {
        self.varint(number);
        self.key(field, VARINT);
    }

    fn nonzero(&mut self, field: u32, number: u64) {
        if number != 0 {
            self.number(field, number);
        }
    }

    fn text(&mut self, field: u32, bytes: &[u8]) {
        self.octets(bytes);
        self.varint(bytes.len() as u64);
        self.key(field, LENGTH);
    }

    fn nonempty(&mut self, field: u32, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.text(field, bytes);
        }
    }

    fn optional(&mut self, field: u32, text: Option<&str>) {
        if let Some(text) = text {
            self.text(field, text.as_bytes());
        }
    }

    fn message(&mut self, field: u32, write: impl FnOnce(&mut Encoder)) {
        let after = self.length();
        write(self);
        self.varint((self.length() - after) as u64);
        self.key(field, LENGTH);
    }

    fn path(&mut self, path: &Path) {
        path.segments().iter().rev().for_each(|segment| self.text(v1::Path::SEGMENTS, segment.as_bytes()));
    }

    fn onem2m(&mut self, request: &OneM2mRequest) {
        self.nonempty(v1::OneM2mRequest::NOTE, &request.note);
        self.nonzero(v1::OneM2mRequest::IS_PROVED, request.is_proved.into());
        match request.source {
            Some(IpAddr::V4(address)) => self.text(v1::OneM2mRequest::SOURCE, &address.octets()),
            Some(IpAddr::V6(address)) => self.text(v1::OneM2mRequest::SOURCE, &address.octets()),
            None => {}
        }
        if !request.filter.is_empty() {
            self.message(v1::OneM2mRequest::FILTER, |to| {
                for (name, value) in request.filter.iter().rev() {
                    to.message(v1::OneM2mFilter::PARAMETERS, |to| {
                        to.nonempty(v1::OneM2mParameter::VALUE, value.as_bytes());
                        to.nonempty(v1::OneM2mParameter::NAME, name.as_bytes());
                    });
                }
            });
        }
        request.names.iter().rev().for_each(|name| self.text(v1::OneM2mRequest::NAMES, name.as_bytes()));
        self.optional(v1::OneM2mRequest::ROOT_NAME, request.root_name.as_deref());
        self.nonzero(v1::OneM2mRequest::PURPOSE, onem2m::purpose_to_wire(request.purpose) as u64);
    }

    /// Writes a body for which [`body_bytes`] returns a length.
    fn body(&mut self, field: u32, body: &Body) {
        if let Body::Representation(representation) = body {
            self.message(field, |to| {
                to.message(v1::Body::REPRESENTATION, |to| to.representation(representation));
            });
        }
    }

    fn representation(&mut self, representation: &Representation) {
        self.fields(v1::Representation::ATTRIBUTES, &representation.attributes);
        self.nonempty(v1::Representation::TYPE, representation.resource_type.name().as_bytes());
    }

    fn fields(&mut self, field: u32, fields: &[(&'static str, Value)]) {
        for (name, value) in fields.iter().rev() {
            self.message(field, |to| {
                to.message(v1::Field::VALUE, |to| to.value(value));
                to.nonempty(v1::Field::NAME, name.as_bytes());
            });
        }
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Text(text) => self.text(v1::Value::TEXT, text.as_bytes()),
            Value::Datetime(Timestamp(at)) => self.number(v1::Value::DATETIME_MS, zigzag(*at)),
            Value::Duration(XsdDuration { negative, months, millis }) => {
                self.message(v1::Value::DURATION, |to| {
                    to.nonzero(v1::Duration::MILLIS, *millis);
                    to.nonzero(v1::Duration::MONTHS, (*months).into());
                    to.nonzero(v1::Duration::NEGATIVE, (*negative).into());
                })
            }
            Value::Bool(yes) => self.number(v1::Value::BOOLEAN, (*yes).into()),
            Value::Long(number) => self.number(v1::Value::LONG, zigzag(*number)),
            Value::Binary { content_type, bytes } => self.message(v1::Value::BINARY, |to| {
                to.nonempty(v1::Binary::BYTES, bytes);
                to.optional(v1::Binary::CONTENT_TYPE, content_type.as_deref());
            }),
            Value::List(items) => {
                self.message(v1::Value::LIST, |to| {
                    items.iter().rev().for_each(|item| to.text(v1::TextList::ITEMS, item.as_bytes()))
                });
            }
            Value::Reference(reference) => self.message(v1::Value::REFERENCE, |to| to.reference(reference)),
            Value::References(references) => self.message(v1::Value::REFERENCES, |to| {
                references
                    .iter()
                    .rev()
                    .for_each(|each| to.message(v1::NamedReferences::ITEMS, |to| to.reference(each)));
            }),
            Value::Content(content) => self.message(v1::Value::CONTENT, |to| to.content(content)),
            Value::Struct(Struct { name, fields }) => self.message(v1::Value::STRUCT, |to| {
                to.fields(v1::Struct::FIELDS, fields);
                to.nonempty(v1::Struct::NAME, name.as_bytes());
            }),
            Value::Resource(inner) => self.message(v1::Value::RESOURCE, |to| to.representation(inner)),
            Value::Empty => self.number(v1::Value::EMPTY, 1),
            Value::Any(element) => self.text(v1::Value::ANY, &v1::Element::from(element).encode_to_vec()),
        }
    }

    fn reference(&mut self, NamedReference { id, uri }: &NamedReference) {
        self.nonempty(v1::NamedReference::URI, uri.as_bytes());
        self.nonempty(v1::NamedReference::ID, id.as_bytes());
    }

    fn content(&mut self, Content { content_type, bytes, form }: &Content) {
        self.nonzero(v1::Content::IS_TEXT, (*form == ContentForm::Text).into());
        self.nonempty(v1::Content::BYTES, bytes);
        self.optional(v1::Content::CONTENT_TYPE, content_type.as_deref());
    }

    fn span(&mut self, field: u32, span: MeasuredSpan) {
        self.message(field, |to| {
            to.nonzero(v1::MeasuredSpan::LAST_MS, zigzag(span.last.0));
            to.nonzero(v1::MeasuredSpan::FIRST_MS, zigzag(span.first.0));
        });
    }

    fn instance(&mut self, instance: &Instance) {
        self.fields(v1::Instance::EXTRAS, envelope::attributes(instance));
        self.optional(v1::Instance::READINGS_TYPE, envelope::readings_type(instance));
        if let Some(bytes) = envelope::of(instance) {
            self.text(v1::Instance::ENVELOPE, bytes);
        }
        self.nonzero(v1::Instance::ORDER, envelope::exact_order(instance).unwrap_or(0));
        self.nonzero(v1::Instance::IS_RETAINED, instance.is_retained.into());
        if let Some(behind) = instance.behind {
            self.number(v1::Instance::BEHIND_MS, zigzag(behind.0));
        }
        if let Some(span) = instance.span {
            self.span(v1::Instance::SPAN, span);
        }
        self.message(v1::Instance::CONTENT, |to| to.content(&instance.content));
        self.nonzero(v1::Instance::CONTENT_SIZE, instance.content_size);
        instance
            .content_types
            .iter()
            .rev()
            .for_each(|each| self.text(v1::Instance::CONTENT_TYPES, each.as_bytes()));
        instance
            .search_strings
            .iter()
            .rev()
            .for_each(|each| self.text(v1::Instance::SEARCH_STRINGS, each.as_bytes()));
        if let Some(at) = instance.delay_tolerance {
            self.number(v1::Instance::DELAY_TOLERANCE_MS, zigzag(at.0));
        }
        self.nonzero(v1::Instance::LAST_MODIFIED_TIME_MS, zigzag(instance.last_modified_time.0));
        self.nonzero(v1::Instance::CREATION_TIME_MS, zigzag(instance.creation_time.0));
        self.nonzero(v1::Instance::SEQUENCE, instance.sequence);
        self.nonempty(v1::Instance::ID, instance.id.as_bytes());
    }

    fn instances(&mut self, state: &InstancesState) {
        self.nonzero(v1::InstancesState::LATE_GROUPS, state.late.0);
        if let Some(newest) = state.newest_reading {
            self.number(v1::InstancesState::NEWEST_READING_MS, zigzag(newest.0));
        }
        self.nonzero(v1::InstancesState::SUBSCRIPTIONS, state.subscriptions.into());
        self.nonzero(v1::InstancesState::VERSION, state.version);
        self.nonzero(v1::InstancesState::LAST_MODIFIED_TIME_MS, zigzag(state.last_modified_time.0));
        self.nonzero(v1::InstancesState::CREATION_TIME_MS, zigzag(state.creation_time.0));
        self.nonzero(v1::InstancesState::LATEST, state.latest);
        self.nonzero(v1::InstancesState::OLDEST, state.oldest);
        self.nonzero(v1::InstancesState::NEXT, state.next);
        self.nonzero(v1::InstancesState::BYTES, state.bytes);
        self.nonzero(v1::InstancesState::COUNT, state.count);
    }
}
