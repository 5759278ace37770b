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

/// The collection of a device's management objects.
pub(super) const OBJECTS: &str = "mgmtObjs";
/// The ETSI management objects that only list their parts. In oneM2M, each entry is a management object of the node.
pub(super) const LISTS: [&str; 2] = ["software", "deviceCapability"];

/// The values of battStatus, in the order of their numbers in `bts`.
const BATTERY_STATES: [&str; 7] =
    ["NORMAL", "CHARGING", "CHARGE_COMPLETE", "DAMAGED", "LOW_BATTERY", "NOT_INSTALLED", "UNKNOWN"];

/// Each oneM2M attribute with its management object, its source in the [`CURRENT`] part or the list entry, and its conversion.
const ATTRIBUTES: [(ResourceType, &str, &str, Conversion); 19] = [
    (ResourceType::EtsiFirmware, "vr", "firmwareVersion", |value| value.cloned()),
    (ResourceType::EtsiFirmware, "fwn", "firmwareName", |value| value.cloned()),
    (ResourceType::EtsiFirmware, "url", "firmwareURL", |value| value.cloned()),
    (ResourceType::EtsiFirmware, "ud", "fwActionStatus", |status| {
        Some(Value::Bool(running(status).is_some()))
    }),
    (ResourceType::EtsiFirmware, "uds", "fwActionStatus", action_status),
    (ResourceType::EtsiBattery, "btl", "battLevel", |value| value.cloned()),
    (ResourceType::EtsiBattery, "bts", "battStatus", battery_status),
    (ResourceType::EtsiSoftware, "vr", "softwareVersion", text_or_empty),
    (ResourceType::EtsiSoftware, "swn", "softwareName", text_or_empty),
    (ResourceType::EtsiSoftware, "url", "softwareURL", text_or_empty),
    (ResourceType::EtsiSoftware, "in", "swActionStatus", |status| is_running(status, "Install")),
    (ResourceType::EtsiSoftware, "un", "swActionStatus", |status| is_running(status, "Remove")),
    (ResourceType::EtsiSoftware, "ins", "swActionStatus", action_status),
    (ResourceType::EtsiDeviceCapability, "can", "capabilityName", text_or_empty),
    (ResourceType::EtsiDeviceCapability, "att", "attached", is_true),
    (ResourceType::EtsiDeviceCapability, "cus", "attached", is_true),
    (ResourceType::EtsiDeviceCapability, "ena", "capabilityActionStatus", |status| {
        is_running(status, "Enable")
    }),
    (ResourceType::EtsiDeviceCapability, "dis", "capabilityActionStatus", |status| {
        is_running(status, "Disable")
    }),
    (ResourceType::EtsiDeviceCapability, "cas", "capabilityActionStatus", action_status),
];

type Conversion = fn(Option<&Value>) -> Option<Value>;

/// Returns true for the type of an entry of one of the [`LISTS`].
pub(crate) fn is_list_entry(of: ResourceType) -> bool {
    matches!(of, ResourceType::SwInstance | ResourceType::CapabilityInstance)
}

/// Returns the paths of the [`LISTS`] that a resource can have.
pub(crate) fn lists(path: &Path, of: ResourceType) -> impl Iterator<Item = Path> {
    let is_device = matches!(of, ResourceType::Scl | ResourceType::AttachedDevice);
    LISTS.into_iter().filter(move |_| is_device).map(|list| path.child(OBJECTS).into_child(list))
}

/// Returns the type of the management object that shows the attributes of a part.
fn object_of(part: ResourceType) -> Option<ResourceType> {
    match part {
        ResourceType::FwInstance => Some(ResourceType::EtsiFirmware),
        ResourceType::BatteryInstance => Some(ResourceType::EtsiBattery),
        ResourceType::SwInstance => Some(ResourceType::EtsiSoftware),
        ResourceType::CapabilityInstance => Some(ResourceType::EtsiDeviceCapability),
        _ => None,
    }
}

/// Returns a view with the type that oneM2M sees: a device's scl is a node, and a list entry is a management object.
pub fn retyped(view: &Representation) -> Cow<'_, Representation> {
    let with_type = |resource_type| Representation { resource_type, ..view.clone() };
    match (view.resource_type, object_of(view.resource_type)) {
        (ResourceType::Scl, _) if view.text("link").is_some_and(|link| link.ends_with(PLACEHOLDER_LINK)) => {
            Cow::Owned(with_type(ResourceType::AttachedDevice))
        }
        // The list itself has none of the mandatory attributes of these types. Unlike an entry, it has a moID.
        (ResourceType::EtsiSoftware | ResourceType::EtsiDeviceCapability, _)
            if view.get("moID").is_some() =>
        {
            Cow::Owned(with_type(ResourceType::MgmtObj))
        }
        (of, Some(object)) if is_list_entry(of) => Cow::Owned(with_attributes(with_type(object), view)),
        _ => Cow::Borrowed(view),
    }
}

/// Adds the attributes of a part to the view of its management object.
fn with_attributes(mut view: Representation, part: &Representation) -> Representation {
    let of = view.resource_type;
    for (_, name, source, convert) in ATTRIBUTES.iter().filter(|(object, ..)| *object == of) {
        convert(part.get(source)).into_iter().for_each(|value| view.set(name, value));
    }
    view
}

/// Returns a view as clients read it.
pub(crate) fn present<V: TreeView>(
    tree: &Tree<'_, V>,
    mut view: Representation,
) -> Result<Representation, V::Error> {
    if let Cow::Owned(retyped) = retyped(&view) {
        return Ok(retyped);
    }
    match view.resource_type {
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
            if let Some(part) = tree.resource(&path.child(CURRENT))? {
                view = with_attributes(view, &part.representation);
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
    let of = object_of(after.resource_type)?;
    let changed = ATTRIBUTES.iter().filter(|(object, _, source, convert)| {
        *object == of && convert(before.get(source)) != convert(after.get(source))
    });
    let changed: Vec<String> = changed.map(|(_, name, ..)| (*name).to_owned()).collect();
    let object = if is_list_entry(after.resource_type) {
        Some(part.clone())
    } else {
        part.parent().filter(|_| part.name() == Some(CURRENT))
    };
    object.filter(|_| !changed.is_empty()).map(|object| (object, changed))
}

fn text_or_empty(value: Option<&Value>) -> Option<Value> {
    Some(value.cloned().unwrap_or(Value::Text(String::new())))
}

fn is_true(value: Option<&Value>) -> Option<Value> {
    Some(Value::Bool(value == Some(&Value::Bool(true))))
}

/// Returns true if the name of the running action has this suffix.
fn is_running(status: Option<&Value>, suffix: &str) -> Option<Value> {
    Some(Value::Bool(running(status).is_some_and(|action| action.ends_with(suffix))))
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
