//! oneM2M UPDATE, which changes only the attributes in the request (docs/standard/onem2m/resources.md 1).

use super::{
    Answer, copies, history,
    subscription::{event, monitor},
    update,
    writer::CommandContext,
};
use crate::{
    Body, Path, Refusal, Representation, ResponsePrimitive, StatusCode, TreeView, Value,
    onem2m::{self, condition, extra, generic, series, statistics, view},
    record::Resource,
    tables::Category,
};

/// Sets the attributes, and removes those whose value is [`Value::Empty`]. Responds with the view of the resource.
pub(super) fn patch<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    changes: &Representation,
) -> Answer<V> {
    if let Some(address) = changes.text(onem2m::copies::REJECTED) {
        return forget_copy(writer, path, address);
    }
    if let Some(reader) = changes.text(onem2m::monitor::READER) {
        return monitor::read(writer, path, reader);
    }
    let Some(before) = writer.tree().resource(path)? else { return Ok(Err(Refusal::not_found())) };
    if before.representation.resource_type != changes.resource_type {
        return Ok(Err(Refusal::new(
            StatusCode::BadRequest,
            "the body does not have the type of the addressed resource",
        )));
    }
    if let criteria @ [_, ..] = extra::texts(changes, condition::NAME)
        && let Err(refusal) = condition::check(&writer.tree(), path, criteria)?
    {
        return Ok(Err(refusal));
    }
    let mut after = before.clone();
    if let Err(refusal) = change(&mut after.representation, changes) {
        return Ok(Err(refusal));
    }
    if let Err(refusal) = copies::check_room(writer, path, &after.representation)? {
        return Ok(Err(refusal));
    }
    let validated = changes.get("memberTypeValidated").cloned();
    update::count_members(&mut after.representation, Some((&before.representation, validated)));
    let targets: Vec<&str> = onem2m::event::targets(&after.representation, extra::TARGETS).collect();
    event::drop_queues(writer, &before, &targets)?;
    if changes.get(extra::POLICIES).or(changes.get(extra::CUSTODIAN)).is_some() {
        writer.bind(&mut after.representation);
        govern_collections(writer, &before, &after.representation)?;
    }
    let named = changes.attributes.iter().map(|(name, _)| *name);
    let named: Vec<&str> = named.chain(generic::named(changes).map(|(name, _)| name)).collect();
    update::write_named(writer, &before, &mut after, &named)?;
    monitor::refresh(
        writer,
        if onem2m::monitor::watches_requests(&before.representation) { &before } else { &after },
    )?;
    if let Err(refusal) = history::append(writer, &after, Some((&before.representation, changes)))? {
        return Ok(Err(refusal));
    }
    let body = Body::Representation(view::of_resource(&writer.tree(), after)?);
    Ok(Ok(ResponsePrimitive { body, ..ResponsePrimitive::status(StatusCode::Ok) }))
}

/// Removes the address of a copy that its CSE has rejected. Idempotent.
fn forget_copy<V: TreeView>(writer: &mut CommandContext<'_, V>, path: &Path, address: &str) -> Answer<V> {
    let is_listed =
        |resource: &Resource| onem2m::copies::of(&resource.representation).iter().any(|own| own == address);
    if let Some(before) = writer.tree().resource(path)?.filter(is_listed) {
        let mut after = before.clone();
        let others: Vec<String> = onem2m::copies::of(&before.representation)
            .iter()
            .filter(|own| *own != address)
            .cloned()
            .collect();
        after.representation.remove(onem2m::copies::ADDRESSES);
        if !others.is_empty() {
            after.representation.set(onem2m::copies::ADDRESSES, Value::List(others));
        }
        update::write_named(writer, &before, &mut after, &[])?;
    }
    Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)))
}

/// Applies the changes, and checks the rules that involve several attributes.
fn change(resource: &mut Representation, changes: &Representation) -> Result<(), Refusal> {
    let is_series = series::is_series(resource);
    if is_series {
        series::prepare(resource, changes)?;
    }
    statistics::prepare(resource, changes);
    if changes.get(extra::EVENTS).is_some() {
        resource.remove(onem2m::monitor::MONITORS);
    }
    generic::patch(resource, changes);
    resource.attributes.retain(|(name, _)| ![condition::NAME, onem2m::monitor::IS_APPROVED].contains(name));
    if extra::is_set(resource, generic::HAS_STATE) && resource.get(extra::KEEPS_HISTORY).is_none() {
        let limits = ["maxNrOfInstances", "maxByteSize", "maxInstanceAge"];
        if let Some(limit) =
            limits.iter().find(|limit| changes.get(limit).is_some_and(|value| *value != Value::Empty))
        {
            return Err(Refusal::attribute(
                limit,
                "limits the history of a flexContainer, so it needs fcied",
            ));
        }
    }
    if is_series { series::check(resource) } else { Ok(()) }
}

/// Copies a resource's new policies to its collections. The collections are invisible to oneM2M, but determine who may
/// create a child.
fn govern_collections<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    resource: &Resource,
    governed: &Representation,
) -> Result<(), V::Error> {
    let mut rights = Representation::new(governed.resource_type);
    for name in ["accessRightID", extra::POLICIES, extra::CUSTODIAN, extra::BINDINGS] {
        rights.set(name, governed.get(name).cloned().unwrap_or(Value::Empty));
    }
    for before in writer.tree().children(&resource.path)? {
        let of = before.representation.resource_type;
        if of.def().category == Category::Collection && of.attribute("accessRightID").is_some() {
            let mut after = before.clone();
            after.representation.patch(&rights);
            update::write_named(writer, &before, &mut after, &[])?;
        }
    }
    Ok(())
}
