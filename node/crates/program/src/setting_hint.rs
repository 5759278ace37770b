//! Explains why a settings file cannot be parsed, and suggests the correct name for a misspelled setting.

/// Minimum similarity of two names, from 0 to 1.
const SIMILARITY_MIN: f64 = 0.8;

/// The parser's type names and their user-facing descriptions.
const TYPES: [(&str, &str); 7] = [
    ("u64", "a whole number"),
    ("usize", "a whole number"),
    ("u32", "a whole number up to 4294967295"),
    ("a boolean", "true or false"),
    ("a sequence", "a list"),
    ("a map", "a table"),
    ("path string", "a path"),
];

/// Returns the line number and the reason, to be appended to the file name:
/// `3: unknown setting "adminn"; did you mean "admin"?`
pub fn explain(text: &str, error: &toml::de::Error) -> String {
    format!("{}: {}", line(text, error.span().map_or(0, |span| span.start)), reason(error))
}

/// Returns a suggestion for an unknown setting: the most similar name, or all names if none is similar. Returns an
/// empty string for other errors.
pub fn hint(error: &toml::de::Error) -> String {
    match (names(error), nearest(error)) {
        (Some(_), Some(known)) => format!("; did you mean \"{known}\"?"),
        (Some((_, known)), None) if !known.is_empty() => {
            format!("; expected one of {}", known.join(", "))
        }
        _ => String::new(),
    }
}

/// Returns the number of the line that contains the byte offset `at`.
pub(crate) fn line(text: &str, at: usize) -> usize {
    text.bytes().take(at).filter(|byte| *byte == b'\n').count() + 1
}

/// Describes a setting's error without Rust type names.
pub(crate) fn reason(error: &toml::de::Error) -> String {
    if let Some((name, _)) = names(error) {
        return format!("unknown setting \"{name}\"{}", hint(error));
    }
    let message = error.message().trim();
    let Some((actual, expected)) = message.split_once(", expected ") else { return message.to_owned() };
    let plain = TYPES.iter().find(|(name, _)| *name == expected).map(|(_, plain)| *plain);
    let plain = plain.or_else(|| expected.starts_with("struct ").then_some("a table"));
    format!("{actual}, expected {}", plain.unwrap_or(expected))
}

/// Returns the known setting that is most similar to an unknown one, if any is similar enough.
pub(crate) fn nearest(error: &toml::de::Error) -> Option<&str> {
    let (name, settings) = names(error)?;
    let alike = settings.into_iter().map(|known| (strsim::jaro_winkler(name, known), known));
    let alike = alike.filter(|(alike, _)| *alike >= SIMILARITY_MIN);
    alike.max_by(|one, other| one.0.total_cmp(&other.0)).map(|(_, known)| known)
}

/// Returns the unknown setting and the valid names, or `None` for other errors.
pub(crate) fn names(error: &toml::de::Error) -> Option<(&str, Vec<&str>)> {
    let mut names = error.message().strip_prefix("unknown field")?.split('`').skip(1).step_by(2);
    Some((names.next()?, names.collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[derive(Debug, Default, Deserialize)]
    #[serde(deny_unknown_fields, default)]
    #[allow(dead_code, reason = "only its keys matter")]
    struct Settings {
        admin: String,
        connections_max: u32,
    }

    #[test]
    fn the_line_and_the_nearest_setting_are_named() {
        for (text, expected) in [
            ("conections_max = 5", r#"1: unknown setting "conections_max"; did you mean "connections_max"?"#),
            ("admin = \"a\"\r\n\r\nadmn = 1", r#"3: unknown setting "admn"; did you mean "admin"?"#),
            ("colour = 1", r#"1: unknown setting "colour"; expected one of admin, connections_max"#),
            ("\nadmin = 1", "2: invalid type: integer `1`, expected a string"),
            ("connections_max = []", "1: invalid type: sequence, expected a whole number up to 4294967295"),
        ] {
            let error = toml::from_str::<Settings>(text).unwrap_err();
            assert_eq!(explain(text, &error), expected, "{text}");
        }
        let error = toml::from_str::<Settings>("admin = ").unwrap_err();
        assert_eq!(hint(&error), "");
    }
}
