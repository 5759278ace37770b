//! Distinguishes values from documents. Other servers treat any JSON as a value; here it may also be a resource or
//! message.

use super::json::{self, Json};
use crate::schema::{self, Root};

/// Classification of a JSON body.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JsonKind {
    /// A standard resource or message, or a contentInstance with a misspelled root name.
    Document,
    /// Any other non-empty JSON.
    Value,
    /// `{}`, `null` or nothing.
    Empty,
    /// Invalid JSON.
    Broken,
}

impl JsonKind {
    /// Classifies a JSON body. The body is a document if its only member is an object named after a resource or
    /// message. This prevents `{"container": {...}}` from being stored as a value when it is sent to the wrong address.
    pub fn of(bytes: &[u8]) -> JsonKind {
        let bytes = bytes.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(bytes);
        let Ok(text) = std::str::from_utf8(bytes) else { return JsonKind::Broken };
        if text.trim().is_empty() {
            return JsonKind::Empty;
        }
        let kind = json::with_value(text, |value| match json::open(value) {
            Ok(Json::Object(members)) => match &members[..] {
                [] => JsonKind::Empty,
                [(name, value)] if json::is_object(value) && is_document_name(name) => JsonKind::Document,
                _ => JsonKind::Value,
            },
            Ok(Json::Null) => JsonKind::Empty,
            Ok(_) => JsonKind::Value,
            Err(_) => JsonKind::Broken,
        });
        kind.unwrap_or(JsonKind::Broken)
    }
}

fn is_document_name(name: &str) -> bool {
    const INSTANCE: &str = "contentinstance";
    let letters = name.chars().filter(char::is_ascii_alphabetic).map(|letter| letter.to_ascii_lowercase());
    // A longer name cannot be a misspelling of `contentInstance`, so truncating it does not change the result.
    let letters: String = letters.take(2 * INSTANCE.len()).collect();
    matches!(schema::root(name), Some(Root::Resource(_) | Root::Message(_)))
        || strsim::damerau_levenshtein(&letters, INSTANCE) <= 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_a_document_if_it_names_one() {
        for (text, expected) in [
            (r#"{"contentInstance":{"content":{}}}"#, JsonKind::Document),
            (r#"{"content_instace":{}}"#, JsonKind::Document),
            (r#"{"container":{"id":"power"}}"#, JsonKind::Document),
            (r#"{"notify":{}}"#, JsonKind::Document),
            (r#"{"container":5}"#, JsonKind::Value),
            (r#"{"maxNrOfInstances":5}"#, JsonKind::Value),
            (r#"{"ENERGY":{"Power":420}}"#, JsonKind::Value),
            (r#"{"container":{},"v":5}"#, JsonKind::Value),
            (r#"{"Temperature":nan}"#, JsonKind::Value),
            ("[]", JsonKind::Value),
            ("21.5", JsonKind::Value),
            (" {} ", JsonKind::Empty),
            ("null", JsonKind::Empty),
            ("", JsonKind::Empty),
            (r#"{"v":5"#, JsonKind::Broken),
            ("<v/>", JsonKind::Broken),
        ] {
            assert_eq!(JsonKind::of(text.as_bytes()), expected, "{text}");
        }
    }
}
