//! Fast path that decodes the messages for creates and reads directly into model types.
//!
//! Only the common fields are read, in the form and order in which [`super::encode`] writes them. Anything else,
//! including corrupted bytes and nested values, yields `None`. The generated types then decode the message or report
//! the error.

use super::{
    encode::{FIXED64, LENGTH, VARINT},
    names, outbox, primitive, status,
};
use crate::v1;
use banyan_model::{
    Body, Command, Content, Entity, Operation, Path, Representation, RequestId, RequestPrimitive,
    ResourceType, ResponsePrimitive, Timestamp, Trace, Value,
    primitive::Listing,
    readings::{MeasuredSpan, NewReadings, ReadingsRequest},
    value::ContentForm,
};
use bytes::Bytes;
use prost::Message;

/// Typical number of attributes.
const ATTRIBUTES: usize = 8;
/// Initial capacity of a non-empty string list. An instance's path has six segments.
const TEXTS: usize = 8;

pub(super) fn command(bytes: &Bytes) -> Option<Command> {
    let mut from = Decoder::new(bytes);
    let mut id = from.message(v1::Command::ID)??;
    let request_id = RequestId {
        session: id.fixed(v1::RequestId::SESSION)?,
        sequence: id.nonzero(v1::RequestId::SEQUENCE)?,
        acked_below: id.nonzero(v1::RequestId::ACKED_BELOW)?,
    };
    id.end()?;
    let at = Timestamp(signed(from.nonzero(v1::Command::AT_MS)?));
    let entity = Entity(from.nonempty(v1::Command::ENTITY)?.to_owned());
    let mut create = from.message(v1::Command::CREATE_INSTANCE)??;
    let container = create.message(v1::CreateInstance::CONTAINER)??.path()?;
    let instance_id = create.text(v1::CreateInstance::ID)?.map(str::to_owned);
    let representation = create.message(v1::CreateInstance::REPRESENTATION)??.representation()?;
    let readings = match create.message(v1::CreateInstance::READINGS)? {
        Some(mut readings) => {
            let span = match readings.message(v1::NewReadings::SPAN)? {
                Some(span) => Some(span.span()?),
                None => None,
            };
            let once = readings.boolean(v1::NewReadings::ONCE)?;
            let is_retained = readings.boolean(v1::NewReadings::IS_RETAINED)?;
            readings.end()?;
            Some(NewReadings { span, once, is_retained })
        }
        None => None,
    };
    create.end()?;
    let hops = from.nonzero(v1::Command::HOPS)?.try_into().ok()?;
    let trace = match from.octets(v1::Command::TRACE)? {
        Some(octets) => Some(Trace::from_bytes(octets)?),
        None => None,
    };
    from.end()?;
    let operation = Operation::CreateInstance { container, id: instance_id, representation, readings };
    Some(Command { id: request_id, at, entity, operation, hops, trace })
}

pub(super) fn request(bytes: &Bytes) -> Option<RequestPrimitive> {
    let mut from = Decoder::new(bytes);
    let method = primitive::method(from.nonzero(v1::RequestPrimitive::METHOD)?.try_into().ok()?).ok()?;
    let target = from.message(v1::RequestPrimitive::TARGET)??.path()?;
    if !target.is_sound() {
        return None;
    }
    let requesting_entity = Entity(from.nonempty(v1::RequestPrimitive::REQUESTING_ENTITY)?.to_owned());
    let body = from.body(v1::RequestPrimitive::BODY)?;
    from.message(v1::RequestPrimitive::CONDITIONS)??.end()?;
    let notify_media =
        outbox::media(from.nonzero(v1::RequestPrimitive::NOTIFY_MEDIA)?.try_into().ok()?).ok()?;
    let reference_point =
        primitive::reference_point(from.nonzero(v1::RequestPrimitive::REFERENCE_POINT)?.try_into().ok()?)
            .ok()?;
    let via = from.texts(v1::RequestPrimitive::VIA)?;
    let readings = match from.message(v1::RequestPrimitive::READINGS)? {
        Some(mut readings) => {
            let mut store = readings.message(v1::ReadingsRequest::STORE)??;
            readings.end()?;
            let span = match store.message(v1::StoreReadings::SPAN)? {
                Some(span) => Some(span.span()?),
                None => None,
            };
            let once = store.boolean(v1::StoreReadings::ONCE)?;
            let is_retained = store.boolean(v1::StoreReadings::IS_RETAINED)?;
            store.end()?;
            Some(ReadingsRequest::Store { span, once, is_retained })
        }
        None => None,
    };
    let reached_at = from.text(v1::RequestPrimitive::REACHED_AT)?.map(str::to_owned);
    let hops = from.nonzero(v1::RequestPrimitive::HOPS)?.try_into().ok()?;
    let listing = match from.message(v1::RequestPrimitive::LISTING)? {
        Some(place) => place.end().map(|()| Listing::First)?,
        None => Listing::Whole,
    };
    let onem2m = match from.octets(v1::RequestPrimitive::ONEM2M)? {
        Some(octets) => {
            Some(Box::new(v1::OneM2mRequest::decode(bytes.slice_ref(octets)).ok()?.try_into().ok()?))
        }
        None => None,
    };
    from.end()?;
    let usual = RequestPrimitive::new(method, target, requesting_entity);
    Some(RequestPrimitive {
        body,
        notify_media,
        reference_point,
        via,
        readings,
        reached_at,
        hops,
        listing,
        onem2m,
        ..usual
    })
}

