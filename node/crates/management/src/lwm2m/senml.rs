//! SenML records (RFC 8428), independent of their encoding. The JSON format of LwM2M 1.0 has the same structure.

pub(super) mod cbor;
pub(super) mod json;

use super::{
    CodecError, DataType, Entry, ResourcePath, Value,
    data_type::excerpt,
    decode::Collector,
    encode::{Field, Scalar},
    plain,
};
use std::borrow::Cow;

const BASE_LABELS: [&str; 4] = ["bn", "bt", "bu", "bv"];
/// `sv` is the string of LwM2M 1.0, which also carries opaque values.
const VALUE_LABELS: [&str; 6] = ["v", "vs", "vb", "vd", "vlo", "sv"];
/// Maximum length of a name or a unit, in bytes. It bounds the cost of a base field, which every record repeats.
const TEXT_MAX: usize = 255;

/// The fields of a received record. An invalid field rejects only the records that use it.
type Record = Vec<(Cow<'static, str>, Result<Value, String>)>;

/// Resolves records against the base fields that precede them.
#[derive(Default)]
struct Resolver {
    /// The current record, and the base fields of earlier records.
    fields: Record,
}

impl Resolver {
    fn add(&mut self, record: Record, collector: &mut Collector<'_>) -> Result<(), CodecError> {
        let mut previous = std::mem::replace(&mut self.fields, record);
        for base in BASE_LABELS {
            if let Some(index) = previous.iter().position(|(label, _)| label == base) {
                // The first field with a label takes precedence.
                self.fields.push(previous.remove(index));
            }
        }
        self.entry(collector).transpose().map_or(Ok(()), |entry| collector.add(entry))
    }

    /// Returns `None` for a record that only sets base fields, or that names an empty instance or multiple resource.
    fn entry(&self, collector: &Collector<'_>) -> Result<Option<Entry>, String> {
        if self.fields.iter().all(|(label, _)| BASE_LABELS.contains(&&**label) || label == "bver") {
            return Ok(None);
        }
        let name = [self.text("bn")?, self.text("n")?].map(Option::unwrap_or_default).concat();
        let path = resolve_name(&name, collector).ok_or_else(|| {
            format!("{}: not a path such as /3303/0/5700; gateway prefixes are not supported", excerpt(&name))
        })?;
        if name.is_empty() && path.ids().is_empty() {
            return Err("a record has no name".to_owned());
        }
        self.entry_at(&path, collector).map_err(|why| format!("{path}: {why}"))
    }

    fn entry_at(&self, path: &ResourcePath, collector: &Collector<'_>) -> Result<Option<Entry>, String> {
        // RFC 8428 4.4.
        if let Some((label, _)) = self.fields.iter().find(|(label, _)| label.ends_with('_')) {
            return Err(format!("the mandatory field {} is not supported", excerpt(label)));
        }
        let mut values = self.fields.iter().filter(|(label, _)| VALUE_LABELS.contains(&&**label));
        let Some((label, value)) = values.next() else {
            let may_be_empty =
                path.ids().len() < 3 || (path.ids().len() == 3 && is_multiple(path, collector));
            return if may_be_empty { Ok(None) } else { Err("the record has no value".to_owned()) };
        };
        if values.next().is_some() {
            return Err("the record has more than one value".to_owned());
        }
        let value = match (&**label, value.clone()?) {
            ("v", value) if self.get("bv")?.is_some() => self.add_base_value(&value)?,
            ("vd", Value::Text(text)) => plain::base64(&text)?,
            ("sv", Value::Text(text)) if collector.resources.data_type(path) == Some(DataType::Opaque) => {
                plain::base64(&text)?
            }
            ("vlo", value) => DataType::ObjectLink.parse(&value.to_string())?,
            (_, value) => value,
        };
        let time =
            [self.number("bt")?, self.number("t")?].into_iter().flatten().reduce(|base, time| base + time);
        let unit = self.text("u")?.or(self.text("bu")?).map(str::to_owned);
        Ok(Some(Entry { path: path.clone(), value, time, unit }))
    }

    fn add_base_value(&self, value: &Value) -> Result<Value, String> {
        Ok(match (self.get("bv")?, value) {
            (Some(Value::Integer(base)), Value::Integer(value)) => {
                Value::integer(i128::from(*base) + i128::from(*value))
            }
            _ => Value::Float([self.number("bv")?, self.number("v")?].into_iter().flatten().sum()),
        })
    }

    fn get(&self, wanted: &str) -> Result<Option<&Value>, String> {
        let field = self.fields.iter().find(|(label, _)| label == wanted);
        field.map(|(_, value)| value.as_ref().map_err(|why| format!("field {wanted}: {why}"))).transpose()
    }

    fn text(&self, label: &str) -> Result<Option<&str>, String> {
        match self.get(label)? {
            None => Ok(None),
            Some(Value::Text(text)) if text.len() <= TEXT_MAX => Ok(Some(text)),
            Some(_) => Err(format!("field {label} is not a string of at most {TEXT_MAX} bytes")),
        }
    }

    fn number(&self, label: &str) -> Result<Option<f64>, String> {
        let number = match self.get(label)? {
            None => return Ok(None),
            Some(Value::Integer(number)) => Some(*number as f64),
            Some(Value::Float(number)) => Some(*number),
            Some(Value::Text(text)) if text.len() <= TEXT_MAX => text.parse().ok(),
            Some(_) => None,
        };
        number.map(Some).ok_or_else(|| format!("field {label} is not a number"))
    }
}

fn resolve_name(name: &str, collector: &Collector<'_>) -> Option<ResourcePath> {
    let segments = |text| str::split(text, '/').filter(|segment| !segment.is_empty()).collect::<Vec<_>>();
    let all = segments(name);
    let below_root = all.strip_prefix(&segments(collector.root)[..]).unwrap_or(&all);
    let ids: Vec<u16> = below_root.iter().map(|segment| segment.parse().ok()).collect::<Option<_>>()?;
    let requested = collector.path.ids();
    if name.starts_with('/') || below_root.len() < all.len() {
        return Some(ResourcePath::of(&ids));
    }
    // Other names are relative to the requested path, but some devices omit the slash of an absolute name.
    let relative = ResourcePath::of(&[requested, &ids].concat());
    let is_resource_instance = relative.ids().len() == 4 && is_multiple(&relative, collector);
    let is_absolute = ids.len() >= 3 && ids.starts_with(requested) && !is_resource_instance;
    Some(if is_absolute { ResourcePath::of(&ids) } else { relative })
}

fn is_multiple(path: &ResourcePath, collector: &Collector<'_>) -> bool {
    collector.resources.definition(path).is_some_and(|definition| definition.is_multiple)
}

/// The records of a request.
pub(super) struct Pack<'a> {
    base_name: String,
    records: Vec<(String, Option<Scalar<'a>>)>,
}

impl<'a> Pack<'a> {
    pub(super) fn of_fields(root: &str, path: &ResourcePath, fields: &[Field<'a>]) -> Pack<'a> {
        let root = root.trim_end_matches('/');
        let base_name = match fields {
            _ if path.ids().is_empty() => String::new(),
            [field] if field.ids == path.ids() => format!("{root}{path}"),
            _ => format!("{root}{path}/"),
        };
        let record = |field: &Field<'a>| {
            (format!("{root}{}", ResourcePath::of(field.ids)).split_off(base_name.len()), Some(field.value))
        };
        Pack { records: fields.iter().map(record).collect(), base_name }
    }

    pub(super) fn of_paths(root: &str, paths: &[ResourcePath]) -> Pack<'a> {
        let root = root.trim_end_matches('/');
        let record = |path: &ResourcePath| match path.ids() {
            [] => (format!("{root}/"), None),
            _ => (format!("{root}{path}"), None),
        };
        Pack { base_name: String::new(), records: paths.iter().map(record).collect() }
    }

    /// Returns the labels and values of each record. The first record has the base name.
    fn labelled(&self) -> impl Iterator<Item = Vec<(&'static str, Scalar<'_>)>> {
        self.records.iter().enumerate().map(|(index, (name, value))| {
            let names = [("bn", if index == 0 { self.base_name.as_str() } else { "" }), ("n", name)];
            let names = names.into_iter().filter(|(_, name)| !name.is_empty());
            let value = value.map(|value| match value {
                Scalar::Integer(_) | Scalar::Unsigned(_) | Scalar::Float(_) | Scalar::Time(_) => ("v", value),
                Scalar::Boolean(_) => ("vb", value),
                Scalar::Text(_) => ("vs", value),
                Scalar::Opaque(_) => ("vd", value),
                Scalar::Link(..) => ("vlo", value),
            });
            names.map(|(label, name)| (label, Scalar::Text(name))).chain(value).collect()
        })
    }
}
