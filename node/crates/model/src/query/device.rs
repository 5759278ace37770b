//! The part of the tree that belongs to a managed device (docs/device-management.md).

mod actions;
mod changes;
mod managed;
mod objects;

pub use actions::{DeviceAction, device_action};
pub use changes::{ParameterChange, mgmt_objs_of, parameter_changes};
pub use objects::{NewObject, REPORTS, WantedObject};

use crate::{
    Path, Representation, ResourceType, TreeView,
    index::Term,
    key::{Key, Range},
    represent,
    tree::Tree,
};
use std::ops::ControlFlow;

/// Maximum number of commands in one response.
const COMMANDS_MAX: usize = 64;

/// Name of the management object that every managed device has.
pub const DEVICE_INFO: &str = "deviceInfo";

/// The part of the tree that a session with a device needs.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct DeviceState {
    /// Unfinished commands, oldest first.
    pub commands: Vec<OpenCommand>,
    /// `remTriggerAddr` of the device's scl: the address for waking the device.
    pub trigger_address: Option<String>,
    /// Objects in the device's data model that applications have requested.
    pub objects: Vec<WantedObject>,
    /// Parameter changes that applications are waiting for. They exist only in the leader's memory.
    pub changes: Vec<ParameterChange>,
    /// Objects that applications want the device to add.
    pub additions: Vec<NewObject>,
}

/// A command that is queued for a device or running on it.
#[derive(Clone, PartialEq, Debug)]
pub struct OpenCommand {
    /// The execInstance.
    pub path: Path,
    /// `cmdType` of its mgmtCmd.
    pub cmd_type: String,
    /// The execInstance as stored, with its arguments.
    pub representation: Representation,
    /// The eTag of the execInstance.
    pub etag: String,
}

/// Returns the state of the device with this collection of management objects.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn device<V: TreeView>(tree: &Tree<'_, V>, mgmt_objs: &Path) -> Result<DeviceState, V::Error> {
    let mut commands = Vec::new();
    for path in instances(tree.view, mgmt_objs)? {
        if commands.len() >= COMMANDS_MAX {
            break;
        }
        commands.extend(open(tree, path)?);
    }
    commands.sort_by_key(|command: &OpenCommand| command.representation.datetime("creationTime"));
    let owner = mgmt_objs.parent().unwrap_or_default();
    let scl = tree.resource(&owner)?.filter(|scl| scl.representation.resource_type == ResourceType::Scl);
    let trigger_address = scl.and_then(|scl| scl.representation.text("remTriggerAddr").map(str::to_owned));
    let (objects, additions) = objects::of_device(tree, mgmt_objs)?;
    Ok(DeviceState { commands, trigger_address, objects, changes: Vec::new(), additions })
}

/// Returns the paths of the execInstances below a collection.
fn instances<V: TreeView>(view: &V, mgmt_objs: &Path) -> Result<Vec<Path>, V::Error> {
    let mut paths = Vec::new();
    let mut corrupt = None;
    let range = Range::index(Term::Type(ResourceType::ExecInstance), mgmt_objs, None);
    view.scan(&range, false, &mut |key, _| match Key::indexed_path(key) {
        Some(path) => {
            paths.push(path);
            ControlFlow::Continue(())
        }
        None => {
            corrupt = Some(view.corrupt(key));
            ControlFlow::Break(())
        }
    })?;
    corrupt.map_or(Ok(paths), Err)
}

/// Returns the command at `path`, unless it has finished.
fn open<V: TreeView>(tree: &Tree<'_, V>, path: Path) -> Result<Option<OpenCommand>, V::Error> {
    let Some(instance) = tree.resource(&path)? else { return Ok(None) };
    if instance.representation.text("execStatus") == Some("FINISHED") {
        return Ok(None);
    }
    // `<mgmtCmd>/execInstances/<instance>`
    let command = path.parent().and_then(|collection| collection.parent()).unwrap_or_default();
    let Some(command) = tree.resource(&command)? else { return Ok(None) };
    let cmd_type = command.representation.text("cmdType").unwrap_or_default().to_owned();
    let etag = represent::etag(&instance);
    let representation = crate::onem2m::extra::for_edges(instance.representation);
    Ok(Some(OpenCommand { path, cmd_type, representation, etag }))
}
