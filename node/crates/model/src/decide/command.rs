//! Log commands: requests that passed every check of the leader, with all names, times and defaults decided.

pub use crate::{primitive::RequestId, record::QueueLimits};

use crate::{
    Entity, Path, Representation, Timestamp, Trace, Value,
    announce::AnnouncementOutcome,
    deferred::Deferral,
    dependent::Dependent,
    group::VerifiedMembers,
    links,
    onem2m::claim,
    partial::Edit,
    path::{ShardId, Slot, SubtreeRoot},
    primitive::{Conditions, NotifyMedia},
    readings::NewReadings,
    value::Struct,
};
use bytes::Bytes;

/// The command in a log entry.
#[derive(Clone, PartialEq, Debug)]
pub struct Command {
    /// `RequestId::default()` (all zero) for the leader's own commands, which are idempotent in themselves.
    pub id: RequestId,
    /// The leader's time.
    pub at: Timestamp,
    /// Length of the chain of notifies that led to the command (`outbox::HOPS_MAX`).
    pub hops: u32,
    /// The trace step that led to the command.
    pub trace: Option<Trace>,
    /// requestingEntity.
    pub entity: Entity,
    /// The operation.
    pub operation: Operation,
}

/// The operations of the state machine.
#[derive(Clone, PartialEq, Debug)]
pub enum Operation {
    /// CREATE of anything but a contentInstance, complete with defaults, negotiated times and name.
    Create {
        /// The new resource.
        path: Path,
        /// Its attributes, checked.
        representation: Representation,
        /// Media type of the notifies, if the resource is a subscription.
        notify_media: NotifyMedia,
    },
    /// CREATE of a contentInstance.
    CreateInstance {
        /// The container's path.
        container: Path,
        /// The id chosen by the client; otherwise `apply` generates it from the sequence.
        id: Option<String>,
        /// Attributes as sent (delayTolerance, searchStrings, contentTypes, content), and the mark of
        /// [`Operation::order_instances`].
        representation: Representation,
        /// Its readings. Releases before 0.3.0 do not know them: only with the feature `readings`.
        readings: Option<NewReadings>,
    },
    /// NOTIFY of a contentInstances collection, which stores the instances of the notify.
    StoreNotify {
        /// The container's path.
        container: Path,
        /// Attributes of the instances in their order, with `id` and `creationTime` if an instance has them already, and
        /// the marks of [`Operation::order_instances`] and [`forwarded::mark`](crate::forwarded::mark).
        instances: Vec<Representation>,
    },
    /// Full UPDATE: RW attributes are replaced, absent optional ones removed (docs/standard/sources.md D-12).
    Update {
        /// Addressed resource.
        path: Path,
        /// RW attributes, checked, expirationTime negotiated.
        representation: Representation,
        /// Checked again at apply.
        conditions: Conditions,
    },
    /// Partial UPDATE of one attribute.
    UpdateAttribute {
        /// Addressed resource.
        path: Path,
        /// Its ETSI name.
        attribute: &'static str,
        /// The new value.
        value: Value,
        /// Checked again at apply.
        conditions: Conditions,
    },
    /// A change below one attribute: of an entry of a list or of a field. The log carries the change, not the resulting
    /// attribute. If two issuers add different entries at the same time, neither must undo the other's change or be
    /// told to retry.
    EditAttribute {
        /// Addressed resource.
        path: Path,
        /// Its ETSI name.
        attribute: &'static str,
        /// The accessor below it.
        at: Vec<String>,
        /// The change.
        edit: Edit,
        /// Checked again at apply.
        conditions: Conditions,
    },
    /// DELETE with everything below.
    Delete {
        /// Addressed resource, or one contentInstance.
        path: Path,
        /// Checked again at apply.
        conditions: Conditions,
    },
    /// Partial UPDATE of a group's members, after they were checked.
    UpdateMembers {
        /// The group.
        group: Path,
        /// The checked members.
        verified: VerifiedMembers,
        /// Checked again at apply.
        conditions: Conditions,
    },
    /// CREATE of one entry of a group's members, after it was checked. Like [`Operation::EditAttribute`] it carries the
    /// change, so that two members added at the same time both stay.
    AddMember {
        /// The group.
        group: Path,
        /// The member as it is listed.
        member: String,
        /// MIXED, if consistencyStrategy changed the group's type.
        member_type: Option<String>,
        /// True if the member's type was checked.
        validated: bool,
        /// Checked again at apply.
        conditions: Conditions,
    },
    /// Removes members from a group after they were deleted through it.
    RemoveMembers {
        /// The group.
        group: Path,
        /// The members as listed; those no longer listed are skipped.
        members: Vec<String>,
    },
    /// Deletes what has expired, a bounded number at a time, and forgets silent sessions; proposed by the leader's
    /// timer.
    Expire,
    /// Confirms that the subscriber (or the other subtree) has received the queue's entries up to this sequence.
    Acknowledge {
        /// The queue: a subscription's path, or a root collection's.
        queue: Path,
        /// Inclusive.
        up_to: u64,
    },
    /// Ends a subscription whose contact takes nothing or whose READ right is gone.
    EndSubscription {
        /// The subscription.
        path: Path,
        /// Status of the final notify; `None`: there is none, because the contact is gone for good.
        final_status: Option<crate::StatusCode>,
    },
    /// EXECUTE of a resource in this SCL.
    Execute(Execution),
    /// The result of an announcement step at one SCL.
    AnnouncementDone {
        /// The original, which may be gone.
        path: Path,
        /// The outbox entry that was processed: a refusal counts only if announceTo has not changed since.
        sequence: u64,
        /// The id of the SCL.
        scl: String,
        /// The result.
        done: AnnouncementOutcome,
    },
    /// Creates an aggregation, which sends on the notifies of a group's members together. Idempotent.
    Aggregate {
        /// The new aggregation.
        path: Path,
        /// A complete subscription.
        representation: Representation,
        /// The requestingEntity that subscribed at the members.
        creator: Entity,
        /// Media type of the notifyCollections.
        notify_media: NotifyMedia,
    },
    /// NOTIFY of a channel's contact: the message waits until the owner polls the channel. At an aggregation's door it
    /// waits to be sent on with others.
    Enqueue {
        /// The channel, or the aggregation.
        channel: Path,
        /// The body as received.
        message: Struct,
        /// Limits of the queue.
        limits: QueueLimits,
    },
    /// Confirms that the owner of a channel has received this message.
    Taken {
        /// The channel.
        channel: Path,
        /// The message.
        sequence: u64,
    },
    /// Accepts a request that is answered later. Idempotent by its place.
    Defer(Deferral),
    /// The answer to such a request.
    Answered {
        /// The place of the request.
        place: Path,
        /// The outbox entry that was processed.
        sequence: u64,
        /// The encoded `ResponsePrimitive`, opaque here.
        answer: Bytes,
    },
    /// Records a shard that must check its subscriptions when a resource changes. Idempotent.
    AddDependent(Dependent),
    /// Enters an SCL into the index of links, before it is registered (`links`). Idempotent.
    EnterLink {
        /// The `link`.
        link: String,
        /// The id of the SCL.
        scl: String,
    },
    /// UPDATE by oneM2M. This and the next four operations need the feature `onem2m`.
    Patch {
        /// Addressed resource.
        path: Path,
        /// The attributes that change, checked; [`Value::Empty`] removes one.
        changes: Representation,
    },
    /// Claims a name below CSEBase, before its holder is created. Idempotent.
    ClaimName {
        /// The name.
        name: String,
        /// The resource that is going to have it.
        holder: Path,
        /// Tells this claim from others.
        token: u64,
    },
    /// Frees a name if this claim still has it.
    ReleaseName {
        /// The name.
        name: String,
        /// The token of the claim.
        token: u64,
    },
    /// An operation whose messages to sclBase's subtree have the children that it creates or deletes.
    NamingMembers(Box<Operation>),
    /// Tells the subscriptions of oneM2M to CSEBase of such children; each is applied once by `shard` and its sequence.
    MembersChanged {
        /// The root collection.
        collection: &'static str,
        /// The shard of the children.
        shard: ShardId,
        /// The changes, in order.
        changes: Vec<MemberChange>,
    },
    /// Tells sclBase's subtree that a named child of a root collection was created or deleted; applied once by `shard`
    /// and `sequence`.
    CollectionChanged {
        /// The root collection (`applications`).
        collection: &'static str,
        /// The shard of the child.
        shard: ShardId,
        /// The entry of that shard's outbox.
        sequence: u64,
        /// Time of the change.
        at: Timestamp,
    },
}

