//! Parses a request or response primitive in JSON (docs/decisions/0104).
//!
//! Legacy clients send numbers as strings, and may wrap the primitive in `m2m:rqp` or `m2m:rsp`.

use super::{
    members::{Members, check_nested},
    values::not_implemented,
};
use banyan_model::Refusal;
use serde_json::{Value as Json, value::RawValue};
use std::{borrow::Cow, collections::BTreeMap};

/// The parameters that the HTTP binding has in its query.
const IN_QUERY: [&str; 11] = ["rcn", "rp", "da", "drt", "rids", "tids", "ltids", "tqi", "asi", "auri", "sqi"];
/// The parameters with a single value that the HTTP binding has elsewhere. Legacy clients send the name in `nm`.
const SCALARS: [&str; 14] =
    ["op", "to", "fr", "rqi", "rvi", "ty", "nm", "gid", "ot", "rqet", "rset", "oet", "ec", "vsi"];
const UNSUPPORTED: [&str; 3] = ["tkns", "grtm", "aus"];
/// The members of `fc` that list attributes with their values, and the prefix of those attributes in a query.
const ATTRIBUTE_CONDITIONS: [(&str, &str); 3] = [("atr", ""), ("catr", "c."), ("patr", "p.")];

/// A primitive whose content is still JSON text.
#[derive(Debug)]
pub struct Primitive {
    /// Numbers and booleans are converted to strings. Members that are `null` are omitted.
    parameters: BTreeMap<String, Json>,
    content: Option<Box<RawValue>>,
}

impl Primitive {
    /// Parses a message.
    ///
    /// # Errors
    /// The message is not a JSON object, or has two values for a parameter.
    pub fn parse(message: &[u8]) -> Result<Primitive, Refusal> {
        let invalid = |error: serde_json::Error| {
            Refusal::attribute(
                "primitive",
                format_args!(r#"expected JSON such as {{"op": 2, "to": ...}}: {error}"#),
            )
        };
        let parse =
            |json| serde_json::from_slice::<Members<'_, &RawValue>>(json).map_err(invalid)?.into_map();
        let mut members = parse(message)?;
        if let Some(inner) = members.get("m2m:rqp").or(members.get("m2m:rsp")).filter(|_| members.len() == 1)
        {
            members = parse(inner.get().as_bytes())?;
        }
        members.retain(|_, value| value.get() != "null");
        let content = members.remove("pc").map(RawValue::to_owned);
        let parameter = |(name, raw): (Cow<'_, str>, &RawValue)| {
            let value: Json = serde_json::from_str(raw.get()).map_err(invalid)?;
            check_nested(&name, raw.get())?;
            Ok((name.into_owned(), scalar(&value).map_or(value, Json::String)))
        };
        Ok(Primitive {
            parameters: members.into_iter().map(parameter).collect::<Result<_, Refusal>>()?,
            content,
        })
    }

    /// Returns the value of a parameter; `None` if it is missing, empty or structured.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.parameters.get(name)?.as_str().filter(|text| !text.is_empty())
    }

    /// Returns the JSON text of the content (`pc`).
    pub fn content(&self) -> Option<&str> {
        self.content.as_deref().map(RawValue::get)
    }

    /// Returns true for a response primitive.
    pub fn is_response(&self) -> bool {
        self.parameters.contains_key("rsc")
    }

    /// Checks that a request has only known parameters, and no structure in place of a single value.
    ///
    /// # Errors
    /// The error names the parameter.
    pub fn check_names(&self) -> Result<(), Refusal> {
        self.parameters.iter().try_for_each(|(name, value)| match name.as_str() {
            name if UNSUPPORTED.contains(&name) => Err(not_implemented(name)),
            name if SCALARS.contains(&name) && !value.is_string() => {
                Err(Refusal::attribute(name, "must be a string or a number"))
            }
            name if SCALARS.contains(&name) || IN_QUERY.contains(&name) || name == "fc" || name == "rt" => {
                Ok(())
            }
            name => Err(Refusal::attribute(name, "is not a parameter of a request")),
        })
    }

