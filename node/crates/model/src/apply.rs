//! The state machine: `(view, command) -> outcome`, the same on every replica, independent of any clock.
//!
//! A command reads the view and its own staged changes, and returns one write set. A rejected command writes only its
//! entry in the reply table. The cost depends on the size of the change, not on the size of the stored state.

mod acknowledge;
mod aggregation;
mod announcement;
pub(crate) mod bound;
mod channel;
mod collection;
mod copies;
mod create;
mod create_instance;
mod creation_time;
mod deferred;
mod delete;
mod deletion_budget;
pub(crate) mod deletion_step;
mod dependent;
mod execute;
mod expire;
mod group;
mod history;
mod instances;
pub(crate) mod journal;
mod measured;
mod name;
mod online;
mod patch;
mod queue;
pub(crate) mod redate;
mod reply;
mod resource_change;
pub(crate) mod restore;
mod retained;
pub(crate) mod scl_batch;
mod series;
mod shared_bodies;
mod staged;
mod store_notify;
mod subscription;
mod tombstone;
mod transaction;
pub(crate) mod unused;
mod update;
mod writer;

use crate::{
    Command, Entity, Operation, Path, Refusal, RequestId, ResponsePrimitive, Scl, StatusCode, Timestamp,
    TreeView, aggregation::is_aggregation, key::Key, record::Record,
};
use writer::CommandContext;

pub use crate::view::Change;
pub use expire::next_due;
pub(crate) use instances::Limits;
pub use journal::Journal;
pub use reply::recorded;
pub(crate) use tombstone::pending as pending_tombstone;
pub use transaction::{NewMessage, Transaction};

/// The result of a command.
#[derive(Clone, PartialEq, Debug)]
pub struct Outcome {
    /// The response to the issuer, which may be a rejection. Must not be sent if `replayed` is set.
    pub response: ResponsePrimitive,
    /// The recorded response, if a command with this id was already applied. The state does not change.
    pub replayed: Option<bytes::Bytes>,
    /// The key under which the replica writes the encoded `response` as `Record::Reply`, in the same write set and with
    /// `new` set on the `Change::Put`. This crate does not know the encoding. `None` for the leader's own commands and
    /// for duplicates.
    pub reply: Option<Key>,
    /// The write set without the reply: at most one change for each key, in key order.
    pub changes: Vec<Change>,
    /// Hints for the leader. They only prompt work that `changes` already records.
    pub effects: Vec<Effect>,
}

/// Hints for the leader, each at most once in an outcome.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Effect {
    /// A queue of the outbox has an entry to deliver.
    Deliver {
        /// The queue.
        queue: Path,
        /// The delivery deadline, which overrides the subscription's minimum interval between notifications. If `None`,
        /// the entry is delivered as soon as that interval has passed.
        by: Option<Timestamp>,
    },
    /// An expiration is due at this time.
    Due(Timestamp),
    /// An accessRight changed or was deleted: cached copies are stale.
    AccessRightChanged(Path),
    /// A subtree root was created or deleted.
    SubtreeChanged(Path),
    /// A channel's queue changed, or the channel was deleted: pending polls must recheck it.
    ChannelChanged(Path),
    /// A subscription was created, or a different accessRight now governs its subscribed-to resource.
    SubscriptionGoverned(Path),
    /// A subscription was terminated because its queue was full; an operator should be informed.
    SubscriptionEnded(Path),
    /// A container was deleted: its watches must recheck it.
    ContainerDeleted(Path),
}

/// The result of an operation. The outer error means that the replica cannot read its state; the inner one is a
/// rejection.
type Answer<V> = Result<Result<ResponsePrimitive, Refusal>, <V as TreeView>::Error>;

/// Applies one command. `scl` is configuration that all replicas share; `at` is the entry's time, which never decreases
/// within a shard.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn apply<V: TreeView>(
    view: &V,
    scl: &Scl,
    at: Timestamp,
    command: &Command,
) -> Result<Outcome, V::Error> {
    apply_with(view, scl, at, command, &mut Journal::default())
}

/// Like [`apply`], and records new instances in the shard's journal.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn apply_with<V: TreeView>(
    view: &V,
    scl: &Scl,
    at: Timestamp,
    command: &Command,
    journal: &mut Journal,
) -> Result<Outcome, V::Error> {
    bound::apply_bound(view, scl, at, (command, &[]), journal)
}

