//! Management objects that mirror objects in a device's own data model.
//!
//! `originalMO` names the object on the device: `Device.NAT.` in TR-069, or the node `./Vendor/ACME` in OMA DM. A
//! parameters resource below such a management object represents a nested object. Without `originalMO`, it requests
//! that the device add the object. The attribute is set once the request has been sent to the device, so the request is
//! not sent twice.

use crate::{Path, Representation, ResourceType, TreeView, record::Resource, tree::Tree, value::Element};

/// Data models of TR-181 and TR-098.
const ROOTS: [&str; 2] = ["Device.", "InternetGatewayDevice."];
/// Prefix of OMA DM node paths.
const NODES: &str = "./";
/// Namespace of elements in which the SCL reports faults.
pub const REPORTS: &str = "urn:banyan:device";

/// A resource that mirrors a device object.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WantedObject {
    /// The resource.
    pub path: Path,
    /// The object on the device: `Device.ManagementServer.` or `./Vendor/ACME`.
    pub original: String,
    /// True if the resource already has parameters.
    pub is_filled: bool,
}

/// An object that the device must add.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewObject {
    /// The resource that represents the object.
    pub path: Path,
    /// The parent object on the device.
    pub place: String,
    /// Names and values of its parameters.
    pub parameters: Vec<(String, String)>,
}

/// Returns the device objects that resources mirror, and the objects that the device must add.
pub(super) fn of_device<V: TreeView>(
    tree: &Tree<'_, V>,
    mgmt_objs: &Path,
) -> Result<(Vec<WantedObject>, Vec<NewObject>), V::Error> {
    let mut objects = Vec::new();
    let mut additions = Vec::new();
    for object in tree.children(mgmt_objs)? {
        let Some(place) = original(&object.representation).map(str::to_owned) else { continue };
        for inner in tree.children(&object.path)? {
            let representation = &inner.representation;
            if original(representation).is_some() {
                objects.extend(wanted_object(inner));
            } else if representation.resource_type == ResourceType::Parameters
                && representation.get("originalMO").is_none()
            {
                let parameters = parameters(representation.elements()).collect();
                additions.push(NewObject { path: inner.path, place: place.clone(), parameters });
            }
        }
        objects.extend(wanted_object(object));
    }
    Ok((objects, additions))
}

fn wanted_object(object: Resource) -> Option<WantedObject> {
    let original = original(&object.representation)?.to_owned();
    let is_filled = !object.representation.elements().is_empty();
    Some(WantedObject { path: object.path, original, is_filled })
}

/// Returns the name of the device object that a resource mirrors.
pub(super) fn original(representation: &Representation) -> Option<&str> {
    let is_generic = matches!(representation.resource_type, ResourceType::MgmtObj | ResourceType::Parameters);
    let original = representation.text("originalMO").filter(|_| is_generic)?;
    let is_object = original.ends_with('.') && ROOTS.iter().any(|root| original.starts_with(root));
    (is_object || original.len() > NODES.len() && original.starts_with(NODES)).then_some(original)
}

/// Returns the full name of a parameter in a device object.
pub(super) fn full_name(original: &str, name: &str) -> String {
    if original.starts_with(NODES) {
        format!("{}/{name}", original.trim_end_matches('/'))
    } else {
        format!("{original}{name}")
    }
}

/// Returns names and values of the parameters among the elements of a resource.
pub(super) fn parameters(elements: &[Element]) -> impl Iterator<Item = (String, String)> {
    let of_device = elements.iter().filter(|element| element.namespace != REPORTS);
    of_device.map(|element| (element.name.clone(), element.text.clone()))
}
