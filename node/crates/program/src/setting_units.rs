//! Human-readable units for size and duration settings: `free_bytes_min = "1 GiB"`, `timeout_ms = "30 s"`.
//!
//! A setting's name specifies its unit, so one rule covers all settings of all binaries. Values with units are
//! converted to numbers before deserialization. The binaries never write units, because older releases accept only
//! numbers.

use bytesize::ByteSize;
use std::{ops::Range, time::Duration};
use toml::{
    Value,
    de::{DeTable, DeValue},
};

/// The quantity that a numeric setting represents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Quantity {
    Bytes,
    /// A duration, in units of `unit_ms` milliseconds.
    Time {
        unit_ms: u128,
    },
}

impl Quantity {
    /// Infers a setting's quantity from its name. Returns `None` if the setting has no unit.
    fn of(setting: &str) -> Option<Quantity> {
        if setting.split('_').any(|word| word == "bytes") {
            return Some(Quantity::Bytes);
        }
        let unit_ms = match setting.rsplit_once('_')?.1 {
            "ms" => 1,
            "s" => 1_000,
            "days" => 86_400_000,
            _ => return None,
        };
        Some(Quantity::Time { unit_ms })
    }

    /// Converts text to a number. Returns `None` if the text has no known unit, or is not an integer in the setting's
    /// unit.
    fn number(self, text: &str) -> Option<u64> {
        match self {
            Quantity::Bytes => text.trim().parse().ok().map(|ByteSize(bytes)| bytes),
            Quantity::Time { unit_ms } => {
                let time: Duration = humantime::parse_duration(text).ok()?;
                let unit_ns = unit_ms * 1_000_000;
                time.as_nanos()
                    .is_multiple_of(unit_ns)
                    .then(|| u64::try_from(time.as_nanos() / unit_ns).ok())?
            }
        }
    }

    /// Describes the valid values, for an error message.
    fn expected(self) -> &'static str {
        match self {
            Quantity::Bytes => r#"a number of bytes, such as 1073741824 or "1 GiB""#,
            Quantity::Time { unit_ms: 1 } => r#"a number of milliseconds, such as 30000 or "30 s""#,
            Quantity::Time { unit_ms: 1_000 } => r#"a number of seconds, such as 3600 or "1 h""#,
            Quantity::Time { .. } => r#"a number of days, such as 30 or "30 d""#,
        }
    }
}

fn refusal(setting: &str, quantity: Quantity) -> String {
    format!("{setting} must be {}", quantity.expected())
}

/// Returns the value of a setting without its unit.
///
/// # Errors
/// The value is not valid for the setting's quantity.
pub(crate) fn without_unit(setting: &str, value: Value) -> Result<Value, String> {
    let Some(quantity) = Quantity::of(setting) else { return Ok(value) };
    let number = match &value {
        Value::Integer(number) if *number >= 0 => return Ok(value),
        Value::String(text) => quantity.number(text).and_then(|number| i64::try_from(number).ok()),
        _ => None,
    };
    number.map(Value::Integer).ok_or_else(|| refusal(setting, quantity))
}

/// A value with an invalid unit, and its byte offset in the text.
pub(crate) struct WrongUnit {
    pub(crate) at: usize,
    pub(crate) why: String,
}

/// Replaces the values with units in a settings file by numbers. Line numbers are preserved for later errors. Text that
/// is not valid TOML is returned unchanged.
///
/// # Errors
/// The first value that is not valid for its setting's quantity.
pub(crate) fn without_units(text: &str) -> Result<String, WrongUnit> {
    let mut numbers = Vec::new();
    if let Ok(settings) = DeTable::parse(text) {
        add_numbers(settings.get_ref(), &mut numbers)?;
    }
    numbers.sort_by_key(|(place, _)| place.start);
    let mut plain = text.to_owned();
    for (place, number) in numbers.into_iter().rev() {
        plain.replace_range(place, &number.to_string());
    }
    Ok(plain)
}

/// Collects the span and the numeric value of each value with a unit.
fn add_numbers(table: &DeTable<'_>, numbers: &mut Vec<(Range<usize>, u64)>) -> Result<(), WrongUnit> {
    for (name, value) in table {
        let setting = name.get_ref();
        let place = value.span();
        match (value.get_ref(), Quantity::of(setting)) {
            (DeValue::Table(table), _) => add_numbers(table, numbers)?,
            (DeValue::Array(list), _) => {
                for table in list.iter().filter_map(|entry| entry.get_ref().as_table()) {
                    add_numbers(table, numbers)?;
                }
            }
            (_, None) => {}
            (DeValue::Integer(number), Some(_)) if !number.as_str().starts_with('-') => {}
            (value, Some(quantity)) => match value.as_str().and_then(|text| quantity.number(text)) {
                Some(number) => numbers.push((place, number)),
                None => return Err(WrongUnit { at: place.start, why: refusal(setting, quantity) }),
            },
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_name_determines_the_unit() {
        for (setting, text, expected) in [
            ("free_bytes_min", "1 GiB", Some(1 << 30)),
            ("free_bytes_min", "1GB", Some(1_000_000_000)),
            ("export_bytes_per_second_max", "1.5 MiB", Some(3 << 19)),
            ("log_file_bytes", "16 mib", Some(16 << 20)),
            ("log_file_bytes", "much", None),
            ("timeout_ms", "30 s", Some(30_000)),
            ("timeout_ms", "1h 30m", Some(5_400_000)),
            ("timeout_ms", "30", None),
            ("timeout_ms", "1 GiB", None),
            ("max_session_age_s", "2 min", Some(120)),
            ("max_session_age_s", "500 ms", None),
            ("kmr_lifetime_days", "52 weeks", Some(364)),
        ] {
            let quantity = Quantity::of(setting).unwrap();
            assert_eq!(quantity.number(text), expected, "{setting} = {text:?}");
        }
        for setting in ["shards", "handshakes_per_second", "listings_max", "handover_ca", "ms"] {
            assert_eq!(Quantity::of(setting), None, "{setting}");
        }
    }

    #[test]
    fn units_become_numbers_and_nothing_else_changes() {
        let text = "zone = \"1 GiB\" # \"2 s\"\n[storage]\nfree_bytes_min = \"1 KiB\"\nlog_file_bytes = 5\n\
                    [[mid.nodes]]\nmax_age_s = '''1 h'''\n[delivery]\nretry = { min_ms = \"2 s\", max_ms = 9 }\n";
        let expected = "zone = \"1 GiB\" # \"2 s\"\n[storage]\nfree_bytes_min = 1024\nlog_file_bytes = 5\n\
                        [[mid.nodes]]\nmax_age_s = 3600\n[delivery]\nretry = { min_ms = 2000, max_ms = 9 }\n";
        assert_eq!(without_units(text).map_err(|wrong| wrong.why), Ok(expected.to_owned()));
    }
}