    /// Returns the parameters that the HTTP binding has in its query, with one pair for each value. The content of a
    /// RETRIEVE lists the attributes to return.
    ///
    /// # Errors
    /// A parameter has the wrong structure.
    pub fn query(&self, is_retrieve: bool) -> Result<Vec<(String, String)>, Refusal> {
        let mut pairs = Vec::new();
        for name in IN_QUERY {
            self.parameters.get(name).into_iter().try_for_each(|value| append(&mut pairs, name, value))?;
        }
        if let Some(response_type) = self.parameters.get("rt") {
            append(&mut pairs, "rt", response_type.get("rtv").unwrap_or(response_type))?;
        }
        match self.parameters.get("fc") {
            Some(Json::Object(criteria)) => {
                criteria.iter().try_for_each(|(name, value)| condition(&mut pairs, name, value))?
            }
            Some(_) => return Err(Refusal::attribute("fc", r#"expected an object such as {"fu": 1}"#)),
            None => {}
        }
        if let Some(content) = self.content().filter(|_| is_retrieve) {
            let content: Json =
                serde_json::from_str(content).map_err(|error| Refusal::attribute("pc", error))?;
            content.get("m2m:atrl").into_iter().try_for_each(|names| append(&mut pairs, "atrl", names))?;
        }
        Ok(pairs)
    }

    /// Returns the notification targets for the result of a non-blocking request.
    ///
    /// # Errors
    /// The targets are not strings.
    pub fn result_targets(&self) -> Result<Vec<String>, Refusal> {
        let mut pairs = Vec::new();
        let targets = self.parameters.get("rt").and_then(|response_type| response_type.get("nu"));
        targets.into_iter().try_for_each(|targets| append(&mut pairs, "rt: nu", targets))?;
        Ok(pairs.into_iter().map(|(_, target)| target).collect())
    }
}

/// Returns true if a request has an empty list of notification targets for its result.
pub fn has_empty_targets(request: &Primitive) -> bool {
    let targets = request.parameters.get("rt").and_then(|response_type| response_type.get("nu"));
    targets.and_then(Json::as_array).is_some_and(Vec::is_empty)
}

fn condition(pairs: &mut Vec<(String, String)>, name: &str, value: &Json) -> Result<(), Refusal> {
    let Some((_, prefix)) = ATTRIBUTE_CONDITIONS.iter().find(|(known, _)| *known == name) else {
        return append(pairs, name, value);
    };
    items(value).iter().try_for_each(|item| match (item["nm"].as_str(), item.get("val")) {
        (Some(attribute), Some(value)) => append(pairs, &format!("{prefix}{attribute}"), value),
        _ => Err(Refusal::attribute(name, r#"expected entries such as {"nm": "rn", "val": "meter"}"#)),
    })
}

/// Appends a pair for a value, or for each item of a list.
fn append(pairs: &mut Vec<(String, String)>, name: &str, value: &Json) -> Result<(), Refusal> {
    for item in items(value) {
        let text = scalar(item)
            .ok_or_else(|| Refusal::attribute(name, "must be a string, a number or a list of those"))?;
        pairs.push((name.to_owned(), text));
    }
    Ok(())
}

fn items(value: &Json) -> &[Json] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn scalar(value: &Json) -> Option<String> {
    match value {
        Json::String(text) => Some(text.clone()),
        Json::Number(_) | Json::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(message: &str) -> String {
        let primitive = Primitive::parse(message.as_bytes()).unwrap();
        match primitive.check_names().and_then(|()| primitive.query(true)) {
            Ok(pairs) => {
                pairs.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join("&")
            }
            Err(error) => error.info,
        }
    }

    #[test]
    fn parameters_become_the_query_of_the_http_binding() {
        for (message, expected) in [
            (r#"{"rcn":4,"fc":{"ty":[3,"4"],"fu":1},"rt":{"rtv":1}}"#, "rcn=4&rt=1&fu=1&ty=3&ty=4"),
            (r#"{"m2m:rqp":{"rcn":"1","pc":{"m2m:atrl":["rn","ct"]},"drt":null}}"#, "rcn=1&atrl=rn&atrl=ct"),
            (r#"{"fc":{"atr":[{"nm":"rr","val":true}],"patr":{"nm":"rn","val":"a*"}}}"#, "rr=true&p.rn=a*"),
            (r#"{"fc":{"atr":["rn"]}}"#, r#"atr: expected entries such as {"nm": "rn", "val": "meter"}"#),
            (r#"{"fc":{"lbl":[{}]}}"#, "lbl: must be a string, a number or a list of those"),
            (r#"{"to":["a"]}"#, "to: must be a string or a number"),
            (r#"{"from":"Ca"}"#, "from: is not a parameter of a request"),
            (r#"{"tkns":["t"]}"#, "tkns: not implemented"),
        ] {
            assert_eq!(query(message), expected, "{message}");
        }
    }

    #[test]
    fn a_parameter_with_two_values_is_rejected() {
        for (message, name) in [
            (r#"{"to":"Ca","to":"Cb"}"#, "to: "),
            (r#"{"m2m:rqp":{"op":2,"op":4}}"#, "op: "),
            (r#"{"fc":{"lbl":"a","lbl":"b"}}"#, "fc: lbl: "),
        ] {
            let error = Primitive::parse(message.as_bytes()).unwrap_err().info;
            assert!(error.starts_with(name) && error.contains("more than once"), "{error}");
        }
    }

    #[test]
    fn the_content_keeps_its_text() {
        let primitive =
            Primitive::parse(br#"{"op":1,"pc":{"m2m:cin":{"con":89014103211118510720}}}"#).unwrap();
        assert_eq!(primitive.content(), Some(r#"{"m2m:cin":{"con":89014103211118510720}}"#));
        assert_eq!(primitive.text("op"), Some("1"));
    }
}