pub(super) fn response(bytes: &Bytes) -> Option<ResponsePrimitive> {
    let mut from = Decoder::new(bytes);
    let status = status(from.nonzero(v1::ResponsePrimitive::STATUS)?.try_into().ok()?).ok()?;
    let resource_uri = from.text(v1::ResponsePrimitive::RESOURCE_URI)?.map(str::to_owned);
    let body = from.body(v1::ResponsePrimitive::BODY)?;
    let etag = from.text(v1::ResponsePrimitive::ETAG)?.map(str::to_owned);
    let last_modified = from.number(v1::ResponsePrimitive::LAST_MODIFIED_MS)?.map(|at| Timestamp(signed(at)));
    let info = from.nonempty(v1::ResponsePrimitive::INFO)?.to_owned();
    from.end()?;
    let usual = ResponsePrimitive::status(status);
    Some(ResponsePrimitive { resource_uri, body, etag, last_modified, info, ..usual })
}

fn signed(zigzag: u64) -> i64 {
    (zigzag >> 1) as i64 ^ -((zigzag & 1) as i64)
}

/// The unread part of a message. Fields must be read in order. An outer `None` means that the message has an unexpected
/// form, and an inner `None` that the field is absent.
struct Decoder<'a> {
    whole: &'a Bytes,
    rest: &'a [u8],
}

impl<'a> Decoder<'a> {
    fn new(whole: &'a Bytes) -> Decoder<'a> {
        Decoder { whole, rest: whole }
    }

    fn end(&self) -> Option<()> {
        self.rest.is_empty().then_some(())
    }

    /// Reads a varint, which must have its shortest encoding.
    fn varint(&mut self) -> Option<u64> {
        match self.rest {
            [octet, rest @ ..] if *octet < 0x80 => {
                self.rest = rest;
                Some(u64::from(*octet))
            }
            _ => self.long_varint(),
        }
    }

    fn long_varint(&mut self) -> Option<u64> {
        let mut number = 0;
        for (index, byte) in self.rest.iter().take(10).enumerate() {
            number |= u64::from(byte & 0x7f) << (7 * index);
            if *byte < 0x80 {
                self.rest = &self.rest[index + 1..];
                let fits = index < 9 || *byte == 1;
                return (*byte != 0 && fits).then_some(number);
            }
        }
        None
    }

    /// Skips the key of a field; returns false if another field comes next.
    fn next_is(&mut self, field: u32, kind: u32) -> bool {
        let key = field << 3 | kind;
        let rest = match self.rest {
            [octet, rest @ ..] if key < 0x80 && u32::from(*octet) == key => rest,
            [low, high, rest @ ..]
                if key >= 0x80 && u32::from(*low) == key & 0x7f | 0x80 && u32::from(*high) == key >> 7 =>
            {
                rest
            }
            _ => return false,
        };
        self.rest = rest;
        true
    }

    fn number(&mut self, field: u32) -> Option<Option<u64>> {
        if self.next_is(field, VARINT) { self.varint().map(Some) } else { Some(None) }
    }

    /// Reads a number that is omitted if it is 0.
    fn nonzero(&mut self, field: u32) -> Option<u64> {
        match self.number(field)? {
            Some(0) => None,
            number => Some(number.unwrap_or_default()),
        }
    }

    /// Reads a fixed 64-bit number that is omitted if it is 0.
    fn fixed(&mut self, field: u32) -> Option<u64> {
        if !self.next_is(field, FIXED64) {
            return Some(0);
        }
        let (octets, rest) = self.rest.split_first_chunk()?;
        self.rest = rest;
        Some(u64::from_le_bytes(*octets)).filter(|number| *number != 0)
    }

    fn message(&mut self, field: u32) -> Option<Option<Decoder<'a>>> {
        if !self.next_is(field, LENGTH) {
            return Some(None);
        }
        let length = usize::try_from(self.varint()?).ok()?;
        let (inner, rest) = self.rest.split_at_checked(length)?;
        self.rest = rest;
        Some(Some(Decoder { whole: self.whole, rest: inner }))
    }

