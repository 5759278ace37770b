//! Changes of a device's parameters that requests cause.

use super::objects::{full_name, original, parameters};
use crate::{Body, Method, Path, RequestPrimitive, ResourceType, TreeView, record::Resource, tree::Tree};

/// A change of a device's parameters.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ParameterChange {
    /// Its number; the outcome is reported with it.
    pub number: u64,
    /// Full names and new values.
    pub parameters: Vec<(String, String)>,
    /// An object that the device shall delete.
    pub deleted: Option<String>,
    /// True if the messages of the session are wanted with the outcome.
    pub is_traced: bool,
}

/// Returns the change that a request causes in a device, without a number. None if the resource is no object of a device that
/// this SCL manages, or stays as it is there.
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
        // A management object only shows its object; what was added to it is deleted with its resource.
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
