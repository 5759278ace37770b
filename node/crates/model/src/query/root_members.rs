//! The members of sclBase's collections that one shard holds.

use crate::{
    Path, ResourceType, Scl, TreeView,
    key::{Key, Range, Term},
    onem2m::generic,
    record::Record,
    tree::{Member, Tree},
    value::NamedReference,
};
use std::ops::ControlFlow;

/// Maximum number of subtrees examined in the type index to find the members of one type.
const SUBTREES_VISITED_MAX: usize = 10_000;

/// Lists the members of a root collection in this shard by name, from `after` (exclusive), at most `limit`. Resources
/// that only oneM2M has are omitted.
pub fn list_members<V: TreeView>(
    view: &V,
    scl: &Scl,
    collection: &str,
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<Member>, V::Error> {
    let tree = Tree::new(view, scl);
    let mut members = Vec::new();
    let mut after = after.map(str::to_owned);
    // A short result means that the collection has ended, so hidden members must be replaced.
    while members.len() < limit {
        let wanted = limit - members.len();
        let names = names(view, collection, after.as_deref(), wanted)?;
        after = names.get(wanted - 1).cloned();
        for name in names {
            let path = Path::scl_base().child(collection).child(name.as_str());
            // Every listed member exists, because both records are written by the same command.
            let Some(resource) = tree.resource(&path)? else {
                return Err(view.corrupt(&Key::listed(collection, &name).bytes));
            };
            if !generic::is_onem2m_only(&resource.representation) {
                let reference = NamedReference { id: name, uri: scl.address(&path) };
                members.push((resource.representation.resource_type, reference));
            }
        }
        if after.is_none() {
            break;
        }
    }
    Ok(members)
}

/// Returns up to `limit` names of a root collection's members, which must be at least one.
fn names<V: TreeView>(
    view: &V,
    collection: &str,
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<String>, V::Error> {
    let mut names = Vec::new();
    let mut corrupt = None;
    view.scan(&Range::listed(collection, after), false, &mut |key, record| {
        match (Key::name(key), record) {
            (Some(name), Record::Listed { .. }) => names.push(name.to_owned()),
            _ => {
                corrupt = Some(view.corrupt(key));
                return ControlFlow::Break(());
            }
        }
        if names.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    corrupt.map_or(Ok(names), Err)
}

/// Like [`list_members`] starting at the first name, but uses the type index and omits other types if `member_type` is
/// rare in the shard, as announcements are in sclBase's collections.
///
/// # Errors
/// This replica cannot read its own state.
pub fn list_members_of_type<V: TreeView>(
    view: &V,
    scl: &Scl,
    collection: &str,
    member_type: ResourceType,
    limit: usize,
) -> Result<Vec<Member>, V::Error> {
    let holder = Path::scl_base().child(collection);
    let mut range = Range::index(Term::Type(member_type), &holder, None);
    let mut members = Vec::new();
    for _ in 0..SUBTREES_VISITED_MAX {
        let mut first = None;
        view.scan(&range, false, &mut |key, _| {
            first = Some(Key::indexed_path(key).ok_or_else(|| view.corrupt(key)));
            ControlFlow::Break(())
        })?;
        let Some(path) = first.transpose()? else {
            members.sort_by(|(_, left): &Member, (_, right)| left.id.cmp(&right.id));
            members.truncate(limit);
            return Ok(members);
        };
        // The root of a subtree comes before the resources below it, which are skipped.
        let root = Path::from_segments(path.segments().iter().take(2).cloned().collect());
        if let [parent, name] = path.segments()
            && parent == collection
        {
            members.push((member_type, NamedReference { id: name.clone(), uri: scl.address(&path) }));
        }
        range.from = Range::index(Term::Type(member_type), &root, None).to;
    }
    list_members(view, scl, collection, None, limit)
}
