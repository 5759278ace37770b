//! Maps the actions of ETSI management objects to operations that a managed device can execute.

use super::{DEVICE_INFO, changes::mgmt_objs_of, objects::full_name};
use crate::{Path, ResourceType, TreeView, query::ParameterChange, record::Resource, tree::Tree};

/// The operation that a device must execute for an action.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DeviceAction {
    /// Execute a mgmtCmd with these arguments.
    Command {
        /// The mgmtCmd.
        command: Path,
        /// Names and values.
        arguments: Vec<(String, String)>,
    },
    /// Change the device's parameters.
    Change(ParameterChange),
    /// The device cannot execute the action, for this reason.
    Unable(&'static str),
}

/// Returns the device operation for the action at `<reporting resource>/<actions>/<action>`; `None` if the action does
/// not belong to a managed device.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn device_action<V: TreeView>(
    tree: &Tree<'_, V>,
    action: &Path,
) -> Result<Option<DeviceAction>, V::Error> {
    let reporting = action.parent().and_then(|actions| actions.parent()).unwrap_or_default();
    let (Some(mgmt_objs), Some(reporting)) = (mgmt_objs_of(action), tree.resource(&reporting)?) else {
        return Ok(None);
    };
    let is_managed = |described: Resource| described.creator == tree.scl.base;
    if !tree.resource(&mgmt_objs.child(DEVICE_INFO))?.is_some_and(is_managed) {
        return Ok(None);
    }
    let text = |name| reporting.representation.text(name).unwrap_or_default().to_owned();
    let argument = |name: &str, value: String| (name.to_owned(), value);
    let (cmd_type, arguments) = match action.name().unwrap_or_default() {
        "reboot" => ("REBOOT", Vec::new()),
        "factoryReset" => ("RESET", Vec::new()),
        "fwDownloadAndUpdate" if text("firmwareURL").is_empty() => {
            return Ok(Some(DeviceAction::Unable(
                "firmwareURL: is not set; set it to the URL of the new firmware first",
            )));
        }
        "fwDownloadAndUpdate" => ("DOWNLOAD", vec![argument("url", text("firmwareURL"))]),
        "swDownloadAndInstall" => {
            let operation = argument("operation", "Install".to_owned());
            ("CHANGEDUSTATE", vec![operation, argument("url", text("softwareURL"))])
        }
        name @ ("devCapEnable" | "devCapDisable") if !text("originalMO").is_empty() => {
            let value = if name == "devCapEnable" { "1" } else { "0" };
            let parameters = vec![(full_name(&text("originalMO"), "Enable"), value.to_owned())];
            return Ok(Some(DeviceAction::Change(ParameterChange { parameters, ..Default::default() })));
        }
        name if name.starts_with("fw") => {
            let why = "the device downloads and updates in one step; use fwDownloadAndUpdate";
            return Ok(Some(DeviceAction::Unable(why)));
        }
        _ => return Ok(Some(DeviceAction::Unable("managed devices do not support this action"))),
    };
    let commands =
        tree.children(&mgmt_objs)?.into_iter().map(|resource| (resource.path, resource.representation));
    let mut commands = commands.filter(|(_, command)| command.resource_type == ResourceType::MgmtCmd);
    let mgmt_cmd = commands.find(|(_, command)| command.text("cmdType") == Some(cmd_type));
    Ok(Some(match mgmt_cmd {
        Some((command, _)) => DeviceAction::Command { command, arguments },
        None => DeviceAction::Unable("the mgmtCmd for this action was deleted"),
    }))
}
