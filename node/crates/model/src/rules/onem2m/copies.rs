//! Announcements: the copies of a resource at other CSEs (docs/decisions/0105).
//!
//! The edge chooses the address of each copy before the resource is written, so a retry finds a copy whose response was
//! lost. A subtree has one event queue for each CSE, which makes the copy of a parent precede those of its children.

use super::{
    event::{Event, EventKind, EventResource},
    extra, remote,
};
use crate::{Path, Representation, ResourceType, Scl, Value};

/// The addresses of a resource's copies, at most one for each CSE.
pub const ADDRESSES: &str = "at";
/// The optional attributes that the copies have.
pub const ATTRIBUTES: &str = "aa";
/// In a copy that this CSE hosts: the address of its original.
pub const ORIGINAL: &str = "lnk";
/// In a `Patch` by the leader: the address of a copy that its CSE has rejected, and which the resource no longer lists.
pub const REJECTED: &str = "rejectedCopy";

/// Returns the addresses of a resource's copies.
pub fn of(resource: &Representation) -> &[String] {
    extra::texts(resource, ADDRESSES)
}

/// Returns the queue for the copy at `address` of the resource at `original`.
pub fn queue(original: &Path, address: &str) -> Path {
    original.subtree().path().child("subscriptions").child(format!("/{}", remote::cse_of(address)))
}

/// Returns the event that creates (`ChildCreated`), updates or deletes a copy.
pub fn event(scl: &Scl, address: &str, kind: EventKind, view: Representation) -> Event {
    let mut terms = Representation::new(ResourceType::Subscription);
    terms.set(ADDRESSES, Value::List(vec![address.to_owned()]));
    Event {
        target: remote::uri(address),
        subscriber: scl.base.clone(),
        subscription: terms,
        kind,
        resource: EventResource::View(view),
        changed: Vec::new(),
    }
}

/// Returns the address of the copy that an event changes; `None` for the event of a subscription.
pub fn changed_by(event: &Event) -> Option<&str> {
    of(&event.subscription).first().map(String::as_str)
}