/// Returns the outcome of a request that was already applied.
///
/// # Errors
/// This replica cannot read its own state and must stop.
pub fn repeated<V: TreeView>(view: &V, id: RequestId) -> Result<Option<Outcome>, V::Error> {
    Ok(match reply::recall(view, id)? {
        reply::ReplyLookup::First => None,
        reply::ReplyLookup::Recorded(bytes) => {
            let response = ResponsePrimitive::status(StatusCode::Ok);
            Some(Outcome { replayed: Some(bytes), ..unchanged(response) })
        }
        reply::ReplyLookup::Forgotten => {
            // Only a duplicate that its client no longer waits for gets here. The status implies nothing about the
            // outcome of the original request.
            let refusal = Refusal::new(
                StatusCode::RequestTimeout,
                "duplicate request; its response is no longer stored",
            );
            Some(unchanged(refusal.into()))
        }
    })
}

fn run<V: TreeView>(writer: &mut CommandContext<'_, V>, entity: &Entity, operation: &Operation) -> Answer<V> {
    match operation {
        Operation::NamingMembers(operation) => {
            writer.names_members = true;
            run(writer, entity, operation)
        }
        Operation::Patch { path, changes } => patch::patch(writer, path, changes),
        Operation::ClaimName { name, holder, token } => name::claim(writer, name, holder, *token),
        Operation::ReleaseName { name, token } => name::release(writer, name, *token),
        Operation::MembersChanged { collection, shard, changes } => {
            collection::members_changed(writer, collection, *shard, changes)
        }
        Operation::Create { path, representation, notify_media } => {
            create::create(writer, entity, path, representation, *notify_media)
        }
        Operation::CreateInstance { container, id, representation, readings } => {
            create_instance::create_instance(writer, container, id.as_deref(), representation, *readings)
        }
        Operation::StoreNotify { container, instances } => {
            store_notify::store_notify(writer, container, instances)
        }
        Operation::Update { path, representation, conditions } => {
            update::update(writer, path, representation, conditions)
        }
        Operation::UpdateAttribute { path, attribute, value, conditions } => {
            update::update_attribute(writer, path, attribute, value, conditions)
        }
        Operation::UpdateMembers { group, verified, conditions } => {
            group::update_members(writer, group, verified, conditions)
        }
        Operation::AddMember { group, member, member_type, validated, conditions } => {
            let added =
                group::NewMember { member, member_type: member_type.as_deref(), validated: *validated };
            group::add_member(writer, group, &added, conditions)
        }
        Operation::RemoveMembers { group, members } => group::remove_members(writer, group, members),
        Operation::EditAttribute { path, attribute, at, edit, conditions } => {
            update::edit_attribute(writer, path, attribute, at, edit, conditions)
        }
        Operation::Delete { path, conditions } => delete::delete(writer, path, conditions),
        Operation::Expire => expire::expire(writer),
        Operation::Acknowledge { queue, up_to } => acknowledge::acknowledge(writer, queue, *up_to),
        Operation::EndSubscription { path, final_status } => {
            subscription::end_subscription(writer, path, *final_status)
        }
        Operation::Execute(execution) => execute::execute(writer, entity, execution),
        Operation::AnnouncementDone { path, sequence, scl, done } => {
            announcement::handle_outcome(writer, path, *sequence, scl, done)
        }
        Operation::CollectionChanged { collection, shard, sequence, at } => {
            collection::collection_changed(writer, collection, *shard, *sequence, *at)
        }
        Operation::Aggregate { path, representation, creator, notify_media } => {
            aggregation::begin(writer, path, representation, creator, *notify_media)
        }
        Operation::Enqueue { channel: path, message, limits } if is_aggregation(path) => {
            aggregation::collect(writer, path, message, *limits)
        }
        Operation::Enqueue { channel: path, message, limits } => {
            channel::enqueue(writer, path, message, *limits)
        }
        Operation::Defer(deferral) => deferred::defer(writer, entity, deferral),
        Operation::Answered { place, sequence, answer } => {
            deferred::handle_answer(writer, place, *sequence, answer)
        }
        Operation::AddDependent(dependent) => dependent::add(writer, dependent),
        Operation::EnterLink { link, scl } => {
            let at = u64::try_from(writer.at.0).unwrap_or(0);
            writer.staged.put(Key::link(&crate::links::place(link), link, scl), Record::Pointer(at));
            Ok(Ok(ResponsePrimitive::status(StatusCode::Ok)))
        }
        Operation::Taken { channel: path, sequence } => channel::remove_message(writer, path, *sequence),
    }
}

fn unchanged(response: ResponsePrimitive) -> Outcome {
    Outcome { response, replayed: None, reply: None, changes: Vec::new(), effects: Vec::new() }
}
