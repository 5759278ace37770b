//! Formats the results of a finished command. Their text comes from the device, so it is printed only through `table`,
//! which escapes control characters.

use crate::table::{or_dash, table};
use serde::Deserialize;
use std::collections::BTreeMap;

/// An element of the result `values` of an LwM2M read or observe.
#[derive(Deserialize)]
struct ResourceValue {
    path: String,
    value: String,
    #[serde(default)]
    name: String,
    #[serde(default)]
    unit: String,
}

/// Returns the values, links or path that an LwM2M command has returned, and why any values were omitted.
pub(super) fn returned(results: &BTreeMap<String, String>) -> Option<String> {
    let section = |name: &str| {
        results.get(name).map(|text| match name {
            "values" => values(text),
            "links" => links(text),
            _ => table(&[&name.to_uppercase()], vec![vec![text.clone()]]),
        })
    };
    ["values", "links", "path", "omitted"].into_iter().filter_map(section).reduce(|all, next| all + &next)
}

fn values(json: &str) -> String {
    let row = |one: ResourceValue| vec![one.path, or_dash(&one.name), one.value, one.unit];
    match serde_json::from_str::<Vec<ResourceValue>>(json) {
        Ok(values) => table(&["PATH", "NAME", "VALUE", "UNIT"], values.into_iter().map(row).collect()),
        // A custom command may have a result with the same name.
        Err(_) => table(&["VALUES"], vec![vec![json.to_owned()]]),
    }
}

fn links(text: &str) -> String {
    let mut is_quoted = false;
    let links = text.split(|character| {
        is_quoted ^= character == '"';
        character == ',' && !is_quoted
    });
    table(&["LINK"], links.map(|link| vec![link.trim().to_owned()]).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_tables_without_control_characters() {
        let shown = |name: &str, value: &str| returned(&[(name.to_owned(), value.to_owned())].into());
        let values = r#"[{"path":"/9/0/1","value":"1.5","name":"Volume","unit":"m3"},{"path":"/9/0/2","value":"a\rb"}]"#;
        let expected = "\nPATH    NAME    VALUE  UNIT\n/9/0/1  Volume  1.5    m3\n/9/0/2  -       a\\rb\n";
        assert_eq!(shown("values", values).unwrap(), expected);
        assert_eq!(shown("links", r#"</3>;x="a,b",</3/0>"#).unwrap(), "\nLINK\n</3>;x=\"a,b\"\n</3/0>\n");
        assert_eq!(shown("path", "/9/2").unwrap(), "\nPATH\n/9/2\n");
        assert_eq!(shown("omitted", "1 invalid").unwrap(), "\nOMITTED\n1 invalid\n");
        assert_eq!(shown("faultCode", "0"), None);
    }
}
