//! The profile of an LwM2M device: desired values named `lwm2m.*`, which configure the server instead of the device
//! (docs/lwm2m.md).

use crate::{masking::SecretMask, times::duration_ms};
use std::{ops::RangeInclusive, time::Duration};

/// The start of the name of every setting.
pub const PREFIX: &str = "lwm2m.";
/// Maximum number of observations of a device, of paths in one, and of paths with attributes.
pub const PATHS_MAX: usize = 64;

const SETTINGS: &str = "observe, attributes, awake, block_bytes, ack_timeout, response_timeout, format, readings, \
                        bootstrap.lifetime, bootstrap.binding, bootstrap.uri, bootstrap.security_instance or \
                        bootstrap/OBJECT/INSTANCE/RESOURCE";
const FORMATS: [(&str, u32); 5] =
    [("senml-cbor", 112), ("senml-json", 110), ("tlv", 11_542), ("json", 11_543), ("lwm2m-cbor", 11_544)];

/// The settings for one device. `None` selects the server's default.
#[derive(Clone, PartialEq, Debug, Default)]
#[non_exhaustive]
pub struct Profile {
    /// The observations. One with several patterns is a composite observation.
    pub observe: Option<Vec<Vec<PathPattern>>>,
    /// The attributes to write, as the query of a Write-Attributes request.
    pub attributes: Vec<(PathPattern, String)>,
    /// The time for which the device listens in queue mode.
    pub awake: Option<Duration>,
    /// The largest block that is sent.
    pub block_bytes: Option<usize>,
    /// The time until a request is first retransmitted.
    pub ack_timeout: Option<Duration>,
    /// The timeout for a response.
    pub response_timeout: Option<Duration>,
    /// The Content-Format that is tried first.
    pub format: Option<u32>,
    /// True if readings are named after their resources' definitions instead of their ids.
    pub names_readings: bool,
    /// What bootstrap writes.
    pub bootstrap: BootstrapProfile,
    /// The resources whose values must not be stored or shown.
    pub secrets: SecretMask,
}

/// The values that bootstrap writes.
#[derive(Clone, PartialEq, Debug, Default)]
#[non_exhaustive]
pub struct BootstrapProfile {
    /// The registration lifetime.
    pub lifetime: Option<Duration>,
    /// The binding, such as `U` or `UQ`.
    pub binding: Option<String>,
    /// The server's URI.
    pub uri: Option<String>,
    /// The instance of the Security object, for a device without Bootstrap-Discover.
    pub security_instance: Option<u16>,
    /// Further resources with their values.
    pub values: Vec<(Vec<u16>, String)>,
}

/// A path whose object instance may be `*`.
#[derive(Clone, PartialEq, Debug)]
pub struct PathPattern {
    ids: Vec<u16>,
    is_any_instance: bool,
}

impl PathPattern {
    fn parse(text: &str) -> Result<PathPattern, String> {
        let segments = || text.strip_prefix('/').unwrap_or_default().split('/');
        let id = |(at, segment): (usize, &str)| {
            if (at, segment) == (1, "*") { Some(0) } else { segment.parse().ok() }
        };
        let ids: Option<Vec<u16>> = segments().enumerate().map(id).collect();
        let ids = ids.filter(|ids| ids.len() <= 4);
        let ids =
            ids.ok_or_else(|| format!("{text:?} is not a path such as /3303/0/5700 or /3303/*/5700"))?;
        Ok(PathPattern { ids, is_any_instance: segments().nth(1) == Some("*") })
    }

    /// Returns the path that the pattern selects in a registered object or object instance.
    pub fn select(&self, registered: &[u16]) -> Option<Vec<u16>> {
        let mut ids = self.ids.clone();
        if self.is_any_instance {
            ids[1] = *registered.get(1)?;
        }
        registered.starts_with(&ids[..ids.len().min(2)]).then_some(ids)
    }
}

impl Profile {
    /// Applies the desired value with this name.
    ///
    /// # Errors
    /// The setting is unknown, or its value is invalid.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        self.apply(key.strip_prefix(PREFIX).unwrap_or_default(), value).map_err(|why| format!("{key}: {why}"))
    }

    fn apply(&mut self, setting: &str, value: &str) -> Result<(), String> {
        match setting {
            "observe" => {
                let paths = |paths: &str| list(paths.split(','), PathPattern::parse);
                self.observe = Some(list(value.split_whitespace(), paths)?);
            }
            "attributes" => self.attributes = list(value.split_whitespace(), attributes)?,
            "awake" => self.awake = Some(duration(value, 1..=86_400)?),
            "ack_timeout" => self.ack_timeout = Some(duration(value, 1..=300)?),
            "response_timeout" => self.response_timeout = Some(duration(value, 1..=3_600)?),
            "block_bytes" => {
                let is_valid = |bytes: &usize| bytes.is_power_of_two() && (16..=1_024).contains(bytes);
                let bytes = value.parse().ok().filter(is_valid);
                self.block_bytes = Some(bytes.ok_or("expected 16, 32, 64, 128, 256, 512 or 1024")?);
            }
            "format" => {
                let format = FORMATS.iter().find(|(name, _)| name.eq_ignore_ascii_case(value));
                self.format =
                    Some(format.ok_or("expected senml-cbor, senml-json, tlv, json or lwm2m-cbor")?.1);
            }
            "readings" if matches!(value, "ids" | "names") => self.names_readings = value == "names",
            "readings" => return Err("expected ids or names".to_owned()),
            _ => return self.bootstrap.apply(setting.strip_prefix("bootstrap").unwrap_or_default(), value),
        }
        Ok(())
    }
}

