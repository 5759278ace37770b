//! Subscriptions to requests instead of changes: the operation monitor (`om`), a read of an empty container (`net` 5), and the
//! approval of an UPDATE (`net` 7) (docs/decisions/0108).
//!
//! The subscribed-to resource records that it has such a subscription, so other requests cost nothing more.

use super::{
    event::{EventKind, asks_for_number},
    extra, generic,
};
use crate::{Representation, Value, reason::Reason};

/// The event type of a read of an empty container.
pub const EMPTY_READ: u32 = 5;
/// The event type of an UPDATE that needs approval.
pub const APPROVAL: u32 = 7;
/// The number of RETRIEVE in `op`.
pub const RETRIEVE: i64 = 2;

/// In a subscription: its monitors, each as the bits of `ops` and the originator, which may be empty.
pub const MONITORS: &str = "monitors";
/// In a subscribed-to resource: true if every read is reported, false if only a read without instances is.
pub(crate) const REPORTS_READS: &str = "reportsReads";
/// In a subscribed-to resource: the name of the subscription that approves its updates.
pub const APPROVER: &str = "approver";
/// In the changes of a `Patch`: the approver has agreed.
pub const IS_APPROVED: &str = "isApproved";
/// In the changes of a `Patch`, which then changes nothing: the originator that has read the resource.
pub const READER: &str = "reader";
/// In the terms of an event: the monitored operation. Without [`ORIGINATOR`], the event is of the type [`EMPTY_READ`].
pub const OPERATION: &str = "monitoredOperation";
/// In the terms of an event: the originator of the monitored operation.
pub const ORIGINATOR: &str = "monitoredOriginator";

/// The error text for an UPDATE that lacks [`IS_APPROVED`].
pub const NEEDS_APPROVAL: &str = Reason::NeedsApproval.text();

/// Returns true if the reader of this view must report its read.
pub fn reports_read(view: &Representation) -> bool {
    match view.get(REPORTS_READS) {
        Some(Value::Bool(is_always)) => *is_always || view.long("cni") == Some(0),
        _ => false,
    }
}

/// The attributes that control access, as they are sent and as they are stored.
const ACCESS: [&str; 10] = [
    extra::POLICIES,
    "accessRightID",
    extra::CUSTODIAN_ID,
    extra::CUSTODIAN,
    "pv",
    "pvs",
    extra::RULES,
    extra::SELF_RULES,
    "permissions",
    "selfPermissions",
];
/// The attributes that only identify the type in the changes of an UPDATE.
const OF_TYPE: [&str; 4] = [extra::TYPE, extra::DEFINITION, generic::ELEMENT, generic::SPECIALIZATION];

/// Returns true if these changes need no approval. An approver cannot prevent the revocation of its own permission, so that
/// includes changes to the access control alone.
pub(crate) fn is_exempt(changes: &Representation) -> bool {
    let mut changed =
        changes.attributes.iter().map(|(name, _)| name).filter(|name| !OF_TYPE.contains(name)).peekable();
    changes.get(IS_APPROVED).or(changes.get(READER)).is_some()
        || changed.peek().is_some() && changed.all(|name| ACCESS.contains(name))
}

/// Returns true if a subscription is one of this module.
pub(crate) fn watches_requests(subscription: &Representation) -> bool {
    subscription.get(MONITORS).is_some()
        || [EMPTY_READ, APPROVAL].into_iter().any(|net| asks_for_number(subscription, net))
}

/// Returns the number of the operation on the subscribed-to resource that causes an event.
pub(crate) fn operation_of(kind: EventKind) -> Option<i64> {
    match kind {
        EventKind::ChildCreated => Some(1),
        EventKind::Updated => Some(3),
        EventKind::Deleted => Some(4),
        EventKind::ChildDeleted | EventKind::End => None,
    }
}

/// Returns the originators whose operation a subscription monitors. An empty one stands for all.
pub(crate) fn originators(subscription: &Representation, operation: i64) -> impl Iterator<Item = &str> {
    extra::texts(subscription, MONITORS).iter().filter_map(move |monitor| {
        let (bits, originator) = monitor.split_once(' ')?;
        (bits.parse::<i64>().ok()? >> (operation - 1) & 1 == 1).then_some(originator)
    })
}
