//! Encodes the payload of a request in any format.

use super::{
    CodecError, DataType, Entry, Format, ResourcePath, Resources, Value, cbor, decode::check, lwm2m_cbor,
    plain, senml, tlv,
};

/// Encodes the values of a request to `path`, ordered by their paths. Times and units are not part of a request.
/// `root` is the alternate path of the registration.
///
/// # Errors
/// [`CodecError::Unsuitable`], if the format cannot carry these entries.
pub fn encode(
    format: Format,
    root: &str,
    path: &ResourcePath,
    entries: &[Entry],
    resources: &Resources,
) -> Result<Vec<u8>, CodecError> {
    let mut fields = Vec::with_capacity(entries.len());
    for entry in entries {
        check(entry, path).map_err(|why| format.unsuitable(why))?;
        let data_type = resources.data_type(&entry.path);
        let value = Scalar::typed(&entry.value, data_type)
            .map_err(|why| format.unsuitable(format!("{}: {why}", entry.path)))?;
        // A device would read the text "60" as the integer 13872, and report success.
        if format == Format::Tlv && data_type.is_none() && matches!(value, Scalar::Text(_)) {
            return Err(format.unsuitable(format!(
                "the type of {} is unknown; add its definition with `banyan ctl object add`",
                entry.path
            )));
        }
        fields.push(Field { ids: entry.path.ids(), value });
    }
    fields.sort_by_key(|field| field.ids);
    if let Some(pair) = fields.windows(2).find(|pair| pair[1].ids.starts_with(pair[0].ids)) {
        return Err(format.unsuitable(format!("{} has more than one value", ResourcePath::of(pair[0].ids))));
    }
    let single = || match &fields[..] {
        [field] if field.ids == path.ids() => Ok(field.value),
        _ => Err(format.unsuitable("it carries only the value of one resource")),
    };
    match format {
        Format::Text => Ok(plain::write(single()?).into_bytes()),
        Format::Opaque => match single()? {
            Scalar::Opaque(bytes) => Ok(bytes.to_vec()),
            _ => Err(format.unsuitable(format!("the type of {path} is not Opaque"))),
        },
        Format::Link => match (single()?, resources.data_type(path)) {
            (Scalar::Text(links), Some(DataType::CoreLink)) => Ok(links.into()),
            _ => Err(format.unsuitable(format!("the type of {path} is not Corelnk"))),
        },
        Format::Cbor => {
            let mut writer = cbor::Writer::default();
            writer.scalar(single()?);
            Ok(writer.into_bytes())
        }
        Format::Tlv => tlv::write_fields(path, &fields),
        Format::Json => Ok(senml::json::write_legacy(&senml::Pack::of_fields("", path, &fields))),
        Format::SenmlJson => Ok(senml::json::write(&senml::Pack::of_fields(root, path, &fields))),
        Format::SenmlCbor => Ok(senml::cbor::write(&senml::Pack::of_fields(root, path, &fields))),
        Format::Lwm2mCbor => Ok(lwm2m_cbor::write(&fields)),
    }
}

/// Encodes the paths of a Read-Composite or an Observe-Composite.
///
/// # Errors
/// [`CodecError::Unsuitable`], unless the format is SenML.
pub fn encode_paths(format: Format, root: &str, paths: &[ResourcePath]) -> Result<Vec<u8>, CodecError> {
    match format {
        Format::SenmlJson => Ok(senml::json::write(&senml::Pack::of_paths(root, paths))),
        Format::SenmlCbor => Ok(senml::cbor::write(&senml::Pack::of_paths(root, paths))),
        _ => Err(format.unsuitable("only SenML carries a list of paths")),
    }
}

/// A value to be written, with its path. In a sorted list of fields, no path is a prefix of another.
pub(super) struct Field<'a> {
    pub(super) ids: &'a [u16],
    pub(super) value: Scalar<'a>,
}

/// A value with the distinctions that formats make.
#[derive(Clone, Copy)]
pub(super) enum Scalar<'a> {
    Integer(i64),
    Unsigned(u64),
    Time(i64),
    Float(f64),
    Boolean(bool),
    Text(&'a str),
    Opaque(&'a [u8]),
    Link(u16, u16),
}

impl Scalar<'_> {
    pub(super) fn of(value: &Value) -> Scalar<'_> {
        match value {
            Value::Integer(number) => Scalar::Integer(*number),
            Value::Float(number) => Scalar::Float(*number),
            Value::Boolean(value) => Scalar::Boolean(*value),
            Value::Text(text) => Scalar::Text(text),
            Value::Opaque(bytes) => Scalar::Opaque(bytes),
            Value::Link(object, instance) => Scalar::Link(*object, *instance),
        }
    }

    fn typed(value: &Value, data_type: Option<DataType>) -> Result<Scalar<'_>, String> {
        let Some(data_type) = data_type else { return Ok(Scalar::of(value)) };
        let scalar = match (data_type, value) {
            (DataType::Unsigned, Value::Integer(number)) => u64::try_from(*number).ok().map(Scalar::Unsigned),
            (DataType::Unsigned, Value::Text(digits)) => digits.parse().ok().map(Scalar::Unsigned),
            (DataType::Time, Value::Integer(seconds)) => Some(Scalar::Time(*seconds)),
            (DataType::Integer, Value::Integer(_))
            | (DataType::Float, Value::Float(_))
            | (DataType::Boolean, Value::Boolean(_))
            | (DataType::String | DataType::CoreLink, Value::Text(_))
            | (DataType::Opaque, Value::Opaque(_))
            | (DataType::ObjectLink, Value::Link(..)) => Some(Scalar::of(value)),
            _ => None,
        };
        scalar.ok_or_else(|| format!("the value is not a valid {}", data_type.name()))
    }
}
