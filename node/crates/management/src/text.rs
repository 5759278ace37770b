//! Decodes a message from the character set that its device uses.
//!
//! Most devices send UTF-8. Older ones send ISO-8859-1 and declare it in the content type, in the XML declaration, or
//! not at all.

use std::borrow::Cow;

/// The Windows-1252 characters at 0x80 to 0x9F, where ISO-8859-1 has unused control characters.
const WINDOWS: [char; 32] = [
    '\u{20ac}', '\u{81}', '\u{201a}', '\u{192}', '\u{201e}', '\u{2026}', '\u{2020}', '\u{2021}', '\u{2c6}',
    '\u{2030}', '\u{160}', '\u{2039}', '\u{152}', '\u{8d}', '\u{17d}', '\u{8f}', '\u{90}', '\u{2018}',
    '\u{2019}', '\u{201c}', '\u{201d}', '\u{2022}', '\u{2013}', '\u{2014}', '\u{2dc}', '\u{2122}', '\u{161}',
    '\u{203a}', '\u{153}', '\u{9d}', '\u{17e}', '\u{178}',
];
/// Number of leading bytes that are searched for the XML declaration.
const DECLARATION_MAX: usize = 200;

/// Decodes a message. The charset in the request's `content_type` overrides the XML declaration.
pub fn decoded<'a>(content_type: &str, bytes: &'a [u8]) -> Cow<'a, str> {
    let beginning = String::from_utf8_lossy(&bytes[..bytes.len().min(DECLARATION_MAX)]);
    let declaration = beginning.trim_start().strip_prefix("<?xml").and_then(|rest| rest.split_once("?>"));
    let encoding = attribute_value(content_type, "charset")
        .or_else(|| declaration.and_then(|(declaration, _)| attribute_value(declaration, "encoding")));
    match (encoding, std::str::from_utf8(bytes)) {
        (Some(name), _) if is_latin(&name) => latin(bytes),
        (_, Ok(text)) => Cow::Borrowed(text),
        // A truncated character must not change how the rest is decoded.
        (Some(_), Err(_)) => String::from_utf8_lossy(bytes),
        (None, Err(_)) => latin(bytes),
    }
}

/// Returns the value of `name=value`, in lower case.
fn attribute_value(text: &str, name: &str) -> Option<String> {
    let text = text.to_ascii_lowercase();
    let (_, rest) = text.split_once(name)?;
    let value = rest.trim_start().strip_prefix('=')?.trim_start();
    let value = value.trim_start_matches(['"', '\'']).split(['"', '\'', ';', ' ', ',']).next()?;
    (!value.is_empty()).then(|| value.to_owned())
}

fn is_latin(name: &str) -> bool {
    matches!(
        name,
        "iso-8859-1" | "iso8859-1" | "iso_8859-1" | "latin1" | "latin-1" | "windows-1252" | "cp1252"
    )
}

fn latin(bytes: &[u8]) -> Cow<'static, str> {
    let character = |byte: &u8| match byte {
        0x80..=0x9f => WINDOWS[usize::from(byte - 0x80)],
        byte => char::from(*byte),
    };
    Cow::Owned(bytes.iter().map(character).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_keeps_its_umlauts_in_either_character_set() {
        let latin = b"<a>Gr\xf6\xdfe</a>";
        let declared =
            |name: &str| [format!("<?xml version='1.0' encoding='{name}'?>").as_bytes(), latin].concat();
        for (content_type, bytes) in [
            ("text/xml; charset=ISO-8859-1", latin.to_vec()),
            ("text/xml; charset=\"iso-8859-1\"", latin.to_vec()),
            ("text/xml", declared("ISO-8859-1")),
            ("text/xml", latin.to_vec()),
            ("text/xml; charset=utf-8", "<a>Größe</a>".as_bytes().to_vec()),
            ("", "<a>Größe</a>".as_bytes().to_vec()),
        ] {
            let text = decoded(content_type, &bytes);
            assert!(text.ends_with("<a>Größe</a>"), "{content_type}: {text}");
        }
        assert_eq!(decoded("text/xml; charset=utf-8", b"\xc3\xb6\xc3"), "ö\u{fffd}", "one that was cut off");
        assert_eq!(decoded("charset=latin1", b"5 \x80"), "5 €");
    }
}
