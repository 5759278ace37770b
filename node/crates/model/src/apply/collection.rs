//! Root collections, the collections directly below sclBase. Each member is a separate subtree, so a member's shard
//! reports changes to sclBase's subtree.

use super::{
    Answer, Effect, queue,
    subscription::{self, ResourceChange, event},
    writer::CommandContext,
};
use crate::{
    Path, ResponsePrimitive, StatusCode, Timestamp, TreeView,
    command::MemberChange,
    key::Key,
    onem2m::{event::EventKind, view},
    outbox::{ENTRIES_MAX, Message},
    path::{ShardId, SubtreeRoot},
    record::{Record, Resource},
    waiting,
};

/// Handles the creation (`is_created`) or deletion of a named child: updates this shard's listing and sends a message to
/// sclBase's subtree.
pub(super) fn member_changed<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    collection: &'static str,
    member: &Resource,
    is_created: bool,
) -> Result<(), V::Error> {
    update_listing(writer, collection, member, is_created);
    let queue = Path::scl_base().child(collection);
    if !waiting::has(&writer.staged, &queue, ENTRIES_MAX)? {
        let message = if writer.names_members {
            Message::MemberChanged {
                collection,
                is_created,
                member: view::of_resource(&writer.tree(), member.clone())?,
            }
        } else {
            Message::CollectionChanged { collection }
        };
        return queue::enqueue(writer, &queue, message, None);
    }
    // The queue is full because sclBase's shard has been unreachable for a long time. Updating the time of the newest
    // entry is sufficient, and safe: that entry is far from the head, which the dispatcher may be delivering.
    if let Some(mut newest) = waiting::last(&writer.staged, &queue)? {
        newest.at = writer.at;
        writer.staged.put(Key::outbox(&queue, newest.sequence), Record::Outbox(newest));
    }
    Ok(())
}

/// Like [`member_changed`], without the message.
pub(super) fn update_listing<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    collection: &'static str,
    member: &Resource,
    is_created: bool,
) {
    let name = member.path.name().unwrap_or_default();
    let root = SubtreeRoot::Named { collection, name: name.to_owned() };
    let entry = Key::listed(collection, name);
    if is_created {
        writer.staged.put(entry, Record::Listed { slot: root.slot() });
    } else {
        writer.staged.delete(entry);
    }
    writer.effect(Effect::SubtreeChanged(root.path()));
}

/// Applies `Operation::CollectionChanged` in sclBase's subtree. Subscribers get the collection without its members,
/// because the members are spread over all shards and a notification must not wait for every shard.
pub(super) fn collection_changed<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    collection: &str,
    shard: ShardId,
    sequence: u64,
    at: Timestamp,
) -> Answer<V> {
    let response = Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)));
    let newest_key = Key::changed(collection, shard);
    if writer.tree().pointer(&newest_key)?.is_some_and(|newest| newest >= sequence) {
        return response;
    }
    writer.staged.put(newest_key, Record::Pointer(sequence));
    let path = Path::scl_base().child(collection);
    if let Some(mut resource) = writer.tree().resource(&path)? {
        let before = resource.representation.datetime("lastModifiedTime").unwrap_or(at);
        super::writer::set_time(&mut resource.representation, "lastModifiedTime", before.max(at));
        resource.version = writer.journal.next_version(resource.version);
        writer.put_resource(resource)?;
        subscription::notify(writer, &path, ResourceChange::Changed)?;
    }
    response
}

/// Queues child events for the oneM2M subscriptions to CSEBase, and records the change to the children's collection.
pub(super) fn members_changed<V: TreeView>(
    writer: &mut CommandContext<'_, V>,
    collection: &str,
    shard: ShardId,
    changes: &[MemberChange],
) -> Answer<V> {
    let newest = writer.tree().pointer(&Key::changed(collection, shard))?.unwrap_or(0);
    for MemberChange { is_created, member, .. } in changes.iter().filter(|change| change.sequence > newest) {
        let kind = if *is_created { EventKind::ChildCreated } else { EventKind::ChildDeleted };
        event::notify_all(writer, &Path::scl_base(), kind, member, &[])?;
    }
    let sequence = changes.last().map_or(newest, |last| last.sequence);
    collection_changed(writer, collection, shard, sequence, writer.at)
}
