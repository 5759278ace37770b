//! Finds the subtree to which a request belongs.

use banyan_model::{Body, RequestPrimitive, Value, path::SubtreeRoot};

/// Returns the subtree whose shard handles a request.
///
/// If a CREATE in one of sclBase's collections does not name the child, the name is generated here, before the request
/// gets its id. Every retry then creates the same child in the same shard.
pub(crate) fn subtree(request: &mut RequestPrimitive) -> SubtreeRoot {
    if let Some(subtree) = request.subtree() {
        return subtree;
    }
    if let Body::Representation(child) = &mut request.body
        && let Some(id) = child.resource_type.id_attribute()
    {
        child.set(id.field.name, Value::Text(format!("{:016x}", crate::number_for_name())));
    }
    request.subtree().unwrap_or_else(|| request.target.subtree())
}
