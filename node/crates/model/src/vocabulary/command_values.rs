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

/// Like [`pairs`], for replacing a text without touching the other values.
pub(crate) fn texts_mut(list: &mut Value) -> impl Iterator<Item = (String, &mut String)> {
    let items = if let Value::Struct(list) = list { list.fields.as_mut_slice() } else { &mut [] };
    items.iter_mut().filter_map(|(_, item)| {
        let Value::Struct(item) = item else { return None };
        let name = item.text("name")?.to_owned();
        match item.fields.iter_mut().find(|(field, _)| *field == "value")? {
            (_, Value::Any(Element { text, .. }) | Value::Text(text)) => Some((name, text)),
            _ => None,
        }
    })
}

/// Removes the pairs with this name, and returns the value of the first.
pub(crate) fn take(list: &mut Value, name: &str) -> Option<String> {
    let value = pairs(Some(list)).find(|(known, _)| *known == name)?.1.to_owned();
    if let Value::Struct(list) = list {
        list.fields
            .retain(|(_, item)| !matches!(item, Value::Struct(item) if item.text("name") == Some(name)));
    }
    Some(value)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::struct_of;

    #[test]
    fn replacing_a_text_keeps_the_structure_of_the_other_arguments() {
        let arguments = |password: &str| {
            let child = Element { name: "day".to_owned(), text: "Monday".to_owned(), ..Element::default() };
            let window = Value::Any(Element { children: vec![child], ..Element::default() });
            let items =
                [("window", window), ("password", Value::Text(password.to_owned()))].map(|(name, value)| {
                    let fields = vec![("name", Value::Text(name.to_owned())), ("value", value)];
                    ("execReqArg", struct_of("ExecReqArg", fields))
                });
            struct_of("ExecReqArgsList", items.into())
        };
        let mut changed = arguments("plain");
        for (_, text) in texts_mut(&mut changed).filter(|(name, _)| name == "password") {
            *text = "sealed".to_owned();
        }
        assert_eq!(changed, arguments("sealed"));
    }
}
