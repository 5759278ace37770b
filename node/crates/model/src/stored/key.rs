//! Keys of stored records: byte strings that sort in tree order.
//!
//! `Space::Slot` keys belong to a subtree and move with its slot. `Space::Shard` keys (reply table, sessions, expiry
//! index, outbox, root collection listings, discovery index, totals) belong to the Raft group. The replica prefixes
//! each key with the group number or the slot, so a shard consists of one contiguous range of slots and one small range
//! for its own keys.
//!
//! The first byte is the key's kind. A path is stored as its segments, each terminated by a zero byte, which no segment
//! contains, so every key below a path starts with the path's bytes. A resource is stored under `parent 0x01 name`. The
//! children of a collection therefore form one range without deeper descendants, because a deeper key continues with a
//! segment, whose first byte is above 0x1f. Numbers are big-endian. Released key formats never change.

pub use crate::renamed::key::*;

use crate::{
    Path, ResourceType, Timestamp, deferred_path,
    entity::normal,
    late_group::LateGroup,
    path::{ShardId, Slot, SubtreeRoot},
    primitive::Rcat,
};
use xxhash_rust::xxh3::xxh3_64;

/// The part of the key space that a key belongs to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Space {
    /// Keys of the whole shard.
    Shard,
    /// Keys of one subtree.
    Slot(Slot),
}

/// A key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[allow(missing_docs)]
pub struct Key {
    pub space: Space,
    pub bytes: Vec<u8>,
}

