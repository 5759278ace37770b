//! The devices that this SCL manages, and the resources that inherit their device's accessRight (decision 86).

use super::{
    DEVICE_INFO,
    objects::{original, parameters},
};
use crate::{
    Path, Representation, TreeView,
    onem2m::{device::PLACEHOLDER_LINK, extra},
    record::Resource,
    tree::Tree,
};

const RIGHT: &str = "accessRightID";

impl<V: TreeView> Tree<'_, V> {
    /// Returns true if a resource has no accessRightID and is of a kind that inherits the accessRight of a managed
    /// device above it. Does not read the tree.
    pub fn inherits_device_right(&self, resource: &Resource) -> bool {
        self.belongs_to_device(resource) && resource.representation.get(RIGHT).is_none()
    }

    /// Returns the resources of a managed device whose accessRightID duplicates the device's. Removing the attribute
    /// changes no permission, and makes them inherit the device's future accessRights.
    ///
    /// # Errors
    /// This replica cannot read its own state and must stop.
    pub fn copies_of_device_right(&self, device: &Path) -> Result<Vec<Resource>, V::Error> {
        let mut copies = Vec::new();
        let Some(device) = self.managed_device_above(device)? else { return Ok(copies) };
        let Some(right) = device.representation.get(RIGHT) else { return Ok(copies) };
        let is_copy = |own: &Representation| {
            let policies = own.get(extra::POLICIES);
            own.get(RIGHT) == Some(right)
                && (policies.is_none() || policies == device.representation.get(extra::POLICIES))
        };
        let mut unvisited = self.children(&device.path)?;
        while let Some(resource) = unvisited.pop() {
            if !matches!(split_at_device(&resource.path), Some((_, [first, ..])) if first == "mgmtObjs" || first == "containers")
            {
                continue;
            }
            unvisited.extend(self.children(&resource.path)?);
            if self.belongs_to_device(&resource) && is_copy(&resource.representation) {
                copies.push(resource);
            }
        }
        Ok(copies)
    }

    /// Returns true if a new resource in this collection mirrors an existing object of a managed device and has values
    /// that the device's own values would overwrite.
    ///
    /// # Errors
    /// This replica cannot read its own state and must stop.
    pub fn would_ignore_values(&self, collection: &Path, new: &Representation) -> Result<bool, V::Error> {
        let has_values = original(new).is_some() && parameters(new.elements()).next().is_some();
        Ok(has_values && self.managed_device_above(collection)?.is_some())
    }

    /// Returns the scl or attachedDevice at or above a path, if this SCL manages it: an edge has stored its `deviceInfo`, or the
    /// SCL itself has created it for a device.
    pub(crate) fn managed_device_above(&self, path: &Path) -> Result<Option<Resource>, V::Error> {
        let Some((device, _)) = split_at_device(path) else { return Ok(None) };
        let Some(device) = self.resource(&Path::from_segments(device.to_vec()))? else { return Ok(None) };
        let is_by_scl = |resource: &Resource| resource.creator == self.scl.base;
        let is_placeholder =
            device.representation.text("link").is_some_and(|link| link.ends_with(PLACEHOLDER_LINK));
        let is_managed = is_placeholder && is_by_scl(&device)
            || self.inspect(&device.path.child("mgmtObjs").child(DEVICE_INFO), is_by_scl)? == Some(true);
        Ok(is_managed.then_some(device))
    }

    /// Returns true for the management resources of a device, and for the containers that the SCL has created for it.
    fn belongs_to_device(&self, resource: &Resource) -> bool {
        match split_at_device(&resource.path) {
            Some((_, [first, ..])) => {
                first == "mgmtObjs" || first == "containers" && resource.creator == self.scl.base
            }
            _ => false,
        }
    }
}

/// Splits a path into the segments of an scl or attachedDevice, and those below it.
fn split_at_device(path: &Path) -> Option<(&[String], &[String])> {
    let length = match path.segments() {
        [scls, _, attached, _, ..] if scls == "scls" && attached == "attachedDevices" => 4,
        [scls, _, ..] if scls == "scls" => 2,
        _ => return None,
    };
    Some(path.segments().split_at(length))
}
