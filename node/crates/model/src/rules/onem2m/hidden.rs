//! Hides the resources that only oneM2M has from the other protocols (docs/decisions/0103).
//!
//! Such a resource is stored as a container, which ETSI M2M and MQTT clients could otherwise read and fill. Real containers
//! below it stay visible, and so do the instances that clients of release 0.3.0 stored in it. A timeSeries accepts
//! single readings.

use super::{generic, series};
use crate::{Method, Path, Representation, RequestPrimitive, TreeView, readings::READINGS, tree::Tree};

/// Returns true if a request of another protocol addresses a oneM2M-only resource or a part of one.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn is_target<V: TreeView>(tree: &Tree<'_, V>, request: &RequestPrimitive) -> Result<bool, V::Error> {
    if request.onem2m.is_some() {
        return Ok(false);
    }
    let segments = request.target.segments();
    let is_container = |pair: &[String; 2]| pair[0] == "containers" || pair[0] == "subcontainers";
    let Some(last) = segments.as_chunks().0.iter().rposition(is_container) else { return Ok(false) };
    let rest = &segments[2 * last + 2..];
    let is_of_instances = rest.first().is_some_and(|first| first == "contentInstances" || first == READINGS);
    // The two most frequent requests need no lookup here: validation rejects a new instance, and a read finds none.
    if is_of_instances && matches!((request.method, rest.len()), (Method::Create, 1) | (Method::Retrieve, 2))
    {
        return Ok(false);
    }
    let mut ancestors = std::iter::successors(Some(request.target.clone()), Path::parent);
    let Some(container) = ancestors.nth(rest.len()) else { return Ok(false) };
    if !is_at(tree, &container)? {
        return Ok(false);
    }
    let may_use_instances = is_of_instances && matches!(request.method, Method::Retrieve | Method::Delete);
    Ok(!may_use_instances || tree.instances(&container)?.is_none_or(|state| state.count == 0))
}

/// Returns true if the resource at a path is oneM2M-only and accepts no instances from the other protocols.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn rejects_instances<V: TreeView>(tree: &Tree<'_, V>, path: &Path) -> Result<bool, V::Error> {
    let rejects = |own: &Representation| generic::is_onem2m_only(own) && !series::is_series(own);
    Ok(tree.inspect(path, |resource| rejects(&resource.representation))? == Some(true))
}

fn is_at<V: TreeView>(tree: &Tree<'_, V>, path: &Path) -> Result<bool, V::Error> {
    Ok(tree.inspect(path, |resource| generic::is_onem2m_only(&resource.representation))? == Some(true))
}