/// An indexed property of a resource.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Term<'a> {
    /// A resource has this searchString.
    SearchString(&'a str),
    /// A contentInstance has this searchString. This is a separate term because discovery reports instances only on
    /// request.
    InstanceSearchString(&'a str),
    /// An SCL is registered with this `link`, in its normal form (`route`).
    Link(&'a str),
    /// The `link` of an SCL is below this URI.
    Within(&'a str),
    /// An scl, or one of its m2mPocs, has a point of contact at this URI.
    Address(&'a str),
    /// A resource is of this type.
    Type(ResourceType),
    /// The accessRight with this name (`right`) governs a subscription's subscribed-to resource.
    Governs(&'a str),
}

/// The keys `from <= bytes < to` of one space.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[allow(missing_docs)]
pub struct Range {
    pub space: Space,
    pub from: Vec<u8>,
    pub to: Vec<u8>,
}

const RESOURCE: u8 = b'r';
const INSTANCES: u8 = b's';
const INSTANCE: u8 = b'i';
const INSTANCE_ID: u8 = b'n';
const LATE: u8 = b'm';
const ANNOUNCED: u8 = b'w';
const CHANNEL: u8 = b'h';
const QUEUED: u8 = b'q';
const DEFERRED: u8 = b'v';
const KEPT: u8 = b't';
const LINK: u8 = b'j';
const BROKER: u8 = b'y';
const NAME_INDEX: u8 = b'N';

const BODY_REFERENCE: u8 = b'O';
const BODY_COUNT: u8 = b'P';
const SHARED_BODY: u8 = b'Q';
const LAST_BODY: u8 = b'R';
const CLAIM: u8 = b'u';
const DUE: u8 = b'd';
const LISTED: u8 = b'l';
const OUTBOX: u8 = b'o';
const OUTBOX_NEXT: u8 = b'p';
const REPLY: u8 = b'a';
const SESSION: u8 = b'b';
const CHANGED: u8 = b'c';
const RESOURCES: u8 = b'k';
const INDEX: u8 = b'x';
const KEPT_OF_SHARD: u8 = b'e';
const LANE: u8 = b'f';
const STORED: u8 = b'g';
const BROKER_INDEX: u8 = b'z';
const REGISTRY: u8 = b'Z';

/// Separates a parent from its child's name; lower than the first byte of any segment.
const CHILD: u8 = 1;

impl Key {
    /// `Record::Resource`: a resource or collection other than contentInstances and contentInstance.
    pub fn resource(path: &Path) -> Key {
        let mut bytes = key_bytes(RESOURCE, path.segments());
        let (name, parent) = match path.segments().split_last() {
            Some((name, parent)) => (name.as_str(), parent),
            None => ("", &[][..]),
        };
        push_segments(&mut bytes, parent);
        bytes.push(CHILD);
        bytes.extend_from_slice(name.as_bytes());
        of_subtree(path, bytes)
    }

    pub(crate) fn is_resource(bytes: &[u8]) -> bool {
        bytes.first() == Some(&RESOURCE)
    }

    /// Reverses [`Key::resource`]; `None` for other kinds or invalid bytes.
    pub(crate) fn resource_path(bytes: &[u8]) -> Option<Path> {
        let (rest, name) = (bytes.strip_prefix(&[RESOURCE])?, Key::name(bytes)?);
        let parent = segments(&rest[..rest.len() - name.len() - 1])?;
        Some(if name.is_empty() { parent } else { parent.child(name) })
    }

    /// `Record::Instances` of a container.
    pub fn instances(container: &Path) -> Key {
        of_subtree(container, path_bytes(INSTANCES, container))
    }

    /// Reverses [`Key::instances`]; `None` for other kinds or invalid bytes.
    pub(crate) fn state_container(bytes: &[u8]) -> Option<Path> {
        segments(bytes.strip_prefix(&[INSTANCES])?)
    }

    /// Returns the number of segments of [`Key::state_container`], without decoding them.
    pub(crate) fn state_depth(bytes: &[u8]) -> Option<usize> {
        Some(bytes.strip_prefix(&[INSTANCES])?.iter().filter(|byte| **byte == 0).count())
    }

    /// `Record::Instance` of a container, by its sequence.
    pub fn instance(container: &Path, sequence: u64) -> Key {
        let mut bytes = path_bytes(INSTANCE, container);
        bytes.push(CHILD);
        bytes.extend_from_slice(&sequence.to_be_bytes());
        of_subtree(container, bytes)
    }

    /// `Record::Pointer`: the sequence of the instance with this client-chosen id.
    pub fn instance_id(container: &Path, id: &str) -> Key {
        let mut bytes = path_bytes(INSTANCE_ID, container);
        bytes.push(CHILD);
        bytes.extend_from_slice(id.as_bytes());
        of_subtree(container, bytes)
    }

    /// `Record::Pointer`: the span length of a late instance (`late`).
    pub fn late(container: &Path, group: LateGroup, first: Timestamp, digest: u64, sequence: u64) -> Key {
        let mut bytes = late_bytes(container, group, first);
        bytes.extend_from_slice(&digest.to_be_bytes());
        bytes.extend_from_slice(&sequence.to_be_bytes());
        of_subtree(container, bytes)
    }

    /// Returns the time of the first reading and the sequence from the key of a late instance; `None` for other kinds or
    /// invalid bytes.
    pub fn late_place(bytes: &[u8]) -> Option<(Timestamp, u64)> {
        let (rest, sequence) = bytes.split_last_chunk::<8>().filter(|_| bytes.first() == Some(&LATE))?;
        let (rest, _digest) = rest.split_last_chunk::<8>()?;
        let (_, first) = rest.split_last_chunk::<8>()?;
        Some((time(*first), u64::from_be_bytes(*sequence)))
    }

    /// `Record::Reply`: the names of a container's readings (`name_index`).
    pub(crate) fn name_index(container: &Path) -> Key {
        of_subtree(container, path_bytes(NAME_INDEX, container))
    }

    /// `Record::Announced`: the announcements of a resource. Not part of `Range::subtree`, because it outlives the
    /// resource.
    pub fn announced(path: &Path) -> Key {
        of_subtree(path, path_bytes(ANNOUNCED, path))
    }

    /// `Record::Channel`: the state of a channel's queue.
    pub fn channel(channel: &Path) -> Key {
        of_subtree(channel, path_bytes(CHANNEL, channel))
    }

    /// `Record::Queued`: a message of a channel, by its sequence.
    pub fn queued(channel: &Path, sequence: u64) -> Key {
        let mut bytes = path_bytes(QUEUED, channel);
        bytes.push(CHILD);
        bytes.extend_from_slice(&sequence.to_be_bytes());
        of_subtree(channel, bytes)
    }

    /// `Record::Deferred`: the asynchronous request at this path.
    pub fn deferred(place: &Path) -> Key {
        of_subtree(place, path_bytes(DEFERRED, place))
    }

    /// `Record::Kept`: totals of the entity that owns the asynchronous request at `place`.
    pub fn kept_of_entity(place: &Path) -> Key {
        of_subtree(place, path_bytes(KEPT, &place.subtree().path()))
    }

    /// `Record::Kept`: totals of all entities in this shard.
    pub fn kept_of_shard() -> Key {
        Key { space: Space::Shard, bytes: vec![KEPT_OF_SHARD] }
    }

    /// `Record::Kept`: totals of an entity's requests for other SCLs in one category.
    pub fn stored_of_entity(place: &Path, rcat: Rcat) -> Key {
        let mut bytes = path_bytes(STORED, &place.subtree().path());
        bytes.push(rcat.number());
        of_subtree(place, bytes)
    }

    /// `Record::Kept`: totals of all stored requests for other SCLs in one category in this shard.
    pub fn stored_of_shard(rcat: Rcat) -> Key {
        Key { space: Space::Shard, bytes: vec![STORED, rcat.number()] }
    }

    /// An entry in the store-and-forward queue from one entity to one SCL. Entries sort in sending order: highest
    /// category first, then by number.
    pub fn lane(place: &Path, target: &str, rcat: Rcat, number: u64) -> Key {
        let mut bytes = lane_bytes(place, target);
        bytes.push(u8::MAX - rcat.number());
        bytes.extend_from_slice(&number.to_be_bytes());
        bytes.extend_from_slice(place.name().unwrap_or_default().as_bytes());
        of_subtree(place, bytes)
    }

    /// Returns the path of the request that a store-and-forward queue entry refers to. `beside` is the path of any
    /// request of the same entity.
    pub fn waiting_place(bytes: &[u8], beside: &Path) -> Option<Path> {
        let at = lane_bytes(beside, "").len() + 1 + size_of::<u64>();
        let id = bytes.get(at..).filter(|_| bytes.first() == Some(&LANE))?;
        std::str::from_utf8(id).ok().map(|id| deferred_path::neighbour(beside, id))
    }

    /// `Record::Due`: `path` expires at `at`.
    pub fn due(at: Timestamp, path: &Path) -> Key {
        let mut bytes = due_prefix(at);
        push_segments(&mut bytes, path.segments());
        Key { space: Space::Shard, bytes }
    }

    /// `Record::Listed`: a named child of a root collection in this shard.
    pub fn listed(collection: &str, name: &str) -> Key {
        let mut bytes = listed_prefix(collection);
        bytes.extend_from_slice(name.as_bytes());
        Key { space: Space::Shard, bytes }
    }

    /// `Record::Outbox`: an undelivered entry.
    pub fn outbox(queue: &Path, sequence: u64) -> Key {
        let mut bytes = queue_bytes(OUTBOX, queue);
        bytes.extend_from_slice(&sequence.to_be_bytes());
        Key { space: Space::Shard, bytes }
    }

    /// `Record::Pointer`: the sequence for the next entry of a queue. If the record is absent, the next entry gets a
    /// sequence that no earlier queue at this path used.
    pub fn outbox_next(queue: &Path) -> Key {
        Key { space: Space::Shard, bytes: queue_bytes(OUTBOX_NEXT, queue) }
    }

    /// `Record::Reply`: the reference from an outbox entry to its shared body (`outbox_body`).
    pub(crate) fn body_reference(queue: &Path, sequence: u64) -> Key {
        let mut bytes = path_bytes(BODY_REFERENCE, queue);
        bytes.push(CHILD);
        bytes.extend_from_slice(&sequence.to_be_bytes());
        of_subtree(queue, bytes)
    }

    /// `Record::Pointer`: the last ID of a shared body. It exists only while the slot has any.
    pub(crate) fn last_body(slot: Slot) -> Key {
        Key { space: Space::Slot(slot), bytes: vec![LAST_BODY] }
    }

    /// `Record::Pointer`: the number of references to a shared body.
    pub(crate) fn body_count(slot: Slot, id: u64) -> Key {
        Key { space: Space::Slot(slot), bytes: [&[BODY_COUNT], &id.to_be_bytes()[..]].concat() }
    }

    /// `Record::Outbox`: a complete copy of the first entry that had a shared body.
    pub(crate) fn shared_body(slot: Slot, id: u64) -> Key {
        Key { space: Space::Slot(slot), bytes: [&[SHARED_BODY], &id.to_be_bytes()[..]].concat() }
    }

    /// `Record::Reply`: the stored response to a request.
    pub fn reply(session: u64, sequence: u64) -> Key {
        let mut bytes = Vec::with_capacity(1 + 2 * size_of::<u64>());
        bytes.push(REPLY);
        bytes.extend_from_slice(&session.to_be_bytes());
        bytes.extend_from_slice(&sequence.to_be_bytes());
        Key { space: Space::Shard, bytes }
    }

    /// `Record::Session`: the session of a client.
    pub fn session(session: u64) -> Key {
        let mut bytes = Vec::with_capacity(1 + size_of::<u64>());
        bytes.push(SESSION);
        bytes.extend_from_slice(&session.to_be_bytes());
        Key { space: Space::Shard, bytes }
    }

    /// `Record::Pointer` in sclBase's subtree: the latest change of a root collection reported by this shard.
    pub fn changed(collection: &str, shard: ShardId) -> Key {
        let mut bytes = vec![CHANGED];
        bytes.extend_from_slice(collection.as_bytes());
        bytes.push(0);
        bytes.extend_from_slice(&shard.0.to_be_bytes());
        Key { space: Space::Slot(SubtreeRoot::SclBase.slot()), bytes }
    }

    /// `Record::Pointer`: number of named resources in a subtree, including its root but not contentInstances.
    pub fn resources(subtree: &SubtreeRoot) -> Key {
        of_subtree(&subtree.path(), path_bytes(RESOURCES, &subtree.path()))
    }

    /// An entry of the discovery index: the resource at `path` has `term` (`index`).
    pub fn index(term: Term<'_>, path: &Path) -> Key {
        let mut bytes = index_bytes(term);
        bytes.extend_from_slice(&path.slot().0.to_be_bytes());
        push_segments(&mut bytes, path.segments());
        Key { space: Space::Shard, bytes }
    }

    /// `Record::Pointer`: the time at which an SCL was registered with this `link`, stored in the subtree of `place`
    /// (`links`).
    pub fn link(place: &Path, link: &str, scl: &str) -> Key {
        let link = normal(link);
        let mut bytes = link_bytes(&link);
        bytes.push(CHILD);
        bytes.extend_from_slice(scl.as_bytes());
        of_subtree(place, bytes)
    }

    /// `Record::Claim`: the reservation of a oneM2M root name, stored at `place`.
    pub fn claim(place: &Path) -> Key {
        of_subtree(place, path_bytes(CLAIM, place))
    }

    /// A record of the MQTT broker, which is deleted with the resource at `path` or one of its ancestors.
    pub fn broker(path: &Path, suffix: &[u8]) -> Key {
        let mut bytes = path_bytes(BROKER, path);
        bytes.push(CHILD);
        bytes.extend_from_slice(suffix);
        of_subtree(path, bytes)
    }

    /// Returns the suffix of a key that [`Key::broker`] has made.
    pub fn broker_suffix(bytes: &[u8]) -> Option<&[u8]> {
        bytes.get(bytes.iter().position(|byte| *byte == CHILD)? + 1..)
    }

    /// An entry of one of the MQTT broker's indexes. Entries sort by `rank`, and move with `slot`.
    pub fn broker_index(index: u8, rank: u64, slot: Slot, suffix: &[u8]) -> Key {
        let bytes = [&[BROKER_INDEX, index][..], &rank.to_be_bytes(), &slot.0.to_be_bytes(), suffix].concat();
        Key { space: Space::Shard, bytes }
    }

    /// Returns the rank, the slot and the suffix of an entry of the MQTT broker's indexes.
    pub fn broker_index_parts(bytes: &[u8]) -> Option<(u64, Slot, &[u8])> {
        let (rank, rest) = bytes.get(2..)?.split_first_chunk()?;
        let (slot, suffix) = rest.split_first_chunk()?;
        Some((u64::from_be_bytes(*rank), Slot(u64::from_be_bytes(*slot)), suffix))
    }

    /// A record in one of the device registry's tables. Records sort by `rank`, and move with `slot`.
    pub fn registry(table: u8, rank: u64, slot: Slot, suffix: &[u8]) -> Key {
        let bytes = [&[REGISTRY, table][..], &rank.to_be_bytes(), &slot.0.to_be_bytes(), suffix].concat();
        Key { space: Space::Shard, bytes }
    }

    /// Returns the rank, the slot and the suffix of a record of the device registry.
    pub fn registry_parts(bytes: &[u8]) -> Option<(u64, Slot, &[u8])> {
        Key::broker_index_parts(bytes)
    }

    /// Returns the link and the SCL of an entry; `None` for other kinds or invalid bytes.
    pub fn link_entry(bytes: &[u8]) -> Option<(String, String)> {
        let (LINK, rest) = bytes.split_first().map(|(kind, rest)| (*kind, rest))? else { return None };
        let (link, scl) = std::str::from_utf8(rest).ok()?.split_once(char::from(CHILD))?;
        Some((link.to_owned(), scl.to_owned()))
    }

    /// Returns the path of an index entry; `None` for other kinds or invalid bytes.
    pub fn indexed_path(bytes: &[u8]) -> Option<Path> {
        let (INDEX, rest) = bytes.split_first().map(|(kind, rest)| (*kind, rest))? else { return None };
        segments(rest.get(INDEX_PREFIX_BYTES..)?)
    }

    /// Returns the queue that an outbox entry or its counter belongs to; `None` for invalid bytes.
    pub fn queue(bytes: &[u8]) -> Option<Path> {
        let path = bytes.get(1 + size_of::<u64>()..)?;
        // The `CHILD` byte ends the path, because no segment contains it.
        segments(&path[..path.iter().position(|byte| *byte == CHILD)?])
    }

    /// Returns the container that an instance's key belongs to; `None` for other kinds or invalid bytes.
    pub fn container(bytes: &[u8]) -> Option<Path> {
        let (INSTANCE, rest) = bytes.split_first().map(|(kind, rest)| (*kind, rest))? else { return None };
        segments(rest.get(..rest.len().checked_sub(1 + size_of::<u64>())?)?)
    }

    /// Returns true for keys of `Record::Resource` and `Record::Instances`, which every request looks up on its way
    /// down the tree, and for name indexes and records of the MQTT broker, which every new instance looks up. Also true for
    /// the record from which every delivery learns whether its slot has shared bodies.
    pub fn is_node(&self) -> bool {
        is_node(&self.bytes)
    }

    /// Returns true for keys of `Record::Instance`.
    pub fn is_instance(&self) -> bool {
        is_instance(&self.bytes)
    }

    /// Returns session and sequence from the key of a `Record::Reply`.
    pub fn as_reply(&self) -> Option<(u64, u64)> {
        let (&REPLY, numbers) = self.bytes.split_first()? else { return None };
        let (session, sequence) = numbers.split_first_chunk::<8>()?;
        Some((u64::from_be_bytes(*session), u64::from_be_bytes(sequence.try_into().ok()?)))
    }

    /// Returns the name at the end of a resource, listing or instance-id key; `None` for other kinds or invalid bytes.
    pub fn name(bytes: &[u8]) -> Option<&str> {
        let at = match bytes.first()? {
            &RESOURCE | &INSTANCE_ID => bytes.iter().rposition(|byte| *byte == CHILD)?,
            &LISTED => bytes.iter().position(|byte| *byte == 0)?,
            _ => return None,
        };
        std::str::from_utf8(&bytes[at + 1..]).ok()
    }

    /// Returns the number at the end of a reply, session, outbox or queue key.
    pub fn number(bytes: &[u8]) -> Option<u64> {
        let last = bytes.last_chunk::<8>()?;
        Some(u64::from_be_bytes(*last))
    }

    /// Returns the time in an expiry key; `None` for other kinds or invalid bytes.
    pub fn due_time(bytes: &[u8]) -> Option<Timestamp> {
        let (kind, rest) = bytes.split_first()?;
        let at = rest.first_chunk::<8>().filter(|_| *kind == DUE)?;
        Some(time(*at))
    }
}

/// Like [`Key::is_node`], for the bytes of a key.
pub fn is_node(bytes: &[u8]) -> bool {
    matches!(bytes.first(), Some(&(RESOURCE | INSTANCES | BROKER | NAME_INDEX | LAST_BODY)))
}

/// Like [`Key::is_instance`], for the bytes of a key.
pub fn is_instance(bytes: &[u8]) -> bool {
    bytes.first() == Some(&INSTANCE)
}

/// For the key of a subscription, returns the start of [`Range::children`] of its collection. The key may have a prefix of
/// `skip` bytes, which the result includes.
#[doc(hidden)]
pub fn subscriptions_prefix(bytes: &[u8], skip: usize) -> Option<&[u8]> {
    let own = bytes.get(skip..).filter(|own| own.first() == Some(&RESOURCE))?;
    let parent = &own[..own.iter().position(|byte| *byte == CHILD)?];
    parent.ends_with(b"subscriptions\0").then(|| &bytes[..=skip + parent.len()])
}

/// The path in the key of a record that is deleted with its tree.
pub(super) struct KeyPath<'a> {
    pub(super) slot: Slot,
    /// The bytes before the path.
    pub(super) head: &'a [u8],
    /// The segments, each with its terminator.
    pub(super) segments: &'a [u8],
    /// For a resource, the last segment, which `segments` lacks.
    pub(super) name: Option<&'a [u8]>,
}

impl KeyPath<'_> {
    /// Returns `None` for the kinds that outlive a tree, and for expiry entries, whose reader looks up the resource.
    pub(super) fn of(space: Space, bytes: &[u8]) -> Option<KeyPath<'_>> {
        let (slot, (head, rest)) = match (space, *bytes.first()?) {
            (
                Space::Slot(slot),
                RESOURCE | INSTANCES | INSTANCE | INSTANCE_ID | LATE | CHANNEL | QUEUED | BROKER | NAME_INDEX
                | RESOURCES,
            ) => (slot, bytes.split_at(1)),
            (Space::Shard, INDEX) => {
                let parts = bytes.split_at_checked(1 + INDEX_PREFIX_BYTES)?;
                (Slot(Key::number(parts.0)?), parts)
            }
            _ => return None,
        };
        let mut parts = rest.splitn(2, |byte| *byte == CHILD);
        Some(KeyPath {
            slot,
            head,
            segments: parts.next()?,
            name: parts.next().filter(|_| head == [RESOURCE]),
        })
    }
}

/// The owner of a `Space::Shard` record after the shard was split.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordOwner {
    /// The shard that owns this slot.
    Slot(Slot),
    /// Both shards, so that either one returns the same response to a retry of a request that was applied before the
    /// split.
    Both,
    /// The parent shard. Applies to its messages to sclBase's subtree, and to its totals, which are recomputed.
    Shard,
}

impl RecordOwner {
    /// Returns the owner of a key; `None` if the key is invalid.
    pub fn of(bytes: &[u8]) -> Option<RecordOwner> {
        let slot = |bytes: &[u8]| Some(Slot(u64::from_be_bytes(*bytes.first_chunk::<8>()?)));
        let (kind, rest) = bytes.split_first()?;
        Some(match *kind {
            REPLY | SESSION => RecordOwner::Both,
            DUE => RecordOwner::Slot(segments(rest.get(8..)?)?.slot()),
            LISTED => {
                let name = Key::name(bytes)?;
                let mut collection = rest.split(|byte| *byte == 0);
                let collection = std::str::from_utf8(collection.next()?).ok()?;
                RecordOwner::Slot(Path::from_segments(vec![collection.to_owned(), name.to_owned()]).slot())
            }
            OUTBOX | OUTBOX_NEXT => match Key::queue(bytes)? {
                queue if queue.root_collection().is_some() => RecordOwner::Shard,
                _ => RecordOwner::Slot(slot(rest)?),
            },
            INDEX => RecordOwner::Slot(slot(rest.get(8..)?)?),
            BROKER_INDEX => RecordOwner::Slot(Key::broker_index_parts(bytes)?.1),
            REGISTRY => RecordOwner::Slot(Key::registry_parts(bytes)?.1),
            _ => RecordOwner::Shard,
        })
    }
}

/// Returns the path of the asynchronous request that a shard or slot key refers to, if any. Applying this function to
/// the existing keys and to all changed keys finds every asynchronous request.
pub fn place_by(bytes: &[u8]) -> Option<Path> {
    let (kind, rest) = bytes.split_first()?;
    let path = match *kind {
        DUE => segments(rest.get(8..)?)?,
        OUTBOX_NEXT => Key::queue(bytes)?,
        DEFERRED => segments(rest)?,
        _ => return None,
    };
    deferred_path::answered(&path).or_else(|| deferred_path::is_place(&path).then_some(path))
}

impl Range {
    /// The direct children of a path, in name order.
    pub fn children(parent: &Path) -> Range {
        let mut from = path_bytes(RESOURCE, parent);
        from.push(CHILD);
        Range::prefix(space(parent), from)
    }

    /// The children whose names sort after `after`.
    pub fn children_after(parent: &Path, after: &str) -> Range {
        let mut range = Range::children(parent);
        range.from.extend_from_slice(after.as_bytes());
        range.from.push(0);
        range
    }

    /// Everything stored at or below a path, in one range for each kind. Not for sclBase or its collections.
    pub fn subtree(path: &Path) -> [Range; 7] {
        [RESOURCE, INSTANCES, INSTANCE, INSTANCE_ID, LATE, CHANNEL, QUEUED]
            .map(|kind| Range::prefix(space(path), path_bytes(kind, path)))
    }

    /// The resources and collections at any depth below a path.
    pub(crate) fn descendants(path: &Path) -> Range {
        Range::prefix(space(path), path_bytes(RESOURCE, path))
    }

    /// The states of the containers below `root` that sort after the container `after`.
    pub(crate) fn states_below(root: &Path, after: &Path) -> Range {
        let mut from = path_bytes(INSTANCES, after);
        from.push(0);
        Range { from, ..Range::prefix(space(root), path_bytes(INSTANCES, root)) }
    }

    /// The MQTT broker's records at or below a path.
    pub fn broker_subtree(path: &Path) -> Range {
        Range::prefix(space(path), path_bytes(BROKER, path))
    }

    /// The MQTT broker's records at a path whose suffix starts with `prefix`.
    pub fn broker(path: &Path, prefix: &[u8]) -> Range {
        let Key { space, bytes } = Key::broker(path, prefix);
        Range::prefix(space, bytes)
    }

    /// The entries of one of the MQTT broker's indexes with at least this rank.
    pub fn broker_index(index: u8, rank: u64) -> Range {
        let from = Key::broker_index(index, rank, Slot(0), &[]).bytes;
        Range { from, ..Range::prefix(Space::Shard, vec![BROKER_INDEX, index]) }
    }

    /// The records of one of the device registry's tables: all of them, or those with one rank.
    pub fn registry(table: u8, rank: Option<u64>) -> Range {
        let rank = rank.into_iter().flat_map(u64::to_be_bytes);
        Range::prefix(Space::Shard, [REGISTRY, table].into_iter().chain(rank).collect())
    }

    /// The instances of a container with `from <= sequence < to`.
    pub fn instances(container: &Path, from: u64, to: u64) -> Range {
        let key = |sequence| Key::instance(container, sequence).bytes;
        Range { space: space(container), from: key(from), to: key(to) }
    }

    /// The late instances of a `LateGroup` whose first reading is at `from` or later and before `to`.
    pub fn late(container: &Path, group: LateGroup, from: Timestamp, to: Timestamp) -> Range {
        let at = |first| late_bytes(container, group, first);
        Range { space: space(container), from: at(from), to: at(to) }
    }

    /// The late instances of a `LateGroup` that start at `first` and whose content has this digest.
    pub fn late_with(container: &Path, group: LateGroup, first: Timestamp, digest: u64) -> Range {
        let mut from = late_bytes(container, group, first);
        from.extend_from_slice(&digest.to_be_bytes());
        Range::prefix(space(container), from)
    }

    /// The messages in a channel's queue, in order.
    pub fn queued(channel: &Path) -> Range {
        let mut from = path_bytes(QUEUED, channel);
        from.push(CHILD);
        Range::prefix(space(channel), from)
    }

    /// The entries of a store-and-forward queue.
    pub fn lane(place: &Path, target: &str) -> Range {
        Range::prefix(space(place), lane_bytes(place, target))
    }

    /// The expiry entries up to and including `at`.
    pub fn due_until(at: Timestamp) -> Range {
        Range { space: Space::Shard, from: vec![DUE], to: due_prefix(Timestamp(at.0.saturating_add(1))) }
    }

    /// The members of a root collection in this shard, optionally starting after a name.
    pub fn listed(collection: &str, after: Option<&str>) -> Range {
        let mut range = Range::prefix(Space::Shard, listed_prefix(collection));
        if let Some(after) = after {
            range.from.extend_from_slice(after.as_bytes());
            range.from.push(0);
        }
        range
    }

    /// The index entries of a term at or below a path, optionally starting after a key. For sclBase and its
    /// collections, whose members are separate subtrees, the range covers the whole shard.
    pub fn index(term: Term<'_>, prefix: &Path, after: Option<&[u8]>) -> Range {
        let mut bytes = index_bytes(term);
        if !prefix.holds_subtrees() {
            bytes.extend_from_slice(&prefix.slot().0.to_be_bytes());
            push_segments(&mut bytes, prefix.segments());
        }
        let mut range = Range::prefix(Space::Shard, bytes);
        if let Some(after) = after.filter(|after| *after >= range.from.as_slice()) {
            range.from = [after, &[0]].concat();
        }
        range
    }

    /// Restricts a range of a term's index entries to the slots from `first` to `last`.
    pub(crate) fn within_slots(self, term: Term<'_>, first: Slot, last: Slot) -> Range {
        let of = |slot: Slot| {
            Range::prefix(Space::Shard, [&index_bytes(term), &slot.0.to_be_bytes()[..]].concat())
        };
        Range { space: self.space, from: self.from.max(of(first).from), to: self.to.min(of(last).to) }
    }

    /// The undelivered entries of a queue.
    pub fn outbox(queue: &Path) -> Range {
        Range::prefix(Space::Shard, queue_bytes(OUTBOX, queue))
    }

    /// The undelivered entries of this shard, queue by queue.
    pub fn outboxes() -> Range {
        Range::prefix(Space::Shard, vec![OUTBOX])
    }

    /// The references from some entries of a queue to shared bodies.
    pub(crate) fn body_references(queue: &Path, sequences: std::ops::Range<u64>) -> Range {
        let Key { space, bytes: from } = Key::body_reference(queue, sequences.start);
        Range { space, from, to: Key::body_reference(queue, sequences.end).bytes }
    }

    /// The counts of a slot's shared bodies, by ID.
    pub(crate) fn body_counts(slot: Slot) -> Range {
        Range::prefix(Space::Slot(slot), vec![BODY_COUNT])
    }

    /// The entries of the SCLs with this `link`, in its normal form.
    pub fn links(place: &Path, link: &str) -> Range {
        let mut from = link_bytes(link);
        from.push(CHILD);
        Range::prefix(space(place), from)
    }

    /// All entries of the link index at a place.
    pub(crate) fn links_at(place: &Path) -> Range {
        // UTF-8 has no byte 0xff. The state store reads a range faster if its ends have the same kind.
        Range { space: space(place), from: vec![LINK], to: vec![LINK, u8::MAX] }
    }

    /// The entries of the SCLs whose `link` is below this URI, in its normal form.
    pub fn links_below(place: &Path, uri: &str) -> Range {
        let mut from = link_bytes(uri.trim_end_matches('/'));
        from.push(b'/');
        Range::prefix(space(place), from)
    }

    /// The sequence counters of the queues at or below a path.
    pub fn outbox_nexts_below(path: &Path) -> Range {
        let mut from = vec![OUTBOX_NEXT];
        from.extend_from_slice(&path.slot().0.to_be_bytes());
        push_segments(&mut from, path.segments());
        Range::prefix(Space::Shard, from)
    }

    /// The stored responses of a session with `from <= sequence < to`.
    pub fn replies(session: u64, from: u64, to: u64) -> Range {
        Range {
            space: Space::Shard,
            from: Key::reply(session, from).bytes,
            to: Key::reply(session, to).bytes,
        }
    }

    /// All sessions of this shard.
    pub fn sessions() -> Range {
        Range::prefix(Space::Shard, vec![SESSION])
    }

    /// The keys that start with `prefix`, which must not consist only of 0xff bytes.
    pub(super) fn prefix(space: Space, prefix: Vec<u8>) -> Range {
        let mut to = prefix.clone();
        while to.last() == Some(&0xff) {
            to.pop();
        }
        if let Some(last) = to.last_mut() {
            *last += 1;
        }
        Range { space, from: prefix, to }
    }
}

fn link_bytes(link: &str) -> Vec<u8> {
    [&[LINK], link.as_bytes()].concat()
}

fn space(path: &Path) -> Space {
    Space::Slot(path.slot())
}

fn of_subtree(path: &Path, bytes: Vec<u8>) -> Key {
    Key { space: space(path), bytes }
}

/// Returns a buffer with the key's kind byte, and with capacity for these segments and two numbers.
fn key_bytes(kind: u8, segments: &[String]) -> Vec<u8> {
    let length: usize = segments.iter().map(|segment| segment.len() + 1).sum();
    let mut bytes = Vec::with_capacity(length + 2 + 2 * size_of::<u64>());
    bytes.push(kind);
    bytes
}

fn path_bytes(kind: u8, path: &Path) -> Vec<u8> {
    let mut bytes = key_bytes(kind, path.segments());
    push_segments(&mut bytes, path.segments());
    bytes
}

fn push_segments(bytes: &mut Vec<u8>, segments: &[String]) {
    for segment in segments {
        bytes.extend_from_slice(segment.as_bytes());
        bytes.push(0);
    }
}

/// Reverses `push_segments`.
fn segments(bytes: &[u8]) -> Option<Path> {
    let segment = |bytes: &[u8]| std::str::from_utf8(bytes).ok().map(str::to_owned);
    let Some((&0, bytes)) = bytes.split_last() else { return bytes.is_empty().then(Path::scl_base) };
    bytes.split(|byte| *byte == 0).map(segment).collect::<Option<_>>().map(Path::from_segments)
}

/// Length of the term and the slot that follow the kind.
const INDEX_PREFIX_BYTES: usize = 16;

/// Terms are hashed to give them a fixed length. Because hashes can collide, readers must check that the resource has
/// the term.
fn index_bytes(term: Term<'_>) -> Vec<u8> {
    let (kind, text) = match term {
        Term::SearchString(text) => (b's', text),
        Term::InstanceSearchString(text) => (b'i', text),
        Term::Link(text) => (b'l', text),
        Term::Within(text) => (b'w', text),
        Term::Address(text) => (b'a', text),
        Term::Type(of) => (b't', of.name()),
        Term::Governs(text) => (b'g', text),
    };
    let mut bytes = vec![INDEX];
    bytes.extend_from_slice(&xxh3_64(&[&[kind], text.as_bytes()].concat()).to_be_bytes());
    bytes
}

/// The queue's slot comes first, so that a split can copy the entries together with the slot. The path ends with a byte
/// that a longer path cannot have in that position.
fn queue_bytes(kind: u8, queue: &Path) -> Vec<u8> {
    let mut bytes = key_bytes(kind, queue.segments());
    bytes.extend_from_slice(&queue.slot().0.to_be_bytes());
    push_segments(&mut bytes, queue.segments());
    bytes.push(CHILD);
    bytes
}

/// The target SCL is hashed. A collision only makes the requests for the two SCLs wait for each other.
fn lane_bytes(place: &Path, target: &str) -> Vec<u8> {
    let mut bytes = path_bytes(LANE, &place.subtree().path());
    bytes.push(CHILD);
    bytes.extend_from_slice(&xxh3_64(target.as_bytes()).to_be_bytes());
    bytes
}

fn due_prefix(at: Timestamp) -> Vec<u8> {
    let mut bytes = vec![DUE];
    bytes.extend_from_slice(&time_bytes(at));
    bytes
}

fn late_bytes(container: &Path, group: LateGroup, first: Timestamp) -> Vec<u8> {
    let mut bytes = path_bytes(LATE, container);
    bytes.extend_from_slice(&[CHILD, group.number()]);
    bytes.extend_from_slice(&time_bytes(first));
    bytes
}

/// Flips the sign bit so that byte order matches numeric order.
fn time_bytes(at: Timestamp) -> [u8; 8] {
    (at.0 ^ i64::MIN).to_be_bytes()
}

/// Reverses `time_bytes`.
fn time(bytes: [u8; 8]) -> Timestamp {
    Timestamp(i64::from_be_bytes(bytes) ^ i64::MIN)
}

fn listed_prefix(collection: &str) -> Vec<u8> {
    let mut bytes = vec![LISTED];
    bytes.extend_from_slice(collection.as_bytes());
    bytes.push(0);
    bytes
}
