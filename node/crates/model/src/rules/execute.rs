//! The effects of EXECUTE (docs/standard/procedures.md 19): execEnable runs a mgmtCmd, execDisable cancels an
//! execInstance, and the address of an action runs an action of an ETSI management object.
//!
//! Nothing here talks to a device. A device's command queue consists of the execInstances that are not FINISHED; the
//! status of an action is kept by the resource above it.

use crate::{
    Path, Representation, ResourceType, Value,
    tables::{AttributeDef, Category, MethodSupport, Shape},
    value::Struct,
};

/// Name of the argument that holds the action's address, in a command that an action started.
pub const ACTION: &str = "action";
/// Name of the argument that holds the firmware version which the device must run when the command is sent. The execInstance has it
/// as a result instead, because an edge of release 0.4.0 rejects an unknown argument.
pub(crate) const IF_FIRMWARE: &str = "banyan:ifFirmware";

/// Returns true if a mgmtCmd belongs to a device, whose edge can check [`IF_FIRMWARE`].
pub(crate) fn is_device_command(command: &Path) -> bool {
    let segments: Vec<&str> = command.segments().iter().map(String::as_str).collect();
    matches!(segments[..], ["scls", _, "mgmtObjs", _] | ["scls", _, "attachedDevices", _, "mgmtObjs", _])
}

/// Returns true if EXECUTE exists on an attribute.
pub fn is_executable(of: ResourceType, attribute: &AttributeDef) -> bool {
    match (of, attribute.field.name) {
        (ResourceType::MgmtCmd, "execEnable") | (ResourceType::ExecInstance, "execDisable") => true,
        _ => is_action(of, attribute),
    }
}

/// Returns true for an anyURI of a parameters type that has EXECUTE in methods.csv, except those that all parameters
/// have.
fn is_action(of: ResourceType, attribute: &AttributeDef) -> bool {
    let def = of.def();
    def.category == Category::MgmtParameters
        && def.execute == MethodSupport::Special
        && attribute.field.shape == Shape::Uri
        && ResourceType::Parameters.attribute(attribute.field.name).is_none()
}

/// Returns the attribute in which a type reports the actions below it.
pub fn action_status(of: ResourceType) -> Option<&'static AttributeDef> {
    of.def().attributes.iter().find(|attribute| attribute.field.shape == Shape::Struct("ActionStatus"))
}

/// Returns the resource that reports an action's status, with the final status of `action` set; `None` if it now
/// reports a different action.
pub fn action_ended(reporting: &Representation, action: &str, is_success: bool) -> Option<Representation> {
    let status = action_status(reporting.resource_type)?.field.name;
    let Some(Value::Struct(known)) = reporting.get(status) else {
        // A representation omits the status of a running action, so a missing status is not a mismatch.
        return Some(with_status(reporting, status, action, is_success, 0));
    };
    let progress = match known.get("progress") {
        Some(Value::Long(progress)) => *progress,
        _ => 0,
    };
    (known.text("action") == Some(action))
        .then(|| with_status(reporting, status, action, is_success, progress))
}

fn with_status(
    reporting: &Representation,
    status: &'static str,
    action: &str,
    is_success: bool,
    progress: i64,
) -> Representation {
    let (progress, result) = if is_success { (100, "SUCCESS") } else { (progress, "FAILURE") };
    let fields = vec![
        ("action", Value::Text(action.to_owned())),
        ("progress", Value::Long(progress)),
        ("finalStatus", Value::Text(result.to_owned())),
    ];
    let mut ended = reporting.clone();
    ended.set(status, Value::Struct(Struct { name: "ActionStatus", fields }));
    ended
}
