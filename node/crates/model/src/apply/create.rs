//! CREATE of any resource except a contentInstance (docs/standard/procedures.md 1.3, 5.1, 8.1).

use super::{
    Answer, Effect, announcement, collection, copies, dependent, history, name, online,
    subscription::{self, ResourceChange, event},
    update,
    writer::{CommandContext, conflict, set_time},
};
use crate::{
    Body, Entity, Path, Refusal, Representation, ResourceType, StatusCode, SubtreeRoot, TreeView, Value,
    admit, binding,
    holds::{self, Place},
    onem2m::{event::EventKind, extra, view},
    primitive::NotifyMedia,
    record::{InstancesState, Resource},
};

/// Writes the resource with its child collections, and notifies the subscribers of the collection that it is created
/// in.
pub(super) fn create<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    entity: &Entity,
    path: &Path,
    representation: &Representation,
    notify_media: NotifyMedia,
) -> Answer<V> {
    let (Some(collection), Some(name)) = (path.parent(), path.name()) else {
        return Ok(Err(Refusal::new(StatusCode::Conflict, "sclBase already exists")));
    };
    let resource_type = representation.resource_type;
    let root = match path.subtree() {
        SubtreeRoot::Named { collection, name: _ } if path.segments().len() == 2 => Some(collection),
        _ => None,
    };
    // A root collection belongs to another subtree, which may be in another shard; it always exists.
    let collection_type = match root {
        Some(root) => ResourceType::from_name(root),
        None => writer.tree().resource(&collection)?.map(|resource| resource.representation.resource_type),
    };
    let Some(collection_type) = collection_type else { return Ok(Err(Refusal::not_found())) };
    let parent_type = match (root, collection.parent()) {
        (Some(_), _) => Some(ResourceType::SclBase),
        (None, Some(parent)) => admit::stored_type(&writer.tree(), &parent)?,
        (None, None) => None,
    };
    let segment = collection.name().unwrap_or_default();
    if let Err(refusal) =
        holds::holds(Place { above: parent_type, holder: collection_type, segment }, resource_type)
    {
        return Ok(Err(refusal));
    }
    match holds::fixed_name(collection_type, resource_type) {
        Some(fixed) if fixed != name => {
            return Ok(Err(Refusal::attribute("id", format_args!("must be {fixed} in this collection"))));
        }
        None if holds::is_reserved(collection_type, name) => {
            return Ok(Err(Refusal::attribute("id", format_args!("{name} is reserved"))));
        }
        _ => {}
    }
    if writer.tree().resource(path)?.is_some() {
        return Ok(Err(conflict(name)));
    }
    if let Err(refusal) = crate::deletion::check_vacant(&writer.staged, path)? {
        return Ok(Err(refusal));
    }
    let is_onem2m = representation.get(extra::TYPE).is_some();
    if is_onem2m && let Err(refusal) = name::check_siblings(writer, path)? {
        return Ok(Err(refusal));
    }
    if let Err(refusal) = copies::check_room(writer, path, representation)? {
        return Ok(Err(refusal));
    }

    let resource = prepare(writer, entity, path, representation.clone(), notify_media);
    writer.put_resource(resource.clone())?;
    put_children(writer, &resource, path, resource_type)?;
    writer.count_resources(path, 1)?;
    match resource_type {
        ResourceType::AccessRight => writer.effect(Effect::AccessRightChanged(path.clone())),
        ResourceType::M2mPoc => online::refresh(writer, &collection)?,
        _ => {}
    }

    dependent::notify_all(writer, None, Some(&resource))?;
    announcement::handle_change(writer, None, &resource)?;
    copies::written(writer, None, &resource, &[])?;
    if let Err(refusal) = history::append(writer, &resource, None)? {
        return Ok(Err(refusal));
    }
    let mut response = writer.response_with(StatusCode::Created, &resource);
    response.resource_uri = Some(writer.scl.address(path));
    if is_onem2m {
        response.body = Body::Representation(view::of_resource(&writer.tree(), resource.clone())?);
    }
    match root {
        Some(root) => collection::member_changed(writer, root, &resource, true)?,
        None => member_changed(writer, &collection)?,
    }
    event::child(writer, EventKind::ChildCreated, &resource)?;
    if resource_type == ResourceType::Subscription {
        subscription::begin(writer, &resource)?;
    }
    Ok(Ok(response))
}

/// Returns a new resource, which the caller must write, and schedules its expiry.
pub(super) fn prepare<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    entity: &Entity,
    path: &Path,
    mut representation: Representation,
    notify_media: NotifyMedia,
) -> Resource {
    if let Some(id) = representation.resource_type.id_attribute() {
        representation.remove(id.field.name);
    }
    set_time(&mut representation, "creationTime", writer.at);
    set_time(&mut representation, "lastModifiedTime", writer.at);
    update::count_members(&mut representation, None);
    writer.bind(&mut representation);
    writer.reschedule_expiry(path, None, representation.datetime("expirationTime"));
    let creator = entity.0.clone();
    Resource { path: path.clone(), representation, creator, version: 1, subscriptions: 0, notify_media }
}

/// Updates a collection of the same subtree after one of its children was created or deleted.
pub(super) fn member_changed<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    collection: &Path,
) -> Result<(), V::Error> {
    if let Some(mut parent) = writer.tree().resource(collection)? {
        writer.touch(&mut parent);
        writer.put_resource(parent)?;
        subscription::notify(writer, collection, ResourceChange::Changed)?;
    }
    Ok(())
}

/// Recursively creates the child collections of a resource. They inherit its accessRightID (docs/standard/sources.md
/// D-3).
pub(super) fn put_children<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    resource: &Resource,
    below: &Path,
    of: ResourceType,
) -> Result<(), V::Error> {
    for child_type in of.def().collections() {
        let path = below.child(child_type.name());
        if child_type == ResourceType::ContentInstances {
            let state = InstancesState {
                next: 1,
                creation_time: writer.at,
                last_modified_time: writer.at,
                version: 1,
                ..InstancesState::default()
            };
            writer.put_instances(below, state);
        } else {
            let mut representation = Representation::new(child_type);
            if let (Some(attribute), Some(right)) =
                (child_type.attribute("accessRightID"), resource.representation.text("accessRightID"))
            {
                representation.set(attribute.field.name, Value::Text(right.to_owned()));
            }
            if child_type.attribute("accessRightID").is_some() {
                let rights = extra::of(&resource.representation)
                    .filter(|(name, _)| [extra::POLICIES, extra::OWNER, extra::CUSTODIAN].contains(name));
                representation.attributes.extend(rights.cloned());
                binding::inherit(&mut representation, &resource.representation);
                writer.bind(&mut representation);
            }
            set_time(&mut representation, "creationTime", writer.at);
            set_time(&mut representation, "lastModifiedTime", writer.at);
            let collection = Resource {
                path: path.clone(),
                representation,
                creator: resource.creator.clone(),
                version: 1,
                subscriptions: 0,
                notify_media: NotifyMedia::default(),
            };
            writer.put_resource(collection)?;
        }
        put_children(writer, resource, &path, child_type)?;
    }
    Ok(())
}
