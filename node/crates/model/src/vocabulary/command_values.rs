//! The name-value pairs of a management command: execReqArgs and execResult.

use crate::{
    Value,
    value::{Element, Struct},
};

/// Returns the names and values in execReqArgs or execResult.
pub fn pairs(list: Option<&Value>) -> impl Iterator<Item = (&str, &str)> {
    let items = match list {
        Some(Value::Struct(list)) => list.fields.as_slice(),
        _ => &[],
    };
    items.iter().filter_map(|(_, item)| {
        let Value::Struct(item) = item else { return None };
        let value = match item.get("value") {
            Some(Value::Any(element)) => element.text.as_str(),
            Some(Value::Text(text)) => text,
            _ => "",
        };
        Some((item.text("name")?, value))
    })
}

/// Builds an execReqArgs value.
pub fn arguments(pairs: impl IntoIterator<Item = (String, String)>) -> Value {
    list(("ExecReqArgsList", "execReqArg", "ExecReqArg"), pairs)
}

/// Builds an execResult value.
pub fn results(pairs: impl IntoIterator<Item = (String, String)>) -> Value {
    list(("ExecResultList", "execResultItem", "ExecResultItem"), pairs)
}

/// Builds a list, given the names of the list type, the item field and the item type.
fn list(
    (list, field, item): (&'static str, &'static str, &'static str),
    pairs: impl IntoIterator<Item = (String, String)>,
) -> Value {
    let pair = |(name, value): (String, String)| {
        let value = Value::Any(Element { text: value, ..Element::default() });
        let fields = vec![("name", Value::Text(name)), ("value", value)];
        (field, Value::Struct(Struct { name: item, fields }))
    };
    Value::Struct(Struct { name: list, fields: pairs.into_iter().map(pair).collect() })
}
