//! The filter criteria of an UPDATE or a DELETE, which the state machine evaluates together with the write.

use super::{expiry, filter::Filter, shown::ShownResource, view};
use crate::{Path, Refusal, StatusCode, TreeView, tree::Tree};

/// In the changes of a `Patch`: the criteria, each as `name=value`.
pub const NAME: &str = "conditions";
/// The error text for a resource that does not match.
const NO_MATCH: &str = "the resource does not match the filter criteria";
/// The prefix of a criterion among the entity tags of a `Delete`. No HTTP header can contain it.
pub(crate) const TAG_PREFIX: &str = "\nfilter ";

/// Returns the criteria of a filter, each with a prefix: none for [`NAME`], or [`TAG_PREFIX`].
pub(crate) fn criteria(prefix: &str, filter: &[(String, String)]) -> Vec<String> {
    filter.iter().map(|(name, value)| format!("{prefix}{name}={value}")).collect()
}

/// Returns the criteria among the entity tags of a `Delete`.
pub(crate) fn in_tags(tags: &[String]) -> Vec<String> {
    tags.iter().filter_map(|tag| tag.strip_prefix(TAG_PREFIX)).map(str::to_owned).collect()
}

/// Rejects a write to a resource or an instance that does not meet the criteria.
pub(crate) fn check<V: TreeView>(
    tree: &Tree<'_, V>,
    path: &Path,
    criteria: &[String],
) -> Result<Result<(), Refusal>, V::Error> {
    let criteria = criteria.iter().filter_map(|criterion| criterion.split_once('='));
    let filter = Filter::new(criteria.map(|(name, value)| (name.to_owned(), value.to_owned())).collect());
    let view = view::at(tree, path)?.map(|view| expiry::inherit(tree, view)).transpose()?;
    let shown = view.and_then(|view| ShownResource::new(tree.scl, "", &view));
    Ok(filter.and_then(|filter| match shown {
        Some(shown) if filter.matches_alone(&shown) => Ok(()),
        Some(_) => Err(Refusal::new(StatusCode::PreconditionFailed, NO_MATCH)),
        None => Err(Refusal::not_found()),
    }))
}
