//! The expiration time that a resource inherits (docs/standard/onem2m/resources.md 1).
//!
//! A resource is deleted with its ancestors, and an instance when it exceeds its container's `mia`. These limits are
//! applied to each response, event and filter. They are not stored, so that renewing an AE also renews everything below it.

use super::extra;
use crate::{Path, Representation, ResourceType, Timestamp, TreeView, Value, time::XsdDuration, tree::Tree};

/// The limits that the resources along a path impose.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct InheritedExpiry {
    /// The earliest expirationTime.
    latest: Option<Timestamp>,
    /// The maxInstanceAge of the nearest resource.
    instance_age: Option<XsdDuration>,
}

/// Lowers the expiration time in a view to the limits of the resources above it.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn inherit<V: TreeView>(
    tree: &Tree<'_, V>,
    mut view: Representation,
) -> Result<Representation, V::Error> {
    let path = view.text(extra::ADDRESS).and_then(|address| tree.scl.local_path(address));
    if let Some(limits) = InheritedExpiry::above(tree, &path.unwrap_or_default())? {
        limits.apply_to(&mut view);
    }
    Ok(view)
}

impl InheritedExpiry {
    /// Reads the limits of the resources above a request's target; `None` if there are none. The target of a CREATE is a
    /// collection.
    ///
    /// # Errors
    /// This replica cannot read its own state and must stop.
    pub fn above<V: TreeView>(
        tree: &Tree<'_, V>,
        target: &Path,
    ) -> Result<Option<InheritedExpiry>, V::Error> {
        let mut limits = InheritedExpiry::default();
        // Every second segment is a collection.
        let ancestors = std::iter::successors(target.parent(), Path::parent)
            .filter(|path| !path.segments().is_empty() && path.segments().len() % 2 == 0);
        for (distance, ancestor) in ancestors.enumerate() {
            tree.inspect(&ancestor, |resource| {
                let own = &resource.representation;
                // An SCL that never expires is stored with the last time, which is no limit.
                let expiry = own.datetime("expirationTime").filter(|time| *time < Timestamp::LAST);
                limits.latest = limits.latest.into_iter().chain(expiry).min();
                if let (0, Some(Value::Duration(age))) = (distance, own.get("maxInstanceAge")) {
                    limits.instance_age =
                        Some(*age).filter(|age| !age.negative && (age.months > 0 || age.millis > 0));
                }
            })?;
        }
        Ok((limits != InheritedExpiry::default()).then_some(limits))
    }

    /// Lowers the expiration time in the view of the target, or of the resource that was created there.
    pub fn apply_to(&self, view: &mut Representation) {
        let age = self.instance_age.filter(|_| view.resource_type == ResourceType::ContentInstance);
        let aged = age.and_then(|age| view.datetime("creationTime")?.checked_add(age));
        let own = view.datetime("expirationTime").or(view.datetime(extra::EXPIRY));
        if let Some(earliest) = [own, aged, self.latest].into_iter().flatten().min() {
            view.set("expirationTime", Value::Datetime(earliest));
        }
    }
}