/// A child of a root collection that was created or deleted.
#[derive(Clone, PartialEq, Debug)]
pub struct MemberChange {
    /// The entry of the outbox that tells of it.
    pub sequence: u64,
    /// True if it was created.
    pub is_created: bool,
    /// Its view.
    pub member: Representation,
}

/// Attribute of an instance in a log entry that marks it for [`Operation::order_instances`]. Clients cannot set it.
const ORDERED: &str = "lastModifiedTime";

/// Returns true for an instance that gets a creationTime later than all before it in its container.
pub(crate) fn is_ordered(instance: &Representation) -> bool {
    instance.get(ORDERED).is_some()
}

impl Operation {
    /// Gives each instance that this stores a creationTime later than all before it in its container. `at`: the time of
    /// the command. Releases before 0.3.0 do not know this mark, and would compute other times than their neighbours: call
    /// it only if every replica of the log knows the feature `instance-times`.
    pub fn order_instances(&mut self, at: Timestamp) {
        let instances = match self {
            Operation::CreateInstance { representation, .. } => std::slice::from_mut(representation),
            Operation::StoreNotify { instances, .. } => instances.as_mut_slice(),
            _ => return,
        };
        for instance in instances {
            instance.set(ORDERED, Value::Datetime(at));
        }
    }

