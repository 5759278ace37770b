//! Reads the JSON of a named attribute as the texts that a filter compares. The edge has validated the JSON.

use std::str::Chars;

/// Returns the text of a scalar, or those of the scalars in a list. A structure has none.
pub(super) fn texts(json: &str) -> Vec<String> {
    let is_separator = |character: char| matches!(character, '[' | ']' | ',') || character.is_whitespace();
    let mut texts = Vec::new();
    let mut rest = json.chars();
    while let Some(first) = rest.find(|character| !is_separator(*character)) {
        texts.push(match first {
            '{' => return Vec::new(),
            '"' => string(&mut rest),
            _ => [first].into_iter().chain(rest.by_ref().take_while(|next| !is_separator(*next))).collect(),
        });
    }
    texts
}

/// Decodes a string up to its closing quote. Many JSON libraries escape all non-ASCII characters, or slashes.
fn string(rest: &mut Chars<'_>) -> String {
    let mut units = Vec::new();
    while let Some(character) = rest.next().filter(|character| *character != '"') {
        let character = match (character == '\\').then(|| rest.next()).flatten() {
            None => character,
            Some('u') => {
                units.extend(u16::from_str_radix(&rest.by_ref().take(4).collect::<String>(), 16));
                continue;
            }
            Some('b') => '\u{8}',
            Some('f') => '\u{c}',
            Some('n') => '\n',
            Some('r') => '\r',
            Some('t') => '\t',
            Some(escaped) => escaped,
        };
        units.extend_from_slice(character.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16_lossy(&units)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scalars_and_lists_are_decoded() {
        for (json, expected) in [
            ("21.50", &["21.50"][..]),
            (r#""""#, &[""]),
            (r#""K\u00fcche \ud83d\udca1 a\/b\n""#, &["Küche 💡 a/b\n"]),
            (r#"[ "a\",", "{b}\\" ,true,7]"#, &["a\",", "{b}\\", "true", "7"]),
            (r#"[{"a":1}]"#, &[]),
        ] {
            assert_eq!(texts(json), expected, "{json}");
        }
    }
}
