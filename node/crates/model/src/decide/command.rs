//! Log commands: requests that the leader has validated, with all names, times and defaults filled in.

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
    /// `RequestId::default()` (all zero) for the leader's own commands, which are inherently idempotent.
    pub id: RequestId,
    /// The leader's time.
    pub at: Timestamp,
    /// Length of the notification chain that led to the command (`outbox::HOPS_MAX`).
    pub hops: u32,
    /// The trace span that led to the command.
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
        /// The validated attributes.
        representation: Representation,
        /// Media type of the notifications, if the resource is a subscription.
        notify_media: NotifyMedia,
    },
    /// CREATE of a contentInstance.
    CreateInstance {
        /// The container's path.
        container: Path,
        /// The id chosen by the client; otherwise `apply` generates it from the sequence number.
        id: Option<String>,
        /// Attributes as sent (delayTolerance, searchStrings, contentTypes, content), and the marker attribute that
        /// [`Operation::order_instances`] sets.
        representation: Representation,
        /// The instance's readings. Requires the feature `readings`, because releases before 0.3.0 do not support them.
        readings: Option<NewReadings>,
    },
    /// NOTIFY of a contentInstances collection, which stores the notification's instances.
    StoreNotify {
        /// The container's path.
        container: Path,
        /// Attributes of the instances in their order, with `id` and `creationTime` if an instance has them already,
        /// and the marker attributes that [`Operation::order_instances`] and
        /// [`forwarded::mark`](crate::forwarded::mark) set.
        instances: Vec<Representation>,
    },
    /// Full UPDATE: RW attributes are replaced, absent optional ones removed (docs/standard/sources.md D-12).
    Update {
        /// Addressed resource.
        path: Path,
        /// The validated RW attributes, with expirationTime negotiated.
        representation: Representation,
        /// Checked again at apply.
        conditions: Conditions,
    },
    /// Partial UPDATE of one attribute.
    UpdateAttribute {
        /// Addressed resource.
        path: Path,
        /// The attribute's ETSI name.
        attribute: &'static str,
        /// The new value.
        value: Value,
        /// Checked again at apply.
        conditions: Conditions,
    },
    /// A change to a list entry or field of one attribute. The log carries the change, not the resulting attribute, so
    /// that two issuers can add different entries concurrently without overwriting each other or having to retry.
    EditAttribute {
        /// Addressed resource.
        path: Path,
        /// The attribute's ETSI name.
        attribute: &'static str,
        /// The accessor below the attribute.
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
    /// Partial UPDATE of a group's members, which have been validated.
    UpdateMembers {
        /// The group.
        group: Path,
        /// The validated members.
        verified: VerifiedMembers,
        /// Checked again at apply.
        conditions: Conditions,
    },
    /// CREATE of one validated entry in a group's members. Like [`Operation::EditAttribute`], it carries the change, so
    /// that concurrently added members are all kept.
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
    /// Removes members that a fan-out request deleted from a group.
    RemoveMembers {
        /// The group.
        group: Path,
        /// The members as listed; those no longer listed are skipped.
        members: Vec<String>,
    },
    /// Deletes a bounded amount of expired data and expires idle sessions; proposed by the leader's timer.
    Expire,
    /// Acknowledges that the subscriber (or the other subtree) has received the queue's entries up to this sequence
    /// number.
    Acknowledge {
        /// The queue: a subscription's path, or a root collection's.
        queue: Path,
        /// Inclusive.
        up_to: u64,
    },
    /// Terminates a subscription whose contact accepts no notifications or whose creator has lost the READ permission.
    EndSubscription {
        /// The subscription.
        path: Path,
        /// Status of the final notification; `None` to send none, because the contact is permanently gone.
        final_status: Option<crate::StatusCode>,
    },
    /// EXECUTE of a resource in this SCL.
    Execute(Execution),
    /// The result of an announcement step at one SCL.
    AnnouncementDone {
        /// The original resource, which may have been deleted.
        path: Path,
        /// The outbox entry that was processed. A rejection counts only if announceTo has not changed since.
        sequence: u64,
        /// The id of the SCL.
        scl: String,
        /// The result.
        done: AnnouncementOutcome,
    },
    /// Creates an aggregation, which forwards the notifications of a group's members in batches. Idempotent.
    Aggregate {
        /// The new aggregation.
        path: Path,
        /// A complete subscription.
        representation: Representation,
        /// The requestingEntity that subscribed to the members.
        creator: Entity,
        /// Media type of the notifyCollections.
        notify_media: NotifyMedia,
    },
    /// NOTIFY of a channel's contact, which queues the message until the owner polls the channel, or of an aggregation
    /// endpoint, which queues it for the next batch.
    Enqueue {
        /// The channel, or the aggregation.
        channel: Path,
        /// The body as received.
        message: Struct,
        /// Limits of the queue.
        limits: QueueLimits,
    },
    /// Acknowledges that the channel's owner has received this message.
    Taken {
        /// The channel.
        channel: Path,
        /// The message.
        sequence: u64,
    },
    /// Accepts an asynchronous request. Idempotent for the same `place`.
    Defer(Deferral),
    /// The response to an asynchronous request.
    Answered {
        /// The path under which the request is stored.
        place: Path,
        /// The outbox entry that was processed.
        sequence: u64,
        /// The encoded `ResponsePrimitive`, opaque here.
        answer: Bytes,
    },
    /// Records a shard that must check its subscriptions when a resource changes. Idempotent.
    AddDependent(Dependent),
    /// Adds an SCL to the link index before it is registered (`links`). Idempotent.
    EnterLink {
        /// The `link`.
        link: String,
        /// The id of the SCL.
        scl: String,
    },
    /// oneM2M UPDATE. This and the next four operations need the feature `onem2m`.
    Patch {
        /// Addressed resource.
        path: Path,
        /// The validated attributes to change; [`Value::Empty`] removes one.
        changes: Representation,
    },
    /// Reserves a name below CSEBase before the resource with that name is created. Idempotent.
    ClaimName {
        /// The name.
        name: String,
        /// The resource that will have the name.
        holder: Path,
        /// Distinguishes this reservation from others.
        token: u64,
    },
    /// Releases a name if this reservation still holds it.
    ReleaseName {
        /// The name.
        name: String,
        /// The token of the reservation.
        token: u64,
    },
    /// An operation whose messages to sclBase's subtree include the children that it creates or deletes.
    NamingMembers(Box<Operation>),
    /// Reports created or deleted children to the oneM2M subscriptions to CSEBase. Each change is deduplicated by
    /// `shard` and its sequence number.
    MembersChanged {
        /// The root collection.
        collection: &'static str,
        /// The shard of the children.
        shard: ShardId,
        /// The changes, in order.
        changes: Vec<MemberChange>,
    },
    /// Reports to sclBase's subtree that a named child of a root collection was created or deleted. Deduplicated by
    /// `shard` and `sequence`.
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
    /// The outbox entry that reports the change.
    pub sequence: u64,
    /// True if the child was created.
    pub is_created: bool,
    /// The child's view.
    pub member: Representation,
}

