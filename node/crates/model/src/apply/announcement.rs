//! Announcements in the tree: announceTo and the announcement record change together, and an outbox entry signals that
//! they differ (docs/standard/procedures.md 10; `crate::announce`).
//!
//! Deregistering an scl does not update the resources that list it in announceTo, because there is no index of them.
//! The scl is removed from announceTo the next time such a resource is processed.

use super::{
    Answer, queue,
    subscription::{self, ResourceChange},
    writer::CommandContext,
};
use crate::{
    Path, ResponsePrimitive, StatusCode, Timestamp, TreeView, Value,
    announce::{
        ANNOUNCE_TO, Announcement, AnnouncementOutcome, AnnouncementRecord, digest, is_activated, scl_id,
        scl_path, wish,
    },
    key::Key,
    outbox::Message,
    record::{Record, Resource},
    uplink::ANNOUNCE_AGAIN,
    value::Struct,
    waiting,
};

/// Handles the creation or a change of a resource. SCLs that are new in announceTo are added to the record.
pub(super) fn handle_change<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    before: Option<&Resource>,
    after: &Resource,
) -> Result<(), V::Error> {
    let scls = wish(writer.scl, &after.representation);
    let scls_before = before.map_or(Vec::new(), |before| wish(writer.scl, &before.representation));
    if scls.is_empty() && scls_before.is_empty() {
        return Ok(());
    }
    let has_same_digest =
        before.is_some_and(|before| digest(&before.representation) == digest(&after.representation));
    if scls == scls_before && has_same_digest {
        return Ok(());
    }
    let resource_type = after.representation.resource_type;
    let mut announced = match writer.tree().announced(&after.path)? {
        // The record may still list announcements of an earlier resource at this path that are not deleted yet.
        Some(record) => AnnouncementRecord { entity: after.creator.clone(), resource_type, ..record },
        None => AnnouncementRecord { resource_type, entity: after.creator.clone(), at: Vec::new() },
    };
    for scl in scls {
        if !announced.at.iter().any(|announcement| announcement.scl == scl) {
            announced.at.push(Announcement { scl, stands: None });
        }
    }
    put(writer, &after.path, announced)?;
    enqueue_step(writer, &after.path)
}

/// Handles the deletion of a resource. An announcement that has expired with it needs no DELETE.
pub(super) fn handle_deletion<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    resource: &Resource,
) -> Result<(), V::Error> {
    if !resource.representation.resource_type.def().announceable {
        return Ok(());
    }
    let Some(mut announced) = writer.tree().announced(&resource.path)? else { return Ok(()) };
    let now = writer.at;
    let has_expired = |at: Option<Timestamp>| at.is_some_and(|at| at <= now);
    announced.at.retain(|announcement| {
        !announcement.stands.as_ref().is_some_and(|standing| has_expired(standing.expiration))
    });
    let is_over = announced.at.is_empty();
    put(writer, &resource.path, announced)?;
    if is_over { queue::drop_queue(writer, &resource.path) } else { enqueue_step(writer, &resource.path) }
}

/// Records the result of an announcement request to one SCL (`Operation::AnnouncementDone`). Idempotent.
pub(super) fn handle_outcome<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    sequence: u64,
    scl: &str,
    outcome: &AnnouncementOutcome,
) -> Answer<V> {
    let ok = ResponsePrimitive::status(StatusCode::Ok);
    let Some(mut announced) = writer.tree().announced(path)? else { return Ok(Ok(ok)) };
    let Some(at) = announced.at.iter().position(|announcement| announcement.scl == scl) else {
        return Ok(Ok(ok));
    };
    let is_newest = waiting::last(&writer.staged, path)?.is_none_or(|newest| newest.sequence <= sequence);
    match outcome {
        AnnouncementOutcome::Stands(standing) => announced.at[at].stands = Some(standing.clone()),
        // If announceTo lists the SCL again, the newer outbox entry is still pending and recreates the announcement.
        AnnouncementOutcome::Gone if is_to_be_announced(writer, path, scl)? => announced.at[at].stands = None,
        AnnouncementOutcome::Gone => drop(announced.at.remove(at)),
        // announceTo has changed in the meantime, so the step is retried.
        AnnouncementOutcome::Refused | AnnouncementOutcome::Kept if !is_newest => return Ok(Ok(ok)),
        AnnouncementOutcome::Refused => drop(relist(writer, path, scl, false)?),
        AnnouncementOutcome::Kept => {
            if !relist(writer, path, scl, true)? {
                announced.at.remove(at);
            }
        }
    }
    put(writer, path, announced)?;
    if sequence == ANNOUNCE_AGAIN {
        enqueue_step(writer, path)?;
    }
    Ok(Ok(ok))
}

fn is_to_be_announced<V: TreeView>(
    writer: &CommandContext<'_, V>,
    path: &Path,
    scl: &str,
) -> Result<bool, V::Error> {
    let resource = writer.tree().resource(path)?;
    Ok(resource.is_some_and(|resource| wish(writer.scl, &resource.representation).iter().any(|id| id == scl)))
}

/// Adds an SCL to sclList or removes it, so that sclList shows the actual announcements. Returns true if the original
/// resource still exists, is announceable, and has not deactivated announceTo.
fn relist<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    scl: &str,
    is_listed: bool,
) -> Result<bool, V::Error> {
    let Some(mut resource) = writer.tree().resource(path)? else { return Ok(false) };
    if !resource.representation.resource_type.def().announceable {
        return Ok(false);
    }
    let (name, mut fields) = match resource.representation.get(ANNOUNCE_TO) {
        // If `activated` is false, sclList stays as it was created.
        Some(Value::Struct(to)) if !is_activated(to) => return Ok(false),
        Some(Value::Struct(to)) => (to.name, to.fields.clone()),
        _ if is_listed => ("AnnounceTo", vec![("sclList", Value::List(Vec::new()))]),
        _ => return Ok(true),
    };
    let mut has_changed = false;
    for (field, value) in &mut fields {
        let ("sclList", Value::List(list)) = (*field, value) else { continue };
        let position = list.iter().position(|address| scl_id(writer.scl, address).as_deref() == Some(scl));
        match (position, is_listed) {
            (Some(position), false) => drop(list.remove(position)),
            (None, true) => list.push(writer.scl.address(&scl_path(scl))),
            _ => continue,
        }
        has_changed = true;
    }
    if has_changed {
        resource.representation.set(ANNOUNCE_TO, Value::Struct(Struct { name, fields }));
        writer.touch(&mut resource);
        writer.put_resource(resource)?;
        subscription::notify(writer, path, ResourceChange::Changed)?;
    }
    Ok(true)
}

/// Writes the record, or deletes it if it is empty.
fn put<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    path: &Path,
    announced: AnnouncementRecord,
) -> Result<(), V::Error> {
    let key = Key::announced(path);
    if !announced.at.is_empty() {
        writer.staged.put(key, Record::Announced(announced));
    } else if writer.tree().announced(path)?.is_some() {
        writer.staged.delete(key);
    }
    Ok(())
}

/// Queues an entry for the dispatcher. The entry replaces any pending one, so that an acknowledgment of the older entry
/// cannot remove the newer one.
fn enqueue_step<V: TreeView>(writer: &mut CommandContext<'_, V>, path: &Path) -> Result<(), V::Error> {
    queue::remove_until(writer, path, u64::MAX)?;
    queue::enqueue(writer, path, Message::Announce, None)
}
