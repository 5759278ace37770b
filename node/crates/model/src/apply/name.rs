//! oneM2M resource names, which are unique among siblings of all types (docs/standard/onem2m/requests.md 1).

use super::{Answer, writer::CommandContext};
use crate::{
    Path, Refusal, ResourceType, ResponsePrimitive, StatusCode, TreeView,
    key::Key,
    onem2m::{address, claim, view},
    record::{NameClaim, Record},
};

/// Reserves a name below CSEBase. Idempotent for the same token.
pub(super) fn claim<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    name: &str,
    holder: &Path,
    token: u64,
) -> Answer<V> {
    match claim::find(&writer.staged, name)? {
        Some(claim) if claim.token != token => return Ok(Err(taken(name))),
        Some(_) => {}
        None => {
            let claim = NameClaim { holder: holder.clone(), token, at: writer.at };
            writer.staged.put(Key::claim(&claim::place(name)), Record::Claim(claim));
        }
    }
    Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)))
}

/// Releases a name, unless another reservation now holds it.
pub(super) fn release<V: TreeView>(writer: &mut CommandContext<'_, V>, name: &str, token: u64) -> Answer<V> {
    if claim::find(&writer.staged, name)?.is_some_and(|claim| claim.token == token) {
        writer.staged.delete(Key::claim(&claim::place(name)));
    }
    Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)))
}

/// Rejects a new oneM2M resource if a sibling in the same subtree has its name, or if it is a second polling channel.
pub(super) fn check_siblings<V: TreeView>(
    writer: &CommandContext<'_, V>,
    path: &Path,
) -> Result<Result<(), Refusal>, V::Error> {
    let tree = writer.tree();
    let parent = address::parent(path);
    let names = address::names(path, None).unwrap_or_default();
    let (Some(name), true) = (names.last(), parent.slot() == path.slot()) else { return Ok(Ok(())) };
    let Some(of) = tree.resource(&parent)?.map(|parent| parent.representation.resource_type) else {
        return Ok(Ok(()));
    };
    // The other children of CSEBase are in other subtrees.
    if of != ResourceType::SclBase && address::child(&tree, &parent, of, name)?.is_some() {
        return Ok(Err(taken(name)));
    }
    let channels = path.parent().filter(|collection| collection.name() == Some("notificationChannels"));
    Ok(match channels.map(|channels| view::polling_channel(&tree, &channels)).transpose()?.flatten() {
        Some(_) => Err(Refusal::new(StatusCode::Conflict, "a pollingChannel already exists")),
        None => Ok(()),
    })
}

fn taken(name: &str) -> Refusal {
    Refusal::new(StatusCode::Conflict, format!("rn: {name} is already in use"))
}