    fn octets(&mut self, field: u32) -> Option<Option<&'a [u8]>> {
        Some(self.message(field)?.map(|inner| inner.rest))
    }

    fn text(&mut self, field: u32) -> Option<Option<&'a str>> {
        self.octets(field)?.map(std::str::from_utf8).transpose().ok()
    }

    /// Reads a string that is omitted if it is empty.
    fn nonempty(&mut self, field: u32) -> Option<&'a str> {
        match self.text(field)? {
            Some("") => None,
            text => Some(text.unwrap_or_default()),
        }
    }

    fn texts(&mut self, field: u32) -> Option<Vec<String>> {
        let mut texts = Vec::new();
        while let Some(text) = self.text(field)? {
            if texts.is_empty() {
                texts.reserve(TEXTS);
            }
            texts.push(text.to_owned());
        }
        Some(texts)
    }

    fn path(mut self) -> Option<Path> {
        let segments = self.texts(v1::Path::SEGMENTS)?;
        self.end()?;
        Some(Path::from_segments(segments))
    }

    fn body(&mut self, field: u32) -> Option<Body> {
        let Some(mut body) = self.message(field)? else { return Some(Body::None) };
        let representation = body.message(v1::Body::REPRESENTATION)??.representation()?;
        body.end()?;
        Some(Body::Representation(representation))
    }

    fn representation(mut self) -> Option<Representation> {
        let resource_type = ResourceType::from_name(self.nonempty(v1::Representation::TYPE)?)?;
        let mut attributes = Vec::with_capacity(ATTRIBUTES);
        while let Some(mut field) = self.message(v1::Representation::ATTRIBUTES)? {
            let name = names::attribute(resource_type, field.nonempty(v1::Field::NAME)?).ok()?;
            attributes.push((name, field.message(v1::Field::VALUE)??.value()?));
            field.end()?;
        }
        self.end()?;
        Some(Representation { resource_type, attributes })
    }

    /// Reads a value without nested values, so that no depth limit is needed here.
    fn value(mut self) -> Option<Value> {
        let value = if let Some(text) = self.text(v1::Value::TEXT)? {
            Value::Text(text.to_owned())
        } else if let Some(at) = self.number(v1::Value::DATETIME_MS)? {
            Value::Datetime(Timestamp(signed(at)))
        } else if let Some(truth) = self.number(v1::Value::BOOLEAN)? {
            Value::Bool((truth < 2).then_some(truth == 1)?)
        } else if let Some(number) = self.number(v1::Value::LONG)? {
            Value::Long(signed(number))
        } else if let Some(mut list) = self.message(v1::Value::LIST)? {
            let items = list.texts(v1::TextList::ITEMS)?;
            list.end()?;
            Value::List(items)
        } else if let Some(mut binary) = self.message(v1::Value::BINARY)? {
            let content_type = binary.text(v1::Binary::CONTENT_TYPE)?.map(str::to_owned);
            let bytes = binary.shared_bytes(v1::Binary::BYTES)?;
            binary.end()?;
            Value::Binary { content_type, bytes }
        } else {
            Value::Content(self.message(v1::Value::CONTENT)??.content()?)
        };
        self.end()?;
        Some(value)
    }

    fn span(mut self) -> Option<MeasuredSpan> {
        let first = Timestamp(signed(self.nonzero(v1::MeasuredSpan::FIRST_MS)?));
        let last = Timestamp(signed(self.nonzero(v1::MeasuredSpan::LAST_MS)?));
        self.end()?;
        (first <= last).then_some(MeasuredSpan { first, last })
    }

    /// Reads a bool that is omitted if it is false.
    fn boolean(&mut self, field: u32) -> Option<bool> {
        match self.nonzero(field)? {
            0 => Some(false),
            1 => Some(true),
            _ => None,
        }
    }

    /// Reads bytes that are omitted if they are empty, without copying them.
    fn shared_bytes(&mut self, field: u32) -> Option<Bytes> {
        match self.octets(field)? {
            Some([]) => None,
            Some(bytes) => Some(self.whole.slice_ref(bytes)),
            None => Some(Bytes::new()),
        }
    }

    fn content(mut self) -> Option<Content> {
        let content_type = self.text(v1::Content::CONTENT_TYPE)?.map(str::to_owned);
        let bytes = self.shared_bytes(v1::Content::BYTES)?;
        let is_text = self.boolean(v1::Content::IS_TEXT)?;
        let form = if is_text { ContentForm::Text } else { ContentForm::Binary };
        self.end()?;
        Some(Content { content_type, bytes, form })
    }
}