/// Attribute of an instance in a log entry that marks it for [`Operation::order_instances`]. Clients cannot set it.
const ORDERED: &str = "lastModifiedTime";

/// Returns true if an instance must get a later creationTime than all previous instances in its container.
pub(crate) fn is_ordered(instance: &Representation) -> bool {
    instance.get(ORDERED).is_some()
}

impl Operation {
    /// Marks each instance of the operation to get a later creationTime than all previous instances in its container.
    /// `at` is the command's time. Releases before 0.3.0 ignore the mark and would compute different times than the
    /// other replicas, so call this only if every replica supports the feature `instance-times`.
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

    /// Makes the operation report the children of root collections that it creates or deletes, if it can affect any.
    /// Call this only if every replica supports the feature `onem2m`.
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

    /// Returns true if the operation stores contentInstances.
    pub fn stores_instances(&self) -> bool {
        matches!(self, Operation::CreateInstance { .. } | Operation::StoreNotify { .. })
    }

    /// Returns the slot of the subtree that the operation changes, or `None` if the operation applies to the shard as a
    /// whole.
    pub fn slot(&self) -> Option<Slot> {
        match self {
            Operation::EnterLink { link, .. } => Some(links::place(link).slot()),
            Operation::ClaimName { name, .. } | Operation::ReleaseName { name, .. } => {
                Some(claim::place(name).slot())
            }
            Operation::NamingMembers(operation) => operation.slot(),
            Operation::CollectionChanged { .. } | Operation::MembersChanged { .. } => {
                Some(SubtreeRoot::SclBase.slot())
            }
            // The queue of messages to sclBase's shard belongs to the sending shard itself.
            Operation::Acknowledge { queue, .. } if queue.root_collection().is_some() => None,
            operation => operation_target(operation).map(Path::slot),
        }
    }
}

/// Returns the resource that an operation changes, if it names one.
pub(crate) fn operation_target(operation: &Operation) -> Option<&Path> {
    Some(match operation {
        Operation::Create { path, .. }
        | Operation::Update { path, .. }
        | Operation::Patch { path, .. }
        | Operation::UpdateAttribute { path, .. }
        | Operation::EditAttribute { path, .. }
        | Operation::Delete { path, .. }
        | Operation::EndSubscription { path, .. }
        | Operation::AnnouncementDone { path, .. }
        | Operation::Aggregate { path, .. } => path,
        Operation::CreateInstance { container, .. } | Operation::StoreNotify { container, .. } => container,
        Operation::UpdateMembers { group, .. }
        | Operation::AddMember { group, .. }
        | Operation::RemoveMembers { group, .. } => group,
        Operation::Execute(
            Execution::Command { path, .. } | Execution::Cancel { path } | Execution::Action { path, .. },
        ) => path,
        Operation::Enqueue { channel, .. } | Operation::Taken { channel, .. } => channel,
        Operation::Defer(Deferral { place, .. }) | Operation::Answered { place, .. } => place,
        Operation::AddDependent(dependent) => &dependent.resource,
        Operation::Acknowledge { queue, .. } => queue,
        Operation::NamingMembers(operation) => return operation_target(operation),
        Operation::EnterLink { .. }
        | Operation::ClaimName { .. }
        | Operation::ReleaseName { .. }
        | Operation::CollectionChanged { .. }
        | Operation::MembersChanged { .. }
        | Operation::Expire => return None,
    })
}

/// The action that an EXECUTE starts.
#[derive(Clone, PartialEq, Debug)]
pub enum Execution {
    /// Executes a mgmtCmd by creating this execInstance below it. The representation carries the arguments
    /// (`execReqArgs`) for the component that communicates with the device; they are not shown to issuers.
    Command {
        /// The new execInstance.
        path: Path,
        /// The execInstance's complete representation.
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
