//! Derives changes to a device's parameters from requests.

use super::objects::{full_name, original, parameters};
use crate::{Body, Method, Path, RequestPrimitive, ResourceType, TreeView, record::Resource, tree::Tree};

/// A change to a device's parameters.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ParameterChange {
    /// The number that identifies the change when its outcome is reported.
    pub number: u64,
    /// Full names and new values.
    pub parameters: Vec<(String, String)>,
    /// An object that the device must delete.
    pub deleted: Option<String>,
    /// True if the outcome should include the messages exchanged with the device.
    pub is_traced: bool,
}

/// Returns the change that a request causes on a device, without a number. Returns `None` if the resource does not
/// represent an object of a device that this SCL manages, or if nothing changes on the device.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn parameter_changes<V: TreeView>(
    tree: &Tree<'_, V>,
    stored: &Resource,
    request: &RequestPrimitive,
) -> Result<Option<ParameterChange>, V::Error> {
    let Some(original) = original(&stored.representation).filter(|_| stored.path == request.target) else {
        return Ok(None);
    };
    let mut change = ParameterChange::default();
    match (request.method, &request.body) {
        (Method::Update, Body::Representation(wanted)) => {
            let parameters_before: Vec<_> = parameters(stored.representation.elements()).collect();
            let changed =
                parameters(wanted.elements()).filter(|parameter| !parameters_before.contains(parameter));
            change.parameters = changed.map(|(name, value)| (full_name(original, &name), value)).collect();
        }
        // Deleting a mgmtObj leaves its object on the device. Only deleting a parameters resource below it deletes a
        // device object.
        (Method::Delete, _) if stored.representation.resource_type == ResourceType::Parameters => {
            change.deleted = Some(original.to_owned());
        }
        _ => {}
    }
    if change.parameters.is_empty() && change.deleted.is_none() {
        return Ok(None);
    }
    Ok(tree.managed_device_above(&stored.path)?.map(|_| change))
}

/// Returns the collection of management objects that a resource belongs to.
pub fn mgmt_objs_of(path: &Path) -> Option<Path> {
    let segments = path.segments();
    let at = segments.iter().position(|segment| segment == "mgmtObjs")?;
    Some(Path::from_segments(segments[..=at].to_vec()))
}