    /// Has the operation name the children of root collections that it creates or deletes, if it can do that. Call it only if
    /// every replica of the log knows the feature `onem2m`.
    #[must_use]
    pub fn naming_members(self) -> Operation {
        match &self {
            Operation::Create { path, .. } | Operation::Delete { path, .. } if path.segments().len() == 2 => {
            }
            Operation::Expire => {}
            _ => return self,
        }
        Operation::NamingMembers(Box::new(self))
    }

    /// Returns true if this stores contentInstances.
    pub fn stores_instances(&self) -> bool {
        matches!(self, Operation::CreateInstance { .. } | Operation::StoreNotify { .. })
    }

    /// Returns the slot of the subtree that the operation changes. `None`: it concerns the shard itself, whatever its
    /// slots.
    pub fn slot(&self) -> Option<Slot> {
        let path = match self {
            Operation::Create { path, .. }
            | Operation::Update { path, .. }
            | Operation::Patch { path, .. }
            | Operation::UpdateAttribute { path, .. }
            | Operation::EditAttribute { path, .. }
            | Operation::Delete { path, .. }
            | Operation::EndSubscription { path, .. }
            | Operation::AnnouncementDone { path, .. }
            | Operation::Aggregate { path, .. } => path,
            Operation::CreateInstance { container, .. } | Operation::StoreNotify { container, .. } => {
                container
            }
            Operation::UpdateMembers { group, .. }
            | Operation::AddMember { group, .. }
            | Operation::RemoveMembers { group, .. } => group,
            Operation::Execute(
                Execution::Command { path, .. } | Execution::Cancel { path } | Execution::Action { path, .. },
            ) => path,
            Operation::Enqueue { channel, .. } | Operation::Taken { channel, .. } => channel,
            Operation::Defer(Deferral { place, .. }) | Operation::Answered { place, .. } => place,
            Operation::AddDependent(dependent) => &dependent.resource,
            Operation::EnterLink { link, .. } => return Some(links::place(link).slot()),
            Operation::ClaimName { name, .. } | Operation::ReleaseName { name, .. } => {
                return Some(claim::place(name).slot());
            }
            Operation::NamingMembers(operation) => return operation.slot(),
            Operation::CollectionChanged { .. } | Operation::MembersChanged { .. } => {
                return Some(SubtreeRoot::SclBase.slot());
            }
            // The queue of messages to sclBase's shard belongs to the sending shard itself.
            Operation::Acknowledge { queue, .. } if queue.root_collection().is_some() => return None,
            Operation::Acknowledge { queue, .. } => queue,
            Operation::Expire => return None,
        };
        Some(path.slot())
    }
}

/// The action that an EXECUTE starts.
#[derive(Clone, PartialEq, Debug)]
pub enum Execution {
    /// A mgmtCmd, by creating this execInstance below it. The representation carries the arguments (`execReqArgs`) for
    /// the component that talks to the device; they are not shown to issuers.
    Command {
        /// The new execInstance.
        path: Path,
        /// Its complete representation.
        representation: Representation,
    },
    /// Cancels an execInstance.
    Cancel {
        /// The execInstance.
        path: Path,
    },
    /// Starts an action of a management object.
    Action {
        /// The parameters resource that has the action.
        path: Path,
        /// The action.
        attribute: &'static str,
    },
}
