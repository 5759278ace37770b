//! Reads settings from the text of a TOML file.

use crate::{setting_hint, setting_units};
use serde::de::DeserializeOwned;

/// Returns the settings in a text. Sizes and times may have units: `"1 GiB"`, `"30 s"`.
///
/// # Errors
/// The line number and the reason, to be appended to the file name:
/// `3: unknown setting "adminn"; did you mean "admin"?`
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    let plain = setting_units::without_units(text)
        .map_err(|wrong| format!("{}: {}", setting_hint::line(text, wrong.at), wrong.why))?;
    toml::from_str(&plain).map_err(|error| setting_hint::explain(&plain, &error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[derive(Debug, Default, Deserialize, PartialEq)]
    #[serde(deny_unknown_fields, default)]
    struct Settings {
        free_bytes_min: u64,
        timeout_ms: u32,
        shards: u64,
    }

    #[test]
    fn sizes_and_times_may_have_units() {
        let expected = Settings { free_bytes_min: 1 << 30, timeout_ms: 30_000, shards: 0 };
        for text in [
            "free_bytes_min = \"1 GiB\"\ntimeout_ms = \"30 s\"",
            "free_bytes_min = 1_073_741_824\ntimeout_ms = 30000",
        ] {
            assert_eq!(parse::<Settings>(text).as_ref(), Ok(&expected), "{text}");
        }
    }

    #[test]
    fn an_invalid_value_is_reported_with_its_line() {
        for (text, expected) in [
            (
                "\nfree_bytes_min = \"1 GX\"",
                r#"2: free_bytes_min must be a number of bytes, such as 1073741824 or "1 GiB""#,
            ),
            (
                "free_bytes_min = -1",
                r#"1: free_bytes_min must be a number of bytes, such as 1073741824 or "1 GiB""#,
            ),
            (
                "timeout_ms = 1.5",
                r#"1: timeout_ms must be a number of milliseconds, such as 30000 or "30 s""#,
            ),
            (
                "free_bytes_min = \"1 GiB\"\ntimeout_ms = \"30 s\"\nshards = \"many\"",
                r#"3: invalid type: string "many", expected a whole number"#,
            ),
            (
                "timeout_ms = \"60 d\"\n",
                "1: invalid value: integer `5184000000`, expected a whole number up to 4294967295",
            ),
            ("shards = ", "1: string values must be quoted"),
        ] {
            let seen = parse::<Settings>(text).unwrap_err();
            assert!(seen.starts_with(expected), "{text}\nsays {seen:?}, not {expected:?}");
        }
    }
}