impl BootstrapProfile {
    fn apply(&mut self, setting: &str, value: &str) -> Result<(), String> {
        match setting {
            ".lifetime" => self.lifetime = Some(duration(value, 1..=365 * 86_400)?),
            ".binding" if !value.is_empty() && value.chars().all(|letter| "UQTSN".contains(letter)) => {
                self.binding = Some(value.to_owned());
            }
            ".binding" => return Err("expected a binding such as U, UQ or T".to_owned()),
            ".uri"
                if ["coap://", "coaps://", "coap+tcp://"].iter().any(|scheme| value.starts_with(scheme)) =>
            {
                self.uri = Some(value.to_owned());
            }
            ".uri" => return Err("expected a URI such as coaps://lwm2m.example.net:5684".to_owned()),
            ".security_instance" => {
                self.security_instance =
                    Some(value.parse().map_err(|_| "expected an instance id such as 1")?);
            }
            path if path.starts_with('/') => match PathPattern::parse(path)? {
                PathPattern { ids, .. } if ids[0] == 0 => {
                    return Err(
                        "the Security object cannot be set, because presets are not encrypted".to_owned()
                    );
                }
                PathPattern { ids, is_any_instance: false } if ids.len() >= 3 => {
                    self.values.push((ids, value.to_owned()));
                }
                _ => return Err("expected the path of one resource, such as /11/0/1".to_owned()),
            },
            _ => return Err(format!("unknown setting; expected {PREFIX} followed by {SETTINGS}")),
        }
        Ok(())
    }
}

/// Checks a notification attribute (LwM2M 1.2 Core 5.1.2), and returns it as a query parameter. An empty value unsets it.
///
/// # Errors
/// The attribute is unknown, or its value is invalid.
pub fn attribute(name: &str, value: &str) -> Result<String, String> {
    let (is_valid, expected) = match name {
        "pmin" | "pmax" | "epmin" | "epmax" | "hqmax" => (value.parse::<u32>().is_ok(), "a whole number"),
        "gt" | "lt" | "st" => (value.parse().is_ok_and(f64::is_finite), "a number"),
        "edge" | "con" => (matches!(value, "0" | "1"), "0 or 1"),
        _ => {
            return Err(format!(
                "unknown attribute {name:?}; expected pmin, pmax, gt, lt, st, epmin, epmax, edge, con or hqmax"
            ));
        }
    };
    match value {
        "" => Ok(name.to_owned()),
        _ if is_valid && value.len() <= 32 => Ok(format!("{name}={value}")),
        _ => Err(format!("{name}: expected {expected}, but got {value:?}")),
    }
}

fn attributes(text: &str) -> Result<(PathPattern, String), String> {
    let (path, query) =
        text.split_once('?').ok_or("expected paths with attributes, such as /3303?pmin=60&pmax=3600")?;
    let parameter = |parameter: &str| {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        attribute(name, value)
    };
    Ok((PathPattern::parse(path)?, list(query.split('&'), parameter)?.join("&")))
}

fn list<'a, T>(
    items: impl Iterator<Item = &'a str>,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<Vec<T>, String> {
    let items: Vec<T> = items.map(parse).collect::<Result<_, _>>()?;
    if items.len() > PATHS_MAX { Err(format!("at most {PATHS_MAX} items are allowed")) } else { Ok(items) }
}

/// Parses a duration. A number without a unit is in seconds, as everywhere in LwM2M.
fn duration(text: &str, seconds: RangeInclusive<u64>) -> Result<Duration, String> {
    let duration =
        text.parse().map(Duration::from_secs).or_else(|_| duration_ms(text).map(Duration::from_millis))?;
    if seconds.contains(&duration.as_secs()) {
        return Ok(duration);
    }
    Err(format!("must be from {} to {} seconds", seconds.start(), seconds.end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_setting_is_rejected_with_its_name_and_the_cause() {
        for (key, value, cause) in [
            ("lwm2m.obsrve", "/3", "unknown setting"),
            ("lwm2m.observe", "3303/0", "is not a path"),
            ("lwm2m.observe", "/*/0/1", "is not a path"),
            ("lwm2m.observe", "/3/0/9, /3/0/8", "is not a path"),
            ("lwm2m.observe", &"/3 ".repeat(65), "at most 64"),
            ("lwm2m.attributes", "pmin=5", "expected paths with attributes"),
            ("lwm2m.attributes", "/3?pmin=5s", "pmin: expected a whole number"),
            ("lwm2m.attributes", "/3?min=5", "unknown attribute"),
            ("lwm2m.awake", "500ms", "from 1 to 86400 seconds"),
            ("lwm2m.block_bytes", "500", "expected 16, 32"),
            ("lwm2m.bootstrap.binding", "udp", "expected a binding"),
            ("lwm2m.bootstrap/0/1/5", "00", "not encrypted"),
            ("lwm2m.bootstrap/11/*/1", "apn", "one resource"),
        ] {
            let error = Profile::default().set(key, value).unwrap_err();
            assert!(error.starts_with(key) && error.contains(cause), "{error}");
        }
    }

    #[test]
    fn a_pattern_selects_only_what_is_registered() {
        let select = |pattern, registered: &[u16]| PathPattern::parse(pattern).unwrap().select(registered);
        assert_eq!(select("/3303/*/5700", &[3303, 2]), Some(vec![3303, 2, 5700]));
        assert_eq!(select("/3303", &[3303, 2]), Some(vec![3303]));
        assert_eq!(select("/3303/*/5700", &[3303]), None);
        assert_eq!(select("/3303/0/5700", &[3303, 2]), None);
        assert_eq!(select("/3303/*", &[3304, 0]), None);
    }
}
