//! Presents a managed device as a node, and its ETSI management objects with the attributes of oneM2M
//! (docs/onem2m.md).
//!
//! The events of a management object have these attributes too, so a change to their table needs a cluster feature.

use super::extra;
use crate::{Path, Representation, ResourceType, TreeView, Value, tree::Tree};
use std::borrow::Cow;

/// The suffix of the `link` of an scl that stands for a device without an SCL of its own.
pub(crate) const PLACEHOLDER_LINK: &str = ".invalid/m2m";
/// The name of the part of a management object that a device has once, such as its running firmware.
pub const CURRENT: &str = "current";

/// The values of battStatus, in the order of their numbers in `bts`.
const BATTERY_STATES: [&str; 7] =
    ["NORMAL", "CHARGING", "CHARGE_COMPLETE", "DAMAGED", "LOW_BATTERY", "NOT_INSTALLED", "UNKNOWN"];

/// Each oneM2M attribute with its management object, its source in that object's [`CURRENT`] part, and its conversion.
const ATTRIBUTES: [(ResourceType, &str, &str, Conversion); 7] = [
    (ResourceType::EtsiFirmware, "vr", "firmwareVersion", |value| value.cloned()),
    (ResourceType::EtsiFirmware, "fwn", "firmwareName", |value| value.cloned()),
    (ResourceType::EtsiFirmware, "url", "firmwareURL", |value| value.cloned()),
    (ResourceType::EtsiFirmware, "ud", "fwActionStatus", |status| {
        Some(Value::Bool(running(status).is_some()))
    }),
    (ResourceType::EtsiFirmware, "uds", "fwActionStatus", action_status),
    (ResourceType::EtsiBattery, "btl", "battLevel", |value| value.cloned()),
    (ResourceType::EtsiBattery, "bts", "battStatus", battery_status),
];

type Conversion = fn(Option<&Value>) -> Option<Value>;

/// Returns the view of a device's scl as that of a node, and any other view unchanged.
pub fn as_node(view: &Representation) -> Cow<'_, Representation> {
    if view.resource_type == ResourceType::Scl
        && view.text("link").is_some_and(|link| link.ends_with(PLACEHOLDER_LINK))
    {
        return Cow::Owned(Representation { resource_type: ResourceType::AttachedDevice, ..view.clone() });
    }
    Cow::Borrowed(view)
}

/// Returns a view as clients read it.
pub(crate) fn present<V: TreeView>(
    tree: &Tree<'_, V>,
    mut view: Representation,
) -> Result<Representation, V::Error> {
    let of = view.resource_type;
    match of {
        ResourceType::Scl => return Ok(as_node(&view).into_owned()),
        ResourceType::EtsiReboot => {
            let action = running(view.get("rebootActionStatus")).map(str::to_owned);
            for (name, own) in [("rbo", "reboot"), ("far", "factoryReset")] {
                view.set(name, Value::Bool(action.as_deref() == Some(own)));
            }
        }
        ResourceType::EtsiFirmware | ResourceType::EtsiBattery => {
            let path = view
                .text(extra::ADDRESS)
                .and_then(|address| tree.scl.local_path(address))
                .unwrap_or_default();
            let Some(part) = tree.resource(&path.child(CURRENT))? else { return Ok(view) };
            for (_, name, source, convert) in ATTRIBUTES.iter().filter(|(object, ..)| *object == of) {
                convert(part.representation.get(source)).into_iter().for_each(|value| view.set(name, value));
            }
        }
        _ => {}
    }
    Ok(view)
}

/// Returns the management object of a part, and the attributes that differ between two states of the part; `None` if none do.
pub(crate) fn changes(
    part: &Path,
    before: &Representation,
    after: &Representation,
) -> Option<(Path, Vec<String>)> {
    let of = match after.resource_type {
        ResourceType::FwInstance => ResourceType::EtsiFirmware,
        ResourceType::BatteryInstance => ResourceType::EtsiBattery,
        _ => return None,
    };
    let changed = ATTRIBUTES.iter().filter(|(object, _, source, convert)| {
        *object == of && convert(before.get(source)) != convert(after.get(source))
    });
    let changed: Vec<String> = changed.map(|(_, name, ..)| (*name).to_owned()).collect();
    part.parent()
        .filter(|_| part.name() == Some(CURRENT) && !changed.is_empty())
        .map(|object| (object, changed))
}

/// Returns the name of the action that an ActionStatus reports as running.
fn running(status: Option<&Value>) -> Option<&str> {
    let Value::Struct(status) = status? else { return None };
    status.text("action").filter(|_| status.get("finalStatus").is_none())?.rsplit('/').next()
}

fn action_status(status: Option<&Value>) -> Option<Value> {
    let number = match status {
        Some(Value::Struct(status)) => {
            status.text("finalStatus").map_or(3, |last| if last == "SUCCESS" { 1 } else { 2 })
        }
        _ => 0,
    };
    Some(Value::Text(format!(r#"{{"sus":{number}}}"#)))
}

fn battery_status(status: Option<&Value>) -> Option<Value> {
    let known =
        (1..).zip(BATTERY_STATES).find(|(_, name)| matches!(status, Some(Value::Text(own)) if own == name));
    Some(Value::Long(known.map_or(7, |(number, _)| number)))
}
