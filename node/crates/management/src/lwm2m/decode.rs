//! Decodes a payload in any format. Every value in it is either returned or rejected with a reason.

use super::{
    CodecError, ENTRIES_MAX, Entry, Format, ResourcePath, Resources, Value, cbor::Item, lwm2m_cbor, plain,
    senml, tlv,
};

/// The contents of a payload.
#[derive(Clone, PartialEq, Debug, Default)]
#[non_exhaustive]
pub struct Decoded {
    /// The values, in the order of the payload.
    pub entries: Vec<Entry>,
    /// The reason for each value that cannot be used.
    pub rejected: Vec<String>,
}

/// Decodes the values at or below `path`, which is empty for Send and composite operations. A payload without a format
/// is plain text. Names may start with `root`, the alternate path of the registration.
///
/// # Errors
/// [`CodecError`], if the payload as a whole cannot be used.
pub fn decode(
    format: Option<u32>,
    root: &str,
    path: &ResourcePath,
    payload: &[u8],
    resources: &Resources,
) -> Result<Decoded, CodecError> {
    let number = format.unwrap_or(0);
    let format = Format::of(number).ok_or(CodecError::Unsupported(number))?;
    let mut collector = Collector { format, root, path, resources, decoded: Decoded::default() };
    let is_single = matches!(format, Format::Text | Format::Opaque | Format::Link | Format::Cbor);
    let is_resource = path.ids().len() >= 3;
    match format {
        // An object or a multiple resource may have no instances.
        _ if payload.is_empty() && !(is_single && is_resource) => Ok(()),
        _ if is_single && !is_resource => Err(format.unsuitable("it carries only the value of one resource")),
        Format::Text => collector.add_value(path.clone(), plain::read(payload, resources.data_type(path))),
        Format::Link => collector.add_value(path.clone(), plain::read(payload, None)),
        Format::Opaque => collector.add_value(path.clone(), Ok(Value::Opaque(payload.to_vec()))),
        Format::Cbor => collector.add_value(path.clone(), Item::read(format, payload)?.into_value()),
        Format::Tlv => tlv::read(payload, &mut collector),
        Format::Json | Format::SenmlJson => senml::json::read(payload, &mut collector),
        Format::SenmlCbor => senml::cbor::read(payload, &mut collector),
        Format::Lwm2mCbor => lwm2m_cbor::read(payload, &mut collector),
    }?;
    Ok(collector.decoded)
}

/// Applies the checks that all formats share to the values of one payload.
pub(super) struct Collector<'a> {
    pub(super) format: Format,
    pub(super) root: &'a str,
    pub(super) path: &'a ResourcePath,
    pub(super) resources: &'a Resources,
    decoded: Decoded,
}

impl Collector<'_> {
    pub(super) fn add_value(
        &mut self,
        path: ResourcePath,
        value: Result<Value, String>,
    ) -> Result<(), CodecError> {
        self.add(value.map_err(|why| format!("{path}: {why}")).map(|value| Entry::new(path, value)))
    }

    pub(super) fn add(&mut self, entry: Result<Entry, String>) -> Result<(), CodecError> {
        if self.decoded.entries.len() + self.decoded.rejected.len() == ENTRIES_MAX {
            return Err(CodecError::TooLong);
        }
        match entry.and_then(|entry| check(&entry, self.path).map(|()| entry)) {
            Ok(mut entry) => {
                if let Some(data_type) = self.resources.data_type(&entry.path) {
                    entry.value = data_type.convert(entry.value);
                }
                self.decoded.entries.push(entry);
            }
            Err(why) => self.decoded.rejected.push(why),
        }
        Ok(())
    }
}

/// Checks that an entry can be part of a payload for `target`.
pub(super) fn check(entry: &Entry, target: &ResourcePath) -> Result<(), String> {
    let path = &entry.path;
    if !matches!(path.ids().len(), 3 | 4) {
        Err(format!("{path}: only a resource or a resource instance can have a value"))
    } else if !path.ids().starts_with(target.ids()) {
        Err(format!("{path}: outside the requested path {target}"))
    } else if matches!(entry.value, Value::Float(number) if !number.is_finite()) {
        Err(format!("{path}: {} is not a finite number", entry.value))
    } else if entry.time.is_some_and(|time| !time.is_finite()) {
        Err(format!("{path}: the time is not a finite number"))
    } else {
        Ok(())
    }
}
