//! Converts an HTTP query to the parameters of a request primitive (docs/standard/onem2m/requests.md 3).

use super::parameters;
use serde_json::{Value as Json, json};

/// The parameters of a query that a primitive has outside of its filter criteria.
const PARAMETERS: [&str; 4] = ["rcn", "drt", "da", "rp"];
/// The filter criteria with one value, and those with a list. Any other name is that of an attribute.
const CRITERIA: [&str; 17] = [
    "crb", "cra", "ms", "us", "sts", "stb", "exb", "exa", "sza", "szb", "fu", "lim", "fo", "lvl", "ofst",
    "arp", "lbq",
];
const LIST_CRITERIA: [&str; 7] = ["lbl", "clbl", "palb", "cty", "ty", "chty", "pty"];
/// The names whose values are strings even if they look like numbers.
const TEXTS: [&str; 8] = ["lbl", "clbl", "palb", "arp", "lbq", "rn", "gid", "nm"];

/// Adds the parameters of a query to a primitive. With `has_no_content`, an attribute list becomes its content.
pub(super) fn add_to(primitive: &mut Json, query: &str, has_no_content: bool) {
    for (name, text) in parameters::pairs(query) {
        match (name.as_str(), typed(&name, &text)) {
            ("rt", value) => primitive["rt"]["rtv"] = value,
            (name, value) if PARAMETERS.contains(&name) => primitive[name] = value,
            (name, value) if CRITERIA.contains(&name) => primitive["fc"][name] = value,
            (name, value) if LIST_CRITERIA.contains(&name) => append(&mut primitive["fc"][name], value),
            ("atrl", _) if has_no_content => append(&mut primitive["pc"]["m2m:atrl"], text.into()),
            (name, value) => {
                let mut relatives = [("catr", "c."), ("patr", "p.")].into_iter();
                let relative = relatives.find_map(|(list, prefix)| Some((list, name.strip_prefix(prefix)?)));
                let (list, name) = relative.unwrap_or(("atr", name));
                append(&mut primitive["fc"][list], json!({ "nm": name, "val": value }));
            }
        }
    }
}

fn append(list: &mut Json, item: Json) {
    match list {
        Json::Array(items) => items.push(item),
        _ => *list = json!([item]),
    }
}

/// Returns the JSON value for the text of a parameter.
pub(super) fn typed(name: &str, text: &str) -> Json {
    match text.parse::<Json>() {
        Ok(value) if (value.is_i64() || value.is_boolean()) && !TEXTS.contains(&name) => value,
        _ => text.into(),
    }
}
