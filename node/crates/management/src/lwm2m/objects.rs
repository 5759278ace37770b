//! Maps the LwM2M Device (3) and Location (6) objects to ETSI M2M management objects.

use super::{Entry, Value};
use crate::{location::Position, mapping::Object};

/// The resources of the Device object that [`of_device`] uses.
pub const DEVICE_RESOURCES: [u16; 11] = [0, 1, 2, 3, 9, 10, 17, 18, 19, 20, 21];
/// `battStatus` values, indexed by the device's Battery Status.
const BATTERY_STATES: [&str; 7] =
    ["NORMAL", "CHARGING", "CHARGE_COMPLETE", "DAMAGED", "LOW_BATTERY", "NOT_INSTALLED", "UNKNOWN"];
/// Maximum length of `softwareVersion`.
const SOFTWARE_VERSION_MAX: usize = 32;

/// Returns the value of a resource from the entries of one object instance.
pub fn value(entries: &[Entry], resource: u16) -> Option<&Value> {
    entries.iter().find(|entry| entry.path.ids().get(2) == Some(&resource)).map(|entry| &entry.value)
}

/// Returns a resource's value as text, without control characters.
pub fn text(entries: &[Entry], resource: u16) -> Option<String> {
    value(entries, resource).map(|value| value.to_string().chars().filter(|c| !c.is_control()).collect())
}

/// Returns a resource's value if it is an integer.
pub fn integer(entries: &[Entry], resource: u16) -> Option<i64> {
    text(entries, resource)?.parse().ok()
}

/// Returns the management objects for the values of `/3/0`. `endpoint` is the label of a device without a serial number.
pub fn of_device(entries: &[Entry], endpoint: &str, has_firmware_update: bool) -> Vec<Object> {
    let text = |resource| text(entries, resource);
    let object = |kind: &str, path: &str, attributes: Vec<(&str, Option<String>)>| Object {
        kind: kind.to_owned(),
        path: path.to_owned(),
        instance: String::new(),
        attributes: attributes
            .into_iter()
            .filter_map(|(name, value)| Some((name.to_owned(), value?)))
            .collect(),
    };
    let software =
        text(19).or_else(|| text(3)).filter(|version| version.chars().count() <= SOFTWARE_VERSION_MAX);
    let information = vec![
        ("deviceLabel", text(2).or_else(|| Some(endpoint.to_owned()))),
        ("manufacturer", text(0)),
        ("model", text(1)),
        ("deviceType", text(17)),
        ("firmwareVersion", text(3)),
        ("softwareVersion", software),
        ("hardwareVersion", text(18)),
    ];
    let mut objects = vec![object("etsiDeviceInfo", "/3/0", information)];
    let amount =
        |resource| integer(entries, resource).filter(|amount| *amount >= 0).map(|amount| amount.to_string());
    if amount(10).or_else(|| amount(21)).is_some() {
        objects.push(object(
            "etsiMemory",
            "/3/0",
            vec![("ramAvailable", amount(10)), ("ramTotal", amount(21))],
        ));
    }
    if let Some(level) = integer(entries, 9).filter(|level| (0..=100).contains(level)) {
        let state = integer(entries, 20).and_then(|state| BATTERY_STATES.get(usize::try_from(state).ok()?));
        let state = state.unwrap_or(&"UNKNOWN");
        let attributes =
            vec![("battLevel", Some(level.to_string())), ("battStatus", Some((*state).to_owned()))];
        objects.push(object("batteryInstance", "/3/0", attributes));
    }
    if has_firmware_update {
        objects.push(object("fwInstance", "/5/0", vec![("firmwareVersion", text(3))]));
    }
    objects
}

/// Returns the position in the values of `/6/0`. `time` formats a Unix time in seconds.
pub fn position(entries: &[Entry], time: impl Fn(i64) -> String) -> Option<Position> {
    let number = |resource| text(entries, resource)?.parse().ok();
    Position::new(number(0)?, number(1)?, number(3), &integer(entries, 5).map(time).unwrap_or_default())
}
